use super::message::{DURATION_BITS, Request, Response};
use crate::raft::message::Body;
use crate::raft::testing::{
    T, accepted, append, at, config, configuration, entry, member_of, message, noop, pass, payload,
    sent_to, settled_leader, voter,
};
use crate::raft::types::{Entry, EntryBody, Index, MemberId, Millis, Payload, Seq, Stream, Ticket};
use crate::raft::{Config, Output, Raft};

const CHANNEL: Stream = 9;
/// The duration of a lease, and how long the leader waits for one.
const D: Millis = T / 2;
const G: Millis = D + D / 8 + 2;

fn acquire(asked_ms: Millis) -> Body {
    Body::ReadIndexRequest { id: Request::Acquire { asked_ms }.to_id() }
}

fn release(asked_ms: Millis) -> Body {
    Body::ReadIndexRequest { id: Request::Release { asked_ms }.to_id() }
}

fn grant(asked_ms: Millis, index: u64) -> Body {
    let id = Response::Grant { asked_ms, duration_ms: D }.to_id();
    Body::ReadIndexResponse { id, index: Index(index), at_ms: 1_000 }
}

fn recall() -> Body {
    Body::ReadIndexResponse { id: Response::Recall.to_id(), index: Index::ZERO, at_ms: 1_000 }
}

fn announcement(index: u64, term: u64, duration_ms: Millis) -> Entry {
    let seq = Seq(index << DURATION_BITS | duration_ms);
    let (origin, payload) = (MemberId::NONE, Payload::empty());
    entry(index, term, EntryBody::Batch { origin, stream: CHANNEL, seq, payload })
}

/// Reads the lease clock and ends the pass.
fn advance(raft: &mut Raft, clock_ms: Millis) -> Output {
    raft.advance_leases(clock_ms);
    raft.take_output()
}

/// A pass of member 1 in which it receives a message of term 2.
fn receive(raft: &mut Raft, from: u64, body: Body, clock_ms: Millis) -> Output {
    raft.step(message(from, 1, 2, body));
    advance(raft, clock_ms)
}

fn responses(output: &Output, to: u64) -> Vec<Body> {
    let is_response = |body: &&Body| matches!(body, Body::ReadIndexResponse { .. });
    sent_to(output, to).into_iter().filter(is_response).cloned().collect()
}

/// Appends an entry that all of `peers` acknowledge.
fn write(raft: &mut Raft, peers: &[u64]) {
    raft.tick_entry();
    raft.take_output();
    acknowledge_all(raft, peers);
}

fn acknowledge_all(raft: &mut Raft, peers: &[u64]) {
    for id in peers {
        pass(raft, message(*id, 1, 2, accepted(raft.last_log_id().index.0, 0)));
    }
}

/// The leader of `voters`, which has appended the announcement of `D` as entry 12.
fn announcing_leader(voters: &[u64]) -> Raft {
    let mut raft = settled_leader(configuration(voters, &[], &[]), &voters[1..]);
    raft.allow_leases(CHANNEL);
    raft.count_readers(true);
    assert_eq!(responses(&receive(&mut raft, 2, acquire(0), 0), 2), []);
    assert_eq!((raft.announced_lease_ms(), raft.last_log_id().index), (D, Index(12)));
    raft
}

/// A leader of three that has committed entry 12, and granted member 2 a lease at time 10.
fn granting_leader() -> Raft {
    let mut raft = announcing_leader(&[1, 2, 3]);
    acknowledge_all(&mut raft, &[2, 3]);
    assert_eq!(responses(&receive(&mut raft, 2, acquire(5), 10), 2), [grant(5, 12)]);
    raft
}

/// Member 2, which has committed entry 12 and asked member 1 for a lease at time 10.
fn asking_follower() -> Raft {
    let mut raft = voter(2, &[1, 2, 3]);
    raft.allow_leases(CHANNEL);
    raft.want_lease(true);
    let entries = vec![noop(11, 2), announcement(12, 2, D)];
    pass(&mut raft, message(1, 2, 2, append((10, 1), 12, entries)));
    assert_eq!(sent_to(&advance(&mut raft, 10), 1), [&acquire(10)]);
    raft
}

fn holder() -> Raft {
    let mut raft = asking_follower();
    pass(&mut raft, message(1, 2, 2, grant(10, 12)));
    assert!(raft.advance_leases(11).is_some());
    raft
}

