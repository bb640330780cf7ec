//! The string type. A key table keeps most strings next to their keys, and lends them out as a
//! [`StringRef`]. A [`StringValue`] owns its string: as an integer, inline, or on the heap.
//!
//! Long strings are shared with the log entry that wrote them, and with replies and snapshots in
//! flight. One that is changed in place is copied on write while shared: as a whole up to 1 MiB,
//! and otherwise by the chunk.
//!
//! A string may be compressed. Reading it decodes the blocks that are read, and changing it in
//! place makes it plain.
//!
//! The representation is observable only through [`StringValue::encoding`]. Two values with the
//! same bytes are equal.

pub(crate) mod commands;
pub(crate) mod compression;
mod data_type;
mod ranges;

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use self::compression::{Compressed, CompressedRef};
use crate::base::shared_bytes::{SHARED_LEN_MIN, STORED_IN_PLACE_LEN_MIN, SharedBytes};
use crate::engine::base::bytes::INLINE_MAX;
use crate::engine::base::heap::allocated;
use crate::engine::base::number::parse_integer;
use crate::engine::base::reply::Reply;
use crate::engine::types::containers::chunked_bytes::ChunkedBytes;
use crate::sys::{copy_cold, to_cold_vec};

const _: () = assert!(size_of::<StringValue>() == 24);

/// The longest decimal form of an `i64`.
const INTEGER_LEN_MAX: usize = 20;

/// Redis embeds strings up to this length in the object header, and calls that "embstr".
const EMBSTR_LEN_MAX: usize = 44;

/// Up to this length, a string is copied if its buffer takes more memory than a copy would.
const COPIED_LEN_MAX: usize = 512 << 10;

/// From this length, a string that is changed in place is kept in chunks.
pub(in crate::engine) const CHUNKED_LEN_MIN: usize = 1 << 20;

type Chunks = ChunkedBytes<Arc<Vec<u8>>>;

#[derive(Clone, Debug)]
pub struct StringValue(Repr);

#[derive(Clone, Debug)]
enum Repr {
    /// A string that is a canonical decimal integer, stored parsed so that INCR is fast.
    Integer(i64),
    /// Invariant: `len <= INLINE_MAX`.
    Inline {
        len: u8,
        bytes: [u8; INLINE_MAX],
    },
    /// A longer string without spare capacity, since most values are only ever replaced. Invariant:
    /// not empty.
    Heap(Box<[u8]>),
    /// Invariant: at least [`STORED_IN_PLACE_LEN_MIN`] bytes. Below [`SHARED_LEN_MIN`], other nodes
    /// may have the same value as `Heap`, so nothing that is replicated may tell them apart.
    Shared(Box<SharedBytes>),
    /// A string that has been modified in place. It grows geometrically, so appends are amortized
    /// linear.
    Growing(Arc<Vec<u8>>),
    /// Accounted and reported like `Growing`. Invariant: at least [`CHUNKED_LEN_MIN`] bytes.
    Chunked(Box<Chunks>),
    Compressed(Box<Compressed>),
}

/// A buffer for a value that is not stored as one slice. See [`StringValue::as_bytes`].
#[derive(Default)]
pub struct Digits(itoa::Buffer, Vec<u8>);

impl StringValue {
    #[inline]
    pub(crate) fn from_bytes(bytes: &[u8]) -> Self {
        if bytes.len() <= INLINE_MAX {
            if let Some(integer) = maybe_integer(bytes) {
                return Self(Repr::Integer(integer));
            }
            let mut inline = [0; INLINE_MAX];
            inline[..bytes.len()].copy_from_slice(bytes);
            Self(Repr::Inline { len: bytes.len() as u8, bytes: inline })
        } else if bytes.len() < SHARED_LEN_MIN {
            Self(Repr::Heap(to_cold_vec(bytes).into()))
        } else {
            Self::from_shared(to_cold_vec(bytes).into())
        }
    }

    /// Creates a value that shares `bytes`, if they are long enough to be worth it. Only these
    /// bytes are accounted, so their buffer should contain little else.
    pub(crate) fn from_shared(bytes: SharedBytes) -> Self {
        let len = bytes.len();
        // A header in the buffer can push a value of a round size into the next size class.
        let wastes =
            len <= COPIED_LEN_MAX && allocated(bytes.buffer_bytes()) > allocated(len) + len / 16;
        match len >= STORED_IN_PLACE_LEN_MIN && !wastes {
            true => Self(Repr::Shared(Box::new(bytes))),
            false => Self::from_bytes(&bytes),
        }
    }

