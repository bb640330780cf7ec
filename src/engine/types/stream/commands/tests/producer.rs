//! XADD with IDMP and IDMPAUTO, and XCFGSET.

use super::*;
use crate::engine::Engine;

/// The number of the entry that XADD adds with these options, or had already added.
fn add(engine: &mut Engine, options: &str) -> u64 {
    let reply = run_line(engine, Protocol::Resp2, &format!("XADD s {options}"));
    let text = String::from_utf8(reply).unwrap();
    let id = text.lines().nth(1).unwrap_or_else(|| panic!("{options}: {text}"));
    let (ms, seq) = id.split_once('-').unwrap();
    (ms.parse::<u64>().unwrap() - START_MS) * 100 + seq.parse::<u64>().unwrap()
}

#[test]
fn an_entry_that_is_sent_again_is_there_once() {
    let mut engine = engine();
    for (options, expected) in [
        ("IDMP p one * f v", 0),
        ("IDMP p one * f w", 0),
        ("MAXLEN 9 IDMP q one * f v", 1),
        ("IDMPAUTO p * f v g w", 2),
        ("IDMPAUTO p * g w f v", 2),
        ("IDMPAUTO p * f w g v", 3),
        ("IDMPAUTO q * f v g w", 4),
    ] {
        assert_eq!(add(&mut engine, options), expected, "{options}");
    }
    check(&mut engine, "XLEN s", ":5\r\n");
    check(&mut engine, "XADD none NOMKSTREAM IDMP p one * f v", "$-1\r\n");
    let info = run_line(&mut engine, Protocol::Resp2, "XINFO STREAM s");
    let info = String::from_utf8(info).unwrap().replace("\r\n", "|");
    assert!(info.starts_with("*32|"), "{info}");
    let counts = "|$13|idmp-duration|:100|$12|idmp-maxsize|:100|$12|pids-tracked|:2|$12|\
                  iids-tracked|:5|$10|iids-added|:5|$15|iids-duplicates|:2|$6|groups|";
    assert!(info.contains(counts), "{info}");
}

#[test]
fn idmpauto_recognizes_the_names_of_redis_and_of_old_versions() {
    let mut engine = engine();
    let old = xxhash_rust::xxh3::xxh3_128(b"\x01\0\0\0\0\0\0\0fv").to_le_bytes();
    let old = old.map(|byte| format!("\\x{byte:02x}")).concat();
    assert_eq!(add(&mut engine, &format!("IDMP p \"{old}\" * f v")), 0);
    assert_eq!(add(&mut engine, "IDMPAUTO p * f v"), 0);
    // The names are from DUMP payloads of Redis 8.8.
    for (fields, name, id) in [
        ("abc hello", 0x24ab_70a1_6b9a_5b2d_ff82_3ef3_ecbb_3ea9_u128, 1),
        ("a 1 a 1 b \"\"", 0xcb89_73c9_d7ec_8699_a3eb_085f_57e0_5798, 2),
    ] {
        let name = name.to_be_bytes().map(|byte| format!("\\x{byte:02x}")).concat();
        assert_eq!(add(&mut engine, &format!("IDMP p \"{name}\" * {fields}")), id);
        assert_eq!(add(&mut engine, &format!("IDMPAUTO p * {fields}")), id);
    }
}

#[test]
fn names_are_forgotten_in_time_and_beyond_the_limit() {
    let mut engine = engine();
    assert_eq!(add(&mut engine, "* f v"), 0);
    check(&mut engine, "XCFGSET s IDMP-DURATION 1 IDMP-MAXSIZE 2", "+OK\r\n");
    for (name, expected) in [("a", 1), ("b", 2), ("a", 1), ("c", 3), ("b", 2), ("a", 4)] {
        assert_eq!(add(&mut engine, &format!("IDMP p {name} * f v")), expected, "{name}");
    }
    // The same limits change nothing.
    check(&mut engine, "XCFGSET s IDMP-MAXSIZE 2", "+OK\r\n");
    assert_eq!(add(&mut engine, "IDMP p a * f v"), 4);
    advance(&mut engine, 999);
    assert_eq!(add(&mut engine, "IDMP p a * f v"), 4);
    advance(&mut engine, 1);
    assert_eq!(add(&mut engine, "IDMP p a * f v"), 100_000);
    check(&mut engine, "XCFGSET s IDMP-MAXSIZE 3", "+OK\r\n");
    assert_eq!(add(&mut engine, "IDMP p a * f v"), 100_001);
}

