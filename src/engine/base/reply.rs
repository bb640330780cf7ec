//! Encodes replies as RESP, in the protocol version of the requesting connection. All RESP output
//! is produced here. See the RESP specification
//! (<https://redis.io/docs/latest/develop/reference/protocol-spec/>).

use std::ops::Deref;

use smallvec::SmallVec;

use super::error::CommandError;
use super::number::format_double;
use crate::base::limits::{REPLY_UNCHECKED_BYTES, SHORT_REPLY_BYTES};
use crate::base::shared_bytes::SharedBytes;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Protocol {
    #[default]
    Resp2,
    Resp3,
}

/// A size limit for a [`Reply`]. A write beyond the limit is dropped and marks the reply as
/// [overflowed](Reply::has_overflowed). [`Lent`] values do not count.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ReplyBound {
    None,
    /// The reply is not needed, so writes are dropped without causing an overflow.
    Discard,
    Bytes(usize),
    /// Limited by the node's free memory. The function returns whether that many bytes can be
    /// allocated.
    FreeMemory(fn(usize) -> bool),
}

/// The memory for the replies to reads that can run again later.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReplyRoom {
    pub(crate) bytes: usize,
    /// Whether [`Lent`] values are free. They become a cost if their keys change.
    pub(crate) may_borrow: bool,
    /// The memory for which the reads have already waited.
    pub(crate) granted_bytes: usize,
}

/// A growing buffer of encoded replies.
#[derive(Debug)]
pub struct Reply {
    pub buffer: Vec<u8>,
    pub protocol: Protocol,
    /// Whether long values are referenced ([`Lent`]) instead of copied into the buffer.
    pub(in crate::engine) borrows: bool,
    lent: Vec<Lent>,
    lent_bytes: usize,
    bound: ReplyBound,
    /// With [`ReplyBound::Bytes`], it is called before the buffer takes that many more bytes.
    pub(in crate::engine) before_growth: fn(usize),
    /// Up to this length, `bound` need not be checked. Zero only with [`ReplyBound::Discard`].
    limit: usize,
    has_overflowed: bool,
    is_exhausted: bool,
    /// See [`Reply::attempt`]. Dropped writes then count in `lent_bytes`.
    is_attempt: bool,
    /// The [`ReplyRoom::granted_bytes`] of the attempt.
    granted_bytes: usize,
    /// With [`ReplyBound::FreeMemory`], the length at which the current client reaches its output
    /// limit.
    client_limit: usize,
    trial: Option<Trial>,
}

/// See [`Reply::begin_trial`].
#[derive(Clone, Copy, Debug)]
struct Trial {
    usual_limit: usize,
    dropped_bytes: usize,
}

/// About what a write adds to its content.
const FRAMING_BYTES: usize = b"$1000\r\n\r\n".len();

impl Default for Reply {
    fn default() -> Self {
        Self {
            buffer: Vec::new(),
            protocol: Protocol::default(),
            borrows: false,
            lent: Vec::new(),
            lent_bytes: 0,
            bound: ReplyBound::None,
            before_growth: |_| {},
            limit: usize::MAX,
            has_overflowed: false,
            is_exhausted: false,
            is_attempt: false,
            granted_bytes: 0,
            client_limit: usize::MAX,
            trial: None,
        }
    }
}

/// A value that is sent without copying. It belongs before offset `at` of the reply buffer.
#[derive(Clone, Debug)]
pub(crate) struct Lent {
    pub(crate) at: usize,
    pub(crate) bytes: SharedBytes,
}

impl Reply {
    pub fn new(protocol: Protocol) -> Self {
        Self { protocol, ..Self::default() }
    }

    /// A reply that writes into `buffer`.
    pub(crate) fn reusing(buffer: Vec<u8>) -> Self {
        Self { buffer, ..Self::default() }
    }

    /// A reply that writes into `buffer`, but references long values instead of copying them.
    /// [`Reply::take_lent`] returns those values.
    pub(crate) fn borrowing(buffer: Vec<u8>) -> Self {
        Self { buffer, borrows: true, ..Self::default() }
    }

