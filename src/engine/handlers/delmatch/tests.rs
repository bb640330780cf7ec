use crate::engine::Engine;
use crate::engine::base::event::EventClasses;
use crate::engine::base::reply::Protocol;
use crate::engine::command::lookup;
use crate::engine::keyspace::SessionId;
use crate::engine::state::acl::{Acl, Denial};
use crate::engine::state::pubsub::{Change, Subscriber, Topic};
use crate::engine::testing::{
    advance, check, check_all, engine, exec, run_line, run_words_in, walked,
};
use crate::numbers::MemberId;

fn run(engine: &mut Engine, line: &str) -> String {
    String::from_utf8(run_line(engine, Protocol::Resp2, line)).unwrap()
}

/// A DELMATCH in progress.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Run {
    start: u64,
    cursor: u64,
    deleted: u64,
    steps: u64,
}

impl Run {
    /// Runs a step in a new entry. Returns whether there are more.
    fn step(&mut self, engine: &mut Engine, filter: &str) -> bool {
        advance(engine, 0);
        let (pattern, options) = filter.split_once(' ').unwrap_or((filter, ""));
        let line = format!("RAFT.DELMATCH {pattern} {} {} {options}", self.start, self.cursor);
        let reply = run(engine, &line);
        let numbers = reply.lines().filter_map(|line| line.strip_prefix(':')?.parse().ok());
        let [start, cursor, deleted] = numbers.collect::<Vec<u64>>()[..] else { panic!("{reply}") };
        *self = Self { start, cursor, deleted: self.deleted + deleted, steps: self.steps + 1 };
        cursor != 0
    }

    fn finish(mut self, engine: &mut Engine, filter: &str) -> Self {
        while self.step(engine, filter) {}
        self
    }
}

fn delmatch(engine: &mut Engine, filter: &str) -> Run {
    Run::default().finish(engine, filter)
}

#[test]
fn only_matching_keys_of_the_type_and_database_are_deleted() {
    let mut engine = engine();
    run(&mut engine, "MSET a:1 v a:2 v b:1 v \"\" v");
    check_all(&mut engine, &[("SADD a:set m", ":1\r\n"), ("COPY a:1 a:1 DB 1", ":1\r\n")]);
    for (filter, count) in [("c*", 0), ("a:* type SET", 1), ("a:[1-9]", 2), ("*", 2), ("*", 0)] {
        assert_eq!(delmatch(&mut engine, filter).deleted, count, "{filter}");
    }
    assert_eq!([0, 1].map(|database| engine.keyspace.len(database)), [0, 1]);
}

#[test]
fn bad_arguments_are_refused() {
    let long = format!("RAFT.DELMATCH {} 0 0", "a".repeat((16 << 10) + 1));
    let cases = [
        ("RAFT.DELMATCH * 0 0 TYPE", "-ERR syntax error\r\n"),
        ("RAFT.DELMATCH * 0 0 TYPE strings", "-ERR unknown type name\r\n"),
        ("RAFT.DELMATCH * 0 -1", "-ERR value is not an integer or out of range\r\n"),
        ("RAFT.DELMATCH * 0 9223372036854775807", "*3\r\n:1\r\n:0\r\n:0\r\n"),
        (&long, "-ERR the pattern is longer than 16 KiB\r\n"),
    ];
    check_all(&mut engine(), &cases);
}

#[test]
fn keys_written_since_the_start_stay() {
    let mut engine = engine();
    run(&mut engine, "DEBUG POPULATE 6000");
    run(&mut engine, "MSET renamed v copied v");
    run_words_in(&mut engine, 1, Protocol::Resp2, &[b"SET", b"key:moved", b"v"]);
    let mut delete = Run::default();
    assert!(delete.step(&mut engine, "key:*"));
    run(&mut engine, "SET key:same-entry v");
    advance(&mut engine, 1);
    let left = engine.keyspace.in_hash_order(0, delete.cursor << 1);
    let left = left.map(|(_, entry)| entry.key.escape_ascii().to_string());
    let left: Vec<_> = left.filter(|key| key.starts_with("key:") && key.len() < 9).collect();
    for line in [
        format!("APPEND {} x", left[0]),
        format!("EXPIRE {} 100", left[1]),
        format!("RENAME renamed {}", left[2]),
        format!("COPY copied {} REPLACE", left[3]),
        format!("GET {}", left[4]),
    ] {
        run(&mut engine, &line);
    }
    run_words_in(&mut engine, 1, Protocol::Resp2, &[b"MOVE", b"key:moved", b"0"]);
    assert_eq!(delete.finish(&mut engine, "key:*").deleted, 5996);
    let kept = format!("EXISTS copied key:same-entry key:moved {}", left[..4].join(" "));
    check_all(&mut engine, &[(&kept, ":7\r\n"), ("DBSIZE", ":7\r\n")]);
}

