//! Remote sessions that move to another node. The clients use a node of the first shard, and keys
//! of the second.

use std::cmp::Reverse;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::SeqCst};
use std::{slice, thread};

use rustix::process::Signal;
use support::client::{Client, Value, encode, encode_line};
use support::cluster::check_digests;
use support::node::Node;
use support::permit;
use support::process::peak_anonymous_memory;
use support::shards::Shards;
use support::wait::{self, LONG};

use super::{check, client, next, run, start};
use crate::memory::slow_output::{connect, expect};
use crate::writers::SetOnDrop;

/// The node of the second shard that has remote sessions.
pub fn host(shards: &Shards) -> usize {
    let list = "CLIENT LIST LIB-NAME mayfly-forwarded SCOPE NODE";
    let has_sessions = |port: &u16| !shards.direct(*port).call(list).text().is_empty();
    wait::until("a host", LONG, || shards.ports(1).iter().position(has_sessions))
}

/// Kills, freezes and stops the host. `progress` returns once clients are served without it.
fn fail_hosts(shards: &mut Shards, mut progress: impl FnMut()) {
    for failure in ["kill", "freeze", "stop"] {
        progress();
        let node = host(shards);
        match failure {
            "kill" => shards.shards[1][node].kill(),
            "freeze" => shards.shards[1][node].pause(),
            _ => shards.stop(1, node),
        }
        progress();
        match failure {
            "freeze" => shards.shards[1][node].resume(),
            _ => shards.restart(1, node),
        }
        shards.wait_until_ready();
    }
}

/// Sends one pipeline of a counter that is at `2 * round`.
fn count(client: &mut Client, number: usize, round: u64) {
    let [old, middle, new] = [0, 1, 2].map(|it| 2 * round + it);
    let (commands, expected) = match number % 4 {
        0 => ("INCR @; INCR @", format!("{middle} {new}")),
        1 => (
            "GET @; INCR @; GETRANGE @ 0 -1; INCR @; GET @",
            format!("{old} {middle} {middle} {new} {new}"),
        ),
        2 => (
            "MULTI; INCR @; GET @; EXEC; PING; INCR @",
            format!("OK [{middle} {middle}] PONG {new}"),
        ),
        _ => (
            "EVAL return(redis.call('incr',KEYS[1])) 1 @; LPOP @; INCR @",
            format!("{middle} -WRONGTYPE {new}"),
        ),
    };
    check(client, &commands.replace('@', &format!("{{a}}{number}")), &expected);
}

#[test]
fn pipelines_get_every_reply_once_when_their_host_fails() {
    let _permit = support::permit::heavy();
    let mut shards = start(2, 3, "--layout split --no-leader-timeout 20000");
    let (is_over, rounds) = (&AtomicBool::new(false), [0; 12].map(AtomicU64::new));
    thread::scope(|scope| {
        let _stop = SetOnDrop(is_over);
        for (number, round) in rounds.iter().enumerate() {
            let mut client = client(&shards, 0);
            check(&mut client, &format!("SET {{a}}{number} 0"), "OK");
            scope.spawn(move || {
                while !is_over.load(SeqCst) {
                    count(&mut client, number, round.fetch_add(1, SeqCst));
                }
            });
        }
        fail_hosts(&mut shards, || {
            for (round, before) in Vec::from_iter(rounds.iter().map(|it| (it, it.load(SeqCst)))) {
                wait::until_true("more rounds", LONG, || round.load(SeqCst) > before + 5);
            }
        });
    });
    check_digests(&shards.ports(1));
}

