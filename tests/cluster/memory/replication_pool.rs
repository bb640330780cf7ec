//! Snapshots, backups and recoveries stay within the memory limit, at both ends.

use std::fs;
use std::io::{self, BufRead, BufReader, Read};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

use support::scratch::Scratch;

use crate::client::{Client, Value};
use crate::cluster::{Cluster, Layout, Node, check_same_digests, start_node};
use crate::permit;
use crate::process::{free_ports, peak_anonymous_memory};
use crate::wait::{self, LONG};
use crate::writers::SetOnDrop;

const LIMIT: u64 = 192 << 20;
const OPTIONS: &str = "--memory-limit 192mb --raft.election-timeout 5000";

/// Takes 16 KiB of memory.
const VALUE_BYTES: usize = 16_000;

/// Sets the keys of the megabyte with this number. Returns whether all were accepted.
fn write(client: &mut Client, megabyte: usize) -> bool {
    let value = vec![b'v'; VALUE_BYTES];
    for number in 0..64 {
        let key = format!("{megabyte}:{number}");
        client.send(&crate::client::encode(&[b"SET", key.as_bytes(), &value])).unwrap();
    }
    (0..64).filter(|_| client.receive().unwrap() == Value::ok()).count() == 64
}

fn fill(node: &Node, megabytes: usize) {
    let mut client = node.client();
    assert!((0..megabytes).all(|megabyte| write(&mut client, megabyte)), "{}", node.log());
}

fn check_peak(node: &Node, limit: u64) {
    let peak = peak_anonymous_memory(node.pid());
    assert!(peak < limit, "{} MB: {}", peak >> 20, node.log());
}

fn number_after(text: &str, label: &str) -> u64 {
    let rest = text.split_once(label).unwrap_or_else(|| panic!("no {label} in {text}")).1;
    rest.split_whitespace().next().unwrap().parse().unwrap()
}

#[test]
fn a_follower_that_the_quorum_needs_catches_up_without_a_second_copy() {
    let _permit = permit::heavy();
    let options = format!("{OPTIONS} --maxmemory 110mb --maxmemory-policy allkeys-lru");
    let mut cluster = Cluster::start_with(Layout::Folded, &options);
    let (leader, followers) = (cluster.leader(), cluster.followers());
    fill(&cluster.nodes[leader], 90);
    cluster.nodes[followers[0]].pause();
    fill(&cluster.nodes[leader], 30);
    cluster.nodes[followers[1]].kill();
    let node = &cluster.nodes[followers[0]];
    node.resume();
    wait::until_true("a write", 3 * LONG, || node.client().call("SET k v") == Value::ok());
    assert!(node.log().contains("MB of outdated data"), "{}", node.log());
    assert_eq!(node.client().call("DBSIZE"), Value::Integer(90 * 64 + 1));
    check_peak(node, LIMIT);
    check_same_digests(&cluster, &[leader, followers[0]]);
}

#[test]
fn a_slow_node_joins_under_heavy_writes_within_the_leaders_limit() {
    let _permit = permit::heavy();
    let mut cluster = Cluster::start_many(1, Layout::Folded, OPTIONS);
    fill(&cluster.nodes[0], 90);
    cluster.add(&format!("--layout folded {OPTIONS}"));
    let [leader, newcomer] = &cluster.nodes[..] else { panic!("two nodes") };
    let has_joined = AtomicBool::new(false);
    thread::scope(|scope| {
        let _stop = SetOnDrop(&has_joined);
        scope.spawn(|| {
            let mut client = leader.client();
            for megabyte in (0..5000).take_while(|_| !has_joined.load(Relaxed)) {
                write(&mut client, megabyte % 90);
            }
        });
        wait::until_true("a second voter", 3 * LONG, || {
            newcomer.pause();
            wait::rest(Duration::from_millis(20));
            newcomer.resume();
            wait::rest(Duration::from_millis(20));
            leader.voters() == 2
        });
    });
    cluster.nodes.iter().for_each(|node| check_peak(node, LIMIT));
    check_same_digests(&cluster, &[0, 1]);
}

#[test]
fn a_node_joins_while_a_collection_that_does_not_fit_twice_is_written() {
    let _permit = permit::heavy();
    let value = "v".repeat(4000);
    for (fill, change) in [
        ("HSET k # %", "HSET k # #"),
        ("SADD k #%", "SREM k #%"),
        ("ZADD k # #%", "ZINCRBY k 1000 #%"),
        ("RPUSH k %", "LSET k # #"),
        ("XADD k #-1 f %", "XDEL k #-1"),
    ] {
        let line = |form: &str, at: usize| form.replace('#', &at.to_string()).replace('%', &value);
        let mut cluster = Cluster::start_many(1, Layout::Folded, OPTIONS);
        let mut client = cluster.client(0);
        for first in (0..25_000).step_by(250) {
            let commands: Vec<_> = (first..first + 250).map(|at| line(fill, at)).collect();
            client.pipeline(&commands).unwrap();
        }
        cluster.add(&format!("--layout folded {OPTIONS}"));
        let mut at = 0;
        wait::until_true(fill, 3 * LONG, || {
            at = (at + 7919) % 25_000;
            let reply = client.call(&line(change, at));
            assert!(!matches!(reply, Value::Error(_)), "{change}: {reply:?}");
            cluster.nodes[0].voters() == 2
        });
        cluster.nodes.iter().for_each(|node| check_peak(node, LIMIT));
        check_same_digests(&cluster, &[0, 1]);
    }
}

