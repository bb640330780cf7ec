//! The undo log of a large value, which would take too long to copy.
//!
//! While the log is on, each operation on the value records its inverse. Undoing is exact: it also
//! restores the order used by scans and random picks.

use std::fmt;
use std::hash::{Hash, Hasher};

/// Overhead of a step, in addition to the data that it keeps.
const STEP_BYTES: usize = 96;

type Step<T> = Box<dyn FnOnce(&mut T) + Send + Sync>;

/// Steps that undo changes to a `T`. The log is not part of the state, and a clone of it is off.
pub(crate) struct UndoLog<T>(Option<Box<Steps<T>>>);

struct Steps<T> {
    steps: Vec<Step<T>>,
    bytes: usize,
}

impl<T: 'static> UndoLog<T> {
    pub(crate) fn on() -> Self {
        Self(Some(Box::new(Steps { steps: Vec::new(), bytes: 0 })))
    }

    #[inline]
    pub(crate) fn is_on(&self) -> bool {
        self.0.is_some()
    }

    /// Records a step that keeps `bytes` of data, if the log is on.
    #[inline]
    pub(crate) fn note(&mut self, bytes: usize, step: impl FnOnce(&mut T) + Send + Sync + 'static) {
        if let Some(steps) = &mut self.0 {
            steps.push(bytes, Box::new(step));
        }
    }

    /// Takes over the steps of a part of `T`, and turns that part's log off.
    pub(crate) fn adopt<P: 'static>(
        &mut self,
        of_part: &mut UndoLog<P>,
        part: impl FnOnce(&mut T) -> Option<&mut P> + Send + Sync + 'static,
    ) {
        let undo_log = std::mem::take(of_part);
        if undo_log.bytes() > 0 {
            self.note(undo_log.bytes(), |whole| {
                undo_log.walk_back(part(whole).expect("invariant: later changes are taken back"));
            });
        }
    }

    /// The same steps, with the same size, for a value that contains the `T`.
    pub(crate) fn within<W: 'static>(self, part: fn(&mut W) -> &mut T) -> UndoLog<W> {
        let bytes = self.bytes();
        let step: Step<W> = Box::new(move |whole| self.walk_back(part(whole)));
        UndoLog(Some(Box::new(Steps { steps: vec![step], bytes })))
    }

    /// The approximate memory used by the steps.
    pub(crate) fn bytes(&self) -> usize {
        self.0.as_ref().map_or(0, |steps| steps.bytes)
    }

    /// Undoes all steps. Precondition: `value` is as it was after the last step, and its own undo
    /// log is off.
    pub(crate) fn walk_back(self, value: &mut T) {
        self.0.into_iter().flat_map(|it| it.steps).rev().for_each(|step| step(value));
    }
}

impl<T> Steps<T> {
    #[cold]
    fn push(&mut self, bytes: usize, step: Step<T>) {
        self.bytes += STEP_BYTES + bytes;
        self.steps.push(step);
    }
}

impl<T> Default for UndoLog<T> {
    fn default() -> Self {
        Self(None)
    }
}

impl<T> Clone for UndoLog<T> {
    fn clone(&self) -> Self {
        Self(None)
    }
}

impl<T> Hash for UndoLog<T> {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

impl<T> fmt::Debug for UndoLog<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(if self.0.is_some() { "on" } else { "off" })
    }
}
