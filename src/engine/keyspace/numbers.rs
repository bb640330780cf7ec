//! A hash index of small integers that identify entries stored elsewhere. It uses linear probing
//! with 4-byte slots. Each slot holds the number and 8 bits of the hash, so a lookup reads one
//! cache line of the index and, 255 times out of 256, only the matching entry. That makes it faster
//! than separate tag and number arrays, which would need two cache lines.

/// An empty slot, which ends a probe sequence.
const EMPTY: u32 = 0;

/// A tombstone, which probing skips.
const REMOVED: u32 = 1;

/// The number of low bits of a slot that hold the hash tag.
const TAG_BITS: u32 = 8;

const SLOTS_MIN: usize = 8;

#[derive(Debug, Default)]
pub(super) struct Numbers {
    /// The length is zero or a power of two.
    slots: Box<[u32]>,
    len: usize,
    /// Slots in use, including tombstones. Invariant: at most three quarters of all slots.
    used: usize,
}

/// Uses hash bits that select neither the slot nor the segment.
#[inline]
fn tag(hash: u64) -> u32 {
    (hash >> 32) as u32 & ((1 << TAG_BITS) - 1)
}

#[inline]
fn slot(hash: u64, number: u32) -> u32 {
    debug_assert!(number < Numbers::MAX);
    (number + 1) << TAG_BITS | tag(hash)
}

impl Numbers {
    /// Exclusive upper bound on stored numbers.
    pub const MAX: u32 = (1 << (32 - TAG_BITS)) - 1;

    pub fn with_capacity(numbers: usize) -> Self {
        let slots = vec![EMPTY; slots_for(numbers)].into_boxed_slice();
        Self { slots, len: 0, used: 0 }
    }

    pub fn len(&self) -> usize {
        self.len
    }

    pub fn capacity(&self) -> usize {
        self.slots.len() / 4 * 3
    }

    /// The probe sequence for this hash, up to the first empty slot.
    #[inline]
    fn probe(&self, hash: u64) -> impl Iterator<Item = (usize, u32)> {
        let mask = self.slots.len().wrapping_sub(1);
        let places =
            (0..self.slots.len()).map(move |step| (hash as usize).wrapping_add(step) & mask);
        places.map(|place| (place, self.slots[place])).take_while(|(_, slot)| *slot != EMPTY)
    }

    /// Prefetches the first slot of the probe sequence by reading it.
    #[inline]
    pub fn touch(&self, hash: u64) -> u32 {
        let place = hash as usize & self.slots.len().wrapping_sub(1);
        self.slots.get(place).copied().unwrap_or(EMPTY)
    }

    /// The numbers that may have this hash.
    #[inline]
    pub fn with_hash(&self, hash: u64) -> impl Iterator<Item = u32> {
        let tag = tag(hash);
        let has_tag = move |slot: u32| slot > REMOVED && slot & ((1 << TAG_BITS) - 1) == tag;
        self.probe(hash)
            .filter(move |(_, slot)| has_tag(*slot))
            .map(|(_, slot)| (slot >> TAG_BITS) - 1)
    }

    /// The first of [`Numbers::with_hash`] that satisfies `is_it`. Written as a loop so that it
    /// inlines completely.
    #[inline(always)]
    pub fn find(&self, hash: u64, is_it: impl Fn(u32) -> bool) -> Option<u32> {
        let mask = self.slots.len().wrapping_sub(1);
        let mut place = hash as usize & mask;
        loop {
            let slot = *self.slots.get(place).filter(|slot| **slot != EMPTY)?;
            let number = (slot >> TAG_BITS).wrapping_sub(1);
            if slot != REMOVED && slot & ((1 << TAG_BITS) - 1) == tag(hash) && is_it(number) {
                return Some(number);
            }
            place = (place + 1) & mask;
        }
    }

    /// Inserts a number, which must be new and below [`Numbers::MAX`]. `hash_of` returns the hash
    /// of an existing number.
    #[inline]
    pub fn insert(&mut self, hash: u64, number: u32, hash_of: impl Fn(u32) -> u64) {
        if self.used >= self.capacity() {
            self.rebuild(self.len + 1 + self.len / 8, hash_of);
        }
        self.put(hash, number);
    }

    /// Precondition: there is a free slot.
    #[inline]
    fn put(&mut self, hash: u64, number: u32) {
        let mask = self.slots.len() - 1;
        let mut place = hash as usize & mask;
        while self.slots[place] > REMOVED {
            place = (place + 1) & mask;
        }
        self.used += usize::from(self.slots[place] == EMPTY);
        self.slots[place] = slot(hash, number);
        self.len += 1;
    }

