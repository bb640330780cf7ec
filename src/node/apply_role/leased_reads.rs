//! Decides which reads may run under this node's read lease. The others get a read index.

use super::state_machine::StateMachine;
use crate::engine::command::batch::ArchivedBatch;
use crate::engine::run::pending_writes::PendingWrites;
use crate::level::{LEVELS, Level};
use crate::node::runtime::mailbox::{LeasedReads, Pending};
use crate::numbers::Index;
use crate::raft::types::{Entry, EntryBody};

#[derive(Default)]
pub(super) struct LeaseCheck {
    writes: PendingWrites,
    /// No later entry can be committed.
    through: Index,
    /// Some committed entries are not applied, and may be missing from `writes`.
    pub is_behind: bool,
}

impl LeaseCheck {
    /// Learns of the entries that may be committed without this node's knowledge.
    pub fn update(&mut self, machine: &StateMachine, leased: &LeasedReads) {
        if leased.is_new_term {
            self.writes = PendingWrites::default();
        }
        self.through = leased.through;
        leased.pending.iter().for_each(|entry| self.add(machine, entry));
    }

    /// Whether the reads of the pass have the same results now as after those entries.
    pub fn allows(&mut self, machine: &StateMachine, pass: &Pending) -> bool {
        self.through <= machine.applied_index()
            || !(self.is_behind
                || self.writes.conflicts_with(&machine.engine, pass.reads.commands()))
    }

    fn add(&mut self, machine: &StateMachine, entry: &Entry) {
        self.writes.add_tick(entry.at_ms);
        match &entry.body {
            // Pending keys are recorded by hash, which the first raise of the level changes.
            _ if machine.engine.level() == Level::FIRST => self.writes.add_unknown(entry.index),
            EntryBody::Batch { payload, .. } if !payload.is_empty() => {
                let commands = ArchivedBatch::commands_with(payload.as_slice(), payload.attached());
                self.writes.add_batch(&machine.engine, entry.index, commands);
            }
            EntryBody::Batch { origin, stream: LEVELS, .. } if origin.is_none() => {
                self.writes.add_unknown(entry.index);
            }
            // The locks of removed members are released.
            EntryBody::Configuration(_) => self.writes.add_unknown(entry.index),
            EntryBody::Batch { .. } | EntryBody::Noop | EntryBody::Tick => {}
        }
    }
}
