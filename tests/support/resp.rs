//! A strict reader of RESP2 and RESP3 that keeps every type distinct. It shares no code with the
//! server, so that a mistake there cannot hide itself.
//!
//! The readers are not generic, so that they are compiled in this crate, which is optimised.

use std::fmt;
use std::io::{self, BufRead, ErrorKind, Read};

/// A reply with its type byte.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Value {
    /// `+ - : , # ( _`
    Line(u8, Vec<u8>),
    /// `$ =`
    Text(u8, Vec<u8>),
    /// `$-1` or `*-1`
    Null(u8),
    /// `* ~ > %`; a map is stored as alternating keys and values.
    Many(u8, Vec<Value>),
}

impl Value {
    pub fn is_error(&self) -> bool {
        matches!(self, Value::Line(b'-', _))
    }

    pub fn is(&self, status: &str) -> bool {
        matches!(self, Value::Line(b'+', text) if text == status.as_bytes())
    }

    pub fn is_error_of(&self, text: &str) -> bool {
        matches!(self, Value::Line(b'-', bytes) if bytes == text.as_bytes())
    }

    pub fn is_null(&self) -> bool {
        matches!(self, Value::Null(_) | Value::Line(b'_', _))
    }

    pub fn is_text(&self, text: &str) -> bool {
        matches!(self, Value::Text(_, bytes) if bytes == text.as_bytes())
    }

    /// The bytes of a scalar; empty for null and for arrays.
    pub fn bytes(&self) -> &[u8] {
        match self {
            Value::Line(_, bytes) | Value::Text(_, bytes) => bytes,
            Value::Null(_) | Value::Many(..) => &[],
        }
    }

    pub fn text(&self) -> String {
        String::from_utf8_lossy(self.bytes()).into_owned()
    }

    pub fn integer(&self) -> Option<i64> {
        std::str::from_utf8(self.bytes()).ok()?.parse().ok()
    }

    pub fn elements(&self) -> &[Value] {
        match self {
            Value::Many(_, values) => values,
            _ => &[],
        }
    }

    /// All scalars at any depth, in order.
    pub fn scalars(&self) -> Vec<&[u8]> {
        match self {
            Value::Many(_, values) => values.iter().flat_map(Value::scalars).collect(),
            scalar => vec![scalar.bytes()],
        }
    }

    /// Whether it is a message to a subscriber.
    pub fn is_message(&self) -> bool {
        let first = self.elements().first().map_or(&[][..], Value::bytes);
        [&b"message"[..], b"pmessage", b"smessage"].contains(&first)
    }
}

impl fmt::Debug for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Line(kind, bytes) => {
                write!(f, "{}{}", char::from(*kind), bytes.escape_ascii())
            }
            Value::Text(kind, bytes) => {
                write!(f, "{}\"{}\"", char::from(*kind), bytes.escape_ascii())
            }
            Value::Null(kind) => write!(f, "{}-1", char::from(*kind)),
            Value::Many(kind, values) => {
                write!(f, "{}", char::from(*kind))?;
                f.debug_list().entries(values).finish()
            }
        }
    }
}

/// Reads one value.
pub fn read(input: &mut dyn BufRead) -> io::Result<Value> {
    let (mut value, len) = header(input)?;
    match &mut value {
        Value::Text(_, bytes) => copy_string(input, len, bytes)?,
        Value::Many(_, all) => *all = (0..len).map(|_| read(input)).collect::<Result<_, _>>()?,
        Value::Line(..) | Value::Null(_) => {}
    }
    Ok(value)
}

/// Reads one value of RESP2 without keeping it in memory.
pub fn skip(input: &mut dyn BufRead) -> io::Result<()> {
    match header(input)? {
        (Value::Text(b'$', _), len) => copy_string(input, len, &mut io::sink()),
        (Value::Many(b'*', _), len) => (0..len).try_for_each(|_| skip(input)),
        (Value::Line(b'+' | b'-' | b':', _) | Value::Null(_), _) => Ok(()),
        (other, _) => Err(bad(format!("{other:?} in RESP2").as_bytes())),
    }
}

/// A value without its contents, and the number of bytes or values that follow.
fn header(input: &mut dyn BufRead) -> io::Result<(Value, u64)> {
    let mut line = Vec::new();
    input.read_until(b'\n', &mut line)?;
    let (kind, rest) = match &line[..] {
        [kind, rest @ .., b'\r', b'\n'] => (*kind, rest),
        [.., b'\n'] => return Err(bad(&line)),
        _ => return Err(ErrorKind::UnexpectedEof.into()),
    };
    let text = str::from_utf8(rest).unwrap_or("?");
    let len = || text.parse::<u64>().map_err(|_| bad(&line));
    let scalar = || (Value::Line(kind, rest.to_vec()), 0);
    Ok(match (kind, text) {
        (b'+' | b'-' | b'(', _) | (b'#', "t" | "f") | (b'_', "") => scalar(),
        (b':', _) if text.parse::<i64>().is_ok() => scalar(),
        (b',', _) if text.parse::<f64>().is_ok() => scalar(),
        (b'$' | b'*', "-1") => (Value::Null(kind), 0),
        (b'$' | b'=', _) => (Value::Text(kind, Vec::new()), len()?),
        (b'*' | b'~' | b'>', _) => (Value::Many(kind, Vec::new()), len()?),
        (b'%', _) => (Value::Many(kind, Vec::new()), 2 * len()?),
        _ => return Err(bad(&line)),
    })
}

fn copy_string(input: &mut dyn BufRead, len: u64, to: &mut impl io::Write) -> io::Result<()> {
    let mut end = [0; 2];
    io::copy(&mut Read::take(&mut *input, len), to)?;
    input.read_exact(&mut end)?;
    if end == *b"\r\n" { Ok(()) } else { Err(bad(b"a string without its end")) }
}

pub(crate) fn bad(text: &[u8]) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, format!("not RESP: {}", text.escape_ascii()))
}

/// Appends one command.
pub fn encode<W: AsRef<[u8]>>(words: &[W], bytes: &mut Vec<u8>) {
    bytes.extend_from_slice(format!("*{}\r\n", words.len()).as_bytes());
    for word in words.iter().map(AsRef::as_ref) {
        bytes.extend_from_slice(format!("${}\r\n", word.len()).as_bytes());
        bytes.extend_from_slice(word);
        bytes.extend_from_slice(b"\r\n");
    }
}
