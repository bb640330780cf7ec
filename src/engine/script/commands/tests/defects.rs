//! Tests for bugs in stock Lua 5.1.5, and for scripting bugs that Redis and Valkey have fixed.
//!
//! | defect | why it is absent | test |
//! |---|---|---|
//! | CVE-2025-46817: overflow in `unpack` | `-fwrapv` keeps the range check | `ranges_*` |
//! | CVE-2025-49844: chunk name freed while parsing | the collector never runs then | `garbage_*` |
//! | CVE-2024-46981: use after free through the collector | scripts cannot drive it | `garbage_*` |
//! | CVE-2025-46819: long-string delimiter | needs 2 GiB, above the memory limit | `parser_*` |
//! | CVE-2025-46818: metatables of basic types | sealed; no `setfenv`, `newproxy` | `sandbox_*` |
//! | CVE-2022-24735, -24736: altered globals | scripts see sealed views | `sandbox_*` |
//! | CVE-2022-0543, CVE-2021-32672: `package`, debugger | neither exists | `sandbox_*` |
//! | CVE-2015-4335: bytecode | only text is loaded | `sandbox_*` |
//! | CVE-2014-5461: varargs with many parameters | fixed in `lua-src` | `stacks_*` |
//! | CVE-2021-32626: stack overflow in replies | depth limits, checked pushes | `stacks_*` |
//! | exit when a coroutine's stack cannot grow | the caller gets the error | `stacks_*` |
//! | recursion of the pattern matcher | depth limit | `stacks_*` |
//! | CVE-2024-31449: `bit.tohex` | written in safe Rust | `libraries_*` |
//! | CVE-2022-24834, CVE-2018-11218: cjson, cmsgpack | safe Rust, bounded results | `libraries_*` |
//! | CVE-2015-8080, -2018-11219, -2020-14147: struct | safe Rust, checked sizes | `libraries_*` |
//! | CVE-2025-67733: line breaks in error replies | replaced by spaces | `errors_*` |
//! | crashes on `error({})`, on results with metatables | raw access, default text | `errors_*` |
//! | `pcall` defeats SCRIPT KILL | a stop cannot be caught | `metering.rs` |
//! | string hash that skips bytes | all bytes are hashed | `metering.rs` |
//!
//! Lua states are per node and never freed or replaced while a script runs, so the races with
//! FUNCTION FLUSH ASYNC and with a replica's full sync have no counterpart. Deeply nested replies
//! need the stack of a real node, and are tested in `tests/cluster/commands/scripts.rs`.

use super::eval;
use crate::engine::testing;

/// Asserts that the reply to each script contains the text, in the kept state and in a fresh one.
#[track_caller]
fn check_everywhere(cases: &[(&str, &str)]) {
    let mut engine = testing::engine();
    for (script, expected) in cases {
        // Calling `string.dump` forces a retry in a fresh state.
        for prefix in ["", "string.dump(function() end) "] {
            let reply = eval(&mut engine, &format!("{prefix}{script}"));
            assert!(reply.contains(expected), "{prefix}{script}: {reply:.300}");
        }
    }
}

