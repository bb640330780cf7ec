use crate::engine::Engine;
use crate::engine::base::reply::Protocol::Resp2;
use crate::engine::testing::{advance, check, check_all, engine, exec, run_line, run_words};
use crate::level::Level;
use crate::numbers::MemberId;

/// A reply on one line, without the lengths of arrays and strings.
fn reply(engine: &mut Engine, line: &str) -> String {
    let reply = String::from_utf8(run_line(engine, Resp2, line)).unwrap();
    let values = reply.lines().filter(|line| !line.starts_with(['*', '$']));
    values.map(|value| value.trim_start_matches(':')).collect::<Vec<_>>().join(" ")
}

#[track_caller]
fn expect(engine: &mut Engine, cases: &[(&str, &str)]) {
    for (line, expected) in cases {
        assert_eq!(reply(engine, line), *expected, "{line}");
    }
}

/// An engine whose sets are compact, and one whose sets are tables.
fn engines() -> [Engine; 2] {
    let mut tables = engine();
    let line = "RAFT.SETTING SET set-max-listpack-entries 0 set-max-intset-entries 0";
    check(&mut tables, line, "+OK\r\n");
    [engine(), tables]
}

#[test]
fn deadlines_are_set_read_and_cleared() {
    for mut engine in engines() {
        let cases = [
            ("SEXPIRE s 5 MEMBERS 2 a b", "-2 -2"),
            ("SADD s a b c d", "4"),
            ("SEXPIRE s 5 MEMBERS 2 a z", "1 -2"),
            ("SPEXPIRE s 1500 NX MEMBERS 2 a b", "0 1"),
            ("STTL s MEMBERS 4 a b c z", "5 2 -1 -2"),
            ("SPTTL s MEMBERS 1 b", "1500"),
            ("SEXPIREAT s 1700000003 MEMBERS 3 a b c GT", "0 1 0"),
            ("SPEXPIREAT s 1700000004001 lt members 3 a b c", "1 0 1"),
            ("SEXPIRE s 9 XX XX MEMBERS 1 d", "0"),
            ("SEXPIRETIME s MEMBERS 2 a b", "1700000005 1700000003"),
            ("SPEXPIRETIME s MEMBERS 2 c d", "1700000004001 -1"),
            ("SADD s a", "0"),
            ("SPERSIST s MEMBERS 4 a a d z", "1 -1 -1 -2"),
            ("SPERSIST none MEMBERS 1 a", "-2"),
            ("SEXPIRE s 0 MEMBERS 3 a a b", "2 -2 2"),
            ("SPEXPIREAT s 1 MEMBERS 2 c d", "2 2"),
            ("EXISTS s", "0"),
        ];
        expect(&mut engine, &cases);
        assert_eq!(engine.keyspace.next_deadline(), None);
    }
}

#[test]
fn saddex_replies_whether_anything_changed() {
    for mut engine in engines() {
        let cases = [
            ("SADDEX s MXX MEMBERS 1 a", "0"),
            ("SADDEX s PXAT 1 MEMBERS 1 a", "0"),
            ("EXISTS s", "0"),
            ("SADDEX s MNX EX 7 MEMBERS 2 a members", "1"),
            ("SADDEX s MNX MEMBERS 2 a b", "0"),
            ("SADDEX s MXX MEMBERS 2 a b", "0"),
            ("SADDEX s KEEPTTL MEMBERS 1 a", "0"),
            ("SADDEX s KEEPTTL MEMBERS 2 a b", "1"),
            ("SADDEX s MEMBERS 1 members MXX PX 9000", "1"),
            ("STTL s MEMBERS 3 a b members", "7 -1 9"),
            ("SADDEX s MEMBERS 1 b", "0"),
            ("SADDEX s MEMBERS 2 a b", "1"),
            ("STTL s MEMBERS 1 a", "-1"),
            ("SADDEX s EXAT 1 MEMBERS 2 a new", "1"),
            ("SORT s ALPHA", "b members"),
            ("SADDEX s EX 0 MEMBERS 2 b members", "1"),
            ("EXISTS s", "0"),
        ];
        expect(&mut engine, &cases);
    }
}

