//! Replaces the hash seed of a new cluster with a secret one.
//!
//! A client that knows the seed can choose keys that all land in one segment. The initial seed is
//! not secret: nodes of any release must agree on it before they have a leader, so it follows from
//! ids that INFO shows. The entry that first raises the level brings a new one. Clients may have
//! written by then, so their keys are rehashed.

use std::mem;

use crate::engine::keyspace::Keyspace;
use crate::engine::keyspace::table::{Detached, Hasher};

/// The most data that is rehashed when a cluster gets its secret hash seed. All nodes pause for it,
/// at the same entry. Changing this needs a new level.
const RESEED_BYTES_MAX: usize = 8 << 20;

impl Keyspace {
    /// Rehashes all keys with `seed`, unless there is too much data.
    ///
    /// Precondition: no command is running, and this is the first announcement of a level. Later,
    /// DELMATCH and slot migrations keep positions in hash order.
    pub(crate) fn reseed(&mut self, seed: u64) {
        self.settle();
        if self.memory() > RESEED_BYTES_MAX {
            return;
        }
        if let Some(snapshot_iter) = &mut self.snapshot_iter {
            snapshot_iter.keep_unvisited(&mut self.databases, &self.hasher);
        }
        self.initial_hash_seed = Some(mem::replace(&mut self.hash_seed, seed));
        self.hasher = Hasher::new(seed);
        self.hint.take();
        self.interest.rehash(|key| self.hasher.hash(key));
        // Redis replicas must not see the keys as written.
        let journal = self.journal.take();
        for database in self.numbers() {
            self.rehash(database);
        }
        self.journal = journal;
        self.databases.find_fields_due();
    }

    fn rehash(&mut self, database: u8) {
        let old = mem::take(&mut self.databases[database]);
        self.account.forget(old.size);
        let mut table = Detached::from(old.table);
        while let Some(entries) = table.pop_entries() {
            for entry in entries {
                let usage = entry.stamp.usage();
                let is_new = self.restore_with_usage(database, entry, Some(usage));
                debug_assert!(is_new, "a table has each key once");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::engine::Engine;
    use crate::engine::base::reply::Protocol;
    use crate::engine::keyspace::{Visit, WalkProgress};
    use crate::engine::testing::{advance, check, engine, run_line, run_words_in, walked};

    fn filled() -> Engine {
        let mut engine = engine();
        (0..2000).for_each(|key| check(&mut engine, &format!("SET {key} {key}"), "+OK\r\n"));
        for line in
            ["PEXPIRE 1 50", "APPEND 2 x", "SETRANGE 3 9000 x", "HSETEX h PX 50 FIELDS 1 f v"]
        {
            assert_eq!(run_line(&mut engine, Protocol::Resp2, line)[0], b':', "{line}");
        }
        run_words_in(&mut engine, 3, Protocol::Resp2, &[b"RPUSH", b"l", b"x"]);
        engine
    }

    #[test]
    fn keys_keep_their_values_versions_sizes_and_deadlines() {
        let mut engine = filled();
        let before = (engine.keyspace.digest(), engine.keyspace.memory());
        advance(&mut engine, 1);
        engine.keyspace.reseed(99);
        assert_eq!((engine.keyspace.hash_seed(), engine.keyspace.initial_hash_seed), (99, Some(1)));
        assert_eq!((engine.keyspace.digest(), engine.keyspace.memory()), before);
        check(&mut engine, "GET 2", "$2\r\n2x\r\n");
        advance(&mut engine, 50);
        engine.expire_due(10);
        assert_eq!(engine.keyspace.len(0), 1999);
    }

    #[test]
    fn a_snapshot_in_progress_is_unaffected() {
        for (stop, write) in
            [(Visit::Pause, "SET 7 x"), (Visit::Again, "SET 7 x"), (Visit::Again, "FLUSHDB")]
        {
            let mut engine = filled();
            engine.keyspace.begin_walk();
            let expected = walked(&mut engine);
            engine.keyspace.begin_walk();
            let mut seen = Vec::new();
            let mut walk = |engine: &mut Engine| {
                engine.keyspace.walk_in_parts(|database, entry| {
                    seen.push((database, entry.key.to_vec(), Keyspace::digest_of_value(entry)));
                    if seen.len() == 100 { stop } else { Visit::Next }
                })
            };
            walk(&mut engine);
            advance(&mut engine, 1);
            check(&mut engine, write, "+OK\r\n");
            engine.keyspace.reseed(99);
            check(&mut engine, "MSET 8 x 9 x", "+OK\r\n");
            while walk(&mut engine) == WalkProgress::Walking {}
            if stop == Visit::Again {
                assert_eq!(seen.remove(100), seen[99]);
            }
            seen.sort_unstable();
            assert!(seen == expected, "{stop:?}, {write}");
        }
    }

    #[test]
    fn a_scan_in_progress_misses_no_key() {
        let (mut engine, mut keys) = (filled(), BTreeSet::new());
        let mut cursor = engine.keyspace.scan(0, 0, 1000, |it| keys.extend([it.key.to_vec()]));
        engine.keyspace.reseed(99);
        while cursor != 0 {
            cursor = engine
                .keyspace
                .scan_for_client(0, cursor, 100, |it| keys.extend([it.key.to_vec()]));
        }
        assert_eq!(keys.len(), 2001);
    }

    #[test]
    fn a_large_dataset_keeps_its_seed() {
        let mut engine = engine();
        run_line(&mut engine, Protocol::Resp2, &format!("SETRANGE k {RESEED_BYTES_MAX} x"));
        engine.keyspace.reseed(99);
        assert_eq!((engine.keyspace.hash_seed(), engine.keyspace.initial_hash_seed), (1, None));
    }
}
