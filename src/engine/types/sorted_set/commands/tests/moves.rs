//! ZMOVE, BZMOVE and ZMOVEMEMBER.

use crate::engine::Engine;
use crate::engine::base::reply::Protocol::Resp3;
use crate::engine::handlers::blocking::tests::{say, served};
use crate::engine::testing::{
    advance, check3, engine, exec, flat, replicate, run_line, take_effects,
};

fn filled() -> Engine {
    let mut engine = engine();
    exec(&mut engine, &["ZADD k 1 a 2 b 2 nx", "ZADD z 9 b", "EXPIRE z 9", "SET s v"]);
    engine.keyspace.record_effects(usize::MAX);
    engine
}

#[test]
fn members_move_with_their_scores_also_on_a_replica() {
    for (line, expected) in [
        // The reply, and then both keys.
        ("ZMOVE k z MIN", ["a 1", "b nx", "a 1 b 9"]),
        ("ZMOVE k z max count 2", ["nx 2 b 2", "a", "b 2 nx 2"]),
        ("BZMOVE k z MIN 0 COUNT 9", ["a 1 b 2 nx 2", "", "a 1 b 2 nx 2"]),
        ("ZMOVE k z BYSCORE (1 +inf", ["b 2 nx 2", "a", "b 2 nx 2"]),
        ("ZMOVE k z BYSCORE 2 2 COUNT 1", ["b 2", "a nx", "b 2"]),
        ("ZMOVEMEMBER k z MEMBERS 4 nx none a nx", ["nx 2 a 1", "b", "a 1 nx 2 b 9"]),
        ("ZMOVEMEMBER k z NX MEMBERS 2 a b", ["a 1", "b nx", "a 1 b 9"]),
        ("ZMOVEMEMBER k z MEMBERS 2 a b XX", ["b 2", "a nx", "b 2"]),
    ] {
        let (mut source, mut in_resp3, mut replica) = (filled(), filled(), filled());
        let lines = [line, "ZRANGE k 0 -1", "ZRANGE z 0 -1 WITHSCORES"];
        assert_eq!(lines.map(|line| flat(&mut source, line)), expected, "{line}");
        assert_eq!(flat(&mut source, "TTL z"), ":9");
        replicate(&mut source, &mut replica);
        let [copy, original] = [replica, source].map(|it| it.keyspace.digest_of_values());
        assert_eq!(copy, original, "{line}");
        let mut in_resp2 = filled();
        flat(&mut in_resp2, line);
        run_line(&mut in_resp3, Resp3, line);
        assert_eq!(take_effects(&mut in_resp3, true), take_effects(&mut in_resp2, true), "{line}");
    }
    check3(&mut filled(), "ZMOVE k z MIN", "*1\r\n*2\r\n$1\r\na\r\n,1\r\n");
}

#[test]
fn a_call_that_cannot_move_changes_nothing() {
    let mut engine = filled();
    let before = engine.keyspace.digest();
    advance(&mut engine, 0);
    for (line, expected) in [
        ("ZMOVE none s MIN", "*-1"),
        ("ZMOVE k k MIN", "*-1"),
        ("ZMOVE k new BYSCORE 2 1", "*-1"),
        ("ZMOVEMEMBER k new XX MEMBERS 1 a", "*-1"),
        ("ZMOVE k s BYSCORE 8 9", "-WRONGTYPE"),
        ("ZMOVE s s MIN", "-WRONGTYPE"),
        ("ZMOVE k z BYSCORE 1", "-ERR syntax"),
        ("ZMOVE k z BYSCORE 1 x", "-ERR min or max is not a float"),
        ("ZMOVE k z MIN COUNT", "-ERR syntax"),
        ("ZMOVE k z MIN COUNT 0", "-ERR count should be greater than 0"),
        ("BZMOVE k z BYSCORE 1 2 0", "-ERR syntax"),
        ("BZMOVE k z MIN -1", "-ERR timeout is negative"),
        ("ZMOVEMEMBER k z MEMBERS 0 a", "-ERR Number of members"),
        ("ZMOVEMEMBER k z MEMBERS 2 a", "-ERR The `num-members`"),
        ("ZMOVEMEMBER k z MEMBERS 1 a MEMBERS 1 b", "-ERR syntax"),
        ("ZMOVEMEMBER k z NX NX NX", "-ERR Mandatory argument"),
        ("ZMOVEMEMBER k z NX MEMBERS 1 a XX", "-ERR XX and NX"),
    ] {
        assert!(flat(&mut engine, line).starts_with(expected), "{line}");
    }
    assert_eq!(engine.keyspace.digest(), before);
}

#[test]
fn a_blocked_move_takes_what_there_is_and_unblocks_the_target() {
    let mut engine = filled();
    assert_eq!(say(&mut engine, 1, "BZMOVE q q MIN 0").unwrap(), "*-1|");
    for (session, line) in
        (1..).zip(["BZMOVE q s MIN 0", "BZMOVE q r MAX 0 COUNT 5", "BZPOPMIN r 0"])
    {
        assert_eq!(say(&mut engine, session, line), None);
    }
    say(&mut engine, 9, "ZADD q 1 a");
    let served = served(&mut engine);
    assert!(served.starts_with("1=-WRONGTYPE"), "{served}");
    assert!(served.ends_with(" 2=*1|*2|$1|a|$1|1| 3=*3|$1|r|$1|a|$1|1|"), "{served}");
}
