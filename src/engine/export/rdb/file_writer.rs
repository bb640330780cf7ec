//! Incrementally writes a point-in-time snapshot as an RDB file, while the data keeps changing.
//!
//! No Redis before 8.12 can load a set with member TTLs. The file therefore has every set in the
//! plain encoding, followed by its TTLs in auxiliary fields, which Redis and Valkey skip.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use crate::base::shared_bytes::SharedBytes;
use crate::engine::base::rdb::{
    FOOTER_BYTES, FieldDeadlines, OVERSIZED_BYTES, VERSION, VERSION_EXPIRING, VERSION_VALKEY,
    Window, Writer, crc64, kind,
};
use crate::engine::base::settings::Settings;
use crate::engine::export::rdb::backup::{self, Manifest};
use crate::engine::export::rdb::file::stored::{DICTIONARY, STORED};
use crate::engine::export::rdb::file::{
    ABSOLUTE, MEMBER_TTLS, PART_BYTES, SHARD_SLOTS, SPREAD_DATABASES, opcode,
};
use crate::engine::export::rdb::flush::SavedFlush;
use crate::engine::keyspace::{EntryRef, Keyspace, Visit, WalkProgress};
use crate::engine::state::acl::Acl;
use crate::engine::state::replicated::Replicated;
use crate::engine::state::scripts::portable::for_redis;
use crate::engine::types::resume::{self, Position};
use crate::engine::types::set::Set;
use crate::engine::types::string::compression::CompressedRef;
use crate::engine::types::value::ValueRef;
use crate::shard::SlotSet;

/// Uses the keyspace's snapshot iterator. The caller must not start or end another iteration before
/// the last piece, and must end this one if it aborts.
pub(crate) struct FileWriter {
    with_member_deadlines: bool,
    has_dropped_member_deadlines: bool,
    out: Writer,
    /// Finished pieces that precede `out`. Long strings among them share memory with their keys.
    ready: VecDeque<SharedBytes>,
    database: Option<u8>,
    /// Where to resume in a partially written value.
    unfinished: Option<Position>,
    /// The unfinished value is a set whose members are written, and whose TTLs follow.
    is_at_ttls: bool,
    /// If the last step has ended within an item: how much of its output is written, and its goal.
    repeated: Option<(usize, usize)>,
    /// For a backup, [`Manifest::largest_element`] so far.
    largest_element: Option<usize>,
    /// The checksum of the pieces so far, or `None` once it has been written.
    crc: Option<u64>,
    progress: WalkProgress,
    /// The users of a backup and how many are written, until all are.
    users: Option<(Arc<Acl>, usize)>,
    /// For a backup, what a reader assumes of the next deadline. See [`ABSOLUTE`].
    is_absolute: Option<bool>,
    /// For a backup, the ids of the dictionaries that are written.
    dictionaries: Option<BTreeSet<u64>>,
    /// The flushed tables that precede the current keys, and how many are written.
    flush: Option<(SavedFlush, usize)>,
    /// The node has freed one of them.
    is_aborted: bool,
}

impl FileWriter {
    /// Starts a file with the function libraries and, if requested, the keys. It uses the oldest
    /// RDB version that can represent them. Precondition: `state` is between two log entries.
    pub(crate) fn new(state: &mut Replicated, form: FieldDeadlines, with_keys: bool) -> Self {
        let slots = backup::saved_slots(state).filter(|_| with_keys);
        let expires = with_keys && state.keyspace.has_field_deadlines();
        Self::with_header(state, (form, expires), slots, with_keys)
    }

    /// Starts a [`backup`] of the data before a flush.
    pub(crate) fn of_flush(state: &mut Replicated, flush: SavedFlush) -> Self {
        let expires = flush.tables.iter().any(|it| it.facts.has_field_deadlines)
            || flush.includes_others && state.keyspace.has_field_deadlines();
        let (form, slots) = ((FieldDeadlines::Redis, expires), flush.slots.clone());
        let mut writer = Self::with_header(state, form, slots, flush.includes_others);
        writer.write_state(state, &flush.manifest(state));
        Self { flush: Some((flush, 0)), ..writer }
    }

