//! Writes that are hard to replicate exactly, or impossible.

use std::fs;

use super::{Kind, Server, contents, lone_node, plain_sync, run, upgraded_node};
use crate::client::{Client, Value};
use crate::wait::{self, LONG};

const PLACES: &str = "GEOADD places 13.4 52.5 a 13.7 51.1 b 12.4 51.3 c 11.6 48.1 d";

/// Each server runs those that it knows.
const WRITES: &[&str] = &[
    "SET bits x",
    "BITFIELD bits OVERFLOW SAT SET i8 0 -9223372036854775808 SET i8 8 -9223372036854775681",
    "BITFIELD bits OVERFLOW SAT SET i8 16 -9223372036854775680 SET i64 64 -9223372036854775808",
    "BITFIELD bits SET i5 24 -9223372036854775805 OVERFLOW SAT INCRBY i8 32 -9223372036854775808",
    "XADD log IDMP producer one * f 1",
    "XADD log IDMPAUTO producer * f 2",
    "XADD log IDMP producer one MAXLEN ~ 0 * f 3",
    "XADD log IDMPAUTO producer * f 2",
    "XADD log * f 4",
    "XADD jobs 1-1 f 1",
    "XGROUP CREATE jobs group 0",
    "XREADGROUP GROUP group worker STREAMS jobs >",
    "XNACK jobs group FAIL IDS 1 1-1",
    "XNACK jobs group SILENT IDS 1 1-1",
    "HSETEX new NX EX 900 FIELDS 1 f 1",
    "HSETEX new XX FIELDS 1 g 2",
    "HSETEX late FIELDS 1 f 1 EX 900",
    "RPUSH list a b c d",
    "RPUSH scores 2 1",
    "MSET name:a x name:b y name:c z name:d z",
    "SORT list BY name:* ALPHA LIMIT 0 2 STORE before-the-tie",
    "SORT list BY name:* GET name:* ALPHA STORE weights",
    "SORT list BY none:* STORE numeric-tie",
    PLACES,
    "GEOSEARCHSTORE nearest places FROMLONLAT 13 52 BYRADIUS 900 km COUNT 2 STOREDIST",
    "GEOSEARCHSTORE any places FROMLONLAT 13 52 BYBOX 900 900 km COUNT 2 ANY",
    "GEOSEARCHSTORE inside places BYPOLYGON 3 11 50 16 50 13 54",
];

fn write_all(port: u16) {
    let mut client = Client::connect(port);
    WRITES.iter().for_each(|line| drop(client.call(line)));
    // Only Redis 7.0 and Valkey accept this score.
    client.call_argv(&[b"RPUSH", b"scores", b""]);
    client.call("SORT scores STORE sorted");
}

fn load(port: u16, code: &str) -> Value {
    Client::connect(port).call_argv(&[b"FUNCTION", b"LOAD", code.as_bytes()])
}

const FOR_VALKEY: &str = "#!LUA name='lib'
    local version = server.VALKEY_VERSION_NUM
    server.register_function('get', function(keys) return server.call('GET', keys[1]) end)
    redis.register_function('ok', function() return server.status_reply(type(version)) end)";

fn check_library(port: u16) {
    let mut client = Client::connect(port);
    assert_eq!(client.call("FCALL get 1 key").text(), "value");
    assert_eq!(client.call("FCALL ok 0").text(), "number");
}

#[test]
fn imports_are_exact() {
    let node = upgraded_node();
    for kind in Kind::ALL {
        // Redis 7.0 does not replicate a group's entries-read count, so compare with its replica.
        let (source, replica) = (Server::start(kind), Server::start(kind));
        replica.follow(source.port);
        assert_eq!(source.feed(&node), None);
        write_all(source.port);
        assert_eq!(load(source.port, FOR_VALKEY).text() == "lib", kind == Kind::Valkey);
        assert_eq!(source.await_import(&node), None);
        replica.check_same(node.port);
        assert_eq!(source.feed(&node), None);
        source.check_same(node.port);
    }
}

