//! Client errors, with Redis's exact texts. A [`CommandError`] is a reply and is never propagated
//! through I/O code.

use std::borrow::Cow;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CommandError {
    #[error("WRONGTYPE Operation against a key holding the wrong kind of value")]
    WrongType,
    #[error("OOM command not allowed when used memory > 'maxmemory'.")]
    OutOfMemory,
    #[error(
        "OOM command not allowed: the data has reached the memory limit of the smallest voter. \
         Delete keys, set 'maxmemory' with an eviction policy, or raise the limit."
    )]
    AtCeiling,
    #[error(
        "OOM the request exceeds its memory budget and changed nothing. Split it up, or raise \
         'maxmemory' or the memory limit of the voters."
    )]
    OverBudget,
    /// The same, from a command that knows how many more bytes it needs.
    #[error("{}", Self::OverBudget)]
    OverBudgetBy(usize),
    /// With the size of the reply.
    #[error(
        "OOM the reply would not fit into memory, so nothing was removed. Use a smaller count."
    )]
    PopTooLarge(usize),
    #[error(
        "OOM the command ran, but its reply is too large for the free memory of this node. Ask for \
         less at a time."
    )]
    ReplyTooLarge,
    #[error(
        "OOM the request is too large for the free memory of a node, and did not run. Split it up."
    )]
    RequestTooLarge,
    #[error("ERR internal error: the command panicked. See the server log, and please report it.")]
    Panic,
    #[error("READONLY You can't write against a read only replica.")]
    ReadOnly,
    #[error("ERR syntax error")]
    Syntax,
    #[error("ERR value is not an integer or out of range")]
    NotInteger,
    #[error("ERR value is not a valid float")]
    NotFloat,
    #[error("ERR no such key")]
    NoSuchKey,
    #[error("ERR index out of range")]
    IndexOutOfRange,
    #[error("ERR value is out of range, must be positive")]
    MustBePositive,
    #[error("ERR increment or decrement would overflow")]
    Overflow,
    #[error("ERR DB index is out of range")]
    DatabaseOutOfRange,
    #[error("ERR invalid expire time in '{0}' command")]
    InvalidExpire(&'static str),
    #[error("ERR wrong number of arguments for '{0}' command")]
    Arity(Cow<'static, str>),
    /// Any other error: the full text after the `-`, including the error code.
    #[error("{0}")]
    Text(Cow<'static, str>),
}

impl CommandError {
    pub const fn text(text: &'static str) -> Self {
        Self::Text(Cow::Borrowed(text))
    }

    pub(in crate::engine) fn is_over_budget(&self) -> bool {
        matches!(self, Self::OverBudget | Self::OverBudgetBy(_))
    }

    /// The reply to EXEC when this error aborts the transaction.
    pub(in crate::engine) fn aborting_exec(&self) -> Self {
        Self::Text(format!("EXECABORT Transaction discarded because of: {self}").into())
    }
}
