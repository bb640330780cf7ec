//! After a fatal entry, a voter must survive, and recovery must keep every acknowledged batch.
//! Followers commit their own batches early, so the first victim need not be a leader.

use super::world::{FATAL, Member, World, for_seeds, number_of};
use crate::raft::types::{Index, Payload};

/// When the first fatal batch is sent, and by when the cluster must have halted.
const FATAL_FROM_MS: u64 = 1_500;
const END_MS: u64 = 15_000;

/// Runs the cluster until it halts, with `fault` before each step.
fn run(world: &mut World, fault: impl Fn(&mut World)) {
    let is_halted = |it: &Member| it.raft.is_quorum_lost() || !it.raft.may_serve();
    while !world.members.iter().all(is_halted) {
        assert!(world.now < END_MS, "the cluster neither serves nor halts");
        world.sends_fatal = world.now > FATAL_FROM_MS;
        fault(world);
        world.disturb();
        world.step();
    }
}

/// Force-recovers the survivor with the longest log. Returns the number of acknowledged
/// batches.
fn recover(mut world: World) -> usize {
    world.members.retain(|it| !it.unapplied.iter().any(|it| number_of(&it.entry) == Some(FATAL)));
    // A learner cannot be recovered from.
    world.members.retain(|it| it.raft.may_serve());
    let survivors = world.members.into_iter().filter(|member| member.crashes_ms.is_none());
    let survivor = survivors.max_by_key(|member| member.raft.last_log_id());
    assert!(survivor.is_some(), "all voters were handed a fatal entry");
    let Member { mut raft, unapplied, mut state, .. } = survivor.unwrap();
    let last = raft.last_log_id();
    // Models the dry run.
    let mut tail = (raft.commit_index().0 + 1..=last.index.0).map(Index);
    match tail.find(|index| number_of(raft.entry(*index).unwrap()) == Some(FATAL)) {
        Some(fatal) => raft.force_recover_skipping(last, fatal, (0, Payload::empty())).unwrap(),
        // The quorum was lost through pauses alone.
        None if world.fatal_term.is_none() => return 0,
        None => panic!("no survivor has the fatal entry"),
    };
    let rest = unapplied.into_iter().chain(raft.take_output().committed);
    state.extend(rest.filter_map(|committed| number_of(&committed.entry)));
    assert!(!state.contains(&FATAL), "the survivor applies a fatal entry");
    let lost: Vec<_> = world.acknowledged.difference(&state).collect();
    assert!(lost.is_empty(), "acknowledged batches are lost: {lost:?}");
    world.acknowledged.len()
}

#[test]
fn a_fatal_entry_costs_no_acknowledged_write() {
    let runs = for_seeds(40, |seed| {
        let voters = [3, 2, 3, 5, 4][seed as usize % 5];
        let mut world = World::new(voters, seed);
        run(&mut world, |world| {
            if voters > 2 && seed.is_multiple_of(3) && world.now == FATAL_FROM_MS / 2 {
                let victim = world.pick();
                world.crash(victim);
            }
        });
        (world.was_committed_early, recover(world))
    });
    let early = runs.iter().filter(|it| it.0).count();
    let acknowledged: usize = runs.iter().map(|it| it.1).sum();
    assert!(early >= runs.len() / 10, "only {early} were committed early");
    assert!(acknowledged > 50 * runs.len(), "only {acknowledged} batches were acknowledged");
}

#[test]
fn a_voter_survives_a_fatal_entry_although_stalled_leaders_admit_members() {
    let joins = for_seeds(12, |seed| {
        let mut world = World::new([3, 3, 5][seed as usize % 3], seed);
        world.heals = true;
        run(&mut world, |world| {
            let at = world.pick();
            if world.fatal_term.is_some() && world.rng.once_in(10) {
                let stalls = world.now < 3 * FATAL_FROM_MS && !world.rng.once_in(30);
                let member = &mut world.members[at];
                member.raft.set_holding_back(stalls && member.crashes_ms.is_none());
            }
        });
        let joins = world.joins;
        recover(world);
        joins
    });
    assert!(joins.iter().sum::<usize>() >= joins.len() / 2, "too few joins: {joins:?}");
}
