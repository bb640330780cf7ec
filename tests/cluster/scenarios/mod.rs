//! Features that work alone can fail where they meet, so this suite combines three short lists.
//!
//! In a scenario, all [`applications`] run on a cluster with one [`setup`], while it goes through a
//! series of [`events`]. After each event, the cluster must return to full redundancy, with equal
//! digests and a clean status. A new feature adds one application, event or setup value.
//! tests/README.md lists the variables.

mod applications;
mod backups;
mod connection;
mod dominant_key;
mod endpoints;
mod events;
mod fleet;
mod loads;
#[allow(dead_code, reason = "the upgrade tests use the rest of it")]
#[path = "../../upgrade/releases.rs"]
mod releases;
mod setup;
mod sharded;
mod verdict;
mod workload;

use std::net::Ipv4Addr;
use std::time::Instant;
use std::{env, panic, thread};

use support::rng::Rng;
use support::servers;

pub use self::applications::report;
use self::endpoints::{Endpoints, User};
use self::events::{EVENTS, Event, Start};
use self::fleet::{Fleet, Shape};
use self::setup::{Leases, Memory, Security, Setup, Threads, Values};
use self::workload::Workload;
use crate::client::Value;
use crate::namespaces::Namespaces;
use crate::process::{binary, free_ports, variable};
use crate::{permit, wait};

