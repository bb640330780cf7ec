//! Memory that no pool accounts for stops the writes, and then the node, but loses no data.

use support::scratch::Scratch;

use crate::client::{Client, Value};
use crate::cluster::{Cluster, Layout, Node, on_both_layouts};
use crate::permit;
use crate::process::{anonymous_memory, peak_anonymous_memory, run_tool};
use crate::wait::{self, LONG};

on_both_layouts!(
    a_leak_stops_the_writes,
    a_leak_that_goes_on_leaves_reads_and_deletions,
    a_leaking_voter_restricts_all_nodes_until_it_has_memory_again,
    a_node_holds_back_entries_that_would_kill_it,
    restarts_end_the_stall_of_a_whole_cluster,
);

const OPTIONS: &str =
    "--memory-limit 128mb --enable-debug-command yes --raft.election-timeout 3000";
const LIMIT_BYTES: u64 = 128 << 20;

/// Repeats a command that takes 256 kB, and returns its first error.
fn until_refused(client: &mut Client, command: &str) -> String {
    let mut replies = (0..1000).map(|_| client.call(command));
    replies.find(|reply| matches!(reply, Value::Error(_))).expect("a refusal").text()
}

fn check_within_limit(cluster: &Cluster) {
    for node in &cluster.nodes {
        let bytes = anonymous_memory(node.pid());
        assert!(bytes < LIMIT_BYTES, "{bytes} bytes:\n{}", node.log());
    }
}

fn check_backup(port: u16) {
    let path = Scratch::new("backstop");
    let (is_done, output) = run_tool("redis-cli", &format!("-p {port} --rdb {path}"));
    assert!(is_done, "{output}");
    assert!(String::from_utf8_lossy(&std::fs::read(&path).unwrap()).contains("precious"));
}

fn a_leak_stops_the_writes(layout: Layout) {
    let _permit = permit::heavy();
    for policy in ["noeviction", "allkeys-lru"] {
        let cluster =
            Cluster::start_with(layout, &format!("{OPTIONS} --maxmemory-policy {policy}"));
        let leader = &cluster.nodes[cluster.leader()];
        let mut client = leader.client();
        assert_eq!(client.call("MSET key precious other 1"), Value::ok());
        let refusal = until_refused(&mut client, "DEBUG LEAK 262144");
        assert!(refusal.starts_with("OOM command not allowed"), "{policy}: {refusal}");
        check_within_limit(&cluster);
        let warning = "close to the memory limit of 128 MB (memory-limit)";
        assert!(cluster.nodes.iter().any(|node| node.log().contains(warning)));
        let unaccounted: u64 = client.number("mem_unaccounted");
        assert!(unaccounted > LIMIT_BYTES / 3, "{unaccounted}");
        assert_eq!(client.call("GET key"), Value::bulk("precious"));
        assert_eq!(client.call("DEL other"), Value::Integer(1));
        check_backup(leader.port);
    }
}

fn a_leak_that_goes_on_leaves_reads_and_deletions(layout: Layout) {
    let _permit = permit::heavy();
    let cluster = Cluster::start_many(1, layout, OPTIONS);
    let leader = &cluster.nodes[cluster.leader()];
    let mut client = leader.client();
    assert_eq!(client.call("SET key precious"), Value::ok());
    assert_eq!(client.call("RPUSH jobs 1 2 3"), Value::Integer(3));
    let leak = "DEBUG LEAK 262144 FORCE";
    let fill = (0..150).map(|key| format!("SETRANGE {key} 100000 x"));
    client.pipeline(&fill.collect::<Vec<_>>()).unwrap();
    assert!(until_refused(&mut client, leak).starts_with("OOM command not allowed"));
    assert_eq!(client.call("GET key"), Value::bulk("precious"));
    assert_eq!(client.call("LPOP jobs"), Value::bulk("1"));
    assert_eq!(client.call("EVAL return(redis.call('LPOP','jobs')) 0"), Value::bulk("2"));
    (0..150).for_each(|key| assert_eq!(client.call(&format!("DEL {key}")), Value::Integer(1)));
    client.wait_for_reply("PERSIST key", &Value::Integer(0));
    check_within_limit(&cluster);
}

