use crate::engine::Engine;
use crate::engine::base::reply::Protocol;
use crate::engine::testing::{advance, engine, run_line, take_effects};

fn recording() -> Engine {
    let mut engine = engine();
    engine.keyspace.record_effects(1 << 10);
    assert_eq!(effects_of(&mut engine, "SET first 1"), "SELECT 0; SET first 1");
    engine
}

fn taken(engine: &mut Engine, with_ttls: bool) -> String {
    let commands = take_effects(engine, with_ttls).into_iter();
    let lines: Vec<_> =
        commands.map(|it| String::from_utf8_lossy(&it.join(&b' ')).into_owned()).collect();
    lines.join("; ")
}

fn effects_of(engine: &mut Engine, line: &str) -> String {
    run_line(engine, Protocol::Resp2, line);
    taken(engine, true)
}

#[test]
fn a_change_of_a_part_is_written_as_that_part() {
    let cases = [
        ("SET s 1 NX EX 5", "SET s 1 PXAT 1700000005000"),
        ("SET s 2 NX", ""),
        ("GETEX s PERSIST", "PERSIST s"),
        ("INCRBYFLOAT s 0.5", "SET s 1.5"),
        ("LPUSH s x", ""),
        ("LPUSH l a b c d", "RPUSH l d c b a"),
        ("BLMPOP 0 2 none l RIGHT COUNT 2", "RPOP l 2"),
        ("LMOVE l l LEFT RIGHT", "MULTI; RPUSH l d; LPOP l 1; EXEC"),
        ("RENAMENX l m", "RENAME l m"),
        ("PEXPIRE m 7", "PEXPIREAT m 1700000000007"),
        ("ZADD z 1 a 2 b 3 c", "ZADD z 1 a 2 b 3 c"),
        ("ZADD z GT INCR 5 a", "ZADD z 6 a"),
        ("ZREMRANGEBYSCORE z 3 4", "ZREMRANGEBYRANK z 1 1"),
        ("XADD x * f v", "XADD x 1700000000000-0 f v"),
        ("XADD x 1-1 f v", ""),
        ("XADD x MAXLEN ~ 1 * f w", "MULTI; XADD x 1700000000000-1 f w; XTRIM x MAXLEN 1; EXEC"),
        (
            "EVAL \"redis.call('del', 's') redis.call('publish', 'c', 'm') error()\" 0",
            "MULTI; DEL s; PUBLISH c m; EXEC",
        ),
        ("FLUSHALL", "FLUSHDB ASYNC"),
    ];
    let mut engine = recording();
    for (line, expected) in cases {
        assert_eq!(effects_of(&mut engine, line), expected, "{line}");
    }
}

#[test]
fn fields_end_on_replicas_that_know_no_deadlines_of_them() {
    let mut engine = recording();
    assert_eq!(
        effects_of(&mut engine, "HSETEX h PX 9 FIELDS 1 a 1"),
        "MULTI; HSET h a 1; HPEXPIREAT h 1700000000009 FIELDS 1 a; EXEC"
    );
    run_line(&mut engine, Protocol::Resp2, "HSETEX h PX 5 FIELDS 1 b 2");
    assert_eq!(taken(&mut engine, false), "MULTI; HSET h b 2; EXEC");
    advance(&mut engine, 5);
    engine.expire_due(10);
    assert_eq!(taken(&mut engine, false), "HDEL h b");
}

#[test]
fn options_after_the_fields_are_not_written() {
    let mut engine = recording();
    effects_of(&mut engine, "HSET h a 1 PX 2");
    for (line, at_ms) in [
        ("HSETEX h XX FIELDS 1 a 1 PX 5", 1_700_000_000_005u64),
        ("HGETEX h FIELDS 1 a PX 6", 1_700_000_000_006),
        ("HPEXPIRE h 7 FIELDS 1 a GT", 1_700_000_000_007),
    ] {
        let expected = format!("MULTI; HSET h a 1; HPEXPIREAT h {at_ms} FIELDS 1 a; EXEC");
        assert_eq!(effects_of(&mut engine, line), expected, "{line}");
    }
}

#[test]
fn member_ttls_go_only_to_replicas_that_support_them() {
    let cases = [
        ("SADDEX s PX 9 MEMBERS 1 a", "SADD s a; SPEXPIREAT s 1700000000009 MEMBERS 1 a"),
        ("SADDEX s MEMBERS 1 b KEEPTTL", "SADD s b; SPERSIST s MEMBERS 1 b"),
        ("SPEXPIRE s 5 MEMBERS 2 b z NX", "SREM s z; SPEXPIREAT s 1700000000005 MEMBERS 1 b"),
    ];
    let mut engine = recording();
    for (line, expected) in cases {
        assert_eq!(effects_of(&mut engine, line), format!("MULTI; {expected}; EXEC"), "{line}");
    }
    run_line(&mut engine, Protocol::Resp2, "SADDEX s PX 7 MEMBERS 1 c");
    assert_eq!(taken(&mut engine, false), "MULTI; SADD s c; EXEC");
    advance(&mut engine, 7);
    engine.expire_due(10);
    assert_eq!(taken(&mut engine, false), "SREM s b c");
}

#[test]
fn a_write_to_an_expired_key_removes_it_on_the_replica_too() {
    let mut engine = recording();
    effects_of(&mut engine, "SET k v PX 5");
    advance(&mut engine, 5);
    assert_eq!(effects_of(&mut engine, "SADD k a"), "MULTI; DEL k; SADD k a; EXEC");
}

#[test]
fn effects_over_the_bound_are_reported_as_lost() {
    let mut engine = recording();
    run_line(&mut engine, Protocol::Resp2, "SETRANGE long 2000 x");
    assert!(engine.keyspace.effects().unwrap().take().is_none());
}

#[test]
fn a_long_key_is_repeated_only_for_as_many_bytes_of_items() {
    let mut engine = recording();
    engine.keyspace.record_effects(1 << 20);
    let line = format!("RPUSH {}{}", "k".repeat(100_000), " element".repeat(20_000));
    let effects = effects_of(&mut engine, &line);
    assert_eq!((effects.matches("RPUSH").count(), effects.matches("element").count()), (3, 20_000));
}

#[test]
fn releasing_a_deleted_entry_resends_the_stream() {
    let mut engine = recording();
    for line in ["XADD x 1 f v", "XGROUP CREATE x g 0", "XCLAIM x g c 0 1 FORCE", "XDEL x 1"] {
        effects_of(&mut engine, line);
    }
    assert!(effects_of(&mut engine, "XNACK x g FAIL IDS 1 1").contains("RESTORE"));
}