#[test]
fn the_expiry_of_a_field_is_not_a_write_but_a_snapshot_has_the_field() {
    let with_expiring_fields = || {
        let mut engine = engine();
        for line in ["HSET h a 1 b 2 c 3", "HPEXPIRE h 5 FIELDS 1 a", "HPEXPIRE h 10 FIELDS 1 b"] {
            run(&mut engine, line);
        }
        engine.keyspace.begin_walk();
        engine
    };
    let expected = walked(&mut with_expiring_fields());
    for (line, reply) in [
        ("HLEN h", ":1\r\n"),
        ("RAFT.DELMATCH * 2 0", "*3\r\n:2\r\n:0\r\n:1\r\n"),
        ("HSET h d 4", ":1\r\n"),
        ("SWAPDB 0 1", "+OK\r\n"),
        ("FLUSHDB", "+OK\r\n"),
    ] {
        let mut engine = with_expiring_fields();
        for _ in 0..2 {
            advance(&mut engine, 5);
            // WATCH removes the expired fields without writing.
            engine.keyspace.watch(SessionId { member: MemberId(1), number: 1 }, 0, b"h").unwrap();
        }
        assert_eq!(engine.keyspace.peek(0, b"h").unwrap().value.element_count(), 1);
        check(&mut engine, line, reply);
        assert_eq!(walked(&mut engine), expected, "{line}");
    }
}

#[test]
fn a_swap_of_the_database_stops_the_command() {
    let mut engine = engine();
    run(&mut engine, "DEBUG POPULATE 6000");
    run(&mut engine, "SWAPDB 0 1");
    run(&mut engine, "DEBUG POPULATE 6000");
    let mut delete = Run::default();
    assert!(delete.step(&mut engine, "*"));
    check_all(&mut engine, &[("SWAPDB 2 1", "+OK\r\n"), ("SWAPDB 0 0", "+OK\r\n")]);
    assert!(delete.step(&mut engine, "*"));
    run(&mut engine, "SWAPDB 2 0");
    let next = format!("RAFT.DELMATCH * {} {}", delete.start, delete.cursor);
    check(&mut engine, &next, "-ERR the database was swapped by SWAPDB\r\n");
    assert_eq!(delmatch(&mut engine, "*").deleted, 6000);
}

#[test]
fn steps_do_not_depend_on_the_layout_of_the_table() {
    let [mut split, mut fresh] = [engine(), engine()];
    run(&mut split, "DEBUG POPULATE 30000 gone");
    run(&mut split, "DEBUG POPULATE 6000");
    run(&mut fresh, "DEBUG POPULATE 6000");
    for number in 0..30_000 {
        assert!(split.keyspace.remove(0, format!("gone:{number}").as_bytes()));
    }
    let (mut one, mut other) = (Run::default(), Run::default());
    while one.step(&mut split, "*[0-7]") | other.step(&mut fresh, "*[0-7]") {
        assert_eq!((one, split.digest()), (other, fresh.digest()));
    }
    assert!(one == other && one.deleted == 4800 && one.steps > 2, "{one:?}");
}

#[test]
fn costly_keys_make_steps_shorter() {
    let steps_after = |setup: &str, pattern: &str| {
        let mut engine = engine();
        run(&mut engine, &format!("EVAL \"for i = 1, 16 do redis.call({setup}) end\" 0"));
        let delete = delmatch(&mut engine, pattern);
        assert_eq!(delete.deleted, 16, "{setup}");
        delete.steps
    };
    assert_eq!(steps_after("'SET', ('a'):rep(2000) .. i, 1", "*"), 1);
    assert_eq!(steps_after("'SET', ('a'):rep(2000) .. i, 1", "a*a?[0-9]*"), 1);
    let slow = format!("*{}[0-9]*", "?".repeat(200));
    assert_eq!(steps_after("'SET', ('a'):rep(2000) .. i, 1", &slow), 16);
    assert_eq!(steps_after("'SET', ('a'):rep(2^20) .. i, 1", "*"), 8);
    assert_eq!(steps_after("'SETRANGE', i, 2^21, 'x'", "*"), 8);
    assert_eq!(steps_after("'RPUSH', i, ('x'):rep(5000):byte(1, -1)", "*"), 8);
}