    /// A shared handle to the bytes, for storing or sending without a copy, if they are long enough
    /// to be worth it.
    pub(crate) fn shared(&self) -> Option<SharedBytes> {
        match &self.0 {
            Repr::Shared(bytes) if bytes.len() >= SHARED_LEN_MIN => Some(SharedBytes::clone(bytes)),
            Repr::Growing(bytes) if bytes.len() >= SHARED_LEN_MIN => {
                Some(SharedBytes::whole(bytes))
            }
            _ => None,
        }
    }

    /// Creates a value as if it had been modified in place.
    pub(crate) fn from_vec(bytes: Vec<u8>) -> Self {
        Self(Repr::Growing(Arc::new(bytes)))
    }

    pub(crate) const fn from_integer(integer: i64) -> Self {
        Self(Repr::Integer(integer))
    }

    /// Replaces the content only if the representation and size stay the same. Returns whether it
    /// did.
    #[inline(always)]
    pub(crate) fn overwrite(&mut self, new: &[u8]) -> bool {
        match &mut self.0 {
            Repr::Heap(old) if old.len() == new.len() => copy_cold(old, new),
            Repr::Inline { len, bytes }
                if new.len() <= INLINE_MAX && maybe_integer(new).is_none() =>
            {
                *len = new.len() as u8;
                bytes[..new.len()].copy_from_slice(new);
            }
            _ => return false,
        }
        true
    }

    /// The string's bytes. An integer is formatted into `digits`, and a chunked or compressed
    /// string is copied there, so commands must read a string of unknown length by ranges instead.
    #[inline]
    pub fn as_bytes<'a>(&'a self, digits: &'a mut Digits) -> &'a [u8] {
        match &self.0 {
            Repr::Integer(integer) => digits.0.format(*integer).as_bytes(),
            Repr::Inline { len, bytes } => &bytes[..usize::from(*len)],
            Repr::Heap(bytes) => bytes,
            Repr::Shared(bytes) => bytes,
            Repr::Growing(bytes) => bytes,
            Repr::Chunked(_) => self.view().range(0..usize::MAX, digits),
            Repr::Compressed(it) => it.view().decode(&mut digits.1),
        }
    }

    pub fn to_vec(&self) -> Vec<u8> {
        self.view().to_vec()
    }

