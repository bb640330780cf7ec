
-- Ends the library environment from level 5 on, where a library need not run again for each call.

local reset_if_used = host.reset_if_used

-- The callback of the current call.
local called

local function call_in(registered, keys, arguments, names)
    reset_if_used()
    -- Code from `loadstring` sees the environment of scripts.
    base.KEYS, base.ARGV = nil, nil
    logs, loads, called = false, false, registered[names[1]]
    if metatable.__index ~= running then
        show(running)
    end
    return called(keys, arguments)
end

local function begin_loading()
    logs, loads, called, callbacks, functions = false, true, nil, {}, {}
    show(loading)
end

-- Runs the main function of a library, then the function with this lower-case name. The host
-- catches their errors.
local function enter(main, keys, arguments, names)
    begin_loading()
    main()
    return call_in(callbacks, keys, arguments, names)
end

-- Runs the main function of a library. Returns a replacement for `enter` that skips it, if any.
local function freeze(main)
    begin_loading()
    if host.freeze(main) then
        local registered = callbacks
        return function(_, keys, arguments, names)
            return call_in(registered, keys, arguments, names)
        end
    end
end

local function last_called()
    return called
end

return {
    environment = environment,
    load = load,
    enter = enter,
    freeze = freeze,
    last_called = last_called,
}
