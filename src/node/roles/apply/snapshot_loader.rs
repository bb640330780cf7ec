//! Builds a second engine from the chunks of an incoming snapshot.
//!
//! If the node runs out of memory, the loader drops that engine and only adds up the remaining
//! chunks, so that its error can say how much memory the data needs.

use std::sync::Arc;
use std::time::Instant;

use crate::engine::base::pools::{Pool, Pools};
use crate::node::memory::{Bound, Charge, Ledger, gauge};
use crate::node::shared::mail::SnapshotProgress;
use crate::node::shared::status::SnapshotLoad;
use crate::raft::types::Payload;
use crate::snapshot::{Loaded, ReadProgress, Reader, SnapshotError, is_last_chunk};
use crate::sys::{self, allocator::live_bytes};

/// The `u64` is the number of the transfer.
#[derive(Default)]
pub(super) enum SnapshotLoader {
    #[default]
    Idle,
    Reading(u64, Box<Reading>),
    Complete(u64, Box<Loaded>),
}

pub(super) struct Reading {
    reader: Reader,
    ledger: Arc<Ledger>,
    pools: Pools,
    charge: Charge,
    started: Instant,
    chunks: u64,
    bytes: u64,
    overflow: Option<Overflow>,
}

/// The point at which memory ran out.
#[derive(Clone, Copy)]
struct Overflow {
    in_use: u64,
    chunk_bytes: u64,
    /// The memory that those chunks took once loaded.
    loaded_bytes: u64,
}

impl SnapshotLoader {
    pub(crate) fn begin(&mut self, transfer: u64, ledger: &Arc<Ledger>) {
        let (pools, charge) = (ledger.pools(), ledger.charge(Pool::Replication));
        let reader = Reader::new(super::reclaim::HOOKS.spill);
        let (started, ledger) = (Instant::now(), Arc::clone(ledger));
        let reading =
            Reading { reader, ledger, pools, charge, started, chunks: 0, bytes: 0, overflow: None };
        *self = Self::Reading(transfer, Box::new(reading));
    }

    /// Reads the next chunk. Returns `None` for a late chunk of a transfer that has already failed.
    pub(crate) fn read(
        &mut self,
        transfer: u64,
        chunk: &Payload,
    ) -> Option<Result<SnapshotProgress, SnapshotError>> {
        let mut reading = match std::mem::take(self) {
            Self::Reading(number, reading) if number == transfer => reading,
            other => {
                *self = other;
                return None;
            }
        };
        Some(reading.read(chunk.as_slice()).and_then(|progress| match progress {
            ReadProgress::Reading => {
                *self = Self::Reading(transfer, reading);
                Ok(SnapshotProgress::Reading)
            }
            ReadProgress::Complete => {
                let loaded = reading.reader.finish()?;
                let last_index = loaded.applied_index;
                *self = Self::Complete(transfer, Box::new(loaded));
                Ok(SnapshotProgress::Complete { last_index })
            }
        }))
    }

    pub(crate) fn progress(&self) -> Option<SnapshotLoad> {
        let Self::Reading(_, reading) = self else { return None };
        // A large value has no footprint until its last chunk.
        let bytes = reading.bytes.max(reading.reader.footprint() as u64);
        Some(SnapshotLoad { started: reading.started, bytes })
    }

    /// Precondition: [`SnapshotLoader::read`] has reported this transfer as complete.
    pub(crate) fn take(&mut self, transfer: u64) -> Loaded {
        let Self::Complete(number, loaded) = std::mem::take(self) else {
            unreachable!("invariant: only a complete snapshot is installed")
        };
        assert_eq!(number, transfer, "one snapshot at a time");
        *loaded
    }
}

impl Reading {
    fn read(&mut self, chunk: &[u8]) -> Result<ReadProgress, SnapshotError> {
        if self.overflow.is_none() {
            // Clients may have borrowed the memory that the data needs. The next chunk may be one
            // large element, and arrives unannounced.
            super::reclaim::before_allocation(chunk.len() + self.pools.margin() as usize);
            let copied_below = self.pools.limit() - self.pools.step();
            if !self.ledger.make_room(0, Bound::Hard(self.pools.load_below()))
                || !self.ledger.make_room(chunk.len(), Bound::Hard(copied_below))
            {
                self.stop_loading();
            }
        }
        self.chunks += 1;
        self.bytes += chunk.len() as u64;
        let Some(Overflow { in_use, chunk_bytes, loaded_bytes }) = self.overflow else {
            let progress = self.reader.read(chunk)?;
            let state_bytes = self.bytes as usize - self.reader.spilled_bytes();
            self.charge.set(self.reader.footprint().max(state_bytes));
            return Ok(progress);
        };
        if !is_last_chunk(chunk, self.chunks - 1)? {
            return Ok(ReadProgress::Reading);
        }
        let ratio = (loaded_bytes as f64 / chunk_bytes.max(1) as f64).max(1.0);
        let needed = Pools::limit_for(in_use + ((self.bytes - chunk_bytes) as f64 * ratio) as u64);
        Err(SnapshotError::TooLarge { needed, limit: self.pools.limit() })
    }

    #[cold]
    fn stop_loading(&mut self) {
        let (in_use, live) = (gauge::in_use(), live_bytes());
        self.reader = Reader::default();
        let loaded_bytes = live.saturating_sub(live_bytes());
        self.overflow = Some(Overflow { in_use, chunk_bytes: self.bytes, loaded_bytes });
        self.charge.set(0);
        sys::give_memory_back();
    }
}
