//! Tests of locks: who acquires them, with which tokens, and what releases them.

use crate::base::limits::LOCKS_BYTES_MAX;
use crate::base::random::Random;
use crate::engine::Engine;
use crate::engine::base::reply::{Protocol, Reply};
use crate::engine::command::batch::Batch;
use crate::engine::command::lookup;
use crate::engine::handlers::blocking::tests::{say, say_in, served};
use crate::engine::keyspace::SessionId;
use crate::engine::state::locks::{Grant, Holder};
use crate::engine::testing::{START_MS, advance, check_all, check3, engine, run_words};
use crate::engine::types::value::Value;
use crate::numbers::MemberId;

/// The first token of a fresh test engine.
const FIRST: u64 = START_MS * 1000;

/// Runs each session's command and checks the reply. `-` means that the client blocks.
#[track_caller]
fn check(engine: &mut Engine, cases: &[(u64, &str, &str)]) {
    for (session, line, expected) in cases {
        let reply = say(engine, *session, line);
        assert_eq!(reply.as_deref().unwrap_or("-"), *expected, "{session}: {line}");
    }
}

fn token(number: u64) -> String {
    format!(":{}|", FIRST + number)
}

/// Advances the clock, expiring keys and timing out blocked clients.
fn pass(engine: &mut Engine, millis: u64) {
    advance(engine, millis);
    engine.expire_due(100);
}

#[test]
fn restore_with_keeplock_replaces_every_key_but_a_held_lock() {
    let mut engine = engine();
    let payload = crate::engine::export::rdb::dump(Value::string(b"ann").view());
    let restore = |engine: &mut Engine, key: &[u8]| {
        let argv: [&[u8]; 6] = [b"RESTORE", key, b"0", &payload, b"REPLACE", b"KEEPLOCK"];
        String::from_utf8(run_words(engine, Protocol::Resp2, &argv)).unwrap()
    };
    check(&mut engine, &[(1, "LOCK l bob 1000", &token(0)), (1, "SET s bob PX 1000", "+OK|")]);
    assert!(restore(&mut engine, b"l").starts_with("-BUSYKEY"));
    assert_eq!(restore(&mut engine, b"s"), "+OK\r\n");
    check(&mut engine, &[(2, "LOCK l cat 1000", "$-1|"), (2, "PTTL l", ":1000|")]);
    advance(&mut engine, 1000);
    assert_eq!(restore(&mut engine, b"l"), "+OK\r\n", "its lease has ended");
}

#[test]
fn a_lock_has_one_owner_and_is_an_ordinary_string() {
    let mut engine = engine();
    let cases = [
        (1, "LOCK l ann 1000", &*token(0)),
        (2, "LOCK l bob 1000", "$-1|"),
        (2, "LOCK m bob 1000", &token(1)),
        // The lock belongs to the owner, whichever client sends the command.
        (2, "LOCK l ann 5000", &token(0)),
        (2, "GET l", "$3|ann|"),
        (2, "TYPE l", "+string|"),
        (2, "PTTL l", ":5000|"),
        (2, "UNLOCK l bob", ":0|"),
        (2, "UNLOCK l ann", ":1|"),
        (2, "UNLOCK l ann", ":0|"),
        (2, "LOCK l bob 1000", &token(2)),
        (2, "RPUSH list a", ":1|"),
    ];
    check(&mut engine, &cases);
    check3(&mut engine, "LOCK l ann 1000", "_\r\n");
    pass(&mut engine, 1000);
    assert_eq!(engine.locks().grants().len(), 0);
    check(&mut engine, &[(1, "LOCK l ann 10", &format!(":{}|", FIRST + 1_000_000))]);
}

