//! Membership: learners, promotion, removal, and joint configurations, which every change of the
//! voters goes through.

use mayfly::raft::message::Body;
use mayfly::raft::types::{Configuration, EntryBody, Index, MemberId};
use mayfly::raft::{CampaignError, MembershipError, Raft, RoleKind};

use crate::members::{
    applicant, configuration, configuration_entry, leader_of, look, member_of, requests_to,
    settled, write,
};
use crate::messages::{accepted, append, granted, message, said_to, tell, vote_request};
use crate::network::{HEARTBEAT, Network, T, at, config};

fn voters(raft: &Raft) -> Vec<u64> {
    raft.configuration().voters.iter().map(|id| id.0).collect()
}

/// The configurations of the log of `raft`, oldest first.
fn configurations(raft: &Raft) -> Vec<Configuration> {
    let last = raft.last_log_id().index.0;
    let entries = (1..=last).filter_map(|index| raft.entry(Index(index)));
    let configurations = entries.filter_map(|entry| match &entry.body {
        EntryBody::Configuration(configuration) => Some(Configuration::clone(configuration)),
        _ => None,
    });
    configurations.collect()
}

/// The voters of each half in each configuration, in the order of the log.
fn halves(raft: &Raft) -> Vec<(Vec<u64>, Vec<u64>)> {
    let ids = |ids: &[MemberId]| ids.iter().map(|id| id.0).collect::<Vec<_>>();
    let all = configurations(raft);
    all.iter().map(|one| (ids(&one.voters), ids(&one.voters_outgoing))).collect()
}

/// A network with a single voter, which has created the cluster and leads it.
fn alone() -> Network {
    let mut net = Network::of(1);
    net.elect(1);
    net
}

#[test]
fn add_node() {
    let mut net = Network::led(3);
    net.write(1, "a");
    let id = net.join(1, "slot-04", false);
    net.run(2 * T);
    assert_eq!(voters(net.raft(1)), [1, 2, 3, id]);
    net.heartbeat();
    net.assert_applied(id, &["a"]);
    // Two of four voters are no majority.
    net.isolate(2);
    net.isolate(3);
    let commit = net.commit(1);
    net.write(1, "b");
    assert_eq!(net.commit(1), commit);
}

#[test]
fn add_learner() {
    let mut raft = settled(3, config());
    let index = raft.admit(applicant("slot-04", 4)).unwrap();
    // Until this is committed, the same index may become the id of another process.
    let output = look(&mut raft, HEARTBEAT);
    assert_eq!(said_to(&output, index.0), Vec::<&Body>::new());
    assert_eq!(raft.configuration().learners, [MemberId(index.0)]);
    assert_eq!(voters(&raft), [1, 2, 3], "it is not counted");
    let output = tell(&mut raft, message(2, 1, 2, accepted(index.0)));
    assert_eq!(raft.commit_index(), index, "two of three voters");
    assert_eq!(requests_to(&output, index.0).len(), 1);
}

#[test]
fn remove_node() {
    let mut net = Network::led(3);
    net.get(1).raft.remove(MemberId(3)).unwrap();
    net.heartbeat();
    assert_eq!(voters(net.raft(1)), [1, 2]);
    assert!(net.raft(3).configuration().member(MemberId(3)).is_none(), "it was told");
    // A removed member is ignored, so its elections disrupt no one.
    assert!(!net.time_out(3));
    net.write(1, "a");
    net.assert_applied(1, &["a"]);
    assert_eq!(net.raft(1).peer_status(MemberId(3)), None);
}

/// The last voter cannot be removed, since no member would be left to form a quorum.
#[test]
fn remove_node_itself() {
    let mut raft = leader_of(configuration(&[1], &[], &[2]), &[], true);
    assert_eq!(raft.remove(MemberId(1)), Err(MembershipError::LastVoter));
    assert_eq!(voters(&raft), [1]);
    assert!(raft.remove(MemberId(2)).is_ok(), "the learner may go");
}

#[test]
fn remove_learner() {
    let mut raft = leader_of(configuration(&[1, 2, 3], &[], &[4]), &[2, 3], true);
    raft.remove(MemberId(4)).unwrap();
    assert!(raft.configuration().learners.is_empty());
    assert!(raft.configuration().member(MemberId(4)).is_none());
    assert!(!raft.configuration().is_joint(), "no voter has changed");
}

