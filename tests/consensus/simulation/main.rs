//! A deterministic simulator of whole clusters (Raft, engine and clients) in one thread on virtual
//! time. A seed determines all faults: message loss, delay, reordering and duplication, partitions,
//! pauses, slow members, clock jumps, crashes, snapshots and membership changes.
//!
//! The [`invariants`] are checked after every step, and each reply is compared with a model
//! ([`oracle`]). At the end all faults stop, and all outstanding requests must be answered. A seed
//! always gives the same run, and a failed run prints the command that reproduces it.
//!
//! - `MAYFLY_SIM_SEED=n` runs one seed of each scenario, with `MAYFLY_SIM_SHORT=1` a short one.
//! - `MAYFLY_SIM_STEPS=n` lets `all_scenarios` go on until so many steps are made.
//! - `MAYFLY_SIM_SEEDS=n` lets it make n short runs.
//! - `MAYFLY_SIM_THREADS=n` gives it so many threads; else it has one per processor.

// Tests fail by panicking, which clippy allows in test functions, but not in their helpers.
#![allow(clippy::unwrap_used)]

mod bad_histories;
mod bootstrap;
mod busy;
mod campaign;
mod checker;
mod clients;
mod cluster;
mod consensus;
mod core;
mod costs;
mod faults;
mod features;
#[path = "../fixtures.rs"]
mod fixtures;
mod invariants;
mod late_answers;
mod leases;
mod lifecycle;
mod light;
mod machine;
mod network;
mod oracle;
mod pace;
#[cfg(not(core_only))]
mod queue;
mod reference;
mod relay;
mod scenario;
mod slow;
mod snapshot_transfer;
mod stats;

use std::env;

use support::rng;

use scenario::{Length, Scenario, run};
use stats::Stats;

use crate::core::Core;
use crate::reference::Reference;

#[cfg(core_only)]
type SimMachine = light::LightMachine;
#[cfg(not(core_only))]
type SimMachine = machine::EngineMachine;

const REFERENCE_SEEDS: u64 = 20;

fn number(name: &str) -> Option<u64> {
    env::var(name).ok().map(|value| value.parse().expect("a number"))
}

fn length() -> Length {
    if number("MAYFLY_SIM_SHORT").is_some() { Length::Short } else { Length::Full }
}

/// Runs a few seeds of a scenario, or the one of `MAYFLY_SIM_SEED`.
fn check(scenario: &Scenario, count: u64) -> Stats {
    let asked = number("MAYFLY_SIM_SEED");
    let (first, count) = asked.map_or((1, count), |seed| (seed, 1));
    let mut total = Stats::default();
    for seed in first..first + count {
        total.add(&run::<Core, SimMachine>(scenario, seed, length()));
    }
    println!("{}: {}", scenario.name, total.line());
    if asked.is_none() {
        // A run without events proves nothing.
        assert!(total.answered_batches > 0 && total.answered_reads > 0, "{total:?}");
        assert!(total.elections >= count && total.committed > 100, "{total:?}");
    }
    total
}

#[test]
fn three_keep_every_promise() {
    let total = check(&scenario::THREE, 6);
    assert!(number("MAYFLY_SIM_SEED").is_some() || total.crashes > 0 && total.snapshots_begun > 0);
}

#[test]
fn five_keep_every_promise() {
    check(&scenario::FIVE, 4);
}

#[test]
fn membership_that_changes_keeps_every_promise() {
    let total = check(&scenario::MEMBERSHIP, 4);
    assert!(number("MAYFLY_SIM_SEED").is_some() || total.promotions > 0 && total.removals > 0);
}

#[test]
fn swap_upon_swap_keeps_every_promise() {
    check(&scenario::SWAP, 8);
}

#[test]
fn links_that_fail_in_part_keep_every_promise() {
    check(&scenario::LINKS, 4);
}

#[test]
fn relaying_keeps_every_promise() {
    let total = check(&scenario::RELAY, 6);
    assert!(number("MAYFLY_SIM_SEED").is_some() || total.relayed > 0);
}

#[test]
fn clocks_that_lie_keep_every_promise() {
    let total = check(&scenario::CLOCKS, 4);
    assert!(number("MAYFLY_SIM_SEED").is_some() || total.pauses > 0 && total.clock_jumps > 0);
}

#[test]
fn snapshots_that_take_long_keep_every_promise() {
    let total = check(&scenario::SNAPSHOTS, 4);
    let failed = total.snapshots_failed > 0;
    assert!(number("MAYFLY_SIM_SEED").is_some() || total.snapshots_installed > 0 && failed);
}

#[test]
fn everything_at_once_keeps_every_promise() {
    check(&scenario::EVERYTHING, 4);
}

#[test]
fn quorum_lost_and_recovered_by_force_keeps_lineages_apart() {
    let total = check(&scenario::QUORUM_LOST, 6);
    // Some runs have no recovery, because the partitioned survivors were replaced in the meantime.
    assert!(number("MAYFLY_SIM_SEED").is_some() || total.recovered >= 3 && total.foreign > 0);
}

#[test]
fn total_loss_bootstraps_one_new_cluster() {
    let total = check(&scenario::TOTAL_LOSS, 4);
    assert!(number("MAYFLY_SIM_SEED").is_some() || total.founded >= 8);
}

#[test]
fn survivor_of_a_lost_quorum_prevents_a_bootstrap() {
    let total = check(&scenario::SURVIVOR, 4);
    assert!(number("MAYFLY_SIM_SEED").is_some() || total.recovered >= 4);
}

#[test]
fn fixed_members_keep_every_promise() {
    check(&scenario::FIXED, 4);
}

/// The simulator and its checker accept an independent implementation of Raft.
#[test]
fn reference_of_fixed_members_keeps_every_promise() {
    let mut total = Stats::default();
    for seed in 1..=REFERENCE_SEEDS {
        total.add(&run::<Reference, SimMachine>(&scenario::FIXED, seed, length()));
    }
    println!("reference: {}", total.line());
    assert!(total.answered_batches > 0 && total.answered_reads > 0, "{total:?}");
    assert!(total.elections > REFERENCE_SEEDS && total.committed > 100, "{total:?}");
}

/// The machine for simulations without the engine.
#[test]
fn light_machines_keep_every_promise() {
    let total = run::<Core, light::LightMachine>(&scenario::SNAPSHOTS, 1, Length::Short);
    assert!(total.answered_batches > 0 && total.snapshots_installed > 0, "{total:?}");
}

#[test]
fn the_same_seed_gives_the_same_run() {
    for scenario in [scenario::THREE, scenario::EVERYTHING, scenario::QUORUM_LOST] {
        let one = run::<Core, SimMachine>(&scenario, 3, Length::Short);
        let two = run::<Core, SimMachine>(&scenario, 3, Length::Short);
        assert_eq!(one, two, "{}", scenario.name);
        let other = run::<Core, SimMachine>(&scenario, 4, Length::Short);
        assert_ne!(one.trace, other.trace, "{}", scenario.name);
    }
}
