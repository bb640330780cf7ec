//! Builds a new engine from chunks while the old one keeps serving.

use rkyv::Deserialize;
use rkyv::api::high::HighDeserializer;
use rkyv::rancor::Failure;
use rkyv::tuple::ArchivedTuple2;
use rkyv::vec::ArchivedVec;

use crate::engine::Engine;
use crate::engine::base::bytes::SmallBytes;
use crate::engine::base::deadline::StoredDeadline;
use crate::engine::base::records::Words;
use crate::engine::base::reply::Protocol;
use crate::engine::command::{CommandId, command_count};
use crate::engine::export::records::{
    ArchivedRecords, CONTINUES, FIRST, Head, Kind, Partial, Stamp, USED, read_stamp,
};
use crate::engine::keyspace::{ALL_ROOM, Entry, Keyspace, SessionId, Watching};
use crate::engine::state::blocked::Waiter;
use crate::engine::state::sessions::receipts::Spill;
use crate::engine::types::string::Digits;
use crate::engine::types::value::Value;
use crate::numbers::{Index, MemberId, Millis};

use super::format::{
    ArchivedContent, ArchivedWaitRecord, ArchivedWatchRecord, ENGINE_SEQUENCE, SnapshotError,
    access,
};
use super::handovers;
use super::hotkeys;
use super::import;
use super::libraries;
use super::locks;
use super::quarantine;
use super::safety;
use super::scripts;
use super::settings;
use super::shard;
use super::subscribers;
use super::swaps;
use super::usage;

/// The content of a whole snapshot.
pub struct Loaded {
    pub engine: Engine,
    pub applied_index: Index,
}

/// Whether there is more to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    Reading,
    Complete,
}

/// Reads the chunks produced by [`super::write`], in order.
pub struct Reader {
    state: State,
    next_sequence: u64,
    spill: Spill,
    spilled_bytes: usize,
}

enum State {
    /// Nothing has been read.
    Empty,
    Loading(Loading),
    /// The final chunk has been read, or a chunk was corrupt.
    Ended(Option<Loaded>),
}

struct Loading {
    engine: Engine,
    clock_ms: Millis,
    applied_index: Index,
    keys: u64,
    /// A key whose value continues in the next record.
    open: Option<Open>,
    /// The part of the next blob that was sent ahead of its records.
    blob: Vec<u8>,
}

struct Open {
    kind: Kind,
    database: u8,
    key: SmallBytes,
    deadline: StoredDeadline,
    stamp: Stamp,
    value: Partial,
}

impl Default for Reader {
    fn default() -> Self {
        Self::new(|_, _| None)
    }
}

fn owned<T>(archived: &impl Deserialize<T, HighDeserializer<Failure>>) -> Result<T, SnapshotError> {
    rkyv::deserialize(archived).map_err(|_| SnapshotError::Kind)
}

