//! Finds the values to compress, and replaces them with the frames that the leader has logged.
//!
//! Compression is no write: it keeps a key's version, and reaches neither clients nor the journal.
//! A dictionary counts towards the memory of its database, and goes with its table in a flush.

use std::sync::Arc;

use super::scan::digest_of;
use crate::engine::base::bytes::SmallBytes;
use crate::engine::keyspace::table::{CompressionStats, Content, Dictionaries, RECORD_BYTES_MAX};
use crate::engine::keyspace::{EntryRef, Keyspace};
use crate::engine::types::hash::Hash;
use crate::engine::types::string::compression::{
    BLOCK_BYTES, Compressed, Dictionary, FRAME_BYTES_MAX, LENGTHS, SLOTS, is_one_frame,
};
use crate::engine::types::string::{Digits, StringRef, StringValue};
use crate::engine::types::value::{Value, ValueRef};
use crate::level::Feature;

/// Reading a record takes about as long as checking this many slots.
const SLOTS_PER_RECORD: usize = 32;

/// Level 8 logs only whether the leader is behind. It is then as if all room were reserved.
pub(crate) const ALL_ROOM: usize = usize::MAX;

#[derive(Default)]
pub(in crate::engine) struct Compression {
    /// `compress-values`.
    pub(crate) is_enabled: bool,
    /// Replicated: writers wait for compression while there is less [room](Keyspace::plain_room).
    reserve: usize,
    /// A node-local shortcut: without it, no table has a dictionary and there is no reserve.
    has_begun: bool,
}

/// Which values a sweep takes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Selection {
    pub(crate) database: u8,
    /// Keys with a lower version are skipped.
    pub(crate) version_min: u64,
    /// Also those that cannot be evicted.
    pub(crate) takes_protected: bool,
    /// Also the compressed ones, if they have the previous dictionary or the current one.
    pub(crate) takes_previous: bool,
    pub(crate) takes_current: bool,
    /// A bit for each [`length_class`] whose plain values are skipped.
    pub(crate) skipped_classes: u32,
}

pub(crate) const LENGTH_CLASSES: usize = 32;

/// Values of a similar length tend to be of one kind, and to compress alike.
pub(crate) fn length_class(len: usize) -> usize {
    (len.max(1).ilog2() as usize).min(LENGTH_CLASSES - 1)
}

/// A copy of a key and its value.
pub(crate) struct Candidate {
    pub(crate) key: SmallBytes,
    /// The string, or the base of the hash.
    pub(crate) plain: StringValue,
    /// The longest frames that may replace it, if it is compressed.
    pub(crate) frames_len_max: Option<usize>,
}

#[derive(Default)]
pub(crate) struct Gathered {
    pub(crate) values: Vec<Candidate>,
    /// The length of the keys and the plain values.
    pub(crate) bytes: usize,
    /// See [`Keyspace::block_len`].
    pub(crate) block_len: usize,
}

impl Gathered {
    pub(crate) fn has_reached(&self, (values, bytes): (usize, usize)) -> bool {
        self.values.len() >= values || self.bytes >= bytes
    }
}

/// The dictionaries of a database in a snapshot.
pub(crate) struct SavedDictionaries<'a> {
    pub(crate) slots: Vec<Option<&'a [u8]>>,
    pub(crate) current: usize,
}

/// A copy of a string, or the base of a hash that can be compressed.
pub(in crate::engine) fn plain_of(value: ValueRef<'_>) -> Option<StringValue> {
    let base = match value {
        ValueRef::String(string) => return Some(string.to_value()),
        ValueRef::Hash(hash) => hash.to_base(),
        ValueRef::CompressedHash(hash) => hash.decode().to_base(),
        _ => None,
    };
    base.map(|it| StringValue::from_bytes(&it))
}

impl Keyspace {
    /// `compress-values`.
    #[inline]
    pub(crate) fn compresses_values(&self) -> bool {
        self.compression.is_enabled
    }

    pub(in crate::engine) fn has_stored_forms(&self) -> bool {
        self.level.has(Feature::StoredForms)
    }

    /// The plain length of the frames that the cluster's level expects.
    pub(in crate::engine) fn block_len(&self) -> usize {
        if self.has_stored_forms() { BLOCK_BYTES } else { FRAME_BYTES_MAX }
    }

    /// False if nothing is or will be compressed. It may differ between nodes.
    #[inline]
    pub(crate) fn may_use_compression(&self) -> bool {
        self.compression.is_enabled | self.compression.has_begun
    }

    #[inline]
    pub(crate) fn has_compressed_values(&self) -> bool {
        self.compression.has_begun && self.numbers().any(|it| self.dictionaries(it).are_used())
    }

    #[inline]
    pub(crate) fn compression_reserve(&self) -> usize {
        self.compression.reserve
    }

