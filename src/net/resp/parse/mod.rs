//! Parses requests from the input buffer: arrays of bulk strings, and inline commands.
//!
//! Arguments are slices of the input; nothing is copied. An incomplete request is reparsed from its
//! start when more bytes arrive. [`ParseState`] records the minimum length needed, so that a large
//! value is not rescanned every time a piece of it arrives. A long request is scanned from where
//! the last attempt stopped, and reparsed only once it is complete. One that does not fit into
//! memory is [skipped](skip).

use std::ops::Range;
use std::sync::Arc;

use rkyv::util::AlignedVec;
use smallvec::SmallVec;

use crate::base::attachment::Attachment;

use super::inline;

/// Request size limits, in the same units as in Redis.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The maximum number of arguments.
    pub(crate) words_max: i64,
    /// The maximum size of one argument: `proto-max-bulk-len`.
    pub(crate) bulk_bytes_max: i64,
    pub(crate) authentication: Authentication,
}

/// A client that has not authenticated may send small requests only.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Authentication {
    Done,
    Required,
}

/// The hard limit on arguments per request, which Redis had too before version 7.
const ARGUMENTS_MAX: i64 = 1024 * 1024;

/// Limits of a request before the client has authenticated.
const UNAUTHENTICATED_ARGUMENTS_MAX: i64 = 10;
const UNAUTHENTICATED_BULK_BYTES_MAX: i64 = 16384;

/// The maximum length of a line: an inline command, or an array or bulk string header.
const LINE_BYTES_MAX: usize = 64 * 1024;

/// Reparsing this much costs less than scanning the rest of a request twice.
const REPARSED_BYTES_MAX: usize = 64 * 1024;

impl Limits {
    #[inline]
    pub fn new(bulk_bytes_max: usize, authentication: Authentication) -> Self {
        let bulk_bytes_max = i64::try_from(bulk_bytes_max).unwrap_or(i64::MAX);
        Self { words_max: ARGUMENTS_MAX, bulk_bytes_max, authentication }
    }
}

/// A protocol error, which closes the connection. The messages match Redis's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProtocolError {
    #[error("Protocol error: invalid multibulk length")]
    WordCount,
    #[error("Protocol error: unauthenticated multibulk length")]
    UnauthenticatedWordCount,
    #[error("Protocol error: invalid bulk length")]
    BulkLength,
    #[error("Protocol error: unauthenticated bulk length")]
    UnauthenticatedBulkLength,
    #[error("Protocol error: expected '$', got '{}'", .0.escape_ascii())]
    ExpectedBulk(u8),
    #[error("Protocol error: too big inline request")]
    InlineTooLong,
    #[error("Protocol error: too big mbulk count string")]
    WordCountTooLong,
    #[error("Protocol error: too big bulk count string")]
    BulkLengthTooLong,
    #[error("Protocol error: unbalanced quotes in request")]
    UnbalancedQuotes,
}

/// The result of parsing the front of the input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Parsed {
    /// A complete request. Its arguments are in the [`Arguments`].
    Request { consumed: usize },
    /// Nothing to run: an empty line or an empty array.
    Empty { consumed: usize },
    /// An incomplete request.
    Incomplete,
}

/// The arguments of the last parsed request.
#[derive(Debug, Default)]
pub struct Arguments {
    ranges: Vec<Range<usize>>,
    /// The unescaped arguments of an inline command with quotes, which cannot be slices of the
    /// input.
    unquoted: Vec<u8>,
    /// Large arguments that were received into separate buffers ([`ParseState::put_long`]), with
    /// their positions.
    long: Vec<(usize, Arc<AlignedVec>)>,
}

impl Arguments {
    pub(crate) fn capacity_bytes(&self) -> usize {
        self.ranges.capacity() * size_of::<Range<usize>>() + self.unquoted.capacity()
    }

    /// The arguments as slices. `input` must be the buffer that was passed to [`parse`].
    #[inline]
    pub fn slices<'a>(&'a self, input: &'a [u8]) -> SmallVec<[&'a [u8]; 8]> {
        let mut slices = SmallVec::new();
        self.fill(input, &mut slices);
        slices
    }

    /// Like [`Arguments::slices`], but fills an empty list in place to avoid moving it.
    #[inline(always)]
    pub fn fill<'a>(&'a self, input: &'a [u8], slices: &mut SmallVec<[&'a [u8]; 8]>) {
        let source = if self.unquoted.is_empty() { input } else { &self.unquoted };
        slices.extend(self.ranges.iter().map(|range| &source[range.clone()]));
        for (position, argument) in &self.long {
            slices[*position] = argument;
        }
    }

    /// Releases the separately buffered arguments. Call this once the request has been handled.
    pub(crate) fn drop_long(&mut self) {
        self.long.clear();
    }

    #[inline]
    pub(super) fn push(&mut self, range: Range<usize>) {
        self.ranges.push(range);
    }

    pub(super) fn push_unquoted(&mut self, argument: &[u8]) {
        let start = self.unquoted.len();
        self.unquoted.extend_from_slice(argument);
        self.ranges.push(start..self.unquoted.len());
    }

    #[inline]
    fn clear(&mut self) {
        self.ranges.clear();
        self.unquoted.clear();
        if !self.long.is_empty() {
            self.drop_long();
        }
    }
}

