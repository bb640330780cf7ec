//! Drives the sweep and its jobs against an engine.

use super::job::{Task, command};
use super::sweep::{Circumstances, Step, Sweeper};
use crate::engine::Engine;
use crate::engine::base::reply::Protocol::Resp2;
use crate::engine::testing::{advance, apply, engine, flat, run_words_in, send, words};
use crate::engine::types::string::compression::LENGTHS;
use crate::engine::types::string::compression::tests::{noise, session, trained};
use crate::level::Level;

struct Leader {
    engine: Engine,
    sweeper: Sweeper,
    node: Circumstances,
    /// The values that have been given to the encoder, and the dictionaries trained.
    tried: usize,
    trainings: usize,
}

impl Leader {
    fn new(settings: &str) -> Self {
        let mut engine = engine();
        let line = format!("RAFT.SETTING SET compress-values yes {settings}");
        assert_eq!(flat(&mut engine, &line), "+OK");
        let (data_bytes_max, has_memory_to_train) = (usize::MAX, true);
        let node = Circumstances {
            now_ms: 0,
            data_bytes_max,
            is_forced: false,
            is_adopting: false,
            has_memory_to_train,
        };
        Self { engine, sweeper: Sweeper::default(), node, tried: 0, trainings: 0 }
    }

    /// Keys whose names start with `ttl` get one.
    fn write(&mut self, database: u8, prefix: &str, count: usize, value: fn(usize) -> Vec<u8>) {
        advance(&mut self.engine, 1);
        for number in 0..count {
            let (key, value) = (format!("{prefix}{number}"), value(number));
            let argv = [b"SET", key.as_bytes(), &value, b"EX", b"9999"];
            let argv = &argv[..if prefix.starts_with("ttl") { 5 } else { 3 }];
            assert_eq!(run_words_in(&mut self.engine, database, Resp2, argv), b"+OK\r\n");
            self.sweeper.note_written(value.len());
        }
    }

    /// Lets time pass for a sweep, and returns the number of compressed values after it.
    fn sweep(&mut self) -> usize {
        self.node.now_ms += 2000;
        self.sweeper.note_written(1);
        self.sweeper.begin_if_due(&self.engine, self.node);
        loop {
            match self.sweeper.step(&self.engine.keyspace, self.node) {
                Step::Idle => return self.engine.keyspace.compression_stats().values,
                Step::Scanned => {}
                Step::Run(job) => {
                    assert!(job.values.bytes <= (1300 << 10) + LENGTHS.end());
                    self.trainings += usize::from(matches!(job.task, Task::Train { .. }));
                    let outcome = job.run();
                    self.tried += outcome.tried.iter().map(|it| it.values).sum::<usize>();
                    self.sweeper.on_tried(&outcome.tried);
                    outcome
                        .command
                        .inspect(|it| assert!(apply(&mut self.engine, it).starts_with(':')));
                }
            }
        }
    }
}

#[test]
fn a_sweep_starts_at_three_quarters_and_takes_each_suitable_string_once() {
    let mut leader =
        Leader::new("maxmemory 3mb maxmemory-policy volatile-lru noeviction-databases 1");
    leader.engine.set_level(Level::LOWEST);
    leader.write(0, "ttl", 5000, session);
    assert_eq!((leader.sweep(), leader.trainings), (0, 0));
    leader.write(0, "persistent", 1500, session);
    leader.write(1, "ttl", 1500, session);
    leader.write(0, "ttl-short", 100, |_| vec![b'x'; 127]);
    leader.write(1, "ttl-ballast", 1, |_| vec![b'x'; 256 << 10]);
    flat(&mut leader.engine, "APPEND ttl0 x");
    send(&mut leader.engine, 1, &words(&format!("LOCK lock {} 99999", "o".repeat(200))));
    assert_eq!((leader.sweep(), leader.tried), (4999, 4999));
    let stats = leader.engine.keyspace.compression_stats();
    assert!(stats.stored_bytes < stats.plain_bytes / 4, "{stats:?}");

    leader.write(0, "ttl-new", 2000, session);
    assert_eq!((leader.sweep(), leader.tried, leader.trainings), (6999, 6999, 1));
    flat(&mut leader.engine, "RAFT.SETTING SET maxmemory 2mb maxmemory-policy allkeys-lru");
    assert_eq!(leader.sweep(), 8499);

    // The protected database follows at level 9, but never the lock.
    leader.engine.set_level(Level::HIGHEST);
    flat(&mut leader.engine, "RAFT.SETTING SET maxmemory-policy noeviction");
    assert_eq!(leader.sweep(), 8499 + 1501);
}

#[test]
fn a_sweep_takes_long_strings_and_hashes_from_level_nine_on() {
    let mut leader = Leader::new("maxmemory 14mb maxmemory-policy allkeys-lru");
    leader.engine.set_level(Level::LOWEST);
    leader.write(0, "page", 1, |_| vec![b'x'; 200_000]);
    leader.write(0, "long", 2, |_| vec![b'x'; *LENGTHS.end()]);
    leader.write(0, "longer", 1, |_| vec![b'x'; LENGTHS.end() + 1]);
    let (text, many) = (
        String::from_iter(noise(0, 400).iter().map(u8::to_string)),
        String::from_iter((0..128).map(|it| format!(" {it} v"))),
    );
    for key in ["job", "expiring", "wide", "short"] {
        flat(&mut leader.engine, &format!("HSET {key} name mail data {text}"));
    }
    flat(&mut leader.engine, "HEXPIRE expiring 9999 FIELDS 1 name");
    flat(&mut leader.engine, &format!("HSET wide{many}"));
    flat(&mut leader.engine, "HDEL short data");
    assert_eq!(leader.sweep(), 1);
    leader.engine.set_level(Level::HIGHEST);
    assert_eq!((leader.sweep(), leader.tried), (4, 4));

    advance(&mut leader.engine, 1);
    flat(&mut leader.engine, "RAFT.SETTING SET maxmemory 5mb");
    flat(&mut leader.engine, "HDEL job name");
    assert_eq!([(); 2].map(|()| (leader.sweep(), leader.tried)), [(4, 5); 2], "it drops the patch");
}