    pub(crate) fn set_compression_reserve(&mut self, bytes: usize) {
        self.compression.reserve = bytes;
        self.compression.has_begun |= bytes > 0;
    }

    /// How much the data may grow before keys are lost, writes are refused or an import fails.
    pub(crate) fn plain_room(&self) -> usize {
        let room = match self.imports {
            true => self.ceiling().store_bytes().saturating_sub(self.memory()),
            false if self.ceiling().is_any_voter_crowded() && !self.can_make_room() => 0,
            false => self.store_room().unwrap_or_else(|| self.free_bytes()),
        };
        room.min(isize::MAX as usize)
    }

    /// Whether writers must wait for compression.
    pub(crate) fn is_compression_behind(&self) -> bool {
        match self.compression.reserve {
            0 => false,
            ALL_ROOM => self.plain_room() > 0,
            reserve => self.plain_room() < reserve,
        }
    }

    /// How far the data may exceed `maxmemory` or a database's limit. While there is a reserve,
    /// only writes that were already in flight get that far, and compression may make up for them.
    pub(in crate::engine::keyspace) fn tolerated_bytes(&self) -> usize {
        if self.imports || self.compression.reserve == ALL_ROOM {
            0
        } else {
            self.compression.reserve
        }
    }

    pub(crate) fn is_being_imported(&self) -> bool {
        self.imports
    }

    /// Whether an import or a migration is adding keys that cannot be evicted yet.
    pub(crate) fn is_being_loaded(&self) -> bool {
        self.imports || self.migration.is_receiving()
    }

    pub(super) fn dictionaries(&self, database: u8) -> &Dictionaries {
        self.databases[database].table.dictionaries()
    }

    /// The dictionary for new frames.
    pub(crate) fn dictionary(&self, database: u8) -> Option<&Arc<Dictionary>> {
        self.dictionaries(database).current()
    }

    pub(crate) fn needs_previous_dictionary(&self, database: u8) -> bool {
        self.dictionaries(database).previous_bytes() > 0
    }

    /// Whether there is room to move all values to the current dictionary, which may not suit them.
    pub(crate) fn can_retire_dictionaries(&self, database: u8) -> bool {
        self.has_room_to_expand(database, self.dictionaries(database).previous_bytes())
    }

    pub(crate) fn compression_stats(&self) -> CompressionStats {
        let mut stats = CompressionStats::default();
        if self.compression.has_begun {
            self.numbers().for_each(|it| self.dictionaries(it).add_to(&mut stats));
        }
        stats
    }

    /// About how much more memory the data would take without compression.
    pub(crate) fn saved_bytes(&self) -> usize {
        let stats = self.compression_stats();
        stats.plain_bytes.saturating_sub(stats.stored_bytes)
    }

    /// Whether `compress-values` applies to an entry, which may be compressed already.
    pub(crate) fn is_compressible(&self, database: u8, entry: EntryRef<'_>) -> bool {
        // Level 8 takes only evictable keys. The policy covers none, those with a TTL, or all.
        let candidates_min = if entry.deadline_ms != 0 { 1 } else { self.len(database) };
        self.is_suitable(database, entry)
            && (self.has_stored_forms() || self.candidates(database) >= candidates_min)
    }

    fn is_suitable(&self, database: u8, entry: EntryRef<'_>) -> bool {
        // A string that was changed in place is likely to be changed again.
        self.plain_len(entry.value).is_some_and(|len| LENGTHS.contains(&len))
            && !matches!(entry.value, ValueRef::String(it) if it.is_growing())
            && entry.key.len() <= RECORD_BYTES_MAX
            && !self.is_lock(database, entry.key)
    }

    /// The length of a string or of a hash's base, unless the level has no compressed form for it.
    pub(in crate::engine) fn plain_len(&self, value: ValueRef<'_>) -> Option<usize> {
        match value {
            ValueRef::String(it) if it.len() <= FRAME_BYTES_MAX => Some(it.len()),
            _ if !self.has_stored_forms() => None,
            ValueRef::String(it) => (it.len() <= *LENGTHS.end()).then_some(it.len()),
            ValueRef::Hash(hash) => hash.base_len(),
            ValueRef::CompressedHash(hash) => Some(hash.0.len() + hash.0.patch().len()),
            _ => None,
        }
    }

