//! Writes one key as records. Writing a large value can pause between chunks and resume later.

use std::mem;
use std::ops::ControlFlow::{self, Break, Continue};

use crate::engine::keyspace::EntryRef;
use crate::engine::types::resume::{self, Consumed};
use crate::engine::types::stream::{Group, Producers, Stream, StreamId};
use crate::engine::types::string::Digits;
use crate::engine::types::value::ValueRef;

use super::{
    CHUNK_BYTES, CONTINUES, FIRST, Head, Kind, Records, StreamItem, UNKNOWN, USED, VERSION_BITS,
};

/// An item larger than this, including any key before it, is split across chunks. A string piece
/// with a normal key is always smaller.
const ITEM_BYTES_MAX: usize = 2 * CHUNK_BYTES;

/// A record that repeats a long key holds as many item bytes as the key has, up to this limit. A
/// chunk with the longest possible key then still fits in a peer frame.
const RECORD_BYTES_MAX: usize = 64 << 20;

/// Minimum bytes to write per call for each field of a split item, because every call scans all
/// fields.
const BYTES_PER_FIELD_MIN: usize = 64;

/// `Break` means that this call has written enough.
type Flow<T = ()> = ControlFlow<(), T>;

/// The variant of the format.
#[derive(Clone, Copy, Default)]
pub struct Layout {
    /// Each key is written once, and long items are split across chunks.
    pub is_linear: bool,
    /// Records carry the LRU/LFU data.
    pub has_usage: bool,
    /// Each record of a key has the whole header, so a reader needs nothing but the value so far.
    pub is_resumable: bool,
}

/// Collects records into chunks.
pub trait Sink {
    fn layout(&self) -> Layout;

    /// The records of the open chunk.
    fn records(&mut self) -> &mut Records;

    /// The size of all chunks so far, including the open one.
    fn written(&self) -> usize;

    /// Ends the chunk, unless it is empty. Precondition: no record is open.
    fn cut(&mut self);

    /// Sends the start of the next chunk's blob ahead. Only with [`Layout::is_linear`].
    fn send_ahead(&mut self, blob: Vec<u8>) {
        self.records().blob.extend(blob);
    }
}

/// Where to resume within a key.
#[derive(Default)]
pub struct Bookmark {
    written: Written,
    next: Position,
}

impl Bookmark {
    pub(crate) fn consumed(&self) -> Consumed {
        let Position { index, kind, id, .. } = self.next;
        Consumed { index, id: if kind == StreamItem::Entry { id } else { StreamId::MAX } }
    }
}

#[derive(Default)]
struct Written {
    has_first_record: bool,
    /// Bytes of the next item that were sent ahead of its record.
    bytes_ahead: usize,
}

/// The next item of a value.
struct Position {
    /// The item's index. In a stream, the consumer's index within its group.
    index: usize,
    kind: StreamItem,
    id: StreamId,
    group: usize,
}

impl Default for Position {
    fn default() -> Self {
        Self { index: 0, kind: StreamItem::Entry, id: StreamId::MIN, group: 0 }
    }
}

impl Position {
    fn move_to(&mut self, kind: StreamItem) {
        (self.kind, self.id) = (kind, StreamId::MIN);
    }
}