#[test]
fn only_growth_starts_an_early_sweep_of_a_store() {
    for (policy, prefix, is_due) in
        [("noeviction", "job", false), ("noeviction", "new", true), ("allkeys-lru", "job", true)]
    {
        let mut leader = Leader::new(&format!("maxmemory 4mb maxmemory-policy {policy}"));
        leader.write(0, "job", 3500, |number| noise(number, 1000));
        leader.sweep();
        leader.write(0, prefix, 500, |number| noise(number, 1000));
        leader.sweeper.begin_if_due(&leader.engine, leader.node);
        assert_eq!(leader.sweeper.is_sweeping(), is_due, "{policy}, {prefix}");
    }
}

#[test]
fn incompressible_values_are_only_probed() {
    let mut leader = Leader::new("maxmemory 4mb maxmemory-policy allkeys-lru");
    for _ in 0..3 {
        leader.write(0, "k", 3500, |number| noise(number, 1000));
        assert_eq!(leader.sweep(), 0);
    }
    assert_eq!((leader.tried, leader.trainings), (3 * 64, 1));
    assert!(leader.engine.keyspace.compression_stats().dictionary_bytes < 100);
    leader.write(0, "text", 500, |_| vec![b'x'; 1000]);
    assert_eq!(leader.sweep(), 500);
}

#[test]
fn incompressible_values_hide_neither_longer_nor_shorter_ones() {
    let mut leader = Leader::new("maxmemory 1gb");
    leader.node.data_bytes_max = 1;
    leader.write(0, "token", 5000, |number| noise(number, 200));
    leader.write(0, "page", 5, |_| vec![b'x'; 500_000]);
    leader.write(1, "image", 100, |number| noise(number, 60_000));
    leader.write(1, "record", 1500, |number| [noise(1 << 20, 400), noise(number, 20)].concat());
    assert_eq!(leader.sweep(), 5 + 1500);
}

#[test]
fn new_kinds_of_values_get_new_dictionaries_and_old_ones_are_retired() {
    let mut leader = Leader::new("maxmemory 100kb maxmemory-policy allkeys-lru");
    let kinds: [fn(usize) -> Vec<u8>; 3] = [
        session,
        |number| [noise(1, 400), noise(number, 20)].concat(),
        |number| [noise(2, 400), noise(number, 20)].concat(),
    ];
    leader.write(0, "kept", 10, session);
    for kind in kinds {
        leader.write(0, "k", 2000, kind);
        // The first sweep may have to free a slot.
        leader.sweeper.note_written(16 << 20);
        leader.sweep();
        assert_eq!(leader.sweep(), 2010);
        let stats = leader.engine.keyspace.compression_stats();
        assert!(stats.stored_bytes < stats.plain_bytes / 4, "{stats:?}");
    }
    assert_eq!(leader.trainings, 3);
    let kept = run_words_in(&mut leader.engine, 0, Resp2, &[b"GETRANGE", b"kept3", b"0", b"-1"]);
    assert!(kept[..kept.len() - 2].ends_with(&session(3)));
    assert!(!leader.engine.keyspace.has_unused_dictionary());
    leader.write(0, "kept", 10, |_| Vec::new());
    assert!(leader.engine.keyspace.has_unused_dictionary());
    apply(&mut leader.engine, &command(&[b"PRUNE"]));
    assert!(!leader.engine.keyspace.has_unused_dictionary());
}

#[test]
fn values_that_suit_an_older_dictionary_do_not_grow_in_a_nearly_full_store() {
    let mut leader = Leader::new("maxmemory 1gb");
    leader.node.data_bytes_max = 1;
    let other: fn(usize) -> Vec<u8> = |number| [noise(1, 400), noise(number, 20)].concat();
    leader.write(0, "k", 2000, other);
    let text = String::from_iter(other(0).iter().map(|it| format!("\\x{it:02x}")));
    flat(&mut leader.engine, &format!("HSET job name mail data \"{text}\""));
    assert_eq!(leader.sweep(), 2001);
    // As after a merge of shards, the current dictionary is that of other values.
    let install = command(&[b"DICTIONARY", b"0", b"9999", &trained(), b"k0"]);
    assert!(apply(&mut leader.engine, &install).starts_with(":1"));
    let before = leader.engine.keyspace.memory();
    flat(&mut leader.engine, &format!("RAFT.SETTING SET maxmemory {}", before + before / 5));
    advance(&mut leader.engine, 1);
    flat(&mut leader.engine, "HDEL job name");
    leader.sweeper.note_written(16 << 20);
    leader.sweep();
    assert!(leader.engine.keyspace.memory() <= before);

    flat(&mut leader.engine, "RAFT.SETTING SET maxmemory 1gb");
    leader.sweep();
    assert!(!leader.engine.keyspace.needs_previous_dictionary(0));
}

#[test]
fn a_backup_of_compressed_data_is_compressed_even_if_it_is_protected_now() {
    let mut leader = Leader::new("maxmemory-policy noeviction");
    leader.engine.set_level(Level::LOWEST);
    leader.write(0, "k", 3000, session);
    for (data_bytes_max, is_forced, count) in
        [(1 << 19, false, 0), (1 << 21, true, 0), (1 << 19, true, 3000)]
    {
        leader.node = Circumstances { data_bytes_max, is_forced, ..leader.node };
        assert_eq!(leader.sweep(), count);
    }
}