#[test]
fn locks_and_blocked_commands_outlive_their_host() {
    let mut shards = start(2, 3, "--no-leader-timeout 20000");
    let [mut holder, mut worker, mut reader, mut watcher, mut other] =
        [0; 5].map(|_| client(&shards, 0));
    run(&mut holder, "CLIENT SETNAME holder; LOCK a me 600000 ONCLOSE");
    check(&mut watcher, "XADD {a}feed 1 f old; WATCH {a}x", "1-0 OK");
    worker.call("HELLO 3");
    worker.send_command("BZPOPMIN {a}jobs 0");
    reader.send_command("XREAD BLOCK 0 STREAMS {a}feed $");
    shards.shards[0][0].wait_for("blocked_clients", "2");
    fail_hosts(&mut shards, || check(&mut other, "LOCK a you 1000", "Null"));
    check(&mut other, "ZADD {a}jobs 1 job; XADD {a}feed 2 f new", "1 2-0");
    assert!(next(&mut worker).starts_with("[{a}jobs job "));
    assert_eq!(next(&mut reader), "[[{a}feed [[2-0 [f new]]]]]");
    check(&mut watcher, "MULTI; INCR {a}x; EXEC", "OK Null");
    wait::until_true("the idle holder's name", LONG, || {
        run(&mut other, "CLIENT LIST LIB-NAME mayfly-forwarded").contains(" name=holder ")
    });
    check(&mut holder, "GET a", "me");
    drop(holder);
    wait::until_true("the release", LONG, || run(&mut other, "GET a") == "Null");
}

#[test]
fn a_frozen_host_keeps_no_job_and_no_lock_of_a_client_that_has_left() {
    let shards = start(2, 3, "--no-leader-timeout 60000");
    let [mut holder, mut leaver, mut worker] = [0; 3].map(|_| client(&shards, 0));
    holder.call("LOCK a me 600000 ONCLOSE");
    leaver.send_command("BLPOP {a}small 0");
    worker.send_command("BLPOP {a}large 0");
    shards.shards[0][0].wait_for("blocked_clients", "2");
    let (node, job) = (host(&shards), "x".repeat(1_500_000));
    shards.shards[1][node].pause();
    drop((holder, leaver));
    let other = &mut shards.connect(shards.ports(1)[(node + 1) % 3]);
    check(other, &format!("RPUSH {{a}}small x; RPUSH {{a}}large {job}"), "1 1");
    assert!(next(&mut worker) == format!("[{{a}}large {job}]"));
    wait::until_true("the cleanup", LONG, || run(other, "LLEN {a}small; GET a") == "1 Null");
    check(other, "LLEN {a}large", "0");
}

#[test]
fn a_dead_entry_node_keeps_no_job_and_no_lock() {
    let mut shards = start(2, 1, "--no-leader-timeout 2000 --raft.election-timeout 1500");
    let (worker, other) = (&mut client(&shards, 0), &mut client(&shards, 1));
    worker.call("LOCK {a}lock me 600000 ONCLOSE");
    worker.send_command("BLPOP a 0");
    shards.shards[0][0].wait_for("blocked_clients", "1");
    shards.shards[0][0].pause();
    // A node that has just been heard from is trusted.
    wait::rest(std::time::Duration::from_millis(700));
    check(other, "RPUSH a job", "1");
    shards.kill_shard(0);
    wait::until_true("the cleanup", LONG, || run(other, "LLEN a; GET {a}lock") == "1 Null");
}

#[test]
fn a_job_goes_back_if_its_worker_leaves_while_it_is_in_flight() {
    let shards = start(2, 1, "--no-leader-timeout 60000");
    let other = &mut client(&shards, 1);
    for _ in 0..10 {
        let mut worker = client(&shards, 0);
        shards.shards[0][0].wait_for("blocked_clients", "0");
        worker.send_command("BLPOP a 0");
        shards.shards[0][0].wait_for("blocked_clients", "1");
        shards.shards[0][0].pause();
        check(other, "RPUSH a job", "1");
        // Closing is not enough while another test's new process has a copy of the descriptor.
        worker.finish_sending();
        drop(worker);
        shards.shards[0][0].resume();
        wait::until_true("its return", LONG, || run(other, "LPOP a") == "job");
    }
    let mut worker = client(&shards, 0);
    worker.send_command("BLPOP a 0");
    shards.shards[0][0].wait_for("blocked_clients", "1");
    check(other, "RPUSH a delivered", "1");
    assert_eq!(next(&mut worker), "[a delivered]");
    worker.send_command("BLPOP {a}other 0");
    drop(worker);
    check(&mut client(&shards, 0), "BLPOP a 0.2", "Null");
}

