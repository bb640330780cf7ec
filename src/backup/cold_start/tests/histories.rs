//! Random operator histories. Following the advice of the tools must bring back the newest
//! recoverable data, and a harmless history must need no advice.

use std::panic::catch_unwind;

use super::world::{CACHE, FRAGMENTS, INTERVAL_MS, ORDERS, QUEUE, RANGES, SESSIONS, WHOLE, World};
use crate::backup::cold_start::State;
use crate::base::random::Random;
use crate::engine::export::rdb::backup::Mark;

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
                         full replace lose lock corrupt ruin forget status stop cut merge";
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
        ("flush", _) => world.flush(None),
        ("flushdb", _) => world.flush(Some([ORDERS, CACHE, WHOLE][machine])),
        ("rescue", _) => {
            world.back_up(machine, Mark::Snapshot);
            world.flush(None);
        }
        ("forget", _) => world.start_empty(shards),
        ("shard", _) => world.add_shard(),
        ("move", _) => world.move_range(random.below(RANGES), random.below(shards)),
        ("replace", _) => world.folders[machine].clear(),
        ("lose", Some(at)) => drop(world.folders[machine].remove(at)),
        ("lock", Some(at)) => world.folders[machine][at].state = State::Unreadable,
        ("corrupt", Some(at)) => world.folders[machine][at].state = State::Corrupt,
        ("ruin", _) if machine == 0 => {
            let intact = world.folders.iter_mut().flatten().filter(|it| it.is_intact());
            intact.for_each(|it| it.state = State::Corrupt);
        }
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
    let stories = stories(40, |seed| {
        let (mut world, mut random) = (World::new(seed, false), Random::new(seed));
        world.lacks_records = seed % 4 == 0;
        (0..40).for_each(|_| any_step(&mut world, &mut random));
        world
    });
    for obstacle in ["Unreadable", "Emptier", "Incomplete", "Nothing"] {
        assert!(stories.contains(obstacle), "no history meets {obstacle}");
    }
}

/// What applications do. It adds no orders.
const WORK: &str = "login expire peak drain locks refill clear deploy move";

fn work(step: &str, world: &mut World, random: &mut Random) {
    match step {
        "login" => world.write(|keys| keys[SESSIONS] += 5000),
        "expire" => world.write(|keys| (keys[SESSIONS], keys[FRAGMENTS]) = (0, 0)),
        "peak" => world.write(|keys| keys[QUEUE] += 1000 + random.below_u64(9000)),
        "drain" => world.write(|keys| keys[QUEUE] = random.below_u64(3)),
        "locks" => world.write(|keys| keys[WHOLE] = random.below_u64(6)),
        "refill" => world.write(|keys| (keys[CACHE], keys[FRAGMENTS]) = (100_000, 100_000)),
        "clear" => world.flush(Some(CACHE)),
        "deploy" => {
            let mut sessions = 0;
            world.write(|keys| sessions = keys[SESSIONS].max(sessions));
            world.flush(Some(SESSIONS));
            world.write(|keys| keys[SESSIONS] = sessions);
        }
        "move" => world.move_range(random.below(RANGES), random.below(world.shard_count())),
        _ => {}
    }
}

/// Alternates the applications' work with an operator's. Only `machines` get backups.
fn harmless_history(seed: u64, steps: usize, machines: &[usize]) -> World {
    const STEPS: &str = "order order backup backup snapshot full night night cut";
    let has_shard_folders = seed % 2 == 1;
    let (mut world, mut random) = (World::new(seed, has_shard_folders), Random::new(seed));
    (0..seed % 3).for_each(|_| world.add_shard());
    let shards = world.shard_count();
    world.write(|keys| keys[ORDERS] = 1000);
    world.back_up(machines[0], Mark::Regular);
    for _ in 0..steps {
        (0..2).for_each(|_| work(choose(WORK, &mut world, &mut random).0, &mut world, &mut random));
        let (step, machine) = choose(STEPS, &mut world, &mut random);
        let machine = machines[if has_shard_folders { 0 } else { machine % machines.len() }];
        match step {
            "order" => world.write(|keys| keys[ORDERS] += 10),
            "snapshot" => world.back_up(machine, Mark::Snapshot),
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
        let advice = world.restore_advice(machine);
        assert!(advice.iter().all(|it| !it.is_open), "{advice:?}: {}", world.story);
        for (position, folder) in world.folders.iter().enumerate() {
            // A shard may add the backups before and after two deployments, and one before its
            // queue has drained. A range may add one before its locks were released, or before it
            // has moved away.
            let files_max = (1 + position % 3 + 5) * shards + RANGES;
            assert!(folder.len() <= files_max, "{} files: {}", folder.len(), world.story);
        }
    }
    world
}

#[test]
fn a_harmless_history_never_waits_warns_or_fills_the_disk() {
    stories(6, |seed| harmless_history(seed, 30, &[0, 1, 2]));
}

/// A harmless history, a flush of the orders that nobody notices for a while, and its undo.
fn mistaken_history(seed: u64) -> World {
    const STEPS: &str = "backup backup backup backup repeat night";
    let machine = if seed % 5 < 3 { 2 } else { 0 };
    let (mut world, random) = (harmless_history(seed, 5, &[machine]), &mut Random::new(!seed));
    world.back_up(machine, Mark::Regular);
    let (flushed_ms, mut has_warned) = (world.now_ms, false);
    let newest = world.restored(machine, flushed_ms);
    world.flush([None, Some(ORDERS)][random.below(2)]);
    world.back_up(machine, Mark::Regular);
    for _ in 0..8 {
        work(choose(WORK, &mut world, random).0, &mut world, random);
        match choose(STEPS, &mut world, random).0 {
            "repeat" => {
                world.write(|keys| keys[ORDERS] += 1);
                world.flush(Some(ORDERS));
            }
            "night" if !has_warned => {
                world.back_up(machine, Mark::Final);
                let named = world.named_by_warnings();
                let is_named = |it: usize| newest[it].is_some_and(|good| named[it].contains(&good));
                assert!((0..RANGES).all(is_named), "{named:?}: {}", world.story);
                has_warned = world.cold_start();
            }
            _ => world.back_up(machine, Mark::Regular),
        }
    }
    // The status command prints the time of the flush.
    assert_eq!(world.restored(machine, flushed_ms), newest, "{}", world.story);
    // The restore command prints its times newest first, so none may follow the right one.
    let open = world.restore_advice(machine).into_iter().filter(|it| it.is_open);
    let last = open.map(|it| world.restored(machine, it.until)).next_back();
    assert_eq!(last, Some(newest), "{}", world.story);
    world
}

#[test]
fn every_printed_command_leads_to_the_last_backup_before_a_mistaken_flush() {
    let stories = stories(18, mistaken_history);
    for step in ["repeat", "night", "refill", "deploy", "peak"] {
        assert!(stories.contains(step), "no history has {step}");
    }
}

#[test]
fn a_slot_returns_if_the_disk_of_its_new_owner_was_full() {
    let mut world = World::new(0, true);
    world.add_shard();
    world.write(|keys| *keys = [1000; 6]);
    world.back_up(0, Mark::Regular);
    let owners = world.owners;
    world.move_range(1, 1);
    world.full_disk = Some(1);
    (0..3).for_each(|_| world.back_up(0, Mark::Regular));
    world.cold_start();
    assert!(world.story.contains("Returned") && world.owners == owners);
}
