use std::sync::Arc;

use crate::raft::message::Body;
use crate::raft::testing::{
    accepted, append, configuration, entry, member_of, message, noop, pass, payload, sent_to,
    settled_leader, tick_at,
};
use crate::raft::types::{
    Configuration, Entry, EntryBody, Index, MemberId, Seq, Stream, Term, Ticket,
};
use crate::raft::{Output, Raft, SnapshotState};

fn three() -> Configuration {
    configuration(&[1, 2, 3], &[], &[])
}

/// A batch of term 2.
fn batch(index: u64, origin: u64, seq: u64) -> Entry {
    let (origin, seq, payload) = (MemberId(origin), Seq(seq), payload(b"x"));
    entry(index, 2, EntryBody::Batch { origin, stream: 0, seq, payload })
}

fn enable(mut raft: Raft) -> Raft {
    raft.set_rear_guard(true);
    raft.commit_early(true);
    raft.set_applied(raft.commit_index());
    raft
}

/// Member 2, which follows member 1 in term 2 and has applied its no-op, entry 11.
fn follower(configuration: Configuration) -> Raft {
    let mut raft = member_of(2, configuration);
    pass(&mut raft, message(1, 2, 2, append((10, 1), 11, vec![noop(11, 2)])));
    enable(raft)
}

fn leader(configuration: Configuration) -> Raft {
    let peers: Vec<u64> = configuration.voters[1..].iter().map(|id| id.0).collect();
    let mut raft = enable(settled_leader(configuration, &peers));
    raft.count_readers(true);
    raft
}

/// Delivers entries of term 2 from a leader that has committed entry 11.
fn receive(raft: &mut Raft, entries: Vec<Entry>) -> Output {
    let previous = entries[0].index.0 - 1;
    pass(raft, message(1, 2, 2, append((previous, 2), 11, entries)))
}

fn forward(raft: &mut Raft, origin: u64, seq: u64) -> Output {
    let body = Body::Forward { stream: 0, seq: Seq(seq), payload: payload(b"x") };
    pass(raft, message(origin, 1, 2, body))
}

fn read_index(raft: &mut Raft, reader: u64) -> u64 {
    let output = pass(raft, message(reader, 1, 2, Body::ReadIndexRequest { id: 1 }));
    let index = |body: &Body| match body {
        Body::ReadIndexResponse { index, .. } => Some(index.0),
        _ => None,
    };
    sent_to(&output, reader).into_iter().find_map(index).unwrap()
}

fn response(id: u64, index: u64) -> Body {
    Body::ReadIndexResponse { id, index: Index(index), at_ms: 5 }
}

#[test]
fn a_follower_commits_its_own_batch_as_soon_as_it_comes_back() {
    let mut raft = follower(three());
    raft.submit(0, Ticket(7), payload(b"x"));
    raft.take_output();
    let output = receive(&mut raft, vec![batch(12, 2, 1)]);
    let tickets: Vec<_> = output.committed.iter().map(|it| it.ticket).collect();
    assert_eq!(tickets, [Some(Ticket(7))]);
}

#[test]
fn early_commit_needs_its_setting_and_the_rear_guard() {
    for disable in [Raft::commit_early, Raft::set_rear_guard] {
        let mut raft = follower(three());
        disable(&mut raft, false);
        assert_eq!(receive(&mut raft, vec![batch(12, 2, 1)]).committed, []);
    }
}

#[test]
fn only_own_batches_that_directly_follow_the_commit_index_commit_early() {
    let mut raft = follower(three());
    receive(&mut raft, vec![batch(12, 2, 1), batch(13, 2, 2), batch(14, 3, 1), batch(15, 2, 3)]);
    assert_eq!(raft.commit_index(), Index(13));
}

