//! Finds the hottest and the biggest keys of all databases in small steps, and samples the others.
//!
//! The search only reads, so each node can run its own. It is not a snapshot: a key that is created
//! or changed during the search may be missed. Heat is the access counter of the LFU and adaptive
//! policies, which includes the reads on other nodes. Other policies have no such counter.

use super::key_sample::KeySample;
use super::{EntryRef, Keyspace};
use crate::base::printable::printable;

/// The length of each list.
const TOP_LEN: usize = 10;

/// A step ends with the segment in which it reaches this many keys: after about 0.1 ms.
const KEYS_PER_STEP: usize = 2048;

/// Of a longer name, only half this many bytes at each end are kept.
const NAME_BYTES_MAX: usize = 96;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TopKey {
    pub(crate) database: u8,
    /// Printable text with backslash escapes, and `…` in place of the middle of a long name.
    pub(crate) name: String,
    pub(crate) name_bytes: usize,
    pub(crate) type_name: &'static str,
    pub(crate) bytes: u64,
    pub(crate) counter: Option<u64>,
}

/// The keys with the highest scores, highest first.
#[derive(Clone, Debug, Default)]
pub(crate) struct Ranking(Vec<(u64, TopKey)>);

#[derive(Clone, Debug, Default)]
pub(crate) struct KeySearch {
    pub(crate) hottest: Ranking,
    pub(crate) biggest: Ranking,
    pub(crate) sample: KeySample,
    /// The database and the hash at which to continue.
    next: (usize, u64),
    is_complete: bool,
}

impl Ranking {
    pub(crate) fn keys(&self) -> impl Iterator<Item = &TopKey> {
        self.0.iter().map(|(_, key)| key)
    }

    #[inline]
    fn offer(&mut self, score: u64, describe: impl FnOnce() -> TopKey) {
        if self.0.get(TOP_LEN - 1).is_some_and(|(lowest, _)| score <= *lowest) {
            return;
        }
        let key = describe();
        // A key is seen again if its table was replaced by one with larger segments.
        self.0.retain(|(_, it)| {
            (it.database, it.name_bytes, &it.name) != (key.database, key.name_bytes, &key.name)
        });
        self.0.insert(self.0.partition_point(|(other, _)| *other >= score), (score, key));
        self.0.truncate(TOP_LEN);
    }
}

impl KeySearch {
    pub(crate) fn is_complete(&self) -> bool {
        self.is_complete
    }

    pub(crate) fn step(&mut self, keyspace: &Keyspace) {
        let mean_bytes = (keyspace.memory() / keyspace.databases.key_count().max(1)) as u64;
        let mut visited = 0;
        while visited < KEYS_PER_STEP {
            let Some(database) = keyspace.numbers().nth(self.next.0) else {
                self.is_complete = true;
                return;
            };
            let (len, end) = keyspace.visit_segment_at(database, self.next.1, |entry| {
                self.consider(keyspace, database, entry, mean_bytes);
            });
            // Empty segments are not free either.
            visited += 1 + len;
            self.next = end.map_or((self.next.0 + 1, 0), |end| (self.next.0, end));
        }
    }

    #[inline]
    fn consider(&mut self, keyspace: &Keyspace, database: u8, entry: EntryRef<'_>, mean: u64) {
        let (bytes, counter) = (entry.footprint() as u64, keyspace.use_counter(entry));
        let describe = || TopKey {
            database,
            name: shown(entry.key),
            name_bytes: entry.key.len(),
            type_name: entry.value.type_name(),
            bytes,
            counter,
        };
        self.sample.offer(keyspace, (database, entry), (bytes, mean));
        self.biggest.offer(bytes, describe);
        if let Some(counter @ 1..) = counter {
            self.hottest.offer(counter, describe);
        }
    }
}