#[test]
fn errors_are_those_of_redis() {
    let wrong_type = "-WRONGTYPE Operation against a key holding the wrong kind of value\r\n";
    let invalid = "-ERR invalid expire time in 'lock' command\r\n";
    let not_integer = "-ERR value is not an integer or out of range\r\n";
    let nowhere = "-ERR ONCLOSE is not allowed in transactions and scripts\r\n";
    let mut engine = engine();
    check_all(
        &mut engine,
        &[
            ("RPUSH list a", ":1\r\n"),
            ("LOCK list ann 10", wrong_type),
            ("UNLOCK list ann", wrong_type),
            ("LOCK l ann", "-ERR wrong number of arguments for 'lock' command\r\n"),
            ("LOCK l ann x", not_integer),
            ("LOCK l ann 0", invalid),
            ("LOCK l ann -5", invalid),
            ("LOCK l ann 9223372036854775807", invalid),
            ("LOCK l ann 10 WAIT", "-ERR syntax error\r\n"),
            ("LOCK l ann 10 WAIT 5 WAIT 5", "-ERR syntax error\r\n"),
            ("LOCK l ann 10 NOW", "-ERR syntax error\r\n"),
            ("LOCK l ann 10 WAIT x", "-ERR timeout is not an integer or out of range\r\n"),
            ("LOCK l ann 10 WAIT -1", "-ERR timeout is negative\r\n"),
            ("LOCK l ann 10 ONCLOSE", nowhere),
            ("EXISTS l", ":0\r\n"),
        ],
    );
}

#[test]
fn blocked_clients_get_the_lock_in_order() {
    let mut engine = engine();
    let cases = [
        (1, "LOCK l ann 1000", &*token(0)),
        (2, "LOCK l bob 1000 WAIT 0", "-"),
        (3, "LOCK l cid 1000 WAIT 50", "-"),
        (4, "LOCK l dan 100 WAIT 0", "-"),
        (5, "LOCK l eve 1000 WAIT 0", "-"),
        (1, "LOCK l ann 1000", &token(0)),
        (1, "UNLOCK l ann", ":1|"),
    ];
    check(&mut engine, &cases);
    assert_eq!(served(&mut engine), format!("2={}", token(1)));
    pass(&mut engine, 50);
    assert_eq!(served(&mut engine), "3=$-1|", "the time to wait is over");
    // The lease starts when the lock is granted.
    pass(&mut engine, 949);
    assert_eq!(served(&mut engine), "");
    pass(&mut engine, 1);
    assert_eq!(served(&mut engine), format!("4=:{}|", FIRST + 1_000_000));
    check(&mut engine, &[(9, "PTTL l", ":100|"), (9, "DEL l", ":1|"), (9, "GET l", "$3|eve|")]);
    assert_eq!(served(&mut engine), format!("5=:{}|", FIRST + 1_000_001));
    assert_eq!((engine.waiting().key_count(), engine.locks().grants().len()), (0, 1));
}

/// Each of these releases a lock or creates another key with the same value. The token must never
/// be reused.
#[test]
fn other_commands_on_the_key_never_cause_token_reuse() {
    for (line, key) in [
        ("DEL l", "l"),
        ("SET l bob", "l"),
        ("FLUSHALL", "l"),
        ("RENAME l m", "m"),
        ("RENAME l m", "l"),
        ("COPY l m", "m"),
        ("MOVE l 1", "l"),
        ("SWAPDB 0 1", "l"),
        ("GETDEL l", "l"),
        ("APPEND l x", "l"),
    ] {
        let mut engine = engine();
        say(&mut engine, 1, "LOCK l ann 1000");
        say(&mut engine, 1, line);
        if matches!(line, "SET l bob" | "APPEND l x") {
            check(&mut engine, &[(1, "LOCK l ann 1000", "$-1|"), (1, "DEL l", ":1|")]);
        }
        let lock = format!("LOCK {key} ann 1000");
        check(&mut engine, &[(1, &lock, &token(1)), (2, &lock, &token(1))]);
    }
    let mut engine = engine();
    // A key created by SET is also a lock, and its owner gets a token.
    let cases = [
        (1, "SET l ann NX PX 1000", "+OK|"),
        (2, "LOCK l bob 1000", "$-1|"),
        (1, "LOCK l ann 1000", &*token(0)),
        // The lease can be changed by any command.
        (1, "PEXPIRE l 5000", ":1|"),
        (1, "LOCK l ann 1000", &token(0)),
        (1, "PERSIST l", ":1|"),
        (2, "LOCK l bob 1000", "$-1|"),
        (1, "LOCK l ann 1000", &token(0)),
    ];
    check(&mut engine, &cases);
}

