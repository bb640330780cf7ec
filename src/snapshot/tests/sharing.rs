//! Tests of large collections that share their chunks with a snapshot.

use super::*;
use crate::engine::export::rdb::{FieldDeadlines, FileWriter};
use crate::sys::counting::heap_bytes;

const LEN: usize = 6000;

/// The commands that add element `#` to a collection, and those that change or remove it. `_`
/// stands for a long string.
type Shape = (&'static str, &'static str);

const QUEUES: [Shape; 2] = [("RPUSH k #_", "LPOP k"), ("XADD k #-1 f _", "XTRIM k MINID #-2")];

const OTHERS: &[Shape] = &[
    ("RPUSH k #_", "LSET k # x; LINSERT k BEFORE x _; LREM k 1 x"),
    ("ZADD k # #_", "ZINCRBY k 9000 #_; ZPOPMIN k"),
    ("XADD k #-1 f _", "XDEL k #-1"),
    ("HSET k # _", "HDEL k #"),
    ("HSETEX k EX 1# FIELDS 1 # _", "HPERSIST k FIELDS 1 #"),
    ("SADD k #_", "SREM k #_"),
    (r##"JSON.SET k $ {"a":{}} NX; JSON.SET k $.a.m# ["_"]"##, "JSON.DEL k $.a.m#"),
    ("SADD k #_", "SEXPIRE k 9 MEMBERS 1 #_"),
    ("XADD k #-1 f v; XGROUP CREATE k g 0; XREADGROUP GROUP g c STREAMS k >", "XACK k g #-1"),
    (
        "XADD k #-1 f v; XGROUP CREATE k g 0; XREADGROUP GROUP g c# STREAMS k >",
        "XGROUP DELCONSUMER k g c#",
    ),
];

fn apply(engine: &mut Engine, lines: &str, number: usize) {
    engine.begin_entry(engine.keyspace.entry_index() + 1, START_MS);
    let lines = lines.replace('#', &number.to_string()).replace('_', &"v".repeat(300));
    for line in lines.split("; ") {
        let reply = run_line(engine, 0, line);
        assert!(!reply.starts_with(b"-ERR"), "{line}: {}", reply.escape_ascii());
    }
}

fn filled(add: &str) -> Engine {
    let mut engine = crate::engine::testing::engine();
    (0..LEN).for_each(|number| apply(&mut engine, add, number));
    engine
}

fn begin(engine: &mut Engine, bytes_max: usize) -> Writer {
    let writer = Writer::begin(engine, Index(engine.keyspace.entry_index()));
    engine.keyspace.limit_walk(bytes_max);
    writer
}

/// Completes a snapshot, and returns the digest of its keys.
fn finish(engine: &mut Engine, mut writer: Writer, mut between: impl FnMut(&mut Engine)) -> u128 {
    while writer.write_some(engine, 1) == WriteProgress::Writing {
        between(engine);
        assert!(!engine.keyspace.is_walk_aborted());
    }
    load(&writer.take_chunks()).unwrap().engine.keyspace.digest()
}

#[test]
fn an_item_copies_only_a_few_chunks_of_a_bloom_filter() {
    let mut engine = crate::engine::testing::engine();
    apply(&mut engine, "BF.RESERVE k 0.01 3000000", 0);
    let digest = engine.keyspace.digest();
    let writer = begin(&mut engine, usize::MAX);
    let start = heap_bytes();
    apply(&mut engine, "BF.ADD k a", 0);
    assert!(heap_bytes().wrapping_sub(start) < engine.keyspace.memory() / 20);
    assert_eq!(finish(&mut engine, writer, |_| {}), digest);
}

#[test]
fn the_deepest_json_document_is_loaded_as_it_was() {
    let mut engine = crate::engine::testing::engine();
    let (open, close) = (r#"{"n":1,"a":"#.repeat(126), r#","z":[]}"#.repeat(126));
    apply(&mut engine, &format!(r#"JSON.SET k $ {open}["{}"]{close}"#, r"\u0001".repeat(3000)), 0);
    let (digest, writer) = (engine.keyspace.digest(), begin(&mut engine, usize::MAX));
    assert_eq!(finish(&mut engine, writer, |_| {}), digest);
}

#[test]
fn a_write_copies_only_its_chunks_and_they_are_counted() {
    let producers = ["XADD k IDMP p# n * f v", "XCFGSET k IDMP-MAXSIZE 7"];
    for (add, change) in QUEUES.iter().chain(OTHERS).chain(&[producers.into()]) {
        let mut engine = filled(add);
        let (digest, size) = (engine.keyspace.digest(), engine.keyspace.memory());
        let writer = begin(&mut engine, usize::MAX);
        let start = heap_bytes();
        apply(&mut engine, add, LEN);
        assert!(heap_bytes().wrapping_sub(start) < size / 5, "{add}");
        (0..LEN).step_by(97).for_each(|number| apply(&mut engine, change, number));
        let real = (heap_bytes() + size).wrapping_sub(start + engine.keyspace.memory());
        let counted = engine.keyspace.displaced_bytes();
        assert!(counted.abs_diff(real) < real / 4 + 10_000, "{change}: {counted} for {real}");
        assert_eq!(finish(&mut engine, writer, |_| {}), digest, "{change}");
    }
}

#[test]
fn a_queue_that_is_consumed_after_the_snapshot_has_written_it_costs_little() {
    for (add, remove) in QUEUES {
        let mut engine = filled(add);
        let (digest, size) = (engine.keyspace.digest(), engine.keyspace.memory());
        let (writer, mut numbers) = (begin(&mut engine, size / 3), 0..);
        let turn_over = |engine: &mut Engine| {
            for number in numbers.by_ref().take(CHUNK_BYTES / 400) {
                apply(engine, add, LEN + number);
                apply(engine, remove, number);
            }
        };
        assert_eq!(finish(&mut engine, writer, turn_over), digest, "{add}");
        assert!(numbers.start > LEN / 2);
    }
}

#[test]
fn a_command_that_writes_to_every_chunk_aborts_the_snapshot_at_the_limit() {
    let [mut engine, mut plain] = ["RPUSH k #_ x"; 2].map(filled);
    let _writer = begin(&mut engine, 100_000);
    let start = heap_bytes();
    apply(&mut engine, "LREM k 0 x", 0);
    assert!(engine.keyspace.is_walk_aborted());
    assert!(heap_bytes().wrapping_sub(start).cast_signed() < 100_000);
    apply(&mut plain, "LREM k 0 x", 0);
    assert_eq!(engine.keyspace.digest(), plain.keyspace.digest());
}

#[test]
fn no_memory_remains_after_a_snapshot() {
    for (add, _) in QUEUES {
        let mut engine = filled(add);
        let start = heap_bytes();
        let writer = begin(&mut engine, usize::MAX);
        apply(&mut engine, "EXPIRE k 1000; PERSIST k", 0);
        assert!(engine.keyspace.displaced_bytes() > 20_000);
        finish(&mut engine, writer, |_| {});
        while engine.keyspace.free_some() {}
        let left = heap_bytes().wrapping_sub(start).cast_signed();
        assert!(left < 5000, "{add}: {left}");
    }
}

#[test]
fn an_rdb_file_is_the_same_whether_or_not_its_value_changes() {
    for (add, change) in QUEUES.iter().chain(OTHERS) {
        let mut engine = filled(add);
        let [quiet, busy] = ["EXISTS k", change].map(|line| {
            let mut writer = FileWriter::new(&mut engine, FieldDeadlines::Redis, true);
            let mut pieces = Vec::new();
            while let Some(piece) = writer.next_piece(&mut engine.keyspace, 20_000) {
                pieces.push(piece.to_vec());
                apply(&mut engine, line, pieces.len() * 97 % LEN);
            }
            pieces.concat()
        });
        assert!(quiet == busy, "{change}");
    }
}
