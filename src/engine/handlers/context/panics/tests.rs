use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::base::random::Random;
use crate::engine::Engine;
use crate::engine::base::error::CommandError;
use crate::engine::base::reply::Protocol::Resp2;
use crate::engine::base::reply::Reply;
use crate::engine::command::batch::{Arguments, Command};
use crate::engine::command::lookup;
use crate::engine::keyspace::Part;
use crate::engine::testing::{START_MS, advance, check, check_all, engine, exec, run_words};
use crate::engine::types::value::Value;

/// Panics on the engine of [`with_empty_list`], since no list is ever empty.
const PANICS: &str = "LMOVE empty other LEFT LEFT";

fn with_empty_list() -> Engine {
    let mut engine = engine();
    engine.keyspace.insert(0, b"empty", Value::List(Default::default()));
    engine
}

#[test]
fn a_panic_is_an_error_that_is_logged_and_shows_in_the_next_check() {
    let (mut engine, mut twin) = (with_empty_list(), with_empty_list());
    for engine in [&mut engine, &mut twin] {
        check(engine, "SET k v", "+OK\r\n");
    }
    check(&mut engine, PANICS, &format!("-{}\r\n", CommandError::Panic));
    assert_eq!(engine.keyspace.digest(), twin.keyspace.digest());
    let part = Part::after(0, 0);
    assert_ne!(engine.digest_of_part(part), twin.digest_of_part(part));
    assert_eq!((engine.write_panics, engine.panics.on_this_node), (1, 1));
    let lines = engine.panics.take_unlogged();
    assert!(lines[0].starts_with("caught a panic in LMOVE 'empty' at index 1: invariant"));
}

#[test]
fn a_panic_rolls_back_a_script_even_under_pcall() {
    let mut engine = with_empty_list();
    let script = "redis.call('SET', 'k', 'v')
        pcall(redis.pcall, 'LMOVE', 'empty', 'other', 'LEFT', 'LEFT') return 1";
    let reply = run_words(&mut engine, Resp2, &[b"EVAL", script.as_bytes(), b"0"]);
    assert!(reply.starts_with(b"-ERR Script was stopped and rolled back: a command panicked"));
    check_all(&mut engine, &[("EXISTS k", ":0\r\n"), ("EVAL \"return 1\" 0", ":1\r\n")]);
}

#[test]
fn a_panic_rolls_back_a_transaction_that_has_an_undo_log() {
    let mut engine = with_empty_list();
    let aborted = format!("-{}\r\n", CommandError::Panic.aborting_exec());
    assert_eq!(exec(&mut engine, &["APPEND k v", PANICS, "SET later v"]), aborted);
    check(&mut engine, "EXISTS k later", ":0\r\n");
    let continued = format!("*3\r\n+OK\r\n-{}\r\n+OK\r\n", CommandError::Panic);
    assert_eq!(exec(&mut engine, &["SET k v", PANICS, "SET later v"]), continued);
    check(&mut engine, "EXISTS k later", ":2\r\n");
}

#[test]
fn a_half_changed_key_is_removed_or_restored() {
    for has_checkpoint in [false, true] {
        let mut engine = engine();
        check(&mut engine, "HSET h a 1 b 2", ":2\r\n");
        check(&mut engine, "HPEXPIRE h 100 FIELDS 1 a", "*1\r\n:1\r\n");
        let (mut reply, mut random) = (Reply::default(), Random::new(1));
        let mut context = engine.context(&mut reply, START_MS, &mut random);
        if has_checkpoint {
            context.checkpoint();
        }
        let panic = catch_unwind(AssertUnwindSafe(|| {
            context.keyspace.change_hash(0, b"h", |hash| {
                hash.remove(b"a");
                panic!("half-way");
            })
        }));
        let command = Command::new(lookup(b"hdel").unwrap(), 0, Arguments::new());
        context.recover_from_panic(&command, 0, panic.map(drop).unwrap_err());
        check(&mut engine, "HLEN h", if has_checkpoint { ":2\r\n" } else { ":0\r\n" });
        advance(&mut engine, 200);
        engine.expire_due(10);
        assert_eq!(engine.next_deadline(), None);
        assert_eq!(engine.keyspace.memory(), engine.keyspace.recount_memory());
    }
}