/// Reads one of the chunks between the head and the records.
fn restore_section(engine: &mut Engine, content: &ArchivedContent) -> Result<(), SnapshotError> {
    match content {
        ArchivedContent::Scripts(section) => scripts::restore(&mut engine.scripts, section),
        ArchivedContent::Libraries(section) => {
            libraries::restore(&mut engine.scripts.libraries, section)
        }
        ArchivedContent::Locks(section) => locks::restore(engine, section),
        ArchivedContent::Handovers(section) => handovers::restore(engine, section),
        ArchivedContent::Quarantine(section) => {
            quarantine::read(section).map(|quarantine| engine.quarantine = quarantine)
        }
        ArchivedContent::Safety(section) => safety::restore(engine, section),
        ArchivedContent::Reservations(section) => safety::restore_reservations(engine, section),
        ArchivedContent::Hotkeys(section) => {
            hotkeys::read(section).map(|session| engine.hotkeys = Some(session))
        }
        ArchivedContent::BlockedUsers(section) => section.restore(engine.waiting_mut().0),
        ArchivedContent::Subscribers(it) => subscribers::restore(&mut engine.directory, it),
        ArchivedContent::Shard(section) => shard::restore(engine, section),
        ArchivedContent::ShardPositions(bytes) => shard::restore_positions(engine, bytes),
        ArchivedContent::Sessions(section) => shard::restore_sessions(engine, section),
        ArchivedContent::Upstreams(section) => import::restore_upstreams(engine, section),
        ArchivedContent::Fence(section) => import::restore_fence(engine, section),
        ArchivedContent::Swaps(section) => swaps::restore(engine, section),
        ArchivedContent::Receipts(section) => {
            section.restore(&mut engine.sharding.sessions.receipts);
            Ok(())
        }
        ArchivedContent::LastScriptTime(time) => {
            engine.last_script_time = time.to_native();
            Ok(())
        }
        ArchivedContent::Pause(it) => owned(it).map(|pause| engine.pause = Some(pause)),
        ArchivedContent::History(it) => owned(it.get()).map(|history| engine.history = history),
        ArchivedContent::ClockSteps(steps) => {
            engine.keyspace.steps = owned(steps.get())?;
            engine.keyspace.steps.is_valid().then_some(()).ok_or(SnapshotError::Value)
        }
        ArchivedContent::Lineage(lineage) => {
            engine.lineage = owned(lineage.get())?;
            engine.lineage.missing.is_valid().then_some(()).ok_or(SnapshotError::Value)
        }
        ArchivedContent::Flushes(flushes) => {
            engine.flushes = owned(flushes)?;
            engine.flushes.is_valid().then_some(()).ok_or(SnapshotError::Value)
        }
        ArchivedContent::Dictionaries(it) => it.restore(&mut engine.keyspace),
        ArchivedContent::ManyDictionaries(it) => it.restore(&mut engine.keyspace),
        ArchivedContent::CompressionIsBehind => {
            engine.keyspace.set_compression_reserve(ALL_ROOM);
            Ok(())
        }
        ArchivedContent::CompressionReserve(bytes) => {
            engine.keyspace.set_compression_reserve(bytes.to_native() as usize);
            Ok(())
        }
        ArchivedContent::InitialHashSeed(seed) => {
            engine.keyspace.initial_hash_seed = Some(seed.to_native());
            Ok(())
        }
        ArchivedContent::AdaptiveClock(clock) => {
            engine.keyspace.set_adaptive_clock(clock.to_native());
            Ok(())
        }
        _ => Err(SnapshotError::Kind),
    }
}

impl Reader {
    pub(crate) fn new(spill: Spill) -> Self {
        Self { state: State::Empty, next_sequence: ENGINE_SEQUENCE, spill, spilled_bytes: 0 }
    }

