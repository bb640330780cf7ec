//! Scripts cannot observe addresses, earlier scripts or the CPU type.

use super::{check_script, eval};
use crate::engine::base::reply::Protocol;
use crate::engine::testing::{engine, run_words};

/// Forces a retry in a fresh state.
const FRESH: &str = "string.dump(function() end) ";

#[test]
fn no_text_contains_an_address() {
    let cases = [
        "pcall(function() return _G[{}] end)",
        "pcall(function() return _G[type] end)",
        "pcall(function() return _G[coroutine.create(function() end)] end)",
        "loadstring('x x', {})",
        "pcall(collectgarbage, {})",
    ];
    let mut engine = engine();
    for case in cases {
        let reply = eval(&mut engine, &format!("return select(2, {case})"));
        assert!(reply.contains(": 0x00000000"), "{case}: {reply}");
    }
}

/// Object keys affect when a table is rehashed, and thus which border `#` finds.
#[test]
fn the_layout_of_a_table_does_not_depend_on_addresses_or_earlier_scripts() {
    let script = "math.randomseed(1)
        local old = {string, _G, type, redis.call, cjson.encode, KEYS, cjson.null, math.floor}
        local makers = {function() return {} end, function() return function() end end,
            function() return old[math.random(#old)] end}
        local borders = {}
        for round = 1, 600 do
            local t, objects = {}, {}
            for i = 1, 12 do
                local choice = math.random(4)
                if choice == 1 then
                    objects[#objects + 1] = makers[math.random(3)]()
                    t[objects[#objects]] = 1
                elseif choice == 2 and #objects > 0 then
                    t[table.remove(objects)] = nil
                else
                    t[math.random(8)] = 1
                end
            end
            borders[round] = #t
        end
        return redis.sha1hex(table.concat(borders))";
    let earlier = [
        "return 1",
        "local t = {[math.floor] = 1, [type] = 2, [{}] = 3, [redis.call] = 4} return t[type]",
        // Enough objects to force id reuse.
        "local t = {[cjson.encode] = 1} for i = 1, 70000 do t[{}] = nil end",
    ];
    let mut engine = engine();
    let expected = eval(&mut engine, &format!("{FRESH}{script}"));
    assert!(expected.starts_with("$40"), "{expected}");
    for other in earlier {
        eval(&mut engine, other);
        assert_eq!(eval(&mut engine, script), expected, "after {other}");
    }
}

#[test]
fn next_visits_each_key_once_in_the_same_order_everywhere() {
    let script = "local t, order = {[type] = 0, [true] = -1}, {}
        for i = 1, 100 do t[i / 2], t['k' .. i], t[('k'):rep(40) .. i], t[{}] = i, i, i, i end
        for key, value in next, t do order[#order + 1], t[key] = value, nil end
        return {#order, next(t) == nil, redis.sha1hex(table.concat(order, ' '))}";
    let mut engine = engine();
    let expected = eval(&mut engine, &format!("{FRESH}{script}"));
    assert!(expected.starts_with("*3\\r\\n:402\\r\\n:1\\r\\n"), "{expected}");
    assert_eq!(eval(&mut engine, script), expected);
    assert_eq!(eval(&mut engine, script), expected);
}

/// The argument brings a fresh state close to its first collection.
#[test]
fn the_order_of_next_does_not_depend_on_garbage_collection() {
    let script = "local t, order = {}, {}
        for i = 1, 100 do t['k' .. i] = i end
        for i = 1, 100, 2 do t['k' .. i] = nil end
        for i = 1, 1000 do local _ = ('x'):rep(1000) .. i end
        for i = 99, 1, -2 do t['k' .. i] = i end
        for _, value in next, t do order[#order + 1] = value end
        return table.concat(order, ' ')";
    let argument = vec![b'x'; 6_000_000];
    let [kept, fresh] = ["", FRESH].map(|prefix| {
        let script = format!("{prefix}{script}");
        let args: [&[u8]; 4] = [b"EVAL", script.as_bytes(), b"0", &argument];
        run_words(&mut super::engine(), Protocol::Resp2, &args)
    });
    assert!(kept.starts_with(b"$291\r\n"), "{}", kept.escape_ascii());
    assert_eq!(kept, fresh);
}

#[test]
fn next_sorts_small_tables_and_libraries() {
    let script = "local seen = {}
        for key in next, {'x', 'y', b = 1, a = 1, ['a\\0'] = 1, [true] = 1, [-1] = 1, [1.5] = 1} do
            seen[#seen + 1] = tostring(key)
        end
        return table.concat(seen, ' ') .. ' ' .. next(_G) .. ' ' .. select('#', next({}))";
    let mut engine = engine();
    check_script(&mut engine, script, "$29\r\n-1 1 1.5 2 true a a\0 b ARGV 1\r\n");
}

#[test]
fn arithmetic_and_conversions_are_those_of_x86_64() {
    let cases = [
        // Fused multiply-add gives -5.5e-17: once folded by the compiler, once in the VM.
        ("1 % 0.1", "0"),
        ("tonumber('1') % tonumber('0.1')", "0"),
        ("'1' % '0.1'", "0"),
        ("('%d'):format(1e300)", "-9223372036854775808"),
        ("('%d'):format(0 / 0)", "-9223372036854775808"),
        ("('%x %x %x'):format(-1, 2^63, 2^64)", "ffffffffffffffff 8000000000000000 0"),
        ("#('%c'):format(2^32 + 65)", "0"),
        ("'<' .. ('abc'):sub(1, 1e300)", "<"),
        ("('abc'):sub(1 / 0)", "abc"),
        ("'\\200' > 'a' and 'a\\0b' < 'a\\0c' and 'a' < 'a\\0'", "true"),
    ];
    let mut engine = engine();
    for (expression, text) in cases {
        let script = format!("return tostring({expression})");
        check_script(&mut engine, &script, &format!("${}\r\n{text}\r\n", text.len()));
    }
}

#[test]
fn all_nans_look_alike() {
    let script = "local function show(n)
            return n .. ('%f'):format(n) .. struct.pack('d', n) .. cmsgpack.pack(n) .. bit.tobit(n)
        end
        local payload = struct.unpack('>d', '\\127\\248\\0\\0\\0\\0\\0\\1')
        for _, n in ipairs({-(0 / 0), math.sqrt(-1), math.log(-1), tonumber('nan'), payload}) do
            if show(n) ~= show(0 / 0) then return show(n) end
        end
        return tostring(0 / 0)";
    check_script(&mut engine(), script, "$4\r\n-nan\r\n");
}
