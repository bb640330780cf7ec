//! Bootstrapping a cluster from a static node list: when it is allowed, and what the initial log
//! contains.
//!
//! Without a disk, a first start looks the same as the loss of every node. The listed nodes
//! therefore bootstrap automatically only if all of them report that they are fresh (not in any
//! cluster), since an unreachable node may still hold the data. [`decide`] applies this rule to the
//! answers that one node has collected, and [`Raft::found`] creates the resulting member. Neither
//! does any I/O.
//!
//! # Why two clusters cannot be bootstrapped
//! The node whose name sorts first generates the cluster id. Each other node adopts the id from any
//! node that already has it, provided that node lists its incarnation id among the initial members.
//! A process joins only one cluster in its lifetime. Two sets of initial members with the same node
//! names, each with a majority still alive, would have to share a process; but a restarted process
//! has a new incarnation id, so it belongs only to the later set.

use std::sync::Arc;

use super::types::{Boot, ClusterId, Configuration, Entry, EntryBody, Index, Member, MemberId};
use super::types::{Millis, Term};
use super::{Config, MEMBERS_MAX, Now, Raft};
use crate::base::random::Random;

/// How a listed node describes itself while it is not in a cluster. Ordered by node name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FreshNode {
    pub slot: String,
    pub boot: Boot,
    /// The `host:port` for client connections.
    pub client_address: String,
    /// The `host:port` for peer connections.
    pub peer_address: String,
}

/// The state that a listed node reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    Silent,
    /// The node is not in a cluster. `seen` contains the node itself and the nodes on its list that
    /// it found to be fresh.
    Fresh {
        node: FreshNode,
        seen: Vec<FreshNode>,
    },
    /// The node is in a cluster. `founders` lists the cluster's initial members until another node
    /// joins.
    Member {
        cluster: ClusterId,
        founders: Vec<FreshNode>,
    },
}

/// What to do when all listed nodes are fresh.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnTotalLoss {
    /// Bootstrap a new, empty cluster.
    Unanimous,
    /// Wait for an operator.
    Manual,
}

/// What a listed node that is not in a cluster should do next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Generate a cluster id and bootstrap the cluster.
    Found(Vec<FreshNode>),
    /// Start as one of the initial members of this cluster.
    Follow { cluster: ClusterId, founders: Vec<FreshNode> },
    /// Ask to join an existing cluster.
    Join,
    /// Retry later. The string is the reason to show to the operator.
    Wait(String),
}

/// Decides what to do, given the address and answer of every other listed node.
pub fn decide(own: &FreshNode, others: &[(String, Answer)], policy: OnTotalLoss) -> Decision {
    decide_with(own, others, policy, |founders| match founders.first() {
        Some(first) if first == own => Decision::Found(founders),
        _ => Decision::Wait(format!("{} has yet to bootstrap the cluster", founders[0].slot)),
    })
}

/// Like [`decide`], if a new cluster must start from a backup. The `loader` bootstraps the cluster
/// alone, and the others join once it has loaded the data. An error says why there is none.
///
/// Precondition: the same processes always get the same loader.
pub(crate) fn decide_restore(
    own: &FreshNode,
    others: &[(String, Answer)],
    policy: OnTotalLoss,
    loader: Result<&FreshNode, &str>,
) -> Decision {
    decide_with(own, others, policy, |_| match loader {
        Ok(node) if node == own => Decision::Found(vec![own.clone()]),
        Ok(node) => Decision::Wait(format!("{} has yet to load its file", node.slot)),
        Err(why) => Decision::Wait(why.to_owned()),
    })
}

/// Leaves the decision to `bootstrap` if all listed nodes are fresh and agree on the list.
fn decide_with(
    own: &FreshNode,
    others: &[(String, Answer)],
    policy: OnTotalLoss,
    bootstrap: impl FnOnce(Vec<FreshNode>) -> Decision,
) -> Decision {
    let mut clusters = others.iter().filter_map(|(_, answer)| match answer {
        Answer::Member { cluster, founders } => Some((*cluster, founders)),
        _ => None,
    });
    let names_own = |founders: &[FreshNode]| founders.contains(own) && is_valid(founders);
    if let Some((cluster, founders)) = clusters.clone().find(|(_, them)| names_own(them)) {
        return Decision::Follow { cluster, founders: founders.clone() };
    }
    if clusters.next().is_some() {
        return Decision::Join;
    }
    let addresses = |wanted: &dyn Fn(&Answer) -> bool| {
        let found = others.iter().filter(|(_, answer)| wanted(answer));
        found.map(|(address, _)| address.as_str()).collect::<Vec<_>>().join(", ")
    };
    let silent = addresses(&|answer| *answer == Answer::Silent);
    if !silent.is_empty() {
        return Decision::Wait(format!("no answer from {silent}"));
    }
    let founders = seen(own, others);
    if let Some(pair) = founders.windows(2).find(|pair| pair[0].slot == pair[1].slot) {
        return Decision::Wait(format!("two of the listed nodes are named {}", pair[0].slot));
    }
    if policy == OnTotalLoss::Manual {
        return Decision::Wait("all listed nodes are fresh: RAFT.CLUSTER INIT decides".to_owned());
    }
    let differs =
        addresses(&|answer| !matches!(answer, Answer::Fresh { seen, .. } if *seen == founders));
    if !differs.is_empty() {
        return Decision::Wait(format!(
            "the list of nodes differs or is still incomplete at {differs}"
        ));
    }
    if !is_valid(&founders) {
        return Decision::Wait(format!(
            "the list has more than {MEMBERS_MAX} nodes or names one twice"
        ));
    }
    bootstrap(founders)
}