/// Member 1, just elected for term 2, whose no-op follows these announcements and is on a quorum.
fn successor(announced: &[Millis]) -> Raft {
    let mut raft = voter(1, &[1, 2, 3]);
    raft.allow_leases(CHANNEL);
    raft.count_readers(true);
    let entries = (11..).zip(announced).map(|(index, ms)| announcement(index, 1, *ms)).collect();
    pass(&mut raft, message(3, 1, 1, append((10, 1), 10, entries)));
    raft.campaign_now().unwrap();
    pass(&mut raft, message(2, 1, 2, Body::VoteResponse { granted: true }));
    acknowledge_all(&mut raft, &[2]);
    raft
}

#[test]
fn no_lease_is_granted_before_its_announcement_is_committed() {
    let mut raft = announcing_leader(&[1, 2, 3]);
    raft.step(message(2, 1, 2, accepted(12, 0)));
    assert_eq!(responses(&receive(&mut raft, 2, acquire(1), 1), 2), []);
    assert_eq!(raft.commit_index(), Index(12));
    assert_eq!(responses(&receive(&mut raft, 2, acquire(2), 2), 2), [grant(2, 12)]);
}

#[test]
fn a_grant_waits_for_a_quorum_to_confirm_the_leader() {
    let mut raft = announcing_leader(&[1, 2, 3, 4, 5]);
    acknowledge_all(&mut raft, &[2, 3, 4, 5]);
    raft.step(message(2, 1, 2, Body::ReadIndexRequest { id: 1 }));
    assert_eq!(responses(&receive(&mut raft, 2, acquire(5), 10), 2), []);
    assert_eq!(raft.lease_holders().collect::<Vec<_>>(), [MemberId(2)]);
    let confirm = |id| responses(&pass(&mut raft, message(id, 1, 2, accepted(12, 1))), 2);
    let read = Body::ReadIndexResponse { id: 1, index: Index(12), at_ms: 1_000 };
    assert_eq!([2, 3, 4, 5].map(confirm).concat(), [read, grant(5, 12)]);
}

#[test]
fn the_leader_commits_only_what_every_holder_has() {
    let mut raft = granting_leader();
    write(&mut raft, &[3]);
    assert_eq!(raft.commit_index(), Index(12));
    acknowledge_all(&mut raft, &[2]);
    assert_eq!(raft.commit_index(), Index(13));
}

#[test]
fn a_silent_holder_delays_commits_for_one_lease_and_its_margin() {
    let mut raft = granting_leader();
    write(&mut raft, &[3]);
    raft.peer_unreachable(MemberId(2));
    assert_eq!(advance(&mut raft, 10 + G - 1).committed, []);
    assert_eq!(advance(&mut raft, 10 + G).committed.len(), 1);
}

#[test]
fn a_renewal_extends_the_wait_but_a_duplicate_does_not() {
    let mut raft = granting_leader();
    assert_eq!(responses(&receive(&mut raft, 2, acquire(15), 20), 2), [grant(15, 12)]);
    for asked_ms in [15, 5] {
        assert_eq!(responses(&receive(&mut raft, 2, acquire(asked_ms), 30), 2), []);
    }
    write(&mut raft, &[3]);
    assert_eq!(advance(&mut raft, 20 + G - 1).committed, []);
    assert_eq!(advance(&mut raft, 20 + G).committed.len(), 1);
}

#[test]
fn a_holder_that_acknowledges_nothing_loses_its_lease() {
    let mut raft = granting_leader();
    write(&mut raft, &[3]);
    let ask = |ms| responses(&receive(&mut raft, 2, acquire(ms), ms), 2).len();
    assert_eq!([20, 30, 40, 20 + G].map(ask), [1, 0, 0, 0]);
    assert_eq!(raft.commit_index(), Index(13));
}

#[test]
fn a_member_that_returns_after_a_pause_gets_no_lease_until_it_has_caught_up() {
    let mut raft = granting_leader();
    advance(&mut raft, 10 + G);
    write(&mut raft, &[3]);
    assert_eq!(responses(&receive(&mut raft, 2, acquire(95), 100), 2), []);
    acknowledge_all(&mut raft, &[2]);
    assert_eq!(responses(&receive(&mut raft, 2, acquire(105), 110), 2), [grant(105, 13)]);
}

