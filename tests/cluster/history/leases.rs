//! Histories with read leases, under the faults that could leave a lease holder with stale data.

use super::fleet::Fleet;
use super::nemesis::Fault;
use super::nemesis::Who::{Follower, Leader};
use super::{OPTIONS, run, this_build};
use crate::cluster::Layout;

/// Each history starts at its own quarter, and each quarter disturbs a leader and a follower.
const FAULTS: [Fault; 20] = [
    Fault::Pause(Leader),
    Fault::Lag,
    Fault::Transfer,
    Fault::Isolate(Follower),
    Fault::Kill(Leader),
    Fault::Pause(Follower),
    Fault::Stubborn,
    Fault::ToggleLeases,
    Fault::RollingRestart,
    Fault::Deaf(Leader),
    Fault::Isolate(Leader),
    Fault::Deaf(Follower),
    Fault::Halves,
    Fault::Compound,
    Fault::Bridge,
    Fault::Lag,
    Fault::Mute(Leader),
    Fault::Mute(Follower),
    Fault::Remove,
    Fault::PauseMajority,
];

/// A small fraction of the reads that a node's clients send in a history.
const LEASE_READS_MIN: u64 = 20;

#[test]
fn three_folded_nodes_with_leases_are_linearizable_under_faults() {
    run_with_leases("leases-three-folded", 3, 0, Layout::Folded, 0);
}

#[test]
fn three_split_nodes_with_leases_are_linearizable_under_faults() {
    run_with_leases("leases-three-split", 3, 0, Layout::Split, 1);
}

#[test]
fn five_nodes_with_leases_are_linearizable_under_faults() {
    run_with_leases("leases-five", 5, 0, Layout::Folded, 2);
}

#[test]
fn three_nodes_and_an_observer_with_leases_are_linearizable_under_faults() {
    run_with_leases("leases-observer", 3, 1, Layout::Folded, 3);
}

#[test]
fn automatic_leases_are_linearizable_under_faults() {
    let options = format!("{OPTIONS} --raft.read-leases auto");
    let fleet = Fleet::start_with_observers(3, 0, Layout::Split, &options, &this_build());
    let lease_reads = run("leases-auto", fleet, &FAULTS, 0);
    assert!(lease_reads.iter().any(|count| *count >= LEASE_READS_MIN), "{lease_reads:?}");
}

fn run_with_leases(name: &str, voters: u16, observers: u16, layout: Layout, quarter: usize) {
    let options = format!("{OPTIONS} --raft.read-leases yes");
    let fleet = Fleet::start_with_observers(voters, observers, layout, &options, &this_build());
    let lease_reads = run(name, fleet, &FAULTS, quarter);
    println!("history: {name}: reads served from leases, by node: {lease_reads:?}");
    assert!(lease_reads.iter().all(|count| *count >= LEASE_READS_MIN), "{lease_reads:?}");
}
