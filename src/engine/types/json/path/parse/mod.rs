//! The parser of paths. Whitespace may appear between any two tokens.
//!
//! ```text
//! segments = (name | "*")? segment*
//! segment  = ("." | "..") (name | "*" | bracket) | bracket
//! bracket  = "[" selector ("," selector)* "]"
//! selector = string | index | index? ":" index? (":" index?)? | "*" | "?" filter
//! filter   = test (("&&" | "||") test)*
//! test     = "!"* ("(" filter ")" | pattern | operand (operator operand)?)
//! pattern  = ("match(" | "search(") operand "," operand ")"
//! operand  = ("@" | "$") segments | call | number | string | "true" | "false" | "null"
//! call     = ("length(" | "count(" | "value(") operand ")"
//! ```

mod filter;
mod literal;

use smallvec::{SmallVec, smallvec};

use super::{Path, Segment, is_singular};
use crate::engine::base::error::CommandError;
use crate::engine::types::json::dialect::Dialect;
use crate::engine::types::json::meter::Meter;

const PATH_BYTES_MAX: usize = 32 << 10;

/// The deepest nesting of filters and parentheses. It bounds the stack that a selection needs.
const NESTING_MAX: usize = 16;

/// More than the memory that a byte of a path takes once it is parsed.
const PARSED_BYTES_PER_BYTE: usize = 64;

const WHITESPACE: [char; 4] = [' ', '\t', '\n', '\r'];

/// Operators of RedisJSON 8.10 that are not supported, and that could be misread as a name.
const WORD_OPERATORS: [&str; 8] =
    ["in", "nin", "subsetof", "anyof", "noneof", "sizeof", "size", "empty"];

impl<'a> Path<'a> {
    pub(crate) fn parse(
        text: &'a str,
        dialect: Dialect,
        meter: &Meter,
    ) -> Result<Self, CommandError> {
        let is_legacy = !text.strip_prefix('$').is_some_and(|rest| {
            let blanks = if dialect == Dialect::Standard { &WHITESPACE[..] } else { &[] };
            rest.is_empty() || rest.trim_start_matches(blanks).starts_with(['.', '['])
        });
        if matches!(text, "$" | ".") {
            return Ok(Self { is_legacy, is_portable: true, dialect, segments: Vec::new() });
        }
        if text.len() > PATH_BYTES_MAX {
            return Err(CommandError::text("ERR JSON path is longer than 32 KiB"));
        }
        meter.spend(text.len())?;
        meter.allocate(text.len() * PARSED_BYTES_PER_BYTE)?;
        let rest = if is_legacy { text } else { &text[1..] };
        let mut parser = Parser {
            rest,
            dialect,
            nesting: 0,
            relative_queries: 0,
            is_portable: !rest.starts_with(' '),
            lowest_index: 0,
        };
        let segments = parser.segments(is_legacy && !text.starts_with('.'));
        match segments.filter(|_| parser.peek().is_none()) {
            Some(segments) => {
                // A singular path whose index is out of range changes nothing, and is not sent.
                let is_in_range = parser.lowest_index >= -1 || is_singular(&segments);
                let is_portable = dialect.is_like_redis() || parser.is_portable && is_in_range;
                Ok(Self { is_legacy, is_portable, dialect, segments })
            }
            None if parser.nesting > NESTING_MAX => {
                Err(CommandError::text("ERR JSON path nests more than 16 filters or parentheses"))
            }
            None => {
                let position = text.len() - parser.rest.len();
                Err(CommandError::Text(
                    format!("ERR invalid JSON path at offset {position}").into(),
                ))
            }
        }
    }
}

/// Its methods return `None` for a syntax error, which is then at `rest`.
struct Parser<'a> {
    rest: &'a str,
    dialect: Dialect,
    nesting: usize,
    /// How many queries that start with `@` are open.
    relative_queries: usize,
    is_portable: bool,
    lowest_index: i64,
}

impl<'a> Parser<'a> {
    /// Call for syntax of RFC 9535 that RedisJSON 8.8 and `Dialect::Mayfly` lack.
    fn admits_standard(&mut self) -> bool {
        self.is_portable = false;
        !self.dialect.has_ascii_paths()
    }

    fn nest(&mut self) -> Option<()> {
        self.nesting += 1;
        (self.nesting <= NESTING_MAX).then_some(())
    }

    /// Skips whitespace, and returns the next byte.
    fn peek(&mut self) -> Option<u8> {
        loop {
            match self.rest.bytes().next()? {
                b' ' => {}
                b'\t' | b'\n' | b'\r' if self.admits_standard() => {}
                byte => return Some(byte),
            }
            self.rest = &self.rest[1..];
        }
    }

