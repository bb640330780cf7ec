//! The conformance test: what every command and every data type must satisfy.
//!
//! Its only inputs are the samples in the rows and the fixtures of their families, so it covers a
//! new command or type without being edited.

mod backups;
mod benchmark;
mod cases;
mod charges;
mod copies;
mod memory;
mod samples;
mod workload;

use std::collections::BTreeMap;
use std::fmt::Debug;

use self::cases::check;
use self::samples::{COMPACT, LARGE, Sample, filled};
use crate::base::random::Random;
use crate::engine::Engine;
use crate::engine::base::reply::{Protocol, Reply};
use crate::engine::command::batch::Command;
use crate::engine::command::{Effect, Flags, State, lookup, traits};
use crate::engine::export::rdb;
use crate::engine::export::transfer::payload::read_argument;
use crate::engine::handlers::context::node_memory::MemoryHooks;
use crate::engine::keyspace::{EntryRef, digest_of};
use crate::engine::state::sharding::tests::transfer::Transfer;
use crate::engine::testing::{
    START_MS, advance, engine, relocating_hooks, replicate, run_words, send, take_effects, walked,
    words,
};
use crate::numbers::Index;
use crate::snapshot::{Reader, WriteProgress, Writer};

/// The most that a small change may send. A large fixture takes more.
const EFFECT_BYTES_MAX: usize = 500;

fn is_logged(sample: &Sample) -> bool {
    sample.spec.effect.is_some()
}

fn changes_keys(sample: &Sample) -> bool {
    !matches!(sample.spec.effect, None | Some(Effect::Nothing | Effect::Keyless(_)))
}

/// A digest of each key. It covers what Redis 7.0 can store, and the TTLs of elements.
fn keys(engine: &Engine) -> BTreeMap<(u8, Vec<u8>), u128> {
    let digest = |entry: EntryRef<'_>| digest_of(&(rdb::dump(entry.value), entry.deadline_ms));
    let entries = (0..16).flat_map(|db| engine.keyspace.entries(db).map(move |it| (db, it)));
    entries.map(|(database, entry)| ((database, entry.key.to_vec()), digest(entry))).collect()
}

/// The replicated state other than the keys themselves.
fn summary(engine: &Engine) -> impl PartialEq + Debug + use<> {
    let keyspace = &engine.keyspace;
    assert_eq!(keyspace.memory(), keyspace.recount_memory(), "memory count");
    let lens: Vec<_> = (0..16).map(|it| (keyspace.len(it), keyspace.volatile_len(it))).collect();
    let times = (keyspace.clock_ms(), keyspace.next_deadline());
    let others = (engine.digest_beside_keys(), engine.register().to_vec(), keyspace.hash_seed());
    (lens, times, keyspace.memory(), others)
}

fn assert_proportionate(sample: &Sample, bytes: usize) {
    match sample.spec.effect {
        Some(Effect::Whole) => {}
        Some(Effect::Nothing) => assert_eq!(bytes, 0, "the row says that nothing is sent"),
        _ => assert!(bytes <= EFFECT_BYTES_MAX, "a small change sent {bytes} bytes"),
    }
}

/// Takes a snapshot in the smallest pieces, and calls `change` after `pieces` of them.
fn assert_snapshot(engine: &mut Engine, pieces: usize, change: impl FnOnce(&mut Engine)) {
    let expected = (engine.keyspace.digest(), summary(engine));
    let index = Index(engine.keyspace.entry_index());
    let mut writer = Writer::begin(engine, index);
    let is_open = (0..pieces).all(|_| writer.write_some(engine, 1) == WriteProgress::Writing);
    change(engine);
    while is_open && writer.write_some(engine, 1) == WriteProgress::Writing {}
    let mut reader = Reader::default();
    for chunk in writer.take_chunks() {
        reader.read(chunk.as_slice()).unwrap();
    }
    let mut loaded = reader.finish().unwrap().engine;
    loaded.set_level(engine.level());
    assert_eq!((loaded.keyspace.digest(), summary(&loaded)), expected, "loaded snapshot");
}

/// The payload that DUMP returns for a key.
fn dump(engine: &mut Engine, key: &[u8]) -> Vec<u8> {
    let reply = run_words(engine, Protocol::Resp2, &[b"DUMP", key]);
    read_argument(&mut &reply[..]).unwrap().to_vec()
}

/// Compares payloads without their checksums, since RESTORE may reorder a hash table.
fn byte_counts(payload: &[u8]) -> [usize; 256] {
    let mut counts = [0; 256];
    payload[..payload.len() - 8].iter().for_each(|byte| counts[usize::from(*byte)] += 1);
    counts
}