#[test]
fn ranges_do_not_overflow() {
    let too_many = "too many results to unpack";
    check_everywhere(&[
        ("return {unpack({1, 2, 3}, 0, 2147483647)}", too_many),
        ("return {unpack({1, 2, 3}, -2, 2147483647)}", too_many),
        ("return {unpack({1, 2, 3}, -2147483648, 2147483647)}", too_many),
        ("return {unpack({1, 2, 3}, -2147483648, -1)}", too_many),
        ("return {unpack({1, 2, 3}, 1, 8001)}", too_many),
        ("return select('#', unpack({}, 2147483646, 2147483647))", ":2\\r"),
        ("return select('#', unpack({}, -2147483648, -2147483648))", ":1\\r"),
        ("return select(-2147483648, 1)", "index out of range"),
        ("return select('#', select(2147483647, 1))", ":0\\r"),
        ("return {('abc'):byte(-2^63, 2^62)}", "*3\\r"),
        ("return {('x'):rep(9000):byte(1, -1)}", "string slice too long"),
        ("return ('abc'):sub(-2^63, 2^62) .. ('abc'):sub(2^62)", "$3\\r\\nabc"),
        ("return ('abc'):rep(-2147483648) .. (''):rep(2147483647)", "$0\\r"),
        ("return #('%99.99f'):format(-1e308)", ":410\\r"),
        ("return ('%100d'):format(1)", "invalid format"),
        ("return table.concat({[2147483647] = 'z'}, ',', 2147483647, 2147483647)", "$1\\r\\nz"),
        ("return table.concat({}, ',', -2147483648, 2147483647)", "invalid value (nil)"),
        ("local t = {} table.insert(t, 2147483647, 5) return t[2147483647]", ":5\\r"),
        ("return select('#', table.remove({1}, 2147483647))", ":0\\r"),
        ("return select('#', ipairs({})({}, 2147483647))", ":0\\r"),
        ("table.sort({1, 2, 3, 4, 5}, function() return true end)", "invalid order function"),
        ("error('far', 2147483647)", "-ERR far"),
    ]);
}

#[test]
fn stacks_are_bounded() {
    check_everywhere(&[
        ("local function f() return 1 + f() end return f()", "stack overflow"),
        ("local function f() return (('x'):gsub('.', f)) end return f()", "stack overflow"),
        ("local function f() coroutine.wrap(f)() end f()", "stack overflow"),
        ("local function f() table.sort({1, 2}, f) end f()", "stack overflow"),
        ("return setmetatable({}, {__index = function(t) return t[1] end})[1]", "stack overflow"),
        ("return redis.call('ECHO', unpack({}, 1, 7990))", "must be strings or integers"),
        ("return ('a'):rep(400000):find(('a?'):rep(400000), 1e300)", "pattern too complex"),
        (
            "local f = loadstring('return function(' .. ('p, '):rep(190) .. '...) return 7 end')()
             return coroutine.wrap(f)()",
            ":7\\r",
        ),
    ]);
}

#[test]
fn stacks_of_coroutines_grow_only_within_the_memory_limit() {
    let script = |count: u32| {
        format!(
            "local all = {{}}
             for at = 1, {count} do
                 all[at] = coroutine.create(function() coroutine.yield() end)
                 coroutine.resume(all[at], unpack({{}}, 1, 7000))
             end
             return #all"
        )
    };
    let mut engine = testing::engine();
    (engine.runtime.limits.memory, engine.runtime.limits.allotted_memory) = (4 << 20, 1 << 20);
    assert_eq!(eval(&mut engine, &script(3)), ":3\\r\\n");
    let reply = eval(&mut engine, &script(1000));
    assert!(reply.starts_with('-') && reply.contains("memory"), "{reply}");
}

#[test]
fn parser_input_is_bounded() {
    check_everywhere(&[
        ("return select(2, loadstring('return ' .. ('('):rep(1e5)))", "too many syntax levels"),
        ("return select(2, loadstring(('do '):rep(1e5)))", "too many syntax levels"),
        ("return select(2, loadstring(('a, '):rep(1e5) .. 'a = 1'))", "variables in assignment"),
        ("local e = ('='):rep(1e5) return loadstring('return [' .. e .. '[x]' .. e .. ']')()", "x"),
        ("return select(2, loadstring('return [' .. ('='):rep(1e5) .. '[x]]'))", "unfinished long"),
    ]);
    let mut engine = super::engine();
    let reply = eval(&mut engine, "return loadstring('return [' .. ('='):rep(2^31 - 2))");
    assert!(reply.starts_with("-ERR Script was stopped"), "{reply}");
}

#[test]
fn garbage_collection_is_out_of_reach() {
    check_everywhere(&[
        (
            "local pieces = {'return ', 'nil ', '+ 1'}
             local f = load(function() collectgarbage() return table.remove(pieces, 1) end,
                 '=' .. ('name'):rep(3))
             collectgarbage() return select(2, pcall(f))",
            "namenamename:1: attempt to perform arithmetic",
        ),
        (
            "collectgarbage('restart') collectgarbage('setpause', 0) collectgarbage('step', 1e9)
             local weak, ran = setmetatable({}, {__mode = 'v'}), 0
             weak[1] = setmetatable({}, {__gc = function() ran = 1 end})
             for i = 1, 2000 do loadstring('return ' .. i) end
             collectgarbage() return #weak + ran",
            ":1\\r",
        ),
    ]);
}

