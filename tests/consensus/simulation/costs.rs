//! What leases cost and what early commit saves, on links that take exactly one millisecond.

use mayfly::raft::types::Millis;

use crate::cluster::{Cluster, ELECTION_TIMEOUT_MS, Size};
use crate::consensus::Consensus;
use crate::core::Core;
use crate::faults::Faults;
use crate::features::Features;
use crate::leases::Leases;
use crate::light::LightMachine;
use crate::network::Pid;
use crate::scenario::settle;

const ROUND_TRIP_MS: Millis = 2;
const TICK_MS: Millis = 5;
const LEASE_MS: Millis = ELECTION_TIMEOUT_MS / 2;
const LEASE_WITH_MARGIN_MS: Millis = LEASE_MS + LEASE_MS / 8 + 2;

const EARLY_COMMIT: Features =
    Features { apply_ms: 1, leases: None, mixes_timeouts: false, discards_state: false };
const LEASES: Features = Features {
    leases: Some(Leases { drift_percent: 0, tick_ms: TICK_MS, ..Leases::SOUND }),
    ..EARLY_COMMIT
};

/// Three voters without faults.
struct Trio {
    cluster: Cluster<Core, LightMachine>,
    leader: Pid,
    followers: [Pid; 2],
}

impl Trio {
    /// The seed also shifts what follows against the heartbeats, ticks and renewals.
    fn new(seed: u64, features: Features) -> Self {
        let mut cluster = Cluster::empty(seed, Size { voters: 3, observers: 0 }, Faults::default());
        (cluster.features, cluster.is_calm) = (features, true);
        cluster.start_bootstrapped();
        settle(&mut cluster);
        (0..ELECTION_TIMEOUT_MS + seed).for_each(|_| cluster.step());
        let leads = |pid: &Pid| Core::view(&cluster.processes[*pid].raft).is_leader;
        let (leaders, followers): (Vec<_>, Vec<_>) = cluster.alive.iter().copied().partition(leads);
        Self { cluster, leader: leaders[0], followers: followers.try_into().unwrap() }
    }

    fn raft(&mut self, pid: Pid) -> &mut Core {
        &mut self.cluster.processes[pid].raft
    }

    /// How long a write that is submitted now takes.
    fn write_ms(&mut self, pid: Pid) -> Millis {
        let (start_ms, answered) = (self.cluster.now, self.cluster.stats.answered_batches);
        self.cluster.submit_batch(pid);
        self.cluster.pass(pid);
        while self.cluster.stats.answered_batches == answered {
            assert!(self.cluster.now < start_ms + 10 * ELECTION_TIMEOUT_MS, "it never commits");
            self.cluster.step();
        }
        self.cluster.now - start_ms
    }
}

/// The shortest and the longest result of `measure` in several clusters.
fn range(features: Features, measure: impl Fn(&mut Trio) -> u64) -> (u64, u64) {
    let results: Vec<u64> = (1..=20).map(|seed| measure(&mut Trio::new(seed, features))).collect();
    (*results.iter().min().unwrap(), *results.iter().max().unwrap())
}

#[test]
fn a_write_at_a_follower_takes_one_round_trip_and_no_notification() {
    let latency = |trio: &mut Trio| (0..5).map(|_| trio.write_ms(trio.followers[0])).max().unwrap();
    assert_eq!(range(EARLY_COMMIT, latency), (ROUND_TRIP_MS, ROUND_TRIP_MS));
    assert_eq!(range(Features::default(), latency).1, 2 * ROUND_TRIP_MS);
    let messages = |trio: &mut Trio| {
        let before = trio.cluster.stats.messages;
        trio.write_ms(trio.followers[0]);
        (0..3 * ROUND_TRIP_MS).for_each(|_| trio.cluster.step());
        trio.cluster.stats.messages - before
    };
    // The batch, and a request and a response for each follower. Some runs also have a heartbeat.
    assert_eq!(range(EARLY_COMMIT, messages).0, 5);
    assert_eq!(range(Features::default(), messages).0, 7);
}

#[test]
fn a_dead_holder_delays_writes_by_one_lease_at_most() {
    let (shortest, longest) = range(LEASES, |trio| {
        trio.cluster.isolate(&[trio.followers[0]]);
        let first_ms = trio.write_ms(trio.leader);
        assert_eq!(trio.write_ms(trio.leader), ROUND_TRIP_MS);
        first_ms
    });
    assert!(shortest > LEASE_MS / 2, "{shortest}");
    assert!(longest <= LEASE_WITH_MARGIN_MS + TICK_MS, "{longest}");
}

#[test]
fn a_holder_that_has_released_its_lease_delays_nothing() {
    let (_, longest) = range(LEASES, |trio| {
        let holder = trio.followers[0];
        trio.raft(holder).want_lease(false);
        (0..ROUND_TRIP_MS).for_each(|_| trio.cluster.step());
        trio.cluster.isolate(&[holder]);
        trio.write_ms(trio.leader)
    });
    assert_eq!(longest, ROUND_TRIP_MS);
}

#[test]
fn a_new_leader_waits_for_leases_after_a_failover_but_not_after_a_transfer() {
    let transfer = |trio: &mut Trio| {
        let (leader, target) = (trio.leader, trio.followers[0]);
        let id = trio.cluster.processes[target].id;
        assert!(trio.raft(leader).transfer(Some(id)));
        trio.write_ms(target)
    };
    // The recall and the announcement each take a round trip.
    let (without, with) = (range(EARLY_COMMIT, transfer).1, range(LEASES, transfer).1);
    assert!(with <= without + 2 * ROUND_TRIP_MS, "{without} ms without leases, {with} ms with");
    let (shortest, longest) = range(LEASES, |trio| {
        let successor = trio.followers[0];
        trio.cluster.isolate(&[trio.leader]);
        assert!(trio.raft(successor).campaign());
        trio.write_ms(successor)
    });
    assert!(shortest >= LEASE_WITH_MARGIN_MS, "{shortest}");
    assert!(longest <= ROUND_TRIP_MS + LEASE_WITH_MARGIN_MS + TICK_MS, "{longest}");
}
