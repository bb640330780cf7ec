//! Every order of events, within small bounds. Each state must be safe, and must settle.

use std::collections::HashSet;
use std::sync::Mutex;

use stateright::{Checker, Model, Property};

use crate::actions::Action;
use crate::scenarios::{GIVING_UP, IDS, LARGE_SCENARIOS, SCENARIOS, STALE_OPTIONS};
use crate::world::World;

struct Shards {
    start: World,
    /// The states on the way to rest that have been checked.
    settling: Mutex<HashSet<u64>>,
}

impl Shards {
    fn violation(&self, world: &World) -> Option<&'static str> {
        let (mut world, mut known) = (world.clone(), self.settling.lock().unwrap());
        world.settle(|state| !known.insert(state));
        world.broken
    }
}

impl Model for Shards {
    type State = World;
    type Action = Action;

    fn init_states(&self) -> Vec<World> {
        vec![self.start.clone()]
    }

    fn actions(&self, world: &World, actions: &mut Vec<Action>) {
        world.actions(actions);
    }

    fn next_state(&self, world: &World, action: Action) -> Option<World> {
        let mut next = world.clone();
        next.act(action);
        (next != *world).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![Property::always("correct", |model: &Self, world| model.violation(world).is_none())]
    }
}

fn explore(name: &str, start: World) {
    let model = Shards { start: start.clone(), settling: Mutex::default() };
    let checker = model.checker().spawn_bfs().join();
    if let Some(path) = checker.discovery("correct") {
        let mut last = path.last_state().clone();
        last.settle(|_| false);
        println!("{}", start.describe(&path.into_actions()));
        panic!("violated with {name}: {}", last.broken.unwrap());
    }
    let (states, depth) = (checker.unique_state_count(), checker.max_depth() - 1);
    println!("shard model, {name}: {states} states, up to {depth} actions");
}

#[test]
fn every_order_of_events_is_safe_and_settles() {
    let large = if cfg!(debug_assertions) { &[][..] } else { &LARGE_SCENARIOS };
    for (name, start) in SCENARIOS.iter().chain(&STALE_OPTIONS).chain(&IDS).chain(large) {
        explore(name, start());
    }
}

#[test]
fn giving_up_a_shard_is_safe_in_every_order() {
    GIVING_UP.iter().for_each(|(name, start)| explore(name, start()));
}