/// Lists the setups in `COVERING`. Each gets a test of the exclusive events, and one of the others.
macro_rules! covering {
    ($($name:ident:
        $threads:ident, $leases:ident, $memory:ident, $values:ident, $security:ident;)+) => {
        const COVERING: &[(&str, Setup)] = &[$((stringify!($name), Setup {
            threads: Threads::$threads,
            leases: Leases::$leases,
            memory: Memory::$memory,
            values: Values::$values,
            security: Security::$security,
        })),+];
        $(fn $name() { Scenario::covering(stringify!($name), true).run() })+
        permit::exclusive!($($name),+);
        mod shared {
            $(#[test] fn $name() { super::Scenario::covering(stringify!($name), false).run() })+
        }
    };
}

covering! {
    split_cache: Split, No, FullCache, Plain, Open;
    folded_store_with_leases: Folded, Yes, FullStore, Plain, Open;
    hardened_cache_with_several_net_roles: SeveralNetRoles, Auto, FullCache, Compressed, Hardened;
}

struct Scenario {
    setup: Setup,
    shape: Shape,
    events: Vec<&'static Event>,
    seed: u64,
}

impl Scenario {
    fn covering(name: &str, is_exclusive: bool) -> Self {
        let at = COVERING.iter().position(|it| it.0 == name).unwrap();
        Self {
            setup: COVERING[at].1,
            shape: Shape::Usual,
            events: EVENTS.iter().filter(|it| it.is_exclusive == is_exclusive).collect(),
            seed: first_seed() + at as u64,
        }
    }

    fn random(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let setup = Setup::random(&mut rng);
        let mut events: Vec<_> = EVENTS.iter().filter(|_| !rng.once_in(4)).collect();
        events.sort_by_cached_key(|event| (event.start, rng.next()));
        Self { setup, shape: Shape::Usual, events, seed }
    }

    fn shaped(shape: Shape, memory: Memory, names: &[&str]) -> Self {
        let events = EVENTS.iter().filter(|it| names.contains(&it.name)).collect();
        Self { setup: Setup { memory, ..COVERING[0].1 }, shape, events, seed: first_seed() }
    }

    fn run(mut self) {
        let names = chosen("MAYFLY_SCENARIO_EVENTS", EVENTS.iter().map(|it| it.name));
        self.events.retain(|event| names.contains(&event.name));
        let program = match self.events.first().map(|event| event.start) {
            Some(Start::FromLastRelease) => releases::last(),
            _ => Some(binary()),
        };
        let (Some(program), true) = (program, self.setup.fits_this_machine()) else { return };
        // The applications are paced, and only the exclusive events depend on speed.
        let _permit = permit::light();
        let Some(network) = Namespaces::new(Ipv4Addr::new(10, 0, 0, 1), 0) else { return };
        println!("scenario: {:?}, seed {}", self.setup, self.seed);
        // The thread stays in the namespace, so it must not be one of the test harness.
        let builder = thread::Builder::new().name(thread::current().name().unwrap().to_owned());
        let isolated = builder.spawn(move || {
            network.enter_hub();
            self.go_through_events(Fleet::start(self.setup, self.shape, program));
        });
        isolated.unwrap().join().unwrap_or_else(|failure| panic::resume_unwind(failure));
    }

    fn go_through_events(&self, mut fleet: Fleet) {
        let (mut rng, workload) =
            (Rng::new(self.seed), Workload::start(&fleet.endpoints, self.seed));
        if self.shape == Shape::DominantKey {
            dominant_key::create(&fleet);
        }
        for event in &self.events {
            let began = Instant::now();
            fleet.endpoints.verdict.begin(event.name);
            let deviations = fleet.endpoints.verdict.deviations();
            fleet.fill();
            let term = fleet.term();
            if event.has_surges {
                workload.start_surges();
                fleet.wait("the surges begin", |_| workload.have_surges_begun());
            }
            match self.shape {
                Shape::DominantKey => {
                    dominant_key::update_during(&mut fleet, |fleet| (event.run)(fleet, &mut rng))
                }
                _ => (event.run)(&mut fleet, &mut rng),
            }
            workload.end_event();
            let took = began.elapsed();
            fleet.wait("the surges end", |_| workload.have_surges_ended());
            fleet.wait_for_redundancy();
            let rounds = workload.rounds();
            fleet.wait("all applications advance", |_| workload.has_advanced_since(&rounds));
            if !event.may_change_leader && fleet.term() != term {
                fleet.deviates("the leader has changed");
            }
            if fleet.endpoints.verdict.deviations() != deviations {
                fleet.print_logs();
            }
            workload.while_paused(|| fleet.check_data());
            fleet.check_status();
            // A clean status shows that no node is still short of memory.
            fleet.endpoints.overflow.end();
            println!("scenario: {}: {took:.1?}, settled at {:.1?}", event.name, began.elapsed());
        }
        workload.finish();
    }
}

fn first_seed() -> u64 {
    variable("MAYFLY_SCENARIO_SEED").unwrap_or(1)
}

/// The names that a variable lists, or all of them if it is not set.
fn chosen(variable: &str, all: impl Iterator<Item = &'static str>) -> Vec<&'static str> {
    let all: Vec<_> = all.collect();
    let Ok(list) = env::var(variable) else { return all };
    let find = |name| match all.iter().find(|it| **it == name) {
        Some(known) => *known,
        None => panic!("{variable} names '{name}', which is not one of {all:?}"),
    };
    list.split(',').map(find).collect()
}

#[test]
#[ignore = "the long tier runs it with fresh seeds"]
fn random() {
    let _permit = permit::whole_machine();
    Scenario::random(first_seed()).run();
}

#[test]
fn a_cache_of_a_gibibyte() {
    Scenario::shaped(Shape::Gibibyte, Memory::FullCache, &["kill", "overflow"]).run();
}

#[test]
fn a_dominant_key_with_frequent_snapshots() {
    Scenario::shaped(Shape::DominantKey, Memory::FullStore, &["kill", "backup"]).run();
}

#[test]
fn every_event_meets_every_setup_value() {
    let scenarios: Vec<_> = COVERING
        .iter()
        .flat_map(|it| [false, true].map(|part| Scenario::covering(it.0, part)))
        .collect();
    for value in Setup::all_names() {
        let with_value = scenarios.iter().filter(|it| it.setup.names().contains(&value));
        let met: Vec<_> = with_value.flat_map(|it| &it.events).map(|event| event.name).collect();
        for event in EVENTS {
            assert!(met.contains(&event.name), "{} never happens with {value}", event.name);
        }
    }
}

/// Shows that the applications expect nothing that Redis does not offer.
#[test]
fn the_applications_pass_on_redis() {
    let _permit = permit::heavy();
    let redis = servers::start(&servers::redis(), free_ports(1), "");
    let endpoints = Endpoints::new(vec![redis.port; 3], None, true);
    let create = format!("ACL SETUSER {}", endpoints.acl_rule(User::Application));
    assert_eq!(redis.client().call(&create), Value::ok());
    let workload = Workload::start(&endpoints, first_seed());
    let rounds = workload.rounds();
    for _ in 0..2 {
        workload.start_surges();
        workload.end_event();
        wait::until_true("all applications advance", fleet::TIMEOUT, || {
            workload.have_surges_ended() && workload.has_advanced_since(&rounds)
        });
    }
    workload.finish();
}
