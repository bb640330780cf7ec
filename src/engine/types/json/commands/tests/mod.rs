mod bulk;
mod dialects;

use crate::base::random::Random;
use crate::engine::Engine;
use crate::engine::base::reply::Protocol::{self, Resp2, Resp3};
use crate::engine::base::reply::Reply;
use crate::engine::command::batch::Command;
use crate::engine::command::lookup;
use crate::engine::testing::{START_MS, check, engine, exec, replicate, run_words, take_effects};
use crate::engine::types::json::dialect::Dialect;
use crate::engine::types::modules::Module;
use crate::numbers::MemberId;
use crate::sys::counting::take_largest;

const OK: &str = "+OK";
const TOO_DEEP: &str = "-ERR recursion limit exceeded";
const STOPPED: &str = "-ERR Script was stopped";
const NO_MEMORY: &str = "-OOM the request exceeds";

/// Splits the line at spaces, without regard to quotes. The reply is shown as in `replies.txt`.
fn call_in(engine: &mut Engine, protocol: Protocol, line: &str) -> String {
    let arguments: Vec<_> = line.split(' ').map(str::as_bytes).collect();
    let reply = String::from_utf8(run_words(engine, protocol, &arguments)).unwrap();
    let shown = reply.split_terminator("\r\n").filter_map(|line| match line {
        "$-1" | "_" => Some("nil"),
        _ => (!line.starts_with('$')).then_some(line),
    });
    shown.collect::<Vec<_>>().join(" ")
}

pub(in crate::engine::types::json) fn call(engine: &mut Engine, line: &str) -> String {
    call_in(engine, Resp2, line)
}

/// Asserts that a command fails with this error, and changes nothing.
#[track_caller]
fn refuses(engine: &mut Engine, line: &str, error: &str) {
    let state = |it: &Engine| (it.keyspace.digest_of_values(), it.keyspace.memory());
    let (before, reply) = (state(engine), call(engine, line));
    assert!(reply.starts_with(error), "{line:.80}: {reply:.200}");
    assert_eq!(state(engine), before, "{line:.80}");
}

/// Runs Lua statements `count` times in a script that may take a million steps.
pub(in crate::engine::types::json) fn repeat(engine: &mut Engine, count: u32, lua: &str) -> String {
    assert_eq!(call(engine, "RAFT.SETTING SET script-max-instructions 1000000"), OK);
    let script = format!("for _ = 1, {count} do {lua} end return 1");
    String::from_utf8(run_words(engine, Resp2, &[b"EVAL", script.as_bytes(), b"0"])).unwrap()
}

fn nested(depth: usize) -> String {
    format!("{}{}", "[".repeat(depth), "]".repeat(depth))
}

fn array(element: &str, len: usize) -> String {
    format!("[{}]", vec![element; len].join(","))
}

/// Runs a command by the rules of another dialect.
fn run_as(engine: &mut Engine, dialect: Dialect, words: &[&[u8]]) -> String {
    let command = Command::new(lookup(words[0]).unwrap(), 0, words[1..].iter().copied().collect());
    let (mut reply, mut random) = (Reply::default(), Random::new(7));
    engine.keyspace.settle();
    let mut context = engine.context(&mut reply, START_MS, &mut random);
    context.request.json_dialect = Some(dialect);
    context.run(&command);
    String::from_utf8(reply.buffer).unwrap()
}

/// An engine whose only voter has 64 MiB.
fn small() -> Engine {
    let mut engine = engine();
    engine.begin_batch(MemberId(1));
    assert_eq!(call(&mut engine, "RAFT.SETTING MEMORY 67108864 0"), OK);
    engine
}

#[test]
fn replies_are_those_of_redis_and_a_replica_gets_the_same_data() {
    for section in include_str!("replies.txt").split("\n== ").skip(1) {
        let (mut old, mut new, mut replica) = (engine(), engine(), engine());
        new.keyspace.record_effects(usize::MAX);
        for case in section.lines().skip(1) {
            let parts: Vec<_> = case.split(" => ").collect();
            assert_eq!(call_in(&mut old, Resp2, parts[0]), parts[1], "{case}");
            assert_eq!(call_in(&mut new, Resp3, parts[0]), parts[parts.len() - 1], "{case}");
            replicate(&mut new, &mut replica);
            for other in [&old, &replica] {
                let digest = other.keyspace.digest_of_values();
                assert_eq!(digest, new.keyspace.digest_of_values(), "{case}");
            }
        }
    }
}

