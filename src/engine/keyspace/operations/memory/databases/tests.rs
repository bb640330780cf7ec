use crate::base::random::Random;
use crate::engine::Engine;
use crate::engine::base::reply::Protocol;
use crate::engine::base::settings::Policy;
use crate::engine::handlers::context::budget::headroom;
use crate::engine::keyspace::{Victim, Victims};
use crate::engine::testing::{check, engine, exec, run_words_in, words};
use crate::numbers::MemberId;

const FULL: &str = "OOM command not allowed when used memory of database 0 >";

/// Applies a command as an entry of its own.
fn run(engine: &mut Engine, database: u8, line: &str) -> String {
    let words = words(line);
    let argv: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
    engine.begin_batch(MemberId(1));
    let reply = run_words_in(engine, database, Protocol::Resp2, &argv);
    engine.end_batch();
    String::from_utf8(reply).unwrap()
}

fn set(engine: &mut Engine, settings: &str) {
    check(engine, &format!("RAFT.SETTING SET {settings}"), "+OK\r\n");
}

fn configured(settings: &str) -> Engine {
    let mut engine = engine();
    set(&mut engine, settings);
    engine
}

fn caches(settings: &str) -> impl Iterator<Item = Engine> {
    let policies = Policy::NAMES.iter().filter(|name| **name != "noeviction");
    policies.map(move |it| configured(&format!("maxmemory-policy {it} default-ttl 9m {settings}")))
}

/// Writes keys of 20 KB. Returns how many were accepted.
fn fill(engine: &mut Engine, database: u8, count: usize) -> usize {
    let replies = (0..count).map(|key| run(engine, database, &format!("SETRANGE k{key} 19999 x")));
    replies.filter(|reply| reply == ":20000\r\n").count()
}

fn evict_as_leader(engine: &mut Engine) {
    let (mut victims, mut random) = (Victims::default(), Random::new(1));
    while let Some(shortage) = engine.keyspace.largest_shortage() {
        let chosen = victims.choose_for(&engine.keyspace, 5, (shortage, 100), &mut random);
        assert!(!chosen.is_empty());
        for Victim { database, key } in chosen {
            assert!(engine.keyspace.evict(database, &key, u64::MAX));
        }
    }
}

#[test]
fn neither_the_leader_nor_forced_eviction_takes_protected_keys() {
    for mut engine in caches("maxmemory 1mb noeviction-databases 0,200") {
        assert_eq!((fill(&mut engine, 0, 20), fill(&mut engine, 1, 600)), (20, 600));
        assert!(engine.stats().forced_evictions > 0);
        check(&mut engine, "RAFT.EVICT 999999 0 k1", ":0\r\n");
        evict_as_leader(&mut engine);
        let keyspace = &engine.keyspace;
        assert!(!keyspace.is_over_limit() && keyspace.len(0) == 20);
        let evicted = [0, 1].map(|it| keyspace.database_stats(it).evicted as usize);
        assert_eq!(evicted, [0, 600 - keyspace.len(1)]);
    }
}

#[test]
fn protected_locks_do_not_hide_evictable_keys() {
    for mut engine in caches("maxmemory 100kb noeviction-databases 0") {
        (0..50).for_each(|key| drop(run(&mut engine, 0, &format!("LOCK l{key} me 60000"))));
        run(&mut engine, 1, "LOCK l me 60000");
        assert!(!engine.keyspace.has_evictable_key());
        assert_eq!(fill(&mut engine, 1, 10), 10);
        evict_as_leader(&mut engine);
        assert!(!engine.keyspace.is_over_limit() && engine.keyspace.lock_count() == 51);
    }
}

#[test]
fn protected_data_stops_at_the_bound_although_a_key_could_be_evicted() {
    for maxmemory in ["1mb", "0"] {
        let mut engine = configured("maxmemory-policy allkeys-lru noeviction-databases 0");
        set(&mut engine, &format!("maxmemory {maxmemory}"));
        run(&mut engine, 0, &format!("RAFT.SETTING MEMORY {} 0", 64 << 20));
        run(&mut engine, 1, "SET page 1");
        fill(&mut engine, 0, 500);
        assert!((1..30_000).contains(&engine.keyspace.excess()), "{maxmemory}");
        assert!(run(&mut engine, 1, "SET page 2").starts_with("-OOM"));
        run(&mut engine, 0, "DEL k0 k1");
        assert_eq!(run(&mut engine, 1, "SET page 2"), "+OK\r\n");
    }
}