#[test]
fn a_follower_commits_early_only_if_it_forms_a_quorum_with_the_leader() {
    for (configuration, commit) in [
        (configuration(&[1, 2], &[], &[]), 12),
        (configuration(&[1, 2, 3], &[], &[4, 5]), 12),
        (configuration(&[1, 2, 4], &[1, 2, 3], &[]), 12),
        (configuration(&[1, 2, 3, 4], &[], &[]), 11),
        (configuration(&[1, 2, 4], &[1, 3, 4], &[]), 11),
        (configuration(&[1, 3, 4], &[], &[2]), 11),
        (configuration(&[1], &[], &[2]), 11),
    ] {
        let mut raft = follower(configuration.clone());
        receive(&mut raft, vec![batch(12, 2, 1)]);
        assert_eq!(raft.commit_index(), Index(commit), "{configuration:?}");
    }
}

#[test]
fn no_early_commit_counts_on_an_uncommitted_configuration() {
    let mut raft = follower(configuration(&[1, 2, 3], &[1, 2, 3, 4], &[]));
    let smaller = entry(13, 2, EntryBody::Configuration(Arc::new(three())));
    receive(&mut raft, vec![batch(12, 2, 1), smaller]);
    assert_eq!(raft.commit_index(), Index(11));
}

#[test]
fn no_early_commit_before_the_leader_has_reported_a_commit_of_its_term() {
    let mut raft = enable(member_of(2, three()));
    let inherited = Entry { term: Term(1), ..batch(11, 2, 1) };
    pass(&mut raft, message(1, 2, 2, append((10, 1), 10, vec![inherited, noop(12, 2)])));
    assert_eq!(raft.commit_index(), Index(10));
}

#[test]
fn an_acknowledged_entry_is_not_committed_early() {
    let mut raft = follower(three());
    let output = receive(&mut raft, vec![batch(12, 3, 1), batch(13, 2, 1)]);
    assert_eq!(sent_to(&output, 1), [&accepted(13, 0)]);
    pass(&mut raft, message(1, 2, 2, append((13, 2), 12, Vec::new())));
    assert_eq!(raft.commit_index(), Index(12), "the leader may be applying entry 13");
}

#[test]
fn no_early_commit_while_leases_may_exist() {
    const CHANNEL: Stream = 9;
    for (announced, commit) in [(1 << 20 | 50, 12), (2 << 20, 13)] {
        let mut raft = follower(three());
        raft.allow_leases(CHANNEL);
        let (origin, seq, payload) = (MemberId::NONE, Seq(announced), payload(b""));
        let body = EntryBody::Batch { origin, stream: CHANNEL, seq, payload };
        let entries = vec![entry(12, 2, body), batch(13, 2, 1)];
        pass(&mut raft, message(1, 2, 2, append((11, 2), 12, entries)));
        assert_eq!(raft.commit_index(), Index(commit));
    }
}

#[test]
fn a_follower_acknowledges_an_early_commit_only_after_applying_it() {
    let mut raft = follower(three());
    let output = receive(&mut raft, vec![batch(12, 2, 1), batch(13, 2, 2), batch(14, 3, 1)]);
    assert_eq!(output.messages, []);
    let heartbeat = pass(&mut raft, message(1, 2, 2, append((14, 2), 11, Vec::new())));
    assert_eq!(sent_to(&heartbeat, 1), [&accepted(11, 0)], "it still counts as alive");
    for (applied, acknowledged) in [(12, 12), (13, 14)] {
        raft.set_applied(Index(applied));
        assert_eq!(sent_to(&raft.take_output(), 1), [&accepted(acknowledged, 0)]);
    }
}

#[test]
fn an_early_commit_settles_nothing() {
    let mut raft = follower(three());
    receive(&mut raft, vec![batch(12, 2, 1)]);
    assert_eq!((raft.commit_index(), raft.settled_index()), (Index(12), Index(11)));
    pass(&mut raft, message(1, 2, 2, append((12, 2), 12, Vec::new())));
    assert_eq!(raft.settled_index(), Index(12));
}

