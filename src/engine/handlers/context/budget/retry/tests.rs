use crate::engine::Engine;
use crate::engine::base::reply::{Protocol, ReplyBound};
use crate::engine::command::batch::{Batch, Caller};
use crate::engine::command::lookup;
use crate::engine::handlers::context::budget::headroom;
use crate::engine::testing::{
    advance, apply, check, engine, relocating_hooks, run_batch, send, transaction, words,
};
use crate::level::Level;
use crate::numbers::MemberId;
use crate::sys::counting::{heap_bytes, take_transient};

const MB: usize = 1 << 20;
const OK: &str = "+OK\r\n";

/// What a node of 128 MiB has for its data and a request.
const USABLE_BYTES: usize = 80 * MB;

/// With its overhead, this much data leaves less than a quarter of its size free.
const BOUND: usize = 64 * MB;

/// A cache without `maxmemory` is smaller, and has as much free as it holds.
const DEFAULT_BOUND: usize = 38 * MB;

fn setting(engine: &mut Engine, arguments: &str) {
    check(engine, &format!("RAFT.SETTING {arguments}"), OK);
}

/// Runs `line` without any budget, and fills up with keys that have no TTL.
fn filled(bytes: usize, settings: &str, line: &str) -> Engine {
    let mut engine = engine();
    assert!(!run(&mut engine, line).starts_with('-'));
    for key in 0..(bytes - engine.keyspace.memory()) / 66_000 {
        check(&mut engine, &format!("SETRANGE {key} 65000 x"), ":65001\r\n");
    }
    engine.begin_batch(MemberId(1));
    setting(&mut engine, &format!("MEMORY {} 0", 128 * MB));
    setting(&mut engine, &format!("SET {settings}"));
    engine
}

/// The key `source` has a quarter of the cache's size.
fn full_cache() -> Engine {
    let settings = format!("maxmemory-policy allkeys-lru maxmemory {BOUND}");
    filled(BOUND, &settings, "SETRANGE source 15999999 x")
}

/// Several commands, separated by semicolons, form a transaction.
fn request(line: &str) -> Batch {
    let (commands, mut batch) = (Vec::from_iter(line.split("; ").map(words)), Batch::default());
    let [command] = &commands[..] else { return transaction(&commands) };
    let arguments = Vec::from_iter(command[1..].iter().map(Vec::as_slice));
    batch.push(lookup(&command[0]).unwrap(), 0, &arguments);
    batch
}

fn run(engine: &mut Engine, line: &str) -> String {
    apply(engine, &request(line))
}

fn script(body: &str) -> String {
    format!("EVAL \"redis.call('INCR', 'runs') {body}\" 1 runs")
}

#[track_caller]
fn check_costs_nothing(engine: &mut Engine, line: &str) {
    let before = (engine.keyspace.len(0), engine.keyspace.memory());
    let reply = run(engine, line);
    assert!(reply.starts_with('-') && reply.contains("memory"), "{line}: {reply}");
    assert_eq!((engine.keyspace.len(0), engine.keyspace.memory()), before, "{line}");
}

#[test]
fn a_full_cache_makes_room_for_a_quarter_of_its_size_in_the_same_way_on_all_nodes() {
    let copy = script("return redis.call('COPY', 'source', 'new')");
    let pieces = "for i = 0, 159 do redis.call('SETRANGE', 'new', i * 1e5 + 99999, 'x') end";
    for line in [
        "SETRANGE new 15999999 x",
        "COPY source new",
        "INCR runs; COPY source new",
        &copy,
        &format!("SET other 1; {copy}; DEL other"),
        &script(pieces),
    ] {
        let (mut own, mut other) = (full_cache(), full_cache());
        let (before, _) = (heap_bytes().wrapping_sub(own.keyspace.memory()), take_transient());
        let reply = run(&mut own, line);
        let peak = heap_bytes().wrapping_add(take_transient()).wrapping_sub(before);
        assert!(!reply.contains("OOM") && peak <= USABLE_BYTES, "{line}: {reply}, {peak}");
        assert!(own.keyspace.memory() > BOUND / 3 * 2, "{line}: {}", own.keyspace.memory());

        other.set_memory_hooks(relocating_hooks());
        advance(&mut other, 0);
        other.begin_batch(MemberId(1));
        run_batch(&mut other, &request(line), ReplyBound::Discard);
        other.end_batch();
        let state =
            |it: &Engine| (it.keyspace.len(0), it.keyspace.memory(), it.stats().forced_evictions);
        assert_eq!(state(&own), state(&other), "{line}");
        check(&mut own, "STRLEN new", ":16000000\r\n");
        check(&mut own, "STRLEN source", ":16000000\r\n");
        check(&mut own, "GET runs", if line.contains("runs") { "$1\r\n1\r\n" } else { "$-1\r\n" });
    }
}

