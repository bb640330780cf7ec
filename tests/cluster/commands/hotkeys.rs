//! HOTKEYS covers the clients of all nodes.

use crate::client::{Client, Value};
use crate::cluster::{Cluster, Layout, check_same_digests, on_both_layouts};
use crate::wait::{self, LONG};

on_both_layouts!(every_node_reports_the_commands_of_all_clients_once);

/// A field of HOTKEYS GET, once no more than `missing` nodes fail to report.
fn field(client: &mut Client, name: &str, missing: i64) -> Value {
    let mut found = None;
    wait::until_true("the reports", LONG, || {
        let Value::Array(nodes) = client.call("HOTKEYS GET") else { return false };
        let [Value::Array(fields)] = &nodes[..] else { panic!("{nodes:?}") };
        let value = |name| fields.chunks(2).find(|it| it[0].text() == name).map(|it| it[1].clone());
        found = value(name);
        value("missing-nodes") == (missing > 0).then_some(Value::Integer(missing))
    });
    found.unwrap()
}

fn every_node_reports_the_commands_of_all_clients_once(layout: Layout) {
    let mut cluster = Cluster::start(layout);
    let mut clients: Vec<Client> = (0..3).map(|node| cluster.client(node)).collect();
    for client in &mut clients {
        // The command needs level 4.
        client.wait_for_reply("HOTKEYS GET", &Value::Null);
    }
    assert_eq!(clients[1].call("HOTKEYS START METRICS 2 CPU NET COUNT 2"), Value::ok());
    for (node, client) in clients.iter_mut().enumerate() {
        // Including their replies, these have 25, 32 and 26 bytes.
        let lines = ["GET r", "GET r", "SET w v", &format!("GET n{node}")].map(str::to_owned);
        client.pipeline(&lines).unwrap();
    }
    assert_eq!(clients[2].call("HOTKEYS STOP"), Value::ok());
    clients[0].call("GET r");
    let hottest = [Value::bulk("r"), Value::Integer(150), Value::bulk("w"), Value::Integer(96)];
    for client in &mut clients {
        assert_eq!(field(client, "by-net-bytes", 0), Value::Array(hottest.to_vec()));
        assert_eq!(field(client, "tracking-active", 0), Value::Integer(0));
    }
    check_same_digests(&cluster, &[0, 1, 2]);

    let client = &mut cluster.client(cluster.leader());
    assert_eq!(client.call("ACL SETUSER app on nopass ~* +@all -@admin"), Value::ok());
    let mut app = cluster.client(cluster.leader());
    assert_eq!(app.call("AUTH app any"), Value::ok());
    for line in ["HOTKEYS GET", "HOTKEYS RESET", "HOTKEYS START METRICS 1 CPU"] {
        assert!(app.call(line).text().starts_with("NOPERM"), "{line}");
    }
    assert!(matches!(app.call("HOTKEYS HELP"), Value::Array(_)));

    let follower = cluster.followers()[0];
    cluster.nodes[follower].kill();
    assert_eq!(field(client, "by-net-bytes", 1), Value::Array(hottest.to_vec()));
    let lines = ["MULTI", "HOTKEYS RESET", "HOTKEYS GET", "EXEC"].map(str::to_owned);
    let replies = client.pipeline(&lines).unwrap();
    assert_eq!(replies[3], Value::Array(vec![Value::ok(), Value::Null]));
}
