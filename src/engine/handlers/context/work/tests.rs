//! The work limits of scripts, commands and transactions.

use crate::base::random::Random;
use crate::engine::Engine;
use crate::engine::base::reply::{Protocol, Reply};
use crate::engine::command::batch::{Batch, Command};
use crate::engine::command::lookup;
use crate::engine::testing::{START_MS, check, engine, run_line, run_words, words};

const STOPPED: &str = "-ERR Script was stopped: it has run for too many instructions";
const REFUSED: &str = "-ERR request exceeds the work limit";

fn eval(engine: &mut Engine, script: &str) -> String {
    let reply = run_words(engine, Protocol::Resp2, &[b"EVAL", script.as_bytes(), b"0"]);
    String::from_utf8_lossy(&reply).into_owned()
}

/// An engine with 2,000 keys, and large values of all types.
fn filled() -> Engine {
    let mut engine = engine();
    let script = "for i = 1, 2000 do
        redis.call('SET', 'key:' .. i, i) redis.call('RPUSH', 'list', i)
        redis.call('SADD', 'set', i) redis.call('HSET', 'hash', i, i)
        redis.call('GEOADD', 'zset', i / 1e6, 0, i) redis.call('PFADD', 'hll', i)
        redis.call('XADD', 'stream', 'IDMP', i, i, '*', 'f', 'v')
        redis.call('XGROUP', 'CREATE', 'stream', i, '$') end
        redis.call('XGROUP', 'SETID', 'stream', 1, 0)
        redis.call('XREADGROUP', 'GROUP', 1, 'c', 'STREAMS', 'stream', '>')
        redis.call('SETRANGE', 'string', 1e6, 'x') redis.call('SETRANGE', 'short', 200, 'x')";
    assert_eq!(eval(&mut engine, script), "$-1\r\n");
    // The kept Lua state would ignore the limits that a test sets.
    engine.runtime.clear();
    engine
}

/// The steps that a command is charged in a transaction.
fn steps_of(engine: &mut Engine, line: &str) -> u64 {
    let words = words(line);
    let arguments = words[1..].iter().map(Vec::as_slice).collect();
    let command = Command::new(lookup(&words[0]).unwrap(), 0, arguments);
    let (mut outer, mut reply, mut random) = (Reply::default(), Reply::default(), Random::new(1));
    let mut context = engine.context(&mut outer, START_MS, &mut random);
    context.request.work.scope = crate::engine::base::work::Scope::Transaction;
    context.call(&command, &mut reply);
    assert!(!reply.buffer.starts_with(b"-"), "{line}: {}", reply.buffer.escape_ascii());
    context.request.work.spent()
}

/// Commands with short arguments and replies that still take long.
const SLOW: &str = "KEYS none*|SCAN 0 MATCH none COUNT 1000|RANDOMKEY|COPY set copy REPLACE|\
    SSCAN set 0 MATCH *x* COUNT 2000|HSCAN hash 0 MATCH *x* COUNT 2000|LPOS list x|LREM list 0 x|\
    ZSCAN zset 0 MATCH *x* COUNT 2000|LINSERT list BEFORE x y|SORT list LIMIT 0 1|DIGEST string|\
    SINTERCARD 2 set set|SDIFF set set|SUNIONSTORE copy set|SINTERSTORE copy set|ZDIFF 2 zset zset|\
    ZINTERCARD 2 zset set|ZUNIONSTORE copy 1 zset|ZRANGESTORE copy zset 0 -1|BITCOUNT string|\
    BITPOS string 1|BITOP NOT copy string|LCS short short LEN|PFCOUNT hll hll|PFMERGE hll|\
    GEOSEARCH zset FROMLONLAT 0 0 BYRADIUS 9 km COUNT 1|XPENDING stream 1 IDLE 9 - + 1|\
    XAUTOCLAIM stream 1 c 9 0 COUNT 200|XINFO STREAM stream|XDELEX stream DELREF IDS 1 1-1|\
    SUNIONCARD 1 set|SUNIONCARD 1 none APPROX|SDIFFCARD 2 set set|\
    XTRIM stream MAXLEN 0 ACKED|DELEX string IFDEQ 0000000000000000|INCRBYFLOAT f 1e-4000";

#[test]
fn a_loop_over_a_slow_command_is_stopped_and_undone() {
    let mut engine = filled();
    engine.runtime.limits.allotted_instructions = 5000;
    engine.runtime.limits.instructions = 20_000;
    let before = engine.keyspace.digest_of_values();
    let looped = |calls: &str| format!("redis.call('SET', 'new', 1) for i = 1, 200 do {calls} end");
    let call = |line: &str| format!("redis.pcall('{}')", line.replace(' ', "', '"));
    let grown = ["SETRANGE new 99999 x", "SETBIT new 999999 1", "BITFIELD new SET u8 #99999 1"];
    let grown = grown.map(|line| call(line) + &call("DEL new"));
    for calls in SLOW.split('|').map(call).chain(grown) {
        assert!(eval(&mut engine, &looped(&calls)).starts_with(STOPPED), "{calls}");
    }
    assert_eq!(engine.keyspace.digest_of_values(), before);
    assert_eq!(eval(&mut engine, &looped(&call("GET key:1"))), "$-1\r\n");
}