/// See [`TopKey::name`].
pub(crate) fn shown(name: &[u8]) -> String {
    if name.len() <= NAME_BYTES_MAX {
        return printable(name);
    }
    // Cuts between characters, if the name is UTF-8.
    let is_start = |at: &usize| name[*at] & 0xc0 != 0x80;
    let [head, tail] = [NAME_BYTES_MAX / 2, name.len() - NAME_BYTES_MAX / 2];
    let head = (head - 3..=head).rfind(is_start).unwrap_or(head);
    let tail = (tail..=tail + 3).find(is_start).unwrap_or(tail);
    format!("{}…{}", printable(&name[..head]), printable(&name[tail..]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::testing::{advance, check, check_all, engine};

    /// A complete search, and its number of steps.
    fn search(keyspace: &Keyspace) -> (KeySearch, usize) {
        let (mut search, mut steps) = (KeySearch::default(), 0);
        while !search.is_complete() {
            search.step(keyspace);
            steps += 1;
        }
        (search, steps)
    }

    fn names(ranking: &Ranking) -> Vec<String> {
        ranking.keys().map(|key| format!("{} {}", key.database, key.name)).collect()
    }

    #[test]
    fn the_top_keys_of_all_databases_are_found_in_several_steps() {
        let mut engine = engine();
        let setup = [
            ("RAFT.SETTING SET maxmemory-policy allkeys-lfu", "+OK\r\n"),
            ("DEBUG POPULATE 9000", "+OK\r\n"),
            ("SETRANGE second 4999 x", ":5000\r\n"),
            ("SETRANGE first 8999 x", ":9000\r\n"),
            ("MOVE first 15", ":1\r\n"),
            ("SETRANGE expired 19999 x", ":20000\r\n"),
            ("PEXPIRE expired 1", ":1\r\n"),
        ];
        check_all(&mut engine, &setup);
        advance(&mut engine, 1);
        engine.keyspace.set_use_counter(0, b"key:7", 50);
        engine.keyspace.set_use_counter(0, b"key:8", 90);
        let (found, steps) = search(&engine.keyspace);
        assert_eq!(names(&found.biggest)[..2], ["15 first", "0 second"]);
        assert_eq!(names(&found.hottest)[..2], ["0 key:8", "0 key:7"]);
        assert!(steps >= 4 && found.biggest.keys().count() == TOP_LEN, "{steps}");
        check(&mut engine, "OBJECT FREQ key:8", ":90\r\n");
        check(&mut engine, "RAFT.SETTING SET maxmemory-policy allkeys-lru", "+OK\r\n");
        assert!(names(&search(&engine.keyspace).0.hottest).is_empty());
    }

    #[test]
    fn a_key_with_a_counter_of_zero_is_not_hot() {
        let mut engine = engine();
        check(&mut engine, "RAFT.SETTING SET maxmemory-policy allkeys-adaptive", "+OK\r\n");
        check(&mut engine, "MSET unread v hot v", "+OK\r\n");
        engine.keyspace.set_use_counter(0, b"hot", 1);
        assert_eq!(names(&search(&engine.keyspace).0.hottest), ["0 hot"]);
    }

    #[test]
    fn a_key_that_is_seen_twice_is_listed_once() {
        let mut engine = engine();
        check(&mut engine, "SET k v", "+OK\r\n");
        let mut found = KeySearch { next: (0, 0), ..search(&engine.keyspace).0 };
        found.step(&engine.keyspace);
        assert_eq!(names(&found.biggest), ["0 k"]);
    }

    #[test]
    fn names_are_escaped_and_shortened() {
        assert_eq!(shown(b"a\n\xff\\"), r"a\n\xff\\");
        let long = ["a".repeat(48), "b".repeat(1000), "c".repeat(48)];
        assert_eq!(shown(long.concat().as_bytes()), format!("{}…{}", long[0], long[2]));
        let text = shown(format!("a{}a", "é".repeat(99)).as_bytes());
        assert_eq!(text, format!("a{0}…{0}a", "é".repeat(23)));
    }
}
