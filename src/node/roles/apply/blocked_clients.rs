//! Connects the engine's replicated table of blocked clients (BLPOP and the like) to this node's
//! connections, and delivers the reply when a client is unblocked.
//!
//! A reply with popped elements is held until its entry is settled
//! ([`crate::raft::Raft::settled_index`]), which is almost always immediate. Until then, a later
//! entry may requeue the elements.

use std::collections::HashMap;
use std::sync::atomic::Ordering::Relaxed;

use super::outbox::Outbox;
use super::slow_log::report_unblocked;
use crate::engine::Engine;
use crate::engine::base::reply::Reply;
use crate::engine::keyspace::SessionId;
use crate::engine::state::blocked::{Served, WaitEnd};
use crate::engine::state::timing::Notable;
use crate::net::ring::Connection;
use crate::node::shared::mail::{BlockedNews, ClientHandle, Unblock, Undelivered};
use crate::node::shared::status::state::OUTCOME_UNKNOWN;
use crate::numbers::{Index, MemberId};

pub(super) struct LocalBlockedClients {
    /// Each client with its command, for the slow log.
    clients: HashMap<SessionId, (ClientHandle, Option<Notable>)>,
    /// Per net role: replies to unblocked clients that are not sent yet.
    replies: Vec<Vec<(Connection, Served)>>,
    /// Elements popped by entries up to this index may be delivered.
    pub(crate) settled_index: Index,
    /// The members with blocked clients, as last reported to the raft role.
    reported_members: Vec<MemberId>,
    /// The size of the collected replies that have yet to be paced.
    pub(crate) unpaced_bytes: usize,
}

impl LocalBlockedClients {
    pub(crate) fn new(net_count: usize) -> Self {
        Self {
            clients: HashMap::new(),
            replies: (0..net_count).map(|_| Vec::new()).collect(),
            settled_index: Index::ZERO,
            reported_members: Vec::new(),
            unpaced_bytes: 0,
        }
    }

    pub(crate) fn insert(
        &mut self,
        session: SessionId,
        client: ClientHandle,
        command: Option<Notable>,
    ) {
        self.clients.insert(session, (client, command));
    }

    /// Collects the engine's replies to unblocked clients, to be sent at the end of the run. On the
    /// leader, also tells the raft role which other members have had a client unblocked.
    pub(crate) fn collect_replies(&mut self, engine: &mut Engine, outbox: &Outbox) {
        let status = &outbox.shared.raft;
        let mut reported = None;
        let retry_nanos = engine.take_retry_nanos();
        for served in engine.take_served() {
            let member = served.session.member;
            let is_remote = member.0 != status.member.load(Relaxed);
            if is_remote && reported.replace(member) != Some(member) && status.leads.load(Relaxed) {
                outbox.raft.send(BlockedNews::Served(member));
            }
            let shared = engine.shared_replies.as_mut().and_then(|it| it.take(served.session));
            if let Some((client, command)) = self.clients.remove(&served.session) {
                if let Some(mut command) = command {
                    command.nanos += retry_nanos.get(&served.session).unwrap_or(&0);
                    command.reply_bytes = shared.as_ref().map_or(0, |it| it.len());
                    report_unblocked(outbox, client, command, &served.end);
                }
                if let WaitEnd::Elements { reply, .. } = &served.end {
                    self.unpaced_bytes += reply.len();
                }
                if let Some(reply) = shared {
                    self.unpaced_bytes += reply.len();
                    outbox.net_of(client).send(Unblock::SharedReply(client.connection, reply));
                }
                self.replies[usize::from(client.stream)].push((client.connection, served));
            } else if matches!(served.end, WaitEnd::Again(_)) {
                // The elements were requeued before the client received them.
                let mut held = self.replies.iter_mut().flatten();
                if let Some((_, held)) = held.find(|(_, held)| held.session == served.session) {
                    *held = served;
                }
            }
        }
    }

