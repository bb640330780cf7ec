//! The in-memory form of a small hash: its fields, values and deadlines in one exactly sized
//! allocation.
//!
//! A plain `listpack` hash starts with the number of pairs, which is not 0. A hash that has
//! deadlines or the `hashtable` encoding starts with a 0 and a [`Header`], followed by one record
//! per deadline, in order of time: the position of the pair with [`ABSOLUTE`] (1 byte) and
//! the deadline (6 bytes).
//!
//! The pairs come last. Each consists of its lengths, the field and the value. If the field is
//! shorter than [`WIDE`] and the value shorter than 16 bytes, both lengths share one byte, with the
//! field's in the high nibble. Otherwise that nibble is `WIDE`, the low nibble holds the top bits
//! of the value's length, and two length bytes follow. Skipping a short pair thus reads one byte.
//! The size depends only on the content.

use std::ops::Range;

use super::deadlines::DEADLINE_OVERHEAD_BYTES;
use super::table::PAIR_OVERHEAD_BYTES;
use crate::engine::base::bytes::are_same;
use crate::engine::base::deadline::StoredDeadline;
use crate::engine::base::defrag::Defrag;
use crate::engine::types::containers::capacity::{edit, resize_gap};
use crate::engine::types::containers::draft::Draft;
use crate::engine::types::containers::lookup::prefetch_compact;
use crate::engine::types::{COMPACT_LEN_MAX, COMPACT_STRING_BYTES_MAX};
use crate::numbers::Millis;

/// In the field-length nibble, indicates that the lengths follow in separate bytes.
const WIDE: usize = 15;
/// The longest value whose length fits in the first byte.
const NARROW_VALUE_MAX: usize = 15;
const FIELD_BYTES_MAX: usize = 255;
const VALUE_BYTES_MAX: usize = 4095;

/// The size of a [`Header`], with the 0 before it.
const HEADER_BYTES: usize = 6;
const RECORD_BYTES: usize = 7;

/// Set in the position of a pair whose deadline is absolute.
const ABSOLUTE: u8 = 0x80;
const _: () = assert!(COMPACT_LEN_MAX <= ABSOLUTE as usize);

/// An empty `listpack` hash has no allocation.
#[derive(Clone, Debug, Default)]
pub(super) struct Pairs {
    bytes: Box<[u8]>,
}

/// What a hash records about itself. A plain one stores only `len`.
#[derive(Clone, Copy)]
struct Header {
    len: usize,
    deadlines: usize,
    is_table: bool,
    /// The accounted size.
    accounted: usize,
}

/// The position of a pair, and its location and that of its value.
struct Place {
    index: usize,
    pair: Range<usize>,
    value: Range<usize>,
}

impl Header {
    #[inline]
    fn read(bytes: &[u8]) -> Self {
        match *bytes {
            [0, len, deadlines, is_table, low, high, ..] => Self {
                len: len.into(),
                deadlines: deadlines.into(),
                is_table: is_table != 0,
                accounted: u16::from_le_bytes([low, high]).into(),
            },
            _ => Self {
                len: bytes.first().copied().map_or(0, usize::from),
                deadlines: 0,
                is_table: false,
                accounted: bytes.len(),
            },
        }
    }

    /// Replaces the header at the start of `bytes`, which may be of a different size.
    #[inline]
    fn write(self, bytes: &mut Vec<u8>) {
        let len = u8::try_from(self.len).expect("invariant: a small hash has few fields");
        let old_size = match bytes.first() {
            None => 0,
            Some(0) => HEADER_BYTES,
            Some(_) => 1,
        };
        let size = self.size();
        if size != old_size {
            resize_gap(bytes, 0..old_size, size);
        }
        if size == HEADER_BYTES {
            let accounted = u16::try_from(self.accounted).expect("invariant: the hash is small");
            let [low, high] = accounted.to_le_bytes();
            let header = [0, len, self.deadlines as u8, self.is_table.into(), low, high];
            bytes[..HEADER_BYTES].copy_from_slice(&header);
        } else if size == 1 {
            bytes[0] = len;
        }
    }

    #[inline]
    fn size(self) -> usize {
        if self.is_table || self.deadlines > 0 { HEADER_BYTES } else { self.len.min(1) }
    }

