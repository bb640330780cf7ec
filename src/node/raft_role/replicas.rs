//! WAIT: how many other members have the writes of a client. Only the leader knows that, so the
//! other members ask it over its client port, and every node gives the same answer.
//!
//! A client waits only for members that answer and lack something. Acknowledged writes are safe
//! anyway, and a lost member may stay away for ever.

use std::thread;
use std::time::Duration;

use super::RaftRole;
use crate::client::{Client, Reply};
use crate::limits::REPLICA_WAITERS_MAX;
use crate::node::runtime::admin::Admin;
use crate::node::runtime::contact::{self, Credentials, Unreachable};
use crate::node::runtime::mailbox::{Mailbox, ToNet};
use crate::numbers::{Index, Millis};
use crate::raft::{PeerStatus, Status};

/// The thread that asks the leader ends after this time without a question.
const IDLE: Duration = Duration::from_secs(10);

/// Limit of a connection attempt to the leader, and of its answer.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The longest time-out that the leader is given, as part of that limit.
const ASKED_MS_MAX: Millis = 500;

/// The clients that wait, and the way to the thread that asks the leader.
#[derive(Default)]
pub(super) struct Replicas {
    /// Clients that wait while this node leads. At most [`REPLICA_WAITERS_MAX`].
    waiters: Vec<Waiter>,
    /// To the thread that asks the leader, if it runs.
    questions: Option<flume::Sender<Question>>,
}

#[derive(Clone, Copy)]
struct Waiter {
    admin: Admin,
    wanted: usize,
    /// All writes of the client are committed up to this index.
    index: Index,
    deadline_ms: Millis,
}

struct Question {
    admin: Admin,
    net: Mailbox<ToNet>,
    leader: String,
    credentials: Credentials,
    wanted: usize,
    timeout_ms: Millis,
    /// The number of members that is certain without an answer.
    at_least: usize,
}

impl RaftRole {
    /// WAIT. Precondition: the client's writes are answered, and therefore committed.
    pub(super) fn await_replicas(&mut self, admin: Admin, wanted: usize, timeout_ms: Millis) {
        let Some(member) = &self.member else { return self.answers.count(admin, 0) };
        let status = member.raft.status();
        if status.leader_id != Some(status.id) {
            return self.ask_for_replicas(admin, wanted, timeout_ms, &status);
        }
        let deadline_ms = match timeout_ms {
            0 => Millis::MAX,
            _ => self.now.monotonic_ms.saturating_add(timeout_ms),
        };
        let waiter = Waiter { admin, wanted, index: status.commit_index, deadline_ms };
        if self.replicas.waiters.len() >= REPLICA_WAITERS_MAX {
            return self.answers.count(admin, having(&status, waiter.index));
        }
        self.replicas.waiters.push(waiter);
    }

    /// Answers the clients whose wait is over.
    pub(super) fn count_replicas(&mut self) {
        if self.replicas.waiters.is_empty() {
            return;
        }
        let Some(member) = &self.member else { return };
        let (status, now_ms) = (member.raft.status(), self.now.monotonic_ms);
        let timeout_ms = self.settings.raft.election_timeout_ms;
        for waiter in std::mem::take(&mut self.replicas.waiters) {
            let Waiter { admin, wanted, index, deadline_ms } = waiter;
            if status.leader_id != Some(status.id) {
                let left_ms = deadline_ms.saturating_sub(now_ms).max(1);
                self.ask_for_replicas(admin, wanted, left_ms, &status);
                continue;
            }
            let count = having(&status, index);
            let may_be_more =
                now_ms < deadline_ms && is_awaited(&status, index, now_ms, timeout_ms);
            match count < wanted && may_be_more {
                true => self.replicas.waiters.push(waiter),
                false => self.answers.count(admin, count),
            }
        }
    }

    fn ask_for_replicas(
        &mut self,
        admin: Admin,
        wanted: usize,
        timeout_ms: Millis,
        status: &Status,
    ) {
        let at_least = status.configuration.voters.len() / 2;
        let leader = status.leader_id.and_then(|id| status.configuration.member(id));
        let Some(leader) = leader else { return self.answers.count(admin, at_least) };
        let question = Question {
            admin,
            net: self.answers.mailbox_of(admin),
            leader: leader.client_address.clone(),
            credentials: Credentials::of(&self.live),
            wanted,
            timeout_ms,
            at_least,
        };
        let unsent = match &self.replicas.questions {
            Some(questions) => {
                questions.try_send(question).err().map(flume::TrySendError::into_inner)
            }
            None => Some(question),
        };
        let Some(question) = unsent else { return };
        // Either the thread has ended for lack of questions, or its queue is full.
        if self.replicas.questions.as_ref().is_some_and(|questions| !questions.is_disconnected()) {
            return self.answers.count(admin, at_least);
        }
        let (sender, questions) = flume::bounded(REPLICA_WAITERS_MAX);
        let _ = sender.send(question);
        let started = thread::Builder::new().name("wait".to_owned()).spawn(|| serve(questions));
        match started {
            Ok(_) => self.replicas.questions = Some(sender),
            Err(error) => {
                log::error!("cannot start a thread to ask the leader: {error}");
                self.answers.count(admin, at_least);
            }
        }
    }
}

