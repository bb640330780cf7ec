//! What other requests get while one occupies an engine, in orders that are rare under load.

use std::time::Duration;

use super::OPTIONS;
use super::clients::{connect, insist, is_busy, spin};
use crate::client::{Client, Value};
use crate::cluster::{
    Cluster, Layout, Node, check_same_digests, on_both_layouts, wait_until_applied,
};
use crate::permit;
use crate::wait::{self, LONG};

permit::exclusive!(
    on_both_layouts:
    writers_wait_for_a_busy_follower_that_has_no_room_for_entries,
    the_backlog_of_a_busy_follower_does_not_fill_a_store,
);

on_both_layouts!(
    a_write_that_commits_behind_a_slow_read_gets_its_reply,
    a_slow_read_is_not_lag,
    a_slow_command_outside_the_log_holds_nobody_afterwards,
);

fn start(layout: Layout, options: &str) -> Cluster {
    let cluster = Cluster::start_with(layout, options);
    cluster.iter().for_each(Node::wait_for_level);
    cluster.iter().for_each(wait_for_keepalive_links);
    cluster
}

/// They open a few ticks after the Raft links. Without them, a busy node counts as silent.
fn wait_for_keepalive_links(node: &Node) {
    wait::until_true("links that are a second old", LONG, || {
        let info = node.client().call("INFO raft").text();
        !info.contains("last_conn_secs=0") && !info.contains("last_conn_secs=-1")
    });
}

fn start_endless_read(node: &Node) -> Client {
    let mut reader = connect(node.port);
    assert_eq!(reader.call("PING").text(), "PONG");
    reader.send_command(&spin("EVAL_RO", u64::MAX));
    reader
}

fn wait_for_busy(node: &Node) {
    wait::until_true("BUSY", LONG, || is_busy(&node.client().call("PING")));
}

fn kill(node: &Node, mut reader: Client) {
    assert_eq!(node.client().call("SCRIPT KILL"), Value::ok());
    assert!(reader.receive().unwrap().text().starts_with("ERR Script killed"));
}

/// The write also puts the node under proposal backpressure, which must not hold SCRIPT KILL.
fn a_write_that_commits_behind_a_slow_read_gets_its_reply(layout: Layout) {
    let _permit = permit::heavy();
    let options = format!("{OPTIONS} --raft.election-timeout 2000 --uncommitted-bytes-max 1mb");
    let mut cluster = start(layout, &options);
    let (leader, followers) = (&cluster[cluster.leader()], cluster.followers());
    let mut writers = [connect(leader.port), connect(leader.port)];
    let is_submitted =
        |command: &str| leader.client().call("CLIENT LIST SCOPE NODE").text().contains(command);
    followers.iter().for_each(|it| cluster[*it].pause());
    let reader = start_endless_read(leader);
    wait::until_true("the read", LONG, || is_submitted("cmd=eval_ro"));
    writers[0].send_command("INCR n");
    wait::until_true("the write", LONG, || is_submitted("cmd=incr"));
    writers[1].send_command(&format!("SET large {}", "v".repeat(1_500_000)));
    followers.iter().for_each(|it| cluster[*it].resume());
    wait_for_busy(leader);
    leader.wait_for_log("slow commands have blocked this node");
    kill(leader, reader);
    let [small, large] = writers.map(|mut it| it.receive().unwrap());
    assert_eq!(small, Value::Integer(1));
    let has_run = insist(&mut leader.client(), "EXISTS large") == Value::Integer(1);
    assert!(if has_run { large == Value::ok() } else { is_busy(&large) }, "{large:?}");
    cluster.check_alive();
}

fn a_slow_read_is_not_lag(layout: Layout) {
    let _permit = permit::heavy();
    let cluster = start(layout, OPTIONS);
    let (leader, follower) = (&cluster[cluster.leader()], &cluster[cluster.followers()[0]]);
    let (reader, mut writer) = (start_endless_read(follower), leader.client());
    wait_for_busy(follower);
    for count in 1..=30 {
        assert_eq!(writer.call("INCR n"), Value::Integer(count));
        let reply = follower.client().call("GET n");
        assert!(is_busy(&reply), "{reply:?}");
        wait::rest(Duration::from_millis(100));
    }
    kill(follower, reader);
    assert_eq!(follower.client().call("GET n").text(), "30");
}

/// A snapshot would disconnect the follower's subscribers, and lose the replies to its writes.
fn writers_wait_for_a_busy_follower_that_has_no_room_for_entries(layout: Layout) {
    write_past_a_busy_follower(layout, 0);
}

/// With 181 MiB of data, the backlog takes the follower beyond where its data would have to stop.
fn the_backlog_of_a_busy_follower_does_not_fill_a_store(layout: Layout) {
    write_past_a_busy_follower(layout, 46_336);
}

fn write_past_a_busy_follower(layout: Layout, stored_keys: usize) {
    let cluster = start(layout, &OPTIONS.replace("1gb", "256mb"));
    let (leader, follower) = (&cluster[cluster.leader()], &cluster[cluster.followers()[0]]);
    let (mut filler, value) = (leader.client(), "v".repeat(4000));
    for first in (0..stored_keys).step_by(64) {
        let sets: Vec<_> = (first..first + 64).map(|key| format!("SET k{key} {value}")).collect();
        filler.pipeline(&sets).unwrap().iter().for_each(|it| assert_eq!(*it, Value::ok()));
    }
    wait_until_applied([follower]);
    let mut subscriber = connect(follower.port);
    subscriber.call("SUBSCRIBE news");
    let (reader, mut writer) = (start_endless_read(follower), leader.client());
    // The follower is far behind this entry by the time that it answers BUSY.
    assert_eq!(writer.call("SET k early"), Value::ok());
    wait_for_busy(follower);
    // That is longer than the timeout of a request.
    writer.set_timeout(Duration::from_secs(3)).unwrap();
    let write = format!("SET k {}", "v".repeat(200_000));
    let replies = std::iter::from_fn(|| writer.try_call(&write).ok()).take(2000);
    let written = replies.inspect(|it| assert_eq!(*it, Value::ok())).count();
    assert!(written < 2000, "the follower cannot hold that much");
    kill(follower, reader);
    writer.set_timeout(LONG).unwrap();
    assert_eq!(writer.receive().unwrap(), Value::ok());
    writer.call("PUBLISH news done");
    assert_eq!(subscriber.receive().unwrap().elements()[2].text(), "done");
    check_same_digests(&cluster, &cluster.all());
}

fn a_slow_command_outside_the_log_holds_nobody_afterwards(layout: Layout) {
    let _permit = permit::heavy();
    let cluster = start(layout, OPTIONS);
    let node = &cluster[cluster.followers()[0]];
    let mut reader = connect(node.port);
    reader.send_command(&format!("RAFT.DEBUG EXEC {}", spin("EVAL_RO", u64::MAX)));
    node.wait_for_log("slow commands have blocked this node");
    kill(node, reader);
    wait::until_true("the end of BUSY", LONG, || !is_busy(&node.client().call("PING")));
    assert_eq!(node.client().call("GET k"), Value::Null);
}