#[test]
fn arguments_are_checked() {
    let mut engine = engine();
    let twice = "-ERR syntax error, IDMP/IDMPAUTO specified multiple times\r\n";
    let empty =
        |option, what| format!("-ERR syntax error, {option} requires a non-empty {what} ID\r\n");
    check_all(
        &mut engine,
        &[
            (
                "XADD s IDMP p * f v",
                "-ERR Invalid stream ID specified as stream command argument\r\n",
            ),
            (
                "XADD s IDMP p i 1-1 f v",
                "-ERR syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs\r\n",
            ),
            ("XADD s IDMP p i IDMP p j * f v", twice),
            ("XADD s IDMPAUTO p IDMP p j * f v", twice),
            ("XADD s IDMP \"\" i * f v", &empty("IDMP", "producer")),
            ("XADD s IDMP p \"\" * f v", &empty("IDMP", "idempotent")),
            ("XADD s IDMPAUTO \"\" * f v", &empty("IDMPAUTO", "producer")),
            ("XCFGSET s IDMP-DURATION 5", "-ERR no such key\r\n"),
            ("EXISTS s", ":0\r\n"),
            ("XGROUP CREATE s g 0 MKSTREAM", "+OK\r\n"),
            ("XCFGSET s", "-ERR At least one parameter must be specified\r\n"),
            ("XCFGSET s IDMP-DURATION", "-ERR syntax error\r\n"),
            (
                "XCFGSET s IDMP-DURATION 0",
                "-ERR IDMP-DURATION must be between 1 and 86400 seconds\r\n",
            ),
            (
                "XCFGSET s IDMP-MAXSIZE 10001",
                "-ERR IDMP-MAXSIZE must be between 1 and 10000 entries\r\n",
            ),
            ("XCFGSET s IDMP-MAXSIZE 0001", "-ERR value is not an integer or out of range\r\n"),
            ("XLEN s", ":0\r\n"),
        ],
    );
}

#[test]
fn the_key_is_checked_first_and_a_repeated_limit_is_refused() {
    let (wrong_type, absent) = ("-WRONGTYPE", "*1\r\n:-1\r\n");
    for (line, expected) in [
        ("XCFGSET none", "-ERR no such key"),
        ("XCFGSET s IDMP-MAXSIZE 1 IDMP-MAXSIZE 2", "-ERR IDMP-MAXSIZE specified multiple"),
        ("XDELEX text IDS 0 1", wrong_type),
        ("XACKDEL text g IDS 0 1", wrong_type),
        ("XACKDEL s none IDS 1 -5", absent),
    ] {
        let mut engine = engine();
        add(&mut engine, "* f v");
        check(&mut engine, "SET text x", "+OK\r\n");
        let reply = run_line(&mut engine, Protocol::Resp2, line);
        assert!(reply.starts_with(expected.as_bytes()), "{line}: {}", reply.escape_ascii());
    }
}

#[test]
fn an_explicit_id_is_reported_before_other_errors() {
    let mut engine = engine();
    let is_reported = |engine: &mut Engine, rest: &str| {
        let reply = run_line(engine, Protocol::Resp2, &format!("XADD s IDMP p i {rest}"));
        reply.ends_with(b"only with auto-generated IDs\r\n")
    };
    for rest in ["1 f", "0-0 f v", "LIMIT 1 1 f v"] {
        assert!(is_reported(&mut engine, rest), "{rest}");
    }
}
