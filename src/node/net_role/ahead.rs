//! How far the commands of a client run ahead of its reading.
//!
//! A client may send a thousand commands at once and read nothing, and the replies to a few of them
//! may be more than anybody can hold. So a client has only that many unanswered commands whose
//! replies can be of any size as would fit into [`CLIENT_OUTPUT_SOFT_BYTES`], if they are like the
//! last ones. What comes on top of that:
//!
//! - A read joins the pass as one that may stay undone. Apply runs it only as long as the replies
//!   fit, and returns the rest ([`Undone`]), to be run when the client has read. Until then, of
//!   this client only more reads in the same pass may follow.
//! - Any other such command waits until all earlier ones are answered.
//!
//! However short the replies, a client has at most [`COMMANDS_UNANSWERED_MAX`] commands under way,
//! so that long pipelines take turns.
//!
//! A hard limit of `client-output-buffer-limit` is a bound too. Where it is set, nothing is held
//! back, and clients above it are closed.

use crate::engine::command::{CommandSpec, Handler, SessionCommand};
use crate::limits::{
    BATCH_BYTES_MAX, CLIENT_OUTPUT_SOFT_BYTES, COMMANDS_AHEAD_MAX, COMMANDS_UNANSWERED_MAX,
};
use crate::net::ring::{Connection, Ring};
use crate::numbers::Ticket;

use super::{Block, Client, NetRole, client_mut};
use crate::node::runtime::mailbox::{Source, Step, Undone};

/// The unanswered commands of a client whose replies can be of any size.
#[derive(Default)]
pub(super) struct Ahead {
    /// Their number, since all were answered the last time.
    commands: u32,
    /// Bytes of replies since then.
    bytes: usize,
    /// How many commands there may be. 0 for a new client, of whose replies nothing is known.
    commands_max: u32,
    /// The last pass that has reads which may stay undone; 0 if all are answered.
    open: Ticket,
    /// How many commands the client had sent when all were answered the last time.
    answered: u64,
    undone: Option<Box<Undone>>,
}

impl Ahead {
    /// Counts a command that joins the pass `ticket`.
    #[inline]
    pub fn add(&mut self, is_write: bool, ticket: Ticket) {
        self.commands += 1;
        if self.commands > self.commands_max && !is_write {
            self.open = ticket;
        }
    }

    /// Counts bytes of replies.
    #[inline]
    pub fn note(&mut self, bytes: usize) {
        self.bytes += bytes;
    }

    /// All `sent` commands of the client are answered. Their replies tell what to expect of the
    /// next.
    #[inline]
    pub fn settle(&mut self, sent: u64) {
        const SMALL_BYTES: usize = CLIENT_OUTPUT_SOFT_BYTES / COMMANDS_AHEAD_MAX as usize;
        if self.commands > 0 {
            self.commands_max = match self.bytes {
                bytes if bytes <= self.commands as usize * SMALL_BYTES => COMMANDS_AHEAD_MAX,
                bytes => (CLIENT_OUTPUT_SOFT_BYTES / (bytes / self.commands as usize)) as u32,
            };
        }
        self.commands = 0;
        self.bytes = 0;
        self.open = Ticket::default();
        self.answered = sent;
    }

    /// Whether there are as many commands as there may be.
    #[inline]
    pub fn is_full(&self) -> bool {
        self.commands >= self.commands_max && self.commands > 0
    }

    /// Whether reads that join the pass `ticket` now may stay undone.
    #[inline]
    pub fn may_stay(&self, ticket: Ticket) -> bool {
        self.open == ticket
    }

    /// Whether nothing of a client that has sent `sent` commands may join the pass `ticket`: reads
    /// of an earlier one may stay undone, or there are too many commands.
    #[inline]
    pub fn is_held(&self, ticket: Ticket, sent: u64) -> bool {
        self.open != Ticket::default() && self.open != ticket
            || sent - self.answered >= COMMANDS_UNANSWERED_MAX
    }

    /// Drops the commands that are kept. Precondition: the client is closed.
    pub fn forget_undone(&mut self) {
        self.undone = None;
    }

    /// Bytes of commands that are kept until the client has read.
    pub fn kept_bytes(&self) -> usize {
        self.undone.as_ref().map_or(0, |undone| undone.bytes())
    }
}