/// Only the last node is small.
fn start_unequal(layout: Layout) -> Cluster {
    let cluster = Cluster::start_each(3, |position| {
        let limit = if position == 2 { "" } else { "--memory-limit 1gb" };
        format!("{} {OPTIONS} --no-leader-timeout 2000 {limit}", layout.option())
    });
    cluster.iter().for_each(Node::wait_for_level);
    cluster
}

fn a_leaking_voter_restricts_all_nodes_until_it_has_memory_again(layout: Layout) {
    let _permit = permit::heavy();
    let cluster = start_unequal(layout);
    let (mut small, mut large) = (cluster.client(2), cluster.client(0));
    assert_eq!(large.call("RPUSH jobs 1 2 3"), Value::Integer(3));
    let fill = (0..150).map(|key| format!("SETRANGE {key} 100000 x"));
    large.pipeline(&fill.collect::<Vec<_>>()).unwrap();
    until_refused_in_step(&mut large, &mut small, "DEBUG LEAK 262144");
    // A voter that is merely short of memory restricts nothing else.
    assert_eq!(large.call("PERSIST jobs"), Value::Integer(0));
    let refusal = until_refused_in_step(&mut large, &mut small, "DEBUG LEAK 32768 FORCE");
    assert!(refusal.contains("a voter is out of memory"), "{refusal}");
    assert_eq!(large.call("LPOP jobs"), Value::bulk("1"));
    assert_eq!(small.call("EVAL return(redis.call('LPOP','jobs')) 0"), Value::bulk("2"));
    (0..150).for_each(|key| assert_eq!(small.call(&format!("DEL {key}")), Value::Integer(1)));
    large.wait_for_reply("PERSIST jobs", &Value::Integer(0));
    assert!(anonymous_memory(cluster[2].pid()) < LIMIT_BYTES);
}

/// Repeats a command, with a read after each that keeps another node from falling behind. Returns
/// the first error.
fn until_refused_in_step(writer: &mut Client, reader: &mut Client, command: &str) -> String {
    let mut replies = (0..2000).map(|_| {
        assert_eq!(reader.call("EXISTS none"), Value::Integer(0));
        writer.call(command)
    });
    replies.find(|reply| matches!(reply, Value::Error(_))).expect("a refusal").text()
}

/// The writes are committed while the node is paused, so its report comes too late.
fn a_node_holds_back_entries_that_would_kill_it(layout: Layout) {
    let _permit = permit::heavy();
    let cluster = start_unequal(layout);
    cluster.make_leader(0);
    let (small, mut client, mut writer) = (&cluster[2], cluster.client(2), cluster.client(0));
    assert_eq!(client.call("SET key precious"), Value::ok());
    until_refused_in_step(&mut writer, &mut client, "DEBUG LEAK 524288");
    small.pause();
    (0..80).for_each(|_| assert_eq!(writer.call("DEBUG LEAK 524288 FORCE"), Value::ok()));
    small.resume();
    wait::until_true("a closed gate", LONG, || {
        client.call("GET key").text().starts_with("OOM this node has stopped applying")
    });
    assert!(anonymous_memory(small.pid()) < LIMIT_BYTES);
    assert!(small.log().contains("applying no more log entries"));
    assert_eq!(client.call("CONFIG SET raft.quorum-reads no"), Value::ok());
    check_backup(small.port);

    // As the leader, it would stop the other nodes too.
    shorten_timeouts(&cluster);
    wait::until_true("a handover", LONG, || {
        cluster.client(cluster.leader()).call(&format!("RAFT.TRANSFER_LEADER {}", small.id()));
        small.log().contains("this node is out of memory")
    });
}

