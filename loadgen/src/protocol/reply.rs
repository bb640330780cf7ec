//! Finds reply boundaries in input that may be split anywhere. PURE: no I/O, no clock.
//!
//! Most loads only count replies, so the scanner builds no values. It tracks only how many elements
//! remain in an aggregate and how many bytes in a bulk string. Supports RESP2 and RESP3.

use mayfly::base::resp::Header;
use memchr::memchr;

/// How much of a reply's start the caller sees: enough for an error text, a number, or a marker at
/// the start of a value.
pub const HEAD_BYTES_MAX: usize = 256;

/// A longer header line is a protocol error. Redis truncates its error texts well below this.
const LINE_BYTES_MAX: usize = 64 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Value,
    Nil,
    Error,
}

/// A complete reply. `head` is the text of a simple reply or the start of a bulk string (at most
/// [`HEAD_BYTES_MAX`] bytes), and is empty for an aggregate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reply<'a> {
    pub kind: Kind,
    pub head: &'a [u8],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("protocol error: the server's reply is not valid RESP")]
pub struct ProtocolError;

/// Parser state carried between reads on one connection.
#[derive(Debug, Default)]
pub struct Scanner {
    /// An incomplete header line.
    line: Vec<u8>,
    /// Bytes of a bulk string, including its line end, that are still to come.
    body_left: u64,
    /// The start of the current bulk string, if it is a top-level reply.
    head: Vec<u8>,
    /// Bytes of the bulk string that are still to be copied to `head`.
    head_left: usize,
    /// Elements of the reply that are still to come; 0 between replies.
    elements_left: u64,
    /// Kind of the current reply, once known.
    kind: Option<Kind>,
    /// Whether it is a push message, which answers no request.
    is_push: bool,
}

impl Scanner {
    /// Calls `on_reply` for each reply that ends in `bytes`.
    pub fn scan(
        &mut self,
        mut bytes: &[u8],
        mut on_reply: impl FnMut(Reply<'_>),
    ) -> Result<(), ProtocolError> {
        while !bytes.is_empty() {
            if self.body_left > 0 {
                bytes = self.skip_body(bytes, &mut on_reply);
                continue;
            }
            let Some(end) = memchr(b'\n', bytes) else {
                if self.line.len() + bytes.len() > LINE_BYTES_MAX {
                    return Err(ProtocolError);
                }
                self.line.extend_from_slice(bytes);
                return Ok(());
            };
            let (line, rest) = bytes.split_at(end + 1);
            bytes = rest;
            if self.line.is_empty() {
                bytes = self.on_line(line, bytes, &mut on_reply)?;
            } else {
                self.line.extend_from_slice(line);
                let mut joined = std::mem::take(&mut self.line);
                bytes = self.on_line(&joined, bytes, &mut on_reply)?;
                joined.clear();
                self.line = joined;
            }
        }
        Ok(())
    }

    /// Reads a header line, and a bulk string that is complete in the `bytes` after it. Returns the
    /// rest of `bytes`.
    #[inline]
    fn on_line<'a>(
        &mut self,
        line: &[u8],
        bytes: &'a [u8],
        on_reply: &mut impl FnMut(Reply<'_>),
    ) -> Result<&'a [u8], ProtocolError> {
        let alone = self.elements_left == 0;
        if alone {
            self.elements_left = 1;
        }
        let header = Header::parse(line).ok_or(ProtocolError)?;
        let is_error = matches!(header, Header::Error(_) | Header::BulkError(_));
        let kind = if is_error { Kind::Error } else { Kind::Value };
        match header {
            Header::Nil | Header::Null => self.end_element(Kind::Nil, b"", on_reply),
            Header::Simple(text)
            | Header::Error(text)
            | Header::Integer(text)
            | Header::Double(text)
            | Header::BigNumber(text)
            | Header::Boolean(text) => {
                let head = &text[..text.len().min(HEAD_BYTES_MAX)];
                self.end_element(kind, if alone { head } else { b"" }, on_reply);
            }
            Header::Bulk(len) | Header::Verbatim(len) | Header::BulkError(len) => {
                let whole = len + 2;
                if let Some(body) = bytes.get(..whole) {
                    let head = &body[..len.min(HEAD_BYTES_MAX)];
                    self.end_element(kind, if alone { head } else { b"" }, on_reply);
                    return Ok(&bytes[whole..]);
                }
                self.body_left = whole as u64;
                self.head.clear();
                self.head_left = if alone { len.min(HEAD_BYTES_MAX) } else { 0 };
                if alone {
                    self.kind = Some(kind);
                }
            }
            aggregate => {
                self.is_push |= alone && matches!(aggregate, Header::Push(_));
                let left = self.elements_left.checked_add(aggregate.children() as u64);
                self.elements_left = left.ok_or(ProtocolError)?;
                self.end_element(kind, b"", on_reply);
            }
        }
        Ok(bytes)
    }

