//! The entries that a script or transaction has deleted, kept for its rollback.
//!
//! They are packed as tightly as in a table, into pages of the sizes that the table frees. Deleting
//! a million keys therefore takes hardly any memory.

use std::sync::Arc;

use super::entry::{Entry, Stamp};
use super::table::{OBJECTS_PER_PAGE, PAGE_BYTES, RECORD_BYTES_MAX};
use super::usage::USAGE_BITS;
use crate::engine::base::bytes::SmallBytes;
use crate::engine::base::deadline::StoredDeadline;
use crate::engine::types::string::Digits;
use crate::engine::types::string::compression::{CompressedRef, Dictionary};
use crate::engine::types::value::Value;

/// A table keeps a key and a string of this total length in a record too, so the string has no
/// encoding that could be lost.
pub(super) const PACKED_BYTES_MAX: usize = RECORD_BYTES_MAX - 8;

/// Stands for the length of the string if the value is in `objects`.
const OBJECT: u16 = u16::MAX;

/// Set in the length of stored bytes, which are followed by the number of their dictionary.
const COMPRESSED: u16 = 1 << 15;

const HAS_DEADLINE: u32 = 1 << USAGE_BITS;
const DATABASE_SHIFT: u32 = USAGE_BITS + 1;

/// A stack of entries without their versions.
#[derive(Default)]
pub(super) struct RemovedEntries {
    /// For each entry: key, string, deadline if any, the two lengths, and a word with the rest.
    records: Pages<u8, PAGE_BYTES>,
    objects: Pages<Value, OBJECTS_PER_PAGE>,
    dictionaries: Vec<Arc<Dictionary>>,
    /// The order relative to other undo steps: a number of those, and how many entries followed.
    runs: Vec<(usize, usize)>,
}

impl RemovedEntries {
    /// Adds an entry that was deleted after `steps` other undo steps. Precondition: its key has at
    /// most [`PACKED_BYTES_MAX`] bytes.
    pub(crate) fn push(&mut self, steps: usize, database: u8, entry: Entry) {
        match self.runs.last_mut() {
            Some((after, count)) if *after == steps => *count += 1,
            _ => self.runs.push((steps, 1)),
        }
        let (Entry { key, value, deadline, stamp }, mut digits) = (entry, Digits::default());
        let compressed = value.view().compressed();
        let compressed = compressed.filter(|it| key.len() + it.stored.len() <= RECORD_BYTES_MAX);
        let dictionary = compressed.map(|it| self.number_of(it.dictionary).to_ne_bytes());
        let string = match &value {
            _ if compressed.is_some() => compressed.map(|it| it.stored),
            Value::String(it) if it.view().is_compressed() => None,
            Value::String(it) if !it.is_growing() && key.len() + it.len() <= PACKED_BYTES_MAX => {
                Some(it.as_bytes(&mut digits))
            }
            _ => None,
        };
        let bytes = deadline.bits().to_ne_bytes();
        let (flag, deadline) = match deadline {
            StoredDeadline::NONE => (0, &[][..]),
            _ => (HAS_DEADLINE, &bytes[..]),
        };
        let form = if compressed.is_some() { COMPRESSED } else { 0 };
        let parts: [&[u8]; _] = [
            &key,
            string.unwrap_or_default(),
            dictionary.as_ref().map_or(&[], |it| &it[..]),
            deadline,
            &(key.len() as u16).to_ne_bytes(),
            &string.map_or(OBJECT, |it| it.len() as u16 | form).to_ne_bytes(),
            &(u32::from(database) << DATABASE_SHIFT | flag | stamp.usage() as u32).to_ne_bytes(),
        ];
        let page = self.records.with_room(parts.iter().map(|part| part.len()).sum());
        parts.iter().for_each(|part| page.extend_from_slice(part));
        if string.is_none() {
            self.objects.with_room(1).push(value);
        }
    }

    fn number_of(&mut self, dictionary: &Arc<Dictionary>) -> u16 {
        let known = self.dictionaries.iter().rposition(|it| Arc::ptr_eq(it, dictionary));
        self.dictionaries.extend(known.is_none().then(|| Arc::clone(dictionary)));
        known.unwrap_or(self.dictionaries.len() - 1) as u16
    }

    /// Takes the last entry and its database, if it was deleted after `steps` other undo steps.
    pub(crate) fn pop(&mut self, steps: usize) -> Option<(u8, Entry)> {
        self.runs.last_mut().filter(|(after, _)| *after == steps)?.1 -= 1;
        self.runs.pop_if(|(_, count)| *count == 0);
        let page = self.records.top();
        let word = u32::from_ne_bytes(pop_array(page));
        let [string_len, key_len] = [(); 2].map(|()| u16::from_ne_bytes(pop_array(page)));
        let deadline = match word & HAS_DEADLINE {
            0 => StoredDeadline::NONE,
            _ => StoredDeadline::from_bits(u64::from_ne_bytes(pop_array(page))),
        };
        let value = match string_len {
            OBJECT => self.objects.top().pop().expect(PUSHED),
            len @ COMPRESSED.. => {
                let dictionary =
                    &self.dictionaries[usize::from(u16::from_ne_bytes(pop_array(page)))];
                let read = |stored: &[u8]| CompressedRef { stored, dictionary }.to_owned().into();
                pop_bytes(page, (len - COMPRESSED).into(), read)
            }
            len => pop_bytes(page, len.into(), Value::string),
        };
        let key = pop_bytes(page, key_len.into(), SmallBytes::new);
        let stamp = Stamp::new(0, (word % HAS_DEADLINE).into());
        Some(((word >> DATABASE_SHIFT) as u8, Entry { key, value, deadline, stamp }))
    }
}

const PUSHED: &str = "invariant: only what was pushed is popped";

fn pop_bytes<T>(page: &mut Vec<u8>, len: usize, read: impl FnOnce(&[u8]) -> T) -> T {
    read(page.drain(page.len() - len..).as_slice())
}

fn pop_array<const N: usize>(page: &mut Vec<u8>) -> [u8; N] {
    pop_bytes(page, N, |bytes| bytes.try_into().expect(PUSHED))
}

/// A stack in pages of up to `LEN` items.
struct Pages<T, const LEN: usize>(Vec<Vec<T>>);

impl<T, const LEN: usize> Default for Pages<T, LEN> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T, const LEN: usize> Pages<T, LEN> {
    fn with_room(&mut self, count: usize) -> &mut Vec<T> {
        if self.0.last().is_none_or(|page| page.len() + count > LEN) {
            // The first page grows as needed, since most stacks stay small.
            self.0.push(Vec::with_capacity(if self.0.is_empty() { 0 } else { LEN }));
        }
        self.0.last_mut().expect(PUSHED)
    }

    /// The page with the last item.
    fn top(&mut self) -> &mut Vec<T> {
        self.0.pop_if(|page| page.is_empty());
        self.0.last_mut().expect(PUSHED)
    }
}
