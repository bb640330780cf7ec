//! Strings in blocks, and hashes.

use super::state;
use crate::base::random::Random;
use crate::engine::Engine;
use crate::engine::base::reply::Protocol::Resp2;
use crate::engine::testing::{advance, engine, exec, flat, replicate, run_line, run_words};
use crate::engine::types::string::compression::tests::{compress_all, noise, session, set};
use crate::engine::types::string::compression::{BLOCK_BYTES, Dictionary, LENGTHS};
use crate::level::Level;
use crate::numbers::Index;
use crate::snapshot::{self, Reader};
use crate::sys::counting::{heap_bytes, take_largest};

pub(super) fn text(len: usize) -> Vec<u8> {
    noise(1, 3001).repeat(len / 3001 + 1)[..len].to_vec()
}

/// Training would take most of a test's time.
pub(super) fn compress(engine: &mut Engine) -> usize {
    if engine.keyspace.dictionary(0).is_none() {
        assert!(engine.keyspace.install_dictionary(0, Dictionary::new(&session(0)).unwrap()));
    }
    compress_all(engine, 0)
}

pub(super) fn add_job(engine: &mut Engine, key: &str, data: &[u8]) {
    let argv = [b"HSET", key.as_bytes(), b"name", b"mail", b"data", data, b"delay", b"0"];
    assert_eq!(run_words(engine, Resp2, &argv), b":3\r\n");
}

fn is_compressed(engine: &mut Engine, key: &str) -> bool {
    flat(engine, &format!("OBJECT ENCODING {key}")) == "compressed"
}

/// Leaves the store less than the eighth that it needs to expand hashes, but takes writes.
pub(super) fn fill(engine: &mut Engine) {
    set(engine, "ballast", &noise(2, 200_000));
    flat(engine, "APPEND ballast x");
    let limit = engine.keyspace.memory() + 20_000;
    assert_eq!(flat(engine, &format!("RAFT.SETTING SET maxmemory {limit}")), "+OK");
}

fn reloaded(engine: &mut Engine) -> Engine {
    let mut reader = Reader::default();
    let chunks = snapshot::write(engine, Index(engine.keyspace.entry_index()));
    chunks.iter().for_each(|it| _ = reader.read(it.as_slice()).unwrap());
    let mut loaded = reader.finish().unwrap().engine;
    loaded.set_level(Level::HIGHEST);
    loaded
}

#[test]
fn a_partial_read_of_the_longest_string_decodes_only_its_blocks() {
    let [mut plain, mut engine] = [(); 2].map(|()| engine());
    for engine in [&mut plain, &mut engine] {
        set(engine, "k", &text(*LENGTHS.end()));
        set(engine, "longer", &text(LENGTHS.end() + 1));
    }
    assert_eq!(compress(&mut engine), 1);
    let lines = "GETBIT k 0|GETBIT k 33554431|GETBIT k 33554432|GETRANGE k 16380 16390|\
        GETRANGE k -5 -1|GETRANGE k 32768 49151|GETRANGE k 9 1|BITPOS k 1 100000|STRLEN k|\
        BITCOUNT k 131070 131080 BIT|BITFIELD_RO k GET i64 131050 GET u8 33554430|PFCOUNT k|\
        INCRBYFLOAT k 1|SET k v IFEQ v";
    for line in lines.split('|') {
        take_largest();
        let reply = run_line(&mut engine, Resp2, line);
        assert!(take_largest() <= 4 * BLOCK_BYTES, "{line}");
        assert!(reply == run_line(&mut plain, Resp2, line), "{line}");
    }
    assert_eq!(state(&reloaded(&mut engine)), state(&engine));
    for line in ["GET k", "DUMP k", "COPY k c DB 1", "SETRANGE k 70000 x", "GET k", "DEBUG DIGEST"]
    {
        assert!(run_line(&mut engine, Resp2, line) == run_line(&mut plain, Resp2, line), "{line}");
    }
    assert_eq!(engine.keyspace.memory(), engine.keyspace.recount_memory());
}

#[test]
fn a_script_pays_for_the_blocks_that_it_decodes() {
    let mut engine = engine();
    set(&mut engine, "k", &text(1 << 20));
    add_job(&mut engine, "job", &text(500_000));
    flat(&mut engine, &format!("RPUSH jobs{}", " job".repeat(10)));
    assert_eq!(compress(&mut engine), 2);
    assert_eq!(flat(&mut engine, "RAFT.SETTING SET script-max-instructions 1000000"), "+OK");
    for (call, fits) in [
        ("'GETBIT', 'k', 9", true),
        ("'GETRANGE', 'k', -9, -1", true),
        ("'BITFIELD_RO', 'k', 'GET', 'u8', 9", true),
        ("'DIGEST', 'k'", false),
        ("'HGET', 'job', 'name'", false),
        ("'SORT_RO', 'jobs', 'BY', '*->delay'", false),
    ] {
        let script = format!("EVAL \"for i = 1, 40 do redis.call({call}) end\" 0");
        assert_eq!(!flat(&mut engine, &script).starts_with('-'), fits, "{call}");
    }
}

