use super::{SILENT_REMOVALS_MAX, removable_count};
use crate::raft::MembershipError;
use crate::raft::testing::{
    Members, T, accepted, applicant, configuration, message, pass, settled_leader, tick_at,
};
use crate::raft::types::{Index, MemberId};

/// Voters 1 to `count`, of which those in `ended` have announced their shutdown and exited.
fn without(count: u64, ended: &[u64]) -> Members {
    let mut members = Members::voters(count);
    for id in ended {
        end(&mut members, *id);
    }
    members
}

/// Announces the shutdown of `id`, then kills it.
fn end(members: &mut Members, id: u64) {
    members.rafts.iter_mut().for_each(|raft| raft.note_ending(MemberId(id)));
    members.kill(id);
}

#[test]
fn an_exited_member_frees_its_name_immediately() {
    let mut members = without(3, &[]);
    let leader = members.get(1);
    leader.note_ending(MemberId(3));
    let refused = leader.admit(applicant("slot-3", 77));
    let error = MembershipError::SlotAlive { member: MemberId(3), free_in_ms: 20 };
    assert_eq!(refused, Err(error), "it still runs");
    members.kill(3);
    assert!(members.get(1).admit(applicant("slot-3", 77)).is_ok());
}

#[test]
fn the_next_leader_knows_which_members_exited() {
    let mut members = without(5, &[5]);
    members.kill(1);
    while members.leader().is_none_or(|leader| !leader.has_committed_own_term()) {
        members.run(5);
    }
    assert!(members.leader().unwrap().admit(applicant("slot-5", 77)).is_ok());
}

#[test]
fn a_new_node_replaces_an_exited_voter() {
    let mut members = without(3, &[3]);
    members.join("elsewhere");
    members.run(2 * T);
    assert_eq!(members.voting_slots(), ["elsewhere", "slot-1", "slot-2"]);
}

#[test]
fn a_replaced_node_that_restarts_becomes_an_additional_voter() {
    let mut members = without(3, &[3]);
    members.join("elsewhere");
    members.run(2 * T);
    members.join("slot-3");
    members.run(2 * T);
    assert_eq!(members.voting_slots(), ["elsewhere", "slot-1", "slot-2", "slot-3"]);
}

#[test]
fn five_voters_shrink_to_three_but_three_never_to_two() {
    let mut members = without(5, &[5]);
    members.run(2 * T);
    assert_eq!(members.voting_slots().len(), 5, "four would survive no more");
    end(&mut members, 4);
    members.run(2 * T);
    assert_eq!(members.voting_slots(), ["slot-1", "slot-2", "slot-3"]);
    end(&mut members, 3);
    members.run(2 * T);
    assert_eq!(members.voting_slots(), ["slot-1", "slot-2", "slot-3"]);
}

#[test]
fn dead_voters_are_removed_in_one_joint_change_after_pending_ones() {
    let mut raft = settled_leader(configuration(&[1, 2, 3, 4, 5], &[], &[]), &[2, 3]);
    raft.note_ending(MemberId(4));
    raft.note_ending(MemberId(5));
    assert_eq!(raft.admit(applicant("slot-6", 77)), Ok(Index(12)));
    tick_at(&mut raft, 20);
    assert_eq!(raft.status().last_index, Index(12), "the admission is not committed");
    raft.step(message(3, 1, 2, accepted(12, 0)));
    pass(&mut raft, message(2, 1, 2, accepted(12, 0)));
    tick_at(&mut raft, 40);
    let joint = raft.configuration();
    assert_eq!(joint.voters, [1, 2, 3].map(MemberId));
    assert_eq!(joint.voters_outgoing, [1, 2, 3, 4, 5].map(MemberId));
}

#[test]
fn an_unresponsive_voter_is_removed_if_that_improves_fault_tolerance() {
    let mut members = without(4, &[]);
    members.rafts.iter_mut().for_each(|raft| raft.drop_silent_after(Some(10 * T)));
    members.mute.push(4);
    members.run(8 * T);
    assert_eq!(members.voting_slots().len(), 4, "it may come back");
    members.run(4 * T);
    assert_eq!(members.voting_slots(), ["slot-1", "slot-2", "slot-3"]);
    members.mute.push(3);
    members.run(20 * T);
    assert_eq!(members.voting_slots().len(), 3);
}

#[test]
fn an_exited_learner_is_removed() {
    let mut members = without(3, &[]);
    let id = members.join_as("observer", true);
    members.run(T);
    assert!(members.get(1).configuration().member(MemberId(id)).is_some());
    end(&mut members, id);
    members.run(T);
    assert!(members.get(1).configuration().member(MemberId(id)).is_none());
}

