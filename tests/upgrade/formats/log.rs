//! Applies the lines of a recording as log entries.

use std::fs;

use mayfly::base::random::Random;
use mayfly::engine::base::reply::{Protocol, Reply};
use mayfly::engine::command::batch::{Batch, Caller};
use mayfly::engine::command::{Flags, Handler, lookup, spec};
use mayfly::level::{LEVELS, Level};
use mayfly::node::roles::apply::StateMachine;
use mayfly::numbers::{Index, MemberId, Seq, Term};
use mayfly::raft::types::{Entry, EntryBody, Payload};
use mayfly::snapshot::{Reader, write};
use rkyv::util::AlignedVec;
use xxhash_rust::xxh3::xxh3_64;

use super::lines::words;
use super::{RECORDED, engine_at, level, path};

/// The default session, for commands that leave per-client state. A line selects another with `@`
/// and its number.
const SESSION: u64 = 1;

pub struct Log {
    pub machine: StateMachine,
    pub protocol: Protocol,
    index: u64,
}

impl Log {
    pub fn new() -> Self {
        // The entry at index 1 would replace the engine.
        let machine = StateMachine::new(engine_at(RECORDED, 1));
        Self { machine, protocol: Protocol::Resp2, index: 1 }
    }

    /// Applies the entries with which a cluster starts.
    pub fn bootstrap() -> Self {
        let mut log = Self { machine: StateMachine::default(), index: 0, ..Self::new() };
        log.append(EntryBody::Noop);
        log.announce(level(RECORDED));
        log
    }

    pub fn announce(&mut self, level: Level) {
        let (origin, payload) = (MemberId::NONE, Payload::empty());
        self.append(EntryBody::Batch { origin, stream: LEVELS, seq: level.to_announce(), payload });
    }

    /// Applies one line as the next entry, and returns its reply.
    pub fn apply(&mut self, line: &str) -> Vec<u8> {
        let payload = Payload::new(batch_of(line, self.protocol).to_archive());
        let seq = Seq(self.index + 1);
        self.append(EntryBody::Batch { origin: MemberId(1), stream: 0, seq, payload })
    }

    fn append(&mut self, body: EntryBody) -> Vec<u8> {
        self.index += 1;
        let (index, at_ms) = (self.index, 1_700_000_000_000 + 10 * self.index);
        let entry = Entry { index: Index(index), term: Term(1), at_ms, seed: index, body };
        let mut reply = Reply::new(self.protocol);
        self.machine.apply(&entry, |engine, mut commands| {
            engine.run_next(&mut commands, &mut reply, at_ms, &mut Random::new(entry.seed));
        });
        self.machine.engine.take_served();
        reply.buffer
    }

    /// A hash of `replies`, the state digest and the accounted memory.
    pub fn outcome(&self, replies: &[u8]) -> u64 {
        let engine = &self.machine.engine;
        let (digest, memory) = (engine.digest(), engine.keyspace.memory() as u64);
        xxh3_64(&[replies, &digest.to_le_bytes(), &memory.to_le_bytes()].concat())
    }

    /// The chunks of a snapshot, each preceded by its length.
    pub fn snapshot(&mut self) -> Vec<u8> {
        let mut bytes = Vec::new();
        for chunk in write(&mut self.machine.engine, Index(self.index)) {
            bytes.extend(u32::try_from(chunk.len()).unwrap().to_le_bytes());
            bytes.extend(chunk.as_slice());
        }
        bytes
    }

    pub fn restore(&mut self, mut snapshot: &[u8]) {
        let mut reader = Reader::default();
        while let Some((len, rest)) = snapshot.split_first_chunk() {
            let (chunk, rest) = rest.split_at(u32::from_le_bytes(*len) as usize);
            let mut aligned = AlignedVec::<16>::new();
            aligned.extend_from_slice(chunk);
            reader.read(&aligned).unwrap();
            snapshot = rest;
        }
        let loaded = reader.finish().unwrap();
        self.index = loaded.applied_index.0;
        self.machine.engine.replace_state(loaded.engine);
        self.machine.engine.set_level(level(RECORDED));
    }

    pub fn load(file: &str) -> Self {
        let mut log = Self::new();
        log.restore(&fs::read(path(file)).unwrap());
        log
    }
}

/// Makes a batch of a command, or of several with `|` between them.
fn batch_of(line: &str, protocol: Protocol) -> Batch {
    let words: Vec<Vec<u8>> = words(line).into_iter().map(expand).collect();
    let client = words[0].strip_prefix(b"@");
    let session = client.map_or(SESSION, |digits| str::from_utf8(digits).unwrap().parse().unwrap());
    let caller = Caller { session, protocol };
    let words: Vec<&[u8]> =
        words[usize::from(client.is_some())..].iter().map(Vec::as_slice).collect();
    let mut parts = words.split(|word| *word == b"|");
    let (head, mut batch) = (parts.next().unwrap(), Batch::default());
    let (id, arguments) = (lookup(head[0]).unwrap(), &head[1..]);
    let (mut queued, mut count) = (Batch::default(), 0);
    for part in parts {
        queued.push(lookup(part[0]).unwrap(), 0, &part[1..]);
        count += 1;
    }
    let spec = spec(id);
    if head[0].eq_ignore_ascii_case(b"EXEC") {
        batch.push_transaction(Some(caller), id, &queued, count);
    } else if count > 0 {
        batch.push_unit(id, arguments, &queued, count);
    } else if spec.flags.contains(Flags::BLOCKING) || matches!(spec.handler, Handler::Session(_)) {
        batch.push_for(caller, id, 0, arguments);
    } else {
        batch.push(id, 0, arguments);
    }
    batch
}

/// Replaces an argument such as `<100>` with that many bytes.
fn expand(argument: Vec<u8>) -> Vec<u8> {
    let digits = argument.strip_prefix(b"<").and_then(|rest| rest.strip_suffix(b">"));
    let len = digits.and_then(|it| str::from_utf8(it).ok()?.parse().ok());
    len.map_or(argument, |len| vec![b'x'; len])
}