#[test]
fn bad_arguments_are_refused_and_change_nothing() {
    let mut engine = engine();
    expect(&mut engine, &[("SADD s a", "1"), ("HSET h a 1", "1")]);
    let digest = engine.keyspace.digest();
    for (line, error) in [
        ("SEXPIRE s -1 MEMBERS 1 a", "ERR invalid expire time, must be >= 0"),
        ("SEXPIREAT s 70368744178 MEMBERS 1 a", "ERR invalid expire time in 'sexpireat'"),
        ("SEXPIRE s 1 NX NX NX", "ERR missing MEMBERS argument"),
        ("SEXPIRE s 1 NX MEMBERS 1 a GT", "ERR Multiple condition flags"),
        ("SEXPIRE s 1 NX NX MEMBERS", "ERR wrong number of arguments"),
        ("SEXPIRE s 1 MEMBERS 0 a", "ERR Parameter `numMembers` should be greater than 0"),
        ("SEXPIRE s 1 MEMBERS 2147483647 a", "ERR wrong number of arguments"),
        ("SEXPIRE s 1 MEMBERS 1 a b", "ERR unknown argument: b"),
        ("SEXPIRE s 1 MEMBERS 1 a MEMBERS 1 a", "ERR MEMBERS keyword specified multiple"),
        ("STTL s FIELDS 1 a", "ERR Mandatory argument MEMBERS is missing"),
        ("STTL s MEMBERS x a", "ERR Number of members must be a positive integer"),
        ("SPERSIST s MEMBERS 2 a", "ERR The `nummembers` parameter must match"),
        ("SADDEX s MEMBERS -1 a", "ERR invalid number of members"),
        ("SADDEX s MEMBERS 1 a EX", "ERR missing expire time"),
        ("SADDEX s KEEPTTL PX 1 MEMBERS 1 a", "ERR Only one of EX, PX, EXAT, PXAT or KEEPTTL"),
        ("SADDEX s MNX MXX MEMBERS 1 a", "ERR Only one of MXX or MNX"),
        ("SADDEX h MEMBERS 1 a", "WRONGTYPE"),
        ("SEXPIRE h 1 MEMBERS 1 a", "WRONGTYPE"),
        ("SPTTL h MEMBERS 1 a", "WRONGTYPE"),
    ] {
        let reply = reply(&mut engine, line);
        assert!(reply.starts_with(&format!("-{error}")), "{line}: {reply}");
    }
    assert_eq!(engine.keyspace.digest(), digest);
}

/// Each command must see a set with expired members exactly as one from which they were removed.
#[test]
fn expired_members_are_hidden_until_they_are_removed() {
    let lines = "SCARD s; SMEMBERS s; SISMEMBER s 3; SMISMEMBER s 1 3; SSCAN s 0; SRANDMEMBER s; \
        SRANDMEMBER s 9; SRANDMEMBER s -9; SINTER s t; SINTER t s; SINTERCARD 2 s t; SUNION s t; \
        SDIFF s t; SDIFF t s; SINTERSTORE t s t; SUNIONSTORE t s; SDIFFSTORE t t s; SORT s; \
        SORT s STORE t; ZUNION 2 s t; ZINTER 2 t s; ZDIFF 2 t s; ZINTERCARD 1 s; \
        ZUNIONSTORE t 1 s; SPOP s; SPOP s 9; SADD s 3; SREM s 3 4; SMOVE s t 3; SMOVE t s 3; \
        STTL s MEMBERS 2 2 3; SPERSIST s MEMBERS 1 3; SEXPIRE s 9 MEMBERS 1 3; DUMP s; \
        SADDEX s MNX MEMBERS 1 3; COPY s t REPLACE; RENAME s t; EXISTS gone; SPOP gone; \
        SRANDMEMBER gone; SADD gone 9; TYPE gone";
    for line in lines.split("; ") {
        for (mut hiding, mut clean) in engines().into_iter().zip(engines()) {
            for engine in [&mut hiding, &mut clean] {
                let setup = [
                    ("SADD s 1 2 3 4", "4"),
                    ("SPEXPIRE s 10 MEMBERS 2 3 4", "1 1"),
                    ("SPEXPIRE s 99 MEMBERS 1 2", "1"),
                    ("SADD t 0 1 3 5 6", "5"),
                    ("SADDEX gone PX 10 MEMBERS 1 1", "1"),
                ];
                expect(engine, &setup);
                advance(engine, 10);
            }
            assert_eq!(clean.keyspace.expire_due(usize::MAX), 3);
            for line in [line, "SMEMBERS s", "SORT t", "SPTTL t MEMBERS 2 2 3", "SMEMBERS gone"] {
                let replies = [&mut hiding, &mut clean].map(|it| run_line(it, Resp2, line));
                assert_eq!(replies[0], replies[1], "{line}");
            }
        }
    }
}

