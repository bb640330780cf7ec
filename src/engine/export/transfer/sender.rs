//! Produces the data of a migration at its source, as pieces. Any number of consecutive pieces make
//! up the payload of a unit.

use std::mem;

use super::LACKS_MEMORY;
use super::payload::{self, DATE, GRANT, MARK, RecordSink, STORED, TOKEN};
use crate::engine::base::bytes::SmallBytes;
use crate::engine::base::records::CHUNK_BYTES;
use crate::engine::base::reply::{Reply, first_reply_len};
use crate::engine::base::skew::TargetClock;
use crate::engine::export::effects::Effects;
use crate::engine::export::records::{self, Bookmark, Records, Sink};
use crate::engine::export::stored::{Carrier, Form, Stored};
use crate::engine::keyspace::{EntryRef, Keyspace, Place, Visit, WalkProgress};
use crate::engine::state::locks::{Grant, is_owned};
use crate::engine::state::replicated::Replicated;
use crate::level::Feature;
use crate::numbers::Millis;
use crate::shard::{Progress, SlotSet};

/// Keys to measure per call, which takes about half a millisecond.
const MEASURED_PER_CALL: usize = 8192;

/// Locks to visit per call. The target takes about a millisecond to adopt them.
const LOCKS_PER_CALL: usize = 1024;

/// Without any change to send, the target's limit on expiry is raised at this interval.
const MARK_INTERVAL_MS: Millis = 10;

/// Why the source must abort.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Failure {
    #[error("{LACKS_MEMORY}: the slots hold {needed} bytes, and it has room for {room}")]
    TooLarge { needed: usize, room: usize },
    #[error(
        "the changes to the slots exceed the source's buffer of {0} bytes; retry with fewer \
         slots or fewer writes"
    )]
    Overflow(usize),
}

enum Phase {
    /// Adding up the sizes of the keys, to see whether they fit into the target.
    Measuring {
        cursor: u64,
        bytes: usize,
        room: usize,
    },
    /// The snapshot iterator is needed next.
    Ready,
    Copying,
    /// Only locks and effects remain.
    Following,
}

/// Every call must get the same state, between two entries. While the sender
/// [is copying](Sender::is_copying), nothing else may use the snapshot iterator.
pub(crate) struct Sender {
    slots: SlotSet,
    phase: Phase,
    /// The limit on the effects, and on the preserved keys.
    bytes_max: usize,
    records: Records,
    /// Where to resume in a partly written key.
    unfinished: Option<Bookmark>,
    /// The open piece.
    out: Reply,
    pieces: Vec<Vec<u8>>,
    progress: Progress,
    /// The size of the effects that have been written.
    effect_bytes: usize,
    /// The clock when all effects were last written.
    caught_up_ms: Millis,
    /// The last limit on expiry that was written.
    marked_ms: Millis,
    /// Where to continue in the table of locks.
    next_lock: Option<Place>,
    clock: TargetClock,
    carrier: Carrier,
    /// The target may lack slots for the dictionaries, and then gets plain values.
    expands: bool,
}

impl Sender {
    /// `room` is the free memory of the target, which can adopt `spare` dictionaries.
    pub(crate) fn new(state: &Replicated, slots: &SlotSet, room: usize, spare: usize) -> Self {
        let keyspace = &state.keyspace;
        let expands = spare < keyspace.most_dictionaries();
        let stays_plain = expands && !keyspace.compresses_values();
        let growth = if stays_plain { keyspace.saved_bytes() } else { 0 };
        Self {
            slots: slots.clone(),
            phase: match keyspace.memory() + growth <= room {
                true => Phase::Ready,
                false => Phase::Measuring { cursor: 0, bytes: 0, room },
            },
            bytes_max: 0,
            records: Records::default(),
            unfinished: None,
            out: Reply::default(),
            pieces: Vec::new(),
            progress: Progress::default(),
            effect_bytes: 0,
            caught_up_ms: 0,
            marked_ms: 0,
            next_lock: Some((0, SmallBytes::new(b""))),
            clock: TargetClock::default(),
            carrier: Carrier::new(spare),
            expands,
        }
    }

