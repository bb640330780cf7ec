//! A node-local cache of estimates. Redis keeps one in each value, but a read must not change
//! replicated data.
//!
//! An estimate is stored with a weak reference to its string's buffer. While that exists, a write
//! moves the string to a new `Arc`, and the old address is not reused. So the same address implies
//! the same content, and nothing has to invalidate the cache.

use std::cell::RefCell;
use std::sync::{Arc, Weak};

use super::{Corrupted, estimate};
use crate::base::random::Random;

const SETS: usize = 256;
const WAYS: usize = 8;

/// A slot, and the `Arc` that it keeps allocated. The bytes of a deleted string are freed.
const SLOT_BYTES: usize = size_of::<Slot>() + 48;

type Slot = (Weak<Vec<u8>>, u64);

/// Set-associative, with the newest slot of each set first. It is allocated on first use.
#[derive(Default)]
pub(in crate::engine) struct Estimates(RefCell<Vec<[Slot; WAYS]>>);

impl Estimates {
    #[inline]
    pub(crate) fn heap_bytes(&self) -> usize {
        self.0.borrow().len() * WAYS * SLOT_BYTES
    }

    /// The same as [`estimate`].
    pub(crate) fn of(&self, bytes: &Arc<Vec<u8>>) -> Result<u64, Corrupted> {
        match self.get(bytes) {
            Some(count) => Ok(count),
            None => estimate(bytes).inspect(|count| self.insert(bytes, *count)),
        }
    }

    pub(crate) fn get(&self, bytes: &Arc<Vec<u8>>) -> Option<u64> {
        let sets = self.0.borrow();
        let slot = sets.get(set_of(bytes))?.iter().find(|it| it.0.as_ptr() == Arc::as_ptr(bytes));
        slot.map(|it| it.1)
    }

    /// Replaces the estimate of a buffer that is gone, or else the oldest in the set.
    pub(crate) fn insert(&self, bytes: &Arc<Vec<u8>>, count: u64) {
        let mut sets = self.0.borrow_mut();
        sets.resize_with(SETS, Default::default);
        let set = &mut sets[set_of(bytes)];
        let victim = set.iter().position(|it| it.0.strong_count() == 0).unwrap_or(WAYS - 1);
        set[..=victim].rotate_right(1);
        set[0] = (Arc::downgrade(bytes), count);
    }
}

fn set_of(bytes: &Arc<Vec<u8>>) -> usize {
    Random::new(Arc::as_ptr(bytes).addr() as u64).below(SETS)
}