    /// `expires` says whether the file may get fields with TTLs.
    fn with_header(
        state: &mut Replicated,
        (form, expires): (FieldDeadlines, bool),
        slots: Option<SlotSet>,
        with_keys: bool,
    ) -> Self {
        let layout = state.settings.database_rules.layout();
        let Replicated { keyspace, scripts, .. } = state;
        let magic = match form {
            FieldDeadlines::Redis if expires => format!("REDIS{VERSION_EXPIRING:04}"),
            FieldDeadlines::Valkey if expires => format!("VALKEY{VERSION_VALKEY:03}"),
            _ => format!("REDIS{VERSION:04}"),
        };
        let mut out = Writer::new(form);
        out.raw(magic.as_bytes());
        out.byte(opcode::AUX);
        out.string(b"ctime");
        out.string((keyspace.clock_ms() / 1000).to_string().as_bytes());
        if let Some(slots) = slots.filter(|slots| !slots.is_empty()) {
            out.byte(opcode::AUX);
            out.string(SHARD_SLOTS);
            out.string(slots.to_string().as_bytes());
        }
        if layout.is_plain() {
            out.byte(opcode::AUX);
            out.string(SPREAD_DATABASES);
            out.string(layout.spread().to_string().as_bytes());
        }
        for library in scripts.libraries.iter() {
            out.byte(opcode::FUNCTION);
            out.string(&for_redis(&library.code));
        }
        if with_keys {
            keyspace.begin_walk();
            keyspace.restrict_walk_to_visible();
        }
        let (ready, progress) = (VecDeque::new(), WalkProgress::Walking);
        Self {
            with_member_deadlines: false,
            has_dropped_member_deadlines: false,
            out,
            ready,
            database: None,
            unfinished: None,
            is_at_ttls: false,
            repeated: None,
            largest_element: None,
            crc: Some(0),
            progress,
            users: None,
            is_absolute: None,
            dictionaries: None,
            flush: None,
            is_aborted: false,
        }
    }

    /// Chooses whether the file includes member TTLs. By default it does not.
    #[must_use]
    pub(crate) fn with_member_deadlines(self, with_member_deadlines: bool) -> Self {
        Self { with_member_deadlines, ..self }
    }

    /// Makes the file a [`backup`]. Precondition: `state` is unchanged since [`Self::new`], and
    /// no piece has been taken.
    pub(crate) fn include_state(&mut self, state: &Replicated, mark: backup::Mark) {
        self.write_state(state, &Manifest::of(state, mark));
    }

    fn write_state(&mut self, state: &Replicated, manifest: &Manifest) {
        self.field(backup::MANIFEST, &manifest.encode());
        (self.largest_element, self.is_absolute) = (Some(0), Some(false));
        self.dictionaries = Some(BTreeSet::new());
        let defaults = Settings::default();
        for value in state.settings.all_values().filter(|it| *it != defaults.value_of(it.key())) {
            let pair = [value.key().setting().name, &value.to_string()];
            self.field(backup::SETTING, &backup::join(pair));
        }
        for (name, text) in state.settings.database_rules.texts() {
            self.field(backup::SETTING, &backup::join([name, &text]));
        }
        if state.acl.all_channels() {
            self.field(backup::SETTING, &backup::join([backup::PUBSUB_DEFAULT, "allchannels"]));
        }
        self.users = state.acl.is_seeded().then(|| (Arc::clone(&state.acl), 0));
    }

    fn field(&mut self, name: &[u8], value: &[u8]) {
        self.out.byte(opcode::AUX);
        self.out.string(name);
        self.out.string(value);
    }

    fn write_users(&mut self, acl: &Arc<Acl>, written: usize, bytes: usize) {
        for (position, user) in acl.users().enumerate().skip(written) {
            self.field(backup::USER, &backup::join([&user.name].into_iter().chain(&user.rules())));
            if self.out.bytes.len() >= bytes {
                self.users = Some((Arc::clone(acl), position + 1));
                break;
            }
        }
        self.cut();
    }

    /// Whether any set so far was written without the member TTLs that it has.
    pub(crate) fn has_dropped_member_deadlines(&self) -> bool {
        self.has_dropped_member_deadlines
    }