#[test]
fn level_eight_has_only_short_strings_in_one_frame_which_stay_readable() {
    let mut engine = engine();
    engine.set_level(Level::LOWEST);
    set(&mut engine, "k", &text(200_000));
    set(&mut engine, "long", &text(300_000));
    add_job(&mut engine, "job", &session(1));
    assert_eq!(compress(&mut engine), 1);
    let mut engine = reloaded(&mut engine);
    let range = run_line(&mut engine, Resp2, "GETRANGE k 100000 100009");
    assert_eq!(range[5..15], text(200_000)[100_000..100_010]);
    assert_eq!(compress(&mut engine), 3);
}

/// A command on a few fields, which often exist.
fn random_command(random: &mut Random) -> String {
    let lines = "HSET k # v%|HSET k # @|HSET k # 1 # 2|HDEL k #|HDEL k # # #|HINCRBY k # 3|\
        HSETNX k # x|HGETDEL k FIELDS 2 # #|HGETEX k PXAT 1 FIELDS 1 #|HEXPIRE k 0 FIELDS 1 #|\
        HINCRBYFLOAT k # 0.5|HSETEX k FXX FIELDS 1 # y|HMGET k # #|HSCAN k 0 COUNT 1000|HLEN k|\
        HTTL k FIELDS 1 #|DUMP k|EXPIRE k 900|GET k|SORT none GET k*->#";
    let lines = Vec::from_iter(lines.split('|'));
    let line = lines[random.below(lines.len())];
    let expand = |it| match it {
        '#' => format!("field-{}", random.below(12)),
        '%' => random.below(1000).to_string(),
        '@' => "long".repeat(20),
        _ => String::from(it),
    };
    line.chars().map(expand).collect()
}

#[test]
fn a_hash_in_a_full_store_stays_compressed_and_behaves_like_a_plain_one() {
    let mut patched = 0;
    for seed in 1..=6 {
        let [mut plain, mut engine, mut replica] = [(); 3].map(|()| engine());
        // Some hashes have the compact encoding, and some are too long for a record.
        let value = |at| match (seed % 3, at) {
            (0, 0) => format!("{:?}", noise(0, 12_000)),
            (1, 0) => "the same words ".repeat(200),
            _ => "the same words ".repeat(4),
        };
        for engine in [&mut plain, &mut engine, &mut replica] {
            for at in (0..8).chain(20..40) {
                flat(engine, &format!("HSET k field-{at} \"{}\"", value(at)));
            }
        }
        compress(&mut engine);
        fill(&mut engine);
        engine.keyspace.record_effects(usize::MAX);
        let mut random = Random::new(seed);
        for step in 0..60 {
            advance(&mut engine, 0);
            let (line, before) = (random_command(&mut random), engine.keyspace.memory());
            let reply = run_line(&mut engine, Resp2, &line);
            assert!(reply == run_line(&mut plain, Resp2, &line), "{seed}: {line}");
            replicate(&mut engine, &mut replica);
            let [ours, expected, replicated] = [&mut engine, &mut plain, &mut replica]
                .map(|it| [flat(it, "HGETALL k"), flat(it, "DEBUG DIGEST-VALUE k")]);
            assert!(ours == expected && ours[0].len() == replicated[0].len(), "{seed}: {line}");
            assert_eq!(engine.keyspace.memory(), engine.keyspace.recount_memory());
            assert!(engine.keyspace.memory() <= before + before / 32, "{seed}: {line}");
            let stored = engine.keyspace.held_value(0, b"k").and_then(|it| it.compressed());
            patched += usize::from(stored.is_some_and(|it| it.is_patched()));
            if step % 30 == 20 {
                assert_eq!(state(&reloaded(&mut engine)), state(&engine));
                assert_eq!(compress(&mut engine), 1);
            }
        }
    }
    assert!(patched > 250, "{patched}");
}

#[test]
fn a_change_expands_a_hash_only_if_there_is_room_or_no_other_way() {
    let many = format!("HSET k{}", String::from_iter((0..126).map(|it| format!(" {it} v"))));
    for (line, with_room, when_full) in [
        ("HSET k delay 1", false, true),
        ("HDEL k delay", true, true),
        ("HGETDEL k FIELDS 1 name", true, true),
        ("RENAME k k", true, true),
        ("HDEL k data", false, false),
        ("HEXPIRE k 90 FIELDS 1 name", false, false),
        (&many, false, false),
    ] {
        for (is_full, expected) in [(false, with_room), (true, when_full)] {
            let mut engine = engine();
            add_job(&mut engine, "k", &text(50_000));
            assert_eq!(compress(&mut engine), 1);
            is_full.then(|| fill(&mut engine));
            assert!(!flat(&mut engine, line).starts_with('-'), "{line}");
            assert_eq!(is_compressed(&mut engine, "k"), expected, "{line:.30} {is_full}");
            assert_eq!(engine.keyspace.memory(), engine.keyspace.recount_memory());
        }
    }
}

