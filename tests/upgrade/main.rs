//! Rolling upgrades from released binaries under load, either completed or rolled back halfway.
//!
//! Run with `cargo test --test upgrade` or `tests/run full`. `released.txt` lists the released
//! commits. Each is built once, which takes a few minutes, and cached in `target/released`. The
//! current binary is `MAYFLY_BIN`, or else the one that cargo built for this test.
//!
//! CI builds only the first and the last release. The long tier runs the modules named `older`.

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
#[allow(dead_code, reason = "the test of released promises uses the rest of it")]
mod releases;
mod scripts_at_limits;
mod sharding;

use rustix::process::Signal;

use support::differential::{generate, grammar};
use support::{client, cluster, lines, permit, process, wait, writers};

use cluster::check_same_digests;
use fleet::Fleet;
use generate::Generator;
use sharding::{
    an_upgraded_cluster_becomes_the_first_shard,
    an_upgraded_shard_shares_its_cluster_id_through_a_released_one,
};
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
            // Nodes of the first release have neither field.
            let (level, highest) = (node.info("raft_level"), node.info("raft_level_max"));
            level == if is_raised { highest } else { highest.map(|_| fleet.first_level.clone()) }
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
fn the_first_and_the_last_release_build_and_run() {
    check_binaries([releases::last_level(), 1]);
}

#[test]
fn older_binaries_start() {
    check_binaries(1..releases::last_level());
}

/// Defines a module that runs each of the upgrades from the releases of these levels.
macro_rules! from_releases {
    ($module:ident, $levels:expr => $($name:ident),+ $(,)?) => {
        mod $module {
            $(#[test] fn $name() {
                for program in $levels.into_iter().filter_map(crate::releases::of_level) {
                    println!("from {program}");
                    super::$name(&program);
                }
            })+
        }
    };
}

macro_rules! from_every_release {
    ($($name:ident),+ $(,)?) => {
        from_releases!(last, [crate::releases::last_level()] => $($name),+);
        from_releases!(older, 1..crate::releases::last_level() => $($name),+);
    };
}

from_every_release!(
    three_nodes_are_upgraded_leader_first,
    three_nodes_are_upgraded_leader_last,
    five_nodes_are_upgraded,
    an_upgrade_is_taken_back_half_way,
    an_upgrade_is_taken_back_as_a_whole_while_the_level_is_held,
);

// These depend on a rise of the level, which the last release may not need.
from_releases!(first, [1] =>
    three_nodes_are_upgraded_leader_first,
    an_upgrade_is_taken_back_as_a_whole_while_the_level_is_held,
);

from_releases!(seventh, [7] => key_prefixes_come_from_an_upgraded_node);

from_releases!(older_third, [3] =>
    the_level_is_held_until_the_data_fits,
    an_upgraded_cluster_becomes_the_first_shard,
);

from_releases!(older_fourth, [4] => an_upgraded_shard_shares_its_cluster_id_through_a_released_one);

fn key_prefixes_come_from_an_upgraded_node(program: &str) {
    let mut fleet = Fleet::start(program, 3);
    fleet.cluster.client(0).call("MSET user:1:cart v user:2:cart v");
    let arguments = format!("status 127.0.0.1:{} --keys", fleet.cluster[0].port);
    let await_output = |phrase: &str| {
        wait::until_true(phrase, wait::LONG, || {
            process::run_tool(&process::binary(), &arguments).1.contains(phrase)
        });
    };
    await_output("key prefixes need Mayfly 0.8 or later");
    fleet.end_and_start(2, Signal::TERM, &process::binary());
    fleet.cluster.nodes[2].wait_ready();
    await_output("user:*:cart");
}

/// The leader is replaced first, so a new node leads released ones.
fn three_nodes_are_upgraded_leader_first(program: &str) {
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
    if fleet.has_higher_level() {
        check_that_the_previous_version_is_refused(&mut fleet, program);
    }
    check_all(&fleet, &before, &done);
}

/// A released node leads until all others are new.
fn three_nodes_are_upgraded_leader_last(program: &str) {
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
fn an_upgrade_is_taken_back_half_way(program: &str) {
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
fn an_upgrade_is_taken_back_as_a_whole_while_the_level_is_held(program: &str) {
    let mut fleet = Fleet::start(program, 3);
    data::write(&mut fleet.cluster.client(0));
    let before = data::read(&mut fleet.cluster.client(2));
    let held = format!("{} --raft.upgrade hold", process::binary());
    for position in 0..3 {
        fleet.end_and_start(position, Signal::TERM, &held);
        fleet.cluster.nodes[position].wait_ready();
    }
    if fleet.has_higher_level() {
        fleet.cluster.nodes[0].wait_for("raft_level_held_by", "raft.upgrade is hold");
    }
    wait_for_level(&fleet, false);
    for position in 0..3 {
        fleet.end_and_start(position, Signal::TERM, program);
        fleet.cluster.nodes[position].wait_ready();
    }
    check_all(&fleet, &before, &[]);
}

/// The allocator rounds these values up, which only level 4 counts.
fn the_level_is_held_until_the_data_fits(program: &str) {
    let mut fleet = Fleet::start(program, 3);
    let mut client = fleet.cluster.client(0);
    client.call("CONFIG SET maxmemory 9mb maxmemory-policy allkeys-lru");
    let value = "v".repeat(8300);
    client
        .pipeline(&(0..1000).map(|key| format!("SET {key} {value}")).collect::<Vec<_>>())
        .unwrap();
    for position in 0..3 {
        fleet.end_and_start(position, Signal::TERM, &process::binary());
        fleet.cluster.nodes[position].wait_ready();
    }
    let advice = || {
        let why = fleet.cluster.nodes[fleet.cluster.leader()].info("raft_level_held_by")?;
        Some(why.split_once("set maxmemory to ")?.1.to_owned())
    };
    wait::until_true("the advice", wait::LONG, || advice().is_some());
    let mut client = fleet.cluster.client(0);
    assert_eq!(client.info("raft_level").unwrap(), "3");
    let raise = format!("CONFIG SET maxmemory {}", advice().unwrap());
    assert_eq!(client.call(&raise), client::Value::ok());
    wait_for_level(&fleet, true);
    assert_eq!(client.call("SET k v"), client::Value::ok());
    assert_eq!(client.call("DBSIZE"), client::Value::Integer(1001));
}

fn five_nodes_are_upgraded(program: &str) {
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
