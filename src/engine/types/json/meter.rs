//! The limits on the work and memory of one command. Charges depend only on the arguments and on
//! the content of documents, never on how that is split into blocks.

use std::cell::Cell;

use crate::engine::base::error::CommandError;
use crate::engine::base::work::TOO_MUCH_WORK;

/// Bytes of text that are parsed or printed in a step.
const TEXT_BYTES_PER_STEP: usize = 16;

/// A limit that has been exceeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Limit {
    /// That of the command, script or transaction that the client has sent.
    RequestWork,
    Memory,
    DocumentSize,
    Depth,
}

impl From<Limit> for CommandError {
    fn from(limit: Limit) -> Self {
        match limit {
            Limit::RequestWork => TOO_MUCH_WORK,
            Limit::Memory => Self::OverBudget,
            Limit::DocumentSize => Self::text("ERR JSON document would exceed 64 MiB"),
            Limit::Depth => Self::text("ERR recursion limit exceeded"),
        }
    }
}

pub(super) struct Meter {
    steps: Cell<u64>,
    steps_max: u64,
    room: Cell<usize>,
    /// The memory of the inverses of all edits, which an undo log keeps.
    pub(crate) inverse_bytes: Cell<usize>,
}

impl Meter {
    /// Takes what the request has left. Its steps are `u64::MAX` if it must not be refused.
    pub(crate) fn new(steps_max: u64, room: usize) -> Self {
        Self { steps: Cell::new(0), steps_max, room: Cell::new(room), inverse_bytes: Cell::new(0) }
    }

    pub(crate) fn unlimited() -> Self {
        Self::new(u64::MAX, usize::MAX)
    }

    pub(crate) fn spent(&self) -> u64 {
        self.steps.get().min(self.steps_max)
    }

    #[inline]
    pub(crate) fn spend(&self, steps: usize) -> Result<(), Limit> {
        self.steps.set(self.steps.get().saturating_add(steps as u64));
        if self.steps.get() <= self.steps_max { Ok(()) } else { Err(Limit::RequestWork) }
    }

    #[inline]
    pub(crate) fn spend_on_text(&self, bytes: usize) -> Result<(), Limit> {
        self.spend(1 + bytes / TEXT_BYTES_PER_STEP)
    }

    /// The length of text for which there are steps left.
    pub(crate) fn text_left(&self) -> usize {
        let steps = usize::try_from(self.steps_max - self.spent()).unwrap_or(usize::MAX);
        steps.saturating_mul(TEXT_BYTES_PER_STEP)
    }

    pub(crate) fn room(&self) -> usize {
        self.room.get()
    }

    /// For memory that is needed only briefly.
    pub(crate) fn check_room(&self, bytes: usize) -> Result<(), Limit> {
        if bytes <= self.room() { Ok(()) } else { Err(Limit::Memory) }
    }

    /// Reserves memory for the rest of the command.
    #[inline]
    pub(crate) fn allocate(&self, bytes: usize) -> Result<(), Limit> {
        self.room.set(self.room.get().checked_sub(bytes).ok_or(Limit::Memory)?);
        Ok(())
    }
}
