//! Hidden keys and flushes. The tests of snapshots cover the deletion of keys.

use super::*;
use crate::engine::base::event::EventClasses;
use crate::engine::export::rdb::{FieldDeadlines, FileWriter};
use crate::engine::keyspace::{Deadline, KeyCounts};
use crate::engine::testing::walked;

/// `b` has the key `a`, and an incoming copy with the key `b`.
fn with_incoming_copy() -> Shards {
    let mut shards = Shards::new();
    shards.start(SLOT_OF_B);
    say(&mut shards.b, "SET a 1");
    shards.b.keyspace.store_string(0, b"b", b"copied", Deadline::At(u64::MAX / 2));
    shards
}

fn backup(engine: &mut Engine) -> String {
    let mut writer = FileWriter::new(engine, FieldDeadlines::Redis, true);
    let pieces = std::iter::from_fn(|| writer.next_piece(&mut engine.keyspace, 1000));
    pieces.map(|piece| text(&piece)).collect()
}

#[test]
fn an_incoming_copy_is_invisible_until_it_is_served() {
    let mut shards = with_incoming_copy();
    let engine = &mut shards.b;
    expect(
        engine,
        &[
            ("GET b", "-MOVED 3300 one:7001|"),
            ("DBSIZE", ":1|"),
            ("KEYS *", "*1|$1|a|"),
            ("SCAN 0", "*2|$1|0|*1|$1|a|"),
            ("CLUSTER COUNTKEYSINSLOT 3300", ":0|"),
            ("CLUSTER COUNTKEYSINSLOT 15495", ":1|"),
            ("CLUSTER GETKEYSINSLOT 3300 9", "*0|"),
            ("CLUSTER SLOT-STATS SLOTSRANGE 3300 8192", "*1|*2|:8192|"),
        ],
    );
    assert_eq!(engine.keyspace.visible(0), KeyCounts { keys: 1, volatile: 0 });
    assert!(!backup(engine).contains("copied"));
    tick(engine, 1);
    expect(engine, &[("RAFT.DELMATCH * 0 0", "*3|"), ("RANDOMKEY", "$-1|")]);
    shards.freeze();
    shards.hand_over();
    assert_eq!(shards.b.keyspace.visibility_changes(), 0);
    shards.gossip();
    expect(&mut shards.b, &[("GET b", "$6|copied|"), ("CLUSTER GETKEYSINSLOT 3300 9", "*1|$1|b|")]);
    assert_eq!(shards.b.keyspace.visible(0), KeyCounts { keys: 1, volatile: 1 });
    assert_eq!(shards.b.keyspace.visibility_changes(), 1);
    assert!(backup(&mut shards.b).contains("copied"));
}

#[test]
fn changes_to_hidden_keys_are_not_propagated() {
    let mut shards = with_incoming_copy();
    say(&mut shards.b, "RAFT.SETTING SET notify-keyspace-events KA");
    let keyspace = &mut shards.b.keyspace;
    keyspace.record_effects(usize::MAX);
    keyspace.gather_changes(true);
    for key in [b"a", b"b"] {
        keyspace.remove(0, key);
        keyspace.notify(EventClasses::GENERIC, "del", 0, key);
    }
    assert_eq!(keyspace.take_changes().keys, [b"a"[..].into()]);
    assert_eq!(keyspace.take_events().iter().map(|it| text(&it.key)).collect::<Vec<_>>(), ["a"]);
    shards.b.follow_own_changes();
    let effects = shards.b.keyspace.effects().unwrap().take().unwrap();
    assert_eq!(
        effects.parts(true).map(text).collect::<String>(),
        "*2|$6|SELECT|$1|0|*2|$3|DEL|$1|a|"
    );
}

#[test]
fn slot_counts_follow_expiry_flushes_and_rollbacks() {
    let mut a = Shards::new().a;
    say(&mut a, "RAFT.SETTING SET script-max-instructions 1000000");
    for (line, keys) in [
        ("MSET b 1 {b}2 2 {b}3 3", 3),
        ("RENAME {b}2 {b}3", 2),
        ("PEXPIRE b 1", 1),
        ("EVAL \"redis.call('flushall') redis.call('set','b',1) while true do end\" 0", 1),
        ("EVAL \"redis.call('set','b',1) while true do end\" 0", 1),
        ("FLUSHALL", 0),
        ("SADD b x", 1),
    ] {
        say(&mut a, line);
        tick(&mut a, 1);
        assert_eq!((a.keyspace.slot_len(3300), a.keyspace.len(0)), (keys, keys), "{line}");
    }
}

#[test]
fn a_flush_ends_the_migrations_that_it_can() {
    let mut shards = with_incoming_copy();
    shards.freeze();
    for engine in [&mut shards.a, &mut shards.b] {
        expect(engine, &[("FLUSHDB", "+OK|")]);
        assert!(state(engine).outgoing().is_empty() && state(engine).incoming().is_none());
        assert!(engine.keyspace.is_empty(0));
    }
    expect(&mut shards.a, &[("SET b 1", "+OK|")]);
}

#[test]
fn deletes_include_a_sealed_copy() {
    for delete in [("FLUSHALL", "+OK|"), ("RAFT.DELMATCH * 0 0", "*3|")] {
        let mut shards = with_incoming_copy();
        shards.freeze();
        shards.hand_over();
        tick(&mut shards.b, 1);
        expect(&mut shards.b, &[delete]);
        shards.gossip();
        expect(&mut shards.b, &[("GET b", "$-1|"), ("DBSIZE", ":0|")]);
    }
}

#[test]
fn a_restricted_iterator_preserves_only_its_own_keys() {
    let mut a = engine();
    say(&mut a, "DEBUG POPULATE 1000");
    let mut a = Shards::with(a).a;
    let own = a.keyspace.visible(0).keys;
    a.keyspace.begin_walk();
    a.keyspace.restrict_walk_to_visible();
    tick(&mut a, 1);
    assert_eq!((a.keyspace.len(0), a.keyspace.displaced_bytes()), (own, 0));
    say(&mut a, "FLUSHALL");
    assert_eq!(walked(&mut a).len(), own);
}
