//! The tokenizer for RESP2 and RESP3 replies. It borrows from its input and never allocates.
//!
//! [`next`] reads from a buffer. A reader that streams long strings instead of buffering them
//! passes each line to [`Header::parse`]. Requests have their own parser in `net::resp`, which must
//! match the limits and error messages of Redis.

use memchr::memchr;

/// The first line of an element. Scalars carry their text, and the others their length.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Header<'a> {
    Simple(&'a [u8]),
    Error(&'a [u8]),
    Integer(&'a [u8]),
    Double(&'a [u8]),
    BigNumber(&'a [u8]),
    Boolean(&'a [u8]),
    /// The null string or null array of RESP2.
    Nil,
    /// The null of RESP3.
    Null,
    Bulk(usize),
    Verbatim(usize),
    BulkError(usize),
    Array(usize),
    Set(usize),
    Push(usize),
    /// Counts pairs.
    Map(usize),
    /// Counts pairs, which precede the element that they describe.
    Attribute(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Error {
    /// More input may complete the element.
    Incomplete,
    Invalid,
}

impl<'a> Header<'a> {
    /// Parses a line, including its CRLF.
    // Inlining merges this match with the caller's.
    #[inline(always)]
    pub fn parse(line: &'a [u8]) -> Option<Self> {
        let [kind, text @ .., b'\r', b'\n'] = line else { return None };
        Some(match kind {
            b'+' => Self::Simple(text),
            b'-' => Self::Error(text),
            b':' => Self::Integer(text),
            b',' => Self::Double(text),
            b'(' => Self::BigNumber(text),
            b'#' => Self::Boolean(text),
            b'_' => Self::Null,
            b'$' | b'=' | b'*' | b'~' if text == b"-1" => Self::Nil,
            b'$' => Self::Bulk(length(text)?),
            b'=' => Self::Verbatim(length(text)?),
            b'!' => Self::BulkError(length(text)?),
            b'*' => Self::Array(length(text)?),
            b'~' => Self::Set(length(text)?),
            b'>' => Self::Push(length(text)?),
            b'%' => Self::Map(length(text)?),
            b'|' => Self::Attribute(length(text)?),
            _ => return None,
        })
    }

    /// How many of the elements that follow belong directly to this one.
    #[inline]
    pub fn children(self) -> usize {
        match self {
            Self::Array(count) | Self::Set(count) | Self::Push(count) => count,
            Self::Map(pairs) => 2 * pairs,
            Self::Attribute(pairs) => 2 * pairs + 1,
            _ => 0,
        }
    }
}

/// Up to 10 digits: Redis strings are at most 512 MiB, and aggregate counts fit too.
#[inline]
fn length(digits: &[u8]) -> Option<usize> {
    if digits.is_empty() || digits.len() > 10 {
        return None;
    }
    digits.iter().try_fold(0, |number, digit| {
        digit.is_ascii_digit().then(|| number * 10 + usize::from(digit - b'0'))
    })
}

/// Takes a header from `input`, and the string that it announces, if any. After an error, `input`
/// is unchanged.
#[inline(always)]
pub fn next<'a>(input: &mut &'a [u8]) -> Result<(Header<'a>, &'a [u8]), Error> {
    let (line, mut rest) = input.split_at(memchr(b'\n', input).ok_or(Error::Incomplete)? + 1);
    let header = Header::parse(line).ok_or(Error::Invalid)?;
    let mut string = &[][..];
    if let Header::Bulk(len) | Header::Verbatim(len) | Header::BulkError(len) = header {
        (string, rest) = rest.split_at_checked(len + 2).ok_or(Error::Incomplete)?;
        string = &string[..len];
    }
    *input = rest;
    Ok((header, string))
}

/// The length of the first reply in `input`.
pub(crate) fn reply_len(input: &[u8]) -> Result<usize, Error> {
    let (mut rest, mut missing) = (input, 1usize);
    while missing > 0 {
        missing = (missing - 1).saturating_add(next(&mut rest)?.0.children());
    }
    Ok(input.len() - rest.len())
}
