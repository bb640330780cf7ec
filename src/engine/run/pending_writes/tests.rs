use super::*;
use crate::engine::base::reply::{Protocol, Reply, ReplyBound};
use crate::engine::command::CommandId;
use crate::engine::command::batch::{Batch, Caller};
use crate::engine::command::{Handler, command_count, key_accesses, lookup};
use crate::engine::testing::{START_MS, engine, run_batch, run_line, words};

fn batch(lines: &[&str]) -> Batch {
    let mut batch = Batch::default();
    for (session, line) in (1..).zip(lines) {
        let words = words(line);
        let argv: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        let id = lookup(argv[0]).unwrap();
        match spec(id).may_block(&argv) {
            true => {
                batch.push_for(Caller { session, protocol: Protocol::Resp2 }, id, 0, &argv[1..])
            }
            false => batch.push(id, 0, &argv[1..]),
        }
    }
    batch
}

/// An engine with unapplied entries, each of one command and 10 ms after the one before.
struct Lagging {
    engine: Engine,
    writes: PendingWrites,
    entries: VecDeque<Batch>,
}

impl Lagging {
    fn new(applied: &[&str], pending: &[&str]) -> Self {
        let (mut engine, mut writes) = (engine(), PendingWrites::default());
        run_batch(&mut engine, &batch(applied), ReplyBound::None);
        let entries: VecDeque<_> = pending.iter().map(|line| batch(&[line])).collect();
        for (index, entry) in (2..).zip(&entries) {
            writes.add_tick(START_MS + 10 * (index - 1));
            writes.add_batch(&engine, Index(index), entry.commands());
        }
        Self { engine, writes, entries }
    }

    fn apply_next(&mut self) {
        let (index, entry) =
            (self.engine.keyspace.entry_index(), self.entries.pop_front().unwrap());
        self.engine.begin_entry(index + 1, START_MS + 10 * index);
        self.engine.apply_batch(entry.commands(), 1, START_MS, &mut Reply::default());
    }

    fn conflicts(&mut self, read: &str) -> bool {
        self.writes.conflicts_with(&self.engine, batch(&[read]).commands())
    }
}

#[test]
fn a_read_that_pending_entries_change_conflicts_with_them() {
    let cases: &[(&[&str], &[&str], &str)] = &[
        (&[], &["SET a 1"], "GET a"),
        (&[], &["SET b 1", "MSET c 1 a 2"], "MGET x a"),
        (&["SET b 1"], &["RENAME b a"], "EXISTS a"),
        (&["ZADD z 1 m"], &["ZUNIONSTORE a 1 z"], "ZCARD a"),
        (&["GEOADD g 1 1 m"], &["GEORADIUS g 1 1 1 km STORE a"], "ZCARD a"),
        (&["RPUSH l 1"], &["SORT l STORE a"], "LLEN a"),
        (&["RPUSH l 1"], &["SET w_1 x"], "SORT_RO l GET w_*"),
        (&[], &["XADD s 1 f v"], "XREAD STREAMS t s 0 0"),
        (&["XADD s 1 f v"], &["XGROUP CREATE s g 0"], "XINFO GROUPS s"),
        (&["SET a 1"], &["FLUSHALL"], "GET a"),
        (&["SET a 1"], &["SWAPDB 0 1"], "GET a"),
        (&["SET a 1"], &["MOVE a 1"], "GET a"),
        (&[], &["EVAL \"redis.call('SET', 'a', 1)\" 1 b"], "GET a"),
        (&[], &["SET a 1"], "EVAL_RO \"return redis.call('GET', 'a')\" 1 b"),
        (&[], &["SET a 1"], "DBSIZE"),
        (&[], &["SET a 1"], "KEYS *"),
        (&["SET a 1 PX 5"], &["SET b 1"], "GET a"),
        (&["HSET h f 1 g 2", "HPEXPIRE h 5 FIELDS 1 f"], &["SET b 1"], "HLEN h"),
        (&["BLMOVE b a LEFT LEFT 0"], &["RPUSH b 1"], "LLEN a"),
    ];
    for (applied, pending, read) in cases {
        let mut node = Lagging::new(applied, pending);
        let before = run_line(&mut node.engine, Protocol::Resp2, read);
        assert!(node.conflicts(read), "{read} after {pending:?}");
        pending.iter().for_each(|_| node.apply_next());
        assert_ne!(run_line(&mut node.engine, Protocol::Resp2, read), before, "{read}");
    }
}