/// Writes a key, or its next part. Returns a bookmark if it stops early, which happens only after
/// it has made progress and the output has reached `goal` bytes.
pub fn write(
    output: &mut impl Sink,
    database: u8,
    entry: EntryRef<'_>,
    bookmark: Option<Bookmark>,
    goal: usize,
) -> Option<Bookmark> {
    let Bookmark { written, mut next } = bookmark.unwrap_or_default();
    let layout = output.layout();
    let mut encoder = Encoder { output, layout, database, entry, goal, written, open: None };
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
        self.write_value(next)?;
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

    fn write_value(&mut self, next: &mut Position) -> Flow {
        let (entry, start) = (self.entry, next.index);
        let mut write = |strings: &[&[u8]], numbers: &[u64]| {
            self.item(&[], strings, numbers)?;
            next.index += 1;
            Continue(())
        };
        match entry.value {
            ValueRef::String(string) => {
                let mut digits = Digits::default();
                let mut pieces = string.as_bytes(&mut digits).chunks(CHUNK_BYTES).skip(start);
                pieces.try_for_each(|piece| write(&[piece], &[]))
            }
            ValueRef::List(list) => {
                list.range(start, list.len()).try_for_each(|it| write(&[it], &[]))
            }
            ValueRef::Set(set) if set.as_fields().is_some() => resume::members(set, start)
                .try_for_each(|it| write(&[&it], &[set.deadline(&it).unwrap_or(0)])),
            ValueRef::Set(set) => resume::members(set, start).try_for_each(|it| write(&[&it], &[])),
            ValueRef::Hash(hash) if hash.first_deadline() != 0 => resume::fields(hash, start)
                .try_for_each(|(field, value)| {
                    write(&[field, value], &[hash.deadline(field).unwrap_or(0)])
                }),
            ValueRef::Hash(hash) => resume::fields(hash, start)
                .try_for_each(|(field, value)| write(&[field, value], &[])),
            ValueRef::SortedSet(set) => resume::scores(set, start)
                .try_for_each(|(member, score)| write(&[member], &[score.to_bits()])),
            ValueRef::Stream(stream) => self.write_stream(stream, next),
        }
    }

    /// Writes the entries, then the producers, then each group.
    fn write_stream(&mut self, stream: &Stream, next: &mut Position) -> Flow {
        if next.kind == StreamItem::Entry {
            let mut fields = Vec::new();
            for entry in stream.log.range(next.id, StreamId::MAX) {
                next.id = entry.id;
                fields.clear();
                fields.extend(entry.fields());
                let [a, b, c, d] = words_of(entry.id);
                self.item(
                    &[StreamItem::Entry as u32, a, b, c, d, word(fields.len())],
                    &fields,
                    &[],
                )?;
            }
            next.move_to(StreamItem::Producers);
        }
        if matches!(next.kind, StreamItem::Producers | StreamItem::Sent) {
            if let Some(producers) = &stream.producers {
                self.write_producers(producers, next)?;
            }
            next.move_to(StreamItem::Group);
        }
        for (name, group) in stream.groups.iter().skip(next.group) {
            self.write_group(name, group, next)?;
            (next.group, next.index) = (next.group + 1, 0);
            next.move_to(StreamItem::Group);
        }
        Continue(())
    }

    fn write_producers(&mut self, producers: &Producers, next: &mut Position) -> Flow {
        if next.kind == StreamItem::Producers {
            let (limits, counts) = (producers.limits(), producers.counts());
            let numbers = [limits.seconds, limits.names, counts.added, counts.duplicates];
            self.item(&[StreamItem::Producers as u32], &[], &numbers)?;
            next.move_to(StreamItem::Sent);
        }
        for (id, sent) in producers.entries_from(next.id) {
            next.id = id;
            let [a, b, c, d] = words_of(id);
            let may_refer = self.layout.is_linear && sent.producer.len() > size_of::<StreamId>();
            let oldest = may_refer.then(|| producers.oldest_of(&sent.producer)).flatten();
            match oldest.filter(|oldest| *oldest < id).map(words_of) {
                Some([e, f, g, h]) => {
                    let words = [StreamItem::SentAgain as u32, a, b, c, d, e, f, g, h];
                    self.item(&words, &[&sent.name], &[sent.at_ms])?;
                }
                None => {
                    let words = [StreamItem::Sent as u32, a, b, c, d];
                    self.item(&words, &[&sent.producer, &sent.name], &[sent.at_ms])?;
                }
            }
        }
        Continue(())
    }

    /// Each consumer is followed by its pending entries.
    fn write_group(&mut self, name: &[u8], group: &Group, next: &mut Position) -> Flow {
        if next.kind == StreamItem::Group {
            let StreamId { ms, seq } = group.last_id();
            let numbers = [ms, seq, group.entries_read().unwrap_or(UNKNOWN)];
            self.item(&[StreamItem::Group as u32], &[name], &numbers)?;
            next.move_to(StreamItem::Consumer);
        }
        for (name, consumer) in group.all_consumers().skip(next.index) {
            if next.kind == StreamItem::Consumer {
                let numbers = [consumer.seen_ms, consumer.active_ms.unwrap_or(UNKNOWN)];
                self.item(&[StreamItem::Consumer as u32], &[name], &numbers)?;
                next.move_to(StreamItem::Pending);
            }
            for id in consumer.pending(next.id..=StreamId::MAX) {
                next.id = id;
                let delivery = group.delivery(id).expect("invariant: the group has it too");
                let numbers = [id.ms, id.seq, delivery.at_ms, delivery.count];
                self.item(&[StreamItem::Pending as u32], &[], &numbers)?;
            }
            next.index += 1;
            next.move_to(StreamItem::Consumer);
        }
        Continue(())
    }

    /// Writes an item: `words`, then `strings`, then `numbers`. After a `Break`, the caller must
    /// pass the same item again.
    #[inline]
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
        words.iter().for_each(|word| self.word(*word));
        strings.iter().for_each(|string| self.string(string, bytes));
        numbers.iter().for_each(|number| self.number(*number));
        Continue(())
    }

    fn is_split(&self, key: &[u8], strings: &[&[u8]]) -> bool {
        let bytes: usize = strings.iter().map(|string| string.len()).sum();
        self.layout.is_linear && key.len() + bytes > ITEM_BYTES_MAX
    }

    /// Begins a record whose first item has these strings.
    fn open_record(&mut self, strings: &[&[u8]]) -> Flow<Bytes> {
        let (entry, is_first) = (self.entry, !self.written.has_first_record);
        let key: &[u8] = if is_first || !self.layout.is_linear { entry.key } else { &[] };
        let mut bytes = Bytes::Due;
        if self.is_split(key, strings) {
            self.send_ahead(key, strings)?;
            bytes = Bytes::SentAhead;
        }
        self.written.has_first_record = true;
        let (used, bits) = if self.layout.has_usage { (USED, entry.usage()) } else { (0, 0) };
        let flags = if is_first { FIRST | used } else { 0 };
        let head = Head { kind: kind_of(entry.value), database: self.database, flags };
        // The head and the item count are filled in when the record is closed.
        let head_at = self.output.records().shape.len();
        self.word(0);
        self.string(key, bytes);
        if is_first || self.layout.is_resumable {
            self.number(entry.deadline_ms);
            self.number(bits << VERSION_BITS | entry.version());
            if let ValueRef::Stream(stream) = entry.value {
                let (last, deleted) = (stream.log.last_id(), stream.log.max_deleted_id());
                let counters =
                    [last.ms, last.seq, stream.log.entries_added(), deleted.ms, deleted.seq];
                counters.into_iter().for_each(|number| self.number(number));
            }
        }
        let items_at = self.output.records().shape.len();
        self.word(0);
        let repeated = if self.layout.is_linear { 0 } else { key.len().min(RECORD_BYTES_MAX) };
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

fn word(len: usize) -> u32 {
    u32::try_from(len).expect("invariant: lengths are below 4 GiB")
}

fn words_of(StreamId { ms, seq }: StreamId) -> [u32; 4] {
    [ms as u32, (ms >> 32) as u32, seq as u32, (seq >> 32) as u32]
}

fn kind_of(value: ValueRef<'_>) -> Kind {
    match value {
        ValueRef::String(string) if string.is_growing() => Kind::GrowingString,
        ValueRef::String(_) => Kind::String,
        ValueRef::List(_) => Kind::List,
        ValueRef::Set(set) if set.as_fields().is_some() => Kind::ExpiringSet(set.encoding()),
        ValueRef::Set(set) => Kind::Set(set.encoding()),
        ValueRef::Hash(hash) if hash.first_deadline() != 0 => Kind::ExpiringHash(hash.encoding()),
        ValueRef::Hash(hash) => Kind::Hash(hash.encoding()),
        ValueRef::SortedSet(sorted_set) => Kind::SortedSet(sorted_set.encoding()),
        ValueRef::Stream(_) => Kind::Stream,
    }
}
