//! Members that are starved of CPU or have narrow links. Virtual time makes it possible to check
//! progress exactly: throughput, pauses, and how soon a slow leader is replaced.

use std::collections::BTreeMap;

use mayfly::raft::slow::{Load, Local, Monitor, Resource, Vitals};
use mayfly::raft::types::Millis;

use crate::cluster::{Cluster, ELECTION_TIMEOUT_MS as T, Size};
use crate::core::Core;
use crate::faults::Faults;
use crate::features::Features;
use crate::leases::Leases;
use crate::light::LightMachine;
use crate::network::Pid;
use crate::scenario::{mixture, settle};

/// The lag at which flow control begins.
const LAG_BYTES: usize = 4000;

/// Far less than the clients write, but enough for the largest message in an election timeout.
const NARROW_BYTES_PER_MS: u64 = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ailment {
    Frozen,
    /// It runs for a tenth of the time.
    Starved,
    Narrow,
}

#[derive(Default)]
struct Host {
    monitor: Monitor,
    ailment: Option<Ailment>,
    priority: u64,
    quota_percent: u64,
    ping_ms: Millis,
    /// Vitals in flight to this host: their arrival, their sender, and the link's byte count.
    inbox: Vec<(Millis, Pid, Vitals, u64)>,
}

struct World {
    cluster: Cluster<Core, LightMachine>,
    hosts: BTreeMap<Pid, Host>,
}

/// What clients saw during some time.
#[derive(Debug)]
struct Progress {
    writes: u64,
    errors: u64,
    pause_ms: Millis,
    elections: u64,
}

impl World {
    /// The seed chooses three or five voters, with or without leases.
    fn new(seed: u64) -> Self {
        let size = Size { voters: [3, 5][seed as usize % 2], observers: 0 };
        // Without random delays, messages arrive in order, as over TCP.
        let mut cluster = Cluster::empty(seed, size, Faults::default());
        let leases = (seed % 4 >= 2).then_some(Leases::SOUND);
        cluster.features = Features { apply_ms: 1, leases, ..Features::default() };
        cluster.start_bootstrapped();
        settle(&mut cluster);
        let mut world = Self { cluster, hosts: BTreeMap::new() };
        world.run(0, 3 * T);
        world
    }

    /// The leader and two followers.
    fn roles(&self) -> [Pid; 3] {
        let mut pids = self.cluster.alive.clone();
        pids.sort_by_key(|pid| !self.cluster.processes[*pid].raft.raft.is_leader());
        [pids[0], pids[1], pids[2]]
    }

    fn host(&mut self, pid: Pid) -> &mut Host {
        self.hosts.entry(pid).or_default()
    }

    fn afflict(&mut self, pid: Pid, ailment: Ailment) {
        self.host(pid).ailment = Some(ailment);
        for other in self.cluster.alive.iter().filter(|_| ailment == Ailment::Narrow) {
            self.cluster.network.narrow(pid, *other, NARROW_BYTES_PER_MS);
            self.cluster.network.narrow(*other, pid, NARROW_BYTES_PER_MS);
        }
    }

    fn cure(&mut self) {
        for host in self.hosts.values_mut() {
            host.ailment = None;
            // A link drains its queue in order, so old vitals cannot arrive after new ones.
            host.inbox.iter_mut().for_each(|it| it.0 = it.0.min(self.cluster.now));
        }
        self.cluster.network.end_slowness();
    }

    fn step(&mut self) {
        self.cluster.step();
        let now = self.cluster.now;
        for pid in self.cluster.alive.clone() {
            if !self.cluster.is_paused(pid) {
                self.tick(pid);
            }
            let pause_ms = match self.host(pid).ailment {
                Some(Ailment::Frozen) => 2,
                Some(Ailment::Starved) if now.is_multiple_of(T / 2) => T / 2 * 9 / 10,
                _ => continue,
            };
            self.cluster.processes[pid].paused_until_ms = now + pause_ms;
        }
    }

