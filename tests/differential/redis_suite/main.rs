//! Redis's own test suite, unmodified, on a cluster of three.
//!
//! `tests/run install` fetches the Tcl suite of Redis 7.0 into `target/redis-suite`; none of it is
//! in this repository. Each unit runs against one node as an external server, alternating between
//! the leader and a follower. The suite itself skips some tests for external servers, and
//! `skipped.txt` lists the other skipped tests, with reasons. This test fails if a suite test
//! fails, or if a row of that list matches no test.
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
