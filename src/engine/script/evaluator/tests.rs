//! Compares the bytecode evaluator with Lua.

use crate::base::random::Random;
use crate::engine::Engine;
use crate::engine::base::reply::Protocol;
use crate::engine::script::Sha;
use crate::engine::testing::{check, engine, run_words};

/// Two engines. The second runs every script in Lua.
struct Twins([Engine; 2]);

impl Twins {
    fn new() -> Self {
        let mut engines = [engine(), engine()];
        engines[1].runtime.set_evaluator(false);
        Self(engines)
    }

    /// Compares replies and data. Returns whether the evaluator ran the script to completion.
    #[track_caller]
    fn run(&mut self, script: &str, protocol: Protocol) -> bool {
        self.run_with(script, protocol, b"x")
    }

    /// Like [`Twins::run`], with `last` as `ARGV[3]`.
    #[track_caller]
    fn run_with(&mut self, script: &str, protocol: Protocol, last: &[u8]) -> bool {
        self.compare(
            protocol,
            &[b"EVAL", script.as_bytes(), b"2", b"a", b"b", b"3", b"-1.5", last],
        );
        let program = self.0[0].runtime.warm.as_ref().unwrap().program(&Sha::of(script.as_bytes()));
        program.is_some_and(|it| it.backoff == 0)
    }

    /// Like [`Twins::run`], for a library that registers `callback` after running `setup`.
    #[track_caller]
    fn call(&mut self, setup: &str, callback: &str) -> bool {
        let library = format!("#!lua name=l\n{setup} redis.register_function('Name', {callback})");
        self.compare(Protocol::Resp2, &[b"FUNCTION", b"LOAD", b"REPLACE", library.as_bytes()]);
        // The first call freezes the library, and the second decodes the function.
        for _ in 0..3 {
            self.compare(
                Protocol::Resp2,
                &[b"FCALL", b"name", b"2", b"a", b"b", b"3", b"-1.5", b"x"],
            );
        }
        let vm = self.0[0].runtime.warm.as_ref().unwrap();
        let program = vm.program_of_function(&Sha::of(library.as_bytes()), "Name");
        program.is_some_and(|it| it.backoff == 0)
    }

    #[track_caller]
    fn compare(&mut self, protocol: Protocol, words: &[&[u8]]) {
        let [short, long] = self.0.each_mut().map(|engine| {
            let reply = run_words(engine, protocol, words).escape_ascii().to_string();
            (reply, engine.keyspace.digest(), engine.stats().total_commands)
        });
        assert_eq!(short, long, "{}", words.join(&b' ').escape_ascii());
    }
}

#[test]
fn typical_limiters_and_locks_run_in_the_evaluator() {
    let scripts = [
        "local n = redis.call('INCR', KEYS[1])
         if n == 1 then redis.call('EXPIRE', KEYS[1], 60) end return n",
        "if redis.call('SET', KEYS[1], ARGV[3], 'NX', 'PX', 1000) then return 1 end
         if redis.call('GET', KEYS[1]) == ARGV[3] then return redis.call('DEL', KEYS[1]) end",
        "local now, size = tonumber(redis.call('TIME')[1]), tonumber(ARGV[1])
         local had = redis.call('HMGET', KEYS[1], 'left', 'at')
         local left = math.min(size, (tonumber(had[1]) or size) + (now - (had[2] or now)) / 10)
         if left < 1 then return {0, math.ceil((1 - left) * 10)} end
         redis.call('HSET', KEYS[1], 'left', left - 1, 'at', now) return {1, math.floor(left)}",
        "local now = redis.call('TIME')[1] redis.call('ZREMRANGEBYSCORE', KEYS[1], 0, now - 60)
         local count = redis.call('ZCARD', KEYS[1])
         if count >= tonumber(ARGV[1]) then return false end
         return redis.call('ZADD', KEYS[1], now, now .. ':' .. count)",
    ];
    for script in scripts {
        let mut twins = Twins::new();
        assert!((0..6).all(|_| twins.run(script, Protocol::Resp2)), "{script}");
        assert!(twins.call("", &format!("function(KEYS, ARGV) {script} end")), "{script}");
    }
}

#[test]
fn a_function_sees_its_parameters_and_the_variables_of_its_library() {
    let mut twins = Twins::new();
    for (setup, callback, is_evaluated) in [
        ("", "function() return redis.call('INCR', 'n') end", true),
        ("", "function(k) local a return {k[2], a or 7} end", true),
        ("", "function(k, a, none) return {#k, a[3], none or 7} end", true),
        ("", "function(k, a) k = a return k[1] end", true),
        ("", "function(...) return arg[1][1] end", false),
        ("local n = 0", "function() n = n + 1 return n end", false),
        ("local tonumber = function() return 7 end", "function() return tonumber(1) end", false),
        ("", "('').len", false),
        (&format!("local {}", "x".repeat(10_000)), "function() return 1 end", true),
        (&format!("local {}", "x".repeat(20_000)), "function() return 1 end", false),
        ("", &format!("function() return '{}' end", "x".repeat(5000)), false),
    ] {
        assert_eq!(twins.call(setup, callback), is_evaluated, "{callback}");
    }
    // Only the third call reaches the global, which a function lacks.
    assert!(!twins.call("", "function() return redis.call('INCR', 'm') < 3 or ARGV[1] end"));
}