#[test]
fn learner_promotion() {
    let mut net = Network::led(3);
    let id = net.join(1, "slot-04", false);
    net.run(2 * T);
    net.heartbeat();
    assert!(net.raft(id).configuration().is_voter(MemberId(id)));
    net.elect(id);
    net.write(id, "a");
    net.heartbeat();
    net.assert_applied(1, &["a"]);
}

/// A learner that has caught up is not promoted while too few of the future voters answer.
#[test]
fn learner_promotion_without_a_quorum() {
    let mut raft = leader_of(configuration(&[1, 2, 3], &[], &[4, 5]), &[2, 3], true);
    raft.set_now(at(T));
    tell(&mut raft, message(4, 1, 2, accepted(11)));
    assert!(raft.configuration().is_learner(MemberId(4)), "1 and 4 of 1, 2, 3 and 4");
    tell(&mut raft, message(2, 1, 2, accepted(11)));
    tell(&mut raft, message(4, 1, 2, accepted(11)));
    assert!(raft.configuration().is_voter(MemberId(4)));
}

/// A learner may have been promoted by an entry that it does not have yet, and its vote may be the
/// missing one. The candidate knows which votes count.
#[test]
fn learner_can_vote() {
    let mut learner = member_of(4, configuration(&[1, 2, 3], &[], &[4]));
    let output = tell(&mut learner, message(2, 4, 2, vote_request((11, 1))));
    assert_eq!(said_to(&output, 2), [&granted(true)]);
    let output = tell(&mut learner, message(3, 4, 2, vote_request((11, 1))));
    assert_eq!(said_to(&output, 3), [&granted(false)], "once per term, as a voter");
}

#[test]
fn learner_respond_vote() {
    for (last, expected) in [((10, 1), true), ((9, 1), false), ((99, 0), false)] {
        let mut learner = member_of(4, configuration(&[1, 2, 3], &[], &[4]));
        let output = tell(&mut learner, message(2, 4, 2, vote_request(last)));
        assert_eq!(said_to(&output, 2), [&granted(expected)], "{last:?}");
    }
    // The candidate does not count its vote.
    let mut candidate = member_of(1, configuration(&[1, 2, 3], &[], &[4]));
    candidate.campaign_now().unwrap();
    candidate.step(message(4, 1, 2, granted(true)));
    assert_eq!(candidate.role_kind(), RoleKind::Candidate);
}

#[test]
fn learner_election_timeout() {
    let mut learner = member_of(4, configuration(&[1, 2, 3], &[], &[4]));
    for ms in (0..20 * T).step_by(10) {
        assert!(look(&mut learner, ms).messages.is_empty());
    }
    assert_eq!(learner.role_kind(), RoleKind::Follower);
}

#[test]
fn learner_campaign() {
    let mut learner = member_of(4, configuration(&[1, 2, 3], &[], &[4]));
    assert_eq!(learner.campaign_now(), Err(CampaignError::NotVoter));
    tell(&mut learner, message(2, 4, 1, append((10, 1), 10, vec![])));
    let output = tell(&mut learner, message(2, 4, 1, Body::TimeoutNow));
    assert!(output.messages.is_empty());
    assert_eq!((learner.role_kind(), learner.term().0), (RoleKind::Follower, 1));
}

#[test]
fn learner_log_replication() {
    let mut net = Network::led(3);
    let id = net.join(1, "slot-04", true);
    for text in ["a", "b"] {
        net.write(1, text);
    }
    net.heartbeat();
    net.assert_applied(id, &["a", "b"]);
    assert_eq!(net.commit(id), net.commit(1));
    // It is an observer, so it is never promoted, and commits do not wait for it.
    net.isolate(2);
    net.isolate(3);
    let commit = net.commit(1);
    net.write(1, "c");
    assert_eq!((net.commit(1), net.last(id)), (commit, net.last(1)));
}

