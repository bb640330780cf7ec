//! A long-running command does not trigger an election, however few cores a node has.

use std::time::{Duration, Instant};

use crate::client::{Client, Value};
use crate::cluster::{Cluster, Layout, call_when_caught_up, check_same_digests, on_both_layouts};
use crate::permit;
use crate::wait::LONG;

permit::exclusive!(on_both_layouts: a_command_that_takes_long_changes_no_leader);

on_both_layouts!(a_leader_that_sleeps_is_replaced,);

/// A script that takes a few hundred milliseconds.
const WORK: &str = "for i = 1, 4000000 do end";

/// Many times as long as an election takes.
const LONG_WORK: Duration = Duration::from_millis(2500);

/// Runs the script `times` times in one transaction. Returns how long that took.
fn work(client: &mut Client, command: &str, times: u32) -> Duration {
    let begun = Instant::now();
    assert_eq!(client.call("MULTI"), Value::ok());
    for _ in 0..times {
        let queued = client.call_argv(&[command.as_bytes(), WORK.as_bytes(), b"0"]);
        assert_eq!(queued.text(), "QUEUED");
    }
    assert_eq!(client.call("EXEC"), Value::Array(vec![Value::Null; times as usize]));
    begun.elapsed()
}

fn a_command_that_takes_long_changes_no_leader(layout: Layout) {
    let mut cluster = Cluster::start(layout);
    let (leader, followers) = (cluster.leader(), cluster.followers());
    let terms =
        |cluster: &Cluster| cluster.nodes.iter().map(|node| node.term()).collect::<Vec<_>>();
    let before = terms(&cluster);
    let once = work(&mut cluster.client(leader), "EVAL_RO", 1).max(Duration::from_millis(1));
    let times = LONG_WORK.div_duration_f64(once).ceil() as u32;
    // A script that may write runs on all nodes; a read-only script runs only on its client's node.
    for (node, command) in
        [(leader, "EVAL"), (followers[0], "EVAL"), (leader, "EVAL_RO"), (followers[0], "EVAL_RO")]
    {
        let mut client = cluster.client(node);
        client.set_timeout(2 * LONG).unwrap();
        // The machine may have been slower while the work was measured.
        let took = (0..)
            .map(|doubled| work(&mut client, command, times << doubled))
            .find(|took| *took > LONG_WORK / 3)
            .unwrap();
        let mut other = cluster.client(followers[1]);
        assert!(matches!(call_when_caught_up(&mut other, "INCR n"), Value::Integer(_)));
        assert_eq!(terms(&cluster), before, "{command} at node {node}, which took {took:?}");
    }
    assert_eq!(cluster.leader(), leader);
    cluster.check_alive();
    check_same_digests(&cluster, &[0, 1, 2]);
}

/// A core counts as busy only while it runs, not while it sleeps.
fn a_leader_that_sleeps_is_replaced(layout: Layout) {
    let cluster = Cluster::start_with(layout, "--enable-debug-command local");
    let leader = cluster.leader();
    let mut sleeper = cluster.client(leader);
    if matches!(layout, Layout::Split) {
        // In this layout the client's core sleeps, but the raft role's core does not.
        assert_eq!(sleeper.call("DEBUG SLEEP 1"), Value::ok());
        assert_eq!(cluster.leader(), leader);
        return;
    }
    sleeper.send_command("DEBUG SLEEP 20");
    let other =
        cluster.nodes.iter().enumerate().find(|(position, _)| *position != leader).unwrap().1;
    crate::wait::until_true("another leader", LONG, || {
        let leads =
            |node: &crate::cluster::Node| node.info("raft_role").as_deref() == Some("leader");
        let nodes = cluster.nodes.iter().enumerate();
        nodes.filter(|(position, _)| *position != leader).any(|(_, node)| leads(node))
    });
    assert!(matches!(other.client().call("INCR n"), Value::Integer(_)));
}
