//! Keeps the socket buffers of all clients within one budget, since cgroup v2 charges them to the
//! node.
//!
//! The kernel fills a receive buffer before the node has even accepted its connection, and a window
//! that has been offered cannot be taken back without packet loss. So connections start small
//! enough for [`CLIENTS_PLANNED`] of them to fit, and grow while there is budget:
//!
//! - Half of it gives the first connections the kernel's usual size.
//! - A quarter is for those that are read quickly.
//! - The rest is for large values, and for the connections of Mayfly's own nodes and tools.
//!
//! While the budget is scarce, connections that have gone quiet return their growth. Otherwise one
//! idle connection pool would keep every later client slow. That can cost them a retransmission.
//!
//! Before Linux 5.15, setting a size ends the kernel's tuning for good, and caps the buffer at
//! about [`SETTABLE_BYTES`]. There, the kernel sizes each buffer until the budget is scarce.
//!
//! Errors are ignored: the client has disconnected, or the kernel keeps its own sizes.

use std::os::fd::AsFd;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

use socket2::Socket;

use super::rule::timers::{ROUND_TRIP_MS, SLOW_MS};
use crate::engine::base::pools::Pools;
use crate::numbers::Millis;
use crate::sys::{lock_receive_buffer, set_window_clamp};

/// The default of `maxclients`.
const CLIENTS_PLANNED: usize = 10_000;

/// The budgets for the initial sizes and for growth, as divisors of the limit.
const INITIAL_SHARE: usize = 8;
const GROWTH_SHARE: usize = 16;

/// Sizes include the kernel's overhead, which can be half.
const BYTES_MIN: usize = 8 << 10;
const USUAL_BYTES: usize = 128 << 10;

/// By default, SO_RCVBUF cannot go much higher. Beyond this, the kernel sizes a buffer itself.
const SETTABLE_BYTES: usize = 512 << 10;

const GROWTH_FACTOR: usize = 4;

fn initial_bytes(pools: Pools) -> usize {
    (pools.limit() as usize / INITIAL_SHARE / CLIENTS_PLANNED).clamp(BYTES_MIN, USUAL_BYTES)
}

/// Whether the kernel can resume tuning a buffer whose size was set. The first call must be for a
/// buffer that is not locked.
fn can_unlock(socket: &Socket) -> bool {
    static CAN_UNLOCK: OnceLock<bool> = OnceLock::new();
    *CAN_UNLOCK.get_or_init(|| lock_receive_buffer(socket.as_fd(), false))
}

/// A locked size would also fix the window scale of each connection, so a kernel that cannot unlock
/// it, before Linux 5.15, keeps its default.
pub(crate) fn prepare_listener(listener: &Socket, pools: Pools) {
    if can_unlock(listener) && initial_bytes(pools) < USUAL_BYTES {
        _ = listener.set_recv_buffer_size(initial_bytes(pools) / 2);
        lock_receive_buffer(listener.as_fd(), false);
    }
}

/// Whether so much of the budget is taken that quiet connections must return their growth.
pub(crate) fn is_scarce(total: &AtomicUsize, pools: Pools) -> bool {
    total.load(Relaxed) > pools.limit() as usize / GROWTH_SHARE / 16 * 9
}

pub(crate) fn has_input(socket: &Socket) -> bool {
    rustix::io::ioctl_fionread(socket).is_ok_and(|bytes| bytes > 0)
}

/// One connection's part of the budget.
pub(crate) struct ReceiveBuffer {
    /// The number of received bytes at which it may grow next.
    due_at: u64,
    checked_ms: Millis,
    bytes: usize,
    /// The size that the listener gave it, and that with which it was opened.
    initial_bytes: usize,
    opened_bytes: usize,
    /// The kernel chooses the size, which is charged as it grows.
    is_tuned: bool,
    /// The growth of all connections.
    total: Option<Arc<AtomicUsize>>,
}

/// For a connection outside the budget.
impl Default for ReceiveBuffer {
    fn default() -> Self {
        Self {
            due_at: u64::MAX,
            checked_ms: 0,
            bytes: 0,
            initial_bytes: 0,
            opened_bytes: 0,
            is_tuned: false,
            total: None,
        }
    }
}

