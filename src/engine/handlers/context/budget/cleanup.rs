//! The budget for the second run of a script that has run out of memory, and may be a cleanup.
//!
//! A first run has separate limits for Lua, replies and changes, because nodes differ in how much
//! of it they run in the kept Lua state. The second runs in a fresh state from its start, so all
//! three can draw on one account, and a script that only deletes can spend it all on its keys.

use super::free::{free_bytes, lendable_bytes};
use super::{COMMAND_GROWTH_BYTES, SHORT_REPLY_BYTES};
use crate::engine::handlers::Context;
use crate::engine::keyspace::Keyspace;

/// Lua 5.1 keeps some sizes in 32-bit integers.
const BYTES_MAX: usize = 1 << 30;

/// The charge for a command's undo steps covers this many arguments.
const ARGUMENTS_INCLUDED: usize = 8;

/// At this rate, a collection is paid for before the undo log decides to copy it.
const BYTES_PER_ARGUMENT: usize = 256;

/// All sizes are estimates of real memory, and the same on all nodes.
#[derive(Clone, Copy, Debug)]
pub(in crate::engine) struct CleanupBudget {
    pub(crate) bytes: usize,
    /// What Lua may take together with its holes, before any changes.
    lendable: usize,
    start_bytes: usize,
    /// The arguments of long commands, each of which may have left an undo step.
    arguments: usize,
}

impl CleanupBudget {
    /// The budget for retrying the script that has just been stopped, unless it was adding data or
    /// is part of a transaction. Precondition: its checkpoint is still open.
    pub(crate) fn after_failure(context: &Context<'_>) -> Option<Self> {
        let (keyspace, checkpoints) = (&*context.keyspace, &context.entry.checkpoints);
        let (pools, start_bytes) = (keyspace.pools()?, checkpoints.budget()?.start_bytes);
        // A worker records its result before it reads the list of old jobs.
        let growth_max = if checkpoints.failure().is_none() { pools.grace() } else { 0 };
        let applies = checkpoints.depth() == 1
            && keyspace.memory() < start_bytes + growth_max
            && !keyspace.ceiling().is_any_voter_leaking();
        // Listing the smallest keys takes about three times their size.
        let bytes = free_bytes(keyspace, pools, start_bytes).min(3 * start_bytes).min(BYTES_MAX);
        // A key is charged for only its first change in a log entry, even if that is rolled back.
        let [bytes, lendable] = [bytes, lendable_bytes(keyspace, pools, start_bytes)]
            .map(|it| it.saturating_sub(2 * keyspace.changed_key_bytes()));
        applies.then_some(Self { bytes, lendable, start_bytes, arguments: 0 })
    }

    /// What is left beside the script's changes and a Lua state of this size.
    fn left(&self, keyspace: &Keyspace, lua_bytes: usize) -> Option<usize> {
        let held = (keyspace.memory() + keyspace.undo_bytes()).saturating_sub(self.start_bytes);
        let copied = (self.arguments * BYTES_PER_ARGUMENT).min(keyspace.logged_value_bytes());
        // The allocator rounds Lua's small objects up by as much as a quarter.
        self.bytes.checked_sub(2 * held + copied / 4 * 3 + lua_bytes / 4 * 5)
    }

    /// Limits the changes of the next command. Returns the limit for its arguments and its reply.
    pub(crate) fn begin_command(
        &mut self,
        context: &mut Context<'_>,
        arguments: usize,
        lua_bytes: usize,
    ) -> usize {
        let (keyspace, budget) = (&*context.keyspace, &mut context.entry.checkpoints.budget);
        self.arguments += arguments.saturating_sub(ARGUMENTS_INCLUDED);
        let share = self.left(keyspace, lua_bytes).unwrap_or(0) / 3;
        budget.held_bytes_max = keyspace.memory() + keyspace.undo_bytes() + share;
        budget.is_of_cleanup = true;
        share.max(COMMAND_GROWTH_BYTES)
    }

    /// The size to which Lua may grow beside a command's reply.
    pub(crate) fn lua_bytes_max(&self, keyspace: &Keyspace, reply_bytes: usize) -> usize {
        self.left(keyspace, 0).unwrap_or(0).saturating_sub(reply_bytes) / 5 * 4
    }

    /// What Lua's objects and holes may take together, beside a command's reply.
    pub(crate) fn footprint_max(&self, keyspace: &Keyspace, reply_bytes: usize) -> usize {
        let spent = self.bytes - self.left(keyspace, 0).unwrap_or(0) + reply_bytes;
        // The objects must always fit, with the few holes that no script can avoid.
        self.lendable.saturating_sub(spent).max(self.lua_bytes_max(keyspace, reply_bytes) / 16 * 17)
    }

    /// Whether the script has shrunk the data, and left its node ample room to build the result.
    pub(crate) fn may_commit(
        &self,
        keyspace: &Keyspace,
        lua_bytes: usize,
        result_bytes: usize,
    ) -> bool {
        let reserve = keyspace.pools().map_or(0, |it| it.margin() as usize).min(self.bytes) / 2;
        keyspace.memory() < self.start_bytes
            && (result_bytes <= SHORT_REPLY_BYTES
                || self.left(keyspace, lua_bytes) >= Some(reserve + 2 * result_bytes))
    }
}
