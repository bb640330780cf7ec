//! Scripts whose garbage leaves holes, measured against the allocator.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use super::cleanup::{eval, eval_within, report};
use crate::engine::Engine;
use crate::engine::base::reply::Protocol::Resp2;
use crate::engine::handlers::context::node_memory::MemoryHooks;
use crate::engine::testing::{check, engine, exec, run_words};

/// What a 128 MiB node has free without data, and a little for the arena's bitmaps.
const FREE_BYTES: usize = 84 << 20;

const TOO_MUCH: &str = "-ERR Script was stopped: it needs too much memory";
const OVER_BUDGET: &str = "-OOM Script was stopped and rolled back";

/// Arguments for [`holes`]: within the script's own allowance, and nearly all free memory.
const FEW: usize = 30_000;
const MANY: usize = 76_000;

fn node() -> Engine {
    let mut engine = engine();
    report(&mut engine, 0);
    engine
}

/// Leaves about this many kilobytes of values and holes. The values of each round are too large
/// for the holes of the last.
fn holes(kilobytes: usize) -> String {
    format!(
        "local kept = {{}}
        for round = 0, 4 do
            local text = ('x'):rep(480 * 5 ^ round)
            local all = {{}}
            for i = 1, {kilobytes} * 200 / #text do all[i] = i .. text end
            for i = 1, #all, 5 do kept[#kept + 1] = all[i] end
        end"
    )
}

/// The largest argument for [`holes`], in steps of 2 MB, with which the script succeeds.
fn largest(mut succeeds: impl FnMut(&str) -> bool) -> usize {
    let sizes = Vec::from_iter((FEW..2 * MANY).step_by(2000));
    sizes[sizes.partition_point(|it| succeeds(&holes(*it))) - 1]
}

#[test]
fn holes_may_take_the_free_memory_and_no_more() {
    let mut engine = node();
    let script = format!("{} return redis.call('INCR', 'runs')", holes(MANY));
    assert_eq!(eval_within(&mut engine, FREE_BYTES, &script), ":1\r\n");
    assert_eq!(exec(&mut engine, &[&format!("EVAL \"{script}\" 0")]), "*1\r\n:2\r\n");
    let script = format!("redis.call('INCR', 'runs') {}", holes(2 * MANY));
    assert!(eval_within(&mut engine, FREE_BYTES, &script).starts_with(TOO_MUCH));
    check(&mut engine, "GET runs", "$1\r\n2\r\n");
}

#[test]
fn holes_share_the_free_memory_with_changes_and_replies() {
    let write = "redis.call('SETRANGE', 'k', 15e6, 'x')";
    let mut engine = node();
    for (before, after, error) in [
        (write, "", TOO_MUCH),
        ("", write, OVER_BUDGET),
        ("", "for i = 1, 15e3 do redis.call('SET', i, kept[1] .. kept[2]) end", OVER_BUDGET),
        ("", "redis.call('RPUSH', 'k', unpack(repeated(kept[#kept], 40)))", OVER_BUDGET),
        ("", "redis.call('SET', 'k', 1) return repeated(kept[#kept], 50)", OVER_BUDGET),
        ("", "cjson.encode(repeated(kept[#kept], 25))", "-ERR"),
    ] {
        let repeated = "local function repeated(value, count)
            local list = {} for i = 1, count do list[i] = value end return list
        end";
        let script = |size| format!("{repeated} {before} {} {after}", holes(size));
        let reply = eval(&mut engine, &script(MANY));
        assert!(reply.starts_with(error), "{before}{after}: {reply:.80}");
        check(&mut engine, "DBSIZE", ":0\r\n");
        let reply = eval(&mut engine, &script(FEW));
        assert!(!reply.starts_with('-'), "{before}{after}: {reply:.80}");
        check(&mut engine, "FLUSHALL", "+OK\r\n");
    }
}