#[test]
fn the_reservations_of_later_requests_do_not_make_a_script_fail() {
    let store = |len| format!("EVAL \"redis.call('SET', 'new', ARGV[1])\" 0 {}", "v".repeat(len));
    for line in [store(2 * MB), store(5 * MB), script("redis.call('COPY', 'source', 'new')")] {
        for reserved in [0, 6, 12, 18].map(|it| it * MB) {
            let mut engine = full_cache();
            setting(&mut engine, &format!("ROOM 1 {reserved} 0 0 0"));
            assert_eq!(run(&mut engine, &line), "$-1\r\n", "{} bytes, {reserved}", line.len());
        }
    }
}

#[test]
fn a_store_runs_a_write_again_with_its_free_memory() {
    let copy = script("return redis.call('COPY', 'source', 'new')");
    let pieces = "for i = 0, 159 do redis.call('SETRANGE', 'new', i * 1e5 + 99999, 'x') end";
    let store = |bytes| filled(bytes, "maxmemory-policy noeviction", "SETRANGE source 15999999 x");
    for line in
        ["INCR runs; COPY source new", &copy, &format!("SET other 1; {copy}"), &script(pieces)]
    {
        check_costs_nothing(&mut store(BOUND), line);
        let mut engine = store(DEFAULT_BOUND);
        engine.set_level(Level::LOWEST);
        check_costs_nothing(&mut engine, line);
        engine.set_level(Level::HIGHEST);
        let (before, _) = (heap_bytes().wrapping_sub(engine.keyspace.memory()), take_transient());
        let reply = run(&mut engine, line);
        let peak = heap_bytes().wrapping_add(take_transient()).wrapping_sub(before);
        assert!(!reply.contains("OOM") && peak <= USABLE_BYTES, "{line}: {reply}, {peak}");
        check(&mut engine, "STRLEN new", ":16000000\r\n");
        check(&mut engine, "GET runs", "$1\r\n1\r\n");
        assert_eq!(engine.stats().forced_evictions, 0);
    }
}

#[test]
fn a_command_may_fill_a_store_but_not_overfill_it() {
    let mut engine = filled(DEFAULT_BOUND, "maxmemory-policy noeviction", "SET k v");
    let (room, first) =
        (engine.keyspace.full_bytes() - engine.keyspace.memory(), headroom(&engine.keyspace));
    assert!(first + 2 * MB < room, "{first}, {room}");
    check_costs_nothing(&mut engine, &format!("SETRANGE new {} x", room + MB));
    let len = first + MB;
    assert_eq!(run(&mut engine, &format!("SETRANGE new {} x", len - 1)), format!(":{len}\r\n"));
}

#[test]
fn a_transaction_that_drains_a_full_store_adds_nothing_in_its_second_run() {
    let set = format!("SET long {}", "x".repeat(3_000_000));
    let mut engine = filled(72 * MB, "maxmemory-policy noeviction", &set);
    check(&mut engine, "RPUSH jobs a b", ":2\r\n");
    setting(&mut engine, &format!("MEMORY {} 1", 128 * MB));
    let drain = "LPOP jobs; DEL 1; SETRANGE long 0 y";
    check_costs_nothing(&mut engine, &format!("{drain}; SETRANGE new 100000 x"));
    assert!(!run(&mut engine, drain).contains("OOM"));
    check(&mut engine, "LLEN jobs", ":1\r\n");
}

#[test]
fn a_large_result_is_not_evicted_as_the_cache_returns_to_its_size() {
    let mut engine = filled(DEFAULT_BOUND, "maxmemory-policy allkeys-lru", "SET k v");
    let evictions = |it: &Engine| it.stats().forced_evictions;
    for round in 0..20 {
        let before = evictions(&engine);
        assert_eq!(run(&mut engine, &format!("SETRANGE new{round} 15999999 x")), ":16000000\r\n");
        engine.end_batch();
        assert!(evictions(&engine) > before);
        check(&mut engine, &format!("DEL new{round}"), ":1\r\n");
        for key in 0..(DEFAULT_BOUND.saturating_sub(engine.keyspace.memory())) / 66_000 {
            check(&mut engine, &format!("SETRANGE {round}:{key} 65000 x"), ":65001\r\n");
        }
        engine.begin_batch(MemberId(1));
    }
}