#[test]
fn an_unresponsive_learner_is_removed_but_an_observer_is_not() {
    let mut members = without(3, &[]);
    members.rafts.iter_mut().for_each(|raft| raft.drop_silent_after(Some(10 * T)));
    // Run until the leader's term is older than the timeout.
    members.run(20 * T);
    let newcomer = MemberId(members.get(1).admit(applicant("newcomer", 77)).unwrap().0);
    let observer = members.join_as("observer", true);
    members.run(T);
    members.mute.push(observer);
    members.run(8 * T);
    assert!(members.get(1).configuration().member(newcomer).is_some(), "it may come");
    members.run(8 * T);
    let configuration = members.get(1).configuration();
    assert!(configuration.member(newcomer).is_none());
    assert!(configuration.member(MemberId(observer)).is_some());
}

#[test]
fn a_member_is_indispensable_if_the_others_are_not_a_quorum() {
    let mut members = without(3, &[]);
    assert!(members.get(1).is_dispensable(MemberId(3), 0));
    members.get(1).note_ending(MemberId(3));
    assert!(!members.get(1).is_dispensable(MemberId(2), 0), "member 3 is about to end, too");
    assert!(!members.get(1).is_dispensable(MemberId(1), 0));
    assert_eq!(members.get(1).missing_voters(0), [MemberId(3)]);
    members.kill(3);
    let learner = members.get(1).admit(applicant("slot-3", 77)).unwrap();
    members.run(T);
    assert!(!members.get(1).is_dispensable(MemberId(2), 0), "a learner does not count");
    members.start(learner.0);
    members.run(2 * T);
    assert!(members.get(1).is_dispensable(MemberId(2), 0));
}

#[test]
fn a_voter_can_be_removed_together_with_an_exited_one() {
    let mut members = without(3, &[3]);
    members.run(T);
    assert!(members.get(1).remove(MemberId(2)).is_ok());
    members.run(T);
    assert_eq!(members.voting_slots(), ["slot-1"]);
    assert!(members.get(1).commit_index() > Index(0));
}

#[test]
fn leadership_is_not_transferred_to_a_member_that_is_shutting_down() {
    let mut members = without(3, &[]);
    members.get(1).note_ending(MemberId(2));
    members.get(1).transfer_leadership(None).unwrap();
    members.run(T);
    assert_eq!(members.leader().unwrap().id(), MemberId(3));
}

#[test]
fn the_fewest_voters_are_removed_that_maximize_fault_tolerance() {
    // Columns: voters, responsive voters, dead voters, voters to remove.
    for (voters, answering, dead, dropped) in [
        (1, 1, 0, 0),
        (2, 1, 1, 0),
        (3, 2, 1, 0),
        (4, 3, 1, 1),
        (4, 2, 2, 0),
        (5, 4, 1, 0),
        (5, 3, 2, 2),
        (5, 3, 1, 0),
        (6, 4, 2, 1),
        (7, 4, 3, 2),
        (7, 5, 2, 2),
    ] {
        let case = (voters, answering, dead);
        assert_eq!(removable_count(voters, answering, dead), dropped, "{case:?}");
    }
    for voters in 1..=64_usize {
        for dead in 0..=voters / 2 {
            for answering in voters / 2 + 1..=voters - dead {
                let left = voters - removable_count(voters, answering, dead);
                assert!(left == voters || left >= 3 && left % 2 == 1);
                assert!(answering > left / 2, "those that answer are a majority of the rest");
            }
        }
    }
}

#[test]
fn a_voter_counts_as_missing_as_soon_as_it_disconnects() {
    let mut members = without(3, &[]);
    members.kill(3);
    assert!(!members.get(1).is_dispensable(MemberId(2), 0));
    assert!(members.get(1).has_answering_quorum());
}

fn recording(count: u64) -> Members {
    let mut members = Members::voters(count);
    for raft in &mut members.rafts {
        raft.drop_silent_after(Some(5 * T));
        raft.record_silent_removals(100);
    }
    members
}

#[test]
fn only_removals_for_silence_are_recorded() {
    let mut members = recording(6);
    members.kill(6);
    members.get(1).remove(MemberId(6)).unwrap();
    members.run(2 * T);
    end(&mut members, 5);
    members.kill(4);
    members.run(8 * T);
    for (id, successor) in [(3, "slot-3"), (2, "elsewhere")] {
        members.kill(id);
        members.run(8 * T);
        members.join(successor);
        members.run(2 * T);
    }
    assert_eq!(members.voting_slots(), ["elsewhere", "slot-1", "slot-3"]);
    assert_eq!(members.get(1).removed_for_silence().collect::<Vec<_>>(), [4, 2].map(MemberId));
}

#[test]
fn the_record_keeps_the_latest_removals() {
    let mut members = recording(3);
    let mut removed = Vec::new();
    for boot in 0..=SILENT_REMOVALS_MAX {
        let index = members.get(1).admit(applicant("absent", 1000 + u128::from(boot))).unwrap();
        removed.push(MemberId(index.0));
        members.run(8 * T);
    }
    removed.swap_remove(0);
    assert_eq!(members.get(2).removed_for_silence().collect::<Vec<_>>(), removed);
}
