//! The requests of one recorded client, which stay in order and in their database.

use std::collections::VecDeque;

use mayfly::net::ring::{Connection, Ring};

use super::tally::{Pending, Tally};
use crate::protocol::reply::{self, Reply, Scanner};
use crate::workload::load::Load;
use crate::workload::model::Model;
use crate::workload::replay::filter::Kind;
use crate::workload::suite;

/// How long a blocking command may hold up a replay.
const BLOCKED_NS_MAX: u64 = 1_000_000_000;

/// The same if the client's last one was cancelled too, as when its queue is empty on this server.
const BLOCKED_AGAIN_NS_MAX: u64 = 10_000_000;

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Transaction {
    #[default]
    None,
    Open,
    /// Its connection is gone. The remaining commands must not run on their own.
    Lost,
}

#[derive(Default)]
pub struct Session {
    /// Stays set until the ring reports the end of the connection.
    pub connection: Option<Connection>,
    /// Selects one of the servers.
    pub server: usize,
    pub queued: VecDeque<Pending>,
    pub in_flight: VecDeque<Pending>,
    /// When it last sent or received.
    pub active_ns: u64,
    /// From when it is connected until either side closes.
    pub is_open: bool,
    /// The recording is between its MULTI and EXEC. `transaction` follows what has been sent.
    pub expects_exec: bool,
    scanner: Scanner,
    /// Replies to the greeting or to SELECT. Requests wait for them, or a refusal would let them
    /// run as another user or in another database.
    setup_replies: u32,
    database: Option<u32>,
    transaction: Transaction,
    /// The transaction has a SELECT, which takes effect only if EXEC succeeds.
    has_queued_select: bool,
    /// When its last blocking command ended. The next request was not due before.
    unblocked_ns: u64,
    was_cancelled: bool,
}

impl Session {
    /// Whether closing its connection loses nothing.
    pub fn is_idle(&self) -> bool {
        self.queued.is_empty() && self.in_flight.is_empty() && self.transaction == Transaction::None
    }

    /// Whether it waits for the server, rather than for the file or for another client.
    pub fn is_busy(&self) -> bool {
        self.in_flight.front().map_or(!self.queued.is_empty(), |it| !blocks(it))
    }

    pub fn on_connected(&mut self, ring: &mut Ring, load: &Load) {
        let Some(output) = self.connection.and_then(|it| ring.output(it)) else { return };
        output.extend_from_slice(&load.greeting.bytes);
        (self.is_open, self.setup_replies, self.database) = (true, load.greeting.replies, Some(0));
        self.scanner = Scanner::default();
    }

    /// Sends as many of the queued requests as it may.
    pub fn send(&mut self, ring: &mut Ring, load: &Load, tally: &mut Tally, now: u64) {
        let Some(connection) = self.connection.filter(|_| self.is_open) else { return };
        let Some(output) = ring.output(connection) else { return };
        while self.setup_replies == 0
            && self.in_flight.len() < load.pipeline
            && !self.in_flight.back().is_some_and(blocks)
            && let Some(database) = self.queued.front().map(|it| it.request.database)
        {
            if self.transaction == Transaction::Lost {
                self.fail_next(None, tally, now);
            } else if self.database.replace(database) != Some(database) {
                output.extend(suite::encode(&["SELECT".to_owned(), database.to_string()]));
                self.setup_replies = 1;
                self.has_queued_select |= self.transaction == Transaction::Open;
            } else if let Some(mut next) = self.take_next(tally) {
                tally.recorder.count_sent(now, output, |it| next.request.append_to(it));
                tally.summary.shifted_deadlines += u64::from(next.request.deadline.is_some());
                next.due_ns = match load.model() {
                    Model::Open => next.due_ns.max(self.unblocked_ns),
                    Model::Closed => now,
                };
                (next.sent_ns, self.active_ns) = (now, now);
                self.in_flight.push_back(next);
            }
        }
        ring.flush(connection);
    }

    fn take_next(&mut self, tally: &mut Tally) -> Option<Pending> {
        let mut next = self.queued.pop_front()?;
        tally.unsent -= 1;
        match next.request.kind {
            Kind::Multi => self.transaction = Transaction::Open,
            Kind::End => {
                self.transaction = Transaction::None;
                if std::mem::take(&mut self.has_queued_select) {
                    self.database = None;
                }
            }
            Kind::Blocking if self.transaction == Transaction::Open => {
                next.request.kind = Kind::Ordinary;
            }
            _ => {}
        }
        Some(next)
    }

    fn fail_next(&mut self, reply: Option<&[u8]>, tally: &mut Tally, now: u64) {
        if let Some(next) = self.take_next(tally) {
            tally.on_error(next, reply, now);
        }
        self.lose_transaction();
    }

    fn lose_transaction(&mut self) {
        if self.transaction == Transaction::Open {
            self.transaction = Transaction::Lost;
        }
    }

    pub fn on_received(&mut self, ring: &mut Ring, bytes: &[u8], tally: &mut Tally, now: u64) {
        self.active_ns = now;
        let mut scanner = std::mem::take(&mut self.scanner);
        let scanned = scanner.scan(bytes, |reply| {
            self.is_open = self.is_open && self.on_reply(reply, tally, now);
        });
        self.scanner = scanner;
        if scanned.is_err() || !self.is_open {
            self.close(ring);
        }
    }

    /// Returns whether the connection is still usable.
    fn on_reply(&mut self, reply: Reply<'_>, tally: &mut Tally, now: u64) -> bool {
        let is_error = reply.kind == reply::Kind::Error;
        let Some(pending) = self.in_flight.pop_front() else {
            let Some(left) = self.setup_replies.checked_sub(1) else { return false };
            self.setup_replies = left;
            if is_error {
                self.fail_next(Some(reply.head), tally, now);
            }
            return !is_error;
        };
        if blocks(&pending) {
            (self.unblocked_ns, self.was_cancelled) = (now, false);
        }
        match is_error {
            true => tally.on_error(pending, Some(reply.head), now),
            false => tally.on_ok(pending, reply.kind == reply::Kind::Nil, now),
        }
        true
    }

    /// Ends a blocking command that holds up the client's next one, or the end of the replay. What
    /// unblocked it in the recording may never come.
    pub fn cancel_if_overdue(
        &mut self,
        ring: &mut Ring,
        end_ns: Option<u64>,
        tally: &mut Tally,
        now: u64,
    ) {
        let Some(due_ns) = self.queued.front().map(|it| it.due_ns).or(end_ns) else { return };
        let grace_ns = if self.was_cancelled { BLOCKED_AGAIN_NS_MAX } else { BLOCKED_NS_MAX };
        if now >= due_ns.max(self.active_ns) + grace_ns
            && let Some(blocked) = self.in_flight.pop_front_if(|it| blocks(it))
        {
            tally.on_cancelled(blocked, now);
            (self.unblocked_ns, self.was_cancelled) = (now, true);
            self.close(ring);
        }
    }

    pub fn close(&mut self, ring: &mut Ring) {
        self.is_open = false;
        if let Some(connection) = self.connection {
            ring.close(connection);
        }
    }

    /// The requests in flight may have run, so they are not sent again.
    pub fn on_gone(&mut self, tally: &mut Tally, now: u64) {
        (self.connection, self.is_open) = (None, false);
        self.server += 1;
        self.in_flight.drain(..).for_each(|lost| tally.on_error(lost, None, now));
        self.lose_transaction();
    }
}

fn blocks(pending: &Pending) -> bool {
    pending.request.kind == Kind::Blocking
}