#[test]
fn a_large_reply_continues_on_another_host_unless_its_beginning_has_changed() {
    let mut shards = start(2, 3, "--no-leader-timeout 20000");
    let [mut steady, mut changed, mut writer] = [0; 3].map(|_| client(&shards, 0));
    for (reader, key) in [(&mut steady, "a"), (&mut changed, "{a}2")] {
        check(&mut writer, &format!("SETRANGE {key} 29999999 x"), "30000000");
        reader.send_command(&format!("GET {key}"));
        reader.socket().peek(&mut [0]).unwrap();
    }
    check(&mut writer, "SETRANGE {a}2 0 y", "30000000");
    let node = host(&shards);
    shards.shards[1][node].kill();
    assert!(steady.receive().unwrap() == writer.call("GET a"));
    check(&mut steady, "STRLEN a", "30000000");
    assert!(changed.read_to_end().len() < 30_000_000);
}

#[test]
fn a_session_stays_with_its_host_when_another_node_fails() {
    let mut shards = start(2, 3, "--no-leader-timeout 20000 --raft.election-timeout 1000");
    let it = &mut client(&shards, 0);
    check(it, "WATCH a", "OK");
    let other = (host(&shards) + 1) % 3;
    shards.shards[1][other].kill();
    let mut entry = shards.direct(shards.ports(0)[0]);
    wait::until_true("the report", LONG, || entry.call("CLUSTER NODES").text().contains("fail"));
    shards.restart(1, other);
    shards.wait_until_ready();
    // A takeover would have failed the transaction.
    check(it, "MULTI; INCR a; EXEC", "OK [1]");
}

#[test]
fn a_slow_worker_gets_its_large_job_although_the_host_stops() {
    let shards = start(2, 3, "");
    let [mut worker, mut producer] = [0; 2].map(|_| client(&shards, 0));
    let job = vec![b'j'; 20_000_000];
    assert_eq!(producer.call_argv(&[b"RPUSH", b"a", &job]), 1.into());
    worker.send_command("BLPOP a 0");
    worker.socket().peek(&mut [0]).unwrap();
    shards.stop(1, host(&shards));
    assert!(worker.receive().unwrap().elements()[1] == Value::Bulk(job));
}

/// Has each worker pop an element of `a`, and freezes the entry node before any reply has arrived.
/// Returns the host.
fn pop_and_freeze(shards: &Shards, workers: &mut [Client], pop: &str) -> usize {
    let node = host(shards);
    let host = &mut shards.direct(shards.ports(1)[node]);
    let left = run(host, "LLEN a").parse::<usize>().unwrap() - workers.len();
    check(host, "CLIENT PAUSE 60000 WRITE SCOPE NODE", "OK");
    workers.iter_mut().for_each(|it| it.send_command(pop));
    wait::until_true("the paused pops", LONG, || {
        host.number::<usize>("blocked_clients") == workers.len()
    });
    shards.shards[0][0].pause();
    check(host, "CLIENT UNPAUSE SCOPE NODE", "OK");
    wait::until_true("the pops", LONG, || run(host, "LLEN a") == left.to_string());
    node
}

fn pop_and_kill_host(shards: &mut Shards, workers: &mut [Client], pop: &str) {
    let node = pop_and_freeze(shards, workers, pop);
    shards.shards[1][node].kill();
    shards.shards[0][0].resume();
}

#[test]
fn a_job_of_megabytes_arrives_although_its_host_dies_after_the_pop() {
    let mut shards = start(2, 3, "--memory-limit 256mb --no-leader-timeout 60000");
    let [mut worker, mut producer] = [0; 2].map(|_| client(&shards, 0));
    let job = vec![b'j'; 8_000_000];
    assert_eq!(producer.call_argv(&[b"RPUSH", b"a", &job, b"next"]), 2.into());
    pop_and_kill_host(&mut shards, slice::from_mut(&mut worker), "LPOP a");
    assert!(worker.receive().unwrap() == Value::Bulk(job));
    check(&mut worker, "LRANGE a 0 -1", "[next]");
}

