//! The discovery port: clients of Sentinel find the leader, and follow it when it dies.

use crate::client::{Client, Value};
use crate::cluster::{Cluster, Layout, start_first, start_node};
use crate::permit;
use crate::process::{free_ports, run_tool};
use crate::wait::{self, LONG};

/// Starts three nodes, each with a discovery port. Returns the first of these ports.
fn start(options: &str) -> (Cluster, u16) {
    let (mut nodes, sentinel) = (Cluster::manual(options), free_ports(3));
    for (node, port) in nodes.iter_mut().zip(sentinel..) {
        node.options += &format!(" --sentinel-port {port}");
    }
    (nodes.started(), sentinel)
}

fn leader_of(client: &mut Client) -> u16 {
    client.call("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster").elements()[1].text().parse().unwrap()
}

#[test]
fn a_node_that_waits_to_join_names_the_leader_once_it_has_reached_it() {
    let _permit = permit::light();
    let (first, sentinel) = (free_ports(2), free_ports(1));
    // The name of a live member keeps the node out of the cluster.
    let options = format!("--name taken --join 127.0.0.1:{first} --sentinel-port {sentinel}");
    let _joining = start_node(first + 1, &options);
    let mut client = Client::wait_for_port(sentinel);
    let mut address = || client.call("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster");
    assert_eq!(address(), Value::Null);
    let leader = start_first(first, "--name taken");
    let named = Value::Array(vec![Value::bulk("127.0.0.1"), Value::bulk(&first.to_string())]);
    wait::until_true("the leader's address", LONG, || address() == named);
    drop(leader);
    wait::until_true("no address", LONG, || address() == Value::Null);
}

#[test]
fn a_leader_change_is_published_to_subscribers() {
    let _permit = permit::light();
    let (mut nodes, sentinel) = start("--layout split");
    let mut asking: Vec<Client> = (0..3).map(|at| Client::connect(sentinel + at)).collect();
    let leader = leader_of(&mut asking[0]);
    assert!(asking.iter_mut().all(|client| leader_of(client) == leader));
    let position = nodes.iter().position(|node| node.port == leader).unwrap();
    assert_eq!(nodes[position].info("raft_role").as_deref(), Some("leader"));
    let other = (position + 1) % 3;
    let quorum = asking[other].call("SENTINEL CKQUORUM mymaster").text();
    assert!(quorum.starts_with("OK 3 usable Sentinels."), "{quorum}");
    let refused = asking[other].call("SET k v").text();
    assert!(refused.starts_with("ERR unknown command 'SET'"), "{refused}");
    // The client port has no SENTINEL.
    let unknown = nodes[other].client().call("SENTINEL MASTERS").text();
    assert!(unknown.starts_with("ERR unknown command 'SENTINEL'"), "{unknown}");
    let mut pattern = Client::connect(sentinel + other as u16);
    pattern.call("PSUBSCRIBE *");
    let mut subscriber = Client::connect(sentinel + other as u16);
    let confirmed = vec![Value::bulk("subscribe"), Value::bulk("+switch-master"), 1.into()];
    assert_eq!(subscriber.call("SUBSCRIBE +switch-master"), Value::Array(confirmed));
    nodes[position].kill();
    let told = |client: &mut Client| {
        client.receive().unwrap().elements().iter().map(Value::text).collect::<Vec<_>>()
    };
    let message = told(&mut subscriber);
    assert_eq!(message[..2], ["message", "+switch-master"]);
    let next = leader_of(&mut asking[other]);
    assert_ne!(next, leader);
    assert_eq!(message[2], format!("mymaster 127.0.0.1 {leader} 127.0.0.1 {next}"));
    let by_pattern = told(&mut pattern);
    assert_eq!(by_pattern[..3], ["pmessage", "*", "+switch-master"]);
    assert_eq!(by_pattern[3], message[2]);
    assert_eq!(asking[other].call("SENTINEL FAILOVER mymaster"), Value::ok());
    let moved = || leader_of(&mut asking[other]) != next;
    wait::until_true("somebody else leads", LONG, moved);
}

#[test]
fn sentinel_of_redis_py_follows_the_leader() {
    let _permit = permit::light();
    let (nodes, sentinel) = start("--layout folded");
    let python = support::servers::python();
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cluster/sentinel.py");
    let described = nodes
        .iter()
        .zip(sentinel..)
        .map(|(node, sentinel)| format!("{sentinel}:{}:{}", node.port, node.pid()));
    let described = described.collect::<Vec<_>>().join(" ");
    let (success, printed) = run_tool(&python, &format!("{script} {described}"));
    assert!(success && printed.ends_with("sentinel: passed\n"), "{printed}");
}

/// Port and flags of each Sentinel that this one names, in order.
fn others(client: &mut Client) -> Vec<(u16, String)> {
    let Value::Array(all) = client.call("SENTINEL SENTINELS mymaster") else { panic!("no list") };
    let reported = all.iter().map(|other| match other {
        Value::Array(fields) => (fields[5].text().parse().unwrap(), fields[9].text()),
        other => panic!("no fields: {other:?}"),
    });
    let mut reported: Vec<(u16, String)> = reported.collect();
    reported.sort();
    reported
}