    /// Reads the next chunk. The reader cannot be used after an error.
    pub fn read(&mut self, bytes: &[u8]) -> Result<Progress, SnapshotError> {
        let content = access(bytes, self.next_sequence)?;
        self.next_sequence += 1;
        let state = std::mem::replace(&mut self.state, State::Ended(None));
        self.state = match (state, content) {
            (State::Empty, ArchivedContent::Engine(head)) => {
                let mut engine = Engine::new(head.hash_seed.to_native());
                engine.set_register(&head.register);
                engine.keyspace.set_active_expire(head.has_active_expire);
                engine.set_settings(settings::read(&head.settings)?);
                // Keys without usage bits count as created when the snapshot was taken.
                engine.keyspace.move_usage_clock(head.clock_ms.to_native());
                restore_watching(&mut engine, &head.watching)?;
                engine.waiting_mut().0.set_next_number(head.next_wait.to_native());
                restore_waiting(&mut engine, &head.waiting)?;
                engine.set_import(import::read(&head.import, &engine.keyspace)?);
                engine.set_acl(head.users.restore()?);
                State::Loading(Loading {
                    engine,
                    clock_ms: head.clock_ms.to_native(),
                    applied_index: Index(head.applied_index.to_native()),
                    keys: 0,
                    open: None,
                    blob: Vec::new(),
                })
            }
            (State::Loading(mut loading), ArchivedContent::Records(records)) => {
                loading.read_records(records)?;
                State::Loading(loading)
            }
            (State::Loading(mut loading), ArchivedContent::Blob(bytes)) => {
                loading.blob.extend_from_slice(bytes);
                State::Loading(loading)
            }
            (State::Loading(loading), ArchivedContent::Usage(section)) => {
                usage::restore(&loading.engine.keyspace, section);
                State::Loading(loading)
            }
            (State::Loading(mut loading), ArchivedContent::SpilledReceipts(section)) => {
                section.restore(&mut loading.engine.sharding.sessions.receipts, self.spill);
                self.spilled_bytes += bytes.len();
                State::Loading(loading)
            }
            (State::Loading(loading), ArchivedContent::End { keys }) => {
                State::Ended(Some(loading.end(keys.to_native())?))
            }
            (State::Loading(mut loading), section) => {
                loading.check_that_no_key_came()?;
                restore_section(&mut loading.engine, section)?;
                State::Loading(loading)
            }
            _ => return Err(SnapshotError::Kind),
        };
        Ok(match self.state {
            State::Ended(_) => Progress::Complete,
            State::Empty | State::Loading(_) => Progress::Reading,
        })
    }

    /// The memory of the keys that have been read completely.
    pub(crate) fn footprint(&self) -> usize {
        match &self.state {
            State::Loading(Loading { engine, .. }) | State::Ended(Some(Loaded { engine, .. })) => {
                engine.keyspace.memory()
            }
            State::Empty | State::Ended(None) => 0,
        }
    }

    /// The size of the chunks with spilled receipts, whose memory the node has accounted for.
    pub(crate) fn spilled_bytes(&self) -> usize {
        self.spilled_bytes
    }

    /// Returns the engine. Precondition: the last chunk was read.
    pub fn finish(self) -> Result<Loaded, SnapshotError> {
        match self.state {
            State::Ended(Some(loaded)) => Ok(loaded),
            _ => Err(SnapshotError::Incomplete),
        }
    }
}

fn restore_watching(
    engine: &mut Engine,
    records: &[ArchivedWatchRecord],
) -> Result<(), SnapshotError> {
    for record in records {
        let member = MemberId(record.member.to_native());
        let session = SessionId { member, number: record.session.to_native() };
        let key = |key: &ArchivedTuple2<u8, ArchivedVec<u8>>| (key.0, SmallBytes::new(&key.1));
        let keys = record.keys.iter().map(key).collect();
        if !engine.keyspace.restore_watching(session, Watching { dirty: record.dirty, keys }) {
            return Err(SnapshotError::Value);
        }
    }
    Ok(())
}

fn restore_waiting(
    engine: &mut Engine,
    records: &[ArchivedWaitRecord],
) -> Result<(), SnapshotError> {
    for record in records {
        let waiter = waiter_of(record, &engine.keyspace)?;
        let (waiting, keyspace) = engine.waiting_mut();
        if !waiting.restore(keyspace, record.number.to_native(), waiter) {
            return Err(SnapshotError::Value);
        }
    }
    Ok(())
}

pub(super) fn waiter_of(
    record: &ArchivedWaitRecord,
    keyspace: &Keyspace,
) -> Result<Waiter, SnapshotError> {
    let member = MemberId(record.member.to_native());
    let words = |words: &[ArchivedVec<u8>]| words.iter().map(|w| SmallBytes::new(w)).collect();
    let waiter = Waiter {
        session: SessionId { member, number: record.session.to_native() },
        protocol: if record.is_resp3 { Protocol::Resp3 } else { Protocol::Resp2 },
        database: record.database,
        command: CommandId(record.command.to_native()),
        arguments: words(&record.arguments),
        keys: words(&record.keys),
        deadline_ms: record.deadline_ms.to_native(),
    };
    let is_known = usize::from(waiter.command.0) < command_count();
    let is_valid = is_known && keyspace.has_database(waiter.database);
    if is_valid { Ok(waiter) } else { Err(SnapshotError::Value) }
}

