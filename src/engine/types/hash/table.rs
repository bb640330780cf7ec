//! The in-memory form of a large hash: an indexed vector of pairs, and the deadlines of its fields.

use std::ops::Range;
use std::slice;

use crate::engine::bytes::are_same;
use crate::engine::defrag::Defrag;
use crate::engine::heap::allocated;
use crate::engine::types::deadlines::FieldDeadlines;
use crate::engine::types::indexed::{Indexed, Named};
use crate::engine::types::lookup::{Lookahead, MemberIndex, hash_of};
use crate::engine::types::undo_log::UndoLog;

/// The accounted size of a pair in the `hashtable` encoding, excluding its field and value.
pub(super) const PAIR_OVERHEAD_BYTES: usize = 48;

const _: () = assert!(size_of::<Pair>() == 24);

/// Invariant: every field in `deadlines` is in `pairs`.
#[derive(Clone, Debug, Default)]
pub(super) struct Table {
    pairs: Indexed<Pair>,
    /// The sum of the pairs' lengths.
    payload: usize,
    /// The sum of the sizes of their allocations.
    payload_footprint: usize,
    pub deadlines: FieldDeadlines,
    pub undo_log: UndoLog<super::Hash>,
}

/// A field and its value in one allocation. With the stored hash, the index can be rebuilt, and
/// reject most mismatches, without reading that allocation.
#[derive(Clone, Debug)]
struct Pair {
    bytes: Box<[u8]>,
    field_len: u32,
    hash: u32,
}

impl Pair {
    fn new(field: &[u8], value: &[u8], hash: u32) -> Self {
        let field_len = u32::try_from(field.len()).expect("invariant: strings are below 4 GiB");
        Self { bytes: [field, value].concat().into_boxed_slice(), field_len, hash }
    }

    #[inline]
    fn parts(&self) -> (&[u8], &[u8]) {
        self.bytes.split_at(self.field_len as usize)
    }
}

impl Named for Pair {
    #[inline]
    fn is(&self, field: &[u8], hash: u32) -> bool {
        self.hash == hash && are_same(self.parts().0, field)
    }

    #[inline]
    fn hash(&self) -> u32 {
        self.hash
    }

    #[inline]
    fn content(&self) -> &[u8] {
        &self.bytes
    }
}

impl Table {
    #[inline]
    pub fn len(&self) -> usize {
        self.pairs.len()
    }

    /// The accounted size, which depends only on the content.
    #[inline]
    pub fn bytes(&self) -> usize {
        self.payload + self.len() * PAIR_OVERHEAD_BYTES + self.deadlines.bytes()
    }

    /// The heap bytes, including the box that holds the table.
    #[inline]
    pub fn footprint(&self) -> usize {
        const BOX_BYTES: usize = 160;
        const { assert!(size_of::<Self>() <= BOX_BYTES) };
        BOX_BYTES + self.pairs.footprint() + self.payload_footprint + self.deadlines.footprint()
    }

    pub fn member_index(&self) -> &dyn MemberIndex {
        &self.pairs
    }

    pub fn defragment(&mut self, cursor: &mut usize, defrag: &mut Defrag<'_>) -> bool {
        if *cursor == 0 {
            self.pairs.defragment(defrag);
            self.deadlines.defragment(defrag);
        }
        defrag.walk(cursor, self.len(), |defrag, index| {
            defrag.slice(&mut self.pairs.at_mut(index).bytes);
        })
    }

    #[inline]
    pub fn get(&self, field: &[u8]) -> Option<&[u8]> {
        Some(self.pairs[self.index(field)?].parts().1)
    }

    /// The field and value at `index` in iteration order.
    pub fn at(&self, index: usize) -> Option<(&[u8], &[u8])> {
        self.pairs.get(index).map(Pair::parts)
    }

    /// All fields with their values, in order.
    pub fn iter(&self) -> Iter<'_> {
        self.range(0..self.len())
    }

    /// The pairs at these positions. Precondition: the range is within the table.
    pub fn range(&self, range: Range<usize>) -> Iter<'_> {
        Iter { pairs: self.pairs[range].iter(), ahead: Lookahead::default() }
    }

    /// Sets the field, appending it if it is new. Returns whether it is new.
    pub fn set(&mut self, field: &[u8], value: &[u8]) -> bool {
        let (hash, len) = (hash_of(field), field.len() + value.len());
        self.payload += len;
        self.payload_footprint += allocated(len);
        let Some(index) = self.pairs.find(field, hash) else {
            self.pairs.push(Pair::new(field, value, hash));
            return true;
        };
        let pair = self.pairs.at_mut(index);
        self.payload -= pair.bytes.len();
        self.payload_footprint -= allocated(pair.bytes.len());
        if pair.bytes.len() == len {
            pair.bytes[field.len()..].copy_from_slice(value);
        } else {
            *pair = Pair::new(field, value, hash);
        }
        false
    }

    /// The field's position in iteration order.
    #[inline]
    pub fn index(&self, field: &[u8]) -> Option<usize> {
        self.pairs.find(field, hash_of(field))
    }

    /// Swaps the field with the one at `index`.
    pub fn move_to(&mut self, field: &[u8], index: usize) {
        if let Some(old) = self.index(field) {
            self.pairs.swap(old, index);
        }
    }

    /// Removes the field with its deadline, and moves the last one into its place. Returns whether
    /// it existed.
    pub fn remove(&mut self, field: &[u8]) -> bool {
        let Some(index) = self.index(field) else { return false };
        let len = self.pairs.swap_remove(index).bytes.len();
        self.payload -= len;
        self.payload_footprint -= allocated(len);
        self.deadlines.clear(field);
        true
    }
}

/// Fields with their values, in order.
#[derive(Clone, Debug)]
pub struct Iter<'a> {
    pairs: slice::Iter<'a, Pair>,
    ahead: Lookahead,
}

impl<'a> Iterator for Iter<'a> {
    type Item = (&'a [u8], &'a [u8]);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        self.ahead.step(|| self.pairs.clone().map(|pair| pair.bytes.as_ptr()));
        self.pairs.next().map(Pair::parts)
    }
}