impl ReceiveBuffer {
    /// Sizes both buffers of a new client among this many.
    pub(crate) fn open(
        socket: &Socket,
        pools: Pools,
        clients: usize,
        total: &Arc<AtomicUsize>,
    ) -> Self {
        let budget = pools.limit() as usize / GROWTH_SHARE;
        // Output waits in the node, where it is counted.
        let unsent = (budget / clients.max(256)).max(BYTES_MIN / 2);
        if unsent <= 1 << 20 {
            _ = socket.set_tcp_notsent_lowat(unsent as u32);
        }
        let bytes = socket.recv_buffer_size().unwrap_or(USUAL_BYTES);
        let is_early = total.load(Relaxed) < budget / 2;
        let opened_bytes = if is_early { bytes.max(USUAL_BYTES) } else { bytes };
        let is_tuned = is_early && !can_unlock(socket);
        let (initial_bytes, total) = (bytes, Some(Arc::clone(total)));
        let mut buffer =
            Self { due_at: 0, checked_ms: 0, bytes, initial_bytes, opened_bytes, is_tuned, total };
        if !is_tuned {
            buffer.resize(socket, opened_bytes);
        }
        buffer
    }

    #[inline]
    pub(crate) fn is_due(&self, received_bytes: u64) -> bool {
        received_bytes >= self.due_at
    }

    /// Grows the buffer if it has been filled and read in about a round trip of a long link.
    pub(crate) fn grow(
        &mut self,
        socket: &Socket,
        pools: Pools,
        now: (u64, Millis),
        is_bulk: bool,
    ) {
        let (received_bytes, now_ms) = now;
        let is_quick = self.due_at > 0 && now_ms <= self.checked_ms + ROUND_TRIP_MS;
        let budget = pools.limit() as usize / GROWTH_SHARE / 4 * if is_bulk { 4 } else { 3 };
        let left = budget.saturating_sub(self.total.as_ref().map_or(0, |it| it.load(Relaxed)));
        // Large windows stop growing long before small ones do.
        let is_affordable = |bytes: usize| bytes <= left / GROWTH_FACTOR;
        if self.is_tuned {
            let real = socket.recv_buffer_size().unwrap_or(0);
            self.charge(self.bytes.max(real));
            let is_capped = real >= self.bytes && !is_affordable(real);
            if can_unlock(socket) {
                lock_receive_buffer(socket.as_fd(), is_capped);
            } else if is_capped && self.total.as_ref().is_some_and(|it| is_scarce(it, pools)) {
                self.resize(socket, real.min(SETTABLE_BYTES));
            }
        } else if is_quick
            && self.bytes <= SETTABLE_BYTES
            && is_affordable(self.bytes * GROWTH_FACTOR)
        {
            self.resize(socket, self.bytes * GROWTH_FACTOR);
        }
        (self.due_at, self.checked_ms) = (received_bytes + self.bytes as u64 / 2, now_ms);
    }

    /// Returns its growth if it is empty, and has not been filled lately.
    pub(crate) fn shrink_if_quiet(&mut self, socket: &Socket, now_ms: Millis) {
        if self.bytes > self.opened_bytes
            && now_ms >= self.checked_ms + SLOW_MS
            && !has_input(socket)
        {
            self.resize(socket, self.opened_bytes);
            self.due_at = 0;
        }
    }

    /// Leaves the size to the kernel, for a link that carries the requests of many clients.
    pub(crate) fn exempt(&mut self, socket: &Socket) {
        if can_unlock(socket) || !self.is_tuned {
            self.resize(socket, self.bytes.max(SETTABLE_BYTES * GROWTH_FACTOR));
        }
        *self = Self::default();
    }

    fn resize(&mut self, socket: &Socket, bytes: usize) {
        _ = socket.set_recv_buffer_size(bytes / 2);
        set_window_clamp(socket.as_fd(), bytes);
        self.is_tuned = bytes > SETTABLE_BYTES && lock_receive_buffer(socket.as_fd(), false);
        self.charge(bytes);
    }

    fn charge(&mut self, bytes: usize) {
        let change = bytes.wrapping_sub(std::mem::replace(&mut self.bytes, bytes));
        self.total.iter().for_each(|total| _ = total.fetch_add(change, Relaxed));
    }
}

impl Drop for ReceiveBuffer {
    fn drop(&mut self) {
        self.charge(self.initial_bytes);
    }
}
