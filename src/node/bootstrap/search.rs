//! The search of a node without a cluster for one, on a thread of its own, since it blocks.
//!
//! With a list of nodes, it asks the others over their client ports for their state, until they are
//! in a cluster together. With or without a list, it also follows calls: members of a living
//! cluster dial the address of a lost member. So a call shows that this node takes a member's
//! place, whatever its options say.
//!
//! This module runs the rounds of questions. [`crate::raft::decide`] and
//! [`crate::raft::decide_alone`] decide on the answers, and the raft role carries the decision out.

use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use crate::client::Reply;
use crate::limits::{CALL_MS_MAX, CALLERS_MAX};
use crate::raft::{
    Alone, Answer, Decision, FreshNode, Listened, OnTotalLoss, decide, decide_alone, seen,
};

use super::discovery::understand;
use super::inbound_peers::Call;
use super::join::{self, JoinPlan, JoinRequest};
use crate::node::runtime::contact::{self, Credentials};
use crate::node::runtime::mailbox::{Admission, Listed, Mailbox, ToRaft};
use crate::node::runtime::shared::{Shared, random_id};

/// The pause between two rounds over all nodes.
const PAUSE: Duration = Duration::from_millis(200);

/// Limit of a connection attempt, and of each request. It is short, so that one unreachable node
/// does not keep the others apart for long.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The reason for waiting is logged when it changes, and again after this time.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// After this time without a sign of a cluster, nodes that do not answer count as not started yet.
/// Before that, a node may have been restarted and be cut off from its cluster. It must not pass
/// for one that waits at a first start: a rolling restart would go on to the next node.
const SILENCE_DOUBTED: Duration = Duration::from_secs(30);

/// The options of a node about its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Goal {
    /// The other nodes of the list, by client address.
    Listed {
        others: Vec<String>,
        policy: OnTotalLoss,
    },
    Alone(Alone),
}

/// Messages of the raft role to the search.
#[derive(Debug)]
pub enum News {
    Called(Call),
    /// An administrator wants a cluster to be founded here, regardless of the goal.
    Found,
}

pub struct Search {
    pub goal: Goal,
    pub credentials: Credentials,
    pub shared: Arc<Shared>,
    /// How long to listen for calls before this node may found a cluster alone.
    pub patience: Duration,
}

/// The state of the search.
struct Looking {
    search: Search,
    news: flume::Receiver<News>,
    /// The calls, each with the time of the last one from the same caller.
    calls: Vec<(Call, Instant)>,
    since: Instant,
    /// Since when a listed node has been unreachable without proof that no process is there.
    doubt_since: Option<Instant>,
    /// RAFT.CLUSTER INIT was received.
    is_to_found: bool,
    /// The last logged reason, and when it was logged.
    told: Option<(String, Instant)>,
}

/// The outcome of asking a caller.
enum Caller {
    /// The caller is a member: its client address and its answer.
    Heard(String, Answer),
    /// The process has ended. Other members of its cluster will call, too.
    Gone,
    /// The caller cannot be asked, for this reason. It may live, whether or not it calls again.
    Lost(String),
}

/// Why a node gives no answer.
struct Silence {
    reason: String,
    /// No process is at its address.
    is_absence: bool,
}

/// The result of one round over the nodes of the list.
#[derive(Default)]
struct Polled {
    answers: Vec<(String, Answer)>,
    /// A node may be there although it gives no answer.
    is_doubtful: bool,
}

impl Search {
    /// Searches until this node is in a cluster, or until the returned sender is dropped. Each
    /// round ends with [`ToRaft::Polled`], and the last one with [`ToRaft::Found`] or
    /// [`ToRaft::Joined`].
    pub fn start(self, raft: Mailbox<ToRaft>) -> flume::Sender<News> {
        let (sender, news) = flume::unbounded();
        let since = Instant::now();
        let mut looking = Looking {
            search: self,
            news,
            calls: Vec::new(),
            since,
            doubt_since: None,
            is_to_found: false,
            told: None,
        };
        let body = move || {
            loop {
                match looking.round() {
                    going_on @ ToRaft::Polled(_) => raft.send(going_on),
                    end => return raft.send(end),
                }
                if !looking.rest() {
                    return;
                }
            }
        };
        if let Err(error) = thread::Builder::new().name("search".to_owned()).spawn(body) {
            log::error!("cannot start a thread to look for a cluster: {error}");
        }
        sender
    }
}

