//! Scripts must not be able to crash the process, create unbounded results, observe differences
//! between nodes, or leak settings to later scripts.

use mlua::Lua;

use super::super::open;
use super::{Script, check};

#[test]
fn any_number_of_arguments_is_taken() {
    let cases = [
        ("bit.bor(0, unpack(rep('1', 7900)))", "1"),
        ("#cmsgpack.pack(unpack(rep('x', 3900)))", "7800"),
        (
            "cmsgpack.pack(unpack(rep('x', 7900)))",
            "error: s:1: bad argument #0 to 'pack' (Too many arguments for MessagePack pack.)",
        ),
        ("#struct.pack(('s'):rep(7900), unpack(rep('x', 7900)))", "15800"),
        (
            "cjson.encode(unpack(rep('x', 7900)))",
            "error: s:1: bad argument #1 to 'encode' (expected 1 argument)",
        ),
        ("select('#', cmsgpack.unpack(('\\161x'):rep(7900)))", "7900"),
        ("select('#', struct.unpack(('s'):rep(7900), ('x\\0'):rep(7900)))", "7901"),
        (
            "struct.unpack(('s'):rep(9000), ('x\\0'):rep(9000))",
            "error: s:1: stack overflow (too many results)",
        ),
    ];
    check(&cases);
    // Produce more results than `unpack` can, through calls that add arguments.
    let script = Script::new();
    let more = "(function()
        local function more(n, ...)
            if n == 0 then return bit.bor(...) end
            return more(n - 1, '1', '1', '1', '1', '1', '1', '1', '1', '1', '1', ...)
        end
        return (more(2000))
    end)()";
    assert_eq!(script.eval(more), "1");
}

#[test]
fn tables_may_be_wide_and_deep() {
    let cases = [
        (
            "(function() local t = {} for i = 1, 20000 do t['k' .. i] = { 'x' } end
                return #cjson.encode(t), #cmsgpack.pack(t),
                    #cjson.encode(cjson.decode(cjson.encode(t))) end)()",
            "288895, 188897, 288895",
        ),
        ("cjson.encode_max_depth(9999), #cjson.encode(nest(3000, 1, 'a'))", "9999, 18001"),
        (
            "cjson.encode_max_depth(9999), cjson.encode(nest(3001, 1, 'a'))",
            "error: s:1: Cannot serialise, excessive nesting (3001)",
        ),
        (
            "cjson.decode_max_depth(9999), cjson.decode(('['):rep(9999))",
            "error: s:1: Found too many nested data structures (3001) at character 3001",
        ),
        (
            "cmsgpack.unpack(('\\145'):rep(9999))",
            "error: s:1: stack overflow (in function mp_decode_to_lua_array)",
        ),
        ("type(cmsgpack.unpack(('\\129\\161a'):rep(3000) .. '\\1'))", "\"table\""),
    ];
    check(&cases);
}

#[test]
fn one_byte_is_repeated_exactly_around_the_size_of_a_buffer() {
    for count in [-1, 0, 1, 8191, 8192, 8193, 16_384, 50_001] {
        let by_pairs = format!("('\\200\\200'):rep(30000):sub(1, {})", count.max(0));
        check(&[(&format!("('\\200'):rep({count}) == {by_pairs}"), "true")]);
    }
}

#[test]
fn results_are_bounded() {
    let cases = [
        (
            "(function() local s = ('x'):rep(30000000) return cjson.encode({ s, s, s }) end)()",
            "error: s:1: Cannot serialise, the result is too long",
        ),
        (
            "(function() local s = ('x'):rep(30000000) return (cmsgpack.pack(s, s, s)) end)()",
            "error: s:1: Cannot serialise, the result is too long",
        ),
        (
            "(function() local s = ('x'):rep(30000000) return (struct.pack('sss', s, s, s)) end)()",
            "error: s:1: bad argument #1 to 'pack' (format result too large)",
        ),
    ];
    check(&cases);
}

