//! A shard that imports its slots from two primaries.

use super::{Engine, JOB, Request, Shards, expect, run_words, shard, text, try_apply};
use crate::engine::base::reply::Protocol;
use crate::engine::handlers::import::tests::unit;
use crate::engine::state::import::Origin;

const FOLLOW: &str = "RAFT.IMPORT FOLLOW host 1 u p";

fn divide(engine: &mut Engine, slots: &[&str]) -> String {
    let origin = |slots: &&str| Origin { slots: slots.parse().unwrap(), nodes: Vec::new() };
    let origins = shard::encode(&Vec::from_iter(slots.iter().map(origin)));
    text(&run_words(engine, Protocol::Resp2, &[b"RAFT.IMPORT", b"DIVIDE", b"7", &origins]))
}

/// The keys `b` and `c` come from the sessions 10 and 11, under the supervisor 7.
fn importing() -> Engine {
    let mut engine = Shards::new().a;
    expect(&mut engine, &[(FOLLOW, "+OK"), ("RAFT.IMPORT ATTACH 7", "+OK")]);
    for wrong in [&[][..], &["0-8190"], &["0-8192"], &["0-8191", "5"], &["0-8191", ""]] {
        assert!(divide(&mut engine, wrong).starts_with("-ERR syntax"), "{wrong:?}");
    }
    assert_eq!(divide(&mut engine, &["0-5460", "5461-8191"]), "+OK|");
    for attach in ["10 7 0", "11 7 1", "12 6 1", "13 7 2"] {
        expect(&mut engine, &[(&format!("RAFT.IMPORT ATTACH {attach}"), "+OK")]);
    }
    engine
}

#[test]
fn each_primary_has_its_own_units_and_clears_only_its_own_slots() {
    let mut engine = importing();
    for (session, number, lines, reply, state) in [
        (10, 0, &["INCR b", "INCR {b}2", "INCR f"][..], "+OK", "connecting"),
        (10, 0, &["INCR b"], "$-1", "connecting"),
        (12, 0, &["INCR c"], "$-1", "connecting"),
        (11, 0, &["INCR c"], "+OK", "following"),
        (10, 1, &["RAFT.IMPORT CLEAR 0-5460", "INCR b"], "+OK", "following"),
    ] {
        assert!(unit(&mut engine, session, number, lines).starts_with(reply), "{lines:?}");
        assert_eq!(engine.import().state(), state, "{lines:?}");
    }
    let refused = [("RAFT.IMPORT CLEAR 0-16383", "-ERR syntax"), ("INCR b", "-READONLY")];
    expect(&mut engine, &refused);
    expect(&mut engine, &[("DBSIZE", ":2|"), ("GET b", "$1|1|"), ("GET c", "$1|1|")]);

    // A new supervisor ends both sessions, and the next ones resume.
    expect(&mut engine, &[("RAFT.IMPORT ATTACH 8", "+OK"), ("RAFT.IMPORT ATTACH 14 8 0", "+OK")]);
    assert_eq!(unit(&mut engine, 11, 1, &["INCR c"]), "$-1\r\n");
    assert_eq!(unit(&mut engine, 14, 2, &["INCR b"]), "+OK\r\n");
    expect(&mut engine, &[("RAFT.IMPORT COMPLETE", "+OK"), ("RAFT.IMPORT ATTACH 9", "+OK")]);
    assert_eq!((engine.import().state(), engine.import().session()), ("complete", 0));
    expect(&mut engine, &[("INCR b", "-READONLY"), ("RAFT.IMPORT STOP", "+OK"), ("INCR b", ":3|")]);
}

#[test]
fn a_failure_at_one_primary_ends_the_whole_import() {
    let mut engine = importing();
    unit(&mut engine, 10, 0, &["SET b x", "INCR b"]);
    assert_eq!(engine.import().state(), "failed");
    assert_eq!(unit(&mut engine, 11, 0, &["INCR c"]), "$-1\r\n");
    expect(&mut engine, &[(FOLLOW, "+OK|")]);
    assert!(engine.import().upstreams().is_empty());
}

#[test]
fn imports_and_migrations_exclude_each_other() {
    let request = Request::Migrate { id: JOB, target: "b".to_owned(), slots: "1".parse().unwrap() };
    assert!(try_apply(&mut importing(), &request).contains("while this shard imports data"));
    let mut shards = Shards::new();
    shards.start("1");
    for engine in [&mut shards.a, &mut shards.b] {
        expect(engine, &[(FOLLOW, "-TRYAGAIN")]);
    }
}
