//! A hash index of small integers that identify entries stored elsewhere. It uses linear probing
//! with 4-byte words. A word holds the number in its low bits and part of the hash in the rest, so
//! a lookup reads one cache line of the index and almost always only the matching entry.
//!
//! The top bits of a word determine its home position. The index can therefore be resized, and
//! close the gap after a removal, without hashing a key again.

use crate::engine::base::defrag::Defrag;
use crate::engine::base::heap::allocated;
use crate::sys::prefetch;

/// An empty position, which ends a probe sequence.
const EMPTY: u32 = 0;

/// Covers the numbers of a segment of normal size.
const NUMBER_MASK_MIN: u32 = (1 << 10) - 1;

const WORDS_MIN: usize = 8;

/// The index shrinks when its length falls below its capacity divided by this.
const SHRINK_BELOW: usize = 2;

/// The bits of a hash that determine its home position. They do not select the segment.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Home(u16);

impl Home {
    #[inline]
    pub(crate) fn of(hash: u64) -> Self {
        Self((hash >> 16) as u16)
    }
}

#[derive(Debug)]
pub(super) struct Index {
    words: Box<[u32]>,
    /// Invariant: at most [`Index::capacity`].
    len: u32,
    /// The bits of a word that hold its number plus one. They only ever widen.
    number_mask: u32,
}

impl Default for Index {
    fn default() -> Self {
        Self::with_capacity(0)
    }
}

impl Index {
    /// Exclusive upper bound on stored numbers.
    pub(crate) const MAX: u32 = (1 << 24) - 1;

    pub(crate) fn with_capacity(numbers: usize) -> Self {
        let words = match numbers {
            0 => 0,
            _ => allocated((numbers * 4).div_ceil(3).max(WORDS_MIN) * 4) / 4,
        };
        Self { words: vec![EMPTY; words].into(), len: 0, number_mask: NUMBER_MASK_MIN }
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.len as usize
    }

    /// The length at which the load factor reaches three quarters.
    fn capacity(&self) -> usize {
        self.words.len() * 3 / 4
    }

    /// The home position of a word, or of the low half of a hash.
    #[inline]
    fn home(&self, word: u32) -> usize {
        (((word & !self.number_mask) >> 16) as usize * self.words.len()) >> 16
    }

    #[inline]
    fn after(&self, place: usize) -> usize {
        if place + 1 == self.words.len() { 0 } else { place + 1 }
    }

    #[inline(always)]
    pub(crate) fn prefetch(&self, hash: u64) {
        prefetch(self.words.as_ptr().wrapping_add(self.home(hash as u32)));
    }

    /// The numbers that may have this hash.
    #[inline]
    pub(crate) fn with_hash(&self, hash: u64) -> impl Iterator<Item = u32> {
        let (before, from) = self.words.split_at(self.home(hash as u32));
        let probed = from.iter().chain(before).take_while(|word| **word != EMPTY);
        let mask = self.number_mask;
        probed.filter(move |word| **word ^ hash as u32 <= mask).map(move |word| (word & mask) - 1)
    }

    /// The first of [`Index::with_hash`], which is almost always the only one.
    #[inline(always)]
    pub(crate) fn first(&self, hash: u64) -> Option<u32> {
        self.find(hash, |_| true)
    }

    /// The first of [`Index::with_hash`] that satisfies `is_it`. Written as a loop so that it
    /// inlines completely.
    #[inline(always)]
    pub(crate) fn find(&self, hash: u64, is_it: impl Fn(u32) -> bool) -> Option<u32> {
        let mut place = self.home(hash as u32);
        loop {
            let word = *self.words.get(place).filter(|word| **word != EMPTY)?;
            let number = (word & self.number_mask) - 1;
            if word ^ hash as u32 <= self.number_mask && is_it(number) {
                return Some(number);
            }
            place = self.after(place);
        }
    }

    /// Inserts a number, which must be new and below [`Index::MAX`].
    #[inline]
    pub(crate) fn insert(&mut self, hash: u64, number: u32) {
        if self.len as usize >= self.capacity() || number >= self.number_mask {
            let len = self.len as usize;
            self.rebuild(len + 1 + len / 8, (number + 2).next_power_of_two() - 1);
        }
        self.put(hash as u32 & !self.number_mask | (number + 1));
    }

