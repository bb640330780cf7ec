//! Scripts see the behaviour of Redis 8.8.

use super::{engine, eval};
use crate::engine::Engine;
use crate::engine::testing::check;

/// The value of a Lua expression as text, or its error without the position.
fn shown(engine: &mut Engine, expression: &str) -> String {
    let script = format!(
        "local _, value = pcall(function() return ({expression}) end)
         return {{ok = (tostring(value):gsub('^user_script:%d+: ', ''))}}"
    );
    let reply = eval(engine, &script);
    reply[1..reply.len() - 4].replace('\\', "")
}

#[track_caller]
fn check_values(cases: &[(&str, &str)]) {
    let mut engine = engine();
    for (expression, expected) in cases {
        assert_eq!(shown(&mut engine, expression), *expected, "{expression}");
    }
}

#[test]
fn numbers_become_the_same_arguments_in_lua_and_the_evaluator() {
    let cases = [
        ("19.99", "19.99"),
        ("1e-5", "0.00001"),
        ("1e17", "100000000000000000"),
        ("2^62", "4611686018427387904"),
        ("2^63", "9223372036854776000"),
        ("-1.5e300", "-1.5e+300"),
        ("tonumber('-0.0')", "0"),
        ("-1 / 0", "-inf"),
        ("0 / 0", "-nan"),
    ];
    let mut engine = engine();
    for (number, text) in cases {
        // The evaluator, the kept state and a fresh state.
        for start in ["", "local _ = string ", "string.dump(function() end) "] {
            let script = format!("{start}return redis.call('ECHO', {number})");
            super::check_script(&mut engine, &script, &format!("${}\r\n{text}\r\n", text.len()));
        }
    }
}

#[test]
fn scripts_see_a_standalone_server() {
    let no_aof = "ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.";
    check_values(&[
        ("redis.REDIS_VERSION .. ' ' .. redis.REDIS_VERSION_NUM", "8.8.0 526336"),
        ("redis.call('INFO'):match('redis_version:(%S+)')", "8.8.0"),
        ("redis.call('LOLWUT'):match('ver. (%S+)')", "8.8.0"),
        ("server.VALKEY_VERSION", "9.1.0"),
        ("redis.VALKEY_VERSION", "nil"),
        ("server.call('ECHO', 'x')", "x"),
        ("redis.call('WAIT', 2, 0)", "0"),
        ("redis.call('WAIT', 0, -1)", "ERR timeout is negative"),
        ("table.concat(redis.call('WAITAOF', 0, 1, 0))", "00"),
        ("redis.call('WAITAOF', 1, 0, 0)", no_aof),
        ("#redis.call('COMMAND', 'INFO', 'WAIT')[1][3]", "0"),
        ("redis.call('CLUSTER', 'INFO')", "ERR This instance has cluster support disabled"),
    ]);
}

#[test]
fn the_standard_library_follows_redis() {
    let count = "(function() local n = 0
        for _, v in pairs({[{}] = 1, [{}] = 2, [type] = 4, a = 8}) do n = n + v end
        return n end)()";
    check_values(&[
        (count, "15"),
        // Whether a key was ever in the table would depend on when garbage was collected.
        ("next({a = 1, c = 1}, 'b')", "c"),
        ("(function(t) t.a = nil return next(t, 'a') end)({a = 1, c = 1})", "c"),
        ("getmetatable('').__index == string", "true"),
        ("pcall(function() getmetatable('').__index = 1 end)", "false"),
        ("math.random(2^32 + 5, 2^32 + 5)", "4294967301"),
        ("redis.log(4, 'x')", "ERR Invalid log level."),
    ]);
}

#[test]
fn objects_as_keys_have_the_same_order_in_every_state() {
    let script = "local t, order = {[type] = 'f', a = 'a', [string] = 's'}, {}
        for i = 1, 40 do t[{}] = i end
        for _, value in pairs(t) do order[#order + 1] = value end
        return table.concat(order, ' ')";
    let mut engine = engine();
    let expected = eval(&mut engine, &format!("string.dump(function() end) {script}"));
    assert!(expected.starts_with("$116\\r\\na "), "{expected}");
    for _ in 0..2 {
        assert_eq!(eval(&mut engine, script), expected);
    }
}

#[test]
fn decoded_arrays_can_stay_arrays() {
    let marked = "setmetatable({1, a = 2}, {__is_cjson_array = true})";
    check_values(&[
        ("type(cjson.new().decode_array_with_array_mt)", "function"),
        (&format!("cjson.encode({marked})"), "[1]"),
        ("cjson.encode({1, [2^31] = 2})", r#"{"1":1,"2147483648":2}"#),
    ]);
    let mut engine = engine();
    let on = "cjson.decode_array_with_array_mt(true) and";
    for (expression, expected) in [
        (format!("{on} cjson.encode(cjson.decode('[[],{{}},[1]]'))"), "[[],{},[1]]"),
        // The setting lasts for one script.
        ("cjson.encode(cjson.decode('[]'))".to_owned(), "{}"),
        (format!("{on} getmetatable(cjson.decode('[]')).__is_cjson_array"), "true"),
        (format!("{on} cjson.encode(setmetatable(cjson.decode('[]'), nil))"), "{}"),
        (
            format!("{on} rawset(getmetatable(cjson.decode('[]')), '__mode', 'v')"),
            "Attempt to modify a readonly table",
        ),
    ] {
        assert_eq!(shown(&mut engine, &expression), expected, "{expression}");
    }
}

#[test]
fn the_clock_advances_with_the_work_of_a_script() {
    let elapsed =
        "(function(start) for i = 1, 1e5 do end return os.clock() > start end)(os.clock())";
    check_values(&[(elapsed, "true")]);
    let script = "for i = 1, 50 do redis.call('INCR', 'n') end
        local start, rounds = os.clock(), 0
        while os.clock() - start < 0.01 do rounds = rounds + 1 end
        return redis.call('SET', 'clock', rounds .. ('%.9f'):format(os.clock()))";
    // The kept states get through different numbers of commands, and have different pasts.
    let digests = [0, 300, 300_000].map(|allotted| {
        let mut engine = engine();
        engine.runtime.limits.allotted_instructions = allotted;
        eval(&mut engine, &format!("return #('x'):rep({allotted})"));
        assert_eq!(eval(&mut engine, script), r"+OK\r\n");
        check(&mut engine, "GET n", "$2\r\n50\r\n");
        engine.keyspace.digest()
    });
    assert_eq!(digests, [digests[0]; 3]);
}
