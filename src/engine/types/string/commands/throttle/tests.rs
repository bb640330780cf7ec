use super::{Rate, Text, decode, decode_expecting};
use crate::engine::Engine;
use crate::engine::base::reply::Protocol::Resp2;
use crate::engine::base::steps::Direction::{Back, Forward};
use crate::engine::testing::{START_MS, advance, check, engine, flat, run_line};
use crate::level::Level;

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
fn the_key_holds_the_time_and_the_rate_and_expires_when_the_limit_is_full_again() {
    let mut engine = engine();
    throttle(&mut engine, "0 3 1");
    let paid_at = 3 * START_MS * 1_000_000 + 1_000_000_000;
    assert_eq!(flat(&mut engine, "GET k"), format!("{paid_at} 3 1000000000"));
    check(&mut engine, "PTTL k", ":334\r\n");
}

#[test]
fn a_limiter_without_a_rate_keeps_its_state() {
    for (arguments, expected) in [("9 3 1", [0, 10, 5, -1, 2]), ("9 3000 1", [1, 10, 0, 1, 1])] {
        let mut engine = engine();
        flat(&mut engine, &format!("SET k {} PX 1334", START_MS * 1_000_000 + 1_333_333_332));
        assert_eq!(throttle(&mut engine, arguments), expected);
        advance(&mut engine, 1);
        assert_eq!(throttle(&mut engine, arguments)[0], 0);
    }
}

#[test]
fn a_negative_quantity_gives_tokens_back_up_to_the_limit() {
    let mut engine = engine();
    for (quantity, remaining) in [(-1, 6), (5, 1), (-2, 3), (i64::MIN, 6), (6, 0), (-6, 6)] {
        let reply = throttle(&mut engine, &format!("5 1 60 {quantity}"));
        assert_eq!(reply, [0, 6, remaining, -1, 60 * (6 - remaining)]);
        check(&mut engine, "EXISTS k", if remaining == 6 { ":0\r\n" } else { ":1\r\n" });
    }
}

#[test]
fn every_rate_is_exact() {
    for count in [7, 600_000_000, 1_250_000_000, 999_999_999_989, i64::MAX / 100] {
        let (mut engine, limit) = (engine(), 100 * count);
        let rate = format!("{} {count} 1", limit - 1);
        // At the highest rates, one token takes a tiny part of a nanosecond.
        assert_eq!(throttle(&mut engine, &format!("{rate} 1"))[2], limit - 1);
        assert_eq!(throttle(&mut engine, &format!("{rate} {}", limit - 1)), [0, limit, 0, -1, 100]);
        advance(&mut engine, 3000);
        assert_eq!(throttle(&mut engine, &format!("{rate} 0")), [0, limit, 3 * count, -1, 97]);
    }
}

#[test]
fn a_new_rate_keeps_the_tokens_and_applies_from_then_on() {
    let mut engine = engine();
    for (wait_ms, arguments, expected) in [
        (0, "99 100 86400 10", [0, 100, 90, -1, 8640]),
        (0, "99 100000 86400", [0, 100, 89, -1, 10]),
        (0, "99 7 3600 89", [0, 100, 0, -1, 51429]),
        (0, "99 1 1", [1, 100, 0, 1, 100]),
        (1000, "99 1 1", [0, 100, 0, -1, 100]),
        (500, "199 1 10 0", [0, 200, 100, -1, 995]),
        // A smaller burst does not forgive the debt.
        (0, "9 1 10", [1, 10, 0, 905, 995]),
    ] {
        advance(&mut engine, wait_ms);
        assert_eq!(throttle(&mut engine, arguments), expected, "{arguments}");
    }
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
    let too_large = [format!("{MAX} {MAX} 1"), format!("0 1 {MAX}"), "9 1 900000000".to_owned()];
    let invalid = ["-1 1 1", "1 0 1", "1 -1 1", "1 1 -1", "1 1 1 x", "1 1 0.5", "x 1 1"];
    for arguments in too_large.iter().map(String::as_str).chain(invalid) {
        check(&mut engine, &format!("CL.THROTTLE k {arguments}"), not_integer);
    }
    check(&mut engine, "CL.THROTTLE k 1 1 0", "-ERR zero rates are not supported\r\n");
    check(&mut engine, "CL.THROTTLE k 1 1 1 1 1", "-ERR syntax error\r\n");
    assert_eq!(throttle(&mut engine, &format!("1 1 1 {MAX}")), [1, 2, 2, -1, 0]);
    check(&mut engine, "EXISTS k", ":0\r\n");

    for (value, is_limited) in [(MAX, 1), (i64::MIN, 0)] {
        check(&mut engine, &format!("SET k {value}"), "+OK\r\n");
        assert_eq!(throttle(&mut engine, "1 1 1")[0], is_limited);
    }
    for number in [1, u64::MAX] {
        flat(&mut engine, &format!("SET k \"{} {number} {number}\"", u128::MAX));
        assert_eq!(throttle(&mut engine, &format!("1 {MAX} 18000000000 {MAX}"))[0], 1);
    }
    for value in ["text", "1 0 1", "1 1 0", "1 1", "1 1 1 1"] {
        flat(&mut engine, &format!("SET k \"{value}\""));
        check(&mut engine, "CL.THROTTLE k 1 1 1", not_integer);
    }
}