/// A new leader changes nothing before an entry of its own term is committed. A change of an
/// earlier term may be in its log, or may have been committed by others.
#[test]
fn new_leader_pending_config() {
    for pending in [false, true] {
        let mut raft = member_of(1, configuration(&[1, 2, 3], &[], &[]));
        if pending {
            let next = configuration(&[1, 2, 3], &[], &[4]);
            let entries = vec![configuration_entry(11, 1, next)];
            tell(&mut raft, message(2, 1, 1, append((10, 1), 10, entries)));
        }
        crate::members::take_the_lead(&mut raft, [2]);
        let refused = Err(MembershipError::NoEntryOfOwnTerm);
        assert_eq!(raft.admit(applicant("slot-9", 9)), refused);
        let last = raft.last_log_id().index.0;
        tell(&mut raft, message(2, 1, 2, accepted(last)));
        assert_eq!(raft.admit(applicant("slot-9", 9)), Ok(Index(last + 1)));
    }
}

#[test]
fn step_ignore_config() {
    let mut raft = settled(3, config());
    raft.admit(applicant("slot-04", 4)).unwrap();
    let last = raft.last_log_id();
    assert_eq!(raft.admit(applicant("slot-05", 5)), Err(MembershipError::ChangeInProgress));
    assert_eq!(raft.remove(MemberId(3)), Err(MembershipError::ChangeInProgress));
    assert_eq!(raft.last_log_id(), last, "nothing is appended in its place");
}

/// A configuration takes effect when it is appended. So a candidate need not have applied it: it
/// asks the members of the latest one in its log, committed or not.
#[test]
fn conf_change_check_before_campaign() {
    let mut raft = member_of(1, configuration(&[1, 2, 3], &[], &[4]));
    let joint = configuration(&[1, 2, 4], &[1, 2, 3], &[]);
    let entries = vec![configuration_entry(11, 1, joint)];
    tell(&mut raft, message(2, 1, 1, append((10, 1), 10, entries)));
    raft.peer_unreachable(MemberId(2));
    let _lost = raft.take_output();
    raft.campaign_now().unwrap();
    let mut asked: Vec<u64> = raft.take_output().messages.iter().map(|m| m.to.0).collect();
    asked.sort_unstable();
    assert_eq!(asked, [2, 3, 4]);
    raft.step(message(4, 1, 2, granted(true)));
    assert!(!raft.is_leader(), "1 and 4 are no majority of 1, 2 and 3");
    raft.step(message(3, 1, 2, granted(true)));
    assert!(raft.is_leader());
}

/// Removing one of two voters: the change needs both of them, and entries after its end need only
/// the remaining one.
#[test]
fn commit_after_remove_node() {
    let mut raft = leader_of(configuration(&[1, 2], &[], &[]), &[2], true);
    raft.remove(MemberId(2)).unwrap();
    write(&mut raft, 1, 8);
    assert_eq!(raft.commit_index(), Index(11), "2 has a say yet");
    let output = tell(&mut raft, message(2, 1, 2, accepted(12)));
    assert_eq!(voters(&raft), [1]);
    assert_eq!(raft.commit_index(), Index(14), "the end, and the batch before it, by 1 alone");
    let tickets: Vec<u64> = output.committed.iter().filter_map(|c| c.ticket).map(|t| t.0).collect();
    assert_eq!(tickets, [1]);
    write(&mut raft, 2, 8);
    assert_eq!(raft.commit_index(), Index(15));
}

#[test]
fn promotable() {
    let cases = [
        (configuration(&[1], &[], &[]), true),
        (configuration(&[1, 2, 3], &[], &[]), true),
        (configuration(&[2, 3], &[1, 2, 3], &[]), true),
        (configuration(&[2, 3], &[], &[1]), false),
        (configuration(&[2, 3], &[], &[]), false),
        (configuration(&[], &[], &[]), false),
    ];
    for (configuration, expected) in cases {
        let mut raft = member_of(1, configuration.clone());
        assert_eq!(raft.campaign_now().is_ok(), expected, "{configuration:?}");
    }
}

