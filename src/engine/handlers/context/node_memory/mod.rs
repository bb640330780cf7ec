//! Lets the node make room for what a request allocates, because one entry can fill all its memory.
//!
//! [Budgets](super::budget) must be the same on all nodes, so they count only the data. A node may
//! also hold deleted values, fragmented pages and memory that it has lent.
//!
//! Data can move only between commands, and only a command knows what it needs. So a node that
//! could not spare a whole budget starts with a *trial*: it runs the command with less
//! [`Room`](super::budget::Room). A command that exceeds its room has changed nothing, so the node
//! can reclaim memory and run it again. Other nodes run it once, with the same result.

use std::cell::Cell;

use super::Context;
use super::budget::{ARGUMENT_COPIES, AllocationHook, HOOKED_BYTES_MIN, headroom};
use crate::engine::base::error::CommandError;
use crate::engine::base::reply::ReplyBound;
use crate::engine::command::{CommandSpec, EngineHandler};
use crate::engine::handlers::cost::bytes_of;
use crate::engine::keyspace::Keyspace;
use crate::engine::state::sessions::receipts::Spill;

/// Each hook may take its time. Those with a mutable keyspace run between commands and may relocate
/// data, but none may change the state.
#[derive(Clone, Copy)]
pub(crate) struct MemoryHooks {
    /// Receives the growth of the data and the undo log since the last call.
    pub(crate) on_growth: fn(&mut Keyspace, usize),
    /// Whether this many bytes would not fit, and `reclaim` could help. It is cheap.
    pub(crate) should_reclaim: fn(&Keyspace, usize) -> bool,
    /// Frees unused memory until this many bytes fit.
    pub(crate) reclaim: fn(&mut Keyspace, usize),
    pub(crate) before_allocation: AllocationHook,
    /// What a command may allocate without a call of `reclaim`. It is not zero.
    pub(crate) spare_bytes: usize,
    /// Bounds a reply that is built only for its receipt.
    pub(crate) receipt_bound: ReplyBound,
    pub(crate) spill: Spill,
}

impl MemoryHooks {
    pub(crate) const NONE: Self = Self {
        on_growth: |_, _| {},
        should_reclaim: |_, _| false,
        reclaim: |_, _| {},
        before_allocation: |_| {},
        spare_bytes: HOOKED_BYTES_MIN,
        receipt_bound: ReplyBound::FreeMemory(|_| false),
        spill: |_, _| None,
    };
}

impl Default for MemoryHooks {
    fn default() -> Self {
        Self::NONE
    }
}

#[derive(Default)]
pub(in crate::engine) struct NodeMemory {
    pub(crate) hooks: MemoryHooks,
    held_bytes: usize,
    /// Deletions do not offset this: their memory may not be usable for the new data.
    added_bytes: usize,
    /// Any command fits unless `held_bytes` falls below this, which spares most of them the check.
    recheck_below: usize,
    /// The room of the running command, while it is in a trial.
    trial_room: Cell<Option<usize>>,
    #[cfg(test)]
    pub(crate) observed: tests::Observed,
}

impl NodeMemory {
    /// Ignores the change in size that a snapshot has caused.
    pub(crate) fn reset(&mut self, keyspace: &Keyspace) {
        (self.held_bytes, self.added_bytes) = (keyspace.memory(), 0);
    }

    /// Call when the node's memory may have changed.
    #[inline]
    pub(crate) fn recheck(&mut self) {
        self.recheck_below = usize::MAX;
    }

    /// Whether a command that may allocate a lot needs [`Context::run_reclaiming`].
    #[inline(always)]
    pub(super) fn may_be_short(&self) -> bool {
        self.held_bytes < self.recheck_below
    }

    /// Call between commands. Returns the size of the data.
    #[inline(always)]
    pub(crate) fn measure(&mut self, keyspace: &mut Keyspace, undo_bytes: usize) -> usize {
        keyspace.settle();
        let data_bytes = keyspace.memory();
        let bytes = data_bytes + undo_bytes;
        if bytes > self.held_bytes {
            self.added_bytes += bytes - self.held_bytes;
            if self.added_bytes >= HOOKED_BYTES_MIN {
                (self.hooks.on_growth)(keyspace, std::mem::take(&mut self.added_bytes));
                self.recheck();
            }
        }
        self.held_bytes = bytes;
        #[cfg(test)]
        self.observed.note_held(bytes);
        data_bytes
    }
}

