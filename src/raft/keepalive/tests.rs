use crate::raft::message::Body;
use crate::raft::testing::{
    T, accepted, append, applicant, at, configuration, message, noop, pass, payload, sent_to,
    settled_leader, tick_at, voter,
};
use crate::raft::types::{Index, MemberId, Term, Ticket};
use crate::raft::{MembershipError, Raft, RoleKind};

const LEADS: Body = Body::Busy { leads: true, commit_index: Index::ZERO };
const FOLLOWS: Body = Body::Busy { leads: false, commit_index: Index::ZERO };

/// Member 2, which follows member 1 in term 1.
fn follower() -> Raft {
    let mut raft = voter(2, &[1, 2, 3]);
    pass(&mut raft, message(1, 2, 1, append((10, 1), 10, vec![])));
    assert_eq!(raft.leader_id(), Some(MemberId(1)));
    raft
}

/// Delivers the same message to `raft` every 20 ms until time `ms`.
fn busy_until(raft: &mut Raft, said: &crate::raft::message::Message, ms: u64) {
    while raft.now.monotonic_ms + 20 < ms {
        let now = raft.now.monotonic_ms + 20;
        raft.set_now(at(now));
        raft.step(said.clone());
        raft.tick();
        raft.take_output();
    }
}

#[test]
fn a_busy_leader_stays_leader_while_it_sends_keepalives() {
    let mut raft = follower();
    busy_until(&mut raft, &message(1, 2, 1, LEADS), 20 * T);
    assert_eq!((raft.leader_id(), raft.term()), (Some(MemberId(1)), Term(1)));
    let request = Body::PreVoteRequest { last_index: Index(10), last_term: Term(1) };
    let output = pass(&mut raft, message(3, 2, 2, request));
    assert!(output.messages.is_empty(), "its leader lives");
    tick_at(&mut raft, 23 * T);
    assert_eq!(raft.role_kind(), RoleKind::PreCandidate);
}

#[test]
fn requests_to_a_busy_leader_are_not_resent() {
    let mut raft = follower();
    raft.submit(0, Ticket(1), payload(b"x"));
    let forwards = |output: &crate::raft::Output| {
        sent_to(output, 1).iter().filter(|body| matches!(body, Body::Forward { .. })).count()
    };
    assert_eq!(forwards(&raft.take_output()), 1);
    let mut again = 0;
    for ms in (20..4 * T).step_by(20) {
        raft.set_now(at(ms));
        raft.step(message(1, 2, 1, LEADS));
        again += forwards(&tick_at(&mut raft, ms));
    }
    assert_eq!(again, 0);
    // If the leader is no longer busy and still does not acknowledge the batch, it never received
    // it.
    for ms in (4 * T..5 * T).step_by(20) {
        raft.set_now(at(ms));
        raft.step(message(1, 2, 1, append((10, 1), 10, vec![])));
        again += forwards(&tick_at(&mut raft, ms));
    }
    assert_eq!(again, 1);
}

#[test]
fn no_new_requests_are_sent_to_a_stalled_leader() {
    let mut raft = follower();
    busy_until(&mut raft, &message(1, 2, 1, LEADS), 2 * T);
    let (mut sent, mut given_up) = (0, 0);
    // Requests keep arriving and time out while the leader is busy.
    for ms in (2 * T..20 * T).step_by(20) {
        raft.set_now(at(ms));
        raft.submit(0, Ticket(ms), payload(b"x"));
        raft.submit_read(1, Ticket(ms));
        raft.step(message(1, 2, 1, LEADS));
        let output = tick_at(&mut raft, ms);
        sent += output.messages.len();
        given_up += output.given_up.len();
    }
    assert_eq!(sent, 0);
    assert!(given_up > 0);
    let output = pass(&mut raft, message(1, 2, 1, append((10, 1), 10, vec![])));
    let has = |is_it: fn(&&Body) -> bool| sent_to(&output, 1).iter().any(is_it);
    assert!(has(|body| matches!(body, Body::Forward { seq, .. } if seq.0 == 1)));
    assert!(has(|body| matches!(body, Body::ReadIndexRequest { .. })));
}

