//! Keeps the [receipts](crate::engine::state::sessions::receipts) that the engine has no room for.
//!
//! They matter only if a node fails before its replies have arrived, so they are
//! [expendable](super::expendable). They are here so that any thread can free them even in the
//! middle of an entry. The largest go first, so that one client's huge replies cannot displace the
//! jobs of all others. Among those of similar size, the oldest are the most likely to have arrived.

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

#[cfg(test)]
mod tests {
    use std::sync::{Arc, LazyLock};

    use super::Ledger;
    use crate::engine::base::pools::Pool;
    use crate::node::memory::Bound;

    const MIB: usize = 1 << 20;

    fn charged(ledger: &Ledger) -> u64 {
        Pool::ALL.iter().map(|it| ledger.used(*it) as u64).sum()
    }

    #[test]
    fn receipts_take_free_memory_and_the_oldest_give_it_back() {
        static LEDGER: LazyLock<Arc<Ledger>> =
            LazyLock::new(|| Ledger::with_gauge(256 << 20, || charged(&LEDGER)));
        let spill = |len| LEDGER.spill(len, &mut || vec![0; len]);
        let mut data = LEDGER.charge(Pool::State);
        data.set(100 * MIB);
        let all = [(); 12].map(|()| spill(10 * MIB).unwrap());
        let first_kept = || all.iter().take_while(|it| it.get().is_none()).count();
        assert_eq!(first_kept(), 2);
        // Neither an oversized one nor a request that fits displaces any.
        assert!(spill(120 * MIB).is_none() && LEDGER.make_room(20 * MIB, Bound::Limit));
        assert_eq!(first_kept(), 2);
        assert!(LEDGER.make_room(50 * MIB, Bound::Limit));
        assert_eq!(first_kept(), 7);
        // They keep their share of the pool, except from a request that would fit without them.
        data.set(200 * MIB);
        LEDGER.receipts.give_way(&LEDGER, 0);
        assert!(!LEDGER.make_room(50 * MIB, Bound::Limit));
        assert_eq!(first_kept(), 11);
        assert!(LEDGER.make_room(40 * MIB, Bound::Limit));
        assert_eq!(first_kept(), 12);
        data.set(240 * MIB);
        drop(spill(MIB).unwrap());
        assert_eq!(LEDGER.used(Pool::Replication), 0);
    }

    #[test]
    fn receipts_of_megabytes_displace_only_each_other() {
        static LEDGER: LazyLock<Arc<Ledger>> =
            LazyLock::new(|| Ledger::with_gauge(256 << 20, || charged(&LEDGER)));
        let spill = |len| LEDGER.spill(len, &mut || vec![0; len]);
        let mut data = LEDGER.charge(Pool::State);
        data.set(180 * MIB);
        let job = spill(100_000).unwrap();
        let large = [(); 20].map(|()| spill(4 * MIB).unwrap());
        assert_eq!([&job, &large[0], &large[19]].map(|it| it.get().is_some()), [true, false, true]);
        // Once only small ones are left, a large one is not kept.
        let jobs = [(); 600].map(|()| spill(100_000).unwrap());
        let kept = || jobs.iter().filter(|it| it.get().is_some()).count();
        let before = kept();
        assert!(large[19].get().is_none() && spill(4 * MIB).is_none() && kept() == before);
    }

    #[test]
    fn an_arriving_receipt_is_charged_at_once_and_readable_when_complete() {
        let ledger = Ledger::with_gauge(256 << 20, || 0);
        let receipt = ledger.spill(MIB, &mut Vec::new).unwrap();
        receipt.append(&vec![0; MIB - 1]);
        receipt.append(b"too long");
        assert!(receipt.get().is_none() && ledger.used(Pool::Replication) > MIB);
        receipt.append(b"!");
        assert_eq!(receipt.get().map(|it| (it.len(), it[MIB - 1])), Some((MIB, b'!')));
    }

    #[test]
    fn no_request_takes_the_last_receipts() {
        static LEDGER: LazyLock<Arc<Ledger>> =
            LazyLock::new(|| Ledger::with_gauge(256 << 20, || charged(&LEDGER)));
        let job = LEDGER.spill(MIB, &mut || vec![0; MIB]).unwrap();
        let free = LEDGER.pools().disconnect_above() as usize;
        assert!(!LEDGER.make_room(free - MIB / 2, Bound::Limit) && job.get().is_some());
    }
}
