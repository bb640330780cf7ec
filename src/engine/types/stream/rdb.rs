//! The RDB encoding of streams: listpacks of entries, each keyed by its first id, followed by
//! counters and consumer groups.
//!
//! A listpack starts with the number of live entries, the number of deleted entries, the
//! count-prefixed common fields, and a 0. Each entry consists of its flags, its id as two deltas
//! from the listpack's id, its data, and the number of preceding items. The data is either a field
//! count with fields and values or, if the fields are the common ones, just the values.
//!
//! A group consists of its name, its read position, its pending entries with delivery times and
//! counts, and its consumers with their pending ids. A consumer's active time and the idempotent
//! producers appear only in newer formats, which Redis 7.0 rejects. If the active time is missing,
//! the last-seen time is used.

use std::collections::BTreeMap;
use std::ops::ControlFlow::{Break, Continue};
use std::sync::Arc;

use super::log::{Builder, Entries};
use super::records::StreamItem;
use super::{Counts, Delivery, Group, Limits, Producers, Stream, StreamId, StreamLog};
use crate::engine::base::bytes::SmallBytes;
use crate::engine::base::rdb::packed::{Items, Listpack, ListpackWriter};
use crate::engine::base::rdb::{
    Bytes, Input, RdbError, Result, VERSION, VERSION_ACTIVE_TIMES, VERSION_PRODUCERS, Writer,
    close, kind,
};
use crate::engine::base::records::Flow;
use crate::engine::types::resume::Position;

/// The value of a group's entries-read counter when it is unknown.
const UNKNOWN: u64 = u64::MAX;

/// The active time of a consumer that has not received any entry.
const NEVER: u64 = u64::MAX;

/// The defaults of Redis's `stream-node-max-bytes` and `stream-node-max-entries`.
const LISTPACK_BYTES: usize = 4096;
const LISTPACK_ENTRIES: usize = 100;

const DELETED: i64 = 1;
const COMMON_FIELDS: i64 = 2;

/// The flags, the two parts of the id, and the field count.
const OVERHEAD_ITEMS: i64 = 4;

/// Whether a listpack ends after this many entries, whose strings total this many bytes.
#[inline]
fn is_full(entries: usize, bytes: usize) -> bool {
    entries >= LISTPACK_ENTRIES || bytes >= LISTPACK_BYTES
}

pub(super) fn count_listpacks(stream: &Stream) -> usize {
    let (mut full, mut entries, mut bytes) = (0, 0, 0);
    for entry in stream.log.range(StreamId::MIN, StreamId::MAX) {
        (entries, bytes) = (entries + 1, bytes + entry.fields().map(<[u8]>::len).sum::<usize>());
        if is_full(entries, bytes) {
            (full, entries, bytes) = (full + 1, 0, 0);
        }
    }
    full + usize::from(entries > 0)
}

/// Writes at least one listpack, and stops once `out` has `goal` bytes. The position's index counts
/// them.
pub(super) fn write_listpacks(
    out: &mut Writer,
    stream: &Stream,
    next: &mut Position,
    goal: usize,
) -> Flow {
    let (mut rest, start) = (stream.log.range(next.id, StreamId::MAX), next.index);
    while let Some(first) = rest.clone().next() {
        next.id = first.id;
        if next.index > start && out.bytes.len() >= goal {
            return Break(());
        }
        out.string(&raw_id(first.id));
        take_listpack(first.id, &mut rest).write_to(out);
        next.index += 1;
    }
    Continue(())
}

/// The payload in the format of Redis 7.0, or in the oldest one that has room for the stream's
/// active times and producers.
pub(in crate::engine) fn dump(stream: &Stream) -> Vec<u8> {
    let mut consumers = stream.groups.values().flat_map(Group::consumers);
    let producers = stream.producers.as_ref();
    let (kind, version) = if producers.is_some() {
        (kind::STREAM_LISTPACKS_4, VERSION_PRODUCERS)
    } else if consumers.any(|(_, it)| it.active_ms != Some(it.seen_ms)) {
        (kind::STREAM_LISTPACKS_3, VERSION_ACTIVE_TIMES)
    } else {
        (kind::STREAM_LISTPACKS_2, VERSION)
    };
    let (mut out, mut head, mut end) = <(Writer, Writer, Position)>::default();
    out.reserve_payload(stream.log.bytes());
    // Filling in the number of listpacks afterwards saves a pass over the entries.
    out.begin(kind, 0);
    let placeholder = ..out.bytes.len();
    _ = write_listpacks(&mut out, stream, &mut end, usize::MAX);
    head.begin(kind, end.index);
    out.bytes.splice(placeholder, head.bytes);
    write_counters(&mut out, stream);
    _ = write_groups(&mut out, stream, kind, &mut Position::at_groups(), usize::MAX);
    if let Some(producers) = producers {
        write_producers(&mut out, producers);
    }
    close(out.into_bytes(), version)
}

