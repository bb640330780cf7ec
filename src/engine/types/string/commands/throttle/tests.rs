use crate::engine::Engine;
use crate::engine::base::reply::Protocol::Resp2;
use crate::engine::testing::{START_MS, advance, check, engine, run_line};

fn throttle(engine: &mut Engine, arguments: &str) -> Vec<i64> {
    let reply = run_line(engine, Resp2, &format!("CL.THROTTLE k {arguments}"));
    let reply = String::from_utf8(reply).unwrap();
    assert!(reply.starts_with("*5\r\n"), "{arguments}: {reply}");
    reply.lines().skip(1).map(|line| line[1..].parse().unwrap()).collect()
}

#[test]
fn a_burst_is_admitted_and_then_one_request_per_interval() {
    let cases = [
        // The milliseconds to wait, the quantity, and the reply.
        (0, 0, [0, 3, 3, -1, 0]),
        (0, 4, [1, 3, 3, -1, 0]),
        (0, 1, [0, 3, 2, -1, 2]),
        (0, 2, [0, 3, 0, -1, 6]),
        (0, 1, [1, 3, 0, 2, 6]),
        (1999, 1, [1, 3, 0, 1, 5]),
        (1, 1, [0, 3, 0, -1, 6]),
        (2500, 3, [1, 3, 1, 4, 4]),
        (0, 0, [0, 3, 1, -1, 4]),
        (60_000, 3, [0, 3, 0, -1, 6]),
    ];
    let mut engine = engine();
    for (at, (wait_ms, quantity, expected)) in cases.into_iter().enumerate() {
        advance(&mut engine, wait_ms);
        assert_eq!(throttle(&mut engine, &format!("2 30 60 {quantity}")), expected, "row {at}");
        check(&mut engine, "EXISTS k", if at < 2 { ":0\r\n" } else { ":1\r\n" });
    }
}

#[test]
fn the_key_holds_nanoseconds_and_expires_when_the_limit_is_full_again() {
    let mut engine = engine();
    throttle(&mut engine, "0 3 1");
    check(&mut engine, "GET k", &format!("$19\r\n{}\r\n", START_MS * 1_000_000 + 333_333_333));
    check(&mut engine, "PTTL k", ":334\r\n");
}

#[test]
fn intervals_that_are_not_whole_milliseconds_add_up() {
    let (mut engine, mut admitted) = (engine(), 0);
    for _ in 0..=1000 {
        admitted += (0..20).take_while(|_| throttle(&mut engine, "9 2500 1")[0] == 0).count();
        advance(&mut engine, 1);
    }
    assert_eq!(admitted, 10 + 2500);
}

#[test]
fn extreme_and_invalid_arguments_change_nothing() {
    const MAX: i64 = i64::MAX;
    let (mut engine, not_integer) = (engine(), "-ERR value is not an integer or out of range\r\n");
    let too_large = [format!("{MAX} 1 1"), format!("0 1 {MAX}"), "9 1 900000000".to_owned()];
    let invalid = ["-1 1 1", "1 0 1", "1 -1 1", "1 1 -1", "1 1 1 -1", "1 1 0.5", "x 1 1"];
    for arguments in too_large.iter().map(String::as_str).chain(invalid) {
        check(&mut engine, &format!("CL.THROTTLE k {arguments}"), not_integer);
    }
    for arguments in ["1 1 0", &format!("1 {MAX} 1")] {
        let line = format!("CL.THROTTLE k {arguments}");
        check(&mut engine, &line, "-ERR zero rates are not supported\r\n");
    }
    check(&mut engine, "CL.THROTTLE k 1 1 1 1 1", "-ERR syntax error\r\n");
    assert_eq!(throttle(&mut engine, &format!("1 1 1 {MAX}")), [1, 2, 2, -1, 0]);
    check(&mut engine, "EXISTS k", ":0\r\n");

    for (value, is_limited) in [(MAX, 1), (i64::MIN, 0)] {
        check(&mut engine, &format!("SET k {value}"), "+OK\r\n");
        assert_eq!(throttle(&mut engine, "1 1 1")[0], is_limited);
    }
    check(&mut engine, "SET k text", "+OK\r\n");
    check(&mut engine, "CL.THROTTLE k 1 1 1", not_integer);
}