impl Looking {
    /// Waits for the next round, which a message may bring forward; returns whether there is to be
    /// one.
    fn rest(&mut self) -> bool {
        let mut end = Instant::now() + PAUSE;
        let patience_end = self.since + self.search.patience;
        if patience_end > Instant::now() {
            end = end.min(patience_end);
        }
        loop {
            match self.news.recv_deadline(end) {
                Ok(News::Found) => {
                    self.is_to_found = true;
                    return true;
                }
                Ok(News::Called(call)) => {
                    if self.note(call) {
                        return true;
                    }
                }
                Err(flume::RecvTimeoutError::Timeout) => return true,
                Err(flume::RecvTimeoutError::Disconnected) => return false,
            }
        }
    }

    /// Records a call; returns whether it is the first of its caller.
    fn note(&mut self, call: Call) -> bool {
        let now = Instant::now();
        if let Some((_, at)) = self.calls.iter_mut().find(|(known, _)| *known == call) {
            *at = now;
            return false;
        }
        if self.calls.len() >= CALLERS_MAX {
            self.calls.remove(0);
        }
        self.calls.push((call, now));
        true
    }

    fn round(&mut self) -> ToRaft {
        let own = self.search.shared.fresh_node();
        let listed = self.ask_listed();
        let (callers, listened) = self.ask_callers();
        let is_listed = matches!(self.search.goal, Goal::Listed { .. });
        let seen = if is_listed { seen(&own, &listed.answers) } else { Vec::new() };
        let answers = [listed.answers, callers].concat();
        let is_member = |(_, it): &&(String, Answer)| matches!(it, Answer::Member { .. });
        let mut members: Vec<_> = answers.iter().filter(is_member).map(|it| it.0.clone()).collect();
        members.sort();
        members.dedup();
        let sees_cluster = !members.is_empty() || matches!(listened, Listened::CalledInVain(_));
        let is_idle = self.search.goal == Goal::Alone(Alone::Waits) && !self.is_to_found;
        let waiting = match self.decide(&own, &answers, &listened) {
            Decision::Found(founders) => {
                return ToRaft::Found { cluster: random_id(), founders };
            }
            Decision::Follow { cluster, founders } => return ToRaft::Found { cluster, founders },
            Decision::Join => match self.ask_for_admission(members) {
                Ok(admission) => return ToRaft::Joined(Ok(admission)),
                Err(why) => why,
            },
            Decision::Wait(why) => why,
        };
        let is_looking = sees_cluster || !is_idle;
        self.tell(&waiting, is_looking);
        // The administrator gets an error in this case, and has to ask again.
        self.is_to_found &= !sees_cluster;
        let is_quiet = !sees_cluster && listened == Listened::LongEnough;
        let waits_for_others = self.is_undoubted(listed.is_doubtful || sees_cluster) && is_quiet;
        ToRaft::Polled(Listed { seen, sees_cluster, is_looking, waits_for_others, waiting })
    }

    fn decide(
        &self,
        own: &FreshNode,
        answers: &[(String, Answer)],
        listened: &Listened,
    ) -> Decision {
        match (&self.search.goal, listened) {
            (Goal::Alone(alone), _) if !self.is_to_found => {
                decide_alone(own, answers, listened, *alone)
            }
            (Goal::Listed { policy, .. }, Listened::TooBriefly | Listened::LongEnough)
                if !self.is_to_found =>
            {
                decide(own, answers, *policy)
            }
            _ => decide_alone(own, answers, listened, Alone::Founds),
        }
    }

    fn ask_for_admission(&self, members: Vec<String>) -> Result<Admission, String> {
        let at = members.join(", ");
        let credentials = self.search.credentials.clone();
        let request = JoinRequest { addresses: members, plan: JoinPlan::Once, credentials };
        join::ask_once(request, Arc::clone(&self.search.shared))
            .map_err(|error| format!("admission at {at}: {error}"))
    }

