//! A load generator for servers that speak the Redis protocol. It shows the latency that users see,
//! also while a server stalls, and through a failover.
//!
//! redis-benchmark waits for a reply before it sends again. When a server stalls for two seconds,
//! 50 connections see 50 slow requests, and the thousands that users would have sent meanwhile are
//! in no percentile: coordinated omission. With a rate, this generator is an open loop instead:
//! requests become due at their own times even if the server stalls, and latency counts from then.
//! The reports also have the time from when a request was sent (service time), for comparison.
//!
//! # Code map
//!
//! - [`worker`]: one loading thread, pass by pass over a ring of sockets (`mayfly::net::ring`),
//!   and its connections ([`client`]). With [`template`] (requests encoded once), [`keys`],
//!   [`schedule`] (when requests are due), [`reply`] (where replies end), [`record`] (what is
//!   measured, bucket by bucket).
//! - [`run`]: the threads, the events, the interrupts of one run; [`collect`]: their sums.
//! - [`verify`]: checks that acknowledged writes are kept, run once, and are seen by later reads.
//! - [`history`]: records requests and replies for a checker of linearizability.
//! - [`subscribers`]: counts the messages that subscribers get, and measures their latency.
//! - [`outage`]: times without success, and the events before them.
//! - [`environment`], [`server`]: the machine and the servers of a measurement, and reasons to
//!   doubt it.
//! - [`report`]: text, CSV, JSON, HdrHistogram's files, the page. [`compare`]: two reports side
//!   by side. [`terminal`]: printing that survives a closed pipe.
//! - [`tls`]: the way of all connections to their servers.
//! - [`sweep`]: several rates in one run.
//! - [`cli`], [`suite`], [`workloads`], [`values`], [`load`], [`mod@bench`]: from the command line
//!   to a load. [`failover`] does the same for a cluster that it starts ([`cluster`]).
//!
//! # Invariants
//!
//! - The clock starts when all threads have made their connections.
//! - Each reply is recorded once, in the bucket of time in which it came; all sums are of buckets.
//!   A mix also records it for its operation, over the whole run.
//! - Only successes have a latency. Errors are counted by code; a request whose connection was lost
//!   is an error; requests that were never sent or answered are counted apart from both.
//! - Queues are bounded: requests on their way by connections times the pipeline; requests that
//!   wait are counted, not stored.

pub mod bench;
pub mod cli;
pub mod client;
pub mod cluster;
pub mod collect;
pub mod compare;
pub mod environment;
pub mod failover;
pub mod history;
pub mod keys;
pub mod load;
pub mod outage;
pub mod record;
pub mod reply;
pub mod report;
pub mod run;
pub mod schedule;
pub mod server;
pub mod subscribers;
pub mod suite;
pub mod sweep;
pub mod template;
pub mod terminal;
pub mod tls;
pub mod values;
pub mod verify;
pub mod worker;
pub mod workloads;