    /// The location of the deadline records.
    #[inline]
    fn records(self) -> Range<usize> {
        self.size()..self.size() + self.deadlines * RECORD_BYTES
    }

    /// The accounted size of a pair.
    #[inline]
    fn cost(self, field_len: usize, value_len: usize) -> usize {
        match self.is_table {
            true => field_len + value_len + PAIR_OVERHEAD_BYTES,
            false => size_of_pair(field_len, value_len),
        }
    }
}

#[inline]
fn size_of_pair(field_len: usize, value_len: usize) -> usize {
    let is_narrow = field_len < WIDE && value_len <= NARROW_VALUE_MAX;
    field_len + value_len + if is_narrow { 1 } else { 3 }
}

/// Replaces the bytes at `gap`, which is one pair or empty, with a pair.
fn put(bytes: &mut Vec<u8>, gap: Range<usize>, field: &[u8], value: &[u8]) {
    let (lengths, width) = lengths_of(field, value);
    let target = resize_gap(bytes, gap, width + field.len() + value.len());
    let (head, rest) = target.split_at_mut(width);
    match head {
        [both] => *both = lengths[0],
        _ => head.copy_from_slice(&lengths),
    }
    rest[..field.len()].copy_from_slice(field);
    rest[field.len()..].copy_from_slice(value);
}

/// The bytes that encode the lengths of a pair, and how many they are.
#[inline(always)]
fn lengths_of(field: &[u8], value: &[u8]) -> ([u8; 3], usize) {
    let (field, value) = (field.len(), value.len());
    match size_of_pair(field, value) - field - value {
        1 => ([(field << 4 | value) as u8, 0, 0], 1),
        _ => ([(WIDE << 4 | value >> 8) as u8, field as u8, value as u8], 3),
    }
}

fn record(index: u8, deadline: StoredDeadline) -> [u8; RECORD_BYTES] {
    assert!(index < ABSOLUTE, "invariant: a longer hash is a table");
    let [a, b, c, d, e, f, ..] = deadline.ms().to_le_bytes();
    [index | if deadline.is_absolute() { ABSOLUTE } else { 0 }, a, b, c, d, e, f]
}

#[inline]
fn find(bytes: &[u8], wanted: &[u8]) -> Option<Place> {
    let mut pairs = Iter::over(bytes);
    // Fields of one hash often differ at the end, so checking the last byte first avoids most
    // comparisons.
    let last = wanted.last();
    let mut index = 0;
    loop {
        let start = bytes.len() - pairs.rest.len();
        let (field, value) = pairs.next()?;
        if field.len() == wanted.len() && field.last() == last && are_same(field, wanted) {
            let end = bytes.len() - pairs.rest.len();
            return Some(Place { index, pair: start..end, value: end - value.len()..end });
        }
        index += 1;
    }
}

/// Returns whether the field is new.
fn set(bytes: &mut Vec<u8>, field: &[u8], value: &[u8]) -> bool {
    let found = find(bytes, field);
    if let Some(place) = found.as_ref().filter(|place| place.value.len() == value.len()) {
        bytes[place.value.clone()].copy_from_slice(value);
        return false;
    }
    let mut header = Header::read(bytes);
    header.accounted += header.cost(field.len(), value.len());
    if let Some(place) = found {
        header.accounted -= header.cost(field.len(), place.value.len());
        put(bytes, place.pair, field, value);
        header.write(bytes);
        return false;
    }
    if bytes.is_empty() {
        bytes.reserve_exact(1 + size_of_pair(field.len(), value.len()));
    }
    header.len += 1;
    header.write(bytes);
    put(bytes, bytes.len()..bytes.len(), field, value);
    true
}

/// The positions and deadlines of the pairs that have one, in order of time.
#[inline]
fn records(bytes: &[u8]) -> impl DoubleEndedIterator<Item = (usize, StoredDeadline)> {
    let (records, _) = bytes[Header::read(bytes).records()].as_chunks::<RECORD_BYTES>();
    records.iter().map(|&[index, a, b, c, d, e, f]| {
        let at_ms = Millis::from_le_bytes([a, b, c, d, e, f, 0, 0]);
        ((index & !ABSOLUTE).into(), StoredDeadline::new(at_ms, index & ABSOLUTE != 0))
    })
}