#[test]
fn sandbox_has_no_way_out() {
    check_everywhere(&[
        (
            "for _, name in ipairs({'getfenv', 'setfenv', 'newproxy', 'debug', 'package', 'require',
                 'module', 'io', 'dofile', 'loadfile', 'print'}) do
                 if rawget(_G, name) then return name end
             end return 'none'",
            "none",
        ),
        ("getmetatable('').__index = {}", "readonly table"),
        ("rawset(getmetatable(''), '__add', type)", "readonly table"),
        ("setmetatable(getmetatable(''), {})", "readonly table"),
        ("setmetatable(1, {})", "table expected, got number"),
        ("return getmetatable(cjson.null) or getmetatable(type) or getmetatable(1) or 0", ":0\\r"),
        ("setmetatable(_G, nil)", "readonly table"),
        ("redis.call = nil", "readonly table"),
        ("cjson.encode = nil", "readonly table"),
        ("loadstring('x = 1')()", "readonly table"),
        ("return select(2, loadstring(string.dump(function() end)))", "binary chunk"),
        (
            "local t = {string.dump(function() end)}
             return select(2, load(function() return table.remove(t) end))",
            "binary chunk",
        ),
    ]);
    assert!(eval(&mut testing::engine(), "\x1bLuaQ").contains("binary chunk"));
}

#[test]
fn libraries_check_sizes() {
    check_everywhere(&[
        ("return bit.tohex(65535, -2147483648)", "0000FFFF"),
        ("return struct.pack('>I2147483648', 1)", "integral size overflow"),
        ("return struct.unpack('c2147483647', 'x')", "data string too short"),
        ("return struct.unpack('b', 'x', 2^63)", "data string too short"),
        ("return struct.unpack('bc0', '\\255x')", "data string too short"),
        ("return cmsgpack.unpack('\\219\\255\\255\\255\\255x')", "Missing bytes"),
        ("return cmsgpack.unpack('\\221\\255\\255\\255\\255x')", "Missing bytes"),
        ("return cmsgpack.unpack_one('x', 2147483647)", "greater than input length"),
        ("return cjson.encode({[2147483647] = 1})", "excessively sparse"),
        ("return cjson.decode(('['):rep(2000))", "too many nested"),
    ]);
}

/// Each of these would take gigabytes outside of Lua's memory limit.
#[test]
fn libraries_do_not_copy_a_string_without_bound() {
    let mut engine = testing::engine();
    let cycle = "local s = 'z' for i = 1, 24 do s = s .. s end local t = {[s] = 1} t.a = t";
    for encode in ["cjson.encode", "cmsgpack.pack"] {
        let reply = eval(&mut engine, &format!("{cycle} return {encode}(t)"));
        assert!(reply.contains("the result is too long"), "{reply:.300}");
    }
    let repeated = "local s, t = ('z'):rep(2^22), {} for i = 1, 7000 do t[i] = s end
        return redis.call('NOSUCH', 1, unpack(t))";
    assert!(eval(&mut engine, repeated).contains("too many instructions"));
}

#[test]
fn errors_are_one_well_formed_reply() {
    check_everywhere(&[
        ("return redis.error_reply('ERR a\\r\\n+OK')", "-ERR a  +OK\\r\\n"),
        ("return {{err = 'a\\r\\n+OK'}, {ok = 'b\\r\\n:1'}}", "-a  +OK\\r\\n+b  :1\\r\\n"),
        ("error('a\\r\\n+OK', 0)", "-ERR a  +OK script"),
        ("error({err = 'ERR a\\r\\n+OK'})", "-ERR a  +OK script"),
        ("error({})", "-ERR unknown error"),
        ("error({err = {}})", "-ERR unknown error"),
        ("error()", "-ERR nil"),
        ("return setmetatable({}, {__index = function() error('no') end})", "*0\\r"),
    ]);
}
