//! Tests of snapshots taken while the engine keeps applying entries.

use super::*;
use crate::engine::types::value::Value;

const DATABASES: u8 = 3;

/// The properties that a snapshot must preserve.
#[derive(Debug, PartialEq)]
struct Facts {
    digest: u128,
    lens: Vec<(usize, usize)>,
    clock_ms: u64,
    next_deadline: Option<u64>,
    register: Vec<u8>,
    hash_seed: u64,
}

fn facts(engine: &Engine) -> Facts {
    let keyspace = &engine.keyspace;
    let lens = (0..16).map(|database| (keyspace.len(database), keyspace.volatile_len(database)));
    Facts {
        digest: keyspace.digest(),
        lens: lens.collect(),
        clock_ms: keyspace.clock_ms(),
        next_deadline: keyspace.next_deadline(),
        register: engine.register().to_vec(),
        hash_seed: keyspace.hash_seed(),
    }
}

/// Applies one log entry with every kind of write command. It uses many keys, so that tables split
/// and shrink again.
fn entry(engine: &mut Engine, index: u64, seed: u64) {
    let mut random = Random::new(seed);
    engine.begin_entry(index, START_MS + index * 3);
    engine.keyspace.expire_due(random.below(20));
    for _ in 0..random.below(6) {
        let database = random.below(usize::from(DATABASES)) as u8;
        let (from, to) = (random.below(8), random.below(8));
        let name = |number: usize| ["s0", "s1", "l0", "m1", "h2", "z0", "x1", "bulk7"][number];
        let first = random.below(5000);
        match random.below(47) {
            0 => drop(run_line(engine, database, "FLUSHDB")),
            1 if random.below(4) == 0 => drop(run_line(engine, 0, "FLUSHALL")),
            16..21 => {
                let pair = (random.below(4), random.below(4));
                drop(run_line(engine, 0, &format!("SWAPDB {} {}", pair.0, pair.1)));
            }
            21..23 => {
                let to = random.below(3);
                let line = format!("COPY {} {} DB {to} REPLACE", name(from), name(to));
                drop(run_line(engine, database, &line));
                drop(run_line(engine, database, &format!("MOVE {} {to}", name(from))));
            }
            2..8 => {
                let line = format!("RENAME {} {}", name(from), name(to));
                drop(run_line(engine, database, &line));
            }
            8..12 => {
                let value = "v".repeat(random.below(60));
                for number in first..first + random.below(2500) {
                    run_line(engine, database, &format!("SET bulk{number} {number}{value}"));
                }
            }
            12..16 => {
                for number in first..first + random.below(2500) {
                    run_line(engine, database, &format!("DEL bulk{number}"));
                }
            }
            23..25 => {
                for number in first..first + random.below(200) {
                    run_line(engine, database, &format!("PEXPIRE bulk{number} {}", from * 5));
                }
            }
            _ => random_write(engine, &mut random),
        }
    }
}

/// Applies some entries to both engines. The second one is never snapshotted.
fn advance_both(engines: &mut [Engine; 2], index: &mut u64, random: &mut Random, count: usize) {
    for _ in 0..count {
        *index += 1;
        let seed = random.next();
        engines.iter_mut().for_each(|engine| entry(engine, *index, seed));
    }
}