    /// Translates the deadlines to the target's clock.
    pub(crate) fn with_clock(self, clock: TargetClock) -> Self {
        Self { clock, ..self }
    }

    pub(crate) fn is_copying(&self) -> bool {
        matches!(self.phase, Phase::Copying)
    }

    /// Whether all keys have been written.
    pub(crate) fn is_following(&self) -> bool {
        matches!(self.phase, Phase::Following)
    }

    /// The keys written so far. The bytes are not counted here.
    pub(crate) fn progress(&self) -> Progress {
        self.progress
    }

    /// The size of the effects that have not been written yet.
    pub(crate) fn recorded_bytes(keyspace: &mut Keyspace) -> usize {
        keyspace.migration_effects().map_or(0, |effects| effects.len())
    }

    pub(crate) fn effect_bytes(&self) -> usize {
        self.effect_bytes
    }

    pub(crate) fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// The size of the keys that have not been written yet, if they are of average size.
    pub(crate) fn bytes_left(&self, keyspace: &Keyspace) -> usize {
        let keys: usize = keyspace.numbers().map(|database| keyspace.len(database)).sum();
        let left = self.progress.keys_total.saturating_sub(self.progress.keys) as usize;
        let bytes = keyspace.memory() + if self.expands { keyspace.saved_bytes() } else { 0 };
        if self.is_copying() { bytes / keys.max(left).max(1) * left } else { 0 }
    }

    pub(crate) fn take_pieces(&mut self) -> Vec<Vec<u8>> {
        mem::take(&mut self.pieces)
    }

    /// Takes the next step of the snapshot. `bytes_max` limits the buffers, from the step that
    /// begins to copy.
    pub(crate) fn advance(
        &mut self,
        keyspace: &mut Keyspace,
        bytes_max: usize,
    ) -> Result<(), Failure> {
        match self.phase {
            Phase::Measuring { cursor, bytes, room } => {
                self.measure(keyspace, cursor, bytes, room)?
            }
            Phase::Ready => {
                keyspace.begin_migration(&self.slots, self.clock, bytes_max);
                (self.phase, self.bytes_max) = (Phase::Copying, bytes_max);
                self.caught_up_ms = keyspace.clock_ms().min(keyspace.expired_until_ms());
                self.progress.keys_total = keyspace.slots_len(&self.slots) as u64;
            }
            Phase::Copying => {
                let goal = keyspace.walk_piece_bytes(CHUNK_BYTES);
                if keyspace.walk_in_parts(|database, it| self.visit(database, it, goal))
                    == WalkProgress::Complete
                {
                    self.phase = Phase::Following;
                }
                keyspace.release_consumed(self.unfinished.as_ref().map(Bookmark::consumed));
                self.end_piece(self.caught_up_ms);
            }
            Phase::Following => {}
        }
        Ok(())
    }

    fn measure(
        &mut self,
        keyspace: &Keyspace,
        cursor: u64,
        mut bytes: usize,
        room: usize,
    ) -> Result<(), Failure> {
        let cursor = keyspace.scan_all(cursor, MEASURED_PER_CALL, |database, entry| {
            if self.slots.contains(keyspace.layout().slot(database, entry.key)) {
                bytes += entry.footprint();
                // Shards share the setting, so the target compresses plain values if this one does.
                let stays_plain = self.expands && !keyspace.compresses_values();
                let plain = entry.value.compressed().filter(|_| stays_plain);
                bytes += plain.map_or(0, |it| it.len().saturating_sub(it.stored.len()));
            }
        });
        self.phase = match cursor {
            0 if bytes > room => return Err(Failure::TooLarge { needed: bytes, room }),
            0 => Phase::Ready,
            _ => Phase::Measuring { cursor, bytes, room },
        };
        Ok(())
    }