/// What is already known about an incomplete request.
#[derive(Debug, Default)]
pub struct ParseState {
    /// The request is incomplete while the input has fewer bytes than this.
    bytes_min: usize,
    /// The offset of the first incomplete argument, and the number of arguments from there on.
    rest: (usize, i64),
    /// The range of the argument that is only partly received.
    cut: Option<Range<usize>>,
    /// Arguments that were received into separate buffers, with the input offsets at which they
    /// would start.
    long: Vec<(usize, Attachment)>,
    long_bytes: usize,
    /// What is left of an abandoned request: some bytes, and the number of arguments after them.
    skipped: Option<(usize, i64)>,
}

impl ParseState {
    /// Discards the incomplete request at the start of the input, which must now go to [`skip`].
    /// Returns false if that is an inline command or a part of a header, neither of which is large.
    pub(crate) fn abandon(&mut self) -> bool {
        let is_array = self.bytes_min > 0;
        if is_array {
            *self = Self { skipped: Some(self.rest), ..Self::default() };
        }
        is_array
    }

    /// Like [`Self::abandon`] for a complete request, of which the input must keep the last byte.
    pub(crate) fn abandon_complete(&mut self) {
        *self = Self { skipped: Some((1, 0)), ..Self::default() };
    }

    #[inline]
    pub(crate) fn is_skipping(&self) -> bool {
        self.skipped.is_some()
    }

    /// The input range that the partly received argument would occupy. It extends past the end of
    /// the input.
    pub(crate) fn cut(&self) -> Option<&Range<usize>> {
        self.cut.as_ref()
    }

    /// Takes that range, so that the caller can receive the argument into a separate buffer and
    /// pass it to [`ParseState::put_long`].
    pub(crate) fn take_cut(&mut self) -> Option<Range<usize>> {
        self.cut.take()
    }

    /// Supplies the argument at offset `start` from a separate buffer. The input continues with the
    /// bytes after the argument's CRLF.
    pub(crate) fn put_long(&mut self, start: usize, argument: Attachment) {
        (self.bytes_min, self.rest, self.cut) = (start, (start, self.rest.1 - 1), None);
        self.long_bytes += argument.buffer.len();
        self.long.push((start, argument));
    }

    /// The separately buffered arguments.
    pub fn long(&self) -> Vec<Attachment> {
        self.long.iter().map(|(_, argument)| argument.clone()).collect()
    }

    #[inline]
    pub(crate) fn has_long(&self) -> bool {
        !self.long.is_empty()
    }

    /// The total size of the separately buffered arguments.
    pub(crate) fn long_bytes(&self) -> usize {
        self.long_bytes
    }

    pub(crate) fn mark_long_copied(&mut self) {
        self.long.iter_mut().for_each(|(_, argument)| argument.id.mark_copied());
    }

    /// Releases the separately buffered arguments. Call this once the request is consumed.
    pub(crate) fn drop_long(&mut self) {
        self.long.clear();
        self.long_bytes = 0;
    }
}

/// Parses one request from the start of `input`. After [`Parsed::Incomplete`], call it again once
/// more bytes have been appended.
#[inline]
pub fn parse(
    input: &[u8],
    limits: &Limits,
    state: &mut ParseState,
    arguments: &mut Arguments,
) -> Result<Parsed, ProtocolError> {
    if state.bytes_min > 0 && is_still_incomplete(input, limits, state) {
        return Ok(Parsed::Incomplete);
    }
    state.cut = None;
    arguments.clear();
    match input.first() {
        None => Ok(Parsed::Incomplete),
        Some(b'*') => parse_array(input, limits, state, Some(arguments)),
        Some(_) => parse_inline(input, arguments),
    }
}

