//! The journal of keys that a command modifies, from which its
//! [effects](crate::engine::keyspace::effects) are generated. It is node-local, and is kept only
//! while Redis replicas are attached to this node, or while it sends a slot migration.

use std::ops::Range;

use crate::engine::base::bytes::SmallBytes;
use crate::engine::base::deadline::StoredDeadline;
use crate::engine::base::skew::TargetClock;
use crate::engine::base::slot::SlotFilter;
use crate::engine::keyspace::effects::{CommandWriter, Effects, EffectsMark};
use crate::engine::keyspace::table::Position;
use crate::engine::keyspace::{EntryRef, Keyspace};
use crate::engine::types::stream::StreamId;
use crate::engine::types::value::ValueRef;
use crate::shard::SlotSet;

#[derive(Default)]
pub(in crate::engine) struct Journal {
    pub(crate) notes: Vec<Note>,
    pub(crate) removed: Removed,
    pub(crate) for_replicas: Option<Effects>,
    pub(crate) for_migration: Option<Effects>,
}

/// The state of a key before a change.
pub(in crate::engine) struct Note {
    pub(crate) database: u8,
    pub(crate) key: SmallBytes,
    pub(crate) change: Change,
    pub(crate) deadline: StoredDeadline,
    /// The number of elements of a collection or stream.
    pub(crate) len: usize,
    /// A stream's last id and accounted size.
    pub(crate) last_id: StreamId,
    pub(crate) bytes: usize,
}

/// The extent of a change, from smallest to largest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::engine) enum Change {
    Deadline,
    InPlace,
    Made,
    /// The value is replaced or removed.
    Whole,
}

/// Removed elements that appear in neither the arguments nor the reply of a command.
#[derive(Default)]
pub(in crate::engine) enum Removed {
    #[default]
    Nothing,
    Ranks(Range<usize>),
    Entries(Vec<StreamId>),
}

impl Keyspace {
    /// Starts recording the effects of all changes, unless already recording. The effects are
    /// dropped if more than `bytes_max` of them accumulate.
    pub(crate) fn record_effects(&mut self, bytes_max: usize) {
        let journal = self.journal.get_or_insert_default();
        journal.for_replicas.get_or_insert_default().set_bytes_max(bytes_max);
        self.events.note();
    }

    pub(crate) fn stop_recording(&mut self) {
        self.journal.iter_mut().for_each(|journal| journal.for_replicas = None);
        self.journal.take_if(|journal| journal.for_migration.is_none());
    }

    pub(super) fn record_migration(
        &mut self,
        slots: &SlotSet,
        clock: TargetClock,
        bytes_max: usize,
    ) {
        let effects =
            Effects::for_migration(SlotFilter::new(slots, self.layout()), clock, bytes_max);
        self.journal.get_or_insert_default().for_migration = Some(effects);
        self.events.note();
    }

    pub(in crate::engine) fn stop_recording_migration(&mut self) {
        self.journal.iter_mut().for_each(|journal| journal.for_migration = None);
        self.journal.take_if(|journal| journal.for_replicas.is_none());
    }

    #[inline]
    pub(in crate::engine) fn is_recording(&self) -> bool {
        self.journal.is_some()
    }

    pub(in crate::engine) fn migration_effects(&mut self) -> Option<&mut Effects> {
        self.journal.as_mut()?.for_migration.as_mut()
    }

    /// The effects for Redis replicas and those for a migration, as far as they are recorded.
    pub(in crate::engine) fn all_effects(&mut self) -> impl Iterator<Item = &mut Effects> {
        self.journal.iter_mut().flat_map(|journal| journal.outputs())
    }

    /// A rollback point for [`Keyspace::rewind_effects`].
    #[inline]
    pub(in crate::engine) fn mark_effects(&mut self) -> Option<Vec<EffectsMark>> {
        self.is_recording().then(|| self.all_effects().map(|effects| effects.mark()).collect())
    }

    pub(in crate::engine) fn rewind_effects(&mut self, marks: Option<Vec<EffectsMark>>) {
        let marks = marks.into_iter().flatten();
        self.all_effects().zip(marks).for_each(|(effects, mark)| effects.rewind(mark));
    }

    /// The effects for Redis replicas, or `None` if they are not recorded.
    #[inline]
    pub(crate) fn effects(&mut self) -> Option<&mut Effects> {
        self.journal.as_mut()?.for_replicas.as_mut()
    }

