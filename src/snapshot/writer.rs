//! Serializes an engine into chunks.

use std::mem;

use crate::engine::base::bytes::SmallBytes;
use crate::engine::base::reply::Protocol;
use crate::engine::export::records::{self, Bookmark, Layout, Records, Sink};
use crate::engine::keyspace::{Keyspace, SessionId, Visit, WalkProgress, Watching};
use crate::engine::state::blocked::Waiter;
use crate::engine::state::scripts::cache::Scripts;
use crate::engine::{Engine, Replicated};
use crate::level::Feature;
use crate::numbers::Index;
use crate::raft::types::Payload;

use super::compression;
use super::format::{Content, ENGINE_SEQUENCE, EngineHead, WaitRecord, WatchRecord, archive};
use super::handovers;
use super::hotkeys;
use super::import;
use super::libraries;
use super::locks;
use super::quarantine;
use super::receipts::{self, Unwritten};
use super::safety;
use super::scripts;
use super::settings;
use super::shard;
use super::subscribers;
use super::swaps;
use super::usage;
use super::users::{BlockedUsersSection, UsersRecord};

/// Serializes the state of `engine` as of `applied_index`. These chunks follow the Raft state
/// chunk.
pub fn write(engine: &mut Engine, applied_index: Index) -> Vec<Payload> {
    let mut writer = Writer::begin(engine, applied_index);
    while writer.write_some(engine, usize::MAX) == Progress::Writing {}
    writer.take_chunks()
}

/// Whether there is more to write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    Writing,
    Complete,
}

/// Incrementally writes a point-in-time snapshot while the engine keeps running.
///
/// The caller must pass the same engine to every call, must not start or end another snapshot
/// iteration over its keyspace in the meantime, and must end the iteration if it aborts the
/// snapshot.
pub struct Writer {
    output: Output,
    /// Where to resume in a partly written key.
    unfinished: Option<Bookmark>,
    keys: u64,
    /// The footprint of all keys, and of those that are completely written.
    footprint: usize,
    finished_footprint: usize,
    /// The size of the output before the first key, and after the last complete one.
    head_bytes: usize,
    finished_bytes: usize,
    receipts: Unwritten,
}

fn push_scripts(output: &mut Output, scripts: &Scripts) {
    for section in scripts::sections(scripts) {
        output.push(Content::Scripts(section));
    }
    for section in libraries::sections(&scripts.libraries) {
        output.push(Content::Libraries(section));
    }
}

impl Writer {
    /// Precondition: `engine` is between two entries, the last of which is `applied_index`.
    pub fn begin(engine: &mut Engine, applied_index: Index) -> Self {
        let positions = shard::positions(engine);
        let Replicated {
            keyspace,
            scripts,
            last_script_time,
            history,
            lineage,
            flushes,
            quarantine,
            directory,
            pause,
            sharding,
            register,
            waiting,
            locks,
            swaps,
            hotkeys,
            acl,
            settings,
            import,
            write_panics,
            level: _,
        } = &mut **engine;
        keyspace.begin_walk();
        let head = EngineHead {
            hash_seed: keyspace.hash_seed(),
            clock_ms: keyspace.log_clock_ms(),
            applied_index: applied_index.0,
            register: register.clone(),
            has_active_expire: keyspace.has_active_expire(),
            watching: keyspace.watching().iter().map(watch_record).collect(),
            waiting: waiting.waiters().iter().map(wait_record).collect(),
            next_wait: waiting.next_number(),
            settings: settings::write(settings),
            users: UsersRecord::of(acl),
            import: Box::new(import::write(import)),
        };
        let mut output = Output::default();
        output.push(Content::Engine(head));
        push_scripts(&mut output, scripts);
        for section in BlockedUsersSection::all(waiting) {
            output.push(Content::BlockedUsers(section));
        }
        for section in handovers::sections(&waiting.handovers) {
            output.push(Content::Handovers(section));
        }
        _ = quarantine::section(quarantine).map(|it| output.push(Content::Quarantine(it)));
        locks::sections(locks).into_iter().for_each(|it| drop(output.push(Content::Locks(it))));
        let optional = [
            safety::section(keyspace.ceiling(), *write_panics).map(Content::Safety),
            swaps::section(swaps).map(Content::Swaps),
            pause.map(Content::Pause),
            keyspace.adaptive_clock().map(Content::AdaptiveClock),
            hotkeys.as_ref().map(hotkeys::section).map(Content::Hotkeys),
            shard::section(sharding).map(Content::Shard),
            positions.map(Content::ShardPositions),
            (*last_script_time > 0).then_some(Content::LastScriptTime(*last_script_time)),
            keyspace.initial_hash_seed.map(Content::InitialHashSeed),
            (!history.is_empty()).then(|| Content::History(Box::new(*history))),
            (!lineage.is_empty()).then(|| Content::Lineage(Box::new(lineage.clone()))),
            import::upstreams(import).map(Content::Upstreams),
            (!import.fence.nodes().is_empty()).then(|| Content::Fence(import.fence.clone())),
            safety::reservations(keyspace).map(Content::Reservations),
            (!flushes.is_empty()).then(|| Content::Flushes(flushes.clone())),
            (!keyspace.steps.is_empty()).then(|| Content::ClockSteps(Box::new(keyspace.steps))),
        ];
        optional.into_iter().flatten().for_each(|section| drop(output.push(section)));
        shard::sessions(sharding).for_each(|it| drop(output.push(Content::Sessions(it))));
        subscribers::write(directory, |section| drop(output.push(Content::Subscribers(section))));
        Self::after_head(output, keyspace)
    }

