//! Nodes addressed by host name or IPv6, and nodes whose address changes.

use crate::client::{Client, Value};
use crate::cluster::{bootstrap, start_node};
use crate::permit;
use crate::process::{PEER_PORT_OFFSET, Process, free_ports};
use crate::skip;
use crate::wait::{self, LONG};

/// Waits until a node of the cluster is ready, and returns a client of it.
fn ready(host: &str, port: u16) -> Client {
    let connect = || Client::try_connect_to((host, port)).ok();
    let mut client = wait::until("a node", LONG, connect);
    assert_eq!(client.call("RAFT.WAIT_READY 25000"), Value::ok(), "{host} {port}");
    client
}

/// The hosts and ports of CLUSTER SLOTS.
fn slots(client: &mut Client) -> Vec<(String, String)> {
    let Value::Array(ranges) = client.call("CLUSTER SLOTS") else { panic!("no slots") };
    let Value::Array(range) = &ranges[0] else { panic!("no range") };
    let place = |node: &Value| match node {
        Value::Array(node) => (node[0].text(), node[1].text()),
        other => panic!("{other:?} is no node"),
    };
    let mut places: Vec<_> = range[2..].iter().map(place).collect();
    places.sort();
    places
}

/// Tests a three-node cluster whose nodes bind to `bound` and reach each other at `host`.
fn check_host(host: &str, bound: &str) {
    let first = free_ports(3);
    let at = |port| match host.contains(':') {
        true => format!("[{host}]:{port}"),
        false => format!("{host}:{port}"),
    };
    let ports = [first, first + 1, first + 2];
    let _nodes: Vec<Process> = ports
        .iter()
        .map(|port| {
            let role = match *port == first {
                true => String::new(),
                false => format!("--join {}", at(first)),
            };
            start_node(
                *port,
                &format!("{role} --bind {bound} --announce-address {host} --cluster-enabled yes"),
            )
        })
        .collect();
    let connect = || Client::try_connect_to((bound, first)).ok();
    bootstrap(wait::until("a node", LONG, connect), None);
    let mut client = connect().unwrap();
    client.wait_for("raft_num_voting_nodes", "3");
    let places: Vec<_> = ports.map(|port| (host.to_owned(), port.to_string())).into();
    for port in ports {
        let mut client = ready(bound, port);
        assert_eq!(client.call(&format!("SET {port} v")), Value::ok());
        assert_eq!(slots(&mut client), places);
        let leader = client.info("raft_leader_addr").unwrap();
        assert!(ports.iter().any(|port| leader == at(*port)), "{leader}");
        let node = client.info("raft_node1").unwrap();
        assert!(node.contains(&format!(",addr={host},port=")), "{node}");
        if leader != at(port) {
            // Only the leader can answer this, so the node must reach it.
            let refused = client.call("RAFT.NODE REMOVE 4711").text();
            assert_eq!(refused, "ERR node id does not exist");
        }
    }
}

#[test]
fn nodes_are_reached_by_name() {
    let _permit = permit::light();
    check_host("localhost", "127.0.0.1");
}

#[test]
fn nodes_are_reached_by_ipv6() {
    if skip::without_ipv6() {
        return;
    }
    let _permit = permit::light();
    check_host("::1", "::1");
}

#[test]
fn a_node_comes_back_at_another_address() {
    let _permit = permit::light();
    let first = free_ports(4);
    let join = format!("--join 127.0.0.1:{first}");
    let roles = ["--name one", &format!("{join} --name two"), &format!("{join} --name three")];
    let start = |port, role: &str| start_node(port, &format!("{role} --cluster-enabled yes"));
    let mut nodes: Vec<Process> = (first..).zip(roles).map(|(port, it)| start(port, it)).collect();
    bootstrap(Client::wait_for_port(first), None);
    let mut survivor = Client::connect(first);
    survivor.wait_for("raft_num_voting_nodes", "3");
    assert_eq!(survivor.call("SET k v"), Value::ok());
    let old = first + 2;
    let new = first + 3;
    nodes[2].kill();
    nodes[2] = start(new, roles[2]);
    let mut moved = ready("127.0.0.1", new);
    assert_eq!(moved.call("GET k"), Value::bulk("v"));
    assert_eq!(moved.info("slot_name").as_deref(), Some("three"));
    for port in [first, first + 1, new] {
        let mut client = ready("127.0.0.1", port);
        let ports: Vec<_> = slots(&mut client).into_iter().map(|(_, port)| port).collect();
        assert_eq!(ports, [first, first + 1, new].map(|port| port.to_string()), "not {old}");
        let text = client.call("INFO raft").text();
        assert!(!text.contains(&(old + PEER_PORT_OFFSET).to_string()), "{text}");
        assert_eq!(client.info("raft_num_nodes").as_deref(), Some("3"));
    }
}
