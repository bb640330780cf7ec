//! Rolling upgrades from the last release under load, either completed or rolled back halfway.
//!
//! Run with `cargo test --test upgrade` or `tests/run full`. `released.txt` lists the released
//! commits. Each is built once, which takes a few minutes, and cached in `target/released`. The
//! current binary is `MAYFLY_BIN`, or else the one that cargo built for this test.
//!
//! CI builds only the last release. The long tier runs the tests whose names contain `older`.

// Tests fail by panicking, which clippy allows in test functions, but not in their helpers.
#![allow(clippy::unwrap_used)]

mod backups;
mod callers;
mod chance;
mod cluster_key;
mod cluster_mode;
mod data;
mod fleet;
mod guests;
mod lowest_level;
mod releases;
mod scripts_at_limits;
mod sharding;

use rustix::process::Signal;

use support::differential::{generate, grammar};
use support::{client, cluster, lines, permit, process, wait, writers};

use cluster::check_same_digests;
use fleet::Fleet;
use generate::Generator;
use writers::Nodes;

/// Number of clients that count while nodes are replaced.
const CLIENTS: usize = 6;

/// Number of random commands between two comparisons of digests, and number of comparisons.
const COMMANDS: usize = 2000;
const SEQUENCES: u64 = 6;

/// Checks that every node has all data, from before and from during the replacement of nodes.
fn check_all(fleet: &Fleet, before: &[client::Value], done: &[writers::Done]) {
    for node in &fleet.cluster.nodes {
        data::check(&mut node.client(), before);
        writers::check(&mut node.client(), done);
    }
    check_same_digests(&fleet.cluster, &fleet.cluster.all());
}

/// Waits until the new nodes report the current binary's highest level if `is_raised`, otherwise
/// the release's level.
fn wait_for_level(fleet: &Fleet, is_raised: bool) {
    wait::until_true("the level of the cluster", wait::LONG, || {
        fleet.cluster.nodes.iter().all(|node| {
            let (level, highest) = (node.info("raft_level"), node.info("raft_level_max"));
            level == if is_raised { highest } else { Some(releases::last_level().to_string()) }
        })
    });
}

/// Tries a rollback after the level has risen. The old node is rejected and logs why, and the
/// cluster keeps serving.
fn check_that_the_previous_version_is_refused(fleet: &mut Fleet, program: &str) {
    let is_told = |node: &cluster::Node| node.log().contains("start it with a newer release");
    fleet.end_and_start(2, Signal::TERM, program);
    let node = &fleet.cluster.nodes[2];
    wait::until_true("the refusal in its log", wait::LONG, || is_told(node));
    assert_eq!(fleet.cluster.client(0).call("SET still there"), client::Value::ok());
    fleet.end_and_start(2, Signal::TERM, &process::binary());
    fleet.cluster.nodes[2].wait_ready();
}

fn check_binaries(levels: impl IntoIterator<Item = usize>) {
    for program in levels.into_iter().filter_map(releases::of_level) {
        let (success, version) = process::run_tool(&program, "--version");
        assert!(success && version.starts_with("mayfly "), "{program}: {version}");
    }
}

/// `tests/run` runs this and the next test first, so that the builds overlap with other suites.
#[test]
fn the_last_release_can_build_and_run() {
    check_binaries([releases::last_level()]);
}

#[test]
fn older_binaries_start() {
    check_binaries([1, releases::last_level() - 1]);
}

/// The leader is replaced first, so a new node leads released ones.
#[test]
fn three_nodes_are_upgraded_leader_first() {
    let Some(program) = &releases::last() else { return };
    let mut fleet = Fleet::start(program, 3);
    data::write(&mut fleet.cluster.client(1));
    let before = data::read(&mut fleet.cluster.client(2));
    let nodes = Nodes::of(&fleet.cluster, CLIENTS);
    let done = nodes.work_during(|| {
        let first = fleet.cluster.leader();
        fleet.upgrade(first, Signal::TERM, &nodes);
        fleet.cluster.make_leader(first);
        fleet.upgrade((first + 1) % 3, Signal::KILL, &nodes);
        wait_for_level(&fleet, false);
        fleet.upgrade((first + 2) % 3, Signal::TERM, &nodes);
    });
    wait_for_level(&fleet, true);
    check_that_the_previous_version_is_refused(&mut fleet, program);
    check_all(&fleet, &before, &done);
}

