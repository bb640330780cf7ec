//! Receives a large argument into a buffer of its own.

use rkyv::util::AlignedVec;

use crate::net::ring::{AHEAD_BYTES_MAX, Connection, Ring};
use crate::node::memory::gauge::Unfilled;

pub(crate) const CRLF_BYTES: usize = 2;

/// A large argument that is being received.
pub(crate) struct PartialArgument {
    /// Its offset in the client's input.
    pub(crate) start: usize,
    pub(crate) buffer: AlignedVec,
    len: usize,
    unfilled: Unfilled,
    /// How much of the trailing CRLF is still to be skipped. Keeping it would push an argument of a
    /// round size into the allocator's next size class.
    crlf_left: usize,
}

impl PartialArgument {
    pub(crate) fn new(start: usize, len: usize) -> Self {
        // The kernel commits the buffer's pages only as they are filled.
        let (buffer, unfilled) = (AlignedVec::with_capacity(len), Unfilled::default());
        Self { start, buffer, len, unfilled, crlf_left: CRLF_BYTES }
    }

    /// Bytes received so far.
    pub(crate) fn bytes(&self) -> usize {
        self.buffer.len()
    }

    pub(crate) fn capacity(&self) -> usize {
        self.len
    }

    pub(crate) fn received_crlf(&self) -> &'static [u8] {
        &b"\r\n"[..CRLF_BYTES - self.crlf_left]
    }

    /// Receives directly from the socket. Returns the number of bytes.
    pub(crate) fn receive_rest(&mut self, ring: &mut Ring, connection: Connection) -> usize {
        let missing = self.len - self.buffer.len();
        let received = ring.receive_into(connection, &mut self.buffer, missing, AHEAD_BYTES_MAX);
        self.unfilled.set(missing - received);
        received
    }

    /// Consumes bytes from the start of `input`. Returns whether the argument is complete.
    pub(crate) fn fill(&mut self, input: &mut &[u8]) -> bool {
        let count = (self.len - self.buffer.len()).min(input.len());
        let (taken, rest) = input.split_at(count);
        self.buffer.extend_from_slice(taken);
        self.unfilled.set(self.len - self.buffer.len());
        let skipped = self.crlf_left.min(rest.len());
        self.crlf_left -= skipped;
        *input = &rest[skipped..];
        self.crlf_left == 0
    }
}