    pub fn len(&self) -> usize {
        match &self.0 {
            Repr::Integer(integer) => itoa::Buffer::new().format(*integer).len(),
            Repr::Inline { len, .. } => usize::from(*len),
            Repr::Heap(bytes) => bytes.len(),
            Repr::Shared(bytes) => bytes.len(),
            Repr::Growing(bytes) => bytes.len(),
            Repr::Chunked(chunks) => chunks.len(),
            Repr::Compressed(it) => it.view().len(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The value as an integer, if the string is a canonical decimal integer.
    pub(crate) fn integer(&self) -> Option<i64> {
        match &self.0 {
            Repr::Integer(integer) => Some(*integer),
            Repr::Chunked(_) => None,
            Repr::Compressed(it) if it.view().len() > INTEGER_LEN_MAX => None,
            _ => parse_integer(self.as_bytes(&mut Digits::default())),
        }
    }

    /// Appends `tail` and returns the new length.
    pub fn append(&mut self, tail: &[u8]) -> usize {
        self.set_range(self.len(), tail)
    }

    /// Writes `patch` at `offset`, zero-padding the string if necessary. Returns the new length.
    pub(crate) fn set_range(&mut self, offset: usize, patch: &[u8]) -> usize {
        let end = offset + patch.len();
        let len = self.len().max(end);
        if len < CHUNKED_LEN_MIN {
            self.extend_to(end)[offset..end].copy_from_slice(patch);
        } else {
            let chunks = self.chunks_mut();
            chunks.resize(len);
            chunks.overwrite(offset, patch);
        }
        len
    }

    /// The bytes for in-place modification, zero-padded to at least `len`.
    pub(crate) fn extend_to(&mut self, len: usize) -> &mut [u8] {
        let bytes = self.bytes_mut();
        if bytes.len() < len {
            reserve(bytes, len);
            bytes.resize(len, 0);
        }
        bytes
    }

    /// The name that OBJECT ENCODING returns.
    pub(crate) fn encoding(&self) -> &'static str {
        match &self.0 {
            Repr::Integer(_) => "int",
            Repr::Inline { .. } => "embstr",
            Repr::Heap(bytes) if bytes.len() <= EMBSTR_LEN_MAX => "embstr",
            Repr::Heap(_) | Repr::Shared(_) | Repr::Growing(_) | Repr::Chunked(_) => "raw",
            Repr::Compressed(_) => compression::ENCODING,
        }
    }

    /// The size of the heap allocation, excluding spare capacity, if the string were plain.
    #[inline]
    pub(crate) fn heap_bytes(&self) -> usize {
        match &self.0 {
            Repr::Integer(_) | Repr::Inline { .. } => 0,
            Repr::Heap(bytes) => bytes.len(),
            Repr::Shared(bytes) => bytes.len(),
            Repr::Growing(_) | Repr::Chunked(_) => size_of::<Vec<u8>>() + self.len(),
            Repr::Compressed(it) => heap_bytes_of(it.view().len()),
        }
    }

    /// Whether the string has been modified in place, which OBJECT ENCODING reveals.
    pub(crate) fn is_growing(&self) -> bool {
        matches!(self.0, Repr::Growing(_) | Repr::Chunked(_))
    }

    #[inline]
    pub fn view(&self) -> StringRef<'_> {
        StringRef(Borrowed::Value(self))
    }

    /// The memory of the heap allocations.
    fn footprint(&self) -> usize {
        const ARC_BYTES: usize = allocated(2 * size_of::<usize>() + size_of::<Vec<u8>>());
        match &self.0 {
            Repr::Integer(_) | Repr::Inline { .. } => 0,
            Repr::Heap(bytes) => allocated(bytes.len()),
            Repr::Shared(bytes) if bytes.len() < SHARED_LEN_MIN => allocated(bytes.len()),
            Repr::Shared(bytes) => size_of::<SharedBytes>() + ARC_BYTES + allocated(bytes.len()),
            Repr::Growing(_) | Repr::Chunked(_) => ARC_BYTES + allocated(self.len()),
            Repr::Compressed(it) => it.view().footprint(),
        }
    }

    /// Lets a string that has arrived in pieces be compressed like one that was set at once.
    pub(in crate::engine) fn end_growth(&mut self) {
        if compression::LENGTHS.contains(&self.len()) {
            *self = Self::from_shared(self.to_vec().into());
        }
    }

    /// Makes a compressed string plain.
    #[cold]
    pub(in crate::engine) fn decompress(&mut self) {
        if let Repr::Compressed(it) = &self.0 {
            let plain = self.to_vec();
            *self = match it.view().len() < SHARED_LEN_MIN {
                true => Self::from_bytes(&plain),
                false => Self::from_shared(plain.into()),
            };
        }
    }

    /// Like [`Self::decompress`], before a change in place. A long string goes straight into
    /// chunks, or it would be in memory twice.
    #[cold]
    pub(in crate::engine) fn decompress_for_change(&mut self) {
        match self.view().compressed().filter(|it| it.len() >= CHUNKED_LEN_MIN) {
            Some(it) => {
                *self = Self::from_ranges(it.len(), |range, out| out.extend(it.copy(range)))
            }
            None => self.decompress(),
        }
    }

    /// The bytes in one piece, for in-place modification.
    pub(crate) fn bytes_mut(&mut self) -> &mut Vec<u8> {
        if !matches!(self.0, Repr::Growing(_)) {
            let old = std::mem::replace(&mut self.0, Repr::Integer(0));
            let bytes = match old {
                Repr::Heap(bytes) => bytes.into_vec(),
                Repr::Shared(bytes) => bytes.into_vec(),
                Repr::Chunked(chunks) => chunks.into_vec(),
                other => Self(other).to_vec(),
            };
            self.0 = Repr::Growing(Arc::new(bytes));
        }
        match &mut self.0 {
            Repr::Growing(bytes) => Arc::make_mut(bytes),
            _ => unreachable!("the value was made growing above"),
        }
    }
}

#[inline]
fn heap_bytes_of(len: usize) -> usize {
    if len <= INLINE_MAX { 0 } else { len }
}

/// Makes room for `len` bytes. Doubling would leave up to half of the memory unused and uncounted,
/// so this grows by one size class, and by at least a sixteenth.
fn reserve(bytes: &mut Vec<u8>, len: usize) {
    if len > bytes.capacity() {
        let least = bytes.capacity() + bytes.capacity() / 16;
        bytes.reserve_exact(allocated(len.max(least)) - bytes.len());
    }
}

/// A borrowed string value. Its methods are those of [`StringValue`].
#[derive(Clone, Copy, Debug)]
pub struct StringRef<'a>(Borrowed<'a>);

