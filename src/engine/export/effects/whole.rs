//! Effects that write an entire key.

use std::borrow::Cow;

use crate::engine::base::number::format_double;
use crate::engine::export::rdb;
use crate::engine::keyspace::EntryRef;
use crate::engine::keyspace::effects::CommandWriter;
use crate::engine::types::hash::Hash;
use crate::engine::types::string::Digits;
use crate::engine::types::value::ValueRef;

/// Writes the value and its TTL. `replaces` means that the key already exists on the replica.
pub(in crate::engine) fn write(
    writer: &mut CommandWriter<'_>,
    entry: EntryRef<'_>,
    replaces: bool,
) {
    if replaces && !matches!(entry.value, ValueRef::String(_)) {
        writer.write("DEL", &[]);
    }
    match entry.value {
        ValueRef::String(string) => {
            let mut digits = Digits::default();
            let bytes = string.as_bytes(&mut digits);
            return match entry.deadline_ms {
                0 => writer.write("SET", &[bytes]),
                at_ms => writer.write("SET", &[bytes, b"PXAT", at_ms.to_string().as_bytes()]),
            };
        }
        ValueRef::List(list) => writer.write_many("RPUSH", list.iter()),
        ValueRef::Set(set) => {
            writer.write_many("SADD", set.iter());
            for (member, at_ms) in set.as_fields().into_iter().flat_map(Hash::expiring_fields) {
                writer.write_member_deadline(member, Some(at_ms));
            }
        }
        ValueRef::Hash(hash) => {
            writer.write_many("HSET", hash.iter().flat_map(<[_; 2]>::from));
            for (field, at_ms) in hash.expiring_fields() {
                writer.write_field_deadline(field, at_ms);
            }
        }
        ValueRef::SortedSet(sorted_set) => write_scores(writer, sorted_set.entries()),
        // The payload repeats field names that entries share in memory.
        ValueRef::Stream(stream) if !writer.reserve(stream.log.bytes()) => return,
        ValueRef::Stream(_) => writer.write("RESTORE", &[b"0", &rdb::dump(entry.value)]),
    }
    if entry.deadline_ms != 0 {
        writer.write_deadline(entry.deadline_ms);
    }
}

pub(in crate::engine) fn write_scores<'a>(
    writer: &mut CommandWriter<'_>,
    members: impl Iterator<Item = (&'a [u8], f64)>,
) {
    let words = members.flat_map(|(member, score)| {
        let mut digits = Vec::new();
        format_double(&mut digits, score);
        [Cow::Owned(digits), Cow::Borrowed(member)]
    });
    writer.write_many("ZADD", words);
}