#[test]
fn jobs_arrive_although_all_nodes_of_their_shard_are_replaced_after_the_pop() {
    let _permit = permit::heavy();
    let log = "--raft.log-max-cache-size 1mb --raft.append-req-max-size 256kb";
    let mut shards = start(2, 3, &format!("--memory-limit 256mb --no-leader-timeout 60000 {log}"));
    let mut workers = [0; 2].map(|_| client(&shards, 0));
    // Only the first is spilled.
    let jobs = [8_000_000, 50_000].map(|len| "j".repeat(len));
    check(&mut workers[0], &format!("RPUSH a {} {} next", jobs[0], jobs[1]), "3");
    check(&mut workers[1], "LLEN a", "3");
    let host = pop_and_freeze(&shards, &mut workers, "LPOP a");
    // The pops must leave the log, or the new nodes would run them too.
    let write = format!("SET {{a}}2 {}", "x".repeat(2 << 20));
    check(&mut shards.direct(shards.ports(1)[host]), &write, "OK");
    for node in shards.shards[1].others(&[host]).into_iter().chain([host]) {
        shards.restart(1, node);
        shards.shards[1].iter().for_each(Node::wait_ready);
        assert!(shards.shards[1][node].log().contains("restored snapshot"));
    }
    shards.shards[0][0].resume();
    let mut received = workers.each_mut().map(next);
    received.sort_by_key(|it| Reverse(it.len()));
    assert!(received == jobs, "{:.200} and {:.200}", received[0], received[1]);
    check(&mut workers[0], "LRANGE a 0 -1", "[next]");
}

/// Leaves it little memory for replies, at a limit of 256 MiB. Returns a client.
fn fill_entry_node(shards: &Shards) -> Client {
    let (mut writer, entry) = (client(shards, 0), shards.shards[0][0].pid());
    for key in (0..).take_while(|_| peak_anonymous_memory(entry) < 175 << 20) {
        check(&mut writer, &format!("SETRANGE {{b}}{key} 999999 x"), "1000000");
    }
    writer
}

#[test]
fn a_stopping_host_waits_for_a_remote_worker_only_while_that_reads() {
    const JOBS: usize = 10;
    let _permit = permit::heavy();
    for (layout, reads) in [("folded", true), ("split", false)] {
        let mut shards = start(2, 3, &format!("--memory-limit 256mb --layout {layout}"));
        let (mut producer, job) = (fill_entry_node(&shards), vec![b'j'; 4_000_000]);
        for len in 1..=JOBS {
            assert_eq!(producer.call_argv(&[b"RPUSH", b"a", &job]), (len as i64).into());
        }
        let (mut worker, reply) = (connect(&shards.shards[0], "PING"), encode(&[&job[..]; JOBS]));
        worker.send_command(&format!("LPOP a {JOBS}"));
        expect(&worker, &reply[..100], || false).unwrap();
        let (node, hurries) = (host(&shards), AtomicBool::new(false));
        let host = &mut shards.shards[1].nodes[node];
        host.signal(Signal::TERM);
        thread::scope(|scope| {
            let read = || expect(&worker, &reply[100..], || !hurries.load(SeqCst)).unwrap();
            if reads {
                scope.spawn(read);
                // It logs this every 2 s, and the entry node takes nothing for much longer.
                let waits = || host.log().matches("waiting for clients to read").count();
                let _hurry = SetOnDrop(&hurries);
                wait::until_true("a long wait", 2 * LONG, || waits() >= 8);
            }
        });
        assert!(host.wait("the host stops").success());
    }
}

