//! The hash type. A small hash is one packed allocation that is searched linearly, with or without
//! field TTLs. A larger one is an ordered hash table of packed blocks.
//!
//! A new field is appended, and removing a field moves the last one into its place. Both forms do
//! this, so the order depends only on the sequence of operations.
//!
//! The encoding is not the in-memory form. As in Redis, a hash with many fields or one long string
//! gets the `hashtable` encoding for good, which shows in OBJECT ENCODING, HSCAN and the accounted
//! size. Such a hash is still packed whenever it is small, so that a session with one long token
//! does not pay for a table. The form follows from the content alone, as the footprint must.

mod block;
mod builder;
pub(crate) mod commands;
pub(crate) mod compressed;
mod data_type;
mod deadlines;
mod expiry;
mod pairs;
pub(in crate::engine) mod rdb;
mod rows;
mod table;

use std::fmt;
use std::hash::{Hash as HashKey, Hasher};

use super::{COMPACT_LEN_MAX, COMPACT_STRING_BYTES_MAX};
use crate::engine::base::bytes::SmallBytes;
use crate::engine::base::deadline::StoredDeadline;
use crate::engine::base::heap::allocated;
use crate::engine::base::skew::Skew;
use crate::numbers::Millis;
pub(in crate::engine) use builder::Builder;
pub(crate) use expiry::LivePositions;
pub(crate) use expiry::View;
use pairs::Pairs;
pub(super) use rows::RowsDraft;
use table::Table;

/// A hash is stored inline in a `Value`, so that a small one needs only one allocation.
const _: () = assert!(size_of::<Hash>() == 16);

/// The maximum field deadline. Redis stores it in 48 bits and reserves the top two.
pub(crate) const FIELD_DEADLINE_MAX_MS: Millis = (1 << 46) - 1;

/// Valkey has no maximum. Deadlines that come from it are kept if they are before this, in the year
/// 10889, which is the highest value that a hash can store.
pub(crate) const FIELD_DEADLINE_LIMIT_MS: Millis = (1 << 48) - 1;

/// The most fields, and the largest accounted size, of a packed hash in the `hashtable` encoding.
/// Beyond these, a linear search would be slower than a table.
pub(super) const PACKED_TABLE_LEN_MAX: usize = 32;
const PACKED_TABLE_BYTES_MAX: usize = 10 << 10;

#[derive(Clone, Default)]
pub struct Hash {
    form: Form,
}

#[derive(Clone)]
enum Form {
    Packed(Pairs),
    Table(Box<Table>),
}

/// A hash's encoding, which is the same on every node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HashEncoding {
    Listpack,
    Hashtable,
}

impl HashEncoding {
    /// The name that OBJECT ENCODING returns.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Listpack => "listpack",
            Self::Hashtable => "hashtable",
        }
    }
}

impl Default for Form {
    fn default() -> Self {
        Self::Packed(Pairs::default())
    }
}

#[inline]
fn is_small_table(len: usize, bytes: usize) -> bool {
    len <= PACKED_TABLE_LEN_MAX && bytes <= PACKED_TABLE_BYTES_MAX
}

#[inline]
fn can_be_packed(table: &Table) -> bool {
    table.len() <= PACKED_TABLE_LEN_MAX && is_small_and_short(table)
}

#[cold]
fn is_small_and_short(table: &Table) -> bool {
    is_small_table(table.len(), table.logical_bytes())
        && table.iter().all(|(field, value)| Pairs::can_hold(field, value))
}

impl Hash {
    /// Adds the fields of another hash, with their deadlines.
    pub fn append(&mut self, other: &Self) {
        for (field, value) in other.iter() {
            self.set(field, value);
            if let Some(deadline) = other.stored_deadline(field) {
                self.store_deadline(field, deadline);
            }
        }
    }

    /// An empty hash with the given encoding, to be filled with another hash's fields in order.
    pub(crate) fn with_encoding(encoding: HashEncoding) -> Self {
        let mut hash = Self::default();
        if encoding == HashEncoding::Hashtable {
            hash.make_table();
        }
        hash
    }