/// Uncharged, each of these would run for 15 to 100 s before the default limit stops it.
#[test]
fn each_scanned_or_returned_element_is_charged() {
    let mut engine = filled();
    engine.runtime.limits.allotted_instructions = 0;
    for (line, steps) in [
        ("KEYS *", 12_000),
        ("KEYS *x", 1500),
        ("SSCAN set 0 MATCH x COUNT 2000", 1000),
        ("HSCAN hash 0 MATCH x COUNT 2000", 1000),
        ("ZSCAN zset 0 MATCH x COUNT 2000", 1000),
        ("SMEMBERS set", 5000),
    ] {
        let script = format!("for i = 1, 10 do redis.call('{}') end", line.replace(' ', "', '"));
        for (calls, expected) in [(10, STOPPED), (20, "$-1")] {
            engine.runtime.limits.instructions = calls * steps;
            assert!(eval(&mut engine, &script).starts_with(expected), "{line}: {calls}");
        }
    }
}

#[test]
fn searches_that_end_early_cost_little() {
    let mut engine = filled();
    for line in [
        "LPOS list 2",
        "LPOS list 1999 RANK -1",
        "LINDEX list -1",
        "LINSERT list AFTER 1 x",
        "SINTERCARD 2 set set LIMIT 1",
        "ZINTERCARD 2 zset set LIMIT 1",
        "SUNIONCARD 2 set set LIMIT 1",
        "SSCAN set 0 MATCH 1*",
        "ZRANGESTORE copy zset 0 0",
        "BITCOUNT string 0 100",
        "BITPOS string 0",
        "SETBIT string 999999 1",
        "XADD stream MAXLEN 2000 * f v",
        "XPENDING stream 1 - + 1",
        "GEOSEARCH zset FROMLONLAT 90 45 BYRADIUS 1 km",
    ] {
        assert!(steps_of(&mut engine, line) <= 25, "{line}");
    }
}

/// The default limit must allow this for millions of keys.
#[test]
fn deleting_by_pattern_takes_few_steps_for_each_key() {
    for script in [
        "for _, key in ipairs(redis.call('KEYS', 'key:*')) do redis.call('DEL', key) end",
        "local cursor = '0' repeat
            local found = redis.call('SCAN', cursor, 'MATCH', 'key:*', 'COUNT', 1000)
            cursor = found[1] if found[2][1] then redis.call('UNLINK', unpack(found[2])) end
        until cursor == '0'",
    ] {
        let mut engine = engine();
        check(&mut engine, "DEBUG POPULATE 20000", "+OK\r\n");
        engine.runtime.limits.allotted_instructions = 0;
        engine.runtime.limits.instructions = 20_000 * 25;
        assert_eq!(eval(&mut engine, script), "$-1\r\n");
        check(&mut engine, "DBSIZE", ":0\r\n");
    }
}

/// The list shrinks, so a replayed command cannot be estimated again.
#[test]
fn a_replayed_command_costs_what_it_cost_when_it_ran() {
    let script = "for i = 1, 9 do redis.call('SORT', 'l', 'LIMIT', 0, 1) redis.call('LPOS', 'l', 0)
        redis.call('LTRIM', 'l', 100, -1) end";
    let passes = |allotted: u64, limit: u64| {
        let mut engine = engine();
        run_line(&mut engine, Protocol::Resp2, &format!("RPUSH l{}", " 1".repeat(1000)));
        engine.runtime.limits.allotted_instructions = allotted;
        engine.runtime.limits.instructions = limit;
        !eval(&mut engine, script).starts_with(STOPPED)
    };
    let limits: Vec<u64> = (0..100_000).collect();
    let needed = limits.partition_point(|limit| !passes(0, *limit)) as u64;
    assert!(needed > 9000);
    for allotted in [100, 3100, 5000, 9000] {
        assert!(passes(allotted, needed) && !passes(allotted, needed - 1), "{allotted}");
    }
}

#[test]
fn the_steps_do_not_depend_on_the_layout_of_the_table() {
    let (mut direct, mut shrunk) = (filled(), filled());
    check(&mut shrunk, "DEBUG POPULATE 10000 other", "+OK\r\n");
    eval(&mut shrunk, "for i = 0, 9999 do redis.call('DEL', 'other:' .. i) end");
    for line in SLOW.split('|') {
        assert_eq!(steps_of(&mut direct, line), steps_of(&mut shrunk, line), "{line}");
    }
}

