use super::*;
use crate::base::random::Random;
use crate::engine::Engine;
use crate::engine::base::reply::Reply;
use crate::engine::command::batch::Batch;
use crate::engine::command::lookup;
use crate::engine::testing::{check, engine, words};
use crate::numbers::MemberId;

/// A command, or a transaction of several commands separated by `|`.
fn batch(line: &str) -> Batch {
    let mut batch = Batch::default();
    for command in line.split('|').map(words) {
        let arguments: Vec<&[u8]> = command[1..].iter().map(Vec::as_slice).collect();
        batch.push(lookup(&command[0]).unwrap(), 0, &arguments);
    }
    if !line.contains('|') {
        return batch;
    }
    let (mut transaction, count) = (Batch::default(), line.split('|').count() as u32);
    transaction.push_transaction(None, lookup(b"exec").unwrap(), &batch, count);
    transaction
}

fn request(line: &str) -> Request {
    let batch = batch(line);
    let mut commands = batch.commands();
    Request::of(&commands.next().unwrap(), &commands)
}

fn run(engine: &mut Engine, line: &str) -> String {
    let (batch, mut reply) = (batch(line), Reply::default());
    let mut commands = batch.commands();
    engine.run_next(&mut commands, &mut reply, 1, &mut Random::new(1));
    assert!(commands.next().is_none(), "a transaction is refused as a whole");
    String::from_utf8(reply.buffer).unwrap()
}

fn quarantine(engine: &mut Engine, line: &str) -> String {
    let Request { id, summary } = request(line);
    check(engine, &format!("RAFT.QUARANTINE ADD {id:016x} \"{summary}\""), "+OK\r\n");
    format!("{id:016x}")
}

#[test]
fn only_the_same_request_is_refused_and_only_until_it_is_cleared() {
    let mut engine = engine();
    let digest = engine.digest();
    let id = quarantine(&mut engine, "SET k v");
    quarantine(&mut engine, "INCR a|INCR b");
    check(&mut engine, "RAFT.QUARANTINE RESUME", "+OK\r\n");
    assert_ne!(engine.digest(), digest);
    let listed = run(&mut engine, "RAFT.QUARANTINE LIST");
    assert!(listed.starts_with(&format!("*2\r\n*2\r\n$16\r\n{id}\r\n$9\r\nSET k ...\r\n")));
    for retry in ["SET k v", "set k v", "INCR a|INCR b"] {
        assert!(run(&mut engine, retry).starts_with("-QUARANTINED "), "{retry}");
    }
    for other in ["SET k w", "SET kv \"\"", "INCR a", "INCR a|INCR c"] {
        assert!(!run(&mut engine, other).starts_with('-'), "{other}");
    }
    check(&mut engine, &format!("RAFT.QUARANTINE CLEAR {id}"), ":1\r\n");
    check(&mut engine, "SET k v", "+OK\r\n");
    check(&mut engine, "RAFT.QUARANTINE CLEAR", ":1\r\n");
    assert_eq!(engine.quarantine, Quarantine::default());
}

#[test]
fn a_pause_stops_the_writes_of_clients_and_nothing_else() {
    let mut engine = engine();
    quarantine(&mut engine, "SET k v");
    check(&mut engine, "RAFT.QUARANTINE CLEAR", ":1\r\n");
    for write in ["DEL k", "GET k|DEL k", "EVAL return 0", "DEBUG CRASH-IN-APPLY kill"] {
        assert!(run(&mut engine, write).starts_with("-NOREPLICAS "), "{write}");
    }
    for other in ["GET k", "GET k|GET l", "EVAL_RO return 0", "RAFT.UNBLOCK 3"] {
        assert!(!run(&mut engine, other).starts_with('-'), "{other}");
    }
    check(&mut engine, "RAFT.QUARANTINE RESUME", "+OK\r\n");
    check(&mut engine, "DEL k", ":0\r\n");
}

#[test]
fn the_list_is_bounded_and_clients_cannot_add_to_it() {
    let mut engine = engine();
    for number in 0..=QUARANTINED_MAX {
        quarantine(&mut engine, &format!("DEL {number}"));
    }
    engine.begin_batch(MemberId(1));
    for wrong in ["ADD 1 x", "CLEAR xyz", "LIST all", "RESUME now", "OTHER"] {
        check(&mut engine, &format!("RAFT.QUARANTINE {wrong}"), "-ERR syntax error\r\n");
    }
    let requests = &engine.quarantine.requests;
    assert_eq!((requests.len(), &*requests[0].summary), (QUARANTINED_MAX, "DEL 1"));
}

#[test]
fn a_summary_is_short_and_printable_and_shows_no_value() {
    let summary = |line: &str| request(line).summary;
    assert_eq!(summary("debug CRASH-IN-APPLY segv"), "DEBUG CRASH-IN-APPLY segv");
    assert_eq!(summary("ACL SETUSER ann >secret"), "ACL SETUSER ann ...");
    assert_eq!(summary("SET \"a\\r\\n\" secret|DEL b"), "EXEC of SET a\\r\\n ...; DEL b");
    assert_eq!(summary(&format!("DEL {}", "k".repeat(999))), format!("DEL {} ...", "k".repeat(64)));
}