/// A copy of database 0, made with DUMP and RESTORE.
fn restored(source: &mut Engine) -> Engine {
    let mut copy = engine();
    let keys = source.keyspace.entries(0).map(|it| (it.key.to_vec(), it.deadline_ms.to_string()));
    for (key, deadline) in keys.collect::<Vec<_>>() {
        let payload = dump(source, &key);
        let argv = [b"RESTORE", &key[..], deadline.as_bytes(), &payload, b"ABSTTL"];
        assert_eq!(run_words(&mut copy, Protocol::Resp2, &argv), b"+OK\r\n");
        assert!(
            byte_counts(&dump(&mut copy, &key)) == byte_counts(&payload),
            "the restored value has another payload"
        );
    }
    copy
}

#[test]
fn every_sample_succeeds() {
    let failure = |sample: &Sample| {
        let mut engine = filled(sample.fixtures[0], COMPACT);
        samples::run_lines(&mut engine, sample.setup, 1).unwrap();
        let reply = send(&mut engine, 1, &samples::expand(&sample.line, 1));
        (reply.starts_with('-') != sample.fails).then(|| format!("{}: {reply}", sample.line))
    };
    assert_eq!(samples::all().iter().filter_map(failure).collect::<String>(), "");
}

#[test]
fn a_snapshot_in_progress_is_unaffected_and_the_next_one_has_the_change() {
    let mut has_changed = BTreeMap::new();
    check(is_logged, |case| {
        let mut engine = case.engine();
        let data = |it: &Engine| (it.keyspace.digest_of_values(), it.digest_beside_keys());
        let known = has_changed.entry((case.sample.command.name, case.sample.spec.name));
        let known = known.or_insert(!case.sample.spec.is_write());
        let before = (!*known).then(|| data(&engine));
        assert_snapshot(&mut engine, 0, |engine| drop(case.run(engine)));
        *known |= before.is_some_and(|before| before != data(&engine));
        assert_snapshot(&mut engine, 1, |engine| drop(case.run(engine)));
    });
    has_changed.retain(|_, has_changed| !*has_changed);
    assert!(has_changed.is_empty(), "no sample changes anything: {:?}", has_changed.keys());
}

#[test]
fn dump_and_restore_keep_what_a_command_has_written() {
    check(changes_keys, |case| {
        let mut engine = case.engine();
        case.run(&mut engine);
        assert_eq!(restored(&mut engine).keyspace.len(0), engine.keyspace.len(0));
    });
}

#[test]
fn an_rdb_file_written_in_pieces_has_the_whole_value() {
    for fixture in samples::fixtures() {
        let (mut source, mut file) = (filled(fixture, LARGE), Vec::new());
        let mut writer = rdb::FileWriter::new(&mut source, rdb::FieldDeadlines::Redis, true)
            .with_member_deadlines(true);
        while let Some(piece) = writer.next_piece(&mut source.keyspace, 100) {
            file.extend_from_slice(&piece);
        }
        let mut copy = engine();
        for item in rdb::file::tests::read(&file).unwrap() {
            let rdb::file::Item::Part(part) = item else { continue };
            assert!(rdb::file::tests::accepts(&mut copy, &part), "{fixture}");
        }
        let loaded = rdb::dump(copy.keyspace.peek(0, b"k").unwrap().value);
        let expected = rdb::dump(source.keyspace.peek(0, b"k").unwrap().value);
        assert!(byte_counts(&loaded) == byte_counts(&expected), "{fixture}");
    }
}

#[test]
fn a_read_changes_nothing_and_has_the_same_reply_after_restore() {
    let is_read = |sample: &Sample| sample.spec.flags.contains(Flags::READONLY);
    check(is_read, |case| {
        let mut engine = case.engine();
        let before = engine.keyspace.digest();
        let reply = case.run(&mut engine);
        assert_eq!(engine.keyspace.digest(), before, "a read changed a key");
        // Other commands may report how a value is stored.
        if !["generic", "server", "cluster", "scripting"].contains(&case.sample.spec.docs.group) {
            assert!(case.run(&mut restored(&mut engine)) == reply, "the replies differ");
        }
    });
}

