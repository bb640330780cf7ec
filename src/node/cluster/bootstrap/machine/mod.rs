//! The bootstrap state machine. The [parent module](super) has the diagram.

use std::mem;
use std::net::IpAddr;
use std::path::Path;

use super::inbound_peers::InboundPeer;
use super::join::JoinPlan;
use super::restore::FILE_MISSING;
use super::search::{Goal, News};
use crate::config::{HostPort, Start};
use crate::node::shared::identity::Identity;
use crate::node::shared::mail::admin::Admin;
use crate::node::shared::mail::{Admission, JoinError, Listed, LoadFile};
use crate::node::shared::settings::SharedSettings;
use crate::node::shared::shards::bus::mark_as_shard;
use crate::node::shared::status::state::NodeEvent;
use crate::node::shared::{Shared, random_id};
use crate::numbers::{Boot, ClusterId, MemberId};
use crate::raft::{Alone, FreshNode};

const ALREADY_MEMBER: &str = "ERR Already cluster member";
const OBSERVER: &str = "ERR An observer cannot create a cluster";
const LISTED_NODE_IS_MEMBER: &str = "ERR a listed node is in a cluster";
const CLAIMED: &str = "ERR a running cluster lists this node as a member; see INFO raft, or use \
                       RAFT.CLUSTER INIT NOW to create another cluster anyway";

/// What a node does first, according to its options.
#[derive(Debug)]
pub(crate) enum Startup {
    Search(Goal),
    Join(Vec<String>, JoinPlan),
    /// Creates a cluster immediately, unless this node may be replacing a member of one.
    Create(ClusterId),
}

impl Startup {
    pub(crate) fn of(start: &Start, settings: &SharedSettings) -> Self {
        let texts = |addresses: &[HostPort]| addresses.iter().map(ToString::to_string).collect();
        match start {
            Start::Uninitialised => Self::Search(Goal::Alone(Alone::Waits)),
            Start::Init => Self::Search(Goal::Alone(Alone::Founds)),
            Start::InitNow => Self::Create(random_id()),
            Start::Join(addresses) => {
                let rounds_max = settings.get("join-attempts").parse().unwrap_or(0);
                Self::Join(texts(addresses), JoinPlan::UntilAdmitted { rounds_max })
            }
            Start::Listed { others, on_total_loss } => {
                // Any other problem with the file is reported by the attempt to load it.
                let file = match settings.get("load").as_str() {
                    "" => LoadFile::NotConfigured,
                    path if Path::new(path).try_exists().is_ok_and(|it| !it) => LoadFile::Missing,
                    path if Path::new(path).is_dir() => LoadFile::Folder,
                    _ => LoadFile::Present,
                };
                Self::Search(Goal::Listed { others: texts(others), policy: *on_total_loss, file })
            }
        }
    }
}

#[derive(Debug)]
pub(crate) enum Event {
    Start(Startup),
    /// RAFT.CLUSTER INIT `[id]` `[NOW]`.
    Init {
        admin: Admin,
        cluster: Option<ClusterId>,
        at_once: bool,
    },
    /// RAFT.CLUSTER JOIN.
    Join {
        admin: Admin,
        addresses: Vec<String>,
    },
    /// A member of a cluster connected to the cluster port.
    PeerConnected(InboundPeer),
    /// A node connected to the cluster port, but failed to authenticate.
    PeerRejected(IpAddr),
    /// A round of the search ended without a cluster.
    Polled(Listed),
    /// The search ended: these nodes are to bootstrap this cluster.
    Agreed {
        cluster: ClusterId,
        nodes: Vec<FreshNode>,
    },
    /// The search or the join ended with the outcome of asking for admission.
    Joined(Result<Admission, JoinError>),
    /// The node is shutting down.
    Stop,
}

#[derive(Debug)]
pub(crate) enum Decision {
    /// Report this to the node's state, and publish whether the node only waits for others.
    Publish { event: NodeEvent, waits_for_others: bool },
    /// Start a search, which must end when `news` is disconnected.
    Search { goal: Goal, news: flume::Receiver<News> },
    /// Start a join. `admin` waits for its outcome.
    Join { addresses: Vec<String>, plan: JoinPlan, admin: Option<Admin> },
    /// Reply to the clients that wait for the outcome of a join.
    EndJoin(Result<(), JoinError>),
    /// Reply to this client with this error.
    Refuse(Admin, &'static str),
    /// Create a cluster with this node as its only voter, then reply to `admins`.
    Create { cluster: ClusterId, admins: Vec<Admin> },
    /// Like `Create`, on behalf of all listed nodes: load the file, and wait for them to join.
    Restore(ClusterId),
    /// Start as member `id` of the new cluster of these nodes.
    CreateTogether { cluster: ClusterId, id: MemberId, nodes: Vec<FreshNode> },
    /// Start as a new member of an existing cluster.
    Enter(Admission),
    /// Exit, because no cluster admits this process.
    Exit(JoinError),
}

pub(crate) struct Bootstrap {
    boot: Boot,
    is_observer: bool,
    /// A cluster that this node creates is to be a shard.
    is_shard: bool,
    /// See [`Identity::may_succeed`].
    may_succeed: bool,
    state: State,
}

enum State {
    Starting,
    Searching {
        goal: Goal,
        /// Dropping this ends the search.
        search: flume::Sender<News>,
        last_round: Listed,
        init: PendingInit,
    },
    Joining {
        /// The goal of the search that follows if the join fails.
        fallback: Goal,
        init: PendingInit,
    },
    Member,
    Stopped {
        last_round: Option<Listed>,
    },
}

/// The RAFT.CLUSTER INIT commands that wait for the search.
#[derive(Default)]
struct PendingInit {
    admins: Vec<Admin>,
    /// The first cluster id that one of them named.
    cluster: Option<ClusterId>,
}

impl PendingInit {
    fn refuse(self, error: &'static str) -> impl Iterator<Item = Decision> {
        self.admins.into_iter().map(move |admin| Decision::Refuse(admin, error))
    }
}

impl Bootstrap {
    pub(crate) fn new(shared: &Shared) -> Self {
        let is_shard = shared.shards.bus.options.is_some();
        let Identity { boot, observer: is_observer, may_succeed, .. } = shared.identity;
        Self { boot, is_observer, is_shard, may_succeed, state: State::Starting }
    }

