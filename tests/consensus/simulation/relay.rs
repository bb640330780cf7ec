//! One link stays broken for a long time. With relaying no client notices. Without it, one member's
//! clients get only errors.

use mayfly::raft::types::Millis;

use crate::SimMachine;
use crate::cluster::{Cluster, Size};
use crate::consensus::Consensus;
use crate::core::Core;
use crate::faults::Faults;
use crate::scenario::settle;
use crate::stats::Stats;

/// More than twice the time that requests wait for a leader.
const BROKEN_MS: Millis = 1_800;

/// Runs a cluster in which the leader and one follower cannot reach each other.
fn separated(seed: u64, voters: usize, relays: bool) -> Stats {
    let size = Size { voters, observers: 0 };
    let mut cluster = Cluster::<Core, SimMachine>::empty(seed, size, Faults::none());
    cluster.start_bootstrapped();
    settle(&mut cluster);
    cluster.faults = Faults { relays, ..Faults::none() };
    let leads = |pid: &usize| cluster.processes[*pid].raft.view().is_leader;
    let (leaders, followers): (Vec<_>, Vec<_>) = cluster.alive.iter().copied().partition(leads);
    cluster.separate_these(leaders[0], followers[seed as usize % followers.len()]);
    let before = std::mem::take(&mut cluster.stats);
    assert!(before.elections > 0);
    for _ in 0..BROKEN_MS {
        cluster.submit();
        cluster.step();
    }
    let during = cluster.stats.clone();
    cluster.calm();
    settle(&mut cluster);
    cluster.conclude();
    during
}

#[test]
fn clients_of_a_follower_that_is_cut_off_from_its_leader_are_answered() {
    for seed in 1..=2 {
        let voters = [3, 5][seed as usize % 2];
        let stats = separated(seed, voters, true);
        assert_eq!((stats.outcomes_unknown, stats.never_sent), (0, 0), "{}", stats.line());
        assert_eq!(stats.elections, 0, "the leader goes on: {}", stats.line());
        assert!(stats.relayed > 0 && stats.answered_reads > 0, "{}", stats.line());
        let alone = separated(seed, voters, false);
        assert!(alone.outcomes_unknown + alone.never_sent > 0, "{}", alone.line());
    }
}