/// At most how many arguments of the request at the start of `input` have arrived.
pub(crate) fn arguments_max(input: &[u8]) -> usize {
    match (input.first(), number_line(input, 1)) {
        (Some(b'*'), Line::Number(count, _)) => {
            usize::try_from(count).unwrap_or(0).min(input.len() / ARGUMENT_BYTES_MIN)
        }
        _ => 0,
    }
}

/// Like [`parse`] for a request that is an array, but allocates nothing. It scans only what is new.
#[inline(never)]
pub(crate) fn scan(
    input: &[u8],
    limits: &Limits,
    state: &mut ParseState,
) -> Result<Parsed, ProtocolError> {
    if input.len() < state.bytes_min {
        return Ok(Parsed::Incomplete);
    }
    state.cut = None;
    match std::mem::take(&mut state.bytes_min) {
        0 => parse_array(input, limits, state, None),
        _ => parse_arguments(input, state.rest, limits, state, None),
    }
}

/// Passes over an [abandoned](ParseState::abandon) request in [`Parsed::Empty`] pieces. Its last
/// byte is a [`Parsed::Request`] until the caller resets `state`, so that the reply can wait.
pub(crate) fn skip(
    input: &[u8],
    limits: &Limits,
    state: &mut ParseState,
) -> Result<Parsed, ProtocolError> {
    let (bytes, arguments) = state.skipped.as_mut().expect("invariant: it has been abandoned");
    if (*bytes, *arguments) == (1, 0) && !input.is_empty() {
        return Ok(Parsed::Request { consumed: 1 });
    }
    let mut at = 0;
    loop {
        let taken = (*bytes - usize::from(*arguments == 0)).min(input.len() - at);
        (*bytes, at) = (*bytes - taken, at + taken);
        match (*bytes == 0).then(|| bulk_header(input, at, limits)) {
            Some(Ok(Some((len, start)))) => {
                (*bytes, *arguments, at) = (len + 2, *arguments - 1, start);
            }
            // The caller must first learn what has been consumed.
            Some(Err(error)) if at == 0 => return Err(error),
            _ => break,
        }
    }
    Ok(if at == 0 { Parsed::Incomplete } else { Parsed::Empty { consumed: at } })
}

/// Unless it returns true, it resets `bytes_min`.
#[inline(never)]
fn is_still_incomplete(input: &[u8], limits: &Limits, state: &mut ParseState) -> bool {
    if state.rest.0 > REPARSED_BYTES_MAX || input.len() < state.bytes_min {
        return scan(input, limits, state) == Ok(Parsed::Incomplete);
    }
    state.bytes_min = 0;
    false
}

#[inline(always)]
fn parse_array(
    input: &[u8],
    limits: &Limits,
    state: &mut ParseState,
    arguments: Option<&mut Arguments>,
) -> Result<Parsed, ProtocolError> {
    let (count, at) = match number_line(input, 1) {
        Line::Number(count, next) => (count, next),
        Line::Incomplete => return Ok(Parsed::Incomplete),
        Line::TooLong => return Err(ProtocolError::WordCountTooLong),
        Line::NoNumber => return Err(ProtocolError::WordCount),
    };
    if count > limits.words_max {
        return Err(ProtocolError::WordCount);
    }
    if count <= 0 {
        return Ok(Parsed::Empty { consumed: at });
    }
    let unauthenticated = limits.authentication == Authentication::Required;
    if unauthenticated && count > UNAUTHENTICATED_ARGUMENTS_MAX {
        return Err(ProtocolError::UnauthenticatedWordCount);
    }
    parse_arguments(input, (at, count), limits, state, arguments)
}

#[inline(always)]
fn parse_arguments(
    input: &[u8],
    (mut at, count): (usize, i64),
    limits: &Limits,
    state: &mut ParseState,
    mut arguments: Option<&mut Arguments>,
) -> Result<Parsed, ProtocolError> {
    for done in 0..count {
        let Some((len, start)) = bulk_header(input, at, limits)? else {
            return Ok(incomplete(state, at, count - done));
        };
        if !state.long.is_empty()
            && let Ok(found) = state.long.binary_search_by_key(&start, |(place, _)| *place)
        {
            if let Some(arguments) = &mut arguments {
                let buffer = Arc::clone(&state.long[found].1.buffer);
                arguments.long.push((arguments.ranges.len(), buffer));
                arguments.push(start..start);
            }
            at = start;
            continue;
        }
        let end = start + len;
        if input.len() < end + 2 {
            state.cut = Some(start..end);
            let parsed = incomplete(state, end + 2, count - done - 1);
            state.rest = (at, count - done);
            return Ok(parsed);
        }
        if let Some(arguments) = &mut arguments {
            arguments.push(start..end);
        }
        // Like Redis, skip the CRLF after an argument without checking it.
        at = end + 2;
    }
    Ok(Parsed::Request { consumed: at })
}

