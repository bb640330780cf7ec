//! Lets the node make room for what a request allocates, because one entry can fill all its memory.
//!
//! [Budgets](super::budget) must be the same on all nodes, so they count only the data. A node may
//! also hold deleted values, fragmented pages and memory that it has lent.

use std::cmp::Reverse;

use super::Context;
use super::budget::{AllocationHook, HOOKED_BYTES_MIN, headroom};
use crate::engine::base::work::bytes_of_steps;
use crate::engine::command::batch::Command;
use crate::engine::command::{cost, keys_of, spec};
use crate::engine::keyspace::Keyspace;

/// How many times the size of its keys and arguments a command may allocate.
const AMPLIFICATION: usize = 4;

/// Limits the pause for a command that merely could multiply its inputs. A JSON document is at most
/// half as large.
const PRODUCT_BYTES_MAX: usize = 128 << 20;

/// Each hook may take its time. Those with a mutable keyspace run between commands and may relocate
/// data, but none may change the state.
#[derive(Clone, Copy)]
pub(crate) struct MemoryHooks {
    /// Receives the growth of the data and the undo log since the last call.
    pub(crate) on_growth: fn(&mut Keyspace, usize),
    /// Whether this many bytes would not fit, and `reclaim` could help. It is cheap.
    pub(crate) should_reclaim: fn(&Keyspace, usize) -> bool,
    /// Frees unused memory until this many bytes fit. The amount may be a guess.
    pub(crate) reclaim: fn(&mut Keyspace, usize),
    pub(crate) before_allocation: AllocationHook,
}

impl Default for MemoryHooks {
    fn default() -> Self {
        Self {
            on_growth: |_, _| {},
            should_reclaim: |_, _| false,
            reclaim: |_, _| {},
            before_allocation: |_| {},
        }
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

    /// Precedes a command that may allocate a lot. Once it runs, the data can no longer be moved.
    /// Returns false if it must not run, because it is parked.
    #[inline(always)]
    pub(super) fn reclaim_for(&mut self, command: &Command<'_>) -> bool {
        self.local.memory.held_bytes >= self.local.memory.recheck_below
            || self.check_and_reclaim_for(command)
    }

    #[inline(never)]
    fn check_and_reclaim_for(&mut self, command: &Command<'_>) -> bool {
        let budget = self.room_bytes();
        // A later command may have a larger budget than this one.
        let any_budget = budget.max(headroom(self.keyspace));
        let memory = &mut *self.local.memory;
        if (memory.hooks.should_reclaim)(self.keyspace, any_budget) {
            return self.reclaim_or_park(self.most_allocated_by(command).min(budget));
        }
        memory.recheck_below = memory.held_bytes.saturating_sub(HOOKED_BYTES_MIN);
        true
    }

    /// An estimate. It has no side effects, since only some nodes ask for it.
    #[cold]
    fn most_allocated_by(&self, command: &Command<'_>) -> usize {
        let (spec, arguments) = (spec(command.id), &command.arguments[..]);
        let words = [&[spec.name.as_bytes()], arguments].concat();
        let mut sizes = Vec::from_iter(words.iter().map(|it| it.len()));
        for at in keys_of(spec, &words) {
            sizes[at] += self.keyspace.peek(self.database, words[at]).map_or(0, |it| it.bytes());
        }
        let mut input = sizes.iter().sum::<usize>();
        if spec.multiplies && sizes.len() > 1 {
            let (largest, second, _) = sizes.select_nth_unstable_by_key(1, |it| Reverse(*it));
            input += largest[0].saturating_mul(*second).min(PRODUCT_BYTES_MAX);
        }
        // The work reveals what the sizes do not, such as the padding of SETRANGE.
        let spent = self.request.work.spent();
        let steps = cost(command.id).due_before(self, arguments);
        debug_assert_eq!(self.request.work.spent(), spent);
        input.saturating_mul(AMPLIFICATION).saturating_add(bytes_of_steps(steps))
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
mod tests;
