//! Edits of many values, compared with making them one by one and with RedisJSON's rules.

use super::{OK, TOO_DEEP, array, call, nested, refuses, repeat, run_as, small};
use crate::base::random::Random;
use crate::engine::Engine;
use crate::engine::base::reply::Protocol::Resp2;
use crate::engine::testing::{engine, run_words, take_effects};
use crate::engine::types::json::dialect::Dialect::{self, SingleEdits, Standard};
use crate::engine::types::json::path::tests::generate;
use crate::sys::counting::heap_bytes;

/// Commands with the arguments that follow the path.
const EDITS: [&str; 14] = [
    "DEL",
    "DEL",
    "CLEAR",
    "TOGGLE",
    "ARRPOP 0",
    "ARRTRIM 1 2",
    "ARRAPPEND {}",
    "ARRINSERT 0 []",
    "ARRINSERT 1 7",
    "NUMINCRBY 100",
    r#"STRAPPEND "y""#,
    r#"SET {"a":[0]}"#,
    "MSET [1] k $.* [2]",
    r#"MERGE {"b":null,"z":{"y":null}}"#,
];

fn edit(engine: &mut Engine, edit: &str, path: &str) -> String {
    edit_as(engine, Standard, edit, path)
}

fn edit_as(engine: &mut Engine, dialect: Dialect, edit: &str, path: &str) -> String {
    let line = format!("JSON.{edit}");
    let mut arguments: Vec<_> = line.split(' ').map(str::as_bytes).collect();
    arguments.splice(1..1, [b"k", path.as_bytes()]);
    run_as(engine, dialect, &arguments)
}

/// Long strings make containers, some with few matches for their size and some with many.
fn store_random(random: &mut Random, engines: [&mut Engine; 2]) -> String {
    let document = generate(random, "document");
    let long = format!(r#""{}""#, "x".repeat([1, 700, 2030, 9000][random.below(4)]));
    let text = document.replace("null", &long);
    for engine in engines {
        let reply = run_words(engine, Resp2, &[b"JSON.SET", b"k", b"$", text.as_bytes()]);
        assert_eq!(reply, b"+OK\r\n");
    }
    document
}

fn state(engine: &mut Engine) -> (u128, String) {
    (engine.keyspace.digest_of_values(), call(engine, "JSON.DEBUG MEMORY k"))
}

#[test]
fn one_pass_gives_the_replies_and_data_of_single_edits() {
    let paths = ["$.*", "$.*.*", "$..*", "$..a", "$..[2,0]", "$..[?@>0]", "..*", "*.*", "..b"];
    let (mut random, mut new, mut old) = (Random::new(4), engine(), engine());
    for _ in 0..1500 {
        let document = store_random(&mut random, [&mut new, &mut old]);
        let (line, path) = (EDITS[random.below(EDITS.len())], paths[random.below(paths.len())]);
        let case = format!("{line} at {path} in {document}");
        assert_eq!(
            edit(&mut new, line, path),
            edit_as(&mut old, SingleEdits, line, path),
            "{case}"
        );
        assert_eq!(state(&mut new), state(&mut old), "{case}");
    }
}

#[test]
fn any_edit_can_be_rolled_back_and_reaches_a_replica_with_the_old_rules() {
    let (mut random, mut source, mut replica) = (Random::new(5), engine(), engine());
    let mut plain = engine();
    source.keyspace.record_effects(usize::MAX);
    for _ in 0..3000 {
        let document = store_random(&mut random, [&mut source, &mut plain]);
        let (line, path) = (EDITS[random.below(EDITS.len())], generate(&mut random, "path"));
        let case = format!("{line} at {path} in {document}");
        plain.keyspace.begin_undo();
        edit(&mut plain, line, &path);
        plain.keyspace.undo_changes();
        assert_eq!(state(&mut plain), state(&mut source), "{case}");
        edit(&mut source, line, &path);
        for command in take_effects(&mut source, true) {
            let words = Vec::from_iter(command.iter().map(Vec::as_slice));
            if !matches!(words[0], b"MULTI" | b"EXEC" | b"SELECT") {
                assert!(!run_as(&mut replica, SingleEdits, &words).starts_with('-'), "{case}");
            }
        }
        assert_eq!(state(&mut replica), state(&mut source), "{case}");
    }
}

#[test]
fn a_rebuilt_object_has_its_index_and_the_order_that_redis_leaves() {
    let members: Vec<_> = (0..900).map(|it| format!(r#""m{it}":{}"#, it % 7)).collect();
    let [new, old] = [Standard, SingleEdits].map(|dialect| {
        let mut engine = engine();
        call(&mut engine, &format!("JSON.SET k $ {{{}}}", members.join(",")));
        assert_eq!(edit_as(&mut engine, dialect, "DEL", "$[?@<2]"), ":258\r\n");
        assert_eq!(call(&mut engine, "JSON.GET k $['m700','m705']"), "[5]");
        state(&mut engine)
    });
    assert_eq!(new, old);
}

#[test]
fn the_work_is_a_few_steps_for_each_match() {
    let mut engine = engine();
    call(&mut engine, &format!("JSON.SET k $ {}", array("1", 20_000)));
    assert_eq!(repeat(&mut engine, 10, "redis.call('JSON.NUMINCRBY', 'k', '$[*]', 1)"), ":1\r\n");
    assert_eq!(call(&mut engine, "JSON.GET k"), array("11", 20_000));
    // Rebuilding the array each time would take five million steps.
    assert_eq!(repeat(&mut engine, 1000, "redis.call('JSON.SET', 'k', '$[0,9]', 1)"), ":1\r\n");

    call(&mut engine, &format!("JSON.SET k $ {}", array(r#"{"n":1}"#, 20_000)));
    let lua = r#"redis.call('JSON.MERGE', 'k', '$[*]', '{"m":2}')
        redis.call('JSON.DEL', 'k', '$[?@.m>1].n')"#;
    assert_eq!(repeat(&mut engine, 1, lua), ":1\r\n");
    assert_eq!(call(&mut engine, "JSON.GET k"), array(r#"{"m":2}"#, 20_000));
}

#[test]
fn a_rebuilt_array_takes_no_more_memory_than_is_counted() {
    let mut engine = engine();
    call(&mut engine, "JSON.SET k $ 1");
    let before = heap_bytes();
    call(&mut engine, &format!("JSON.SET k $ {}", array("1", 30_000)));
    assert_eq!(call(&mut engine, "JSON.SET k $[*] 0.1"), OK);
    assert!(heap_bytes().wrapping_sub(before) <= engine.keyspace.memory());
}

#[test]
fn a_bulk_edit_keeps_to_the_depth_and_to_maxmemory() {
    let mut engine = small();
    call(&mut engine, &format!("JSON.SET k $ {}", nested(127)));
    refuses(&mut engine, "JSON.ARRAPPEND k $..* []", TOO_DEEP);
    assert_eq!(call(&mut engine, "JSON.ARRAPPEND k ..* 1"), ":1");
    call(&mut engine, &format!("JSON.SET k $ {}", array("1", 100)));
    assert_eq!(call(&mut engine, "SETRANGE filler 8000000 x"), ":8000001");
    call(&mut engine, "RAFT.SETTING SET maxmemory 1");
    assert_eq!(call(&mut engine, "JSON.NUMINCRBY k [*] 1"), "2");
    refuses(&mut engine, "JSON.NUMINCRBY k $[*] 1000", "-OOM");
}