impl Loading {
    fn check_that_no_key_came(&self) -> Result<(), SnapshotError> {
        if self.keys > 0 || self.open.is_some() { Err(SnapshotError::Kind) } else { Ok(()) }
    }

    fn end(mut self, keys: u64) -> Result<Loaded, SnapshotError> {
        if self.open.is_some() || !self.blob.is_empty() || keys != self.keys {
            return Err(SnapshotError::Incomplete);
        }
        self.engine.begin_entry(self.applied_index.0, self.clock_ms);
        Ok(Loaded { engine: self.engine, applied_index: self.applied_index })
    }

    fn read_records(&mut self, records: &ArchivedRecords) -> Result<(), SnapshotError> {
        let mut joined = std::mem::take(&mut self.blob);
        let mut words = Words { shape: &records.shape, blob: &records.blob };
        if !joined.is_empty() {
            joined.extend_from_slice(&records.blob);
            words.blob = &joined;
        }
        while !words.shape.is_empty() {
            self.read_record(&mut words)?;
        }
        if words.blob.is_empty() { Ok(()) } else { Err(SnapshotError::Shape) }
    }

    fn read_record(&mut self, words: &mut Words<'_>) -> Result<(), SnapshotError> {
        let head = Head::read(words)?;
        let key = words.bytes()?;
        if !self.engine.keyspace.has_database(head.database) {
            return Err(SnapshotError::Value);
        }
        let mut open = match (self.open.take(), head.flags & FIRST != 0) {
            (None, true) => Open {
                kind: head.kind,
                database: head.database,
                key: SmallBytes::new(key),
                deadline: StoredDeadline::from_bits(words.number()?),
                stamp: read_stamp(words, head.flags)?,
                value: match head.kind {
                    Kind::COMPRESSED => Partial::begin(Kind::STRING, words)?,
                    kind => Partial::begin(kind, words)?,
                },
            },
            (Some(open), false)
                if open.kind == head.kind && open.database == head.database && key.is_empty() =>
            {
                open
            }
            _ => return Err(SnapshotError::Shape),
        };
        let items = words.word()?;
        if items == 1 && head.flags & !USED == FIRST && open.kind == Kind::STRING {
            // Most strings have a single piece, which is stored directly without an intermediate
            // copy.
            let value = Value::string(words.bytes()?);
            return self.restore(open.database, open.key, value, open.deadline, open.stamp);
        }
        open.value.read_items(items, words)?;
        if head.flags & CONTINUES != 0 {
            self.open = Some(open);
            return Ok(());
        }
        let Open { kind, database, key, deadline, stamp, value } = open;
        let value = match value.end(true)? {
            Value::String(stored) if kind == Kind::COMPRESSED => {
                let (keyspace, mut digits) = (&self.engine.keyspace, Digits::default());
                let value = keyspace.restore_compressed(database, stored.as_bytes(&mut digits));
                value.ok_or(SnapshotError::Value)?
            }
            value => value,
        };
        self.restore(database, key, value, deadline, stamp)
    }

    fn restore(
        &mut self,
        database: u8,
        key: SmallBytes,
        value: Value,
        deadline: StoredDeadline,
        (version, usage): Stamp,
    ) -> Result<(), SnapshotError> {
        // A version must be the index of an entry that the snapshot covers. The snapshot iterator
        // relies on that.
        if version > self.applied_index.0 {
            return Err(SnapshotError::Value);
        }
        self.keys += 1;
        let entry = Entry::new(key, value, deadline, version);
        if self.engine.keyspace.restore_with_usage(database, entry, usage) {
            Ok(())
        } else {
            Err(SnapshotError::Twice)
        }
    }
}