#[derive(Clone, Copy, Debug)]
enum Borrowed<'a> {
    /// Behaves like [`StringValue::from_bytes`]. It is never shared, so only records are written
    /// from one of [`SHARED_LEN_MIN`] bytes or more.
    Bytes(&'a [u8]),
    Value(&'a StringValue),
    Compressed(CompressedRef<'a>),
}

impl<'a> StringRef<'a> {
    #[inline]
    pub(in crate::engine) fn from_bytes(bytes: &'a [u8]) -> Self {
        Self(Borrowed::Bytes(bytes))
    }

    #[inline]
    pub(in crate::engine) fn from_compressed(compressed: CompressedRef<'a>) -> Self {
        Self(Borrowed::Compressed(compressed))
    }

    #[inline]
    pub(in crate::engine) fn compressed(self) -> Option<CompressedRef<'a>> {
        match self.0 {
            Borrowed::Compressed(compressed) => Some(compressed),
            Borrowed::Value(StringValue(Repr::Compressed(it))) => Some(it.view()),
            _ => None,
        }
    }

    #[inline]
    pub(crate) fn is_compressed(self) -> bool {
        self.compressed().is_some()
    }

    /// The length after compression, if any.
    #[inline]
    pub(crate) fn stored_len(self) -> usize {
        self.compressed().map_or_else(|| self.len(), |it| it.stored.len())
    }

    /// A copy in the same form.
    pub(crate) fn to_value(self) -> StringValue {
        match self.0 {
            Borrowed::Bytes(bytes) => StringValue::from_bytes(bytes),
            Borrowed::Value(value) => value.clone(),
            Borrowed::Compressed(it) => it.to_owned().into(),
        }
    }

    #[inline]
    pub fn as_bytes<'b>(self, digits: &'b mut Digits) -> &'b [u8]
    where
        'a: 'b,
    {
        match self.0 {
            Borrowed::Bytes(bytes) => bytes,
            Borrowed::Value(value) => value.as_bytes(digits),
            Borrowed::Compressed(it) => it.decode(&mut digits.1),
        }
    }

    pub fn to_vec(self) -> Vec<u8> {
        if let Some(compressed) = self.compressed() {
            let mut plain = Vec::new();
            compressed.decode(&mut plain);
            return plain;
        }
        match self.chunks() {
            Some(chunks) => chunks.copy(0..chunks.len()),
            None => self.as_bytes(&mut Digits::default()).to_vec(),
        }
    }

    #[inline]
    pub fn len(self) -> usize {
        match self.0 {
            Borrowed::Bytes(bytes) => bytes.len(),
            Borrowed::Value(value) => value.len(),
            Borrowed::Compressed(it) => it.len(),
        }
    }

    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    #[inline]
    pub(crate) fn integer(self) -> Option<i64> {
        match self.0 {
            Borrowed::Bytes(bytes) => maybe_integer(bytes),
            Borrowed::Value(value) => value.integer(),
            Borrowed::Compressed(it) if it.len() > INTEGER_LEN_MAX => None,
            Borrowed::Compressed(it) => parse_integer(it.decode(&mut Vec::new())),
        }
    }

    #[inline]
    pub(crate) fn shared(self) -> Option<SharedBytes> {
        match self.0 {
            Borrowed::Bytes(_) | Borrowed::Compressed(_) => None,
            Borrowed::Value(value) => value.shared(),
        }
    }

    #[inline]
    pub(crate) fn is_growing(self) -> bool {
        matches!(self.0, Borrowed::Value(value) if value.is_growing())
    }

    pub(crate) fn encoding(self) -> &'static str {
        match self.0 {
            Borrowed::Bytes(bytes) if maybe_integer(bytes).is_some() => "int",
            Borrowed::Bytes(bytes) if bytes.len() <= EMBSTR_LEN_MAX => "embstr",
            Borrowed::Bytes(_) => "raw",
            Borrowed::Value(value) => value.encoding(),
            Borrowed::Compressed(_) => compression::ENCODING,
        }
    }

    #[inline]
    pub(crate) fn heap_bytes(self) -> usize {
        match self.0 {
            Borrowed::Bytes(bytes) => heap_bytes_of(bytes.len()),
            Borrowed::Compressed(it) => heap_bytes_of(it.len()),
            Borrowed::Value(value) => value.heap_bytes(),
        }
    }

    /// The memory of the heap allocations that a [`StringValue`] has for this string.
    pub(in crate::engine) fn footprint(self) -> usize {
        match self.0 {
            Borrowed::Bytes(_) => allocated(self.heap_bytes()),
            Borrowed::Value(value) => value.footprint(),
            Borrowed::Compressed(it) => it.footprint(),
        }
    }
}

