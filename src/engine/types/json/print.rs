//! Prints values as JSON text. Floats have the fewest digits that read back exactly.

use super::meter::{Limit, Meter};
use super::node::{Node, NodeRef};
use super::number::Number;
use super::packed::{Kind, View};

/// The formatting options of JSON.GET.
#[derive(Clone, Copy, Default)]
pub(super) struct Style<'a> {
    pub(crate) indent: &'a [u8],
    pub(crate) newline: &'a [u8],
    pub(crate) space: &'a [u8],
}

/// The text would exceed its limit.
#[derive(Debug)]
pub(super) struct Full;

pub(super) struct Printer<'a> {
    text: Vec<u8>,
    bytes_max: usize,
    style: Style<'a>,
    has_lines: bool,
    depth: usize,
}

/// Returns what `write` prints, and charges for the work.
pub(super) fn print(
    style: Style<'_>,
    meter: &Meter,
    write: impl FnOnce(&mut Printer<'_>) -> Result<(), Full>,
) -> Result<Vec<u8>, Limit> {
    // The buffer grows by doubling.
    let (by_memory, by_work) = (meter.room() / 2, meter.text_left());
    let mut printer = Printer::new(style, by_memory.min(by_work));
    if write(&mut printer).is_err() {
        meter.spend_on_text(printer.bytes_max)?;
        return Err(Limit::Memory);
    }
    meter.spend_on_text(printer.text.len())?;
    Ok(printer.text)
}

/// Like [`print`], for text whose length is bounded in another way.
pub(super) fn printed(write: impl FnOnce(&mut Printer<'_>) -> Result<(), Full>) -> Vec<u8> {
    let mut printer = Printer::new(Style::default(), usize::MAX);
    write(&mut printer).expect("invariant: there is no limit");
    printer.text
}

/// Appends a scalar to `text`.
pub(super) fn print_scalar(text: &mut Vec<u8>, value: View<'_>) {
    *text = printed(|out| {
        out.text = std::mem::take(text);
        match value {
            View::Number(number) => out.number(number),
            View::String(string) => out.string(string),
            constant => out.value(Node::scalar(constant).borrow()),
        }
    });
}

pub(super) fn brackets(kind: Kind) -> [&'static [u8]; 2] {
    if kind == Kind::Array { [b"[", b"]"] } else { [b"{", b"}"] }
}

impl<'a> Printer<'a> {
    fn new(style: Style<'a>, bytes_max: usize) -> Self {
        let has_lines = !(style.indent.is_empty() && style.newline.is_empty());
        Self { text: Vec::new(), bytes_max, style, has_lines, depth: 0 }
    }

    /// Spares small values the first few reallocations.
    pub(crate) fn expect(&mut self, value: NodeRef<'_>) {
        if let NodeRef::Packed(bytes) = value {
            self.text.reserve((bytes.len() * 3 / 2 + 16).min(self.bytes_max));
        }
    }

    #[inline(always)]
    pub(crate) fn raw(&mut self, bytes: &[u8]) -> Result<(), Full> {
        if self.text.len() + bytes.len() > self.bytes_max {
            return Err(Full);
        }
        self.text.extend_from_slice(bytes);
        Ok(())
    }

    pub(crate) fn value(&mut self, value: NodeRef<'_>) -> Result<(), Full> {
        match value.view() {
            View::Null => self.raw(b"null"),
            View::Boolean(true) => self.raw(b"true"),
            View::Boolean(false) => self.raw(b"false"),
            View::Number(number) => self.number(number),
            View::String(string) => self.string(string),
            View::Container(kind) => self.container(kind, value.items(), Self::value),
        }
    }

    pub(crate) fn number(&mut self, number: Number) -> Result<(), Full> {
        match number {
            Number::Integer(it) => self.raw(itoa::Buffer::new().format(it).as_bytes()),
            Number::Unsigned(it) => self.raw(itoa::Buffer::new().format(it).as_bytes()),
            Number::Float(it) => self.raw(ryu::Buffer::new().format_finite(it).as_bytes()),
        }
    }

    /// Prints an array or object, whose values `write` prints.
    #[inline]
    pub(crate) fn container<'n, T>(
        &mut self,
        kind: Kind,
        items: impl Iterator<Item = (&'n [u8], T)>,
        mut write: impl FnMut(&mut Self, T) -> Result<(), Full>,
    ) -> Result<(), Full> {
        self.raw(brackets(kind)[0])?;
        self.depth += 1;
        let mut is_first = true;
        for (name, value) in items {
            self.begin_item(kind, name, is_first)?;
            write(self, value)?;
            is_first = false;
        }
        self.depth -= 1;
        if self.has_lines && !is_first {
            self.line()?;
        }
        self.raw(brackets(kind)[1])
    }

    /// Prints an array whose elements `write` prints.
    pub(crate) fn array<T>(
        &mut self,
        elements: impl IntoIterator<Item = T>,
        write: impl FnMut(&mut Self, T) -> Result<(), Full>,
    ) -> Result<(), Full> {
        self.container(Kind::Array, elements.into_iter().map(|it| (&[][..], it)), write)
    }

    /// Prints what precedes the value of an item.
    #[inline]
    pub(crate) fn begin_item(
        &mut self,
        kind: Kind,
        name: &[u8],
        is_first: bool,
    ) -> Result<(), Full> {
        if !is_first {
            self.raw(b",")?;
        }
        if self.has_lines {
            self.line()?;
        }
        if kind == Kind::Object {
            self.string(name)?;
            self.raw(b":")?;
            if !self.style.space.is_empty() {
                self.raw(self.style.space)?;
            }
        }
        Ok(())
    }

    fn line(&mut self) -> Result<(), Full> {
        self.raw(self.style.newline)?;
        let count = if self.style.indent.is_empty() { 0 } else { self.depth };
        (0..count).try_for_each(|_| self.raw(self.style.indent))
    }

    pub(crate) fn string(&mut self, mut rest: &[u8]) -> Result<(), Full> {
        self.raw(b"\"")?;
        while let Some(at) = rest.iter().position(|byte| matches!(byte, ..b' ' | b'"' | b'\\')) {
            self.raw(&rest[..at])?;
            self.escape(rest[at])?;
            rest = &rest[at + 1..];
        }
        self.raw(rest)?;
        self.raw(b"\"")
    }

    fn escape(&mut self, byte: u8) -> Result<(), Full> {
        let hex = |digit: u8| b"0123456789abcdef"[usize::from(digit)];
        let letter = match byte {
            b'"' | b'\\' => byte,
            0x08 => b'b',
            0x0c => b'f',
            b'\n' => b'n',
            b'\r' => b'r',
            b'\t' => b't',
            _ => return self.raw(&[b'\\', b'u', b'0', b'0', hex(byte >> 4), hex(byte & 15)]),
        };
        self.raw(&[b'\\', letter])
    }
}
