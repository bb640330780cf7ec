//! Model checking of the real Raft core: every behavior of a small cluster within given bounds.
//!
//! Each run does a breadth-first search of all message orderings, losses and duplications, combined
//! with a few elections, proposals, reads or a swap, and prints how deep it got. Nothing is random:
//! a run ends when it has exhausted the states or reached a limit on their number.
//! `MAYFLY_MODEL_STATES=n` sets that limit.

#[path = "../fixtures.rs"]
mod fixtures;
mod model;
mod properties;
mod table;

use std::env;
use std::time::Instant;

use mayfly::raft::types::{Boot, ClusterId, Millis};
use model::{Budget, Cluster, Deed, Features};
use stateright::{Checker, Expectation, Model};

const FOUNDERS: usize = 3;
const CLUSTER: ClusterId = 7;
const NEW_BOOT: Boot = 99;
/// So short that members almost always pick the same randomized timeout.
const ELECTION_TIMEOUT_MS: Millis = 2;
/// The same for all members at every step, so that randomness does not multiply the states.
const SEED: u64 = 1;

/// Maximum states generated per run. A third of them are distinct, which takes about 250 MiB.
const GENERATED: usize = 2_000_000;
const GENERATED_SHALLOW: usize = 150_000;

const NONE: Budget = Budget {
    campaigns: 0,
    time_outs: 0,
    proposals: 0,
    crashes: 0,
    admissions: 0,
    transfers: 0,
    reads: 0,
    releases: 0,
    waits: 0,
};

/// The part of the states that a run must cover.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Extent {
    /// Every state that can be reached within the budget.
    All,
    /// Every behavior up to the depth that [`GENERATED`] allows.
    Bounded,
    /// The same with [`GENERATED_SHALLOW`], for runs that start close to what they check.
    Shallow,
}

fn explore(name: &str, extent: Extent, budget: Budget, before: &[Deed]) {
    explore_with(Features::default(), name, extent, budget, before);
}

fn explore_with(features: Features, name: &str, extent: Extent, budget: Budget, before: &[Deed]) {
    let bound = env::var("MAYFLY_MODEL_STATES").ok();
    let default = if extent == Extent::Shallow { GENERATED_SHALLOW } else { GENERATED };
    let bound = bound.map_or(default, |number| number.parse().expect("a number"));
    let start = Instant::now();
    let checker = Cluster::new(features, budget, before).checker().target_state_count(bound);
    let checker = checker.spawn_bfs().join();
    let is_exhausted = checker.state_count() < bound;
    let actions = checker.max_depth() - 1;
    let extent_reached = match is_exhausted {
        true => format!("all behaviours, the longest of {actions} actions"),
        // The last level is incomplete.
        false => format!("all behaviours of up to {} actions", actions - 1),
    };
    println!(
        "model, {name}: {extent_reached}; {} states ({} generated), {:.1} s; {}",
        checker.unique_state_count(),
        checker.state_count(),
        start.elapsed().as_secs_f64(),
        checker.model().world().table.sizes()
    );
    let model = checker.model();
    for (property, path) in checker.discoveries() {
        println!("model, {name}: {} '{property}'", checker.discovery_classification(property));
        if model.property(property).expectation == Expectation::Always {
            let actions = path.into_actions();
            actions.iter().for_each(|action| println!("  {}", model.tell(*action)));
        }
    }
    checker.assert_properties();
    assert!(is_exhausted || extent != Extent::All, "not all states were reached");
}

/// Raft 5.2: two rival campaigns, with every vote duplicated and delayed.
#[test]
fn two_campaigns_are_safe() {
    explore("two campaigns", Extent::All, Budget { campaigns: 2, ..NONE }, &[]);
}

#[test]
fn two_entries_of_one_leader_are_safe() {
    let budget = Budget { campaigns: 1, proposals: 2, ..NONE };
    explore("two entries", Extent::All, budget, &[]);
}

#[test]
fn two_entries_are_safe_through_two_campaigns() {
    let budget = Budget { campaigns: 2, proposals: 2, ..NONE };
    explore("two entries, two campaigns", Extent::Bounded, budget, &[]);
}

/// Elections with pre-votes, and leaders that notice that no member answers.
#[test]
fn elections_by_time_out_are_safe() {
    let budget = Budget { time_outs: 3, ..NONE };
    explore("time-outs", Extent::Bounded, budget, &[]);
}

