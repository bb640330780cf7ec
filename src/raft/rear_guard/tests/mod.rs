mod fatal;
mod stalls;
mod world;

use crate::raft::message::Body;
use crate::raft::testing::{
    T, accepted, append, applicant, at, configuration, entry, leader_of, message, noop, pass,
    payload, sent_to, settled_leader, tick_at, voter,
};
use crate::raft::types::{EntryBody, Index, MemberId, Seq, Ticket};
use crate::raft::{GiveUpReason, MembershipError, Output, Raft};

fn batch(origin: u64, seq: u64) -> EntryBody {
    let payload = payload(&[seq as u8]);
    EntryBody::Batch { origin: MemberId(origin), stream: 0, seq: Seq(seq), payload }
}

/// The commit indexes in the requests sent to member `to`.
fn told(output: &Output, to: u64) -> Vec<u64> {
    let commit = |body: &Body| match body {
        Body::AppendRequest { commit_index, .. } => Some(commit_index.0),
        _ => None,
    };
    sent_to(output, to).into_iter().filter_map(commit).collect()
}

fn guarded_leader(voters: &[u64]) -> Raft {
    let mut raft = settled_leader(configuration(voters, &[], &[]), &voters[1..]);
    raft.set_rear_guard(true);
    raft.set_applied(Index(11));
    raft
}

/// A leader that has committed entry 12, a batch from member 2, but has not applied it yet.
fn applying_leader() -> Raft {
    let mut raft = guarded_leader(&[1, 2, 3]);
    let forward = Body::Forward { stream: 0, seq: Seq(1), payload: payload(b"x") };
    pass(&mut raft, message(2, 1, 2, forward));
    let output = pass(&mut raft, message(2, 1, 2, accepted(12, 0)));
    assert_eq!((output.committed.len(), output.messages.len()), (1, 0));
    raft
}

fn guarded_follower() -> Raft {
    let mut raft = voter(2, &[1, 2, 3]);
    raft.set_rear_guard(true);
    pass(&mut raft, message(1, 2, 2, append((10, 1), 10, vec![noop(11, 2)])));
    raft
}

#[test]
fn followers_learn_of_a_commit_only_after_the_leader_has_applied_it() {
    let mut raft = applying_leader();
    let heartbeats = tick_at(&mut raft, 20);
    assert_eq!((told(&heartbeats, 2), told(&heartbeats, 3)), (vec![11], vec![11]));
    assert!(raft.awaits_applied());
    raft.set_applied(Index(12));
    let output = raft.take_output();
    assert_eq!((told(&output, 2), told(&output, 3)), (vec![12], vec![]), "only 2 has a client");
    assert!(!raft.awaits_applied());
}

#[test]
fn a_commit_and_new_entries_of_one_pass_share_a_message() {
    for (applied, commit) in [(12, 12), (11, 11)] {
        let mut raft = guarded_leader(&[1, 2, 3]);
        let forward = |seq| Body::Forward { stream: 0, seq: Seq(seq), payload: payload(b"x") };
        pass(&mut raft, message(2, 1, 2, forward(1)));
        raft.step(message(2, 1, 2, accepted(12, 0)));
        assert_eq!(pass(&mut raft, message(2, 1, 2, forward(2))).messages, []);
        raft.set_applied(Index(applied));
        assert_eq!(told(&raft.take_output(), 2), [commit], "entries never wait for a slow apply");
    }
}

#[test]
fn a_reader_learns_of_its_index_as_soon_as_the_leader_has_applied_it() {
    let mut raft = applying_leader();
    raft.count_readers(true);
    let output = pass(&mut raft, message(3, 1, 2, Body::ReadIndexRequest { id: 1 }));
    assert!(told(&output, 3).is_empty());
    raft.set_applied(Index(12));
    assert_eq!(told(&raft.take_output(), 3), [12]);
}

#[test]
fn a_former_leader_acknowledges_nothing_until_it_has_survived_its_commits() {
    let mut raft = applying_leader();
    let output = pass(&mut raft, message(2, 1, 3, append((12, 2), 11, vec![noop(13, 3)])));
    assert_eq!(output.messages, []);
    raft.set_applied(Index(12));
    assert_eq!(sent_to(&raft.take_output(), 2), [&accepted(13, 0)]);
}

#[test]
fn a_former_leader_acknowledges_once_its_successor_has_survived_its_commits() {
    let mut raft = applying_leader();
    let output = pass(&mut raft, message(2, 1, 3, append((12, 2), 12, vec![noop(13, 3)])));
    assert_eq!(sent_to(&output, 2), [&accepted(13, 0)]);
}