#[test]
fn a_full_cache_makes_room_for_the_first_change_to_a_long_string() {
    let settings = format!("maxmemory-policy allkeys-lru maxmemory {BOUND}");
    let set = format!("SET long {}", "x".repeat(12_000_000));
    for line in [
        "SETRANGE long 5 y",
        "INCR runs; SETBIT long 7 1",
        "INCR runs; APPEND long y",
        &script("redis.call('BITFIELD', 'long', 'SET', 'u8', 0, 1)"),
    ] {
        let mut engine = filled(BOUND, &settings, &set);
        let reply = run(&mut engine, line);
        assert!(!reply.contains("OOM") && !reply.contains("ERR"), "{line}: {reply}");
        // From now on, a change copies nothing.
        let evictions = engine.stats().forced_evictions;
        assert_eq!(run(&mut engine, "SETRANGE long 6000000 z").len(), ":12000000\r\n".len());
        assert_eq!(engine.stats().forced_evictions, evictions, "{line}");
    }
}

#[test]
fn a_result_whose_size_shows_only_at_its_end_gets_room_too() {
    let fill = "for i = 1, 1500 do redis.call('SADD', 'set', i .. ('x'):rep(8000)) end";
    let settings = format!("maxmemory-policy allkeys-lru maxmemory {BOUND}");
    let mut engine = filled(BOUND, &settings, &script(fill));
    assert_eq!(run(&mut engine, "SUNIONSTORE union set"), ":1500\r\n");
    assert!(engine.stats().forced_evictions > 0);
}

#[test]
fn a_request_may_use_all_free_memory_even_if_that_is_more_than_a_cache_would_evict() {
    let fill = "for i = 1, 1200 do redis.call('SADD', 'set', i .. ('x'):rep(8000)) end";
    for line in [
        "SORT set ALPHA STORE new",
        "INCR runs; DUMP set",
        "INCR runs; SUNIONSTORE new set",
        &script("return redis.call('ZUNIONSTORE', 'new', 1, 'set')"),
    ] {
        let mut engine = filled(DEFAULT_BOUND, "maxmemory-policy allkeys-lru", &script(fill));
        let reply = run(&mut engine, line);
        assert!(!reply.contains("OOM"), "{line}: {reply}");
        assert_eq!(engine.stats().forced_evictions, 0, "{line}");
    }
}

#[test]
fn a_read_outside_the_log_may_use_half_of_the_free_memory() {
    let full = |line: &str| {
        let mut engine = filled(115 * MB, "maxmemory-policy allkeys-lru", line);
        setting(&mut engine, &format!("MEMORY {} 0", 256 * MB));
        engine
    };
    let len = headroom(&full("SET k v").keyspace) / 8000 + 20;
    let push = "redis.call('RPUSH', 'list', ('x'):rep(8000))";
    let mut engine = full(&script(&format!("for i = 1, {len} do {push} end")));
    let fits = [false, true].map(|is_local| {
        engine.keyspace.set_local_reads(is_local);
        !run(&mut engine, "SORT_RO list ALPHA").starts_with("-OOM")
    });
    assert_eq!(fits, [false, true]);
}

#[test]
fn a_full_cache_makes_room_for_the_reply_to_a_script() {
    let settings = format!("maxmemory-policy allkeys-lru maxmemory {BOUND}");
    let take = "local all = redis.call('LRANGE', 'l', 0, -1) redis.call('DEL', 'l') return all";
    for (len, body) in [(600, take), (700, take), (800, "return redis.call('LPOP', 'l', 800)")] {
        let fill = format!("for i = 1, {len} do redis.call('RPUSH', 'l', ('x'):rep(8000)) end");
        let mut engine = filled(BOUND, &settings, &script(&fill));
        engine.set_level(Level::LOWEST);
        assert!(run(&mut engine, &script(body)).contains("OOM"), "{len}");
        engine.set_level(Level::HIGHEST);
        let reply = run(&mut engine, &script(body));
        assert!(reply.len() > len * 8000, "{len}: {reply}");
        check(&mut engine, "EXISTS l", ":0\r\n");
    }
}

#[test]
fn the_lowest_level_refuses_what_exceeds_the_first_budget() {
    let mut engine = full_cache();
    engine.set_level(Level::LOWEST);
    let copy = script("return redis.call('COPY', 'source', 'new')");
    for line in ["COPY source new", "INCR runs; COPY source new", &copy] {
        check_costs_nothing(&mut engine, line);
    }
}