/// The length and start of the argument whose header is at `at`, unless that is incomplete.
#[inline(always)]
fn bulk_header(
    input: &[u8],
    at: usize,
    limits: &Limits,
) -> Result<Option<(usize, usize)>, ProtocolError> {
    match input.get(at) {
        None => return Ok(None),
        Some(b'$') => {}
        Some(&other) => return Err(ProtocolError::ExpectedBulk(other)),
    }
    let (len, start) = match number_line(input, at + 1) {
        Line::Number(len, next) => (len, next),
        Line::Incomplete => return Ok(None),
        Line::TooLong => return Err(ProtocolError::BulkLengthTooLong),
        Line::NoNumber => return Err(ProtocolError::BulkLength),
    };
    if len < 0 || len > limits.bulk_bytes_max {
        return Err(ProtocolError::BulkLength);
    }
    if limits.authentication == Authentication::Required && len > UNAUTHENTICATED_BULK_BYTES_MAX {
        return Err(ProtocolError::UnauthenticatedBulkLength);
    }
    Ok(Some((len as usize, start)))
}

/// The shortest encoding of an argument: `$0` and two CRLFs.
const ARGUMENT_BYTES_MIN: usize = 6;

/// Records that `missing` more arguments are expected from offset `at`. This way, a request with
/// many small arguments that trickles in is reparsed only after a substantial part of the remainder
/// has arrived.
fn incomplete(state: &mut ParseState, at: usize, missing: i64) -> Parsed {
    state.bytes_min = at + missing as usize * ARGUMENT_BYTES_MIN;
    state.rest = (at, missing);
    Parsed::Incomplete
}

enum Line {
    /// The number, and the position of the next line.
    Number(i64, usize),
    NoNumber,
    Incomplete,
    TooLong,
}

/// Reads the number that begins at `start` and ends with a line break.
#[inline(always)]
fn number_line(input: &[u8], start: usize) -> Line {
    // Most numbers have one or two digits.
    let digit = |byte: u8| i64::from(byte - b'0');
    match input.get(start..start + 4) {
        Some(&[ones @ b'0'..=b'9', b'\r', ..]) => return Line::Number(digit(ones), start + 3),
        Some(&[tens @ b'0'..=b'9', ones @ b'0'..=b'9', b'\r', _]) => {
            return Line::Number(digit(tens) * 10 + digit(ones), start + 4);
        }
        _ => {}
    }
    let mut value: i64 = 0;
    let mut at = start;
    while let Some(&byte) = input.get(at) {
        match byte {
            b'0'..=b'9' if at - start < 18 => value = value * 10 + digit(byte),
            b'\r' if at > start => {
                return if at + 1 < input.len() {
                    Line::Number(value, at + 2)
                } else {
                    Line::Incomplete
                };
            }
            _ => return unusual_line(input, start),
        }
        at += 1;
    }
    unusual_line(input, start)
}

#[cold]
fn unusual_line(input: &[u8], start: usize) -> Line {
    let line = &input[start..];
    let Some(len) = memchr::memchr(b'\r', line) else {
        return if line.len() > LINE_BYTES_MAX { Line::TooLong } else { Line::Incomplete };
    };
    // The limit applies whether the line arrives in pieces or all at once.
    if len > LINE_BYTES_MAX {
        return Line::TooLong;
    }
    if start + len + 1 >= input.len() {
        return Line::Incomplete;
    }
    match crate::engine::base::number::parse_integer(&line[..len]) {
        Some(number) => Line::Number(number, start + len + 2),
        None => Line::NoNumber,
    }
}

#[inline(never)]
fn parse_inline(input: &[u8], arguments: &mut Arguments) -> Result<Parsed, ProtocolError> {
    let Some(len) = memchr::memchr(b'\n', input) else {
        return if input.len() > LINE_BYTES_MAX {
            Err(ProtocolError::InlineTooLong)
        } else {
            Ok(Parsed::Incomplete)
        };
    };
    // The limit applies whether the line arrives in pieces or all at once.
    if len > LINE_BYTES_MAX {
        return Err(ProtocolError::InlineTooLong);
    }
    let line = input[..len].strip_suffix(b"\r").unwrap_or(&input[..len]);
    inline::split(line, arguments)?;
    let consumed = len + 1;
    if arguments.ranges.is_empty() {
        Ok(Parsed::Empty { consumed })
    } else {
        Ok(Parsed::Request { consumed })
    }
}

#[cfg(test)]
mod tests;
