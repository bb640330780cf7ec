use crate::base::random::Random;
use crate::engine::Engine;
use crate::engine::base::reply::{Protocol, Reply};
use crate::engine::command::batch::Batch;
use crate::engine::command::lookup;
use crate::engine::export::rdb;
use crate::engine::state::import::{Phase, Reached, Unit};
use crate::engine::testing::{START_MS, advance, check, check_all, engine, run_words, words};
use crate::engine::types::hash::Hash;
use crate::engine::types::list::{End, List};
use crate::engine::types::value::Value;

const READ_ONLY: &str = "-READONLY You can't write against a read only replica.\r\n";

/// An engine that imports from a source, in session 7.
pub(in crate::engine) fn following() -> Engine {
    let mut engine = engine();
    check_all(
        &mut engine,
        &[
            ("RAFT.IMPORT FOLLOW host 6379 \"\" secret", "+OK\r\n"),
            ("RAFT.IMPORT ATTACH 7", "+OK\r\n"),
        ],
    );
    engine
}

fn reached(offset: u64) -> Reached {
    Reached { phase: Phase::Following, replid: b"id".to_vec(), offset, database: 3 }
}

/// Runs these commands as one unit and returns the reply.
pub(crate) fn unit(engine: &mut Engine, session: u64, number: u64, lines: &[&str]) -> String {
    let mut commands = Batch::default();
    for line in lines {
        let words = words(line);
        let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        commands.push(lookup(words[0]).unwrap(), 0, &words[1..]);
    }
    let head = Unit { session, number, reached: reached(number + 1) }.words();
    let head: Vec<&[u8]> = head.iter().map(Vec::as_slice).collect();
    let mut batch = Batch::default();
    let count = lines.len() as u32;
    batch.push_unit(lookup(b"raft.import").unwrap(), &head, &commands, count);
    let mut reply = Reply::new(Protocol::Resp2);
    let now_ms = engine.keyspace.clock_ms();
    let mut commands = batch.commands();
    engine.run_next(&mut commands, &mut reply, now_ms, &mut Random::new(7));
    assert_eq!(commands.next(), None, "what is refused is passed over");
    String::from_utf8(reply.buffer).unwrap()
}

#[test]
fn a_write_without_effect_stops_the_import_unless_a_source_may_send_it() {
    for (line, stops) in [
        ("LPOP missing", true),
        ("RPOP missing 2", true),
        ("LINSERT list BEFORE missing b", true),
        ("ZPOPMIN missing", true),
        ("LREM list 0 missing", true),
        ("ZREM missing a", false),
        ("SETNX list v", true),
        ("LPOP list", false),
        ("SETNX missing v", false),
        ("DEL missing", false),
        ("HDEL missing a", false),
        ("PERSIST list", false),
        ("INCRBY missing 0", false),
    ] {
        let mut engine = following();
        unit(&mut engine, 7, 0, &["RPUSH list 0", line]);
        assert_eq!(engine.import().divergence().is_some(), stops, "{line}");
    }
}

#[test]
fn a_field_deadline_that_only_valkey_accepts_is_kept() {
    let mut engine = following();
    let lines = ["HSET h a 1", "HPEXPIREAT h 253402300799000 FIELDS 1 a"];
    assert_eq!(unit(&mut engine, 7, 0, &lines), "+OK\r\n");
    check(&mut engine, "HPEXPIRETIME h FIELDS 1 a", "*1\r\n:253402300799000\r\n");
}

#[test]
fn undefined_results_and_distant_field_ttls_are_handled() {
    // Valkey's encoding of a hash with one field, which expires in the year 9999.
    let restore = concat!(
        r#"RESTORE h 0 "\x16\x01\x01\x66\x01\x76\x18\xd8\x1f\xd2\x77\xe6\x00\x00"#,
        r#"\x50\x00\x58\x71\x30\x29\xd2\x98\xb7\x37""#
    );
    let cases: [(&[&str], _); 4] = [
        (&["RPUSH l a b", "SORT l BY w* ALPHA STORE d"], 1),
        (&["GEOADD g 1 1 a 1 1 b", "GEORADIUS g 1 1 1 km COUNT 1 STORE d"], 1),
        (&["HSETEX h PXAT 253402300799000 FIELDS 1 f v"], 0),
        (&[restore], 0),
    ];
    for (lines, errors) in cases {
        let mut engine = following();
        unit(&mut engine, 7, 0, lines);
        assert_eq!(engine.import().progress().errors, errors, "{lines:?}");
    }
}

