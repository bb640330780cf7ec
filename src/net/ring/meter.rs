//! Counts the memory that the ring holds for *metered* connections: their output and TLS buffers. A
//! buffer that several of them share counts once.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use super::endpoint::Endpoint;
use super::{Connection, Ring};
use crate::shared_bytes::SharedBytes;

/// The reference counts of a shared buffer, and its entry in the meter.
const SHARING_BYTES: usize = 80;

#[derive(Default)]
pub(super) struct Meter {
    pub bytes: usize,
    pub unsent_bytes: usize,
    /// The number of queued slices of each shared buffer.
    slices: BTreeMap<usize, usize>,
}

impl Meter {
    pub fn add_slice(&mut self, slice: &SharedBytes) {
        *self.slices.entry(slice.buffer_id()).or_insert_with(|| {
            self.bytes += slice.buffer_len() + SHARING_BYTES;
            0
        }) += 1;
    }

    pub fn remove_slice(&mut self, slice: &SharedBytes) {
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
