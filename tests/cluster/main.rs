//! End-to-end tests: clusters of real processes on loopback, observed as a client sees them.
//!
//! The server under test is `MAYFLY_BIN`, or else the binary that cargo built for this test.
//! `MAYFLY_IO=epoll` selects the I/O interface of all nodes.
//!
//! Tests run in parallel as far as [`permit`] allows. Most of them wait, so pass more threads than
//! there are cores: `cargo test --test cluster -- --test-threads 64`. Tests wait for conditions
//! with a deadline, never for a fixed time.

// Tests fail by panicking, which clippy allows in test functions, but not in their helpers.
#![allow(clippy::unwrap_used)]

mod acl;
mod addresses;
mod administration;
mod advice;
mod backstop;
mod backup;
mod blocking;
mod bootstrap;
mod budgets;
mod busy;
mod chaos;
mod client_memory;
mod clients;
mod clock;
mod crashes;
mod defrag;
mod delmatch;
mod diagnostics;
mod dry_run;
mod elements;
mod everyday;
mod eviction;
mod failover;
mod fairness;
mod guides;
mod history;
mod hostile;
mod hotkeys;
mod import;
mod interfaces;
mod large_dataset;
mod leases;
mod leaving;
mod levels;
mod limits;
mod links;
mod local;
mod locks;
mod logging;
mod majority;
mod manual_nodes;
mod membership;
mod memory;
mod migrate;
mod moving;
mod namespaces;
mod node_audit;
mod notifications;
mod observer;
mod overload;
mod pages;
mod partitions;
mod payloads;
mod periodic_snapshots;
mod pipelines;
mod placement;
mod probes;
mod protected_mode;
mod protocol;
mod pubsub;
mod reclaim;
mod recovery;
mod redis_conf;
mod redis_migration;
mod rejoin;
mod replication;
mod replication_pool;
mod replies;
mod reserve;
mod restore;
mod restricted;
mod rolling;
mod scripts;
mod sentinel;
mod settings;
mod shards;
mod shared_usage;
mod slow_members;
mod snapshot;
mod stale_dns;
mod start;
mod stop;
mod time;
mod tools;
mod tracking;
mod transactions;

use support::{client, cluster, permit, process, skip, wait, writers};