    /// The result of the latest round of the search, unless a join or a cluster has replaced it.
    pub(crate) fn last_round(&self) -> Option<&Listed> {
        match &self.state {
            State::Searching { last_round, .. } => Some(last_round),
            State::Stopped { last_round } => last_round.as_ref(),
            State::Starting | State::Joining { .. } | State::Member => None,
        }
    }

    /// Advances the machine. The decisions must be carried out in order.
    pub(crate) fn on(&mut self, event: Event) -> Vec<Decision> {
        match (event, &self.state) {
            (Event::Start(startup), State::Starting) => self.start(startup),
            (Event::Init { admin, .. }, State::Member) => {
                vec![Decision::Refuse(admin, ALREADY_MEMBER)]
            }
            (Event::Init { admin, cluster, at_once }, _) => self.on_init(admin, cluster, at_once),
            (Event::Join { admin, addresses }, State::Searching { goal, .. }) => {
                self.join(addresses, JoinPlan::Once, Some(admin), goal.clone())
            }
            (Event::Join { admin, .. }, _) => vec![Decision::Refuse(admin, ALREADY_MEMBER)],
            (Event::PeerConnected(peer), State::Searching { search, .. }) => {
                notify(search, News::Called(peer))
            }
            // The peer may belong to a running cluster whose keys this node lacks, so this node
            // must not create a second one. A node that lists others is safe: it waits for them.
            (Event::PeerRejected(from), State::Searching { goal, search, .. })
                if goal.relies_on_inbound_peers() =>
            {
                notify(search, News::Called(InboundPeer::unidentified(from)))
            }
            (Event::Polled(round), _) => self.on_polled(round),
            (Event::Agreed { cluster, nodes }, State::Searching { .. }) => {
                self.on_agreed(cluster, nodes)
            }
            (Event::Joined(_), State::Member) => {
                // An operator was faster. The other cluster keeps a learner that never connects.
                log::warn!("ignoring a late admission: this node is already in a cluster");
                let error = JoinError::Refused("Already cluster member".to_owned());
                vec![Decision::EndJoin(Err(error))]
            }
            (Event::Joined(Ok(admission)), _) => {
                let init = self.enter();
                let decisions = [joining(), Decision::Enter(admission), Decision::EndJoin(Ok(()))];
                decisions.into_iter().chain(init.refuse(ALREADY_MEMBER)).collect()
            }
            (
                Event::Joined(Err(
                    error @ (JoinError::NotAdmitted { .. } | JoinError::Conflict(_)),
                )),
                _,
            ) => {
                vec![Decision::Exit(error)]
            }
            (Event::Joined(Err(error)), State::Joining { fallback, .. }) => {
                let search = self.search(fallback.clone());
                [Decision::EndJoin(Err(error))].into_iter().chain(search).collect()
            }
            (Event::Joined(Err(error)), _) => vec![Decision::EndJoin(Err(error))],
            (Event::Stop, State::Member) => Vec::new(),
            (Event::Stop, _) => {
                self.state = State::Stopped { last_round: self.last_round().cloned() };
                Vec::new()
            }
            // These have no meaning in the current state, or come from a search that was cancelled.
            (Event::Start(_) | Event::Agreed { .. }, _)
            | (Event::PeerConnected(_) | Event::PeerRejected(_), _) => Vec::new(),
        }
    }

    fn start(&mut self, startup: Startup) -> Vec<Decision> {
        match startup {
            Startup::Search(goal) => self.search(goal),
            Startup::Join(addresses, plan) => {
                self.join(addresses, plan, None, Goal::Alone(Alone::Waits))
            }
            Startup::Create(_) if self.may_succeed => self.search(Goal::Alone(Alone::Founds)),
            Startup::Create(cluster) => self.create(cluster),
        }
    }

