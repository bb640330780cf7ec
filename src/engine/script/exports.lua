-- Ends the prelude: returns the functions that the host calls, and the script environment.

return {
    environment = environment,
    keys_of = keys_of,
    start = start,
    strengthen = strengthen,
    weaken = weaken,
    -- For function libraries.
    base = base,
    copy = copy,
    fail = fail,
    missing = missing,
    redis = redis,
    reset = reset,
    seal = seal,
    sealed = sealed,
    strings = strings,
}
