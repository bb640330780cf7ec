//! Replies to health probes, load balancers and rolling-restart scripts, in each node state.

use std::time::Duration;

use rustix::process::Signal;

use crate::client::{Client, Value};
use crate::cluster::Cluster;
use crate::permit;
use crate::wait::{self, LONG};

fn answers_ping(port: u16) -> bool {
    Client::try_connect(port).is_ok_and(|mut client| {
        client.try_call("PING").is_ok_and(|reply| reply == Value::Simple("PONG".into()))
    })
}

/// A restart script that only uses the usual readiness probe. There is enough data that a node
/// takes a while to join.
#[test]
fn a_rolling_restart_that_only_pings_loses_nothing() {
    const THOUSANDS: usize = 200;
    let _permit = permit::heavy();
    for line in ["peers", "manual"] {
        let options = "--enable-debug-command local";
        let mut nodes = match line {
            "peers" => Cluster::listed(3, options),
            _ => Cluster::manual(options),
        };
        nodes.start_all();
        let cluster = nodes[0].cluster_id();
        nodes.fill(THOUSANDS);
        for position in [2, 1, 0] {
            nodes[position].stop();
            nodes[position].start();
            let refused = nodes.client(position).call("PING").text();
            assert!(refused.starts_with("LOADING "), "{refused}");
            let port = nodes[position].port;
            wait::until_true("PONG", LONG, || answers_ping(port));
        }
        for position in 0..3 {
            assert_eq!(nodes.client(position).call("DBSIZE"), (THOUSANDS as i64 * 1000).into());
            assert_eq!(nodes[position].cluster_id(), cluster);
        }
    }
}

/// An orchestrator starts each node only after the previous one is ready.
#[test]
fn a_first_start_in_order_does_not_lock_itself_up() {
    let mut nodes = Cluster::listed(3, "");
    for position in 0..3 {
        nodes[position].start();
        let port = nodes[position].port;
        wait::until_true("PONG", LONG, || answers_ping(port));
    }
    nodes.wait_until_ready();
}

#[test]
fn a_node_may_serve_while_the_next_one_must_not_be_restarted() {
    let mut nodes = Cluster::listed(3, "").started();
    nodes[2].kill();
    nodes[0].wait_for("raft_is_ready", "no");
    let mut client = nodes.client(0);
    assert_eq!(client.call("RAFT.WAIT_READY 25000 SERVES"), Value::ok());
    assert_eq!(client.info("raft_serves").as_deref(), Some("yes"));
    for roll in ["RAFT.WAIT_READY 100", "RAFT.WAIT_READY 100 roll"] {
        let refused = client.call(roll).text();
        assert!(refused.starts_with("TIMEOUT not ready: voter "), "{refused}");
    }
    assert_eq!(client.call("RAFT.WAIT_READY 100 x"), Value::Error("ERR syntax error".into()));
}

#[test]
fn of_five_one_may_be_away_and_another_be_restarted() {
    let mut nodes = Cluster::listed(5, "").started();
    nodes[4].kill();
    nodes[0].wait_for("raft_voters_connected", "no");
    assert_eq!(nodes.client(0).call("RAFT.WAIT_READY 25000"), Value::ok());
    nodes[3].kill();
    wait::until_true("two are missed", LONG, || {
        let refused = nodes.client(0).call("RAFT.WAIT_READY 50").text();
        refused.starts_with("TIMEOUT not ready: voter ")
    });
}

/// WAIT counts the other nodes that have a client's writes, on whichever node the client is.
#[test]
fn wait_counts_alike_on_every_node() {
    let mut nodes = Cluster::listed(3, "").started();
    for position in 0..3 {
        let mut client = nodes.client(position);
        assert_eq!(client.call("SET k v"), Value::ok());
        assert_eq!(client.call("WAIT 2 20000"), 2.into(), "{position}");
        // It does not wait, so the count is lower while an entry of a node itself is in flight.
        client.wait_for_reply("WAIT 0 0", &2.into());
    }
    nodes[2].kill();
    for position in 0..2 {
        let mut client = nodes.client(position);
        client.wait_for_reply("SET k w", &Value::ok());
        assert_eq!(client.call("WAIT 2 100"), 1.into(), "{position}");
    }
}

/// HAProxy's usual check: PING, and the role in INFO.
#[test]
fn a_node_without_a_leader_is_live_but_not_a_master() {
    let nodes = Cluster::listed(3, "").started();
    let role = |position| {
        let text = nodes.client(position).call("INFO replication").text();
        text.lines().find_map(|line| line.strip_prefix("role:")).map(str::to_owned)
    };
    assert_eq!(role(2).as_deref(), Some("master"));
    [0, 1].into_iter().for_each(|position| nodes[position].signal(Signal::STOP));
    let timeout = Duration::from_secs(10);
    wait::until_true("another role", timeout, || role(2).as_deref() == Some("slave"));
    // A liveness probe kills a process that does not answer PONG. It must not kill the last one
    // that has the data.
    nodes[2].wait_for("raft_state", "quorum_lost");
    assert!(answers_ping(nodes[2].port));
}