/// Removes the deadline of the pair at `index`. Returns whether it had one.
fn clear_deadline(bytes: &mut Vec<u8>, index: usize, field_len: usize) -> bool {
    let Some(rank) = records(bytes).position(|(other, _)| other == index) else { return false };
    let mut header = Header::read(bytes);
    let start = HEADER_BYTES + rank * RECORD_BYTES;
    resize_gap(bytes, start..start + RECORD_BYTES, 0);
    header.deadlines -= 1;
    header.accounted -= field_len + DEADLINE_OVERHEAD_BYTES;
    header.write(bytes);
    true
}

impl Pairs {
    /// Whether the lengths can be encoded.
    #[inline]
    pub(crate) fn can_hold(field: &[u8], value: &[u8]) -> bool {
        field.len() <= FIELD_BYTES_MAX && value.len() <= VALUE_BYTES_MAX
    }

    /// What [`Pairs::size`] is for these pairs in the `hashtable` encoding.
    pub(crate) fn size_of_table<'a>(
        pairs: impl Iterator<Item = (&'a [u8], &'a [u8])>,
        deadlines: usize,
    ) -> usize {
        let sizes = pairs.map(|(field, value)| size_of_pair(field.len(), value.len()));
        HEADER_BYTES + deadlines * RECORD_BYTES + sizes.sum::<usize>()
    }

    /// The number of pairs.
    #[inline]
    pub(crate) fn len(&self) -> usize {
        Header::read(&self.bytes).len
    }

    /// Whether the hash has the `hashtable` encoding.
    #[inline]
    pub(crate) fn is_table(&self) -> bool {
        Header::read(&self.bytes).is_table
    }

    /// Whether the hash has the `listpack` encoding and no deadlines.
    #[inline]
    pub(crate) fn is_plain(&self) -> bool {
        self.bytes.first() != Some(&0)
    }

    /// The size of the allocation.
    #[inline]
    pub(crate) fn size(&self) -> usize {
        self.bytes.len()
    }

    /// The accounted size.
    #[inline]
    pub(crate) fn logical_bytes(&self) -> usize {
        Header::read(&self.bytes).accounted
    }

    #[inline]
    pub(super) fn prefetch(&self) {
        prefetch_compact(&self.bytes);
    }

    pub(crate) fn defragment(&mut self, defrag: &mut Defrag<'_>) {
        defrag.slice(&mut self.bytes);
    }

    pub(crate) fn iter(&self) -> Iter<'_> {
        Iter::over(&self.bytes)
    }

    /// The pairs at these positions. Precondition: the range is within the hash.
    pub(crate) fn range(&self, range: Range<usize>) -> Iter<'_> {
        let mut iter = self.iter();
        iter.by_ref().take(range.start).for_each(drop);
        let from_start = iter.rest;
        iter.by_ref().take(range.len()).for_each(drop);
        Iter { rest: &from_start[..from_start.len() - iter.rest.len()] }
    }

    #[inline]
    pub(crate) fn get(&self, field: &[u8]) -> Option<&[u8]> {
        find(&self.bytes, field).map(|place| &self.bytes[place.value])
    }

    /// Sets the field, appending it if it is new, and keeps its deadline. Returns whether it is
    /// new.
    ///
    /// Preconditions: [`Pairs::can_hold`]; there are fewer than 255 pairs; and the accounted size
    /// stays below 64 KiB, unless the hash is plain.
    pub(crate) fn set(&mut self, field: &[u8], value: &[u8]) -> bool {
        edit(&mut self.bytes, |bytes| set(bytes, field, value))
    }

    /// Sets alternating fields and values. Returns the number of new fields.
    ///
    /// Preconditions: as for [`Pairs::set`].
    pub(crate) fn set_all(&mut self, pairs: &[&[u8]]) -> usize {
        let sizes = pairs.chunks_exact(2).map(|pair| size_of_pair(pair[0].len(), pair[1].len()));
        let room = if self.bytes.is_empty() { 1 + sizes.sum::<usize>() } else { 0 };
        edit(&mut self.bytes, |bytes| {
            bytes.reserve_exact(room);
            pairs.chunks_exact(2).filter(|pair| set(bytes, pair[0], pair[1])).count()
        })
    }

    /// Removes the field with its deadline, and moves the last one into its place. Returns whether
    /// it existed.
    pub(crate) fn remove(&mut self, field: &[u8]) -> bool {
        let Some(Place { index, pair, value }) = find(&self.bytes, field) else { return false };
        edit(&mut self.bytes, |bytes| {
            let later = Iter { rest: &bytes[pair.end..] };
            let last_size = later.last().map_or(0, |(f, v)| size_of_pair(f.len(), v.len()));
            let mut header = Header::read(bytes);
            bytes[pair.end..].rotate_right(last_size);
            resize_gap(bytes, pair, 0);
            header.len -= 1;
            header.accounted -= header.cost(field.len(), value.len());
            header.write(bytes);
            clear_deadline(bytes, index, field.len());
            let moved = records(bytes).position(|(other, _)| other == header.len);
            if let Some(rank) = moved {
                let position = &mut bytes[HEADER_BYTES + rank * RECORD_BYTES];
                *position = *position & ABSOLUTE | index as u8;
            }
        });
        true
    }

    /// Changes the encoding to `hashtable`.
    pub(crate) fn make_table(&mut self) {
        let old = Header::read(&self.bytes);
        if old.is_table {
            return;
        }
        let mut header = Header { is_table: true, ..old };
        header.accounted -= old.len.min(1);
        for (field, value) in self.iter() {
            header.accounted += header.cost(field.len(), value.len());
            header.accounted -= old.cost(field.len(), value.len());
        }
        edit(&mut self.bytes, |bytes| header.write(bytes));
    }

    /// The deadlines in ascending order.
    #[inline]
    pub(crate) fn deadlines(&self) -> impl DoubleEndedIterator<Item = Millis> {
        records(&self.bytes).map(|(_, deadline)| deadline.ms())
    }

    /// The number of fields that have a deadline.
    #[inline]
    pub(crate) fn deadline_count(&self) -> usize {
        Header::read(&self.bytes).deadlines
    }

    /// The fields that have a deadline, in iteration order.
    pub(crate) fn expiring_fields(&self) -> impl Iterator<Item = (Millis, &[u8])> {
        let fields = self.iter().map(|(field, _)| field);
        self.deadlines_by_position()
            .into_iter()
            .map(StoredDeadline::ms)
            .zip(fields)
            .filter(|(at, _)| *at != 0)
    }

    pub(crate) fn deadlines_by_position(&self) -> [StoredDeadline; COMPACT_LEN_MAX + 1] {
        let mut deadlines = [StoredDeadline::NONE; COMPACT_LEN_MAX + 1];
        records(&self.bytes).for_each(|(index, deadline)| deadlines[index] = deadline);
        deadlines
    }

    pub(crate) fn deadline(&self, field: &[u8]) -> Option<StoredDeadline> {
        let index = self.index_if_expiring(field)?;
        records(&self.bytes).find(|(other, _)| *other == index).map(|(_, deadline)| deadline)
    }

    pub(crate) fn mark_all_absolute(&mut self) {
        let records = Header::read(&self.bytes).records();
        self.bytes[records].iter_mut().step_by(RECORD_BYTES).for_each(|it| *it |= ABSOLUTE);
    }

    /// Returns false if the field does not exist. Precondition: the deadline fits in 48 bits.
    pub(crate) fn set_deadline(&mut self, field: &[u8], deadline: StoredDeadline) -> bool {
        let at_ms = deadline.ms();
        assert!(at_ms < 1 << 48, "invariant: commands and loaders check the deadline");
        let Some(Place { index, .. }) = find(&self.bytes, field) else { return false };
        edit(&mut self.bytes, |bytes| {
            clear_deadline(bytes, index, field.len());
            let rank = records(bytes).take_while(|(_, other)| other.ms() <= at_ms).count();
            let mut header = Header::read(bytes);
            header.deadlines += 1;
            header.accounted += field.len() + DEADLINE_OVERHEAD_BYTES;
            header.write(bytes);
            let start = HEADER_BYTES + rank * RECORD_BYTES;
            resize_gap(bytes, start..start, RECORD_BYTES)
                .copy_from_slice(&record(index as u8, deadline));
        });
        true
    }

    /// Returns whether the field had a deadline.
    #[inline]
    pub(crate) fn clear_deadline(&mut self, field: &[u8]) -> bool {
        let Some(index) = self.index_if_expiring(field) else { return false };
        edit(&mut self.bytes, |bytes| clear_deadline(bytes, index, field.len()))
    }

    /// The field's position, unless no field has a deadline.
    #[inline]
    fn index_if_expiring(&self, field: &[u8]) -> Option<usize> {
        if self.deadline_count() == 0 { None } else { Some(find(&self.bytes, field)?.index) }
    }
}