#[test]
fn a_guarded_follower_ignores_keepalive_commits_and_pauses_timeouts() {
    let mut raft = guarded_follower();
    raft.submit(0, Ticket(1), payload(&[1]));
    raft.take_output();
    pass(&mut raft, message(1, 2, 2, append((11, 2), 11, vec![entry(12, 2, batch(2, 1))])));
    for ms in (0..20 * T).step_by(20) {
        raft.step(message(1, 2, 2, Body::Busy { leads: true, commit_index: Index(12) }));
        let output = tick_at(&mut raft, ms);
        assert_eq!((output.committed, output.given_up), (vec![], vec![]));
    }
    let output = pass(&mut raft, message(1, 2, 2, append((12, 2), 12, Vec::new())));
    assert_eq!(output.committed[0].ticket, Some(Ticket(1)));
}

#[test]
fn a_leader_pauses_request_timeouts_while_followers_are_busy() {
    let mut raft = guarded_leader(&[1, 2, 3]);
    raft.submit(0, Ticket(1), payload(&[1]));
    for ms in (0..20 * T).step_by(20) {
        raft.step(message(2, 1, 2, Body::Busy { leads: false, commit_index: Index(11) }));
        assert_eq!(tick_at(&mut raft, ms).given_up, []);
    }
    let given_up = (20..30).flat_map(|step| tick_at(&mut raft, step * T).given_up);
    assert_eq!(given_up.count(), 1, "the time-out runs again once they are silent");
}

#[test]
fn a_new_leader_changes_no_membership_until_it_has_survived_its_log() {
    let mut raft = leader_of(configuration(&[1, 2, 3], &[], &[]));
    raft.set_rear_guard(true);
    raft.set_applied(Index(10));
    pass(&mut raft, message(2, 1, 2, accepted(11, 0)));
    assert_eq!(raft.admit(applicant("new", 77)), Err(MembershipError::NoEntryOfOwnTerm));
    raft.set_applied(Index(11));
    assert_eq!(raft.admit(applicant("new", 77)), Ok(Index(12)));
}

#[test]
fn a_new_leader_that_holds_back_its_log_admits_members() {
    let mut raft = leader_of(configuration(&[1, 2, 3], &[], &[]));
    raft.set_rear_guard(true);
    raft.set_applied(Index(10));
    raft.set_holding_back(true);
    assert_eq!(raft.admit(applicant("new", 77)), Err(MembershipError::NoEntryOfOwnTerm));
    pass(&mut raft, message(2, 1, 2, accepted(11, 0)));
    assert_eq!(raft.admit(applicant("new", 77)), Ok(Index(12)));
}

#[test]
fn a_leader_that_removes_itself_reports_the_commit_before_it_steps_down() {
    let mut raft = guarded_leader(&[1, 2, 3]);
    raft.remove(MemberId(1)).unwrap();
    raft.take_output();
    for index in [12, 13] {
        raft.step(message(2, 1, 2, accepted(index, 0)));
        pass(&mut raft, message(3, 1, 2, accepted(index, 0)));
    }
    assert!(raft.is_leader() && raft.commit_index() == Index(13));
    raft.set_applied(Index(13));
    assert_eq!(told(&raft.take_output(), 3), [13]);
    assert!(!raft.is_leader());
}

#[test]
fn recovery_empties_the_batches_from_the_fatal_entry_on_and_keeps_those_before() {
    let mut raft = guarded_follower();
    raft.submit(0, Ticket(1), payload(&[1]));
    raft.take_output();
    let tail = [(12, batch(1, 1)), (13, batch(1, 2)), (14, batch(2, 1))];
    let tail = tail.map(|(index, body)| entry(index, 2, body)).to_vec();
    pass(&mut raft, message(1, 2, 2, append((11, 2), 11, tail)));
    raft.peer_unreachable(MemberId(1));
    raft.submit(0, Ticket(2), payload(&[2]));
    raft.set_now(at(10 * T));
    let notice = (9, payload(b"notice"));
    assert_eq!(raft.force_recover_skipping(raft.last_log_id(), Index(13), notice), Ok(Index(15)));
    let output = raft.take_output();
    let payloads = output.committed.iter().filter_map(|it| match &it.entry.body {
        EntryBody::Batch { payload, .. } => Some((it.entry.index.0, payload.as_slice())),
        _ => None,
    });
    let expected: [(u64, &[u8]); 4] = [(12, &[1]), (13, &[]), (14, &[]), (17, b"notice")];
    assert_eq!(payloads.collect::<Vec<_>>(), expected);
    assert!(output.committed.iter().all(|it| it.ticket.is_none()));
    let reasons: Vec<_> = output.given_up.iter().map(|it| it.reason).collect();
    assert_eq!(reasons, [GiveUpReason::OutcomeUnknown, GiveUpReason::NeverSent]);
}