#[test]
fn reads_of_other_keys_do_not_conflict() {
    let applied = ["SET a 1 PX 5000", "SET c 1 PX 5", "BLPOP queue 0"];
    let pending = ["SET b 1", "MSET c 1 d 2", "PUBLISH a x", "RAFT.EVICT 1 0 e", "HSET h f a"];
    let mut node = Lagging::new(&applied, &pending);
    for read in ["GET a", "MGET a x", "OBJECT ENCODING a", "ZUNION 2 y z", "LLEN queue"] {
        assert!(!node.conflicts(read), "{read}");
    }
    assert!(node.conflicts("GET e"));
}

#[test]
fn an_applied_entry_no_longer_conflicts() {
    let mut node = Lagging::new(&[], &["FLUSHALL", "SET a 1", "SET b 1"]);
    node.apply_next();
    node.apply_next();
    node.apply_next();
    assert!(!node.conflicts("GET a") && !node.conflicts("DBSIZE"));
}

#[test]
fn a_client_that_blocks_in_a_pending_entry_may_be_unblocked_by_a_later_one() {
    let mut node = Lagging::new(&[], &["BLMOVE b a LEFT LEFT 0", "RPUSH b 1"]);
    node.apply_next();
    assert!(node.conflicts("LLEN a"));
    node.apply_next();
    assert_eq!(run_line(&mut node.engine, Protocol::Resp2, "LLEN a"), b":1\r\n");
}

#[test]
fn writes_that_may_force_evictions_conflict_with_every_read() {
    let cache = ["RAFT.SETTING SET maxmemory 10000000 maxmemory-policy allkeys-lru"];
    assert!(!Lagging::new(&cache, &["SET b 1"]).conflicts("GET a"));
    assert!(Lagging::new(&cache, &["SETRANGE b 100000000 x"]).conflicts("GET a"));
    assert!(!Lagging::new(&[], &["SETRANGE b 100000000 x"]).conflicts("GET a"));
}

#[test]
fn applied_keys_are_forgotten() {
    let lines: Vec<String> = (0..10 * PRUNED_KEYS_MIN).map(|key| format!("SET {key} 1")).collect();
    let mut node = Lagging::new(&[], &[]);
    for (index, line) in (2..).zip(&lines) {
        node.entries.push_back(batch(&[line]));
        node.writes.add_batch(&node.engine, Index(index), node.entries[0].commands());
        node.apply_next();
    }
    assert!(node.writes.keys.len() <= PRUNED_KEYS_MIN + 1 && node.writes.growth.len() <= 1);
}

#[test]
fn the_listed_keys_of_every_command_include_those_of_its_key_specifications() {
    let arguments: [&[u8]; 8] = [b"1", b"2", b"a", b"b", b"STORE", b"c", b"STREAMS", b"d"];
    for id in (0..command_count() as u16).map(CommandId) {
        let command = Command::new(id, 0, arguments.into_iter().collect());
        let mut listed = Vec::new();
        let is_listed = reach(&command, |key| listed.push(key)) == Reach::Listed;
        if !is_listed || matches!(spec(id).handler, Handler::Node(_)) {
            continue;
        }
        let argv = [&[spec(id).name.as_bytes()], &arguments[..]].concat();
        for (position, _) in key_accesses(spec(id), &argv) {
            assert!(listed.contains(&argv[position]), "{}", spec(id).name);
        }
    }
}
