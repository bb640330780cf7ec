//! Writes one key as records. Writing a large value can pause between chunks and resume later.

use std::mem;
use std::ops::ControlFlow::{Break, Continue};

use rkyv::rend::u32_le;

use super::{CONTINUES, FIRST, Head, Kind, Records, USED, VERSION_BITS};
use crate::engine::base::deadline::StoredDeadline;
use crate::engine::base::records::{CHUNK_BYTES, Flow, ItemSink, word};
use crate::engine::base::skew::TargetClock;
use crate::engine::keyspace::EntryRef;
use crate::engine::types::resume::Position;
use crate::engine::types::string::StringRef;
use crate::engine::types::value::ValueRef;

/// An item larger than this, including any key before it, is split across chunks. A string piece
/// with a normal key is always smaller.
const ITEM_BYTES_MAX: usize = 2 * CHUNK_BYTES;

/// A record that repeats a long key holds as many item bytes as the key has, up to this limit. A
/// chunk with the longest possible key then still fits in a peer frame.
const RECORD_BYTES_MAX: usize = 64 << 20;

/// Minimum bytes to write per call for each field of a split item, because every call scans all
/// fields.
const BYTES_PER_FIELD_MIN: usize = 64;

/// The variant of the format.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Layout {
    /// Each key is written once, with its LRU/LFU data, and long items are split across chunks.
    /// The reader has the dictionaries, so compressed strings are not decoded.
    Snapshot,
    /// Each record of a key has the whole header, so a reader needs nothing but the value so far.
    Migration,
}

/// Collects records into chunks.
pub(crate) trait Sink {
    fn layout(&self) -> Layout;

    /// The reader's clock.
    fn clock(&self) -> TargetClock {
        TargetClock::default()
    }

    /// The records of the open chunk.
    fn records(&mut self) -> &mut Records;

    /// The size of all chunks so far, including the open one.
    fn written(&self) -> usize;

    /// Ends the chunk, unless it is empty. Precondition: no record is open.
    fn cut(&mut self);

    /// Sends the start of the next chunk's blob ahead. Only with [`Layout::Snapshot`].
    fn send_ahead(&mut self, blob: Vec<u8>) {
        self.records().blob.extend(blob);
    }
}

/// Where to resume within a key.
#[derive(Default)]
pub(crate) struct Bookmark {
    written: Written,
    next: Position,
}

impl Bookmark {
    pub(crate) fn consumed(&self) -> Position {
        self.next
    }
}

#[derive(Default)]
struct Written {
    has_first_record: bool,
    /// Bytes of the next item that were sent ahead of its record.
    bytes_ahead: usize,
}

/// Writes a key, or its next part. Returns a bookmark if it stops early, which happens only after
/// it has made progress and the output has reached `goal` bytes.
pub(crate) fn write(
    output: &mut impl Sink,
    database: u8,
    mut entry: EntryRef<'_>,
    bookmark: Option<Bookmark>,
    goal: usize,
) -> Option<Bookmark> {
    let Bookmark { written, mut next } = bookmark.unwrap_or_default();
    let layout = output.layout();
    let mut kind = Kind { code: entry.value.code(), encoding: entry.value.record_encoding() };
    if let Some(compressed) = entry.value.compressed().filter(|_| layout == Layout::Snapshot) {
        kind = Kind::COMPRESSED;
        entry.value = ValueRef::String(StringRef::from_bytes(compressed.stored));
    }
    let mut encoder = Encoder { output, layout, database, entry, kind, goal, written, open: None };
    match encoder.write_key(&mut next) {
        Continue(()) => None,
        Break(()) => Some(Bookmark { written: encoder.written, next }),
    }
}

struct Encoder<'a, S> {
    output: &'a mut S,
    layout: Layout,
    database: u8,
    entry: EntryRef<'a>,
    kind: Kind,
    goal: usize,
    written: Written,
    open: Option<Open>,
}

/// The record that is being written.
struct Open {
    head: Head,
    /// The offsets of the record's head and item count in `shape`.
    head_at: usize,
    items_at: usize,
    items: u32,
    /// The record stays open until its chunk has at least this many bytes.
    chunk_bytes_min: usize,
}

/// Whether the bytes of an item have yet to be added to the blob.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Bytes {
    Due,
    SentAhead,
}