#[test]
fn a_command_that_multiplies_its_arguments_by_the_data_is_refused() {
    let mut engine = filled();
    check(&mut engine, "SETRANGE string 9999999 x", ":10000000\r\n");
    let before = engine.keyspace.digest();
    for (head, repeated, count) in [
        ("SUNIONSTORE copy", "set", 150_000),
        ("SINTER", "set", 150_000),
        ("ZUNION 150000", "zset", 150_000),
        ("ZINTERSTORE copy 150000", "set", 150_000),
        ("BITOP XOR copy", "string", 20_000),
        ("PFCOUNT", "string", 1000),
        ("SORT list STORE copy", "GET key:*", 150_000),
        ("XDELEX stream DELREF IDS 300000", "1-1", 300_000),
    ] {
        let line = format!("{head}{}", format!(" {repeated}").repeat(count));
        let reply = run_line(&mut engine, Protocol::Resp2, &line);
        assert!(reply.starts_with(REFUSED.as_bytes()), "{head}");
    }
    assert_eq!(engine.keyspace.digest(), before);
}

#[test]
fn a_polygon_search_stops_at_the_limit() {
    let mut engine = filled();
    let polygon = format!("BYPOLYGON 3000{}", " -1 -1 1 -1 0 1".repeat(1000));
    assert!(steps_of(&mut engine, &format!("GEOSEARCH zset {polygon}")) > 2000 * 3000 / 20);
    let (line, mut random) = (words(&format!("copy zset {polygon}")), Random::new(1));
    let arguments = line.iter().map(Vec::as_slice).collect();
    let (mut outer, mut reply) = (Reply::default(), Reply::default());
    let mut context = engine.context(&mut outer, START_MS, &mut random);
    context.request.work.scope = crate::engine::base::work::Scope::Transaction;
    context.request.work.add(context.work_left() - 10_000);
    context.call(&Command::new(lookup(b"geosearchstore").unwrap(), 0, arguments), &mut reply);
    assert!(reply.buffer.starts_with(REFUSED.as_bytes()));
    check(&mut engine, "EXISTS copy", ":0\r\n");
}

#[test]
fn a_difference_is_linear_in_its_inputs() {
    let mut engine = filled();
    eval(&mut engine, "for i = 2, 2000 do redis.call('SADD', 's' .. i, i) end");
    let small: String = (2..=2000).map(|number| format!(" s{number}")).collect();
    for line in [format!("SDIFF set{small}{small}"), format!("ZDIFF 3999 zset{small}{small}")] {
        check(&mut engine, &line, "*1\r\n$1\r\n1\r\n");
        assert!(steps_of(&mut engine, &line) < 20_000);
    }
    check(&mut engine, "ZDIFF 4 zset s2 zset zset", "*0\r\n");
}

#[test]
fn work_that_no_estimate_shows_ends_at_the_limit() {
    let mut engine = engine();
    check(&mut engine, "RAFT.SETTING SET script-max-instructions 1000000", "+OK\r\n");
    for script in [
        "local a = ('a'):rep(1e5) redis.call('SET', a .. a, 1)
         redis.pcall('KEYS', '*?' .. a .. 'b*')",
        "redis.call('SET', 'w1', ('0'):rep(1e5)) for i = 1, 9999 do redis.call('RPUSH', 'l', 1) end
         redis.pcall('SORT', 'l', 'BY', 'w*', 'LIMIT', 0, 1)",
    ] {
        assert!(eval(&mut engine, script).starts_with(STOPPED), "{script}");
    }
}

/// Each script is stopped before its first command, and is charged a script's full limit.
#[test]
fn a_transaction_adds_up_the_work_of_its_commands() {
    let mut engine = filled();
    engine.runtime.limits.allotted_instructions = 0;
    engine.runtime.limits.instructions = 1;
    let (mut queued, mut batch) = (Batch::default(), Batch::default());
    let id = |name: &str| lookup(name.as_bytes()).unwrap();
    for _ in 0..5 {
        queued.push(id("eval"), 0, &[b"redis.call('PING')", b"0"]);
    }
    queued.push(id("lpos"), 0, &[b"list", b"1"]);
    batch.push_transaction(None, id("exec"), &queued, 6);
    batch.push(id("lpos"), 0, &[b"list", b"1"]);
    let (mut commands, mut reply) = (batch.commands(), Reply::default());
    while engine.run_next(&mut commands, &mut reply, START_MS, &mut Random::new(1)).is_some() {}
    let reply = String::from_utf8(reply.buffer).unwrap();
    assert_eq!((reply.matches(STOPPED).count(), reply.matches(REFUSED).count()), (2, 4), "{reply}");
    assert!(reply.ends_with(":0\r\n"), "the next request has a limit of its own");
}
