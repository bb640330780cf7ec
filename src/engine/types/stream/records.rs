//! The snapshot records of a stream. Each item starts with its kind, followed by these words:
//!
//! ```text
//! entry: the id (4), the number of fields and values, the length of each
//! run: the base id (4), the lengths of the common fields and of the entries
//! group: the length of the name, the last id (4), the entries read (2)
//! consumer of that group: the length of the name, seen time (2), active time (2)
//! pending for that consumer: the id (4), delivery time (2), delivery count (2)
//! producers: the limits (4), the counts (4)
//! sent: the id (4), the lengths of producer and name, the time (2)
//! sent again: the id (4), the id of the producer's earlier entry (4),
//!   the length of the name, the time (2)
//! ```

use std::ops::ControlFlow::Continue;

use super::log::{Builder, Run};
use super::{Counts, Delivery, Group, Limits, Name, Producers, Stream, StreamId};
use crate::engine::base::bytes::SmallBytes;
use crate::engine::base::rdb::packed::Item;
use crate::engine::base::records::{Flow, ItemSink, Malformed, Words, require, word};
use crate::engine::types::resume::Position;

/// The kind of an item of a stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum StreamItem {
    #[default]
    Entry = 0,
    Group = 1,
    Consumer = 2,
    Pending = 3,
    /// The settings and counters of idempotent producers.
    Producers = 4,
    /// An entry that a producer added with an idempotency id.
    Sent = 5,
    /// Like `Sent`, but for the producer of an earlier entry, whose name is not repeated.
    SentAgain = 6,
    /// Consecutive entries with the same fields.
    Run = 7,
}

impl StreamItem {
    fn from_word(word: u32) -> Option<Self> {
        use StreamItem::{Consumer, Entry, Group, Pending, Producers, Run, Sent, SentAgain};
        [Entry, Group, Consumer, Pending, Producers, Sent, SentAgain, Run]
            .get(word as usize)
            .copied()
    }
}

/// Marks a stream's count or timestamp as unknown.
const UNKNOWN: u64 = u64::MAX;

impl Position {
    pub(super) fn move_to(&mut self, kind: StreamItem) {
        (self.kind, self.id) = (kind, StreamId::MIN);
    }
}

/// Writes the entries, then the producers, then each group.
pub(super) fn write(out: &mut impl ItemSink, stream: &Stream, next: &mut Position) -> Flow {
    if next.kind == StreamItem::Entry {
        write_entries(out, stream, next)?;
        next.move_to(StreamItem::Producers);
    }
    if matches!(next.kind, StreamItem::Producers | StreamItem::Sent) {
        if let Some(producers) = &stream.producers {
            write_producers(out, producers, next)?;
        }
        next.move_to(StreamItem::Group);
    }
    for (name, group) in stream.groups.iter().skip(next.group) {
        write_group(out, name, group, next)?;
        (next.group, next.index) = (next.group + 1, 0);
        next.move_to(StreamItem::Group);
    }
    Continue(())
}

fn write_entries(out: &mut impl ItemSink, stream: &Stream, next: &mut Position) -> Flow {
    let (mut rest, mut fields) = (stream.log.range(next.id, StreamId::MAX), Vec::new());
    loop {
        while out.is_snapshot()
            && let Some((first, run)) = rest.next_run()
        {
            next.id = first;
            let [a, b, c, d] = words_of(run.base);
            out.item(&[StreamItem::Run as u32, a, b, c, d], &[run.common, run.entries], &[])?;
        }
        let Some(entry) = rest.next() else { return Continue(()) };
        next.id = entry.id;
        fields.clear();
        fields.extend(entry.fields());
        let [a, b, c, d] = words_of(entry.id);
        out.item(&[StreamItem::Entry as u32, a, b, c, d, word(fields.len())], &fields, &[])?;
    }
}

fn write_producers(out: &mut impl ItemSink, producers: &Producers, next: &mut Position) -> Flow {
    if next.kind == StreamItem::Producers {
        let (limits, counts) = (producers.limits(), producers.counts());
        let numbers = [limits.seconds, limits.names, counts.added, counts.duplicates];
        out.item(&[StreamItem::Producers as u32], &[], &numbers)?;
        next.move_to(StreamItem::Sent);
    }
    for (id, sent) in producers.entries_from(next.id) {
        next.id = id;
        let [a, b, c, d] = words_of(id);
        let may_refer = out.is_snapshot() && sent.producer.len() > size_of::<StreamId>();
        let oldest = may_refer.then(|| producers.oldest_of(&sent.producer)).flatten();
        match oldest.filter(|oldest| *oldest < id).map(words_of) {
            Some([e, f, g, h]) => {
                let words = [StreamItem::SentAgain as u32, a, b, c, d, e, f, g, h];
                out.item(&words, &[&sent.name], &[sent.at_ms])?;
            }
            None => {
                let words = [StreamItem::Sent as u32, a, b, c, d];
                out.item(&words, &[&sent.producer, &sent.name], &[sent.at_ms])?;
            }
        }
    }
    Continue(())
}

/// Each consumer is followed by its pending entries.
fn write_group(out: &mut impl ItemSink, name: &[u8], group: &Group, next: &mut Position) -> Flow {
    if next.kind == StreamItem::Group {
        let StreamId { ms, seq } = group.last_id();
        let numbers = [ms, seq, group.entries_read().unwrap_or(UNKNOWN)];
        out.item(&[StreamItem::Group as u32], &[name], &numbers)?;
        next.move_to(StreamItem::Consumer);
    }
    for (name, consumer) in group.all_consumers().skip(next.index) {
        if next.kind == StreamItem::Consumer {
            let numbers = [consumer.seen_ms, consumer.active_ms.unwrap_or(UNKNOWN)];
            out.item(&[StreamItem::Consumer as u32], &[name], &numbers)?;
            next.move_to(StreamItem::Pending);
        }
        for id in consumer.pending(next.id..=StreamId::MAX) {
            next.id = id;
            let delivery = group.delivery(id).expect("invariant: the group has it too");
            let numbers = [id.ms, id.seq, delivery.at_ms, delivery.count];
            out.item(&[StreamItem::Pending as u32], &[], &numbers)?;
        }
        next.index += 1;
        next.move_to(StreamItem::Consumer);
    }
    Continue(())
}

