-- Wraps Lua's pattern matching functions, to charge for them before they run. This chunk runs once
-- per Lua state, after the prelude. From level 5 on, the matcher's own metering takes its place.
--
-- Arguments: the table of host functions, and the result of the prelude.

local host, prelude = ...

local charge, weigh, strings = host.charge, host.weigh, prelude.strings
local error, pcall, tonumber, type = error, pcall, tonumber, type
local find, gmatch, gsub, match, sub =
    string.find, string.gmatch, string.gsub, string.match, string.sub

local SPECIAL, REPEATS = "[%^%$%*%+%?%.%(%[%%%-]", "[%*%+%?%-]"

-- Lua's own errors about arguments and patterns. Any other error comes from a script's function.
local OWN = { "bad argument #", "malformed pattern", "missing '['", "invalid pattern capture",
    "invalid capture index", "unbalanced pattern", "too many captures", "unfinished capture",
    "invalid replacement value", "pattern too complex" }

local function passed(name, done, failure, ...)
    if done then
        return failure, ...
    end
    if type(failure) == "string" then
        for at = 1, #OWN do
            if sub(failure, 1, #OWN[at]) == OWN[at] then
                error((gsub(failure, "to '%?'", "to '" .. name .. "'", 1)), 3)
            end
        end
    end
    error(failure, 0)
end

local function is_text(value)
    local kind = type(value)
    return kind == "string" or kind == "number"
end

-- Charges for a match. Lua itself rejects arguments that are not strings.
local function pay(text, pattern, kind, from, times)
    if not is_text(text) or not is_text(pattern) then
        return
    end
    local length = #(text .. "")
    if kind == "plain" or kind == "find" and not find(pattern, SPECIAL) then
        charge(length / 16 + length * #(pattern .. "") / 256)
    elseif not find(pattern, REPEATS) then
        charge(length * #(pattern .. "") / 16)
    else
        weigh(text, pattern, kind, tonumber(from) or 1, tonumber(times) or -1)
    end
end

function strings.find(text, pattern, from, plain)
    pay(text, pattern, plain and "plain" or "find", from)
    return passed("find", pcall(find, text, pattern, from, plain))
end

function strings.match(text, pattern, from)
    pay(text, pattern, "match", from)
    return passed("match", pcall(match, text, pattern, from))
end

function strings.gmatch(text, pattern)
    pay(text, pattern, "gmatch")
    return passed("gmatch", pcall(gmatch, text, pattern))
end

strings.gfind = strings.gmatch

function strings.gsub(text, pattern, with, times)
    pay(text, pattern, "gsub", 1, times)
    return passed("gsub", pcall(gsub, text, pattern, with, times))
end