#[test]
fn a_script_that_is_left_to_lua_runs_each_command_once() {
    let ends = [
        "return redis.call('LPUSH', 'n', 1)",
        "return redis.pcall('LPUSH', 'n', 1)",
        "redis.call('SELECT', 2) redis.call('INCR', 'n') return {1, redis.call('PING')}",
        "redis.pcall('SELECT', 2, 'too many') return redis.call('INCR', 'm')",
        "local i = 0 while i < 1000 do i = i + 1 end return i",
        "local s = 'x' while #s < 100000 do s = s .. s end return #s",
        "redis.call('SETRANGE', 'long', 100000, 'x') return #redis.call('GET', 'long')",
        "return #('x'):rep(20e6)",
        "local t = {1} local u = t u[1] = 2 return t",
        &format!("return {{{}}}", "1, ".repeat(60)),
    ];
    let mut twins = Twins::new();
    for end in ends {
        assert!(!twins.run(&format!("redis.call('INCR', 'n') {end}"), Protocol::Resp2), "{end}");
    }
    check(&mut twins.0[0], "GET n", "$2\r\n10\r\n");
}

#[test]
fn the_evaluator_can_be_turned_off_and_on_between_runs() {
    let mut twins = Twins::new();
    for is_enabled in [true, false, true] {
        twins.0[0].runtime.set_evaluator(is_enabled);
        assert_eq!(twins.run("return redis.call('INCR', KEYS[1])", Protocol::Resp2), is_enabled);
    }
    check(&mut twins.0[0], "GET a", "$1\r\n3\r\n");
}

#[test]
fn the_instruction_limit_stops_the_same_scripts_with_and_without_the_evaluator() {
    const ROUNDS_MAX: usize = 20;
    let mut twins = Twins::new();
    // COMMAND is charged by the size of its arguments: about 80,000 steps for this one.
    let name = [b'x'; 20_000];
    for engine in &mut twins.0 {
        check(engine, "RAFT.SETTING SET script-max-instructions 1000000", "+OK\r\n");
    }
    let evaluated = (1..=ROUNDS_MAX).filter(|rounds| {
        let script = format!(
            "redis.call('SET', 'rounds', {rounds}) local i = 0
             repeat redis.call('COMMAND', 'INFO', ARGV[3]) i = i + 1 until i >= {rounds}"
        );
        twins.run_with(&script, Protocol::Resp2, &name)
    });
    assert!(evaluated.count() > 0);
    // Every longer script was stopped and rolled back.
    check(&mut twins.0[0], "GET rounds", "$2\r\n12\r\n");
}

/// The grammar rules for a statement (`S`), any value (`V`) and a number-like value (`N`). The
/// second list has the terminal rules.
fn forms(kind: char) -> [&'static str; 2] {
    match kind {
        'S' => [
            "x = @N|y = @V|z = @V|if @V then @S else @S end|if @V then return @V end|@S @S|\
             y, z = tonumber(@N)|redis.call('SET', 'v', @N)|redis.pcall('SET', 'w', @V)|\
             do local p, q y = q or @V end",
            "y, z = nil|redis.call('INCR', KEYS[1])|y, z = z, y|\
             do local i = 0 repeat i = i + 1 until i >= 2 x = i end",
        ],
        'V' => [
            "@N|(@N .. @N)|(@V and @V)|(@V or @V)|(not @V)|(@V == @V)|(@V ~= @V)|{@V}|{@V, @V}|\
             (@N + 0 < @N + 0)|(@N + 0 >= @N + 0)|(@V <= @V)|({@V, @V})[@N]|ARGV[@N]|(@V)[2]|\
             tostring(@N)|tonumber(@V)|(#@V)|redis.call('ECHO', @N)",
            "y|z|nil|true|false|''|'call'|KEYS[1]|KEYS[3]|ARGV[3]|ARGV|{}|redis.call('PING')|\
             server.call('MGET', 'v', 'none')|redis.pcall('GET', 'w')|math.call|'3'|' 1'|'0x10'|\
             '1e2'|'-'|'.'|'1-'",
        ],
        _ => [
            "(@N + @N)|(@N - @N)|(@N * @N)|(@N / @N)|(@N % @N)|(- @N)|tonumber(@N)|\
             math.floor(@N)|math.ceil(@N)|math.min(@N, @N)|math.max(@N, @N)",
            "x|0|1|2|3|-7|0.1|1e14|99999999999999|1e308|'-0'|'007'|'.5'|'5.'|'9007199254740993'|\
             ARGV[1]|ARGV[2]|#KEYS|redis.call('INCR', KEYS[2])",
        ],
    }
}

/// Replaces each `@` and the letter after it with a rule of that kind.
fn expand(form: &str, depth: usize, random: &mut Random) -> String {
    let mut parts = form.split('@');
    let mut text = parts.next().unwrap().to_owned();
    for part in parts {
        let ends = random.below(5) < depth;
        let forms: Vec<_> =
            forms(part.chars().next().unwrap())[usize::from(ends)].split('|').collect();
        text += &expand(forms[random.below(forms.len())], depth + 1, random);
        text += &part[1..];
    }
    text
}

#[test]
fn random_scripts_end_as_in_lua() {
    const COUNT: usize = 4000;
    let seed = support::rng::simulation_seeds(1..2).start;
    let (mut twins, mut random) = (Twins::new(), Random::new(seed));
    let taken = (0..COUNT).filter(|number| {
        let script = expand("local y, z local x = 2 @S return @V", 0, &mut random);
        twins.run(&script, [Protocol::Resp2, Protocol::Resp3][number % 2])
    });
    let taken = taken.count();
    assert!((COUNT / 4..COUNT).contains(&taken), "{taken} scripts took the shortcut");
}

#[test]
fn random_functions_end_as_in_lua() {
    const COUNT: usize = 500;
    let (mut twins, mut random) = (Twins::new(), Random::new(2));
    let form = "function(KEYS, ARGV) local y, z local x = 2 @S return @V end";
    let taken = (0..COUNT).filter(|_| twins.call("", &expand(form, 0, &mut random))).count();
    assert!((COUNT / 4..COUNT).contains(&taken), "{taken} functions took the shortcut");
}
