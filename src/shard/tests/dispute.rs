//! Two claims to one slot.

use super::*;

fn confront(one: &mut Shard, other: &mut Shard) {
    for _ in 0..2 {
        one.try_to(other.challenge(&one.view)).unwrap();
        other.try_to(one.challenge(&other.view)).unwrap();
    }
}

/// `b`, and an `a` that has started again without it and claims slot 10 at a higher epoch.
fn split() -> (Shard, Shard) {
    let ([_, b, _], mut a) = (three(), alone("a", 400, "0-10"));
    a.view.map.merge([Claim { epoch: 99, owner: "a".to_owned(), slots: set("10") }]);
    (a, b)
}

#[test]
fn a_shard_that_has_overlooked_the_owner_stops_serving() {
    let (mut a, mut b) = split();
    assert!(b.view.is_foreign(&a.view));
    confront(&mut a, &mut b);
    assert_eq!([a.served(), b.served()], ["0-9", "10-19"].map(set));
    assert_eq!([&a.disputes()[0].yielded, &b.disputes()[0].kept], [&set("10"); 2]);
    assert!(!a.hidden().contains(10));
    assert_eq!(decode(&encode(&a)), Ok(a));
}

#[test]
fn otherwise_the_lower_epoch_stops_serving_and_migrating() {
    let [mut a, mut b, _] = three();
    a.offer(JOB, "c", "3");
    b.view.map.merge([Claim { epoch: 99, owner: "b".to_owned(), slots: set("3") }]);
    confront(&mut b, &mut a);
    assert_eq!([a.served(), b.served()], ["0-2,4-9", "3,10-19"].map(set));
    assert!(a.outgoing().is_empty() && b.disputes().len() == 1);
}

#[test]
fn a_view_from_before_a_handover_starts_no_dispute() {
    let [mut a, mut b, _] = three();
    let late = a.challenge(&b.view);
    a.hand_over_to(&mut b);
    b.hear(&a);
    b.try_to(late).unwrap();
    assert_eq!(b.phase(), &Phase::Member);
}

#[test]
fn a_dispute_ends_when_the_rival_starts_again_in_this_cluster() {
    let (mut a, mut b) = split();
    confront(&mut a, &mut b);
    a.hear(&fresh("b", 500));
    b.hear(&fresh("a", 600));
    assert_eq!((a.served(), b.phase()), (set("0-10"), &Phase::Member));
}

#[test]
fn a_cluster_whose_namesakes_still_run_is_no_rival() {
    let (a, b) = split();
    assert!(b.view.shares_slots_with(&a.view, |_| true));
    assert!(!b.view.shares_slots_with(&a.view, |_| false));
    assert!(!b.view.shares_slots_with(&alone("x", 500, "10").view, |_| true));
}
