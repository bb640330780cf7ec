//! DELMATCH, with faults and operator actions between its steps.

use rustix::process::Signal;

use crate::client::{Client, Value};
use crate::cluster::{Cluster, Layout, check_same_digests, on_both_layouts, on_one_layout};
use crate::wait::{self, LONG};

on_both_layouts!(it_is_ordered_with_its_pipeline_and_refused_where_it_cannot_be_atomic);
on_one_layout!(
    it_survives_a_leader_change,
    operators_can_stop_it,
    all_commands_fail_without_a_quorum,
);

/// Enough for several steps.
const KEYS: i64 = 6000;

fn size(client: &mut Client) -> i64 {
    client.call("DBSIZE").text().parse().unwrap()
}

/// Fills the database, and leaves `client` of the node at `position` in a DELMATCH that CLIENT
/// PAUSE has suspended after its first step.
fn suspend_after_one_step(cluster: &Cluster, position: usize, client: &mut Client) {
    let node = &cluster.nodes[position];
    let mut operator = node.client();
    assert_eq!(operator.call(&format!("DEBUG POPULATE {KEYS}")), Value::ok());
    operator.call("CONFIG RESETSTAT");
    let others = cluster.nodes.iter().filter(|other| other.port != node.port);
    others.clone().for_each(|other| other.pause());
    client.send_command("DELMATCH key:*");
    wait::until_true("the first step", LONG, || {
        operator.call("INFO commandstats").text().contains("cmdstat_delmatch:")
    });
    assert_eq!(operator.call("CLIENT PAUSE 600000 WRITE SCOPE NODE"), Value::ok());
    others.for_each(|other| other.resume());
    wait::until_true("some deletions", LONG, || size(&mut operator) < KEYS);
    assert!(size(&mut operator) > KEYS / 2);
}

fn it_is_ordered_with_its_pipeline_and_refused_where_it_cannot_be_atomic(layout: Layout) {
    let cluster = start(layout, "");
    let mut client = cluster.client(cluster.followers()[0]);
    let populate = format!("DEBUG POPULATE {KEYS}");
    let lines = ["SELECT 2", &populate, "SET key:a v", "DELMATCH key:*", "SET key:b v", "DBSIZE"];
    let replies = client.pipeline(&lines.map(str::to_owned)).unwrap();
    assert_eq!(replies[3..], [Value::Integer(KEYS + 1), Value::ok(), Value::Integer(1)]);

    client.call("MULTI");
    assert!(client.call("DELMATCH *").text().contains("not allowed inside a transaction"));
    assert!(client.call("EXEC").text().starts_with("EXECABORT"));
    let script = client.call_argv(&[b"EVAL", b"return redis.call('DELMATCH', '*')", b"0"]);
    assert!(script.text().contains("not allowed from script"), "{script:?}");
    assert_eq!(size(&mut client), 1);

    // More commands than may be in flight, from clients that have closed their side.
    client.call("SELECT 0");
    client.call(&populate);
    let mut clients: Vec<_> = (0..10).map(|_| cluster.client(0)).collect();
    for (digit, client) in clients.iter_mut().enumerate() {
        client.send_command(&format!("DELMATCH *{digit}"));
        client.finish_sending();
    }
    for client in &mut clients {
        assert_eq!(client.receive().unwrap(), Value::Integer(KEYS / 10));
    }
    check_same_digests(&cluster, &[0, 1, 2]);
}

fn start(layout: Layout, options: &str) -> Cluster {
    let cluster = Cluster::start_with(layout, &format!("--enable-debug-command yes {options}"));
    for node in &cluster.nodes {
        wait::until_true("level 4", LONG, || node.client().call("DELMATCH *") == Value::Integer(0));
    }
    cluster
}

fn it_survives_a_leader_change(layout: Layout) {
    let mut cluster = start(layout, "");
    let position = cluster.followers()[0];
    let mut client = cluster.client(position);
    suspend_after_one_step(&cluster, position, &mut client);
    let other = (position + 1) % 3;
    let sets: Vec<_> = (0..50).map(|number| format!("SET key:{number} new GET")).collect();
    let replies = cluster.client(other).pipeline(&sets).unwrap();
    let rewritten = replies.iter().filter(|old| **old != Value::Null).count() as i64;
    if cluster.leader() == position {
        assert_eq!(cluster.client(position).call("RAFT.TRANSFER_LEADER"), Value::ok());
    }
    let leader = cluster.leader();
    cluster.nodes[leader].kill();
    cluster.client(position).call("CLIENT UNPAUSE");
    assert_eq!(client.receive().unwrap(), Value::Integer(KEYS - rewritten));
    assert_eq!(size(&mut client), 50);
    check_same_digests(&cluster, &[(leader + 1) % 3, (leader + 2) % 3]);
}

fn operators_can_stop_it(layout: Layout) {
    let mut cluster = start(layout, "");
    let position = cluster.followers()[0];
    let mut operator = cluster.client(position);
    let check_stopped = |client: &mut Client, why: &str| {
        let error = client.receive().unwrap().text();
        assert!(error.starts_with(why) && error.contains("DELMATCH is incomplete"), "{error}");
    };

    operator.call("ACL SETUSER ann on nopass +@all ~key:*");
    let mut client = cluster.client(position);
    client.call("AUTH ann any");
    assert!(client.call("DELMATCH k*").text().starts_with("NOPERM"));
    suspend_after_one_step(&cluster, position, &mut client);
    operator.call("ACL SETUSER ann resetkeys");
    operator.call("CLIENT UNPAUSE");
    check_stopped(&mut client, "NOPERM");

    let mut client = cluster.client(position);
    let id = client.call("CLIENT ID").text();
    suspend_after_one_step(&cluster, position, &mut client);
    assert_eq!(operator.call(&format!("CLIENT KILL ID {id}")), Value::Integer(1));
    operator.call("CLIENT UNPAUSE");
    check_stopped(&mut client, "ERR this connection is being closed");
    assert!(client.read_to_end().is_empty() && size(&mut operator) > KEYS / 2);

    let mut client = cluster.client(position);
    suspend_after_one_step(&cluster, position, &mut client);
    cluster.nodes[position].signal(Signal::TERM);
    check_stopped(&mut client, "ERR this node is shutting down");
    assert!(cluster.nodes[position].wait("the end of the node").success());
}

fn all_commands_fail_without_a_quorum(layout: Layout) {
    let mut cluster = start(layout, "--no-leader-timeout 1s");
    cluster.nodes[1..].iter_mut().for_each(|node| node.kill());
    let mut clients: Vec<_> = (0..400).map(|_| cluster.client(0)).collect();
    clients.iter_mut().for_each(|client| client.send_command("DELMATCH *"));
    // If they timed out four at a time, the last would not get its reply before the deadline.
    for client in clients.iter_mut().rev() {
        let error = client.receive().unwrap().text();
        assert!(error.starts_with("TIMEOUT") || error.starts_with("CLUSTERDOWN"), "{error}");
    }
}
