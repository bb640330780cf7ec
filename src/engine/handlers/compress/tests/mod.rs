mod forms;
mod queues;

use crate::base::random::Random;
use crate::engine::Engine;
use crate::engine::base::reply::Protocol::Resp2;
use crate::engine::command::lookup;
use crate::engine::testing::{
    advance, check, engine, exec, flat, run_line, run_words, send, take_effects, words,
};
use crate::engine::types::string::compression::tests::{
    compress_all, frame_of, noise, session, set, trained,
};
use crate::level::Level;
use crate::numbers::Index;
use crate::snapshot::{Reader, WriteProgress, Writer};
use crate::sys::counting::heap_bytes;

/// Its stored form is too long for a record, and its plain form long enough to be lent.
fn page() -> Vec<u8> {
    noise(1, 2000).repeat(100)
}

/// Sessions, and a page with the key `page`.
fn with_sessions(count: usize) -> Engine {
    let mut engine = engine();
    (0..count).for_each(|number| set(&mut engine, &format!("k{number}"), &session(number)));
    set(&mut engine, "page", &page());
    advance(&mut engine, 1);
    engine
}

fn filled() -> Engine {
    with_sessions(1500)
}

fn compressed() -> Engine {
    let mut engine = filled();
    assert!(install(&mut engine, &trained(), "k0"));
    assert_eq!(compress_all(&mut engine, 0), 1501);
    engine
}

fn install(engine: &mut Engine, bytes: &[u8], key: &str) -> bool {
    let argv = [b"RAFT.COMPRESS", &b"DICTIONARY"[..], b"0", b"1", bytes, key.as_bytes()];
    run_words(engine, Resp2, &argv) == b":1\r\n"
}

fn offer(engine: &mut Engine, id: u64, key: &str, frame: &[u8]) -> bool {
    let id = id.to_string();
    let argv = [b"RAFT.COMPRESS", &b"VALUES"[..], b"0", id.as_bytes(), key.as_bytes(), frame];
    run_words(engine, Resp2, &argv) == b":1\r\n"
}

/// All that nodes must agree on, apart from versions.
fn state(engine: &Engine) -> impl PartialEq + std::fmt::Debug + use<> {
    let keyspace = &engine.keyspace;
    assert_eq!(keyspace.memory(), keyspace.recount_memory());
    let digests = (keyspace.digest_of_values(), engine.digest_beside_keys());
    (digests, keyspace.memory(), keyspace.compression_stats())
}

#[test]
fn a_frame_replaces_only_its_own_value_and_no_client_notices() {
    let (mut engine, dictionary) = (filled(), trained());
    assert!(install(&mut engine, &dictionary, "k0"));
    let (id, frame) =
        (engine.keyspace.dictionary(0).unwrap().id(), frame_of(&dictionary, &session(1)));
    flat(&mut engine, "RAFT.SETTING SET notify-keyspace-events KEA");
    run_line(&mut engine, Resp2, "APPEND k2 \"\"");
    let growing = frame_of(&dictionary, &session(2));
    for (id, key, frame) in
        [(id, "k0", &frame), (id + 1, "k1", &frame), (id, "none", &frame), (id, "k2", &growing)]
    {
        assert!(!offer(&mut engine, id, key, frame), "{key}");
    }
    assert!(!offer(&mut engine, id, "k1", &frame[1..]));

    engine.keyspace.record_effects(usize::MAX);
    send(&mut engine, 1, &words("WATCH k1"));
    let seen = |it: &mut Engine| (flat(it, "DEBUG DIGEST"), it.keyspace.version(0, b"k1"));
    let (before, digest, memory) = (seen(&mut engine), engine.digest(), engine.keyspace.memory());
    assert!(offer(&mut engine, id, "k1", &frame));
    assert!(engine.keyspace.watching().values().map(|it| it.dirty).eq([false]));
    assert!(take_effects(&mut engine, true).is_empty());
    assert_eq!(seen(&mut engine), before);
    assert!(engine.digest() != digest && engine.keyspace.memory() < memory - 150);
    check(&mut engine, "OBJECT ENCODING k1", "$10\r\ncompressed\r\n");

    check(&mut engine, "SWAPDB 0 1", "+OK\r\n");
    set(&mut engine, "k1", &session(1));
    assert!(!offer(&mut engine, id, "k1", &frame));
}

