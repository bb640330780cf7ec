//! Searches for a cluster on behalf of a node that has none. The requests block, so they run on
//! their own thread.
//!
//! A node with a list polls the client ports of the other listed nodes until they are in one
//! cluster. Every node also polls its inbound peers. Members keep dialing a lost member's address,
//! so an inbound peer shows that this node is replacing a member, whatever its options say.
//!
//! This module only collects the answers. [`crate::raft::decide`] and [`crate::raft::decide_alone`]
//! evaluate them, and the result goes to [`super::Bootstrap`].

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::conflicts::Candidate;
use super::denial;
use super::discovery::{offer, understand};
use super::first_time;
use super::inbound_peers::InboundPeer;
use super::join::{self, JoinPlan, JoinRequest};
use super::locate::{is_unlocated, locate};
use super::restore::{self, Offer};
use crate::base::limits::{INBOUND_PEERS_MAX, REDIAL_MS_MAX};
use crate::client::Reply;
use crate::level::Level;
use crate::net::resolve::learned;
use crate::node::overview::Info;
use crate::node::shared::contact::{self, Credentials, Unreachable};
use crate::node::shared::mail::{
    Admission, BootstrapNews, JoinError, Listed, LoadFile, Mailbox, ToRaft,
};
use crate::node::shared::shards::bus::mark_as_shard;
use crate::node::shared::{Shared, random_id};
use crate::numbers::ClusterId;
use crate::raft::{
    Alone, Answer, Decision, FreshNode, Listened, OnTotalLoss, decide, decide_alone,
    decide_restore, seen,
};
use crate::sys;

/// The pause between two rounds over all nodes.
const PAUSE: Duration = Duration::from_millis(200);

/// Timeout for connecting, and for each request. It is short, so that one unreachable node does not
/// delay the others for long.
const TIMEOUT: Duration = Duration::from_secs(1);

/// For this long, a node that has found a member does not ask the names that the cluster cannot
/// locate. They probably belong to nodes that are being replaced too, and each costs a timeout.
const SKIP_UNLOCATED: Duration = Duration::from_secs(3);

/// The reason for waiting is logged when it changes, and repeated at this interval.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// After this long, nodes that do not answer are assumed not to have started yet. Until then, this
/// node may have been restarted and be cut off from its cluster. It must not report that it only
/// waits for others, or a rolling restart would move on to the next node.
const PARTITION_TIMEOUT: Duration = Duration::from_secs(30);

const UNTRUSTED: &str = "it has not proved that it knows this node's password, because it has \
    another one or runs a version before 0.9, so this node does not log in there unless --peers or \
    --join names it";

/// What the node's options say about its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Goal {
    /// The node has a list. `others` are the client addresses of the other nodes on it.
    Listed {
        others: Vec<String>,
        policy: OnTotalLoss,
        file: LoadFile,
    },
    Alone(Alone),
}

impl Goal {
    /// Whether only an inbound peer can keep this node from bootstrapping a second cluster.
    pub(super) fn relies_on_inbound_peers(&self) -> bool {
        match self {
            Self::Listed { others, policy, .. } => {
                others.is_empty() && *policy == OnTotalLoss::Unanimous
            }
            Self::Alone(_) => true,
        }
    }
}

/// Messages to a running search.
#[derive(Debug)]
pub(crate) enum News {
    /// A peer connected to the cluster port.
    Called(InboundPeer),
    /// An operator wants this node to bootstrap a cluster, whatever its goal.
    Found,
}

pub(crate) struct Search {
    pub(crate) goal: Goal,
    pub(crate) credentials: Credentials,
    pub(crate) candidate: Candidate,
    pub(crate) shared: Arc<Shared>,
    /// How long to listen for inbound peers before this node may bootstrap a cluster alone.
    pub(crate) patience: Duration,
}