    /// Whether the file cannot be completed. All further pieces are empty.
    pub(crate) fn is_aborted(&self) -> bool {
        self.is_aborted
    }

    /// The next piece, which is at most `bytes` long and may be empty. Returns `None` after the
    /// last one.
    pub(crate) fn next_piece(
        &mut self,
        keyspace: &mut Keyspace,
        bytes: usize,
    ) -> Option<SharedBytes> {
        if self.ready.is_empty() && self.progress == WalkProgress::Walking {
            match self.users.take() {
                Some((acl, written)) => self.write_users(&acl, written, bytes),
                None => self.walk(keyspace, bytes),
            }
        }
        let Some(mut piece) = self.ready.pop_front() else {
            return self.crc.take().map(|crc| crc.to_le_bytes().to_vec().into());
        };
        if piece.len() > bytes {
            self.ready.push_front(piece.slice(bytes..piece.len()));
            piece = piece.slice(0..bytes);
        }
        self.crc = self.crc.map(|crc| crc64::update(crc, &piece));
        Some(piece)
    }

    fn walk(&mut self, keyspace: &mut Keyspace, bytes: usize) {
        let goal = keyspace.walk_piece_bytes(bytes);
        let mut flush = self.flush.take();
        if let Some((flush, written)) = &mut flush
            && let Some(table) = flush.tables.get_mut(*written)
        {
            let progress = table.read_some(|database, entry| self.visit(database, entry, goal));
            *written += usize::from(progress == Some(WalkProgress::Complete));
            self.is_aborted = progress.is_none();
        } else {
            self.progress = keyspace.walk_in_parts(|database, entry| match &flush {
                Some((flush, _)) if !flush.includes_current(database) => Visit::Next,
                _ => self.visit(database, entry, goal),
            });
            keyspace.release_consumed(self.unfinished);
        }
        self.flush = flush;
        if self.progress == WalkProgress::Complete {
            if let Some(bytes) = self.largest_element.filter(|it| *it >= OVERSIZED_BYTES) {
                self.out.raw(&backup::trailer(bytes as u64));
            }
            self.out.byte(opcode::END);
        }
        self.cut();
    }

    #[inline]
    fn visit(&mut self, database: u8, entry: EntryRef<'_>, goal: usize) -> Visit {
        let next = self.unfinished.take().or_else(|| self.begin_entry(database, entry));
        if let Some(mut next) = next
            && !self.write_step(entry.value, &mut next, goal)
        {
            self.unfinished = Some(next);
            return Visit::Again;
        }
        match self.ready.is_empty() && self.out.bytes.len() < goal {
            true => Visit::Next,
            false => Visit::Pause,
        }
    }

    /// Like [`Self::write_items`], but may stop within a huge item. The next step starts at the
    /// same position, and skips what has been written.
    fn write_step(&mut self, value: ValueRef<'_>, next: &mut Position, goal: usize) -> bool {
        let (start, goal) = self.repeated.take().unwrap_or((0, goal));
        // The window grows, so that the number of repetitions is logarithmic.
        let end = goal.saturating_add(start + (start / 8).max(OVERSIZED_BYTES / 2));
        let before = (*next, self.is_at_ttls);
        self.out.window = Some(Window { range: start..end, offered: 0 });
        let is_complete = self.write_items(value, next, goal);
        let offered = self.out.window.take().map_or(0, |it| it.offered);
        if offered <= end {
            return is_complete;
        }
        if start == 0 {
            self.note_element(offered);
        }
        (*next, self.is_at_ttls) = before;
        self.repeated = Some((end, goal));
        false
    }

    fn note_element(&mut self, bytes: usize) {
        self.largest_element = self.largest_element.map(|it| it.max(bytes));
    }

    /// Writes some of a value's items, and then any member TTLs. Returns whether all are written.
    fn write_items(&mut self, value: ValueRef<'_>, next: &mut Position, goal: usize) -> bool {
        if !self.is_at_ttls && !value.write_rdb_items(&mut self.out, next, goal) {
            return false;
        }
        let ValueRef::Set(set) = value else { return true };
        if set.first_deadline() == 0 || !self.with_member_deadlines {
            self.has_dropped_member_deadlines |= set.first_deadline() != 0;
            return true;
        }
        if !self.is_at_ttls {
            next.index = 0;
        }
        self.write_member_ttls(set, &mut next.index, goal.min(PART_BYTES));
        self.is_at_ttls = next.index < set.len();
        !self.is_at_ttls
    }

