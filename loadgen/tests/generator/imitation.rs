//! Values that differ, plain numbers, prefixes and TTLs, URLs and loops.

use std::collections::BTreeSet;
use std::fs;
use std::io::Write;

use flate2::Compression;
use flate2::write::DeflateEncoder;
use rustix::process::Signal;
use support::client::{Client, Value};
use support::process::Process;
use support::wait::LONG;

use crate::program::start;

#[test]
fn values_differ_and_compress_by_the_given_ratio() {
    let (folder, redis, server) = start("content");
    let client = &mut Client::connect(redis.address.port());
    let file = "name = 'w'\ndata = 'compress:2'\n[[operations]]\nweight = 1\n\
                commands = ['PING', 'SET k__rand_int__ __data__ EX __int_900_9000__']";
    fs::write(folder.0.join("w.toml"), file).unwrap();
    for (line, ratio) in [
        ("-t set", None),
        ("--workload w.toml --data same", None),
        ("--workload w.toml", Some(2.0)),
        ("--data random -t mset -P 4 --threads 2", Some(1.0)),
        ("--data compress:4 -t get --fill", Some(4.0)),
        ("--data compress:2.5 --cache zipf", Some(2.5)),
    ] {
        client.call("FLUSHALL");
        folder.run(&format!("{server} -r 10 -n 30 -d 5000 {line}"), 0);
        let keys = client.call("KEYS *");
        let get = |key: &Value| match client.call(&format!("GET {}", key.text())) {
            Value::Bulk(bytes) if bytes.len() == 5000 => bytes,
            other => panic!("{line}: {other:?}"),
        };
        let values: BTreeSet<_> = keys.elements().iter().map(get).collect();
        assert_eq!(values.len(), ratio.map_or(1, |_| keys.elements().len()), "{line}");
        let mut packed = DeflateEncoder::new(Vec::new(), Compression::default());
        values.iter().for_each(|value| packed.write_all(value).unwrap());
        let found = (5000 * values.len()) as f64 / packed.finish().unwrap().len() as f64;
        assert!(ratio.is_none_or(|it| (0.9..1.1).contains(&(found / it))), "{line}: {found}");
    }
}

#[test]
fn plain_numbers_cover_their_ranges_and_stay_the_same_in_an_operation() {
    let (folder, redis, server) = start("numbers");
    let client = &mut Client::connect(redis.address.port());
    let command = "zadd z 0 __int_-1_1__ 0 f__int_9_10__:__int_9_10__ 0 __int_7_7____rand_int__";
    let said = folder.run(&format!("{server} -n 200 -P 8 -r 1 {command}"), 0);
    assert!(!said.contains("placeholder"), "{said}");
    let members = Vec::from_iter(client.call("ZRANGE z 0 -1").elements().iter().map(Value::text));
    assert_eq!(members.join(" "), "-1 0 1 7000000000000 f10:10 f10:9 f9:10 f9:9");

    let file = "name = 'w'\n[[operations]]\nweight = 1\n\
                commands = ['SADD a __int_1_999999999__', 'SMOVE a b __int_1_999999999__']";
    fs::write(folder.0.join("w.toml"), file).unwrap();
    folder.run(&format!("{server} -n 20 --workload w.toml"), 0);
    assert_eq!([client.call("SCARD a").text(), client.call("SCARD b").text()], ["0", "20"]);
}

#[test]
fn a_ratio_takes_a_key_prefix_and_a_ttl() {
    let (folder, redis, server) = start("ratio");
    let client = &mut Client::connect(redis.address.port());
    for line in ["--ratio 1:1", "--ratio 0:1 --fill"] {
        client.call("FLUSHALL");
        let options = "-r 1 -n 200 --key-prefix app: --ttl 1h";
        let said = folder.run(&format!("{server} {options} {line}"), 0);
        assert!(said.contains("1:GET app:__rand_int__"), "{said}");
        assert_eq!(client.call("DBSIZE").text(), "1");
        let ttl: i64 = client.call("TTL app:000000000000").text().parse().unwrap();
        assert!((3000..=3600).contains(&ttl), "{line}: {ttl}");
    }
    assert!(folder.run(&format!("{server} -t set --ttl 1h"), 2).contains("--ratio"));
}

