//! The kept state frees what a script leaves behind, and reuses the objects of function libraries.

use std::sync::atomic::{AtomicU32, Ordering};

use super::{check_script, engine};
use crate::engine::Engine;
use crate::engine::base::reply::Protocol;
use crate::engine::testing::{check, run_line, run_words};

/// Enough garbage for a minor collection.
const GARBAGE: &str = "local s = tostring(math.random()) while #s < 40000 do s = s .. s end";

fn load(engine: &mut Engine, body: &str) {
    let code = format!("#!lua name=l\n{body}");
    let args: [&[u8]; 4] = [b"FUNCTION", b"LOAD", b"REPLACE", code.as_bytes()];
    assert_eq!(run_words(engine, Protocol::Resp2, &args), b"$1\r\nl\r\n", "{body}");
}

fn call(engine: &mut Engine) -> String {
    run_line(engine, Protocol::Resp2, "FCALL f 0").escape_ascii().to_string()
}

#[test]
fn garbage_of_every_kind_is_freed_soon() {
    let scripts = [
        "local t = {} for i = 1, 5000 do t[i] = i .. 'x' end",
        "local t = {} for i = 1, 100 do t = {t, function() return t, i end} end",
        "coroutine.wrap(function() local t = {} coroutine.yield(function() return t end) end)()",
        // KEYS survives the collection, and with it an open upvalue of a dead coroutine.
        "coroutine.wrap(function() local t = {} KEYS[1] = function() return t end
         coroutine.yield() end)()",
        "KEYS[1] = setmetatable({{}, [{}] = 'x'}, {__mode = 'kv'}) tostring(KEYS)",
        "pcall(cjson.decode, '{') cjson.new().encode({}) loadstring('return {}')()",
        "pcall(function() redis['new' .. math.random()] = {} end)",
    ];
    let mut engine = engine();
    for script in scripts {
        let source = format!("{GARBAGE} {script} return 1");
        check_script(&mut engine, &source, ":1\r\n");
        let before = engine.runtime.bytes();
        for _ in 0..8 {
            check_script(&mut engine, &source, ":1\r\n");
            assert!(engine.runtime.bytes() < before + 200_000, "{script}");
        }
    }
}

#[test]
fn every_call_sees_its_library_as_loaded() {
    let cases = [
        ("local n = 0", "n = n + 1 return n"),
        ("local cache", "local was = cache cache = {'x' .. 1} return {was == nil, cache}"),
        ("local t = {1, {2}}", "t[1] = t[1] + 1 table.insert(t[2], 'x' .. #t[2]) return t"),
        ("local t = {3, 1, 2}", "local a = t[1] table.sort(t) return {a, table.remove(t)}"),
        ("local t = {a = 1}", "for i = 1, 99 do rawset(t, #t + 1, {}) t[{}] = i end return #t"),
        ("local t = {}", "local a = t.x setmetatable(t, {__index = {x = 1}}) return {t.x, a}"),
        ("local t = {n = 0}", "t.n = t.n + 1 error(t.n .. tostring(t))"),
        (
            "local t = {n = 0}",
            "t.n = t.n + 1 if t.n == 1 then os.clock() os.clock() end return t.n",
        ),
        ("local words = ('a b c'):gmatch('%a')", "return words()"),
        ("local k, t = {}, {} for i = 1, 9 do k[i] = {} t[k[i]] = i end", "return t[k[5]]"),
        (
            "local t = {} for i = 1, 99 do t['k' .. i] = i end
             for i = 1, 50 do t['k' .. i] = nil end",
            "for i = 50, 1, -1 do t['k' .. i] = i end
             local order = {} for _, i in next, t do order[#order + 1] = i end return order",
        ),
        ("local api = redis", "api.register_function('g', function() end)"),
        ("", "return loadstring('return KEYS')()"),
    ];
    let mut engine = engine();
    for (main, body) in cases {
        load(&mut engine, &format!("{main} redis.register_function('f', function() {body} end)"));
        let first = call(&mut engine);
        // The last of these keeps its garbage alive, which soon causes a full collection.
        for between in ["", "", "KEYS[1] = s .. s .. s .. s .. s .. s .. s .. s"] {
            check_script(&mut engine, &format!("{GARBAGE} {between}"), "$-1\r\n");
            assert_eq!(call(&mut engine), first, "{body}");
        }
    }
}

#[test]
fn a_call_skips_the_library_but_still_pays_for_it() {
    static CHECKS: AtomicU32 = AtomicU32::new(0);
    let mut engine = engine();
    engine.runtime.limits.allotted_instructions = 100_000;
    engine.runtime.show_scripts_to(|running| {
        CHECKS.fetch_add(running.is_some().into(), Ordering::Relaxed);
        false
    });
    let library = "local n = 0 for i = 1, 60000 do end
        redis.register_function('f', function(_, args)
            for i = 1, args[1] do end n = n + 1 return n
        end)";
    load(&mut engine, library);
    let mut checks_of = |line| {
        check(&mut engine, line, ":1\r\n");
        CHECKS.swap(0, Ordering::Relaxed)
    };
    assert!(checks_of("FCALL f 0 0") >= 60);
    assert!(checks_of("FCALL f 0 0") <= 1);
    // Together they exceed the allotment, and a fresh state checks every 250 instructions.
    assert!(checks_of("FCALL f 0 60000") >= 480);
}