    /// Sets the bound, and returns the previous one.
    pub(crate) fn set_bound(&mut self, bound: ReplyBound) -> ReplyBound {
        self.set_bound_after(bound, REPLY_UNCHECKED_BYTES)
    }

    /// Like [`Reply::set_bound`], but checks free memory only beyond `unchecked_bytes`.
    pub(crate) fn set_bound_after(
        &mut self,
        bound: ReplyBound,
        unchecked_bytes: usize,
    ) -> ReplyBound {
        self.limit = match bound {
            ReplyBound::None => usize::MAX,
            ReplyBound::Discard => 0,
            ReplyBound::Bytes(bytes) => bytes.min(unchecked_bytes).max(1),
            ReplyBound::FreeMemory(_) => unchecked_bytes.max(1),
        };
        (self.has_overflowed, self.is_exhausted) = (false, false);
        std::mem::replace(&mut self.bound, bound)
    }

    /// Replaces the check of free memory, without starting over as [`Reply::set_bound`] does.
    pub(crate) fn swap_bound(&mut self, bound: ReplyBound) -> ReplyBound {
        std::mem::replace(&mut self.bound, bound)
    }

    /// Keeps what `write` adds only if it fits into `room` and the free memory. Otherwise the
    /// rest is only counted, no command fails, and the error is about the size that it would have.
    ///
    /// Precondition: the bound is [`ReplyBound::FreeMemory`].
    pub(in crate::engine) fn attempt<T>(
        &mut self,
        ReplyRoom { bytes: bytes_max, may_borrow, granted_bytes }: ReplyRoom,
        write: impl FnOnce(&mut Self) -> T,
    ) -> Result<T, usize> {
        let Self { limit, client_limit, lent_bytes, .. } = *self;
        let (len, lent) = (self.buffer.len(), self.lent.len());
        self.client_limit = len.saturating_add(bytes_max);
        (self.limit, self.is_attempt) = (limit.min(self.client_limit).max(1), true);
        self.granted_bytes = granted_bytes;
        let result = write(self);
        (self.limit, self.client_limit) = (self.limit.max(limit), client_limit);
        self.is_attempt = false;
        let borrowed = self.lent[lent..].iter().filter(|it| may_borrow && it.bytes.is_shared());
        let bytes = (self.written() - len - lent_bytes)
            .saturating_sub(borrowed.map(|it| it.bytes.len()).sum());
        if !std::mem::take(&mut self.is_exhausted) && bytes <= bytes_max {
            return Ok(result);
        }
        self.buffer.truncate(len);
        self.lent.truncate(lent);
        (self.limit, self.lent_bytes) = (limit, lent_bytes);
        if bytes > REPLY_UNCHECKED_BYTES {
            self.buffer.shrink_to_fit();
        }
        Err(bytes)
    }

    /// Until [`Reply::end_trial`], adds at most `bytes`, and only counts the other writes. That
    /// tells the size of a large reply without allocating it.
    pub(in crate::engine) fn begin_trial(&mut self, bytes: usize) {
        self.trial = Some(Trial { usual_limit: self.limit, dropped_bytes: 0 });
        self.limit = self.limit.min(self.buffer.len().saturating_add(bytes));
    }

    /// Returns about how many bytes the trial has dropped. If any, the reply must be written again.
    pub(in crate::engine) fn end_trial(&mut self) -> usize {
        let Some(Trial { usual_limit, dropped_bytes }) = self.trial.take() else { return 0 };
        self.limit = usual_limit;
        dropped_bytes
    }

    /// Whether no client receives this reply.
    #[inline]
    pub(crate) fn is_discarded(&self) -> bool {
        matches!(self.bound, ReplyBound::Discard)
    }

    /// Whether a write has been dropped since the last [`Reply::truncate`], leaving the current
    /// command's reply incomplete.
    #[inline]
    pub(crate) fn has_overflowed(&self) -> bool {
        self.has_overflowed
    }

