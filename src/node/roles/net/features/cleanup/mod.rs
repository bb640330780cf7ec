//! Removes a closed connection's replicated state: its watches, blocked command and locks.
//!
//! `RAFT.UNLOCK UNANSWERED` releases the lock that the engine last granted to a session. That
//! breaks mutual exclusion unless both of these hold:
//!
//! - The token can no longer reach the client. So the command is proposed only after the connection
//!   has closed.
//! - The grant belongs to the unanswered command, not to an earlier one. So it is proposed only if
//!   that command is a LOCK that has blocked or acquired the lock. If the connection closes while
//!   a LOCK is in flight, the decision waits for its outcome.
//!
//! In any other case the lock is held until its lease expires.

#[cfg(test)]
mod tests;

use std::collections::HashMap;

use crate::net::ring::Connection;
use crate::node::roles::net::client::Client;
use crate::node::roles::net::client::waits::Hold;
use crate::node::roles::net::env::Env;
use crate::node::roles::net::pass::reply_buffer::ClientReplies;
use crate::node::roles::net::pass::{Pass, proposals};
use crate::node::shared::mail::{Ended, HeldLocks, Segment};
use crate::numbers::Ticket;

#[derive(Default)]
pub(crate) struct SessionCleanup {
    /// Sessions whose cleanup has yet to be proposed.
    ended: Vec<Ended>,
    /// Each orphan has a pass in flight, so `uncommitted-bytes-max` bounds their number.
    orphans: HashMap<Connection, Orphan>,
}

/// A LOCK in flight whose connection has closed.
struct Orphan {
    session: u64,
    ticket: Ticket,
    locks: HeldLocks,
}

impl SessionCleanup {
    /// Whether nothing is left to propose.
    pub(crate) fn is_empty(&self) -> bool {
        self.ended.is_empty()
    }

    /// Cancels a session's blocking command, even one that has not blocked yet. It keeps its locks.
    pub(crate) fn cancel_blocking(&mut self, session: u64) {
        self.ended.push(Ended { session, insists: true, locks: HeldLocks::Stay });
    }

    /// The same for a session that carries on, whose later commands a retry could hit.
    pub(crate) fn try_unblock(&mut self, session: u64) {
        self.ended.push(Ended { session, insists: false, locks: HeldLocks::Stay });
    }

    /// Removes the session from all nodes. Precondition: nothing more is sent to its client.
    pub(crate) fn end_session(&mut self, client: &Client) {
        let session = client.session.id;
        let locks = match client.lock {
            _ if !client.session.locks => HeldLocks::Stay,
            Some(_) if client.session.is_blocked => HeldLocks::EndUnanswered,
            Some(ticket) if *client.hold() == Hold::Blocking => {
                let orphan = Orphan { session, ticket, locks: HeldLocks::End };
                self.orphans.insert(client.connection, orphan);
                HeldLocks::Stay
            }
            _ => HeldLocks::End,
        };
        self.ended.push(Ended { session, insists: true, locks });
    }

    /// Looks for the outcome of a LOCK in the replies to a closed connection. No command follows
    /// the LOCK, so the last segment of its pass decides.
    #[cold]
    pub(crate) fn on_orphaned_replies(
        &mut self,
        ticket: Ticket,
        segment: &Segment,
        replies: &ClientReplies<'_>,
    ) {
        let Some(orphan) = self.orphans.get_mut(&segment.connection) else { return };
        if orphan.ticket == ticket {
            let has_token = !segment.cut && ends_with_integer(&replies.to_bytes());
            orphan.locks = match segment.waits || has_token {
                true => HeldLocks::EndUnanswered,
                false => HeldLocks::End,
            };
        }
    }

    /// Releases the locks of the orphans in passes up to `ticket`, which are now answered.
    #[inline]
    pub(crate) fn settle_orphans(&mut self, ticket: Ticket) {
        if self.orphans.is_empty() {
            return;
        }
        let settled = self.orphans.extract_if(|_, orphan| orphan.ticket <= ticket);
        for (_, Orphan { session, locks, .. }) in settled {
            self.ended.push(Ended { session, insists: true, locks });
        }
    }

    /// Queues the cleanups of an aborted pass again.
    pub(crate) fn retry(&mut self, aborted: &[Ended]) {
        self.ended.extend(aborted.iter().filter(|ended| ended.insists));
    }

    /// Adds the queued cleanups to the pass.
    #[inline]
    pub(crate) fn propose(&mut self, pass: &mut Pass, env: &Env) {
        if self.ended.is_empty() {
            return;
        }
        if !env.is_serving() {
            // The cluster drops all sessions of a removed member by itself.
            return self.ended.clear();
        }
        for ended in std::mem::take(&mut self.ended) {
            proposals::reset_session(ended, pass, env);
        }
    }
}

/// Whether the last reply is an integer. Precondition: it is a single line, as LOCK's replies are.
fn ends_with_integer(replies: &[u8]) -> bool {
    let last_line = replies.trim_ascii_end().rsplit(|byte| *byte == b'\n').next();
    last_line.is_some_and(|line| line.starts_with(b":"))
}
