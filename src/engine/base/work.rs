//! Counts the work of a request in steps, the unit of `script-max-instructions`.

use std::cell::Cell;

use super::error::CommandError;
use crate::base::glob;

/// Bytes copied or hashed per step. The cost of copying into new memory is dominated by page
/// faults.
const BYTES_PER_STEP: u64 = 128;

/// Glob pattern comparisons per step.
pub(crate) const COMPARISONS_PER_STEP: u64 = 32;

pub(crate) const TOO_MUCH_WORK: CommandError = CommandError::text(
    "ERR request exceeds the work limit: it would block the cluster for too long. Split it up, or \
     raise 'script-max-instructions'",
);

/// The kind of request that the running command belongs to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Scope {
    #[default]
    Command,
    Transaction,
    Script,
}

/// The steps that a request has taken so far.
#[derive(Clone, Debug, Default)]
pub(crate) struct Work {
    spent: Cell<u64>,
    pub(crate) scope: Scope,
}

/// The steps needed to copy or hash this many bytes.
#[inline]
pub(crate) fn steps_of_bytes(bytes: usize) -> u64 {
    bytes as u64 / BYTES_PER_STEP
}

impl Work {
    #[inline]
    pub(crate) fn spent(&self) -> u64 {
        self.spent.get()
    }

    #[inline]
    pub(crate) fn add(&self, steps: u64) {
        self.spent.set(self.spent.get().saturating_add(steps));
    }

    /// Charges for comparing a value of `len` bytes with this many list elements.
    pub(crate) fn add_search(&self, elements: usize, len: usize) {
        self.add(elements as u64 / 16 + steps_of_bytes(elements.saturating_mul(len)) / 16);
    }

    /// Charges for building a collection.
    pub(crate) fn add_result(&self, elements: usize, bytes: usize) {
        self.add(2 * elements as u64 + steps_of_bytes(bytes));
    }
}

/// Matches many strings against a glob pattern, stopping at the work limit.
pub(crate) struct Matcher<'a> {
    /// `None` matches everything.
    pattern: Option<&'a [u8]>,
    allowed: u64,
    left: u64,
    visited: u64,
}

impl<'a> Matcher<'a> {
    pub(crate) fn new(pattern: Option<&'a [u8]>, steps: u64) -> Self {
        let allowed = steps.saturating_mul(COMPARISONS_PER_STEP).saturating_add(1);
        Self { pattern, allowed, left: allowed, visited: 0 }
    }

    #[inline]
    pub(crate) fn matches(&mut self, text: &[u8]) -> bool {
        self.visited += 1;
        self.pattern.is_none_or(|pattern| glob::match_within(pattern, text, &mut self.left))
    }

    /// The comparisons that are left, for a caller that matches many patterns itself.
    pub(crate) fn budget(&mut self) -> &mut u64 {
        &mut self.left
    }

    /// Charges the work. Fails if the limit was reached, since matches may then be missing.
    pub(crate) fn finish(self, work: &Work) -> Result<(), CommandError> {
        let steps = (self.allowed - self.left).div_ceil(COMPARISONS_PER_STEP);
        // Reaching a string takes far longer than rejecting it at its first byte. That, and
        // counting comparisons twice, does not make the command itself fail.
        work.add(2 * steps + self.visited / 2);
        if self.left == 0 { Err(TOO_MUCH_WORK) } else { Ok(()) }
    }
}