#[test]
fn results_do_not_depend_on_what_else_was_in_a_table() {
    let script = Script::new();
    let texts: Vec<String> = (0..20)
        .map(|others| {
            // The tables have different addresses each time, and occupy slots that the strings
            // would otherwise get.
            script.eval(&format!(
                "(function()
                    local t, gone = {{}}, {{}}
                    for i = 1, {others} do gone[i] = {{}} t[gone[i]] = i end
                    for i = 1, 9 do t['k' .. i] = i end
                    for i = 1, {others} do t[gone[i]] = nil end
                    t[1], t[2.5] = 'a', 'b'
                    return cjson.encode(t), cmsgpack.pack(t)
                end)()"
            ))
        })
        .collect();
    assert!(texts[0].contains(r#"{"1":"a","2.5":"b","k1":1,"k2":2"#), "{}", texts[0]);
    assert!(texts.iter().all(|text| *text == texts[0]), "{texts:?}");
    let keyed = "cmsgpack.pack({
        [{}] = 1, [{ 1 }] = 2, [{ 2 }] = 3, [print] = 4, a = 5, [true] = 6
    })";
    let first = script.eval(keyed);
    assert_eq!(first, r#""\134\195\006\161a\005\144\001\145\001\002\145\002\003\192\004""#);
    for _ in 0..20 {
        assert_eq!(Script::new().eval(keyed), first);
    }
}

#[test]
fn settings_last_for_one_script() {
    let script = Script::new();
    let set = "cjson.encode_max_depth(1), cjson.decode_max_depth(2), \
         cjson.encode_number_precision(3), \
         cjson.encode_invalid_numbers('null'), cjson.decode_invalid_numbers(false), \
         cjson.encode_keep_buffer(false), cjson.encode_sparse_array(true, 4, 5)";
    assert_eq!(script.eval(set), r#"1, 2, 3, "null", false, false, true, 4, 5"#);
    let get = "cjson.encode_max_depth(), cjson.decode_max_depth(), \
         cjson.encode_number_precision(), \
         cjson.encode_invalid_numbers(), cjson.decode_invalid_numbers(), \
         cjson.encode_keep_buffer(), cjson.encode_sparse_array()";
    assert_eq!(script.eval(get), "1000, 1000, 14, false, true, true, false, 2, 10");
    let own = "(function()
        local own = cjson.new()
        own.encode_max_depth(1)
        return cjson.encode_max_depth(), own.encode_max_depth(), pcall(own.encode, { {} })
    end)()";
    let expected = r#"1000, 1, false, "Cannot serialise, excessive nesting (2)""#;
    assert_eq!(script.eval(own), expected);
}

#[test]
fn errors_that_no_script_catches_have_the_position_of_the_caller() {
    let lua = Lua::new();
    open(&lua).unwrap();
    let cases = [
        (
            "\nreturn cjson.decode('{')",
            "user_script:2: Expected object key string but found T_END at character 2",
        ),
        (
            "local d = cjson.decode d(nil)",
            "user_script:1: bad argument #1 to 'd' (string expected, got nil)",
        ),
        (
            "local x = bit.band()",
            "user_script:1: bad argument #1 to 'band' (number expected, got no value)",
        ),
        (
            "return bit.band()",
            "user_script:1: bad argument #1 to 'band' (number expected, got no value)",
        ),
        ("return cmsgpack.unpack('\\129\\192\\1')", "table index is nil"),
    ];
    for (source, expected) in cases {
        let error = lua.load(source).set_name("@user_script").exec().unwrap_err().to_string();
        assert_eq!(error.lines().next().unwrap(), format!("runtime error: {expected}"));
    }
}

/// `#` on a table with holes shows the sizes of its parts.
#[test]
fn decoded_tables_have_the_sizes_that_they_would_grow_to() {
    let compared = "(function()
        for _, n in ipairs({1, 2, 3, 5, 8, 9, 100, 255, 256, 257, 600}) do
            for hole = 1, n, math.ceil(n / 9) do
                local t, grown = cjson.decode(cjson.encode({rep(1, n), rep({2}, n)}))[2], rep(2, n)
                t[hole], grown[hole] = nil, nil
                assert(#t == #grown, n .. ' ' .. hole)
                local holed = ('\\1'):rep(hole - 1) .. '\\192' .. ('\\1'):rep(n - hole)
                t, grown = cmsgpack.unpack(struct.pack('>BH', 220, n) .. holed), {}
                for i = 1, n do grown[i] = i ~= hole or nil end
                assert(#t == #grown, n .. ' ' .. hole)
            end
        end
        return true
    end)()";
    check(&[(compared, "true")]);
}