    /// Removes a number and returns whether it was present.
    pub fn remove(&mut self, hash: u64, number: u32) -> bool {
        let Some(place) = self.place_of(hash, number) else { return false };
        let next = (place + 1) & (self.slots.len() - 1);
        let is_last = self.slots[next] == EMPTY;
        self.slots[place] = if is_last { EMPTY } else { REMOVED };
        self.used -= usize::from(is_last);
        self.len -= 1;
        true
    }

    /// Replaces `old` with `new`, which has the same hash. Returns whether `old` was present.
    pub fn replace(&mut self, hash: u64, old: u32, new: u32) -> bool {
        let place = self.place_of(hash, old);
        if let Some(place) = place {
            self.slots[place] = slot(hash, new);
        }
        place.is_some()
    }

    fn place_of(&self, hash: u64, number: u32) -> Option<usize> {
        let wanted = slot(hash, number);
        self.probe(hash).find(|(_, slot)| *slot == wanted).map(|(place, _)| place)
    }

    /// Rehashes with capacity for at least `numbers` and the current contents, dropping tombstones.
    #[cold]
    pub fn rebuild(&mut self, numbers: usize, hash_of: impl Fn(u32) -> u64) {
        let mut rebuilt = Self::with_capacity(numbers.max(self.len));
        let held = self.slots.iter().filter(|slot| **slot > REMOVED);
        for number in held.map(|slot| (slot >> TAG_BITS) - 1) {
            rebuilt.put(hash_of(number), number);
        }
        *self = rebuilt;
    }
}

/// A power-of-two slot count that keeps the load factor at or below three quarters.
fn slots_for(numbers: usize) -> usize {
    match numbers {
        0 => 0,
        _ => (numbers * 4).div_ceil(3).next_power_of_two().max(SLOTS_MIN),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    /// Few distinct hashes, to force long probe sequences and equal tags.
    fn hash_of(number: u32) -> u64 {
        u64::from(number % 7) << 32 | u64::from(number % 5)
    }

    fn numbers_with(numbers: &Numbers, hash: u64) -> Vec<u32> {
        let mut found: Vec<u32> = numbers.with_hash(hash).collect();
        found.sort_unstable();
        found
    }

    proptest! {
        #[test]
        fn it_holds_what_was_put_in_and_not_taken_out(
            steps in proptest::collection::vec((0..4_u8, 0..60_u32), 0..400),
        ) {
            let mut numbers = Numbers::default();
            let mut model = BTreeMap::new();
            for (step, number) in steps {
                let hash = hash_of(number);
                match step {
                    0 | 1 if !model.contains_key(&number) => {
                        numbers.insert(hash, number, hash_of);
                        model.insert(number, hash);
                    }
                    2 => {
                        let was_there = model.remove(&number).is_some();
                        prop_assert_eq!(numbers.remove(hash, number), was_there);
                    }
                    3 => {
                        // Numbers that are 35 apart have the same hash.
                        let other = number + 35;
                        if model.contains_key(&number) && !model.contains_key(&other) {
                            prop_assert!(numbers.replace(hash, number, other));
                            model.remove(&number);
                            model.insert(other, hash);
                        }
                    }
                    _ => {}
                }
                prop_assert_eq!(numbers.len(), model.len());
                prop_assert!(numbers.used <= numbers.capacity());
                for hash in (0..35).map(hash_of) {
                    let may_be = |number: &u32| {
                        model.get(number).is_some_and(|other| tag(*other) == tag(hash))
                    };
                    let sure: Vec<u32> =
                        model.iter().filter(|(_, it)| **it == hash).map(|(n, _)| *n).collect();
                    let found = numbers_with(&numbers, hash);
                    prop_assert!(sure.iter().all(|number| found.contains(number)));
                    prop_assert!(found.iter().all(may_be));
                }
            }
            numbers.rebuild(0, hash_of);
            prop_assert_eq!(numbers.used, model.len());
        }
    }

    #[test]
    fn an_empty_one_takes_no_memory_and_has_room_as_asked() {
        assert_eq!(Numbers::default().capacity(), 0);
        assert!(numbers_with(&Numbers::default(), 7).is_empty());
        assert!(!Numbers::default().remove(7, 7));
        for wanted in [1, 6, 7, 768, 769, 896] {
            let capacity = Numbers::with_capacity(wanted).capacity();
            assert!(capacity >= wanted && capacity <= wanted * 2 + SLOTS_MIN, "{wanted}");
        }
        let mut numbers = Numbers::default();
        numbers.insert(u64::MAX, Numbers::MAX - 1, hash_of);
        assert_eq!(numbers_with(&numbers, u64::MAX), [Numbers::MAX - 1]);
    }
}
