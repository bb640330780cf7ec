//! Continues a large reply whose host has failed after the client got its beginning.
//!
//! The request is answered again, by a repeat or from a receipt. If that reply begins with the same
//! bytes, the client gets the rest, and so the new reply as a whole.

use xxhash_rust::xxh3::Xxh3Default;

/// The beginning of a reply.
#[derive(Clone, Default)]
pub(crate) struct Prefix {
    len: usize,
    hash: Xxh3Default,
}

impl Prefix {
    pub(crate) fn extend(&mut self, bytes: &[u8]) {
        self.len += bytes.len();
        self.hash.update(bytes);
    }
}

/// Compares a new reply with what the client already has.
pub(crate) struct Resumption {
    sent: Prefix,
    seen: Prefix,
}

impl Resumption {
    /// `earlier` is one that has failed before it caught up.
    pub(crate) fn new(sent: Prefix, earlier: Option<Box<Self>>) -> Box<Self> {
        Box::new(Self { sent: earlier.map_or(sent, |it| it.sent), seen: Prefix::default() })
    }

    /// Removes what the client has from `output[start..]`. Once it has caught up, returns whether
    /// the bytes were the same.
    pub(crate) fn skip(&mut self, output: &mut Vec<u8>, start: usize) -> Option<bool> {
        let Self { sent, seen } = self;
        let end = output.len().min(start + sent.len - seen.len);
        seen.extend(output.drain(start..end).as_slice());
        (seen.len == sent.len).then(|| seen.hash.digest128() == sent.hash.digest128())
    }
}

#[test]
fn a_reply_continues_only_if_it_begins_with_the_same_bytes() {
    for (second, is_same) in [("cdef", true), ("cxef", false)] {
        let mut sent = Prefix::default();
        sent.extend(b"abcd");
        let mut failed = Resumption::new(sent, None);
        assert_eq!(failed.skip(&mut b"a".to_vec(), 0), None);
        let mut resumption = Resumption::new(failed.seen.clone(), Some(failed));
        let mut output = b"..ab".to_vec();
        assert_eq!(resumption.skip(&mut output, 2), None);
        output.extend(second.bytes());
        assert_eq!((resumption.skip(&mut output, 2), &output[..]), (Some(is_same), &b"..ef"[..]));
    }
}