    fn visit(&mut self, database: u8, entry: EntryRef<'_>, goal: usize) -> Visit {
        let is_written = self.unfinished.is_none() && self.write_stored(database, entry);
        let mut sink =
            RecordSink { records: &mut self.records, out: &mut self.out, clock: self.clock };
        if !is_written {
            let bookmark = self.unfinished.take();
            self.unfinished = records::write(&mut sink, database, entry, bookmark, goal);
        }
        self.progress.keys += u64::from(self.unfinished.is_none());
        match self.unfinished {
            Some(_) => Visit::Again,
            None if sink.written() < goal => Visit::Next,
            None => Visit::Pause,
        }
    }

    /// Writes a value in its stored form, if it is compressed and the target can take that.
    fn write_stored(&mut self, database: u8, entry: EntryRef<'_>) -> bool {
        let Some(value) = entry.value.compressed() else { return false };
        let dictionary = match self.carrier.form(database.into(), value.dictionary) {
            Form::Stored => None,
            Form::WithDictionary => Some(value.dictionary.bytes()),
            Form::Plain => return false,
        };
        // The previous key may have an open record, and must be complete first.
        self.cut_records();
        let stored = Stored { id: value.dictionary.id(), dictionary, bytes: value.stored }.encode();
        let deadline = self.clock.deadline(entry.deadline()).bits().to_le_bytes();
        let number = database.to_string();
        let words = [Effects::IN, number.as_bytes(), STORED, entry.key, &deadline, &stored];
        payload::write(&mut self.out, &words[if database == 0 { 2 } else { 0 }..], &[]);
        true
    }

    /// Fails if the target has fallen too far behind.
    pub(crate) fn check(&self, keyspace: &mut Keyspace) -> Result<(), Failure> {
        let has_copied_too_much = self.is_copying()
            && (keyspace.is_walk_aborted()
                || keyspace.displaced_bytes_beside_largest() > self.bytes_max);
        let is_lost = keyspace.migration_effects().is_some_and(|effects| effects.is_lost());
        if has_copied_too_much || is_lost { Err(Failure::Overflow(self.bytes_max)) } else { Ok(()) }
    }

    /// Writes the keys that have changed before the iterator reached them, unless that takes more
    /// than about `bytes`. Once none is left, writes all effects.
    pub(crate) fn catch_up(
        &mut self,
        keyspace: &mut Keyspace,
        bytes: usize,
    ) -> Result<(), Failure> {
        self.check(keyspace)?;
        if self.is_copying() {
            for _ in 0..bytes.div_ceil(CHUNK_BYTES) {
                if !keyspace
                    .visit_preserved_entries(|database, it| self.visit(database, it, CHUNK_BYTES))
                {
                    break;
                }
                self.end_piece(self.caught_up_ms);
            }
            keyspace.release_consumed(self.unfinished.as_ref().map(Bookmark::consumed));
            if !keyspace.is_snapshot_settled() {
                self.end_piece(self.caught_up_ms);
                return Ok(());
            }
        }
        let Some(effects) = keyspace.migration_effects() else { return Ok(()) };
        let effects = effects.take_operations();
        self.effect_bytes += effects.len();
        self.write_effects(&effects);
        let until_ms = keyspace.expired_until_ms().min(i64::MAX as u64);
        self.caught_up_ms = keyspace.clock_ms().min(until_ms);
        if self.has_open_piece() || until_ms >= self.marked_ms.saturating_add(MARK_INTERVAL_MS) {
            self.mark(until_ms);
        }
        Ok(())
    }

    /// Leaves the last piece open.
    fn write_effects(&mut self, mut effects: &[u8]) {
        self.cut_records();
        while !effects.is_empty() {
            if self.out.buffer.len() >= CHUNK_BYTES {
                self.mark(self.caught_up_ms);
            }
            let is_short = effects.len() <= CHUNK_BYTES;
            let len = if is_short { effects.len() } else { first_reply_len(effects) };
            self.out.buffer.extend_from_slice(&effects[..len]);
            effects = &effects[len..];
        }
    }

