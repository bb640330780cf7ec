//! The kept Lua state has fast paths that a fresh one lacks. No script may be able to observe the
//! difference.

use crate::engine::Engine;
use crate::engine::base::reply::Protocol;
use crate::engine::testing::{check, engine, run_line, run_words};

/// An engine in which each script that calls anything ends up in a fresh state.
fn without_allotment() -> Engine {
    let mut engine = engine();
    engine.runtime.limits.allotted_instructions = 0;
    engine
}

#[track_caller]
fn compare(scripts: &[&str]) {
    let mut engines = [engine(), without_allotment()];
    for script in scripts {
        for protocol in [Protocol::Resp2, Protocol::Resp3] {
            let args: [&[u8]; 7] = [b"EVAL", script.as_bytes(), b"2", b"a", b"b \0", b"x", b"-7"];
            let [kept, fresh] = engines.each_mut().map(|engine| run_words(engine, protocol, &args));
            let [kept, fresh] = [kept, fresh].map(|reply| reply.escape_ascii().to_string());
            assert_eq!(kept, fresh, "{script}");
        }
    }
    let [kept, fresh] = engines;
    assert_eq!(kept.keyspace.digest(), fresh.keyspace.digest());
}

#[test]
fn commands_get_the_same_arguments_and_return_the_same_values() {
    compare(&[
        "return redis.call('SET', KEYS[2], ARGV[2])",
        "return {KEYS, ARGV, #KEYS, KEYS[3] == nil}",
        "return redis.call('MSET', 'n', 1, 'f', 1.5, 'e', 1e300, 'z', -0, 't', 0.1, 'b', 2^53)",
        "return redis.call('MGET', 'n', 'f', 'e', 'z', 't', 'b', 'none')",
        "return {redis.call('INCR', 'n') + 1, redis.call('INCRBYFLOAT', 'f', 1 / 3)}",
        "return redis.call()",
        "return redis.call('GET', {})",
        "return redis.call('GET', nil)",
        "return redis.pcall('GET', true)",
        "return redis.call('NOSUCH')",
        "return redis.pcall('GET')",
        "return redis.call('INCR', KEYS[2]) + redis.call('LPUSH', KEYS[2], 1)",
        "local e = redis.pcall('LPUSH', 'n', 1) return {e.err,
         tostring(e.ignore_error_stats_update)}",
        "return {pcall(redis.call, 'LPUSH', 'n', 1)}",
        "redis.call('HSET', 'h', 'f', 1, 'g', 2) redis.setresp(3) return redis.call('HGETALL',
         'h')",
        "redis.call('SADD', 's', 'f', 1, 'g', 2) redis.setresp(3) return redis.call('SMEMBERS',
         's')",
        "redis.setresp(3) return {redis.call('ZADD', 'zs', 1.5, 'm'), redis.call('ZSCORE',
         'zs', 'm')}",
        "redis.setresp(3) return redis.call('GET', 'none') == nil",
        "redis.setresp(3) return redis.call('LOLWUT')",
        "redis.setresp(3) local t = redis.call('LOLWUT') return t.verbatim_string.format",
        "redis.call('SELECT', 3) redis.call('SET', 'k', 1) return redis.call('KEYS', '*')",
        "return {redis.acl_check_cmd('GET', 'x'), redis.acl_check_cmd('get', 'x')}",
        "return redis.acl_check_cmd('NOSUCH')",
        "return redis.acl_check_cmd()",
        "return redis.call('MGET', unpack({'n', 'f'}))",
        "local t = {} for i = 1, 5000 do t[i] = 'k' .. i end return redis.call('DEL', unpack(t))",
        "local f = redis.call return f('ECHO', 'x')",
    ]);
}

#[test]
fn a_command_can_have_as_many_arguments_as_lua_unpacks() {
    let script = "local t = {} for i = 1, 7998 do t[i] = 'k' .. i end
        return #redis.call('MGET', unpack(t))";
    for mut engine in [engine(), without_allotment()] {
        let reply = run_words(&mut engine, Protocol::Resp2, &[b"EVAL", script.as_bytes(), b"0"]);
        assert_eq!(reply, b":7998\r\n");
    }
}