#[test]
fn each_unit_is_run_once_and_only_in_its_turn_and_session() {
    let mut engine = following();
    let incr = &["INCR n", "INCR n"];
    for (session, number, reply) in [
        (7, 0, "+OK\r\n"),
        (7, 0, "$-1\r\n"),
        (7, 2, "$-1\r\n"),
        (8, 1, "$-1\r\n"),
        (0, 1, "$-1\r\n"),
        (7, 1, "+OK\r\n"),
    ] {
        let before = engine.digest();
        assert_eq!(unit(&mut engine, session, number, incr), reply, "{session} {number}");
        assert_eq!(engine.digest() == before, reply.starts_with('$'));
    }
    check(&mut engine, "GET n", "$1\r\n4\r\n");
    assert_eq!((engine.import().reached(), engine.import().state()), (&reached(2), "following"));
    // The next session resumes the import, and the previous one is rejected.
    check(&mut engine, "RAFT.IMPORT ATTACH 9", "+OK\r\n");
    assert_eq!(engine.import().state(), "connecting");
    assert_eq!(unit(&mut engine, 7, 2, incr), "$-1\r\n");
    assert_eq!(unit(&mut engine, 9, 2, incr), "+OK\r\n");
    check(&mut engine, "RAFT.IMPORT DETACH 7", "+OK\r\n");
    assert_eq!(engine.import().state(), "following", "no session of now");
    check(&mut engine, "RAFT.IMPORT DETACH 9", "+OK\r\n");
    assert_eq!(unit(&mut engine, 9, 3, incr), "$-1\r\n");
    assert_eq!(engine.import().progress().commands, 6);
}

#[test]
fn clients_may_not_write_meanwhile_unless_the_settings_say_so() {
    let mut engine = engine();
    check(&mut engine, "SET k v", "+OK\r\n");
    check(&mut engine, "RAFT.IMPORT FOLLOW host 6379 \"\" \"\"", "+OK\r\n");
    check_all(
        &mut engine,
        &[
            ("SET k w", READ_ONLY),
            ("FUNCTION FLUSH", READ_ONLY),
            ("FLUSHALL", READ_ONLY),
            ("SET k", "-ERR wrong number of arguments for 'set' command\r\n"),
            ("GET k", "$1\r\nv\r\n"),
            ("PUBLISH c m", ":0\r\n"),
        ],
    );
    let script = b"return redis.pcall('set', KEYS[1], 'x').err";
    let reply = run_words(&mut engine, Protocol::Resp2, &[b"EVAL", script, b"1", b"k"]);
    assert!(reply.windows(8).any(|it| it == b"READONLY"), "{}", reply.escape_ascii());
    let script = b"#!lua\nreturn 1";
    let reply = run_words(&mut engine, Protocol::Resp2, &[b"EVAL", script, b"0"]);
    assert!(reply.starts_with(b"-READONLY "), "{}", reply.escape_ascii());
    let script = b"#!lua flags=no-writes\nreturn redis.call('get', KEYS[1])";
    let reply = run_words(&mut engine, Protocol::Resp2, &[b"EVAL", script, b"1", b"k"]);
    assert_eq!(reply, b"$1\r\nv\r\n");
    let mut queued = Batch::default();
    queued.push(lookup(b"get").unwrap(), 0, &[b"k"]);
    queued.push(lookup(b"del").unwrap(), 0, &[b"k"]);
    let mut batch = Batch::default();
    batch.push_transaction(None, lookup(b"exec").unwrap(), &queued, 2);
    let mut reply = Reply::new(Protocol::Resp2);
    engine.run_next(&mut batch.commands(), &mut reply, START_MS, &mut Random::new(7));
    assert!(reply.buffer.starts_with(b"-EXECABORT Transaction discarded because of: READONLY "));
    check_all(
        &mut engine,
        &[
            ("RAFT.SETTING SET replica-read-only no", "+OK\r\n"),
            ("SET k w", "+OK\r\n"),
            ("RAFT.SETTING SET replica-read-only yes", "+OK\r\n"),
            ("SET k x", READ_ONLY),
            ("RAFT.IMPORT STOP", "+OK\r\n"),
            ("SET k x", "+OK\r\n"),
        ],
    );
}

