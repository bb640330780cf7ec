//! The members' state machine: the apply role's own core with real snapshots, behind a trait that a
//! lighter machine also implements.
//!
//! With `--cfg core_only` the real machine is left out, so that Raft can be built and simulated
//! without the rest of the crate.

use mayfly::raft::SnapshotState;
use mayfly::raft::types::{Entry, Index, Millis, Payload};

use crate::oracle::Op;

/// A replicated state.
pub trait Machine: Sized {
    /// One chunk of a snapshot.
    type Chunk: Clone;
    /// A snapshot that is being written while entries are applied.
    type Writing;
    /// A snapshot that is being read while the old state still serves.
    type Loading;

    fn new() -> Self;

    /// The payload of a batch. Precondition: the first operation marks it with its number.
    fn encode(ops: &[Op]) -> Payload;
    fn number_of(payload: &Payload) -> u64;

    /// Applies the next entry, and appends the replies of its commands.
    fn apply(&mut self, entry: &Entry, replies: &mut Vec<u8>);
    fn read(&mut self, ops: &[Op], at_ms: Millis, replies: &mut Vec<u8>);
    /// Equal on members that have applied the same entries.
    fn digest(&self) -> u128;

    fn write_state(state: &SnapshotState) -> Self::Chunk;
    fn read_state(chunk: &Self::Chunk) -> Option<SnapshotState>;
    /// Starts a snapshot of the current state, which is at `last_index`. Aborts any earlier one.
    fn begin_writing(&mut self, last_index: Index) -> Self::Writing;
    /// Writes another piece, and appends the finished chunks. Returns whether the snapshot is
    /// complete.
    fn write_some(&mut self, writing: &mut Self::Writing, chunks: &mut Vec<Self::Chunk>) -> bool;
    /// Aborts the unfinished snapshot.
    fn abort_writing(&mut self);
    fn begin_loading() -> Self::Loading;
    /// Reads the next chunk. Returns whether it was the last one; `None` if it is damaged.
    fn load(loading: &mut Self::Loading, chunk: &Self::Chunk) -> Option<bool>;
    /// Installs the snapshot. Returns its last index, or `None` if it is incomplete.
    fn install(&mut self, loading: Self::Loading) -> Option<Index>;
}

#[cfg(not(core_only))]
pub use engine::EngineMachine;

#[cfg(not(core_only))]
mod engine {
    use mayfly::base::random::Random;
    use mayfly::engine::Engine;
    use mayfly::engine::base::reply::Reply;
    use mayfly::engine::command::batch::{ArchivedBatch, Batch, Commands};
    use mayfly::engine::command::lookup;
    use mayfly::level::Level;
    use mayfly::node::roles::apply::StateMachine;
    use mayfly::raft::SnapshotState;
    use mayfly::raft::types::{Entry, Index, Millis, Payload};
    use mayfly::snapshot::{
        ReadProgress, Reader, WriteProgress, Writer, read_consensus, write_consensus,
    };

    use super::Machine;
    use crate::oracle::{Op, TRIMMED};

    pub struct EngineMachine {
        machine: StateMachine,
        reply: Reply,
    }

    /// So small that even a few keys take many pieces.
    const PIECE_BYTES: usize = 1;

    fn push(batch: &mut Batch, op: &Op) {
        let key = op.key();
        let key = key.as_bytes();
        let mut command = |name: &[u8], arguments: &[&[u8]]| {
            batch.push(lookup(name).expect("a command of Redis"), 0, arguments);
        };
        match op {
            Op::Mark(value) | Op::Set(_, value) => {
                command(b"set", &[key, value.to_string().as_bytes()]);
            }
            Op::SetNx(_, value) => command(b"setnx", &[key, value.to_string().as_bytes()]),
            Op::Append(_, value) => command(b"append", &[key, value.to_string().as_bytes()]),
            Op::Del(_) => command(b"del", &[key]),
            Op::Incr(_) => command(b"incr", &[key]),
            Op::Push(_, value) => command(b"lpush", &[key, value.to_string().as_bytes()]),
            Op::Trim(_) => {
                command(b"ltrim", &[key, b"0", (TRIMMED - 1).to_string().as_bytes()]);
            }
            Op::Get(_) | Op::Counter(_) | Op::LastMark => command(b"get", &[key]),
            Op::Range(_) => command(b"lrange", &[key, b"0", b"-1"]),
        }
    }