#[test]
fn a_full_node_keeps_the_remote_workers_that_stop_reading_a_blocking_pop() {
    const WORKERS: usize = 200;
    let _permit = permit::whole_machine();
    let shards = start(2, 1, "--memory-limit 256mb --layout split");
    let (mut producer, job) = (fill_entry_node(&shards), vec![b'j'; 400_000]);
    for len in 1..=WORKERS {
        assert_eq!(producer.call_argv(&[b"RPUSH", b"a", &job]), (len as i64).into());
    }
    let mut workers = [(); WORKERS].map(|()| connect(&shards.shards[0], "PING"));
    for worker in &mut workers {
        worker.send_command("BLPOP a 0");
        worker.socket().peek(&mut [0]).unwrap();
    }
    // The data takes the memory that is left.
    for key in 0..25 {
        run(&mut producer, &format!("SETRANGE {{b}}more{key} 999999 x"));
    }
    // Other clients would be disconnected after 3 s.
    wait::rest(std::time::Duration::from_secs(5));
    let reply = &encode(&[b"a", &job]);
    thread::scope(|scope| {
        for worker in &workers {
            scope.spawn(|| expect(worker, reply, || false).unwrap());
        }
    });
    assert!(peak_anonymous_memory(shards.shards[0][0].pid()) < 256 << 20);
}

#[test]
fn slow_workers_on_a_full_node_get_all_their_jobs_although_the_host_dies() {
    const WORKERS: usize = 180;
    let _permit = permit::whole_machine();
    for (layout, pop) in
        [("folded", "LPOP a"), ("split", "EVAL return(redis.call('LPOP','a')) 1 a")]
    {
        let options = format!("--memory-limit 256mb --no-leader-timeout 60000 --layout {layout}");
        let mut shards = start(2, 3, &options);
        let (mut producer, entry) = (fill_entry_node(&shards), shards.shards[0][0].pid());
        let job = "j".repeat(400_000);
        for len in 1..=WORKERS {
            check(&mut producer, &format!("RPUSH a {job}"), &len.to_string());
        }
        let survivors = shards.shards[1].others(&[host(&shards)]);
        let mut workers = [(); WORKERS].map(|()| connect(&shards.shards[0], "PING"));
        pop_and_kill_host(&mut shards, &mut workers, pop);
        let (reply, done) = (&format!("${}\r\n{job}\r\n", job.len()), &AtomicUsize::new(0));
        thread::scope(|scope| {
            for worker in &workers {
                scope.spawn(move || {
                    expect(worker, reply.as_bytes(), || done.load(SeqCst) < WORKERS / 8).unwrap();
                    done.fetch_add(1, SeqCst);
                });
            }
        });
        assert!(peak_anonymous_memory(entry) < 256 << 20);
        // The workers are still connected, and send nothing more.
        for mut node in survivors.into_iter().map(|it| shards.direct(shards.ports(1)[it])) {
            wait::until_true("the release of the receipts", LONG, || {
                node.number::<usize>("mem_pool_replication") < 4 << 20
            });
        }
    }
}

#[test]
fn a_blocked_consumer_gets_an_entry_of_megabytes_although_its_host_freezes() {
    let shards = start(2, 3, "--memory-limit 256mb --no-leader-timeout 60000");
    let worker = &mut client(&shards, 0);
    check(worker, "XGROUP CREATE a group $ MKSTREAM", "OK");
    worker.send_command("XREADGROUP GROUP group me BLOCK 0 STREAMS a >");
    shards.shards[0][0].wait_for("blocked_clients", "1");
    let (node, job) = (host(&shards), "x".repeat(3_000_000));
    shards.shards[0][0].pause();
    shards.shards[1][node].pause();
    let other = &mut shards.direct(shards.ports(1)[(node + 1) % 3]);
    check(other, &format!("XADD a 1 f {job}"), "1-0");
    shards.shards[0][0].resume();
    assert!(next(worker) == format!("[[a [[1-0 [f {job}]]]]]"));
}

