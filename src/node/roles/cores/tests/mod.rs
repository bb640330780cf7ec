//! Simulates the hand-offs between roles, with the schedules of a machine that has a CPU for each.
//!
//! A seed chooses the speed of every core and the length of every step. The sockets are real, so a
//! repeated run can differ in detail. `MAYFLY_SIM_SEEDS=n` runs more seeds, and
//! `MAYFLY_SIM_SEED=n` another one.

mod cluster;
mod load;
mod pauses;

use std::sync::atomic::Ordering::Relaxed;

use self::cluster::{Cluster, Speeds};
use self::load::{READ, Seen, WRITE, run, script};
use crate::base::random::Random;

/// Requests would time out after 1.6 s, and a lag of 2 s would make a node stale.
const SHORT_TIMEOUTS: [(&str, &str); 2] =
    [("no-leader-timeout", "1000"), ("busy-reply-threshold", "1000")];

/// A cluster whose apply roles take this many microseconds per step, far more than the others.
fn limited_by_apply(micros: [u64; 3]) -> Cluster {
    let speeds = micros.map(|apply| Speeds { raft: 10, apply, nets: vec![10; 2] });
    Cluster::start(1, &speeds, &SHORT_TIMEOUTS)
}

fn errors(seen: &[Seen]) -> Vec<&str> {
    seen.iter().flat_map(|it| &it.errors).map(String::as_str).collect()
}

#[test]
fn roles_of_any_relative_speeds_give_no_errors() {
    for seed in support::rng::simulation_seeds(0..3) {
        let mut random = Random::new(seed);
        let mut below = |bound: u64| random.next() % bound;
        // Each role in turn is the slowest. Its speed differs between nodes by up to a factor of 2.
        let [raft, apply, net] =
            [0, 1, 2].map(|role| if seed % 3 == role { 1500 } else { 2 << below(9) });
        let net_count = 1 + below(6);
        let speeds = [(); 3].map(|()| Speeds {
            raft: raft + below(raft),
            apply: apply + below(apply),
            nets: (0..net_count).map(|_| 1 + below(4 * net)).collect(),
        });
        let leases = ("raft.read-leases", ["no", "yes", "auto"][seed as usize % 3]);
        let cluster = Cluster::start(seed, &speeds, &[SHORT_TIMEOUTS[0], leases]);
        let requests = [WRITE, READ, &script(true, 3), &script(false, 3)];
        let groups: Vec<_> = (0..8)
            .map(|at| (below(3) as usize, 1 + below(10) as usize, requests[at % 4]))
            .collect();
        assert_eq!(errors(&run(&cluster, &groups, 4000)), [""; 0]);
    }
}

#[test]
fn progress_is_published_while_the_mailbox_is_never_empty() {
    for node in [0, 1] {
        let seen = run(&limited_by_apply([1000; 3]), &[(node, 60, &script(true, 3))], 4000);
        assert_eq!(errors(&seen), [""; 0]);
        assert!(node != 0 || seen[0].saturated_ms > 2500);
        assert!(seen.iter().all(|it| it.standstill_ms < 800));
    }
}

#[test]
fn a_saturated_leader_lets_somewhat_slower_followers_keep_up() {
    for micros in [[1000, 1000, 2000], [1000, 2000, 2000]] {
        let groups = [(0, 20, &*script(true, 3)), (2, 1, READ)];
        let seen = run(&limited_by_apply(micros), &groups, 10_000);
        assert_eq!(errors(&seen), [""; 0]);
        assert!(seen[2].latency_ms < 2000);
    }
}

#[test]
fn a_much_slower_follower_is_left_behind() {
    let groups = [(0, 20, &*script(true, 3))];
    let cluster = limited_by_apply([1000, 1000, 10_000]);
    let slow = run(&cluster, &groups, 15_000);
    assert!(cluster.nodes[2].shared.raft.is_stale.load(Relaxed));
    drop(cluster);
    let healthy = run(&limited_by_apply([1000; 3]), &groups, 5000);
    assert_eq!(errors(&slow), [""; 0]);
    assert!(slow[0].replies > 3 * healthy[0].replies * 3 / 4);
}

#[test]
fn submitted_writes_outlast_slow_scripts() {
    for (node, writes) in [(0, true), (0, false), (1, true), (1, false)] {
        let slow = script(writes, 2000);
        let groups = [(node, 1, &*slow), (0, 3, WRITE), (1, 3, WRITE), (2, 3, WRITE), (2, 1, READ)];
        let seen = run(&limited_by_apply([1000; 3]), &groups, 3000);
        assert!(errors(&seen).iter().all(|code| *code == "BUSY"));
        assert!(seen[node].latency_ms > 2500);
    }
}
