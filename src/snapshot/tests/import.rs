//! Tests that an import continues under a leader that was restored from a snapshot.

use super::*;
use crate::engine::state::import::{Origin, Phase, Reached, Unit, Upstream};

#[test]
fn a_snapshot_has_the_import_state() {
    let mut engine = Engine::new(1);
    engine.begin_entry(1, START_MS);
    run(&mut engine, 0, &[b"RAFT.IMPORT", b"FOLLOW", b"h\xff", b"6379", b"user", b"secret"]);
    run_line(&mut engine, 0, "RAFT.IMPORT ATTACH 7");
    let reached =
        Reached { phase: Phase::Following, replid: b"id".to_vec(), offset: 1 << 40, database: 15 };
    let words = Unit { session: 7, number: 0, reached }.words();
    let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
    let mut commands = Batch::default();
    let due_ms = (START_MS - 1).to_string();
    commands.push(lookup(b"set").unwrap(), 0, &[b"k", b"v", b"PXAT", due_ms.as_bytes()]);
    commands.push(lookup(b"incr").unwrap(), 0, &[b"k"]);
    let mut batch = Batch::default();
    batch.push_unit(lookup(b"raft.import").unwrap(), &words, &commands, 2);
    let mut reply = Reply::default();
    engine.run_next(&mut batch.commands(), &mut reply, START_MS, &mut Random::new(1));
    assert_eq!(reply.buffer, b"+OK\r\n");
    let mut loaded = reloaded(&mut engine, 1);
    assert_eq!(loaded.import().progress().errors, 1);
    assert_eq!(loaded.next_deadline(), None, "the source says when keys go");
    assert!(run_line(&mut loaded, 0, "SET k w").starts_with(b"-READONLY "));
    assert_eq!(loaded.import().state(), "failed");
    run_line(&mut loaded, 0, "RAFT.IMPORT CREDENTIALS other secret");
    assert_ne!(loaded.digest(), engine.digest());
    reloaded(&mut loaded, 1);
    run_line(&mut loaded, 0, "RAFT.IMPORT STOP");
    assert_eq!(loaded.next_deadline(), Some(START_MS - 1));
    assert_eq!(run_line(&mut loaded, 0, "SET k w"), b"+OK\r\n");
}

#[test]
fn a_snapshot_has_the_upstreams_of_a_shard() {
    let mut engine = Engine::new(1);
    engine.begin_entry(1, START_MS);
    run_line(&mut engine, 0, "RAFT.IMPORT FOLLOW host 6379 user secret");
    let origin = Origin { slots: "1-5,9".parse().unwrap(), nodes: vec!["host:1".to_owned()] };
    let reached =
        Reached { phase: Phase::Following, replid: b"id".to_vec(), offset: 9, database: 0 };
    let upstream = Upstream { origin, session: 8, units: 3, reached, is_linked: true };
    for (upstreams, is_complete) in [(vec![upstream], false), (Vec::new(), true)] {
        let before = engine.digest();
        engine.set_import(engine.import().clone().with_upstreams(upstreams, is_complete));
        assert_ne!(engine.digest(), before);
        assert_eq!(reloaded(&mut engine, 1).import(), engine.import());
    }
}

#[test]
fn the_record_of_a_fence_outlives_its_import_and_is_in_a_snapshot() {
    let mut engine = Engine::new(1);
    engine.begin_entry(1, START_MS);
    engine.set_level(crate::level::Level::HIGHEST);
    for (line, is_valid, count) in [
        ("FENCE a:1 0 10", true, 1),
        ("FENCE a:1 2 10", true, 1),
        ("FENCE b:1 0 10", true, 2),
        ("FENCE c,d 0 10", false, 2),
        ("FENCE c:1 x 10", false, 2),
        ("STOP", true, 2),
        ("FORGET a:1", true, 1),
        ("FORGET", true, 0),
    ] {
        let reply = run_line(&mut engine, 0, &format!("RAFT.IMPORT {line}"));
        assert_eq!(reply == b"+OK\r\n", is_valid, "{line}");
        assert_eq!(engine.import().fence.nodes().len(), count, "{line}");
        assert_eq!(reloaded(&mut engine, 1).import(), engine.import());
    }
}
