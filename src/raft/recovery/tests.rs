use crate::raft::message::Body;
use crate::raft::recovery::{LogId, RecoverError};
use crate::raft::testing::{
    T, append, applicant, at, config, configuration, entry, member_of, message, pass, payload,
    tick_at, voter,
};
use crate::raft::types::{EntryBody, Index, MemberId, Seq, Term, Ticket};
use crate::raft::{Output, Raft};

/// The no-leader timeout of the test configuration, which exceeds four election timeouts.
const NO_LEADER_TIMEOUT: u64 = 500;

/// Whether the quorum is lost at `ms`.
fn is_lost_at(raft: &mut Raft, ms: u64) -> bool {
    raft.set_now(at(ms));
    raft.is_quorum_lost()
}

fn lost() -> Raft {
    let mut raft = voter(1, &[1, 2, 3]);
    assert!(is_lost_at(&mut raft, NO_LEADER_TIMEOUT));
    raft
}

fn batch(origin: u64, seq: u64) -> EntryBody {
    let payload = payload(&[origin as u8, seq as u8]);
    EntryBody::Batch { origin: MemberId(origin), stream: 0, seq: Seq(seq), payload }
}

fn pre_vote(from: u64) -> crate::raft::message::Message {
    message(from, 1, 2, Body::PreVoteRequest { last_index: Index(1), last_term: Term(1) })
}

fn own_batches(output: &Output) -> Vec<(u64, Option<Ticket>)> {
    let own = |committed: &crate::raft::Committed| match committed.entry.body {
        EntryBody::Batch { origin: MemberId(1), seq, .. } => Some((seq.0, committed.ticket)),
        _ => None,
    };
    output.committed.iter().filter_map(own).collect()
}

#[test]
fn a_quorum_is_lost_when_neither_a_leader_nor_a_majority_was_heard_for_long_enough() {
    let mut raft = voter(1, &[1, 2, 3]);
    assert!(!is_lost_at(&mut raft, NO_LEADER_TIMEOUT - 1));
    assert!(is_lost_at(&mut raft, NO_LEADER_TIMEOUT));
    pass(&mut raft, pre_vote(2));
    assert!(!is_lost_at(&mut raft, 2 * NO_LEADER_TIMEOUT - 1), "two of three are there");
    assert!(is_lost_at(&mut raft, 2 * NO_LEADER_TIMEOUT));
    pass(&mut raft, pre_vote(9));
    assert!(raft.is_quorum_lost(), "a stranger counts for nothing");
    pass(&mut raft, message(3, 1, 2, append((10, 1), 10, Vec::new())));
    assert!(!raft.is_quorum_lost(), "a leader is known");
    raft.peer_unreachable(MemberId(3));
    assert!(!is_lost_at(&mut raft, 3 * NO_LEADER_TIMEOUT - 1), "the time runs anew");
    assert!(is_lost_at(&mut raft, 3 * NO_LEADER_TIMEOUT));
}

#[test]
fn of_a_joint_configuration_both_halves_are_needed() {
    let mut raft = member_of(1, configuration(&[1, 2, 4], &[1, 2, 3], &[]));
    raft.set_now(at(NO_LEADER_TIMEOUT));
    pass(&mut raft, pre_vote(3));
    assert!(raft.is_quorum_lost(), "the incoming half has only this member");
    pass(&mut raft, pre_vote(2));
    assert!(!raft.is_quorum_lost());
}

#[test]
fn a_non_member_and_a_lone_voter_have_no_quorum_to_lose() {
    let mut outsider = member_of(4, configuration(&[1, 2, 3], &[], &[]));
    assert!(!is_lost_at(&mut outsider, 10 * NO_LEADER_TIMEOUT));
    let mut alone = voter(1, &[1]);
    assert!(!is_lost_at(&mut alone, 10 * NO_LEADER_TIMEOUT));
}

#[test]
fn a_joining_member_without_the_log_is_stranded_if_its_leader_dies() {
    let is_stranded_at = |raft: &mut Raft, ms| {
        raft.set_now(at(ms));
        raft.is_stranded()
    };
    let mut raft = Raft::join(config(), MemberId(12), at(0));
    assert!(!is_stranded_at(&mut raft, NO_LEADER_TIMEOUT - 1));
    assert!(is_stranded_at(&mut raft, NO_LEADER_TIMEOUT));
    assert!(!raft.is_quorum_lost(), "it knows of no quorum");
    // The leader sends only some of the entries that precede its admission.
    let batches = (1..=3).map(|n| entry(n, 1, batch(1, n))).collect();
    pass(&mut raft, message(1, 12, 1, append((0, 0), 3, batches)));
    assert!(!is_stranded_at(&mut raft, 2 * NO_LEADER_TIMEOUT));
    raft.peer_unreachable(MemberId(1));
    assert!(!is_stranded_at(&mut raft, 3 * NO_LEADER_TIMEOUT - 1), "the time runs anew");
    assert!(is_stranded_at(&mut raft, 3 * NO_LEADER_TIMEOUT));
    // Once it has its admission entry, it may have been promoted and may be the only survivor.
    let admitted = Raft::join(config(), MemberId(2), at(0));
    let mut admitted = Raft { log: raft.log.clone(), ..admitted };
    assert!(!is_stranded_at(&mut admitted, 10 * NO_LEADER_TIMEOUT));
}

