//! Tests of what moves with a step of the cluster clock, and what stays.

use crate::engine::Engine;
use crate::engine::base::steps::Direction;
use crate::engine::export::rdb;
use crate::engine::testing::{
    START_MS, advance, check, engine, exec, flat, send, take_effects, walked, words,
};
use crate::level::Level;

const STEP_MS: u64 = 600_000;

/// The absolute deadline of the tests, which is beyond a step forward.
const LATER_MS: u64 = START_MS + 1_000_000;

const BOTH: [(Direction, i64); 2] =
    [(Direction::Forward, STEP_MS as i64), (Direction::Back, -(STEP_MS as i64))];

fn step(engine: &mut Engine, direction: Direction) {
    advance(engine, 0);
    engine.step_clock(direction, STEP_MS);
    assert_eq!(engine.keyspace.memory(), engine.keyspace.recount_memory());
}

fn run(engine: &mut Engine, lines: &str) {
    for line in lines.replace("LATER", &LATER_MS.to_string()).split(';') {
        let reply = flat(engine, line);
        assert!(!reply.starts_with('-'), "{line}: {reply}");
    }
}

fn number(engine: &mut Engine, line: &str) -> i64 {
    flat(engine, line).trim_start_matches(':').parse().unwrap()
}

#[test]
fn ttls_keep_their_length_and_absolute_deadlines_their_time() {
    let absolute = [
        "SET k v PXAT LATER",
        "SET k v; PEXPIREAT k LATER",
        "SET k v PX 1000000; GETEX k PXAT LATER",
        "MSETEX 1 k v PXAT LATER",
        "INCREX k PXAT LATER",
        "SET k 1 PXAT LATER; INCR k; SET k w KEEPTTL; APPEND k x",
        "SET j v PXAT LATER; RENAME j i; COPY i k",
        "RAFT.SETTING SET max-ttl 2000s; SET k v PXAT LATER; SET k w KEEPTTL",
    ];
    let relative = [
        "SET k v PX 5000",
        "SET k v PXAT LATER; PEXPIRE k 5000",
        "LOCK k ann 5000",
        "RAFT.SETTING SET max-ttl 5s; SET k v PXAT LATER",
    ];
    for (direction, step_ms) in BOTH {
        for lines in absolute.iter().chain(&relative) {
            let mut engine = engine();
            run(&mut engine, lines);
            step(&mut engine, direction);
            let left_ms = if absolute.contains(lines) { 1_000_000 - step_ms } else { 5000 };
            let end_ms = START_MS as i64 + step_ms + left_ms;
            let got = ["PTTL k", "PEXPIRETIME k"].map(|line| number(&mut engine, line));
            assert_eq!(got, [left_ms, end_ms], "{lines}");
            assert_eq!(engine.next_deadline(), Some(end_ms as u64), "{lines}");
            advance(&mut engine, left_ms as u64);
            engine.expire_due(9);
            assert_eq!(engine.keyspace.len(0), 0, "{lines}");
        }
    }
}

#[test]
fn fields_and_members_have_both_kinds_in_any_encoding() {
    for ((direction, step_ms), len) in BOTH.into_iter().flat_map(|it| [(it, 6), (it, 1200)]) {
        let mut engine = engine();
        for name in 0..len {
            let ttl = if name % 2 == 0 { "PXAT LATER" } else { "PX 1000000" };
            run(&mut engine, &format!("HSETEX h {ttl} FIELDS 1 {name} v"));
            run(&mut engine, &format!("SADDEX s {ttl} MEMBERS 1 {name}"));
        }
        // These move elements, and the failed script is rolled back.
        run(&mut engine, "HDEL h 0 1; SREM s 0 1; SMOVE s t 2; SMOVE t s 2; COPY h g");
        let script = "redis.call('hdel','h',2,3) redis.call('del','s') while(1)do(type)(1)end";
        assert!(exec(&mut engine, &[&format!("EVAL \"{script}\" 0")]).contains("ERR"));
        step(&mut engine, direction);
        for name in 2..len {
            let expected = LATER_MS as i64 + if name % 2 == 0 { 0 } else { step_ms };
            for line in ["HPEXPIRETIME h FIELDS", "HPEXPIRETIME g FIELDS", "SPEXPIRETIME s MEMBERS"]
            {
                assert_eq!(number(&mut engine, &format!("{line} 1 {name}")), expected, "{line}");
            }
        }
        advance(&mut engine, (1_000_000 - step_ms.max(0)) as u64);
        engine.expire_due(usize::MAX);
        assert_eq!(number(&mut engine, "HLEN h"), (len - 2) / 2);
    }
}

