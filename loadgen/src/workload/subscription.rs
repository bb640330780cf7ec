//! The subscribers that a workload asks for.

/// Limit on the subscribers of one run: each has a thread.
pub const SUBSCRIBERS_MAX: usize = 1000;

/// The number of subscribers, and their channel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subscription {
    pub count: usize,
    pub channel: String,
}
