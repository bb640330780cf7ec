//! Seeds, and telling clusters apart.

use super::*;

fn describe(shard: &mut Shard) {
    shard.try_to(Request::Describe(Details { users: 1, ..Details::default() })).unwrap();
}

fn recovered(mut shard: Shard) -> Shard {
    shard.try_to(Request::Enroll(shard.recovery(999))).unwrap();
    shard
}

fn displaced(ours: &Shard, theirs: &Shard) -> Vec<u128> {
    ours.view.displaced(&theirs.view).iter().map(|it| it.incarnation.cluster).collect()
}

#[test]
fn a_recovered_shard_serves_only_after_discovery() {
    let mut a = recovered(alone("a", 100, "0-9"));
    assert_eq!(a.served(), set(""));
    describe(&mut a);
    assert_eq!(a.served(), set("0-9"));
}

#[test]
fn a_stale_survivor_waits_for_a_shard_that_it_never_knew() {
    let (mut a, mut b) = (alone("a", 100, "0-9"), fresh("b", 200));
    let mut survivor = recovered(a.clone());
    gossip(&mut [&mut a, &mut b]);
    b.note_deleted(&SlotSet::all());
    a.hand_over_to(&mut b);
    b.hear(&a);
    survivor.hear(&b);
    describe(&mut survivor);
    assert_eq!(survivor.awaited(), ["b"]);
    gossip(&mut [&mut survivor, &mut b]);
    assert_eq!([survivor.served(), b.served()], ["1-9", "0"].map(set));
}

#[test]
fn a_joining_shard_informs_others_once_it_has_described_itself() {
    let mut a = fresh("a", 100);
    assert!(a.is_discovering() && !a.is_informative());
    describe(&mut a);
    assert!(!a.is_discovering() && a.is_informative());
}

#[test]
fn a_stranger_displaces_every_namesake_that_it_knows() {
    let [_, _, c] = three();
    let mut b = fresh("b", 500);
    assert!(b.is_unattached());
    b.hear(&fresh("a", 400));
    assert!(!b.is_unattached());
    assert_eq!([displaced(&c, &b), displaced(&b, &c)], [[100, 200]; 2]);
    b.hear(&c);
    assert_eq!(displaced(&c, &b), [200]);
}

#[test]
fn members_of_clusters_with_the_same_names_are_foreign() {
    let [a, b, _] = three();
    let (mut other_a, mut other_b) = (alone("a", 400, "0-9"), fresh("b", 500));
    assert!(!b.view.is_foreign(&other_a.view) && !a.view.is_foreign(&other_b.view));
    gossip(&mut [&mut other_a, &mut other_b]);
    assert!(a.view.is_foreign(&other_b.view) && !a.view.is_foreign(&b.view));
}
