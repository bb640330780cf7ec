
-- Part of the prelude from level 5 on: the most used functions are those of `src/build/builtins.c`.

do
    local native = host.builtins(sealed, ordered_next, base.tostring, pcall, caught)
    keys_of, pairs, host.freeze = native.keys_of, native.pairs, native.freeze
    base.next, base.pairs, base.pcall = native.next, native.pairs, native.pcall
    base.rawget, base.tostring = native.rawget, native.tostring
    tables.insert, tables.remove = native.insert, native.remove
    strings.find = native.find
end

-- Like `reset`, but allocates nothing if the last script has left no trace.
function host.reset_if_used()
    if names_count > 0 or walked ~= nil or next(metatables) ~= nil then
        reset()
    end
end