/// A released node leads until all others are new.
#[test]
fn three_nodes_are_upgraded_leader_last() {
    let Some(program) = &releases::last() else { return };
    let mut fleet = Fleet::start(program, 3);
    data::write(&mut fleet.cluster.client(1));
    let before = data::read(&mut fleet.cluster.client(2));
    let nodes = Nodes::of(&fleet.cluster, CLIENTS);
    let done = nodes.work_during(|| {
        let last = fleet.cluster.leader();
        for (position, signal) in [(last + 1, Signal::KILL), (last + 2, Signal::TERM)] {
            fleet.upgrade(position % 3, signal, &nodes);
            fleet.cluster.make_leader(last);
        }
        fleet.upgrade(last, Signal::TERM, &nodes);
    });
    wait_for_level(&fleet, true);
    check_all(&fleet, &before, &done);
}

/// Upgrades two nodes, then rolls back. Meanwhile all nodes behave the same, whichever is the
/// leader.
#[test]
fn an_upgrade_is_taken_back_half_way() {
    let Some(program) = &releases::last() else { return };
    let mut fleet = Fleet::start(program, 3);
    data::write(&mut fleet.cluster.client(0));
    let nodes = Nodes::of(&fleet.cluster, CLIENTS);
    nodes.work_during(|| {
        fleet.upgrade(1, Signal::TERM, &nodes);
        fleet.upgrade(2, Signal::TERM, &nodes);
    });
    run_random(&fleet);
    wait_for_level(&fleet, false);
    // The random commands have changed users, settings and keys.
    assert_eq!(fleet.cluster.client(0).call("FLUSHALL"), client::Value::ok());
    data::write(&mut fleet.cluster.client(1));
    let before = data::read(&mut fleet.cluster.client(2));
    let nodes = Nodes::of(&fleet.cluster, CLIENTS);
    let done = nodes.work_during(|| {
        fleet.replace(1, Signal::TERM, program, &nodes);
        fleet.replace(2, Signal::KILL, program, &nodes);
    });
    check_all(&fleet, &before, &done);
}

/// Runs random commands of every family through nodes of both releases. Each node leads for a time.
fn run_random(fleet: &Fleet) {
    let mut client = fleet.cluster.client(0);
    let payloads = data::payloads(&mut client);
    let client::Value::Bulk(library) = client.call("FUNCTION DUMP") else {
        panic!("FUNCTION DUMP has no payload")
    };
    let (families, libraries) = (chance::families(), [library]);
    let generator = Generator { families: &families, payloads: &payloads, libraries: &libraries };
    for seed in 1..=SEQUENCES {
        fleet.cluster.make_leader(seed as usize % 2);
        chance::run(&fleet.cluster.ports(), &generator, seed, COMMANDS);
        check_same_digests(&fleet.cluster, &fleet.cluster.all());
    }
}

/// `raft.upgrade hold` keeps rollback possible after all nodes are upgraded.
#[test]
fn an_upgrade_is_taken_back_as_a_whole_while_the_level_is_held() {
    let Some(program) = &releases::last() else { return };
    let mut fleet = Fleet::start(program, 3);
    data::write(&mut fleet.cluster.client(0));
    let before = data::read(&mut fleet.cluster.client(2));
    let held = format!("{} --raft.upgrade hold", process::binary());
    fleet.roll(&held);
    fleet.cluster.nodes[0].wait_for("raft_level_held_by", "raft.upgrade is hold");
    wait_for_level(&fleet, false);
    fleet.roll(program);
    check_all(&fleet, &before, &[]);
}

#[test]
fn five_nodes_are_upgraded() {
    let Some(program) = &releases::last() else { return };
    let mut fleet = Fleet::start(program, 5);
    data::write(&mut fleet.cluster.client(1));
    let before = data::read(&mut fleet.cluster.client(2));
    let nodes = Nodes::of(&fleet.cluster, CLIENTS);
    let done = nodes.work_during(|| {
        for position in [3, 1, 4, 0, 2] {
            let signal = if position == 4 { Signal::KILL } else { Signal::TERM };
            fleet.upgrade(position, signal, &nodes);
        }
    });
    wait_for_level(&fleet, true);
    check_all(&fleet, &before, &done);
}
