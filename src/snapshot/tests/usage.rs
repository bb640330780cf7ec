//! LRU/LFU data in snapshots.

use super::*;
use crate::engine::testing::{self, check};

fn engine_with(policy: &str) -> Engine {
    let mut engine = testing::engine();
    let mut settings = engine.settings().clone();
    settings.set_all([("maxmemory-policy", policy), ("lfu-log-factor", "0")].into_iter()).unwrap();
    engine.set_settings(settings);
    run_line(&mut engine, 0, "MSET hot 1 cold 2");
    // A value that spans several records.
    run(&mut engine, 0, &[b"SET", b"long", &vec![b'v'; 3 * CHUNK_BYTES]]);
    engine
}

#[test]
fn counters_survive_and_no_digest_covers_them() {
    let mut engine = engine_with("allkeys-lfu");
    let digest = engine.digest();
    (0..20).for_each(|_| _ = run_line(&mut engine, 0, "TOUCH hot long"));
    let mut loaded = load(&write(&mut engine, Index(1))).unwrap().engine;
    assert_eq!((engine.digest(), loaded.digest()), (digest, digest));
    check(&mut loaded, "OBJECT FREQ hot", ":25\r\n");
    check(&mut loaded, "OBJECT FREQ long", ":25\r\n");
    check(&mut loaded, "OBJECT FREQ cold", ":5\r\n");
}

#[test]
fn a_key_that_is_read_during_the_snapshot_does_not_look_ancient() {
    let mut engine = engine_with("allkeys-lru");
    let mut writer = Writer::begin(&mut engine, Index(1));
    engine.keyspace.move_usage_clock(START_MS + 30_000);
    run_line(&mut engine, 0, "GET hot");
    while writer.write_some(&mut engine, usize::MAX) == WriteProgress::Writing {}
    let mut joiner = Engine::new(0);
    joiner.replace_state(load(&writer.take_chunks()).unwrap().engine);
    check(&mut joiner, "OBJECT IDLETIME hot", ":0\r\n");
    check(&mut joiner, "OBJECT IDLETIME cold", ":30\r\n");
}

#[test]
fn the_adaptive_clock_continues_from_the_index_of_the_snapshot() {
    let mut engine = engine_with("allkeys-adaptive");
    let mut writer = Writer::begin(&mut engine, Index(1));
    let catch_up = |engine: &mut Engine| {
        engine.begin_entry(2, START_MS + 1);
        (0..100).for_each(|key| _ = run_line(engine, 0, &format!("SET {key} v")));
    };
    catch_up(&mut engine);
    run_line(&mut engine, 0, "GET hot");
    while writer.write_some(&mut engine, usize::MAX) == WriteProgress::Writing {}
    let mut joiner = Engine::new(0);
    joiner.replace_state(load(&writer.take_chunks()).unwrap().engine);
    joiner.set_level(Level::HIGHEST);
    check(&mut joiner, "OBJECT FREQ hot", ":4\r\n");
    catch_up(&mut joiner);
    assert_eq!(
        joiner.keyspace.adaptive_clock().unwrap(),
        engine.keyspace.adaptive_clock().unwrap()
    );
}
