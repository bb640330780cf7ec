//! Work inside Lua's VM and libraries counts towards the limit of a script.

use super::{check_script, engine, eval};
use crate::engine::Engine;

const STOPPED: &str = "-ERR Script was stopped: it has run for too many instructions";

fn engine_with(steps: u64) -> Engine {
    let mut engine = engine();
    engine.runtime.limits.instructions = steps;
    engine.runtime.limits.allotted_instructions = steps / 4;
    engine.runtime.limits.allotted_memory = steps as usize;
    engine
}

/// Each script has few instructions and allocates little, but keeps the processor busy.
#[test]
fn hidden_work_is_charged() {
    let setup = "local function long(s) for i = 1, 16 do s = s .. s end return s end
        local s, spaces, t = long('a'), long(' '), {}";
    let scripts = [
        "for i = 1, 1000 do local _ = s .. 'x' end",
        "for i = 1, 1000 do s:sub(2) end",
        "for i = 1, 80 do s:upper() end",
        "local u = s .. 'x' for i = 1, 3000 do local _ = s < u end",
        "for i = 1, 500 do t[i] = s end table.sort(t)",
        "local n = spaces .. '1' for i = 1, 100 do local _ = n + 1 end",
        "for i = 1, 100 do tonumber(spaces, 16) end",
        "for i = 1, 5000 do local _ = 1e308 .. '' end",
        "for i = 1, 1000 do ('%.99f'):format(1e308) end",
        "for i = 1, 2000 do math.fmod(1e308, 1e-300) end",
        // The two halves of each of these doubles have the same sum, which is their hash.
        "for i = 1, 2000 do t[2^52 + i * 2^32 - i] = 1 end",
        // Each new key rehashes the table, which counts the whole array.
        "for i = 1, 8192 do t[i] = 1 end for i = 1, 2000 do t[-i] = 1 t[1 - i] = nil end",
        "for i = 1, 8192 do t[i] = 1 end for i = 1, 8192 do t[i] = nil end
         for i = 1, 2000 do next(t) end",
        "for i = 1, 4000 do t[i] = '' end for i = 1, 500 do table.concat(t) end",
        "for i = 1, 4000 do t[i] = 1 end for i = 1, 500 do table.maxn(t) end",
        "for i = 1, 4000 do t[i] = 1 end for i = 1, 500 do table.insert(t, 2^32 + 1, 1) end",
        "for i = 1, 1000 do unpack(t, 1, 7000) end",
        "local function f(...) for i = 1, 1000 do select('#', ...) end end f(unpack(t, 1, 7000))",
        "for i = 1, 90 do t = setmetatable({}, {__index = t}) end
         for i = 1, 20000 do local _ = t.x end",
        "local with = long('%0') for i = 1, 50 do (''):gsub('', with) end",
        "s:sub(1, 3000):find('a*b', 1e300)",
        "for i = 1, 100 do loadstring(spaces, 'name') end",
        "loadstring('local a return a' .. (' and a'):rep(4000))",
        "local f = loadstring('error(\"x\")', s) for i = 1, 400 do pcall(f) end",
        "local text = spaces .. '1' for i = 1, 100 do cjson.decode(text) end",
        "for i = 1, 40 do struct.size(spaces) end",
        "for i = 1, 200 do pcall(cjson.encode_keep_buffer, s) end",
        "for i = 1, 100 do t[i] = {ok = s} end return t",
    ];
    let mut metered = engine_with(250_000);
    for script in scripts {
        let source = format!("{setup} do {script} end");
        let reply = eval(&mut metered, &source);
        assert!(reply.starts_with(STOPPED), "{script}: {reply:.100}");
    }
}