fn words_of(StreamId { ms, seq }: StreamId) -> [u32; 4] {
    [ms as u32, (ms >> 32) as u32, seq as u32, (seq >> 32) as u32]
}

/// Adds the items of one record.
pub(super) fn read(
    stream: &mut Stream,
    items: u32,
    words: &mut Words<'_>,
) -> Result<(), Malformed> {
    // Groups and consumers are written in order of their names, so the last ones are the current.
    let group = stream.groups.pop_last();
    let last = group.as_ref().and_then(|(_, group)| group.all_consumers().next_back());
    let consumer = last.map(|(name, _)| Name::clone(name));
    let mut reader = Reader { stream, group, consumer, items };
    while reader.items > 0 {
        require(reader.read_item(words)?)?;
    }
    require(reader.end_group())
}

struct Reader<'a> {
    stream: &'a mut Stream,
    /// The consumer group being read, with its name, and the current consumer in that group.
    group: Option<(SmallBytes, Group)>,
    consumer: Option<Name>,
    /// The number of items that are left in the record.
    items: u32,
}

impl Reader<'_> {
    /// Reads the rest of an entry, and all entries that follow it.
    fn read_entries(&mut self, words: &mut Words<'_>) -> Result<(), Malformed> {
        let (mut log, mut fields) = (Builder::new(&mut self.stream.log), Vec::new());
        loop {
            let id = read_id(words)?;
            fields.clear();
            for _ in 0..words.word()? {
                fields.push(Item::Bytes(words.bytes()?));
            }
            require(log.append(id, &fields))?;
            match words.shape {
                [kind, rest @ ..] if self.items > 0 && *kind == StreamItem::Entry as u32 => {
                    (words.shape, self.items) = (rest, self.items - 1);
                }
                _ => return Ok(()),
            }
        }
    }

    /// Reads an item and returns whether it is valid at this point in the stream.
    fn read_item(&mut self, words: &mut Words<'_>) -> Result<bool, Malformed> {
        self.items -= 1;
        match StreamItem::from_word(words.word()?).ok_or(Malformed::Value)? {
            StreamItem::Entry => self.read_entries(words).map(|()| true),
            StreamItem::Run => {
                let (base, common, entries) = (read_id(words)?, words.bytes()?, words.bytes()?);
                Ok(self.stream.log.append_run(Run { base, common, entries }))
            }
            StreamItem::Producers => {
                let limits = Limits { seconds: words.number()?, names: words.number()? };
                let counts = Counts { added: words.number()?, duplicates: words.number()? };
                let producers = Producers::new(limits, counts).map(Box::new);
                let is_valid = producers.is_some() && self.stream.producers.is_none();
                self.stream.producers = producers;
                Ok(is_valid)
            }
            StreamItem::Sent => {
                let id = read_id(words)?;
                let (producer, name) = (words.bytes()?, words.bytes()?);
                let at_ms = words.number()?;
                let producers = self.stream.producers.as_mut();
                Ok(producers.is_some_and(|it| it.restore(id, producer, name, at_ms)))
            }
            StreamItem::SentAgain => {
                let (id, earlier) = (read_id(words)?, read_id(words)?);
                let (name, at_ms) = (words.bytes()?, words.number()?);
                let Some(producers) = &mut self.stream.producers else { return Ok(false) };
                let found = producers.entries_from(earlier).next().filter(|it| it.0 == earlier);
                let producer = found.map(|(_, sent)| Name::clone(&sent.producer));
                Ok(producer.is_some_and(|it| producers.restore(id, &it, name, at_ms)))
            }
            StreamItem::Group => {
                let is_new = self.end_group();
                let name = words.bytes()?;
                let last_id = read_id(words)?;
                let group = Group::new(last_id, known(words.number()?));
                self.group = Some((SmallBytes::new(name), group));
                Ok(is_new)
            }
            StreamItem::Consumer => {
                let name = words.bytes()?;
                let (seen_ms, active_ms) = (words.number()?, known(words.number()?));
                let group = self.group.as_mut().map(|(_, group)| group);
                self.consumer =
                    group.and_then(|group| group.add_consumer(name, seen_ms, active_ms));
                Ok(self.consumer.is_some())
            }
            StreamItem::Pending => {
                let (id, at_ms, count) = (read_id(words)?, words.number()?, words.number()?);
                let (Some((_, group)), Some(consumer)) = (&mut self.group, &self.consumer) else {
                    return Ok(false);
                };
                let is_new = group.delivery(id).is_none();
                group.deliver(id, Delivery { consumer: Name::clone(consumer), at_ms, count });
                Ok(is_new)
            }
        }
    }

    /// Adds the group that was read; returns false if the stream has one of this name already.
    fn end_group(&mut self) -> bool {
        self.consumer = None;
        match self.group.take() {
            Some((name, group)) => self.stream.groups.insert(name, group),
            None => true,
        }
    }
}

fn known(number: u64) -> Option<u64> {
    (number != UNKNOWN).then_some(number)
}

#[inline]
fn read_id(words: &mut Words<'_>) -> Result<StreamId, Malformed> {
    Ok(StreamId { ms: words.number()?, seq: words.number()? })
}
