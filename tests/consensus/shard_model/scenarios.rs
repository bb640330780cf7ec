//! Small worlds that start close to a race.

use crate::actions::{Action, Budget};
use crate::world::{Name, World};

const NONE: Budget = Budget::NONE;

pub type Scenario = fn() -> World;

pub const SCENARIOS: [(&str, Scenario); 16] = [
    ("a loss during the first start", || World::new(2, 2, Budget { losses: 1, delays: 1, ..NONE })),
    ("a leader change and a second migration", || {
        migrating(2, Budget { migrations: 1, aborts: 1, writes: 1, deletes_slowly: true, ..NONE })
    }),
    ("late messages", || migrating(2, Budget { migrations: 1, aborts: 1, delays: 1, ..NONE })),
    ("a loss during a migration", || migrating(3, Budget { losses: 1, aborts: 1, ..NONE })),
    ("two losses around the handover", || sealed(2, Budget { losses: 2, ..NONE })),
    ("two losses among three", || sealed(3, Budget { losses: 2, ..NONE })),
    ("a zombie", || migrating(2, Budget { zombies: 1, aborts: 1, writes: 1, ..NONE })),
    ("a forced recovery", || migrating(2, Budget { recoveries: 1, aborts: 1, writes: 1, ..NONE })),
    ("two forced recoveries", || sealed(2, Budget { recoveries: 2, ..NONE })),
    ("a clock that went back", || sealed(2, Budget { losses: 2, bad_clocks: 1, ..NONE })),
    ("a removal during a migration", || migrating(3, Budget { removals: 1, aborts: 1, ..NONE })),
    ("a removal and a loss", || sealed(3, Budget { removals: 1, losses: 1, ..NONE })),
    ("a new shard hears a dead one", new_shard_hears_a_dead_one),
    ("only a new shard knows of a handover", only_a_new_shard_knows),
    ("only a removed shard knows of a handover", only_a_removed_shard_knows),
    ("a source is lost with its seed", source_is_lost_with_its_seed),
];

/// An added shard owns the slot, and only one initial shard has it as a seed.
pub const STALE_OPTIONS: [(&str, Scenario); 5] = [
    ("all initial shards restart", || outgrown(&[&[1], &[0, 2]], &[0, 1], &[], NONE)),
    ("a stale survivor knows no other shard", || {
        outgrown(&[&[1]], &[], &[0], Budget { recoveries: 1, losses: 1, ..NONE })
    }),
    ("a stale survivor and a restart", || outgrown(&[&[1], &[0, 2]], &[1], &[0], NONE)),
    ("two stale survivors", || outgrown(&[&[1, 2], &[0]], &[], &[0, 1], NONE)),
    ("the only seed with a map is recovered", || outgrown(&[&[1], &[2], &[]], &[0, 1], &[2], NONE)),
];

/// The cluster gets its id in the midst of other events.
pub const IDS: [(&str, Scenario); 3] = [
    ("an id and a loss during the first start", || {
        World::new(2, 2, Budget { losses: 1, creates_id: true, ..NONE })
    }),
    ("an upgrade and a loss", || upgraded(sealed(2, Budget { losses: 1, ..NONE }))),
    ("an upgrade and a recovery", || upgraded(sealed(2, Budget { recoveries: 1, ..NONE }))),
];

/// The first shard is cut off, and the operator gives it up.
pub const GIVING_UP: [(&str, Scenario); 4] = [
    ("a shard is given up during its handover", || {
        let mut world = sealed(2, Budget { migrations: 1, ..NONE });
        world.abandon(0);
        world.enroll_placeholder(0, 1);
        world
    }),
    ("giving up is interrupted", || {
        let mut world = placeholder_has_sealed(NONE);
        world.gossip(2, 1);
        world.stop(1);
        world.enroll_placeholder(0, 1);
        world
    }),
    ("a shard that was given up returns", || given_up(Budget { writes: 1, ..NONE })),
    ("a shard that was given up is recovered", || {
        let mut world = given_up(Budget { writes: 1, ..NONE });
        world.recover(0);
        world.lives[0].is_zombie = false;
        world
    }),
];

/// Too large to exhaust in a debug build.
pub const LARGE_SCENARIOS: [(&str, Scenario); 7] = [
    ("a recovery and a loss", || sealed(3, Budget { recoveries: 1, losses: 1, ..NONE })),
    ("a recovery and a removal", || sealed(3, Budget { recoveries: 1, removals: 1, ..NONE })),
    ("a recovery and a second migration", || {
        sealed(2, Budget { recoveries: 1, migrations: 1, aborts: 1, writes: 1, ..NONE })
    }),
    ("a zombie and a loss", || sealed(3, Budget { zombies: 1, losses: 1, ..NONE })),
    ("a removal and a second migration", || {
        migrating(3, Budget { removals: 1, migrations: 1, delays: 1, ..NONE })
    }),
    ("a new shard and a loss", || sealed(2, Budget { additions: 1, losses: 1, delays: 1, ..NONE })),
    ("a bad clock among three", || sealed(3, Budget { losses: 2, bad_clocks: 1, ..NONE })),
];