#[test]
fn expanded_formats_use_the_types_of_resp3() {
    let mut engine = engine();
    call(&mut engine, r#"JSON.SET k $ {"a":[1.5,{"b":true}],"s":"x"}"#);
    for (line, expected) in [
        ("JSON.GET k FORMAT EXPAND $", "*1 *1 %2 a *2 ,1.5 %1 b #t s x"),
        ("JSON.GET k FORMAT EXPAND1 $.a[*] $.s", r#"*2 *2 ,1.5 {"b":true} *1 "x""#),
        ("JSON.ARRPOP k FORMAT EXPAND $.a", "*1 %1 b #t"),
    ] {
        assert_eq!(call_in(&mut engine, Resp3, line), expected);
    }
}

#[test]
fn numbers_are_printed_with_the_fewest_digits_that_are_exact() {
    let cases = [
        ("95", "95"),
        ("96", "96"),
        ("-129", "-129"),
        ("-9223372036854775808", "-9223372036854775808"),
        ("18446744073709551615", "18446744073709551615"),
        ("18446744073709551616", "1.8446744073709552e19"),
        ("-0", "-0.0"),
        ("1.0", "1.0"),
        ("1E2", "100.0"),
        ("1e15", "1000000000000000.0"),
        ("1e+16", "1e16"),
        ("0.00001", "0.00001"),
        ("0.000001", "1e-6"),
        ("0.1000000000000000055", "0.1"),
        ("0.30000000000000004", "0.30000000000000004"),
        ("0.10000000149011612", "0.10000000149011612"),
        ("1.7976931348623157e308", "1.7976931348623157e308"),
        ("4.9e-324", "5e-324"),
    ];
    let mut engine = engine();
    for (input, printed) in cases {
        assert_eq!(call(&mut engine, &format!("JSON.SET k $ [{input}]")), OK);
        assert_eq!(call(&mut engine, "JSON.GET k [0]"), printed);
    }
    call(&mut engine, "JSON.SET k $ 2");
    assert_eq!(call(&mut engine, "JSON.NUMPOWBY k . 0.5"), "1.4142135623730951");
    for (format, rounded) in [("FP16", "0.0999755859375"), ("BF16", "0.10009765625")] {
        call(&mut engine, &format!("JSON.SET k $ [0.1] FPHA {format}"));
        assert_eq!(call(&mut engine, "JSON.GET k [0]"), rounded);
    }
}

#[test]
fn mset_stores_all_values_in_order_or_none() {
    let mut engine = engine();
    assert_eq!(call(&mut engine, "JSON.MSET k $ {} l $ 1 k $.a [1,2] k $.a[*] 3 l $ 2"), OK);
    assert_eq!(call(&mut engine, "JSON.MGET k l ."), r#"*2 {"a":[3,3]} 2"#);
    for last in ["l $.a 1", "new $.a.b 1", "k $.a[2] 1", "k $..none 1"] {
        refuses(&mut engine, &format!("JSON.MSET new $ {{}} k $.a[*] 4 {last}"), "-ERR");
    }
}

#[test]
fn large_integers_are_found_exactly() {
    let mut engine = engine();
    call(&mut engine, "JSON.SET k $ [9223372036854775809,9223372036854775810]");
    assert_eq!(call(&mut engine, "JSON.ARRINDEX k . 9223372036854775810"), ":1");
}

#[test]
fn invalid_input_changes_nothing() {
    let mut engine = engine();
    call(&mut engine, r#"JSON.SET k $ {"a":[1],"b":[],"n":1,"o":9223372036854775807,"s":""}"#);
    call(&mut engine, "JSON.SET l $ {}");
    for value in ["", "{", "[1,]", "'a'", "1\t2", r#""\ud800""#, "1e999", "NaN", "01", "\"\n\""] {
        for command in ["SET k $", "MERGE k $", "ARRAPPEND k $.a 1", "MSET l $.a 1 k $.n"] {
            refuses(&mut engine, &format!("JSON.{command} {value}"), "-ERR");
        }
    }
    for path in ["$.", "$[", "$[]", "$...a", "$[01]", "$[::-]", "$[?()]", "$['a", "$[?(@>)]"] {
        refuses(&mut engine, &format!("JSON.DEL k {path}"), "-ERR invalid JSON path at offset");
    }
    // Each of these fails after it has changed the first match.
    refuses(&mut engine, "JSON.NUMINCRBY k $.* 1", "-ERR numeric overflow");
    refuses(&mut engine, "JSON.ARRINSERT k $.* 1 0", "-ERR index out of bounds");
    refuses(&mut engine, &format!("JSON.MSET k $.n 2 l $.a {}", nested(127)), TOO_DEEP);
    check(&mut engine, r#"JSON.SET k $ "\"\xff\"""#, "-ERR Couldn't parse as UTF-8 string\r\n");
}

#[test]
fn nesting_is_limited_however_it_grows() {
    let mut engine = engine();
    assert_eq!(call(&mut engine, &format!("JSON.SET k $ {}", nested(127))), OK);
    assert_eq!(call(&mut engine, "JSON.GET k"), nested(127));
    refuses(&mut engine, &format!("JSON.SET k $ {}", nested(128)), TOO_DEEP);
    refuses(&mut engine, &format!("JSON.SET k $ {}", nested(100_000)), TOO_DEEP);
    let innermost = format!("${}", "[0]".repeat(126));
    for (command, value) in [("SET", "[[]]"), ("MERGE", r#"{"a":{}}"#), ("ARRAPPEND", "[]")] {
        refuses(&mut engine, &format!("JSON.{command} k {innermost} {value}"), TOO_DEEP);
    }
    assert_eq!(call(&mut engine, &format!("JSON.ARRAPPEND k {innermost} 1")), "*1 :1");
}

#[test]
fn paths_are_limited_in_length_nesting_and_patterns() {
    let mut engine = engine();
    call(&mut engine, r#"JSON.SET k $ ["a"]"#);
    let get = |path: String| format!("JSON.GET k ${path}");
    let grouped = |depth| get(format!("[?{}@{}]", "(".repeat(depth), ")".repeat(depth)));
    assert_eq!(call(&mut engine, &grouped(15)), r#"["a"]"#);
    refuses(&mut engine, &grouped(16), "-ERR JSON path nests more than 16");
    refuses(&mut engine, &get(".a".repeat(16 << 10)), "-ERR JSON path is longer than 32 KiB");
    let repeated = |count: usize| get(format!("[?(@=~'a{{{count}}}')]"));
    assert_eq!(call(&mut engine, &repeated(9999)), "[]");
    refuses(&mut engine, &repeated(10_000), "-ERR regular expression in JSON path");
    let mut of_mayfly = |line: String| {
        run_as(&mut engine, Dialect::Mayfly, &Vec::from_iter(line.split(' ').map(str::as_bytes)))
    };
    // The library counts the size of its own structs, which must be the same in every build.
    let largest = (1..).map(|it| it * 10).find(|it| of_mayfly(repeated(*it)).starts_with('-'));
    assert_eq!(largest, Some(1030));
    assert!(of_mayfly(get("[?(@=~'(')]".into())).starts_with("-ERR regular expression in JSON"));
}

#[test]
fn the_work_of_a_path_is_limited() {
    let mut engine = engine();
    call(&mut engine, &format!(r#"JSON.SET k $ ["a","{}"]"#, "b".repeat(500_000)));
    assert_eq!(call(&mut engine, "JSON.DEL k $[?(@=~'a|c{900}')]"), ":1");

    // Each step of this path doubles the number of matches.
    call(&mut engine, &format!("JSON.SET k $ {}", nested(100)));
    let lua = format!("redis.pcall('JSON.DEL', 'k', '${}.x')", "[0,0]".repeat(90));
    assert!(repeat(&mut engine, 2, &lua).starts_with(STOPPED));
}

#[test]
fn a_script_pays_for_the_long_strings_and_names_that_it_touches() {
    let (mut engine, long) = (engine(), "x".repeat(20_000));
    let members: Vec<_> = (0..64).map(|it| format!(r#""{it}{long}":1"#)).collect();
    call(&mut engine, &format!("JSON.SET names $ {{{}}}", members.join(",")));
    call(&mut engine, &format!(r#"JSON.SET k $ ["{}"]"#, long.repeat(64)));
    for lua in [
        "redis.call('JSON.SET', 'names', '$.new', '1') redis.call('JSON.DEL', 'names', '$.new')",
        &format!("redis.pcall('JSON.MSET', 'k', '[0]', 1, 'k', '[0]', '{}')", nested(127)),
    ] {
        assert_eq!(repeat(&mut engine, 10, lua), ":1\r\n");
        assert!(repeat(&mut engine, 200, lua).starts_with(STOPPED), "{lua}");
    }
}

#[test]
fn a_document_is_limited_to_64_mib() {
    let mut engine = engine();
    call(&mut engine, &format!("JSON.SET k $ {}", array("0", 70)));
    let line = format!(r#"JSON.SET k $[*] "{}""#, "x".repeat(1 << 20));
    refuses(&mut engine, &line, "-ERR JSON document would exceed 64 MiB");
}

#[test]
fn a_short_command_cannot_exceed_its_memory_budget() {
    let (mut engine, text) = (small(), "x".repeat(100_000));
    call(&mut engine, &format!("JSON.SET k $ {}", array(r#"["",{}]"#, 1000)));
    take_largest();
    for line in [
        format!(r#"JSON.SET k $[*] "{text}""#),
        format!(r#"JSON.ARRAPPEND k $[*] "{text}""#),
        format!(r#"JSON.STRAPPEND k $[*][0] "{text}""#),
        format!(r#"JSON.MERGE k $[*][1] {{"{text}":1}}"#),
        format!("JSON.GET k INDENT {text}"),
    ] {
        refuses(&mut engine, &line, NO_MEMORY);
    }
    assert!(take_largest() < 16 << 20);
    let lines = ["JSON.ARRPOP k", &format!(r#"JSON.SET k $[*] ["{text}"]"#)];
    assert!(exec(&mut engine, &lines).starts_with("-EXECABORT"));
    assert_eq!(call(&mut engine, "JSON.ARRLEN k"), ":1000");
}

#[test]
fn a_full_store_still_reads_and_shrinks_documents() {
    let mut engine = engine();
    call(&mut engine, r#"JSON.SET k $ {"a":[1,2],"n":1,"s":"x"}"#);
    call(&mut engine, "RAFT.SETTING SET maxmemory 1");
    refuses(&mut engine, "JSON.SET k $.m 1", "-OOM command not allowed");
    for (line, reply) in [
        ("JSON.NUMINCRBY k .n 1", "2"),
        ("JSON.ARRPOP k .a", "2"),
        ("JSON.DEL k .s", ":1"),
        ("JSON.GET k", r#"{"a":[1],"n":2}"#),
    ] {
        assert_eq!(call(&mut engine, line), reply);
    }
}

#[test]
fn replicas_get_the_result_of_a_command_that_redis_would_get_wrong() {
    let cases = [
        ("NUMINCRBY k .a 1", ""),
        ("SET k $.a 1 NX", ""),
        ("DEL k $.none", ""),
        ("NUMINCRBY k .n 1", "NUMINCRBY k .n 1"),
        ("ARRPOP k FORMAT EXPAND $.a", "ARRPOP k $.a"),
        ("ARRAPPEND k a true", r#"SET k $["a"] [true]"#),
        ("ARRAPPEND k a 1", "ARRAPPEND k a 1"),
        ("NUMINCRBY k $.o.v[0] 0.1", r#"SET k $["o"]["v"][0] 0.6"#),
        ("MERGE k $.o.v[*] 2", r#"SET k $["o"]["v"] [2,2]"#),
        (r#"CLEAR k $.p['"'][0]"#, r#"SET k $["p"] {"\"":[0]}"#),
        ("CLEAR k $.o..*", r#"SET k $["o"]["v"] []"#),
        ("MSET k $.n 3 k $.a[0] 4", "MULTI JSON.SET k $.n 3 JSON.SET k $.a[0] 4 EXEC"),
        ("SET k $.é [5,6,7,8,9] NX", r#"SET k $["é"] [5,6,7,8,9] NX"#),
        ("DEL k $['é'][?@>8]", "DEL k $['é'][?@>8]"),
        ("DEL k $['é'][?!(@<8)]", r#"DEL k $["é"][3]"#),
        ("DEL k $['é'][:0:-1]", r#"SET k $["é"] [5]"#),
    ];
    let mut engine = engine();
    engine.keyspace.record_effects(usize::MAX);
    call(&mut engine, r#"JSON.SET k $ {"a":[1],"n":1,"o":{"v":[0.5,1.5]},"p":{"\"":[1]}}"#);
    take_effects(&mut engine, true);
    for (line, expected) in cases {
        call_in(&mut engine, Resp3, &format!("JSON.{line}"));
        let sent = take_effects(&mut engine, true).concat().join(&b' ');
        assert_eq!(str::from_utf8(&sent).unwrap().trim_start_matches("JSON."), expected);
    }
}

#[test]
fn documents_need_their_module_in_replicas() {
    let mut engine = engine();
    engine.keyspace.record_effects(usize::MAX);
    for line in ["JSON.SET k $ [1]", "JSON.ARRAPPEND k $ 2", "COPY k l"] {
        call(&mut engine, line);
        let recorded = engine.keyspace.effects().unwrap().take().unwrap();
        assert!(recorded.modules.contains(Module::Json), "{line}");
        assert!(engine.keyspace.modules().contains(Module::Json), "{line}");
    }
    call(&mut engine, "DEL k l");
    assert!(!engine.keyspace.modules().contains(Module::Json));
}