#[test]
fn a_release_ends_the_wait_unless_a_later_request_was_granted() {
    let mut raft = granting_leader();
    write(&mut raft, &[3]);
    assert_eq!(receive(&mut raft, 2, release(4), 11).committed, []);
    assert_eq!(receive(&mut raft, 2, release(5), 11).committed.len(), 1);
    acknowledge_all(&mut raft, &[2]);
    assert_eq!(responses(&receive(&mut raft, 2, acquire(5), 12), 2), []);
}

#[test]
fn a_removed_holder_is_waited_for() {
    let mut raft = granting_leader();
    raft.remove(MemberId(2)).unwrap();
    acknowledge_all(&mut raft, &[2, 3]);
    acknowledge_all(&mut raft, &[3]);
    assert!(raft.configuration().member(MemberId(2)).is_none());
    assert_eq!(receive(&mut raft, 2, acquire(20), 20).committed, []);
    assert_eq!(advance(&mut raft, 10 + G).committed.len(), 1);
}

#[test]
fn only_members_that_serve_clients_get_leases_and_only_if_they_are_allowed() {
    for (from, is_allowed, asks) in [(2, true, true), (4, true, false), (2, false, false)] {
        let mut raft = settled_leader(configuration(&[1, 2, 3], &[], &[4]), &[2]);
        if is_allowed {
            raft.allow_leases(CHANNEL);
        }
        raft.step(message(from, 1, 2, acquire(1)));
        assert_eq!(raft.awaits_lease_clock(), asks);
    }
    let mut learner = member_of(4, configuration(&[1, 2, 3], &[], &[4]));
    learner.want_lease(true);
    assert!(!learner.wants_lease());
}

#[test]
fn a_new_leader_waits_for_the_announced_duration_whatever_its_own_settings() {
    let mut raft = successor(&[8 * D]);
    assert!(raft.awaits_lease_clock());
    let end_ms = 1_000 + 8 * D + D + 2;
    for ms in [1_000, end_ms - 1] {
        let output = receive(&mut raft, 2, acquire(ms), ms);
        assert_eq!((responses(&output, 2), output.committed), (vec![], vec![]));
        assert_eq!(raft.announced_lease_ms(), 8 * D, "the next leader must wait as well");
    }
    assert_eq!(advance(&mut raft, end_ms).committed.len(), 2);
    advance(&mut raft, end_ms + 1);
    assert_eq!(raft.announced_lease_ms(), D);
}

#[test]
fn a_new_leader_grants_nothing_while_it_waits() {
    let mut raft = successor(&[D]);
    receive(&mut raft, 2, acquire(1), 1);
    assert_eq!(raft.lease_holders().count(), 0);
}

#[test]
fn a_new_leader_does_not_wait_if_leases_have_ended() {
    assert_eq!(successor(&[D, 0]).commit_index(), Index(13));
}

#[test]
fn a_forced_recovery_waits_for_the_leases_of_the_old_cluster() {
    let mut raft = holder();
    raft.peer_unreachable(MemberId(1));
    raft.set_now(at(10 * T));
    let index = raft.force_recover(raft.last_log_id()).unwrap();
    assert_eq!(advance(&mut raft, 1_000).committed, []);
    advance(&mut raft, 1_000 + G);
    assert!(raft.commit_index() > index);
}

#[test]
fn another_duration_is_announced_only_after_all_leases_have_ended() {
    let mut raft = granting_leader();
    raft.set_config(Config { election_timeout_ms: T / 2, ..config() });
    assert_eq!(responses(&advance(&mut raft, 11), 2), [recall()]);
    assert_eq!(responses(&advance(&mut raft, 12), 2), []);
    assert_eq!(responses(&receive(&mut raft, 2, acquire(15), 20), 2), [recall()], "it was lost");
    assert_eq!(raft.announced_lease_ms(), D);
    receive(&mut raft, 2, release(15), 21);
    assert_eq!(raft.announced_lease_ms(), D / 2);
}

#[test]
fn leases_end_when_no_member_asks_for_them() {
    let mut raft = granting_leader();
    advance(&mut raft, 10 + 2 * T - 1);
    assert_eq!(raft.announced_lease_ms(), D);
    advance(&mut raft, 10 + 2 * T);
    assert_eq!(raft.announced_lease_ms(), 0);
}

