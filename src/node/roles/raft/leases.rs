//! Asks for the read lease, and keeps the apply role informed of it.
//!
//! Leased reads go from a net role straight to the apply role. That is safe because its mailbox is
//! first in, first out, and gets each change of the lease before the ring sends the messages of
//! that turn. Whatever those let another node do therefore precedes any read that follows from it.

use std::sync::atomic::Ordering::Relaxed;

use super::lease_policy::{LeaseMode, LeasePolicy};
use crate::base::limits::LEASE_PENDING_BYTES_MAX;
use crate::node::host::clock::lease_clock_ms;
use crate::node::shared::mail::{Mailbox, ToApply};
use crate::node::shared::stats::report::LeaseState;
use crate::node::shared::status::{ApplyStatus, RaftStatus};
use crate::numbers::{Index, Millis, Term};
use crate::raft::Raft;
use crate::raft::types::Entry;

#[derive(Default)]
pub(super) struct LeaseKeeper {
    /// The passes of reads that came while there was no lease.
    pub(crate) unleased_reads: u64,
    is_held: bool,
    /// The end of the lease that the apply role has.
    published_end_ms: Option<Millis>,
    /// The last uncommitted entry that was sent to the apply role, and the term at that time.
    sent: (Term, Index),
    policy: LeasePolicy,
}

impl LeaseKeeper {
    pub(crate) fn tick(
        &mut self,
        raft: &mut Raft,
        mode: LeaseMode,
        apply: &ApplyStatus,
        now_ms: Millis,
    ) {
        let reads = self.unleased_reads + apply.lease_reads.load(Relaxed);
        let pays = self.policy.pays(reads, raft.commit_index(), now_ms);
        // The leader's lease costs writes nothing.
        let is_chosen = mode == LeaseMode::Auto && (raft.is_leader() || pays);
        raft.want_lease(is_chosen || mode == LeaseMode::Always);
    }

    /// Grants, renews and expires leases. Call it after all input of the turn, because the process
    /// may have been suspended since the turn read its clock.
    #[inline]
    pub(crate) fn poll(&mut self, raft: &mut Raft, is_tick_due: bool) {
        if is_tick_due || raft.awaits_lease_clock() {
            self.is_held = raft.advance_leases(lease_clock_ms()).is_some();
        }
    }

    /// Call it in every turn, after the committed entries have been sent to the apply role.
    #[inline]
    pub(crate) fn publish(
        &mut self,
        raft: &mut Raft,
        apply: &Mailbox<ToApply>,
        status: &RaftStatus,
    ) {
        if (self.published_end_ms.is_some() || raft.wants_lease())
            && let Some(change) = self.change(raft)
        {
            apply.send_without_waking(change);
            status.has_lease.store(self.published_end_ms.is_some(), Relaxed);
        }
    }

    fn change(&mut self, raft: &mut Raft) -> Option<ToApply> {
        let clock_ms = lease_clock_ms();
        let usable = raft.lasting_lease(clock_ms).filter(|it| is_backlog_small(raft, it.0.through));
        let Some((lease, end_ms)) = usable else {
            return self.published_end_ms.take().map(|_| ToApply::LeaseEnded);
        };
        // A leader never changes its log, but the next one may replace uncommitted entries.
        let is_new_term = self.sent.0 != raft.term();
        let sent = if is_new_term { Index::ZERO } else { self.sent.1 };
        let pending: Vec<_> =
            entries(raft, sent.max(raft.commit_index()), lease.through).cloned().collect();
        self.sent = (raft.term(), sent.max(lease.through));
        let is_renewed = self.published_end_ms.replace(end_ms) != Some(end_ms);
        let has_changed = is_renewed || is_new_term || !pending.is_empty();
        let valid_ms = clock_ms..end_ms;
        has_changed.then_some(ToApply::Lease { lease, valid_ms, pending, is_new_term })
    }

    pub(crate) fn state(&self, raft: &Raft) -> LeaseState {
        match (raft.wants_lease(), self.is_held) {
            (false, _) => LeaseState::Off,
            (true, false) => LeaseState::Waiting,
            (true, true) => LeaseState::Held,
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
