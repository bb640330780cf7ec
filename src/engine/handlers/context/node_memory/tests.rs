use std::cell::Cell;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use super::MemoryHooks;
use crate::base::random::Random;
use crate::engine::Engine;
use crate::engine::base::reply::{Protocol, Reply, ReplyBound, ReplyRoom};
use crate::engine::command::batch::Batch;
use crate::engine::command::lookup;
use crate::engine::command::prefetch::Prefetched;
use crate::engine::run::Quota;
use crate::engine::testing::{
    START_MS, advance, check, engine, exec, flat, relocating_hooks, run_batch, run_line,
    transaction, words,
};
use crate::sys::counting::{heap_bytes, take_transient};

/// What the commands of a request were charged.
#[derive(Default)]
pub(in crate::engine) struct Observed {
    pub(crate) has_outgrown_trial: Cell<bool>,
    /// The part of the reply that counts towards the budget.
    pub(crate) result_bytes: Cell<usize>,
    /// The data and the undo log, at their largest.
    pub(crate) held_bytes_max: usize,
    /// How much more than those the heap has grown, at most.
    pub(crate) uncharged_bytes: usize,
    other_heap_bytes: usize,
}

impl Observed {
    pub(crate) fn new(data_bytes: usize) -> Self {
        let other_heap_bytes = heap_bytes().wrapping_sub(data_bytes);
        Self { held_bytes_max: data_bytes, other_heap_bytes, ..Self::default() }
    }

    pub(super) fn note_held(&mut self, bytes: usize) {
        self.held_bytes_max = self.held_bytes_max.max(bytes);
        let excess = heap_bytes().wrapping_sub(self.other_heap_bytes.wrapping_add(bytes));
        self.uncharged_bytes =
            self.uncharged_bytes.max(excess.try_into().map_or(0, isize::unsigned_abs));
    }
}

fn node(hooks: MemoryHooks) -> Engine {
    let mut engine = engine();
    check(&mut engine, &format!("RAFT.SETTING MEMORY {} 0", 128 << 20), "+OK\r\n");
    engine.set_memory_hooks(hooks);
    engine
}

#[test]
fn moving_the_data_during_a_script_changes_neither_its_result_nor_its_rollback() {
    let script = "local kept, text = {}, ('x'):rep(300)
        for i = 1, 400 do
            local field = ARGV[1] .. i
            redis.call('HSET', 'hash', field, text) redis.call('HDEL', 'hash', 'a' .. i - 9)
            redis.call('ZADD', 'zset', i, field) redis.call('SADD', 'set', field)
            redis.call('RPUSH', 'list', text) redis.call('XADD', 'stream', '*', field, text)
            redis.call('SET', field, text) redis.call('APPEND', 'string', text)
            redis.call('UNLINK', 'a' .. i - 1)
            kept[i] = {redis.call('GETRANGE', 'string', -3e4, -1), redis.call('LINDEX', 'list', 0)}
            if i % 50 == 0 then redis.call('SUNIONSTORE', 'union', 'set', 'union') end
        end
        redis.call('SETRANGE', 'last', ARGV[2], 'x')
        return redis.sha1hex(cjson.encode(kept[400]))";
    let [expected, outcome] = [MemoryHooks::default(), relocating_hooks()].map(|hooks| {
        let mut engine = node(hooks);
        let mut run = |arguments| {
            advance(&mut engine, 1);
            let reply = flat(&mut engine, &format!("EVAL \"{script}\" 0 {arguments}"));
            assert_eq!(engine.keyspace.memory(), engine.keyspace.recount_memory());
            (reply, engine.keyspace.digest_of_values(), engine.keyspace.memory())
        };
        let (done, failed) = (run("a 1"), run("b 99000000"));
        assert_eq!(done.0.len(), 40, "{}", done.0);
        assert!(failed.0.contains("rolled back"), "{}", failed.0);
        assert_eq!(failed.1, done.1);
        (done, failed)
    });
    assert_eq!(outcome, expected);
}

