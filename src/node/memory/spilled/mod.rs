//! Keeps the [receipts](crate::engine::state::sessions::receipts) that the engine has no room for.
//!
//! They matter only if a node fails before its replies have arrived, so they are
//! [expendable](super::expendable). They are here so that any thread can free them even in the
//! middle of an entry. The largest go first, so that one client's huge replies cannot displace the
//! jobs of all others. Among those of similar size, the oldest are the most likely to have arrived.

#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::expendable::holds_after_purge;
use super::{Charge, Expendable, Ledger, gauge};
use crate::base::shared_bytes::SharedBytes;
use crate::engine::state::sessions::receipts::Spilled;

/// What an entry takes besides its records.
const ENTRY_BYTES: usize = 128;

pub(crate) struct SpilledReceipts(Mutex<Store>);

struct Store {
    /// With their size once they are complete.
    by_rank: BTreeMap<Rank, (usize, Arc<Vec<u8>>)>,
    last_number: u64,
    charge: Charge,
}

/// The lowest is freed first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    size_class: Reverse<u32>,
    number: u64,
}

struct Handle {
    ledger: Arc<Ledger>,
    rank: Rank,
}

impl SpilledReceipts {
    pub(super) fn new(charge: Charge) -> Self {
        Self(Mutex::new(Store { by_rank: BTreeMap::new(), last_number: 0, charge }))
    }

    fn lock(&self) -> MutexGuard<'_, Store> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Frees those that are in the way of `bytes` more.
    pub(crate) fn give_way(&self, ledger: &Ledger, bytes: usize) {
        self.shrink(|held| {
            // Some more, so that the purges are rare.
            let kept = || ledger.kept_below(Expendable::Receipts, held, bytes) / 16 * 15;
            ledger.must_free(Expendable::Receipts, held, bytes).then(kept)
        });
    }

    /// Shrinks them to what `kept` returns for their current size, if that is less.
    pub(super) fn shrink(&self, kept: impl FnOnce(usize) -> Option<usize>) {
        if let Ok(mut store) = self.0.try_lock()
            && let held @ 1.. = store.charge.bytes()
            && let Some(kept) = kept(held).filter(|kept| *kept < held)
        {
            store.shrink_to(kept, |_| true);
            gauge::purge_and_measure();
        }
    }
}

impl Ledger {
    /// The engine's [`Spill`](crate::engine::state::sessions::receipts::Spill).
    pub(crate) fn spill(
        self: &Arc<Self>,
        len: usize,
        build: &mut dyn FnMut() -> Vec<u8>,
    ) -> Option<Arc<dyn Spilled>> {
        let bytes = ENTRY_BYTES + len;
        self.free_unplanned(bytes);
        let mut store = self.receipts.lock();
        store.last_number += 1;
        let rank = Rank { size_class: Reverse(bytes.ilog2()), number: store.last_number };
        let held = store.charge.bytes();
        let room = || self.kept_below(Expendable::Receipts, held, 0).checked_sub(bytes);
        if !holds_after_purge(|| room() >= Some(held)) && !store.shrink_to(room()?, |it| it < rank)
        {
            return None;
        }
        let Store { by_rank, charge, .. } = &mut *store;
        by_rank.insert(rank, (len, build().into()));
        charge.set(charge.bytes() + bytes);
        Some(Arc::new(Handle { ledger: Arc::clone(self), rank }))
    }
}

impl Store {
    /// Returns whether enough of them may go.
    fn shrink_to(&mut self, bytes: usize, may_go: impl Fn(Rank) -> bool) -> bool {
        while self.charge.bytes() > bytes {
            match self.by_rank.first_key_value() {
                Some((&rank, _)) if may_go(rank) => self.remove(rank),
                _ => return false,
            }
        }
        true
    }

    fn remove(&mut self, rank: Rank) {
        if let Some((len, _)) = self.by_rank.remove(&rank) {
            self.charge.set(self.charge.bytes() - ENTRY_BYTES - len);
        }
    }
}

impl Spilled for Handle {
    fn get(&self) -> Option<SharedBytes> {
        let store = self.ledger.receipts.lock();
        let (len, records) = store.by_rank.get(&self.rank)?;
        (records.len() == *len).then(|| SharedBytes::whole(records))
    }

    fn append(&self, bytes: &[u8]) {
        if let Some((len, records)) = self.ledger.receipts.lock().by_rank.get_mut(&self.rank)
            && let Some(records) = Arc::get_mut(records).filter(|it| it.len() + bytes.len() <= *len)
        {
            records.extend_from_slice(bytes);
        }
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.ledger.receipts.lock().remove(self.rank);
    }
}
