//! Credit before fan-out: output that clients have not asked for is queued only while it fits.
//!
//! Without credit the net role leaves its mailbox alone, and keeps sending. That delays the replies
//! to local producers, and then the apply role and the log, which slows down all others.
//!
//! Other clients wait too, so that must end. The pool disconnects receivers that have stopped
//! reading, and once the wait is *overdue*, those that are furthest behind.

use crate::engine::base::pools::Pool;
use crate::net::ring::Ring;
use crate::node::memory::gauge;
use crate::node::runtime::client_pressure::STALL_MS;
use crate::node::runtime::mailbox::Queued;
use crate::numbers::Millis;

use super::pool::ClientMemory;

/// The memory that is granted at a time.
const CREDIT_BYTES: usize = 256 << 10;

/// A delivery costs at least this much, since it may fill capacity that is not resident yet.
const DELIVERY_BYTES: usize = 64;

/// The output, summed over its receivers, after which the ring gets to send.
const PASS_BYTES: usize = 4 << 20;

/// The receivers may hold this share of the pool whatever else fills it, as a divisor.
const KEPT_SHARE: usize = 4;

/// For how long a lack of credit is assumed to last if nobody asks again.
const LACK_MS: Millis = 1000;

#[derive(Default)]
pub(crate) struct PushCredit {
    bytes: usize,
    /// The output that has been queued since the ring last sent.
    pass_bytes: usize,
    lack: Lack,
    /// Counts this role among the waiting ones.
    waiting: Option<Queued<()>>,
}

/// The time without credit, less the time with credit.
#[derive(Default)]
struct Lack {
    balance_ms: Millis,
    seen_ms: Millis,
    is_lacking: bool,
}

impl Lack {
    /// Returns whether the wait is overdue.
    fn record(&mut self, is_lacking: bool, now_ms: Millis) -> bool {
        let elapsed = now_ms - std::mem::replace(&mut self.seen_ms, now_ms);
        let without = if self.is_lacking { elapsed.min(LACK_MS) } else { 0 };
        let balance_ms = (self.balance_ms + without).saturating_sub(elapsed - without);
        (self.balance_ms, self.is_lacking) = (balance_ms.min(2 * STALL_MS), is_lacking);
        is_lacking && self.balance_ms >= STALL_MS
    }
}

impl PushCredit {
    #[inline]
    pub fn begin_pass(&mut self) {
        self.pass_bytes = 0;
    }

    #[inline]
    pub fn is_pass_full(&self) -> bool {
        self.pass_bytes >= PASS_BYTES
    }

    pub fn is_waiting(&self) -> bool {
        self.waiting.is_some()
    }

    /// Whether a delivery may start, which needs `bytes` as far as that is known.
    #[inline]
    pub fn covers(&mut self, bytes: usize, memory: &mut ClientMemory<'_>, ring: &Ring) -> bool {
        self.bytes > bytes || self.renew(bytes + CREDIT_BYTES, memory, ring)
    }

    /// Pays for what the ring has taken since it had this [`usage`].
    #[inline]
    pub fn pay(&mut self, (metered, unsent): (usize, usize), ring: &Ring) {
        let grown = ring.metered_bytes().saturating_sub(metered);
        self.bytes = self.bytes.saturating_sub(grown + DELIVERY_BYTES);
        self.pass_bytes += ring.unsent_bytes().saturating_sub(unsent);
    }

    #[cold]
    fn renew(&mut self, bytes: usize, memory: &mut ClientMemory<'_>, ring: &Ring) -> bool {
        memory.update_charge(ring);
        let ClientMemory { pool, clients, env, .. } = memory;
        let (ledger, now_ms) = (&env.shared.ledger, env.now.monotonic_ms);
        let size = ledger.pools().size(Pool::Clients) as usize;
        if ledger.room(Pool::Clients) < size {
            gauge::measure();
        }
        let can_drain = || {
            let receivers = clients.iter().filter(|it| it.gets_pushes());
            let queued: usize = receivers.map(|it| ring.queued_bytes(it.connection)).sum();
            queued.min(ring.metered_bytes()) > size / KEPT_SHARE / env.mailboxes.nets.len()
        };
        let is_lacking = !ledger.admits(Pool::Clients, bytes) && can_drain();
        if self.lack.record(is_lacking, now_ms) {
            pool.sheds_receivers_until_ms = now_ms + LACK_MS;
        }
        let waits = is_lacking && now_ms >= pool.sheds_receivers_until_ms;
        self.waiting = waits.then(|| Queued::new((), 1, &env.shared.net.pressure.waiting_roles));
        self.bytes = if waits { 0 } else { bytes };
        !waits
    }
}

#[inline]
pub(crate) fn usage(ring: &Ring) -> (usize, usize) {
    (ring.metered_bytes(), ring.unsent_bytes())
}

#[test]
fn a_wait_is_overdue_only_if_credit_is_lacking_for_most_of_the_time() {
    let overdue_ms = |percent: Millis| {
        let mut lack = Lack::default();
        (0..20 * STALL_MS).find(|ms| lack.record(ms % 100 < percent, *ms))
    };
    assert_eq!(overdue_ms(100), Some(STALL_MS));
    assert!(overdue_ms(75).is_some_and(|ms| ms <= 2 * STALL_MS));
    assert_eq!(overdue_ms(50), None);
}
