//! The budget of a script or transaction that runs again because it has run out of memory.
//!
//! A script's first run has separate limits for Lua, replies and changes, because nodes differ in
//! how much of it they run in the kept Lua state. A later one runs in a fresh state from its start,
//! so all three can draw on one account, and the script can spend it all on any of them.

use super::{COMMAND_GROWTH_BYTES, SHORT_REPLY_BYTES};
use crate::engine::handlers::Context;
use crate::engine::keyspace::Keyspace;

/// Lua 5.1 keeps some sizes in 32-bit integers.
pub(super) const LUA_BYTES_MAX: usize = 1 << 30;

/// The charge for a command's undo steps covers this many arguments.
const ARGUMENTS_INCLUDED: usize = 8;

/// At this rate, a collection is paid for before the undo log decides to copy it.
const BYTES_PER_ARGUMENT: usize = 256;

/// A command may take the rest of the account divided by this, for its changes and again for its
/// reply.
pub(super) const COMMAND_SHARE: usize = 2;

/// All sizes are estimates of real memory, and the same on all nodes.
#[derive(Clone, Copy, Debug)]
pub(in crate::engine) struct Account {
    pub(crate) bytes: usize,
    /// What Lua may take together with its holes, before any changes.
    pub(super) lendable: usize,
    pub(super) start_bytes: usize,
    /// What the request may add to the data. `None` for a cleanup, which must shrink the data.
    pub(super) growth_max: Option<usize>,
    /// The arguments of long commands, each of which may have left an undo step.
    pub(super) arguments: usize,
}

impl Account {
    /// What is left beside the request's changes and a Lua state of this size.
    fn left(&self, keyspace: &Keyspace, lua_bytes: usize) -> Option<usize> {
        let held = (keyspace.memory() + keyspace.undo_bytes()).saturating_sub(self.start_bytes);
        // Undo steps take about twice their charge. New data needs less of an allowance.
        let grown =
            self.growth_max.map_or(0, |_| keyspace.memory().saturating_sub(self.start_bytes));
        let copied = (self.arguments * BYTES_PER_ARGUMENT).min(keyspace.logged_value_bytes());
        // The allocator rounds Lua's small objects up by as much as a quarter.
        self.bytes.checked_sub(2 * held - grown / 4 * 3 + copied / 4 * 3 + lua_bytes / 4 * 5)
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
        let left = self.left(keyspace, lua_bytes).unwrap_or(0);
        let share = left / self.growth_max.map_or(3, |_| COMMAND_SHARE);
        budget.held_bytes_max = keyspace.memory() + keyspace.undo_bytes() + share;
        budget.has_account = true;
        if let Some(growth_max) = self.growth_max {
            let bytes_max = self.start_bytes.saturating_add(growth_max);
            budget.data_bytes_max = budget.data_bytes_max.min(bytes_max);
        }
        share.clamp(COMMAND_GROWTH_BYTES, LUA_BYTES_MAX / 3)
    }

    /// The size to which Lua may grow beside a command's reply.
    pub(crate) fn lua_bytes_max(&self, keyspace: &Keyspace, reply_bytes: usize) -> usize {
        self.left(keyspace, 0).unwrap_or(0).saturating_sub(reply_bytes).min(LUA_BYTES_MAX) / 5 * 4
    }

    /// What Lua's objects and holes may take together, beside a command's reply.
    pub(crate) fn footprint_max(&self, keyspace: &Keyspace, reply_bytes: usize) -> usize {
        let spent = self.bytes - self.left(keyspace, 0).unwrap_or(0) + reply_bytes;
        // The objects must always fit, with the few holes that no script can avoid.
        self.lendable.saturating_sub(spent).max(self.lua_bytes_max(keyspace, reply_bytes) / 16 * 17)
    }

    /// Whether the script has left its node ample room to build the result, and has shrunk the data
    /// if it must.
    pub(crate) fn may_commit(
        &self,
        keyspace: &Keyspace,
        lua_bytes: usize,
        result_bytes: usize,
    ) -> bool {
        let reserve = keyspace.pools().map_or(0, |it| it.margin() as usize).min(self.bytes) / 2;
        (self.growth_max.is_some() || keyspace.memory() < self.start_bytes)
            && (result_bytes <= SHORT_REPLY_BYTES
                || self.left(keyspace, lua_bytes) >= Some(reserve + 2 * result_bytes))
    }
}
