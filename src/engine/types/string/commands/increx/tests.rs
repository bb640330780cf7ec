use crate::engine::testing::{advance, check, check_all, check3, engine};

/// The reply of INCREX for integers.
fn pair(number: i64, added: i64) -> String {
    format!("*2\r\n:{number}\r\n:{added}\r\n")
}

#[test]
fn integers_move_within_bounds() {
    let (least, most) = (i64::MIN, i64::MAX);
    let cases = [
        ("INCREX new", pair(1, 1)),
        ("INCREX new BYINT -3", pair(-2, -3)),
        ("INCREX new BYINT 0", pair(-2, 0)),
        ("INCREX new BYINT 5 UBOUND 2", pair(-2, 0)),
        ("INCREX new BYINT 5 UBOUND 2 SATURATE", pair(2, 4)),
        ("INCREX new LBOUND 0 BYINT -5 SATURATE UBOUND 9", pair(0, -2)),
        ("INCREX new BYINT -5 LBOUND 0", pair(0, 0)),
        // With SATURATE, an out-of-bounds number is clamped.
        ("INCREX new BYINT 1 LBOUND 10 UBOUND 20", pair(0, 0)),
        ("INCREX new BYINT 1 LBOUND 10 UBOUND 20 SATURATE", pair(10, 10)),
        ("INCREX absent LBOUND 5", pair(0, 0)),
        ("INCREX absent UBOUND 0 SATURATE", pair(0, 0)),
    ];
    let mut engine = engine();
    for (line, expected) in &cases {
        check(&mut engine, line, expected);
    }
    let cases = [
        ("EXISTS absent", ":1\r\n".to_owned()),
        ("GET new", "$2\r\n10\r\n".to_owned()),
        ("OBJECT ENCODING new", "$3\r\nint\r\n".to_owned()),
        (&format!("SET most {most}"), "+OK\r\n".to_owned()),
        ("INCREX most", pair(most, 0)),
        ("INCREX most BYINT 5 SATURATE", pair(most, 0)),
        (&format!("SET least {least}"), "+OK\r\n".to_owned()),
        ("INCREX least BYINT -1 SATURATE", pair(least, 0)),
        (
            "INCREX least BYINT 1 LBOUND 5 SATURATE",
            "-ERR applied increment would overflow\r\n".to_owned(),
        ),
    ];
    for (line, expected) in &cases {
        check(&mut engine, line, expected);
    }
}

#[test]
fn floats_are_strings_or_doubles() {
    let mut engine = engine();
    let infinite = "-ERR applied increment would be Infinity\r\n";
    check_all(
        &mut engine,
        &[
            ("SET f 1.5", "+OK\r\n"),
            ("INCREX f BYFLOAT 0.25", "*2\r\n$4\r\n1.75\r\n$4\r\n0.25\r\n"),
            ("INCREX f BYFLOAT 100 UBOUND 42.5", "*2\r\n$4\r\n1.75\r\n$1\r\n0\r\n"),
            ("INCREX f BYFLOAT 100 UBOUND 42.5 SATURATE", "*2\r\n$4\r\n42.5\r\n$5\r\n40.75\r\n"),
            ("INCREX f BYFLOAT -50 LBOUND -5.5 SATURATE", "*2\r\n$4\r\n-5.5\r\n$3\r\n-48\r\n"),
            ("GET f", "$4\r\n-5.5\r\n"),
            ("SET f 10", "+OK\r\n"),
            ("INCREX f BYFLOAT 1 UBOUND inf", "*2\r\n$2\r\n11\r\n$1\r\n1\r\n"),
            ("INCREX f BYFLOAT 1 LBOUND inf UBOUND inf", "*2\r\n$2\r\n11\r\n$1\r\n0\r\n"),
            ("INCREX f BYFLOAT 1 LBOUND inf UBOUND inf SATURATE", infinite),
            ("SET f inf", "+OK\r\n"),
            ("INCREX f BYFLOAT 1", "-ERR value cannot be Infinity\r\n"),
        ],
    );
    check(&mut engine, "SET f 3", "+OK\r\n");
    check3(&mut engine, "INCREX f BYFLOAT 1.5", "*2\r\n,4.5\r\n,1.5\r\n");
}