/// Snapshots the first engine's current state while both engines keep applying entries.
fn snapshot_while_running(
    engines: &mut [Engine; 2],
    index: &mut u64,
    random: &mut Random,
) -> Vec<Payload> {
    let mut writer = Writer::begin(&mut engines[0], Index(*index));
    let mut chunks = Vec::new();
    let busy = random.below(4);
    loop {
        if random.below(4) < busy {
            let count = random.below(3);
            advance_both(engines, index, random, count);
        }
        let piece = [1, 3000, 100_000][random.below(3)];
        let progress = writer.write_some(&mut engines[0], piece);
        chunks.append(&mut writer.take_chunks());
        if progress == WriteProgress::Complete {
            assert_eq!(engines[0].keyspace.displaced_bytes(), 0);
            return chunks;
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(8))]

    #[test]
    fn a_snapshot_shows_the_moment_it_was_begun(seed: u64, before in 0..60usize) {
        let mut random = Random::new(seed);
        let mut index = 0;
        let mut engines = [Engine::new(seed), Engine::new(seed)];
        advance_both(&mut engines, &mut index, &mut random, before);
        for _ in 0..3 {
            let expected = facts(&engines[0]);
            let (mark, is_given_up) = (index, random.below(4) == 0);
            if is_given_up {
                let mut writer = Writer::begin(&mut engines[0], Index(index));
                writer.write_some(&mut engines[0], random.below(200_000));
                advance_both(&mut engines, &mut index, &mut random, 5);
                engines[0].keyspace.end_walk();
                prop_assert_eq!(engines[0].keyspace.displaced_bytes(), 0);
                continue;
            }
            let chunks = snapshot_while_running(&mut engines, &mut index, &mut random);
            let loaded = load(&chunks).expect("a snapshot is read as it was written");
            prop_assert_eq!(loaded.applied_index, Index(mark));
            prop_assert_eq!(facts(&loaded.engine), expected);
        }
        // Taking snapshots must not affect the state.
        prop_assert_eq!(facts(&engines[0]), facts(&engines[1]));
        prop_assert_eq!(probe(&mut engines[0]), probe(&mut engines[1]));
    }
}

fn lines(engine: &mut Engine, index: u64, lines: &[&str]) {
    engine.begin_entry(index, START_MS + index);
    for line in lines {
        let reply = run_line(engine, 0, line);
        assert_ne!(reply[0], b'-', "{line}: {}", reply.escape_ascii());
    }
}

/// If databases are swapped during a snapshot, unvisited keys are changed and flushed under a
/// different database number, and visited keys move into an unvisited database.
#[test]
fn databases_swapped_during_a_snapshot_are_written_as_they_were() {
    for writes in 0..12 {
        for last in ["DEL k1 k2 k3 k4", "FLUSHDB", "FLUSHALL", "APPEND k3 x", "SWAPDB 1 2"] {
            let mut engine = Engine::new(1);
            engine.begin_entry(1, START_MS);
            for database in 0..3 {
                for key in 0..5 {
                    run_line(&mut engine, database, &format!("SET k{key} {database}"));
                }
            }
            let expected = facts(&engine);
            let mut writer = Writer::begin(&mut engine, Index(1));
            for _ in 0..writes {
                writer.write_some(&mut engine, 1);
            }
            engine.begin_entry(2, START_MS);
            run_line(&mut engine, 0, "SWAPDB 0 2");
            run_line(&mut engine, 0, "SWAPDB 1 0");
            for database in 0..3 {
                run_line(&mut engine, database, last);
                run_line(&mut engine, database, "SET k0 new");
            }
            while writer.write_some(&mut engine, 1) == WriteProgress::Writing {}
            let loaded = load(&writer.take_chunks()).expect("a sound snapshot");
            assert_eq!(facts(&loaded.engine), expected, "{last} after {writes}");
        }
    }
}

#[test]
fn a_key_is_copied_once_and_only_if_the_snapshot_needs_it() {
    let mut engine = Engine::new(1);
    let value = "v".repeat(1000);
    lines(&mut engine, 1, &[&format!("SET a {value}")]);
    assert_eq!(engine.keyspace.displaced_bytes(), 0);
    let mut writer = Writer::begin(&mut engine, Index(1));
    lines(&mut engine, 2, &["SET a 1", "SET b 1"]);
    let displaced = engine.keyspace.displaced_bytes();
    assert!((1000..1200).contains(&displaced), "{displaced}");
    lines(&mut engine, 3, &["APPEND a 1", "DEL a", "SET a 2", "DEL b"]);
    assert_eq!(engine.keyspace.displaced_bytes(), displaced);
    while writer.write_some(&mut engine, usize::MAX) == WriteProgress::Writing {}
    assert_eq!(engine.keyspace.displaced_bytes(), 0);
    lines(&mut engine, 4, &["SET a 3"]);
    assert_eq!(engine.keyspace.displaced_bytes(), 0);
    let loaded = load(&writer.take_chunks()).expect("a sound snapshot");
    assert_eq!(
        (loaded.engine.keyspace.len(0), loaded.engine.keyspace.peek(0, b"a").unwrap().version()),
        (1, 1)
    );
}

