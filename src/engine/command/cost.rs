//! [`Cost`]: how many steps of work a command takes.
//!
//! Only work that is out of proportion to the arguments and the reply counts. Removing data is
//! free, since each element can be removed only once. Estimates read keys without side effects, and
//! return a small number for a command that is going to fail. The steps decide whether an entry
//! runs, so changing a released cost requires a new level.

use super::Context;

/// Estimates the steps from the command's arguments. Precondition: the arity has been checked.
type Estimate = fn(&Context<'_>, &[&[u8]]) -> u64;

/// How the work of a command is determined.
#[derive(Clone, Copy)]
pub(in crate::engine) enum Cost {
    /// The work is proportional to the arguments and the reply.
    Plain,
    /// The handler reports the work. Used for searches within one value, which may stop early.
    Metered,
    /// The work is linear in the data, so only repeating the command can exceed the limit.
    Linear(Estimate),
    /// The work is the product of argument count and data size, so even a single command is
    /// checked.
    Product(Estimate),
    /// Like `Product`, but the estimate is only an upper bound. The handler reports the work.
    Bounded(Estimate),
}

impl Cost {
    /// The steps to charge before the command runs.
    #[inline]
    pub(crate) fn due_before(self, context: &Context<'_>, arguments: &[&[u8]]) -> u64 {
        match self {
            Self::Plain | Self::Metered => 0,
            Self::Linear(estimate) | Self::Product(estimate) => estimate(context, arguments),
            Self::Bounded(estimate) => match estimate(context, arguments) {
                bound if bound > context.work_left() => bound,
                _ => 0,
            },
        }
    }
}
