use std::collections::BTreeMap;

use super::*;
use crate::engine::command::batch::Batch;
use crate::engine::command::{CommandId, lookup};
use crate::engine::testing::{check, engine};

fn id(name: &str) -> CommandId {
    lookup(name.as_bytes()).unwrap()
}

#[test]
fn calls_and_errors_are_counted() {
    let mut engine = engine();
    check(&mut engine, "SET k v", "+OK\r\n");
    check(&mut engine, "INCR k", "-ERR value is not an integer or out of range\r\n");
    check(&mut engine, "GET", "-ERR wrong number of arguments for 'get' command\r\n");
    let stats = engine.stats();
    assert_eq!((stats.total_commands, stats.total_errors), (3, 2));
    assert_eq!(stats.errors, BTreeMap::from([("ERR".to_owned(), 2)]));
    let of = |name| stats.commands[usize::from(id(name).0)];
    assert_eq!((of("set").calls, of("set").failed), (1, 0));
    assert_eq!((of("incr").calls, of("incr").failed), (1, 1));
    engine.reset_stats();
    assert_eq!(engine.stats().total_commands, 0);
}

#[test]
fn an_invalid_command_from_a_peer_fails_without_a_panic() {
    let mut engine = engine();
    let mut batch = Batch::default();
    batch.push(id("get"), 16, &[b"k"]);
    batch.push(id("get"), 0, &[]);
    batch.push(id("ping"), 255, &[]);
    batch.push(id("ping"), 0, &[]);
    batch.push(id("object"), 0, &[b"encoding"]);
    for command in batch.commands() {
        let mut reply = Reply::default();
        engine.run(&command, &mut reply, 1, &mut Random::new(1));
        assert!(reply.buffer.starts_with(b"-ERR "));
    }
}

#[test]
fn nodes_that_apply_the_same_batches_agree() {
    let mut batch = Batch::default();
    for number in 0..1_000 {
        let key = format!("key:{}", number % 400).into_bytes();
        batch.push(id("set"), (number % 16) as u8, &[&key, b"some value of more than 22 bytes"]);
        batch.push(id("incr"), 0, &[&key]);
        batch.push(id("pexpire"), (number % 16) as u8, &[&key, b"50"]);
        batch.push(id("raft.write"), 0, &[&key]);
    }
    let (mut origin, mut other) = (Engine::new(4), Engine::new(4));
    let mut unwanted = Reply::default();
    for index in 1..20 {
        let at_ms = 1_000 + index * 20;
        for engine in [&mut origin, &mut other] {
            engine.begin_entry(index, at_ms);
            engine.keyspace.expire_due(100);
        }
        other.apply_batch(batch.commands(), index, at_ms, &mut unwanted);
        let mut random = Random::new(index);
        let mut reply = Reply::default();
        for command in batch.commands() {
            origin.run(&command, &mut reply, at_ms, &mut random);
        }
        assert!(unwanted.buffer.is_empty() && !reply.buffer.is_empty());
        assert_eq!(origin.keyspace.digest(), other.keyspace.digest());
        assert_eq!(origin.register(), other.register());
    }
}