/// The leader that promoted 4 is gone, and only 2 has that entry. 2 needs the vote of 4, which
/// still considers itself a learner.
#[test]
fn campaign_learner_must_vote() {
    let mut candidate = member_of(2, configuration(&[1, 2, 4], &[], &[]));
    let mut learner = member_of(4, configuration(&[1, 2], &[], &[4]));
    candidate.campaign_now().unwrap();
    let asked = candidate.take_output().messages;
    let request = asked.into_iter().find(|m| m.to.0 == 4).expect("4 is asked");
    let answers = tell(&mut learner, request).messages;
    answers.into_iter().for_each(|answer| candidate.step(answer));
    assert!(candidate.is_leader());
}

#[test]
fn confchange_v1_add_single() {
    let mut net = alone();
    net.write(1, "a");
    let id = net.join(1, "slot-02", false);
    net.run(2 * T);
    assert_eq!(voters(net.raft(1)), [1, id]);
    net.heartbeat();
    net.assert_applied(id, &["a"]);
    // Now both voters are needed.
    net.isolate(id);
    let commit = net.commit(1);
    net.write(1, "b");
    assert_eq!(net.commit(1), commit);
}

/// The leader replicates and commits its own removal, not counting itself.
#[test]
fn confchange_v1_remove_leader() {
    let mut raft = leader_of(configuration(&[1, 2, 3], &[], &[]), &[2, 3], true);
    raft.remove(MemberId(1)).unwrap();
    write(&mut raft, 1, 8);
    tell(&mut raft, message(2, 1, 2, accepted(13)));
    assert_eq!(raft.commit_index(), Index(11), "1 and 2 are no majority of 2 and 3");
    let output = tell(&mut raft, message(3, 1, 2, accepted(13)));
    assert_eq!(raft.commit_index(), Index(13));
    assert!(raft.is_leader(), "until the end of the change is committed");
    assert_eq!(output.committed.iter().filter(|c| c.ticket.is_some()).count(), 1);
    assert!(!requests_to(&output, 2).is_empty());
}

/// The leader steps down when its removal commits, and its chosen successor takes over without
/// waiting for a timeout.
#[test]
fn confchange_v1_remove_leader_stepdown() {
    let mut net = Network::led(3);
    net.get(1).raft.remove(MemberId(1)).unwrap();
    net.deliver_all();
    assert_eq!(net.role(1), RoleKind::Follower);
    let leader = net.leader().expect("no time has passed");
    assert_ne!(leader, 1);
    assert_eq!(voters(net.raft(leader)), [2, 3]);
    net.write(leader, "a");
    net.assert_applied(leader, &["a"]);
    assert!(!net.time_out(1), "it never campaigns again");
}

/// Every voter change takes two entries: the joint configuration and the final one.
#[test]
fn confchange_v2_add_single_explicit() {
    let mut net = alone();
    let id = net.join(1, "slot-02", false);
    net.run(2 * T);
    let both = vec![1, id];
    let found = halves(net.raft(1));
    assert_eq!(found[found.len() - 2..], [(both.clone(), vec![1]), (both, vec![])]);
}

/// The leader appends the second entry by itself, as soon as the joint configuration is committed.
#[test]
fn confchange_v2_add_single_auto() {
    let mut raft = leader_of(configuration(&[1, 2, 4], &[1, 2, 3], &[]), &[2, 4], false);
    assert!(raft.configuration().is_joint());
    let output = tell(&mut raft, message(2, 1, 2, accepted(11)));
    assert!(!raft.configuration().is_joint());
    let sent = requests_to(&output, 2);
    assert_eq!(sent.last().map(|(_, entries)| entries.clone()), Some(vec![12]));
}

/// Two learners that join at once are promoted one after the other. Requests between the two wait.
#[test]
fn confchange_v2_add_double_auto() {
    let mut net = alone();
    let first = net.join(1, "slot-02", false);
    let second = net.join(1, "slot-03", false);
    net.run(4 * T);
    assert_eq!(voters(net.raft(1)), [1, first, second]);
    let found = halves(net.raft(1));
    let joint = found.iter().filter(|(_, outgoing)| !outgoing.is_empty()).count();
    assert_eq!(joint, 2, "{found:?}");
}

