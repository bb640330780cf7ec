//! Blocking commands that have to be sent again.

use std::time::Duration;

use support::client::Client;
use support::shards::Shards;
use support::wait::{self, LONG};

use super::{check, client, next, start};

/// Waits until this many remote sessions are blocked on a shard.
fn await_sessions(shards: &Shards, shard: usize, count: usize) {
    let mut direct = shards.connect(shards.ports(shard)[0]);
    let list = "CLIENT LIST LIB-NAME mayfly-forwarded FLAGS b SCOPE NODE";
    let blocked = |it: &mut Client| it.call(list).text().lines().count();
    wait::until_true("blocked sessions", LONG, || blocked(&mut direct) == count);
}

#[test]
fn a_reader_gets_the_entry_that_was_added_before_it_blocked_on_the_new_owner() {
    let shards = start(3, 1, "--no-leader-timeout 60000");
    let (mut readers, other) = ([0; 2].map(|_| client(&shards, 0)), &mut client(&shards, 1));
    check(other, "XADD a 5 f old; SET {a}string v", "5-0 OK");
    check(other, "XREAD BLOCK 1 STREAMS {a}string $; XREAD BLOCK 1 STREAMS a $", "-WRONGTYPE Null");
    readers[1].call("HELLO 3");
    readers.iter_mut().for_each(|it| it.send_command("XREAD BLOCK 0 STREAMS {a}x {a}y a $ 9 $"));
    let mut last = client(&shards, 0);
    last.send_command("XREAD BLOCK 0 STREAMS {a}z +");
    await_sessions(&shards, 2, 3);
    shards.shards[0][0].pause();
    shards.migrate("a", 2, 1);
    check(other, "XADD a 6 f new; XADD {a}x 1 f first; XADD {a}y 8 f early", "6-0 1-0 8-0");
    check(other, "XADD {a}z 1 f one; XADD {a}z 2 f two", "1-0 2-0");
    shards.shards[0][0].resume();
    assert_eq!(next(&mut last), "[[{a}z [[1-0 [f one]] [2-0 [f two]]]]]");
    assert_eq!(next(&mut readers[0]), "[[{a}x [[1-0 [f first]]]] [a [[6-0 [f new]]]]]");
    assert_eq!(next(&mut readers[1]), "{{a}x [[1-0 [f first]]] a [[6-0 [f new]]]}");
}

#[test]
fn the_workers_of_a_silent_node_take_no_jobs_and_carry_on_when_it_is_back() {
    let shards = start(2, 1, "--no-leader-timeout 60000 --layout split");
    let (worker, other) = (&mut client(&shards, 0), &mut client(&shards, 1));
    worker.call("LOCK {a}lock me 600000 ONCLOSE");
    other.call("CONFIG SET slowlog-log-slower-than 0");
    worker.send_command("BLPOP a 1000");
    await_sessions(&shards, 1, 1);
    shards.shards[0][0].wait_for("blocked_clients", "1");
    shards.shards[0][0].pause();
    await_sessions(&shards, 1, 0);
    check(other, "RPUSH a job; LLEN a; SLOWLOG RESET", "1 1 OK");
    shards.shards[0][0].resume();
    assert_eq!(next(worker), "[a job]");
    check(other, "LOCK {a}lock you 1000", "Null");
    let log = super::run(other, "SLOWLOG GET -1");
    assert!(log.to_lowercase().contains("[blpop a 9"), "it was not sent with the time left: {log}");
}

#[test]
fn the_workers_of_an_idle_node_keep_their_place() {
    let shards = start(2, 1, "--raft.election-timeout 1500");
    let [mut first, mut second, mut other] = [0, 1, 1].map(|shard| client(&shards, shard));
    for (at, worker) in [&mut first, &mut second].into_iter().enumerate() {
        worker.send_command("BLPOP a 0");
        await_sessions(&shards, 1, at + 1);
    }
    wait::rest(Duration::from_secs(4));
    check(&mut other, "RPUSH a 1 2", "2");
    assert_eq!([next(&mut first), next(&mut second)], ["[a 1]", "[a 2]"]);
}