    /// Adds the selected values in hash order, until `gathered` has reached a limit or the segment
    /// of `from` ends. Returns the hash at which to continue, and the work in slots.
    pub(crate) fn gather_strings(
        &self,
        selection: Selection,
        from: u64,
        limits: (usize, usize),
        gathered: &mut Gathered,
    ) -> (Option<u64>, usize) {
        let table = &self.databases[selection.database].table;
        let (entries, end) = table.range_of(from);
        let takes_compressed = selection.takes_previous || selection.takes_current;
        let positions = Vec::from_iter(entries.positions().filter(|at| {
            table.stamp(*at).version() >= selection.version_min
                && (takes_compressed || table.approximate_bytes(*at) >= *LENGTHS.start())
        }));
        positions.iter().for_each(|at| table.prefetch_record(*at));
        let entries_found = positions.iter().map(|at| table.at(*at));
        let selected = entries_found.filter(|it| self.is_selected(selection, *it));
        let mut found = Vec::from_iter(selected.map(|it| (self.hash(it.key), it.key, it.value)));
        found.retain(|(hash, ..)| *hash >= from);
        found.sort_unstable_by_key(|(hash, ..)| *hash);
        let (work, mut decoded) = (1 + entries.len() + SLOTS_PER_RECORD * positions.len(), 0);
        gathered.block_len = self.block_len();
        for (hash, key, value) in found {
            if gathered.has_reached(limits) || decoded > limits.1 {
                return (Some(hash.max(from.saturating_add(1))), work + decoded);
            }
            let plain = match selection.takes_current {
                true => self.sample_of(value, hash, &mut decoded),
                false => plain_of(value),
            };
            let Some(plain) = plain else { continue };
            gathered.bytes += key.len() + plain.len();
            // A dictionary can be dropped only if all its values leave it. Otherwise a patched hash
            // keeps its own if that suits it better.
            let len_max = |len| if selection.takes_previous { usize::MAX } else { len };
            let frames_len_max = value.compressed().map(|it| len_max(it.body_len()));
            gathered.values.push(Candidate { key: key.into(), plain, frames_len_max });
        }
        (end, work + decoded)
    }