    fn after_head(mut output: Output, keyspace: &Keyspace) -> Self {
        compression::sections(keyspace).for_each(|it| drop(output.push(it)));
        let head_bytes = output.written();
        Self {
            output,
            unfinished: None,
            keys: 0,
            footprint: keyspace.memory(),
            finished_footprint: 0,
            head_bytes,
            finished_bytes: head_bytes,
            receipts: Unwritten::default(),
        }
    }

    /// Like [`Self::begin`], with the receipts, which only a member of the running cluster can use.
    pub(crate) fn begin_for_member(engine: &mut Engine, applied_index: Index) -> Self {
        let mut writer = Self::begin(engine, applied_index);
        if engine.level().has(Feature::SnapshotReceipts) {
            let (all, output) = (&engine.sharding.sessions.receipts, &mut writer.output);
            receipts::sections(all).for_each(|it| drop(output.push(Content::Receipts(it))));
            (writer.head_bytes, writer.finished_bytes) = (output.written(), output.written());
            writer.receipts = Unwritten::of(all);
        }
        writer
    }

    /// Writes about `bytes` more, overshooting by at most a chunk or two. Writes less if much has
    /// changed since the snapshot started, to keep each call short.
    pub fn write_some(&mut self, engine: &mut Engine, bytes: usize) -> Progress {
        let goal = self.output.written().saturating_add(engine.keyspace.walk_piece_bytes(bytes));
        let Self { output, unfinished, keys, finished_footprint, finished_bytes, .. } = self;
        let progress = engine.keyspace.walk_in_parts(|database, entry| {
            *keys += u64::from(unfinished.is_none());
            *unfinished = records::write(output, database, entry, unfinished.take(), goal);
            if unfinished.is_none() {
                *finished_footprint += entry.footprint();
                *finished_bytes = output.written();
            }
            match unfinished {
                Some(_) => Visit::Again,
                None if output.written() < goal => Visit::Next,
                None => Visit::Pause,
            }
        });
        engine.keyspace.release_consumed(unfinished.as_ref().map(Bookmark::consumed));
        match progress {
            WalkProgress::Walking => Progress::Writing,
            WalkProgress::Complete => {
                self.footprint = 0;
                self.output.cut();
                for section in &mut self.receipts {
                    self.output.push(Content::SpilledReceipts(Box::new(section)));
                    if self.output.written() >= goal {
                        return Progress::Writing;
                    }
                }
                if self.keys > 0 {
                    self.output.push(Content::Usage(usage::section(&engine.keyspace)));
                }
                self.output.push(Content::End { keys: self.keys });
                Progress::Complete
            }
        }
    }

    /// Takes the chunks completed since the last call, in order.
    pub fn take_chunks(&mut self) -> Vec<Payload> {
        mem::take(&mut self.output.chunks)
    }

    /// Estimates the size of the whole snapshot. Keys are written in hash order, so those already
    /// written are a fair sample. It goes by their footprint rather than their number, since one
    /// key may hold most of the data.
    pub(crate) fn estimated_bytes(&self) -> usize {
        let written = self.output.written();
        let visited = self.finished_footprint + written.saturating_sub(self.finished_bytes);
        let left = self.footprint.saturating_sub(visited) as u128;
        let scaled = (left * (written - self.head_bytes) as u128).checked_div(visited as u128);
        let of_keys = usize::try_from(scaled.unwrap_or(left)).unwrap_or(usize::MAX);
        (written + self.receipts.bytes()).saturating_add(of_keys)
    }
}

#[derive(Default)]
struct Output {
    chunks: Vec<Payload>,
    /// The number of chunks produced so far.
    count: u64,
    /// The total size of the chunks produced so far.
    bytes: usize,
    records: Records,
}

impl Output {
    /// Serializes a chunk and returns its content so that the buffers can be reused.
    fn push(&mut self, content: Content) -> Content {
        let (chunk, content) = archive(ENGINE_SEQUENCE + self.count, content);
        self.count += 1;
        self.bytes += chunk.len();
        self.chunks.push(chunk);
        content
    }
}

impl Sink for Output {
    fn layout(&self) -> Layout {
        Layout::Snapshot
    }

    fn records(&mut self) -> &mut Records {
        &mut self.records
    }

    fn written(&self) -> usize {
        self.bytes + self.records.bytes()
    }

    fn cut(&mut self) {
        if self.records.shape.is_empty() {
            return;
        }
        let records = mem::take(&mut self.records);
        if let Content::Records(mut records) = self.push(Content::Records(records)) {
            records.clear();
            self.records = records;
        }
    }

    fn send_ahead(&mut self, blob: Vec<u8>) {
        self.push(Content::Blob(blob));
    }
}

fn watch_record((session, watching): (&SessionId, &Watching)) -> WatchRecord {
    let key = |(database, key): &(u8, SmallBytes)| (*database, key.to_vec());
    WatchRecord {
        member: session.member.0,
        session: session.number,
        dirty: watching.dirty,
        keys: watching.keys.iter().map(key).collect(),
    }
}

pub(super) fn wait_record((number, waiter): (&u64, &Waiter)) -> WaitRecord {
    let words = |words: &[SmallBytes]| words.iter().map(|word| word.to_vec()).collect();
    WaitRecord {
        number: *number,
        member: waiter.session.member.0,
        session: waiter.session.number,
        is_resp3: waiter.protocol == Protocol::Resp3,
        database: waiter.database,
        command: waiter.command.0,
        arguments: words(&waiter.arguments),
        keys: words(&waiter.keys),
        deadline_ms: waiter.deadline_ms,
    }
}
