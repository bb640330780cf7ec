//! No request takes a node beyond its memory limit, and large requests that fit still work.

use crate::client::Value;
use crate::cluster::{Cluster, Layout, check_same_digests};
use crate::permit;
use crate::process::{cap_address_space, peak_memory};
use crate::wait::{self, LONG};

const MB: u64 = 1 << 20;

/// Starts three nodes with these memory limits, and waits until the ceiling is known.
pub fn start(megabytes: [u64; 3], options: &str) -> Cluster {
    let cluster = Cluster::start_each(3, |position| {
        let limit = megabytes[usize::from(position)];
        format!("{} --memory-limit {limit}mb {options}", Layout::Folded.option())
    });
    for node in &cluster.nodes {
        cap_address_space(node.pid());
    }
    wait_for_ceiling(&cluster, megabytes.into_iter().min().unwrap());
    cluster
}

fn wait_for_ceiling(cluster: &Cluster, megabytes: u64) {
    let expected = Some((megabytes * MB).to_string());
    let is_known = || cluster.nodes.iter().all(|node| node.info("mem_ceiling") == expected);
    wait::until_true("the memory ceiling", LONG, is_known);
}

pub fn check_unharmed(cluster: &mut Cluster, megabytes: u64) {
    cluster.check_alive();
    check_same_digests(cluster, &[0, 1, 2]);
    for node in &cluster.nodes {
        let peak = peak_memory(node.pid());
        assert!(peak <= megabytes * MB, "a node took {} MB", peak / MB);
    }
}

fn lines(lines: &[&str]) -> Vec<String> {
    lines.iter().map(|line| (*line).to_owned()).collect()
}

#[track_caller]
fn check_refused(reply: &Value) {
    assert!(matches!(reply, Value::Error(text) if text.contains("OOM ")), "{:.200}", reply.text());
}

#[test]
fn a_huge_reply_is_an_error_and_other_nodes_do_not_build_it() {
    let _permit = permit::whole_machine();
    let mut cluster = start([200; 3], "");
    let mut client = cluster.client(1);
    client.call(&format!("SADD s {}", "x".repeat(10_000)));
    let huge = "SRANDMEMBER s -1600000";
    check_refused(&client.call(huge));
    let replies = client.pipeline(&lines(&["WATCH s", "MULTI", huge, "SCARD s", "EXEC"])).unwrap();
    let Value::Array(replies) = &replies[4] else { panic!("{:?}", replies[4]) };
    check_refused(&replies[0]);
    assert_eq!(replies[1], Value::Integer(1));
    for other in [0, 2] {
        assert!(peak_memory(cluster.nodes[other].pid()) < 80 * MB);
    }
    // Each of these fits, but not all of them together.
    let many = [lines(&["MULTI"]), lines(&["SRANDMEMBER s -20"; 3000]), lines(&["EXEC"])].concat();
    let Some(Value::Array(replies)) = client.pipeline(&many).unwrap().pop() else { panic!("EXEC") };
    assert!(matches!(replies[0], Value::Array(_)));
    check_refused(&replies[2999]);
    check_refused(&client.call("EVAL return#redis.call('SRANDMEMBER','s',-1600000) 0"));
    check_refused(&client.call(&format!("COMMAND DOCS{}", " acl".repeat(100_000))));
    let large = client.call("SRANDMEMBER s -3000");
    assert!(matches!(large, Value::Array(members) if members.len() == 3000));
    check_unharmed(&mut cluster, 200);
}

#[test]
fn a_transaction_delivers_what_it_deletes_or_keeps_it() {
    let _permit = permit::heavy();
    let mut cluster = start([128; 3], "");
    let mut client = cluster.client(cluster.followers()[0]);
    (0..400).for_each(|at| _ = client.call(&format!("ZADD jobs {at} {at}{}", "j".repeat(100_000))));
    for hello in ["HELLO 2", "HELLO 3"] {
        client.call(hello);
        let all = lines(&["MULTI", "ZRANGE jobs 0 -1", "DEL jobs", "EXEC"]);
        check_refused(client.pipeline(&all).unwrap().last().unwrap());
        let read = "ZRANGE jobs 0 9 WITHSCORES";
        let expected = Value::Array(vec![client.call(read), Value::Integer(10)]);
        let some = lines(&["MULTI", read, "ZREMRANGEBYRANK jobs 0 9", "EXEC"]);
        assert!(client.pipeline(&some).unwrap().pop() == Some(expected));
    }
    assert_eq!(client.call("ZCARD jobs"), Value::Integer(380));
    check_unharmed(&mut cluster, 128);
}

#[test]
fn one_entry_cannot_outgrow_maxmemory_or_the_smallest_voter() {
    let _permit = permit::heavy();
    let mut cluster = start([4000, 4000, 250], "");
    let mut client = cluster.client(0);
    let setbits: Vec<String> = (0..10).map(|key| format!("SETBIT k{key} 400000000 1")).collect();
    let endless = "local s = ('x'):rep(20000) while true do redis.call('RPUSH', 'l', s) end";
    for maxmemory in ["20mb", "0"] {
        assert_eq!(client.call(&format!("CONFIG SET maxmemory {maxmemory}")), Value::ok());
        check_refused(&client.call_argv(&[b"EVAL", endless.as_bytes(), b"0"]));
        let transaction = [lines(&["MULTI"]), setbits.clone(), lines(&["EXEC"])].concat();
        check_refused(client.pipeline(&transaction).unwrap().last().unwrap());
        assert_eq!(client.call("DBSIZE"), Value::Integer(0));
        let replies = client.pipeline(&setbits).unwrap();
        assert_eq!(replies[0], Value::Integer(0));
        check_refused(&replies[9]);
        assert_eq!(client.call("FLUSHALL"), Value::ok());
    }
    check_same_digests(&cluster, &[0, 1, 2]);
    assert!(peak_memory(cluster.nodes[2].pid()) <= 250 * MB);
    cluster.nodes[2].kill();
    cluster.restart(2, "--layout folded --memory-limit 2000mb");
    wait_for_ceiling(&cluster, 2000);
}