impl<S: Sink> Encoder<'_, S> {
    fn write_key(&mut self, next: &mut Position) -> Flow {
        self.entry.value.write_records(self, next)?;
        if !self.written.has_first_record {
            // An empty string or stream has a record without items.
            self.open_record(&[])?;
        }
        self.end_record(0);
        if self.output.records().bytes() >= CHUNK_BYTES {
            self.output.cut();
        }
        Continue(())
    }

    #[inline]
    fn is_split(&self, key: &[u8], strings: &[&[u8]]) -> bool {
        let bytes: usize = strings.iter().map(|string| string.len()).sum();
        self.is_snapshot() && key.len() + bytes > ITEM_BYTES_MAX
    }

    /// Begins a record whose first item has these strings.
    fn open_record(&mut self, strings: &[&[u8]]) -> Flow<Bytes> {
        let (entry, is_first) = (self.entry, !self.written.has_first_record);
        let key: &[u8] = if is_first || !self.is_snapshot() { entry.key } else { &[] };
        let mut bytes = Bytes::Due;
        if self.is_split(key, strings) {
            self.send_ahead(key, strings)?;
            bytes = Bytes::SentAhead;
        }
        self.written.has_first_record = true;
        let (used, bits) = if self.is_snapshot() { (USED, entry.usage()) } else { (0, 0) };
        let flags = if is_first { FIRST | used } else { 0 };
        let head = Head { kind: self.kind, database: self.database, flags };
        // The head and the item count are filled in when the record is closed.
        let head_at = self.output.records().shape.len();
        self.word(0);
        self.string(key, bytes);
        if is_first || !self.is_snapshot() {
            self.number(self.deadline(entry.deadline()));
            self.number(bits << VERSION_BITS | entry.version());
            entry.value.record_header().into_iter().for_each(|number| self.number(number));
        }
        let items_at = self.output.records().shape.len();
        self.word(0);
        let repeated = if self.is_snapshot() { 0 } else { key.len().min(RECORD_BYTES_MAX) };
        let chunk_bytes_min = CHUNK_BYTES.max(self.output.records().bytes() + repeated);
        self.open = Some(Open { head, head_at, items_at, items: 0, chunk_bytes_min });
        Continue(bytes)
    }

    /// Writes the bytes of a key and an item in chunks of their own.
    #[cold]
    fn send_ahead(&mut self, key: &[u8], strings: &[&[u8]]) -> Flow {
        self.output.cut();
        let goal = self.goal.max(self.output.written() + strings.len() * BYTES_PER_FIELD_MIN);
        let (mut blob, mut skipped) = (Vec::new(), self.written.bytes_ahead);
        for string in std::iter::once(&key).chain(strings) {
            let (sent, rest) = string.split_at(skipped.min(string.len()));
            skipped -= sent.len();
            for piece in rest.chunks(CHUNK_BYTES) {
                blob.extend_from_slice(piece);
                if blob.len() >= CHUNK_BYTES {
                    self.written.bytes_ahead += blob.len();
                    self.output.send_ahead(mem::take(&mut blob));
                    if self.output.written() >= goal {
                        return Break(());
                    }
                }
            }
        }
        // The records are empty after the cut, so their blob continues right after the blob chunks.
        self.output.records().blob.extend_from_slice(&blob);
        self.written.bytes_ahead = 0;
        Continue(())
    }

    fn end_record(&mut self, flags: u8) {
        let open = self.open.take().expect("invariant: a record is open");
        let head = Head { flags: open.head.flags | flags, ..open.head };
        self.output.records().shape[open.head_at] = head.to_word().into();
        self.output.records().shape[open.items_at] = open.items.into();
    }

    fn string(&mut self, string: &[u8], bytes: Bytes) {
        self.word(word(string.len()));
        if bytes == Bytes::Due {
            self.output.records().blob.extend_from_slice(string);
        }
    }

    fn word(&mut self, word: u32) {
        self.output.records().shape.push(word.into());
    }

    fn number(&mut self, number: u64) {
        self.word(number as u32);
        self.word((number >> 32) as u32);
    }
}

impl<S: Sink> ItemSink for Encoder<'_, S> {
    #[inline(always)]
    fn item(&mut self, words: &[u32], strings: &[&[u8]], numbers: &[u64]) -> Flow {
        if let Some(open) = &self.open
            && (self.output.records().bytes() >= open.chunk_bytes_min
                || self.is_split(&[], strings))
        {
            self.end_record(CONTINUES);
            self.output.cut();
            if self.output.written() >= self.goal {
                return Break(());
            }
        }
        let bytes = if self.open.is_some() { Bytes::Due } else { self.open_record(strings)? };
        self.open.as_mut().expect("invariant: just opened").items += 1;
        let Records { shape, blob, .. } = self.output.records();
        shape.extend(words.iter().map(|word| u32_le::from(*word)));
        shape.extend(strings.iter().map(|string| u32_le::from(word(string.len()))));
        for &number in numbers {
            shape.extend_from_slice(&[(number as u32).into(), ((number >> 32) as u32).into()]);
        }
        if bytes == Bytes::Due {
            strings.iter().for_each(|string| blob.extend_from_slice(string));
        }
        Continue(())
    }

    #[inline]
    fn deadline(&self, deadline: StoredDeadline) -> u64 {
        self.output.clock().deadline(deadline).bits()
    }

    fn is_snapshot(&self) -> bool {
        self.layout == Layout::Snapshot
    }
}
