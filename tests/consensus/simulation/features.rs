//! The optional features of the core, early commit and leases, and the scenarios that turn them on.

use std::panic::catch_unwind;

use mayfly::raft::types::Millis;

use crate::cluster::{Cluster, ELECTION_TIMEOUT_MS, Size};
use crate::consensus::Consensus;
use crate::core::Core;
use crate::faults::Faults;
use crate::leases::Leases;
use crate::light::LightMachine;
use crate::machine::Machine;
use crate::network::Pid;
use crate::rng::Rng;
use crate::scenario::{Disaster, Length, Scenario, THREE, mixture, run};
use crate::stats::Stats;
use crate::{length, number};

const MIXED_TIMEOUTS_MS: [Millis; 4] = [60, ELECTION_TIMEOUT_MS, ELECTION_TIMEOUT_MS, 200];

/// The settings of all members of a run.
#[derive(Clone, Copy, Debug, Default)]
pub struct Features {
    /// The average time until a member reports an entry as applied. Unless this is 0, the rear
    /// guard and early commit are on.
    pub apply_ms: Millis,
    pub leases: Option<Leases>,
    /// Whether members have different election timeouts.
    pub mixes_timeouts: bool,
    /// Whether followers may free their state while they receive a snapshot.
    pub discards_state: bool,
}

impl Features {
    pub fn enable(self, raft: &mut impl Consensus) {
        if self.apply_ms > 0 {
            raft.commit_early();
        }
        if self.leases.is_some() {
            raft.allow_leases();
            raft.want_lease(true);
        }
    }

    pub fn pick_timeout_ms(self, rng: &mut Rng) -> Millis {
        match self.mixes_timeouts {
            true => *rng.pick(&MIXED_TIMEOUTS_MS).unwrap(),
            false => ELECTION_TIMEOUT_MS,
        }
    }

    pub fn longest_timeout_ms(self) -> Millis {
        match self.mixes_timeouts {
            true => MIXED_TIMEOUTS_MS.into_iter().max().unwrap(),
            false => ELECTION_TIMEOUT_MS,
        }
    }
}

impl<C: Consensus, M: Machine> Cluster<C, M> {
    /// Sometimes tells Raft what the process has applied, as an apply role on another core would.
    pub fn report_applied(&mut self, pid: Pid) {
        if self.rng.once_in(self.features.apply_ms) {
            let process = &mut self.processes[pid];
            process.raft.set_applied(process.watched.applied);
        }
    }

    /// Turns leases on or off at one member or at all of them, or changes a member's timeout.
    pub fn reconfigure(&mut self) {
        let Some(one) = self.rng.pick(&self.alive).copied() else { return };
        let is_wanted = !self.rng.once_in(3);
        match self.rng.below(3) {
            0 => self.processes[one].raft.want_lease(is_wanted),
            1 => self.processes.iter_mut().for_each(|it| it.raft.want_lease(is_wanted)),
            _ => {
                let config = self.config();
                self.processes[one].raft.set_config(config);
            }
        }
    }
}

/// All kinds of faults, with links that are fast enough for leases and for a quiet log.
fn faults(seed: u64) -> Faults {
    Faults {
        delay_ms: [0, 0, 3, 8][seed as usize / 2 % 4],
        loss: [0, 100, 20][seed as usize % 3],
        busy: 1_500,
        remove: 900,
        ..mixture(seed)
    }
}

const EARLY_COMMIT: Scenario = Scenario {
    name: "early commit",
    size: |seed| Size { voters: [3, 3, 3, 2, 4][seed as usize % 5], observers: seed as usize % 2 },
    faults: |seed| Faults { rival: 0, ..faults(seed) },
    features: |seed| Features { apply_ms: [1, 2, 8][seed as usize % 3], ..Features::default() },
    ..THREE
};