#[test]
fn a_node_that_is_too_small_to_join_says_what_it_needs() {
    let _permit = permit::heavy();
    let mut cluster = Cluster::start_many(1, Layout::Folded, "");
    fill(&cluster.nodes[0], 130);
    cluster.add("--layout folded --memory-limit 128mb");
    let label = "needs a memory limit of about";
    wait::until_true("a refusal", 3 * LONG, || cluster.nodes[1].log().contains(label));
    check_peak(&cluster.nodes[1], 128 << 20);
    let needed = number_after(&cluster.nodes[1].log(), label);
    assert!(needed < 260, "{needed}");
    cluster.nodes[1].kill();
    cluster.restart(1, &format!("--layout folded --memory-limit {needed}mb"));
    cluster.nodes[1].wait_ready();
    assert_eq!(cluster.client(1).call("SET k v"), Value::ok());
}

#[test]
fn a_full_node_is_backed_up_and_a_smaller_one_says_what_the_file_needs() {
    let _permit = permit::heavy();
    let cluster = Cluster::start_many(1, Layout::Folded, OPTIONS);
    let mut client = cluster.client(0);
    assert!(!(0..200).all(|megabyte| write(&mut client, megabyte)));
    let keys = client.call("DBSIZE");
    client.send_command("SYNC");
    let mut stream = BufReader::new(client.socket());
    let header = stream.by_ref().lines().map(Result::unwrap).find(|line| !line.is_empty());
    let length = number_after(&header.unwrap(), "$");
    let path = Scratch::new("full.rdb");
    let mut file = fs::File::create(&path).unwrap();
    assert_eq!(io::copy(&mut stream.take(length), &mut file).unwrap(), length);
    check_peak(&cluster.nodes[0], LIMIT);

    let port = free_ports(1);
    let options = format!("--layout folded --init-now --load {path}");
    let mut small = start_node(port, &format!("{options} --memory-limit 128mb"));
    wait::until_true("an exit", 3 * LONG, || !small.is_running());
    assert_eq!(small.wait("a refusal").code(), Some(1));
    let needed = number_after(&small.complaints(), "needs a memory limit of about");
    assert!((150..260).contains(&needed), "{needed}");
    let port = free_ports(1);
    let _large = start_node(port, &format!("{options} --memory-limit {needed}mb"));
    wait::until_true("the data", 3 * LONG, || {
        Client::try_connect(port).is_ok_and(|mut client| client.call("DBSIZE") == keys)
    });
}

/// Freeing the hash writes to all of its pages, which the dry run has no memory to copy.
#[test]
fn a_dry_run_that_runs_out_of_memory_blames_only_the_request_that_crashes() {
    let _permit = permit::heavy();
    let options = "--memory-limit 192mb --raft.election-timeout 1000 --no-leader-timeout 1s \
                   --enable-debug-command yes";
    let mut cluster = Cluster::start_many(2, Layout::Folded, options);
    let (mut client, value) = (cluster.client(0), "v".repeat(4000));
    for round in 0..100 {
        let commands: Vec<_> = (0..250).map(|it| format!("HSET h {round}:{it} {value}")).collect();
        client.pipeline(&commands).unwrap();
    }
    let leader = cluster.leader();
    let mut client = cluster.client(leader);
    cluster.nodes[1 - leader].kill();
    let node = &cluster.nodes[leader];
    for command in ["DEL h", "DEBUG CRASH-IN-APPLY segv"] {
        let before = node.number::<u64>("raft_current_index");
        client.send_command(command);
        wait::until_true("an entry", LONG, || node.number::<u64>("raft_current_index") > before);
    }
    let last = wait::until("a lost quorum", LONG, || node.info("raft_last_log_id"));
    let id = node.info("raft_dbid").unwrap();
    let mut operator = node.client();
    let reply = operator.call(&format!("RAFT.CLUSTER FORCE-RECOVER {id} {last} ACCEPT-DATA-LOSS"));
    assert!(reply.text().starts_with("OK"), "{reply:?}");
    assert_eq!(operator.call("EXISTS h"), Value::Integer(0));
    assert!(node.log().contains("not enough memory to finish the dry run"), "{}", node.log());
    assert!(node.info("raft_quarantined1").unwrap().ends_with("segv"));
}
