//! Adversarial schedules for the Raft core: short runs with many leaders, in which any message may
//! arrive at any time, arrive twice, or reach a later incarnation of its recipient.
//!
//! The simulator (`raft_sim`) runs whole clusters in virtual time with realistic faults, and
//! requires them to recover in the end. These runs check only safety: they search for an order of
//! events that violates an invariant. They are as hostile as the model allows, and so fast that
//! tens of thousands of schedules take seconds.
//!
//! A failure prints its seed: `MAYFLY_SIM_SEED=n cargo test --test raft_adversary` runs that one
//! alone, and `MAYFLY_SIM_SEEDS=n` runs the first n of each scenario.

// Tests fail by panicking, which clippy allows in test functions, but not in their helpers.
#![allow(clippy::unwrap_used)]

#[path = "../fixtures.rs"]
mod fixtures;
mod founding;
mod laws;
mod world;

use support::process::variable;
use support::rng;

use founding::Founding;
use laws::Counts;
use rng::Rng;
use world::{Style, World};

struct Announce {
    scenario: &'static str,
    seed: u64,
}

impl Drop for Announce {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}: failed with MAYFLY_SIM_SEED={}", self.scenario, self.seed);
        }
    }
}

fn seeds(default: u64) -> impl Iterator<Item = u64> {
    support::rng::simulation_seeds(1..1 + default)
}

/// Runs every seed, each with the adversary parameters that `style` generates for it.
fn run(scenario: &'static str, count: u64, style: impl Fn(&mut Rng) -> Style) -> Counts {
    let mut total = Counts::default();
    for seed in seeds(count) {
        let _announce = Announce { scenario, seed };
        let style = style(&mut Rng::new(!seed));
        let mut world = World::new(seed, style);
        for _ in 0..style.steps {
            world.step();
        }
        let counts = world.laws.counts;
        total.elections += counts.elections;
        total.committed += counts.committed;
        total.swaps += counts.swaps;
        total.reads += counts.reads;
        total.snapshots += counts.snapshots;
        total.crashes += counts.crashes;
        total.transfers += counts.transfers;
        total.early_commits += counts.early_commits;
        total.leases += counts.leases;
    }
    println!("{scenario}: {total:?}");
    total
}

/// All seeds together must exercise what a scenario is about. A single seed need not.
#[track_caller]
fn check_coverage(is_covered: bool) {
    assert!(is_covered || variable::<u64>("MAYFLY_SIM_SEED").is_some(), "the counts are too low");
}

fn one_of<T: Copy>(rng: &mut Rng, choices: &[T]) -> T {
    *rng.pick(choices).expect("there are choices")
}

/// Frequent leader changes with fixed membership. Exercises elections, replication and figure 8.
fn leaders(rng: &mut Rng) -> Style {
    Style {
        voters: one_of(rng, &[2, 3, 3, 4, 5, 5]),
        steps: 400,
        reorder: one_of(rng, &[1, 3, 10, 1000]),
        campaign: one_of(rng, &[20, 60, 150]),
        timeout: one_of(rng, &[4, 15]),
        crash: 0,
        rival: 0,
        remove: 0,
        transfer: one_of(rng, &[0, 40]),
        compact: one_of(rng, &[0, 20]),
        isolate: one_of(rng, &[0, 10, 30]),
        has_sides: false,
        hold: 0,
        submit: one_of(rng, &[4, 10]),
        read: one_of(rng, &[0, 8]),
        hasty: one_of(rng, &[1, 1, 2, 6]),
        append_bytes_max: one_of(rng, &[1, 250, 1 << 20]),
        inquire: 0,
        forget: 10,
        apply: 0,
        lease: 0,
    }
}

/// Mostly reads, on leaders that may have been deposed without noticing.
fn readers(rng: &mut Rng) -> Style {
    Style {
        voters: 3,
        steps: 500,
        reorder: one_of(rng, &[1, 3, 10, 1000]),
        campaign: one_of(rng, &[60, 150]),
        // A leader whose clock hardly runs does not notice that it has lost its quorum.
        timeout: one_of(rng, &[15, 40, 100]),
        transfer: one_of(rng, &[0, 40]),
        compact: 0,
        isolate: one_of(rng, &[10, 30]),
        submit: one_of(rng, &[5, 30]),
        read: one_of(rng, &[1, 2]),
        // Keep delayed responses, since they may mislead the leader.
        forget: 1_000,
        ..leaders(rng)
    }
}

/// Reads on the same side of a partition as a deposed leader, during membership changes.
fn sides(rng: &mut Rng) -> Style {
    Style {
        voters: one_of(rng, &[3, 4, 5, 5]),
        steps: 1_000,
        has_sides: true,
        isolate: one_of(rng, &[30, 60]),
        rival: one_of(rng, &[0, 100]),
        remove: one_of(rng, &[0, 0, 200]),
        read: 4,
        forget: 3,
        ..readers(rng)
    }
}

/// Members that lag so far that they need snapshots.
fn laggards(rng: &mut Rng) -> Style {
    Style {
        voters: one_of(rng, &[3, 5]),
        steps: 600,
        campaign: one_of(rng, &[30, 60]),
        compact: 2,
        isolate: one_of(rng, &[10, 30]),
        ..leaders(rng)
    }
}

