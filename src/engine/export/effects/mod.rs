//! Effects: data changes expressed as deterministic commands that Redis 7.0 or later can replay.
//!
//! The keyspace journal records each key that a command modifies. After the command, each key is
//! compared with its journal note: a deleted key becomes DEL, a new value is written in full, and a
//! changed TTL becomes PEXPIREAT or PERSIST. Effects therefore never depend on time, randomness,
//! scripts, conditions or other keys, and never use commands that only newer servers know.
//!
//! A value modified in place may be large, so the command's row says how to write only the modified
//! part (`Effect`).
//!
//! The target of a slot migration gets the same commands, except where they would lose something
//! that Redis does not store or cannot be told (`migration`).

mod migration;
mod recorded;
#[cfg(test)]
mod tests;
pub(in crate::engine) mod whole;

pub(crate) use crate::engine::keyspace::effects::{Effects, Recorded};

use crate::engine::command::{CommandSpec, Edit, Effect};
use crate::engine::keyspace::{Change, Journal, Keyspace, Note, Removed};
use crate::numbers::Millis;

/// The command that has just run.
#[derive(Clone, Copy, Default)]
pub(in crate::engine) struct Cause<'a> {
    /// `None` for the engine's own work, such as expiry.
    pub(crate) spec: Option<&'static CommandSpec>,
    pub(crate) arguments: &'a [&'a [u8]],
    pub(crate) reply: &'a [u8],
    pub(crate) now_ms: Millis,
}

impl Cause<'_> {
    pub(crate) fn effect(&self) -> Option<Effect> {
        let spec = self.spec?;
        self.arguments.first().and_then(|name| spec.subcommand(name)).unwrap_or(spec).effect
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.reply.first() == Some(&b'-')
    }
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
                if effects.covers(of_key[0].database, &of_key[0].key) {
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
    let Some(entry) = keyspace.held(before.database, &before.key) else {
        return effects.on(before.database, &before.key).write("DEL", &[]);
    };
    if let Some(module) = entry.value.module() {
        effects.modules.insert(module);
    }
    let mut writer = effects.on(before.database, &before.key);
    let Cause { arguments, reply, .. } = cause;
    let change = notes.iter().fold(before.change, |most, note| most.max(note.change));
    let is_written = match (change, cause.spec.zip(cause.effect())) {
        (Change::Deadline, _) => true,
        (_, Some((spec, _))) if is_exact && spec.is_replayed => false,
        // A command can fail halfway only on a corrupt value.
        _ if cause.has_failed() => change == Change::InPlace && !reply.starts_with(b"-INVALIDOBJ"),
        (Change::InPlace, Some((spec, Effect::Verbatim))) => {
            writer.write(&spec.name.to_ascii_uppercase(), &arguments[1..]);
            true
        }
        (Change::InPlace, Some((_, Effect::Parts(write))))
        | (Change::InPlace | Change::Made, Some((_, Effect::Builds(write)))) => {
            let edit =
                Edit { arguments, reply, before, after: keyspace.decoded(entry.value), removed };
            write(&mut writer, &edit).is_some()
        }
        (Change::InPlace, Some((_, Effect::ByHandler))) => true,
        _ => false,
    };
    if !is_written && is_exact {
        migration::write_whole(effects, before.database, entry);
    } else if !is_written {
        whole::write(&mut writer, entry, before.change != Change::Made);
    } else if entry.deadline() != before.deadline {
        writer.write_deadline(entry.deadline());
    }
}