/// The leader leaves a joint configuration automatically, so that step can be neither premature nor
/// forgotten.
#[test]
fn confchange_v2_add_double_implicit() {
    let mut net = Network::led(3);
    net.join(1, "slot-04", false);
    net.join(1, "slot-05", false);
    net.run(4 * T);
    for pair in halves(net.raft(1)).windows(2) {
        let [(new, old), (next, next_old)] = pair else { unreachable!("windows of two") };
        if old.is_empty() {
            // The next change starts from this configuration.
            assert!(next_old.is_empty() && next == new || next_old == new, "{pair:?}");
        } else {
            assert_eq!((next, next_old), (new, &vec![]), "the same voters, alone");
        }
    }
}

/// Leadership moves to another voter during the change that removes the leader. The new leader
/// completes the change.
#[test]
fn confchange_v2_replace_leader() {
    let mut net = Network::led(3);
    let id = net.join(1, "slot-04", false);
    net.run(2 * T);
    net.hold(|m| m.to.0 == 1);
    net.get(1).raft.remove(MemberId(1)).unwrap();
    net.deliver_all();
    assert!(net.raft(1).configuration().is_joint());
    net.get(1).raft.transfer_leadership(Some(MemberId(id))).unwrap();
    net.release();
    net.deliver_all();
    net.heartbeat();
    net.assert_leader(id);
    assert_eq!(voters(net.raft(id)), [2, 3, id]);
    assert!(!net.raft(id).configuration().is_joint());
}

#[test]
fn confchange_v2_replace_leader_stepdown() {
    let mut net = Network::led(3);
    let id = net.join(1, "slot-04", false);
    net.run(2 * T);
    net.get(1).raft.remove(MemberId(1)).unwrap();
    net.heartbeat();
    let leader = net.leader().expect("it was told to campaign");
    assert_eq!(voters(net.raft(leader)), [2, 3, id]);
    assert_eq!(net.role(1), RoleKind::Follower);
    net.write(leader, "a");
    net.heartbeat();
    net.assert_applied(id, &["a"]);
}

/// A member does not leave a joint configuration as a follower, but does so once it is the leader.
#[test]
fn raw_node_joint_auto_leave() {
    let mut raft = member_of(1, configuration(&[1, 2, 4], &[1, 2, 3], &[]));
    assert_eq!(raft.commit_index(), Index(10), "it is committed");
    look(&mut raft, 10);
    assert!(raft.configuration().is_joint());
    crate::members::take_the_lead(&mut raft, [2, 4]);
    look(&mut raft, HEARTBEAT);
    assert!(raft.configuration().is_joint(), "it has committed nothing of its term yet");
    tell(&mut raft, message(2, 1, 2, accepted(11)));
    assert_eq!(raft.status().configuration_index, Index(12));
}

/// A repeated join request gets the original answer, whatever has happened to the member since.
#[test]
fn propose_add_duplicate_node() {
    let mut net = Network::led(3);
    let asks = |net: &mut Network| net.get(1).raft.admit(applicant("slot-04", 44));
    let index = asks(&mut net).unwrap();
    assert_eq!(asks(&mut net), Ok(index), "not yet committed");
    net.heartbeat();
    let last = net.last(1);
    assert_eq!(asks(&mut net), Ok(index), "committed");
    net.start(index.0, config());
    net.run(2 * T);
    assert!(net.raft(1).configuration().is_voter(MemberId(index.0)));
    let after = net.last(1);
    assert_eq!(asks(&mut net), Ok(index), "a voter");
    assert!(after > last);
    assert_eq!(net.last(1), after);
}

#[test]
fn joint_autoleave() {
    for leader_dies in [false, true] {
        let mut net = Network::led(5);
        net.get(1).raft.remove(MemberId(5)).unwrap();
        net.hold(|m| matches!(m.body, Body::AppendAccepted { .. }));
        net.deliver_all();
        assert!(net.raft(2).configuration().is_joint());
        if leader_dies {
            net.held.clear();
            net.kill(1);
        }
        net.release();
        net.run_until("somebody ends it", |net| {
            let configuration = |id| net.raft(id).configuration();
            net.leader().is_some_and(|id| !configuration(id).is_joint())
        });
        let leader = net.leader().unwrap();
        assert_eq!(voters(net.raft(leader)), [1, 2, 3, 4], "{leader_dies}");
        net.write(leader, "a");
        net.assert_applied(leader, &["a"]);
    }
}

