//! The applied [reservations](crate::engine::base::reservations). The apply role writes them, and
//! the net roles read them.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::engine::base::reservations::{Readiness, Reservations};
use crate::engine::keyspace::Keyspace;

#[derive(Debug, Default)]
pub(crate) struct RoomStatus {
    /// 0 stands for `None`.
    large_bytes: AtomicUsize,
    has_reservations: AtomicBool,
    applied: Mutex<(Reservations, Readiness)>,
}

impl RoomStatus {
    /// The size from which a request needs a reservation. `None` unless the data is a cache that
    /// can make room.
    #[inline]
    pub(crate) fn large_bytes(&self) -> Option<usize> {
        Some(self.large_bytes.load(Relaxed)).filter(|bytes| *bytes > 0)
    }

    #[inline]
    pub(crate) fn has_reservations(&self) -> bool {
        self.has_reservations.load(Relaxed)
    }

    pub(crate) fn applied(&self) -> MutexGuard<'_, (Reservations, Readiness)> {
        self.applied.lock().unwrap_or_else(PoisonError::into_inner)
    }

    #[inline]
    pub(crate) fn publish(&self, keyspace: &Keyspace) {
        self.large_bytes.store(keyspace.large_request_bytes().unwrap_or(0), Relaxed);
        let reservations = keyspace.reservations();
        if !reservations.is_empty() || self.has_reservations() {
            *self.applied() = (reservations.clone(), keyspace.readiness());
            self.has_reservations.store(!reservations.is_empty(), Relaxed);
        }
    }
}
