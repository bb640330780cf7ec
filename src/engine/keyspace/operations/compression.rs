//! Finds the strings to compress, and replaces them with the frames that the leader has logged.
//!
//! Compression is no write: it keeps a key's version, and reaches neither clients nor the journal.
//! A dictionary counts towards the memory of its database, and goes with its table in a flush.

use std::sync::Arc;

use super::scan::digest_of;
use crate::engine::base::bytes::SmallBytes;
use crate::engine::keyspace::table::{CompressionStats, Content, Dictionaries, RECORD_BYTES_MAX};
use crate::engine::keyspace::{EntryRef, Keyspace};
use crate::engine::types::string::compression::{Compressed, Dictionary, LENGTHS, SLOTS};
use crate::engine::types::string::{Digits, StringRef, StringValue};
use crate::engine::types::value::{Value, ValueRef};

/// Reading a record takes about as long as checking this many slots.
const SLOTS_PER_RECORD: usize = 32;

#[derive(Default)]
pub(in crate::engine) struct Compression {
    /// `compress-values`.
    pub(crate) is_enabled: bool,
    /// Replicated: the leader has yet to compress much of what has been written.
    is_behind: bool,
    /// A node-local shortcut: without it, no table has a dictionary and nothing is behind.
    has_begun: bool,
}

/// Which strings a sweep takes.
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
}

/// Copies of keys and their strings.
#[derive(Default)]
pub(crate) struct Gathered {
    pub(crate) values: Vec<(SmallBytes, StringValue)>,
    /// The length of the keys and the plain strings.
    pub(crate) bytes: usize,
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

impl Keyspace {
    /// `compress-values`.
    #[inline]
    pub(crate) fn compresses_values(&self) -> bool {
        self.compression.is_enabled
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
    pub(crate) fn is_compression_behind(&self) -> bool {
        self.compression.is_behind
    }

    pub(crate) fn set_compression_behind(&mut self, is_behind: bool) {
        self.compression.is_behind = is_behind;
        self.compression.has_begun |= is_behind;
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
        let dictionaries = self.dictionaries(database);
        (0..SLOTS).any(|slot| slot != dictionaries.current && dictionaries.is_needed(slot))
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
        // The policy covers no keys, those with a TTL, or all.
        let candidates_min = if entry.deadline_ms != 0 { 1 } else { self.len(database) };
        self.suitable_string(database, entry).is_some()
            && self.candidates(database) >= candidates_min
    }

    /// A string that was changed in place is likely to be changed again.
    fn suitable_string<'a>(&self, database: u8, entry: EntryRef<'a>) -> Option<StringRef<'a>> {
        let ValueRef::String(string) = entry.value else { return None };
        let is_suitable = LENGTHS.contains(&string.len())
            && !string.is_growing()
            && entry.key.len() <= RECORD_BYTES_MAX
            && !self.is_lock(database, entry.key);
        is_suitable.then_some(string)
    }

    /// Adds the selected strings in hash order, until `gathered` has reached a limit or the segment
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
        let select = |entry| Some((self.selected(selection, entry)?, entry.key));
        let selected = positions.iter().filter_map(|at| select(table.at(*at)));
        let mut found = Vec::from_iter(selected.map(|(it, key)| (self.hash(key), key, it)));
        found.retain(|(hash, ..)| *hash >= from);
        found.sort_unstable_by_key(|(hash, ..)| *hash);
        let work = 1 + entries.len() + SLOTS_PER_RECORD * positions.len();
        for (hash, key, string) in found {
            if gathered.has_reached(limits) {
                return (Some(hash.max(from.saturating_add(1))), work);
            }
            gathered.bytes += key.len() + string.len();
            gathered.values.push((key.into(), string.to_value()));
        }
        (end, work)
    }

    fn selected<'a>(&self, selection: Selection, entry: EntryRef<'a>) -> Option<StringRef<'a>> {
        let (ValueRef::String(string), database) = (entry.value, selection.database) else {
            return None;
        };
        let is_selected = match string.compressed() {
            Some(it) if it.slot() == self.dictionaries(database).current => selection.takes_current,
            Some(_) => selection.takes_previous,
            None if selection.takes_protected => self.suitable_string(database, entry).is_some(),
            None => self.is_compressible(database, entry),
        };
        is_selected.then_some(string)
    }

    /// The string at a key, even if it has expired.
    pub(in crate::engine) fn held_string(&self, database: u8, key: &[u8]) -> Option<StringRef<'_>> {
        let entry = self.databases[database].table.find(self.hash(key), key)?;
        if let ValueRef::String(string) = entry.value { Some(string) } else { None }
    }

    /// Stores a string as `frame`, if that decodes to its present bytes with the current
    /// dictionary. Returns whether it did. Precondition: there is no undo log.
    pub(in crate::engine) fn compress(&mut self, database: u8, key: &[u8], frame: &[u8]) -> bool {
        let encode = || {
            let (string, dictionaries) =
                (self.held_string(database, key)?, self.dictionaries(database));
            let dictionary = (dictionaries.current, dictionaries.current()?);
            let mut digits = Digits::default();
            let plain = (!string.is_growing()).then(|| string.as_bytes(&mut digits))?;
            Compressed::of_frame(frame, plain, dictionary)
        };
        let (Some(compressed), hash) = (encode(), self.hash(key)) else { return false };
        self.settle();
        self.before_unversioned_change(database, hash);
        let home = &mut self.databases[database];
        let position = home.table.position(hash, key).expect("invariant: it was just read");
        let old = home.table.at(position).footprint();
        let content = Content::Value(Value::String(compressed.into()));
        home.table.set(&self.hasher, position, key, content);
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
        let compressed = Compressed::of_stored(stored, &self.dictionaries(database).slots)?;
        Some(Value::String(compressed.into()))
    }

    /// It is 0 if no database has a dictionary, and nothing is behind.
    pub(in crate::engine) fn digest_of_compression(&self) -> u128 {
        let digest = |database| {
            let it = self.dictionaries(database);
            let ids = it.used_slots().iter().map(|slot| slot.as_ref().map(|it| it.id()));
            if it.len() == 0 { 0 } else { digest_of(&(database, Vec::from_iter(ids), it.current)) }
        };
        self.numbers().map(digest).fold(self.compression.is_behind.into(), u128::wrapping_add)
    }
}
