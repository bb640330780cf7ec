//! Native functions give the results of the C library code that they stand in for.

use super::{check_script, engine};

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
