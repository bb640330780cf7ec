//! The compression dictionaries of one table, and how many values need each.

use std::sync::Arc;

use crate::engine::types::string::compression::{self, CompressedRef, Dictionary, SLOTS};

/// The dictionaries that a table has for its own values: the current one, and its predecessor.
const OWN_MAX: usize = 2;

/// Senders leave the other slots to the table's own dictionaries.
pub(crate) const ADOPTED_MAX: usize = SLOTS - OWN_MAX;

/// The compressed values of a table, or of all.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct CompressionStats {
    pub(crate) values: usize,
    pub(crate) plain_bytes: usize,
    pub(crate) stored_bytes: usize,
    pub(crate) dictionary_bytes: usize,
}

/// New values get the *current* dictionary. The other slots hold its predecessor, and those that
/// came with values from elsewhere, until no value needs them.
#[derive(Debug, Default)]
pub(in crate::engine::keyspace) struct Dictionaries {
    pub(crate) slots: [Option<Arc<Dictionary>>; SLOTS],
    pub(crate) current: usize,
    users: [usize; SLOTS],
    plain_bytes: [usize; SLOTS],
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

    /// The plain length of the values that do not have the current dictionary.
    pub(crate) fn previous_bytes(&self) -> usize {
        self.plain_bytes.iter().sum::<usize>() - self.plain_bytes[self.current]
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
        add(&mut self.plain_bytes[slot], len);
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

    /// Makes a dictionary the current one, unless two others are needed. Returns whether it did.
    /// With `keeps_unused`, all are taken to be needed.
    pub(crate) fn install(&mut self, dictionary: Dictionary, keeps_unused: bool) -> bool {
        let is_free = |slot: &usize| match keeps_unused {
            true => self.slots[*slot].is_none(),
            false => !self.is_needed(*slot),
        };
        let is_due = self.current().is_none() || (0..SLOTS).filter(is_free).count() > ADOPTED_MAX;
        let Some(slot) = (0..SLOTS).find(is_free).filter(|_| is_due) else { return false };
        if !keeps_unused {
            self.prune(false);
        }
        (self.slots[slot], self.current) = (Some(Arc::new(dictionary)), slot);
        true
    }

    pub(crate) fn len(&self) -> usize {
        self.slots.iter().flatten().count()
    }

    /// The slots up to the last that is in use, but at least the two that level 8 has.
    pub(crate) fn used_slots(&self) -> &[Option<Arc<Dictionary>>] {
        let last = self.slots.iter().rposition(Option::is_some).unwrap_or(0).max(self.current);
        &self.slots[..OWN_MAX.max(last + 1)]
    }

    pub(crate) fn find(&self, id: u64) -> Option<(usize, &Arc<Dictionary>)> {
        let has_id =
            |slot: usize| Some((slot, self.slots[slot].as_ref().filter(|it| it.id() == id)?));
        (0..SLOTS).find_map(has_id)
    }

    pub(crate) fn empty_slot(&self) -> Option<usize> {
        self.slots.iter().position(Option::is_none)
    }

    /// Fills an empty slot. The sweep soon moves all values to a current dictionary that is short,
    /// so a longer one takes its place.
    pub(crate) fn adopt(&mut self, slot: usize, new: Arc<Dictionary>) {
        if self.current().is_none_or(|it| it.is_short() && it.bytes().len() < new.bytes().len()) {
            self.current = slot;
        }
        self.slots[slot] = Some(new);
    }

    pub(crate) fn footprint(&self) -> usize {
        self.slots.iter().flatten().map(|it| it.footprint()).sum()
    }

    pub(crate) fn add_to(&self, stats: &mut CompressionStats) {
        stats.values += self.users.iter().sum::<usize>();
        stats.plain_bytes += self.plain_bytes.iter().sum::<usize>();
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
