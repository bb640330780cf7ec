//! The periodic snapshot of `raft.snapshot-interval`. The apply role builds it, the raft role sends
//! it to joining members, and net roles send it to `mayfly backup --snapshot`.
//!
//! All of its chunks are here, also while it is being built or sent. Any thread can therefore
//! [free them](super::expendable) at any time, even in the middle of a long entry.
//!
//! Without a configured interval, snapshots are *automatic*. Nobody has planned memory for those,
//! so they give way early and without a warning, and neither hold back the log nor serve joins.
//!
//! With an interval, a joining member gets the snapshot and the log after it, unless it has data or
//! its first attempt has failed. The backup command converts the snapshot to RDB itself, so that
//! the node needs no third copy.

use std::sync::{Mutex, MutexGuard, PoisonError};

use super::{Charge, Expendable, Ledger, gauge};
use crate::engine::export::rdb::facts::Database;
use crate::level::Level;
use crate::numbers::{Index, Millis};
use crate::raft::types::Payload;

/// A snapshot is not replaced for this long after a part of it was read, unless that was the last.
const READER_TIMEOUT_MS: Millis = 10_000;

#[derive(Default)]
pub(crate) struct KeptSnapshot(Mutex<Store>);

#[derive(Default)]
pub(crate) struct Store {
    pub(crate) complete: Option<Snapshot>,
    pub(crate) draft: Option<Snapshot>,
    pub(crate) is_automatic: bool,
    /// How many were skipped or dropped for lack of memory.
    pub(crate) skipped: u64,
    /// That has happened since the last complete one.
    pub(crate) is_skipping: bool,
    pub(crate) in_use_until_ms: Millis,
}

pub(crate) struct Snapshot {
    pub(crate) index: Index,
    pub(crate) level: Level,
    /// When it was taken, on the cluster clock.
    pub(crate) unix_ms: Millis,
    /// The same moment on the log clock.
    pub(crate) log_ms: Millis,
    pub(crate) databases: Vec<Database>,
    /// The engine's chunks, without the consensus state.
    pub(crate) chunks: Vec<Payload>,
    /// Their size.
    pub(crate) charge: Charge,
}

impl Snapshot {
    /// Returns its memory to the system at once. The ledger's own purges are rate-limited, and one
    /// has just run, so the next check would count this memory and drop the other snapshot too.
    pub(crate) fn release(self) {
        drop(self);
        gauge::purge_and_measure();
    }
}

impl KeptSnapshot {
    pub(crate) fn lock(&self) -> MutexGuard<'_, Store> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Drops the snapshots of this kind that are in the way of `bytes` more, the draft first.
    pub(super) fn give_way(&self, ledger: &Ledger, kind: Expendable, bytes: usize) {
        let is_automatic = kind == Expendable::AutomaticSnapshot;
        let store = self.0.try_lock().ok().filter(|it| it.is_automatic == is_automatic);
        let Some(mut store) = store else { return };
        let is_in_the_way =
            |it: &Snapshot, others| ledger.must_free(kind, it.charge.bytes() + others, bytes);
        if let Some(draft) = store.draft.take_if(|it| is_in_the_way(it, 0)) {
            store.discard("dropping", draft);
        }
        let drafted = store.draft.as_ref().map_or(0, |it| it.charge.bytes());
        if let Some(complete) = store.complete.take_if(|it| is_in_the_way(it, drafted)) {
            store.discard("dropping", complete);
        }
    }
}

impl Store {
    /// A chunk of the snapshot at `index`, and whether it is the last.
    pub(crate) fn read(
        &mut self,
        index: Index,
        number: usize,
        now_ms: Millis,
    ) -> Option<(Payload, bool)> {
        let chunks = &self.complete.as_ref().filter(|it| it.index == index)?.chunks;
        let chunk = chunks.get(number)?.clone();
        let is_last = number + 1 == chunks.len();
        self.in_use_until_ms = if is_last { 0 } else { now_ms + READER_TIMEOUT_MS };
        Some((chunk, is_last))
    }

    pub(crate) fn complete_bytes(&self) -> usize {
        self.complete.as_ref().map_or(0, |it| it.charge.bytes())
    }

    /// Frees a snapshot for which there is no memory.
    pub(crate) fn discard(&mut self, action: &str, snapshot: Snapshot) {
        self.warn(action, snapshot.index);
        snapshot.release();
    }

    /// Counts and logs a snapshot for which there is no memory, if an interval is configured.
    pub(crate) fn warn(&mut self, action: &str, index: Index) {
        if self.is_automatic {
            return;
        }
        self.skipped += 1;
        self.is_skipping = true;
        log::warn!(
            "{action} the periodic snapshot at index {index}: it does not fit into the free \
             memory. Raise the memory limit, or set raft.snapshot-interval to 0"
        );
    }
}
