//! Measures command execution, from a log entry's archive to the encoded replies.

use mayfly::base::random::Random;
use mayfly::engine::Engine;
use mayfly::engine::base::reply::{Protocol, Reply};
use mayfly::engine::command::batch::{ArchivedBatch, Batch};
use mayfly::engine::command::lookup;
use mayfly::engine::keyspace::Deadline;
use mayfly::node::roles::apply::StateMachine;
use mayfly::numbers::{Index, MemberId, Seq, Term};
use mayfly::raft::types::{Entry, EntryBody, Payload};
use mayfly::snapshot;

use crate::error::Result;

use super::{Bench, Measurement};

const COMMANDS_PER_BATCH: usize = 64;

/// The number of batches with distinct keys. Together they exceed any CPU cache.
const BATCHES: usize = 4096;

const SNAPSHOT_KEYS: usize = 100_000;

pub fn run(bench: &mut Bench<'_>) -> Result<()> {
    for keys in [1, 1_000_000] {
        let mut applier = Applier::new();
        for first in (0..keys).step_by(COMMANDS_PER_BATCH) {
            let last = keys.min(first + COMMANDS_PER_BATCH);
            applier.apply(&batch("SET", first..last));
        }
        for command in ["SET", "GET"] {
            let mut random = Random::new(7);
            let batches: Vec<Payload> = (0..BATCHES)
                .map(|_| batch(command, (0..COMMANDS_PER_BATCH).map(|_| random.below(keys))))
                .collect();
            let mut turn = batches.iter().cycle();
            let mut work = || applier.apply(turn.next().expect("invariant: endless"));
            let name = format!("apply {command}, {keys} keys, {COMMANDS_PER_BATCH} per call");
            let units = COMMANDS_PER_BATCH as u64;
            bench.measure(Measurement { name, units, work: &mut work })?;
        }
    }
    snapshots(bench)
}

/// Keys of 16 bytes with values of 64, written as a snapshot and read again.
fn snapshots(bench: &mut Bench<'_>) -> Result<()> {
    let mut engine = Engine::new(1);
    engine.begin_entry(1, 1_700_000_000_000);
    for key in 0..SNAPSHOT_KEYS {
        let key = format!("key:{key:012}");
        engine.keyspace.store_string(0, key.as_bytes(), &[b'x'; 64], Deadline::Clear);
    }
    let chunks = snapshot::write(&mut engine, Index(1));
    let mut work = || drop(snapshot::write(&mut engine, Index(1)));
    let name = format!("write a snapshot, {SNAPSHOT_KEYS} keys");
    let units = SNAPSHOT_KEYS as u64;
    bench.measure(Measurement { name, units, work: &mut work })?;
    let mut work = || {
        let mut reader = snapshot::Reader::default();
        for chunk in &chunks {
            reader.read(chunk.as_slice()).expect("invariant: as it was written");
        }
    };
    let name = format!("read a snapshot, {SNAPSHOT_KEYS} keys");
    bench.measure(Measurement { name, units, work: &mut work })
}

/// One command for each of the keys, named as redis-benchmark names them.
fn batch(command: &str, keys: impl Iterator<Item = usize>) -> Payload {
    let id = lookup(command.as_bytes()).expect("invariant: a known command");
    let mut batch = Batch::default();
    for key in keys {
        let key = format!("key:{key:012}");
        match command {
            "SET" => batch.push(id, 0, &[key.as_bytes(), b"xxx"]),
            _ => batch.push(id, 0, &[key.as_bytes()]),
        }
    }
    let archive = batch.to_archive();
    ArchivedBatch::validate(&archive).expect("invariant: just made");
    Payload::new(archive)
}

/// Applies committed entries as a node does for its own clients.
struct Applier {
    machine: StateMachine,
    reply: Reply,
}

impl Applier {
    fn new() -> Self {
        Self { machine: StateMachine::default(), reply: Reply::new(Protocol::Resp2) }
    }

    fn apply(&mut self, payload: &Payload) {
        let index = self.machine.applied_index().next();
        // A millisecond for every entry, so that the clock advances as it does under load.
        let at_ms = 1_700_000_000_000 + index.0;
        let (origin, seq, payload) = (MemberId(1), Seq(index.0), payload.clone());
        let body = EntryBody::Batch { origin, stream: 0, seq, payload };
        let entry = Entry { index, term: Term(1), at_ms, seed: index.0, body };
        self.reply.buffer.clear();
        self.machine.apply(&entry, |engine, commands| {
            let mut random = Random::new(entry.seed);
            commands.for_each(|command| engine.run(&command, &mut self.reply, at_ms, &mut random));
        });
        assert!(self.reply.buffer.first().is_some_and(|byte| *byte != b'-'), "no errors");
    }
}
