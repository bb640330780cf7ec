//! The measurements that the roles share in order to follow the [rule](crate::node::memory::rule).

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::node::memory::rule::Usage;
use crate::node::shared::Shared;
use crate::numbers::Millis;

/// Less output than this is not worth a check or a wait.
pub(crate) const SMALL_OUTPUT_BYTES: usize = 256 << 10;

#[derive(Default)]
pub(crate) struct ClientPressure {
    /// Large replies in the mailboxes of net roles.
    pub(crate) undelivered_bytes: Arc<AtomicUsize>,
    /// The output in their rings. What several clients share counts once.
    pub(crate) unsent_bytes: AtomicUsize,
    /// The parts of that which are large replies to writes, and push messages. They are upper
    /// bounds, and exact only while memory is tight.
    pub(crate) unread_reply_bytes: Arc<AtomicUsize>,
    pub(crate) unread_push_bytes: Arc<AtomicUsize>,
    /// The output of the clients that have yet to read what they have popped, and the part of that
    /// whose clients make no progress, as of the last surveys.
    pub(crate) popped_bytes: Arc<AtomicUsize>,
    pub(crate) stuck_bytes: Arc<AtomicUsize>,
    /// The unsent output of those that do make progress.
    pub(crate) delivering_bytes: Arc<AtomicUsize>,
    /// The replies that parked reads need, and those that resubmitted reads have been granted.
    pub(crate) parked_bytes: Arc<AtomicUsize>,
    pub(crate) granted_bytes: Arc<AtomicUsize>,
    /// What the first waiting client of each net role needs.
    pub(crate) claimed_bytes: Arc<AtomicUsize>,
    pub(crate) share_bytes: Arc<AtomicUsize>,
    /// What roles have paused for or hold publishers for, and what has not fit as it arrived.
    pub(crate) paused_bytes: Arc<AtomicUsize>,
    /// What the admitted writes will allocate for copies of their large arguments.
    pub(crate) copy_bytes: Arc<AtomicUsize>,
    /// What clients hold and will free without a further grant, as of the last surveys.
    pub(crate) draining_bytes: Arc<AtomicUsize>,
    /// The part of that which is plain clients' requests, and waits for remote sessions.
    pub(crate) forwarded_bytes: Arc<AtomicUsize>,
    /// The buffers of slow clients for which a cache should shrink.
    pub(crate) displacing_bytes: Arc<AtomicUsize>,
    /// By how much the receive buffers of sockets have grown.
    pub(crate) socket_bytes: Arc<AtomicUsize>,
    /// The apply role can wait no longer, so clients lose their connections despite their progress.
    pub(crate) is_urgent: AtomicBool,
    eviction: Mutex<ClientEviction>,
}

/// Lets a parked read run again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Grant {
    /// This much is reserved. The read is parked again if its reply has grown far beyond that.
    Reserved(usize),
    /// Waiting cannot help, so the read gets its reply or an error.
    Final,
}

/// How the net roles agree on which clients to disconnect for lack of memory.
#[derive(Default)]
pub(crate) struct ClientEviction {
    /// Per net role: at least the size of its largest client that it may disconnect.
    pub(crate) largest: Vec<usize>,
    pub(crate) release: Option<Release>,
}

/// The memory of disconnected clients counts as free while it returns to the system, so that no
/// further client is disconnected for the same shortage.
#[derive(Clone, Copy)]
pub(crate) struct Release {
    /// What the process will then use.
    pub(crate) in_use: usize,
    pub(crate) until_ms: Millis,
    /// Above this, the process cannot wait. Time alone must not decide that: a role's clock stands
    /// still during its turn, and the remaining clients may not be able to reuse what was freed.
    pub(crate) in_use_max: usize,
}

impl ClientPressure {
    pub(crate) fn eviction(&self) -> MutexGuard<'_, ClientEviction> {
        self.eviction.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The output that is worth waiting for: it will reach a socket, or be dropped with its client.
    pub(crate) fn output_bytes(&self) -> usize {
        let unsent = self.unsent_bytes.load(Relaxed).saturating_sub(self.stuck_bytes.load(Relaxed));
        self.undelivered_bytes.load(Relaxed) + unsent
    }
}

impl Shared {
    /// `built` is the size of the replies that the caller has not handed over yet.
    pub(crate) fn memory_usage(&self, built: usize) -> Usage {
        let pressure = &self.net.pressure;
        let uncharged = built + pressure.undelivered_bytes.load(Relaxed);
        Usage {
            claimed: pressure.claimed_bytes.load(Relaxed),
            share_used: pressure.share_bytes.load(Relaxed),
            ..self.ledger.usage(pressure.granted_bytes.load(Relaxed), uncharged)
        }
    }
}
