//! Keeps the [receipts](crate::engine::state::sessions::receipts) that the engine has no room for.
//!
//! They matter only if a node fails before its replies have arrived, so they are
//! [expendable](super::expendable). They are here so that any thread can free them even in the
//! middle of an entry. The oldest go first, since those are the most likely to have arrived.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::{Charge, Expendable, Ledger, gauge};
use crate::base::shared_bytes::SharedBytes;
use crate::engine::state::sessions::receipts::Spilled;

/// What an entry takes besides its records.
const ENTRY_BYTES: usize = 128;

pub(crate) struct SpilledReceipts(Mutex<Store>);

struct Store {
    by_number: BTreeMap<u64, SharedBytes>,
    last_number: u64,
    charge: Charge,
}

struct Handle {
    ledger: Arc<Ledger>,
    number: u64,
}

impl SpilledReceipts {
    pub(super) fn new(charge: Charge) -> Self {
        Self(Mutex::new(Store { by_number: BTreeMap::new(), last_number: 0, charge }))
    }

    fn lock(&self) -> MutexGuard<'_, Store> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Frees those that are in the way of `bytes` more.
    pub(crate) fn give_way(&self, ledger: &Ledger, bytes: usize) {
        let Ok(mut store) = self.0.try_lock() else { return };
        let held = store.charge.bytes();
        if held > 0 && ledger.must_free(Expendable::Receipts, held, bytes) {
            // Some more, so that the purges are rare.
            store.shrink_to(ledger.kept_below(Expendable::Receipts, held, bytes) / 16 * 15);
            gauge::purge_and_measure();
        }
    }

    /// Frees `bytes`, unless it does not have that much.
    pub(super) fn free(&self, bytes: u64) {
        if let Ok(mut store) = self.0.try_lock()
            && let Some(kept) = store.charge.bytes().checked_sub(bytes as usize)
            && bytes > 0
        {
            store.shrink_to(kept);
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
    ) -> Option<Box<dyn Spilled>> {
        let bytes = ENTRY_BYTES + len;
        self.free_unplanned(bytes);
        let mut store = self.receipts.lock();
        let held = store.charge.bytes();
        let room = || self.kept_below(Expendable::Receipts, held, 0).checked_sub(bytes);
        if room() < Some(held) {
            gauge::purge();
        }
        store.shrink_to(room()?);
        let Store { by_number, last_number, charge } = &mut *store;
        *last_number += 1;
        by_number.insert(*last_number, build().into());
        charge.set(charge.bytes() + bytes);
        Some(Box::new(Handle { ledger: Arc::clone(self), number: *last_number }))
    }
}

impl Store {
    fn shrink_to(&mut self, bytes: usize) {
        while self.charge.bytes() > bytes
            && let Some((&oldest, _)) = self.by_number.first_key_value()
        {
            self.remove(oldest);
        }
    }

    fn remove(&mut self, number: u64) {
        if let Some(records) = self.by_number.remove(&number) {
            self.charge.set(self.charge.bytes() - ENTRY_BYTES - records.len());
        }
    }
}

impl Spilled for Handle {
    fn get(&self) -> Option<SharedBytes> {
        self.ledger.receipts.lock().by_number.get(&self.number).cloned()
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.ledger.receipts.lock().remove(self.number);
    }
}

#[test]
fn receipts_take_free_memory_and_the_oldest_give_it_back() {
    use std::sync::LazyLock;

    use super::Bound;
    use crate::engine::base::pools::Pool;

    const MIB: usize = 1 << 20;
    static LEDGER: LazyLock<Arc<Ledger>> = LazyLock::new(|| {
        Ledger::with_gauge(256 << 20, || Pool::ALL.iter().map(|it| LEDGER.used(*it) as u64).sum())
    });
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
