
-- Ends the library environment in states whose functions the host calls directly.

-- The callback of the current call.
local called

-- Runs the main function of a library, then the function with this lower-case name. The host
-- catches their errors.
local function enter(main, keys, arguments, names)
    logs, called = false, nil
    reset()
    base.KEYS, base.ARGV = nil, nil
    callbacks, functions = {}, {}
    show(loading)
    loads = true
    main()
    loads = false
    called = callbacks[names[1]]
    show(running)
    return called(keys, arguments)
end

local function last_called()
    return called
end

return { environment = environment, load = load, enter = enter, last_called = last_called }
