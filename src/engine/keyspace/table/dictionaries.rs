//! The compression dictionaries of one table, and how many values need each.

use std::sync::Arc;

use crate::engine::types::string::compression::{self, CompressedRef, Dictionary};

/// The compressed values of a table, or of all.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct CompressionStats {
    pub(crate) values: usize,
    pub(crate) plain_bytes: usize,
    pub(crate) stored_bytes: usize,
    pub(crate) dictionary_bytes: usize,
}

/// New values get the *current* dictionary. The other slot holds its predecessor until no value
/// needs that.
#[derive(Debug, Default)]
pub(in crate::engine::keyspace) struct Dictionaries {
    pub(crate) slots: [Option<Arc<Dictionary>>; 2],
    pub(crate) current: usize,
    users: [usize; 2],
    plain_bytes: usize,
    stored_bytes: usize,
}

impl Dictionaries {
    /// Whether any value is compressed.
    #[inline(always)]
    pub(crate) fn are_used(&self) -> bool {
        self.stored_bytes != 0
    }

    pub(crate) fn current(&self) -> Option<&Arc<Dictionary>> {
        self.slots[self.current].as_ref()
    }

    pub(crate) fn is_needed(&self, slot: usize) -> bool {
        self.users[slot] > 0
    }

    /// Precondition: these are the stored bytes of a value in the table.
    #[inline(always)]
    pub(crate) fn view<'a>(&'a self, stored: &'a [u8]) -> CompressedRef<'a> {
        let dictionary = self.slots[compression::slot_of(stored)].as_ref();
        CompressedRef { stored, dictionary: dictionary.expect("invariant: it is kept while used") }
    }

    /// Whether the table can hold the value without decoding it.
    pub(crate) fn own(&self, value: CompressedRef<'_>) -> bool {
        self.slots[value.slot()].as_ref().is_some_and(|it| Arc::ptr_eq(it, value.dictionary))
    }

    /// Counts a value that is added (1) or removed (-1).
    pub(crate) fn count(&mut self, Counted { slot, len, stored_len }: Counted, sign: isize) {
        let add = |sum: &mut usize, amount: usize| {
            *sum = sum.wrapping_add_signed(sign * amount.cast_signed());
        };
        add(&mut self.users[slot], 1);
        add(&mut self.plain_bytes, len);
        add(&mut self.stored_bytes, stored_len);
    }

    /// Drops the dictionaries that no value needs.
    pub(crate) fn prune(&mut self, keeps_current: bool) {
        for slot in 0..self.slots.len() {
            if !(self.is_needed(slot) || keeps_current && slot == self.current) {
                self.slots[slot] = None;
            }
        }
        if self.slots.iter().all(Option::is_none) {
            self.current = 0;
        }
    }

    /// Makes a dictionary the current one, unless both slots are needed. Returns whether it did.
    pub(crate) fn install(&mut self, dictionary: Dictionary) -> bool {
        let Some(slot) = (0..self.slots.len()).find(|slot| !self.is_needed(*slot)) else {
            return false;
        };
        self.prune(false);
        (self.slots[slot], self.current) = (Some(Arc::new(dictionary)), slot);
        true
    }

    pub(crate) fn footprint(&self) -> usize {
        self.slots.iter().flatten().map(|it| it.footprint()).sum()
    }

    pub(crate) fn add_to(&self, stats: &mut CompressionStats) {
        stats.values += self.users.iter().sum::<usize>();
        stats.plain_bytes += self.plain_bytes;
        stats.stored_bytes += self.stored_bytes;
        stats.dictionary_bytes += self.footprint();
    }
}

/// What a value adds to the counts.
#[derive(Clone, Copy)]
pub(in crate::engine::keyspace) struct Counted {
    slot: usize,
    len: usize,
    stored_len: usize,
}

impl From<CompressedRef<'_>> for Counted {
    fn from(value: CompressedRef<'_>) -> Self {
        Self { slot: value.slot(), len: value.len(), stored_len: value.stored.len() }
    }
}
