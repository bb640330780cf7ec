//! Random runs with more shards, slots and faults than the model checker can exhaust.

use std::mem::discriminant;
use std::ops::Range;

use support::rng::Rng;

use crate::actions::{Action, Budget};
use crate::machine::{SLOTS_MAX, forget_transitions};
use crate::scenarios::{GIVING_UP, IDS, LARGE_SCENARIOS, SCENARIOS, STALE_OPTIONS, Scenario};
use crate::world::World;

const STEPS: usize = 400;
const SEEDS: u64 = 40;

const BUSY: Budget = Budget {
    writes: 200,
    migrations: 20,
    aborts: 6,
    delays: 12,
    removals: 1,
    descriptions: 2,
    deletes_slowly: true,
    ..Budget::NONE
};

pub fn seeds() -> Range<u64> {
    support::rng::simulation_seeds(0..SEEDS)
}

/// Runs two or three initial shards, and up to two more, from their first start.
fn simulate(budget: Budget) {
    for seed in seeds() {
        forget_transitions();
        let mut rng = Rng::new(!seed);
        let budget = Budget { additions: rng.below(3) as u8, ..budget };
        let (shards, slots) = (2 + rng.below(2) as usize, 1 + seed as usize % SLOTS_MAX);
        run(World::new(shards, slots, budget), STEPS, seed);
    }
}

fn run(start: World, steps: usize, seed: u64) {
    let mut rng = Rng::new(seed);
    let (mut world, mut taken, mut actions) = (start.clone(), Vec::new(), Vec::new());
    let mut mood = 0;
    while taken.len() < steps && world.broken.is_none() {
        if taken.len() % 40 == 0 {
            mood = rng.next();
        }
        actions.clear();
        world.actions(&mut actions);
        if actions.is_empty() {
            break;
        }
        let action = choose(&actions, mood, &mut rng);
        world.act(action);
        taken.push(action);
    }
    world.settle(|_| false);
    if let Some(property) = world.broken {
        println!("{}", start.describe(&taken));
        panic!("violated: {property}; MAYFLY_SIM_SEED={seed}");
    }
}

/// Picks a kind of action by its weight, and then one action of that kind.
fn choose(actions: &[Action], mood: u64, rng: &mut Rng) -> Action {
    let mut kinds: Vec<&Action> = Vec::new();
    for action in actions {
        if kinds.iter().all(|kind| discriminant(*kind) != discriminant(action)) {
            kinds.push(action);
        }
    }
    let mut point = rng.below(kinds.iter().map(|kind| weight(kind)).sum());
    let is_hit = |kind: &&Action| point.checked_sub(weight(kind)).map(|it| point = it).is_none();
    let kind = discriminant(kinds.into_iter().find(is_hit).unwrap());
    let candidates: Vec<_> = actions.iter().filter(|it| discriminant(*it) == kind).collect();
    // Each mood slows down some links, so that shards come to know different things.
    loop {
        let action = **rng.pick(&candidates).unwrap();
        let is_slow = match action {
            Action::Gossip { from, to } => Rng::new(mood ^ (from << 8 | to) as u64).once_in(3),
            _ => false,
        };
        if !is_slow || rng.once_in(20) {
            return action;
        }
    }
}

fn weight(action: &Action) -> u64 {
    match action {
        Action::Gossip { .. } => 100,
        Action::Drive { .. } => 80,
        Action::Delete { .. } | Action::Start { .. } | Action::Restart { .. } => 30,
        Action::Deliver { .. } | Action::Write { .. } | Action::Discover { .. } => 20,
        Action::Migrate { .. } => 10,
        Action::DelayView { .. } | Action::DelayRequest { .. } | Action::Lag { .. } => 4,
        Action::Lose { .. } | Action::Abandon { .. } | Action::Recover { .. } => 2,
        Action::ChangeLeader { .. } | Action::Remove { .. } | Action::Identify { .. } => 2,
        Action::Cancel { .. } | Action::Discard { .. } | Action::Describe { .. } | Action::Add => 1,
    }
}

#[test]
fn slots_move_while_shards_come_and_go() {
    simulate(BUSY);
}

#[test]
fn shards_are_lost() {
    simulate(Budget { losses: 4, zombies: 1, ..BUSY });
}

#[test]
fn shards_are_recovered() {
    simulate(Budget { losses: 1, recoveries: 4, ..BUSY });
}

#[test]
fn a_clock_goes_back() {
    simulate(Budget { losses: 4, zombies: 1, recoveries: 1, bad_clocks: 3, ..BUSY });
}

/// The mutation tests use this in place of the model checker, which is slow to build.
#[test]
fn the_small_scenarios_run_in_random_orders() {
    shuffle(&SCENARIOS);
    shuffle(&LARGE_SCENARIOS);
}

#[test]
fn shards_return_with_stale_options() {
    shuffle(&STALE_OPTIONS);
}

#[test]
fn shards_are_abandoned() {
    shuffle(&GIVING_UP);
}

#[test]
fn shards_agree_on_an_id() {
    shuffle(&IDS);
    simulate(Budget { losses: 3, recoveries: 2, creates_id: true, ..BUSY });
}

fn shuffle(scenarios: &[(&str, Scenario)]) {
    for (_, start) in scenarios {
        forget_transitions();
        let start = start();
        seeds().for_each(|seed| run(start.clone(), 60, seed));
    }
}