    /// Precondition: it has too many fields to be packed.
    pub(super) fn of_draft(rows: &RowsDraft) -> Self {
        Self { form: Form::Table(Table::of(rows.finish())) }
    }

    pub(crate) fn encoding(&self) -> HashEncoding {
        match &self.form {
            Form::Packed(pairs) if !pairs.is_table() => HashEncoding::Listpack,
            Form::Packed(_) | Form::Table(_) => HashEncoding::Hashtable,
        }
    }

    /// The accounted size, which depends only on the content and encoding.
    #[inline]
    pub fn bytes(&self) -> usize {
        match &self.form {
            Form::Packed(pairs) => pairs.logical_bytes(),
            Form::Table(table) => table.logical_bytes(),
        }
    }

    /// The heap bytes, which depend only on the content and encoding.
    #[inline]
    pub(in crate::engine) fn footprint(&self) -> usize {
        match &self.form {
            Form::Packed(pairs) => allocated(pairs.size()),
            // It will be packed when its undo log ends.
            Form::Table(table) if can_be_packed(table) => {
                allocated(Pairs::size_of_table(table.iter(), table.deadline_count()))
            }
            Form::Table(table) => table.footprint(),
        }
    }

    /// The number of fields.
    #[inline]
    pub fn len(&self) -> usize {
        match &self.form {
            Form::Packed(pairs) => pairs.len(),
            Form::Table(table) => table.len(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn get(&self, field: &[u8]) -> Option<&[u8]> {
        match &self.form {
            Form::Packed(pairs) => pairs.get(field),
            Form::Table(table) => table.get(field),
        }
    }

    pub fn contains(&self, field: &[u8]) -> bool {
        self.get(field).is_some()
    }

    /// The field and value at `index` in iteration order.
    pub fn at(&self, index: usize) -> Option<(&[u8], &[u8])> {
        match &self.form {
            Form::Packed(pairs) => pairs.iter().nth(index),
            Form::Table(table) => table.at(index),
        }
    }

    /// All fields with their values, in order.
    pub fn iter(&self) -> Iter<'_> {
        match &self.form {
            Form::Packed(pairs) => Iter::Packed(pairs.iter()),
            Form::Table(table) => Iter::Table(table.iter()),
        }
    }

    /// Calls [`Hash::set`] for alternating fields and values. Returns the number of new fields.
    pub fn set_all(&mut self, pairs: &[&[u8]]) -> usize {
        if let Form::Packed(packed) = &mut self.form
            && packed.is_plain()
            && packed.len() + pairs.len() / 2 <= COMPACT_LEN_MAX
            && pairs.iter().all(|bytes| bytes.len() <= COMPACT_STRING_BYTES_MAX)
        {
            return packed.set_all(pairs);
        }
        pairs.chunks_exact(2).filter(|pair| self.set(pair[0], pair[1])).count()
    }

    /// Sets the field and clears its TTL. Returns whether the field is new.
    #[inline]
    pub(crate) fn set(&mut self, field: &[u8], value: &[u8]) -> bool {
        match &mut self.form {
            // There is no step to record, no deadline to clear and no form to change.
            Form::Table(table)
                if !table.undo_log.is_on()
                    && table.first_deadline() == 0
                    && table.len() > PACKED_TABLE_LEN_MAX =>
            {
                table.set(field, value)
            }
            _ => self.set_and_persist(field, value),
        }
    }

    fn set_and_persist(&mut self, field: &[u8], value: &[u8]) -> bool {
        let is_new = self.set_value(field, value);
        self.clear_deadline(field);
        is_new
    }

    /// Sets the field and keeps its TTL. Returns whether the field is new.
    pub(crate) fn set_value(&mut self, field: &[u8], value: &[u8]) -> bool {
        self.note(field);
        let is_long = field.len().max(value.len()) > COMPACT_STRING_BYTES_MAX;
        let is_new = match &mut self.form {
            Form::Packed(pairs) if Pairs::can_hold(field, value) => {
                let is_new = pairs.set(field, value);
                if is_long || pairs.len() > COMPACT_LEN_MAX {
                    pairs.make_table();
                }
                is_new
            }
            _ => self.unpack().set(field, value),
        };
        self.settle();
        is_new
    }

    /// Removes the field and returns whether it existed.
    pub fn remove(&mut self, field: &[u8]) -> bool {
        self.note(field);
        let is_removed = match &mut self.form {
            Form::Packed(pairs) => pairs.remove(field),
            Form::Table(table) => table.index(field).map(|index| table.remove_at(index)).is_some(),
        };
        self.settle();
        is_removed
    }

    /// The field's position in iteration order.
    pub(super) fn index(&self, field: &[u8]) -> Option<usize> {
        match &self.form {
            Form::Packed(pairs) => pairs.iter().position(|(other, _)| other == field),
            Form::Table(table) => table.index(field),
        }
    }

    /// Removes the field at `index` in iteration order. Precondition: `index < len`.
    pub(super) fn remove_at(&mut self, index: usize) {
        if let Form::Table(table) = &mut self.form
            && !table.undo_log.is_on()
        {
            table.remove_at(index);
            self.settle();
        } else {
            self.remove(&SmallBytes::new(self.at(index).expect("invariant: index < len").0));
        }
    }

    /// Records an undo step with the value, deadline and position of a field that is about to
    /// change.
    #[inline]
    fn note(&mut self, field: &[u8]) {
        if let Form::Table(table) = &mut self.form
            && table.undo_log.is_on()
        {
            Self::note_now(table, field.to_vec());
        }
    }

    #[cold]
    fn note_now(table: &mut Table, field: Vec<u8>) {
        let Some((index, value)) = table.index(&field).zip(table.get(&field)) else {
            return table.undo_log.note(field.len(), move |hash| _ = hash.remove(&field));
        };
        let (value, deadline) = (value.to_vec(), table.deadline_at(index));
        table.undo_log.note(field.len() + value.len(), move |hash| {
            let table = hash.unpack();
            table.set(&field, &value);
            table.move_to(&field, index);
            table.replace_deadline(&field, deadline);
            hash.settle();
        });
    }

    /// The live fields of the hash at this time.
    #[inline]
    pub(crate) fn at_time(&self, clock_ms: Millis) -> View<'_> {
        View::new(self, clock_ms)
    }

    /// When the field expires, if ever.
    pub fn deadline(&self, field: &[u8]) -> Option<Millis> {
        match &self.form {
            Form::Packed(pairs) => pairs.deadline(field).map(StoredDeadline::ms),
            Form::Table(table) => table.deadline(field),
        }
    }

    pub(in crate::engine) fn stored_deadline(&self, field: &[u8]) -> Option<StoredDeadline> {
        match &self.form {
            Form::Packed(pairs) => pairs.deadline(field),
            Form::Table(table) => Some(table.stored_deadline(field)).filter(|it| it.ms() != 0),
        }
    }

    /// The positions of the fields whose deadlines are absolute.
    pub(in crate::engine) fn absolute_positions(&self) -> impl Iterator<Item = usize> {
        let all = self.deadlines_from(0).enumerate();
        all.filter_map(|(index, deadline)| deadline.is_absolute().then_some(index))
    }

    /// The deadline of each field from position `start` on.
    pub(super) fn deadlines_from(&self, start: usize) -> impl Iterator<Item = StoredDeadline> {
        let packed = match &self.form {
            Form::Packed(pairs) => pairs.deadlines_by_position(),
            Form::Table(_) => [StoredDeadline::NONE; _],
        };
        (start..self.len()).map(move |index| match &self.form {
            Form::Packed(_) => packed[index],
            Form::Table(table) => table.deadline_at(index),
        })
    }

    /// The fields that have a TTL, with their deadlines, by deadline and then by name.
    pub(crate) fn expiring_fields(&self) -> impl Iterator<Item = (&[u8], Millis)> {
        let (mut packed, table) = match &self.form {
            Form::Packed(pairs) if pairs.deadline_count() == 0 => (Vec::new(), None),
            Form::Packed(pairs) => (pairs.expiring_fields().collect(), None),
            Form::Table(table) => (Vec::new(), Some(table.expiring_fields())),
        };
        packed.sort_unstable();
        packed.into_iter().chain(table.into_iter().flatten()).map(|(at_ms, field)| (field, at_ms))
    }

    /// The earliest field deadline, or 0 if there is none.
    #[inline]
    pub(crate) fn first_deadline(&self) -> Millis {
        match &self.form {
            Form::Packed(pairs) => pairs.deadlines().next().unwrap_or(0),
            Form::Table(table) => table.first_deadline(),
        }
    }

    /// Whether all fields have expired at this time.
    pub(crate) fn is_over(&self, clock_ms: Millis) -> bool {
        let last = match &self.form {
            Form::Packed(pairs) if pairs.deadline_count() == pairs.len() => {
                pairs.deadlines().next_back()
            }
            Form::Table(table)
                if table.deadline_count() == table.len() && table.first_deadline() <= clock_ms =>
            {
                table.expiring_fields().next_back().map(|(at_ms, _)| at_ms)
            }
            _ => None,
        };
        last.is_some_and(|at_ms| at_ms <= clock_ms)
    }

    /// The number of expired fields that have not been removed yet.
    fn due_len(&self, clock_ms: Millis) -> usize {
        match &self.form {
            Form::Packed(pairs) => pairs.deadlines().take_while(|at| *at <= clock_ms).count(),
            Form::Table(table) => table.due_len(clock_ms),
        }
    }

    /// Sets or replaces the field's deadline. Does nothing and returns false if the field does not
    /// exist.
    ///
    /// Precondition: the deadline is from 1 to [`FIELD_DEADLINE_LIMIT_MS`].
    #[cfg(test)]
    pub(crate) fn set_deadline(&mut self, field: &[u8], at_ms: Millis) -> bool {
        self.store_deadline(field, StoredDeadline::new(at_ms, false))
    }

    /// Like [`Hash::set_deadline`], for a deadline that may be absolute.
    pub(in crate::engine) fn store_deadline(
        &mut self,
        field: &[u8],
        deadline: StoredDeadline,
    ) -> bool {
        self.note(field);
        let exists = match &mut self.form {
            Form::Packed(pairs) => pairs.set_deadline(field, deadline),
            Form::Table(table) => table.replace_deadline(field, deadline).is_some(),
        };
        self.settle();
        exists
    }

    /// Clears the field's deadline and returns whether it had one.
    #[inline]
    pub(crate) fn clear_deadline(&mut self, field: &[u8]) -> bool {
        if self.first_deadline() == 0 {
            return false;
        }
        self.note(field);
        let is_cleared = match &mut self.form {
            Form::Packed(pairs) => pairs.clear_deadline(field),
            Form::Table(table) => {
                table.replace_deadline(field, StoredDeadline::NONE).is_some_and(|old| old != 0)
            }
        };
        self.settle();
        is_cleared
    }

    /// For a hash that was decoded from RDB, which has only Unix times.
    pub(in crate::engine) fn mark_all_absolute(&mut self) {
        match &mut self.form {
            Form::Packed(pairs) => pairs.mark_all_absolute(),
            Form::Table(table) => table.mark_all_absolute(),
        }
    }

    /// Moves the deadlines along with a step of the clock. Returns whether any has moved.
    pub(in crate::engine) fn follow_step(&mut self, step: Skew) -> bool {
        let mut has_moved = false;
        for index in 0..self.len() {
            let (field, _) = self.at(index).expect("invariant: the order stays");
            if let Some(old) = self.stored_deadline(field).filter(|it| it.after(step) != *it) {
                has_moved |= self.store_deadline(&SmallBytes::new(field), old.after(step));
            }
        }
        has_moved
    }

    /// Removes up to `limit` expired fields and returns the number removed.
    pub(crate) fn remove_due(&mut self, clock_ms: Millis, limit: usize) -> usize {
        let mut removed = 0;
        while removed < limit && (1..=clock_ms).contains(&self.first_deadline()) {
            let first = match &self.form {
                Form::Packed(pairs) => pairs.expiring_fields().min(),
                Form::Table(table) => table.expiring_fields().next(),
            };
            self.remove(&SmallBytes::new(first.expect("invariant: a field is due").1));
            removed += 1;
        }
        removed
    }

    /// One step of HSCAN: the next cursor (0 at the end) and a batch of fields.
    ///
    /// A `listpack` hash is returned in one step. Any other is scanned from the end downwards, and
    /// the cursor is the number of fields not yet visited. No field that exists throughout the scan
    /// is missed: only a removal moves a field, and always to a lower index, so an unvisited field
    /// stays below the cursor. Above the cursor are only visited or newly added fields. The order
    /// is the same on every node, so a cursor is valid on any node.
    pub(crate) fn scan(&self, cursor: u64, count: usize) -> (u64, Iter<'_>) {
        let (next, range) = super::scan_range(self.len(), cursor, count);
        match &self.form {
            Form::Packed(pairs) if !pairs.is_table() => (0, self.iter()),
            Form::Packed(pairs) => (next, Iter::Packed(pairs.range(range))),
            Form::Table(table) => (next, Iter::Table(table.range(range))),
        }
    }

    /// Changes the encoding to `hashtable`.
    pub(crate) fn make_table(&mut self) {
        if let Form::Packed(pairs) = &mut self.form {
            pairs.make_table();
            self.settle();
        }
    }

    /// Gives the hash the form that its content calls for. A table that is recording undo steps
    /// stays one.
    #[inline]
    fn settle(&mut self) {
        match &self.form {
            Form::Packed(pairs) => {
                if pairs.is_table() && !is_small_table(pairs.len(), pairs.logical_bytes()) {
                    self.unpack();
                }
            }
            Form::Table(table) => {
                if can_be_packed(table) && !table.undo_log.is_on() {
                    self.form = Form::Packed(packed(table));
                }
            }
        }
    }

    /// The hash as a table, which implies the `hashtable` encoding.
    #[inline]
    fn unpack(&mut self) -> &mut Table {
        if let Form::Packed(pairs) = &self.form {
            self.form = Form::Table(unpacked(pairs));
        }
        match &mut self.form {
            Form::Table(table) => table,
            Form::Packed(_) => unreachable!("it was changed above"),
        }
    }
}

#[cold]
fn packed(table: &Table) -> Pairs {
    let mut pairs = Pairs::default();
    pairs.set_all(&table.iter().flat_map(|(field, value)| [field, value]).collect::<Vec<_>>());
    pairs.make_table();
    table
        .expiring_fields()
        .for_each(|(_, field)| _ = pairs.set_deadline(field, table.stored_deadline(field)));
    pairs
}

#[cold]
fn unpacked(pairs: &Pairs) -> Box<Table> {
    let mut table = Box::<Table>::default();
    pairs.iter().for_each(|(field, value)| _ = table.set(field, value));
    for ((field, _), deadline) in pairs.iter().zip(pairs.deadlines_by_position()) {
        if deadline != StoredDeadline::NONE {
            table.replace_deadline(field, deadline);
        }
    }
    table
}

/// Fields with their values, in order.
#[derive(Clone, Debug)]
pub enum Iter<'a> {
    Packed(pairs::Iter<'a>),
    Table(rows::Iter<'a>),
}

impl<'a> Iterator for Iter<'a> {
    type Item = (&'a [u8], &'a [u8]);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        match self {
            Self::Packed(iter) => iter.next(),
            Self::Table(iter) => iter.next(),
        }
    }
}

/// Shows the content in order, regardless of the memory layout.
impl fmt::Debug for Hash {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let pairs = self.iter().map(|(field, value)| {
            let text = (field.escape_ascii().to_string(), value.escape_ascii().to_string());
            (text.0, (text.1, self.deadline(field)))
        });
        formatter.debug_map().entries(pairs).finish()
    }
}

/// Shows the content in order, regardless of the memory layout.
impl HashKey for Hash {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.len().hash(state);
        self.iter().for_each(|pair| pair.hash(state));
        self.expiring_fields().for_each(|field| field.hash(state));
    }
}

#[cfg(test)]
mod tests;