#[test]
fn a_keepalive_shows_liveness_but_acknowledges_nothing() {
    let mut raft = settled_leader(configuration(&[1, 2, 3], &[], &[]), &[2, 3]);
    raft.submit(0, Ticket(1), payload(b"x"));
    raft.submit_read(0, Ticket(2));
    raft.take_output();
    busy_until(&mut raft, &message(2, 1, 2, FOLLOWS), 4 * T);
    assert_eq!((raft.commit_index(), raft.status().pending_reads), (Index(11), 1));
    busy_until(&mut raft, &message(2, 1, 2, FOLLOWS), 20 * T);
    assert!(raft.is_leader());
    // The busy member keeps its node name; the unresponsive member's name can be reused.
    let refusal = raft.admit(applicant("slot-2", 70)).unwrap_err();
    assert!(matches!(refusal, MembershipError::SlotAlive { member: MemberId(2), .. }));
    assert!(raft.admit(applicant("slot-3", 71)).is_ok());
    tick_at(&mut raft, 22 * T);
    assert!(!raft.is_leader());
}

#[test]
fn a_members_own_pause_does_not_count_as_peer_silence() {
    let mut leader = settled_leader(configuration(&[1, 2, 3], &[], &[]), &[2, 3]);
    let mut deposed = leader.clone();
    tick_at(&mut deposed, 50 * T);
    assert!(!deposed.is_leader(), "it cannot know that it did not run");
    leader.set_now(at(50 * T));
    leader.resume(50 * T);
    tick_at(&mut leader, 50 * T);
    assert!(leader.is_leader());
    let mut cut_off = leader.clone();
    pass(&mut leader, message(2, 1, 2, accepted(11, 0)));
    tick_at(&mut leader, 51 * T - 1);
    assert!(leader.is_leader());
    tick_at(&mut cut_off, 51 * T);
    assert!(!cut_off.is_leader(), "from then on silence counts");

    let mut raft = follower();
    raft.set_now(at(50 * T));
    raft.resume(50 * T);
    let request = Body::PreVoteRequest { last_index: Index(10), last_term: Term(1) };
    let output = pass(&mut raft, message(3, 2, 2, request));
    assert!(output.messages.is_empty(), "its leader may have spoken");
    tick_at(&mut raft, 50 * T);
    assert_eq!(raft.leader_id(), Some(MemberId(1)));
    tick_at(&mut raft, 52 * T);
    assert_eq!(raft.leader_id(), None);
}

#[test]
fn timeouts_expire_even_if_every_pass_is_long() {
    let mut raft = follower();
    let passes = (1..).take_while(|pass| {
        raft.set_now(at(pass * T));
        raft.resume(T);
        raft.tick();
        raft.take_output();
        raft.leader_id().is_some()
    });
    assert!((4..=8).contains(&passes.count()));
}

#[test]
fn only_a_later_leaders_keepalive_changes_the_term() {
    for (term, body, expected) in [
        (3, FOLLOWS, (Term(1), Some(MemberId(1)))),
        (3, LEADS, (Term(3), Some(MemberId(3)))),
        (0, LEADS, (Term(1), Some(MemberId(1)))),
        // A term has only one leader.
        (1, LEADS, (Term(1), Some(MemberId(1)))),
    ] {
        let mut raft = follower();
        let output = pass(&mut raft, message(3, 2, term, body));
        assert!(output.messages.is_empty());
        assert_eq!((raft.term(), raft.leader_id()), expected);
    }
}

#[test]
fn a_keepalive_commits_entries_as_far_as_the_logs_match() {
    let leads = |commit_index| Body::Busy { leads: true, commit_index: Index(commit_index) };
    let mut raft = follower();
    pass(&mut raft, message(1, 2, 1, append((10, 1), 10, vec![noop(11, 1), noop(12, 1)])));
    let output = pass(&mut raft, message(1, 2, 1, leads(11)));
    assert_eq!(output.committed.iter().map(|it| it.entry.index.0).collect::<Vec<_>>(), [11]);
    pass(&mut raft, message(1, 2, 1, leads(99)));
    assert_eq!(raft.commit_index(), Index(12));

    // Entries from an earlier term may still be overwritten.
    let mut raft = follower();
    pass(&mut raft, message(1, 2, 1, append((10, 1), 10, vec![noop(11, 1)])));
    pass(&mut raft, message(3, 2, 2, leads(11)));
    assert_eq!((raft.term(), raft.commit_index()), (Term(2), Index(10)));
    pass(&mut raft, message(3, 2, 2, append((10, 1), 10, vec![noop(11, 2)])));
    pass(&mut raft, message(3, 2, 2, leads(11)));
    assert_eq!(raft.commit_index(), Index(11));
}