#[test]
fn compression_changes_no_reply_and_no_result() {
    let shows_form = |it: &Sample| {
        let lines = ["object encoding", "debug object", "memory usage", "raft.shard sizes"];
        lines.iter().any(|line| it.line.starts_with(line))
    };
    check(
        |_| true,
        |case| {
            let Some(plain) = case.plain().filter(|_| !shows_form(case.sample)) else { return };
            let [expected, result] = [&plain, case].map(|case| {
                let mut engine = case.engine();
                (case.run(&mut engine), keys(&engine))
            });
            assert!(result == expected, "{} instead of {}", result.0, expected.0);
        },
    );
}

#[test]
fn reclaiming_memory_changes_no_reply_and_no_result() {
    check(
        |sample| lookup(sample.command.name.as_bytes()).is_some_and(|id| traits(id).may_allocate),
        |case| {
            let [expected, result] = [MemoryHooks::default(), relocating_hooks()].map(|hooks| {
                let mut engine = case.engine();
                engine.set_memory_hooks(hooks);
                (case.run(&mut engine), keys(&engine), summary(&engine))
            });
            assert!(result == expected, "{} instead of {}", result.0, expected.0);
        },
    );
}

#[test]
fn a_rollback_restores_the_state_and_sends_nothing() {
    // A script stays cached, and most internal commands are never part of a transaction.
    let is_undoable = |it: &Sample| {
        let is_saved =
            it.spec.is_write() || it.command.touches.is_some_and(|it| it != State::Clients);
        is_logged(it) && !it.spec.runs_script() && (is_saved || !it.line.starts_with("raft."))
    };
    check(is_undoable, |case| {
        let mut engine = case.engine();
        engine.keyspace.record_effects(usize::MAX);
        let before = (engine.keyspace.digest_of_values(), summary(&engine));
        let argv = case.command();
        let arguments = argv[1..].iter().map(Vec::as_slice).collect();
        let command = Command::new(lookup(&argv[0]).unwrap(), 0, arguments);
        let (mut reply, mut random) = (Reply::default(), Random::new(1));
        let mut context = engine.context(&mut reply, START_MS, &mut random);
        context.checkpoint();
        // The second call finds its keys already in the undo log.
        for _ in 0..2 {
            let call = (case.sample.command, 0, &command.arguments[..]);
            context.run_undoable(call, |it| it.call(&command, &mut Reply::default()));
        }
        context.roll_back();
        assert_eq!((engine.keyspace.digest_of_values(), summary(&engine)), before);
        assert!(take_effects(&mut engine, true).is_empty());
    });
}

#[test]
fn a_replica_receives_the_change_and_little_else() {
    check(is_logged, |case| {
        let (mut source, mut replica) = (case.engine(), case.engine());
        // Only the effects of replayed commands may depend on the replica's clock.
        advance(&mut source, if case.sample.command.is_replayed { 0 } else { 5 });
        source.keyspace.record_effects(usize::MAX);
        case.run(&mut source);
        assert_proportionate(case.sample, replicate(&mut source, &mut replica));
        assert_eq!(keys(&replica), keys(&source));
    });
}

#[test]
fn a_replica_receives_a_whole_value_and_an_imported_part() {
    for (fixture, len) in samples::fixtures().flat_map(|it| [(it, COMPACT), (it, LARGE)]) {
        let (mut source, mut replica) = (engine(), engine());
        source.keyspace.record_effects(usize::MAX);
        for len in [len, COMPACT] {
            let part = dump(&mut filled(fixture, len), b"k");
            send(&mut source, 1, &[words("RAFT.EXTEND k 0"), vec![part]].concat());
            let bytes = replicate(&mut source, &mut replica);
            assert!(len == LARGE || bytes <= EFFECT_BYTES_MAX, "{fixture}: {bytes} bytes");
            assert_eq!(keys(&replica), keys(&source), "{len} x {fixture}");
        }
    }
}

#[test]
fn a_migration_target_receives_the_value_and_then_only_the_change() {
    let mut transfer = Transfer::of_nearly_all_slots();
    let accepted = transfer.shards.b.sharding.shard().unwrap().clone();
    // A shard has one database, and a flush aborts its migration.
    let runs_in_shard =
        |it: &Sample| changes_keys(it) && it.command.touches != Some(State::Databases);
    check(runs_in_shard, |case| {
        transfer.restart(case.engine(), &accepted);
        transfer.synchronize();
        advance(&mut transfer.shards.a, 5);
        case.run(&mut transfer.shards.a);
        if transfer.shards.a.keyspace.len(1) == 0 {
            assert_proportionate(case.sample, transfer.synchronize());
            let [source, target] = [&mut transfer.shards.a, &mut transfer.shards.b].map(|it| {
                it.keyspace.begin_walk();
                walked(it)
            });
            assert_eq!(target, source);
        }
    });
}