#[test]
fn a_transfer_ends_all_leases_before_the_target_campaigns() {
    let mut raft = granting_leader();
    raft.transfer_leadership(Some(MemberId(3))).unwrap();
    assert!(raft.awaits_lease_clock());
    let output = advance(&mut raft, 11);
    assert_eq!((responses(&output, 2), sent_to(&output, 3)), (vec![recall()], vec![]));
    receive(&mut raft, 2, release(5), 12);
    assert_eq!(raft.announced_lease_ms(), 0);
    assert_eq!(sent_to(&receive(&mut raft, 3, accepted(13, 0), 13), 3), [&Body::TimeoutNow]);
}

#[test]
fn a_leader_that_is_being_removed_recalls_its_leases() {
    let mut raft = granting_leader();
    raft.remove(MemberId(1)).unwrap();
    assert!(raft.awaits_lease_clock());
    assert_eq!(responses(&advance(&mut raft, 11), 2), [recall()]);
}

#[test]
fn a_read_index_covers_early_commits_until_the_announcement_is_committed() {
    let mut raft = settled_leader(configuration(&[1, 2, 3], &[], &[]), &[2, 3]);
    raft.allow_leases(CHANNEL);
    raft.set_rear_guard(true);
    raft.commit_early(true);
    let forward = |seq| Body::Forward { stream: 0, seq: Seq(seq), payload: payload(b"x") };
    for body in [forward(1), acquire(0), forward(2)] {
        receive(&mut raft, 2, body, 0);
    }
    assert_eq!(raft.read_index_for(MemberId(3)), Index(12));
    receive(&mut raft, 3, accepted(13, 0), 0);
    assert_eq!(raft.read_index_for(MemberId(3)), Index(13));
}

#[test]
fn a_lease_lasts_from_the_request_and_not_from_the_grant() {
    let mut raft = asking_follower();
    assert_eq!(raft.advance_leases(11), None);
    pass(&mut raft, message(1, 2, 2, grant(10, 12)));
    assert!(raft.advance_leases(10 + D - 1).is_some());
    assert_eq!(raft.advance_leases(10 + D), None);
}

#[test]
fn a_lease_needs_the_log_up_to_its_index_and_covers_uncommitted_entries() {
    let mut raft = asking_follower();
    pass(&mut raft, message(1, 2, 2, grant(10, 13)));
    assert_eq!(raft.advance_leases(11), None);
    pass(&mut raft, message(1, 2, 2, append((12, 2), 12, vec![noop(13, 2), noop(14, 2)])));
    assert_eq!(raft.advance_leases(11).unwrap().through, Index(14));
}

#[test]
fn entries_of_a_former_leader_do_not_count_toward_a_lease() {
    let mut raft = holder();
    pass(&mut raft, message(1, 2, 2, append((12, 2), 12, vec![noop(13, 2)])));
    pass(&mut raft, message(3, 2, 3, append((12, 2), 12, Vec::new())));
    assert_eq!(sent_to(&advance(&mut raft, 30), 3), [&acquire(30)]);
    pass(&mut raft, message(3, 2, 3, grant(30, 13)));
    assert_eq!(raft.advance_leases(31), None);
}

#[test]
fn a_lease_ends_with_its_term() {
    let mut raft = holder();
    pass(&mut raft, message(3, 2, 3, append((12, 2), 12, Vec::new())));
    assert_eq!(raft.advance_leases(12), None);
    pass(&mut raft, message(1, 2, 2, grant(10, 12)));
    assert_eq!(raft.advance_leases(12), None);
}

#[test]
fn a_holder_that_releases_its_lease_ignores_the_grants_in_flight() {
    let by_recall = |raft: &mut Raft| pass(raft, message(1, 2, 2, recall()));
    let by_caller = |raft: &mut Raft| {
        raft.want_lease(false);
        assert_eq!(raft.advance_leases(31), None);
        raft.take_output()
    };
    for end in [by_recall, by_caller] {
        let mut raft = holder();
        assert_eq!(sent_to(&advance(&mut raft, 30), 1), [&acquire(30)]);
        assert_eq!(sent_to(&end(&mut raft), 1), [&release(30)]);
        raft.want_lease(true);
        assert_eq!(raft.advance_leases(32), None);
        pass(&mut raft, message(1, 2, 2, grant(30, 12)));
        assert_eq!(raft.advance_leases(33), None);
    }
}

