//! Splits the reply buffer of a pass by client, and queues each part on its connection.
//!
//! Small replies are copied. Large ones are sent without a copy, either from the pass's buffer or
//! from the stored value, which the engine has [lent](Lent).

use std::borrow::Cow;
use std::ops::Range;

use crate::base::limits::CLIENT_OUTPUT_SOFT_BYTES;
use crate::base::shared_bytes::{SHARED_LEN_MIN, SharedBytes};
use crate::engine::base::reply::Lent;
use crate::net::ring::{Connection, Ring};
use crate::node::roles::net::client::{Client, redirects};
use crate::node::roles::net::env::Env;
use crate::node::shared::clients::profiles::{PortKind, Profiles};
use crate::sys;

/// The replies of a pass, consumed one client at a time.
pub(crate) struct PassReplies<'a> {
    bytes: &'a [u8],
    lent: &'a [Lent],
    /// The same bytes, if they are worth sharing.
    shared: Option<&'a SharedBytes>,
    /// A client with fewer bytes of replies gets a copy.
    shared_len_min: usize,
    at: usize,
}

/// The replies of a pass to one client.
pub(crate) struct ClientReplies<'a> {
    bytes: &'a [u8],
    /// Their positions, like `start`, are offsets into the buffer of the whole pass.
    lent: &'a [Lent],
    start: usize,
    shared: Option<&'a SharedBytes>,
}

/// Moves a large reply buffer into shared ownership, so that it can be sent without a copy.
pub(crate) fn share_if_large(bytes: &mut Vec<u8>) -> Option<SharedBytes> {
    let is_large = bytes.len() > CLIENT_OUTPUT_SOFT_BYTES;
    is_large.then(|| SharedBytes::from(std::mem::take(bytes)))
}

/// A slow client keeps a large buffer for long, and is charged only for the part that was written.
#[inline]
pub(crate) fn trim_if_tight(bytes: &mut Vec<u8>, env: &Env) {
    /// Spare capacity may take this share of the free memory, as a divisor.
    const SPARE_SHARE: usize = 64;
    if bytes.len() > CLIENT_OUTPUT_SOFT_BYTES
        && bytes.capacity() - bytes.len() > env.shared.memory_usage(0).room() / SPARE_SHARE
    {
        sys::release_spare_capacity(bytes);
    }
}

impl<'a> PassReplies<'a> {
    pub(crate) fn new(bytes: &'a [u8], shared: Option<&'a SharedBytes>, lent: &'a [Lent]) -> Self {
        let bytes = shared.map_or(bytes, |shared| shared);
        // A slice keeps the whole buffer alive, so only a client that uses most of it gets one.
        Self { bytes, lent, shared, shared_len_min: bytes.len() / 8 * 7, at: 0 }
    }

    /// Call this if there is no memory for copies.
    pub(crate) fn share_with_all(&mut self) {
        self.shared_len_min = SHARED_LEN_MIN;
    }

    /// The replies in the next `len` bytes.
    #[inline]
    pub(crate) fn next(&mut self, len: usize) -> ClientReplies<'a> {
        let (start, end) = (self.at, self.at + len);
        self.at = end;
        let mut lent = &[][..];
        if !self.lent.is_empty() {
            let count = self.lent.partition_point(|lent| lent.at < end);
            (lent, self.lent) = self.lent.split_at(count);
        }
        let shared = self.shared.filter(|_| len >= self.shared_len_min);
        ClientReplies { bytes: &self.bytes[start..end], lent, start, shared }
    }
}