    /// Sends all collected replies, except those with unsettled elements.
    pub(crate) fn send_replies(&mut self, outbox: &Outbox) {
        let settled = self.settled_index.0;
        let is_held = |served: &Served| match served.end {
            WaitEnd::Elements { index, .. } => index > settled,
            WaitEnd::Reply(_) | WaitEnd::Again(_) | WaitEnd::Denied { .. } => false,
        };
        for (replies, net) in self.replies.iter_mut().zip(&outbox.nets) {
            if replies.is_empty() {
                continue;
            }
            let ready = match replies.iter().any(|(_, it)| is_held(it)) {
                true => replies.extract_if(.., |(_, it)| !is_held(it)).collect(),
                false => std::mem::take(replies),
            };
            if !ready.is_empty() {
                net.send(Unblock::Served(ready));
            }
        }
    }

    /// Tells the raft role which members have blocked clients, if that has changed.
    pub(crate) fn report_members(&mut self, engine: &Engine, outbox: &Outbox) {
        let members = || engine.waiting().members();
        if !members().eq(self.reported_members.iter().copied()) {
            self.reported_members = members().collect();
            outbox.raft.send(BlockedNews::Waiting(self.reported_members.clone()));
        }
    }

    /// After a snapshot: requeues elements that skipped entries popped for local clients, and
    /// cancels held replies whose elements were requeued in the meantime.
    pub(crate) fn requeue_skipped(&mut self, engine: &Engine, outbox: &Outbox) {
        let handovers = &engine.waiting().handovers;
        let mut skipped: Vec<Vec<Undelivered>> = outbox.nets.iter().map(|_| Vec::new()).collect();
        for (session, (client, _)) in &self.clients {
            if let Some(index) = handovers.index_of(*session) {
                let session = session.number;
                skipped[usize::from(client.stream)].push(Undelivered { session, index });
            }
        }
        for (net, skipped) in outbox.nets.iter().zip(skipped) {
            if !skipped.is_empty() {
                net.send(Unblock::Undelivered(skipped));
            }
        }
        for (_, held) in self.replies.iter_mut().flatten() {
            if let WaitEnd::Elements { index, .. } = held.end
                && handovers.find(held.session, index).is_none()
            {
                held.end = error(OUTCOME_UNKNOWN);
            }
        }
    }

    /// Sends an error to the local clients that the engine no longer lists as blocked.
    pub(crate) fn fail_forgotten(&mut self, engine: &Engine, outbox: &Outbox, text: &str) {
        self.clients.retain(|session, (client, _)| {
            let is_blocked = engine.waiting().is_waiting(*session);
            if !is_blocked {
                let served = Served { session: *session, end: error(text) };
                self.replies[usize::from(client.stream)].push((client.connection, served));
            }
            is_blocked
        });
        self.send_replies(outbox);
    }

    /// Sends an error to all local blocked clients, including those with unsettled elements. For a
    /// node that will get no more entries.
    pub(crate) fn fail_all(&mut self, outbox: &Outbox, text: &str) {
        for (session, (client, _)) in self.clients.drain() {
            let served = Served { session, end: error(text) };
            self.replies[usize::from(client.stream)].push((client.connection, served));
        }
        for (_, held) in self.replies.iter_mut().flatten() {
            if matches!(held.end, WaitEnd::Elements { .. }) {
                held.end = error(text);
            }
        }
        self.send_replies(outbox);
    }
}

/// On the leader: proposes to skip the blocked clients of unreachable members, and to requeue the
/// elements that those members cannot have delivered. Each member comes with the last index that it
/// may know to be committed.
pub(super) fn skip_unreachable(engine: &Engine, outbox: &Outbox, members: Vec<(MemberId, Index)>) {
    let blocked = engine.waiting();
    let is_affected = |(id, known): &(MemberId, Index)| {
        blocked.has_member(*id) || blocked.handovers.of_member_behind(*id, known.0).next().is_some()
    };
    let members: Vec<MemberId> = members.into_iter().filter(is_affected).map(|it| it.0).collect();
    if !members.is_empty() {
        outbox.raft.send(BlockedNews::PassOver(members));
    }
}

fn error(text: &str) -> WaitEnd {
    let mut reply = Reply::default();
    reply.error_text(text);
    WaitEnd::Reply(reply.buffer)
}