/// A handover takes five election timeouts.
fn shorten_timeouts(cluster: &Cluster) {
    for node in &cluster.nodes {
        assert_eq!(node.client().call("CONFIG SET raft.election-timeout 500"), Value::ok());
    }
}

/// The writes are accepted while the followers are paused, so any report comes too late.
fn restarts_end_the_stall_of_a_whole_cluster(layout: Layout) {
    let _permit = permit::heavy();
    let mut cluster = Cluster::start_with(layout, OPTIONS);
    let (first, mut followers) = (cluster.leader(), cluster.followers());
    let mut client = cluster.client(first);
    assert_eq!(client.call("DEBUG POPULATE 3000 key 10000"), Value::ok());
    until_refused(&mut client, "DEBUG LEAK 524288");
    // This compacts the log, from which a new node would replay the leak.
    cluster.fill(0);
    followers.iter().for_each(|it| cluster[*it].pause());
    let mut writers = [(); 48].map(|()| cluster.client(first));
    for writer in &mut writers {
        let mut last_index = || client.number::<u64>("raft_current_index");
        let before = last_index();
        writer.send_command("DEBUG LEAK 524288 FORCE");
        wait::until_true("a new entry", LONG, || last_index() > before);
    }
    followers.iter().for_each(|it| cluster[*it].resume());
    cluster[first].wait_for("mem_is_stalled", "yes");
    shorten_timeouts(&cluster);
    let mut behind = cluster.client(followers[0]);
    assert_eq!(behind.call("CONFIG SET no-leader-timeout 500"), Value::ok());
    for command in ["GET key:0", "DEL none"] {
        wait::until_true(command, LONG, || {
            behind.call(command).text().contains("has stopped applying writes for lack of memory")
        });
    }
    assert_eq!(behind.call("CONFIG SET no-leader-timeout 5000"), Value::ok());

    // The next leader stalls too, and must still admit the new node and send it a snapshot.
    let replace = |cluster: &mut Cluster, position: usize| {
        assert!(peak_anonymous_memory(cluster[position].pid()) < LIMIT_BYTES);
        cluster[position].kill();
        let options = format!("{} {OPTIONS} --raft.election-timeout 500", layout.option());
        cluster.restart(position, &options);
        cluster[position].wait_for("raft_state", "up");
        cluster.client(position).wait_for_reply("STRLEN key:0", &Value::Integer(10_000));
    };
    replace(&mut cluster, first);
    assert_eq!(cluster.client(first).call("DEL key:1"), Value::Integer(1));
    // The second leader goes last, so that a quorum depends on it while it is stalled.
    followers.sort_by_key(|it| cluster[*it].log().contains("elected leader"));
    followers.into_iter().for_each(|position| replace(&mut cluster, position));
    cluster.client(first).wait_for_reply("SET key:0 again", &Value::ok());
    assert_eq!(cluster.client(first).call("DBSIZE"), Value::Integer(2999));
}

#[test]
fn a_full_voter_stops_the_writes_of_all_nodes_only_while_it_lives() {
    let _permit = permit::heavy();
    let mut cluster = Cluster::start_each(3, |position| {
        let megabytes = if position == 2 { 128 } else { 1024 };
        format!("--layout folded --enable-debug-command yes --memory-limit {megabytes}mb")
    });
    let (mut client, mut small) = (cluster.client(0), cluster.client(2));
    wait::until_true("a refusal by a large node", LONG, || {
        // The read keeps the small voter from falling behind.
        small.call("GET key");
        client.call("DEBUG LEAK 262144");
        client.call("SET key value").text().starts_with("OOM")
    });
    assert!(anonymous_memory(cluster.nodes[2].pid()) < LIMIT_BYTES);
    cluster.nodes[2].kill();
    client.wait_for_reply("SET key value", &Value::ok());
}
