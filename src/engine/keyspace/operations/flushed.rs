//! Hands the table of a flushed database to the node, which keeps it so that the flush can be
//! undone. The table has left the replicated state by then, so no result depends on it.

use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use crate::engine::base::settings::Policy;
use crate::engine::base::slot::SlotFilter;
use crate::engine::keyspace::table::Detached;
use crate::engine::keyspace::{
    Database, EntryRef, KeyCounts, Keyspace, Table, Visit, WalkProgress,
};
use crate::numbers::Millis;
use crate::shard::{Layout, SlotSet};

pub(in crate::engine::keyspace) type Sink =
    AssertUnwindSafe<Box<dyn Fn(&Keyspace, u8, Option<FlushedTable>) + Send>>;

/// What a database held when it was flushed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FlushFacts {
    pub(crate) database: u8,
    pub(crate) index: u64,
    pub(crate) clock_ms: Millis,
    /// Without hidden keys.
    pub(crate) counts: KeyCounts,
    pub(crate) bytes: usize,
    /// Any of its keys could have been evicted.
    pub(crate) is_evictable: bool,
    pub(crate) has_field_deadlines: bool,
    /// An undo has flushed it, to make way for the data of an earlier flush.
    pub(crate) is_restoring: bool,
}

/// The node owns it, and shares it only with a snapshot iterator that has yet to visit it.
#[derive(Clone)]
pub(crate) struct FlushedTable {
    pub(crate) facts: FlushFacts,
    contents: Arc<Contents>,
}

struct Contents {
    /// It never changes, and only the engine locks it. Without the lock, which stands in for a
    /// `RefCell`, another thread could not free it.
    table: Mutex<Table>,
    hidden: Option<Box<SlotFilter>>,
}

impl Contents {
    fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Keyspace {
    /// Has `sink` called for each committed flush of a database, with its table if it had keys.
    pub(crate) fn set_flush_sink(
        &mut self,
        sink: impl Fn(&Self, u8, Option<FlushedTable>) + Send + 'static,
    ) {
        self.flush_sink = Some(AssertUnwindSafe(Box::new(sink)));
    }

    pub(in crate::engine) fn mark_entry_as_restoring(&mut self) {
        self.restoring_index = Some(self.version);
    }

    /// Returns the database unless the node has taken it. `number` is its number now, and
    /// `flushed_as` the one that it had at the flush: a transaction may have swapped it since.
    pub(super) fn offer_flushed(
        &mut self,
        number: u8,
        flushed_as: u8,
        flushed: Database,
    ) -> Option<Database> {
        let Some(sink) = &self.flush_sink else { return Some(flushed) };
        let (table, layout, slots) = (&flushed.table, self.layout(), self.hidden.slots());
        let hidden = table.counts_in(slots, layout.whole_slot(flushed_as));
        let (keys, volatile) = (table.len() - hidden.keys, table.volatile_len() - hidden.volatile);
        if keys == 0 {
            sink(self, flushed_as, None);
            return Some(flushed);
        }
        let covers_all = |policy: Policy| !policy.is_volatile() || volatile == keys;
        let facts = FlushFacts {
            database: flushed_as,
            index: self.version,
            clock_ms: self.backup_clock_ms(),
            counts: KeyCounts { keys, volatile },
            bytes: flushed.size,
            is_evictable: self.eviction_policy().is_some_and(covers_all)
                && !self.database_rules().protects(flushed_as),
            has_field_deadlines: !flushed.field_deadlines.is_empty(),
            is_restoring: self.restoring_index == Some(self.version),
        };
        let hidden = (hidden.keys > 0).then(|| SlotFilter::new(slots, layout));
        let contents = Arc::new(Contents { table: Mutex::new(flushed.table), hidden });
        let table = FlushedTable { facts, contents };
        if let Some(snapshot_iter) = &mut self.snapshot_iter {
            snapshot_iter.share_flushed(number, &table);
        }
        sink(self, flushed_as, Some(table));
        None
    }
}

impl FlushedTable {
    /// Whether dropping this handle would free nothing.
    pub(crate) fn is_shared(&self) -> bool {
        Arc::strong_count(&self.contents) > 1
    }

    pub(crate) fn reader(&self) -> FlushedReader {
        let contents = Arc::downgrade(&self.contents);
        FlushedReader { facts: self.facts, contents, segment: 0, number: 0 }
    }

    /// Returns the table to be freed, unless another owner is left to do that.
    pub(crate) fn release(self) -> Option<ReleasedTable> {
        let (bytes, table) = (self.facts.bytes, self.detach()?);
        Some(ReleasedTable { table, bytes })
    }

    pub(in crate::engine::keyspace) fn table(&self) -> MutexGuard<'_, Table> {
        self.contents.table()
    }

    pub(in crate::engine::keyspace) fn detach(self) -> Option<Detached> {
        let table = Arc::into_inner(self.contents)?.table;
        Some(table.into_inner().unwrap_or_else(PoisonError::into_inner).into())
    }
}

/// A flushed table that is being freed.
pub(crate) struct ReleasedTable {
    table: Detached,
    bytes: usize,
}

impl ReleasedTable {
    /// About how much is left.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Frees one segment. Returns whether anything is left.
    pub(crate) fn free_some(&mut self) -> bool {
        self.bytes -= self.bytes / self.table.segment_count().max(1);
        self.table.free_some()
    }
}

/// Reads a flushed table without keeping it alive, so a slow download holds no memory.
pub(crate) struct FlushedReader {
    pub(crate) facts: FlushFacts,
    contents: Weak<Contents>,
    /// The position of the next entry.
    segment: usize,
    number: u32,
}

