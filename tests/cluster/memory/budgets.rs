//! No request takes a node beyond its memory limit, and large requests that fit still work.

use crate::client::Value;
use crate::cluster::{Cluster, Layout, Node, check_same_digests};
use crate::permit;
use crate::process::{anonymous_memory, cap_address_space, peak_memory};
use crate::scenarios::report;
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

pub fn wait_for_ceiling(cluster: &Cluster, megabytes: u64) {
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
fn a_script_is_stopped_before_the_holes_between_its_values_fill_the_memory() {
    let _permit = permit::whole_machine();
    let mut cluster = start([256; 3], "");
    cluster.iter().for_each(Node::wait_for_level);
    let mut client = cluster.client(1);
    // Each round creates 22 MB of larger strings, and keeps one in every `spacing` bytes.
    let mut run = |spacing: &str| {
        let script = "local kept, size = {}, 100
            redis.call('INCR', 'runs')
            while size < 1e6 do
                local all, text, count = {}, ('x'):rep(size), math.floor(22e6 / (size + 60))
                for i = 1, count do all[i] = i .. text end
                for i = 1, count, math.max(2, math.floor(ARGV[1] / size)) do
                    kept[#kept + 1] = all[i]
                end
                size = math.floor(size * 1.3)
            end
            return 'done'";
        client.call_argv(&[b"EVAL", script.as_bytes(), b"0", spacing.as_bytes()]).text()
    };
    let reply = run("30000");
    assert!(reply.contains("it needs too much memory"), "{reply}");
    assert_eq!(run("3e7"), "done");
    assert_eq!(client.call("GET runs"), Value::bulk("1"));
    check_unharmed(&mut cluster, 256);
}

#[test]
fn transactions_that_count_their_jobs_drain_a_full_store() {
    let cluster = start([256; 3], "--maxmemory 8mb");
    cluster.iter().for_each(Node::wait_for_level);
    let (mut client, push) = (cluster.client(1), format!("RPUSH jobs {}", "j".repeat(100_000)));
    let jobs = (0..).take_while(|_| matches!(client.call(&push), Value::Integer(_))).count();
    assert_eq!(client.call("CONFIG SET maxmemory 1mb"), Value::ok());
    for taken in 1..=jobs as i64 {
        let replies =
            client.pipeline(&lines(&["MULTI", "LPOP jobs", "INCR taken", "EXEC"])).unwrap();
        let Value::Array(results) = &replies[3] else { panic!("{:.200}", replies[3].text()) };
        assert_eq!(results[1], Value::Integer(taken));
        if taken == 1 {
            let other = client.pipeline(&lines(&["MULTI", "INCR taken", "DISCARD"])).unwrap();
            check_refused(&other[1]);
        }
    }
    assert_eq!(client.call("LLEN jobs"), Value::Integer(0));
}

#[test]
fn a_script_with_the_largest_argument_stays_within_the_limit() {
    let _permit = permit::whole_machine();
    let mut cluster = start([256; 3], "--script-evaluator no");
    cluster.iter().for_each(Node::wait_for_level);
    let (mut client, argument) = (cluster.client(cluster.leader()), vec![b'j'; 33_000_000]);
    let script = b"redis.call('RPUSH', 'l', ARGV[1]) return redis.call('LPOP', 'l')";
    for (key, megabytes) in [50, 50, 50, 20].into_iter().enumerate() {
        let fill = (0..50 * megabytes).map(|it| format!("SETRANGE {key}:{it} 20000 x"));
        let replies = client.pipeline(&Vec::from_iter(fill)).unwrap();
        assert!(replies.iter().all(|it| *it == Value::Integer(20_001)));
        for _ in 0..2 {
            check_refused(&client.call_argv(&[b"EVAL", script, b"0", &argument]));
        }
    }
    check_unharmed(&mut cluster, 256);
}

#[test]
fn a_script_that_takes_the_free_memory_costs_a_cache_no_keys() {
    let _permit = permit::whole_machine();
    let options = "--memory-limit 256mb --maxmemory-policy allkeys-lru --busy-reply-threshold 0";
    let mut cluster = Cluster::start_each(3, |_| format!("{} {options}", Layout::Split.option()));
    wait_for_ceiling(&cluster, 256);
    cluster.iter().for_each(Node::wait_for_level);
    let mut client = cluster.client(1);
    for batch in 0..50 {
        let writes = Vec::from_iter((0..500).map(|key| format!("SETRANGE {batch}:{key} 4000 x")));
        assert!(client.pipeline(&writes).unwrap().iter().all(|it| *it == Value::Integer(4001)));
    }
    let keys = client.call("DBSIZE");
    let reply = client.call(&report::command("report", 15_000_000)).text();
    assert!(reply.contains("it needs too much memory"), "{reply}");
    for node in 0..3 {
        assert_eq!(cluster.client(node).call("SET 0:0 x"), Value::ok());
    }
    assert_eq!(client.call("DBSIZE"), keys);
    check_unharmed(&mut cluster, 256);
}

#[test]
fn libraries_do_not_keep_the_pages_of_their_garbage() {
    let _permit = permit::heavy();
    let mut cluster = start([256; 3], "");
    cluster.iter().for_each(Node::wait_for_level);
    let mut client = cluster.client(0);
    for size in (0..45).map(|at| (100.0 * 1.2_f64.powi(at)) as usize) {
        let (count, every) = (3_000_000 / (size + 40), (60_000 / size).max(6));
        let library = format!(
            "#!lua name=l{size}
            local kept, text = {{}}, ('x'):rep({size})
            for i = 1, {count} do
                local value = i .. text
                if i % {every} == 1 then kept[#kept + 1] = value end
            end
            redis.register_function('f{size}', function() return #kept end)"
        );
        client.call_argv(&[b"FUNCTION", b"LOAD", library.as_bytes()]);
        let expected = Value::Integer(count.div_ceil(every) as i64);
        (0..2).for_each(|_| assert_eq!(client.call(&format!("FCALL f{size} 0")), expected));
    }
    wait::until_true("free memory", LONG, || {
        assert_eq!(client.call("MEMORY PURGE"), Value::ok());
        anonymous_memory(cluster.nodes[0].pid()) < 90 * MB
    });
    check_unharmed(&mut cluster, 256);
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