#[test]
fn the_leader_sends_no_notification_for_an_early_commit() {
    for (is_on, notifications) in [(true, 0), (false, 1)] {
        let mut raft = leader(three());
        raft.commit_early(is_on);
        forward(&mut raft, 2, 1);
        let mut sent = pass(&mut raft, message(3, 1, 2, accepted(12, 0))).messages;
        raft.set_applied(Index(12));
        sent.extend(raft.take_output().messages);
        assert_eq!(sent.len(), notifications, "{sent:?}");
    }
}

#[test]
fn the_leader_notifies_a_follower_whose_batch_follows_an_uncommitted_entry() {
    let mut raft = leader(three());
    forward(&mut raft, 3, 1);
    forward(&mut raft, 2, 1);
    pass(&mut raft, message(2, 1, 2, accepted(13, 0)));
    raft.set_applied(Index(13));
    let output = raft.take_output();
    assert_eq!(sent_to(&output, 2), [&append((13, 2), 13, Vec::new())]);
    assert!(sent_to(&output, 3).is_empty());
}

#[test]
fn a_read_index_covers_what_another_follower_may_have_committed() {
    let mut raft = leader(three());
    for (origin, seq) in [(2, 1), (2, 2), (3, 1), (2, 3)] {
        forward(&mut raft, origin, seq);
    }
    assert_eq!((read_index(&mut raft, 3), read_index(&mut raft, 2)), (13, 11));
    raft.commit_early(false);
    assert_eq!(read_index(&mut raft, 3), 11);
}

#[test]
fn a_read_round_covers_what_a_follower_may_have_committed() {
    let mut raft = leader(three());
    forward(&mut raft, 2, 1);
    raft.submit_read(0, Ticket(1));
    raft.take_output();
    assert_eq!(pass(&mut raft, message(3, 1, 2, accepted(11, 1))).reads, []);
    let output = pass(&mut raft, message(3, 1, 2, accepted(12, 1)));
    assert_eq!(output.reads[0].index, Index(12));
}

#[test]
fn a_read_index_covers_early_commits_from_before_an_uncommitted_change() {
    let mut raft = leader(three());
    forward(&mut raft, 2, 1);
    raft.remove(MemberId(2)).unwrap();
    assert_eq!(raft.read_index_for(MemberId(3)), Index(12));
}

#[test]
fn a_read_index_covers_the_readers_own_early_commits() {
    let mut raft = follower(three());
    receive(&mut raft, vec![batch(12, 2, 1)]);
    raft.submit_read(0, Ticket(1));
    raft.take_output();
    assert_eq!(pass(&mut raft, message(1, 2, 2, response(1, 11))).reads[0].index, Index(12));
}

#[test]
fn a_read_asks_again_if_a_new_leader_may_drop_its_index() {
    let mut raft = follower(three());
    raft.submit_read(0, Ticket(1));
    tick_at(&mut raft, 1);
    assert_eq!(pass(&mut raft, message(1, 2, 2, response(1, 20))).reads, []);
    let output = pass(&mut raft, message(3, 2, 3, append((11, 2), 12, vec![noop(12, 3)])));
    assert!(sent_to(&output, 3).contains(&&Body::ReadIndexRequest { id: 1 }));
    assert_eq!(pass(&mut raft, message(3, 2, 3, response(1, 12))).reads[0].index, Index(12));
}

#[test]
fn a_snapshot_that_replaces_the_log_leaves_nothing_to_commit_early() {
    let mut raft = enable(member_of(2, three()));
    let entries = (11..=14).map(|index| noop(index, 1)).collect();
    raft.step(message(1, 2, 2, append((10, 1), 10, entries)));
    assert!(raft.install_snapshot(SnapshotState {
        last_index: Index(12),
        last_term: Term(2),
        last_at_ms: 5,
        configuration: Arc::new(three()),
        watermarks: Vec::new(),
    }));
    assert_eq!(raft.take_output().committed, []);
}
