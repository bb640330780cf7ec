//! Keeps the decoded form of the compressed blocks that this thread reads often, so that a hot key
//! costs about as much as a plain one.
//!
//! A copy is found by the bytes that it was decoded from, so it can never be outdated. A block
//! gets one at its second read in a row among those that share its slot, so a scan displaces none.

use std::cell::RefCell;
use std::mem;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::allocator::class_of;

/// There is a slot for this many bytes of the limit. Most strings are longer, so few collide.
const BYTES_PER_SLOT: usize = 512;

thread_local! {
    static CACHE: RefCell<Cache> = RefCell::default();
}

#[derive(Default)]
struct Cache {
    /// Empty until the first read.
    slots: Vec<Slot>,
    bytes: usize,
    /// 0, or a power of two.
    bytes_max: usize,
    /// The next slot to consider for eviction.
    hand: usize,
}

#[derive(Clone, Default)]
struct Slot {
    /// The encoded bytes, followed by the decoded ones.
    copy: Box<[u8]>,
    /// The hash of the encoded bytes.
    hash: u64,
    /// Part of the hash of the last string that has missed here.
    missed: u32,
    /// It has been read since the hand last passed it.
    is_used: bool,
}

/// Passes the decoded form of `encoded` to `read`. `dictionary` identifies what else `decode`
/// depends on.
#[inline]
pub(crate) fn read<T>(
    (dictionary, encoded): (u64, &[u8]),
    decode: impl FnOnce() -> Vec<u8>,
    read: impl FnOnce(&[u8]) -> T,
) -> T {
    CACHE.with_borrow_mut(|cache| {
        let hash = xxh3_64_with_seed(encoded, dictionary);
        let Some(slot) = cache.slot(hash) else { return read(&decode()) };
        if slot.hash == hash
            && let Some(decoded) = slot.copy.strip_prefix(encoded)
        {
            (slot.is_used, slot.missed) = (true, 0);
            return read(decoded);
        }
        let (decoded, mark) = (decode(), (hash >> 32) as u32);
        if mem::replace(&mut slot.missed, mark) == mark {
            cache.insert(hash, encoded, &decoded);
        }
        read(&decoded)
    })
}

/// Lets this thread keep up to `bytes`, rounded down to a power of two. A change drops all copies.
pub(crate) fn limit(bytes: usize) {
    let bytes_max = bytes.checked_ilog2().map_or(0, |exponent| 1 << exponent);
    CACHE.with_borrow_mut(|cache| {
        if cache.bytes_max != bytes_max {
            *cache = Cache { bytes_max, ..Cache::default() };
        }
    });
}

pub(crate) fn bytes() -> usize {
    CACHE.with_borrow(|cache| cache.bytes)
}

pub(crate) fn clear() {
    CACHE
        .with_borrow_mut(|cache| *cache = Cache { bytes_max: cache.bytes_max, ..Cache::default() });
}

impl Cache {
    #[inline]
    fn slot(&mut self, hash: u64) -> Option<&mut Slot> {
        let count = self.bytes_max / BYTES_PER_SLOT;
        if self.slots.len() < count {
            self.slots = vec![Slot::default(); count];
            self.bytes = size_of_val(&*self.slots);
        }
        self.slots.get_mut(hash as usize & count.checked_sub(1)?)
    }

    /// Evicts other copies to make room, unless this one would take too many.
    #[cold]
    fn insert(&mut self, hash: u64, encoded: &[u8], decoded: &[u8]) {
        let added = footprint(encoded.len() + decoded.len());
        if added > self.bytes_max / 2 {
            return;
        }
        while self.bytes + added > self.bytes_max {
            self.hand = (self.hand + 1) % self.slots.len();
            let slot = &mut self.slots[self.hand];
            if !mem::take(&mut slot.is_used) {
                self.bytes -= footprint(mem::take(&mut slot.copy).len());
            }
        }
        let (at, copy) = (hash as usize % self.slots.len(), [encoded, decoded].concat().into());
        let old = mem::replace(&mut self.slots[at], Slot { copy, hash, missed: 0, is_used: true });
        self.bytes = self.bytes + added - footprint(old.copy.len());
    }
}

fn footprint(len: usize) -> usize {
    if len == 0 { 0 } else { class_of(len) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads the string with this number. Returns whether it had to be decoded.
    fn is_decoded(dictionary: u64, number: u32) -> bool {
        let (encoded, mut is_decoded) = (number.to_le_bytes(), false);
        let plain = [&encoded[..], &dictionary.to_le_bytes()].concat().repeat(80);
        let decode = || {
            is_decoded = true;
            plain.clone()
        };
        read((dictionary, &encoded), decode, |bytes| assert_eq!(bytes, plain));
        is_decoded
    }

    #[test]
    fn a_hot_string_is_decoded_twice_and_outlasts_a_scan() {
        assert!((0..3).all(|_| is_decoded(1, 0)) && bytes() == 0);
        limit(100_000);
        assert_eq!([(); 4].map(|()| is_decoded(1, 0)), [true, true, false, false]);
        assert!((1..5000).all(|number| is_decoded(1, number)));
        assert!(!is_decoded(1, 0) && is_decoded(2, 0));
        clear();
        assert!(bytes() == 0 && is_decoded(1, 0));
    }

    #[test]
    fn the_copies_stay_within_the_limit() {
        limit(100_000);
        for number in 0..2000 {
            assert_eq!([(); 3].map(|()| is_decoded(1, number)), [true, true, false]);
            assert!(bytes() <= 1 << 16);
        }
        assert!(bytes() > 1 << 15);
        limit(0);
        assert_eq!(bytes(), 0);
    }
}
