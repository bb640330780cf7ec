
-- Follows the prelude in states whose functions the host calls directly.

-- Hashing a string takes longer than the few instructions of the call.
local hashed = redis.sha1hex

function redis.sha1hex(...)
    local text = ...
    charge(type(text) == "string" and 50 + #text / 4 or 50)
    return hashed(...)
end

-- Runs the main function of a script. The host catches its errors.
function start(script, keys, arguments)
    if names_count > 0 or walked ~= nil or next(metatables) ~= nil then
        reset()
    end
    base.KEYS, base.ARGV = keys, arguments
    return script()
end

reset()

