//! Ends the replicated part of a session when its connection closes: watches, waits and locks.
//!
//! `RAFT.UNLOCK UNANSWERED` frees the lock that the engine granted last to a session. That breaks
//! mutual exclusion unless both of these hold:
//!
//! - The token can no longer reach the client. So it is sent only for a closed connection.
//! - The grant belongs to the unanswered command, not to an earlier one. So it is sent only if that
//!   command is a LOCK that has blocked or has taken the lock. If the connection closes while a
//!   LOCK is in flight, the session's locks are settled once the outcome is known.
//!
//! In any other case the lock lasts as long as its lease.

use std::collections::HashMap;
use std::sync::atomic::Ordering::Release;

use crate::level::Feature;
use crate::net::ring::Connection;
use crate::numbers::Ticket;

use super::sending::Letter;
use super::{Block, Client, NetRole};
use crate::node::runtime::mailbox::{Ended, HeldLocks, Segment};

/// A LOCK with WAIT or ONCLOSE that was submitted to the log.
#[derive(Clone, Copy)]
pub(super) struct SubmittedLock {
    /// The pass that contains it.
    ticket: Ticket,
    /// The engine distinguishes a renewal from a new grant. Both reply with a token.
    spares_renewals: bool,
}

/// A LOCK in flight whose connection has closed.
struct Orphan {
    session: u64,
    lock: SubmittedLock,
    locks: HeldLocks,
}

/// What a net role still owes to the cluster for its sessions.
#[derive(Default)]
pub(super) struct Closing {
    /// Each has a pass in flight, so `uncommitted-bytes-max` bounds them.
    orphans: HashMap<Connection, Orphan>,
    /// Blocked commands, also of closed connections, whose end apply has yet to report. Each may
    /// still leave an element to return.
    pub blocked: usize,
    /// The node stops, and could not commit the end of a session. Waiting for that is futile.
    pub has_failed: bool,
    is_drained: bool,
}

impl NetRole {
    /// Describes a LOCK that is being added to the current pass.
    pub(super) fn submitted_lock(&self) -> SubmittedLock {
        let spares_renewals = self.shared.level().has(Feature::SafeRenewals);
        SubmittedLock { ticket: self.next_ticket, spares_renewals }
    }

    /// Makes all nodes end the wait of a session, even one that has yet to begin. Its locks stay.
    pub(super) fn end_wait(&mut self, session: u64) {
        self.ended.push(Ended { session, insists: true, locks: HeldLocks::Stay });
    }

    /// Makes all nodes forget the session. Precondition: nothing more is sent to its client.
    pub(super) fn end_session(&mut self, client: &Client) {
        let session = client.session.id;
        let locks = match client.lock {
            _ if !client.session.locks => HeldLocks::Stay,
            Some(_) if client.session.is_blocked => HeldLocks::EndUnanswered,
            Some(lock) if client.block == Block::Waiting => {
                let orphan = Orphan { session, lock, locks: HeldLocks::End };
                self.closing.orphans.insert(client.connection, orphan);
                HeldLocks::Stay
            }
            _ => HeldLocks::End,
        };
        self.ended.push(Ended { session, insists: true, locks });
    }

    /// Looks for the outcome of a LOCK in the replies to a closed connection. No command follows
    /// the LOCK, so the last segment of its pass decides.
    #[cold]
    pub(super) fn note_orphaned(&mut self, ticket: Ticket, segment: &Segment, reply: &Letter<'_>) {
        let Some(orphan) = self.closing.orphans.get_mut(&segment.connection) else { return };
        if orphan.lock.ticket == ticket {
            let has_token = !segment.cut && ends_with_integer(&reply.flat());
            orphan.locks = match segment.waits || has_token && orphan.lock.spares_renewals {
                true => HeldLocks::EndUnanswered,
                false => HeldLocks::End,
            };
        }
    }

    /// Ends the locks of closed connections whose passes up to `ticket` are answered.
    #[inline]
    pub(super) fn settle_orphans(&mut self, ticket: Ticket) {
        if self.closing.orphans.is_empty() {
            return;
        }
        let settled = self.closing.orphans.extract_if(|_, orphan| orphan.lock.ticket <= ticket);
        for (_, Orphan { session, locks, .. }) in settled {
            self.ended.push(Ended { session, insists: true, locks });
        }
    }

    /// Lets a stopping node exit once this role has no clients, and the cluster has committed what
    /// they left behind. Otherwise their locks would stay and their elements would be lost.
    #[cold]
    pub(super) fn report_if_drained(&mut self) {
        let is_committed = self.outstanding_bytes == 0
            && self.ended.is_empty()
            && self.undelivered.is_empty()
            && self.closing.blocked == 0;
        if !self.closing.is_drained
            && (is_committed || self.closing.has_failed)
            && self.clients.iter().all(Option::is_none)
        {
            self.closing.is_drained = true;
            self.shared.net.drained_nets.fetch_add(1, Release);
        }
    }
}

/// Whether the last reply is an integer. Precondition: it is a single line, as those of LOCK are.
fn ends_with_integer(replies: &[u8]) -> bool {
    let last_line = replies.trim_ascii_end().rsplit(|byte| *byte == b'\n').next();
    last_line.is_some_and(|line| line.starts_with(b":"))
}

#[cfg(test)]
mod tests;
