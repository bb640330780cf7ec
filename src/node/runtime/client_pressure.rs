//! How the roles cooperate while the clients pool is full.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::numbers::Millis;

/// A client that holds memory which others need may go without progress for this long.
pub(crate) const STALL_MS: Millis = 3000;

/// Less output than this is not worth a check or a wait.
pub(crate) const SMALL_OUTPUT_BYTES: usize = 256 << 10;

#[derive(Default)]
pub(crate) struct ClientPressure {
    /// Large replies in the mailboxes of net roles.
    pub undelivered_bytes: Arc<AtomicUsize>,
    /// The output in their rings. What several clients share counts once.
    pub unsent_bytes: AtomicUsize,
    /// The replies that parked reads need, and those that resubmitted reads have been granted.
    pub parked_bytes: Arc<AtomicUsize>,
    pub granted_bytes: Arc<AtomicUsize>,
    /// The number of large parked reads that smaller replies must make way for.
    pub starving_reads: Arc<AtomicUsize>,
    /// The number of roles that stand still until clients have read some output.
    pub waiting_roles: Arc<AtomicUsize>,
    /// What the apply role needs the pool to free, even within its allowance.
    pub wanted_bytes: AtomicUsize,
    /// The apply role can wait no longer, so clients lose their connections despite their progress.
    pub is_urgent: AtomicBool,
    eviction: Mutex<ClientEviction>,
}

/// How the net roles agree on which clients to disconnect for lack of memory.
#[derive(Default)]
pub(crate) struct ClientEviction {
    /// Per net role: at least the size of its largest client that it may disconnect.
    pub largest: Vec<usize>,
    /// What the clients pool could hold at a recent eviction. It may hold that much until the
    /// memory is released, so that no further client is disconnected for the same shortage.
    pub allowance: usize,
    pub released_at_ms: u64,
    /// Above this use of memory, the process cannot wait for that.
    pub in_use_max: u64,
}

impl ClientEviction {
    /// Whether `allowance` still holds. Time alone must not decide that: a role's clock stands
    /// still during its turn, and the remaining clients may not be able to reuse what was freed.
    pub fn is_releasing(&self, now_ms: Millis, in_use: u64) -> bool {
        now_ms < self.released_at_ms && in_use <= self.in_use_max
    }
}

impl ClientPressure {
    pub fn eviction(&self) -> MutexGuard<'_, ClientEviction> {
        self.eviction.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The output that has yet to reach a socket.
    pub fn output_bytes(&self) -> usize {
        self.undelivered_bytes.load(Relaxed) + self.unsent_bytes.load(Relaxed)
    }
}