#[test]
fn an_import_stops_if_the_sources_result_is_unknown() {
    let (node, source) = (upgraded_node(), Server::start(Kind::Redis));
    let mut client = Client::connect(source.port);
    run(&mut client, &["SADD set a b c", PLACES, "GEOADD places 13.4 52.5 twin"]);
    assert_eq!(source.feed(&node), None);
    run(&mut client, &["ZADD mixed 1 a 2 c 3 b 4 z", "ZREMRANGEBYLEX mixed [x +"]);
    assert_eq!(source.await_import(&node), None);
    for line in [
        "SORT set BY none:* ALPHA LIMIT 1 1 STORE result",
        "GEOSEARCHSTORE result places FROMMEMBER a BYRADIUS 1 km COUNT 1",
        "ZRANGESTORE result mixed [a [b BYLEX",
        "ZREMRANGEBYLEX mixed [a [b",
    ] {
        assert_eq!(source.feed(&node), None);
        run(&mut client, &[line]);
        let why = source.await_import(&node).unwrap();
        assert!(why.contains(" is unknown, because "), "{why}");
    }
}

#[test]
fn exports_are_exact_and_redis_runs_a_library_for_valkey() {
    let (node, replicas) = (upgraded_node(), Kind::ALL.map(Server::start));
    replicas.iter().for_each(|replica| replica.follow(node.port));
    run(&mut node.client(), &["SET key value"]);
    assert_eq!(load(node.port, FOR_VALKEY).text(), "lib");
    write_all(node.port);
    for replica in replicas {
        replica.check_same(node.port);
        run(&mut Client::connect(replica.port), &["REPLICAOF NO ONE"]);
        check_library(replica.port);
        replica.follow(node.port);
        replica.check_same(node.port);
    }
}

#[test]
fn a_backup_has_hundreds_of_libraries_and_restores_their_original_code() {
    let node = upgraded_node();
    run(&mut node.client(), &["SET key value"]);
    assert_eq!(load(node.port, FOR_VALKEY).text(), "lib");
    for number in 0..400 {
        let code =
            format!("#!lua name=l{number}\nredis.register_function('f{number}', function() end)");
        assert_eq!(load(node.port, &code).text(), format!("l{number}"));
    }
    let file = plain_sync(node.port);
    let copies = Kind::ALL.map(|kind| Server::start_from(kind, |at| fs::write(at, &file).unwrap()));
    copies.iter().for_each(|copy| check_library(copy.port));
    let restored = lone_node(&format!("--load {}/dump.rdb", copies[0].folder));
    check_library(restored.port);
    let list = "FUNCTION LIST WITHCODE";
    assert_eq!(restored.client().call(list), node.client().call(list));
}

#[test]
fn valkeys_distant_field_ttls_are_kept_and_shortened_only_for_redis() {
    const YEAR_9999: i64 = 253_402_300_799_000;
    let (node, source) = (upgraded_node(), Server::start(Kind::Valkey));
    let mut client = Client::connect(source.port);
    let set = |key: &str, at_ms: i64| format!("HSETEX {key} PXAT {at_ms} FIELDS 1 f v");
    assert_eq!(source.feed(&node), None);
    run(&mut client, &[&set("beyond", i64::MAX)]);
    for failure in [source.await_import(&node), source.feed(&node)] {
        assert!(failure.as_ref().unwrap().contains("after the year 10889"), "{failure:?}");
    }
    run(&mut client, &["DEL beyond", &set("in-snapshot", YEAR_9999)]);
    assert_eq!(source.feed(&node), None);
    run(&mut client, &[&set("in-stream", YEAR_9999), "HSETEX in-stream EX 900 FIELDS 1 g v"]);
    assert_eq!(source.await_import(&node), None);
    assert_eq!(contents::read(node.port, true), contents::read(source.port, true));

    run(&mut node.client(), &["REPLICAOF NO ONE"]);
    for (kind, expected) in [(Kind::Valkey, YEAR_9999), (Kind::Redis, (1 << 46) - 1)] {
        let (replica, copy) = (Server::start(kind), format!("{kind:?}"));
        replica.follow(node.port);
        run(&mut node.client(), &[&format!("COPY in-stream {copy}")]);
        wait::until_true("the copy", LONG, || replica.call(&format!("EXISTS {copy}")) == 1.into());
        for key in ["in-snapshot", "in-stream", &copy] {
            let deadlines = replica.call(&format!("HPEXPIRETIME {key} FIELDS 1 f"));
            assert_eq!(deadlines, Value::Array(vec![expected.into()]), "{kind:?} {key}");
        }
    }
}