/// What a node without a node list should do if no cluster claims it as a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Alone {
    /// Bootstrap a cluster, as the operator requested.
    Founds,
    /// Wait for an operator.
    Waits,
}

/// The result of listening for inbound peer connections, which would show that a running cluster
/// has a member at this node's address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Listened {
    /// The node has not yet listened for as long as a member may take to reconnect.
    TooBriefly,
    /// A member connected but cannot be queried. The string tells the operator which member and
    /// why.
    CalledInVain(String),
    /// The node has listened long enough and has queried every peer that connected.
    LongEnough,
}

/// Decides what a node without a node list should do, given the answers of the peers that connected
/// to it.
///
/// A node that replaces a member must never bootstrap: the old cluster is still running, so clients
/// would see two clusters. Members keep dialing a lost member's address until it is replaced, so a
/// node that receives no connection for long enough is not a replacement.
pub fn decide_alone(
    own: &FreshNode,
    callers: &[(String, Answer)],
    listened: &Listened,
    alone: Alone,
) -> Decision {
    let is_of_cluster = |(_, answer): &(String, Answer)| matches!(answer, Answer::Member { .. });
    match (listened, alone) {
        // This also covers a peer that has just bootstrapped a cluster that includes this node.
        _ if callers.iter().any(is_of_cluster) => decide(own, callers, OnTotalLoss::Manual),
        (Listened::CalledInVain(who), _) => Decision::Wait(who.clone()),
        (Listened::TooBriefly, _) => {
            Decision::Wait("listening for peers of an existing cluster".to_owned())
        }
        (Listened::LongEnough, Alone::Founds) => Decision::Found(vec![own.clone()]),
        (Listened::LongEnough, Alone::Waits) => {
            Decision::Wait("RAFT.CLUSTER INIT or RAFT.CLUSTER JOIN".to_owned())
        }
    }
}

/// This node and all nodes that answered as fresh, sorted.
pub fn seen(own: &FreshNode, others: &[(String, Answer)]) -> Vec<FreshNode> {
    let fresh = others.iter().filter_map(|(_, answer)| match answer {
        Answer::Fresh { node, .. } => Some(node.clone()),
        _ => None,
    });
    let mut all: Vec<_> = fresh.chain([own.clone()]).collect();
    all.sort();
    all
}

/// Whether this is a valid list of initial members: sorted, with no duplicate node name or
/// incarnation id.
fn is_valid(founders: &[FreshNode]) -> bool {
    let is_known = |at: usize| founders[..at].iter().any(|other| other.boot == founders[at].boot);
    founders.len() <= MEMBERS_MAX
        && founders.windows(2).all(|pair| pair[0].slot < pair[1].slot)
        && !(0..founders.len()).any(is_known)
}

impl Raft {
    /// Creates initial member `id` of a new cluster. `id` is its 1-based position in `founders`.
    ///
    /// All initial members start with identical entries, which count as committed and need no
    /// replication. There is one entry per member id, so that these ids cannot be assigned again.
    /// The last entry is the configuration, with all initial members as voters. A normal election
    /// picks the leader.
    ///
    /// Precondition: `founders` comes from [`decide`], and `id` is one of them.
    pub fn found(
        config: Config,
        cluster: ClusterId,
        id: MemberId,
        founders: &[FreshNode],
        now: Now,
    ) -> Self {
        assert!(is_valid(founders), "founders are decided on");
        let count = founders.len() as u64;
        assert!((1..=count).contains(&id.0), "a founder has one of the first ids");
        let mut raft = Self::new(config, id, now);
        raft.term = BOOTSTRAP_TERM;
        let mut rng = Random::new((cluster >> 64) as u64 ^ cluster as u64);
        for index in 1..=count {
            let body = match index == count {
                true => EntryBody::Configuration(Arc::new(initial_configuration(founders))),
                false => EntryBody::Noop,
            };
            // Each initial member builds these entries locally, so the seeds must be identical.
            let seed = rng.next();
            let (index, term) = (Index(index), BOOTSTRAP_TERM);
            raft.push(Entry { index, term, at_ms: BOOTSTRAP_AT_MS, seed, body });
        }
        raft.commit_index = raft.log.last_index();
        raft.dirty = true;
        raft
    }

    /// The cluster's initial members, or an empty list once the configuration has changed.
    pub fn founders(&self) -> Vec<FreshNode> {
        let (index, configuration) = self.active();
        let members = &configuration.members;
        // Any later configuration has a higher index than the initial entries.
        if index.0 != members.len() as u64 || configuration.voters.len() != members.len() {
            return Vec::new();
        }
        let fresh = |member: &Member| FreshNode {
            slot: member.slot.clone(),
            boot: member.boot,
            client_address: member.client_address.clone(),
            peer_address: member.peer_address.clone(),
        };
        members.iter().map(fresh).collect()
    }
}

/// The term of the initial entries. It has no leader: elections start at the next term.
const BOOTSTRAP_TERM: Term = Term(1);

/// The initial members share no clock. The timestamp of the initial entries just must not be later
/// than the first leader's clock.
const BOOTSTRAP_AT_MS: Millis = 0;

fn initial_configuration(founders: &[FreshNode]) -> Configuration {
    let members = founders.iter().zip(1..).map(|(node, id)| Member {
        id: MemberId(id),
        slot: node.slot.clone(),
        boot: node.boot,
        client_address: node.client_address.clone(),
        peer_address: node.peer_address.clone(),
        observer: false,
    });
    let members: Vec<Member> = members.collect();
    let voters = members.iter().map(|member| member.id).collect();
    Configuration { voters, members, ..Configuration::default() }
}

#[cfg(test)]
mod tests;
