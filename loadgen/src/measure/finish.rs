//! What a worker thread reports when it ends.

use crate::measure::history::Entry;
use crate::measure::record::{OperationTotals, Traffic};
use crate::measure::verify::Counter;

/// The last report of a thread.
#[derive(Clone, Debug, Default)]
pub struct Finish {
    pub traffic: Traffic,
    /// Requests sent but not answered when the drain ended, and the time since the oldest was due.
    pub unanswered: u64,
    pub unanswered_ns: u64,
    /// Requests that became due but were never sent, and the time since the oldest was due.
    pub unsent: u64,
    pub unsent_ns: u64,
    /// Requests that became due, warm-up included; 0 in a closed loop.
    pub due: u64,
    /// When sending stopped, relative to the start of measurement; `None` if the request limit was
    /// reached.
    pub stopped_ns: Option<u64>,
    pub usage: Usage,
    /// The first error reply.
    pub first_error: Option<String>,
    /// The counters of the connections, if they are verified.
    pub counters: Vec<Counter>,
    /// The entries of the connections, if a history is recorded.
    pub history: Vec<Entry>,
    /// In the order of `Load::operation_names`.
    pub operations: Vec<OperationTotals>,
    pub redirections: Redirections,
}

/// The redirections that `--cluster` has followed during the measurement.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Redirections {
    pub moved: u64,
    pub ask: u64,
}

/// A thread's CPU usage during the measurement.
#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    pub wall_ns: u64,
    pub cpu_ns: u64,
    /// Time in which the thread was ready to run, but other threads had the CPU.
    pub delayed_ns: u64,
}
