//! Builds values from records. All input is untrusted.

use std::mem::take;

use rkyv::rend::u32_le;

use super::{Head, Kind, StreamItem, UNKNOWN, USED, VERSION_BITS};
use crate::engine::base::bytes::SmallBytes;
use crate::engine::types::expiring::Expiring;
use crate::engine::types::hash::{FIELD_DEADLINE_LIMIT_MS, Hash};
use crate::engine::types::list::{End, List};
use crate::engine::types::set::Set;
use crate::engine::types::sorted_set::SortedSet;
use crate::engine::types::stream::{
    Counts, Delivery, ENTRY_BYTES_MAX, Group, Limits, Name, Producers, Stream, StreamId,
};
use crate::engine::types::string::StringValue;
use crate::engine::types::value::Value;

/// What is wrong with some records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Malformed {
    Shape,
    Value,
}

/// A key's version, and its usage bits if the snapshot has them.
pub type Stamp = (u64, Option<u64>);

/// A value that is not complete yet.
pub enum Partial {
    String(Vec<u8>),
    List(List),
    Set(Set),
    ExpiringSet(Set),
    Hash(Hash),
    ExpiringHash(Hash),
    SortedSet(SortedSet),
    Stream(Box<PartialStream>),
}

pub struct PartialStream {
    stream: Stream,
    last_id: StreamId,
    entries_added: u64,
    max_deleted_id: StreamId,
    /// The consumer group being read, with its name, and the current consumer in that group.
    group: Option<(SmallBytes, Group)>,
    consumer: Option<Name>,
}

impl Partial {
    pub fn begin(kind: Kind, words: &mut Words<'_>) -> Result<Self, Malformed> {
        Ok(match kind {
            Kind::String | Kind::GrowingString => Self::String(Vec::new()),
            Kind::List => Self::List(List::default()),
            Kind::Set(encoding) => Self::Set(Set::with_encoding(encoding)),
            Kind::ExpiringSet(encoding) => {
                let mut set = Set::with_encoding(encoding);
                set.make_expiring();
                Self::ExpiringSet(set)
            }
            Kind::Hash(encoding) => Self::Hash(Hash::with_encoding(encoding)),
            Kind::ExpiringHash(encoding) => Self::ExpiringHash(Hash::with_encoding(encoding)),
            Kind::SortedSet(encoding) => Self::SortedSet(SortedSet::with_encoding(encoding)),
            Kind::Stream => Self::Stream(Box::new(PartialStream {
                stream: Stream::default(),
                last_id: words.id()?,
                entries_added: words.number()?,
                max_deleted_id: words.id()?,
                group: None,
                consumer: None,
            })),
        })
    }

    /// Continues with what [`Partial::suspend`] has returned. Precondition: no item has been read.
    pub fn resume(&mut self, value: Value) -> Result<(), Malformed> {
        match (self, value) {
            (Self::String(bytes), Value::String(mut old)) => *bytes = take(old.bytes_mut()),
            (Self::List(list), Value::List(old)) => *list = old,
            (Self::Set(set), Value::Set(old)) if old.as_fields().is_none() => *set = old,
            (Self::ExpiringSet(set), Value::Set(old)) if old.as_fields().is_some() => *set = old,
            (Self::Hash(hash) | Self::ExpiringHash(hash), Value::Hash(old)) => *hash = old,
            (Self::SortedSet(sorted_set), Value::SortedSet(old)) => *sorted_set = old,
            (Self::Stream(stream), Value::Stream(old)) => stream.resume(*old),
            _ => return Err(Malformed::Shape),
        }
        Ok(())
    }

    /// The items so far, as a value that can be stored until the next record arrives.
    pub fn suspend(self, kind: Kind) -> Result<Value, Malformed> {
        match (self, kind) {
            (Self::String(bytes), _) => Self::String(bytes).end(Kind::GrowingString),
            // The fields with deadlines may be yet to come.
            (Self::ExpiringHash(hash), Kind::ExpiringHash(encoding)) => {
                Self::Hash(hash).end(Kind::Hash(encoding))
            }
            // The next entries must be above the last id.
            (Self::Stream(mut partial), _) => match partial.end_group() {
                true => Ok(Value::Stream(Box::new(partial.stream))),
                false => Err(Malformed::Value),
            },
            (partial, _) => partial.end(kind),
        }
    }