#[test]
fn a_pattern_that_is_too_slow_for_one_key_is_an_error() {
    let mut engine = engine();
    run(&mut engine, &format!("SET {} v", "a".repeat(20_000)));
    advance(&mut engine, 1);
    let reply = run(&mut engine, &format!("RAFT.DELMATCH *{}b* 0 0", "?".repeat(1000)));
    assert!(reply.starts_with("-ERR the pattern is too slow"), "{reply}");
}

#[test]
fn expired_keys_are_not_counted_but_bound_a_step() {
    let mut engine = engine();
    run(&mut engine, "EVAL \"for i = 1, 4000 do redis.call('SET', i, 1, 'PX', 5) end\" 0");
    advance(&mut engine, 5);
    let delete = delmatch(&mut engine, "*");
    assert!(delete.deleted == 0 && delete.steps > 1, "{delete:?}");
}

#[test]
fn held_locks_stay() {
    let mut engine = engine();
    for line in ["LOCK held ann 1000", "LOCK overwritten ann 1000", "SET overwritten bob"] {
        exec(&mut engine, &[line]);
    }
    assert_eq!(delmatch(&mut engine, "*").deleted, 1);
    check(&mut engine, "LOCK held bob 1000", "$-1\r\n");
}

#[test]
fn it_frees_memory_when_writes_are_refused() {
    let mut engine = engine();
    run(&mut engine, "DEBUG POPULATE 2000 key 1000");
    check(&mut engine, "RAFT.SETTING SET maxmemory 1000000", "+OK\r\n");
    assert!(run(&mut engine, "SET k v").starts_with("-OOM"));
    assert_eq!(delmatch(&mut engine, "*").deleted, 2000);
    check(&mut engine, "SET k v", "+OK\r\n");
}

#[test]
fn it_is_refused_while_writes_are_paused_after_a_crash() {
    let mut engine = engine();
    engine.quarantine.pauses_writes = true;
    assert!(run(&mut engine, "RAFT.DELMATCH * 0 0").starts_with("-NOREPLICAS"));
}

#[test]
fn watchers_subscribers_and_replicas_see_a_del() {
    let mut engine = engine();
    run(&mut engine, "MSET a 1 b 2");
    let sessions = [1, 2].map(|number| SessionId { member: MemberId(1), number });
    engine.keyspace.watch(sessions[0], 0, b"a").unwrap();
    engine.keyspace.watch(sessions[1], 0, b"b").unwrap();
    engine.keyspace.record_effects(1 << 10);
    engine.keyspace.set_event_classes(EventClasses::parse(b"Eg").unwrap());
    let subscriber = Subscriber { stream: 0, connection: 1 };
    let (topic, name) = (Topic::Pattern, "*".into());
    engine.subscribers.apply(Change { subscriber, topic, name, subscribes: true });
    assert_eq!(delmatch(&mut engine, "a*").deleted, 1);
    assert_eq!(sessions.map(|session| engine.keyspace.unwatch(session)), [false, true]);
    let published = engine.subscribers.take_published(0).unwrap();
    let events: Vec<_> = published.messages().map(|it| [it.channel, it.payload].concat()).collect();
    assert_eq!(events, [b"__keyevent@0__:dela"]);
    let recorded = engine.keyspace.effects().unwrap().take().unwrap();
    let effects = recorded.parts(true).collect::<Vec<_>>().concat();
    assert!(effects.ends_with(b"*2\r\n$3\r\nDEL\r\n$1\r\na\r\n"), "{}", effects.escape_ascii());
}

#[test]
fn a_key_pattern_with_write_access_must_cover_the_pattern() {
    let mut acl = Acl::default();
    acl.set_user(b"u", &[b"+@all", b"~app:*", b"%R~shared:*", b"(+get ~other:*)"]).unwrap();
    for name in [&b"delmatch"[..], b"raft.delmatch"] {
        let check = |pattern: &'static str| {
            acl.check(b"u", lookup(name).unwrap(), &[name, pattern.as_bytes()]).unwrap()
        };
        assert_eq!([check("app:*"), check("app:user:?")], [Ok(()); 2]);
        for pattern in ["*", "app*", "?pp:*", "shared:*", "other:*", ""] {
            assert_eq!(check(pattern), Err(Denial::Key(pattern.as_bytes())));
        }
    }
}
