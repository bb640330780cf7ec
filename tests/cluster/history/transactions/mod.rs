//! Histories across keys: multi-key commands, transactions and scripts, sent in pipelines.
//!
//! Every write appends a unique number to a string, so a read reveals which writes it has seen and
//! in which order. That lets [`check`] decide in polynomial time whether one total order explains
//! the whole history.

pub mod check;
mod qualification;
pub mod request;
pub mod workload;

use std::fmt;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    Append {
        key: String,
        value: i64,
    },
    /// `values` is meaningful only in an answered transaction.
    Read {
        key: String,
        values: Vec<i64>,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    Answered,
    /// The transaction was not executed, and never will be.
    Refused,
    /// The transaction may have been executed, or may still be.
    Unknown,
}

/// Steps that must take effect atomically: one command, a MULTI block or a script.
///
/// A history lists the transactions of each connection in the order in which they were sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    pub connection: u32,
    /// Position of the node that got the request.
    pub node: usize,
    /// Time at which its pipeline was sent.
    pub invoked_ns: u64,
    /// Time at which its reply arrived, or the client gave up.
    pub returned_ns: u64,
    pub steps: Vec<Step>,
    pub status: Status,
}

impl Step {
    pub fn key(&self) -> &str {
        let (Step::Append { key, .. } | Step::Read { key, .. }) = self;
        key
    }

    pub fn is_read(&self) -> bool {
        matches!(self, Step::Read { .. })
    }
}

impl fmt::Display for Transaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { connection, node, invoked_ns, returned_ns, steps, status } = self;
        write!(f, "node {node}, connection {connection}, {invoked_ns}..{returned_ns} ns, ")?;
        write!(f, "{status:?}:")?;
        steps.iter().try_for_each(|step| match step {
            Step::Append { key, value } => write!(f, " {key}+{value}"),
            Step::Read { key, values } => write!(f, " {key}={values:?}"),
        })
    }
}
