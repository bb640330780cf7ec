//! Scripts that delete a backlog, measured against the allocator.

use crate::engine::Engine;
use crate::engine::base::reply::Protocol::Resp2;
use crate::engine::testing::{advance, check, engine, exec, run_words};
use crate::level::Level;
use crate::sys::counting::{heap_bytes, take_transient};

const JOBS: usize = 17_000;

/// Three quarters of the margin of a 128 MiB node.
const FREE_BYTES: usize = 12 << 20;

/// Long ids make a small backlog exceed the limits of a first run.
const ID: &str = "i .. ('x'):rep(200)";

const DELETE: &str = "for _, id in ipairs(ids) do redis.call('DEL', 'job:' .. id) end";

pub(super) fn eval(engine: &mut Engine, script: &str) -> String {
    advance(engine, 1);
    String::from_utf8(run_words(engine, Resp2, &[b"EVAL", script.as_bytes(), b"0"])).unwrap()
}

/// Runs a script, and checks its peak memory.
#[track_caller]
pub(super) fn eval_within(engine: &mut Engine, bytes_max: usize, script: &str) -> String {
    let (before, _) = (heap_bytes(), take_transient());
    let reply = eval(engine, script);
    let peak = heap_bytes().wrapping_add(take_transient()).wrapping_sub(before);
    assert!(peak <= bytes_max, "{peak} bytes: {script}");
    reply
}

pub(super) fn report(engine: &mut Engine, pressure: u8) {
    check(engine, &format!("RAFT.SETTING MEMORY {} {pressure}", 128 << 20), "+OK\r\n");
}

/// A full store, whose voter is short of memory. `add` puts `id` into the queue.
fn full_store(jobs: usize, add: &str) -> Engine {
    let mut engine = engine();
    let job = format!("local id = {ID} redis.call('HSET', 'job:' .. id, 'n', i) redis.call({add})");
    assert_eq!(eval(&mut engine, &format!("for i = 1, {jobs} do {job} end")), "$-1\r\n");
    let rest = (72 << 20) - engine.keyspace.memory();
    check(&mut engine, &format!("SETRANGE other {} x", rest - 1), &format!(":{rest}\r\n"));
    report(&mut engine, 1);
    engine
}

#[test]
fn a_full_store_can_drain_a_backlog_within_its_free_memory() {
    let batches = "for i = 1, #ids, 500 do redis.call('ZREM', 'q', unpack(ids, i, i + 499)) end";
    for (add, range, trim) in [
        ("'RPUSH', 'q', id", "LRANGE", "redis.call('LTRIM', 'q', #ids, -1)"),
        ("'ZADD', 'q', i, id", "ZRANGE", "redis.call('ZREMRANGEBYRANK', 'q', 0, -1)"),
        ("'ZADD', 'q', i, id", "ZRANGE", batches),
    ] {
        let script = format!("local ids = redis.call('{range}', 'q', 0, -1) {DELETE} {trim}");
        for level in [Level::LOWEST, Level::HIGHEST] {
            let mut engine = full_store(JOBS, add);
            engine.set_level(level);
            assert_eq!(eval_within(&mut engine, FREE_BYTES, &script), "$-1\r\n", "{trim}");
            check(&mut engine, "DBSIZE", ":1\r\n");
        }
    }
}

/// Takes `megabytes` of Lua memory.
fn hoard(megabytes: usize) -> String {
    format!("local all = {{}} for i = 1, {megabytes}e3 do all[i] = i .. ('x'):rep(1000) end")
}

#[test]
fn a_second_run_is_bounded() {
    let mut engine = full_store(100, "'RPUSH', 'q', id");
    let (before, pop) = (engine.keyspace.memory(), "redis.call('LPOP', 'q')");
    for script in [
        format!("{pop} {}", hoard(100)),
        format!("{pop} {} return {{unpack(all, 1, 1500)}}", hoard(7)),
        format!("{pop} {} redis.call('GETRANGE', 'other', 0, 3e6)", hoard(7)),
        format!(
            "redis.call('DEL', 'other') {} for i = 1, 1e9 do redis.call('SET', i, 1) end",
            hoard(7)
        ),
    ] {
        for level in [Level::LOWEST, Level::HIGHEST] {
            engine.set_level(level);
            let reply = eval_within(&mut engine, FREE_BYTES, &script);
            assert!(reply.contains(" Script was stopped"), "{script}: {reply:.80}");
            assert_eq!(engine.keyspace.memory(), before);
        }
    }
}