#[test]
fn a_node_reclaims_for_what_a_command_may_take_and_not_for_its_whole_budget() {
    static ASKED: AtomicUsize = AtomicUsize::new(0);
    let reclaim = |_: &mut _, bytes| _ = ASKED.fetch_max(bytes, Relaxed);
    let mut engine = node(MemoryHooks { reclaim, should_reclaim: |_, _| true, ..<_>::default() });
    let fill = "for i = 1, 3e4 do
        redis.call('SADD', 'set', i) redis.call('RPUSH', 'list', 1)
        redis.call('GEOADD', 'places', i / 1e4, 0, i) redis.call('XADD', 'stream', '*', 1, 1)
    end
    redis.call('XGROUP', 'CREATE', 'stream', 'group', 0)
    redis.call('MSET', 'a', ('ab'):rep(500), 'b', ('ba'):rep(500))
    redis.call('JSON.SET', 'json', '$', '[' .. ('0,'):rep(2000) .. '0]')";
    check(&mut engine, &format!("EVAL \"{fill}\" 0"), "$-1\r\n");
    let (long, mut wrong) = ("1".repeat(1000), Vec::new());
    for (line, megabytes_max) in [
        ("SETRANGE small 2000 x", 1),
        ("SETBIT large 16000000 1", 3),
        ("APPEND small x", 1),
        ("JSON.GET json $[0]", 0),
        ("LRANGE list 0 0", 0),
        ("ZRANGEBYSCORE places -inf +inf LIMIT 0 9", 0),
        ("SINTER set none", 0),
        ("XADD stream MAXLEN 99999 * 1 1", 0),
        ("LMOVE list list LEFT RIGHT", 0),
        ("BF.RESERVE filter 0.01 4000000", 12),
        ("COPY large copy", 12),
        ("BITOP NOT copy large", 24),
        ("DUMP large", 12),
        ("LCS a b", 5),
        ("SUNIONSTORE union set", 16),
        ("ZUNIONSTORE scored 2 set places", 32),
        ("ZRANGESTORE range places 0 -1", 16),
        ("GEOSEARCH places FROMLONLAT 0 0 BYRADIUS 999 km ASC", 16),
        ("SORT list STORE sorted", 16),
        ("XREADGROUP GROUP group consumer STREAMS stream >", 16),
        (&format!("JSON.GET json INDENT {long} $"), 40),
        (&format!(r#"JSON.SET json $[*] "\"{long}\"""#), 40),
        ("EVAL \"return redis.call('SETRANGE', 'new', 4e6, 'x')\" 0", 5),
        ("DEL large set", 1),
    ] {
        ASKED.store(0, Relaxed);
        let (before, _) = (heap_bytes(), take_transient());
        let reply = run_line(&mut engine, Protocol::Resp2, line);
        let peak = heap_bytes().wrapping_add(take_transient()).wrapping_sub(before);
        assert_ne!(reply[0], b'-', "{line:.60}: {}", reply.escape_ascii());
        // The node checks the size of a reply itself.
        let (taken, asked) = (peak.saturating_sub(2 * reply.capacity()), ASKED.load(Relaxed));
        let is_right = taken <= asked + (512 << 10) && asked <= megabytes_max * 1_000_000;
        wrong.extend((!is_right).then(|| format!("{line:.60} takes {taken}, asks for {asked}")));
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    ASKED.store(0, Relaxed);
    assert!(flat(&mut engine, "SETRANGE huge 500000000 x").starts_with("-OOM"));
    assert_eq!(ASKED.load(Relaxed), 0, "nothing is reclaimed for a command that is refused");
}

#[test]
fn a_read_that_can_wait_is_parked_once_instead_of_reclaiming() {
    static CALLS: AtomicUsize = AtomicUsize::new(0);
    let reclaim = |_: &mut _, _| _ = CALLS.fetch_add(1, Relaxed);
    let should_reclaim = |_: &_, bytes| bytes > 4 << 20;
    let mut engine = node(MemoryHooks { reclaim, should_reclaim, ..<_>::default() });
    check(&mut engine, "SETRANGE short 9 x", ":10\r\n");
    check(&mut engine, "SETRANGE long 1199 x", ":1200\r\n");
    engine.recheck_memory();
    let mut read = |key: &[u8], granted_bytes| {
        let (mut batch, mut reply) = (Batch::default(), Reply::default());
        batch.push(lookup(b"lcs").unwrap(), 0, &[key, key, b"IDX"]);
        reply.set_bound(ReplyBound::FreeMemory(|_| true));
        let room = ReplyRoom { bytes: 64 << 20, may_borrow: true, granted_bytes };
        let (mut reads, limits) = (Prefetched::new(batch.commands()), (Quota::of(1), room));
        let ran = engine.try_reads(&mut reads, limits, &mut reply, START_MS, &mut Random::new(1));
        assert_eq!(ran.is_ok(), reply.buffer.starts_with(b"*4"));
        ran.err()
    };
    assert_eq!(read(b"short", 0), None);
    let bytes = read(b"long", 0).expect("it is parked");
    assert_eq!(CALLS.load(Relaxed), 0);
    assert_eq!((read(b"long", bytes), CALLS.load(Relaxed)), (None, 1));
}

#[test]
fn a_node_reclaims_for_a_large_reply_only_if_it_builds_it() {
    static ASKED: AtomicUsize = AtomicUsize::new(0);
    let reclaim = |_: &mut _, bytes| _ = ASKED.fetch_max(bytes, Relaxed);
    let mut engine = node(MemoryHooks { reclaim, should_reclaim: |_, _| true, ..<_>::default() });
    let fill = "local text = ('x'):rep(1e4) for i = 1, 300 do
        redis.call('RPUSH', 'list', text) redis.call('XADD', 'stream', i, 'f', text)
    end redis.call('XGROUP', 'CREATE', 'stream', 'group', 0)";
    check(&mut engine, &format!("EVAL \"{fill}\" 0"), "$-1\r\n");
    for line in ["LRANGE list 0 -1", "XREADGROUP GROUP group consumer NOACK STREAMS stream >"] {
        for bound in [ReplyBound::Discard, ReplyBound::None] {
            check(&mut engine, "XGROUP SETID stream group 0", "+OK\r\n");
            ASKED.store(0, Relaxed);
            let len = run_batch(&mut engine, &transaction(&[words(line)]), bound).len();
            let (asked, is_built) = (ASKED.load(Relaxed), matches!(bound, ReplyBound::None));
            assert_eq!((3_000_000..3_020_000).contains(&len), is_built, "{line}");
            let expected = if is_built { len..=4 * len } else { 0..=0 };
            assert!(expected.contains(&asked), "{line}: {asked}");
        }
    }
}

#[test]
fn a_node_learns_of_growth_before_the_request_ends() {
    static CALLS: AtomicUsize = AtomicUsize::new(0);
    let on_growth = |_: &mut _, _| _ = CALLS.fetch_add(1, Relaxed);
    let mut engine = node(MemoryHooks { on_growth, ..MemoryHooks::default() });
    let writes = Vec::from_iter((0..100).map(|key| format!("SET {key} {}", "v".repeat(50_000))));
    exec(&mut engine, &Vec::from_iter(writes.iter().map(String::as_str)));
    assert!(CALLS.swap(0, Relaxed) >= 9);
    // Only the undo log grows.
    advance(&mut engine, 1);
    let script = "for i = 0, 99 do redis.call('SET', i, ('w'):rep(50000)) end";
    check(&mut engine, &format!("EVAL \"{script}\" 0"), "$-1\r\n");
    assert!(CALLS.load(Relaxed) >= 9);
}

#[test]
fn an_entry_asks_the_node_again_only_after_a_large_change() {
    static CALLS: AtomicUsize = AtomicUsize::new(0);
    let should_reclaim = |_: &_, _| CALLS.fetch_add(1, Relaxed) == usize::MAX;
    let mut engine = node(MemoryHooks { should_reclaim, ..MemoryHooks::default() });
    check(&mut engine, "SETBIT large 16000000 1", ":0\r\n");
    for (change, calls) in [("SET k v", 1), ("DEL large", 2), ("SETBIT large 16000000 1", 2)] {
        advance(&mut engine, 1);
        CALLS.store(0, Relaxed);
        let mut batch = Batch::default();
        for words in ["APPEND k v", change, "APPEND k v", "APPEND k v"].map(words) {
            let arguments = Vec::from_iter(words[1..].iter().map(Vec::as_slice));
            batch.push(lookup(&words[0]).unwrap(), 0, &arguments);
        }
        let mut rest = Prefetched::new(batch.commands());
        let quota = Quota::of(4);
        engine.run_some(&mut rest, quota, &mut Reply::default(), START_MS, &mut Random::new(1));
        assert_eq!(CALLS.load(Relaxed), calls, "{change}");
    }
}
