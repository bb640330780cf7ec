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
mod anywhere;
mod blocking;
mod budgets;
mod busy;
mod by_hand;
mod chaos;
mod clock;
mod crashes;
mod elements;
mod everyday;
mod eviction;
mod founding;
mod full;
mod guides;
mod history;
mod hostile;
mod import;
mod interfaces;
mod leaving;
mod levels;
mod limits;
mod links;
mod local;
mod locks;
mod majority;
mod membership;
mod memory;
mod migrate;
mod moving_in;
mod notifications;
mod observer;
mod observing;
mod pages;
mod paths;
mod payloads;
mod places;
mod probes;
mod protocol;
mod pubsub;
mod recovery;
mod redis_conf;
mod replication;
mod replies;
mod rolling;
mod scripts;
mod sentinel;
mod settings;
mod snapshot;
mod start;
mod stop;
mod strangers;
mod survival;
mod time;
mod tools;
mod tracking;
mod transactions;

use support::{client, cluster, permit, process, skip, wait, walkers};