/// The state of the search's thread.
struct Poller {
    search: Search,
    /// The value of `--load`.
    load: String,
    /// `None` until `--load` has been read.
    offer: Option<Offer>,
    news: flume::Receiver<News>,
    /// The inbound peers, each with the time of its latest connection.
    peers: Vec<(InboundPeer, Instant)>,
    started: Instant,
    /// Since when there have been signs of a cluster that this node cannot reach.
    suspected_since: Option<Instant>,
    /// RAFT.CLUSTER INIT was received.
    is_init_requested: bool,
    /// The last logged reason, and when it was logged.
    logged: Option<(String, Instant)>,
}

/// The outcome of polling an inbound peer.
enum PeerState {
    /// The peer is a member. Holds its client address and its answer.
    Member(String, Answer),
    /// The process has exited. If its cluster has other members, they will connect too.
    Gone,
    /// The peer cannot be polled, for this reason. It may be alive even if it never reconnects.
    Unreachable(String),
}

/// Why a node gave no answer.
struct NoAnswer {
    reason: String,
    /// It is certain that no process runs at its address.
    is_absence: bool,
}

impl From<Unreachable> for NoAnswer {
    fn from(error: Unreachable) -> Self {
        Self { reason: error.to_string(), is_absence: error.is_absence() }
    }
}

/// The result of one round over the listed nodes.
#[derive(Default)]
struct ListedAnswers {
    answers: Vec<(String, Answer)>,
    /// A node that gave no answer may be running.
    may_be_partitioned: bool,
    /// The fresh nodes that were started with `--load`, this one included.
    files: Vec<(FreshNode, Offer)>,
    /// Why the first node that rejected this node's credentials did so.
    denial: Option<String>,
    /// The addresses of the fresh nodes that run another version.
    other_versions: Vec<String>,
}

impl ListedAnswers {
    /// The nodes with which this one would bootstrap. A node of another version waits too if it is
    /// missing here.
    fn seen(&self, own: &FreshNode) -> Vec<FreshNode> {
        let same = self.answers.iter().filter(|it| !self.other_versions.contains(&it.0));
        seen(own, &same.cloned().collect::<Vec<_>>())
    }

    /// The reason to wait, if some fresh nodes run another version.
    fn mixed_versions(&self) -> Option<String> {
        (!self.other_versions.is_empty()).then(|| {
            format!(
                "the listed nodes bootstrap a cluster only if all run the same version; this node \
                 runs {}, and another version runs at {}. Restart those nodes with this version, \
                 or this node with theirs",
                crate::VERSION,
                self.other_versions.join(", ")
            )
        })
    }
}

impl Search {
    /// Searches until this node has a cluster, or until `news` is disconnected. Each round sends
    /// [`BootstrapNews::Polled`], except the last, which sends [`BootstrapNews::Found`] or
    /// [`BootstrapNews::Joined`].
    pub(crate) fn spawn_with(
        self,
        load: String,
        news: flume::Receiver<News>,
        raft: Mailbox<ToRaft>,
    ) {
        let mut poller = Poller {
            search: self,
            offer: load.is_empty().then(Offer::default),
            load,
            news,
            peers: Vec::new(),
            started: Instant::now(),
            suspected_since: None,
            is_init_requested: false,
            logged: None,
        };
        let body = move || {
            loop {
                match poller.round() {
                    polled @ BootstrapNews::Polled(_) => raft.send(polled),
                    end => return raft.send(end),
                }
                if !poller.pause() {
                    return;
                }
            }
        };
        if let Err(error) = sys::spawn("search", body) {
            log::error!("cannot start the thread that searches for a cluster: {error}");
        }
    }
}

impl Poller {
    /// Waits until the next round is due or there is news. Returns false if the search is
    /// cancelled.
    fn pause(&mut self) -> bool {
        let mut end = Instant::now() + PAUSE;
        let listening_end = self.started + self.search.patience;
        if listening_end > Instant::now() {
            end = end.min(listening_end);
        }
        loop {
            match self.news.recv_deadline(end) {
                Ok(News::Found) => {
                    self.is_init_requested = true;
                    return true;
                }
                Ok(News::Called(peer)) => {
                    if self.record(peer) {
                        return true;
                    }
                }
                Err(flume::RecvTimeoutError::Timeout) => return true,
                Err(flume::RecvTimeoutError::Disconnected) => return false,
            }
        }
    }