    /// Starts the replies to the next client, which is disconnected if they exceed `bytes_max`.
    #[inline]
    pub(crate) fn begin_client(&mut self, bytes_max: usize) {
        self.is_exhausted = false;
        self.client_limit = self.buffer.len().saturating_add(bytes_max);
    }

    /// Fails the [attempt](Self::attempt) as if its reply had this size, so that the read waits for
    /// the memory. Returns false if it cannot wait, or has already waited for that much.
    pub(in crate::engine) fn postpone(&mut self, bytes: usize) -> bool {
        let can_wait = self.is_attempt && bytes > self.granted_bytes;
        if can_wait {
            (self.is_exhausted, self.lent_bytes) = (true, self.lent_bytes + bytes);
        }
        can_wait
    }

    /// Whether the replies to the current client have reached their limit.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.is_exhausted
    }

    /// Writes a few bytes that the client must receive regardless of the limit, such as an error.
    #[inline]
    pub(crate) fn unbounded(&mut self, write: impl FnOnce(&mut Self)) {
        let limit = std::mem::replace(&mut self.limit, usize::MAX);
        write(self);
        self.limit = limit;
    }

    /// Whether `bytes` and their framing may be written.
    #[inline(always)]
    pub(in crate::engine) fn admits(&mut self, bytes: usize) -> bool {
        self.buffer.len() + bytes < self.limit || (self.limit != 0 && self.extend_limit(bytes))
    }

    #[cold]
    fn extend_limit(&mut self, bytes: usize) -> bool {
        if let Some(trial) = &mut self.trial {
            trial.dropped_bytes += bytes + FRAMING_BYTES;
            return false;
        }
        let needed = self.buffer.len() + bytes;
        let limit = needed + REPLY_UNCHECKED_BYTES;
        let limit = match self.bound {
            ReplyBound::Bytes(max) if needed < max => {
                let (limit, growth) = (limit.min(max), self.growth(needed, max));
                // A buffer that grows is copied.
                (self.before_growth)(limit - if growth > 0 { 0 } else { self.buffer.len() });
                self.buffer.reserve_exact(growth);
                Some(limit)
            }
            ReplyBound::FreeMemory(can_allocate) if !self.is_exhausted => {
                // Leave a margin: growing the buffer copies it, and errors for the remaining
                // commands may follow.
                self.is_exhausted = needed > self.client_limit
                    || !can_allocate(limit + (limit / 4).min(REPLY_UNCHECKED_BYTES))
                    || self.buffer.try_reserve_exact(self.growth(needed, usize::MAX)).is_err();
                (!self.is_exhausted).then_some(limit)
            }
            _ => None,
        };
        match (limit, self.is_attempt) {
            (Some(limit), false) => self.limit = limit,
            (Some(limit), true) => self.limit = limit.min(self.client_limit).max(1),
            (None, false) => self.has_overflowed = true,
            (None, true) => self.lent_bytes += bytes + FRAMING_BYTES,
        }
        limit.is_some()
    }

    /// Bytes to reserve so that the buffer does not reallocate before the next check. The steps are
    /// large because each one leaves an old copy in the allocator, whereas untouched capacity uses
    /// no memory.
    fn growth(&self, needed: usize, max: usize) -> usize {
        let len = (needed + REPLY_UNCHECKED_BYTES).min(max).saturating_add(SHORT_REPLY_BYTES);
        if needed < REPLY_UNCHECKED_BYTES || len <= self.buffer.capacity() {
            return 0;
        }
        len.max((4 * self.buffer.len()).min(max)) - self.buffer.len()
    }

    /// Frees the memory of an overflowed reply. From then on the client gets only short replies, so
    /// a transaction cannot fill the memory again with each of its commands.
    #[cold]
    fn end_overflow(&mut self, written: usize) {
        self.has_overflowed = false;
        // Shrinking copies the retained bytes, as does the next write, so shrink only if they are a
        // small part.
        if self.buffer.len() < written / 4 {
            self.buffer.shrink_to_fit();
        }
        if self.is_exhausted {
            let len = self.buffer.len();
            self.limit = self.limit.clamp(len + SHORT_REPLY_BYTES, len + REPLY_UNCHECKED_BYTES);
        }
    }

    /// Takes the values that this reply references, in order.
    pub(crate) fn take_lent(&mut self) -> Vec<Lent> {
        self.lent_bytes = 0;
        std::mem::take(&mut self.lent)
    }

    /// Bytes written so far, including lent values.
    #[inline]
    pub(crate) fn written(&self) -> usize {
        self.buffer.len() + self.lent_bytes
    }

    /// Appends what was written since the buffer had `start` bytes to `output`, with lent values.
    #[inline]
    pub(in crate::engine) fn copy_from(&self, mut start: usize, output: &mut Vec<u8>) {
        for Lent { at, bytes } in &self.lent[self.lent.partition_point(|it| it.at <= start)..] {
            output.extend_from_slice(&self.buffer[start..*at]);
            output.extend_from_slice(bytes);
            start = *at;
        }
        output.extend_from_slice(&self.buffer[start..]);
    }

    /// Keeps the first `len` bytes of the buffer, and drops any lent values after them.
    #[inline]
    pub(crate) fn truncate(&mut self, len: usize) {
        let written = self.buffer.len();
        self.buffer.truncate(len);
        if !self.lent.is_empty() {
            self.return_lent(len);
        }
        if self.has_overflowed {
            self.end_overflow(written);
        }
    }

    #[cold]
    fn return_lent(&mut self, len: usize) {
        while let Some(last) = self.lent.pop_if(|last| last.at > len) {
            self.lent_bytes -= last.bytes.len();
        }
    }

    fn is_resp3(&self) -> bool {
        self.protocol == Protocol::Resp3
    }

    /// Appends bytes that are already encoded.
    #[inline(always)]
    pub(in crate::engine) fn put(&mut self, bytes: &[u8]) {
        if self.admits(bytes.len()) {
            self.buffer.extend_from_slice(bytes);
        }
    }

    #[inline]
    fn header(&mut self, kind: u8, number: impl itoa::Integer) {
        if self.admits(0) {
            self.put_header(kind, number);
        }
    }

    fn put_header(&mut self, kind: u8, number: impl itoa::Integer) {
        self.buffer.push(kind);
        self.buffer.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
        self.buffer.extend_from_slice(b"\r\n");
    }

    /// `+OK`, which is written regardless of the limit, unless replies are discarded.
    #[inline]
    pub fn ok(&mut self) {
        if self.limit != 0 {
            self.buffer.extend_from_slice(b"+OK\r\n");
        }
    }

    /// A status line. Precondition: `text` has no line break.
    pub(crate) fn simple(&mut self, text: &str) {
        if !self.admits(text.len()) {
            return;
        }
        self.buffer.push(b'+');
        self.buffer.extend_from_slice(text.as_bytes());
        self.buffer.extend_from_slice(b"\r\n");
    }

    /// A status line from arbitrary bytes. Line breaks become spaces.
    pub(crate) fn simple_bytes(&mut self, bytes: &[u8]) {
        self.line(b'+', bytes);
    }

    pub fn error(&mut self, error: &CommandError) {
        self.error_text(&error.to_string());
    }

    /// An error line; line breaks in `text` become spaces.
    pub(crate) fn error_text(&mut self, text: &str) {
        self.error_bytes(text.as_bytes());
    }

    /// An error line from arbitrary bytes. Trailing line breaks are dropped, and others become
    /// spaces.
    pub(crate) fn error_bytes(&mut self, bytes: &[u8]) {
        let end = bytes.iter().rposition(|byte| !b"\r\n".contains(byte)).map_or(0, |at| at + 1);
        self.line(b'-', &bytes[..end]);
    }

    /// A RESP3 big number, with line breaks replaced by spaces, or a bulk string in RESP2.
    pub(crate) fn big_number(&mut self, digits: &[u8]) {
        if self.is_resp3() { self.line(b'(', digits) } else { self.bulk(digits) }
    }

    /// Like [`Reply::verbatim`], for arbitrary bytes. Only the first 3 bytes of `format` are sent.
    pub(crate) fn verbatim_bytes(&mut self, format: &[u8], text: &[u8]) {
        if !self.is_resp3() {
            return self.bulk(text);
        }
        if !self.admits(text.len()) {
            return;
        }
        let mut head = [b' ', b' ', b' ', b':'];
        for (to, from) in head[..3].iter_mut().zip(format) {
            *to = *from;
        }
        self.put_header(b'=', text.len() + head.len());
        self.buffer.extend_from_slice(&head);
        self.buffer.extend_from_slice(text);
        self.buffer.extend_from_slice(b"\r\n");
    }

    fn line(&mut self, kind: u8, bytes: &[u8]) {
        if !self.admits(bytes.len()) {
            return;
        }
        self.buffer.push(kind);
        let clean = |byte: &u8| if matches!(byte, b'\r' | b'\n') { b' ' } else { *byte };
        self.buffer.extend(bytes.iter().map(clean));
        self.buffer.extend_from_slice(b"\r\n");
    }

    pub(crate) fn integer(&mut self, number: i64) {
        match u8::try_from(number) {
            Ok(digit @ 0..10) => self.put(&[b':', b'0' + digit, b'\r', b'\n']),
            _ => self.header(b':', number),
        }
    }

    /// A length or count as an integer reply.
    pub fn count(&mut self, count: usize) {
        if count < 10 { self.integer(count as i64) } else { self.header(b':', count) }
    }

    #[inline]
    pub fn bulk(&mut self, bytes: &[u8]) {
        if !self.admits(bytes.len()) {
            return;
        }
        // Long replies consist mostly of short elements, so write their headers with a single
        // store.
        match bytes.len() {
            len @ 0..10 => self.buffer.extend_from_slice(&[b'$', b'0' + len as u8, b'\r', b'\n']),
            len @ 10..100 => {
                let (tens, ones) = (b'0' + (len / 10) as u8, b'0' + (len % 10) as u8);
                self.buffer.extend_from_slice(&[b'$', tens, ones, b'\r', b'\n']);
            }
            len => {
                self.put_header(b'$', len);
                // Reserve once, so that the trailing CRLF cannot double a buffer of this size.
                self.buffer.reserve(len + b"\r\n".len());
            }
        }
        self.buffer.extend_from_slice(bytes);
        self.buffer.extend_from_slice(b"\r\n");
    }

    /// A bulk string made of `head`, a long value and `tail`. The value is lent if possible.
    #[cold]
    pub(crate) fn bulk_around(&mut self, head: &[u8], bytes: SharedBytes, tail: &[u8]) {
        self.lend((head, tail), bytes.len(), 0, std::iter::once(bytes));
    }

    /// Like [`Reply::bulk_around`], for a value of `len` bytes in pieces. Producing those allocates
    /// `copied_bytes`.
    pub(in crate::engine) fn lend(
        &mut self,
        (head, tail): (&[u8], &[u8]),
        len: usize,
        copied_bytes: usize,
        pieces: impl Iterator<Item = SharedBytes>,
    ) {
        if !self.borrows {
            return self.bulk_of_pieces((head, tail), len, pieces);
        }
        if self.admits(copied_bytes) {
            self.put_header(b'$', head.len() + len + tail.len());
            self.buffer.extend_from_slice(head);
            self.lent_bytes += len;
            self.lent.extend(pieces.map(|bytes| Lent { at: self.buffer.len(), bytes }));
            self.buffer.extend(tail.iter().chain(b"\r\n"));
        }
    }

    /// Like [`Reply::lend`], but copies the pieces.
    pub(in crate::engine) fn bulk_of_pieces(
        &mut self,
        (head, tail): (&[u8], &[u8]),
        len: usize,
        pieces: impl Iterator<Item: Deref<Target = [u8]>>,
    ) {
        if self.admits(len) {
            self.put_header(b'$', head.len() + len + tail.len());
            self.buffer.extend_from_slice(head);
            self.buffer.reserve(len + tail.len() + b"\r\n".len());
            pieces.for_each(|piece| self.buffer.extend_from_slice(&piece));
            self.buffer.extend(tail.iter().chain(b"\r\n"));
        }
    }

    /// A missing value: `$-1` or `_`.
    pub(crate) fn null(&mut self) {
        self.put(if self.is_resp3() { b"_\r\n" } else { b"$-1\r\n" });
    }

    /// A missing aggregate: `*-1` or `_`.
    pub(crate) fn null_array(&mut self) {
        self.put(if self.is_resp3() { b"_\r\n" } else { b"*-1\r\n" });
    }

    pub fn array(&mut self, len: usize) {
        self.header(b'*', len);
    }

    /// The header of a map with `pairs` key-value pairs.
    pub fn map(&mut self, pairs: usize) {
        if self.is_resp3() { self.header(b'%', pairs) } else { self.header(b'*', pairs * 2) }
    }

    pub(crate) fn set(&mut self, len: usize) {
        self.header(if self.is_resp3() { b'~' } else { b'*' }, len);
    }

    /// The header of a RESP3 push message, or of an array in RESP2.
    pub fn push(&mut self, len: usize) {
        self.header(if self.is_resp3() { b'>' } else { b'*' }, len);
    }

    pub(crate) fn boolean(&mut self, value: bool) {
        let text: &[u8] = match (self.protocol, value) {
            (Protocol::Resp3, true) => b"#t\r\n",
            (Protocol::Resp3, false) => b"#f\r\n",
            (Protocol::Resp2, true) => b":1\r\n",
            (Protocol::Resp2, false) => b":0\r\n",
        };
        self.put(text);
    }

    /// A RESP3 double, or a bulk string in RESP2. Formatted by [`super::number::format_double`].
    pub(crate) fn double(&mut self, value: f64) {
        let mut text = Vec::with_capacity(24);
        format_double(&mut text, value);
        self.double_text(&text);
    }

    /// A preformatted double. Precondition: `text` is a number.
    pub(crate) fn double_text(&mut self, text: &[u8]) {
        if self.is_resp3() {
            self.line(b',', text);
        } else {
            self.bulk(text);
        }
    }

    /// Human-readable text (INFO, CLIENT LIST): a RESP3 verbatim string, or a bulk string in RESP2.
    pub(crate) fn verbatim(&mut self, text: &str) {
        self.verbatim_bytes(b"txt", text.as_bytes());
    }

    /// Marks the position of an aggregate header whose length is not known yet.
    pub(crate) fn defer(&mut self) -> Deferred {
        Deferred(self.buffer.len())
    }

    /// Inserts the header of an array of `len` elements where [`Reply::defer`] was called.
    /// Precondition: no value has been lent since.
    pub(crate) fn fill_array(&mut self, deferred: Deferred, len: usize) {
        let mut header = Reply::default();
        header.array(len);
        self.fill(deferred, &header.buffer);
    }

    /// Like [`Reply::fill_array`], for a map of `pairs` pairs.
    pub(crate) fn fill_map(&mut self, deferred: Deferred, pairs: usize) {
        let mut header = Reply::new(self.protocol);
        header.map(pairs);
        self.fill(deferred, &header.buffer);
    }

    /// Like [`Reply::fill_array`], for the reply to a scan that has found `len` elements.
    pub(crate) fn fill_scan(&mut self, deferred: Deferred, cursor: u64, len: usize) {
        let mut digits = [itoa::Buffer::new(); 3];
        let [of_cursor, of_width, of_len] = &mut digits;
        let cursor = of_cursor.format(cursor);
        let (width, len) = (of_width.format(cursor.len()), of_len.format(len));
        let mut header = SmallVec::<[u8; 64]>::new();
        for part in ["*2\r\n$", width, "\r\n", cursor, "\r\n*", len, "\r\n"] {
            header.extend_from_slice(part.as_bytes());
        }
        self.fill(deferred, &header);
    }

    fn fill(&mut self, deferred: Deferred, header: &[u8]) {
        if self.admits(0) {
            let end = self.buffer.len();
            self.buffer.extend_from_slice(header);
            self.buffer.copy_within(deferred.0..end, deferred.0 + header.len());
            self.buffer[deferred.0..][..header.len()].copy_from_slice(header);
        }
    }
}