#[test]
fn the_limit_does_not_depend_on_how_many_replies_are_replayed() {
    let [replayed, executed] = [300_000, 0].map(|allotted| {
        let mut engine = node();
        engine.runtime.limits.allotted_instructions = allotted;
        largest(|holes| {
            check(&mut engine, "FLUSHALL", "+OK\r\n");
            let writes = "for i = 1, 3 do redis.call('SETRANGE', i, 5e6, 'x') end";
            eval(&mut engine, &format!("{writes} {holes}")) == "$-1\r\n"
        })
    });
    assert_eq!(replayed, executed);
    assert!(replayed < MANY, "{replayed}");
}

/// A cleanup's budget is small if the data is, but its holes may take the rest.
#[test]
fn the_holes_of_a_cleanup_may_take_the_free_memory() {
    let mut engine = node();
    check(&mut engine, "SETRANGE k 12999999 x", ":13000000\r\n");
    // The first run fails at once.
    engine.runtime.limits.memory = 4 << 20;
    let script = format!("{} return redis.call('DEL', 'k')", holes(54_000));
    assert_eq!(eval_within(&mut engine, FREE_BYTES, &script), ":1\r\n");
}

/// Lua, a command's arguments and its reply each take their memory just after asking for it.
#[test]
fn a_script_that_runs_again_asks_for_one_allocation_at_a_time() {
    static SUM: AtomicUsize = AtomicUsize::new(0);
    static MAX: AtomicUsize = AtomicUsize::new(0);
    let mut engine = node();
    check(&mut engine, "SETRANGE other 39999999 x", ":40000000\r\n");
    let before_allocation = |bytes| {
        // The allocations of a fresh state itself do not count.
        let megabytes = if bytes < 2_000_000 { 0 } else { bytes / 1_000_000 };
        SUM.fetch_add(megabytes, Relaxed);
        MAX.fetch_max(megabytes, Relaxed);
    };
    engine.set_memory_hooks(MemoryHooks { before_allocation, ..MemoryHooks::default() });
    let mut announced = |script: &str, argument: &[u8]| {
        let reply = run_words(&mut engine, Resp2, &[b"EVAL", script.as_bytes(), b"0", argument]);
        assert_eq!(String::from_utf8_lossy(&reply), "$-1\r\n", "{script}");
        (SUM.swap(0, Relaxed), MAX.swap(0, Relaxed))
    };
    let value = vec![b'v'; 6_000_000];
    assert_eq!(announced("redis.call('RPUSH', 'k', ARGV[1])", &value), (18, 6));
    assert_eq!(announced("redis.call('LINDEX', 'k', 0)", b""), (16, 10));
}

/// To make room, a node drops its snapshot and disconnects slow clients.
#[test]
fn a_script_asks_its_node_only_for_the_memory_that_it_takes() {
    static ANNOUNCED: AtomicUsize = AtomicUsize::new(0);
    let mut engine = node();
    let before_allocation = |bytes| _ = ANNOUNCED.fetch_add(bytes, Relaxed);
    engine.set_memory_hooks(MemoryHooks { before_allocation, ..MemoryHooks::default() });
    for (script, megabytes) in [
        ("for i = 1, 5e6 do end".to_owned(), 0..1),
        (holes(8000), 6..12),
        ("return #('x'):rep(2e6)".to_owned(), 2..16),
        (holes(MANY), 60..90),
    ] {
        assert!(!eval(&mut engine, &script).starts_with('-'));
        let announced = ANNOUNCED.swap(0, Relaxed) / 1_000_000;
        assert!(megabytes.contains(&announced), "{announced} MB: {script}");
    }
}

#[test]
fn holes_leave_the_data_room_to_fragment() {
    let mut engine = node();
    check(&mut engine, "SETRANGE k 41943039 x", ":41943040\r\n");
    let left = FREE_BYTES - (50 << 20);
    let script = format!("{} redis.call('DEL', 'k')", holes(40_000));
    assert!(eval_within(&mut engine, left + (3 << 20), &script).starts_with(TOO_MUCH));
}