#[test]
fn a_value_is_decoded_alike_whatever_rate_is_expected() {
    let rate = Rate { count: 3, interval: 1000 };
    for time in ["", "0", "07", "+7", "-7", "7 7", "1700000000000000000", "51000000000000000000"] {
        for suffix in ["", " 3 1000", "3 1000", " 13 1000", " 3 100"] {
            let text = [time, suffix].concat().into_bytes();
            let decoded = decode_expecting(&text, rate, &Text::of_rate(rate, 0), Some(0));
            assert!(decoded == decode(&text).map(|(time, rate)| (time, rate, 0)));
        }
    }
}

#[test]
fn a_debt_keeps_its_length_when_the_clock_steps() {
    let (mut engine, mut left) = (engine(), 80);
    assert_eq!(throttle(&mut engine, "99 7 21 20"), [0, 100, left, -1, 60]);
    for (direction, total_ms) in [(Back, 600_000), (Forward, 7_200_000), (Back, 7_200_000)] {
        advance(&mut engine, 3000);
        engine.step_clock(direction, total_ms);
        for quantity in [0, 2, 1] {
            left += [1, -1, -2][quantity];
            let reply = throttle(&mut engine, &format!("99 7 21 {quantity}"));
            assert_eq!(reply, [0, 100, left, -1, 3 * (100 - left)], "{direction:?} {total_ms}");
        }
    }
}

#[test]
fn only_a_step_of_this_cluster_moves_a_debt() {
    let mut engine = engine();
    check(&mut engine, "RAFT.SETTING SET max-ttl 100s", "+OK\r\n");
    throttle(&mut engine, "9 1 60 5");
    advance(&mut engine, 0);
    engine.step_clock(Back, 600_000);
    for (left, ttl) in [(4, 1), (3, 99), (2, 50)] {
        assert_eq!(throttle(&mut engine, "9 1 60"), [0, 10, left, -1, 60 * (10 - left)]);
        check(&mut engine, &format!("EXPIRE k {ttl}"), ":1\r\n");
    }
    let paid_at = (START_MS - 600_000 + 60_000) * 1_000_000;
    for steps in ["", "@-7200000", "@9223372036854775807", "@-9223372036854775808"] {
        flat(&mut engine, &format!("SET k \"{paid_at} 1 60000000000{steps}\" EX 60"));
        assert_eq!(throttle(&mut engine, "9 1 60"), [0, 10, 8, -1, 120], "{steps}");
    }
}

#[test]
fn level_8_knows_no_steps() {
    let mut engine = engine();
    engine.set_level(Level::LOWEST);
    flat(&mut engine, "SET k \"1 1 1@1\"");
    assert!(flat(&mut engine, "CL.THROTTLE k 1 1 1").starts_with("-ERR value is not"));
}