#[test]
fn mostly_protected_data_has_the_headroom_of_a_store() {
    let mut engine = configured("maxmemory-policy allkeys-lru noeviction-databases 1");
    run(&mut engine, 0, &format!("RAFT.SETTING MEMORY {} 0", 1 << 30));
    // Stands in for that much data.
    let size = 730 << 20;
    engine.keyspace.databases[0].size += size;
    engine.keyspace.account.add(size);
    let of_store = engine.keyspace.ceiling().headroom(size);
    assert!(headroom(&engine.keyspace) > of_store);
    set(&mut engine, "noeviction-databases 0");
    assert_eq!(headroom(&engine.keyspace), of_store);
}

#[test]
fn a_database_above_its_limit_evicts_only_its_own_keys() {
    for mut engine in caches("maxmemory 2mb maxmemory-databases 1:500kb,2:300kb,200:1") {
        let written = [(0, 20), (1, 200), (2, 100)].map(|it| fill(&mut engine, it.0, it.1));
        assert_eq!(written, [20, 200, 100]);
        evict_as_leader(&mut engine);
        assert_eq!([0, 1, 2].map(|it| engine.keyspace.len(it)), [20, 24, 14]);
    }
}

#[test]
fn writers_wait_only_for_a_database_that_can_evict() {
    let mut engine = configured("maxmemory 1gb maxmemory-policy allkeys-lru");
    fill(&mut engine, 1, 300);
    let room = engine.keyspace.write_room();
    set(&mut engine, "maxmemory-databases 1:1kb");
    assert_eq!(engine.keyspace.write_room(), Some(0));
    set(&mut engine, "noeviction-databases 1");
    assert_eq!(engine.keyspace.write_room(), room);
}

#[test]
fn a_full_database_refuses_only_its_own_growth() {
    for policy in ["noeviction", "volatile-lru", "allkeys-lru noeviction-databases 0"] {
        let mut engine =
            configured(&format!("maxmemory-databases 0:1mb maxmemory-policy {policy}"));
        assert_eq!((fill(&mut engine, 0, 60), fill(&mut engine, 1, 60)), (51, 60));
        assert_eq!(engine.keyspace.largest_shortage(), None);
        assert!(exec(&mut engine, &["GET a", "SET a 1"]).contains(FULL));
        for (database, line) in [
            (0, "SET a 1"),
            (0, "XGROUP CREATE s g $ MKSTREAM"),
            (0, "EVAL redis.call('SET','a',1) 0"),
            (0, "EVAL \"#!lua\\nreturn 1\" 0"),
            (1, "EVAL redis.call('SELECT',0);redis.call('SET','a',1) 0"),
            (1, "MOVE k59 0"),
            (1, "COPY k1 a DB 0 REPLACE"),
        ] {
            assert!(run(&mut engine, database, line).contains(FULL), "{line}");
        }
        for line in [
            "STRLEN k1",
            "RAFT.WRITE 1",
            "COPY k1 a DB 1",
            "EVAL redis.call('SELECT',1);redis.call('SET','a',1) 0",
            "EVAL redis.call('DEL','a');redis.call('SET','a',1) 0",
            "MOVE a 2",
            "SWAPDB 0 2",
            "SET a 1",
        ] {
            assert!(!run(&mut engine, 0, line).starts_with('-'), "{line}");
        }
        assert_eq!(engine.keyspace.recount_memory(), engine.keyspace.memory());
    }
}

#[test]
fn scripts_share_one_overshoot_and_may_always_shrink_a_database() {
    let mut engine = configured("maxmemory-databases 0:1mb");
    let replace = |engine: &mut Engine, keys: &str| {
        let script = "redis.call('DEL',KEYS[1]);redis.call('SETRANGE',KEYS[2],ARGV[1],1)";
        !run(engine, 0, &format!("EVAL {script} 2 {keys}")).starts_with("-OOM")
    };
    assert!(replace(&mut engine, "none a 10000000") && !replace(&mut engine, "a b 20000000"));
    check(&mut engine, "EXISTS a", ":1\r\n");
    set(&mut engine, "maxmemory-databases 0:0");
    assert!(replace(&mut engine, "none b 20000000"));
    set(&mut engine, "maxmemory-databases 0:1mb");
    assert!(!replace(&mut engine, "none c 9") && replace(&mut engine, "a c 9"));
}

#[test]
fn the_settings_count_in_the_digest() {
    let mut engine = configured("maxmemory 1mb");
    let unset = engine.digest();
    for list in [1, 2] {
        run(&mut engine, 0, &format!("RAFT.SETTING FOUND noeviction-databases {list}"));
        assert_eq!(engine.keyspace.database_rules().protected(), [1]);
    }
    assert_ne!(engine.digest(), unset);
}
