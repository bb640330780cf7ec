use crate::raft::message::Body;
use crate::raft::testing::{
    accepted, append, configuration, leader_of, message, noop, pass, payload, sent_to,
    settled_leader, tick_at, voter,
};
use crate::raft::types::{Index, MemberId, Ticket};
use crate::raft::{Output, Raft};

const THREE: MemberId = MemberId(3);

/// The commit indexes sent to member 3.
fn told(output: &Output) -> Vec<u64> {
    let commit_of = |body: &&Body| match body {
        Body::AppendRequest { commit_index, .. } => Some(commit_index.0),
        _ => None,
    };
    sent_to(output, 3).iter().filter_map(commit_of).collect()
}

/// Appends entry `index` on the leader of three voters and commits it with member 2's
/// acknowledgement. Returns the commit indexes sent to member 3 along with the entry.
fn commit(raft: &mut Raft, index: u64) -> Vec<u64> {
    raft.submit(0, Ticket(index), payload(b"x"));
    let told = told(&raft.take_output());
    pass(raft, message(2, 1, 2, accepted(index, 0)));
    assert_eq!(raft.commit_index(), Index(index));
    told
}

/// The leader of three voters at time 20. Member 3 last responded at time 0 and knows that entry 11
/// is committed.
fn leader() -> Raft {
    let mut raft = settled_leader(configuration(&[1, 2, 3], &[], &[]), &[2, 3]);
    raft.withhold_commits(true);
    assert_eq!(told(&tick_at(&mut raft, 20)), [11]);
    raft
}

#[test]
fn commits_are_withheld_from_an_unresponsive_member() {
    let mut raft = leader();
    assert_eq!(commit(&mut raft, 12), [11]);
    assert_eq!(commit(&mut raft, 13), [12]);
    // Two heartbeats without an answer.
    assert_eq!(told(&tick_at(&mut raft, 40)), [12]);
    assert_eq!(raft.known_to(THREE), Some(Index(12)));
    // The peer responds, and the leader sends it the commit index immediately.
    let output = pass(&mut raft, message(3, 1, 2, accepted(13, 0)));
    assert_eq!(told(&output), [13]);
    // A lost connection takes effect immediately.
    raft.peer_unreachable(THREE);
    commit(&mut raft, 14);
    assert_eq!(told(&tick_at(&mut raft, 60)), [13]);
    assert_eq!(raft.known_to(THREE), Some(Index(13)));
    assert_eq!(raft.known_to(MemberId(9)), None);
}

#[test]
fn a_new_leader_assumes_all_earlier_entries_are_known() {
    let mut raft = leader_of(configuration(&[1, 2, 3], &[], &[]));
    raft.withhold_commits(true);
    assert_eq!(raft.known_to(THREE), Some(Index(10)));
    // The leader has not heard from member 3, so it sends no newer commit index.
    pass(&mut raft, message(2, 1, 2, accepted(11, 0)));
    assert_eq!(raft.commit_index(), Index(11));
    assert_eq!(told(&tick_at(&mut raft, 20)), [10]);
    assert_eq!(raft.known_to(THREE), Some(Index(10)));
}

#[test]
fn commits_are_withheld_until_the_revocation_is_committed() {
    let mut raft = leader();
    raft.peer_unreachable(THREE);
    commit(&mut raft, 12);
    let mut known = Index::ZERO;
    let revoked = raft.revoke(THREE, 2, |index| {
        known = index;
        payload(b"x")
    });
    assert!(revoked);
    assert_eq!(known, Index(11));
    raft.take_output();
    // Member 3 turns out to be alive. It does not learn that entry 12 is committed until entry 13
    // is.
    raft.peer_connected(THREE);
    assert_eq!(told(&raft.take_output()), [11]);
    let output = pass(&mut raft, message(3, 1, 2, accepted(12, 0)));
    assert!(told(&output).iter().all(|told| *told == 11), "{output:?}");
    pass(&mut raft, message(2, 1, 2, accepted(13, 0)));
    let output = pass(&mut raft, message(3, 1, 2, accepted(13, 0)));
    assert_eq!(told(&output), [13]);
    let mut follower = voter(2, &[1, 2, 3]);
    assert!(!follower.revoke(THREE, 2, |_| payload(b"x")));
}

#[test]
fn a_member_acts_on_what_a_leader_has_committed_in_its_term() {
    let mut raft = voter(2, &[1, 2, 3]);
    let mut hear = |from, term, body| {
        pass(&mut raft, message(from, 2, term, body));
        (raft.commit_index().0, raft.settled_index().0)
    };
    assert_eq!(hear(1, 1, append((10, 1), 10, vec![noop(11, 1)])), (10, 10));
    // A new leader may not know everything that is committed.
    assert_eq!(hear(3, 2, append((11, 1), 11, vec![noop(12, 2)])), (11, 10));
    assert_eq!(hear(3, 2, append((12, 2), 12, vec![noop(13, 2)])), (12, 12));
    // This member has not yet received all entries up to the leader's commit index.
    assert_eq!(hear(3, 2, append((13, 2), 16, vec![noop(14, 2)])), (14, 12));
    assert_eq!(hear(3, 2, append((14, 2), 19, vec![noop(15, 2), noop(16, 2)])), (16, 16));
    // A keepalive does not advance the settled index.
    assert_eq!(hear(3, 2, append((16, 2), 16, vec![noop(17, 2)])), (16, 16));
    assert_eq!(hear(3, 2, Body::Busy { leads: true, commit_index: Index(17) }), (17, 16));
    assert_eq!(leader().settled_index(), Index(11));
}

#[test]
fn an_awaited_member_learns_only_of_commits_it_acknowledged() {
    let mut raft = leader();
    raft.await_receipts(vec![THREE]);
    commit(&mut raft, 12);
    assert_eq!(commit(&mut raft, 13), [11]);
    assert_eq!(raft.known_to(THREE), Some(Index(11)));
    assert_eq!(told(&pass(&mut raft, message(3, 1, 2, accepted(12, 0)))), [12]);
    // Entry 13 is revoked by entry 14, which is committed. No acknowledgement lets the member learn
    // of 13 without 14.
    assert!(raft.revoke(THREE, 2, |_| payload(b"x")));
    raft.take_output();
    pass(&mut raft, message(2, 1, 2, accepted(14, 0)));
    pass(&mut raft, message(3, 1, 2, accepted(13, 0)));
    raft.tell_commits(|_| true);
    raft.take_output();
    assert_eq!(raft.known_to(THREE), Some(Index(12)));
    assert_eq!(told(&pass(&mut raft, message(3, 1, 2, accepted(14, 0)))), [14]);
}

#[test]
fn a_requested_commit_notification_is_sent_once() {
    let mut raft = leader();
    commit(&mut raft, 12);
    for expected in [&[12][..], &[]] {
        raft.tell_commits(|id| id == THREE);
        let output = raft.take_output();
        assert_eq!((&told(&output)[..], output.messages.len()), (expected, expected.len()));
    }
}