#[test]
fn a_lock_can_end_with_the_connection() {
    let mut engine = engine();
    let cases = [
        (1, "LOCK a ann 1000 ONCLOSE", &*token(0)),
        (1, "LOCK b ann 1000", &token(1)),
        (1, "LOCK c ann 1000 ONCLOSE", &token(2)),
        (1, "LOCK d ann 1000 ONCLOSE", &token(3)),
        (1, "LOCK e ann 1000 ONCLOSE", &token(4)),
        (2, "LOCK a bob 1000 WAIT 0 ONCLOSE", "-"),
        // The last LOCK determines which connection, if any, the lock is tied to.
        (2, "LOCK c ann 1000 ONCLOSE", &token(2)),
        (2, "LOCK d ann 1000", &token(3)),
        (2, "SET e bob", "+OK|"),
        // Dropping a client's watches does not release its locks.
        (1, "RESET", "+RESET|"),
        (9, "GET a", "$3|ann|"),
        (1, "RAFT.UNLOCK", ":1|"),
        (9, "EXISTS b c d e", ":4|"),
    ];
    check(&mut engine, &cases);
    assert_eq!(served(&mut engine), format!("2={}", token(5)));
    check(&mut engine, &[(2, "RAFT.UNLOCK", ":2|"), (9, "EXISTS a b c d", ":2|")]);
    // A removed member's client may still be alive, so the lock lasts until its lease expires.
    say_in(&mut engine, (4, 1), 0, Protocol::Resp2, "LOCK a ann 1000 ONCLOSE");
    engine.keep_members(|member| member == MemberId(3));
    let place = (0, b"a"[..].into());
    assert_eq!(engine.locks().grants()[&place].holder, None);
    check(&mut engine, &[(9, "GET a", "$3|ann|")]);
}

/// A client that disconnects before receiving the reply does not keep the lock.
#[test]
fn an_undelivered_lock_is_released() {
    let mut engine = engine();
    let cases = [
        (1, "LOCK a ann 1000", &*token(0)),
        (2, "LOCK b bob 1000 WAIT 0", &token(1)),
        (2, "LOCK a bob 1000 WAIT 0", "-"),
        (3, "LOCK a cid 1000 WAIT 0", "-"),
        (1, "UNLOCK a ann", ":1|"),
        (2, "RAFT.UNLOCK UNANSWERED", ":1|"),
        (9, "GET a", "$3|cid|"),
        (9, "GET b", "$3|bob|"),
    ];
    check(&mut engine, &cases);
    assert_eq!(served(&mut engine), format!("2={} 3={}", token(2), token(3)));
    // The client has sent another command after the reply, or never acquired this lock.
    let cases = [
        (3, "RAFT.UNLOCK", ":0|"),
        (4, "LOCK c dan 1000 WAIT 0", &*token(4)),
        (4, "LOCK b dan 1000 WAIT 5", "-"),
        (4, "RAFT.UNLOCK UNANSWERED", ":0|"),
        (4, "RAFT.UNLOCK NOW", "-ERR syntax error|"),
        (9, "EXISTS a b c", ":3|"),
    ];
    check(&mut engine, &cases);
}

#[test]
fn a_renewal_whose_reply_is_lost_keeps_the_lock() {
    for first in ["LOCK l ann 1000 WAIT 0", "LOCK l ann 1000", "SET l ann PX 1000"] {
        let mut engine = engine();
        say(&mut engine, 1, first);
        let renewal = (1, "LOCK l ann 1000 WAIT 0", &*token(0));
        check(&mut engine, &[renewal, (1, "RAFT.UNLOCK UNANSWERED", ":0|")]);
    }
}

