//! Routes this node's reads: to the apply role under a lease, or to consensus for a read index.

use std::mem;
use std::sync::atomic::Ordering::Relaxed;

use super::lease_policy::{LeaseMode, LeasePolicy};
use crate::level::Feature;
use crate::limits::LEASE_PENDING_BYTES_MAX;
use crate::node::host::clock::lease_clock_ms;
use crate::node::runtime::mailbox::LeasedReads;
use crate::node::runtime::shared::Shared;
use crate::node::stats::report::LeaseState;
use crate::numbers::{Index, Millis, Stream, Term, Ticket};
use crate::raft::types::Entry;
use crate::raft::{Lease, Raft};

#[derive(Default)]
pub(super) struct LeaseKeeper {
    /// The read passes since the lease was last checked.
    passes: Vec<(Stream, Ticket)>,
    /// The result of that check.
    lease: Option<Lease>,
    /// The last uncommitted entry that was sent to the apply role, and the term at that time.
    sent: (Term, Index),
    policy: LeasePolicy,
}

impl LeaseKeeper {
    pub fn tick(&mut self, raft: &mut Raft, mode: LeaseMode, shared: &Shared, now_ms: Millis) {
        let (level, pays) = (shared.level(), self.policy.pays(raft.commit_index(), now_ms));
        let is_free = level.has(Feature::LeaderLeases) && raft.is_leader();
        let is_chosen = mode == LeaseMode::Auto && (is_free || pays);
        raft.allow_leader_leases(level.has(Feature::LeaderLeases));
        raft.want_lease(level.has(Feature::ReadLeases) && (is_chosen || mode == LeaseMode::Always));
        shared.raft.has_auto_lease.store(is_chosen, Relaxed);
    }

    /// Takes a pass that the lease could not cover.
    pub fn on_conflict(&mut self, raft: &mut Raft, stream: Stream, ticket: Ticket) {
        self.policy.on_conflict();
        raft.submit_read(stream, ticket);
    }

    pub fn on_read(&mut self, raft: &mut Raft, stream: Stream, ticket: Ticket) {
        self.policy.on_read();
        match raft.wants_lease() {
            true => self.passes.push((stream, ticket)),
            false => raft.submit_read(stream, ticket),
        }
    }

    /// Checks the lease. Call it after all input of the pass, because the process may have been
    /// suspended since the pass read its clock.
    #[inline]
    pub fn poll(&mut self, raft: &mut Raft, is_tick_due: bool) {
        if !is_tick_due && self.passes.is_empty() && !raft.awaits_lease_clock() {
            return;
        }
        self.lease = raft.advance_leases(lease_clock_ms());
        let is_usable = |lease: Lease| is_backlog_small(raft, lease.through);
        if !self.passes.is_empty() && !self.lease.is_some_and(is_usable) {
            self.passes.drain(..).for_each(|(stream, ticket)| raft.submit_read(stream, ticket));
        }
    }

    pub fn has_reads(&self) -> bool {
        !self.passes.is_empty()
    }

    /// The reads that the lease covers. Precondition: all committed entries have been delivered.
    pub fn take_reads(&mut self, raft: &Raft) -> Option<LeasedReads> {
        let lease = self.lease.filter(|_| self.has_reads())?;
        // A leader never changes its log, but the next one may replace uncommitted entries.
        let is_new_term = self.sent.0 != raft.term();
        let sent = if is_new_term { Index::ZERO } else { self.sent.1 };
        let pending =
            entries(raft, sent.max(raft.commit_index()), lease.through).cloned().collect();
        self.sent = (raft.term(), sent.max(lease.through));
        let Lease { through, at_ms, .. } = lease;
        Some(LeasedReads {
            passes: mem::take(&mut self.passes),
            pending,
            is_new_term,
            through,
            at_ms,
        })
    }

    pub fn state(&self, raft: &Raft) -> LeaseState {
        match (raft.wants_lease(), self.lease) {
            (false, _) => LeaseState::Off,
            (true, None) => LeaseState::Waiting,
            (true, Some(_)) => LeaseState::Held,
        }
    }
}

fn entries(raft: &Raft, after: Index, through: Index) -> impl Iterator<Item = &Entry> {
    (after.0 + 1..=through.0).filter_map(|index| raft.entry(Index(index)))
}

/// Whether it is worth searching the uncommitted entries for conflicts.
fn is_backlog_small(raft: &Raft, through: Index) -> bool {
    let mut left = LEASE_PENDING_BYTES_MAX;
    entries(raft, raft.commit_index(), through)
        .all(|entry| left.checked_sub(entry.bytes()).map(|rest| left = rest).is_some())
}