    /// Records a connection. Returns whether the peer is new.
    fn record(&mut self, peer: InboundPeer) -> bool {
        let now = Instant::now();
        if let Some((_, at)) = self.peers.iter_mut().find(|(known, _)| *known == peer) {
            *at = now;
            return false;
        }
        if self.peers.len() >= INBOUND_PEERS_MAX {
            self.peers.remove(0);
        }
        self.peers.push((peer, now));
        true
    }

    fn round(&mut self) -> BootstrapNews {
        let own = self.search.shared.identity.fresh_node();
        let mut listed = self.ask_listed(&own);
        if self.read_offer(&listed) {
            // That may have taken long.
            listed = self.ask_listed(&own);
        }
        let (peers, listened) = self.ask_peers(&listed.answers);
        let (seen, Offer { file, inventory }) = match (&self.search.goal, &self.offer) {
            // No node bootstraps until all report the same list.
            (Goal::Listed { file, .. }, None) => {
                (Vec::new(), Offer { file: *file, inventory: None })
            }
            (Goal::Listed { .. }, Some(offer)) => (listed.seen(&own), offer.clone()),
            (Goal::Alone(_), _) => Default::default(),
        };
        let answers = [&listed.answers[..], &peers].concat();
        let is_member = |(_, it): &&(String, Answer)| matches!(it, Answer::Member { .. });
        let mut members: Vec<_> = answers.iter().filter(is_member).map(|it| it.0.clone()).collect();
        members.sort();
        members.dedup();
        let sees_cluster = !members.is_empty() || matches!(listened, Listened::CalledInVain(_));
        let is_idle = self.search.goal == Goal::Alone(Alone::Waits) && !self.is_init_requested;
        let mut decision = self.decide(&own, &answers, &listened, &listed);
        self.check_alone(&mut decision);
        let init_refusal = self.check_init(&mut decision, &answers);
        let waiting = match decision {
            Decision::Found(founders) => {
                let (id, is_shard) = (random_id(), self.search.shared.shards.bus.options.is_some());
                let cluster = if is_shard { mark_as_shard(id) } else { id };
                return self.found(cluster, founders, &answers);
            }
            Decision::Follow { cluster, founders } => {
                return self.found(cluster, founders, &answers);
            }
            Decision::Join => match self.ask_for_admission(members.clone()) {
                end @ (Ok(_) | Err(JoinError::Conflict(_))) => return BootstrapNews::Joined(end),
                Err(error) => format!("admission at {}: {error}", members.join(", ")),
            },
            Decision::Wait(why) => listed.denial.clone().unwrap_or(why),
        };
        let is_looking = sees_cluster || !is_idle;
        self.log_waiting(&waiting, is_looking);
        // If a cluster is seen, RAFT.CLUSTER INIT fails, and the operator has to repeat it.
        self.is_init_requested &= !sees_cluster && init_refusal.is_none();
        let is_quiet = !sees_cluster && listened == Listened::LongEnough;
        let is_suspected = self.suspects_partition(listed.may_be_partitioned || sees_cluster);
        // A node that denies access is running, and may belong to a cluster.
        let waits_for_others = !is_suspected && is_quiet && listed.denial.is_none();
        BootstrapNews::Polled(Listed {
            seen,
            sees_cluster,
            is_looking,
            waits_for_others,
            waiting,
            file,
            inventory,
            init_refusal,
        })
    }

    fn found(
        &self,
        cluster: ClusterId,
        founders: Vec<FreshNode>,
        answers: &[(String, Answer)],
    ) -> BootstrapNews {
        let running = answers.iter().filter(|it| it.1 != Answer::Silent).map(|it| it.0.as_str());
        let clock_correction_ms =
            first_time::correction_ms(running, &self.search.credentials, TIMEOUT);
        BootstrapNews::Found { cluster, founders, clock_correction_ms }
    }

