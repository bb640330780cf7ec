//! Measures whether a client's buffers pass or stay.

use crate::net::ring::Ring;
use crate::node::memory::rule::{FREE_BYTES, Pace};
use crate::numbers::Millis;

use super::Client;
use super::waits::Hold;

/// The request that a client was sending at some moment, or the output that it had yet to read.
#[derive(Clone, Copy)]
pub(crate) enum Transfer {
    Input { commands: u64, received: usize },
    Output { end: u64 },
}

impl Transfer {
    pub(crate) fn input(client: &Client) -> Self {
        Self::Input { commands: client.session.commands, received: client.request_bytes() }
    }

    pub(crate) fn output(ring: &Ring, client: &Client, bytes: usize) -> Self {
        Self::Output { end: ring.sent_bytes(client.connection) + bytes as u64 }
    }

    pub(crate) fn is_unfinished(self, ring: &Ring, client: &Client) -> bool {
        let Client { connection, session, .. } = client;
        match self {
            Self::Input { commands, received } => {
                client.request_bytes() >= received.max(1)
                    && (session.commands == commands || session.transaction.is_some())
            }
            Self::Output { end } => {
                ring.sent_bytes(*connection) < end
                    && (client.outstanding > 0 || ring.queued_bytes(*connection) > 0)
            }
        }
    }
}

#[derive(Default)]
pub(crate) struct PaceRecord {
    /// What the node is waiting for, and since when.
    awaited: Option<(Transfer, Millis)>,
    /// The bytes that the client will have transferred when its last slow transfer ends.
    slow_until: Option<u64>,
}

impl Client {
    /// Whether one of its transfers has taken `slow_ms`, as far as these calls have seen. The time
    /// in which the node does not read its input does not count.
    pub(crate) fn check_slow(&mut self, ring: &Ring, now_ms: Millis, slow_ms: Millis) -> bool {
        let queued = ring.queued_bytes(self.connection);
        let is_sending = *self.hold() == Hold::None
            && (self.partial_argument.is_some()
                || self.request_bytes().max(self.input.capacity()) > FREE_BYTES);
        let current = match queued {
            0 => is_sending.then(|| Transfer::input(self)),
            _ => Some(Transfer::output(ring, self, queued)),
        };
        let earlier = self.pace.awaited.filter(|it| it.0.is_unfinished(ring, self));
        self.pace.awaited = current.map(|it| earlier.unwrap_or((it, now_ms)));
        let is_slow = self.pace.awaited.is_some_and(|it| now_ms >= it.1 + slow_ms);
        if is_slow {
            self.pace.slow_until = Some(self.transferred_bytes(ring) + queued as u64);
        }
        is_slow
    }

    /// How long its current transfer has taken, as of [`Self::check_slow`].
    pub(crate) fn transfer_ms(&self, now_ms: Millis) -> Millis {
        self.pace.awaited.map_or(0, |(_, since_ms)| now_ms - since_ms)
    }

    pub(crate) fn pace_for(&self, ring: &Ring, bytes: usize) -> Pace {
        let finished = self.transferred_bytes(ring).saturating_sub(self.input_bytes() as u64);
        // The size of a reply is only an estimate.
        match self.pace.slow_until {
            since if finished >= since.unwrap_or(0) + bytes as u64 / 2 => Pace::Fast,
            Some(_) => Pace::Slow,
            None => Pace::Unknown,
        }
    }

    fn transferred_bytes(&self, ring: &Ring) -> u64 {
        self.session.totals.received_bytes + ring.sent_bytes(self.connection)
    }
}
