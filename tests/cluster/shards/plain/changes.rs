//! Users, functions and settings change in one order, and only members of the cluster serve.

use support::client::{Client, Value, encode};
use support::process::{binary, run_tool};
use support::shards::Shards;
use support::wait::{self, LONG};

use super::super::reshard;
use super::{check, client, next, run, start};

fn library(name: &str, result: usize) -> Vec<u8> {
    format!("#!lua name={name}\nredis.register_function('{name}', function() return {result} end)")
        .into_bytes()
}

fn direct(shards: &Shards, shard: usize) -> Client {
    shards.direct(shards.ports(shard)[0])
}

#[test]
fn concurrent_changes_end_the_same_on_all_shards() {
    let mut shards = start(2, 1, "--cluster-secret 0123456789abcdef");
    check(&mut client(&shards, 0), "CONFIG SET maxmemory 9000000", "OK");
    shards.options += " --maxmemory 7000000";
    shards.add(1);
    let mut clients = [0, 1, 2, 2].map(|shard| client(&shards, shard));
    let mut inspectors = [0, 1, 2].map(|shard| direct(&shards, shard));
    for round in 0..3 {
        let name = format!("l{round}");
        for (at, it) in clients.iter_mut().enumerate() {
            it.send(&encode(&[b"FUNCTION", b"LOAD", &library(&name, at)])).unwrap();
            it.send_command(&format!("ACL SETUSER app resetpass >{at}"));
            it.send_command(&format!("CONFIG SET lfu-log-factor {at}"));
        }
        let mut replies = clients.each_mut().map(|it| [next(it), next(it), next(it)].join(" "));
        replies.sort();
        assert_eq!(replies[..3], ["-ERR OK OK"; 3]);
        assert_eq!(replies[3], format!("{name} OK OK"));
        let query = format!("FCALL {name} 0; ACL LIST; CONFIG GET lfu-log-factor");
        let states = inspectors.each_mut().map(|it| run(it, &query));
        assert!(states.iter().all(|it| *it == states[0]), "{states:?}");
    }
    check(&mut inspectors[2], "CONFIG GET maxmemory", "[maxmemory 7000000]");
}

/// Makes a change on one shard alone, as a node does that fails after its first step.
fn begin_change(shard: &mut Client, id: u64, command: &[&[u8]]) {
    // The revision is the last field of the reply, and the first of the request.
    const REVISION_BYTES: usize = 48;
    let Value::Bulk(standing) = shard.call("RAFT.SHARD STANDING") else { panic!("no standing") };
    let base = &standing[standing.len() - REVISION_BYTES..];
    let change = [base, &id.to_le_bytes(), &1u64.to_le_bytes()].concat();
    let reply = shard.call_argv(&[&[b"RAFT.SHARD", &b"CHANGE"[..], &change], command].concat());
    assert!(!matches!(reply, Value::Error(_)), "{reply:?}");
}

#[test]
fn a_shard_that_has_missed_changes_catches_up_and_keeps_the_rest() {
    let shards = start(2, 1, "--requirepass old");
    let (ahead, behind) = (&mut direct(&shards, 0), &mut direct(&shards, 1));
    let it = &mut shards.connect(shards.ports(1)[0]);
    check(behind, "CONFIG SET maxmemory 7000000", "OK");
    begin_change(ahead, 1, &[b"FUNCTION", b"LOAD", &library("f", 5)]);
    begin_change(ahead, 2, &[b"RAFT.SETTING", b"SET", b"lfu-log-factor", b"3"]);
    begin_change(ahead, 3, &[b"ACL", b"SETUSER", b"default", b"resetpass", b">new"]);
    behind.wait_for_reply("AUTH new", &Value::ok());
    let query = "FCALL f 0; CONFIG GET lfu-log-factor; CONFIG GET maxmemory";
    check(behind, query, "5 [lfu-log-factor 3] [maxmemory 7000000]");
    check(it, "SET b 1", "OK");

    check(behind, "CONFIG SET lfu-log-factor 4", "OK");
    begin_change(ahead, 4, &[b"RAFT.SETTING", b"SET", b"maxmemory", b"8000000"]);
    check(it, "FUNCTION DELETE f", "OK");
    check(behind, query, "-ERR [lfu-log-factor 4] [maxmemory 8000000]");
    wait::until_true("a report of the difference", LONG, || {
        let line = format!("status 127.0.0.1:{} -a new", shards.ports(0)[0]);
        run_tool(&binary(), &line).1.contains("The settings differ")
    });
}

#[test]
fn a_removed_shard_drains_its_clients_and_takes_no_new_ones() {
    let shards = start(2, 1, "");
    let [mut stays, mut idle, mut subscriber, mut worker] =
        [1, 0, 0, 0].map(|shard| client(&shards, shard));
    check(&mut idle, "ACL SETUSER app on >word; SET b 1", "OK OK");
    check(&mut stays, "GET b", "1");
    subscriber.call("SUBSCRIBE news");
    worker.send_command("BLPOP a 0");
    reshard::check(&shards.shards[1], "remove 1 --yes", 0, &["Removed shard '1'"]);
    for mut it in [idle, subscriber, worker] {
        assert_eq!(it.read_to_end(), b"");
    }
    for command in ["GET b", "PING", "SUBSCRIBE news", "PUBLISH news x", "ACL DELUSER app"] {
        let it = &mut client(&shards, 0);
        check(it, command, "-LOADING");
        assert_eq!(it.read_to_end(), b"");
    }
    let operator = &mut client(&shards, 0);
    assert_eq!(operator.info("shard_phase").unwrap(), "removed");
    assert!(operator.call("RAFT.WAIT_READY 50 SERVES").text().contains("has been removed"));
    check(&mut stays, "ACL DELUSER app; RPUSH a job; LLEN a; RAFT.WAIT_READY 25000", "1 1 1 OK");
}