#[test]
fn a_wrong_placeholder_gets_a_warning() {
    let (folder, _redis, server) = start("placeholders");
    let run = |line: &str, code| folder.run(&format!("{server} -n 5 -q -d 1-9 {line}"), code);
    for name in ["__key__", "__int_9_1__", "__int_0.5_1__", "__data__"] {
        let said = run(&format!("set k:{name} __data__"), 0);
        assert_eq!(said.matches(&format!("unknown placeholder {name} ")).count(), 1, "{said}");
    }
    let said = run("sadd a__b__rand_int__ __keyspace@0__ ____ __score__ __int_1_2__", 0);
    assert!(!said.contains("placeholder") && !said.contains("leading zeros"), "{said}");
    assert!(run("-r 9 set k v ex __rand_int__", 1).contains("leading zeros"));
}

#[test]
fn the_exported_password_applies_unless_another_is_given() {
    let (folder, redis, server) = start("exported");
    let client = &mut Client::connect(redis.address.port());
    client.call("ACL SETUSER me on >sesame ~* +@all");
    client.call("CONFIG SET requirepass sesame");
    for (login, exported, code) in [
        (server.clone(), "sesame", 0),
        (format!("{server} --user me"), "sesame", 0),
        (format!("-u redis://me:sesame@{}", redis.address), "wrong", 0),
        (format!("{server} -a sesame"), "wrong", 0),
        (server.clone(), "wrong", 1),
        (format!("{server} --user me"), "", 2),
    ] {
        let mut command = folder.command(&format!("{login} -n 5 incr n"));
        let output = command.env("REDISCLI_AUTH", exported).output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{login} {exported}: {output:?}");
    }
}

#[test]
fn a_url_logs_in_and_its_password_is_never_shown() {
    let (folder, redis, _) = start("url");
    let client = &mut Client::connect(redis.address.port());
    client.call("ACL SETUSER me on >@sesame ~* +@all");
    let url = format!("redis://me:%40sesame@{}", redis.address);
    for (line, code, part) in [
        (format!("-u {url}/3"), 0, "redis://***@"),
        (format!("-u {url} -a other"), 1, "WRONGPASS"),
        (format!("-u {url}/x"), 2, "database number"),
        (format!("-u {url}?db=3"), 0, "redis://***@"),
        (format!("-u {url}?ssl=1"), 2, "parameters"),
        (format!("-u {url} --insecure"), 2, "rediss://"),
        (format!("-u x{url}"), 2, "redis://"),
        (format!("-h {url}"), 2, "with -u"),
    ] {
        let said = folder.run(&format!("-c 1 -n 5 --json a.json {line} incr n"), code);
        assert!(said.contains(part), "{line}: {said}");
        assert!(!(said + &folder.read("a.json")).contains("sesame"), "{line}");
    }
    client.call("SELECT 3");
    assert_eq!(client.call("GET n").text(), "10");
}

#[test]
fn a_loop_runs_until_it_is_interrupted_or_nothing_succeeds() {
    let (folder, _redis, server) = start("loop");
    let line = format!("{server} -l -q -n 20 -t set,get --json {}/a.json", folder.0.display());
    let (mut run, lines) = Process::start_with_lines(env!("CARGO_BIN_EXE_mayfly-loadgen"), &line);
    for title in ["SET", "GET", "SET"] {
        while !lines.recv_timeout(LONG).unwrap().starts_with(title) {}
    }
    run.signal(Signal::INT);
    assert!(run.wait("the loop ends").success());
    assert_eq!(Vec::from_iter(folder.tests("a.json").iter().map(|it| it["ok"].clone())), [20, 20]);
    folder.run(&format!("{server} -l -q -n 5 nosuch"), 1);
}
