//! Handovers and restarts must end a stall, and keep every acknowledged batch.

use super::world::{World, for_seeds};
use crate::raft::testing::T;
use crate::raft::types::MemberId;

fn run_until(world: &mut World, what: &str, holds: impl Fn(&World) -> bool) {
    let deadline = world.now + 100 * T;
    while !holds(world) {
        assert!(world.now < deadline, "timed out waiting until {what}");
        world.step();
    }
}

fn serve(world: &mut World, batches: usize) {
    let goal = world.acknowledged.len() + batches;
    run_until(world, "writes are acknowledged", |it| it.acknowledged.len() >= goal);
}

fn start(voters: usize, seed: u64) -> World {
    let mut world = World::new(voters, seed);
    world.heals = true;
    serve(&mut world, 20);
    world
}

/// Stalls the next leader that has memory.
fn stall_leader(world: &mut World) -> MemberId {
    let leader = |it: &World| it.leader().filter(|at| !it.members[*at].is_stalled());
    run_until(world, "a member with memory leads", |it| leader(it).is_some());
    let at = leader(world).unwrap();
    world.members[at].raft.set_holding_back(true);
    world.members[at].raft.id
}

/// Restarts a member, and waits until its successor is a voter with all acknowledged batches.
fn restart(world: &mut World, id: MemberId) {
    let (count, acknowledged) = (world.members.len(), world.acknowledged.clone());
    world.crash(world.position(id).unwrap());
    run_until(world, "the new member serves", |world| {
        world.members.get(count - 1).is_some_and(|it| {
            it.raft.configuration().member(id).is_none()
                && it.raft.is_configuration_committed()
                && it.state.is_superset(&acknowledged)
        })
    });
    serve(world, 20);
}

#[test]
fn a_stalled_leader_hands_over_and_then_counts_towards_the_quorum() {
    for_seeds(8, |seed| {
        let mut world = start(3, seed);
        let stalled = stall_leader(&mut world);
        serve(&mut world, 100);
        let mut healthy = world.members.iter().filter(|it| !it.is_stalled());
        let follower = healthy.find(|it| !it.raft.is_leader()).unwrap().raft.id;
        restart(&mut world, follower);
        restart(&mut world, stalled);
    });
}

#[test]
fn restarts_end_a_stall_of_all_voters() {
    for_seeds(8, |seed| {
        let mut world = start([3, 3, 5][seed as usize % 3], seed);
        let first = stall_leader(&mut world);
        // This one stalls before it has applied an entry of its term.
        stall_leader(&mut world);
        world.members.iter_mut().for_each(|it| it.raft.set_holding_back(true));
        restart(&mut world, first);
        while let Some(id) = world.members.iter().find(|it| it.is_stalled()).map(|it| it.raft.id) {
            restart(&mut world, id);
        }
    });
}