    fn batch_of(ops: &[Op]) -> Batch {
        let mut batch = Batch::default();
        ops.iter().for_each(|op| push(&mut batch, op));
        batch
    }

    /// Compresses the strings that these commands have set. Reads must not notice, and
    /// snapshots must keep the form.
    fn compress(engine: &mut Engine, commands: Commands<'_>) {
        let sets = Vec::from_iter(commands.filter(|it| Some(it.id) == lookup(b"set")));
        let pairs = sets.iter().map(|it| (it.arguments[0], it.arguments[1]));
        let (mut batch, mut reply) = (Batch::default(), Reply::default());
        for argv in support::frames::commands(pairs) {
            let arguments = Vec::from_iter(argv[1..].iter().map(Vec::as_slice));
            batch.push(lookup(&argv[0]).expect("an internal command"), 0, &arguments);
        }
        batch.commands().for_each(|it| engine.run(&it, &mut reply, 0, &mut Random::new(1)));
        assert!(!reply.buffer.contains(&b'-') && !reply.buffer.ends_with(b":0\r\n"));
    }

    impl Machine for EngineMachine {
        type Chunk = Payload;
        type Writing = Writer;
        type Loading = Reader;

        fn new() -> Self {
            Self { machine: StateMachine::default(), reply: Reply::default() }
        }

        fn encode(ops: &[Op]) -> Payload {
            Payload::new(batch_of(ops).to_archive())
        }

        fn number_of(payload: &Payload) -> u64 {
            let mark = ArchivedBatch::commands(payload.as_slice()).next().expect("not empty");
            let digits = std::str::from_utf8(mark.arguments[1]).expect("a number");
            digits.parse().expect("a number")
        }

        fn apply(&mut self, entry: &Entry, replies: &mut Vec<u8>) {
            self.reply.buffer.clear();
            self.machine.apply(entry, |engine, mut commands| {
                let (reply, random) = (&mut self.reply, &mut Random::new(entry.seed));
                let compressed = entry.seed.is_multiple_of(8).then(|| commands.clone());
                while engine.run_next(&mut commands, reply, entry.at_ms, random).is_some() {}
                compressed.into_iter().for_each(|commands| compress(engine, commands));
            });
            replies.extend_from_slice(&self.reply.buffer);
        }

        fn read(&mut self, ops: &[Op], at_ms: Millis, replies: &mut Vec<u8>) {
            let now_ms = at_ms.max(self.machine.engine.keyspace.clock_ms());
            self.reply.buffer.clear();
            for command in batch_of(ops).commands() {
                self.machine.engine.run(&command, &mut self.reply, now_ms, &mut Random::new(1));
            }
            replies.extend_from_slice(&self.reply.buffer);
        }

        fn digest(&self) -> u128 {
            self.machine.engine.digest()
        }

        fn write_state(state: &SnapshotState) -> Payload {
            write_consensus(state)
        }

        fn read_state(chunk: &Payload) -> Option<SnapshotState> {
            read_consensus(chunk.as_slice()).ok()
        }

        fn begin_writing(&mut self, last_index: Index) -> Writer {
            self.machine.engine.keyspace.end_walk();
            Writer::begin(&mut self.machine.engine, last_index)
        }

        fn write_some(&mut self, writer: &mut Writer, chunks: &mut Vec<Payload>) -> bool {
            let progress = writer.write_some(&mut self.machine.engine, PIECE_BYTES);
            chunks.extend(writer.take_chunks());
            progress == WriteProgress::Complete
        }

        fn abort_writing(&mut self) {
            self.machine.engine.keyspace.end_walk();
        }

        fn begin_loading() -> Reader {
            Reader::default()
        }

        fn load(reader: &mut Reader, chunk: &Payload) -> Option<bool> {
            Some(reader.read(chunk.as_slice()).ok()? == ReadProgress::Complete)
        }

        fn install(&mut self, reader: Reader) -> Option<Index> {
            let loaded = reader.finish().ok()?;
            // The simulated clusters never raise their level.
            self.machine.install(loaded, Level::LOWEST);
            Some(self.machine.applied_index())
        }
    }
}