/// A `listpack` hash that is being built.
pub(super) struct PairsDraft {
    pairs: Draft,
    /// With the positions of their pairs.
    deadlines: Vec<(StoredDeadline, u8)>,
    /// Their accounted size.
    deadline_bytes: usize,
}

impl PairsDraft {
    #[inline]
    pub(crate) fn new() -> Self {
        Self { pairs: Draft::new(1), deadlines: Vec::new(), deadline_bytes: 0 }
    }

    #[inline]
    pub(crate) fn logical_bytes(&self) -> usize {
        if self.pairs.len() == 0 { 0 } else { self.pairs.bytes.len() + self.deadline_bytes }
    }

    /// Returns false if the field exists, or the hash would change its encoding.
    #[inline]
    pub(crate) fn try_push(&mut self, field: &[u8], value: &[u8]) -> bool {
        let pairs = &mut self.pairs;
        let is_admitted = pairs.len() < COMPACT_LEN_MAX
            && field.len().max(value.len()) <= COMPACT_STRING_BYTES_MAX
            && pairs.admit(field, |all, at| Iter { rest: &all[at..] }.next().unwrap_or_default().0);
        if is_admitted {
            match lengths_of(field, value) {
                ([both, ..], 1) => pairs.bytes.push(both),
                (lengths, _) => pairs.bytes.extend_from_slice(&lengths),
            }
            pairs.bytes.extend_from_slice(field);
            pairs.bytes.extend_from_slice(value);
        }
        is_admitted
    }