#[test]
fn results_become_the_same_replies() {
    compare(&[
        "return {1, {2, {3, {4, {5, {6, {7, {8, {9, {10}}}}}}}}}}",
        "return {1, 2, nil, 4}",
        "return {nil, 2}",
        "return {1, 'x', true, false, 1.9, -1.9, 2^63, -2^63, 0/0}",
        "return {1, 2, x = 3}",
        "return {x = 3}",
        "return {1, {ok = 'fine'}, {err = 'ERR inner'}}",
        "return {[1] = 'a', [3] = 'c'}",
        "local t = {} for i = 1, 40 do t[i] = i end for i = 21, 40 do t[i] = nil end return t",
        "local t = {} t[1] = t return #redis.pcall('ECHO', 'x')",
        "return {{double = 1.5}, {map = {a = 1}}, {set = {a = true}}, {big_number = '12'}}",
        "return setmetatable({}, {__index = function() return 1 end})",
        "return {print == nil, redis}",
        "return {redis.sha1hex('x'), redis.sha1hex(5), pcall(redis.sha1hex)}",
    ]);
}

#[test]
fn scripts_cannot_distinguish_host_functions_from_lua_functions() {
    compare(&[
        "return coroutine.wrap(redis.call)('INCR', 'n')",
        "return {coroutine.resume(coroutine.create(redis.pcall), 'INCR', 'n')}",
        "return {pcall(coroutine.create, pcall)}",
        "return {pcall(coroutine.wrap, math.floor)}",
        "return {#string.dump(redis.call) > 0, pcall(string.dump, string.dump)}",
        "return {tostring(redis.call), type(redis.call), tostring(redis.call) ==
         tostring(redis.call)}",
        "local n = 0 local function f() n = n + 1 return 1 + f() end pcall(f) return n",
        "local n = 0 local function f() n = n + 1 redis.call('ECHO', 'x') return 1 + f() end
         local ok, e = pcall(f) redis.call('SET', 'depth', n) return {n, e}",
        "local function f(n) return pcall(f, n + 1) and n end return f(1)",
        "local s = '1' for i = 1, 250 do s = '(' .. s .. ')' end return {loadstring('return '
         .. s)}",
        "local function f() return f() + 1 end return f()",
        "return xpcall(function() error('x') end, function() error('y') end)",
        "redis.call('SET', 'n', 1)
         xpcall(function() string.dump(function() end) end, function() redis.call('INCR', 'n') end)
         return redis.call('GET', 'n')",
        "return (('abc'):gsub('%w', function(c) return redis.call('ECHO', c .. c) end))",
        "local t = {'c', 'a', 'b'}
         table.sort(t, function(x, y) return redis.call('ECHO', x) < redis.call('ECHO', y) end)
         return t",
    ]);
}

#[test]
fn functions_of_libraries_are_as_good() {
    let library = "#!lua name=l
        local n = 0
        local function add(keys, args) n = n + 1 return {redis.call('INCR', keys[1]), args, n} end
        redis.register_function('add', add)
        redis.register_function('fails', function(keys) return redis.call('LPUSH', keys[1], 1) end)
        redis.register_function('adds', function(keys, args) return add(keys, args) end)
        redis.register_function('registers', function() redis.register_function('x', add) end)
        redis.register_function('sees', function() return KEYS end)";
    let mut engines = [engine(), without_allotment()];
    for engine in &mut engines {
        run_words(engine, Protocol::Resp2, &[b"FUNCTION", b"LOAD", library.as_bytes()]);
    }
    for name in ["add", "ADD", "adds", "fails", "registers", "sees", "add"] {
        let args: [&[u8]; 5] = [b"FCALL", name.as_bytes(), b"1", b"k", b"x"];
        let [kept, fresh] =
            engines.each_mut().map(|engine| run_words(engine, Protocol::Resp2, &args));
        let [kept, fresh] = [kept, fresh].map(|reply| reply.escape_ascii().to_string());
        assert_eq!(kept, fresh, "{name}");
    }
}