impl NetRole {
    /// Blocks a client until all its commands are answered. Returns whether any is not.
    #[cold]
    pub(super) fn await_answers(&mut self, ring: &mut Ring, client: &mut Client) -> bool {
        let has_to_wait = client.outstanding > 0;
        match has_to_wait {
            true => self.block(ring, client, Block::Barrier),
            false => client.ahead.settle(client.session.commands),
        }
        has_to_wait
    }

    /// Holds a command back if its client has as many unanswered ones as it may have, unless it is
    /// a read, or has a short reply. Returns whether it is held back.
    #[cold]
    pub(super) fn is_too_far_ahead(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        spec: &'static CommandSpec,
        words: &[&[u8]],
    ) -> bool {
        let is_queued = client.session.transaction.is_some();
        let is_read = matches!(spec.handler, Handler::Engine(_))
            && !spec.changes(words)
            && !spec.may_block(words)
            && !is_queued;
        let is_exec = matches!(spec.handler, Handler::Session(SessionCommand::Exec));
        let is_long = is_exec || spec.gives_data() && !is_queued;
        let may_follow = match client.ahead.may_stay(self.next_ticket) {
            true => is_read,
            false => is_read || !is_long,
        };
        !may_follow && self.await_answers(ring, client)
    }

    /// Takes back what apply has not run.
    pub(super) fn keep_undone(&mut self, ring: &mut Ring, undone: Undone) {
        let connection = undone.connection;
        let Some(client) = client_mut(&mut self.clients, connection) else { return };
        client.ahead.undone = Some(Box::new(undone));
        // CLIENT REPLY may have dropped the replies. Then nothing is left to be read.
        if ring.queued_bytes(connection) == 0 {
            self.run_undone(connection);
        }
    }

    /// Has apply run what it has left undone, now that the client has read.
    pub(super) fn run_undone(&mut self, connection: Connection) {
        let Some(client) = client_mut(&mut self.clients, connection) else { return };
        let Some(undone) = client.ahead.undone.take() else { return };
        let Undone { steps, reads, canned, .. } = *undone;
        client.outstanding -= steps.len() as u32;
        client.ahead.open = self.next_ticket;
        self.gathering.pending.reads.append(&reads);
        self.gathering.pending.canned.extend_from_slice(&canned);
        for Step { protocol, source, count, tracks, .. } in steps {
            client.outstanding += self.gathering.step(connection, protocol, source, count, tracks);
            if source == Source::Reads {
                self.gathering.let_stay();
            }
        }
        if self.gathering.bytes() >= BATCH_BYTES_MAX {
            self.close_pass();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many commands a client may have unanswered after `count` replies of this size.
    fn after(count: u32, bytes: usize) -> u32 {
        let mut ahead = Ahead::default();
        (0..count).for_each(|_| ahead.add(true, Ticket(1)));
        ahead.note(count as usize * bytes);
        ahead.settle(count.into());
        assert!(!ahead.is_full());
        ahead.commands_max
    }

    #[test]
    fn the_last_replies_tell_how_many_may_be_under_way() {
        let found = [10, 4 << 10, 64 << 10, 1 << 20, 2 << 20].map(|bytes| after(3, bytes));
        assert_eq!(found, [COMMANDS_AHEAD_MAX, COMMANDS_AHEAD_MAX, 16, 1, 0]);
    }

    #[test]
    fn reads_above_that_may_stay_until_all_is_answered() {
        let mut ahead = Ahead { commands_max: 2, ..Ahead::default() };
        ahead.add(false, Ticket(7));
        ahead.add(true, Ticket(7));
        assert!(ahead.is_full() && !ahead.may_stay(Ticket(7)) && !ahead.is_held(Ticket(8), 2));
        ahead.add(false, Ticket(7));
        assert!(ahead.may_stay(Ticket(7)));
        assert!(!ahead.is_held(Ticket(7), 3) && ahead.is_held(Ticket(8), 3));
        ahead.settle(3);
        assert!(!ahead.is_full() && !ahead.is_held(Ticket(8), 3));
        assert!(ahead.is_held(Ticket(8), 3 + COMMANDS_UNANSWERED_MAX));
    }
}
