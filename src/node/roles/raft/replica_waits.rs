//! WAIT: counts the other members that have a client's writes. Only the leader knows this, so the
//! other members ask it over its client port, and every node gives the same reply.
//!
//! A client waits only for members that are responsive and behind. Acknowledged writes are safe
//! anyway, and a lost member may never return.

use std::time::Duration;

use crate::base::limits::REPLICA_WAITERS_MAX;
use crate::client::Reply;
use crate::config::Tunables;
use crate::node::host::tasks::client::{AsyncClient, Transport};
use crate::node::host::tasks::{self, Queue};
use crate::node::shared::contact::{self, Credentials, Unreachable};
use crate::node::shared::mail::admin::{Admin, Answers};
use crate::node::shared::mail::{Mailbox, ToNet};
use crate::numbers::{Index, Millis};
use crate::raft::{PeerStatus, Raft, Status};

/// The connection to the leader is closed after this long without a query.
const IDLE: Duration = Duration::from_secs(10);

/// Timeout for connecting to the leader, and for its reply.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The longest WAIT timeout that is sent to the leader. It must be well below [`TIMEOUT`].
const FORWARDED_MS_MAX: Millis = 500;

#[derive(Default)]
pub(super) struct ReplicaWaits {
    /// The clients that wait while this node leads. At most [`REPLICA_WAITERS_MAX`].
    waiters: Vec<Waiter>,
    /// The queue of the task that asks the leader, once it has been started.
    queries: Option<flume::Sender<Query>>,
}

/// A WAIT command.
#[derive(Clone, Copy)]
pub(super) struct Wait {
    pub(crate) admin: Admin,
    pub(crate) wanted: usize,
    /// 0 means no limit.
    pub(crate) timeout_ms: Millis,
}

struct Waiter {
    admin: Admin,
    wanted: usize,
    /// All of the client's writes are at or before this index.
    index: Index,
    deadline_ms: Millis,
}

struct Query {
    wait: Wait,
    net: Mailbox<ToNet>,
    leader: String,
    credentials: Credentials,
    /// The reply if the leader does not answer: the rest of a quorum has every committed write.
    at_least: usize,
}

impl ReplicaWaits {
    /// Precondition: the client's writes have been answered, and are therefore committed.
    pub(crate) fn add(
        &mut self,
        wait: Wait,
        raft: &Raft,
        answers: &Answers,
        settings: &Tunables,
        now_ms: Millis,
    ) {
        let status = raft.status();
        if status.leader_id != Some(status.id) {
            return self.ask_leader(wait, &status, answers, settings);
        }
        let Wait { admin, wanted, timeout_ms } = wait;
        let deadline_ms = match timeout_ms {
            0 => Millis::MAX,
            _ => now_ms.saturating_add(timeout_ms),
        };
        if self.waiters.len() >= REPLICA_WAITERS_MAX {
            return answers.count(admin, having(&status, status.commit_index));
        }
        self.waiters.push(Waiter { admin, wanted, index: status.commit_index, deadline_ms });
    }

    /// Replies to the clients whose wait is over.
    pub(crate) fn poll(
        &mut self,
        raft: &Raft,
        answers: &Answers,
        settings: &Tunables,
        now_ms: Millis,
    ) {
        if self.waiters.is_empty() {
            return;
        }
        let status = raft.status();
        let silence_ms = settings.election_timeout.as_millis() as Millis;
        for waiter in std::mem::take(&mut self.waiters) {
            let Waiter { admin, wanted, index, deadline_ms } = waiter;
            if status.leader_id != Some(status.id) {
                let timeout_ms = deadline_ms.saturating_sub(now_ms).max(1);
                self.ask_leader(Wait { admin, wanted, timeout_ms }, &status, answers, settings);
                continue;
            }
            let count = having(&status, index);
            let may_be_more =
                now_ms < deadline_ms && is_awaited(&status, index, now_ms, silence_ms);
            match count < wanted && may_be_more {
                true => self.waiters.push(waiter),
                false => answers.count(admin, count),
            }
        }
    }

