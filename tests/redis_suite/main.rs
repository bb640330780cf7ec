//! Redis's own test suite, unmodified, on a cluster of three.
//!
//! The suite is that of Redis 7.0, in Tcl. `tests/run install` fetches it into
//! `target/redis-suite`; the repository has no part of it. It treats a node of the cluster as an
//! external server: each unit runs on one node, in turn the leader and a follower. Tests that the
//! suite leaves out for any external server are left out here, too. `skipped.txt` lists the others
//! that are left out, with the reasons. A test that fails, and a row of that list without a test,
//! fail this one.
//!
//! | Variable | Effect |
//! |---|---|
//! | `MAYFLY_SUITE` | folder of the suite, instead of `target/redis-suite` |
//! | `MAYFLY_SUITE_UNITS=unit/dump,unit/scan` | only these units |
//! | `MAYFLY_SUITE_NODE=leader`, `=follower` | all units through this node |
//! | `MAYFLY_SUITE_LISTED=1` | runs the tests of the list, too, and fails where one passes |

// Tests fail by panicking, which clippy allows in test functions, but not in their helpers.
#![allow(clippy::unwrap_used)]

mod output;
mod own;
mod run;
mod skipped;

use support::{client, cluster, permit, process, wait};

#[test]
fn the_suite_passes() {
    run::suite();
}
