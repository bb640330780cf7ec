//! Shards with `plain-clients`. Databases 0 and 1 are spread. `a` has the whole databases 3 and 7,
//! and `b` has database 2.

use super::transfer::Transfer;
use super::*;

const SET: &str = "RAFT.SETTING SET";
/// The slots of the key `b` and of database 3.
const MOVING: &str = "3300,4128";

/// Only `a` has the settings at first.
fn shards() -> Shards {
    let mut a = engine();
    expect(&mut a, &[(&format!("{SET} plain-clients yes spread-databases 0,1"), "+OK")]);
    let mut shards = Shards::with(a);
    tick(&mut shards.a, 1);
    shards
}

/// Each case is `command -> start of the reply`.
#[track_caller]
fn check(engine: &mut Engine, database: u8, cases: &[&str]) {
    for (line, expected) in cases.iter().map(|it| it.split_once(" -> ").unwrap()) {
        let reply = say_in(engine, (99, database), line);
        assert!(reply.starts_with(expected), "{line}: {reply}");
    }
}

#[test]
fn a_whole_database_is_one_slot() {
    let Shards { a, b } = &mut shards();
    assert_eq!(a.settings.database_rules, b.settings.database_rules);
    check(a, 3, &["MSET a 1 b 2 -> +OK", "RPUSH l b -> :1", "SORT l BY * GET * -> *1|$1|2"]);
    check(a, 3, &["DBSIZE -> :3", "CLUSTER COUNTKEYSINSLOT 4128 -> :3", "COPY a c DB 3 -> :1"]);
    check(a, 3, &["MOVE a 0 -> -CROSSSLOT", "COPY a a DB 7 -> -CROSSSLOT", "SWAPDB 3 7 -> -ERR"]);
    check(b, 3, &["GET a -> -MOVED 4128", "KEYS * -> -MOVED", "FLUSHDB -> -MOVED"]);
    check(a, 1, &["GET a -> -MOVED 15495", "MGET b c -> -CROSSSLOT", "SET b 1 -> +OK"]);
    check(a, 1, &["MOVE b 3 -> -CROSSSLOT", "MOVE b 0 -> :1", "FLUSHALL -> +OK"]);
    assert_eq!(a.keyspace.slots_len(&SlotSet::all()), 0);
}

#[test]
fn a_script_stays_in_its_slot() {
    let a = &mut shards().a;
    let mut eval = |database, code: &str, keys: &str| {
        say_in(a, (99, database), &format!("EVAL \"local c = redis.call; {code}\" {keys}"))
    };
    assert_eq!(eval(3, "c('MSET', 'a', 1, 'b', 2) return #c('KEYS', '*')", "0"), ":2|");
    assert_eq!(eval(0, "c('SELECT', 1) return c('INCR', 'b')", "1 b"), ":1|");
    assert!(eval(2, "return 1", "0").starts_with("-MOVED"));
    assert!(eval(3, "c('SELECT', 7) c('GET', 'a')", "0").contains("the same slot"));
    assert!(eval(0, "c('GET', 'c')", "1 b").contains("the same slot"));
    assert!(eval(0, "c('SCAN', 0)", "0").contains("all shards"));
    assert!(eval(3, "c('FLUSHALL')", "0").contains("all shards"));
}

#[test]
fn a_migration_moves_its_slots_in_all_databases() {
    let mut shards = shards();
    for database in [0, 1, 3, 7] {
        let a = &mut shards.a;
        check(a, database, &["RPUSH b x -> :1", "SET c 1 -> +OK", "LOCK {b}l me 9000 -> :"]);
        check(a, database, &["XADD {b}s 1 f v -> $", "XGROUP CREATE {b}s g 0 -> +OK"]);
    }
    assert_eq!(say_in(&mut shards.a, (1, 3), "BLPOP x y 0"), "blocked");
    assert_eq!(say_in(&mut shards.a, (2, 7), "BLPOP {b}x 0"), "blocked");
    shards.start(MOVING);
    let mut transfer = Transfer::started(shards, MOVING);
    transfer.synchronize();
    let Shards { a, b } = &mut transfer.shards;
    for database in [1, 3, 7] {
        check(a, database, &["RPUSH b y -> :2", "XREADGROUP GROUP g c STREAMS {b}s > -> *1"]);
    }
    check(a, 1, &["SET {b}m 1 -> +OK", "MOVE {b}m 0 -> :1"]);
    check(a, 3, &["RENAME c d -> +OK", "SET a 1 PX 9000 -> +OK"]);
    // Neither flush concerns the migration.
    check(a, 7, &["FLUSHDB -> +OK", "SET b 1 -> +OK"]);
    check(b, 2, &["FLUSHDB -> +OK", "SET b 1 -> +OK", "KEYS * -> *1"]);
    check(b, 1, &["DBSIZE -> :0", "KEYS * -> *0"]);

    transfer.seal();
    (0..2).for_each(|_| transfer.shards.gossip());
    let Shards { a, b } = &mut transfer.shards;
    assert_eq!(served(a), ["1 again"]);
    check(b, 0, &["LLEN b -> :1", "GET {b}m -> $1"]);
    for database in [1, 3] {
        check(b, database, &["LLEN b -> :2", "XPENDING {b}s g -> *4|:1"]);
        assert!(b.keyspace.is_lock(database, b"{b}l"));
    }
    (0..4).for_each(|_| tick(a, 1));
    assert!(!a.sharding.has_garbage());
    assert_eq!([0, 1, 3, 7].map(|it| a.keyspace.len(it)), [1, 1, 0, 1]);
    assert_eq!([0, 1, 3, 7].map(|it| b.keyspace.len(it)), [4, 3, 5, 0]);
}