/// Both strings change between every two pieces, first in place and then by replacement.
#[test]
fn long_strings_are_written_in_pieces_as_they_were() {
    let mut engine = Engine::new(1);
    let long = "v".repeat(20 * CHUNK_BYTES);
    lines(&mut engine, 1, &["SETRANGE grown 3000000 x", &format!("SET s {long}"), "SET t 1"]);
    let expected = facts(&engine);
    for command in ["SETRANGE", "GETRANGE", "SET"] {
        let mut writer = Writer::begin(&mut engine, Index(1));
        let (mut chunks, mut calls) = (Vec::new(), 0);
        while writer.write_some(&mut engine, 1) == WriteProgress::Writing {
            let made = writer.take_chunks();
            let bytes: usize = made.iter().map(Payload::len).sum();
            assert!(calls == 0 || bytes < 2 * CHUNK_BYTES, "{bytes} in one call");
            chunks.extend(made);
            calls += 1;
            let change = |key| match command {
                "SET" => format!("SET {key} {calls}"),
                _ => format!("{command} {key} {calls} {calls}"),
            };
            lines(&mut engine, 1 + calls, &[&change("grown"), &change("s")]);
        }
        chunks.extend(writer.take_chunks());
        assert!(calls > 40);
        let mut loaded = load(&chunks).expect("a sound snapshot").engine;
        assert_eq!(facts(&loaded), expected);
        let encoding = run_line(&mut loaded, 0, "OBJECT ENCODING grown");
        assert_eq!(encoding, b"$3\r\nraw\r\n");
        let Value::String(string) = loaded.keyspace.peek(0, b"s").unwrap().value.to_value() else {
            panic!("no string")
        };
        let held = string.shared().unwrap();
        assert!(held.find(&held).is_some(), "it holds more memory than it counts");
        engine = loaded;
    }
}

#[test]
fn a_wrong_type_error_copies_nothing() {
    let mut engine = one_of_each();
    let _writer = Writer::begin(&mut engine, Index(1));
    engine.begin_entry(2, START_MS);
    assert!(run_line(&mut engine, 0, "LPUSH s x").starts_with(b"-WRONGTYPE"));
    assert_eq!(engine.keyspace.displaced_bytes(), 0);
}

#[test]
fn the_estimate_includes_a_large_value_before_it_is_written() {
    let mut engine = Engine::new(1);
    engine.begin_entry(1, START_MS);
    for number in 0..500 {
        run_line(&mut engine, 0, &format!("SET key:{number} {}", "v".repeat(1000)));
    }
    run_line(&mut engine, 1, "SETRANGE large 8000000 x");
    let mut writer = Writer::begin(&mut engine, Index(1));
    while writer.write_some(&mut engine, CHUNK_BYTES) == WriteProgress::Writing {
        let estimate = writer.estimated_bytes();
        assert!((7_000_000..12_000_000).contains(&estimate), "{estimate}");
    }
}

#[test]
fn pieces_have_the_requested_size_and_the_total_is_estimated() {
    let mut engine = Engine::new(1);
    engine.begin_entry(1, START_MS);
    for number in 0..20_000 {
        run_line(&mut engine, 0, &format!("SET key:{number} {}", "v".repeat(64)));
    }
    let total: usize = write(&mut engine, Index(1)).iter().map(Payload::len).sum();
    let mut writer = Writer::begin(&mut engine, Index(1));
    let (mut chunks, mut pieces) = (0, 0);
    while writer.write_some(&mut engine, CHUNK_BYTES) == WriteProgress::Writing {
        let made = writer.take_chunks();
        assert!(made.len() <= 2);
        chunks += made.iter().map(Payload::len).sum::<usize>();
        pieces += 1;
        let (estimate, error) = (writer.estimated_bytes(), total / 50);
        assert!((total - error..total + error).contains(&estimate), "{estimate} of {total}");
    }
    chunks += writer.take_chunks().iter().map(Payload::len).sum::<usize>();
    assert_eq!(chunks, total);
    assert!(pieces >= total / CHUNK_BYTES / 2);
}
