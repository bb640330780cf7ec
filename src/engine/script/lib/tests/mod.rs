//! Tests of the libraries as scripts see them: tables of Redis 7.0's results for the same
//! expressions, and property tests.

mod bit;
mod json;
mod msgpack;
mod pack;
mod properties;
mod safety;
mod settings;

use std::sync::Arc;

use mlua::{Function, Lua};

use super::{Settings, open};

/// Formats the results of an expression, with strings quoted and escaped, and table pairs sorted by
/// their text.
const SHOW: &str = r#"
function id(...) return ... end
nul = cjson.null
function rep(v, n) local t = {} for i = 1, n do t[i] = v end return t end
function nest(n, v, k) local t = v for i = 1, n do t = { [k or 1] = t } end return t end
local function escaped(s)
    return (s:gsub('[^%w %p]', function(c) return ('\\%03d'):format(c:byte()) end))
end
local function show(v, depth)
    local kind = type(v)
    if kind == 'string' then return '"' .. escaped(v) .. '"' end
    if kind == 'number' then return ('%.17g'):format(v) end
    if kind == 'function' or kind == 'thread' or kind == 'userdata' then return kind end
    if kind ~= 'table' then return tostring(v) end
    if depth > 20 then return 'deep' end
    local pairs_shown = {}
    for k, x in pairs(v) do
        pairs_shown[#pairs_shown + 1] = show(k, depth + 1) .. '=' .. show(x, depth + 1)
    end
    table.sort(pairs_shown)
    return '{' .. table.concat(pairs_shown, ',') .. '}'
end
return function(ok, ...)
    if not ok then return 'error: ' .. tostring((...)) end
    local shown = {}
    for i = 1, select('#', ...) do shown[i] = show((select(i, ...)), 0) end
    return table.concat(shown, ', ')
end
"#;

/// A Lua state with the libraries.
struct Script {
    lua: Lua,
    settings: Arc<Settings>,
    show: Function,
}

impl Script {
    fn new() -> Self {
        let lua = Lua::new();
        let settings = open(&lua).unwrap();
        let show = lua.load(SHOW).call(()).unwrap();
        Self { lua, settings, show }
    }

    /// Evaluates `expression` in a new script and formats the results.
    fn eval(&self, expression: &str) -> String {
        self.settings.reset();
        // The call of `id` keeps the expression out of the tail position.
        let source =
            format!("local show = ... return show(pcall(function() return id({expression}) end))");
        let chunk = self.lua.load(source).set_name("@s");
        chunk.call(&self.show).unwrap_or_else(|error| panic!("{expression}: {error}"))
    }
}

fn check(cases: &[(&str, &str)]) {
    let script = Script::new();
    for (expression, expected) in cases {
        assert_eq!(script.eval(expression), *expected, "{expression}");
    }
}