/// The number of other members that have the log up to `index`. Precondition: `status` is the
/// leader's.
fn having(status: &Status, index: Index) -> usize {
    others(status).filter(|peer| peer.match_index >= index).count()
}

/// Whether a member that answers still lacks entries up to `index`.
fn is_awaited(status: &Status, index: Index, now_ms: Millis, timeout_ms: Millis) -> bool {
    let answers = |heard_ms: Millis| heard_ms + timeout_ms >= now_ms;
    others(status).any(|peer| peer.match_index < index && peer.last_heard_ms.is_some_and(answers))
}

fn others(status: &Status) -> impl Iterator<Item = &PeerStatus> {
    let is_member = |peer: &&PeerStatus| status.configuration.member(peer.id).is_some();
    status.peers.iter().filter(|peer| peer.id != status.id).filter(is_member)
}

/// Asks the leader, over one connection, one question for all that have queued up.
fn serve(questions: flume::Receiver<Question>) {
    let mut link = None;
    while let Ok(first) = questions.recv_timeout(IDLE) {
        let all: Vec<Question> = std::iter::once(first).chain(questions.try_iter()).collect();
        // The kept connection may have been closed since, which says nothing about the leader.
        let count = ask(&mut link, &all).or_else(|_| ask(&mut link, &all));
        if let Err(error) = &count {
            log::debug!("the leader does not answer WAIT: {error}");
        }
        for Question { admin, net, at_least, .. } in all {
            let count = *count.as_ref().unwrap_or(&at_least);
            admin.answer(&net, |reply| reply.count(count));
        }
    }
}

fn ask(link: &mut Option<(String, Client)>, all: &[Question]) -> Result<usize, Unreachable> {
    let last = all.last().expect("invariant: one question woke the thread");
    let wanted = all.iter().map(|question| question.wanted).max().unwrap_or(0).to_string();
    let timeouts = all.iter().map(|question| question.timeout_ms).filter(|ms| *ms > 0);
    let timeout_ms = timeouts.min().unwrap_or(ASKED_MS_MAX).min(ASKED_MS_MAX).to_string();
    let mut client = match link.take() {
        Some((leader, client)) if leader == last.leader => client,
        _ => contact::contact(&last.leader, &last.credentials, TIMEOUT)?,
    };
    match client.call(&["WAIT", &wanted, &timeout_ms])? {
        Reply::Integer(count) => {
            *link = Some((last.leader.clone(), client));
            Ok(count.max(0) as usize)
        }
        _ => Err(Unreachable::Foreign),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::numbers::MemberId;
    use crate::raft::types::{Configuration, Member};
    use crate::raft::{Config, Now, ProgressState, Raft};

    fn member(id: u64) -> Member {
        Member {
            id: MemberId(id),
            slot: id.to_string(),
            boot: u128::from(id),
            client_address: String::new(),
            peer_address: String::new(),
            observer: false,
        }
    }

    /// The status of a leader, member 1. Of each peer: its id, its match index, and when it was
    /// last heard.
    fn leader(peers: &[(u64, u64, Option<Millis>)]) -> Status {
        let config = Config {
            election_timeout_ms: 100,
            heartbeat_interval_ms: 20,
            append_bytes_max: 1 << 20,
            inflight_messages_max: 8,
            inflight_bytes_max: 1 << 20,
            no_leader_timeout_ms: 500,
            seed: 1,
        };
        let peer = |(id, index, last_heard_ms): &(u64, u64, Option<Millis>)| PeerStatus {
            id: MemberId(*id),
            state: ProgressState::Replicate,
            match_index: Index(*index),
            next_index: Index(index + 1),
            last_heard_ms: *last_heard_ms,
            inflight_messages: 0,
            inflight_bytes: 0,
            slow_rounds: 0,
        };
        let members = (1..=3).map(member).collect();
        let configuration = Configuration { members, ..Configuration::default() };
        Status {
            peers: peers.iter().map(peer).collect(),
            configuration: Arc::new(configuration),
            ..Raft::bootstrap(config, member(1), Now::default()).status()
        }
    }

    #[test]
    fn members_are_counted_that_have_it_and_awaited_while_they_answer() {
        let status = leader(&[(2, 9, Some(950)), (3, 8, Some(950)), (4, 9, Some(950))]);
        assert_eq!(having(&status, Index(9)), 1, "4 has left");
        assert_eq!(having(&status, Index(8)), 2);
        assert!(is_awaited(&status, Index(9), 1000, 100), "3 may have it soon");
        assert!(!is_awaited(&status, Index(9), 1100, 100), "3 is not heard");
        assert!(!is_awaited(&status, Index(8), 1000, 100), "all have it");
        let never_heard = leader(&[(2, 9, Some(950)), (3, 0, None)]);
        assert!(!is_awaited(&never_heard, Index(9), 1000, 100));
    }
}
