//! The hash type. A small hash is a packed sequence of pairs that is searched linearly. A larger
//! one is an ordered hash table.
//!
//! A new field is appended, and removing a field moves the last one into its place. Both encodings
//! do this, so the order depends only on the sequence of operations. As in Redis, a table never
//! reverts to the compact encoding, and OBJECT ENCODING shows this.
//!
//! Fields can have TTLs. A hash without any pays nothing for this feature.

mod expiry;
mod pairs;
mod table;

use std::fmt;
use std::hash::{Hash as HashKey, Hasher};
use std::mem;

use super::{COMPACT_LEN_MAX, COMPACT_STRING_BYTES_MAX};
use crate::engine::error::CommandError;
use crate::engine::types::undo_log::UndoLog;
use crate::engine::value::{Kind, Value};
use crate::numbers::Millis;
use expiry::FieldDeadlines;
pub use expiry::View;
use pairs::Pairs;
use table::Table;

/// A hash is stored inline in a [`Value`], so that a small one needs only one allocation.
const _: () = assert!(size_of::<Hash>() == 16);

/// The maximum field deadline. Redis stores it in 48 bits and reserves the top two.
pub const FIELD_DEADLINE_MAX_MS: Millis = (1 << 46) - 1;

#[derive(Clone, Default)]
pub struct Hash {
    form: Form,
}

#[derive(Clone)]
enum Form {
    Packed(Pairs),
    Large(Box<Large>),
}

#[derive(Clone)]
enum Large {
    Table(Table),
    /// Some field has a deadline.
    Expiring(Expiring),
}

/// Invariant: `fields` is not itself `Expiring` and contains every field in `deadlines`, which is
/// not empty.
#[derive(Clone)]
struct Expiring {
    fields: Hash,
    deadlines: FieldDeadlines,
}

