//! The work limit of a request: a command, a transaction or a script.
//!
//! Every node runs every write, so a slow request stalls the whole cluster. Work is counted in
//! steps, the unit of `script-max-instructions`; a step takes at most about 100 ns. The counts
//! decide whether an entry runs, so they depend only on replicated state and arguments, and
//! changing them requires a new level.
//!
//! [`Cost`] says whether a command's work is estimated in advance or reported by its handler. A
//! script charges that work to its own limit (`script::call`). A transaction adds up the work of
//! its commands and rejects those that would exceed the limit.

use std::cell::Cell;

use crate::engine::base::error::CommandError;
use crate::engine::base::settings::SettingId;
use crate::engine::command::Cost;
use crate::engine::handlers::Context;
use crate::glob;
use crate::level::Feature;
use crate::limits::REQUEST_STEPS_MAX;

/// Bytes copied or hashed per step. The cost of copying into new memory is dominated by page
/// faults.
const BYTES_PER_STEP: u64 = 128;

/// Glob pattern comparisons per step.
pub const COMPARISONS_PER_STEP: u64 = 32;

pub const TOO_MUCH_WORK: CommandError = CommandError::text(
    "ERR request exceeds the work limit: it would block the cluster for too long. Split it up, or \
     raise 'script-max-instructions'",
);

/// The kind of request that the running command belongs to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Scope {
    #[default]
    Command,
    Transaction,
    Script,
}

/// The steps that a request has taken so far.
#[derive(Clone, Debug, Default)]
pub struct Work {
    spent: Cell<u64>,
    pub scope: Scope,
}

/// The steps needed to copy or hash this many bytes.
#[inline]
pub fn steps_of_bytes(bytes: usize) -> u64 {
    bytes as u64 / BYTES_PER_STEP
}

impl Work {
    #[inline]
    pub fn spent(&self) -> u64 {
        self.spent.get()
    }

    #[inline]
    pub fn add(&self, steps: u64) {
        self.spent.set(self.spent.get().saturating_add(steps));
    }

    /// Charges for comparing a value of `len` bytes with this many list elements.
    pub fn add_search(&self, elements: usize, len: usize) {
        self.add(elements as u64 / 16 + steps_of_bytes(elements.saturating_mul(len)) / 16);
    }

    /// Charges for building a collection.
    pub fn add_result(&self, elements: usize, bytes: usize) {
        self.add(2 * elements as u64 + steps_of_bytes(bytes));
    }
}

/// Matches many strings against a glob pattern, stopping at the work limit.
pub struct Matcher<'a> {
    /// `None` matches everything.
    pattern: Option<&'a [u8]>,
    allowed: u64,
    left: u64,
}

impl Matcher<'_> {
    #[inline]
    pub fn matches(&mut self, text: &[u8]) -> bool {
        self.pattern.is_none_or(|pattern| glob::match_within(pattern, text, &mut self.left))
    }

    /// The comparisons that are left, for a caller that matches many patterns itself.
    pub fn budget(&mut self) -> &mut u64 {
        &mut self.left
    }

    /// Charges the work. Fails if the limit was reached, since matches may then be missing.
    pub fn finish(self, work: &Work) -> Result<(), CommandError> {
        work.add((self.allowed - self.left).div_ceil(COMPARISONS_PER_STEP));
        if self.left == 0 { Err(TOO_MUCH_WORK) } else { Ok(()) }
    }
}

impl Context<'_> {
    /// The steps that the running command may take. In a script this is the full limit, because the
    /// remainder differs between a reused and a fresh Lua state.
    pub(in crate::engine) fn work_left(&self) -> u64 {
        // An imported command has already run on the source, and a retried one has already been
        // admitted.
        if !self.level.has(Feature::WorkLimits) || self.is_imported || self.is_retry {
            return u64::MAX;
        }
        let of_script = self.settings.unsigned(SettingId::ScriptMaxInstructions);
        match self.work.scope {
            Scope::Script => of_script,
            _ => of_script.max(REQUEST_STEPS_MAX).saturating_sub(self.work.spent()),
        }
    }

    pub(in crate::engine) fn matcher<'p>(&self, pattern: Option<&'p [u8]>) -> Matcher<'p> {
        let allowed = self.work_left().saturating_mul(COMPARISONS_PER_STEP).saturating_add(1);
        Matcher { pattern, allowed, left: allowed }
    }

    /// Rejects a command that exceeds the work limit. Scripts check their own commands.
    #[inline]
    pub(in crate::engine) fn admit_work(
        &self,
        cost: Cost,
        arguments: &[&[u8]],
    ) -> Result<(), CommandError> {
        match (cost, self.work.scope) {
            (Cost::Plain, _) | (_, Scope::Script) => Ok(()),
            (Cost::Metered | Cost::Linear(_), Scope::Command) => Ok(()),
            _ => self.admit_estimate(cost, arguments),
        }
    }

    #[inline(never)]
    fn admit_estimate(&self, cost: Cost, arguments: &[&[u8]]) -> Result<(), CommandError> {
        let left = self.work_left();
        if left == u64::MAX {
            return Ok(());
        }
        // A rejection uses up the remaining limit, so a transaction cannot waste time on estimates.
        let steps = if left == 0 { u64::MAX } else { cost.due_before(self, arguments) };
        self.work.add(steps);
        if steps > left { Err(TOO_MUCH_WORK) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests;