    /// Reads `--load` once no listed node has data, so that an ordinary restart does not wait for
    /// the disk. Returns whether it did.
    fn read_offer(&mut self, listed: &ListedAnswers) -> bool {
        let Goal::Listed { file, .. } = self.search.goal else { return false };
        let is_due = self.offer.is_none()
            && listed.answers.iter().all(|(_, answer)| matches!(answer, Answer::Fresh { .. }));
        if is_due {
            self.offer = Some(Offer::read(&self.load, file, &self.search.shared.shards.bus));
        }
        is_due
    }

    /// Makes a node with `--init` wait for an operator if its folder leaves a choice.
    fn check_alone(&mut self, decision: &mut Decision) {
        if self.search.goal == Goal::Alone(Alone::Founds)
            && !self.is_init_requested
            && matches!(decision, Decision::Found(_))
            && let Some(why) = restore::ambiguity(&self.load, &self.search.shared.shards.bus)
        {
            log::warn!("not bootstrapping a cluster; 'mayfly status' shows what to run");
            (self.search.goal, *decision) = (Goal::Alone(Alone::Waits), Decision::Wait(why));
        }
    }

    /// Holds RAFT.CLUSTER INIT back unless this node has the right data. Returns its error, if any.
    fn check_init(
        &self,
        decision: &mut Decision,
        answers: &[(String, Answer)],
    ) -> Option<&'static str> {
        if !self.is_init_requested || !matches!(decision, Decision::Found(_)) {
            return None;
        }
        let fresh = answers.iter().filter(|it| matches!(it.1, Answer::Fresh { .. }));
        let peers: Vec<_> = fresh.map(|it| it.0.as_str()).collect();
        let Search { shared, credentials, .. } = &self.search;
        let outcome = restore::accept_request(&self.load, &peers, shared, credentials);
        if outcome != Ok(true) {
            *decision = Decision::Wait("comparing the backups of the listed nodes".to_owned());
        }
        outcome.err()
    }

    fn decide(
        &self,
        own: &FreshNode,
        answers: &[(String, Answer)],
        listened: &Listened,
        listed: &ListedAnswers,
    ) -> Decision {
        match (&self.search.goal, listened) {
            (Goal::Alone(alone), _) if !self.is_init_requested => {
                decide_alone(own, answers, listened, *alone)
            }
            (goal, Listened::TooBriefly) if goal.relies_on_inbound_peers() => {
                decide_alone(own, answers, listened, Alone::Founds)
            }
            (Goal::Listed { policy, .. }, Listened::TooBriefly | Listened::LongEnough)
                if !self.is_init_requested =>
            {
                let has_member = answers.iter().any(|it| matches!(it.1, Answer::Member { .. }));
                if let Some(why) = listed.mixed_versions().filter(|_| !has_member) {
                    return Decision::Wait(why);
                }
                if listed.files.is_empty() && self.offer.is_some() {
                    return self.check_clocks(decide(own, answers, *policy), answers);
                }
                let loader = restore::loader(&listed.files);
                let node = loader.as_ref().map(|it| it.0).map_err(String::as_str);
                let decision =
                    self.check_clocks(decide_restore(own, answers, *policy, node), answers);
                if let (Decision::Found(_), Ok((_, warnings))) = (&decision, loader) {
                    warnings
                        .into_iter()
                        .for_each(|it| self.search.shared.jobs.backups.lock().warn(it));
                }
                decision
            }
            _ => decide_alone(own, answers, listened, Alone::Founds),
        }
    }

    /// Holds an automatic bootstrap back while nobody can know what time it is.
    fn check_clocks(&self, decision: Decision, answers: &[(String, Answer)]) -> Decision {
        let Decision::Found(_) = decision else { return decision };
        let others = answers.iter().map(|it| it.0.as_str());
        first_time::disagreement(others, &self.search.credentials, TIMEOUT)
            .map_or(decision, Decision::Wait)
    }

    fn ask_for_admission(&self, addresses: Vec<String>) -> Result<Admission, JoinError> {
        let Search { credentials, candidate, shared, .. } = &self.search;
        let (credentials, candidate) = (credentials.clone(), candidate.clone());
        let request = JoinRequest { addresses, plan: JoinPlan::Once, credentials, candidate };
        join::ask_once(request, Arc::clone(shared))
    }

    /// Logs the reason for waiting when it changes. A node that wants a cluster also repeats it.
    fn log_waiting(&mut self, waiting: &str, is_looking: bool) {
        let is_repeat = |(text, at): &(String, Instant)| {
            text == waiting && (!is_looking || at.elapsed() < LOG_INTERVAL)
        };
        if !self.logged.as_ref().is_some_and(is_repeat) {
            let is_overdue = is_looking && self.started.elapsed() >= join::STARTUP_GRACE;
            let level = if is_overdue { log::Level::Warn } else { log::Level::Info };
            log::log!(level, "waiting for a cluster: {waiting}");
            self.logged = Some((waiting.to_owned(), Instant::now()));
        }
    }

    /// Whether there are signs of an unreachable cluster, and have been for less than
    /// [`PARTITION_TIMEOUT`].
    fn suspects_partition(&mut self, has_signs: bool) -> bool {
        if !has_signs {
            self.suspected_since = None;
            return false;
        }
        self.suspected_since.get_or_insert_with(Instant::now).elapsed() < PARTITION_TIMEOUT
    }

    fn ask_listed(&self, own: &FreshNode) -> ListedAnswers {
        let mut listed = ListedAnswers::default();
        let Goal::Listed { others, .. } = &self.search.goal else { return listed };
        listed.files.extend(self.offer.clone().map(|offer| (own.clone(), offer)));
        locate(others, &self.search.shared.identity.seeds, &self.search.credentials);
        let mut others: Vec<_> = others.iter().collect();
        others.sort_by_key(|address| learned(address).is_none());
        for address in others {
            let has_member = listed.answers.iter().any(|it| matches!(it.1, Answer::Member { .. }));
            if has_member && is_unlocated(address) && self.started.elapsed() < SKIP_UNLOCATED {
                continue;
            }
            let answer = self.ask(address).and_then(|it| {
                if matches!(it.0, Answer::Fresh { .. }) && !self.has_same_version(address)? {
                    listed.other_versions.push(address.clone());
                }
                Ok(it)
            });
            let (answer, file) = answer.unwrap_or_else(|failure| {
                log::debug!("no answer from {address}: {}", failure.reason);
                listed.may_be_partitioned |= !failure.is_absence;
                if let Some(why) = denial::explain(&failure.reason, &self.search.credentials) {
                    listed.denial.get_or_insert(format!("admission at {address}: {why}"));
                }
                (Answer::Silent, Offer::default())
            });
            if let Answer::Fresh { node, .. } = &answer {
                listed.files.push((node.clone(), file));
            }
            listed.answers.push((address.clone(), answer));
        }
        listed.files.retain(|(_, offer)| offer.file != LoadFile::NotConfigured);
        listed
    }

    /// Polls all inbound peers. Returns the answers of the members among them, and the result of
    /// listening so far.
    fn ask_peers(&mut self, listed: &[(String, Answer)]) -> (Vec<(String, Answer)>, Listened) {
        let (mut members, mut unreachable) = (Vec::new(), None);
        for (peer, at) in std::mem::take(&mut self.peers) {
            match self.ask_peer(&peer, at, listed) {
                PeerState::Gone => continue,
                PeerState::Member(address, answer) => members.push((address, answer)),
                PeerState::Unreachable(why) => unreachable = unreachable.or(Some(why)),
            }
            self.peers.push((peer, at));
        }
        let listened = match unreachable.filter(|_| members.is_empty()) {
            Some(why) => Listened::CalledInVain(why),
            None if self.started.elapsed() < self.search.patience => Listened::TooBriefly,
            None => Listened::LongEnough,
        };
        (members, listened)
    }

    fn ask_peer(
        &self,
        peer: &InboundPeer,
        connected_at: Instant,
        listed: &[(String, Answer)],
    ) -> PeerState {
        let InboundPeer { cluster: Some(cluster), name, from, is_trusted } = peer else {
            let from = peer.from;
            return PeerState::Unreachable(format!(
                "a node at {from} lists this node as a member, but has a different version, \
                 certificate or cluster-secret"
            ));
        };
        let is_restarted =
            |answer: &Answer| matches!(answer, Answer::Fresh { node, .. } if node.slot == *name);
        if listed.iter().any(|(_, answer)| is_restarted(answer)) {
            return PeerState::Gone;
        }
        let may_ask = *is_trusted || !self.search.candidate.has_password(&self.search.credentials);
        // If the address is only a guess, finding no process there proves nothing.
        let mut is_absent = peer.is_named_by_address();
        let mut reasons = Vec::new();
        for address in peer.client_addresses(self.search.shared.identity.port) {
            let answer = if may_ask { self.ask(&address) } else { Err(probe(&address)) };
            match answer.map(|(answer, _)| answer) {
                Ok(answer @ Answer::Member { cluster: theirs, .. }) if theirs == *cluster => {
                    return PeerState::Member(address, answer);
                }
                Ok(answer) if is_restarted(&answer) => return PeerState::Gone,
                Ok(_) => {
                    is_absent = false;
                    reasons.push(format!("{address} is not in that cluster"));
                }
                Err(failure) => {
                    is_absent &= failure.is_absence;
                    let why = denial::explain(&failure.reason, &self.search.credentials);
                    reasons.push(format!("{address}: {}", why.unwrap_or(failure.reason)));
                }
            }
        }
        if is_absent && connected_at.elapsed() >= Duration::from_millis(REDIAL_MS_MAX) {
            return PeerState::Gone;
        }
        PeerState::Unreachable(format!(
            "{name} at {from} lists this node as a member, but cannot be asked for admission ({}); \
             run RAFT.CLUSTER JOIN with a member's address, or RAFT.CLUSTER INIT NOW to create \
             another cluster anyway",
            reasons.join("; ")
        ))
    }

    fn has_same_version(&self, address: &str) -> Result<bool, Unreachable> {
        let ask = |command| contact::ask(address, &self.search.credentials, TIMEOUT, command);
        if let Reply::Bulk(text) = ask(&["INFO", "raft"])? {
            let highest = Info::parse(&String::from_utf8_lossy(&text)).number("raft_level_max");
            return Ok(highest == Some(Level::HIGHEST.number().into()));
        }
        // This user may not run INFO. Versions before 0.9 do not know the subcommand.
        let reply = ask(&["RAFT.CLUSTER", "USERS"])?;
        Ok(!matches!(reply, Reply::Error(text) if text.contains("RAFT.CLUSTER supports")))
    }

    fn ask(&self, address: &str) -> Result<(Answer, Offer), NoAnswer> {
        let command = ["RAFT.CLUSTER", "STATE"];
        let unclear = |reason: String| NoAnswer { reason, is_absence: false };
        match contact::ask(address, &self.search.credentials, TIMEOUT, &command) {
            Ok(Reply::Error(text)) => Err(unclear(text)),
            Ok(reply) => understand(&reply)
                .map(|answer| (answer, offer(&reply)))
                .ok_or_else(|| unclear("unexpected reply to RAFT.CLUSTER STATE".to_owned())),
            Err(error) => Err(error.into()),
        }
    }
}

/// Finds out whether an untrusted peer still runs, without sending it anything.
fn probe(address: &str) -> NoAnswer {
    match contact::dial(address, None, TIMEOUT) {
        Ok(_) => NoAnswer { reason: UNTRUSTED.to_owned(), is_absence: false },
        Err(error) => error.into(),
    }
}
