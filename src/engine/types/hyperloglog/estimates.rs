//! A node-local cache of estimates. Redis keeps one in each value, but a read must not change
//! replicated data.
//!
//! An estimate is stored with a weak reference to its string's buffer. While that exists, a write
//! moves the string to a new `Arc`, and the old address is not reused. So the same address implies
//! the same content, and nothing has to invalidate the cache.

use std::cell::{Cell, OnceCell};
use std::sync::{Arc, Weak};

use super::{Corrupted, estimate};
use crate::random::Random;

const SLOTS: usize = 512;

/// A slot, and the `Arc` that it keeps allocated. The bytes of a deleted string are freed.
const SLOT_BYTES: usize = size_of::<Slot>() + 48;

type Slot = Cell<(Weak<Vec<u8>>, u64)>;

/// Each buffer has one possible slot, and replaces whatever is there.
#[derive(Default)]
pub(in crate::engine) struct Estimates(OnceCell<Box<[Slot]>>);

impl Estimates {
    #[inline]
    pub fn heap_bytes(&self) -> usize {
        self.0.get().map_or(0, |_| SLOTS * SLOT_BYTES)
    }

    /// The same as [`estimate`].
    pub fn of(&self, bytes: &Arc<Vec<u8>>) -> Result<u64, Corrupted> {
        let slots = self.0.get_or_init(|| (0..SLOTS).map(|_| Slot::default()).collect());
        let slot = &slots[Random::new(Arc::as_ptr(bytes).addr() as u64).below(SLOTS)];
        let (mut buffer, mut count) = slot.take();
        if buffer.as_ptr() != Arc::as_ptr(bytes) {
            (buffer, count) = (Arc::downgrade(bytes), estimate(bytes)?);
        }
        slot.set((buffer, count));
        Ok(count)
    }
}