    /// Precondition: `is_wanted` treats all bytes outside ASCII alike.
    fn take_while(&mut self, is_wanted: impl Fn(u8) -> bool) -> &'a str {
        let len = self.rest.bytes().take_while(|byte| is_wanted(*byte)).count();
        let taken;
        (taken, self.rest) = self.rest.split_at(len);
        taken
    }

    fn takes(&mut self, token: &str) -> bool {
        self.peek();
        self.rest.strip_prefix(token).map(|rest| self.rest = rest).is_some()
    }

    fn takes_standard(&mut self, token: &str) -> bool {
        self.peek();
        self.rest.starts_with(token) && self.admits_standard() && self.takes(token)
    }

    fn expect(&mut self, token: &str) -> Option<()> {
        self.takes(token).then_some(())
    }

    /// A legacy path without a leading dot is read as if it had one.
    fn segments(&mut self, implies_dot: bool) -> Option<Vec<Segment<'a>>> {
        let mut segments = Vec::new();
        if implies_dot || self.has_bare_selector() {
            segments.push(self.segment()?);
        }
        loop {
            if self.takes("..") {
                segments.push(Segment::Descendants);
            } else if !self.takes(".") && self.peek() != Some(b'[') {
                return Some(segments);
            }
            let segment = self.segment()?;
            // In valkey-json, `[*][?...]` tests the elements themselves.
            if self.dialect == Dialect::ValkeyJson && matches!(segment, Segment::Filter(_)) {
                segments.pop_if(|it| matches!(it, Segment::Children));
            }
            segments.push(segment);
        }
    }

    /// Whether a name or a wildcard follows without a dot.
    fn has_bare_selector(&mut self) -> bool {
        let (is_wildcard, name) = (self.peek() == Some(b'*'), self.next_name());
        let is_operator = self.dialect.has_redis_expressions() && WORD_OPERATORS.contains(&name);
        is_wildcard || !name.is_empty() && !is_operator
    }

    fn next_name(&self) -> &'a str {
        let bytes = self.rest.bytes().take_while(|byte| match byte {
            0x80.. => !self.dialect.has_ascii_paths(),
            b'~' => !self.dialect.has_redis_expressions(),
            _ => byte.is_ascii_alphanumeric() || b"-_`+#%$^/:".contains(byte),
        });
        &self.rest[..bytes.count()]
    }

    fn segment(&mut self) -> Option<Segment<'a>> {
        if self.takes("*") {
            return Some(Segment::Children);
        }
        if self.takes("[") {
            let segment = self.selectors()?;
            return self.expect("]").map(|()| segment);
        }
        let name = self.next_name();
        self.rest = &self.rest[name.len()..];
        self.is_portable &= name.is_ascii();
        (!name.is_empty()).then(|| Segment::Names(smallvec![name.into()]))
    }

    fn selectors(&mut self) -> Option<Segment<'a>> {
        let mut all: SmallVec<[_; 1]> = smallvec![self.selector()?];
        let has_unions = !self.dialect.has_ascii_paths();
        loop {
            let next = match all[0] {
                _ if has_unions && self.takes(",") => self.selector()?,
                Segment::Names(_) if self.takes(",") => {
                    Segment::Names([self.quoted_name()?].into())
                }
                Segment::Indexes(_) if self.takes(",") => Segment::Indexes([self.index()?].into()),
                _ => break,
            };
            match (&mut all[..], next) {
                ([Segment::Names(names)], Segment::Names(next)) => names.extend(next),
                ([Segment::Indexes(indexes)], Segment::Indexes(next)) => indexes.extend(next),
                (_, next) => all.push(next),
            }
        }
        self.is_portable &= all.len() == 1;
        if all.len() == 1 { all.pop() } else { Some(Segment::Union(all.into_vec())) }
    }

    fn selector(&mut self) -> Option<Segment<'a>> {
        if self.takes("*") {
            return Some(Segment::Children);
        }
        if self.takes("?") {
            return self.filter().map(Segment::Filter);
        }
        if matches!(self.peek()?, b'"' | b'\'') {
            return Some(Segment::Names([self.quoted_name()?].into()));
        }
        let start = self.index();
        if !self.takes(":") {
            self.lowest_index = self.lowest_index.min(start?);
            return Some(Segment::Indexes([start?].into()));
        }
        let end = self.index();
        let step = match self.takes(":").then(|| self.peek()).flatten() {
            Some(b'1'..=b'9') => self.index()?,
            Some(b'-' | b'0') if self.admits_standard() => self.index()?,
            _ => 1,
        };
        let (first, last) = if step < 0 { (i64::MAX, i64::MIN) } else { (0, i64::MAX) };
        Some(Segment::Slice { start: start.unwrap_or(first), end: end.unwrap_or(last), step })
    }
}