    pub fn read_item(&mut self, words: &mut Words<'_>) -> Result<(), Malformed> {
        let is_new = match self {
            Self::String(string) => {
                string.extend_from_slice(words.bytes()?);
                true
            }
            Self::List(list) => {
                list.push(End::Right, words.bytes()?);
                true
            }
            Self::Set(set) => set.add(words.bytes()?),
            Self::ExpiringSet(set) => {
                let member = words.bytes()?;
                set.add(member) && read_deadline(set, member, words)?
            }
            Self::Hash(hash) => {
                let field = words.bytes()?;
                hash.set(field, words.bytes()?)
            }
            Self::ExpiringHash(hash) => {
                let field = words.bytes()?;
                hash.set(field, words.bytes()?) && read_deadline(hash, field, words)?
            }
            Self::SortedSet(sorted_set) => {
                let member = words.bytes()?;
                let score = f64::from_bits(words.number()?);
                !score.is_nan() && sorted_set.insert(member, score).is_none()
            }
            Self::Stream(stream) => stream.read_item(words)?,
        };
        if is_new { Ok(()) } else { Err(Malformed::Value) }
    }

    /// Finishes the value. Fails if the items do not fit the encoding, or if it is an empty
    /// collection of a type that cannot be empty.
    pub fn end(self, kind: Kind) -> Result<Value, Malformed> {
        let (value, is_valid) = match self {
            // The pieces were collected in a buffer with spare capacity, which only this kind of
            // string keeps.
            Self::String(bytes) if kind == Kind::GrowingString => {
                (Value::String(StringValue::from_vec(bytes)), true)
            }
            Self::String(bytes) => (string_of(kind, &bytes), true),
            Self::List(list) => {
                let is_valid = !list.is_empty();
                (Value::List(list), is_valid)
            }
            Self::Set(set) => {
                let is_valid = !set.is_empty() && kind == Kind::Set(set.encoding());
                (Value::Set(set), is_valid)
            }
            Self::ExpiringSet(set) => {
                let is_valid = !set.is_empty() && kind == Kind::ExpiringSet(set.encoding());
                (Value::Set(set), is_valid)
            }
            Self::Hash(hash) => {
                let is_valid = !hash.is_empty() && kind == Kind::Hash(hash.encoding());
                (Value::Hash(hash), is_valid)
            }
            Self::ExpiringHash(hash) => {
                let is_valid =
                    hash.first_deadline() != 0 && kind == Kind::ExpiringHash(hash.encoding());
                (Value::Hash(hash), is_valid)
            }
            Self::SortedSet(sorted_set) => {
                let is_valid =
                    !sorted_set.is_empty() && kind == Kind::SortedSet(sorted_set.encoding());
                (Value::SortedSet(sorted_set), is_valid)
            }
            Self::Stream(stream) => {
                let (stream, is_valid) = stream.end();
                (Value::Stream(Box::new(stream)), is_valid)
            }
        };
        if is_valid { Ok(value) } else { Err(Malformed::Value) }
    }
}

impl PartialStream {
    /// Groups and consumers are written in order of their names, so the last ones are the current.
    fn resume(&mut self, mut stream: Stream) {
        self.group = stream.groups.pop_last();
        let last = self.group.as_ref().and_then(|(_, group)| group.all_consumers().next_back());
        self.consumer = last.map(|(name, _)| Name::clone(name));
        self.stream = stream;
    }

