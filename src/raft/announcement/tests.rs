use crate::raft::testing::{
    Members, T, append, configuration, entry, message, noop, pass, settled_leader, voter,
};
use crate::raft::types::{EntryBody, Index, MemberId, Payload, Seq};

const STREAM: u16 = 3;

fn announcement(index: u64, term: u64, number: u64) -> crate::raft::types::Entry {
    let (origin, payload) = (MemberId::NONE, Payload::empty());
    let body = EntryBody::Batch { origin, stream: STREAM, seq: Seq(number), payload };
    entry(index, term, body)
}

#[test]
fn only_the_leader_announces_and_only_increasing_numbers() {
    let mut raft = settled_leader(configuration(&[1, 2, 3], &[], &[]), &[2]);
    assert_eq!(raft.announced(STREAM), Seq(0));
    assert!(raft.announce(STREAM, Seq(4)));
    assert!(!raft.announce(STREAM, Seq(4)) && !raft.announce(STREAM, Seq(3)));
    assert_eq!((raft.announced(STREAM), raft.announced(STREAM + 1)), (Seq(4), Seq(0)));
    assert!(!voter(2, &[1, 2, 3]).announce(STREAM, Seq(1)));
}

#[test]
fn an_announcement_that_is_replaced_loses_its_effect() {
    let mut raft = voter(2, &[1, 2, 3]);
    pass(&mut raft, message(1, 2, 2, append((10, 1), 10, vec![announcement(11, 2, 2)])));
    assert_eq!(raft.announced(STREAM), Seq(2));
    pass(&mut raft, message(3, 2, 3, append((10, 1), 10, vec![noop(11, 3)])));
    assert_eq!(raft.announced(STREAM), Seq(0));
}

#[test]
fn announcements_survive_failover_removal_and_compaction() {
    let mut members = Members::voters(3);
    assert!(members.get(1).announce(STREAM, Seq(2)));
    members.run(T);
    members.kill(1);
    while members.leader().is_none_or(|leader| !leader.has_committed_own_term()) {
        members.run(5);
    }
    members.join("slot-1");
    members.run(4 * T);
    let leader = members.leader().unwrap();
    assert!(leader.configuration().member(MemberId(1)).is_none());
    assert_eq!(leader.announced(STREAM), Seq(2));
    let last = leader.commit_index();
    let state = leader.snapshot_state(last).unwrap();
    assert_eq!((state.announced(STREAM), state.announced(0)), (Seq(2), Seq(0)));
    assert!(last > Index(0));
}
