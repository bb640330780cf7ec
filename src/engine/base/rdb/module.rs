//! The framing of module types: an id, then tagged fields up to [`END`].

use std::borrow::Cow;

use super::{Bytes, Input, Result, Writer, kind};

pub(crate) const END: u64 = 0;
pub(crate) const SIGNED: u64 = 1;
pub(crate) const UNSIGNED: u64 = 2;
pub(crate) const FLOAT: u64 = 3;
pub(crate) const DOUBLE: u64 = 4;
pub(crate) const STRING: u64 = 5;

const LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

/// The type name in an id, which has nine 6-bit characters above a 10-bit version.
pub(crate) fn name(id: u64) -> String {
    (0..9).map(|at| char::from(LETTERS[(id >> (58 - 6 * at) & 63) as usize])).collect()
}

const VERSION_BITS: u32 = 10;

/// Precondition: the name has nine of the [`LETTERS`].
pub(crate) fn id(name: &str, version: u64) -> u64 {
    let code = |letter| LETTERS.iter().position(|it| *it == letter).expect("invariant: a letter");
    name.bytes().fold(0, |id, letter| id << 6 | code(letter) as u64) << VERSION_BITS | version
}

impl Writer {
    /// Writes the RDB type and the id. The fields and [`Self::end_module`] follow.
    pub(crate) fn begin_module(&mut self, name: &str, version: u64) {
        self.byte(kind::MODULE);
        self.length(id(name, version));
    }

    pub(crate) fn unsigned_field(&mut self, number: u64) {
        self.length(UNSIGNED);
        self.length(number);
    }

    pub(crate) fn double_field(&mut self, number: f64) {
        self.length(DOUBLE);
        self.raw(&number.to_le_bytes());
    }

    /// Starts a string of `len` bytes, which the caller writes with [`Self::raw`].
    pub(crate) fn begin_string_field(&mut self, len: usize) {
        self.length(STRING);
        self.length(len as u64);
    }

    pub(crate) fn end_module(&mut self) {
        self.length(END);
    }
}

impl<'a> Input<'a> {
    /// Reads the id, and returns the version in it.
    pub(crate) fn module_version(&mut self) -> Result<u64> {
        Ok(self.length()? % (1 << VERSION_BITS))
    }

    pub(crate) fn unsigned_field(&mut self) -> Result<u64> {
        unsigned_field(self)
    }

    pub(crate) fn string_field(&mut self) -> Result<Cow<'a, [u8]>> {
        tag(self, STRING)?;
        self.string()
    }

    pub(crate) fn end_module(&mut self) -> Result<()> {
        tag(self, END)
    }
}

/// The result of reading from a payload or from a file.
type Read<T, I> = std::result::Result<T, <I as Bytes>::Error>;

pub(crate) fn tag<I: Bytes>(input: &mut I, expected: u64) -> Read<(), I> {
    if input.length()? == expected { Ok(()) } else { Err(I::DAMAGED) }
}

pub(crate) fn unsigned_field<I: Bytes>(input: &mut I) -> Read<u64, I> {
    tag(input, UNSIGNED)?;
    input.length()
}

pub(crate) fn double_field<I: Bytes>(input: &mut I) -> Read<f64, I> {
    tag(input, DOUBLE)?;
    input.array().map(f64::from_le_bytes)
}

#[test]
fn fields_are_read_back_only_with_their_own_tags() {
    let mut out = Writer::default();
    out.begin_module("MBbloom--", 4);
    out.unsigned_field(1 << 40);
    out.double_field(0.5);
    out.begin_string_field(2);
    out.raw(b"ab");
    out.end_module();
    assert_eq!(out.bytes[..10], *b"\x07\x81\x30\x16\xe5\xa2\x89\xbe\xf8\x04");
    assert_eq!(name(id("ReJSON-RL", 3)), "ReJSON-RL");

    let mut input = Input::new(&out.bytes[1..]);
    assert_eq!(input.module_version(), Ok(4));
    assert_eq!(input.unsigned_field(), Ok(1 << 40));
    assert_eq!(double_field(&mut input), Ok(0.5));
    assert_eq!(input.string_field().as_deref(), Ok(&b"ab"[..]));
    assert!(input.end_module().is_ok() && input.is_empty());
    assert_eq!(double_field(&mut Input::new(&out.bytes[10..])), Err(super::RdbError::Format));
}