    /// What the raft role does on each tick.
    fn tick(&mut self, pid: Pid) {
        let Cluster { processes, network, lineages, now, .. } = &mut self.cluster;
        let (host, now) = (self.hosts.entry(pid).or_default(), *now);
        let own_ms = processes[pid].clock.read(now).monotonic_ms;
        for (_, from, vitals, bytes) in host.inbox.extract_if(.., |it| it.0 <= now) {
            host.monitor.on_vitals(processes[from].id, vitals, own_ms, bytes);
        }
        let is_starved = host.ailment == Some(Ailment::Starved);
        let (stalled_percent, pause_ms) = if is_starved { (90, T / 2) } else { (0, 1) };
        let quota_percent = host.quota_percent;
        let local = Local {
            unit_ms: T,
            applied: processes[pid].watched.applied,
            load: Load { running_percent: 10, stalled_percent, pause_ms, quota_percent },
            priority: host.priority,
            is_up: true,
            hands_over_if_slow: true,
            is_sending_snapshot: false,
        };
        let raft = &mut processes[pid].raft.raft;
        raft.limit_lag(LAG_BYTES);
        host.monitor.tick(raft, &local);
        if !host.monitor.has_news() && now < host.ping_ms {
            return;
        }
        host.ping_ms = now + T / 2;
        for (id, vitals) in host.monitor.take_vitals(raft).collect::<Vec<_>>() {
            let to = lineages[0].pids.get(&id).copied().filter(|to| !network.is_cut(pid, *to));
            let Some(to) = to else { continue };
            let at_ms = now + 1 + network.carry(pid, to, vitals.probe_bytes, now);
            let inbox = &mut self.hosts.entry(to).or_default().inbox;
            inbox.push((at_ms, pid, vitals, network.carried_bytes(pid, to)));
        }
    }

    /// Runs clients on the process `at`, with a few requests in flight.
    fn run(&mut self, at: Pid, ms: Millis) -> Progress {
        std::mem::take(&mut self.cluster.stats);
        let (mut sent, mut answered_ms, mut pause_ms) = (0, self.cluster.now, 0);
        for step in 0..ms {
            let before = self.cluster.stats.answered_batches;
            if step % 3 == 0 && sent < before + 4 && !self.cluster.is_paused(at) {
                sent += 1;
                self.cluster.submit_batch(at);
                self.cluster.submit_read(at);
            }
            self.step();
            if self.cluster.stats.answered_batches > before {
                answered_ms = self.cluster.now;
            }
            pause_ms = pause_ms.max(self.cluster.now - answered_ms);
        }
        let stats = &self.cluster.stats;
        let errors = stats.outcomes_unknown + stats.never_sent;
        Progress { writes: stats.answered_batches, errors, pause_ms, elections: stats.elections }
    }

    /// What the process `at` believes the slow members lack.
    fn diagnoses(&mut self, at: Pid) -> Vec<Resource> {
        self.host(at).monitor.assessments().filter_map(|it| it.lacks).collect()
    }

    fn conclude(mut self) {
        self.cure();
        self.cluster.calm();
        (0..20 * T).for_each(|_| self.step());
        settle(&mut self.cluster);
        self.cluster.conclude();
    }
}

fn seeds() -> impl Iterator<Item = u64> {
    crate::rng::simulation_seeds(0..4).inspect(|seed| println!("seed {seed}"))
}

#[test]
fn a_slow_follower_costs_no_more_than_a_dead_one() {
    for seed in seeds() {
        let writes_beside = |ailment, diagnoses: &[Resource]| {
            let mut world = World::new(seed);
            let [leader, healthy, slow] = world.roles();
            world.afflict(slow, ailment);
            let [onset, later] = [10, 20].map(|units| world.run(healthy, units * T));
            for seen in [&onset, &later] {
                assert_eq!((seen.errors, seen.elections), (0, 0), "{ailment:?}");
                assert!(seen.pause_ms <= T * 5 / 4, "{ailment:?}: {seen:?}");
            }
            assert_eq!(world.diagnoses(leader), diagnoses);
            assert!(ailment != Ailment::Narrow || world.host(slow).monitor.is_too_stale());
            assert!(!world.host(healthy).monitor.is_too_stale());
            world.cure();
            world.run(healthy, 20 * T);
            assert_eq!(world.diagnoses(leader), [], "{ailment:?}");
            assert!(!world.host(slow).monitor.is_too_stale());
            world.conclude();
            later.writes
        };
        let dead = writes_beside(Ailment::Frozen, &[]);
        assert!(writes_beside(Ailment::Starved, &[Resource::Cpu]) * 100 >= dead * 85);
        assert!(writes_beside(Ailment::Narrow, &[Resource::Network]) * 100 >= dead * 85);
    }
}