impl ClientReplies<'_> {
    /// The total size, including lent values.
    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.bytes.len() + self.lent.iter().map(|lent| lent.bytes.len()).sum::<usize>()
    }

    /// The replies as contiguous bytes.
    pub(crate) fn to_bytes(&self) -> Cow<'_, [u8]> {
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

    /// Sends the replies, unless CLIENT REPLY suppresses them.
    #[inline(always)]
    pub(crate) fn send_to(&self, ring: &mut Ring, client: &Client, env: &Env) {
        match client.session.other_port {
            _ if client.session.replies.are_dropped() => {}
            Some(kind) if env.shared.shards.own.changes() > 0 => {
                self.send_translated(ring, client.connection, kind, &env.shared.clients.profiles);
            }
            _ => self.send(ring, client.connection),
        }
    }

    #[inline]
    fn send(&self, ring: &mut Ring, connection: Connection) {
        if self.lent.is_empty() && self.shared.is_none() {
            ring.send_compact(connection, self.bytes);
        } else {
            self.send_range(ring, connection, self.start, self.start + self.bytes.len());
        }
    }

    /// Like [`Self::send`], for a client whose redirects need ports of this kind.
    #[inline(never)]
    fn send_translated(
        &self,
        ring: &mut Ring,
        connection: Connection,
        kind: PortKind,
        profiles: &Profiles,
    ) {
        let mut from = self.start;
        let lent_len = |range: Range<usize>| {
            let next = self.lent.partition_point(|it| it.at < self.start + range.start);
            let at = self.lent.get(next).map(|it| it.at).filter(|at| *at < self.start + range.end);
            self.lent[next..]
                .iter()
                .take_while(|it| Some(it.at) == at)
                .map(|it| it.bytes.len())
                .sum()
        };
        for (range, redirect) in redirects::translate_all(self.bytes, lent_len, kind, profiles) {
            self.send_range(ring, connection, from, self.start + range.start);
            ring.send_compact(connection, redirect.as_bytes());
            from = self.start + range.end;
        }
        self.send_range(ring, connection, from, self.start + self.bytes.len());
    }

    /// Includes the lent values.
    #[cold]
    fn send_range(&self, ring: &mut Ring, connection: Connection, mut from: usize, to: usize) {
        let [first, end] = [from, to].map(|at| self.lent.partition_point(|lent| lent.at < at));
        for Lent { at, bytes } in &self.lent[first..end] {
            self.send_between(ring, connection, from, *at);
            ring.send_lent(connection, bytes.clone());
            from = *at;
        }
        self.send_between(ring, connection, from, to);
    }

    fn send_between(&self, ring: &mut Ring, connection: Connection, from: usize, to: usize) {
        match self.shared {
            Some(shared) if to - from >= SHARED_LEN_MIN => {
                ring.send_shared(connection, shared.slice(from..to));
            }
            _ => ring.send_compact(connection, &self.bytes[from - self.start..to - self.start]),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_client_gets_its_bytes_with_lent_values_inserted() {
        let bytes = b"$3\r\n\r\n+OK\r\n$1\r\n\r\n$2\r\n\r\n";
        let lend = |at, text: &[u8]| Lent { at, bytes: text.to_vec().into() };
        let lent = [lend(4, b"abc"), lend(15, b"d"), lend(21, b"ef")];
        let mut all = PassReplies::new(bytes, None, &lent);
        let cases: [(usize, &[u8]); 3] =
            [(6, b"$3\r\nabc\r\n"), (5, b"+OK\r\n"), (12, b"$1\r\nd\r\n$2\r\nef\r\n")];
        for (len, expected) in cases {
            let replies = all.next(len);
            assert_eq!((&*replies.to_bytes(), replies.len()), (expected, expected.len()));
        }
    }

    #[test]
    fn only_a_client_with_most_of_the_replies_shares_the_buffer() {
        let mut short = vec![1; CLIENT_OUTPUT_SOFT_BYTES];
        assert!(share_if_large(&mut short).is_none() && !short.is_empty());
        let shared = share_if_large(&mut vec![1; 8 * CLIENT_OUTPUT_SOFT_BYTES]);
        let mut all = PassReplies::new(&[], shared.as_ref(), &[]);
        assert!(all.next(CLIENT_OUTPUT_SOFT_BYTES).shared.is_none());
        assert!(all.next(7 * CLIENT_OUTPUT_SOFT_BYTES).shared.is_some());
    }
}
