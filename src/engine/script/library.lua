-- The environment of function libraries, both while they load and while their functions run.
-- This chunk runs once per Lua state, after the prelude, and builds on the prelude's exports.
--
-- Arguments: the table of host functions, and the result of the prelude.
-- The host appends this chunk's return statement, which yields a table of functions.

local host, prelude = ...

local base, redis, fail = prelude.base, prelude.redis, prelude.fail
local copy, missing, reset, seal, sealed =
    prelude.copy, prelude.missing, prelude.reset, prelude.seal, prelude.sealed
local next, rawget, select, setmetatable, tostring, type, xpcall =
    next, rawget, select, setmetatable, tostring, type, xpcall
local find, lower = string.find, string.lower

-- The library's callbacks by lower-case function name, and the names, flags and descriptions of
-- its functions in registration order.
local callbacks, functions
-- Whether a library's main function is running. Only then may functions be registered.
local loads
-- Whether the library may log. It may when it is loaded, but not when it is re-run for a call.
local logs

local NAME = "ERR Library names can only contain letters, numbers, or underscores(_) and must be "
    .. "at least one character long"

local function register(name, callback, flags, description)
    if not find(name, "^[%w_]+$") then
        fail(NAME)
    end
    local key = lower(name)
    if callbacks[key] then
        fail("ERR Function already exists in the library")
    end
    callbacks[key] = callback
    functions[#functions + 1] = { name = name, flags = flags, description = description }
end

-- A number counts as a string.
local function text_of(value)
    local kind = type(value)
    return (kind == "string" or kind == "number") and tostring(value) or nil
end

local function flags_of(list)
    if type(list) ~= "table" then
        fail("ERR flags argument to redis.register_function must be a table representing function "
            .. "flags")
    end
    local given, sum, at = {}, 0, 1
    repeat
        local name = rawget(list, at)
        if name == nil then
            return sum
        end
        local flag = type(name) == "string" and host.flags[name]
        if not flag then
            fail("ERR unknown flag given")
        end
        if not given[flag] then
            given[flag] = true
            sum = sum + flag
        end
        at = at + 1
    until false
end

local NAMED = { function_name = true, callback = true, flags = true, description = true }

local function text_argument(named, field)
    local value = rawget(named, field)
    local text = text_of(value)
    if value ~= nil and not text then
        fail("ERR " .. field .. " argument given to redis.register_function must be a string")
    end
    return text
end

local function register_named(named)
    local is_unknown
    -- Key order may differ between nodes, so the error must not depend on it.
    for key in next, named do
        if not text_of(key) then
            fail("ERR named argument key given to redis.register_function is not a string")
        end
        is_unknown = is_unknown or not NAMED[key]
    end
    if is_unknown then
        fail("ERR unknown argument given to redis.register_function")
    end
    local name = text_argument(named, "function_name")
    local description = text_argument(named, "description")
    local callback, flags = rawget(named, "callback"), rawget(named, "flags")
    if callback ~= nil and type(callback) ~= "function" then
        fail("ERR callback argument given to redis.register_function must be a function")
    end
    flags = flags ~= nil and flags_of(flags) or 0
    if not name then
        fail("ERR redis.register_function must get a function name argument")
    elseif not callback then
        fail("ERR redis.register_function must get a callback argument")
    end
    register(name, callback, flags, description)
end

local api = {}
for _, name in next, { "LOG_DEBUG", "LOG_VERBOSE", "LOG_NOTICE", "LOG_WARNING", "REDIS_VERSION",
    "REDIS_VERSION_NUM" } do
    api[name] = redis[name]
end

function api.log(...)
    if logs then
        redis.log(...)
    end
end

function api.register_function(...)
    local count = select("#", ...)
    local first, callback = ...
    if not loads then
        fail("ERR redis.register_function can only be called on FUNCTION LOAD command")
    elseif count < 1 or count > 2 then
        fail("ERR wrong number of arguments to redis.register_function")
    elseif count == 1 then
        if type(first) ~= "table" then
            fail("ERR calling redis.register_function with a single argument is only applicable to "
                .. "Lua table (representing named arguments).")
        end
        return register_named(first)
    end
    local name = text_of(first)
    if not name then
        fail("ERR first argument to redis.register_function must be a string")
    elseif type(callback) ~= "function" then
        fail("ERR second argument to redis.register_function must be a function")
    end
    register(name, callback, 0)
end

setmetatable(api, { __index = missing })

-- The minimal environment for loading a library, and the one for calls, without KEYS and ARGV.
local loading, running = {}, copy(base)
loading.redis = seal(api)
loading.server = loading.redis
setmetatable(loading, { __index = missing })
setmetatable(running, { __index = missing })

local environment, metatable = seal(loading)
running._G = environment

local function show(shown)
    metatable.__index = shown
    sealed[environment] = shown
end

-- Runs the main function of a library.
local function register_all(main, run)
    reset(run)
    base.KEYS, base.ARGV = nil, nil
    callbacks, functions = {}, {}
    show(loading)
    loads = true
    local done, result = xpcall(main, host.failure)
    loads = false
    return done, result
end

-- Returns the functions that the main function of a library registers.
local function load(main)
    logs = true
    local done, result = register_all(main, nil)
    return done, done and functions or result
end

-- Runs the main function of a library, then the function with this lower-case name.
local function call(main, run, name, keys, arguments)
    logs = false
    local done, result = register_all(main, run)
    if not done then
        return done, result
    end
    local callback = callbacks[name]
    show(running)
    done, result = xpcall(function()
        return callback(keys, arguments)
    end, host.failure)
    return done, result, callback
end
