//! Effects that write an entire key.

use crate::engine::base::deadline::StoredDeadline;
use crate::engine::export::rdb;
use crate::engine::keyspace::EntryRef;
use crate::engine::keyspace::effects::CommandWriter;
use crate::engine::types::data_type::CommandSink;
use crate::engine::types::string::{Digits, StringRef};
use crate::engine::types::value::ValueRef;
use crate::numbers::Millis;

/// Writes the value and its TTL. `replaces` means that the key already exists on the replica.
pub(in crate::engine) fn write(
    writer: &mut CommandWriter<'_>,
    entry: EntryRef<'_>,
    replaces: bool,
) {
    // SET does all three steps in one command.
    if let ValueRef::String(string) = entry.value {
        // After APPEND, the target of a migration would never compress it.
        let plain = string.is_compressed().then(|| string.to_vec());
        let (string, mut digits) =
            (plain.as_deref().map_or(string, StringRef::from_bytes), Digits::default());
        let mut pieces = string.pieces(0..string.len(), &mut digits);
        let bytes = &*pieces.next().unwrap_or_default();
        match entry.deadline_ms {
            0 => writer.write("SET", &[bytes]),
            at_ms => writer.write("SET", &[bytes, b"PXAT", at_ms.to_string().as_bytes()]),
        }
        return pieces.for_each(|piece| writer.write("APPEND", &[&piece]));
    }
    if replaces {
        writer.write("DEL", &[]);
    }
    entry.value.write_commands(&mut Whole { writer, value: entry.value });
    if entry.deadline_ms != 0 {
        writer.write_deadline(entry.deadline());
    }
}

struct Whole<'a, 'w> {
    writer: &'a mut CommandWriter<'w>,
    value: ValueRef<'a>,
}

impl Whole<'_, '_> {
    fn stored(&self, name: &[u8], at_ms: Millis) -> StoredDeadline {
        let stored = self.value.expiring_fields().and_then(|it| it.stored_deadline(name));
        stored.unwrap_or(StoredDeadline::new(at_ms, false))
    }
}

impl CommandSink for Whole<'_, '_> {
    fn add_all(&mut self, name: &str, arguments: impl Iterator<Item: AsRef<[u8]>>) {
        self.writer.write_many(name, arguments);
    }

    fn expire_field(&mut self, field: &[u8], at_ms: Millis) {
        self.writer.write_field_deadline(field, self.stored(field, at_ms));
    }

    fn expire_member(&mut self, member: &[u8], at_ms: Millis) {
        self.writer.write_member_deadline(member, Some(self.stored(member, at_ms)));
    }

    fn restore(&mut self, bytes: usize) {
        if self.writer.reserve(bytes) {
            self.writer.write("RESTORE", &[b"0", &rdb::dump(self.value)]);
        }
    }
}
