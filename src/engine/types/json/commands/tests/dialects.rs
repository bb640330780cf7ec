//! The same write by the rules of each source.

use super::{call, refuses, run_as};
use crate::engine::Engine;
use crate::engine::base::reply::Protocol::Resp2;
use crate::engine::handlers::import::tests::unit;
use crate::engine::state::sharding::tests::transfer::Transfer;
use crate::engine::testing::{engine, run_line, walked};
use crate::engine::types::json::dialect::Dialect;

fn importing(mut engine: Engine) -> Engine {
    call(&mut engine, "RAFT.IMPORT FOLLOW host 6379 user secret");
    call(&mut engine, "RAFT.IMPORT ATTACH 7");
    engine
}

/// Quotes each argument, and turns `␣` into a space.
fn quoted(line: &str) -> String {
    let quote = |it: &str| format!("\"{}\"", it.replace('\\', "\\\\").replace('"', "\\\""));
    line.split(' ').map(quote).collect::<Vec<_>>().join(" ").replace('␣', " ")
}

fn result(rules: &str, document: &str, command: &str) -> String {
    let mut engine = engine();
    run_line(&mut engine, Resp2, &quoted(&format!("JSON.SET k $ {document}")));
    let command = quoted(&format!("JSON.{command}"));
    let has_failed = if rules == "client" {
        run_line(&mut engine, Resp2, &command).starts_with(b"-")
    } else {
        let (module, version) = rules.parse().map_or((rules, 0), |it: u32| ("ReJSON", it));
        engine = importing(engine);
        unit(&mut engine, 7, 0, &[&format!("RAFT.IMPORT JSON {module} {version}"), &command]);
        // A real source does not send a write that has changed nothing.
        engine.import().divergence().is_some_and(|it| !it.contains("has no effect"))
    };
    let found = call(&mut engine, "JSON.GET k").replace(' ', "␣");
    if has_failed && found == document { "error".to_owned() } else { found }
}

#[test]
fn a_write_follows_the_rules_of_its_origin() {
    for case in include_str!("dialects.txt").split("\n\n").skip(1) {
        let mut lines = case.lines();
        let (document, command) = lines.next().unwrap().split_once(' ').unwrap();
        for (origins, expected) in lines.map(|it| it.split_once(" => ").unwrap()) {
            for rules in origins.split_whitespace() {
                assert_eq!(result(rules, document, command), expected, "{command} by {rules}");
            }
        }
    }
}

#[test]
fn an_import_stops_at_a_write_that_may_have_created_a_path() {
    // Whether it stops if the source's setting is off, and if it may be on.
    for (command, stops) in [
        ("SET k $.x.y 1", [true, true]),
        ("SET new $.x 1", [true, true]),
        ("MERGE k $.x.y 1", [true, true]),
        ("ARRAPPEND k $.x 1", [true, true]),
        ("ARRINSERT k $.x 0 1", [true, true]),
        ("STRAPPEND k $.x \"s\"", [true, true]),
        ("NUMINCRBY k $.x 1", [true, true]),
        ("MSET k $.s 1 k $.x.y 1", [false, true]),
        ("MSET k $ {} k $.a.n 1", [false, true]),
        ("SET k $.*.n 2", [false, true]),
        ("NUMINCRBY k $.*.n 2", [false, true]),
        ("SET k $.*.n 2 XX", [false, false]),
        ("SET k $.a.n 1", [false, false]),
        ("SET k $.b.n 1", [false, false]),
        ("MSET k $.b.n 1 new $ 1", [false, false]),
        ("MERGE k $.a {}", [false, false]),
        ("MERGE k $.x null", [false, false]),
        ("NUMINCRBY k $.a.n 0", [false, false]),
        ("STRAPPEND k $.s \"\"", [false, false]),
        ("DEL k $.x.y", [false, false]),
    ] {
        for (mode, stops) in ["JSON ReJSON 81200", "DEEPPATHS"].into_iter().zip(stops) {
            let mut engine = importing(engine());
            let document = quoted(r#"JSON.SET k $ {"a":{"n":1},"b":{},"s":""}"#);
            let write = quoted(&format!("JSON.{command}"));
            unit(&mut engine, 7, 0, &[&format!("RAFT.IMPORT {mode}"), &document, &write]);
            assert_eq!(engine.import().state() == "failed", stops, "{command} after {mode}");
        }
    }
}

#[test]
fn a_dialect_lasts_for_one_unit() {
    let (mut engine, announce) = (importing(engine()), "RAFT.IMPORT JSON ReJSON 20808");
    refuses(&mut engine, announce, "-ERR syntax error");
    unit(&mut engine, 7, 0, &[announce, "JSON.SET k $ [1]"]);
    assert_eq!(call(&mut engine, "JSON.GET k $[0,-9]"), "[1]");
    unit(&mut engine, 7, 1, &["JSON.DEL k $[-9]"]);
    assert_eq!(call(&mut engine, "EXISTS k"), ":0");
}

#[test]
fn a_shard_replays_a_migration_by_the_rules_of_mayfly() {
    let (mut transfer, mut source) = (Transfer::of_nearly_all_slots(), engine());
    let accepted = transfer.shards.b.sharding.shard().unwrap().clone();
    call(&mut source, "JSON.SET k $ [1,2]");
    transfer.restart(source, &accepted);
    transfer.synchronize();
    assert_eq!(
        run_as(&mut transfer.shards.a, Dialect::Mayfly, &[b"JSON.DEL", b"k", b"$[-9]"]),
        ":1\r\n"
    );
    transfer.synchronize();
    let [source, target] = [&mut transfer.shards.a, &mut transfer.shards.b].map(|it| {
        it.keyspace.begin_walk();
        walked(it)
    });
    assert_eq!(target, source);
}
