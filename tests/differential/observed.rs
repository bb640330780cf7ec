//! Compares what an operator sees: the output of MONITOR, and the error counters.

use super::Sides;
use super::cluster::{Cluster, Layout};
use super::reference::Reference;
use super::wait::{self, LONG};
use super::wire::{Connection, encode};

/// Each runs on its own connection. `EVAL` stands for a script that calls the rest of its command.
const CASES: [&str; 10] = [
    "SET k 1; GET k; PING; SELECT 2; INCR k; ECHO x; GET k",
    "WATCH k; SET k 1; MULTI; DECR stock; PING; EXEC; GET stock",
    "WATCH k; MULTI; DECR stock; EXEC; WATCH k; DEL k; MULTI; DECR stock; EXEC",
    "MULTI; EVAL INCR n; DEL n; EVAL; EVAL INCR m; GET m; EXEC",
    "WATCH w; MULTI; EVAL INCR n; ECHO x; EVAL DECR n; EXEC; PING",
    "EVAL INCR n; GET n; EVAL; EVALSHA none 0; EVAL INCR m; PING; EVAL GET m; EVAL GET n; DEL n",
    "MULTI; SELECT 3; SET k 1; PING; SELECT 99; GET k; EXEC; GET k",
    "MULTI; SET k; SET k 2; EXEC; MULTI; SET k 3; DISCARD; EXEC; DISCARD",
    "NOPE; GET; SET s x; LPUSH s 1; INCR s; EVAL INCR s; SELECT 99; CONFIG GET port",
    "RPUSH l a; BLPOP l 0; BLPOP l 0.01; MULTI; BLPOP l 0; EXEC",
];

fn request(command: &str) -> Vec<u8> {
    let (words, mut bytes) = (Vec::from_iter(command.split(' ')), Vec::new());
    match &words[..] {
        ["EVAL"] => encode(&["EVAL", "return 1", "0"], &mut bytes),
        ["EVAL", call @ ..] => {
            encode(
                &["EVAL", &format!("return redis.call('{}')", call.join("','")), "0"],
                &mut bytes,
            );
        }
        _ => encode(&words, &mut bytes),
    }
    bytes
}

fn info(admin: &mut Connection, prefixes: &[&str]) -> Vec<String> {
    let text = admin.call(&["INFO", "everything"]).unwrap().text();
    let lines = text.lines().filter(|line| prefixes.iter().any(|it| line.starts_with(it)));
    let mut lines = Vec::from_iter(lines.map(str::to_owned));
    lines.sort();
    lines
}

fn error_counters(admin: &mut Connection) -> Vec<String> {
    info(admin, &["total_error_replies", "errorstat_"])
}

/// MONITOR's lines without their times and addresses, and then the error counters.
fn observe(port: u16, case: &str, pipeline_len: usize) -> Vec<String> {
    let [mut admin, mut monitor, mut client] = [port; 3].map(|it| Connection::open(it).unwrap());
    admin.call(&["FLUSHALL"]).unwrap();
    admin.call(&["CONFIG", "RESETSTAT"]).unwrap();
    assert!(monitor.call(&["MONITOR"]).unwrap().is("OK"));
    // A round trip through the log, after which every net role knows of the monitor.
    client.call(&["SET", "begin", "1"]).unwrap();
    let requests = Vec::from_iter(case.split("; ").chain(["ECHO end"]).map(request));
    for pipeline in requests.chunks(pipeline_len) {
        client.send(&pipeline.concat()).unwrap();
        pipeline.iter().for_each(|_| drop(client.reply().unwrap()));
    }
    let address = |word: &&str| word.starts_with("127.0.0.1:");
    let lines = std::iter::repeat_with(|| monitor.reply().unwrap().text());
    let lines =
        lines.filter(|it| !it.contains("\"begin\"")).take_while(|it| !it.ends_with("\"end\""));
    let mut seen =
        Vec::from_iter(lines.map(|line| {
            Vec::from_iter(line.split(' ').skip(1).filter(|it| !address(it))).join(" ")
        }));
    seen.extend(error_counters(&mut admin));
    seen
}

fn errors_after_a_worker_leaves(port: u16) -> Vec<String> {
    let [mut admin, mut worker] = [port; 2].map(|it| Connection::open(it).unwrap());
    admin.call(&["CONFIG", "RESETSTAT"]).unwrap();
    let mut await_blocked = |count: &str| {
        let expected = [format!("blocked_clients:{count}")];
        wait::until_true("the worker", LONG, || info(&mut admin, &["blocked_clients"]) == expected);
    };
    worker.send(&request("BRPOP jobs 0")).unwrap();
    await_blocked("1");
    drop(worker);
    await_blocked("0");
    // This write follows the end of the worker's session in the log.
    admin.call(&["DEL", "jobs"]).unwrap();
    error_counters(&mut admin)
}

#[test]
fn monitor_and_the_error_counters_show_what_those_of_redis_do() {
    let sides = Sides::around(Cluster::start_many(1, Layout::Split, ""), None, Reference::Redis);
    let (redis, mayfly) = (sides.ports.redis, sides.ports.mayfly[0]);
    for case in CASES {
        for len in [1, usize::MAX] {
            assert_eq!(observe(mayfly, case, len), observe(redis, case, len), "{len} of {case}");
        }
    }
    assert_eq!(errors_after_a_worker_leaves(mayfly), errors_after_a_worker_leaves(redis));
}
