//! Clients of this node that wait, and how their waits end.
//!
//! A reply with elements waits here until consensus says that its entry is settled
//! ([`crate::raft::Raft::settled_index`]), which it nearly always is at once. Before that, a later
//! entry may take the elements back.

use std::sync::atomic::Ordering::Relaxed;

use crate::engine::reply::Reply;
use crate::engine::waiting::{Served, WaitEnd};
use crate::level::Feature;
use crate::node::runtime::mailbox::{ToNet, ToRaft, Undelivered};
use crate::numbers::{Index, MemberId};

use super::ApplyRole;

impl ApplyRole {
    /// Collects the ended waits of this node's clients, to be sent at the end of the run.
    pub(super) fn take_served(&mut self) {
        let mut told = None;
        for served in self.engine.take_served() {
            let member = served.session.member;
            let is_other = member.0 != self.shared.raft.member.load(Relaxed);
            if is_other
                && told.replace(member) != Some(member)
                && self.shared.raft.leads.load(Relaxed)
            {
                self.raft.send(ToRaft::Served(member));
            }
            if let Some(client) = self.waiters.remove(&served.session) {
                self.served[usize::from(client.stream)].push((client.connection, served));
            } else if matches!(served.end, WaitEnd::Again(_)) {
                // The elements have returned before the client got them.
                let held = self.served.iter_mut().flatten();
                let mut of_client = held.filter(|(_, held)| held.session == served.session);
                if let Some((_, held)) = of_client.next() {
                    *held = served;
                }
            }
        }
    }

    pub(super) fn tell_waiting(&mut self) {
        let members = || self.engine.waiting().members();
        if !members().eq(self.told_waiting.iter().copied()) {
            self.told_waiting = members().collect();
            self.raft.send(ToRaft::Waiting(self.told_waiting.clone()));
        }
    }

    /// Makes all nodes skip the waiting clients of silent members, and has the elements return that
    /// those members certainly have not handed over, if there is anything like that.
    pub(super) fn pass_over(&self, silent: Vec<(MemberId, Index)>) {
        let waiting = self.engine.waiting();
        let returns = self.engine.level().has(Feature::Returns);
        let concerns = |(id, known): &(MemberId, Index)| {
            waiting.has_member(*id)
                || returns && waiting.handovers.of_member_behind(*id, known.0).next().is_some()
        };
        let members: Vec<MemberId> = silent.into_iter().filter(concerns).map(|it| it.0).collect();
        if members.is_empty() {
            return;
        }
        if returns {
            self.raft.send(ToRaft::PassOver(members));
        } else {
            log::info!("passes over the clients that wait on {members:?}, not heard of");
            self.nets[0].send(ToNet::PassOver(members));
        }
    }

    /// After a snapshot: returns the elements that were taken for this node's clients by entries
    /// which it has not applied. Clients whose elements have returned meanwhile do not get them.
    pub(super) fn return_what_was_skipped(&mut self) {
        let handovers = &self.engine.waiting().handovers;
        let mut skipped: Vec<Vec<Undelivered>> = self.nets.iter().map(|_| Vec::new()).collect();
        for (session, client) in &self.waiters {
            if let Some(index) = handovers.index_of(*session) {
                let session = session.number;
                skipped[usize::from(client.stream)].push(Undelivered { session, index });
            }
        }
        for (net, skipped) in self.nets.iter().zip(skipped) {
            if !skipped.is_empty() {
                net.send(ToNet::Undelivered(skipped));
            }
        }
        for (_, held) in self.served.iter_mut().flatten() {
            if let WaitEnd::Elements { index, .. } = held.end
                && handovers.find(held.session, index).is_none()
            {
                held.end = refusal("TIMEOUT not committed yet");
            }
        }
    }

    /// Answers waiting clients of this node whose wait is not part of the state any more.
    pub(super) fn answer_forgotten(&mut self, text: &str) {
        let Self { waiters, served, engine, .. } = self;
        waiters.retain(|session, client| {
            let waits = engine.waiting().is_waiting(*session);
            if !waits {
                let end = Served { session: *session, end: refusal(text) };
                served[usize::from(client.stream)].push((client.connection, end));
            }
            waits
        });
        self.send_served();
    }

    /// Answers all waiting clients of this node, and those whose elements are not settled: nothing
    /// else will end their waits.
    pub(super) fn answer_all(&mut self, text: &str) {
        for (session, client) in self.waiters.drain() {
            let end = Served { session, end: refusal(text) };
            self.served[usize::from(client.stream)].push((client.connection, end));
        }
        for (_, held) in self.served.iter_mut().flatten() {
            if matches!(held.end, WaitEnd::Elements { .. }) {
                held.end = refusal(text);
            }
        }
        self.send_served();
    }

    pub(super) fn send_served(&mut self) {
        let settled = self.settled.0;
        let is_held = |served: &Served| match served.end {
            WaitEnd::Elements { index, .. } => index > settled,
            WaitEnd::Reply(_) | WaitEnd::Again(_) => false,
        };
        for (served, net) in self.served.iter_mut().zip(&self.nets) {
            if served.is_empty() {
                continue;
            }
            let ready = match served.iter().any(|(_, it)| is_held(it)) {
                true => served.extract_if(.., |(_, it)| !is_held(it)).collect(),
                false => std::mem::take(served),
            };
            if !ready.is_empty() {
                net.send(ToNet::Served(ready));
            }
        }
    }
}

fn refusal(text: &str) -> WaitEnd {
    let mut reply = Reply::default();
    reply.error_text(text);
    WaitEnd::Reply(reply.buffer)
}