    /// Precondition: there is an empty position.
    #[inline]
    fn put(&mut self, word: u32) {
        let mut place = self.home(word);
        while self.words[place] != EMPTY {
            place = self.after(place);
        }
        self.words[place] = word;
        self.len += 1;
    }

    /// Precondition: the number is present.
    pub(crate) fn remove(&mut self, home: Home, number: u32) {
        let mut gap = self.place_of(home, number);
        let mut place = self.after(gap);
        while self.words[place] != EMPTY {
            // A word may move back into the gap unless that would put it before its home.
            let behind = |other| place.wrapping_sub(other) as u32;
            if behind(self.home(self.words[place])) >= behind(gap) {
                self.words[gap] = self.words[place];
                gap = place;
            }
            place = self.after(place);
        }
        self.words[gap] = EMPTY;
        self.len -= 1;
        let len = self.len as usize;
        if len < self.capacity() / SHRINK_BELOW && self.words.len() > WORDS_MIN {
            self.rebuild(len + len / 4, 0);
        }
    }

    /// Replaces `old` with a lower number. Precondition: `old` is present.
    pub(crate) fn renumber(&mut self, home: Home, old: u32, new: u32) {
        let place = self.place_of(home, old);
        self.words[place] -= old - new;
    }

    fn place_of(&self, home: Home, number: u32) -> usize {
        let mut place = self.home(u32::from(home.0) << 16);
        while self.words[place] & self.number_mask != number + 1 {
            assert!(self.words[place] != EMPTY, "invariant: every entry has its number");
            place = self.after(place);
        }
        place
    }

    #[cold]
    fn rebuild(&mut self, capacity: usize, number_mask: u32) {
        let number_mask = number_mask.max(self.number_mask);
        let mut rebuilt = Self { number_mask, ..Self::with_capacity(capacity) };
        for word in self.words.iter().filter(|word| **word != EMPTY) {
            rebuilt.put(word & !number_mask | word & self.number_mask);
        }
        *self = rebuilt;
    }

    pub(crate) fn defragment(&mut self, defrag: &mut Defrag<'_>) {
        defrag.slice(&mut self.words);
    }

    #[cfg(test)]
    pub(crate) fn heap_bytes(&self) -> usize {
        allocated(size_of_val(&*self.words))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    /// Few distinct hashes, some at the end of the index, to force long probe sequences that wrap.
    fn hash_of(number: u32) -> u64 {
        u64::from([0, 0x7000_0000, 0xe000_0000, 0xffff_0000, 0xffff_8000_u32][number as usize % 5])
    }

    proptest! {
        #[test]
        fn it_holds_what_was_inserted_and_not_removed(
            steps in proptest::collection::vec((0..4_u8, 0..60_u32), 0..400),
        ) {
            let (mut index, mut model) = (Index::default(), BTreeSet::new());
            for (step, number) in steps {
                let hash = hash_of(number);
                match step {
                    0 | 1 if model.insert(number) => index.insert(hash, number),
                    2 if model.remove(&number) => index.remove(Home::of(hash), number),
                    3 if !model.contains(&number) && model.remove(&(number + 5)) => {
                        index.renumber(Home::of(hash), number + 5, number);
                        model.insert(number);
                    }
                    _ => {}
                }
                prop_assert_eq!(index.len as usize, model.len());
                prop_assert!(model.len() <= index.capacity());
                for hash in (0..5).map(hash_of) {
                    let expected = model.iter().copied().filter(|it| hash_of(*it) == hash);
                    let found: BTreeSet<u32> = index.with_hash(hash).collect();
                    prop_assert_eq!(found, expected.collect::<BTreeSet<_>>());
                }
            }
        }
    }

    #[test]
    fn numbers_of_an_oversized_segment_take_bits_from_the_hash() {
        let hash_of = |number: u32| u64::from(number.wrapping_mul(0x9e37_79b9));
        let mut index = Index::default();
        assert_eq!((index.heap_bytes(), index.find(7, |_| true)), (0, None));
        let numbers = || (0..70_000).chain([Index::MAX - 1]).step_by(7);
        numbers().for_each(|number| index.insert(hash_of(number), number));
        for number in numbers() {
            assert_eq!(index.find(hash_of(number), |it| it == number), Some(number));
            index.remove(Home::of(hash_of(number)), number);
        }
        assert_eq!((index.len, index.words.len()), (0, WORDS_MIN));
    }
}
