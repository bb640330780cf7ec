//! A request, and what a check can say about it.

use crate::engine::base::error::CommandError;
use crate::engine::command::{CommandId, CommandSpec};

use super::waits::{Cause, Reason};

/// A parsed command that is in the command table.
#[derive(Clone, Copy)]
pub(crate) struct Request<'a> {
    pub(crate) id: CommandId,
    pub(crate) spec: &'static CommandSpec,
    /// The whole command, starting with its name.
    pub(crate) argv: &'a [&'a [u8]],
    /// Its size on the wire.
    pub(crate) bytes: usize,
}

/// Run, wait or refuse. It is a `Result`, so that `?` stops at the first check that objects.
pub(crate) type Verdict<T = ()> = Result<T, Halt>;

pub(crate) enum Halt {
    Wait(Reason),
    Refuse(Refusal),
}

/// Why a request does not run. The variants differ in what else fails with it.
pub(crate) enum Refusal {
    /// The usual case. EXEC gets EXECABORT and discards its transaction. An error that invites a
    /// retry extends to the rest of the client's input.
    Inadmissible(CommandError),
    /// An error that does not itself extend to later commands, which may be for other slots. EXEC
    /// discards its transaction, but gets the error unchanged.
    Isolated(CommandError),
    /// An error after which the connection is closed, so that nothing later runs.
    Final(CommandError),
    /// The entry node of a remote session must send this command and all later ones again.
    Round,
}

impl From<Reason> for Halt {
    fn from(reason: Reason) -> Self {
        Self::Wait(reason)
    }
}

impl From<Cause> for Halt {
    fn from(cause: Cause) -> Self {
        Self::Wait(cause.into())
    }
}

impl From<CommandError> for Halt {
    fn from(error: CommandError) -> Self {
        Self::Refuse(Refusal::Inadmissible(error))
    }
}
