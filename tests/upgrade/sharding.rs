//! Upgrades of shards, and of a cluster that then becomes one.

use crate::client::Value;
use crate::cluster::{Cluster, Layout, Node};
use crate::fleet::Fleet;
use crate::process::{Process, binary, free_ports, run_tool};
use crate::{data, releases};

#[test]
fn an_upgraded_cluster_becomes_the_first_shard() {
    let Some(program) = &releases::last() else { return };
    let mut fleet = Fleet::start(program, 3);
    data::write(&mut fleet.cluster.client(0));
    let mut client = fleet.cluster.client(0);
    assert_eq!([client.call("SELECT 3"), client.call("FLUSHDB")], [Value::ok(), Value::ok()]);
    let before = data::read_database_0(&mut fleet.cluster.client(0));
    let port = fleet.cluster.nodes[0].port;
    let tool = |line: &str| {
        run_tool(&binary(), &format!("shard {line} --yes --timeout 10 --address 127.0.0.1:{port}"))
    };

    fleet.roll(&binary());
    fleet.cluster.wait_until_complete();
    let (success, text) = tool("enable first");
    assert!(success, "{text}");
    assert_eq!(data::read_database_0(&mut fleet.cluster.client(1)), before);

    let second = Cluster::start_many(1, Layout::Folded, "");
    let (success, text) = tool(&format!("add second=127.0.0.1:{}", second.nodes[0].port));
    assert!(success, "{text}");
    data::check_shards([fleet.cluster.client(2), second.client(0)], &before);
}

#[test]
fn plain_clients_use_shards_of_two_releases() {
    let Some(program) = releases::last() else { return };
    let port = free_ports(2);
    let nodes = [(program, port, "a"), (binary(), port + 1, "b")].map(|(program, own, name)| {
        let line = format!(
            "node --port {own} --layout folded --init-now --shard {name} --initial-shards a,b \
             --shard-seeds 127.0.0.1:{port},127.0.0.1:{} --plain-clients yes \
             --cluster-secret 0123456789abcdef",
            port + 1
        );
        Node::new(own, Process::start(&program, &line))
    });
    nodes.iter().for_each(Node::wait_ready);
    for (from, to, database) in [(0, 1, 0), (1, 0, 0), (1, 1, 0), (1, 0, 1), (1, 1, 1)] {
        let (mut sender, mut receiver) = (nodes[from].client(), nodes[to].client());
        sender.call(&format!("SELECT {database}"));
        assert_eq!(sender.call("SET k v"), Value::ok());
        assert_eq!(sender.call("ACL SETUSER app on"), Value::ok());
        assert_eq!(receiver.call("ACL DELUSER app"), Value::Integer(1));
        receiver.call("SUBSCRIBE news");
        sender.call("PUBLISH news hello");
        assert_eq!(receiver.receive().unwrap().elements()[2].text(), "hello");
        assert_eq!(receiver.call("UNSUBSCRIBE").elements()[0].text(), "unsubscribe");
    }
}