    /// Reads about `bytes` of members, starting at `index`, and writes those that have a TTL as one
    /// auxiliary field.
    fn write_member_ttls(&mut self, set: &Set, index: &mut usize, bytes: usize) {
        /// About the size of a member's length and deadline.
        const MEMBER_OVERHEAD_BYTES: usize = 8;
        let (mut members, mut read) = (Vec::new(), 0);
        for member in resume::members(set, *index) {
            *index += 1;
            read += member.len() + MEMBER_OVERHEAD_BYTES;
            members.extend(Some(member).filter(|member| set.deadline(member).is_some()));
            if read >= bytes {
                break;
            }
        }
        if !members.is_empty() {
            let write = |out: &mut Writer| set.write_with_ttls(out, members.len(), members.iter());
            let len = Writer::measure(write);
            self.out.byte(opcode::AUX);
            self.out.string(MEMBER_TTLS);
            self.out.length(len as u64);
            write(&mut self.out);
            // A loader has two copies of this, while the members are in the set already.
            self.note_element(2 * len);
        }
    }

    fn cut(&mut self) {
        self.ready.push_back(std::mem::take(&mut self.out.bytes).into());
    }

    /// Writes the fields that precede a compressed value in a backup. Returns its DUMP payload.
    fn write_stored(&mut self, compressed: CompressedRef<'_>, value: ValueRef<'_>) -> Vec<u8> {
        let (id, payload) = (compressed.dictionary.id(), super::dump(value));
        if self.dictionaries.as_mut().is_some_and(|written| written.insert(id)) {
            self.field(DICTIONARY, compressed.dictionary.bytes());
        }
        let footer = &payload[payload.len() - FOOTER_BYTES..];
        self.field(STORED, &[footer, &id.to_le_bytes(), compressed.stored].concat());
        payload
    }