#[test]
fn a_lease_is_renewed_four_times_whatever_the_holders_settings() {
    let mut raft = holder();
    raft.set_config(Config { election_timeout_ms: 100 * T, heartbeat_interval_ms: T, ..config() });
    let requests = (11..=10 + D).map(|ms| advance(&mut raft, ms).messages.len());
    assert_eq!(requests.sum::<usize>(), 4);
}

#[test]
fn a_lease_estimates_the_leaders_time_from_the_arrival_of_the_grant() {
    assert_eq!(holder().advance_leases(11 + 40).unwrap().at_ms, 1_000 + 40);
}

#[test]
fn a_leader_holds_a_lease_up_to_its_commit_index() {
    let mut raft = granting_leader();
    raft.want_lease(true);
    assert_eq!(raft.advance_leases(11), None);
    raft.take_output();
    pass(&mut raft, message(3, 1, 2, accepted(12, 1)));
    pass(&mut raft, message(2, 1, 2, accepted(12, 1)));
    raft.tick_entry();
    assert_eq!(raft.advance_leases(12).unwrap().through, Index(12));
    acknowledge_all(&mut raft, &[2]);
    assert_eq!(raft.advance_leases(13).unwrap().through, Index(13));
}

#[test]
fn malformed_lease_messages_are_ignored() {
    let mut raft = asking_follower();
    raft.submit_read(0, Ticket(1));
    raft.take_output();
    let id = Response::Grant { asked_ms: 10, duration_ms: D }.to_id();
    let response = |id, at_ms| Body::ReadIndexResponse { id, index: Index(12), at_ms };
    for body in [grant(11, 12), response(id, u64::MAX), response(u64::MAX, 1_000)] {
        assert_eq!(pass(&mut raft, message(1, 2, 2, body)).reads, []);
        assert_eq!(raft.advance_leases(12), None);
    }
    let mut raft = granting_leader();
    for id in [u64::MAX, 1 << 62 | 1, 2 << 62 | 9 << DURATION_BITS | 1] {
        assert_eq!(receive(&mut raft, 2, Body::ReadIndexRequest { id }, 11).messages, []);
    }
    assert_eq!(raft.lease_holders().count(), 1);
}

/// A leader of three that has committed entry 12, and alone holds a lease.
fn sole_holder() -> Raft {
    let mut raft = settled_leader(configuration(&[1, 2, 3], &[], &[]), &[2, 3]);
    raft.allow_leases(CHANNEL);
    raft.count_readers(true);
    raft.set_rear_guard(true);
    raft.commit_early(true);
    raft.want_lease(true);
    advance(&mut raft, 0);
    acknowledge_all(&mut raft, &[2, 3]);
    advance(&mut raft, D);
    [2, 3].into_iter().for_each(|id| _ = receive(&mut raft, id, accepted(12, 1), D));
    raft
}

#[test]
fn a_lease_for_the_leader_only_covers_early_commits() {
    let mut raft = sole_holder();
    assert!(raft.may_commit_early(MemberId(1), MemberId(2), Index(12)));
    receive(&mut raft, 2, Body::Forward { stream: 0, seq: Seq(1), payload: payload(b"x") }, D);
    raft.tick_entry();
    assert_eq!(raft.commit_index(), Index(12));
    assert_eq!(raft.advance_leases(D).unwrap().through, Index(13));
}

#[test]
fn a_follower_gets_a_lease_only_once_early_commits_have_ended() {
    let mut raft = sole_holder();
    assert_eq!(responses(&receive(&mut raft, 2, acquire(1), D), 2), []);
    assert!(!raft.may_commit_early(MemberId(1), MemberId(2), Index(12)));
    acknowledge_all(&mut raft, &[2, 3]);
    assert_eq!(responses(&receive(&mut raft, 2, acquire(2), D), 2), [grant(2, 13)]);
    advance(&mut raft, D + 2 * T - 1);
    assert!(raft.may_followers_lease());
    advance(&mut raft, D + 2 * T);
    assert!(!raft.may_followers_lease() && raft.announced_lease_ms() == D);
}