fn write_producers(out: &mut Writer, producers: &Producers) {
    let mut by_producer = BTreeMap::<&[u8], Vec<_>>::new();
    for (id, sent) in producers.entries() {
        by_producer.entry(&sent.producer).or_default().push((id, &sent.name));
    }
    out.length(producers.limits().seconds);
    out.length(producers.limits().names);
    out.length(by_producer.len() as u64);
    for (producer, entries) in by_producer {
        out.string(producer);
        out.length(entries.len() as u64);
        for (id, name) in entries {
            out.string(name);
            write_id(out, id);
        }
    }
    out.length(producers.counts().added);
    out.length(producers.counts().duplicates);
}

/// Writes what follows the listpacks, up to the number of groups.
pub(super) fn write_counters(out: &mut Writer, stream: &Stream) {
    let log = &stream.log;
    out.length(log.len() as u64);
    for id in [log.last_id(), log.first_id().unwrap_or_default(), log.max_deleted_id()] {
        write_id(out, id);
    }
    out.length(log.entries_added());
    out.length(stream.groups.len() as u64);
}

impl Position {
    pub(super) fn at_groups() -> Self {
        Self { kind: StreamItem::Group, ..Self::default() }
    }
}

/// Writes at least one item, and stops once `out` has `goal` bytes. The position's index counts the
/// finished lists of pending entries: first the group's, and then those of its consumers.
pub(super) fn write_groups(
    out: &mut Writer,
    stream: &Stream,
    kind: u8,
    next: &mut Position,
    goal: usize,
) -> Flow {
    let goal = goal.max(out.bytes.len() + 1);
    let check_room = |out: &Writer| if out.bytes.len() < goal { Continue(()) } else { Break(()) };
    for (name, group) in stream.groups.iter().skip(next.group) {
        if next.kind == StreamItem::Group {
            check_room(out)?;
            out.string(name);
            write_id(out, group.last_id());
            out.length(group.entries_read().unwrap_or(UNKNOWN));
            out.length(group.pending_len() as u64);
            next.move_to(StreamItem::Pending);
        }
        if next.index == 0 {
            for (id, delivery) in group.pending(next.id..=StreamId::MAX) {
                next.id = id;
                check_room(out)?;
                out.raw(&raw_id(id));
                out.raw(&delivery.at_ms.to_le_bytes());
                out.length(delivery.count);
            }
            out.length(group.all_consumers().len() as u64);
            (next.kind, next.index) = (StreamItem::Consumer, 1);
        }
        for (name, consumer) in group.all_consumers().skip(next.index - 1) {
            if next.kind == StreamItem::Consumer {
                check_room(out)?;
                out.string(name);
                out.raw(&consumer.seen_ms.to_le_bytes());
                if kind >= kind::STREAM_LISTPACKS_3 {
                    out.raw(&consumer.active_ms.unwrap_or(NEVER).to_le_bytes());
                }
                out.length(consumer.pending_len() as u64);
                next.move_to(StreamItem::Pending);
            }
            for id in consumer.pending(next.id..=StreamId::MAX) {
                next.id = id;
                check_room(out)?;
                out.raw(&raw_id(id));
            }
            (next.kind, next.index) = (StreamItem::Consumer, next.index + 1);
        }
        *next = Position { group: next.group + 1, ..Position::at_groups() };
    }
    Continue(())
}

fn write_id(out: &mut Writer, id: StreamId) {
    out.length(id.ms);
    out.length(id.seq);
}

/// Big-endian, so that byte order matches id order.
fn raw_id(id: StreamId) -> [u8; 16] {
    (u128::from(id.ms) << 64 | u128::from(id.seq)).to_be_bytes()
}

pub(super) fn id_of_raw(raw: [u8; 16]) -> StreamId {
    let bits = u128::from_be_bytes(raw);
    StreamId { ms: (bits >> 64) as u64, seq: bits as u64 }
}