#[test]
fn the_end_of_the_key_changes_with_the_number_alone() {
    let mut engine = engine();
    let cases = [
        ("INCREX k EX 100", pair(1, 1)),
        ("TTL k", ":100\r\n".to_owned()),
        ("INCREX k", pair(2, 1)),
        ("TTL k", ":100\r\n".to_owned()),
        ("INCREX k PX 5000 ENX", pair(3, 1)),
        ("TTL k", ":100\r\n".to_owned()),
        ("INCREX k UBOUND 3 PX 5000", pair(3, 0)),
        ("TTL k", ":100\r\n".to_owned()),
        ("INCREX k UBOUND 3 SATURATE PX 5000", pair(3, 0)),
        ("PTTL k", ":5000\r\n".to_owned()),
        // The key has a deadline, so ENX does not set the past one, and the key stays.
        ("INCREX k EXAT 1 ENX", pair(4, 1)),
        ("INCREX k PERSIST", pair(5, 1)),
        ("TTL k", ":-1\r\n".to_owned()),
        ("INCREX k ENX PX 10", pair(6, 1)),
        ("PTTL k", ":10\r\n".to_owned()),
        ("INCREX k PXAT 1", pair(7, 1)),
        ("EXISTS k", ":0\r\n".to_owned()),
        ("INCREX k PXAT 1", pair(1, 1)),
        ("EXISTS k", ":0\r\n".to_owned()),
        ("INCREX window EX 1 ENX UBOUND 2", pair(1, 1)),
        ("INCREX window EX 1 ENX UBOUND 2", pair(2, 1)),
        ("INCREX window EX 1 ENX UBOUND 2", pair(2, 0)),
    ];
    for (line, expected) in &cases {
        check(&mut engine, line, expected);
    }
    advance(&mut engine, 1001);
    check(&mut engine, "INCREX window EX 1 ENX UBOUND 2", &pair(1, 1));
}

#[test]
fn mistakes_change_nothing() {
    let syntax = "-ERR syntax error\r\n";
    let no_integer = "-ERR value is not an integer or out of range\r\n";
    let expire = "-ERR invalid expire time in 'increx' command\r\n";
    let bounds = "-ERR LBOUND can't be greater than UBOUND\r\n";
    let wrong_type = "-WRONGTYPE Operation against a key holding the wrong kind of value\r\n";
    let cases = [
        ("INCREX", "-ERR wrong number of arguments for 'increx' command\r\n"),
        ("INCREX k FOO", syntax),
        ("INCREX k FOO 1", syntax),
        ("INCREX k BYINT", syntax),
        ("INCREX k BYINT 1 BYFLOAT 2", syntax),
        ("INCREX k BYINT 1 BYINT 2", syntax),
        ("INCREX k SATURATE SATURATE", syntax),
        ("INCREX k EX 1 PX 1", syntax),
        ("INCREX k EX 1 PERSIST", syntax),
        ("INCREX k PERSIST EX 1", syntax),
        ("INCREX k ENX PERSIST", syntax),
        ("INCREX k PERSIST ENX", syntax),
        ("INCREX k ENX ENX EX 1", syntax),
        ("INCREX k ENX", "-ERR ENX flag requires an expiration\r\n"),
        ("INCREX k ENX LBOUND 2 UBOUND 1", bounds),
        ("INCREX k LBOUND 2 UBOUND 1 SATURATE", bounds),
        ("INCREX k BYFLOAT 1 LBOUND 2.5 UBOUND 2.4", bounds),
        ("INCREX k BYINT 1.5", "-ERR Increment is not an integer or out of range\r\n"),
        ("INCREX k BYFLOAT x", "-ERR Increment is not a valid float\r\n"),
        ("INCREX k BYFLOAT inf", "-ERR BYFLOAT increment cannot be Infinity\r\n"),
        ("INCREX k LBOUND 1.5", "-ERR LBOUND is not an integer or out of range\r\n"),
        ("INCREX k BYFLOAT 1 UBOUND x", "-ERR UBOUND is not a valid float\r\n"),
        ("INCREX k EX 0", expire),
        ("INCREX k PX -1", expire),
        ("INCREX k EX 9223372036854775807", expire),
        ("INCREX k EX x", no_integer),
        ("SET word abc", "+OK\r\n"),
        ("INCREX word", no_integer),
        ("INCREX word BYFLOAT 1", "-ERR value is not a valid float\r\n"),
        ("RPUSH list a", ":1\r\n"),
        ("INCREX list", wrong_type),
        ("EXISTS k", ":0\r\n"),
    ];
    check_all(&mut engine(), &cases);
}
