//! Splits a trace or a recording into lines, whatever its encoding and line endings.

use std::io::{self, BufRead, BufReader, Cursor, Read};

const UTF8_BOM: &[u8] = b"\xef\xbb\xbf";

/// The first bytes of compressed files, and a command that unpacks each.
const COMPRESSED: [(&[u8], &str); 5] = [
    (b"\x1f\x8b", "zcat"),
    (b"\x28\xb5\x2f\xfd", "zstdcat"),
    (b"\xfd7zX", "xzcat"),
    (b"BZh9", "bzcat"),
    (b"PK\x03\x04", "unzip -p"),
];

#[derive(Debug, thiserror::Error)]
pub enum LineError {
    #[error("cannot read it: {0}")]
    Read(#[from] io::Error),
    #[error("the file is compressed or a spreadsheet; pipe in '{0} FILE', and pass - as the file")]
    Compressed(&'static str),
    #[error("found a NUL byte; convert the file to UTF-8 text")]
    Binary,
    #[error("the line is longer than {0} bytes")]
    LongLine(usize),
}

/// A line that is not blank, a comment or a Markdown fence.
pub struct Line {
    pub number: u64,
    pub text: Vec<u8>,
}

pub struct Lines {
    input: BufReader<Box<dyn Read + Send>>,
    /// The number of the line that was read last.
    pub number: u64,
    is_after_cr: bool,
    bytes_max: usize,
}

impl Lines {
    pub fn new(mut input: impl Read + Send + 'static, bytes_max: usize) -> Result<Self, LineError> {
        let mut head = Vec::new();
        input.by_ref().take(4).read_to_end(&mut head)?;
        if let Some((_, command)) = COMPRESSED.iter().find(|(magic, _)| head.starts_with(magic)) {
            return Err(LineError::Compressed(command));
        }
        let unit: Option<fn([u8; 2]) -> u16> = match head[..] {
            [0xff, 0xfe, ..] => Some(u16::from_le_bytes),
            [0xfe, 0xff, ..] => Some(u16::from_be_bytes),
            _ => None,
        };
        let input = Cursor::new(head).chain(input);
        let input: Box<dyn Read + Send> = match unit {
            Some(unit) => Box::new(Utf16 { input: BufReader::new(input), unit }),
            None => Box::new(input),
        };
        Ok(Self { input: BufReader::new(input), number: 0, is_after_cr: false, bytes_max })
    }

    pub fn next_line(&mut self) -> Result<Option<Line>, LineError> {
        while let Some(mut text) = self.read_line()? {
            // Concatenated files have a byte order mark in the middle.
            if text.starts_with(UTF8_BOM) {
                text.drain(..UTF8_BOM.len());
            }
            if text.contains(&0) {
                return Err(LineError::Binary);
            }
            let trimmed = text.trim_ascii();
            // Spreadsheets save an empty row as separators. 0x1a marks the end of a DOS file.
            let is_blank = trimmed.iter().all(|byte| b",;\t \x1a".contains(byte));
            let is_comment = trimmed == b"#" || trimmed.starts_with(b"# ");
            if !(is_blank || is_comment || trimmed.starts_with(b"```")) {
                return Ok(Some(Line { number: self.number, text }));
            }
        }
        Ok(None)
    }

    /// Reads up to the next LF, CRLF or CR.
    fn read_line(&mut self) -> Result<Option<Vec<u8>>, LineError> {
        self.number += 1;
        let mut text = Vec::new();
        loop {
            let buffer = match self.input.fill_buf() {
                Ok([]) => return Ok((!text.is_empty()).then_some(text)),
                Ok(buffer) => buffer,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => return Err(error.into()),
            };
            if std::mem::take(&mut self.is_after_cr) && buffer[0] == b'\n' {
                self.input.consume(1);
                continue;
            }
            let end = memchr::memchr2(b'\n', b'\r', buffer);
            let len = end.unwrap_or(buffer.len());
            if text.len() + len > self.bytes_max {
                return Err(LineError::LongLine(self.bytes_max));
            }
            text.extend_from_slice(&buffer[..len]);
            self.is_after_cr = end.is_some_and(|end| buffer[end] == b'\r');
            self.input.consume(len + usize::from(end.is_some()));
            if end.is_some() {
                return Ok(Some(text));
            }
        }
    }
}

/// Converts UTF-16, which PowerShell and Excel write, to UTF-8.
struct Utf16<R> {
    input: BufReader<R>,
    unit: fn([u8; 2]) -> u16,
}

impl<R: Read> Utf16<R> {
    fn read_unit(&mut self) -> io::Result<u16> {
        let mut pair = [0; 2];
        self.input.read_exact(&mut pair)?;
        Ok((self.unit)(pair))
    }
}

impl<R: Read> Read for Utf16<R> {
    /// Reads one character. Precondition: `out` has room for four bytes.
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.input.fill_buf()?.is_empty() {
            return Ok(0);
        }
        let first = self.read_unit()?;
        let second = if (0xd800..0xdc00).contains(&first) { self.read_unit()? } else { 0 };
        match char::decode_utf16([first, second]).next() {
            Some(Ok(character)) => Ok(character.encode_utf8(out).len()),
            _ => Err(io::Error::new(io::ErrorKind::InvalidData, "invalid UTF-16")),
        }
    }
}
