//! CLIENT KILL and PAUSE cover all nodes, as on one Redis server.

use crate::client::{Client, Value};
use crate::cluster::{Cluster, Layout, on_both_layouts, on_one_layout};
use crate::process::{binary, run_tool};
use crate::wait::{self, LONG};

on_both_layouts!(
    a_kill_disconnects_the_clients_of_all_nodes,
    a_pause_holds_the_writes_of_all_nodes_until_any_of_them_ends_it,
);
on_one_layout!(
    a_pause_of_everything_admits_operators_and_holds_on_a_new_member,
    a_node_with_a_password_joins_during_a_pause,
    a_pause_that_has_ended_does_not_hold_a_member_that_replays_it,
    a_member_that_is_down_causes_no_error_and_catches_up,
    a_node_without_a_majority_claims_no_success,
    a_node_that_stops_drops_its_paused_writes,
    a_pause_and_a_kill_cover_one_node_in_cluster_mode,
);

fn start(layout: Layout, options: &str) -> Cluster {
    let cluster = Cluster::start_with(layout, options);
    cluster.iter().for_each(|node| node.wait_for_level());
    cluster
}

fn named(cluster: &Cluster, position: usize) -> Client {
    let mut client = cluster.client(position);
    assert_eq!(client.call("CLIENT SETNAME app"), Value::ok());
    client
}

/// A client whose command is held by a pause.
fn held(cluster: &Cluster, position: usize, command: &str) -> Client {
    let mut client = cluster.client(position);
    client.send_command(command);
    cluster[position].wait_for("blocked_clients", "1");
    client
}

fn a_kill_disconnects_the_clients_of_all_nodes(layout: Layout) {
    let cluster = start(layout, "");
    let mut admin = cluster.client(0);
    let mut apps = [0, 1, 2].map(|it| named(&cluster, it));
    assert_eq!(admin.call("CLIENT KILL NAME app"), 3.into());
    apps.iter_mut().for_each(|app| assert!(app.read_to_end().is_empty()));

    let _apps = [0, 1, 2].map(|it| named(&cluster, it));
    let lines = ["MULTI", "CLIENT KILL NAME app SCOPE NODE", "CLIENT KILL NAME app", "EXEC"];
    let replies = admin.pipeline(&lines.map(str::to_owned)).unwrap();
    assert_eq!(replies[3], Value::Array(vec![1.into(), 2.into()]));

    let mut app = cluster.client(2);
    let info = app.call("CLIENT INFO").text();
    let address = info.split(' ').find_map(|it| it.strip_prefix("addr=")).unwrap();
    assert_eq!(admin.call(&format!("CLIENT KILL {address}")), Value::ok());
    assert!(app.read_to_end().is_empty());
    assert_eq!(admin.call("CLIENT KILL 127.0.0.1:1").text(), "ERR No such client");
}

fn a_pause_holds_the_writes_of_all_nodes_until_any_of_them_ends_it(layout: Layout) {
    let cluster = start(layout, "");
    assert_eq!(cluster.client(0).call("CLIENT PAUSE 600000 WRITE"), Value::ok());
    let mut writers = [0, 1, 2].map(|it| held(&cluster, it, "INCR n"));
    assert_eq!(cluster.client(1).call("GET n"), Value::Null);
    assert_eq!(cluster.client(2).call("CLIENT UNPAUSE"), Value::ok());
    writers.iter_mut().for_each(|it| assert!(matches!(it.receive(), Ok(Value::Integer(_)))));
    assert_eq!(cluster.client(0).call("CLIENT PAUSE 100 WRITE"), Value::ok());
    assert_eq!(cluster.client(1).call("INCR n"), 4.into());
}

fn a_pause_of_everything_admits_operators_and_holds_on_a_new_member(layout: Layout) {
    let mut cluster = start(layout, "");
    assert_eq!(cluster.client(0).call("CLIENT PAUSE 600000"), Value::ok());
    let mut reader = held(&cluster, 1, "GET k");
    for node in cluster.iter() {
        let mut client = node.client();
        for line in ["AUTH default x", "HELLO 2", "SELECT 1", "PING", "ROLE", "RAFT.DEBUG COMPACT"]
        {
            assert!(!matches!(client.call(line), Value::Error(_)), "{line}");
        }
    }
    cluster.add(layout.option());
    cluster[3].wait_ready();
    let mut writer = held(&cluster, 3, "SET k v");
    let (_, status) = run_tool(&binary(), &format!("status 127.0.0.1:{}", cluster[0].port));
    assert!(cluster.iter().all(|node| status.contains(&node.port.to_string())), "{status}");
    assert_eq!(cluster.client(3).call("CLIENT UNPAUSE"), Value::ok());
    assert_eq!(writer.receive().unwrap(), Value::ok());
    assert!(!matches!(reader.receive().unwrap(), Value::Error(_)));
}

