//! Giving up a lost shard: the rules L1 to L3.

use super::*;

/// `a` was cut off and given up, and `b` has its slots.
fn given_up() -> [Shard; 3] {
    let [mut a, mut b, mut c] = three();
    let mut placeholder = start(Enrollment::placeholder(a.view.own(), 1, 0));
    gossip(&mut [&mut placeholder, &mut b, &mut c]);
    b.try_to(placeholder.offer(JOB, "b", "0-9")).unwrap();
    placeholder.try_to(Request::Freeze { id: JOB }).unwrap();
    b.try_to(Request::Seal { id: JOB, units: 0 }).unwrap();
    gossip(&mut [&mut placeholder, &mut b, &mut c]);
    placeholder.try_to_remove("a").unwrap();
    gossip(&mut [&mut placeholder, &mut b, &mut c]);
    // Its own claim outranks all that the others have.
    for id in 0..9 {
        a.offer(id, "c", "0-9");
        a.try_to(Request::Cancel).unwrap();
    }
    [a, b, c]
}

#[test]
fn a_shard_that_was_abandoned_stops_serving_at_its_first_contact() {
    let [mut a, mut b, _] = given_up();
    assert!(a.view.is_abandoned_in(&b.view) && !b.view.is_abandoned_in(&a.view));
    assert!(!alone("a", 5, "0").view.is_abandoned_in(&b.view));
    b.hear(&a);
    a.hear(&b);
    assert_eq!((a.phase(), b.served()), (&Phase::Superseded, set("0-19")));
}

#[test]
fn a_shard_that_was_abandoned_recovers_without_slots() {
    let mut shards = given_up();
    shards[0].recover().unwrap();
    gossip(&mut shards.each_mut());
    assert!(shards[0].view.has_joined);
    assert_eq!(shards.map(|it| it.served()), ["", "0-19", ""].map(set));
}
