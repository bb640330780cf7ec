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
//! - [`worker`]: a worker thread, which runs an event loop over `mayfly::net::ring`, and its
//!   connections ([`client`]). It uses [`template`] (pre-encoded requests), [`keys`], [`schedule`]
//!   (when requests are due), [`reply`] (reply framing) and [`record`] (per-bucket measurements).
//! - [`routing`]: the slot map of `--cluster`, and the keys of a request.
//! - [`run`]: manages a run's threads, events and interrupts. [`collect`] aggregates the results.
//! - [`cache`]: the look-aside cache workload, with its patterns ([`zipf`]) and traces.
//! - `replay`: sends the commands that MONITOR has recorded, with an event loop of its own.
//! - [`verify`]: detects lost writes, duplicated writes and stale reads.
//! - [`history`]: records requests and replies for a linearizability checker.
//! - [`subscribers`]: counts the messages that subscribers get, and measures their latency.
//! - [`outage`]: finds outages and the events that may have caused them.
//! - [`environment`], [`server`]: describe the machine and the servers, and warn about unreliable
//!   results.
//! - [`report`]: text, CSV, JSON, HdrHistogram and HTML output. [`compare`]: two reports side by
//!   side. [`terminal`]: printing that survives a closed pipe.
//! - [`tls`]: the transport, TCP or TLS.
//! - [`sweep`]: several rates in one run.
//! - `program`: [`main()`], and the options that [`cli`] lacks, such as `url` and `content`.
//! - [`cli`], [`suite`], [`workloads`], [`values`], [`load`], [`mod@bench`]: turn the command line
//!   into a load. [`failover`] does the same for a cluster that it starts ([`cluster`]).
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

pub mod bench;
pub mod cache;
pub mod cli;
pub mod client;
pub mod cluster;
pub mod collect;
pub mod compare;
mod content;
pub mod environment;
pub mod failover;
pub mod history;
pub mod keys;
mod lines;
pub mod load;
pub mod outage;
mod program;
pub mod record;
mod replay;
pub mod reply;
pub mod report;
pub mod routing;
pub mod run;
pub mod schedule;
pub mod server;
pub mod subscribers;
pub mod suite;
pub mod sweep;
pub mod template;
pub mod terminal;
pub mod tls;
mod units;
mod url;
pub mod values;
pub mod verify;
pub mod worker;
pub mod workloads;
pub mod zipf;

pub use self::program::{command, main};