#[test]
fn sentinels_name_each_other_and_followers_may_be_replicas() {
    let first = free_ports(4);
    let options = |at: u16| format!("--follower-role replica --sentinel-port {}", first + at);
    let mut cluster = Cluster::start_each(3, options);
    let names = |asked: u16, expected: [(u16, &str); 2]| {
        let mut client = Client::connect(first + asked);
        let expected = expected.map(|(at, flags)| (first + at, flags.to_owned()));
        wait::until_true("the other Sentinels", LONG, || others(&mut client) == expected);
    };
    names(0, [(1, "sentinel"), (2, "sentinel")]);
    names(2, [(0, "sentinel"), (1, "sentinel")]);
    let mut replica = wait::until("a replica", LONG, || {
        let mut client = cluster.client(cluster.followers()[0]);
        matches!(client.call("ROLE"), Value::Array(it) if it[0].text() == "slave").then_some(client)
    });
    assert_eq!(replica.call("SET k v"), Value::ok());
    cluster.nodes[2].kill();
    names(0, [(1, "sentinel"), (2, "s_down,sentinel,disconnected")]);
    cluster.restart(2, &options(3));
    names(0, [(1, "sentinel"), (3, "sentinel")]);
}

#[test]
fn the_port_may_have_a_password_of_its_own_or_none() {
    for own in ["own", "''"] {
        let port = free_ports(1);
        let options = format!("--sentinel-requirepass {own} --sentinel-port {port}");
        let cluster = Cluster::start_many(1, Layout::Folded, &options);
        let mut early = Client::connect(port);
        assert_eq!(cluster.client(0).call("CONFIG SET requirepass data"), Value::ok());
        assert!(cluster.client(0).call("AUTH own").text().starts_with("WRONGPASS"));
        for client in [&mut early, &mut Client::connect(port)] {
            if own == "own" {
                assert!(client.call("SENTINEL MASTERS").text().starts_with("NOAUTH"));
                assert!(client.call("AUTH data").text().starts_with("WRONGPASS"));
                assert_eq!(client.call("AUTH own"), Value::ok());
            } else {
                assert!(client.call("SENTINEL FAILOVER mymaster").text().starts_with("NOPERM"));
            }
            assert_eq!(leader_of(client), cluster.nodes[0].port);
        }
    }
}

#[test]
fn the_port_gives_no_access_to_the_clients_or_keys_of_the_client_port() {
    let port = free_ports(1);
    let cluster = Cluster::start_many(1, Layout::Split, &format!("--sentinel-port {port}"));
    let (mut data, mut asking, mut other) =
        (cluster.client(0), Client::connect(port), Client::connect(port));
    assert_eq!(data.call("CLIENT SETNAME data"), Value::ok());
    assert_eq!(other.call("CLIENT SETNAME other"), Value::ok());
    asking.call("HELLO 3");
    let Value::Integer(id) = asking.call("CLIENT ID") else { panic!("no id") };
    assert_eq!(asking.call("CLIENT TRACKING ON BCAST"), Value::ok());
    assert_eq!(other.call(&format!("CLIENT TRACKING ON BCAST REDIRECT {id}")), Value::ok());
    assert_eq!(data.call("SET secret v"), Value::ok());
    assert_eq!(data.info("tracking_clients").as_deref(), Some("0"));
    assert!(asking.call("CLIENT INFO").text().starts_with(&format!("txt:id={id} ")));
    let list = asking.call("CLIENT LIST").text();
    assert!(list.lines().count() == 2 && list.contains(" name=other "), "{list}");
    let Value::Integer(id) = data.call("CLIENT ID") else { panic!("no id") };
    assert_eq!(asking.call(&format!("CLIENT KILL ID {id}")), 0.into());
    assert_eq!(asking.call("CLIENT KILL TYPE normal"), 1.into());
    assert_eq!(other.read_to_end(), b"");
    assert_eq!(data.call("GET secret"), Value::bulk("v"));
}

#[test]
fn every_node_reports_a_suspended_or_dead_follower_as_failed() {
    let first = free_ports(3);
    let options = |at| format!("--cluster-enabled yes --sentinel-port {}", first + at);
    let mut cluster = Cluster::start_each(3, options);
    let victim = cluster.followers()[0];
    let expect = |cluster: &Cluster, failed: usize| {
        let agrees = |at: usize| {
            let (mut client, mut sentinel) =
                (cluster.client(at), Client::connect(first + at as u16));
            let count = |client: &mut Client, line, arg| {
                format!("{:?}", client.call(line))
                    .matches(&format!("{:?}", Value::bulk(arg)))
                    .count()
            };
            let replicas =
                if client.info("raft_role").unwrap() == "leader" { 2 - failed } else { 0 };
            client.call("CLUSTER NODES").text().matches(" slave,fail ").count() == failed
                && count(&mut client, "CLUSTER SLOTS", "127.0.0.1") == 3 - failed
                && count(&mut client, "CLUSTER SHARDS", "fail") == failed
                && count(&mut sentinel, "SENTINEL REPLICAS mymaster", "slave,s_down,disconnected")
                    == failed
                && client.info("connected_slaves") == Some(replicas.to_string())
        };
        wait::until_true("the same view", LONG, || (0..3).filter(|at| *at != victim).all(agrees));
    };
    expect(&cluster, 0);
    cluster.nodes[victim].pause();
    expect(&cluster, 1);
    cluster.nodes[victim].resume();
    expect(&cluster, 0);
    cluster.nodes[victim].kill();
    expect(&cluster, 1);
}