#[test]
fn a_database_is_closed_until_all_shards_have_its_new_kind() {
    let mut shards = shards();
    let change = format!("{SET} spread-databases 0,1,3 -> +OK");
    assert_eq!(say_in(&mut shards.a, (1, 3), "BLPOP a 0"), "blocked");
    check(&mut shards.a, 3, &[&change, &change, "SET b 1 -> -TRYAGAIN"]);
    assert_eq!(served(&mut shards.a), ["1 again"]);
    check(&mut shards.a, 0, &["SET b 1 -> +OK", "MOVE b 3 -> -TRYAGAIN"]);
    shards.gossip();
    check(&mut shards.b, 3, &[&change, "SET a 1 -> +OK"]);

    // Only `b` knows that the database is no longer empty.
    check(&mut shards.a, 3, &[&format!("{SET} spread-databases 0,1 -> +OK"), "GET a -> -TRYAGAIN"]);
    check(&mut shards.b, 3, &[&format!("{SET} spread-databases 0,1 -> -ERR database 3 has keys")]);
    shards.gossip();
    check(&mut shards.a, 3, &["GET a -> -MOVED 15495"]);
    assert_eq!(shards.a.settings.database_rules, shards.b.settings.database_rules);
}

#[test]
fn a_single_shard_changes_the_kind_of_a_database_with_keys() {
    let a = &mut engine();
    check(a, 3, &["MSET a 1 b 2 -> +OK", &format!("{SET} plain-clients yes -> +OK")]);
    apply(a, &enrollment("a", "0-16383", false));
    assert_eq!([3300, 4128].map(|it| a.keyspace.slot_len(it)), [0, 2]);
    check(a, 3, &[&format!("{SET} spread-databases 3 -> +OK"), "GET a -> $1"]);
    assert_eq!([3300, 4128].map(|it| a.keyspace.slot_len(it)), [1, 0]);
    check(a, 3, &[&format!("{SET} plain-clients no -> -ERR database 3 has keys")]);
}

#[test]
fn requests_in_flight_may_span_the_slots_of_the_first_shard() {
    let a = &mut engine();
    expect(a, &[(&format!("{SET} plain-clients yes spread-databases 1"), "+OK")]);
    apply(a, &enrollment("a", "0-16383", false));
    check(a, 1, &["MSET a 1 b 2 -> +OK", "EXISTS a b -> :2"]);
}

#[test]
fn a_scan_restarts_if_and_only_if_its_slot_has_moved() {
    let step = |engine: &mut Engine, database, scan: &str, cursor: &str| {
        let reply = say_in(engine, (99, database), &format!("{scan} {cursor}"));
        reply.split('|').nth(2).unwrap().to_owned()
    };
    let mut shards = shards();
    let a = &mut shards.a;
    let numbers: String = (0..300).map(|it| format!(" {it}.5")).collect();
    let mut scans = Vec::new();
    for (fill, scan) in
        [("HSET h", "HSCAN h"), ("SADD s", "SSCAN s"), ("ZADD z", "ZSCAN z"), ("MSET", "SCAN")]
    {
        let [moving, staying] = [3, 7].map(|database| {
            say_in(a, (99, database), &format!("{fill}{numbers}"));
            step(a, database, scan, "0")
        });
        let next = step(a, 7, scan, &staying);
        assert!(next != staying && next.len() <= 14, "{scan}");
        scans.push((scan, moving, staying, next));
    }
    shards.start(MOVING);
    let mut transfer = Transfer::started(shards, MOVING);
    transfer.synchronize();
    transfer.seal();
    (0..2).for_each(|_| transfer.shards.gossip());
    let Shards { a, b } = &mut transfer.shards;
    for (scan, moving, staying, next) in scans {
        assert_eq!(step(b, 3, scan, &moving), step(b, 3, scan, "0"), "{scan}");
        assert_eq!(step(a, 7, scan, &staying), next, "{scan}");
    }
}