    #[inline]
    fn end_element(&mut self, kind: Kind, head: &[u8], on_reply: &mut impl FnMut(Reply<'_>)) {
        self.elements_left -= 1;
        if self.elements_left == 0 {
            let kind = self.kind.take().unwrap_or(kind);
            if !std::mem::take(&mut self.is_push) {
                on_reply(Reply { kind, head });
            }
        } else {
            self.kind.get_or_insert(Kind::Value);
        }
    }

    fn skip_body<'a>(&mut self, bytes: &'a [u8], on_reply: &mut impl FnMut(Reply<'_>)) -> &'a [u8] {
        let step = bytes.len().min(usize::try_from(self.body_left).unwrap_or(usize::MAX));
        let (passed, rest) = bytes.split_at(step);
        let wanted = self.head_left.min(step);
        self.head.extend_from_slice(&passed[..wanted]);
        self.head_left -= wanted;
        self.body_left -= step as u64;
        if self.body_left == 0 {
            let head = std::mem::take(&mut self.head);
            self.end_element(Kind::Value, &head, on_reply);
            self.head = head;
        }
        rest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The replies in `pieces`, which arrive one after another.
    fn scan<'a>(
        pieces: impl IntoIterator<Item = &'a [u8]>,
    ) -> Result<Vec<(Kind, Vec<u8>)>, ProtocolError> {
        let mut scanner = Scanner::default();
        let mut replies = Vec::new();
        for piece in pieces {
            scanner.scan(piece, |reply| replies.push((reply.kind, reply.head.to_vec())))?;
        }
        Ok(replies)
    }

    #[test]
    fn replies_are_the_same_in_whatever_pieces_they_arrive() {
        let bytes =
            b"+OK\r\n-ERR no\r\n:-7\r\n$3\r\na\r\n\r\n$-1\r\n*-1\r\n*0\r\n*2\r\n$1\r\nx\r\n\
            *2\r\n:1\r\n-ERR in\r\n_\r\n#t\r\n,1.5\r\n(99\r\n%1\r\n+k\r\n~1\r\n+e\r\n=5\r\n\
            txt:a\r\n!5\r\nERR x\r\n>2\r\n+invalidate\r\n*1\r\n+k\r\n|1\r\n+ttl\r\n:3\r\n+after\r\n\
            $0\r\n\r\n";
        let expected: Vec<(Kind, Vec<u8>)> = [
            (Kind::Value, &b"OK"[..]),
            (Kind::Error, b"ERR no"),
            (Kind::Value, b"-7"),
            (Kind::Value, b"a\r\n"),
            (Kind::Nil, b""),
            (Kind::Nil, b""),
            (Kind::Value, b""),
            (Kind::Value, b""),
            (Kind::Nil, b""),
            (Kind::Value, b"t"),
            (Kind::Value, b"1.5"),
            (Kind::Value, b"99"),
            (Kind::Value, b""),
            (Kind::Value, b"txt:a"),
            (Kind::Error, b"ERR x"),
            (Kind::Value, b""),
            (Kind::Value, b""),
        ]
        .map(|(kind, head)| (kind, head.to_vec()))
        .to_vec();
        assert_eq!(scan([&bytes[..]]).unwrap(), expected);
        for split in 0..=bytes.len() {
            let (front, back) = bytes.split_at(split);
            assert_eq!(scan([front, back]).unwrap(), expected, "split at {split}");
        }
        assert_eq!(scan(bytes.chunks(1)).unwrap(), expected);
    }

    #[test]
    fn only_the_head_of_a_long_value_is_kept() {
        let mut bytes = b"$100000\r\n".to_vec();
        bytes.extend(std::iter::repeat_n(b'v', 100_000));
        bytes.extend(b"\r\n+OK\r\n");
        for size in [1000, bytes.len()] {
            let replies = scan(bytes.chunks(size)).unwrap();
            assert_eq!(replies[0], (Kind::Value, vec![b'v'; HEAD_BYTES_MAX]));
            assert_eq!(replies[1].1, b"OK");
        }
    }

    #[test]
    fn invalid_resp_is_rejected() {
        for bytes in [
            &b"\r\n"[..],
            b"HTTP/1.1 200 OK\r\n",
            b"+OK\n",
            b"$x\r\n",
            b"$-2\r\n",
            b"$\r\n",
            b"*99999999999\r\n",
            b"%-1\r\n",
        ] {
            assert_eq!(scan([bytes]), Err(ProtocolError), "{bytes:?}");
        }
        let endless = vec![b'+'; LINE_BYTES_MAX + 1];
        assert_eq!(scan([&endless[..]]), Err(ProtocolError));
    }
}
