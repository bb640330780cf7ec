//! Decides until when this node can be sure that it has every acknowledged change to the users.
//!
//! Such a change waits for every member that serves clients, but only for one election timeout if
//! the member is silent. A node is therefore up to date for that long after each contact with its
//! leader. After a longer gap, a heartbeat proves nothing, because it may have waited in a socket.
//! The node first has to apply the log up to a new read index.

use std::sync::atomic::Ordering::Release;

use super::applied_index;
use crate::node::cluster::lifecycle::readiness::READY_STREAM;
use crate::node::shared::Shared;
use crate::numbers::{Index, Millis, Stream, Ticket};
use crate::raft::{Output, Raft};

/// The queue number of these reads. No net role has this number.
const CATCH_UP_STREAM: Stream = READY_STREAM - 1;

#[derive(Default)]
pub(super) struct Contact {
    /// When the unbroken contact ends, unless it is renewed.
    until_ms: Millis,
    /// When a gap was noticed, on Raft's clock for request timeouts. `None` once it is made up for.
    gap_ms: Option<Millis>,
    read: Option<Read>,
    ticket: Ticket,
    /// Catching up takes longer than load explains, so the writes that wait for it must time out.
    pub(crate) is_overdue: bool,
}

struct Read {
    /// Without a further gap, the node is up to date until this time at least.
    until_ms: Millis,
    has_gap: bool,
    index: Option<Index>,
}

impl Contact {
    #[inline]
    pub(crate) fn is_catching_up(&self) -> bool {
        self.read.is_some()
    }

    #[inline]
    pub(crate) fn has_gap(&self) -> bool {
        self.gap_ms.is_some()
    }

    /// Call it on every tick, and in every turn while it has a gap.
    pub(crate) fn poll(
        &mut self,
        raft: &mut Raft,
        shared: &Shared,
        timeout_ms: Millis,
        now_ms: Millis,
    ) {
        let clock_ms = raft.request_clock_ms();
        // A cluster's only member misses nothing, however long it stalls.
        if raft.is_leader() && raft.configuration().members.len() == 1 {
            if self.gap_ms.is_none() && now_ms < self.until_ms {
                self.until_ms = Millis::MAX;
            }
        } else if self.until_ms == Millis::MAX {
            self.until_ms = now_ms + timeout_ms;
        }
        // No change waits for a node that serves no data.
        if shared.lifecycle.state().refusal().is_some() || !raft.may_serve() {
            (self.until_ms, self.gap_ms) = (0, Some(clock_ms));
            shared.raft.current_until_ms.fetch_min(now_ms + timeout_ms, Release);
        }
        if now_ms >= self.until_ms {
            self.gap_ms.get_or_insert(clock_ms);
            self.read.iter_mut().for_each(|read| read.has_gap = true);
        }
        let contact_ms = raft.leader_id().map(|_| raft.last_contact_ms());
        self.until_ms = self.until_ms.max(contact_ms.map_or(0, |ms| ms + timeout_ms));
        if self.gap_ms.is_some() {
            self.catch_up(raft, shared, now_ms);
        } else {
            shared.raft.current_until_ms.store(self.until_ms, Release);
        }
        self.is_overdue = self.gap_ms.is_some_and(|ms| clock_ms >= ms + timeout_ms);
    }

    #[cold]
    fn catch_up(&mut self, raft: &mut Raft, shared: &Shared, now_ms: Millis) {
        let is_applied =
            |read: &mut Read| read.index.is_some_and(|it| it <= applied_index(&shared.apply));
        if let Some(read) = self.read.take_if(is_applied) {
            // Even with a further gap, the requests that preceded the read can run.
            let until_ms = if read.has_gap { read.until_ms } else { self.until_ms };
            shared.raft.current_until_ms.store(until_ms, Release);
            self.gap_ms = read.has_gap.then(|| raft.request_clock_ms());
        } else if self.read.is_none()
            && now_ms < self.until_ms
            && shared.lifecycle.state().refusal().is_none()
            && raft.may_serve()
        {
            self.read = Some(Read { until_ms: self.until_ms, has_gap: false, index: None });
            self.ticket = self.ticket.next();
            raft.submit_read(CATCH_UP_STREAM, self.ticket);
        }
    }

    /// Removes the result of this component's read from the output of consensus.
    #[inline]
    pub(crate) fn take_read(&mut self, output: &mut Output) {
        let Some(read) = &mut self.read else { return };
        for ready in output.reads.extract_if(.., |it| it.stream == CATCH_UP_STREAM) {
            read.index = Some(ready.index);
        }
        if output.given_up.extract_if(.., |it| it.stream == CATCH_UP_STREAM).count() > 0 {
            self.read = None;
        }
    }
}
