use crate::raft::message::Body;
use crate::raft::slow::Slowness;
use crate::raft::testing::{
    T, accepted, at, configuration, message, pass, payload, sent_to, settled_leader, tick_at,
};
use crate::raft::types::{EntryBody, Index, MemberId, Round, Seq, Term, Ticket};
use crate::raft::{Allowance, ProgressState, Raft};

fn three() -> Raft {
    settled_leader(configuration(&[1, 2, 3], &[], &[]), &[2, 3])
}

fn forward(seq: u64) -> Body {
    Body::Forward { stream: 0, seq: Seq(seq), payload: payload(b"batch") }
}

fn last_index(raft: &Raft) -> u64 {
    raft.status().last_index.0
}

/// A leader that is holding batches back because member 3 lacks entry 12.
fn held() -> Raft {
    let mut raft = three();
    pass(&mut raft, message(2, 1, 2, forward(1)));
    pass(&mut raft, message(2, 1, 2, accepted(12, 0)));
    assert_eq!((last_index(&raft), raft.commit_index()), (12, Index(12)));
    raft.hold_below(Index(12));
    raft
}

#[test]
fn batches_wait_for_the_slowest_voter_and_keep_their_order() {
    let mut raft = held();
    pass(&mut raft, message(2, 1, 2, forward(2)));
    raft.submit(0, Ticket(7), payload(b"own"));
    raft.take_output();
    let output = pass(&mut raft, message(2, 1, 2, forward(3)));
    assert_eq!(last_index(&raft), 12);
    assert!(sent_to(&output, 2).is_empty(), "nothing is asked for again");
    pass(&mut raft, message(3, 1, 2, accepted(12, 0)));
    let batch = |index| match &raft.entry(Index(index)).unwrap().body {
        EntryBody::Batch { origin, seq, .. } => (origin.0, seq.0),
        other => panic!("{other:?}"),
    };
    assert_eq!([13, 14, 15].map(batch), [(2, 2), (2, 3), (1, 1)]);
}

#[test]
fn a_burst_stops_at_the_lag_limit_and_its_entries_are_kept_for_the_slowest_voter() {
    let mut raft = three();
    raft.limit_lag(1);
    (1..=3).for_each(|seq| _ = pass(&mut raft, message(2, 1, 2, forward(seq))));
    for index in 12..=14 {
        pass(&mut raft, message(2, 1, 2, accepted(index, 0)));
        assert_eq!((last_index(&raft), raft.awaited_index()), (index, Index(index - 1)));
        pass(&mut raft, message(3, 1, 2, accepted(index, 0)));
    }
    pass(&mut raft, message(2, 1, 2, forward(4)));
    pass(&mut raft, message(2, 1, 2, accepted(15, 0)));
    raft.set_slow_members(vec![(MemberId(3), Slowness::Unawaited)]);
    assert_eq!(raft.awaited_index(), Index(15));
}

#[test]
fn a_voter_is_not_blamed_for_waits_that_its_own_batches_cause() {
    for (origin, is_blamed) in [(2, true), (3, false)] {
        let mut raft = three();
        raft.tick_entry();
        (1..=2).for_each(|seq| _ = pass(&mut raft, message(origin, 1, 2, forward(seq))));
        pass(&mut raft, message(2, 1, 2, accepted(14, 0)));
        raft.hold_below(Index(14));
        let peer = raft.peer_mut(MemberId(3)).unwrap().clone();
        assert!(raft.is_held());
        assert_eq!(raft.is_held_only_by(&peer, Index(14)), is_blamed);
    }
}

#[test]
fn a_held_batch_is_not_accepted_twice() {
    let mut raft = held();
    for seq in [2, 2, 3, 2, 3] {
        pass(&mut raft, message(2, 1, 2, forward(seq)));
    }
    let output = pass(&mut raft, message(2, 1, 2, forward(5)));
    let expected = Body::ForwardExpected { stream: 0, expected: Seq(4) };
    assert_eq!(sent_to(&output, 2), [&expected]);
    pass(&mut raft, message(3, 1, 2, accepted(12, 0)));
    assert_eq!(last_index(&raft), 14);
}

#[test]
fn a_voter_that_does_not_answer_holds_up_nobody() {
    let mut raft = held();
    pass(&mut raft, message(2, 1, 2, forward(2)));
    raft.set_now(at(T - 1));
    pass(&mut raft, message(2, 1, 2, accepted(12, 0)));
    assert_eq!(last_index(&raft), 12);
    tick_at(&mut raft, T);
    assert_eq!(last_index(&raft), 13);
}

#[test]
fn a_voter_whose_link_is_broken_holds_up_nobody() {
    let mut raft = held();
    pass(&mut raft, message(2, 1, 2, forward(2)));
    assert_eq!(last_index(&raft), 12);
    raft.peer_unreachable(MemberId(3));
    raft.take_output();
    assert_eq!(last_index(&raft), 13);
}