/// A follower has died. Its replacement is admitted, catches up and is promoted, while another
/// member may die.
#[test]
fn swap_of_a_dead_follower_is_safe() {
    let before = [Deed::Campaign(1), Deed::Settle, Deed::Crash(3)];
    let budget = Budget { crashes: 1, admissions: 1, ..NONE };
    explore("swap of a follower", Extent::All, budget, &before);
}

#[test]
fn swap_of_a_dead_leader_is_safe() {
    let before = [Deed::Campaign(3), Deed::Settle, Deed::Crash(3)];
    let budget = Budget { campaigns: 1, admissions: 1, ..NONE };
    explore("swap of a leader", Extent::All, budget, &before);
}

#[test]
fn swap_is_safe_while_leaders_change() {
    let before = [Deed::Campaign(1), Deed::Settle, Deed::Crash(3)];
    let budget = Budget { campaigns: 1, proposals: 1, admissions: 1, ..NONE };
    explore("swap, a campaign", Extent::Bounded, budget, &before);
}

const EARLY_COMMIT: Features = Features { early_commit: true, leases: false };
const LEASES: Features = Features { early_commit: false, leases: true };

/// Member 1 leads, and has applied its no-op.
const LED: [Deed; 3] = [Deed::Campaign(1), Deed::Settle, Deed::Forget];

/// Member 1 leads, and member 2 has forwarded a batch.
const FORWARDED: [Deed; 4] = [Deed::Campaign(1), Deed::Settle, Deed::Forget, Deed::Propose(2)];

/// Member 1 leads, and member `id` holds a lease.
fn leased_to(id: u64) -> Vec<Deed> {
    let asks = [Deed::WantLease(id), Deed::Settle, Deed::Wait, Deed::Settle, Deed::Forget];
    [&LED[..], &asks].concat()
}

#[test]
fn early_commits_of_two_entries_are_safe() {
    let budget = Budget { proposals: 1, ..NONE };
    explore_with(EARLY_COMMIT, "early commit, two entries", Extent::Shallow, budget, &FORWARDED);
}

#[test]
fn a_read_sees_an_early_commit() {
    let budget = Budget { proposals: 1, reads: 1, ..NONE };
    explore_with(EARLY_COMMIT, "early commit, a read", Extent::All, budget, &LED);
}

#[test]
fn an_early_commit_is_safe_through_a_campaign() {
    let budget = Budget { campaigns: 1, ..NONE };
    explore_with(EARLY_COMMIT, "early commit, a campaign", Extent::Shallow, budget, &FORWARDED);
}

#[test]
fn a_lease_is_safe_through_its_renewal_and_release() {
    let budget = Budget { proposals: 1, releases: 1, waits: 1, ..NONE };
    explore_with(LEASES, "lease, a release", Extent::All, budget, &leased_to(2));
}

#[test]
fn a_lease_is_safe_through_a_campaign() {
    let budget = Budget { campaigns: 1, ..NONE };
    explore_with(LEASES, "leader's lease, a campaign", Extent::All, budget, &leased_to(1));
    let budget = Budget { waits: 1, ..budget };
    explore_with(LEASES, "follower's lease, a campaign", Extent::All, budget, &leased_to(2));
}

#[test]
fn a_lease_is_safe_through_a_transfer() {
    let budget = Budget { transfers: 1, ..NONE };
    explore_with(LEASES, "lease, a transfer", Extent::All, budget, &leased_to(2));
}

/// The first lease is announced and granted while a follower commits early.
#[test]
fn a_first_lease_sees_an_early_commit() {
    let both = Features { early_commit: true, leases: true };
    let before = [&FORWARDED[..], &[Deed::WantLease(3)]].concat();
    let budget = Budget { waits: 1, ..NONE };
    explore_with(both, "first lease, early commit", Extent::Shallow, budget, &before);
}

#[test]
fn a_lease_for_the_leader_only_sees_an_early_commit() {
    let both = Features { early_commit: true, leases: true };
    let budget = Budget { proposals: 1, ..NONE };
    explore_with(both, "leader's lease, early commit", Extent::All, budget, &leased_to(1));
    let before = [&leased_to(1)[..], &[Deed::Propose(2), Deed::WantLease(3)]].concat();
    explore_with(both, "second lease, early commit", Extent::Shallow, NONE, &before);
}
