//! Hands the replies of a client to the ring: short ones as a copy, long ones as they lie in the
//! buffer of the pass or in the value that they show.

use std::borrow::Cow;

use crate::engine::reply::Lent;
use crate::limits::CLIENT_OUTPUT_SOFT_BYTES;
use crate::net::ring::{Connection, Ring};
use crate::shared_bytes::{SHARED_LEN_MIN, SharedBytes};

/// The replies of a pass, handed out client by client.
pub(super) struct Letters<'a> {
    bytes: &'a [u8],
    lent: &'a [Lent],
    /// The same bytes, if they are worth sharing.
    shared: Option<&'a SharedBytes>,
    at: usize,
}

/// The replies of a pass to one client.
pub(super) struct Letter<'a> {
    bytes: &'a [u8],
    /// Positions count from the begin of the pass, as `start` does.
    lent: &'a [Lent],
    start: usize,
    shared: Option<&'a SharedBytes>,
}

/// Takes the bytes of a pass to be shared, if they are many.
pub(super) fn share(bytes: &mut Vec<u8>) -> Option<SharedBytes> {
    let are_many = bytes.len() > CLIENT_OUTPUT_SOFT_BYTES;
    are_many.then(|| SharedBytes::from(std::mem::take(bytes)))
}

impl<'a> Letters<'a> {
    pub fn new(bytes: &'a [u8], shared: Option<&'a SharedBytes>, lent: &'a [Lent]) -> Self {
        Self { bytes: shared.map_or(bytes, |shared| shared), lent, shared, at: 0 }
    }

    /// The replies in the next `len` bytes.
    #[inline]
    pub fn next(&mut self, len: usize) -> Letter<'a> {
        let (start, end) = (self.at, self.at + len);
        self.at = end;
        let mut lent = &[][..];
        if !self.lent.is_empty() {
            let count = self.lent.partition_point(|lent| lent.at < end);
            (lent, self.lent) = self.lent.split_at(count);
        }
        // Who holds a part holds the whole buffer.
        let shared = self.shared.filter(|shared| len >= shared.len() / 2);
        Letter { bytes: &self.bytes[start..end], lent, start, shared }
    }
}

impl Letter<'_> {
    /// Bytes in all.
    #[inline]
    pub fn len(&self) -> usize {
        self.bytes.len() + self.lent.iter().map(|lent| lent.bytes.len()).sum::<usize>()
    }

    /// The replies in one piece.
    pub fn flat(&self) -> Cow<'_, [u8]> {
        if self.lent.is_empty() {
            return Cow::Borrowed(self.bytes);
        }
        let mut flat = Vec::with_capacity(self.len());
        let mut from = 0;
        for Lent { at, bytes } in self.lent {
            flat.extend_from_slice(&self.bytes[from..at - self.start]);
            flat.extend_from_slice(bytes);
            from = at - self.start;
        }
        flat.extend_from_slice(&self.bytes[from..]);
        Cow::Owned(flat)
    }

    #[inline]
    pub fn send(&self, ring: &mut Ring, connection: Connection) {
        if self.lent.is_empty() && self.shared.is_none() {
            append(ring, connection, self.bytes);
        } else {
            self.send_long(ring, connection);
        }
    }

    #[cold]
    fn send_long(&self, ring: &mut Ring, connection: Connection) {
        let mut from = self.start;
        for Lent { at, bytes } in self.lent {
            self.send_between(ring, connection, from, *at);
            ring.send_shared(connection, bytes.clone());
            from = *at;
        }
        self.send_between(ring, connection, from, self.start + self.bytes.len());
    }

    fn send_between(&self, ring: &mut Ring, connection: Connection, from: usize, to: usize) {
        match self.shared {
            Some(shared) if to - from >= SHARED_LEN_MIN => {
                ring.send_shared(connection, shared.slice(from..to));
            }
            _ => append(ring, connection, &self.bytes[from - self.start..to - self.start]),
        }
    }
}

#[inline]
fn append(ring: &mut Ring, connection: Connection, bytes: &[u8]) {
    if let Some(output) = ring.output(connection) {
        output.extend_from_slice(bytes);
        ring.flush(connection);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_client_gets_its_bytes_with_what_is_lent_between_them() {
        let bytes = b"$3\r\n\r\n+OK\r\n$1\r\n\r\n$2\r\n\r\n";
        let lend = |at, text: &[u8]| Lent { at, bytes: text.to_vec().into() };
        let lent = [lend(4, b"abc"), lend(15, b"d"), lend(21, b"ef")];
        let mut letters = Letters::new(bytes, None, &lent);
        let cases: [(usize, &[u8]); 3] =
            [(6, b"$3\r\nabc\r\n"), (5, b"+OK\r\n"), (12, b"$1\r\nd\r\n$2\r\nef\r\n")];
        for (len, expected) in cases {
            let letter = letters.next(len);
            assert_eq!((&*letter.flat(), letter.len()), (expected, expected.len()));
        }
    }

    #[test]
    fn only_who_gets_most_of_a_pass_holds_its_buffer() {
        let mut short = vec![1; CLIENT_OUTPUT_SOFT_BYTES];
        assert!(share(&mut short).is_none() && !short.is_empty());
        let shared = share(&mut vec![1; 4 * CLIENT_OUTPUT_SOFT_BYTES]);
        let mut letters = Letters::new(&[], shared.as_ref(), &[]);
        assert!(letters.next(CLIENT_OUTPUT_SOFT_BYTES).shared.is_none());
        assert!(letters.next(3 * CLIENT_OUTPUT_SOFT_BYTES).shared.is_some());
    }
}
