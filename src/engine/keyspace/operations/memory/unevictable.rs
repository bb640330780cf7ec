//! The size of the keys that the policy cannot evict, for monitoring.
//!
//! Under a volatile policy these are the keys without a TTL. A running total would slow down every
//! write, and a sample would miss the one huge set that often holds most of the bytes. Each node
//! therefore counts them in the background. The replicated state must not depend on the result.

use crate::engine::keyspace::Keyspace;
use crate::numbers::Millis;

/// A step ends with the segment in which it reaches this many keys: after about 40 µs.
const KEYS_PER_STEP: usize = 1024;

const STEP_PAUSE_MS: Millis = 10;
const ROUND_PAUSE_MS: Millis = 1000;

#[derive(Default)]
pub(super) struct Census {
    /// By database: the size of the keys without a TTL when it was last counted.
    counted: Vec<usize>,
    /// The database and the hash at which to continue, and the sum so far.
    next: (usize, u64),
    sum: usize,
    due_ms: Millis,
    /// The keyspace's version and size at the start of the last round.
    state: (u64, usize),
}

impl Keyspace {
    /// If the policy covers only some keys of the database, this is the result of the last count.
    pub(super) fn unevictable_bytes_in(&self, database: u8) -> usize {
        let counted = || self.account.census.counted.get(usize::from(database)).copied();
        match self.candidates(database) {
            0 => self.memory_in(database),
            count if count == self.len(database) => 0,
            _ => counted().unwrap_or(0).min(self.memory_in(database)),
        }
    }

    /// Runs a step of the count, if one is due.
    #[inline]
    pub(crate) fn count_unevictable(&mut self, now_ms: Millis) {
        if now_ms >= self.account.census.due_ms {
            let mut census = std::mem::take(&mut self.account.census);
            census.due_ms = now_ms + if census.step(self) { STEP_PAUSE_MS } else { ROUND_PAUSE_MS };
            self.account.census = census;
        }
    }
}

impl Census {
    /// Returns whether the round continues.
    #[cold]
    fn step(&mut self, keyspace: &Keyspace) -> bool {
        let state = (keyspace.version, keyspace.memory());
        if self.next == (0, 0) && std::mem::replace(&mut self.state, state) == state {
            return false;
        }
        let mut visited = 0;
        while visited < KEYS_PER_STEP {
            let (number, hash) = self.next;
            let Some(database) = keyspace.numbers().nth(number) else {
                self.next = (0, 0);
                return false;
            };
            let mut end = None;
            if (1..keyspace.len(database)).contains(&keyspace.candidates(database)) {
                let (entries, after) = keyspace.databases[database].table.range_of(hash);
                let persistent = entries.iter().filter(|it| it.deadline_ms == 0);
                self.sum += persistent.map(|it| it.footprint()).sum::<usize>();
                (visited, end) = (visited + 1 + entries.len(), after);
            } else {
                // If the first key with a TTL arrives next, this is still nearly right.
                let has_no_ttl = keyspace.volatile_len(database) == 0;
                self.sum = if has_no_ttl { keyspace.memory_in(database) } else { 0 };
            }
            self.next = end.map_or((number + 1, 0), |end| (number, end));
            if end.is_none() {
                self.counted.resize(self.counted.len().max(number + 1), 0);
                self.counted[number] = std::mem::take(&mut self.sum);
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::Engine;
    use crate::engine::testing::{check, engine};

    #[test]
    fn one_huge_key_counts_only_while_the_policy_cannot_evict_it() {
        let (mut engine, mut now_ms) = (engine(), 0);
        check(&mut engine, "RAFT.SETTING SET maxmemory-policy volatile-lru", "+OK\r\n");
        (0..5000).for_each(|it| check(&mut engine, &format!("SET {it} v EX 100"), "+OK\r\n"));
        let mut after = |engine: &mut Engine, command, reply| {
            check(engine, command, reply);
            for _ in 0..50 {
                now_ms += ROUND_PAUSE_MS;
                engine.keyspace.count_unevictable(now_ms);
            }
            engine.keyspace.unevictable_bytes_in(0)
        };
        let volatile = engine.keyspace.memory();
        let huge = after(&mut engine, "SETRANGE huge 999999 x", ":1000000\r\n");
        assert_eq!(huge, engine.keyspace.memory() - volatile);
        assert!(after(&mut engine, "SET tiny v", "+OK\r\n") > huge);
        assert!(after(&mut engine, "EXPIRE huge 100", ":1\r\n") < 100);
        let policy = |name| format!("RAFT.SETTING SET maxmemory-policy {name}");
        let (all, none) = (policy("allkeys-lru"), policy("noeviction"));
        assert_eq!(after(&mut engine, &all, "+OK\r\n"), 0);
        assert_eq!(after(&mut engine, &none, "+OK\r\n"), engine.keyspace.memory());
    }
}
