//! The buffer in which a type's `Builder` assembles a compact encoding.
//!
//! Adding one element to a compact collection searches and reallocates it, so adding all of them
//! that way takes quadratic time. A draft has spare capacity and a temporary index instead.

use super::lookup::hash_of;
use crate::engine::base::bytes::are_same;
use crate::engine::types::COMPACT_LEN_MAX;

/// Enough for most collections.
const INITIAL_BYTES_PER_SLOT: usize = 8;

/// It has about four slots for each element that it may hold.
pub(crate) struct Draft<const SLOTS: usize = { 4 * COMPACT_LEN_MAX }> {
    pub(crate) bytes: Vec<u8>,
    len: usize,
    /// The offsets of the elements by the hash of their names, with linear probing. 0 is empty.
    offsets: [u16; SLOTS],
}

impl<const SLOTS: usize> Draft<SLOTS> {
    /// Starts with room for a header. Precondition: it has at least one byte.
    #[inline]
    pub(crate) fn new(header_bytes: usize) -> Self {
        let mut bytes = Vec::with_capacity(SLOTS * INITIAL_BYTES_PER_SLOT);
        bytes.resize(header_bytes, 0);
        Self { bytes, len: 0, offsets: [0; SLOTS] }
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Returns whether a name is new. If so, the caller must append its element. `name_at` reads
    /// the name of the element at an offset. Precondition: the element fits the compact encoding.
    #[inline]
    pub(crate) fn admit(&mut self, name: &[u8], name_at: impl Fn(&[u8], usize) -> &[u8]) -> bool {
        self.admit_hashed(name, hash_of(name), name_at)
    }

    #[inline(always)]
    pub(crate) fn admit_hashed(
        &mut self,
        name: &[u8],
        hash: u32,
        name_at: impl Fn(&[u8], usize) -> &[u8],
    ) -> bool {
        let mut slot = hash as usize % SLOTS;
        while self.offsets[slot] != 0 {
            if are_same(name_at(&self.bytes, self.offsets[slot].into()), name) {
                return false;
            }
            slot = (slot + 1) % SLOTS;
        }
        self.offsets[slot] = u16::try_from(self.bytes.len()).expect("invariant: it is compact");
        self.len += 1;
        true
    }
}