/// Encodes as many entries as a listpack holds. Precondition: the next one has the id `first`.
fn take_listpack<'a>(first: StreamId, rest: &mut Entries<'a>) -> ListpackWriter<'a> {
    let (mut out, mut entries, mut bytes) = (ListpackWriter::new(), 0, 0);
    // Live entries, deleted entries, common fields, terminator.
    out.integers([0; 4]);
    while !is_full(entries, bytes)
        && let Some(entry) = rest.next()
    {
        let items = entry.field_count() as i64;
        let (ms, seq) = (entry.id.ms.wrapping_sub(first.ms), entry.id.seq.wrapping_sub(first.seq));
        out.integers([0, ms as i64, seq as i64, items / 2]);
        for field in entry.fields() {
            out.borrow(field);
            bytes += field.len();
        }
        out.integer(items + OVERHEAD_ITEMS);
        entries += 1;
    }
    out.replace_first(entries as u8);
    out
}

/// Approximate memory for a group, for any other stream record, and for a field being read. Each
/// can be created by just a few bytes of input.
pub(super) const GROUP_BYTES: usize = 512;
pub(super) const RECORD_BYTES: usize = 128;
const FIELD_BYTES: usize = 32;

pub(super) fn read(input: &mut Input<'_>, kind: u8) -> Result<Stream> {
    let mut stream = Stream::default();
    let mut log = Builder::new(&mut stream.log);
    for _ in 0..input.length()? {
        read_listpack(&mut log, 0, input)?;
    }
    drop(log);
    read_counters(&mut stream.log, input, kind)?;
    for _ in 0..input.length()? {
        input.allocate(GROUP_BYTES)?;
        let name = SmallBytes::new(&input.string()?);
        let group = read_group(&stream.log, input, kind)?;
        if !stream.groups.insert(name, group) {
            return Err(RdbError::Format);
        }
    }
    if kind >= kind::STREAM_LISTPACKS_4 {
        stream.producers = read_producers(input, stream.log.last_id())?.map(Box::new);
    }
    Ok(stream)
}

pub(super) fn read_counters(log: &mut StreamLog, input: &mut Input<'_>, kind: u8) -> Result<()> {
    let len = input.length()?;
    let last_id = read_id(input)?;
    let (entries_added, max_deleted_id) = match kind {
        kind::STREAM_LISTPACKS => (len, StreamId::MIN),
        _ => {
            // Skip the first id, which can be derived from the entries.
            read_id(input)?;
            let max_deleted_id = read_id(input)?;
            (input.length()?, max_deleted_id)
        }
    };
    let is_sound =
        len == log.len() as u64 && log.set_counters(last_id, entries_added, max_deleted_id);
    if is_sound { Ok(()) } else { Err(RdbError::Format) }
}

/// Reads two limits, each producer with its entry names, and two counters. Returns `None` for a
/// stream that has never had a producer or custom limits.
fn read_producers(input: &mut Input<'_>, last_id: StreamId) -> Result<Option<Producers>> {
    let limits = Limits { seconds: input.length()?, names: input.length()? };
    let (mut senders, mut named) = (Vec::new(), BTreeMap::new());
    for sender in 0..input.length()? {
        input.allocate(RECORD_BYTES)?;
        senders.push(input.string()?);
        for _ in 0..input.length()? {
            input.allocate(RECORD_BYTES)?;
            let name = input.string()?;
            named.insert(read_id(input)?, (sender as usize, name));
        }
    }
    let counts = Counts { added: input.length()?, duplicates: input.length()? };
    if named.is_empty() && limits == Limits::default() && counts == Counts::default() {
        return Ok(None);
    }
    i64::try_from(counts.added.max(counts.duplicates)).map_err(|_| RdbError::Format)?;
    let mut producers = Producers::new(limits, counts).ok_or(RdbError::Format)?;
    for (id, (sender, name)) in named.range(..=last_id) {
        // No time is stored, so use the one in the id.
        if !producers.restore(*id, &senders[*sender], name, id.ms) {
            return Err(RdbError::Format);
        }
    }
    Ok(Some(producers))
}

/// Reads a group's position, and returns it as a group without consumers.
pub(super) fn read_position(log: &StreamLog, input: &mut Input<'_>, kind: u8) -> Result<Group> {
    let last_id = read_id(input)?;
    let entries_read = match kind {
        kind::STREAM_LISTPACKS => None,
        _ => Some(input.length()?).filter(|count| *count != UNKNOWN),
    };
    let mut group = Group::new(last_id, entries_read);
    if kind == kind::STREAM_LISTPACKS {
        group.estimate_read(log);
    }
    Ok(group)
}

