//! Serializes values in the plain RDB encodings.

mod file;

pub use file::{FieldDeadlines, FileWriter};

use super::{form, kind, length, stream};
use crate::engine::base::number::parse_integer;
use crate::engine::types::hash::{FIELD_DEADLINE_MAX_MS, Hash};
use crate::engine::types::resume;
use crate::engine::types::set::{Member, Set};
use crate::engine::types::stream::StreamId;
use crate::engine::types::string::Digits;
use crate::engine::types::value::ValueRef;

/// Integers with more digits than an `i32` are written as text.
const INTEGER_LEN_MAX: usize = 11;

/// Serializes the type and the value.
pub(super) fn value(value: ValueRef<'_>) -> Vec<u8> {
    let mut out = Writer::default();
    match value {
        ValueRef::Set(set) if set.first_deadline() != 0 => {
            out.expiring_set(set, set.len(), set.iter())
        }
        _ => out.value(value, FieldDeadlines::Redis),
    }
    out.bytes
}

/// The type and length prefix of a string that is too long to be written as an integer.
pub(super) fn head_of_string(len: usize) -> Vec<u8> {
    debug_assert!(len > INTEGER_LEN_MAX);
    let mut out = Writer::default();
    out.begin(kind::STRING, len);
    out.bytes
}

/// A hash without field TTLs uses the plain encoding for every reader.
fn form_of(hash: &Hash, form: FieldDeadlines) -> FieldDeadlines {
    if hash.first_deadline() == 0 { FieldDeadlines::LeftOut } else { form }
}

/// Where to resume within a value.
#[derive(Default)]
struct Position {
    index: usize,
    id: StreamId,
    /// A file has all members of the set, and their TTLs follow.
    is_at_ttls: bool,
}

#[derive(Default)]
pub(super) struct Writer {
    bytes: Vec<u8>,
}

impl Writer {
    pub fn value(&mut self, value: ValueRef<'_>, form: FieldDeadlines) {
        self.head(value, form);
        let is_complete = self.body(value, form, &mut Position::default(), usize::MAX);
        debug_assert!(is_complete);
    }