/// Its promotion may have been committed without its knowledge.
#[test]
fn a_sole_surviving_learner_recovers_as_the_only_voter() {
    let mut learner = member_of(4, configuration(&[1, 2, 3], &[], &[4]));
    assert!(!is_lost_at(&mut learner, NO_LEADER_TIMEOUT - 1));
    assert!(is_lost_at(&mut learner, NO_LEADER_TIMEOUT));
    assert!(learner.force_recover(learner.last_log_id()).is_ok());
    let output = learner.take_output();
    assert_eq!(*output.configuration.unwrap(), configuration(&[4], &[], &[]));
    assert!(learner.is_leader() && learner.is_only_voter());
}

#[test]
fn recovery_requires_a_lost_quorum_and_the_right_log_id() {
    let mut raft = voter(1, &[1, 2, 3]);
    let last = raft.last_log_id();
    assert_eq!(last.to_string(), "1:10");
    assert_eq!(raft.force_recover(last), Err(RecoverError::QuorumNotLost));
    pass(&mut raft, message(3, 1, 2, append((10, 1), 10, Vec::new())));
    raft.set_now(at(10 * NO_LEADER_TIMEOUT));
    assert_eq!(raft.force_recover(last), Err(RecoverError::QuorumNotLost), "a leader is known");
    let mut raft = lost();
    for (term, index) in [(1, 9), (1, 11), (2, 10), (0, 0)] {
        let wrong = LogId { term: Term(term), index: Index(index) };
        assert_eq!(raft.force_recover(wrong), Err(RecoverError::WrongLastLogId { last }));
    }
    assert!(raft.take_output().is_empty());
    assert_eq!((raft.term(), raft.is_leader()), (Term(1), false));
    assert!(raft.force_recover(last).is_ok());
    assert_eq!(raft.force_recover(last), Err(RecoverError::QuorumNotLost), "it leads now");
}

#[test]
fn a_recovered_survivor_leads_alone_and_keeps_the_tail_of_its_log() {
    let mut raft = voter(1, &[1, 2, 3]);
    let joint = configuration(&[1, 2, 4], &[1, 2, 3], &[]);
    let tail = vec![
        entry(11, 1, batch(2, 1)),
        entry(12, 1, EntryBody::Configuration(std::sync::Arc::new(joint))),
    ];
    pass(&mut raft, message(2, 1, 1, append((10, 1), 10, tail)));
    raft.peer_unreachable(MemberId(2));
    raft.take_output();
    raft.set_now(at(NO_LEADER_TIMEOUT));
    let term = raft.term();
    assert_eq!(raft.force_recover(raft.last_log_id()), Ok(Index(13)));
    let output = raft.take_output();
    let indexes: Vec<u64> = output.committed.iter().map(|c| c.entry.index.0).collect();
    assert_eq!(indexes, [11, 12, 13, 14], "the tail, the configuration, the no-op");
    assert!(output.messages.is_empty());
    assert_eq!(*output.configuration.unwrap(), configuration(&[1], &[], &[]));
    assert!(raft.is_leader() && raft.is_only_voter());
    assert_eq!((raft.term(), raft.id()), (term.next(), MemberId(1)));
    assert!(!raft.is_quorum_lost());
    let admitted = raft.admit(applicant("slot-2", 77));
    assert_eq!(admitted, Ok(Index(15)), "ids go on where they were");
}

#[test]
fn pending_batches_run_once_after_recovery() {
    let mut raft = voter(1, &[1, 2, 3]);
    pass(&mut raft, message(2, 1, 2, append((10, 1), 10, Vec::new())));
    for ticket in 1..=3 {
        raft.submit(0, Ticket(ticket), payload(&[1, ticket as u8]));
        raft.take_output();
    }
    // The first batch has come back as an uncommitted entry. The others were lost with the leader.
    let tail = vec![entry(11, 2, batch(1, 1))];
    pass(&mut raft, message(2, 1, 2, append((10, 1), 10, tail)));
    raft.set_now(at(1));
    raft.peer_unreachable(MemberId(2));
    // The member is paused until then, which does not count toward request timeouts.
    tick_at(&mut raft, NO_LEADER_TIMEOUT);
    raft.submit(0, Ticket(4), payload(&[1, 4]));
    raft.set_now(at(NO_LEADER_TIMEOUT + 1));
    assert_eq!(raft.force_recover(raft.last_log_id()), Ok(Index(12)));
    let expected: Vec<_> = (1..=4).map(|n| (n, Some(Ticket(n)))).collect();
    let output = raft.take_output();
    assert_eq!(own_batches(&output), expected);
    assert!(output.given_up.is_empty());
}

#[test]
fn an_aborted_batch_leaves_no_gap() {
    let mut raft = voter(1, &[1, 2, 3]);
    pass(&mut raft, message(2, 1, 2, append((10, 1), 10, Vec::new())));
    raft.submit(0, Ticket(1), payload(&[1, 1]));
    raft.take_output();
    raft.peer_unreachable(MemberId(2));
    let ticks = (T..=NO_LEADER_TIMEOUT).step_by(T as usize);
    let given_up: usize = ticks.map(|ms| tick_at(&mut raft, ms).given_up.len()).sum();
    assert_eq!(given_up, 1);
    raft.submit(0, Ticket(2), payload(&[1, 2]));
    assert!(raft.force_recover(raft.last_log_id()).is_ok());
    assert_eq!(own_batches(&raft.take_output()), [(1, None), (2, Some(Ticket(2)))]);
}