#[test]
fn only_at_the_lowest_level_must_a_second_run_shrink_the_data() {
    let mut engine = full_store(100, "'RPUSH', 'q', id");
    assert_eq!(eval_within(&mut engine, FREE_BYTES, &hoard(7)), "$-1\r\n");
    engine.set_level(Level::LOWEST);
    assert!(eval_within(&mut engine, FREE_BYTES, &hoard(7)).contains(" Script was stopped"));
}

#[test]
fn a_script_runs_twice_only_if_that_can_help_and_takes_effect_once() {
    let mut engine = full_store(100, "'RPUSH', 'q', id");
    let before = engine.stats().total_commands;
    assert!(eval(&mut engine, "redis.call('SET', 'k', 1)").starts_with("-OOM"));
    assert_eq!(engine.stats().total_commands, before + 2);
    let script = format!("redis.call('LPOP', 'q', 10) {} return redis.call('LLEN', 'q')", hoard(7));
    assert!(exec(&mut engine, &[&format!("EVAL \"{script}\" 0")]).contains("too much memory"));
    report(&mut engine, 2);
    assert!(eval_within(&mut engine, 3 << 20, &script).contains("too much memory"));
    report(&mut engine, 1);
    assert_eq!(eval(&mut engine, &script), ":90\r\n");
}

#[test]
fn a_second_run_does_not_depend_on_the_kept_state() {
    let script = format!(
        "local ids = redis.call('SPOP', 'q', math.random(300, 400)) {DELETE} {} return ids[1]",
        hoard(7)
    );
    let [warm, cold] = [false, true].map(|sheds| {
        let mut engine = full_store(1000, "'SADD', 'q', id");
        eval(&mut engine, &script);
        if sheds {
            engine.shed_scratch();
        }
        (eval(&mut engine, &script), eval(&mut engine, "return redis.call('SPOP', 'q', 9)"))
    });
    assert!(warm == cold && warm.0.starts_with('$'), "{warm:?}");
}

#[test]
fn deleting_many_keys_takes_little_memory_and_is_undone_exactly() {
    let mut engine = engine();
    let each = |body: &str| {
        format!(
            "for i = 1, 20000 do
                local key = i % 999 == 0 and i .. ('k'):rep(8170 + i / 999) or i
                if i % 5000 == 0 then redis.call('SELECT', i / 5000) end {body}
            end"
        )
    };
    let fill =
        "if i % 3 == 1 then redis.call('HSET', key, 'n', i) else redis.call('SET', key, i) end
        if i % 300 == 2 then redis.call('APPEND', key, ('v'):rep(i)) end
        if i % 7 == 0 then redis.call('EXPIRE', key, 1000 + i) end";
    assert_eq!(eval(&mut engine, &each(fill)), "$-1\r\n");
    report(&mut engine, 0);
    let state = |it: &Engine| (it.keyspace.digest_of_values(), it.keyspace.memory());
    let before = state(&engine);
    let mixed = each(
        "if i % 50 == 2 then redis.call('PEXPIRE', key, 5000) end redis.call('DEL', key)
        if i % 70 == 2 then redis.call('SADD', key, 1) end",
    );
    let lines = [&*format!("EVAL \"{mixed}\" 0"), "SETRANGE huge 500000000 x"];
    assert!(exec(&mut engine, &lines).starts_with("-EXECABORT"));
    assert_eq!(state(&engine), before);
    assert_eq!(eval_within(&mut engine, 700 << 10, &each("redis.call('DEL', key)")), "$-1\r\n");
    assert_eq!(engine.keyspace.memory(), 0);
}
