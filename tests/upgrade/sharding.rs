//! Upgrades of shards, and of a cluster that then becomes one.

use rustix::process::Signal;

use crate::client::Value;
use crate::cluster::{Cluster, Layout, Node};
use crate::fleet::Fleet;
use crate::process::{Process, binary, free_ports, run_tool};
use crate::wait::{self, LONG};
use crate::{data, releases};

pub fn an_upgraded_cluster_becomes_the_first_shard(program: &str) {
    let mut fleet = Fleet::start(program, 3);
    data::write(&mut fleet.cluster.client(0));
    let mut client = fleet.cluster.client(0);
    assert_eq!([client.call("SELECT 3"), client.call("FLUSHDB")], [Value::ok(), Value::ok()]);
    let before = data::read_database_0(&mut fleet.cluster.client(0));
    let port = fleet.cluster.nodes[0].port;
    let tool = |line: &str| {
        run_tool(&binary(), &format!("shard {line} --yes --timeout 10 --address 127.0.0.1:{port}"))
    };

    for position in fleet.cluster.all() {
        let (success, text) = tool("enable first --wait 0.1");
        assert!(!success && text.contains("sharding needs level 4"), "{text}");
        fleet.end_and_start(position, Signal::TERM, &binary());
        fleet.cluster.nodes[position].wait_ready();
        fleet.cluster.wait_until_complete();
    }
    let (success, text) = tool("enable first");
    assert!(success, "{text}");
    assert_eq!(data::read_database_0(&mut fleet.cluster.client(1)), before);

    let second = Cluster::start_many(1, Layout::Folded, "");
    let (success, text) = tool(&format!("add second=127.0.0.1:{}", second.nodes[0].port));
    assert!(success, "{text}");
    data::check_shards([fleet.cluster.client(2), second.client(0)], &before);
}

pub fn an_upgraded_shard_shares_its_cluster_id_through_a_released_one(program: &str) {
    let mut fleet = Fleet::start(program, 3);
    let (first, port) = (fleet.cluster.ports()[0], free_ports(1));
    let tool = |line: &str| {
        let (success, text) =
            run_tool(program, &format!("shard {line} --yes --address 127.0.0.1:{first}"));
        assert!(success, "{text}");
    };
    tool("enable a");
    let options = format!("--layout folded --init-now --shard b --shard-seeds 127.0.0.1:{first}");
    let old = Node::new(port, Process::start(program, &format!("node --port {port} {options}")));
    old.wait_ready();
    for position in fleet.cluster.all() {
        fleet.end_and_start(position, Signal::TERM, &binary());
        fleet.cluster.nodes[position].wait_ready();
        fleet.cluster.wait_until_complete();
    }
    let id = |node: &Node| {
        wait::until("an id", LONG, || node.info("shard_cluster_id").filter(|it| !it.is_empty()))
    };
    let created = id(&fleet.cluster.nodes[0]);
    let options = format!("--shard c --shard-seeds 127.0.0.1:{port}");
    let added = Cluster::start_many(1, Layout::Folded, &options);
    tool("add b c");
    assert_eq!(id(&added.nodes[0]), created);
    assert_eq!(old.info("shard_count").unwrap(), "3");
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