/// Members die, are replaced and removed while leaders change.
fn members(rng: &mut Rng) -> Style {
    Style {
        voters: one_of(rng, &[1, 2, 3, 3, 4, 5]),
        steps: 1_500,
        crash: one_of(rng, &[80, 200, 400]),
        rival: one_of(rng, &[0, 100]),
        remove: one_of(rng, &[0, 30, 100]),
        campaign: one_of(rng, &[60, 150, 400]),
        isolate: one_of(rng, &[0, 30, 100]),
        reorder: one_of(rng, &[1, 1, 3, 10, 1000]),
        hold: one_of(rng, &[0, 40, 10]),
        hasty: one_of(rng, &[1, 1, 1, 3]),
        ..leaders(rng)
    }
}

/// Majorities die, and survivors recover automatically. Each address belongs to one node name.
fn survivors(rng: &mut Rng) -> Style {
    Style {
        voters: one_of(rng, &[2, 3, 3, 4, 5, 5]),
        steps: 3_000,
        crash: one_of(rng, &[30, 80]),
        rival: 0,
        remove: 0,
        timeout: one_of(rng, &[4, 8]),
        isolate: one_of(rng, &[0, 30, 100]),
        inquire: one_of(rng, &[1, 2, 4]),
        ..members(rng)
    }
}

/// Followers commit early, and members take long to apply entries. Early commits need a quiet log.
fn early_commits(rng: &mut Rng) -> Style {
    let base = if rng.once_in(2) { leaders(rng) } else { members(rng) };
    Style {
        voters: one_of(rng, &[2, 3, 3, 3, 4]),
        steps: 800,
        apply: one_of(rng, &[1, 2, 6]),
        campaign: one_of(rng, &[60, 200]),
        timeout: one_of(rng, &[15, 40]),
        compact: one_of(rng, &[0, 0, 30]),
        submit: one_of(rng, &[5, 15]),
        read: one_of(rng, &[0, 4]),
        ..base
    }
}

/// Members hold leases while leaders, members and settings change.
fn leases(rng: &mut Rng) -> Style {
    let base = early_commits(rng);
    Style {
        voters: one_of(rng, &[2, 3, 3, 3, 5]),
        steps: 1_200,
        lease: one_of(rng, &[4, 10, 25]),
        apply: one_of(rng, &[0, 1, 2]),
        campaign: one_of(rng, &[80, 200]),
        timeout: one_of(rng, &[30, 80]),
        transfer: one_of(rng, &[0, 150]),
        isolate: one_of(rng, &[0, 40, 100]),
        has_sides: rng.once_in(2),
        read: 0,
        forget: one_of(rng, &[2, 10]),
        ..base
    }
}

#[test]
fn no_schedule_of_early_commits_breaks_a_promise() {
    let counts = run("early commits", 200, early_commits);
    check_coverage(counts.early_commits > 100 && counts.reads > 0 && counts.swaps > 0);
}

#[test]
fn no_schedule_of_leases_breaks_a_promise() {
    let counts = run("leases", 150, leases);
    check_coverage(counts.leases > 1_000 && counts.transfers > 0 && counts.swaps > 0);
}

#[test]
fn no_schedule_of_elections_breaks_a_promise() {
    let counts = run("leaders", 400, leaders);
    check_coverage(counts.elections > 0 && counts.transfers > 0);
}

#[test]
fn no_schedule_of_reads_breaks_a_promise() {
    let counts = run("readers", 400, readers);
    check_coverage(counts.elections > 0 && counts.reads > 0);
}

#[test]
fn no_schedule_of_reads_on_two_sides_breaks_a_promise() {
    let counts = run("sides", 300, sides);
    check_coverage(counts.swaps > 0 && counts.reads > 0);
}

#[test]
fn no_schedule_of_snapshots_breaks_a_promise() {
    let counts = run("laggards", 400, laggards);
    check_coverage(counts.elections > 0 && counts.snapshots > 0);
}

#[test]
fn no_schedule_of_swaps_breaks_a_promise() {
    let counts = run("members", 400, members);
    check_coverage(counts.swaps > 0 && counts.crashes > 0);
}

#[test]
fn no_two_survivors_of_a_dead_majority_go_on() {
    let mut gone_on = 0;
    for seed in seeds(400) {
        let _announce = Announce { scenario: "survivors", seed };
        let style = survivors(&mut Rng::new(!seed));
        let mut world = World::new(seed, style);
        for _ in 0..style.steps {
            world.step();
        }
        gone_on += world.gone_on;
    }
    println!("survivors: {gone_on} went on");
    check_coverage(gone_on > 0);
}

#[test]
fn no_schedule_of_foundings_makes_two_clusters() {
    let mut founded = 0;
    for seed in seeds(400) {
        let _announce = Announce { scenario: "foundings", seed };
        let mut founding = Founding::new(seed);
        founding.run();
        founded += founding.founded;
    }
    println!("foundings: {founded} clusters");
    check_coverage(founded > 0);
}

#[test]
fn the_same_seed_gives_the_same_run() {
    let [one, two] = [0, 1].map(|_| {
        let mut rng = Rng::new(5);
        let mut world = World::new(5, members(&mut rng));
        (0..500).for_each(|_| world.step());
        (world.laws.counts, world.laws.committed().to_vec())
    });
    assert_eq!(one, two);
}