#[test]
fn a_voter_that_drops_entries_is_awaited_while_the_log_has_them() {
    let mut raft = held();
    pass(&mut raft, message(2, 1, 2, forward(2)));
    let (prev_index, hint_index) = (Index(12), Index(11));
    let rejected =
        Body::AppendRejected { prev_index, hint_index, hint_term: Term(2), round: Round(0) };
    pass(&mut raft, message(3, 1, 2, rejected));
    assert!(matches!(raft.peer_mut(MemberId(3)).unwrap().state, ProgressState::Probe { .. }));
    raft.compact(Index(11));
    raft.take_output();
    assert_eq!(last_index(&raft), 12);
    raft.compact(Index(12));
    assert!(!raft.is_held());
}

#[test]
fn learners_hold_up_nobody() {
    let mut raft = settled_leader(configuration(&[1, 2], &[], &[3]), &[2]);
    pass(&mut raft, message(3, 1, 2, accepted(5, 0)));
    raft.hold_below(Index(11));
    pass(&mut raft, message(2, 1, 2, forward(1)));
    assert_eq!(last_index(&raft), 12);
}

#[test]
fn a_deposed_leader_drops_its_held_batches() {
    let mut raft = held();
    pass(&mut raft, message(2, 1, 2, forward(2)));
    raft.become_follower(raft.term().next(), Some(MemberId(2)));
    raft.take_output();
    assert_eq!(last_index(&raft), 12);
    assert!(raft.flow.held.is_empty());
}

#[test]
fn held_batches_of_a_removed_member_are_dropped() {
    let mut raft = three();
    raft.hold_below(Index(20));
    pass(&mut raft, message(3, 1, 2, forward(1)));
    assert_eq!(raft.remove(MemberId(3)), Ok(Index(12)));
    for index in [12, 13] {
        raft.take_output();
        for id in [2, 3] {
            raft.step(message(id, 1, 2, accepted(index, 0)));
        }
    }
    raft.take_output();
    assert!(raft.configuration().member(MemberId(3)).is_none());
    raft.hold_below(Index::ZERO);
    raft.take_output();
    assert_eq!(last_index(&raft), 13);
}

fn allow(raft: &mut Raft, bytes: usize, small_bytes: usize, bytes_max: usize) -> u64 {
    raft.limit_appends(Some(Allowance { bytes, small_bytes, bytes_max }));
    raft.take_output();
    last_index(raft)
}

#[test]
fn each_proposal_queue_overdraws_an_allowance_only_once() {
    let mut raft = three();
    allow(&mut raft, 1, 0, 0);
    for number in 1..=3 {
        pass(&mut raft, message(2, 1, 2, forward(number)));
    }
    (1..=2).for_each(|ticket| raft.submit(0, Ticket(ticket), payload(b"own")));
    raft.take_output();
    (0..100).for_each(|_| assert_eq!(allow(&mut raft, 0, 0, 0), 13));
    assert_eq!(allow(&mut raft, 1, 0, 0), 15);
    raft.limit_appends(None);
    raft.take_output();
    let batch = |index| match &raft.entry(Index(index)).unwrap().body {
        EntryBody::Batch { origin, seq, .. } => (origin.0, seq.0),
        other => panic!("{other:?}"),
    };
    assert_eq!([12, 13, 14, 15, 16].map(batch), [(2, 1), (1, 1), (2, 2), (1, 2), (2, 3)]);
}

#[test]
fn small_batches_of_other_queues_pass_one_that_does_not_fit() {
    let mut raft = three();
    allow(&mut raft, 1, 0, 500_000);
    raft.submit(0, Ticket(1), payload(&vec![0; 600_000]));
    raft.submit(0, Ticket(2), payload(b"behind it"));
    (1..=4).for_each(|number| _ = pass(&mut raft, message(2, 1, 2, forward(number))));
    assert_eq!(last_index(&raft), 12);
    assert_eq!([1, 1, 1000].map(|small| allow(&mut raft, 0, small, 500_000)), [13, 13, 15]);
    assert_eq!(allow(&mut raft, 0, 1000, 700_000), 17);
}

#[test]
fn the_log_advances_while_batches_wait_for_an_allowance() {
    let mut raft = three();
    raft.set_now(at(T / 2));
    assert_eq!(allow(&mut raft, 0, 0, 0), 11, "nothing waits");
    raft.submit(0, Ticket(1), payload(&vec![0; 600_000]));
    raft.take_output();
    assert_eq!(allow(&mut raft, 0, 0, 0), 12);
    assert_eq!(raft.entry(Index(12)).unwrap().body, EntryBody::Tick);
    raft.set_now(at(T));
    assert_eq!(allow(&mut raft, 0, 0, 0), 12, "no quorum has confirmed the last one");
}
