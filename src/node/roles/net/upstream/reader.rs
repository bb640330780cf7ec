//! Finds the boundaries of replies as their bytes arrive, and takes complete replies apart.

use memchr::memchr;

use crate::base::limits::CLIENT_OUTPUT_SOFT_BYTES;
use crate::base::resp::{self, Header};
use crate::engine::base::number::parse_integer;
use crate::engine::base::reply::Reply;

/// An empty buffer of more than this is freed.
const KEPT_BYTES_MAX: usize = 2 << 10;

/// Each byte is scanned once, however many pieces a reply comes in.
pub(crate) struct Reader {
    input: Vec<u8>,
    /// The scanned part of the current reply that has not been taken.
    start: usize,
    end: usize,
    /// The elements of that reply that have yet to begin, and the rest of its current string.
    elements_left: usize,
    string_left: usize,
    /// The beginning of that reply has been taken.
    pub(crate) is_cut: bool,
}

impl Reader {
    pub(crate) fn new() -> Self {
        Self {
            input: Vec::new(),
            start: 0,
            end: 0,
            elements_left: 1,
            string_left: 0,
            is_cut: false,
        }
    }

    pub(crate) fn append(&mut self, bytes: &[u8]) {
        self.input.drain(..self.start);
        (self.start, self.end) = (0, self.end - self.start);
        self.input.extend_from_slice(bytes);
    }

    /// Returns whether the current reply is complete.
    #[inline]
    pub(crate) fn scan(&mut self) -> bool {
        loop {
            let skipped = self.string_left.min(self.input.len() - self.end);
            self.end += skipped;
            self.string_left -= skipped;
            if self.string_left > 0 || self.elements_left == 0 {
                return self.string_left == 0;
            }
            let rest = &self.input[self.end..];
            let Some(last) = memchr(b'\n', rest) else { return false };
            self.end += last + 1;
            self.elements_left -= 1;
            match Header::parse(&rest[..=last]) {
                Some(Header::Bulk(len) | Header::Verbatim(len) | Header::BulkError(len)) => {
                    self.string_left = len + 2;
                }
                header => self.elements_left += header.map_or(0, Header::children),
            }
        }
    }

    /// What [`Self::take`] would return.
    #[inline]
    pub(crate) fn peek(&self) -> &[u8] {
        &self.input[self.start..self.end]
    }

    /// Takes the current reply, or as much of it as has been scanned.
    #[inline]
    pub(crate) fn take(&mut self) -> &[u8] {
        self.is_cut = self.elements_left + self.string_left > 0;
        self.elements_left += usize::from(!self.is_cut);
        &self.input[std::mem::replace(&mut self.start, self.end)..self.end]
    }

    #[inline]
    pub(crate) fn unread(&self) -> &[u8] {
        &self.input[self.start..]
    }

    /// What has yet to arrive of the current string.
    pub(crate) fn missing_bytes(&self) -> usize {
        self.string_left
    }

    pub(crate) fn capacity(&self) -> usize {
        self.input.capacity()
    }

    /// Frees what has been taken, if that is all of the buffer or most of a large one.
    #[inline]
    pub(crate) fn trim(&mut self) {
        let unread = self.unread().len();
        if unread == 0 && self.capacity() > KEPT_BYTES_MAX
            || self.start > unread + CLIENT_OUTPUT_SOFT_BYTES
        {
            (self.input, self.start, self.end) = (self.unread().to_vec(), 0, self.end - self.start);
        }
    }
}

pub(crate) fn is_error(reply: &[u8]) -> bool {
    reply.starts_with(b"-")
}

/// The text of an error or a simple string.
pub(crate) fn text_of(reply: &[u8]) -> String {
    String::from_utf8_lossy(reply.get(1..).unwrap_or_default().trim_ascii_end()).into_owned()
}

/// 0 for anything but an integer.
pub(crate) fn integer_of(mut reply: &[u8]) -> i64 {
    match resp::next(&mut reply) {
        Ok((Header::Integer(digits), _)) => parse_integer(digits).unwrap_or(0),
        _ => 0,
    }
}

/// The content of a bulk or verbatim string.
pub(crate) fn string_of(mut reply: &[u8]) -> Option<&[u8]> {
    match resp::next(&mut reply).ok()? {
        (Header::Bulk(_), string) => Some(string),
        (Header::Verbatim(_), string) => string.get("txt:".len()..),
        _ => None,
    }
}

/// The header of an aggregate, and all that follows it.
pub(crate) fn split_header(reply: &[u8]) -> (&[u8], &[u8]) {
    reply.split_at(memchr(b'\n', reply).map_or(0, |last| last + 1))
}

/// The encoded elements of an aggregate.
pub(crate) fn elements_of(reply: &[u8]) -> impl Iterator<Item = &[u8]> {
    replies_in(split_header(reply).1)
}

pub(crate) fn replies_in(mut input: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || input.split_off(..resp::reply_len(input).ok()?))
}

/// Builds a reply, in RESP2 unless `write` sets another protocol.
pub(crate) fn build(write: impl FnOnce(&mut Reply)) -> Vec<u8> {
    let mut reply = Reply::default();
    write(&mut reply);
    reply.buffer
}

pub(crate) fn error(text: &str) -> Vec<u8> {
    build(|reply| reply.error_text(text))
}

#[test]
fn replies_are_found_wherever_the_input_is_cut() {
    let replies =
        ["$7\r\n?\r\n-a\r\n\r\n", "?\r\n", "%1\r\n+a\r\n*2\r\n$0\r\n\r\n_\r\n", "*-1\r\n"];
    for (size, streams) in (1..30).flat_map(|size| [(size, false), (size, true)]) {
        let (mut reader, mut found) = (Reader::new(), Vec::new());
        for piece in replies.concat().as_bytes().chunks(size) {
            reader.append(piece);
            while reader.scan() {
                found.extend([reader.take(), b"|"].concat());
            }
            if streams {
                found.extend(reader.take());
            }
        }
        assert_eq!(String::from_utf8(found).unwrap(), replies.join("|") + "|");
    }
}