    /// The block of a value that `choice` selects, so that a few long values cannot fill a sample.
    /// Adds the rest to `decoded` if it has to read that too.
    fn sample_of(
        &self,
        value: ValueRef<'_>,
        choice: u64,
        decoded: &mut usize,
    ) -> Option<StringValue> {
        let block_of = |string: StringRef<'_>| {
            let blocks = (string.len() / self.block_len()).max(1);
            let start = choice as usize % blocks * self.block_len();
            let digits = &mut Digits::default();
            StringValue::from_bytes(string.range(start..start + self.block_len(), digits))
        };
        if let ValueRef::String(string) = value {
            return Some(block_of(string));
        }
        let base = plain_of(value)?;
        *decoded += base.len().saturating_sub(self.block_len());
        Some(block_of(base.view()))
    }

    fn is_selected(&self, selection: Selection, entry: EntryRef<'_>) -> bool {
        let database = selection.database;
        let is_skipped = |len| selection.skipped_classes >> length_class(len) & 1 != 0;
        match entry.value.compressed() {
            Some(it) if it.is_patched() => true,
            Some(it) if it.slot() == self.dictionaries(database).current => selection.takes_current,
            Some(_) => selection.takes_previous,
            None if selection.skipped_classes != 0
                && self.plain_len(entry.value).is_none_or(is_skipped) =>
            {
                false
            }
            None if selection.takes_protected => self.is_suitable(database, entry),
            None => self.is_compressible(database, entry),
        }
    }

    /// The value of a key, even if it has expired.
    pub(in crate::engine) fn held_value(&self, database: u8, key: &[u8]) -> Option<ValueRef<'_>> {
        Some(self.databases[database].table.find(self.hash(key), key)?.value)
    }

    /// Stores a value as `frames`, if they decode to its present bytes with the current dictionary.
    /// Returns whether it did. Precondition: there is no undo log.
    pub(in crate::engine) fn compress(&mut self, database: u8, key: &[u8], frames: &[u8]) -> bool {
        let encode = || {
            let (value, dictionaries) =
                (self.held_value(database, key)?, self.dictionaries(database));
            self.plain_len(value).filter(|_| self.has_stored_forms() || is_one_frame(frames))?;
            let dictionary = (dictionaries.current, dictionaries.current()?);
            let of_hash = |hash: &Hash| {
                Compressed::of_frames(
                    frames,
                    (&hash.to_base()?, Some(hash.to_fields())),
                    dictionary,
                )
            };
            match value {
                ValueRef::String(it) if !it.is_growing() => {
                    let digits = &mut Digits::default();
                    Compressed::of_frames(frames, (it.as_bytes(digits), None), dictionary)
                }
                ValueRef::Hash(hash) => of_hash(hash),
                ValueRef::CompressedHash(hash) => of_hash(&hash.decode()),
                _ => None,
            }
        };
        let (Some(compressed), hash) = (encode(), self.hash(key)) else { return false };
        self.settle();
        self.before_unversioned_change(database, hash);
        let home = &mut self.databases[database];
        let position = home.table.position(hash, key).expect("invariant: it was just read");
        let old = home.table.at(position).footprint();
        home.table.set(&self.hasher, position, key, Content::Value(compressed.into()));
        let new = home.table.at(position).footprint();
        self.resize(database, old, new);
        true
    }

    fn resize(&mut self, database: u8, old: usize, new: usize) {
        self.databases[database].size += new;
        self.databases[database].size -= old;
        self.account.add(new);
        self.account.forget(old);
    }

    pub(super) fn change_dictionaries<T>(
        &mut self,
        database: u8,
        change: impl FnOnce(&mut Dictionaries) -> T,
    ) -> T {
        let dictionaries = self.databases[database].table.dictionaries_mut();
        let (old, result) = (dictionaries.footprint(), change(dictionaries));
        let new = dictionaries.footprint();
        self.resize(database, old, new);
        self.compression.has_begun = true;
        result
    }

    /// Makes a dictionary the current one, unless values need two others. Returns whether it did.
    /// Precondition: there is no undo log.
    pub(in crate::engine) fn install_dictionary(&mut self, database: u8, new: Dictionary) -> bool {
        self.change_dictionaries(database, |it| it.install(new, false))
    }

    /// Like [`Self::install_dictionary`], but drops none. A load sends each of its dictionaries
    /// once, and the first value that needed it may be gone already.
    pub(in crate::engine) fn add_dictionary(&mut self, database: u8, new: Dictionary) -> bool {
        self.change_dictionaries(database, |it| it.install(new, true))
    }

    /// Without a dictionary, the next sweep would train one again.
    fn keeps_current_dictionary(&self, database: u8) -> bool {
        self.compression.is_enabled && !self.is_empty(database)
    }

    /// Whether [`Self::prune_dictionaries`] would drop any.
    pub(crate) fn has_unused_dictionary(&self) -> bool {
        self.numbers().any(|database| {
            let (it, keeps) =
                (self.dictionaries(database), self.keeps_current_dictionary(database));
            let is_kept = |slot| it.is_needed(slot) || keeps && slot == it.current;
            (0..it.slots.len()).any(|slot| it.slots[slot].is_some() && !is_kept(slot))
        })
    }

    /// Precondition: there is no undo log.
    pub(in crate::engine) fn prune_dictionaries(&mut self) {
        for database in self.numbers() {
            let keeps_current = self.keeps_current_dictionary(database);
            self.change_dictionaries(database, |it| it.prune(keeps_current));
        }
    }

    /// `None` if the database has no dictionary.
    pub(crate) fn saved_dictionaries(&self, database: u8) -> Option<SavedDictionaries<'_>> {
        let it = self.dictionaries(database);
        let slots = it.used_slots().iter().map(|slot| slot.as_ref().map(|it| it.bytes()));
        (it.len() > 0).then(|| SavedDictionaries { slots: slots.collect(), current: it.current })
    }

    /// Returns false if they are invalid, or the database has some already.
    #[must_use]
    pub(crate) fn restore_dictionaries(
        &mut self,
        number: u8,
        saved: SavedDictionaries<'_>,
    ) -> bool {
        let saved_in = |slot: usize| saved.slots.get(slot).copied().flatten();
        let slots: [_; SLOTS] =
            std::array::from_fn(|at| saved_in(at).and_then(Dictionary::new).map(Arc::new));
        let is_valid = self.has_database(number)
            && self.saved_dictionaries(number).is_none()
            && saved.current < saved.slots.len()
            && saved.slots.len() <= SLOTS
            && slots.iter().zip(&saved.slots).all(|(new, old)| new.is_some() == old.is_some());
        if is_valid {
            self.change_dictionaries(number, |it| (it.slots, it.current) = (slots, saved.current));
        }
        is_valid
    }

    /// The value with these stored bytes from a snapshot, unless they are invalid.
    pub(crate) fn restore_compressed(&self, database: u8, stored: &[u8]) -> Option<Value> {
        Compressed::of_stored(stored, &self.dictionaries(database).slots).map(Value::from)
    }

    /// It is 0 if no database has a dictionary, and there is no reserve.
    pub(in crate::engine) fn digest_of_compression(&self) -> u128 {
        let digest = |database| {
            let it = self.dictionaries(database);
            let ids = it.used_slots().iter().map(|slot| slot.as_ref().map(|it| it.id()));
            if it.len() == 0 { 0 } else { digest_of(&(database, Vec::from_iter(ids), it.current)) }
        };
        // Negated, so that `ALL_ROOM` counts as 1, as in the digest of level 8.
        let reserve = self.compression.reserve.wrapping_neg() as u128;
        self.numbers().map(digest).fold(reserve, u128::wrapping_add)
    }
}