impl<'a> From<&'a StringValue> for StringRef<'a> {
    #[inline]
    fn from(value: &'a StringValue) -> Self {
        value.view()
    }
}

impl From<StringRef<'_>> for StringValue {
    fn from(string: StringRef<'_>) -> Self {
        string.to_value()
    }
}

impl From<Compressed> for StringValue {
    fn from(compressed: Compressed) -> Self {
        Self(Repr::Compressed(Box::new(compressed)))
    }
}

impl Default for StringValue {
    fn default() -> Self {
        Self::from_bytes(b"")
    }
}

impl Reply {
    /// A string value as a bulk string.
    #[inline]
    pub(crate) fn string<'a>(&mut self, value: impl Into<StringRef<'a>>) {
        let value = value.into();
        let mut digits = Digits::default();
        match value.0 {
            Borrowed::Bytes(bytes) => self.bulk(bytes),
            _ if value.is_compressed() => self.decoded_string((&[], &[]), value),
            _ if value.len() < SHARED_LEN_MIN => self.bulk(value.as_bytes(&mut digits)),
            _ => self.long_string(&[], value, &[]),
        }
    }
}

impl Hash for StringRef<'_> {
    /// The same as for a slice, provided that the hasher does not care how its input is split.
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_usize(self.len());
        self.pieces(0..usize::MAX, &mut Digits::default()).for_each(|piece| state.write(&piece));
    }
}

/// [`parse_integer`], with a fast rejection of strings that start like text.
#[inline]
fn maybe_integer(bytes: &[u8]) -> Option<i64> {
    match bytes {
        [b'-' | b'0'..=b'9', ..] if bytes.len() <= INTEGER_LEN_MAX => parse_integer(bytes),
        _ => None,
    }
}

impl PartialEq for StringValue {
    fn eq(&self, other: &Self) -> bool {
        self.as_bytes(&mut Digits::default()) == other.as_bytes(&mut Digits::default())
    }
}

impl Eq for StringValue {}

impl Hash for StringValue {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.view().hash(state);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_values_are_lent_and_taken_back_with_the_reply() {
        let long = StringValue::from_bytes(&[b'x'; SHARED_LEN_MIN]);
        let mut reply = Reply::borrowing(b"+OK\r\n".to_vec());
        reply.string(&long);
        let len = reply.buffer.len();
        assert_eq!(reply.buffer, b"+OK\r\n$65536\r\n\r\n");
        assert_eq!(reply.written(), len + SHARED_LEN_MIN);
        reply.string(&StringValue::from_bytes(b"short"));
        reply.string(&long);
        reply.truncate(len);
        assert_eq!(reply.written(), len + SHARED_LEN_MIN);
        let lent = reply.take_lent();
        assert_eq!((lent.len(), lent[0].at), (1, len - 2));
        assert_eq!((reply.written(), reply.take_lent().len()), (len, 0));
        let mut copied = Reply::default();
        copied.string(&long);
        assert_eq!(copied.buffer.len(), len - 5 + SHARED_LEN_MIN);
    }