impl FlushedReader {
    /// Visits the keys of up to one segment. Returns `None` if the table has been freed.
    pub(crate) fn read_some(
        &mut self,
        mut visit: impl FnMut(u8, EntryRef<'_>) -> Visit,
    ) -> Option<WalkProgress> {
        let (contents, database) = (self.contents.upgrade()?, self.facts.database);
        let table = contents.table();
        let Some(entries) = table.segment(self.segment) else {
            return Some(WalkProgress::Complete);
        };
        while let Some(entry) = entries.get(self.number) {
            let is_hidden =
                contents.hidden.as_ref().is_some_and(|it| it.covers(database, entry.key));
            let wanted = if is_hidden { Visit::Next } else { visit(database, entry) };
            self.number += u32::from(wanted != Visit::Again);
            if wanted != Visit::Next {
                return Some(WalkProgress::Walking);
            }
        }
        (self.segment, self.number) = (self.segment + 1, 0);
        Some(WalkProgress::Walking)
    }

    /// Adds the number of keys in each of these slots to `counts`.
    pub(crate) fn add_slot_keys(&self, slots: &SlotSet, layout: Layout, counts: &mut [u64]) {
        let Some(contents) = self.contents.upgrade() else { return };
        let (table, whole) = (contents.table(), layout.whole_slot(self.facts.database));
        for (slot, count) in slots.iter().zip(counts) {
            let keys = if whole == Some(slot) { table.len() } else { table.slot_counts(slot).keys };
            *count += keys as u64;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::Engine;
    use crate::engine::testing::{advance, check, engine, exec, flat, walked};

    type Tables = Arc<Mutex<Vec<FlushedTable>>>;

    fn keeping() -> (Engine, Tables) {
        let (mut engine, tables) = (engine(), Tables::default());
        let kept = Arc::clone(&tables);
        engine.keyspace.set_flush_sink(move |_, _, table| kept.lock().unwrap().extend(table));
        (engine, tables)
    }

    /// Takes the tables, as their database and keys.
    fn take(tables: &Tables) -> Vec<String> {
        let describe = |table: FlushedTable| {
            let (mut reader, mut keys) = (table.reader(), Vec::new());
            let mut visit = |_, entry: EntryRef<'_>| {
                keys.push(String::from_utf8_lossy(entry.key).into_owned());
                Visit::Pause
            };
            while reader.read_some(&mut visit) == Some(WalkProgress::Walking) {}
            assert_eq!(keys.len(), table.facts.counts.keys);
            keys.sort();
            format!("{}:{}", table.facts.database, keys.concat())
        };
        tables.lock().unwrap().drain(..).map(describe).collect()
    }

    #[test]
    fn only_committed_flushes_of_keys_reach_the_node_under_their_number_at_the_time() {
        let (mut engine, tables) = keeping();
        check(&mut engine, "RAFT.SETTING SET script-max-instructions 1000000", "+OK\r\n");
        let endless = "EVAL \"redis.call('FLUSHALL') while true do end\" 0";
        for (lines, expected) in [
            (&["MSET a 1 b 1", "COPY a c DB 3", "FLUSHALL SYNC"][..], &["0:ab", "3:c"][..]),
            (&["FLUSHALL"], &[]),
            (&["SET a 1", endless], &[]),
            (&["FLUSHDB ASYNC"], &["0:a"]),
        ] {
            lines.iter().for_each(|line| drop(flat(&mut engine, line)));
            assert_eq!(take(&tables), expected, "{lines:?}");
        }
        exec(&mut engine, &["SET a 1", "SWAPDB 0 1", "SET b 1", "FLUSHALL", "SWAPDB 1 2"]);
        assert_eq!(take(&tables), ["0:b", "1:a"]);

        flat(&mut engine, "SET a 1");
        engine.replace_state(Engine::new(7));
        flat(&mut engine, "SET b 1");
        flat(&mut engine, "FLUSHDB");
        assert_eq!(take(&tables), ["0:b"], "installing a snapshot is no flush");
    }

    #[test]
    fn a_snapshot_is_complete_whenever_the_node_frees_a_table_that_it_needs() {
        let filled = || {
            let (mut engine, tables) = keeping();
            (0..2000).for_each(|key| drop(flat(&mut engine, &format!("SET {key} v"))));
            flat(&mut engine, "COPY 0 0 DB 1");
            engine.keyspace.begin_walk();
            advance(&mut engine, 1);
            (engine, tables)
        };
        let expected = walked(&mut filled().0);
        for freed_at in [0, 20, usize::MAX] {
            let ((mut engine, tables), mut found) = (filled(), Vec::new());
            for step in 0.. {
                if step == 5 {
                    for line in ["SET 7 new", "FLUSHALL", "SWAPDB 0 2", "SET 8 new"] {
                        flat(&mut engine, line);
                    }
                }
                if step >= freed_at {
                    tables.lock().unwrap().clear();
                }
                // Every other call leaves its entry unfinished.
                let progress = engine.keyspace.walk_in_parts(|database, entry| {
                    if step % 2 == 0 {
                        return Visit::Again;
                    }
                    found.push((database, entry.key.to_vec(), Keyspace::digest_of_value(entry)));
                    if found.len() % 50 == 0 { Visit::Pause } else { Visit::Next }
                });
                if progress == WalkProgress::Complete {
                    break;
                }
            }
            found.sort();
            assert!(found == expected, "{freed_at}: {} keys", found.len());
            let counts = Vec::from_iter(tables.lock().unwrap().iter().map(|it| it.is_shared()));
            assert!(!counts.contains(&true) && (freed_at < usize::MAX || take(&tables).len() == 2));
        }
    }
}
