//! The id of a sharded cluster.

use super::*;

fn identified(mut shard: Shard, id: u128) -> Shard {
    shard.try_to(Request::Identify { id }).unwrap();
    shard
}

#[test]
fn one_shard_creates_the_id_and_all_learn_it() {
    let [a, b, c] = three();
    let mut all = [identified(identified(a, 1), 4), identified(b, 2), c, fresh("d", 400)];
    gossip(&mut all.each_mut());
    assert!(all.iter().all(|it| it.view.has_joined && it.view.cluster_id() == Some(1)));
}

#[test]
fn a_view_with_another_id_is_refused() {
    let (mut a, x) = (identified(alone("a", 100, "0"), 1), identified(alone("x", 200, "1"), 2));
    let (refusal, view) = (Err(Refusal::Foreign("x".to_owned())), x.view.clone());
    assert_eq!(a.try_to_hear(&x), refusal);
    assert_eq!(
        a.try_to(Request::Accept { id: JOB, slots: set("1"), epoch: 3, view, to: 100 }),
        refusal
    );
    assert!(!a.view.knows_others());
    let mut joining = fresh("b", 300);
    joining.hear(&a);
    assert_eq!(joining.try_to_hear(&x), refusal);
}

#[test]
fn linked_clusters_agree_on_one_id() {
    let (mut a, mut x) = (identified(alone("a", 100, "0"), 1), identified(alone("x", 200, "1"), 2));
    a.try_to(Request::Learn { view: x.view.clone().without_id(), to: None }).unwrap();
    gossip(&mut [&mut a, &mut x]);
    assert_eq!([a, x].map(|it| it.view.cluster_id()), [Some(2); 2]);
}