/// The kept state runs out of instructions while charging for the reply of a command that has
/// already run.
#[test]
fn a_command_whose_reply_exceeds_the_allotment_runs_once() {
    let mut engine = engine();
    engine.runtime.limits.allotted_instructions = 5000;
    let long = "x".repeat(160_000);
    run_line(&mut engine, Protocol::Resp2, &format!("RPUSH l {long} {long} {long}"));
    check(&mut engine, "EVAL \"return #redis.call('LPOP', 'l')\" 0", ":160000\r\n");
    check(&mut engine, "LLEN l", ":2\r\n");
}

/// A fresh state charges for memory, and the kept one does not.
#[test]
fn a_script_that_fits_the_kept_state_fits_a_low_limit() {
    let script = "local s = ('x'):rep(1294) for i = 1, 12 do s = s .. s end
        for i = 1, 50000 do end return #s";
    for mut engine in [engine(), without_allotment()] {
        check(&mut engine, "RAFT.SETTING SET script-max-instructions 1000000", "+OK\r\n");
        let reply = run_words(&mut engine, Protocol::Resp2, &[b"EVAL", script.as_bytes(), b"0"]);
        assert!(reply.starts_with(b"-ERR Script was stopped: it has run for too many"));
    }
}

#[test]
fn hashes_are_charged_for_their_text() {
    let mut engine = without_allotment();
    engine.runtime.limits.instructions = 400_000;
    let script = "local s = ('x'):rep(2000) for i = 1, 1000 do redis.sha1hex(s) end";
    let reply = run_words(&mut engine, Protocol::Resp2, &[b"EVAL", script.as_bytes(), b"0"]);
    assert!(reply.starts_with(b"-ERR Script was stopped: it has run for too many"));
}

/// Each reply costs 1,000. The kept state gets through none, a fifth or two fifths of the replies.
#[test]
fn the_end_of_a_script_does_not_depend_on_how_far_the_kept_state_came() {
    let script = "for i = 1, 100 do redis.call('GET', 'long') end";
    for allotted in [0, 20_000, 40_000] {
        let mut engine = engine();
        engine.runtime.limits.allotted_instructions = allotted;
        engine.runtime.limits.instructions = 90_000;
        check(&mut engine, "SETRANGE long 15999 x", ":16000\r\n");
        let reply = run_words(&mut engine, Protocol::Resp2, &[b"EVAL", script.as_bytes(), b"0"]);
        assert!(reply.starts_with(b"-ERR Script was stopped"), "{allotted}");
    }
}

/// The fast path bails out at this result's last key.
#[test]
fn a_result_is_charged_once() {
    let mut engine = without_allotment();
    engine.runtime.limits.instructions = 190_000;
    let script = "local s, t = ('x'):rep(16000), {x = 3} for i = 1, 100 do t[i] = s end return t";
    let reply = run_words(&mut engine, Protocol::Resp2, &[b"EVAL", script.as_bytes(), b"0"]);
    assert!(reply.starts_with(b"*100\r\n"), "{}", reply[..80].escape_ascii());
}

#[test]
fn the_limit_is_a_setting_that_counts_ten_instructions_as_one_step() {
    let mut engine = engine();
    let script = |rounds: u32| format!("EVAL \"for i = 1, {rounds} do end return 1\" 0");
    check(&mut engine, &script(11_000_000), ":1\r\n");
    check(&mut engine, "RAFT.SETTING SET script-max-instructions 1000000", "+OK\r\n");
    check(&mut engine, &script(9_000_000), ":1\r\n");
    let ended = run_line(&mut engine, Protocol::Resp2, &script(11_000_000));
    assert!(ended.starts_with(b"-ERR Script was stopped: it has run for too many"));
}
