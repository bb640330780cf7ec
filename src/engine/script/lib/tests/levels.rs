//! The two bindings give the same results, and that of the released levels keeps its counts.

use super::Script;
use crate::engine::script::host::Host;
use crate::level::Level;
use crate::sys::lua::{Meter, spent};

/// The steps, units of work and bytes that an expression takes at level 4.
fn counts(expression: &str) -> [u64; 3] {
    let (script, host) = (Script::at(Level::FOURTH_RELEASE), Host::new(Level::FOURTH_RELEASE));
    let (lua, mut meter) = (&script.lua, Meter::new(true));
    host.begin(u64::MAX, 0, 0);
    lua.set_app_data(host.clone());
    lua.gc_collect().unwrap();
    lua.gc_stop();
    lua.set_memory_limit(1 << 30).unwrap();
    meter.begin();
    script.eval(expression);
    let counts = [u64::MAX - host.left(), spent(), lua.used_memory() as u64];
    meter.end(lua);
    counts
}

/// Nodes of different versions must stop a script at the same point.
#[test]
fn the_counts_of_level_4_are_fixed() {
    let cases = [
        (r#"cjson.decode('[1.5, "a\\n", {"k": [null, {}], "l": true}]')"#, [176, 2384, 52495]),
        ("cjson.encode({a = {1, 0.1, '/'}, [3] = setmetatable({}, {})})", [96, 1715, 49060]),
        ("#cjson.decode(cjson.encode(nest(300, 1, 'k')))", [14432, 38844, 233789]),
        ("cjson.new().encode_sparse_array('on', '3')", [0, 1873, 54213]),
        (
            "cmsgpack.unpack(cmsgpack.pack({1, 'a'}, {k = 1, [{}] = 2}, 3, 4, 5))",
            [352, 3210, 51413],
        ),
        ("cmsgpack.unpack_one(cmsgpack.pack(nest(9, 'x'), 1))", [336, 3564, 55411]),
        ("struct.unpack('sc0d', struct.pack('sc0d', 2, 'ab', 1))", [7, 1440, 48494]),
        ("bit.tohex(bit.bor(1, '2', 3, 4, 5)), bit.rol(1, 2)", [5, 1582, 48471]),
        ("pcall(cjson.decode, '[1,'), bit.band({})", [0, 11771, 52800]),
    ];
    assert_eq!(cases.map(|(expression, _)| (expression, counts(expression))), cases);
}

/// `#` on a table with holes shows the sizes of its parts.
#[test]
fn decoded_tables_have_the_sizes_that_they_would_grow_to() {
    let borders = "(function()
        local found = {}
        for _, n in ipairs({1, 2, 3, 5, 8, 9, 100, 255, 256, 257, 600}) do
            for hole = 1, n, math.ceil(n / 9) do
                local t = cjson.decode(cjson.encode({rep(1, n), rep({2}, n)}))[2]
                t[hole] = nil
                local holed = ('\\1'):rep(hole - 1) .. '\\192' .. ('\\1'):rep(n - hole)
                local u = cmsgpack.unpack(struct.pack('>BH', 220, n) .. holed)
                found[#found + 1] = #t .. ' ' .. #u
            end
        end
        return table.concat(found, ',')
    end)()";
    let expected = Script::at(Level::FOURTH_RELEASE).eval(borders);
    assert!(expected.starts_with("\"0 0,"), "{expected}");
    assert_eq!(Script::new().eval(borders), expected);
}