    /// Writes the keyless command made of `head` and `tail` for Redis replicas, if there are any.
    pub(in crate::engine) fn send_to_replicas(&mut self, head: &[&[u8]], tail: &[&[u8]]) {
        self.effects().into_iter().for_each(|effects| effects.write(head, tail));
    }

    /// Calls `write` once for each recipient of this key's effects. Precondition: the key existed
    /// before the running command, since a new one is sent in full afterwards.
    pub(in crate::engine) fn send_change(
        &mut self,
        database: u8,
        key: &[u8],
        write: impl Fn(&mut CommandWriter<'_>, EntryRef<'_>),
    ) {
        self.with_journal(|journal, keyspace| {
            let entry = keyspace.held(database, key).filter(|_| !keyspace.is_hidden(database, key));
            let Some(entry) = entry else { return };
            for effects in journal.outputs().filter(|effects| effects.covers(database, key)) {
                write(&mut effects.on(database, key), entry);
            }
        });
    }

    /// Calls `work` with the journal and the keyspace, if there is a journal.
    #[inline]
    pub(in crate::engine) fn with_journal(&mut self, work: impl FnOnce(&mut Journal, &Self)) {
        if let Some(mut journal) = self.journal.take() {
            work(&mut journal, self);
            self.journal = Some(journal);
        }
    }

    /// Looks up an entry even if it has expired, since replicas keep it until it is removed here.
    pub(in crate::engine) fn held(&self, database: u8, key: &[u8]) -> Option<EntryRef<'_>> {
        self.databases[database].table.find(self.hash(key), key)
    }

    #[inline]
    pub(in crate::engine) fn note_removed(&mut self, removed: Removed) {
        if let Some(journal) = &mut self.journal {
            journal.removed = removed;
        }
    }

    #[inline]
    pub(super) fn note(&mut self, database: u8, position: Position, change: Change) {
        if let Some(journal) = &mut self.journal {
            let entry = self.databases[database].table.at(position);
            if !self.hidden.covers(database, entry.key) {
                journal.note(database, entry, change);
            }
        }
    }

    /// Records the removal of the first `limit` expired fields of a hash or members of a set.
    pub(super) fn note_due_fields(&mut self, database: u8, position: Position, limit: usize) {
        let entry = self.databases[database].table.at(position);
        if let (Some(journal), Some(hash)) = (&mut self.journal, entry.value.expiring_fields())
            && !self.hidden.covers(database, entry.key)
        {
            let name = if matches!(entry.value, ValueRef::Set(_)) { "SREM" } else { "HDEL" };
            for effects in journal.outputs().filter(|effects| effects.covers(database, entry.key)) {
                let due = hash.expiring_fields().take_while(|(_, at_ms)| *at_ms <= self.clock_ms);
                let fields = due.take(limit).map(|(field, _)| field);
                effects.on(database, entry.key).write_many(name, fields);
            }
        }
    }
}

impl Journal {
    fn outputs(&mut self) -> impl Iterator<Item = &mut Effects> {
        self.for_replicas.iter_mut().chain(&mut self.for_migration)
    }

    #[cold]
    fn note(&mut self, database: u8, entry: EntryRef<'_>, change: Change) {
        if !self.outputs().any(|effects| effects.covers(database, entry.key)) {
            return;
        }
        let len = entry.value.element_count();
        let (last_id, bytes) = match entry.value {
            ValueRef::Stream(stream) => (stream.log.last_id(), stream.bytes()),
            _ => Default::default(),
        };
        let (key, deadline) = (entry.key.into(), entry.deadline());
        self.notes.push(Note { database, key, change, deadline, len, last_id, bytes });
    }

    /// Records that an entry is about to be renamed or moved to another database.
    pub(super) fn note_move(&mut self, database: u8, entry: EntryRef<'_>, target: u8, to: &[u8]) {
        // In a shard, both keys are in the same slot.
        for effects in self.outputs().filter(|effects| effects.covers(target, to)) {
            if database == target {
                effects.on(database, entry.key).write("RENAME", &[to]);
            } else {
                debug_assert_eq!(*entry.key, *to, "no command changes both");
                effects.on(target, to).write("DEL", &[]);
                effects.on(database, to).write("MOVE", &[target.to_string().as_bytes()]);
            }
        }
        // The TTL limits may change its deadline.
        self.note(target, EntryRef { key: to, ..entry }, Change::Deadline);
    }
}
