use crate::base::limits::FORCED_EVICTION_BYTES;
use crate::base::random::Random;
use crate::engine::Engine;
use crate::engine::base::reply::ReplyBound;
use crate::engine::base::settings::Policy;
use crate::engine::command::batch::Batch;
use crate::engine::command::lookup;
use crate::engine::keyspace::{Victim, Victims};
use crate::engine::testing::{advance, check, engine, exec, run_batch, words};
use crate::numbers::MemberId;

const OK: &str = "+OK\r\n";

/// Applies command lines as one log entry, and returns the replies.
fn apply(engine: &mut Engine, lines: impl IntoIterator<Item = String>) -> String {
    let mut batch = Batch::default();
    for words in lines.into_iter().map(|line| words(&line)) {
        let arguments: Vec<&[u8]> = words[1..].iter().map(Vec::as_slice).collect();
        batch.push(lookup(&words[0]).unwrap(), 0, &arguments);
    }
    advance(engine, 1);
    engine.begin_batch(MemberId(1));
    let replies = run_batch(engine, &batch, ReplyBound::None);
    let peak = engine.keyspace.memory();
    engine.end_batch();
    assert!(peak - engine.keyspace.memory() < 2 * FORCED_EVICTION_BYTES, "evicted too late");
    replies
}

fn cache(settings: &str) -> Engine {
    let mut engine = engine();
    check(&mut engine, &format!("RAFT.SETTING SET {settings}"), OK);
    engine
}

/// Writes of 20 KB each, directly and from scripts.
fn writes(keys: std::ops::Range<usize>) -> impl Iterator<Item = String> {
    keys.map(|key| match key % 2 {
        0 => format!("SETRANGE k{key} 19999 x"),
        _ => format!("EVAL \"return redis.call('SETRANGE', KEYS[1], 19999, 'x')\" 1 k{key}"),
    })
}

fn locks(count: usize) -> impl Iterator<Item = String> {
    (0..count).map(|key| format!("LOCK lock{key} owner 60000"))
}

fn evicting_policies() -> impl Iterator<Item = &'static str> {
    Policy::NAMES.iter().copied().filter(|name| *name != "noeviction")
}

#[test]
fn writes_that_outrun_the_leader_evict_anything_but_locks() {
    for policy in evicting_policies() {
        let mut engine =
            cache(&format!("maxmemory 1mb maxmemory-policy {policy} default-ttl 100s"));
        let tokens = apply(&mut engine, locks(50));
        assert_eq!(apply(&mut engine, writes(0..1000)), ":20000\r\n".repeat(1000), "{policy}");
        let below = engine.keyspace.hard_bound().checked_sub(engine.keyspace.memory());
        assert!(below.is_some_and(|bytes| bytes < 50_000), "{policy}: {below:?}");
        assert_eq!(engine.stats().forced_evictions, engine.keyspace.stats().evicted);
        assert_eq!(engine.keyspace.write_room(), Some(0));
        assert_eq!(apply(&mut engine, locks(50)), tokens, "{policy}");
    }
}

#[test]
fn the_leader_evicts_around_locks_and_a_cache_of_locks_refuses_writes() {
    for policy in evicting_policies() {
        let mut engine = cache(&format!("maxmemory-policy {policy} default-ttl 100s"));
        apply(&mut engine, locks(300).chain(writes(0..5)));
        check(&mut engine, "RAFT.SETTING SET maxmemory 1000", OK);
        let (mut victims, mut random) = (Victims::default(), Random::new(1));
        for _ in 0..1000 {
            let goal = (engine.keyspace.eviction_goal(), 100);
            let chosen = victims.choose(&engine.keyspace, 5, goal, &mut random);
            for Victim { database, key } in chosen {
                assert!(engine.keyspace.evict(database, &key, u64::MAX), "{policy}");
            }
            if !engine.keyspace.has_evictable_key() {
                break;
            }
        }
        assert_eq!(engine.keyspace.len(0), 300, "{policy}");
        check(&mut engine, "RAFT.EVICT 999999 0 lock1", ":0\r\n");
        assert!(apply(&mut engine, writes(0..1)).starts_with("-OOM"), "{policy}");
        assert_eq!((engine.keyspace.rejects_growth(), engine.keyspace.write_room()), (true, None));
    }
}

#[test]
fn forced_evictions_do_not_depend_on_the_table_layout() {
    for policy in ["allkeys-lru", "volatile-lfu"] {
        let mut engine = cache(&format!("maxmemory 1mb maxmemory-policy {policy}"));
        let ttl = |key| if key % 20 == 0 { "" } else { "EX 99" };
        apply(&mut engine, (0..9000).map(|key| format!("SET {key} v {}", ttl(key))));
        apply(&mut engine, (0..7000).map(|key| format!("DEL {key}")));
        apply(&mut engine, (7000..7500).map(|key| format!("MOVE {key} 3")));
        // Like a node that has loaded a snapshot, this one has never held the deleted keys.
        let mut joined = cache(&format!("maxmemory 1mb maxmemory-policy {policy}"));
        for database in [0, 3] {
            let mut entries = engine.keyspace.entries(database);
            assert!(entries.all(|entry| joined.keyspace.restore(database, entry.to_entry())));
        }
        joined.begin_entry(engine.keyspace.entry_index(), engine.keyspace.clock_ms());
        for node in [&mut engine, &mut joined] {
            let expiring = (0..500).map(|key| format!("SET k{key} {} EX 99", "v".repeat(20_000)));
            assert_eq!(apply(node, expiring), OK.repeat(500));
        }
        assert!(engine.stats().forced_evictions > 20);
        assert_eq!(engine.keyspace.digest(), joined.keyspace.digest(), "{policy}");
    }
}

#[test]
fn after_maxmemory_is_lowered_a_write_evicts_only_what_it_adds() {
    let mut engine = cache("maxmemory-policy allkeys-lru");
    apply(&mut engine, writes(0..1000));
    apply(&mut engine, ["RAFT.SETTING SET maxmemory 1mb".to_owned(), "GET none".to_owned()]);
    assert_eq!(engine.keyspace.len(0), 1000);
    assert_eq!(apply(&mut engine, writes(1000..1010)), ":20000\r\n".repeat(10));
    assert!((999..=1000).contains(&engine.keyspace.len(0)));
}

#[test]
fn the_voters_bound_a_cache_and_pressure_refuses_nothing() {
    let mut engine = cache("maxmemory-policy allkeys-lru");
    assert_eq!(engine.keyspace.bound(), None);
    apply(&mut engine, writes(0..100).chain([format!("RAFT.SETTING MEMORY {} 0", 256 << 20)]));
    let planned = engine.keyspace.bound();
    assert_eq!(planned.map(|bytes| bytes >> 20), Some(115));
    apply(&mut engine, [format!("RAFT.SETTING MEMORY {} 1 1000000", 256 << 20)]);
    assert_eq!(
        (engine.keyspace.bound(), engine.keyspace.planned_bound()),
        (Some(1_000_000), planned)
    );
    assert!(engine.keyspace.is_over_limit());
    assert_eq!(apply(&mut engine, writes(100..600)), ":20000\r\n".repeat(500));
    assert!(engine.keyspace.memory() < 6 << 20);
    assert_eq!(exec(&mut engine, &["SETBIT bits 8000000 1"]), "*1\r\n:0\r\n");
    assert!(apply(&mut engine, ["SETRANGE k 20000000 x".to_owned()]).contains("memory budget"));
}
