//! Worlds with two clusters: unrelated ones with equal shard names, and the parts of a cluster that
//! has split because assumption A1 did not hold. Any shard may find any other at an address.

use mayfly::shard::{Phase, Record, Request, View};
use support::rng::Rng;

use crate::actions::{Action, Budget};
use crate::machine::{Machine, Mask, SLOTS_MAX, forget_transitions};
use crate::simulation::seeds;
use crate::world::World;

/// The shards `a` and `b` have enrolled. Their Raft cluster ids are above `clock`.
fn enrolled(clock: u64, creates_id: bool) -> World {
    let mut world = World::new(2, SLOTS_MAX, Budget { additions: 2, creates_id, ..Budget::NONE });
    world.lives.clear();
    world.clusters = clock;
    (0..2).for_each(|name| world.enroll(name, false));
    world
}

fn move_slots(world: &mut World, rng: &mut Rng) {
    world.settle(|_| false);
    for _ in 0..rng.below(8) {
        let slot: Mask = 1 << rng.below(SLOTS_MAX as u64);
        let source = world.lives.iter().position(|it| it.machine.served & slot != 0).unwrap();
        world.migrate(source, rng.below(world.started as u64) as usize, slot);
        world.settle(|_| false);
    }
}

/// A cluster of four, and its state before `c` and `d` were added.
fn grown(creates_id: bool, rng: &mut Rng) -> (World, World) {
    let mut world = enrolled(0, creates_id);
    move_slots(&mut world, rng);
    let early = world.clone();
    (0..2).for_each(|_| world.act(Action::Add));
    move_slots(&mut world, rng);
    (world, early)
}

fn machines(worlds: [&World; 2]) -> Vec<Machine> {
    worlds.iter().flat_map(|it| &it.lives).map(|life| life.machine.clone()).collect()
}

/// What the leader of `from` does when an address leads it to `to`.
fn meet(all: &mut [Machine], from: usize, to: usize) {
    let running: Vec<_> = all.iter().map(|it| it.cluster).collect();
    let is_gone = |record: &Record| !running.contains(&record.incarnation.cluster);
    let [ours, theirs]: [View; 2] = [from, to].map(|at| all[at].shard.view().clone());
    let may_merge = !ours.is_foreign(&theirs) && ours.displaced(&theirs).into_iter().all(is_gone);
    for (from, to) in [(from, to), (to, from)] {
        if may_merge {
            all[to] = all[to].after(&all[from].gossip).0;
        } else if ours.shares_slots_with(&theirs, is_gone) {
            let challenge: Request = all[from].shard.challenge(all[to].shard.view());
            all[to] = all[to].after(&challenge.into()).0;
        }
    }
}

/// Lets shards meet at random, and then each with every other.
fn mingle(before: &[Machine], rng: &mut Rng) -> Vec<Machine> {
    let (mut all, count) = (before.to_vec(), before.len());
    let pairs = count * count;
    for pair in (0..20).map(|_| rng.below(pairs as u64) as usize).chain(0..pairs).chain(0..pairs) {
        meet(&mut all, pair / count, pair % count);
    }
    all
}

fn for_each_seed(run: impl Fn(&mut Rng, &dyn Fn(bool, &str))) {
    for seed in seeds() {
        forget_transitions();
        let require = |holds: bool, property: &str| {
            assert!(holds, "violated: {property}; MAYFLY_SIM_SEED={seed}");
        };
        run(&mut Rng::new(seed), &require);
    }
}

#[test]
fn the_survivors_of_a_split_keep_their_slots() {
    for_each_seed(|rng, require| {
        let (mut old, mut new) = grown(true, rng);
        old.lives.drain(..2);
        // Each initial shard is started again, or recovered from before the others were added.
        new.clusters = 100;
        for at in [1, 0] {
            if rng.once_in(2) { new.recover(at) } else { new.stop(at) }
        }
        move_slots(&mut new, rng);
        let before = machines([&old, &new]);
        let after = mingle(&before, rng);
        let survivors = before[0].served | before[1].served;
        for (at, (before, after)) in before.iter().zip(&after).enumerate() {
            let expected = if at < 2 { before.served } else { before.served & !survivors };
            require(after.served == expected, "only the survivor serves a disputed slot");
            require(after.hidden == 0, "a dispute deletes no key");
            let is_reported = matches!(after.shard.phase(), Phase::Disputed(_));
            require(is_reported == (before.served & survivors != 0), "both sides report a dispute");
        }
        if survivors != 0 {
            old.lives.iter_mut().zip(after).for_each(|(life, machine)| life.machine = machine);
            old.clusters = 200;
            old.seeds = &[&[2], &[2]];
            old.settle(|_| false);
            let is_over = old.lives.iter().all(|it| it.machine.shard.disputes().is_empty());
            require(is_over && old.broken.is_none(), "a restart with seeds ends a dispute");
        }
    });
}

#[test]
fn unrelated_clusters_ignore_each_other() {
    for_each_seed(|rng, require| {
        let has_ids = rng.once_in(2);
        let ((mut old, _), mut new) = (grown(has_ids, rng), enrolled(100, has_ids));
        old.lives.remove(1);
        match rng.below(3) {
            // The new `b` is still joining, and has met only the new `a`.
            0 => new.gossip(0, 1),
            1 => move_slots(&mut new, rng),
            // Neither shard has a running namesake.
            _ => {
                new.settle(|_| false);
                new.lives.remove(0);
                old.lives.truncate(1);
            }
        }
        let before = machines([&old, &new]);
        let after = mingle(&before, rng);
        let (ours, theirs) = after.split_at(old.lives.len());
        let is_apart =
            |it: &Machine| it.shard.disputes().is_empty() && it.shard.view().members().count() == 2;
        require(before.starts_with(ours) && theirs.iter().all(is_apart), "strangers stay apart");
        let has_id = |it: &&Machine| it.shard.view().cluster_id().is_some();
        for outsider in before[old.lives.len()..].iter().filter(has_id) {
            let is_refused = before[0].after(&outsider.gossip).0 == before[0];
            require(is_refused, "a view with another id is refused on any path");
        }
    });
}
