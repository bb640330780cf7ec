use crate::engine::Engine;
use crate::engine::handlers::blocking::tests::{say, served};
use crate::engine::testing::{advance, check, check3, engine, exec, flat, replicate};

fn filled() -> Engine {
    let mut engine = engine();
    exec(&mut engine, &["RPUSH k a b c", "RPUSH l x", "EXPIRE k 9", "EXPIRE l 8", "SET s v"]);
    engine
}

#[test]
fn elements_move_in_the_requested_order_also_on_a_replica() {
    for (arguments, expected) in [
        // The reply, and then both lists.
        ("l LEFT RIGHT", ["a", "b c", "x a"]),
        ("l LEFT LEFT COUNT 2 OBO", ["b a", "c", "b a x"]),
        ("l LEFT LEFT COUNT 2 BULK", ["a b", "c", "a b x"]),
        ("l LEFT RIGHT COUNT 2 OBO", ["a b", "c", "x a b"]),
        ("l LEFT RIGHT COUNT 2 BULK", ["a b", "c", "x a b"]),
        ("l RIGHT LEFT COUNT 2 OBO", ["b c", "a", "b c x"]),
        ("l RIGHT LEFT COUNT 2 BULK", ["b c", "a", "b c x"]),
        ("l right right count 2 obo", ["c b", "a", "x c b"]),
        ("l RIGHT RIGHT EXACTLY 2 BULK", ["b c", "a", "x b c"]),
        ("l LEFT RIGHT COUNT 9223372036854775807 BULK", ["a b c", "", "x a b c"]),
        ("l LEFT RIGHT EXACTLY 4 BULK", ["*-1", "a b c", "x"]),
        ("k LEFT LEFT EXACTLY 2 OBO", ["b a", "b a c", "x"]),
        ("k LEFT LEFT COUNT 2 BULK", ["a b", "a b c", "x"]),
        ("k LEFT RIGHT COUNT 2 BULK", ["a b", "c a b", "x"]),
        ("k RIGHT RIGHT COUNT 4 OBO", ["c b a", "c b a", "x"]),
    ] {
        let (mut source, mut replica) = (filled(), filled());
        source.keyspace.record_effects(usize::MAX);
        let lines = [&format!("LMOVEM k {arguments}"), "LRANGE k 0 -1", "LRANGE l 0 -1"];
        assert_eq!(lines.map(|line| flat(&mut source, line)), expected, "{arguments}");
        check(&mut source, "TTL k", if expected[1].is_empty() { ":-2\r\n" } else { ":9\r\n" });
        replicate(&mut source, &mut replica);
        let [copy, original] = [replica, source].map(|it| it.keyspace.digest_of_values());
        assert_eq!(copy, original, "{arguments}");
    }
}

#[test]
fn a_call_that_cannot_move_changes_nothing() {
    let mut engine = filled();
    let before = engine.keyspace.digest();
    advance(&mut engine, 0);
    for (line, expected) in [
        ("LMOVEM none s LEFT LEFT COUNT 1 OBO", "*-1"),
        ("BLMOVEM k s LEFT LEFT 0 EXACTLY 4 OBO", "*-1"),
        ("LMOVEM k s LEFT LEFT", "-WRONGTYPE"),
        ("LMOVEM s k LEFT LEFT", "-WRONGTYPE"),
        ("LMOVEM k l LEFT UP", "-ERR syntax"),
        ("LMOVEM k l LEFT LEFT COUNT 1", "-ERR syntax"),
        ("LMOVEM k l LEFT LEFT SOME 1 OBO", "-ERR syntax"),
        ("LMOVEM k l LEFT LEFT COUNT 1 ALL", "-ERR syntax"),
        ("LMOVEM k l LEFT LEFT EXACTLY 0 OBO", "-ERR count should be greater than 0"),
        ("BLMOVEM k l LEFT LEFT -1", "-ERR timeout is negative"),
    ] {
        assert!(flat(&mut engine, line).starts_with(expected), "{line}");
    }
    assert_eq!(engine.keyspace.digest(), before);
    check3(&mut engine, "LMOVEM k l LEFT LEFT", "*1\r\n$1\r\na\r\n");
}

#[test]
fn a_client_that_waits_for_an_exact_count_reserves_nothing() {
    let mut engine = engine();
    assert_eq!(say(&mut engine, 1, "BLMOVEM k l LEFT RIGHT 0 EXACTLY 2 BULK"), None);
    assert_eq!(say(&mut engine, 2, "BLMOVEM k l LEFT RIGHT 0 COUNT 2 BULK"), None);
    assert_eq!(say(&mut engine, 3, "BLMOVEM l m LEFT RIGHT 1 EXACTLY 4 BULK"), None);
    for (line, expected) in
        [("RPUSH k a", "2=*1|$1|a|"), ("RPUSH k b", ""), ("LINSERT k AFTER b c", "1=*2|$1|b|$1|c|")]
    {
        say(&mut engine, 9, line);
        assert_eq!(served(&mut engine), expected, "{line}");
    }
    advance(&mut engine, 1001);
    engine.expire_due(9);
    assert_eq!(served(&mut engine), "3=*-1|");
    assert_eq!(flat(&mut engine, "LRANGE l 0 -1"), "a b c");
}