#[test]
fn nothing_is_evicted_for_a_request_that_cannot_get_its_room() {
    let mut engine = full_cache();
    let hoard = "local all = {} for i = 1, 1e9 do all[i] = i .. ('x'):rep(1e4) end";
    for line in [
        "SETRANGE new 40000000 x",
        "INCR runs; SETRANGE new 40000000 x",
        &script("redis.call('SETRANGE', 'new', 4e7, 'x')"),
        &script(hoard),
    ] {
        check_costs_nothing(&mut engine, line);
    }
    setting(&mut engine, &format!("MEMORY {} 1 {BOUND}", 128 * MB));
    check_costs_nothing(&mut engine, "COPY source new");
    setting(&mut engine, &format!("MEMORY {} 0", 128 * MB));
    setting(&mut engine, "SET maxmemory-policy volatile-lru");
    (0..20).for_each(|key| check(&mut engine, &format!("EXPIRE {key} 100"), ":1\r\n"));
    check_costs_nothing(&mut engine, "COPY source new");
    check_costs_nothing(&mut engine, "INCR runs; COPY source new");
}

#[test]
fn nothing_is_evicted_after_the_watched_keys_have_been_checked() {
    let mut engine = full_cache();
    assert_eq!(send(&mut engine, 1, &words("WATCH 1")), OK);
    let (mut batch, caller) = (Batch::default(), Caller { session: 1, protocol: Protocol::Resp2 });
    batch.push_transaction(Some(caller), lookup(b"exec").unwrap(), &request("COPY source new"), 1);
    assert!(apply(&mut engine, &batch).starts_with("-EXECABORT"));
    assert_eq!(engine.stats().forced_evictions, 0);
}

#[test]
fn an_endless_script_costs_keys_only_if_little_memory_is_free_and_then_only_once() {
    let endless = script("local s = ('x'):rep(1e5) while true do redis.call('RPUSH', 'l', s) end");
    let mut engine = filled(DEFAULT_BOUND, "maxmemory-policy allkeys-lru", "SET k v");
    check_costs_nothing(&mut engine, &endless);
    let mut engine = full_cache();
    assert!(run(&mut engine, &endless).starts_with("-OOM"));
    assert!(engine.keyspace.memory() > BOUND / 3 * 2);
    check_costs_nothing(&mut engine, &endless);
}

#[test]
fn a_snapshot_does_not_keep_the_evicted_keys() {
    let mut engine = full_cache();
    engine.keyspace.begin_walk();
    assert_eq!(run(&mut engine, "SETRANGE small 1000000 x"), ":1000001\r\n");
    assert!(!engine.keyspace.is_walk_aborted());
    assert_eq!(run(&mut engine, "COPY source new"), ":1\r\n");
    assert!(engine.keyspace.is_walk_aborted() && engine.keyspace.displaced_bytes() < MB);
}

#[test]
fn a_script_runs_again_if_one_of_its_reads_exceeds_the_budget() {
    // Its table takes 9 MB.
    let cleanup =
        script("local n = redis.call('LCS', 'k', 'k', 'LEN') redis.call('DEL', 'k') return n");
    for policy in ["allkeys-lru", "noeviction"] {
        let mut engine =
            filled(DEFAULT_BOUND, &format!("maxmemory-policy {policy}"), "SETRANGE k 1499 x");
        engine.set_level(Level::LOWEST);
        let reply = run(&mut engine, &cleanup);
        assert!(reply.contains("OOM the request exceeds"), "{policy}: {reply}");
        engine.set_level(Level::HIGHEST);
        assert_eq!(run(&mut engine, &cleanup), ":1500\r\n", "{policy}");
        check(&mut engine, "GET runs", "$1\r\n2\r\n");
        assert_eq!(engine.stats().forced_evictions, 0);
    }
}

#[test]
fn a_script_that_cannot_encode_what_it_has_popped_runs_again_or_loses_nothing() {
    let fill = script("for i = 1, 2000 do redis.call('RPUSH', 'jobs', ('x'):rep(8000)) end");
    for policy in ["allkeys-lru", "noeviction"] {
        for encode in ["cjson.encode(r)", "cmsgpack.pack(r)", "struct.pack('s', table.concat(r))"] {
            let mut engine = filled(BOUND - 14 * MB, &format!("maxmemory-policy {policy}"), &fill);
            let mut left = 2000;
            for count in [100, 400, 1200] {
                let pop = format!("local r = redis.call('LPOP', 'jobs', {count}) return #{encode}");
                let reply = run(&mut engine, &script(&pop));
                assert!(reply.starts_with(':') || count > 400, "{policy}, {pop}: {reply}");
                left -= if reply.starts_with(':') { count } else { 0 };
                check(&mut engine, "LLEN jobs", &format!(":{left}\r\n"));
            }
        }
    }
}