/// Reads when a consumer was last seen, and when it was last active.
pub(super) fn read_times(input: &mut Input<'_>, kind: u8) -> Result<(u64, Option<u64>)> {
    let seen_ms = u64::from_le_bytes(input.array()?);
    let active_ms = match kind {
        kind::STREAM_LISTPACKS_3.. => u64::from_le_bytes(input.array()?),
        _ => seen_ms,
    };
    Ok((seen_ms, Some(active_ms).filter(|at_ms| *at_ms != NEVER)))
}

fn read_group(log: &StreamLog, input: &mut Input<'_>, kind: u8) -> Result<Group> {
    let mut group = read_position(log, input, kind)?;
    let mut deliveries = BTreeMap::new();
    for _ in 0..input.length()? {
        let id = id_of_raw(input.array()?);
        let delivery = (u64::from_le_bytes(input.array()?), input.length()?);
        if deliveries.insert(id, delivery).is_some() {
            return Err(RdbError::Format);
        }
    }
    for _ in 0..input.length()? {
        input.allocate(RECORD_BYTES)?;
        let name = input.string()?;
        let (seen_ms, active_ms) = read_times(input, kind)?;
        let name = group.add_consumer(&name, seen_ms, active_ms).ok_or(RdbError::Format)?;
        for _ in 0..input.length()? {
            let id = id_of_raw(input.array()?);
            let (at_ms, count) = deliveries.remove(&id).ok_or(RdbError::Format)?;
            group.deliver(id, Delivery { consumer: Arc::clone(&name), at_ms, count });
        }
    }
    if kind >= kind::STREAM_LISTPACKS_5 {
        for _ in 0..input.length()? {
            let id = id_of_raw(input.array()?);
            let (_, count) = deliveries.remove(&id).ok_or(RdbError::Format)?;
            group.release(id, count);
        }
    }
    // Every pending entry must belong to a consumer or have been released.
    if deliveries.is_empty() { Ok(group) } else { Err(RdbError::Format) }
}

pub(super) fn read_id(input: &mut Input<'_>) -> Result<StreamId> {
    Ok(StreamId { ms: input.length()?, seq: input.length()? })
}

/// Reads a listpack and its key. `old_bytes` of the log do not count towards the input's limit.
pub(super) fn read_listpack(
    log: &mut Builder<'_>,
    old_bytes: usize,
    input: &mut Input<'_>,
) -> Result<()> {
    let first = id_of_raw((*input.string()?).try_into().map_err(|_| RdbError::Format)?);
    let bytes = input.string()?;
    let mut items = Listpack::items(&bytes)?;
    // Skip the counts of live and deleted entries, which can be derived from the items.
    for _ in 0..2 {
        items.item()?;
    }
    let (mut common, check_size) = (Vec::new(), input.size_check());
    for _ in 0..items.item()?.integer()? {
        common.push(items.item()?);
        check_size(common.len() * FIELD_BYTES)?;
    }
    items.item()?;
    let common_bytes: usize = common.iter().map(|it| it.with(<[u8]>::len)).sum();
    let mut pairs = Vec::new();
    while let Some(flags) = items.next()? {
        let flags = flags.integer()?;
        let id = StreamId {
            ms: first.ms.wrapping_add(items.item()?.integer()? as u64),
            seq: first.seq.wrapping_add(items.item()?.integer()? as u64),
        };
        let has_common = flags & COMMON_FIELDS != 0;
        if has_common {
            // Account for the common fields once per entry, since each entry is built with its own
            // copy.
            input.unpack(common_bytes)?;
        }
        let count = if has_common { common.len() as i64 } else { items.item()?.integer()? };
        pairs.clear();
        let log_bytes = log.bytes() - old_bytes;
        for index in 0..count {
            let name = if has_common { common[index as usize] } else { items.item()? };
            pairs.push([name, items.item()?]);
            check_size(log_bytes + 2 * pairs.len() * FIELD_BYTES)?;
        }
        items.item()?;
        if flags & DELETED == 0 && (pairs.is_empty() || !log.append(id, pairs.as_flattened())) {
            return Err(RdbError::Format);
        }
    }
    Ok(())
}
