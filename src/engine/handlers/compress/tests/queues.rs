//! What the scripts of a job queue do in a full store.

use super::forms::{add_job, compress, fill, text};
use crate::base::limits::HEADROOM_BYTES_MIN;
use crate::engine::Engine;
use crate::engine::testing::{advance, engine, exec, flat};
use crate::engine::types::string::compression::tests::noise;
use crate::level::Level;
use crate::sys::counting::{heap_bytes, take_transient};

const TAKE: &str = "local job = redis.call('RPOPLPUSH', 'waiting', 'active') \
    redis.call('SET', job .. ':lock', 'token', 'PX', 9000) redis.call('HINCRBY', job, 'starts', 1) \
    return redis.call('HSET', job, 'result', #redis.call('HGET', job, 'data'))";

fn eval(engine: &mut Engine, script: &str) -> String {
    advance(engine, 0);
    flat(engine, &format!("EVAL \"{script}\" 0"))
}

fn queue(jobs: usize, data: &[u8]) -> Engine {
    let mut engine = engine();
    for number in 0..jobs {
        add_job(&mut engine, &format!("job{number}"), data);
        flat(&mut engine, &format!("LPUSH waiting job{number}"));
    }
    assert_eq!(compress(&mut engine), jobs);
    engine
}

fn fill_to_ceiling(engine: &mut Engine) {
    flat(engine, &format!("RAFT.SETTING MEMORY {} 0", 64 << 20));
    let fill = |key: u32| flat(engine, &format!("SETRANGE {key} 100000 x"));
    assert!((0..1000).map(fill).any(|reply| reply.starts_with("-OOM")));
}

#[test]
fn workers_drain_a_store_at_any_limit_without_expanding_jobs() {
    const JOBS: usize = 10;
    for limit in ["", "maxmemory 100kb", "maxmemory-databases 0:100kb"] {
        let mut engine = queue(JOBS, &text(300_000));
        match limit {
            "" => fill_to_ceiling(&mut engine),
            _ => assert_eq!(flat(&mut engine, &format!("RAFT.SETTING SET {limit}")), "+OK"),
        }
        assert!(flat(&mut engine, "RPOPLPUSH waiting active").starts_with("-OOM"), "{limit}");
        assert!(eval(&mut engine, "return redis.call('SET', 'new', 1)").contains("OOM"), "{limit}");
        (0..JOBS).for_each(|_| assert_eq!(eval(&mut engine, TAKE), ":1", "{limit}"));
        assert_eq!(flat(&mut engine, "HGET job0 result"), "300000");
        assert_eq!(engine.keyspace.compression_stats().values, JOBS);
    }
}

#[test]
fn above_maxmemory_a_script_may_start_by_taking_a_job_or_renewing_its_lock() {
    for (calls, is_allowed) in [
        ("'LMOVE', 'waiting', 'active', 'RIGHT', 'LEFT') redis.call('SET', 'new', 1", true),
        ("'BRPOPLPUSH', 'waiting', 'active', 0", true),
        ("'SET', 'lock', 'token', 'PX', 9000", true),
        ("'SET', 'lock', 'token', 'PX', 9000) redis.call('SET', 'new', 1", false),
        ("'SET', 'lock', 'other', 'PX', 9000", false),
        ("'SET', 'lasting', 'token', 'PX', 9000", false),
        ("'LPUSH', 'waiting', 'job'", false),
    ] {
        for level in Level::all() {
            let mut engine = engine();
            engine.set_level(level);
            exec(&mut engine, &["LPUSH waiting job", "SET lock token PX 99", "SET lasting token"]);
            flat(&mut engine, "RAFT.SETTING SET maxmemory 1");
            let reply = eval(&mut engine, &format!("redis.call({calls})"));
            assert_eq!(!reply.contains("OOM"), is_allowed && level == Level::HIGHEST, "{calls}");
        }
    }
}

#[test]
fn a_patch_may_take_the_largest_hash_to_the_next_size_class_at_the_ceiling() {
    let mut engine = queue(1, &[noise(1, 320_000), vec![b'x'; 700_000]].concat());
    fill_to_ceiling(&mut engine);
    let before = engine.keyspace.memory();
    let result = "redis.call('HSET', 'job0', 'log', ('x'):rep(10000))";
    take_transient();
    assert_eq!(eval(&mut engine, &format!("redis.call('LPOP', 'waiting') return {result}")), ":1");
    assert!(take_transient() <= HEADROOM_BYTES_MIN);
    assert!((60_000..70_000).contains(&(engine.keyspace.memory() - before)));
}

/// BullMQ promotes up to 1,000 delayed jobs at once, and takes no job until that succeeds.
#[test]
fn a_script_changes_more_hashes_than_it_could_expand_or_copy() {
    const JOBS: usize = 400;
    let promote =
        format!("for i = 1, {JOBS} do redis.call('HSET', 'job' .. i - 1, 'delay', 1) end");
    for is_full in [false, true] {
        let mut engine = queue(JOBS, &noise(1, 7000).repeat(4));
        if is_full {
            fill_to_ceiling(&mut engine);
        } else {
            flat(&mut engine, &format!("RAFT.SETTING MEMORY {} 0", 64 << 20));
        }
        let reply = eval(&mut engine, &format!("redis.call('LPOP', 'waiting') {promote} return 1"));
        assert_eq!(reply, ":1", "{is_full}");
        let plain = JOBS - engine.keyspace.compression_stats().values;
        assert!(plain < JOBS / 4 && (plain == 0) == is_full, "{plain}");
        assert_eq!(flat(&mut engine, &format!("HGET job{} delay", JOBS - 1)), "1");
    }
}

#[test]
fn the_undo_steps_of_patches_are_small_and_exact() {
    const JOBS: usize = 40;
    let mut engine = queue(JOBS, &noise(1, 7000).repeat(2));
    fill(&mut engine);
    assert_eq!(flat(&mut engine, "HSET job1 earlier patch"), ":1");
    let state = |it: &Engine| {
        let stored = |key: usize| {
            let value = it.keyspace.held_value(0, format!("job{key}").as_bytes());
            value.and_then(|it| it.compressed()).map(|it| it.stored.to_vec())
        };
        (Vec::from_iter((0..JOBS).map(stored)), it.keyspace.recount_memory())
    };
    let before = state(&engine);
    let all = |calls: &str| format!("for i = 1, {JOBS} do local job = 'job' .. i - 1 {calls} end ");
    let patch = all("redis.call('HINCRBY', job, 'starts', 1)");
    for then in [
        String::new(),
        patch.repeat(40),
        all("redis.call('HDEL', job, 'name') redis.call('DEL', job)"),
        all("redis.call('RENAME', job, i) redis.call('HSET', i, 'a', 1)"),
        all("redis.call('EXPIRE', job, 9) redis.call('HEXPIRE', job, 9, 'FIELDS', 1, 'name')"),
    ] {
        let stop = "while true do redis.call('HRANDFIELD', 'none', -16000000) end";
        let reply = eval(&mut engine, &format!("{patch}{then}{stop}"));
        assert!(reply.contains("instruction"), "{then:.99}: {reply}");
        assert!(state(&engine) == before, "{then:.99}");
    }
    let start = heap_bytes();
    take_transient();
    eval(&mut engine, &patch);
    let peak = (heap_bytes() + take_transient()).wrapping_sub(start).cast_signed();
    assert!(peak < (JOBS * 7000 / 2).cast_signed(), "{peak}");
}
