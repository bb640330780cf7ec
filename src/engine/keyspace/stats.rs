//! Keyspace statistics.

use std::cell::Cell;

use super::DATABASES_MAX;

/// Counters since the node started, for INFO.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyspaceStats {
    pub(crate) hits: u64,
    pub(crate) misses: u64,
    pub(crate) expired: u64,
    pub(crate) expired_fields: u64,
    pub(crate) evicted: u64,
}

/// The size, rules and counters of one database.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DatabaseStats {
    pub(crate) bytes: usize,
    /// The part that the policy cannot evict. It may be a few seconds old.
    pub(crate) unevictable_bytes: usize,
    pub(crate) limit: Option<usize>,
    pub(crate) is_protected: bool,
    /// It refuses growth because of its own limit.
    pub(crate) is_full: bool,
    pub(crate) hits: u64,
    pub(crate) misses: u64,
    pub(crate) evicted: u64,
}

#[derive(Default)]
struct DatabaseCounters {
    hits: Cell<u64>,
    misses: Cell<u64>,
    evicted: u64,
}

pub(super) struct Counters {
    /// These stay with the number across FLUSHDB and SWAPDB. The full size saves a bounds check.
    databases: Box<[DatabaseCounters; DATABASES_MAX]>,
    pub(crate) expired: u64,
    pub(crate) expired_fields: u64,
    /// While either of these is set, lookups count as neither hits nor misses.
    pub(crate) is_for_other_node: bool,
    pub(crate) is_for_write: bool,
}

impl Default for Counters {
    fn default() -> Self {
        Self {
            databases: Box::new(std::array::from_fn(|_| DatabaseCounters::default())),
            expired: 0,
            expired_fields: 0,
            is_for_other_node: false,
            is_for_write: false,
        }
    }
}

impl Counters {
    #[inline]
    pub(crate) fn count_lookup(&self, database: u8, is_hit: bool) {
        let counters = &self.databases[usize::from(database)];
        let counter = if is_hit { &counters.hits } else { &counters.misses };
        counter.set(counter.get() + u64::from(!(self.is_for_other_node | self.is_for_write)));
    }

    pub(crate) fn count_eviction(&mut self, database: u8) {
        self.databases[usize::from(database)].evicted += 1;
    }

    pub(crate) fn stats(&self) -> KeyspaceStats {
        let sum = |count: fn(&DatabaseCounters) -> u64| self.databases.iter().map(count).sum();
        KeyspaceStats {
            hits: sum(|it| it.hits.get()),
            misses: sum(|it| it.misses.get()),
            expired: self.expired,
            expired_fields: self.expired_fields,
            evicted: sum(|it| it.evicted),
        }
    }

    /// Fills in only the counters.
    pub(crate) fn stats_of(&self, database: u8) -> DatabaseStats {
        let DatabaseCounters { hits, misses, evicted } = &self.databases[usize::from(database)];
        let (hits, misses, evicted) = (hits.get(), misses.get(), *evicted);
        DatabaseStats { hits, misses, evicted, ..DatabaseStats::default() }
    }

    /// Takes the counts of `other`.
    pub(crate) fn set(&mut self, other: Self) {
        let Self { is_for_other_node, is_for_write, .. } = *self;
        *self = Self { is_for_other_node, is_for_write, ..other };
    }
}

#[cfg(test)]
mod tests {
    use crate::engine::Engine;
    use crate::engine::base::reply::{Protocol, Reply, ReplyBound};
    use crate::engine::command::batch::{Batch, Caller};
    use crate::engine::command::lookup;
    use crate::engine::testing::{START_MS, engine, run_batch, run_line, transaction, words};
    use crate::numbers::MemberId;

    fn take_counts(engine: &mut Engine) -> (u64, u64) {
        let stats = engine.keyspace.stats();
        engine.reset_stats();
        (stats.hits, stats.misses)
    }

    /// The lookups that Redis 8.8 counts: as hits if the key exists, and otherwise as misses.
    #[test]
    fn hits_and_misses_are_counted_as_in_redis() {
        let script =
            "EVAL \"redis.call('get','k') redis.call('sadd','s',1) redis.call('ttl','k')\" 0";
        let reads = ["GET k", "GETEX k EX 9", "GETDEL k", "SET k 1 GET", "EXISTS k", "TYPE k"];
        let writes = ["SET k 1 NX", "INCRBYFLOAT k 1", "SETRANGE k 0 1", "EXPIRE k 9", "DEL k"];
        for (setup, lines, lookups) in [
            ("SET k 1", &reads[..], 1),
            ("SET k 1", &["MGET k k", script], 2),
            ("SET k 1", &writes, 0),
            ("HSET k f 1", &["HGET k other", "HGETALL k"], 1),
            ("HSET k f 1", &["HDEL k f", "HINCRBY k f 1", "HGETEX k FIELDS 1 f"], 0),
            ("SADD k 1", &["SMEMBERS k", "SUNIONSTORE d k"], 1),
            ("SADD k 1", &["SADD k 2", "SREM k 1"], 0),
            ("RPUSH k 1", &["LMOVE k d LEFT LEFT", "LPOP k 2"], 0),
        ] {
            for line in lines {
                let mut engine = engine();
                run_line(&mut engine, Protocol::Resp2, line);
                assert_eq!(take_counts(&mut engine), (0, lookups), "{line}");
                for line in ["FLUSHALL", setup, line] {
                    run_line(&mut engine, Protocol::Resp2, line);
                }
                assert_eq!(take_counts(&mut engine), (lookups, 0), "{line}");
            }
        }
    }

    #[test]
    fn a_batch_counts_only_on_the_node_of_its_clients() {
        let lines =
            ["SET k 1", "GETEX k", "GET missing", "EVAL \"return redis.call('get','k')\" 0"];
        let (mut engine, batch) = (engine(), transaction(&lines.map(words)));
        engine.apply_batch(batch.commands(), 1, START_MS, &mut Reply::default());
        assert_eq!(take_counts(&mut engine), (0, 0));
        run_batch(&mut engine, &batch, ReplyBound::None);
        assert_eq!(take_counts(&mut engine), (2, 1));
    }

    #[test]
    fn an_unblocked_read_counts_on_the_node_of_the_blocked_client() {
        let (mut read, mut add) = (Batch::default(), Batch::default());
        let caller = Caller { session: 1, protocol: Protocol::Resp2 };
        let arguments: [&[u8]; 5] = [b"BLOCK", b"0", b"STREAMS", b"k", b"0"];
        read.push_for(caller, lookup(b"xread").unwrap(), 0, &arguments);
        add.push(lookup(b"xadd").unwrap(), 0, &[b"k", b"1-1", b"f", b"v"]);
        let hits = [1, 2].map(|own| {
            let mut engine = engine();
            engine.set_reply_bound(ReplyBound::Discard);
            for (origin, batch) in [(1, &read), (2, &add)] {
                engine.begin_batch(MemberId(origin));
                if origin == own {
                    engine.begin_own_batch();
                    run_batch(&mut engine, batch, ReplyBound::None);
                } else {
                    engine.apply_batch(batch.commands(), 1, START_MS, &mut Reply::default());
                }
            }
            take_counts(&mut engine).0
        });
        assert!(hits[0] > 0 && hits[1] == 0, "{hits:?}");
    }
}
