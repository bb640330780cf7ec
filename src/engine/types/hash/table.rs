//! The table encoding of hashes: a vector of pairs, and a hash index of their positions.
//!
//! Each pair stores part of its field's hash, so the index can grow, and reject most mismatches,
//! without reading any field.

use std::hash::BuildHasher;
use std::ops::Range;
use std::slice;

use hashbrown::HashTable;

use crate::engine::types::undo_log::UndoLog;
use crate::hashing::SecretState;

/// Overhead per pair: its vector slot, its index slot and allocator rounding.
pub(super) const PAIR_OVERHEAD_BYTES: usize = 48;

const _: () = assert!(size_of::<Pair>() == 24);

/// Invariant: `places` holds each pair's position once, and `payload` is the sum of the pairs'
/// lengths.
#[derive(Clone, Debug, Default)]
pub(super) struct Table {
    pairs: Vec<Pair>,
    places: HashTable<u32>,
    payload: usize,
    pub undo_log: UndoLog<super::Hash>,
}

/// A field and its value in one allocation.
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
    fn is(&self, field: &[u8], hash: u32) -> bool {
        self.hash == hash && self.parts().0 == field
    }

    #[inline]
    fn parts(&self) -> (&[u8], &[u8]) {
        self.bytes.split_at(self.field_len as usize)
    }
}

#[inline]
fn hash_of(field: &[u8]) -> u32 {
    SecretState.hash_one(field) as u32
}

/// The index takes the bucket from the low bits and the tag from the high bits.
#[inline]
fn spread(hash: u32) -> u64 {
    u64::from(hash) << 32 | u64::from(hash)
}

impl Table {
    pub fn with_capacity(pairs: usize) -> Self {
        let places = HashTable::with_capacity(pairs);
        Self { pairs: Vec::with_capacity(pairs), places, payload: 0, undo_log: UndoLog::default() }
    }

    pub fn len(&self) -> usize {
        self.pairs.len()
    }

    /// The accounted size, which depends only on the content.
    #[inline]
    pub fn bytes(&self) -> usize {
        self.payload + self.pairs.len() * PAIR_OVERHEAD_BYTES
    }

    #[inline]
    fn place(&self, field: &[u8], hash: u32) -> Option<u32> {
        let is_it = |place: &u32| self.pairs[*place as usize].is(field, hash);
        self.places.find(spread(hash), is_it).copied()
    }

    #[inline]
    pub fn get(&self, field: &[u8]) -> Option<&[u8]> {
        let place = self.place(field, hash_of(field))?;
        Some(self.pairs[place as usize].parts().1)
    }

    /// The field and value at `index` in iteration order.
    pub fn at(&self, index: usize) -> Option<(&[u8], &[u8])> {
        self.pairs.get(index).map(Pair::parts)
    }

    /// All fields with their values, in order.
    pub fn iter(&self) -> Iter<'_> {
        Iter(self.pairs.iter())
    }

    /// The pairs at these positions. Precondition: the range is within the table.
    pub fn range(&self, range: Range<usize>) -> Iter<'_> {
        Iter(self.pairs[range].iter())
    }

    /// Sets the field, appending it if it is new. Returns whether it is new.
    pub fn set(&mut self, field: &[u8], value: &[u8]) -> bool {
        let hash = hash_of(field);
        self.payload += field.len() + value.len();
        if let Some(place) = self.place(field, hash) {
            let pair = &mut self.pairs[place as usize];
            self.payload -= pair.bytes.len();
            if pair.bytes.len() == field.len() + value.len() {
                pair.bytes[field.len()..].copy_from_slice(value);
            } else {
                *pair = Pair::new(field, value, hash);
            }
            return false;
        }
        let place = u32::try_from(self.pairs.len()).expect("invariant: memory ends before");
        self.pairs.push(Pair::new(field, value, hash));
        let pairs = &self.pairs;
        self.places.insert_unique(spread(hash), place, |other| spread(pairs[*other as usize].hash));
        true
    }

    /// The field's position in iteration order.
    pub fn index(&self, field: &[u8]) -> Option<usize> {
        self.place(field, hash_of(field)).map(|place| place as usize)
    }

    /// Swaps the field with the one at `index`.
    pub fn move_to(&mut self, field: &[u8], index: usize) {
        let Some(old) = self.index(field).filter(|old| *old != index) else { return };
        for place in [old, index] {
            let hash = spread(self.pairs[place].hash);
            let found = self.places.find_entry(hash, |other| *other as usize == place);
            found.expect("invariant: each pair has its place").remove();
        }
        self.pairs.swap(old, index);
        let hash_at = |place: &u32| spread(self.pairs[*place as usize].hash);
        for place in [old as u32, index as u32] {
            self.places.insert_unique(hash_at(&place), place, hash_at);
        }
    }

    /// Removes the field and moves the last one into its place. Returns whether it existed.
    pub fn remove(&mut self, field: &[u8]) -> bool {
        let hash = hash_of(field);
        let is_it = |place: &u32| self.pairs[*place as usize].is(field, hash);
        let Ok(found) = self.places.find_entry(spread(hash), is_it) else { return false };
        let (place, _) = found.remove();
        let removed = self.pairs.swap_remove(place as usize);
        self.payload -= removed.bytes.len();
        if let Some(moved) = self.pairs.get(place as usize) {
            let old = self.pairs.len() as u32;
            let found = self.places.find_mut(spread(moved.hash), |other| *other == old);
            *found.expect("invariant: each pair has its place") = place;
        }
        true
    }
}

/// Fields with their values, in order.
#[derive(Clone, Debug)]
pub struct Iter<'a>(slice::Iter<'a, Pair>);

impl<'a> Iterator for Iter<'a> {
    type Item = (&'a [u8], &'a [u8]);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        self.0.next().map(Pair::parts)
    }
}