#[test]
fn a_reconnect_does_not_hide_lag() {
    let mut world = World::new(0);
    let [leader, healthy, slow] = world.roles();
    world.afflict(slow, Ailment::Narrow);
    world.run(healthy, 12 * T);
    let [healthy_id, slow_id] = [healthy, slow].map(|pid| world.cluster.processes[pid].id);
    world.cluster.network.cut(healthy, slow);
    world.run(healthy, 2);
    world.host(slow).monitor.on_disconnected(healthy_id);
    world.host(slow).inbox.clear();
    world.run(healthy, 2);
    assert!(world.host(slow).monitor.is_too_stale());
    let monitor = &mut world.hosts.get_mut(&leader).unwrap().monitor;
    monitor.on_disconnected(slow_id);
    monitor.on_connected(slow_id, &world.cluster.processes[leader].raft.raft);
    assert!(monitor.assessments().any(|it| it.id == slow_id && it.is_behind));
}

#[test]
fn jitter_does_not_put_the_blame_for_a_slow_follower_on_the_leader() {
    let mut world = World::new(0);
    let [leader, healthy, slow] = world.roles();
    let network = &mut world.cluster.network;
    network.narrow(leader, slow, NARROW_BYTES_PER_MS);
    network.slow_down(healthy, slow, T / 10);
    network.slow_down(leader, healthy, T / 15);
    assert_eq!(world.run(healthy, 20 * T).elections, 0);
}

#[test]
fn a_slow_leader_hands_over_once() {
    for seed in seeds() {
        for ailment in [Ailment::Starved, Ailment::Narrow] {
            let mut world = World::new(seed);
            let [leader, healthy, _] = world.roles();
            world.host(leader).priority = 1;
            world.afflict(leader, ailment);
            let seen = world.run(healthy, 12 * T);
            assert_eq!((seen.errors, seen.elections), (0, 1), "{ailment:?}");
            assert_eq!(world.run(healthy, 30 * T).elections, 0, "{ailment:?}");
            assert_ne!(world.roles()[0], leader);
            world.cure();
            world.run(healthy, 30 * T);
            assert_eq!(world.roles()[0], leader, "{ailment:?}: it has the highest priority");
            world.conclude();
        }
    }
}

#[test]
fn priority_does_not_return_the_leadership_to_a_narrow_uplink() {
    for seed in seeds() {
        let mut world = World::new(seed);
        let [leader, healthy, _] = world.roles();
        world.host(leader).priority = 1;
        // That is enough for a follower.
        for other in world.cluster.alive.clone() {
            world.cluster.network.narrow(leader, other, NARROW_BYTES_PER_MS);
            // Only a limited link counts its traffic.
            world.cluster.network.narrow(other, leader, 1 << 20);
        }
        assert_eq!(world.run(healthy, 80 * T).elections, 1);
        world.cure();
        world.run(healthy, 30 * T);
        assert_eq!(world.roles()[0], leader);
    }
}

#[test]
fn a_cluster_that_is_slow_everywhere_keeps_its_leader() {
    for seed in seeds() {
        for ailment in [Some(Ailment::Starved), Some(Ailment::Narrow), None] {
            let mut world = World::new(seed);
            let [leader, ..] = world.roles();
            for pid in world.cluster.alive.clone() {
                match ailment {
                    Some(ailment) => world.afflict(pid, ailment),
                    None => world.host(pid).quota_percent = 10,
                }
            }
            // Of equal quotas, only the leader exhausts its own.
            world.afflict(leader, ailment.unwrap_or(Ailment::Starved));
            let seen = world.run(leader, 40 * T);
            assert!(seen.elections == 0 && seen.writes > 0, "{ailment:?}: {seen:?}");
            world.conclude();
        }
    }
}

#[test]
fn slow_members_among_other_faults_keep_every_promise() {
    for seed in seeds() {
        let mut world = World::new(seed);
        world.cluster.faults = Faults { rival: 0, ..mixture(seed) };
        for priority in 0..4 {
            let rng = &mut world.cluster.rng;
            let [slow, preferred] = [(); 2].map(|()| *rng.pick(&world.cluster.alive).unwrap());
            let ailment = *rng.pick(&[Ailment::Starved, Ailment::Narrow]).unwrap();
            world.cure();
            world.afflict(slow, ailment);
            world.host(preferred).priority = priority;
            for _ in 0..10 * T {
                world.cluster.submit();
                world.step();
            }
        }
        world.conclude();
    }
}