const LEASES: Scenario = Scenario {
    name: "leases",
    size: |seed| Size { voters: [3, 3, 5, 4, 3][seed as usize % 5], observers: seed as usize % 2 },
    faults: |seed| Faults { partition: 200, suspend: 2_500, reconfigure: 300, ..faults(seed) },
    features: |seed| Features {
        apply_ms: [0, 1, 3][seed as usize % 3],
        leases: Some(Leases { tick_ms: [1, 1, 5][seed as usize / 3 % 3], ..Leases::SOUND }),
        mixes_timeouts: seed % 4 < 2,
        discards_state: false,
    },
    ..THREE
};

const RECOVERY_WITH_LEASES: Scenario = Scenario {
    name: "recovery with leases",
    disaster: Disaster::QuorumLost,
    size: |seed| Size { voters: [3, 5][seed as usize % 2], observers: 0 },
    faults: |seed| Faults { rival: 0, remove: 0, ..(LEASES.faults)(seed) },
    ..LEASES
};

const DISCARDED_STATE: Scenario = Scenario {
    name: "discarded state",
    faults: |seed| Faults { compact: 20, rival: 0, ..(LEASES.faults)(seed) },
    features: |seed| {
        let others = [LEASES.features, EARLY_COMMIT.features][seed as usize % 2](seed);
        Features { discards_state: true, ..others }
    },
    ..LEASES
};

/// Makes `count` runs, or `MAYFLY_SIM_SEEDS` short ones. Returns their statistics, unless
/// `MAYFLY_SIM_SEED` asks for a single run, which need not exercise anything.
fn check(scenario: &Scenario, count: u64) -> Option<Stats> {
    if let Some(seed) = number("MAYFLY_SIM_SEED") {
        run::<Core, LightMachine>(scenario, seed, length());
        return None;
    }
    let (count, length) = match number("MAYFLY_SIM_SEEDS") {
        Some(count) => (count, Length::Short),
        None => (count, Length::Full),
    };
    let mut total = Stats::default();
    (1..=count).for_each(|seed| total.add(&run::<Core, LightMachine>(scenario, seed, length)));
    println!("{}: {}", scenario.name, total.line());
    Some(total)
}

#[test]
fn early_commit_keeps_every_promise() {
    let Some(total) = check(&EARLY_COMMIT, 3) else { return };
    assert!(total.early_commits > 100 && total.answered_reads > 100, "{total:?}");
    assert!(total.crashes > 0 && total.snapshots_installed > 0, "{total:?}");
}

#[test]
fn members_that_discard_their_state_keep_every_promise() {
    let Some(total) = check(&DISCARDED_STATE, 4) else { return };
    assert!(total.states_discarded > 10 && total.crashes > 0, "{total:?}");
}

#[test]
fn leases_keep_every_promise() {
    let Some(total) = check(&LEASES, 6) else { return };
    assert!(total.lease_reads > 100 && total.answered_reads > total.lease_reads, "{total:?}");
    assert!(total.early_commits > 0 && total.suspensions > 0 && total.transfers > 0, "{total:?}");
    assert!(total.removals > 0 && total.snapshots_installed > 0, "{total:?}");
}

#[test]
fn recovery_with_leases_keeps_every_promise() {
    let Some(total) = check(&RECOVERY_WITH_LEASES, 1) else { return };
    assert!(total.recovered > 0 && total.lease_reads > 0, "{total:?}");
}

/// The message with which one of the first runs of `scenario` fails.
fn first_failure(scenario: &Scenario) -> String {
    let fail =
        |seed| catch_unwind(|| run::<Core, LightMachine>(scenario, seed, Length::Full)).err();
    *(1..=20).find_map(fail).expect("a failure").downcast().unwrap()
}

#[test]
fn clocks_that_break_the_assumption_of_leases_are_detected() {
    let drifting = Scenario {
        features: |_| {
            let leases = Some(Leases { drift_percent: 100, ..Leases::SOUND });
            Features { leases, ..Features::default() }
        },
        ..LEASES
    };
    let stopping = Scenario {
        features: |_| {
            let leases = Some(Leases { counts_suspensions: false, ..Leases::SOUND });
            Features { leases, ..Features::default() }
        },
        ..LEASES
    };
    for scenario in [drifting, stopping] {
        let failure = first_failure(&scenario);
        assert!(failure.starts_with("LeaseCoversCommits"), "{failure}");
    }
}