#[test]
fn a_read_ahead_of_a_write_gets_its_reply_although_that_is_lost_with_its_host() {
    let mut shards = start(2, 3, "--no-leader-timeout 60000");
    let (large, mut clients) = ("x".repeat(40_000), [0; 3].map(|_| client(&shards, 0)));
    check(&mut clients[0], &format!("MSET a {large} {{a}}2 1; XADD {{a}}3 1 f {large}"), "OK 1-0");
    // The first is logged, and the writes after the others wait.
    let reads = ["GET a", "EVAL_RO return(redis.call('get',KEYS[1])) 1 a", "XREAD STREAMS {a}3 0"];
    let mut expected = Vec::new();
    for (it, read) in clients.iter_mut().zip(reads) {
        run(it, &format!("{read}; DEL a{{a}}"));
        expected.push(run(it, read));
    }
    let node = host(&shards);
    shards.shards[1][node].pause();
    for (at, (it, read)) in clients.iter_mut().zip(reads).enumerate() {
        it.send(&[encode_line(read), encode_line(&format!("INCR {{a}}n{at}"))].concat()).unwrap();
    }
    // Without further credit from the entry node, the host cannot send replies of this size.
    check(&mut client(&shards, 0), "SET b 1", "OK");
    shards.shards[0][0].pause();
    shards.shards[1][node].resume();
    check(&mut shards.direct(shards.ports(1)[node]), "INCR {a}2; INCR {a}2", "2 3");
    shards.shards[1][node].kill();
    shards.shards[0][0].resume();
    for (it, expected) in clients.iter_mut().zip(expected) {
        assert!([next(it), next(it)] == [expected, "1".to_owned()]);
    }
}

#[test]
fn a_no_writes_script_ahead_of_a_write_gets_its_reply_although_that_is_lost_with_its_host() {
    let mut shards = start(2, 3, "--no-leader-timeout 60000");
    let (large, [mut first, mut mixed]) = ("x".repeat(40_000), [0; 2].map(|_| client(&shards, 0)));
    let script = b"#!lua flags=no-writes\nreturn redis.call('get', KEYS[1])";
    let read = format!("EVALSHA {} 1 a", first.call_argv(&[b"SCRIPT", b"LOAD", script]).text());
    check(&mut first, &format!("SET a x; {read}; {read}"), "OK x x");
    let node = host(&shards);
    let other = &mut shards.direct(shards.ports(1)[(node + 1) % 3]);
    let mut calls = || (run(other, "GET a"), other.info("cmdstat_evalsha"));
    let before = calls();
    check(&mut first, &format!("{read}; {read}; GET a"), "x x x");
    assert_eq!(calls(), before, "without a write, scripts bypass the log");
    check(&mut mixed, &format!("{read}; SET a y; {read}; DEL {{a}}n; GET a"), "x OK y 0 y");
    check(&mut first, &format!("SET a {large}"), "OK");
    shards.shards[1][node].pause();
    for (at, it) in [&mut first, &mut mixed].into_iter().enumerate() {
        it.send(&[encode_line(&read), encode_line(&format!("INCR {{a}}n{at}"))].concat()).unwrap();
    }
    // Without further credit from the entry node, the host cannot send replies of this size.
    check(&mut client(&shards, 0), "SET b 1", "OK");
    shards.shards[0][0].pause();
    shards.shards[1][node].resume();
    let direct = &mut shards.direct(shards.ports(1)[node]);
    wait::until_true("the write after a logged script", LONG, || run(direct, "GET {a}n1") == "1");
    shards.shards[1][node].kill();
    shards.shards[0][0].resume();
    for it in [&mut first, &mut mixed] {
        assert!([next(it), next(it)] == [&*large, "1"]);
    }
}

#[test]
fn a_host_that_is_busy_for_longer_than_the_timeout_keeps_its_sessions() {
    let options = "--layout folded --no-leader-timeout 1000 --busy-reply-threshold 2500";
    let shards = start(2, 1, options);
    let [mut worker, mut slow] = [0; 2].map(|_| client(&shards, 0));
    let host = &mut shards.direct(shards.ports(1)[0]);
    // A fast machine reaches the default limit before the threshold.
    host.wait_for_reply("CONFIG SET script-max-instructions 1000000000000", &Value::ok());
    worker.send_command("BLPOP a 0");
    shards.shards[0][0].wait_for("blocked_clients", "1");
    // Until the threshold, the host's only core does nothing else.
    slow.send(&encode(&[b"EVAL_RO", b"while true do redis.call('ping') end", b"1", b"a"])).unwrap();
    wait::until_true("the script's end", LONG, || run(host, "SCRIPT KILL") == "OK");
    assert!(slow.receive().unwrap().text().contains("killed"));
    wait::until_true("the host", LONG, || run(host, "RPUSH a job") == "1");
    assert_eq!(next(&mut worker), "[a job]");
}