#[test]
fn an_import_ignores_maxmemory_and_leaves_expiry_to_the_source() {
    let mut engine = following();
    check(&mut engine, "RAFT.SETTING SET maxmemory 1 default-ttl 1000 max-ttl 1000", "+OK\r\n");
    let at_ms = START_MS + 100;
    let set = format!("SET k v PXAT {at_ms}");
    let field = format!("HPEXPIREAT h {at_ms} FIELDS 1 f");
    let lines = [&set, "SET for-ever v", "HSET h f v", &field];
    assert_eq!(unit(&mut engine, 7, 0, &lines), "+OK\r\n");
    check(&mut engine, "PTTL for-ever", ":-1\r\n");
    advance(&mut engine, 200);
    engine.expire_due(100);
    assert_eq!(engine.next_deadline(), None);
    check_all(&mut engine, &[("GET k", "$-1\r\n"), ("HGET h f", "$-1\r\n"), ("DBSIZE", ":3\r\n")]);
    // The source has extended the TTLs of the key and the field in the meantime.
    let later = format!("PEXPIREAT k {}", START_MS + 900);
    let lines = ["HPERSIST h FIELDS 1 f", &later, "APPEND k w"];
    assert_eq!(unit(&mut engine, 7, 1, &lines), "+OK\r\n");
    check_all(&mut engine, &[("GET k", "$2\r\nvw\r\n"), ("HGET h f", "$1\r\nv\r\n")]);
    assert_eq!(engine.import().progress().errors, 0);
    check(&mut engine, "RAFT.IMPORT STOP", "+OK\r\n");
    advance(&mut engine, 1000);
    engine.expire_due(100);
    check_all(&mut engine, &[("EXISTS k h", ":1\r\n"), ("DBSIZE", ":2\r\n")]);
}

#[test]
fn a_command_that_fails_ends_the_import() {
    let mut engine = following();
    assert_eq!(unit(&mut engine, 7, 0, &["SET k v", "LPUSH k x", "SET l v"]), "+OK\r\n");
    let progress = engine.import().progress();
    assert_eq!((progress.commands, progress.errors), (3, 1));
    let reported = String::from_utf8_lossy(&progress.last_error);
    assert!(reported.starts_with("lpush 'k' in database 0: WRONGTYPE "), "{reported}");
    check(&mut engine, "GET l", "$1\r\nv\r\n");
    assert_eq!(engine.import().state(), "failed");
    assert_eq!(unit(&mut engine, 7, 1, &["SET m v"]), "$-1\r\n");
}

#[test]
fn a_source_is_followed_until_another_is_named_or_none() {
    let mut engine = following();
    let already = "+OK Already connected to specified master\r\n";
    check(&mut engine, "RAFT.IMPORT FOLLOW host 6379 \"\" \"\"", already);
    assert_eq!(unit(&mut engine, 7, 0, &["SET k v"]), "+OK\r\n");
    check(&mut engine, "RAFT.IMPORT FOLLOW other 6379 \"\" \"\"", "+OK\r\n");
    assert_eq!(engine.import().reached(), &reached(1), "it may have the same history");
    assert_eq!(unit(&mut engine, 7, 1, &["SET k w"]), "$-1\r\n");
    check_all(
        &mut engine,
        &[
            ("RAFT.IMPORT ATTACH 8", "+OK\r\n"),
            ("RAFT.IMPORT FAIL 7 old", "+OK\r\n"),
            ("RAFT.IMPORT FAIL 8 why", "+OK\r\n"),
        ],
    );
    let import = engine.import();
    assert_eq!((import.state(), &*import.progress().failure), ("failed", &b"why"[..]));
    check_all(
        &mut engine,
        &[
            ("RAFT.IMPORT ATTACH 9", "+OK\r\n"),
            ("RAFT.IMPORT FOLLOW other 6379 user word", "+OK\r\n"),
            ("RAFT.IMPORT CREDENTIALS user other", "+OK\r\n"),
        ],
    );
    let import = engine.import();
    assert_eq!((import.state(), import.reached()), ("connecting", &Reached::default()));
    assert_eq!(import.source().unwrap().password, b"other");
    for line in ["FOLLOW h", "FOLLOW h x u p", "FOLLOW h 70000 u p", "ATTACH x", "NOPE", "STOP 1"] {
        check(&mut engine, &format!("RAFT.IMPORT {line}"), "-ERR syntax error\r\n");
    }
    check(&mut engine, "RAFT.IMPORT STOP", "+OK\r\n");
    assert_eq!(engine.import().state(), "none");
}