/// A flattened view of a hash's representation.
enum Parts<'a> {
    Packed(&'a Pairs),
    Table(&'a Table),
    Expiring(&'a Expiring),
}

/// The mutable counterpart of [`Parts`].
enum PartsMut<'a> {
    Packed(&'a mut Pairs),
    Table(&'a mut Table),
    Expiring(&'a mut Expiring),
}

/// A hash's encoding, which is the same on every node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HashEncoding {
    Listpack,
    Hashtable,
}

impl HashEncoding {
    /// The name that OBJECT ENCODING returns.
    pub fn name(self) -> &'static str {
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

impl Form {
    fn table(table: Table) -> Self {
        Self::Large(Box::new(Large::Table(table)))
    }
}

impl Hash {
    /// Adds the fields of another hash, with their deadlines.
    pub fn append(&mut self, other: &Self) {
        for (field, value) in other.iter() {
            self.set(field, value);
            if let Some(at_ms) = other.deadline(field) {
                self.set_deadline(field, at_ms);
            }
        }
    }

    /// An empty hash with the given encoding, to be filled with another hash's fields in order.
    pub fn with_encoding(encoding: HashEncoding) -> Self {
        let form = match encoding {
            HashEncoding::Listpack => Form::default(),
            HashEncoding::Hashtable => Form::table(Table::default()),
        };
        Self { form }
    }

    #[inline]
    fn parts(&self) -> Parts<'_> {
        match &self.form {
            Form::Packed(pairs) => Parts::Packed(pairs),
            Form::Large(large) => match &**large {
                Large::Table(table) => Parts::Table(table),
                Large::Expiring(expiring) => Parts::Expiring(expiring),
            },
        }
    }

    #[inline]
    fn parts_mut(&mut self) -> PartsMut<'_> {
        match &mut self.form {
            Form::Packed(pairs) => PartsMut::Packed(pairs),
            Form::Large(large) => match &mut **large {
                Large::Table(table) => PartsMut::Table(table),
                Large::Expiring(expiring) => PartsMut::Expiring(expiring),
            },
        }
    }

    pub fn encoding(&self) -> HashEncoding {
        match self.parts() {
            Parts::Packed(_) => HashEncoding::Listpack,
            Parts::Table(_) => HashEncoding::Hashtable,
            Parts::Expiring(expiring) => expiring.fields.encoding(),
        }
    }

    /// The accounted size, which depends only on the content and encoding.
    #[inline]
    pub fn bytes(&self) -> usize {
        match self.parts() {
            Parts::Packed(pairs) => pairs.size(),
            Parts::Table(table) => table.bytes(),
            Parts::Expiring(expiring) => expiring.fields.bytes() + expiring.deadlines.bytes(),
        }
    }

    /// The number of fields.
    #[inline]
    pub fn len(&self) -> usize {
        match self.parts() {
            Parts::Packed(pairs) => pairs.len(),
            Parts::Table(table) => table.len(),
            Parts::Expiring(expiring) => expiring.fields.len(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn get(&self, field: &[u8]) -> Option<&[u8]> {
        match self.parts() {
            Parts::Packed(pairs) => pairs.get(field),
            Parts::Table(table) => table.get(field),
            Parts::Expiring(expiring) => expiring.fields.get(field),
        }
    }

    pub fn contains(&self, field: &[u8]) -> bool {
        self.get(field).is_some()
    }

    /// The field and value at `index` in iteration order.
    pub fn at(&self, index: usize) -> Option<(&[u8], &[u8])> {
        match self.parts() {
            Parts::Packed(pairs) => pairs.iter().nth(index),
            Parts::Table(table) => table.at(index),
            Parts::Expiring(expiring) => expiring.fields.at(index),
        }
    }

    /// All fields with their values, in order.
    pub fn iter(&self) -> Iter<'_> {
        match self.parts() {
            Parts::Packed(pairs) => Iter::Packed(pairs.iter()),
            Parts::Table(table) => Iter::Table(table.iter()),
            Parts::Expiring(expiring) => expiring.fields.iter(),
        }
    }

    /// Calls [`Hash::set`] for alternating fields and values. Returns the number of new fields.
    pub fn set_all(&mut self, pairs: &[&[u8]]) -> usize {
        if let Form::Packed(packed) = &mut self.form
            && packed.len() + pairs.len() / 2 <= COMPACT_LEN_MAX
            && pairs.iter().all(|bytes| bytes.len() <= COMPACT_STRING_BYTES_MAX)
        {
            return packed.set_all(pairs);
        }
        pairs.chunks_exact(2).filter(|pair| self.set(pair[0], pair[1])).count()
    }

    /// Sets the field and clears its TTL. Returns whether the field is new.
    pub fn set(&mut self, field: &[u8], value: &[u8]) -> bool {
        let is_new = self.set_value(field, value);
        self.clear_deadline(field);
        is_new
    }

    /// Sets the field and keeps its TTL. Returns whether the field is new.
    pub fn set_value(&mut self, field: &[u8], value: &[u8]) -> bool {
        self.note(field);
        self.put(field, value)
    }

    fn put(&mut self, field: &[u8], value: &[u8]) -> bool {
        if field.len().max(value.len()) > COMPACT_STRING_BYTES_MAX {
            self.make_table();
        }
        match self.parts_mut() {
            PartsMut::Packed(pairs) => {
                let is_new = pairs.set(field, value);
                if pairs.len() > COMPACT_LEN_MAX {
                    self.make_table();
                }
                is_new
            }
            PartsMut::Table(table) => table.set(field, value),
            PartsMut::Expiring(expiring) => expiring.fields.put(field, value),
        }
    }

    /// Removes the field and returns whether it existed.
    pub fn remove(&mut self, field: &[u8]) -> bool {
        self.note(field);
        self.take(field)
    }

    fn take(&mut self, field: &[u8]) -> bool {
        match self.parts_mut() {
            PartsMut::Packed(pairs) => pairs.remove(field),
            PartsMut::Table(table) => table.remove(field),
            PartsMut::Expiring(expiring) => {
                let is_removed = expiring.fields.take(field);
                expiring.deadlines.clear(field);
                self.settle();
                is_removed
            }
        }
    }

    /// Only the table encoding has an undo log.
    #[inline]
    pub(in crate::engine) fn undo_log(&mut self) -> Option<&mut UndoLog<Self>> {
        self.table().map(|table| &mut table.undo_log)
    }

    #[inline]
    fn table(&mut self) -> Option<&mut Table> {
        let parts = match self.parts_mut() {
            PartsMut::Expiring(expiring) => expiring.fields.parts_mut(),
            parts => parts,
        };
        if let PartsMut::Table(table) = parts { Some(table) } else { None }
    }

    /// Records an undo step with the value, deadline and position of a field that is about to
    /// change.
    #[inline]
    fn note(&mut self, field: &[u8]) {
        if self.undo_log().is_some_and(|undo_log| undo_log.is_on()) {
            self.note_now(field.to_vec());
        }
    }

    #[cold]
    fn note_now(&mut self, field: Vec<u8>) {
        let deadline = self.deadline(&field);
        let Some(table) = self.table() else { return };
        let Some((index, value)) = table.index(&field).zip(table.get(&field)) else {
            return table.undo_log.note(field.len(), move |hash| _ = hash.remove(&field));
        };
        let value = value.to_vec();
        table.undo_log.note(field.len() + value.len(), move |hash| {
            hash.set(&field, &value);
            hash.table().expect("invariant: a table stays one").move_to(&field, index);
            if let Some(at_ms) = deadline {
                hash.set_deadline(&field, at_ms);
            }
        });
    }

    /// The live fields of the hash at this time.
    #[inline]
    pub fn at_time(&self, clock_ms: Millis) -> View<'_> {
        View::new(self, clock_ms)
    }

    #[inline]
    fn deadlines(&self) -> Option<&FieldDeadlines> {
        match self.parts() {
            Parts::Expiring(expiring) => Some(&expiring.deadlines),
            Parts::Packed(_) | Parts::Table(_) => None,
        }
    }

    /// When the field expires, if ever.
    pub fn deadline(&self, field: &[u8]) -> Option<Millis> {
        self.deadlines().and_then(|deadlines| deadlines.of(field))
    }

    /// The fields that have a TTL, with their deadlines, in deadline order.
    pub fn expiring_fields(&self) -> impl Iterator<Item = (&[u8], Millis)> {
        self.deadlines().into_iter().flat_map(FieldDeadlines::iter)
    }

    /// The earliest field deadline, or 0 if there is none.
    #[inline]
    pub fn first_deadline(&self) -> Millis {
        self.deadlines().and_then(FieldDeadlines::first).unwrap_or(0)
    }

    /// Whether all fields have expired at this time.
    pub fn is_over(&self, clock_ms: Millis) -> bool {
        self.deadlines().is_some_and(|deadlines| {
            deadlines.len() == self.len() && deadlines.last().is_some_and(|at| at <= clock_ms)
        })
    }

    /// Sets or replaces the field's deadline. Does nothing and returns false if the field does not
    /// exist.
    ///
    /// Precondition: the deadline is not 0.
    pub fn set_deadline(&mut self, field: &[u8], at_ms: Millis) -> bool {
        if !self.contains(field) {
            return false;
        }
        self.note(field);
        if self.deadlines().is_none() {
            let fields = mem::take(self);
            let expiring = Expiring { fields, deadlines: FieldDeadlines::default() };
            self.form = Form::Large(Box::new(Large::Expiring(expiring)));
        }
        if let PartsMut::Expiring(expiring) = self.parts_mut() {
            expiring.deadlines.set(field, at_ms);
        }
        true
    }

    /// Clears the field's deadline and returns whether it had one.
    #[inline]
    pub fn clear_deadline(&mut self, field: &[u8]) -> bool {
        if self.deadlines().is_some() {
            self.note(field);
        }
        let PartsMut::Expiring(expiring) = self.parts_mut() else { return false };
        let is_cleared = expiring.deadlines.clear(field);
        self.settle();
        is_cleared
    }

    /// Removes up to `limit` expired fields and returns the number removed.
    pub fn remove_due(&mut self, clock_ms: Millis, limit: usize) -> usize {
        let mut removed = 0;
        while removed < limit
            && let Some(field) = self.deadlines().and_then(|it| it.first_due(clock_ms))
        {
            self.remove(&field);
            removed += 1;
        }
        removed
    }

    /// Drops the TTL bookkeeping once no field has a deadline.
    fn settle(&mut self) {
        if let PartsMut::Expiring(expiring) = self.parts_mut()
            && expiring.deadlines.is_empty()
        {
            *self = mem::take(&mut expiring.fields);
        }
    }

    /// One step of HSCAN: the next cursor (0 at the end) and a batch of fields.
    ///
    /// A compact hash is returned in one step. A table is scanned from the end downwards, and the
    /// cursor is the number of fields not yet visited. No field that exists throughout the scan is
    /// missed: only `swap_remove` moves a field, and always to a lower index, so an unvisited field
    /// stays below the cursor. Above the cursor are only visited or newly added fields. The order
    /// is the same on every node, so a cursor is valid on any node.
    pub fn scan(&self, cursor: u64, count: usize) -> (u64, Iter<'_>) {
        let table = match self.parts() {
            Parts::Packed(_) => return (0, self.iter()),
            Parts::Table(table) => table,
            Parts::Expiring(expiring) => return expiring.fields.scan(cursor, count),
        };
        let (next, range) = super::scan_range(table.len(), cursor, count);
        (next, Iter::Table(table.range(range)))
    }

    /// Converts the compact encoding to a table.
    pub fn make_table(&mut self) {
        let pairs = match self.parts_mut() {
            PartsMut::Packed(pairs) => pairs,
            PartsMut::Table(_) => return,
            PartsMut::Expiring(expiring) => return expiring.fields.make_table(),
        };
        let mut table = Table::with_capacity(pairs.len() + 1);
        for (field, value) in pairs.iter() {
            table.set(field, value);
        }
        self.form = Form::table(table);
    }
}

/// Fields with their values, in order.
#[derive(Clone, Debug)]
pub enum Iter<'a> {
    Packed(pairs::Iter<'a>),
    Table(table::Iter<'a>),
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

impl Kind for Hash {
    fn of(value: &Value) -> Result<&Self, CommandError> {
        match value {
            Value::Hash(hash) => Ok(hash),
            _ => Err(CommandError::WrongType),
        }
    }

    fn of_mut(value: &mut Value) -> Result<&mut Self, CommandError> {
        match value {
            Value::Hash(hash) => Ok(hash),
            _ => Err(CommandError::WrongType),
        }
    }

    fn empty() -> Value {
        Value::Hash(Self::default())
    }

    fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

#[cfg(test)]
mod tests;