/// A second request to remove the same member finds no such member.
#[test]
fn joint_idempotency() {
    let mut net = Network::led(3);
    net.get(1).raft.remove(MemberId(3)).unwrap();
    let refused = Err(MembershipError::ChangeInProgress);
    assert_eq!(net.get(1).raft.remove(MemberId(3)), refused);
    net.heartbeat();
    assert_eq!(net.get(1).raft.remove(MemberId(3)), Err(MembershipError::UnknownMember));
    assert_eq!(voters(net.raft(1)), [1, 2]);
}

#[test]
fn joint_safety() {
    let mut raft = leader_of(configuration(&[1, 2, 4], &[1, 2, 3], &[]), &[2, 4], false);
    let refused = Err(MembershipError::NoEntryOfOwnTerm);
    assert_eq!(raft.remove(MemberId(2)), refused, "nothing begins before the no-op is committed");
    // During a leadership transfer, the joint configuration is committed but not left.
    raft.transfer_leadership(Some(MemberId(3))).expect_err("3 is leaving");
    raft.transfer_leadership(Some(MemberId(2))).unwrap();
    tell(&mut raft, message(4, 1, 2, accepted(11)));
    tell(&mut raft, message(3, 1, 2, accepted(11)));
    assert!(raft.configuration().is_joint());
    assert_eq!(raft.commit_index(), Index(11));
    assert_eq!(raft.remove(MemberId(2)), Err(MembershipError::TransferInProgress));
    assert_eq!(raft.admit(applicant("slot-9", 9)), Err(MembershipError::TransferInProgress));
    // The transfer has failed, so the leader must leave the joint configuration on the next
    // heartbeat.
    raft.set_now(at(T - 1));
    for id in [2, 3, 4] {
        tell(&mut raft, message(id, 1, 2, accepted(11)));
    }
    raft.set_now(at(T));
    raft.tick();
    assert!(raft.is_leader() && raft.configuration().is_joint());
    assert_eq!(raft.remove(MemberId(2)), Err(MembershipError::ChangeInProgress));
    assert_eq!(raft.admit(applicant("slot-9", 9)), Err(MembershipError::ChangeInProgress));
}

#[test]
fn simple_idempotency() {
    let mut raft = leader_of(configuration(&[1, 2, 3], &[], &[4]), &[2, 3], true);
    // Member 4's incarnation id is 4.
    let last = raft.last_log_id();
    assert_eq!(raft.admit(applicant("slot-4", 4)), Ok(Index(4)));
    assert_eq!(raft.admit(applicant("slot-9", 4)), Ok(Index(4)));
    assert_eq!((raft.last_log_id(), voters(&raft)), (last, vec![1, 2, 3]));
}

/// A learner can be promoted, but a voter is never demoted. It can only be removed.
#[test]
fn simple_promote_demote() {
    let mut net = Network::led(3);
    let id = net.join(1, "slot-04", false);
    net.run(2 * T);
    net.get(1).raft.remove(MemberId(id)).unwrap();
    net.heartbeat();
    for configuration in configurations(net.raft(1)) {
        assert!(configuration.learners.iter().all(|learner| !configuration.is_voter(*learner)));
        assert!(configuration.members.iter().all(|member| {
            configuration.is_voter(member.id) || configuration.is_learner(member.id)
        }));
    }
    assert_eq!(voters(net.raft(1)), [1, 2, 3]);
    assert!(net.raft(1).configuration().member(MemberId(id)).is_none());
}

/// No entry ever changes the voters without going through a joint configuration.
#[test]
fn simple_safety() {
    let mut net = Network::led(3);
    for slot in ["slot-04", "slot-05"] {
        net.join(1, slot, false);
        net.run(2 * T);
    }
    net.kill(2);
    net.join(1, "slot-02", false);
    net.run(3 * T);
    net.get(1).raft.remove(MemberId(3)).unwrap();
    net.heartbeat();
    let found = halves(net.raft(1));
    assert!(found.len() > 8, "{found:?}");
    for pair in found.windows(2) {
        let changes = pair[0].0 != pair[1].0;
        assert!(!changes || pair[1].1 == pair[0].0, "without the old half: {pair:?}");
    }
}

