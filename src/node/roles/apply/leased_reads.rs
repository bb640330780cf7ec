//! Decides which reads may run under this node's read lease. The others get a read index.
//!
//! A read that conflicts with an uncommitted entry does not wait for it: a read index takes no
//! longer, and has a timeout if the entry never commits. The reads of otherwise idle clients form a
//! pass of their own, so that they do not queue behind other clients' writes.

use std::collections::VecDeque;
use std::ops::Range;

use super::state_machine::StateMachine;
use crate::engine::command::batch::ArchivedBatch;
use crate::engine::run::pending_writes::PendingWrites;
use crate::level::{LEVELS, STEPS_BACK, STEPS_FORWARD};
use crate::node::host::clock::lease_clock_ms;
use crate::node::shared::mail::Pending;
use crate::numbers::Millis;
use crate::raft::Lease;
use crate::raft::types::{Entry, EntryBody};

#[derive(Default)]
pub(super) struct LeaseCheck {
    /// With the span of the lease clock in which it is valid.
    pub(crate) lease: Option<(Lease, Range<Millis>)>,
    writes: PendingWrites,
    /// Uncommitted entries. They are added to `writes` only if a read comes before they commit.
    unindexed: VecDeque<Entry>,
}

impl LeaseCheck {
    /// Learns of the entries that may be committed without this node's knowledge.
    pub(crate) fn add_pending(
        &mut self,
        machine: &StateMachine,
        pending: Vec<Entry>,
        is_new_term: bool,
    ) {
        if is_new_term {
            (self.writes, self.unindexed) = Default::default();
        }
        self.forget_applied(machine);
        self.unindexed.extend(pending);
    }

    /// The time at which the reads of the pass may run now, if they have the same results as after
    /// those entries. Precondition: all entries that are known to be committed are applied.
    pub(crate) fn covers(&mut self, machine: &StateMachine, pass: &Pending) -> Option<Millis> {
        let clock_ms = lease_clock_ms();
        let (lease, valid_ms) = self.lease.clone().filter(|it| it.1.contains(&clock_ms))?;
        if lease.through > machine.applied_index() {
            self.index_entries(machine);
            if self.writes.conflicts_with(&machine.engine, pass.reads.commands()) {
                return None;
            }
        }
        Some(lease.at_ms + (clock_ms - valid_ms.start))
    }

    /// Ends the lease. The pending entries are indexed and freed, since a later lease needs them.
    pub(crate) fn end(&mut self, machine: &StateMachine) {
        self.lease = None;
        self.index_entries(machine);
    }

    fn forget_applied(&mut self, machine: &StateMachine) {
        while self.unindexed.pop_front_if(|it| it.index <= machine.applied_index()).is_some() {}
    }

    fn index_entries(&mut self, machine: &StateMachine) {
        self.forget_applied(machine);
        while let Some(entry) = self.unindexed.pop_front() {
            self.add(machine, &entry);
        }
    }

    fn add(&mut self, machine: &StateMachine, entry: &Entry) {
        self.writes.add_tick(entry.at_ms);
        match &entry.body {
            // Pending keys are recorded by hash, which the first level changes.
            _ if machine.is_bootstrapping() => self.writes.add_unknown(entry.index),
            EntryBody::Batch { payload, .. } if !payload.is_empty() => {
                let commands = ArchivedBatch::commands_with(payload.as_slice(), payload.attached());
                self.writes.add_batch(&machine.engine, entry.index, commands);
            }
            EntryBody::Batch { origin, stream: LEVELS | STEPS_FORWARD | STEPS_BACK, .. }
                if origin.is_none() =>
            {
                self.writes.add_unknown(entry.index);
            }
            // The locks of removed members are released.
            EntryBody::Configuration(_) => self.writes.add_unknown(entry.index),
            EntryBody::Batch { .. } | EntryBody::Noop | EntryBody::Tick => {}
        }
    }
}