/// Shards that have joined. The first serves the only slot, which has keys.
fn running(shards: usize, budget: Budget) -> World {
    let mut world = World::new(shards, 1, budget);
    world.settle(|_| false);
    world.write(0, 0);
    world
}

fn upgraded(mut world: World) -> World {
    world.left.creates_id = true;
    world
}

/// The first shard has begun to migrate the slot to the second.
fn migrating(shards: usize, budget: Budget) -> World {
    let mut world = running(shards, budget);
    world.migrate(0, 1, 1);
    world
}

/// The second shard has sealed its copy.
fn sealed(shards: usize, budget: Budget) -> World {
    let mut world = running(shards, budget);
    copy(&mut world, 0, 1);
    world
}

/// The slot has moved to a shard that was added to the first one or two. Then some shards are lost,
/// and others recovered: the initial ones from before the addition.
fn outgrown(
    seeds: &'static [&'static [Name]],
    lost: &[Name],
    recovered: &[Name],
    budget: Budget,
) -> World {
    let initial = seeds.len().min(2);
    let mut world = running(initial, Budget { additions: 1, ..budget });
    (0..initial).for_each(|at| world.act(Action::Lag { at }));
    world.act(Action::Add);
    world.settle(|_| false);
    copy(&mut world, 0, initial);
    world.settle(|_| false);
    world.write(initial, 0);
    world.seeds = seeds;
    recovered.iter().for_each(|at| world.recover(*at));
    lost.iter().rev().for_each(|at| world.stop(*at));
    world.delayed.clear();
    world
}

fn copy(world: &mut World, source: Name, target: Name) {
    world.migrate(world.find(source).unwrap(), target, 1);
    while let Some(driver) = world.drivers.first() {
        world.drive(0, world.find(driver.recipient()).unwrap());
    }
}

/// The clusters are a zombie, its placeholder and two others. The zombie's claim is the highest.
fn placeholder_has_sealed(budget: Budget) -> World {
    let mut world = running(3, Budget { aborts: 4, ..budget });
    world.abandon(0);
    while world.left.aborts > 0 {
        world.migrate(0, 1, 1);
        world.act(Action::Cancel { at: 0 });
    }
    world.drivers.clear();
    world.enroll_placeholder(0, 1);
    gossip_with_placeholder(&mut world);
    copy(&mut world, 0, 1);
    world
}

fn gossip_with_placeholder(world: &mut World) {
    for other in [2, 3, 2, 3] {
        world.gossip(1, other);
        world.gossip(other, 1);
    }
}

fn given_up(budget: Budget) -> World {
    let mut world = placeholder_has_sealed(Budget { removals: 1, ..budget });
    gossip_with_placeholder(&mut world);
    world.act(Action::Remove { at: 1, name: 0 });
    gossip_with_placeholder(&mut world);
    world.stop(1);
    assert_eq!(Vec::from_iter(world.lives.iter().map(|it| it.machine.served)), [1, 1, 0]);
    world.write(1, 0);
    world
}

/// A shard has used up epochs without telling the members, and is lost while another joins.
fn new_shard_hears_a_dead_one() -> World {
    let mut world = running(2, Budget { aborts: 2, additions: 1, migrations: 1, ..NONE });
    for _ in 0..2 {
        world.migrate(0, 1, 1);
        world.act(Action::Cancel { at: 0 });
    }
    world.drivers.clear();
    world.act(Action::Add);
    world.gossip(2, 0);
    world.gossip(0, 2);
    world.stop(0);
    world
}

fn only_a_new_shard_knows() -> World {
    let mut world = sealed(2, Budget { additions: 1, ..NONE });
    world.act(Action::Add);
    notify_only_the_third(world)
}

fn only_a_removed_shard_knows() -> World {
    let mut world = sealed(3, Budget { removals: 1, ..NONE });
    world.act(Action::Remove { at: 2, name: 2 });
    world.gossip(2, 1);
    notify_only_the_third(world)
}

/// The source hands over, tells the third shard, and is lost.
fn notify_only_the_third(mut world: World) -> World {
    [(1, 0), (2, 0), (0, 2)].into_iter().for_each(|(from, to)| world.gossip(from, to));
    world.stop(0);
    world.delayed.clear();
    world
}

/// A shard that was added later has handed the slot over. It is lost together with another.
fn source_is_lost_with_its_seed() -> World {
    let mut world = running(2, Budget { additions: 1, ..NONE });
    world.act(Action::Add);
    world.settle(|_| false);
    copy(&mut world, 0, 2);
    world.settle(|_| false);
    copy(&mut world, 2, 1);
    world.gossip(1, 2);
    world.stop(2);
    world.stop(0);
    world
}
