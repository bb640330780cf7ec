//! Tracks the replies to a client's writes: how large the next will be, and which are unread.

use super::Client;
use crate::base::limits::CLIENT_OUTPUT_SOFT_BYTES;
use crate::net::ring::Ring;
use crate::node::memory::rule::SMALL_REPLY_BYTES;

/// Fewer small replies in a row prove nothing: a worker gets them while its queue is empty.
const SMALL_ROUNDS: u8 = 15;

/// The likely size of the reply to a write that returns data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Expected {
    /// The client has had few such replies, and no large one.
    Guess(usize),
    Small,
    Large(usize),
}

impl Expected {
    /// `others` is what other clients have got.
    pub(crate) fn guess(others: usize) -> Self {
        Self::Guess(others.max(CLIENT_OUTPUT_SOFT_BYTES))
    }
}

impl Default for Expected {
    fn default() -> Self {
        Self::guess(0)
    }
}

#[derive(Default)]
pub(crate) struct WriteReplies {
    pub(crate) expected: Expected,
    small_rounds: u8,
    /// The writes that return data in the current round, and the size of their large replies.
    writes: usize,
    bytes: usize,
    /// The position in the client's output at which the last of those replies ends.
    end: u64,
    /// The same for the last reply of any size that may contain popped data.
    popped_end: u64,
    /// The hash of the key from which it has last asked for data while memory was tight.
    pub(crate) source: u64,
    /// One of them has caused output for subscribers or blocked clients.
    pub(crate) has_fed: bool,
}

impl WriteReplies {
    /// Counts a write that returns data. Returns the likely size of its reply, or 0 if it is small.
    #[inline]
    pub(crate) fn add(&mut self) -> usize {
        self.writes += 1;
        match self.expected {
            Expected::Small => 0,
            Expected::Guess(bytes) | Expected::Large(bytes) => bytes,
        }
    }

    #[inline]
    pub(crate) fn are_awaited(&self) -> bool {
        self.writes > 0
    }

    /// Whether its next script is likely to cause such output. That of a new client may.
    pub(crate) fn may_feed(&self) -> bool {
        self.has_fed || self.small_rounds == 0 && matches!(self.expected, Expected::Guess(_))
    }

    /// Counts large replies that end at this position in the client's output.
    pub(crate) fn count(&mut self, bytes: usize, end: u64) {
        self.bytes += bytes;
        self.end = end;
    }

    /// Precondition: all of the client's writes are answered.
    #[inline]
    pub(crate) fn end_round(&mut self) {
        if self.are_awaited() {
            if self.bytes > self.writes * SMALL_REPLY_BYTES {
                (self.expected, self.small_rounds) = (Expected::Large(self.bytes / self.writes), 0);
            } else if self.small_rounds < SMALL_ROUNDS {
                self.small_rounds += 1;
            } else {
                self.expected = Expected::Small;
            }
            (self.writes, self.bytes) = (0, 0);
        }
    }

    /// How much output the client has to read until it has all large replies.
    pub(crate) fn unread_bytes(&self, sent_bytes: u64) -> usize {
        self.end.saturating_sub(sent_bytes) as usize
    }
}

impl Client {
    /// Call this before sending it `len` bytes that may contain popped data.
    #[inline]
    pub(crate) fn note_popped(&mut self, ring: &Ring, len: usize) {
        let queued = ring.queued_bytes(self.connection) + len;
        self.window.writes.popped_end = ring.sent_bytes(self.connection) + queued as u64;
    }

    pub(crate) fn has_unread_pops(&self, ring: &Ring) -> bool {
        self.window.writes.popped_end > ring.sent_bytes(self.connection)
            && ring.queued_bytes(self.connection) > 0
            || self.plain.as_ref().is_some_and(|it| it.arriving_history_bytes() > 0)
    }
}

#[test]
fn only_a_series_of_small_replies_makes_a_client_small() {
    let mut replies = WriteReplies::default();
    let mut after = |rounds: u8, bytes: usize| {
        for _ in 0..rounds {
            replies.add();
            replies.count(bytes, 0);
            replies.end_round();
        }
        replies.expected
    };
    assert_eq!([after(SMALL_ROUNDS, 0), after(1, 0)], [Expected::default(), Expected::Small]);
    assert_eq!([after(1, 9000), after(SMALL_ROUNDS, 0)], [Expected::Large(9000); 2]);
    assert_eq!(after(1, 0), Expected::Small);
}
