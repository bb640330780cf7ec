use super::{Doubt, Objection, Witness};
use crate::raft::Raft;
use crate::raft::recovery::LogId;
use crate::raft::testing::{at, voter};
use crate::raft::types::{Index, MemberId, Term};

/// Well past the time at which the quorum counts as lost.
const LATE: u64 = 10_000;

/// A voter that has not heard from any member for a long time.
fn survivor(id: u64, voters: &[u64]) -> Raft {
    let mut raft = voter(id, voters);
    raft.set_now(at(LATE));
    raft
}

fn heard(witnesses: &[(u64, Witness)]) -> Vec<(MemberId, Witness)> {
    witnesses.iter().map(|(id, witness)| (MemberId(*id), *witness)).collect()
}

#[test]
fn a_survivor_recovers_only_when_all_others_are_provably_dead() {
    use Witness::{Fresh, Itself, Member, Silent};
    let raft = survivor(1, &[1, 2, 3]);
    let dead = (2, Fresh(7));
    for (before, after, expected) in [
        ([dead, (3, Fresh(8))], [dead, (3, Fresh(8))], Ok(vec![])),
        ([dead, (3, Silent)], [dead, (3, Fresh(8))], Err(Doubt::Silent(MemberId(3)))),
        ([dead, (3, Fresh(8))], [dead, (3, Silent)], Err(Doubt::Silent(MemberId(3)))),
        ([dead, (3, Fresh(8))], [dead, (3, Fresh(9))], Err(Doubt::Changed(MemberId(3)))),
        ([dead, (3, Itself)], [dead, (3, Fresh(9))], Err(Doubt::Changed(MemberId(3)))),
        ([dead, (3, Fresh(8))], [dead, (3, Member)], Err(Doubt::Member(MemberId(3)))),
        ([dead, (3, Itself)], [dead, (3, Itself)], Err(Doubt::QuorumLives)),
    ] {
        assert_eq!(raft.judge(&heard(&before), &heard(&after)), expected, "{before:?} {after:?}");
    }
    let all = heard(&[dead, (3, Fresh(8))]);
    assert_eq!(raft.judge(&all, &all[..1]), Err(Doubt::Silent(MemberId(3))));
    assert_eq!(voter(1, &[1, 2, 3]).judge(&all, &all), Err(Doubt::QuorumNotLost));
}

#[test]
fn the_survivor_with_the_longer_log_recovers() {
    let dead = [(3, Witness::Fresh(7)), (4, Witness::Fresh(8)), (5, Witness::Fresh(9))];
    let voters = [1, 2, 3, 4, 5];
    let (mut first, mut second) = (survivor(1, &voters), survivor(2, &voters));
    let of_first = heard(&[&[(2, Witness::Itself)], &dead[..]].concat());
    let of_second = heard(&[&[(1, Witness::Itself)], &dead[..]].concat());
    assert_eq!(first.judge(&of_first, &of_first), Ok(vec![MemberId(2)]));
    assert_eq!(second.judge(&of_second, &of_second), Ok(vec![MemberId(1)]));
    // Their logs are equal.
    let last = first.last_log_id();
    assert_eq!(first.make_way_for(MemberId(2), last), Err(Objection::LongerLog { last }));
    assert_eq!(second.make_way_for(MemberId(1), last), Ok(()));
    let made_way = Err(Doubt::MadeWay(MemberId(1)));
    assert_eq!(second.judge(&of_second, &of_second), made_way);
    // Unless the other survivor has died too.
    let all_dead = heard(&[&[(1, Witness::Fresh(6))], &dead[..]].concat());
    assert_eq!(second.judge(&all_dead, &all_dead), Ok(vec![]));
    let longer = LogId { term: Term(1), index: Index(last.index.0 + 1) };
    assert_eq!(first.make_way_for(MemberId(2), longer), Ok(()));
    assert_eq!(first.make_way_for(MemberId(9), longer), Err(Objection::NotVoter));
    let mut healthy = voter(1, &voters);
    assert_eq!(healthy.make_way_for(MemberId(2), longer), Err(Objection::QuorumNotLost));
}