#[test]
fn a_rollback_keeps_the_form_of_a_hash() {
    let calls = "'HSET', 'k', 'a', 1|'HDEL', 'k', 'name'|'HDEL', 'k', 'name', 'data', 'delay'|\
        'HEXPIRE', 'k', 9, 'FIELDS', 1, 'name'|'EXPIRE', 'k', 9|'DEL', 'k'|'SET', 'k', 1|\
        'RENAME', 'k', 'other'|'MOVE', 'k', 1|'COPY', 'k', 'c'";
    for (data, is_full) in [(session(1), false), (session(1), true), (text(200_000), true)] {
        let mut engine = engine();
        add_job(&mut engine, "k", &data);
        assert_eq!(compress(&mut engine), 1);
        is_full.then(|| fill(&mut engine));
        let keys = |it: &Engine| {
            let keyspace = &it.keyspace;
            (keyspace.digest_of_values(), keyspace.recount_memory(), keyspace.compression_stats())
        };
        let before = keys(&engine);
        for call in calls.split('|') {
            advance(&mut engine, 0);
            // The loop uses up the steps at once.
            let rest = "redis.pcall('HINCRBY', 'k', 'delay', 1) \
                while true do redis.call('HRANDFIELD', 'none', -16000000) end";
            let reply = flat(&mut engine, &format!("EVAL \"redis.call({call}) {rest}\" 0"));
            assert!(reply.contains("instruction"), "{call}: {reply}");
            assert_eq!(keys(&engine), before, "{call}");
        }
    }
}

#[test]
fn a_full_store_refuses_expansions_but_no_deletions() {
    // Expanded, they exceed what a transaction may add.
    const JOBS: usize = 40;
    let mut engine = engine();
    for number in 0..JOBS {
        add_job(&mut engine, &format!("job{number}"), &text(500_000));
    }
    set(&mut engine, "page", &text(1 << 20));
    assert_eq!(compress(&mut engine), JOBS + 1);
    let limit = engine.keyspace.memory() + 1000;
    flat(&mut engine, &format!("RAFT.SETTING SET maxmemory {limit}"));
    let expiring = Vec::from_iter((0..JOBS).map(|it| format!("HEXPIRE job{it} 9 FIELDS 1 name")));
    let reply = exec(&mut engine, &Vec::from_iter(expiring.iter().map(String::as_str)));
    assert!(reply.contains("OOM"), "{reply}");
    assert!(engine.keyspace.memory() < limit);

    flat(&mut engine, &format!("RAFT.SETTING MEMORY {} 1", 128 << 20));
    for line in ["HGETEX job0 EX 9 FIELDS 1 name", "MOVE job0 1", "MOVE page 1"] {
        assert!(flat(&mut engine, line).starts_with("-OOM"), "{line}");
    }
    let start = heap_bytes();
    for number in 0..JOBS {
        assert_eq!(flat(&mut engine, &format!("HDEL job{number} name")), ":1");
    }
    assert!(engine.keyspace.memory() < limit);
    assert!(heap_bytes().wrapping_sub(start).cast_signed() < 100_000, "decoded copies remain");
}

#[test]
fn deleting_many_values_in_a_script_takes_hardly_any_memory() {
    const JOBS: usize = 3000;
    let mut engine = engine();
    (0..JOBS).for_each(|it| add_job(&mut engine, &format!("job{it}"), &noise(it, 900).repeat(2)));
    assert_eq!(compress(&mut engine), JOBS);
    let (memory, before) = (engine.keyspace.memory(), engine.keyspace.compression_stats());
    let (keyspace, start) = (&mut engine.keyspace, heap_bytes());
    keyspace.begin_undo();
    (0..JOBS).for_each(|it| assert!(keyspace.remove(0, format!("job{it}").as_bytes())));
    assert!(keyspace.undo_bytes() < memory / 20, "{} for {memory}", keyspace.undo_bytes());
    assert!(heap_bytes().wrapping_sub(start).cast_signed() < (memory / 20).cast_signed());
    keyspace.undo_changes();
    assert_eq!((keyspace.recount_memory(), keyspace.compression_stats()), (memory, before));
    assert_eq!(flat(&mut engine, "HGET job2999 name"), "mail");
}
