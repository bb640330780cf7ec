//! Random operator histories. Following the advice of the status command must never cost
//! recoverable data, and a harmless history must need no advice.

use std::panic::catch_unwind;

use super::world::{CACHE, INTERVAL_MS, RANGES, SESSIONS, WHOLE, World};
use crate::backup::cold_start::State;
use crate::engine::export::rdb::backup::Mark;
use crate::random::Random;

/// Returns one of the `steps`, and a machine.
fn choose(steps: &'static str, world: &mut World, random: &mut Random) -> (&'static str, usize) {
    let steps: Vec<_> = steps.split(' ').collect();
    let (step, machine) = (steps[random.below(steps.len())], random.below(3));
    world.note(&format!("{step} {machine}"));
    world.now_ms += random.below_u64(INTERVAL_MS);
    (step, machine)
}

/// Takes a backup while the disk has no room for one shard's file.
fn back_up_partly(world: &mut World, machine: usize, random: &mut Random) {
    world.full_disk = Some(random.below(world.shard_count()));
    world.back_up(machine, Mark::Regular);
    world.full_disk = None;
}

fn any_step(world: &mut World, random: &mut Random) {
    const STEPS: &str = "write write write backup backup backup flush flushdb rescue shard move \
                         full replace lose lock corrupt forget status stop cut merge";
    let ((step, machine), shards) = (choose(STEPS, world, random), world.shard_count());
    let file = world.folders[machine].len().checked_sub(1 + random.below(3));
    let file = file.filter(|at| world.folders[machine][*at].is_intact());
    match (step, file) {
        ("write", _) => world.write(|keys| {
            *keys = keys.map(|it| it + 10 + random.below_u64(300));
            keys[CACHE] += 10_000;
        }),
        ("backup", _) => world.back_up(machine, Mark::Regular),
        ("full", _) => back_up_partly(world, machine, random),
        ("flush", _) => world.write(|keys| *keys = [0; 3]),
        ("flushdb", _) => world.write(|keys| keys[machine] = 0),
        ("rescue", _) => {
            world.back_up(machine, Mark::Snapshot);
            world.write(|keys| *keys = [0; 3]);
        }
        ("forget", _) => world.start_empty(shards),
        ("shard", _) => world.add_shard(),
        ("move", _) => world.move_range(random.below(RANGES), random.below(shards)),
        ("replace", _) => world.folders[machine].clear(),
        ("lose", Some(at)) => drop(world.folders[machine].remove(at)),
        ("lock", Some(at)) => world.folders[machine][at].state = State::Unreadable,
        ("corrupt", Some(at)) => world.folders[machine][at].state = State::Corrupt,
        ("status", _) => (0..shards).for_each(|it| world.heed_warnings(it)),
        ("stop" | "cut" | "merge", _) => {
            match step {
                "stop" => world.back_up(machine, Mark::Final),
                "merge" => world.start_empty(1),
                _ => {}
            }
            world.cold_start();
        }
        _ => {}
    }
}

/// Runs all seeds even if some fail, so that the shortest story can be read first.
fn stories(seeds: u64, history: fn(u64) -> World) -> String {
    let all = Vec::from_iter((0..seeds).map(|seed| catch_unwind(|| history(seed).story).ok()));
    all.into_iter().collect::<Option<_>>().expect("a history has failed")
}

#[test]
fn following_the_advice_loses_nothing_and_ok_means_that_a_cold_start_works() {
    let stories = stories(100, |seed| {
        let (mut world, mut random) = (World::new(seed, false), Random::new(seed));
        (0..40).for_each(|_| any_step(&mut world, &mut random));
        world
    });
    for obstacle in ["Unreadable", "Emptier", "Incomplete", "Nothing"] {
        assert!(stories.contains(obstacle), "no history meets {obstacle}");
    }
}

fn harmless_history(seed: u64) -> World {
    const STEPS: &str = "write locks clear backup snapshot move move full night night night cut";
    let has_shard_folders = seed % 2 == 1;
    let (mut world, mut random) = (World::new(seed, has_shard_folders), Random::new(seed));
    (0..seed % 3).for_each(|_| world.add_shard());
    let shards = world.shard_count();
    world.write(|keys| keys[SESSIONS] = 1000);
    world.back_up(0, Mark::Regular);
    for _ in 0..40 {
        let (step, machine) = choose(STEPS, &mut world, &mut random);
        let machine = if has_shard_folders { 0 } else { machine };
        match step {
            "write" => world.write(|keys| *keys = [keys[SESSIONS] + 10, 100_000, keys[WHOLE]]),
            "locks" => world.write(|keys| keys[WHOLE] = random.below_u64(6)),
            "clear" => world.write(|keys| keys[CACHE] = 0),
            "snapshot" => world.back_up(machine, Mark::Snapshot),
            "move" => world.move_range(random.below(RANGES), random.below(shards)),
            "full" if has_shard_folders => back_up_partly(&mut world, machine, &mut random),
            "night" => {
                let owners = world.owners;
                world.back_up(machine, Mark::Final);
                assert!(!world.cold_start() && world.owners == owners, "{}", world.story);
            }
            "cut" => assert!(!world.cold_start(), "{}", world.story),
            _ => world.back_up(machine, Mark::Regular),
        }
        assert!((0..shards).all(|it| world.is_ok(it)), "a warning: {}", world.story);
        for (position, folder) in world.folders.iter().enumerate() {
            // Each range may add the last copy of its locks, or of itself if it has moved away.
            let files_max = (1 + position % 3) * shards + RANGES;
            assert!(folder.len() <= files_max, "{} files: {}", folder.len(), world.story);
        }
    }
    world
}

#[test]
fn a_harmless_history_never_waits_warns_or_fills_the_disk() {
    stories(12, harmless_history);
}

#[test]
fn a_slot_returns_if_the_disk_of_its_new_owner_was_full() {
    let mut world = World::new(0, true);
    world.add_shard();
    world.write(|keys| *keys = [1000; 3]);
    world.back_up(0, Mark::Regular);
    let owners = world.owners;
    world.move_range(1, 1);
    world.full_disk = Some(1);
    (0..3).for_each(|_| world.back_up(0, Mark::Regular));
    world.cold_start();
    assert!(world.story.contains("Returned") && world.owners == owners);
}
