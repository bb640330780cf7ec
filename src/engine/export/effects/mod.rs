//! Effects: data changes expressed as deterministic commands that Redis 7.0 or later can replay.
//!
//! The keyspace journal records each key that a command modifies. After the command, each key is
//! compared with its journal note: a deleted key becomes DEL, a new value is written in full, and a
//! changed TTL becomes PEXPIREAT or PERSIST. Effects therefore never depend on time, randomness,
//! scripts, conditions or other keys, and never use commands that only newer servers know.
//!
//! A value modified in place may be large, so `parts` and `stream` write only the modified part.
//! For commands that they do not handle, the whole value is written, which is slow but correct.
//!
//! The target of a slot migration gets the same commands, except where they would lose something
//! that Redis does not store or cannot be told (`migration`).

mod migration;
mod output;
mod parts;
mod stream;
#[cfg(test)]
mod tests;
mod whole;

pub(in crate::engine) use migration::may_write;
pub use output::{Effects, EffectsMark, Recorded};

use crate::engine::keyspace::{Change, Journal, Keyspace, Note, Removed};
use crate::engine::state::scripts::library::Libraries;
use crate::engine::state::scripts::portable::for_redis;
use crate::engine::types::value::ValueRef;
use crate::numbers::Millis;

/// The command that has just run.
#[derive(Clone, Copy, Default)]
pub(in crate::engine) struct Cause<'a> {
    /// In lower case. Empty for the engine's own work, such as expiry.
    pub name: &'a str,
    pub arguments: &'a [&'a [u8]],
    pub reply: &'a [u8],
    pub now_ms: Millis,
}

impl Cause<'_> {
    fn has_failed(&self) -> bool {
        self.reply.first() == Some(&b'-')
    }

    fn says(&self, position: usize, word: &str) -> bool {
        self.arguments.get(position).is_some_and(|it| it.eq_ignore_ascii_case(word.as_bytes()))
    }

    /// The bulk strings in the reply, at any nesting depth.
    fn replied(&self) -> impl Iterator<Item = &[u8]> {
        let mut rest = self.reply;
        std::iter::from_fn(move || {
            loop {
                let (line, after) = rest.split_at(memchr::memchr(b'\n', rest)? + 1);
                rest = after;
                let len = line.trim_ascii_end().strip_prefix(b"$").and_then(number);
                if let Some(len) = len {
                    rest = after.get(len + 2..)?;
                    return Some(&after[..len]);
                }
            }
        })
    }
}

fn number(word: &[u8]) -> Option<usize> {
    crate::engine::base::number::parse_integer(word).and_then(|number| usize::try_from(number).ok())
}

/// Writes the effects for the keys journaled since the last call.
pub(in crate::engine) fn record(keyspace: &mut Keyspace, cause: Cause<'_>) {
    keyspace.with_journal(|journal, keyspace| {
        let Journal { notes, removed, for_replicas, for_migration } = journal;
        let (mut notes, removed) = (std::mem::take(notes), std::mem::take(removed));
        // The sort is stable, so a key's first note holds its original state.
        notes.sort_by(|a, b| (a.database, &a.key).cmp(&(b.database, &b.key)));
        let for_migration = for_migration.as_mut();
        let for_migration =
            for_migration.and_then(|it| (!migration::replay(it, &notes, cause)).then_some(it));
        for effects in for_replicas.iter_mut().chain(for_migration) {
            for of_key in notes.chunk_by(|a, b| (a.database, &a.key) == (b.database, &b.key)) {
                if effects.covers(&of_key[0].key) {
                    record_key(effects, keyspace, of_key, cause, &removed);
                }
            }
        }
    });
}

fn record_key(
    effects: &mut Effects,
    keyspace: &Keyspace,
    notes: &[Note],
    cause: Cause<'_>,
    removed: &Removed,
) {
    let before = &notes[0];
    let is_exact = effects.is_for_migration();
    let mut writer = effects.on(before.database, &before.key);
    let Some(entry) = keyspace.held(before.database, &before.key) else {
        return writer.write("DEL", &[]);
    };
    let change = notes.iter().fold(before.change, |most, note| most.max(note.change));
    let is_written = match (change, entry.value) {
        (Change::Deadline, _) => true,
        (_, ValueRef::Stream(_)) if is_exact => false,
        // A command can fail halfway only on a corrupt HyperLogLog.
        (Change::InPlace, _) if cause.has_failed() => !cause.name.starts_with("pf"),
        (Change::InPlace, value) => parts::write(&mut writer, cause, before, value, removed),
        // XADD is more useful to a change-stream consumer than an opaque RESTORE payload.
        (Change::Made, ValueRef::Stream(stream)) if cause.name == "xadd" && !cause.has_failed() => {
            stream::write(&mut writer, cause, before, stream, removed)
        }
        (Change::Made | Change::Whole, _) => false,
    };
    if !is_written && is_exact {
        effects.write_records(entry);
    } else if !is_written {
        whole::write(&mut writer, entry, before.change != Change::Made);
    } else if entry.deadline_ms != before.deadline_ms {
        writer.write_deadline(entry.deadline_ms);
    }
}

/// Writes the effects of keyless commands: published messages and changes to function libraries.
pub(in crate::engine) fn record_beside_keys(
    effects: &mut Effects,
    cause: Cause<'_>,
    libraries: &Libraries,
) {
    match (cause.name, cause.arguments) {
        _ if cause.has_failed() => {}
        ("publish", words) => effects.write(&[b"PUBLISH"], words),
        ("spublish", words) => effects.write(&[b"SPUBLISH"], words),
        ("function", [.., code]) if cause.says(0, "LOAD") => {
            effects.write(&[b"FUNCTION", b"LOAD", b"REPLACE"], &[&for_redis(code)]);
        }
        ("function", words) if cause.says(0, "DELETE") => effects.write(&[b"FUNCTION"], words),
        // The replica might reject the payload's version.
        ("function", _) if cause.says(0, "FLUSH") || cause.says(0, "RESTORE") => {
            effects.write(&[b"FUNCTION", b"FLUSH"], &[]);
            for library in libraries.iter() {
                effects.write(&[b"FUNCTION", b"LOAD"], &[&for_redis(&library.code)]);
            }
        }
        _ => {}
    }
}