/// 0 is not a valid id: it is never a member, and its messages are ignored.
#[test]
fn zero() {
    let mut raft = leader_of(configuration(&[1, 2, 3], &[], &[]), &[2, 3], true);
    assert_eq!(raft.remove(MemberId::NONE), Err(MembershipError::UnknownMember));
    let before = raft.clone();
    raft.step(message(0, 1, 9, vote_request((99, 9))));
    raft.step(message(2, 0, 9, vote_request((99, 9))));
    assert_eq!(raft, before);
}

/// A new leader leaves a joint configuration only after both voter sets have acknowledged an entry
/// of its own term, even if the previous leader had committed that configuration.
#[test]
fn leave_joint_only_under_both_halves_after_recovery() {
    for (acknowledged, left) in [
        (&[4, 5][..], false),
        (&[2, 3], false),
        (&[2, 4], true),
        (&[3, 5], true),
        (&[2, 3, 4], true),
    ] {
        let both = configuration(&[1, 4, 5], &[1, 2, 3], &[]);
        let mut raft = member_of(1, both);
        crate::members::take_the_lead(&mut raft, [2, 4]);
        for id in acknowledged {
            tell(&mut raft, message(*id, 1, 2, accepted(11)));
        }
        assert_eq!(!raft.configuration().is_joint(), left, "{acknowledged:?}");
    }
    // The final configuration is committed by the new half alone.
    let mut raft = leader_of(configuration(&[1, 4, 5], &[1, 2, 3], &[]), &[2, 4], true);
    tell(&mut raft, message(5, 1, 2, accepted(12)));
    assert_eq!(raft.commit_index(), Index(12));
}

/// The next leader does not have the joint configuration, and so removes it from all logs.
#[test]
fn truncation_of_an_uncommitted_config() {
    let mut net = Network::led(5);
    net.partition(&[1, 2], &[3, 4, 5]);
    net.get(1).raft.remove(MemberId(5)).unwrap();
    net.deliver_all();
    assert!(net.raft(1).configuration().is_joint() && net.raft(2).configuration().is_joint());
    net.isolate(1);
    net.isolate(2);
    net.elect(3);
    net.heal();
    net.heartbeat();
    for id in 1..=5 {
        assert!(!net.raft(id).configuration().is_joint(), "{id}");
        assert_eq!(voters(net.raft(id)), [1, 2, 3, 4, 5]);
    }
    net.elect(5);
}

#[test]
fn overlapping_change_refused() {
    let mut net = Network::led(5);
    let refused = Err(MembershipError::ChangeInProgress);
    net.get(1).raft.remove(MemberId(5)).unwrap();
    assert_eq!(net.get(1).raft.remove(MemberId(4)), refused, "appended");
    // It is committed, and the final configuration is appended.
    net.hold(|m| {
        matches!(m.body, Body::AppendAccepted { match_index, .. }
        if match_index == Index(8))
    });
    net.deliver_all();
    assert!(!net.raft(1).configuration().is_joint());
    assert_eq!(net.get(1).raft.remove(MemberId(4)), refused, "its end is not committed");
    net.release();
    net.deliver_all();
    assert!(net.get(1).raft.remove(MemberId(4)).is_ok());
}

/// The leader may die with any message of a change in flight. One of the remaining members
/// completes the change or continues without it.
#[test]
fn leader_crash_in_each_joint_phase() {
    let mut ends = [0; 6];
    for passes in 0..14 {
        let mut net = Network::led(5);
        net.get(1).raft.remove(MemberId(5)).unwrap();
        for _ in 0..passes {
            // One message to each member.
            for to in 1..=5 {
                let first = std::cell::Cell::new(true);
                net.deliver_where(|m| m.to.0 == to && first.replace(false));
            }
        }
        net.kill(1);
        net.run_until("there is a leader", |net| net.leader().is_some());
        net.run(2 * T);
        let leader = net.leader().unwrap();
        assert!(!net.raft(leader).configuration().is_joint(), "{passes}");
        ends[voters(net.raft(leader)).len()] += 1;
        net.write(leader, "a");
        net.assert_applied(leader, &["a"]);
    }
    assert!(ends[4] > 2 && ends[5] > 0 && ends[4] + ends[5] == 14, "{ends:?}");
}
