//! Lost nodes and shards.

use std::time::Duration;

use support::client::Value;
use support::wait;

use super::{check, client, next, start};

#[test]
fn a_lost_shard_gives_errors_and_never_a_partial_answer() {
    let mut shards = start(3, 1, "--no-leader-timeout 1000");
    let (it, holder) = (&mut client(&shards, 0), &mut client(&shards, 0));
    check(it, "MSET a 1 b 2 c 3", "OK");
    assert!(matches!(holder.call("LOCK {a}lock me 600000 ONCLOSE"), Value::Integer(_)));
    wait::rest(Duration::from_millis(1500));
    check(holder, "GET a", "1");

    shards.shards[2][0].pause();
    it.send_command("INCR a");
    check(holder, "INCR c", "4");
    assert_eq!(next(it), "-TIMEOUT");
    assert_eq!(holder.read_to_end(), b"", "its lock has ended with its remote session");
    shards.kill_shard(2);
    check(it, "INCR a; INCR b; MGET b c; MSET a 0 b 0", "-SHARDDOWN 3 [3 4] -PARTIAL");
    for command in
        ["MGET a b", "KEYS *", "DBSIZE", "INFO keyspace", "PUBSUB NUMSUB x", "ACL SETUSER x"]
    {
        check(it, command, "-SHARDDOWN");
    }
    check(it, "ACL GETUSER x", "Null");
    assert_eq!((it.info("loading").as_deref(), it.info("db0")), (Some("0"), None));
    shards.restart_shard(2);
    it.wait_for_reply("DBSIZE", &Value::Integer(2));
}

#[test]
fn a_full_shard_refuses_only_its_own_writes() {
    let _permit = support::permit::heavy();
    let shards = start(2, 1, "--enable-debug-command yes --memory-limit 128mb");
    let it = &mut client(&shards, 0);
    check(it, "MSET a 1 b 1", "OK");
    wait::until_true("a full node", wait::LONG, || {
        it.call("DEBUG LEAK 262144");
        it.call("SET b 1").text().contains("this node is out of memory")
    });
    check(it, "INCR a; MULTI; INCR a; EXEC; GET b", "2 OK [3] 1");
}

#[test]
fn a_script_waits_only_for_a_slow_shard_that_it_needs() {
    let shards = start(3, 1, "--no-leader-timeout 60000");
    let [mut of_source, mut of_target, mut other] = [0; 3].map(|_| client(&shards, 0));
    // Each is cached only by the shard that runs it.
    let [remote, local] = ["a", "b"].map(|key| {
        let script = format!("return(redis.sha1hex(ARGV[1]))--{key}");
        client(&shards, 1).call(&format!("EVAL {script} 1 {key} {script}")).text()
    });
    shards.shards[2][0].pause();
    of_source.send_command(&format!("EVALSHA {remote} 1 b x"));
    let hash = other.call(&format!("EVALSHA {local} 1 c x"));
    assert!(matches!(hash, Value::Bulk(_)), "{hash:?}");
    of_target.send_command(&format!("EVALSHA {local} 1 a x"));
    shards.shards[2][0].resume();
    assert_eq!([next(&mut of_source), next(&mut of_target)], [hash.text(), hash.text()]);
}

#[test]
fn a_shard_without_slots_takes_neither_scripts_nor_clients_along() {
    let mut shards = start(2, 1, "--no-leader-timeout 1000");
    let (it, script) = (&mut client(&shards, 0), "return(redis.sha1hex(ARGV[1]))");
    let sha = it.call(&format!("EVAL {script} 1 a {script}")).text();
    it.call("LOCK a me 1000 ONCLOSE");
    let [mut target, mut source] = [0, 1].map(|shard| shards.direct(shards.ports(shard)[0]));
    let id = target.call("CLUSTER MYID").text();
    check(&mut source, &format!("CLUSTER MIGRATESLOTS SLOTSRANGE 8192 16383 NODE {id}"), "OK");
    target.wait_for_reply("EXISTS {a}x", &Value::Integer(0));
    check(&mut target, &format!("SCRIPT EXISTS {sha}"), "[1]");
    shards.kill_shard(1);
    shards.shards[0][0].wait_for_log("shard '2' is unreachable");
    check(it, &format!("MULTI; EVALSHA {sha} 1 a {script}; EXEC"), &format!("OK [{sha}]"));
}