#[test]
fn invalid_commands_get_errors() {
    let mut engine = filled();
    for (line, error) in [
        ("VALUES 0 1 k", "syntax error"),
        ("VALUES 16 1", "DB index is out of range"),
        ("BEHIND x", "value is not an integer or out of range"),
        (r#"DICTIONARY 0 1 "\x37\xa4\x30\xec damaged tables" k0"#, "invalid dictionary"),
    ] {
        check(&mut engine, &format!("RAFT.COMPRESS {line}"), &format!("-ERR {error}\r\n"));
    }
    assert!(exec(&mut engine, &["RAFT.COMPRESS PRUNE"]).contains("not allowed inside"));
}

#[test]
fn commands_cannot_tell_the_forms_apart_and_a_rollback_keeps_them() {
    let lines = "GET #|STRLEN #|GETRANGE # 5 70000|DUMP #|DIGEST #|MGET # k2|BITCOUNT #|INCR #|\
        BITFIELD_RO # GET u8 0 GET u8 800|BITOP XOR x # page|PFCOUNT #|\
        APPEND # x|SETRANGE # 1 x|SETBIT # 3 1|BITFIELD # GET u8 0 SET u8 8 1|GETDEL #|GETSET # v|\
        EXPIRE # 9|RENAME # other-name|COPY # c|COPY # c DB 1|MOVE # 1|SWAPDB 0 1|FLUSHDB|\
        LPUSH # x";
    let [mut plain, mut engine] = [(); 2].map(|()| with_sessions(3));
    assert!(engine.keyspace.install_dictionary(0, super::Dictionary::new(&session(9)).unwrap()));
    assert_eq!(compress_all(&mut engine, 0), 4);
    for line in lines.split('|').flat_map(|it| ["k1", "page"].map(|key| it.replace('#', key))) {
        let before = state(&engine);
        let [expected, result] = [&mut plain, &mut engine].map(|engine| {
            let (mut reply, mut random) = (Default::default(), Random::new(1));
            let mut context = engine.context(&mut reply, 0, &mut random);
            context.checkpoint();
            for line in [&line, "GET k1", "GET page"] {
                let argv = words(line);
                let id = lookup(&argv[0]).unwrap();
                let command =
                    super::Command::new(id, 0, argv[1..].iter().map(|it| &it[..]).collect());
                context
                    .run_undoable((super::spec(id), 0, &command.arguments), |it| it.run(&command));
            }
            assert_eq!(context.keyspace.memory(), context.keyspace.recount_memory(), "{line}");
            let digest = context.keyspace.digest_of_values();
            context.roll_back();
            (reply.buffer, digest)
        });
        assert!(result == expected, "{line}");
        assert_eq!(state(&engine), before, "{line}");
    }
}

#[test]
fn a_write_of_the_stored_length_is_not_mistaken_for_a_frame() {
    let mut engine = compressed();
    for (key, extra) in [("k1", 0), ("k2", 1), ("page", 0)] {
        let len = engine
            .keyspace
            .held_value(0, key.as_bytes())
            .unwrap()
            .compressed()
            .unwrap()
            .stored
            .len();
        let value = "v".repeat(len - extra);
        set(&mut engine, key, value.as_bytes());
        assert_eq!(flat(&mut engine, &format!("GET {key}")), value);
    }
    assert_eq!(engine.keyspace.compression_stats().values, 1498);
    assert_eq!(engine.keyspace.memory(), engine.keyspace.recount_memory());
}

#[test]
fn a_rollback_of_many_deletions_keeps_the_form() {
    let mut engine = compressed();
    flat(&mut engine, "RAFT.SETTING SET script-max-instructions 1000000");
    // The script stays cached, so the rest of the state differs.
    let keys = |it: &Engine| {
        (it.keyspace.digest_of_values(), it.keyspace.memory(), it.keyspace.compression_stats())
    };
    let before = keys(&engine);
    let script = "for i = 0, 1499 do redis.call('DEL', 'k' .. i) end while true do end";
    assert!(flat(&mut engine, &format!("EVAL \"{script}\" 0")).starts_with('-'));
    assert_eq!(keys(&engine), before);
}

#[test]
fn a_dictionary_stays_while_a_value_needs_it_and_goes_with_a_flush() {
    let mut engine = compressed();
    flat(&mut engine, "RAFT.SETTING SET compress-values yes");
    let (first, other) = (engine.keyspace.compression_stats().dictionary_bytes, session(7));
    assert!(
        !install(&mut engine, &other, "none") && !install(&mut engine, &noise(0, 60_000), "k0")
    );
    assert!(install(&mut engine, &other, "k0"));
    let id = engine.keyspace.dictionary(0).unwrap().id();
    assert!(offer(&mut engine, id, "k7", &frame_of(&other, &other)));
    assert!(!install(&mut engine, b"", "k0"), "both are needed");
    assert!(!engine.keyspace.has_unused_dictionary());

    let both = engine.keyspace.compression_stats().dictionary_bytes;
    assert_eq!(compress_all(&mut engine, 0), 1501);
    assert!(engine.keyspace.has_unused_dictionary());
    check(&mut engine, "RAFT.COMPRESS PRUNE", ":0\r\n");
    assert_eq!(engine.keyspace.compression_stats().dictionary_bytes, both - first);
    assert_eq!(flat(&mut engine, "GET k9").len(), flat(&mut filled(), "GET k9").len());
    assert_eq!(engine.keyspace.memory(), engine.keyspace.recount_memory());

    check(&mut engine, "FLUSHDB", "+OK\r\n");
    assert_eq!((engine.keyspace.memory(), engine.keyspace.digest_of_compression()), (0, 0));
    (0..1500).for_each(|number| set(&mut engine, &format!("k{number}"), &session(0)));
    assert!(!install(&mut engine, &other, "k0"), "it was trained on the flushed values");
}

#[test]
fn a_snapshot_has_the_forms_and_dictionaries_of_its_start() {
    for (is_compressed, line) in
        [(false, "PING"), (true, "APPEND k1 x"), (true, "FLUSHALL"), (true, "SWAPDB 0 1")]
    {
        let mut engine = if is_compressed { compressed() } else { filled() };
        let reserve = if line == "FLUSHALL" { "BEHIND" } else { "RESERVE" };
        let set = format!("RAFT.COMPRESS {reserve} {}", 5000 * u32::from(is_compressed));
        check(&mut engine, &set, ":0\r\n");
        let expected = (engine.digest(), state(&engine));
        let mut writer = Writer::begin(&mut engine, Index(2));
        writer.write_some(&mut engine, 1);
        advance(&mut engine, 0);
        install(&mut engine, &session(7), "k0");
        compress_all(&mut engine, 0);
        flat(&mut engine, "RAFT.COMPRESS PRUNE");
        flat(&mut engine, line);
        while writer.write_some(&mut engine, 1) == WriteProgress::Writing {}
        let mut reader = Reader::default();
        writer.take_chunks().iter().for_each(|it| _ = reader.read(it.as_slice()).unwrap());
        let mut loaded = reader.finish().unwrap().engine;
        loaded.set_level(Level::HIGHEST);
        assert_eq!((loaded.digest(), state(&loaded)), expected, "{line}");
    }
}

#[test]
fn a_damaged_snapshot_gets_an_error_or_has_readable_values() {
    let mut engine = engine();
    set(&mut engine, "k", &session(1));
    assert!(engine.keyspace.install_dictionary(0, super::Dictionary::new(&session(2)).unwrap()));
    assert_eq!(compress_all(&mut engine, 0), 1);
    let chunks = crate::snapshot::write(&mut engine, Index(1));
    let mut failures = 0;
    for (damaged, chunk) in chunks.iter().enumerate().skip(1) {
        for at in 0..chunk.len() {
            let mut bytes = rkyv::util::AlignedVec::<16>::new();
            bytes.extend_from_slice(chunk.as_slice());
            bytes[at] ^= 0x81;
            let (mut reader, mut all) = (Reader::default(), chunks.iter().enumerate());
            let read = all.try_for_each(|(number, it)| {
                reader.read(if number == damaged { &bytes } else { it.as_slice() }).map(drop)
            });
            match read.and_then(|()| reader.finish()) {
                Ok(loaded) => _ = loaded.engine.keyspace.digest_of_values(),
                Err(_) => failures += 1,
            }
        }
    }
    assert!(failures > 50, "{failures}");
}

#[test]
fn the_account_matches_the_allocator() {
    let (mut engine, start) = (engine(), heap_bytes());
    (0..20_000).for_each(|number| set(&mut engine, &format!("k{number}"), &session(number)));
    (0..20).for_each(|number| set(&mut engine, &format!("page{number}"), &page()));
    let plain = engine.keyspace.memory();
    compress_all(&mut engine, 0);
    let (live, counted) = (heap_bytes().wrapping_sub(start), engine.keyspace.memory());
    assert!(counted < plain / 3 && live < counted + counted / 4, "{live}, {counted} of {plain}");
}

#[test]
fn a_request_pays_for_decoding_and_for_what_becomes_plain() {
    let script = "EVAL \"for i = 1, 1200 do redis.call('GETBIT', 'page', 0) end\" 0";
    for (mut engine, is_stopped) in [(filled(), false), (compressed(), true)] {
        flat(&mut engine, "RAFT.SETTING SET script-max-instructions 1000000");
        assert_eq!(flat(&mut engine, script).starts_with('-'), is_stopped);
        let bitop = format!("BITOP OR x{}", " page".repeat(if is_stopped { 20_000 } else { 1 }));
        assert_eq!(flat(&mut engine, &bitop).contains("work limit"), is_stopped);
        flat(&mut engine, &format!("RAFT.SETTING MEMORY {} 1", 128 << 20));
        assert_eq!(flat(&mut engine, "MOVE page 1").starts_with("-OOM"), is_stopped);
    }
}

#[test]
fn writes_may_exceed_a_limit_by_the_reserve() {
    for setting in ["maxmemory 1mb", "maxmemory-databases 0:1mb"] {
        let mut engine = engine();
        check(&mut engine, &format!("RAFT.SETTING SET compress-values yes {setting}"), "+OK\r\n");
        flat(&mut engine, "SETRANGE large 1200000 x");
        for (reserve, runs) in [
            ("RESERVE 0", false),
            ("RESERVE 100000", false),
            ("RESERVE 500000", true),
            ("BEHIND 1", false),
        ] {
            check(&mut engine, &format!("RAFT.COMPRESS {reserve}"), ":0\r\n");
            assert_eq!(flat(&mut engine, "SET k v") == "+OK", runs, "{setting}, {reserve}");
        }
    }
}