    fn ask_leader(&mut self, wait: Wait, status: &Status, answers: &Answers, settings: &Tunables) {
        let (admin, at_least) = (wait.admin, status.configuration.voters.len() / 2);
        let leader = status.leader_id.and_then(|id| status.configuration.member(id));
        let Some(leader) = leader else { return answers.count(admin, at_least) };
        let query = Query {
            wait,
            net: answers.mailbox_of(admin),
            leader: leader.client_address.clone(),
            credentials: Credentials::of(settings),
            at_least,
        };
        if self.queries.is_none() {
            let (sender, queries) = flume::bounded(REPLICA_WAITERS_MAX);
            match tasks::submit(Queue::Control, async || serve(queries).await) {
                Ok(()) => self.queries = Some(sender),
                Err(error) => log::error!("cannot forward WAIT to the leader: {error}"),
            }
        }
        if self.queries.as_ref().is_none_or(|it| it.try_send(query).is_err()) {
            answers.count(admin, at_least);
        }
    }
}

/// The number of other members that have the log up to `index`. Precondition: `status` is the
/// leader's.
fn having(status: &Status, index: Index) -> usize {
    others(status).filter(|peer| peer.match_index >= index).count()
}

/// Whether a responsive member still lacks entries up to `index`.
fn is_awaited(status: &Status, index: Index, now_ms: Millis, timeout_ms: Millis) -> bool {
    let answers = |heard_ms: Millis| heard_ms + timeout_ms >= now_ms;
    others(status).any(|peer| peer.match_index < index && peer.last_heard_ms.is_some_and(answers))
}

fn others(status: &Status) -> impl Iterator<Item = &PeerStatus> {
    let is_member = |peer: &&PeerStatus| status.configuration.member(peer.id).is_some();
    status.peers.iter().filter(|peer| peer.id != status.id).filter(is_member)
}

/// Sends the leader one WAIT for all queued queries, reusing the connection.
async fn serve(queries: flume::Receiver<Query>) {
    let mut link = None;
    while !queries.is_disconnected() {
        let Some(Ok(first)) = tasks::timeout(IDLE, queries.recv_async()).await else {
            link = None;
            continue;
        };
        let all: Vec<Query> = std::iter::once(first).chain(queries.try_iter()).collect();
        // The reused connection may have been closed, which says nothing about the leader.
        let count = match ask(&mut link, &all).await {
            Err(_) => ask(&mut link, &all).await,
            count => count,
        };
        if let Err(error) = &count {
            log::debug!("the leader did not reply to WAIT: {error}");
        }
        for Query { wait, net, at_least, .. } in all {
            let count = *count.as_ref().unwrap_or(&at_least);
            wait.admin.answer(&net, |reply| reply.count(count));
        }
    }
}

async fn ask(
    link: &mut Option<(String, AsyncClient)>,
    all: &[Query],
) -> Result<usize, Unreachable> {
    let last = all.last().expect("invariant: a query woke the task");
    let wanted = all.iter().map(|query| query.wait.wanted).max().unwrap_or(0).to_string();
    let timeouts = all.iter().map(|query| query.wait.timeout_ms).filter(|ms| *ms > 0);
    let timeout_ms = timeouts.fold(FORWARDED_MS_MAX, Millis::min).to_string();
    let mut client = match link.take() {
        Some((leader, client)) if leader == last.leader => client,
        _ => contact::contact_over(&last.leader, &last.credentials, TIMEOUT).await?,
    };
    match client.request(&["WAIT", &wanted, &timeout_ms]).await? {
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
    use crate::raft::{Config, Now, ProgressState};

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

    /// The status of a leader, member 1. Each peer is given as its id, its match index and when it
    /// was last heard from.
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
    fn up_to_date_members_are_counted_and_responsive_ones_are_awaited() {
        let status = leader(&[(2, 9, Some(950)), (3, 8, Some(950)), (4, 9, Some(950))]);
        assert_eq!(having(&status, Index(9)), 1, "4 has left");
        assert_eq!(having(&status, Index(8)), 2);
        assert!(is_awaited(&status, Index(9), 1000, 100), "3 may have it soon");
        assert!(!is_awaited(&status, Index(9), 1100, 100), "3 is silent");
        assert!(!is_awaited(&status, Index(8), 1000, 100), "all have it");
        let never_heard = leader(&[(2, 9, Some(950)), (3, 0, None)]);
        assert!(!is_awaited(&never_heard, Index(9), 1000, 100));
    }
}
