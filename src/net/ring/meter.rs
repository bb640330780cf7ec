//! Counts the memory that the ring holds for *metered* connections: their output and TLS buffers. A
//! buffer that several of them share counts once.
//!
//! A *lent* buffer belongs to a key, so it costs nothing until that is changed or deleted. When it
//! has no more references than queued slices, only rings keep it alive: it is an *orphan*.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::panic::RefUnwindSafe;
use std::sync::{Mutex, MutexGuard, PoisonError, Weak};

use super::endpoint::Endpoint;
use super::{Connection, Ring};
use crate::base::shared_bytes::SharedBytes;

/// The reference counts of a shared buffer, and its entry in the meter.
const SHARING_BYTES: usize = 80;

#[derive(Default)]
pub(super) struct Meter {
    pub(crate) bytes: usize,
    pub(crate) unsent_bytes: usize,
    /// The number of queued slices of each shared buffer.
    slices: BTreeMap<usize, usize>,
    lent: BTreeMap<usize, Loan>,
    /// The part of `bytes` that keys still hold.
    lent_bytes: usize,
}

struct Loan {
    buffer_id: usize,
    buffer: Weak<dyn Send + Sync + RefUnwindSafe>,
    /// This ring's part of [`lent_slices`].
    slices: usize,
    /// 0 for an orphan.
    free_bytes: usize,
}

/// The number of queued slices of each lent buffer, in all rings.
fn lent_slices() -> MutexGuard<'static, BTreeMap<usize, usize>> {
    static COUNTS: Mutex<BTreeMap<usize, usize>> = Mutex::new(BTreeMap::new());
    COUNTS.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Loan {
    fn set_slices(&mut self, slices: usize) {
        let before = std::mem::replace(&mut self.slices, slices);
        if before != slices {
            let mut counts = lent_slices();
            let total = counts.entry(self.buffer_id).or_default();
            *total = *total + slices - before;
            if *total == 0 {
                counts.remove(&self.buffer_id);
            }
        }
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        self.set_slices(0);
    }
}

impl Meter {
    pub(crate) fn add_slice(&mut self, slice: &SharedBytes) {
        *self.slices.entry(slice.buffer_id()).or_insert_with(|| {
            self.bytes += slice.buffer_len() + SHARING_BYTES;
            0
        }) += 1;
    }

    pub(crate) fn is_free(&self, slice: &SharedBytes) -> bool {
        self.lent.get(&slice.buffer_id()).is_some_and(|it| it.free_bytes > 0)
    }

    pub(crate) fn remove_slice(&mut self, slice: &SharedBytes) {
        if let Entry::Occupied(mut loan) = self.lent.entry(slice.buffer_id()) {
            match loan.get().slices {
                1 => self.lent_bytes -= loan.remove().free_bytes,
                slices => loan.get_mut().set_slices(slices - 1),
            }
        }
        if let Entry::Occupied(mut count) = self.slices.entry(slice.buffer_id()) {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
                self.bytes -= slice.buffer_len() + SHARING_BYTES;
            }
        }
    }
}

impl Ring {
    /// Meters a connection until it is closed. TLS encrypts at most `seal_bytes` of its output at a
    /// time. Precondition: it has no output yet.
    pub(crate) fn start_metering(&mut self, connection: Connection, seal_bytes: usize) {
        if let Some((endpoint, meter)) = self.live_with_meter(connection) {
            endpoint.start_metering(seal_bytes, meter);
        }
    }

    pub(crate) fn stop_metering(&mut self, connection: Connection) {
        if let Some((endpoint, meter)) = self.live_with_meter(connection) {
            endpoint.stop_metering(meter);
        }
    }

    #[inline]
    pub(crate) fn metered_bytes(&self) -> usize {
        self.meter.bytes
    }

    /// Like [`Ring::send_shared`], for a stored value.
    pub(crate) fn send_lent(&mut self, connection: Connection, bytes: SharedBytes) {
        if let Some((endpoint, meter)) = self.live_with_meter(connection)
            && endpoint.takes_output()
            && endpoint.is_metered()
            && !bytes.is_empty()
        {
            let (buffer_id, free_bytes) = (bytes.buffer_id(), bytes.buffer_len());
            let loan = meter.lent.entry(buffer_id).or_insert_with(|| {
                meter.lent_bytes += free_bytes;
                Loan { buffer_id, buffer: bytes.downgrade(), slices: 0, free_bytes }
            });
            loan.set_slices(loan.slices + 1);
        }
        self.send_shared(connection, bytes);
    }

    /// The metered bytes that keys hold too, as of [`Ring::charge_orphans`].
    pub(crate) fn lent_bytes(&self) -> usize {
        self.meter.lent_bytes
    }

    pub(crate) fn charge_orphans(&mut self) {
        for (id, loan) in &mut self.meter.lent {
            // While the counts are locked, no ring can drop a slice that they include.
            let counts = lent_slices();
            if counts.get(id).is_some_and(|slices| loan.buffer.strong_count() <= *slices) {
                self.meter.lent_bytes -= std::mem::take(&mut loan.free_bytes);
            }
        }
    }

    /// Like [`Ring::held_bytes`], without the buffers that keys hold too.
    pub(crate) fn allocated_bytes(&self, connection: Connection) -> usize {
        match self.meter.lent_bytes {
            0 => self.held_bytes(connection),
            _ => self.get(connection).map_or(0, |it| it.allocated_bytes(&self.meter)),
        }
    }

    /// The queued output of all metered connections.
    pub(crate) fn unsent_bytes(&self) -> usize {
        self.meter.unsent_bytes
    }

    /// The memory that a connection's output keeps alive, whether or not others share it.
    pub(crate) fn held_bytes(&self, connection: Connection) -> usize {
        self.get(connection).map_or(0, Endpoint::held_bytes)
    }

    /// The size of the empty buffers that are kept for reuse.
    pub(crate) fn spare_bytes(&self) -> usize {
        self.spares.iter().map(Vec::capacity).sum()
    }

    pub(crate) fn drop_spares(&mut self) {
        self.spares.clear();
    }

    #[inline]
    pub(super) fn live_with_meter(
        &mut self,
        connection: Connection,
    ) -> Option<(&mut Endpoint, &mut Meter)> {
        let slot = self.slots.get_mut(connection.index())?;
        if slot.generation != connection.generation {
            return None;
        }
        Some((slot.endpoint.as_mut().filter(|it| !it.is_closing())?, &mut self.meter))
    }
}