    /// Preconditions: the field is the last one and has no deadline; the time fits in 48 bits.
    pub(crate) fn expire_last(&mut self, field: &[u8], deadline: StoredDeadline) {
        self.deadlines.push((deadline, (self.pairs.len() - 1) as u8));
        self.deadline_bytes += field.len() + DEADLINE_OVERHEAD_BYTES;
    }

    pub(crate) fn finish(&mut self) -> Pairs {
        let (len, deadlines) = (self.pairs.len(), self.deadlines.len());
        let header = Header { len, deadlines, is_table: false, accounted: self.logical_bytes() };
        let pairs = &self.pairs.bytes[1..];
        let mut bytes = Vec::with_capacity(header.records().end + pairs.len());
        header.write(&mut bytes);
        self.deadlines.sort_unstable_by_key(|(deadline, index)| (deadline.ms(), *index));
        self.deadlines.iter().for_each(|&(deadline, index)| bytes.extend(record(index, deadline)));
        bytes.extend_from_slice(pairs);
        Pairs { bytes: bytes.into() }
    }
}

/// Fields with their values, in order.
#[derive(Clone, Debug)]
pub struct Iter<'a> {
    rest: &'a [u8],
}

impl<'a> Iter<'a> {
    #[inline]
    fn over(bytes: &'a [u8]) -> Self {
        Self { rest: &bytes[Header::read(bytes).records().end..] }
    }
}

impl<'a> Iterator for Iter<'a> {
    type Item = (&'a [u8], &'a [u8]);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let (&lengths, rest) = self.rest.split_first()?;
        let (high, low) = (usize::from(lengths >> 4), usize::from(lengths & 0x0f));
        let (field_len, value_len, rest) = if high == WIDE {
            (usize::from(rest[0]), low << 8 | usize::from(rest[1]), &rest[2..])
        } else {
            (high, low, rest)
        };
        let (field, rest) = rest.split_at(field_len);
        let (value, rest) = rest.split_at(value_len);
        self.rest = rest;
        Some((field, value))
    }
}

#[cfg(test)]
mod tests;