/// A client retries after TIMEOUT, and its RAFT.RETURN commits only after the retry.
#[test]
fn a_late_return_does_not_free_a_renewed_lock() {
    for renewal in ["LOCK l bob 1000 WAIT 0", "LOCK l bob 1000 ONCLOSE"] {
        let cases = [
            (1, "LOCK l ann 1000", &*token(0)),
            (2, "LOCK l bob 1000 WAIT 0", "-"),
            (1, "UNLOCK l ann", ":1|"),
            (2, renewal, &token(1)),
            (9, "RAFT.RETURN CLIENTS 2 1", ":0|"),
            (9, "GET l", "$3|bob|"),
        ];
        check(&mut engine(), &cases);
    }
}

#[test]
fn nothing_blocks_in_a_transaction() {
    let mut engine = engine();
    say(&mut engine, 1, "LOCK l ann 1000");
    let mut queued = Batch::default();
    let lines: [&[&[u8]]; 5] = [
        &[b"LOCK", b"l", b"bob", b"1000", b"WAIT", b"0"],
        &[b"UNLOCK", b"l", b"ann"],
        &[b"LOCK", b"l", b"ann", b"1000"],
        &[b"UNLOCK", b"l", b"ann"],
        &[b"LOCK", b"l", b"bob", b"1000", b"WAIT", b"0"],
    ];
    for line in lines {
        queued.push(lookup(line[0]).unwrap(), 0, &line[1..]);
    }
    let (mut batch, mut reply) = (Batch::default(), Reply::default());
    batch.push_transaction(None, lookup(b"exec").unwrap(), &queued, lines.len() as u32);
    engine.run_next(&mut batch.commands(), &mut reply, START_MS, &mut Random::new(1));
    let expected = format!("*5\r\n$-1\r\n:1\r\n:{}\r\n:1\r\n:{}\r\n", FIRST + 1, FIRST + 2);
    assert_eq!(String::from_utf8(reply.buffer).unwrap(), expected);
    let script = "EVAL \"return redis.call('LOCK',KEYS[1],'cid',9,'WAIT',0)\" 1 l";
    check3(&mut engine, script, "_\r\n");
}

#[test]
fn the_records_of_locks_are_bounded() {
    let mut engine = engine();
    let owner = "o".repeat(LOCKS_BYTES_MAX / 2);
    check(&mut engine, &[(1, &format!("LOCK a {owner} 1000"), &token(0))]);
    let refused = "-ERR too many locks|";
    check(&mut engine, &[(1, &format!("LOCK b {owner} 1000"), refused), (1, "EXISTS b", ":0|")]);
    check(&mut engine, &[(1, &format!("LOCK a {owner} 1000"), &token(0))]);
    check(&mut engine, &[(1, "DEL a", ":1|"), (1, &format!("LOCK b {owner} 1000"), &token(1))]);
}

#[test]
fn the_digest_covers_locks() {
    let digest = |lines: &[(u64, &str)]| {
        let mut engine = engine();
        for (session, line) in lines {
            say(&mut engine, *session, line);
        }
        engine.digest_beside_keys()
    };
    let one = digest(&[(1, "LOCK l ann 1000 ONCLOSE")]);
    assert_eq!(one, digest(&[(1, "LOCK l ann 1000 ONCLOSE")]));
    for (session, other) in [(1, "GET l"), (1, "LOCK l ann 1000"), (2, "LOCK l ann 1000 ONCLOSE")] {
        assert_ne!(one, digest(&[(session, other)]));
    }
    let grant = Grant { owner: b"ann"[..].into(), token: FIRST + 1, holder: None };
    let mut engine = engine();
    let (locks, keyspace) = engine.locks_mut();
    let mut restore = |grant: &Grant| locks.restore(keyspace, (0, b"l"[..].into()), grant.clone());
    assert!(!restore(&grant), "a token that was never given");
    locks.set_last_token(FIRST + 1);
    let session = SessionId { member: MemberId(3), number: 1 };
    let holder = Some(Holder { session, on_close: false });
    for (key, is_sound) in [(&b"l"[..], true), (b"l", false), (b"m", false)] {
        let grant = Grant { holder, ..grant.clone() };
        assert_eq!(locks.restore(keyspace, (0, key.into()), grant), is_sound);
    }
}