    /// Writes `count` members of the set, with their deadlines, as a value.
    fn expiring_set<'a>(
        &mut self,
        set: &Set,
        count: usize,
        members: impl Iterator<Item = Member<'a>>,
    ) {
        let first = set.first_deadline();
        self.byte(kind::SET_METADATA);
        self.raw(&first.to_le_bytes());
        self.length(count as u64);
        for member in members {
            self.length(set.deadline(&member).map_or(0, |at_ms| at_ms - first + 1));
            self.string(&member);
        }
    }

    /// Writes the type, and what precedes the items. A set is written without its member TTLs.
    fn head(&mut self, value: ValueRef<'_>, form: FieldDeadlines) {
        match value {
            ValueRef::String(_) => self.byte(kind::STRING),
            ValueRef::List(list) => self.begin(kind::LIST, list.len()),
            ValueRef::Set(set) => self.begin(kind::SET, set.len()),
            ValueRef::Hash(hash) => match form_of(hash, form) {
                FieldDeadlines::LeftOut => self.begin(kind::HASH, hash.len()),
                FieldDeadlines::Valkey => self.begin(kind::HASH_DEADLINES, hash.len()),
                FieldDeadlines::Redis => {
                    self.byte(kind::HASH_METADATA);
                    self.raw(&hash.first_deadline().min(FIELD_DEADLINE_MAX_MS).to_le_bytes());
                    self.length(hash.len() as u64);
                }
            },
            ValueRef::SortedSet(sorted_set) => self.begin(kind::ZSET_2, sorted_set.len()),
            ValueRef::Stream(stream) => {
                self.begin(
                    kind::STREAM_LISTPACKS_2,
                    stream::listpacks(stream, StreamId::MIN).count(),
                );
            }
        }
    }

    /// Writes at least one item starting at `next`, and continues until the output reaches `goal`
    /// bytes. Returns whether the value is complete.
    fn body(
        &mut self,
        value: ValueRef<'_>,
        form: FieldDeadlines,
        next: &mut Position,
        goal: usize,
    ) -> bool {
        let Position { index, id, .. } = next;
        match value {
            ValueRef::String(value) => {
                self.string(value.as_bytes(&mut Digits::default()));
                true
            }
            ValueRef::List(list) => {
                self.items(list.range(*index, list.len()), index, goal, Self::string)
            }
            ValueRef::Set(set) => {
                self.items(resume::members(set, *index), index, goal, |out, it| out.string(&it))
            }
            ValueRef::Hash(hash) => {
                let form = form_of(hash, form);
                self.items(resume::fields(hash, *index), index, goal, |out, pair| {
                    out.field(hash, pair, form);
                })
            }
            ValueRef::SortedSet(set) => {
                self.items(resume::scores(set, *index), index, goal, |out, (member, score)| {
                    out.string(member);
                    out.raw(&score.to_le_bytes());
                })
            }
            ValueRef::Stream(stream) => {
                // `id` is the start of the last listpack written, so skip that one.
                let listpacks = stream::listpacks(stream, *id).skip(usize::from(*index > 0));
                let is_complete = self.items(listpacks, index, goal, |out, entries| {
                    *id = entries[0].id;
                    stream::write_listpack(out, &entries);
                });
                if is_complete {
                    stream::write_rest(self, stream, kind::STREAM_LISTPACKS_2);
                }
                is_complete
            }
        }
    }

    /// Writes and counts items until the output reaches `goal` bytes. Returns whether all were
    /// written.
    fn items<T>(
        &mut self,
        items: impl Iterator<Item = T>,
        count: &mut usize,
        goal: usize,
        mut write: impl FnMut(&mut Self, T),
    ) -> bool {
        for (position, item) in items.enumerate() {
            if position > 0 && self.bytes.len() >= goal {
                return false;
            }
            write(self, item);
            *count += 1;
        }
        true
    }

    fn begin(&mut self, kind: u8, len: usize) {
        self.byte(kind);
        self.length(len as u64);
    }

    fn byte(&mut self, byte: u8) {
        self.bytes.push(byte);
    }

    pub fn length(&mut self, length: u64) {
        match length {
            0..0x40 => self.byte(length::BITS_6 << 6 | length as u8),
            0x40..0x4000 => {
                self.byte(length::BITS_14 << 6 | (length >> 8) as u8);
                self.byte(length as u8);
            }
            _ => match u32::try_from(length) {
                Ok(length) => {
                    self.byte(length::BITS_32);
                    self.bytes.extend_from_slice(&length.to_be_bytes());
                }
                Err(_) => {
                    self.byte(length::BITS_64);
                    self.bytes.extend_from_slice(&length.to_be_bytes());
                }
            },
        }
    }

    fn field(&mut self, hash: &Hash, (field, value): (&[u8], &[u8]), form: FieldDeadlines) {
        if form == FieldDeadlines::Redis {
            // Redis rejects the later deadlines that may have come from Valkey.
            let first_ms = hash.first_deadline().min(FIELD_DEADLINE_MAX_MS);
            let deadline = hash.deadline(field).map(|at_ms| at_ms.min(FIELD_DEADLINE_MAX_MS));
            self.length(deadline.map_or(0, |at_ms| at_ms - first_ms + 1));
        }
        self.string(field);
        self.string(value);
        if form == FieldDeadlines::Valkey {
            self.raw(&hash.deadline(field).map_or(-1, u64::cast_signed).to_le_bytes());
        }
    }

    pub fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }

    /// Writes bytes without a length prefix.
    pub fn raw(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    pub fn string(&mut self, bytes: &[u8]) {
        let integer = Some(bytes).filter(|bytes| bytes.len() <= INTEGER_LEN_MAX);
        let integer = integer.and_then(parse_integer).and_then(|number| i32::try_from(number).ok());
        if let Some(integer) = integer {
            return self.integer(integer);
        }
        self.length(bytes.len() as u64);
        self.bytes.extend_from_slice(bytes);
    }

    fn integer(&mut self, integer: i32) {
        let (form, len) = match integer {
            -0x80..0x80 => (form::INT_8, 1),
            -0x8000..0x8000 => (form::INT_16, 2),
            _ => (form::INT_32, 4),
        };
        self.byte(length::STRING_FORM << 6 | form);
        self.bytes.extend_from_slice(&integer.to_le_bytes()[..len]);
    }
}
