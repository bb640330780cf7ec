//! Native functions give the results of the Lua and C library code that they stand in for.

use super::{check_script, engine, eval};
use crate::level::Level;

#[test]
fn native_builtins_match_those_of_level_4() {
    let setup = "local function show(...)
            local out = {select('#', ...)}
            for i = 1, out[1] do out[i + 1] = tostring((select(i, ...))) end
            return table.concat(out, ' ')
        end
        local function all(t)
            local out = {} for k, v in pairs(t) do out[#out + 1] = show(k, v) end return out
        end
        local t = {}";
    let mut scripts = [
        "return all({3, 2, nil, 1, b = 1, a = 2, [true] = 1, [false] = 2, [-1.5] = 0, [t] = 1})",
        "for i = 1, 300 do t['k' .. i * 7919 % 1000], t[i * 31 % 97] = i, i end return all(t)",
        "t = {a = 1, b = 2, c = 3} local s = ''
         for k, v in pairs(t) do t.b, t.c, t.d = nil, 9, 4 s = s .. k .. v end return s",
        "local out = {} for i = 1, 70 do t['k' .. i * 37 % 71] = i out[i] = all(t) end return out",
        "for i = 1, 600 do t[-i] = i end local out = {}
         for k in pairs(t) do out[#out + 1] = k for i = 1, 20 do t[k + i] = nil end end return out",
        "local f = pairs({1}) return {show(f()), show(f()), show(f())}",
        "return {all(t), all(table), {map = {b = 1, a = 2}}}",
        "return tostring(setmetatable(t, {__tostring = function() return 'mine' end}))",
        "return {show(pcall(error, {err = 'E'})), show(pcall(error)), show(pcall(show, nil, 1))}",
        "return {{ok = 'a\\r\\nb'}, {ok = 1}, {ok = 'a', err = 'b'}, {1, ok = 'a'}, {no = 'a'}, t}",
        "return {{ok = 'a\\r\\nb'}, redis.call('PING'), t}",
    ]
    .map(String::from)
    .to_vec();
    let arguments = "|nil|false|1.5|'x'|cjson.null|t|t, nil|t, 1|t, 'x'|t, '1', 5|t, 'x', 5|t, 9, 5\
        |t, 1, 2, 3|table|table, 'concat'";
    for name in ["pairs", "next", "rawget", "tostring", "pcall", "table.insert", "table.remove"] {
        scripts.extend(arguments.split('|').map(|list| {
            format!(
                "t = {{7, 8}} return {{show(pcall(function() return 0, {name}({list}) end)), t}}"
            )
        }));
    }
    for text in ["''", "'abab.c'", "'a\\0b'", "121"] {
        for pattern in ["''", "'ab'", "'b.c'", "'c'", "'\\0b'", "'abab.cd'", "1", "'(a)(.-)$'"] {
            scripts.push(format!(
                "for _, at in ipairs{{-99, -2, 0, 1, 2, 6, 7, 8, 99}} do
                    t[#t + 1] = show(string.find({text}, {pattern}, at))
                    t[#t + 1] = show(string.find({text}, {pattern}, at, true))
                    t[#t + 1] = show(string.match({text}, {pattern}, at))
                end
                return {{t, show(string.gsub({text}, {pattern}, '<%0>'))}}"
            ));
        }
    }
    let (mut in_lua, mut native) = (engine(), engine());
    in_lua.set_level(Level::FOURTH_RELEASE);
    for script in scripts {
        let source = format!("{setup} {script}");
        let expected = eval(&mut in_lua, &source);
        assert!(!expected.starts_with('-'), "{script}: {expected}");
        assert_eq!(eval(&mut native, &source), expected, "{script}");
    }
}

/// A flag or a leading space sends a conversion through the C library.
#[test]
fn plain_conversions_match_the_c_library() {
    let script = "for _, size in ipairs({0, 1, 10, 0.5, 1e14 - 1, 1e14, 2^53, 2^63, 1e308 * 10}) do
            for _, n in ipairs({size, -size}) do
                assert(n .. '' == ('%.14g'):format(n), n)
                assert(('%d'):format(n) == ('%1d'):format(n), n)
            end
        end
        for _, s in ipairs({'', '0', '007', '0x1f', '1e3', '1 ', '1x', '1\\0x', ('9'):rep(15),
                ('9'):rep(16), ('9'):rep(30), ('a\\0'):rep(49), ('a\\0'):rep(50)}) do
            assert(tonumber(s) == tonumber(' ' .. s), s)
            assert(('%s'):format(s) == ('%-s'):format(s), s)
        end
        return 1";
    check_script(&mut engine(), script, ":1\r\n");
}
