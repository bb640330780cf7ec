//! A load generator for servers that speak the Redis protocol. It measures the latency that clients
//! see, including during stalls and failovers.
//!
//! redis-benchmark waits for a reply before it sends again. If a server stalls for two seconds, 50
//! connections record 50 slow requests, and the thousands that users would have sent meanwhile are
//! missing from the percentiles. This is called coordinated omission. With `--rate`, this generator
//! runs an open loop instead: each request is *due* at a scheduled time even if the server stalls,
//! and latency is measured from that time. For comparison, reports also show latency from the
//! actual send time (service time).
//!
//! # Code map
//!
//! Each folder imports only those above it, which `tests/tidy` enforces. Its `mod.rs` lists its
//! modules.
//!
//! | Folder | Responsibility |
//! |---|---|
//! | `base` | Parsing and printing |
//! | `protocol` | How to talk to a server |
//! | `workload` | What to send, and when |
//! | `measure` | What the replies show |
//! | `driver` | The threads that send a load |
//! | [`report`] | Text, CSV, JSON, HdrHistogram and HTML output |
//! | `program` | [`main()`], the options, and a module for each mode |
//!
//! # Invariants
//!
//! - The clock starts when all threads have made their connections.
//! - Each reply is recorded once, in the time bucket in which it arrived, and totals are sums of
//!   buckets. A mix also keeps whole-run totals per operation.
//! - Latency is recorded only for successes. Errors are counted by code, and include requests whose
//!   connection was lost. Unsent and unanswered requests are counted separately.
//! - Queues are bounded: at most connections times pipeline depth requests are in flight, and the
//!   backlog is counted, not stored. A replay stores a limited part of it.

pub mod base;
pub mod driver;
pub mod measure;
pub mod program;
pub mod protocol;
pub mod report;
pub mod workload;

pub use self::program::{command, main};