/// Such a node compares its users with the cluster's first.
fn a_node_with_a_password_joins_during_a_pause(layout: Layout) {
    let mut cluster = start(layout, "");
    let mut admin = cluster.client(0);
    for line in ["CONFIG SET requirepass secret", "AUTH secret", "CLIENT PAUSE 600000"] {
        assert_eq!(admin.call(line), Value::ok(), "{line}");
    }
    cluster.add("--layout folded --requirepass secret");
    admin.wait_for("raft_num_voting_nodes", "4");
}

fn a_pause_that_has_ended_does_not_hold_a_member_that_replays_it(layout: Layout) {
    let mut cluster = start(layout, "");
    let mut admin = cluster.client(0);
    assert_eq!(admin.call("CLIENT PAUSE 5000 WRITE"), Value::ok());
    assert_eq!(admin.call("INCR n"), 1.into());
    cluster.add(layout.option());
    cluster[3].wait_ready();
    let mut writer = cluster.client(3);
    writer.send_command("INCR n");
    wait::until_true("the write", LONG, || {
        assert_eq!(cluster[3].info("blocked_clients").unwrap(), "0");
        admin.call("GET n").text() == "2"
    });
}

fn a_member_that_is_down_causes_no_error_and_catches_up(layout: Layout) {
    let cluster = start(layout, "");
    let (mut admin, absent) = (cluster.client(cluster.leader()), cluster.followers()[0]);
    let mut app = named(&cluster, absent);
    let mut while_down = |lines: &[(&str, Value)]| {
        cluster[absent].pause();
        wait::until_true("the member is known to be down", LONG, || {
            admin.info("connected_slaves").unwrap() == "1"
        });
        lines.iter().for_each(|(line, reply)| assert_eq!(admin.call(line), *reply, "{line}"));
        cluster[absent].resume();
        admin.wait_for("connected_slaves", "2");
    };
    while_down(&[("CLIENT KILL NAME app", 0.into()), ("CLIENT PAUSE 600000 WRITE", Value::ok())]);
    assert!(app.read_to_end().is_empty());
    assert_eq!(cluster.client(absent).call("GET k"), Value::Null);
    let mut writer = held(&cluster, absent, "SET k v");
    while_down(&[("CLIENT UNPAUSE", Value::ok())]);
    assert_eq!(writer.receive().unwrap(), Value::ok());
}

fn a_node_without_a_majority_claims_no_success(layout: Layout) {
    let mut cluster = start(layout, "");
    let (mut admin, mut app) = (cluster.client(0), named(&cluster, 0));
    cluster[1].kill();
    cluster[2].kill();
    for line in ["CLIENT KILL NAME app", "CLIENT PAUSE 1"] {
        let reply = admin.call(line).text();
        assert!(reply.starts_with("TIMEOUT no response from a majority"), "{line}: {reply}");
    }
    assert!(app.read_to_end().is_empty());
}

fn a_node_that_stops_drops_its_paused_writes(layout: Layout) {
    let mut cluster = start(layout, "");
    assert_eq!(cluster.client(0).call("CLIENT PAUSE 600000 ALL"), Value::ok());
    let mut writer = held(&cluster, 1, "SET k v");
    cluster.client(1).send_command("SHUTDOWN");
    assert!(cluster[1].wait("the paused node").success());
    assert!(writer.read_to_end().is_empty());
    cluster.client(0).wait_for_reply("CLIENT UNPAUSE", &Value::ok());
    assert_eq!(cluster.client(0).call("GET k"), Value::Null);
}

fn a_pause_and_a_kill_cover_one_node_in_cluster_mode(layout: Layout) {
    let cluster = start(layout, "--cluster-enabled yes");
    let (mut admin, mut apps) = (cluster.client(0), [0, 1].map(|it| named(&cluster, it)));
    assert_eq!(admin.call("CLIENT KILL NAME app"), 1.into());
    assert_eq!(admin.call("CLIENT PAUSE 600000 WRITE"), Value::ok());
    let mut writer = held(&cluster, 0, "INCR n");
    assert_eq!(apps[1].call("CLIENT UNPAUSE"), Value::ok());
    assert_eq!(apps[1].call("INCR n"), 1.into());
    assert_eq!(admin.call("CLIENT UNPAUSE"), Value::ok());
    assert_eq!(writer.receive().unwrap(), 2.into());
}