    /// Reads an item and returns whether it is valid at this point in the stream.
    fn read_item(&mut self, words: &mut Words<'_>) -> Result<bool, Malformed> {
        match StreamItem::from_word(words.word()?).ok_or(Malformed::Value)? {
            StreamItem::Entry => {
                let id = words.id()?;
                let count = words.word()?;
                let fields = (0..count).map(|_| words.bytes()).collect::<Result<Vec<_>, _>>()?;
                let bytes: usize = fields.iter().map(|field| field.len()).sum();
                let log = &mut self.stream.log;
                let fits = id > log.last_id() && bytes <= ENTRY_BYTES_MAX;
                if fits {
                    log.append(id, &fields);
                }
                Ok(fits)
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
                let id = words.id()?;
                let (producer, name) = (words.bytes()?, words.bytes()?);
                let at_ms = words.number()?;
                let producers = self.stream.producers.as_mut();
                Ok(producers.is_some_and(|it| it.restore(id, producer, name, at_ms)))
            }
            StreamItem::SentAgain => {
                let (id, earlier) = (words.id()?, words.id()?);
                let (name, at_ms) = (words.bytes()?, words.number()?);
                let Some(producers) = &mut self.stream.producers else { return Ok(false) };
                let found = producers.entries_from(earlier).next().filter(|it| it.0 == earlier);
                let producer = found.map(|(_, sent)| Name::clone(&sent.producer));
                Ok(producer.is_some_and(|it| producers.restore(id, &it, name, at_ms)))
            }
            StreamItem::Group => {
                let is_new = self.end_group();
                let name = words.bytes()?;
                let last_id = words.id()?;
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
                let (id, at_ms, count) = (words.id()?, words.number()?, words.number()?);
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

    /// The stream, and whether it is valid.
    fn end(mut self) -> (Stream, bool) {
        let is_valid = self.end_group();
        let Self { mut stream, last_id, entries_added, max_deleted_id, .. } = self;
        let is_set = stream.log.set_counters(last_id, entries_added, max_deleted_id);
        (stream, is_valid && is_set)
    }
}

/// Reads the deadline of a field or member, and returns whether it is valid.
fn read_deadline(
    value: &mut impl Expiring,
    name: &[u8],
    words: &mut Words<'_>,
) -> Result<bool, Malformed> {
    Ok(match words.number()? {
        0 => true,
        at_ms @ ..FIELD_DEADLINE_LIMIT_MS => value.set_deadline(name, at_ms),
        _ => false,
    })
}

fn known(number: u64) -> Option<u64> {
    (number != UNKNOWN).then_some(number)
}

pub fn string_of(kind: Kind, bytes: &[u8]) -> Value {
    let mut string = StringValue::from_bytes(bytes);
    if kind == Kind::GrowingString {
        string.append(b"");
    }
    Value::String(string)
}

/// A cursor over the unread part of a chunk's records.
pub struct Words<'a> {
    pub shape: &'a [u32_le],
    pub blob: &'a [u8],
}

impl<'a> Words<'a> {
    pub fn word(&mut self) -> Result<u32, Malformed> {
        let (word, rest) = self.shape.split_first().ok_or(Malformed::Shape)?;
        self.shape = rest;
        Ok(word.to_native())
    }

    pub fn head(&mut self) -> Result<Head, Malformed> {
        Head::from_word(self.word()?).ok_or(Malformed::Value)
    }

    pub fn number(&mut self) -> Result<u64, Malformed> {
        let low = u64::from(self.word()?);
        Ok(low | u64::from(self.word()?) << 32)
    }

    pub fn stamp(&mut self, flags: u8) -> Result<Stamp, Malformed> {
        let number = self.number()?;
        let (version, bits) = (number & ((1 << VERSION_BITS) - 1), number >> VERSION_BITS);
        Ok(if flags & USED != 0 { (version, Some(bits)) } else { (number, None) })
    }

    fn id(&mut self) -> Result<StreamId, Malformed> {
        Ok(StreamId { ms: self.number()?, seq: self.number()? })
    }

    /// Reads a length word and then that many bytes.
    pub fn bytes(&mut self) -> Result<&'a [u8], Malformed> {
        let len = self.word()? as usize;
        let (bytes, rest) = self.blob.split_at_checked(len).ok_or(Malformed::Shape)?;
        self.blob = rest;
        Ok(bytes)
    }
}
