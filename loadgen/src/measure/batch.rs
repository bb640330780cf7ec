//! The requests in flight, with what is needed to record their replies.

use crate::workload::cache::Access;
use crate::workload::load::Rest;

/// Requests that were sent together.
pub struct Batch {
    pub due_ns: u64,
    pub sent_ns: u64,
    /// Requests not answered yet.
    pub left: u32,
    pub purpose: Purpose,
    /// Index into `Load::operation_names`, if the operations are named.
    pub operation: u8,
    /// The remaining commands of a multi-command operation.
    pub rest: Option<Rest>,
    /// The key of a cache lookup, for the SET after a miss.
    pub access: Option<Access>,
    /// Whether the operation's first command returned nil.
    pub found_nil: bool,
    /// A copy of the request, for resending after a redirection.
    pub again: Option<Box<Again>>,
}

pub struct Again {
    pub(crate) request: Vec<u8>,
    /// With `--cluster`, this includes the attempts that found no node.
    pub(crate) redirects: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    Load,
    /// A later command of an operation.
    Further,
    /// The GET of a cache workload.
    Lookup,
    /// INCR of the client's counter with this number.
    Increment(u32),
    Read(u32),
    /// A register read or write, recorded in the history.
    Register,
    /// The WAIT at the end of a pipeline.
    Wait,
}