    #[test]
    fn bytes_round_trip_in_every_representation() {
        let long = [b'x'; 100];
        let samples: [&[u8]; 12] = [
            b"",
            b"0",
            b"-0",
            b"007",
            b"-9223372036854775808",
            b"9223372036854775807",
            b"9223372036854775808",
            b"+1",
            b"1 ",
            b"twenty-two bytes long!",
            &long[..23],
            &long,
        ];
        for sample in samples {
            let value = StringValue::from_bytes(sample);
            assert_eq!(value.to_vec(), sample);
            assert_eq!(value.len(), sample.len());
            assert_eq!(value.integer(), parse_integer(sample));
            let view = StringRef::from_bytes(sample);
            assert_eq!((view.integer(), view.encoding()), (value.integer(), value.encoding()));
            assert_eq!(
                (view.heap_bytes(), view.footprint()),
                (value.heap_bytes(), value.footprint())
            );
            for next in samples {
                let mut changed = value.clone();
                if changed.overwrite(next) {
                    assert_eq!(changed, StringValue::from_bytes(next));
                }
                let mut grown = value.clone();
                assert_eq!(grown.append(next), sample.len() + next.len());
                assert_eq!(grown.to_vec(), [sample, next].concat());
            }
        }
    }

    #[test]
    fn shared_bytes_are_copied_on_write() {
        let long = vec![b'x'; SHARED_LEN_MIN];
        let mut value = StringValue::from_bytes(&long);
        for _ in 0..2 {
            let held = value.shared().unwrap();
            let copy = value.clone();
            assert_eq!(held.as_ptr(), value.as_bytes(&mut Digits::default()).as_ptr());
            let before = value.to_vec();
            value.set_range(5, b"y");
            value.append(b"z");
            assert_eq!(*held, *before);
            assert_eq!(copy.to_vec(), before);
            assert_eq!(value.len(), before.len() + 1);
        }
        assert!(StringValue::from_bytes(&long[1..]).shared().is_none());
    }

    #[test]
    fn shared_bytes_count_like_others() {
        let long = vec![b'x'; SHARED_LEN_MIN];
        let (made, mut grown) = (StringValue::from_bytes(&long), StringValue::from_bytes(&long));
        assert_eq!((made.heap_bytes(), made.encoding()), (SHARED_LEN_MIN, "raw"));
        grown.append(b"");
        assert_eq!(grown.heap_bytes(), SHARED_LEN_MIN + size_of::<Vec<u8>>());
        assert!(grown.is_growing() && !made.is_growing());
    }

    #[test]
    fn a_string_that_is_stored_in_place_cannot_be_told_from_a_copy() {
        for (len, is_in_place) in [(30_000, false), (40 << 10, false), (40_000, true)] {
            let buffer = SharedBytes::from(vec![7; len + 100]);
            let value = StringValue::from_shared(buffer.slice(0..len));
            let start = value.as_bytes(&mut Digits::default()).as_ptr();
            assert_eq!(start == buffer.as_ptr(), is_in_place);
            let describe = |it: &StringValue| {
                (it.footprint(), it.heap_bytes(), it.encoding(), it.shared().is_some(), it.to_vec())
            };
            assert_eq!(describe(&value), describe(&StringValue::from_bytes(&buffer[..len])));
        }
    }

    #[test]
    fn a_range_beyond_the_end_is_preceded_by_zeros() {
        let mut value = StringValue::from_bytes(b"12");
        assert_eq!(value.set_range(4, b"xy"), 6);
        assert_eq!(value.to_vec(), b"12\0\0xy");
        assert_eq!(value.set_range(1, b"3"), 6);
        assert_eq!(value.to_vec(), b"13\0\0xy");
    }

    #[test]
    fn a_string_does_not_keep_a_buffer_of_a_larger_size_class() {
        for (len, is_shared) in [(128 << 10, false), (100_000, true), (1 << 20, true)] {
            let buffer = SharedBytes::from(vec![7; len + 100]);
            let held = StringValue::from_shared(buffer.slice(0..len)).shared().unwrap();
            assert_eq!((held.as_ptr() == buffer.as_ptr(), &*held), (is_shared, &buffer[..len]));
        }
    }
}
