//! The limits on what a state and a view can hold.

use super::*;
use crate::base::limits::{
    SHARD_HISTORY_MAX, SHARD_INITIAL_RANGES_MAX, SHARD_MESSAGE_BYTES_MAX, SHARD_NAME_BYTES_MAX,
    SHARD_NODES_MAX, SHARD_TEXT_BYTES_MAX, SHARDS_MAX,
};

fn longest_name(number: usize) -> String {
    format!("{number:0SHARD_NAME_BYTES_MAX$}")
}

fn scattered(ranges: usize) -> SlotSet {
    (0..SLOT_COUNT).step_by(2).take(ranges).collect()
}

fn largest_record(number: usize) -> Record {
    let (id, address) = (longest_name(0), "x".repeat(SHARD_TEXT_BYTES_MAX));
    let nodes = vec![Node { id, address, peer_port: 1, health: Health::Online }; SHARD_NODES_MAX];
    Record {
        name: longest_name(number),
        initial_slots: scattered(SHARD_INITIAL_RANGES_MAX),
        details: Details { nodes, ..Details::default() },
        ..fresh("a", 1).view.own().clone()
    }
}

/// Each slot has a claim of its own.
fn largest_map(owner: &str, epoch: Epoch) -> SlotMap {
    let claim = |slot| {
        let epoch = epoch + Epoch::from(slot);
        Claim { epoch, owner: owner.to_owned(), slots: SlotSet::of(slot..=slot) }
    };
    let mut map = SlotMap::default();
    map.merge((0..SLOT_COUNT).map(claim));
    map
}

#[test]
fn the_largest_state_can_be_decoded() {
    let name = longest_name(0);
    let mut shard = alone(&name, 1, "");
    shard.view.shards = (0..SHARDS_MAX).map(largest_record).collect();
    shard.view.map = largest_map(&name, 1);
    shard.unreachable = (0..SHARDS_MAX).map(longest_name).collect();
    let (slots, outcome) = (scattered(usize::MAX), Outcome::failed(&"x".repeat(1000)));
    let job = Finished { id: JOB, source: name.clone(), target: name, slots, outcome };
    shard.history = vec![job; SHARD_HISTORY_MAX];
    shard.recover().unwrap();
    let bytes = encode(&shard);
    // Jobs and garbage are sets of slots, of which a few fit in the rest.
    assert!(bytes.len() + (1 << 20) < SHARD_MESSAGE_BYTES_MAX, "{}", bytes.len());
    assert!(decode::<Shard>(&bytes).unwrap() == shard);
}

#[test]
fn maps_with_a_claim_for_each_slot_are_merged() {
    let [mut a, mut b, _] = three();
    a.view.map = largest_map("a", 1);
    b.view.map = a.view.map.clone();
    a.hear(&b);
    b.view.map = largest_map("b", 2);
    assert!(matches!(a.try_to_hear(&b), Err(Refusal::Conflict(.., it)) if it == SlotSet::all()));
}

#[test]
fn records_beyond_the_limits_are_refused() {
    let changes: [fn(&mut Record); 6] = [
        |it| it.initial_slots = scattered(SHARD_INITIAL_RANGES_MAX + 1),
        |it| it.details.nodes.push(it.details.nodes[0].clone()),
        |it| it.details.nodes[0].id.push('x'),
        |it| it.details.nodes[0].address.push('x'),
        |it| it.details.nodes[0].address = "a b".to_owned(),
        |it| it.version = SHARD_EPOCH_MAX + 1,
    ];
    let [mut a, mut b, _] = three();
    b.view.shards.insert(0, largest_record(0));
    a.hear(&b);
    for change in changes {
        let mut b = b.clone();
        change(&mut b.view.shards[0]);
        assert_eq!(a.try_to_hear(&b), Err(Refusal::Malformed));
    }
}

#[test]
fn the_number_of_shards_is_bounded() {
    let mut a = alone("a", 1, "0");
    (1..SHARDS_MAX).for_each(|number| a.hear(&fresh(&number.to_string(), 1)));
    assert_eq!(a.try_to_hear(&fresh("b", 1)), Err(Refusal::TooManyShards));
}

#[test]
fn numbers_stop_at_what_other_shards_accept() {
    let [mut a, mut b, mut c] = three();
    b.view.map.merge([Claim { epoch: SHARD_EPOCH_MAX, owner: "b".to_owned(), slots: set("10") }]);
    a.hear(&b);
    a.try_to_queue(JOB, "b", "0").unwrap();
    assert_eq!(a.try_to(Request::Start { id: JOB }), Err(Refusal::NoSuchMigration));
    assert_eq!(a.outgoing(), []);
    let own = a.view.own_mut();
    (own.incarnation.number, own.version) = (SHARD_EPOCH_MAX, SHARD_EPOCH_MAX);
    a.try_to(Request::Describe(Details { users: 1, ..Details::default() })).unwrap();
    a.recover().unwrap();
    gossip(&mut [&mut a, &mut b, &mut c]);
    assert_eq!(a.served(), set("0-9"));
}