#[test]
fn active_expiry_removes_members_in_steps_and_then_the_key() {
    let mut engine = engine();
    for number in 0..300 {
        check(
            &mut engine,
            &format!("SADDEX s PX {} MEMBERS 1 {number}", 1 + number / 100),
            ":1\r\n",
        );
    }
    assert_eq!(engine.keyspace.expiring_hash_len(0), 1);
    advance(&mut engine, 2);
    assert_eq!([150, 150].map(|limit| engine.keyspace.expire_due(limit)), [150, 50]);
    expect(&mut engine, &[("SCARD s", "100"), ("SISMEMBER s 200", "1")]);
    advance(&mut engine, 1);
    assert_eq!(engine.keyspace.expire_due(usize::MAX), 100);
    let keyspace = &engine.keyspace;
    assert_eq!((keyspace.len(0), keyspace.memory(), keyspace.next_deadline()), (0, 0, None));
    assert_eq!(keyspace.stats().expired_fields, 300);
}

#[test]
fn a_ttl_moves_with_its_member_or_key_but_not_into_a_result() {
    for mut engine in engines() {
        let cases = [
            ("SADDEX s EX 5 MEMBERS 3 a b c", "1"),
            ("SADD t b c", "2"),
            ("SMOVE s t a", "1"),
            ("SMOVE s t b", "1"),
            ("SMOVE t s c", "1"),
            ("STTL s MEMBERS 1 c", "-1"),
            ("COPY t u", "1"),
            ("RENAME u v", "+OK"),
            ("STTL v MEMBERS 2 a b", "5 5"),
            ("SUNIONSTORE t t", "2"),
            ("STTL t MEMBERS 1 a", "-1"),
        ];
        expect(&mut engine, &cases);
        assert_eq!(engine.keyspace.expiring_hash_len(0), 1);
    }
}

#[test]
fn only_a_ttl_changes_the_encoding() {
    let cases = [
        ("SADDEX s MEMBERS 3 3 1 2", "1"),
        ("SEXPIRE s 5 XX MEMBERS 1 1", "0"),
        ("SEXPIRE s 0 MEMBERS 1 2", "2"),
        ("OBJECT ENCODING s", "intset"),
        ("SEXPIRE s 5 MEMBERS 1 3", "1"),
        ("SPERSIST s MEMBERS 1 3", "1"),
        ("OBJECT ENCODING s", "listpackex"),
        ("SMEMBERS s", "1 3"),
    ];
    expect(&mut engine(), &cases);
}

#[test]
fn payloads_keep_ttls() {
    let mut engine = engine();
    expect(&mut engine, &[("SADDEX s PX 50 MEMBERS 2 a 7", "1"), ("SADD s b", "1")]);
    let dumped = run_line(&mut engine, Resp2, "DUMP s");
    let start = dumped.iter().position(|byte| *byte == b'\n').unwrap() + 1;
    let restore = |engine: &mut Engine| {
        run_words(
            engine,
            Resp2,
            &[b"RESTORE", b"t", b"0", &dumped[start..dumped.len() - 2], b"REPLACE"],
        )
    };
    assert_eq!(restore(&mut engine), b"+OK\r\n");
    expect(&mut engine, &[("SPTTL t MEMBERS 3 a 7 b", "50 50 -1")]);
    advance(&mut engine, 50);
    assert_eq!(restore(&mut engine), b"+OK\r\n");
    expect(&mut engine, &[("SMEMBERS t", "b")]);
}

#[test]
fn the_first_ttl_of_a_large_set_needs_room_only_at_the_previous_level() {
    let mut engine = engine();
    engine.set_level(Level::LOWEST);
    for number in 0..200 {
        let member = format!("{number:0>50000}");
        run_words(&mut engine, Resp2, &[b"SADD", b"large", member.as_bytes()]);
    }
    expect(&mut engine, &[("SADD large a", "1"), ("SADDEX s EX 5 MEMBERS 1 b", "1")]);
    engine.begin_batch(MemberId(1));
    check_all(&mut engine, &[("RAFT.SETTING MEMORY 67108864 0", "+OK\r\n")]);
    let digest = engine.keyspace.digest();
    for line in ["SEXPIRE large 5 MEMBERS 1 a", "SADDEX large EX 5 MEMBERS 1 c", "SMOVE s large b"]
    {
        assert!(reply(&mut engine, line).starts_with("-OOM"), "{line}");
        assert_eq!(engine.keyspace.digest(), digest, "{line}");
    }
    assert!(
        exec(&mut engine, &["SREM s b", "SEXPIRE large 5 MEMBERS 1 a"]).starts_with("-EXECABORT")
    );
    expect(&mut engine, &[("SCARD s", "1"), ("SEXPIRE large 0 MEMBERS 1 a", "2")]);
    engine.set_level(Level::HIGHEST);
    expect(&mut engine, &[("SADDEX large EX 5 MEMBERS 1 c", "1")]);
}