#[test]
fn libraries_are_charged_little_and_still_stop() {
    let decodes = "for i = 1, 2000 do cjson.decode('[1,2,3,4,5,6,7,8]') end return 1";
    let mut engine = engine_with(250_000);
    check_script(&mut engine, decodes, ":1\r\n");
    let scripts = [
        "for i = 1, 60 do t = {t, t} end pcall(cjson.encode, t)",
        "for i = 1, 15 do t = {t, t, t, t} end pcall(cmsgpack.pack, t)",
        // The keys of this map all collide.
        "for i = 1, 3000 do t[i] = struct.pack('>BdB', 203, 2^52 + i * 2^32 - i, 1) end
         pcall(cmsgpack.unpack, struct.pack('>BH', 222, #t) .. table.concat(t))",
        "local s = (' '):rep(9999) .. 1 for i = 1, 999 do t[i] = s end pcall(bit.bor, unpack(t))",
    ];
    for script in scripts {
        let reply = eval(&mut engine, &format!("local t = {{}} {script}"));
        assert!(reply.starts_with(STOPPED), "{script}: {reply:.100}");
    }
}

#[test]
fn a_long_script_pays_for_cache_misses() {
    let walk = |stride: u32| {
        let script = format!(
            "local t, at = {{}}, 0 for i = 1, 2^19 do t[i] = (i - 1 + {stride}) % 2^19 + 1 end
             at = 1 for i = 1, 10^6 do at = t[at] end return 1"
        );
        eval(&mut engine_with(3_000_000), &script)
    };
    assert_eq!(walk(1), ":1\\r\\n");
    assert!(walk(100_003).starts_with(STOPPED));
}

/// Without the meter none of these would end in hours.
#[test]
fn a_script_is_stopped_inside_a_library_function_or_an_error_handler() {
    let scripts = [
        "local function spin() while true do end end xpcall(spin, spin)",
        "local function spin() while true do pcall(xpcall, spin, spin) end end spin()",
        "local function again() xpcall(again, again) xpcall(again, again) end again()",
        "('a'):rep(300):find(('a*'):rep(30) .. 'b', 1e300)",
        "table.insert({}, 2^31, 1)",
    ];
    let mut engine = engine_with(250_000);
    for script in scripts {
        let reply = eval(&mut engine, &format!("redis.call('INCR', 'n'); {script}"));
        assert!(reply.starts_with(STOPPED), "{script}: {reply}");
        check_script(&mut engine, "return redis.call('EXISTS', 'n')", ":0\r\n");
    }
}

#[test]
fn the_matcher_stops_searches_that_would_take_hours() {
    let mut engine = engine_with(250_000);
    for search in [
        "s:sub(1, 300):find(('a*'):rep(30) .. 'b')",
        "s:match('.-.-.-b')",
        "s:gsub('a-b', '')",
        "for _ in s:gmatch('%ba!') do end",
        "s:find(s:sub(1, 50000) .. 'b', 1, true)",
        "for i = 1, 20000 do s:find('b', 1, true) end",
        "for i = 1, 20000 do ('b'):find(s) end",
    ] {
        let reply = eval(&mut engine, &format!("local s = ('a'):rep(100000); {search}"));
        assert!(reply.starts_with(STOPPED), "{search}: {reply}");
    }
}

#[test]
fn next_and_long_keys_do_not_cost_the_size_of_the_table() {
    let scripts = [
        "for i = 1, 3000 do if next(t) == nil then n = 3000 end t['job:' .. i] = 1 end",
        "local other = {a = 1, b = 2} for i = 1, 3000 do t['job:' .. i] = 1 end
         for _, one in next, t do n = n + one next(other) end",
        // Lua's own hash reads only every ninth byte of these keys.
        "local prefix = ('k'):rep(260)
         for i = 1001, 4000 do t[prefix .. i .. '.'] = 1 n = n + 1 end",
    ];
    let mut engine = engine_with(300_000);
    for script in scripts {
        check_script(&mut engine, &format!("local t, n = {{}}, 0 {script} return n"), ":3000\r\n");
    }
}

#[test]
fn a_loop_that_ends_early_does_not_pay_for_sorting() {
    let script = "local t = {} for i = 1, 1000 do t['k' .. i] = i end
        for i = 1, 50 do for k in pairs(t) do if k == 'k1000' then break end end end return 1";
    check_script(&mut engine_with(100_000), script, ":1\r\n");
}