impl Context<'_> {
    /// Precedes an allocation of `bytes` between commands. Up to `further` bytes may follow
    /// unannounced. For those, the node frees unused memory but takes none from other pools.
    pub(in crate::engine) fn make_room(&mut self, bytes: usize, further: usize) {
        self.reclaim(bytes.saturating_add(further));
        (self.local.memory.hooks.before_allocation)(bytes);
    }

    /// Runs a command that may allocate a lot, and reclaims the memory for it.
    #[inline(never)]
    pub(super) fn run_reclaiming(
        &mut self,
        (spec, run): (&CommandSpec, EngineHandler),
        arguments: &[&[u8]],
    ) -> Result<(), CommandError> {
        self.end_trial();
        let budget = self.room_bytes();
        // A later command may have a larger budget than this one.
        let any_budget = budget.max(headroom(self.keyspace));
        let memory = &mut *self.local.memory;
        if (memory.hooks.should_reclaim)(self.keyspace, any_budget) {
            // A nested command must get here too, to end the trial.
            memory.recheck();
            return self.run_trials((spec, run), arguments, budget);
        }
        memory.recheck_below = memory.held_bytes.saturating_sub(HOOKED_BYTES_MIN);
        run(self, arguments)
    }

    /// Raises the room until it is enough for the command, or reaches the budget.
    #[cold]
    fn run_trials(
        &mut self,
        (spec, run): (&CommandSpec, EngineHandler),
        arguments: &[&[u8]],
        budget: usize,
    ) -> Result<(), CommandError> {
        let MemoryHooks { should_reclaim, spare_bytes, .. } = self.local.memory.hooks;
        let (work, random) = (self.request.work.clone(), self.random.clone());
        let start = self.reply.buffer.len();
        // No command checks its room for copies of its arguments.
        let mut room = spare_bytes.max(ARGUMENT_COPIES * bytes_of(arguments));
        // Only a read can run again just because of its reply.
        let (mut counts_reply, mut reply_bytes) = (spec.is_read_with(arguments), 0);
        loop {
            let doubled = |room: usize| room.saturating_mul(2).saturating_add(reply_bytes);
            while room < budget && !should_reclaim(self.keyspace, doubled(room).min(budget)) {
                room = room.saturating_mul(2);
            }
            let wanted = room.saturating_add(reply_bytes);
            if wanted > spare_bytes && !self.reclaim_or_park(wanted.min(budget)) {
                return Ok(());
            }
            self.local.memory.trial_room.set((room < budget).then_some(room));
            if counts_reply {
                self.reply.begin_trial(spare_bytes);
            }
            let result = run(self, arguments);
            let dropped_bytes = self.reply.end_trial();
            let was_trial = self.local.memory.trial_room.take().is_some();
            let has_outgrown =
                was_trial && result.as_ref().is_err_and(CommandError::is_over_budget);
            if !has_outgrown && dropped_bytes == 0 {
                return result;
            }
            let written_bytes = self.reply.buffer.len() - start;
            (self.request.work, *self.random) = (work.clone(), random.clone());
            self.reply.truncate(start);
            self.keyspace.drop_misses();
            #[cfg(test)]
            self.local.memory.observed.has_outgrown_trial.update(|it| it || has_outgrown);
            match result {
                // A reply is copied as it grows.
                _ if !has_outgrown => {
                    (counts_reply, reply_bytes) = (false, 2 * (written_bytes + dropped_bytes));
                }
                Err(CommandError::OverBudgetBy(missing)) => {
                    // Nothing is reclaimed for a command that is about to be refused.
                    if missing > budget - room && !self.request.is_imported {
                        return run(self, arguments);
                    }
                    room = room.saturating_add(missing.max(room / 4));
                }
                _ => room = room.saturating_mul(2),
            }
        }
    }

    /// Lowers the running command's room to that of its trial, if it is in one.
    #[inline]
    pub(super) fn within_trial(&self, room: usize) -> usize {
        self.local.memory.trial_room.get().map_or(room, |it| it.min(room))
    }

    /// Gives the running command its whole room. Required if it may exceed that after a change.
    pub(in crate::engine) fn end_trial(&self) {
        self.local.memory.trial_room.set(None);
    }

    /// Lets the node reclaim memory for the reply to a write, which has no room to check. Call it
    /// before the first change, and return its error.
    #[inline]
    pub(in crate::engine) fn expect_reply(
        &self,
        bytes: impl FnOnce() -> usize,
    ) -> Result<(), CommandError> {
        match self.local.memory.trial_room.get() {
            Some(room) if !self.reply.is_discarded() && 2 * bytes() > room => {
                Err(CommandError::OverBudget)
            }
            _ => Ok(()),
        }
    }

    /// Returns false if the command is a read that can wait while the node reclaims these bytes in
    /// the background. It must then return at once, and runs again later.
    fn reclaim_or_park(&mut self, bytes: usize) -> bool {
        let is_short = (self.local.memory.hooks.should_reclaim)(self.keyspace, bytes);
        // A parked read waits until its reply would fit twice.
        let is_parked = is_short && self.reply.postpone(bytes / 2);
        if !is_parked {
            self.reclaim(bytes);
        }
        !is_parked
    }

    fn reclaim(&mut self, bytes: usize) {
        let hooks = self.local.memory.hooks;
        if (hooks.should_reclaim)(self.keyspace, bytes) {
            self.keyspace.settle();
            (hooks.reclaim)(self.keyspace, bytes);
        }
    }
}

#[cfg(test)]
pub(in crate::engine) mod tests;