/// The source sends the id that it assigned, and may have forgotten a name that is still known
/// here.
#[test]
fn entries_that_producers_have_named_keep_their_ids() {
    let mut engine = following();
    let first = &["XADD s IDMP p a 5-1 f v", "XADD s IDMPAUTO p 6-1 f v"];
    assert_eq!(unit(&mut engine, 7, 0, first), "+OK\r\n");
    assert_eq!(unit(&mut engine, 7, 1, &["XADD s IDMP p a 7-1 f v"]), "+OK\r\n");
    assert_eq!(engine.import().progress().errors, 0);
    check_all(
        &mut engine,
        &[
            ("RAFT.IMPORT STOP", "+OK\r\n"),
            ("XLEN s", ":3\r\n"),
            ("XADD s IDMPAUTO p * f v", "$3\r\n6-1\r\n"),
        ],
    );
}

#[test]
fn collections_that_come_in_parts_are_put_together() {
    let mut engine = following();
    let mut list = List::default();
    list.push(End::Right, b"a");
    let list = rdb::dump(&Value::List(list));
    let mut hash = Hash::default();
    hash.set(b"f", b"v");
    hash.set_deadline(b"f", START_MS + 50);
    let hash = rdb::dump(&Value::Hash(hash));
    check(&mut engine, "RAFT.IMPORT STOP", "+OK\r\n");
    let mut run = |args: &[&[u8]]| {
        let reply = run_words(&mut engine, Protocol::Resp2, args);
        String::from_utf8(reply).unwrap()
    };
    assert_eq!(run(&[b"RESTORE", b"l", b"0", &list]), "+OK\r\n");
    assert_eq!(run(&[b"RAFT.EXTEND", b"l", b"0", &list]), "+OK\r\n");
    assert_eq!(run(&[b"LRANGE", b"l", b"0", b"-1"]), "*2\r\n$1\r\na\r\n$1\r\na\r\n");
    assert!(run(&[b"RAFT.EXTEND", b"l", b"0", &hash]).starts_with("-WRONGTYPE "));
    assert!(run(&[b"RAFT.EXTEND", b"l", b"0", b"x"]).starts_with("-ERR Bad data format"));
    // All fields in the first part of `h` had expired, so the key does not exist.
    let due = (START_MS + 1000).to_string();
    assert_eq!(run(&[b"RAFT.EXTEND", b"h", due.as_bytes(), &hash]), "+OK\r\n");
    assert_eq!(run(&[b"HPTTL", b"h", b"FIELDS", b"1", b"f"]), "*1\r\n:50\r\n");
    assert_eq!(run(&[b"PEXPIRETIME", b"h"]), format!(":{due}\r\n"));
    assert_eq!(run(&[b"RAFT.EXTEND", b"gone", b"1", &list]), "+OK\r\n");
    assert_eq!(run(&[b"EXISTS", b"gone"]), ":0\r\n");
}

#[test]
fn an_item_that_a_full_bloom_filter_has_refused_at_the_source_is_no_error() {
    let mut engine = following();
    let lines = ["BF.RESERVE k 0.01 1 NONSCALING", "BF.ADD k a", "BF.ADD k b", "BF.MADD k c"];
    assert_eq!(unit(&mut engine, 7, 0, &lines), "+OK\r\n");
    assert_eq!(engine.import().divergence(), None);
    check(&mut engine, "BF.CARD k", ":1\r\n");
}

#[test]
fn only_the_current_session_can_redirect_an_import() {
    let mut engine = following();
    unit(&mut engine, 7, 0, &["SET k v"]);
    for (line, expected) in [
        ("REDIRECT 6 stale 1", Some(6379)),
        ("REDIRECT 7 new 2", Some(2)),
        ("REDIRECT 7 again 3", Some(2)),
        ("ATTACH 8", Some(2)),
        ("STOP", None),
        ("REDIRECT 8 late 4", None),
    ] {
        check_all(&mut engine, &[(&format!("RAFT.IMPORT {line}"), "+OK\r\n")]);
        let import = engine.import();
        assert_eq!(import.source().map(|it| it.port), expected, "{line}");
        assert!(import.source().is_none_or(|it| it.password == b"secret"));
        assert!(!import.is_active() || *import.reached() == reached(1));
    }
}