/// The length of the first reply in `bytes`. Precondition: a [`Reply`] wrote them.
pub(crate) fn first_reply_len(bytes: &[u8]) -> usize {
    crate::base::resp::reply_len(bytes).expect("invariant: a whole reply")
}

/// A position in a reply. See [`Reply::defer`].
#[must_use]
#[derive(Debug)]
pub(crate) struct Deferred(usize);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_lent_between_other_bytes() {
        let mut reply = Reply::borrowing(Vec::new());
        reply.bulk_around(b"<", b"value".to_vec().into(), b">");
        assert_eq!(reply.buffer, b"$7\r\n<>\r\n");
        assert_eq!((reply.written(), reply.take_lent()[0].at), (13, 5));
    }

    #[test]
    fn line_breaks_do_not_break_a_line() {
        let mut reply = Reply::new(Protocol::Resp2);
        for text in ["ERR a\nb\r\n", "\n", ""] {
            reply.error_bytes(text.as_bytes());
            reply.error_text(text);
        }
        assert_eq!(reply.buffer, b"-ERR a b\r\n-ERR a b\r\n-\r\n-\r\n-\r\n-\r\n");
    }

    #[test]
    fn the_first_of_several_replies_is_found() {
        let mut reply = Reply::new(Protocol::Resp3);
        let mut ends = Vec::new();
        let writes: [fn(&mut Reply); 9] = [
            |reply| reply.ok(),
            |reply| reply.integer(-7),
            |reply| reply.bulk(b"with\r\n*9\r\n in it"),
            |reply| reply.bulk(b""),
            |reply| reply.null(),
            |reply| reply.buffer.extend_from_slice(b"*-1\r\n$-1\r\n"),
            |reply| {
                reply.map(2);
                reply.bulk(b"a");
                reply.array(2);
                reply.double(1.5);
                reply.array(0);
                reply.bulk(b"b");
                reply.set(1);
                reply.boolean(true);
            },
            |reply| reply.verbatim("text"),
            |reply| reply.error_text("ERR x"),
        ];
        for write in writes {
            write(&mut reply);
            ends.push(reply.buffer.len());
        }
        let (mut at, mut found) = (0, Vec::new());
        while at < reply.buffer.len() {
            at += first_reply_len(&reply.buffer[at..]);
            found.push(at);
        }
        // In RESP2, the two nulls are separate replies.
        found.retain(|end| *end != ends[4] + 5);
        assert_eq!(found, ends);
    }

    #[test]
    fn an_attempt_that_does_not_fit_is_measured_and_leaves_nothing() {
        let mut reply = Reply::borrowing(b"+OK\r\n".to_vec());
        reply.set_bound(ReplyBound::FreeMemory(|_| true));
        let write = |reply: &mut Reply| {
            reply.bulk_around(b"", vec![0; 1000].into(), b"");
            (0..99).for_each(|_| reply.bulk(&[0; 1000]));
            reply.has_overflowed()
        };
        let room = |bytes| ReplyRoom { bytes, may_borrow: true, granted_bytes: 0 };
        assert_eq!(reply.attempt(room(5000), write), Err(100_900));
        assert!(reply.written() == 5 && reply.buffer.capacity() < 10_000);
        assert_eq!(reply.attempt(room(100_900), write), Ok(false));
        assert_eq!((reply.written(), reply.take_lent().len()), (100_905, 1));

        let stored = SharedBytes::from(vec![0; 1000]);
        let lend = |reply: &mut Reply| reply.bulk_around(b"", stored.clone(), b"");
        assert_eq!(reply.attempt(room(100), lend), Ok(()));
        assert_eq!(reply.attempt(ReplyRoom { may_borrow: false, ..room(100) }, lend), Err(1009));
    }
}