    fn on_init(
        &mut self,
        admin: Admin,
        cluster: Option<ClusterId>,
        at_once: bool,
    ) -> Vec<Decision> {
        if self.is_observer {
            return vec![Decision::Refuse(admin, OBSERVER)];
        }
        let State::Searching { goal, search, last_round, init } = &mut self.state else {
            return vec![Decision::Refuse(admin, ALREADY_MEMBER)];
        };
        if last_round.sees_cluster && !at_once {
            return vec![Decision::Refuse(admin, cluster_exists(goal))];
        }
        if at_once && matches!(goal, Goal::Listed { file: LoadFile::Missing, .. }) {
            return vec![Decision::Refuse(admin, FILE_MISSING)];
        }
        init.admins.push(admin);
        init.cluster = init.cluster.or(cluster);
        if at_once { self.create(random_id()) } else { notify(search, News::Found) }
    }

    fn on_polled(&mut self, round: Listed) -> Vec<Decision> {
        let State::Searching { goal, last_round, init, .. } = &mut self.state else {
            return Vec::new();
        };
        let event = if round.is_looking { NodeEvent::Joins } else { NodeEvent::AwaitsOperator };
        let waits_for_others = round.waits_for_others;
        let mut decisions = vec![Decision::Publish { event, waits_for_others }];
        if round.sees_cluster {
            decisions.extend(mem::take(init).refuse(cluster_exists(goal)));
        } else if let Some(error) = round.init_refusal {
            decisions.extend(mem::take(init).refuse(error));
        }
        *last_round = round;
        decisions
    }

    fn on_agreed(&mut self, cluster: ClusterId, nodes: Vec<FreshNode>) -> Vec<Decision> {
        let Some(position) = nodes.iter().position(|node| node.boot == self.boot) else {
            log::warn!(
                "not bootstrapping cluster {cluster:032x}: this process is not one of its initial \
                 members"
            );
            return Vec::new();
        };
        if nodes.len() == 1 && self.restores_for_others() {
            self.enter();
            return vec![joining(), Decision::Restore(cluster)];
        }
        if nodes.len() == 1 {
            return self.create(cluster);
        }
        let (init, id) = (self.enter(), MemberId(position as u64 + 1));
        let decisions = [joining(), Decision::CreateTogether { cluster, id, nodes }];
        decisions.into_iter().chain(init.refuse(ALREADY_MEMBER)).collect()
    }

    /// Whether this node has a file for a list of several nodes, and no operator has told it to
    /// bootstrap without them.
    fn restores_for_others(&self) -> bool {
        let State::Searching { goal: Goal::Listed { others, file, .. }, init, .. } = &self.state
        else {
            return false;
        };
        *file > LoadFile::Missing && !others.is_empty() && init.admins.is_empty()
    }

    /// Moves to `Searching`.
    fn search(&mut self, goal: Goal) -> Vec<Decision> {
        let event = match goal {
            Goal::Alone(Alone::Waits) => NodeEvent::AwaitsOperator,
            _ => NodeEvent::Joins,
        };
        let (search, news) = flume::unbounded();
        let (last_round, init) = (Listed::default(), self.take_init());
        self.state = State::Searching { goal: goal.clone(), search, last_round, init };
        vec![Decision::Publish { event, waits_for_others: false }, Decision::Search { goal, news }]
    }

    /// Moves to `Joining`.
    fn join(
        &mut self,
        addresses: Vec<String>,
        plan: JoinPlan,
        admin: Option<Admin>,
        fallback: Goal,
    ) -> Vec<Decision> {
        self.state = State::Joining { fallback, init: self.take_init() };
        vec![joining(), Decision::Join { addresses, plan, admin }]
    }

    /// Moves to `Member`, alone. The cluster gets the id `cluster` unless an operator named one.
    fn create(&mut self, cluster: ClusterId) -> Vec<Decision> {
        let PendingInit { admins, cluster: named } = self.enter();
        let cluster = if self.is_shard { mark_as_shard(cluster) } else { cluster };
        vec![joining(), Decision::Create { cluster: named.unwrap_or(cluster), admins }]
    }

    /// Moves to `Member`, and returns the commands that still need a reply.
    fn enter(&mut self) -> PendingInit {
        let init = self.take_init();
        self.state = State::Member;
        init
    }

    fn take_init(&mut self) -> PendingInit {
        match &mut self.state {
            State::Searching { init, .. } | State::Joining { init, .. } => mem::take(init),
            State::Starting | State::Member | State::Stopped { .. } => PendingInit::default(),
        }
    }
}

fn joining() -> Decision {
    Decision::Publish { event: NodeEvent::Joins, waits_for_others: false }
}

/// Passes news to the search, which needs no decision.
fn notify(search: &flume::Sender<News>, news: News) -> Vec<Decision> {
    // This fails if the search has just ended, and then its result is already in flight.
    let _ = search.send(news);
    Vec::new()
}

/// The error for RAFT.CLUSTER INIT on a node that can see a running cluster.
fn cluster_exists(goal: &Goal) -> &'static str {
    match goal {
        Goal::Listed { .. } => LISTED_NODE_IS_MEMBER,
        Goal::Alone(_) => CLAIMED,
    }
}

#[cfg(test)]
mod tests;