    /// Logs the reason for waiting if it has changed, and now and then if it has not.
    fn tell(&mut self, waiting: &str, is_looking: bool) {
        let known = |(text, at): &(String, Instant)| {
            text == waiting && (!is_looking || at.elapsed() < LOG_INTERVAL)
        };
        if !self.told.as_ref().is_some_and(known) {
            log::warn!("waiting for a cluster: {waiting}");
            self.told = Some((waiting.to_owned(), Instant::now()));
        }
    }

    /// Whether there is no sign of a cluster that cannot be reached, or only an old one.
    fn is_undoubted(&mut self, is_doubtful: bool) -> bool {
        if !is_doubtful {
            self.doubt_since = None;
        }
        is_doubtful
            .then(|| self.doubt_since.get_or_insert_with(Instant::now).elapsed())
            .is_none_or(|doubted| doubted >= SILENCE_DOUBTED)
    }

    fn ask_listed(&self) -> Polled {
        let mut polled = Polled::default();
        let Goal::Listed { others, .. } = &self.search.goal else { return polled };
        for address in others {
            let answer = self.ask(address).unwrap_or_else(|silence| {
                log::debug!("no answer from {address}: {}", silence.reason);
                polled.is_doubtful |= !silence.is_absence;
                Answer::Silent
            });
            polled.answers.push((address.clone(), answer));
        }
        polled
    }

    /// Asks all callers. Also tells whether any of them cannot be reached, and whether this node
    /// has listened for long enough.
    fn ask_callers(&mut self) -> (Vec<(String, Answer)>, Listened) {
        let (mut heard, mut lost) = (Vec::new(), None);
        for (call, at) in std::mem::take(&mut self.calls) {
            match self.ask_caller(&call, at) {
                Caller::Gone => continue,
                Caller::Heard(address, answer) => heard.push((address, answer)),
                Caller::Lost(why) => lost = lost.or(Some(why)),
            }
            self.calls.push((call, at));
        }
        let listened = match lost.filter(|_| heard.is_empty()) {
            Some(who) => Listened::CalledInVain(who),
            None if self.since.elapsed() < self.search.patience => Listened::TooBriefly,
            None => Listened::LongEnough,
        };
        (heard, listened)
    }

    fn ask_caller(&self, call: &Call, called_at: Instant) -> Caller {
        let Call { cluster: Some(cluster), slot, from } = call else {
            let from = call.from;
            return Caller::Lost(format!(
                "a node at {from} with another version, certificate or cluster-secret has this \
                 one for a member"
            ));
        };
        // No process at a guessed address proves nothing about the caller.
        let mut is_absent = call.names_address();
        let mut reasons = Vec::new();
        for address in call.client_addresses(self.search.shared.port) {
            match self.ask(&address) {
                Ok(answer @ Answer::Member { cluster: theirs, .. }) if theirs == *cluster => {
                    return Caller::Heard(address, answer);
                }
                Ok(Answer::Fresh { node, .. }) if node.slot == *slot => return Caller::Gone,
                Ok(_) => {
                    is_absent = false;
                    reasons.push(format!("{address} is in another cluster or in none"));
                }
                Err(silence) => {
                    is_absent &= silence.is_absence;
                    reasons.push(format!("{address}: {}", silence.reason));
                }
            }
        }
        if is_absent && called_at.elapsed() >= Duration::from_millis(CALL_MS_MAX) {
            return Caller::Gone;
        }
        Caller::Lost(format!(
            "{slot} at {from}, of cluster {cluster:032x}, has this node for a member and cannot be \
             asked to admit it ({}); RAFT.CLUSTER JOIN with the address of a member does it, \
             RAFT.CLUSTER INIT NOW founds another cluster all the same",
            reasons.join("; ")
        ))
    }

    fn ask(&self, address: &str) -> Result<Answer, Silence> {
        let words = ["RAFT.CLUSTER", "STATE"];
        let unclear = |reason: String| Silence { reason, is_absence: false };
        match contact::ask(address, &self.search.credentials, TIMEOUT, &words) {
            Ok(Reply::Error(text)) => Err(unclear(text)),
            Ok(reply) => understand(&reply)
                .ok_or_else(|| unclear("a reply that is not understood".to_owned())),
            Err(error) => {
                Err(Silence { reason: error.to_string(), is_absence: error.is_absence() })
            }
        }
    }
}