    /// Writes everything that precedes a key's items. Returns `None` if there is nothing more to
    /// write.
    fn begin_entry(&mut self, database: u8, entry: EntryRef<'_>) -> Option<Position> {
        // A loader copies a key several times.
        self.note_element(3 * entry.key.len());
        if self.database.replace(database) != Some(database) {
            self.out.begin(opcode::SELECT_DB, database.into());
        }
        let is_absolute = entry.deadline().is_absolute();
        if entry.deadline_ms != 0 && self.is_absolute == Some(!is_absolute) {
            self.is_absolute = Some(is_absolute);
            self.field(ABSOLUTE, if is_absolute { b"1" } else { b"0" });
        }
        let compressed = entry.value.compressed().filter(|_| self.dictionaries.is_some());
        let dumped = compressed.map(|it| self.write_stored(it, entry.value));
        let out = &mut self.out;
        if entry.deadline_ms != 0 {
            out.byte(opcode::EXPIRE_TIME_MS);
            out.raw(&entry.deadline_ms.to_le_bytes());
        }
        if let Some(payload) = dumped {
            out.byte(payload[0]);
            out.string(entry.key);
            out.raw(&payload[1..payload.len() - FOOTER_BYTES]);
            return None;
        }
        if let ValueRef::String(string) = entry.value
            && let Some(long) = string.shared()
        {
            out.byte(kind::STRING);
            out.string(entry.key);
            out.length(long.len() as u64);
            self.cut();
            self.ready.push_back(long);
            return None;
        }
        // In a file, the key goes between the type byte and the rest of the value.
        let start = out.bytes.len();
        out.string(entry.key);
        let type_at = out.bytes.len();
        entry.value.write_rdb_head(out);
        out.bytes[start..=type_at].rotate_right(1);
        Some(Position::default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::base::reply::Protocol;
    use crate::engine::export::rdb::file::Item;
    use crate::engine::export::rdb::file::tests::read;
    use crate::engine::export::rdb::tests::body_of_value;
    use crate::engine::testing::{advance, engine, run_line};
    use crate::level::Level;

    #[test]
    fn a_backup_records_which_deadlines_are_relative_as_of_its_start() {
        for (level, is_backup, expected) in [
            (Level::HIGHEST, true, "lt"),
            (Level::LOWEST, true, "alt"),
            (Level::HIGHEST, false, ""),
        ] {
            let mut engine = engine();
            engine.set_level(level);
            let lines =
                ["SET a# v EXAT 9999999999", "LOCK l# ann 9999", "SET p# v", "SET t# v EX 9"];
            let for_all_keys = |engine: &mut crate::engine::Engine, line: &str| {
                for number in 0..20 {
                    run_line(engine, Protocol::Resp2, &line.replace('#', &number.to_string()));
                }
            };
            lines.iter().for_each(|line| for_all_keys(&mut engine, line));
            let mut writer = FileWriter::new(&mut engine, FieldDeadlines::Redis, true);
            if is_backup {
                writer.include_state(&engine, backup::Mark::Regular);
            }
            advance(&mut engine, 1);
            for_all_keys(&mut engine, "UNLOCK l# ann");
            let mut file = Vec::new();
            while let Some(piece) = writer.next_piece(&mut engine.keyspace, 500) {
                file.extend_from_slice(&piece);
            }
            // At the lowest level, the file is what the previous release writes.
            let has_marks = file.windows(ABSOLUTE.len()).any(|it| it == ABSOLUTE);
            assert_eq!(has_marks, is_backup && level == Level::HIGHEST);
            let mut keys = 0;
            for item in read(&file).unwrap() {
                let Item::Part(part) = item else { continue };
                assert_eq!(
                    part.is_relative,
                    expected.contains(char::from(part.key[0])),
                    "{part:?}"
                );
                keys += 1;
            }
            assert_eq!(keys, 80);
        }
    }

    #[test]
    fn a_collection_is_encoded_in_parts_with_the_same_bytes() {
        for line in
            ["RPUSH k #", "SADD k m#", "HSETEX k EX 9 FIELDS 1 # v", "ZADD k 1 #", "XADD k # f v"]
        {
            let mut engine = engine();
            for number in 1..5000 {
                run_line(&mut engine, Protocol::Resp2, &line.replace('#', &number.to_string()));
            }
            let whole = body_of_value(engine.keyspace.peek(0, b"k").unwrap().value);
            let mut writer = FileWriter::new(&mut engine, FieldDeadlines::Redis, true);
            let mut file = Vec::new();
            while let Some(piece) = writer.next_piece(&mut engine.keyspace, 500) {
                assert!(writer.ready.iter().map(|it| it.len()).sum::<usize>() < 3000, "{line}");
                file.extend_from_slice(&piece);
                if file.len() > 5000 {
                    advance(&mut engine, 1);
                    run_line(&mut engine, Protocol::Resp2, "DEL k");
                }
            }
            let expected = [&whole[..1], b"\x01k", &whole[1..], &[opcode::END]].concat();
            assert!(file[..file.len() - 8].ends_with(&expected), "{line}");
        }
    }

    #[test]
    fn a_file_has_each_key_once_as_it_was_at_the_begin() {
        let mut engine = engine();
        for number in 100..400 {
            run_line(&mut engine, Protocol::Resp2, &format!("SET k{number} old"));
        }
        let mut writer = FileWriter::new(&mut engine, FieldDeadlines::Redis, true);
        let (mut file, mut number) = (Vec::new(), 100);
        while let Some(piece) = writer.next_piece(&mut engine.keyspace, 32) {
            assert!(piece.len() <= 32);
            file.extend_from_slice(&piece);
            number += 1;
            let line = if number == 180 { "FLUSHALL".into() } else { format!("SET k{number} new") };
            advance(&mut engine, 1);
            run_line(&mut engine, Protocol::Resp2, &line);
        }
        let (body, crc) = file.split_last_chunk().unwrap();
        assert_eq!(crc64::checksum(body), u64::from_le_bytes(*crc));
        let text = String::from_utf8_lossy(body);
        assert!(number > 180 && !text.contains("new"));
        for number in 100..400 {
            assert_eq!(text.matches(&format!("\0\x04k{number}\x03old")).count(), 1, "{number}");
        }
    }
}