    /// Whether the records of some locks have never been written.
    pub(crate) fn has_locks_left(&self) -> bool {
        self.next_lock.is_some()
    }

    /// Writes all effects, and then the records of the locks that have changed. Precondition: the
    /// sender is following.
    pub(crate) fn follow(&mut self, state: &mut Replicated) -> Result<(), Failure> {
        self.catch_up(&mut state.keyspace, 0)?;
        for place in state.locks.take_unsent() {
            self.write_grant(&state.keyspace, &place, &state.locks.grants()[&place]);
        }
        self.end_piece(self.caught_up_ms);
        Ok(())
    }

    /// Like [`Sender::follow`], and then writes the next piece of the other locks.
    pub(crate) fn copy_locks(&mut self, state: &mut Replicated) -> Result<(), Failure> {
        self.follow(state)?;
        let Some(first) = self.next_lock.take() else { return Ok(()) };
        for (count, (place, grant)) in state.locks.grants().range(first..).enumerate() {
            if count == LOCKS_PER_CALL || self.out.buffer.len() >= CHUNK_BYTES {
                self.next_lock = Some(place.clone());
                break;
            }
            self.write_grant(&state.keyspace, place, grant);
        }
        self.end_piece(self.caught_up_ms);
        Ok(())
    }

    fn write_grant(&mut self, keyspace: &Keyspace, place: &Place, grant: &Grant) {
        if self.slots.contains(keyspace.layout().slot(place.0, &place.1))
            && is_owned(keyspace, place, &grant.owner)
            && let Some(entry) = keyspace.peek(place.0, &place.1)
        {
            if self.out.buffer.len() >= CHUNK_BYTES {
                self.mark(self.caught_up_ms);
            }
            let numbers = [grant.token, entry.deadline_ms.saturating_sub(keyspace.clock_ms())];
            let database = place.0.to_string();
            let words = [Effects::IN, database.as_bytes(), GRANT, &place.1, &grant.owner];
            payload::write(&mut self.out, &words[if place.0 == 0 { 2 } else { 0 }..], &numbers);
        }
    }

    /// Writes whatever is left. Precondition: the sender is following, and the slots are frozen.
    pub(crate) fn finish(&mut self, state: &mut Replicated) -> Result<(), Failure> {
        self.follow(state)?;
        while self.has_locks_left() {
            self.copy_locks(state)?;
        }
        payload::write(&mut self.out, &[TOKEN], &[state.locks.last_token()]);
        if state.level.has(Feature::ClockSteps) && !self.clock.has_only_ttls {
            let date_ms = state.history.backup_time(state.keyspace.backup_clock_ms());
            payload::write(&mut self.out, &[DATE], &[date_ms]);
        }
        self.mark(self.caught_up_ms);
        Ok(())
    }

    /// Releases what the sender holds in the keyspace.
    pub(crate) fn end(self, keyspace: &mut Keyspace) {
        if self.is_copying() {
            keyspace.end_walk();
        }
        keyspace.stop_recording_migration();
    }

    fn cut_records(&mut self) {
        RecordSink { records: &mut self.records, out: &mut self.out, clock: self.clock }.cut();
    }

    fn has_open_piece(&self) -> bool {
        !self.out.buffer.is_empty() || !self.records.shape.is_empty()
    }

    fn end_piece(&mut self, expires_until_ms: Millis) {
        if self.has_open_piece() {
            self.mark(expires_until_ms);
        }
    }

    /// Ends a piece, which may be empty.
    fn mark(&mut self, expires_until_ms: Millis) {
        self.cut_records();
        let Progress { keys, keys_total, .. } = self.progress;
        self.marked_ms = expires_until_ms;
        let until_ms = self.clock.earliest(expires_until_ms);
        payload::write(&mut self.out, &[MARK], &[until_ms, keys, keys_total]);
        self.pieces.push(mem::take(&mut self.out.buffer));
    }
}
