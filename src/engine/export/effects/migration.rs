//! The effects for the target of a slot migration, where they differ from those for Redis replicas.
//!
//! A whole value is written as [`records`], which keep its encoding. A replayed command is sent
//! with its time. For a stream, that also reproduces the idle times of consumers, released entries
//! and idempotent producers.

use super::{Cause, Effects};
use crate::engine::command::Awaited;
use crate::engine::export::records::{self, Records, Sink};
use crate::engine::export::transfer::payload::{REPLAY, RecordSink};
use crate::engine::keyspace::{Change, EntryRef, Note};
use crate::engine::state::blocked::UNTIL;

pub(super) fn write_whole(effects: &mut Effects, database: u8, entry: EntryRef<'_>) {
    let clock = effects.clock();
    effects.write_encoded(entry.bytes(), |out, bytes_max| {
        let mut sink = RecordSink { records: &mut Records::default(), out, clock };
        let rest = records::write(&mut sink, database, entry, None, bytes_max);
        sink.cut();
        rest.is_none()
    });
}

/// Writes a replayed command that has changed existing keys. Returns false for any other.
pub(super) fn replay(effects: &mut Effects, notes: &[Note], cause: Cause<'_>) -> bool {
    let Some(spec) = cause.spec.filter(|spec| spec.is_replayed) else { return false };
    let is_in_place =
        |note: &Note| note.change == Change::InPlace && effects.covers(note.database, &note.key);
    if notes.is_empty() || !notes.iter().all(is_in_place) {
        return false;
    }
    let arguments = match cause.arguments {
        // The timeout of a blocked client.
        [UNTIL, _, rest @ ..] if spec.awaits == Some(Awaited::Group) => rest,
        arguments => arguments,
    };
    let (time, has_failed) =
        (cause.now_ms.to_string(), if cause.has_failed() { b"1" } else { b"0" });
    effects.select(notes[0].database);
    effects.write(&[REPLAY, time.as_bytes(), has_failed, spec.name.as_bytes()], arguments);
    true
}