#[test]
fn the_fields_and_members_of_a_payload_have_absolute_deadlines() {
    for (len, command) in [(6, "RESTORE"), (1200, "RESTORE"), (6, "RAFT.EXTEND")] {
        let mut engine = engine();
        for name in 0..len {
            run(&mut engine, &format!("HSETEX h PX 1000000 FIELDS 1 {name} v"));
            run(&mut engine, &format!("SADDEX s PX 1000000 MEMBERS 1 {name}"));
        }
        for (key, copy) in [(b"h", b"g"), (b"s", b"t")] {
            let payload = rdb::dump(engine.keyspace.peek(0, key).unwrap().value);
            let argv = [command.as_bytes(), copy, b"0", &payload].map(<[u8]>::to_vec);
            assert_eq!(send(&mut engine, 1, &argv), "+OK\r\n");
        }
        step(&mut engine, Direction::Forward);
        for line in ["HPEXPIRETIME g FIELDS 1 5", "SPEXPIRETIME t MEMBERS 1 0"] {
            assert_eq!(number(&mut engine, line), LATER_MS as i64, "{command}, {len}: {line}");
        }
    }
}

#[test]
fn a_step_back_revives_no_key_and_lowers_no_token() {
    let mut engine = engine();
    run(&mut engine, &format!("SET k v PXAT {}", START_MS + 1));
    let token = number(&mut engine, "LOCK a ann 5000");
    advance(&mut engine, 1);
    let backup_ms = engine.keyspace.backup_clock_ms();
    step(&mut engine, Direction::Back);
    check(&mut engine, "EXISTS k", ":0\r\n");
    assert!(number(&mut engine, "LOCK b bob 5000") > token);
    assert_eq!(engine.keyspace.backup_clock_ms(), backup_ms);
}

#[test]
fn timeouts_keep_their_length() {
    for (direction, _) in BOTH {
        let mut engine = engine();
        run(&mut engine, "XGROUP CREATE s g $ MKSTREAM");
        send(&mut engine, 1, &words("BLPOP list 5"));
        send(&mut engine, 2, &words("XREADGROUP GROUP g c BLOCK 5000 CLAIM 10 STREAMS s >"));
        step(&mut engine, direction);
        for (millis, blocked) in [(4999, 2), (1, 0)] {
            advance(&mut engine, millis);
            engine.expire_due(9);
            assert_eq!(engine.waiting().waiters().len(), blocked, "{direction:?}");
        }
    }
}

#[test]
fn the_time_of_scripts_steps_and_goes_on_increasing() {
    for (direction, step_ms) in BOTH {
        let mut engine = engine();
        let time = |engine: &mut Engine| {
            let script = "EVAL \"local t = redis.call('time') return t[1] * 1e6 + t[2]\" 0";
            send(engine, 1, &words(script)).trim_matches([':', '\r', '\n']).parse::<i64>().unwrap()
        };
        let before = time(&mut engine);
        step(&mut engine, direction);
        assert_eq!(time(&mut engine), before + step_ms * 1000 + 1);
    }
}

#[test]
fn a_running_snapshot_has_the_deadlines_of_its_start() {
    let [mut still, mut stepped] = [(); 2].map(|()| {
        let mut engine = engine();
        (0..3000).for_each(|key| run(&mut engine, &format!("SET {key} v PX 5000")));
        run(&mut engine, "HSETEX h PX 5000 FIELDS 1 f v; PEXPIRE h 9000; SET k v PXAT LATER");
        engine.keyspace.begin_walk();
        engine
    });
    step(&mut stepped, Direction::Forward);
    assert_eq!(walked(&mut stepped), walked(&mut still));
}

#[test]
fn replicas_resynchronize_only_if_a_ttl_has_moved() {
    let mut engine = engine();
    run(&mut engine, "SET k v PXAT LATER");
    engine.keyspace.record_effects(1 << 20);
    step(&mut engine, Direction::Forward);
    assert!(take_effects(&mut engine, true).is_empty());
    run(&mut engine, "PEXPIRE k 5000");
    step(&mut engine, Direction::Back);
    assert!(engine.keyspace.effects().unwrap().take().is_none());
}

#[test]
fn a_deadline_from_level_8_keeps_its_remaining_time() {
    let mut engine = engine();
    engine.set_level(Level::LOWEST);
    run(&mut engine, "SET k v PXAT LATER");
    engine.set_level(Level::HIGHEST);
    step(&mut engine, Direction::Forward);
    check(&mut engine, "PTTL k", ":1000000\r\n");
}
