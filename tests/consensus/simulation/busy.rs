//! Members that are busy for longer than the election timeout. As long as their keepalives arrive,
//! no leader is deposed, and all pending requests are answered afterwards.

use mayfly::raft::types::Millis;

use crate::cluster::{Cluster, ELECTION_TIMEOUT_MS, Size};
use crate::consensus::Consensus;
use crate::core::Core;
use crate::faults::Faults;
use crate::network::Pid;
use crate::scenario::{BUSY, Length, run, settle};
use crate::stats::Stats;
use crate::{SimMachine, check, number};

/// How long the slow command runs. The request timeout is longer.
const WORK_MS: Millis = 5 * ELECTION_TIMEOUT_MS;

/// Runs a cluster in which first the leader and then all followers execute one slow command.
fn work_through(seed: u64, voters: usize, has_keepalive: bool) -> Stats {
    let size = Size { voters, observers: 0 };
    let mut cluster = Cluster::<Core, SimMachine>::empty(seed, size, Faults::none());
    cluster.start_bootstrapped();
    settle(&mut cluster);
    let leads = |pid: &Pid| cluster.processes[*pid].raft.view().is_leader;
    let (leaders, followers): (Vec<_>, Vec<_>) = cluster.alive.iter().copied().partition(leads);
    std::mem::take(&mut cluster.stats);
    for busy in [leaders, followers] {
        for pid in busy {
            cluster.occupy(pid, WORK_MS);
            cluster.processes[pid].is_busy = has_keepalive;
        }
        for _ in 0..WORK_MS + ELECTION_TIMEOUT_MS {
            cluster.submit();
            cluster.step();
        }
    }
    let during = cluster.stats.clone();
    cluster.calm();
    settle(&mut cluster);
    cluster.conclude();
    during
}

/// `MAYFLY_SIM_SEEDS=n` makes n short runs.
#[test]
fn members_that_are_busy_keep_every_promise() {
    let Some(seeds) = number("MAYFLY_SIM_SEEDS") else {
        let total = check(&BUSY, 6);
        return assert!(number("MAYFLY_SIM_SEED").is_some() || total.occupied > 0);
    };
    for seed in 1..=seeds {
        run::<Core, SimMachine>(&BUSY, seed, Length::Short);
    }
}

#[test]
fn a_command_that_takes_long_changes_no_leader() {
    for seed in 1..=6 {
        let voters = [3, 5][seed as usize % 2];
        let stats = work_through(seed, voters, true);
        assert_eq!(stats.elections, 0, "{}", stats.line());
        assert_eq!((stats.outcomes_unknown, stats.never_sent), (0, 0), "{}", stats.line());
        assert!(stats.answered_batches > 0, "{}", stats.line());
        let silent = work_through(seed, voters, false);
        assert!(silent.elections > 0, "{}", silent.line());
    }
}
