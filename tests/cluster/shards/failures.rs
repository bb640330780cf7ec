//! Failures stay within a shard, and links between shards are protected like those within one.

use mayfly::shard::{self, Shard};
use support::client::{Client, Value};
use support::cluster::Node;
use support::permit;
use support::process::{Process, binary, free_ports, ports, run_tool};
use support::scratch::Scratch;
use support::shards::{Shards, slot_of};
use support::wait::{self, LONG};

fn wait_for_reply(client: &mut Client, command: &str, start: &str) {
    wait::until_true(start, LONG, || client.call(command).text().starts_with(start));
}

#[test]
fn redirects_follow_a_failover_and_a_shard_without_a_majority_is_recovered() {
    let mut shards = Shards::start(2, 3);
    let (own, key) = (shards.key_in(0), shards.key_in(1));
    let (mut client, get) = (shards.shards[0].client(0), format!("GET {key}"));
    assert_eq!(shards.client().call(&format!("SET {key} v")), Value::ok());
    let leader = shards.shards[1].leader();
    shards.shards[1].nodes[leader].kill();
    wait::until_true("a redirect to the new leader", LONG, || {
        let port = shards.ports(1)[shards.shards[1].leader()];
        client.call(&get).text() == format!("MOVED {} 127.0.0.1:{port}", slot_of(&key))
    });
    assert_eq!(shards.client().call(&get), Value::bulk("v"));

    let (survivor, victim) = ((leader + 1) % 3, (leader + 2) % 3);
    shards.shards[1].nodes[victim].kill();
    wait_for_reply(&mut client, &get, "CLUSTERDOWN");
    assert_eq!(client.call(&format!("SET {own} v")), Value::ok());

    let node = &shards.shards[1].nodes[survivor];
    wait::until_true("a recovery", LONG, || {
        let field = |name| node.info(name).unwrap_or_default();
        let (cluster, last) = (field("raft_dbid"), field("raft_last_log_id"));
        let recover = format!("RAFT.CLUSTER FORCE-RECOVER {cluster} {last} ACCEPT-DATA-LOSS");
        node.client().call(&recover).text().starts_with("OK")
    });
    wait_for_reply(&mut client, &get, "MOVED");
    let cluster = u128::from_str_radix(&node.info("raft_dbid").unwrap(), 16).unwrap();
    wait::until_true("the new incarnation", LONG, || {
        let Value::Bulk(state) = client.call("RAFT.SHARD STATE") else { return false };
        let shard = shard::decode::<Option<Shard>>(&state).unwrap().unwrap();
        shard.view().shard("2").unwrap().incarnation.cluster == cluster
    });
    assert_eq!(shards.client().call(&get), Value::bulk("v"));
}

#[test]
fn a_lost_shard_takes_its_slots_back_also_at_other_addresses() {
    let mut shards = Shards::start(3, 1);
    let keys = [0, 1, 2].map(|shard| shards.key_in(shard));
    for key in &keys {
        assert_eq!(shards.client().call(&format!("SET {key} v")), Value::ok());
    }
    let (mut client, get) = (shards.shards[0].client(0), format!("GET {}", keys[2]));
    shards.kill_shard(2);
    wait_for_reply(&mut client, &get, "CLUSTERDOWN");
    assert_eq!(shards.client().call(&format!("GET {}", keys[1])), Value::bulk("v"));
    shards.restart_shard(2);
    shards.wait_until_ready();
    assert_eq!(shards.client().call(&get), Value::Null);

    // Two at once, and the third does not know where one of them is now.
    shards.kill_shard(2);
    shards.restart_shard(1);
    shards.shards[2] = shards.start_shard(2, &ports(1));
    shards.wait_until_ready();
    assert_eq!(client.call(&format!("GET {}", keys[0])), Value::bulk("v"));
    for key in &keys[1..] {
        assert_eq!(shards.client().call(&format!("INCR {key}")), Value::Integer(1));
    }
}

#[test]
fn a_lost_shard_does_not_take_back_slots_that_it_has_given_away() {
    let mut shards = Shards::start(2, 1);
    let key = shards.key_in(1);
    let (slot, get) = (slot_of(&key), format!("GET {key}"));
    assert_eq!(shards.client().call(&format!("SET {key} v")), Value::ok());
    let id = shards.shards[0].nodes[0].info("run_id").unwrap();
    let migrate = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {id}");
    let [mut target, mut source] = [0, 1].map(|shard| shards.shards[shard].client(0));
    wait::until_true("the migration", LONG, || {
        // It is refused while one is running, and replaces one that has timed out.
        source.call(&migrate);
        target.call(&get) == Value::bulk("v")
    });
    shards.restart_shard(1);
    shards.wait_until_ready();
    assert!(shards.shards[1].client(0).call(&get).text().starts_with("MOVED"));
    assert_eq!(shards.client().call(&get), Value::bulk("v"));
}

#[test]
fn links_survive_a_password_change_and_get_past_maxclients() {
    let shards = Shards::start_with(2, 1, "--requirepass old");
    let connect = |shard| shards.connect(shards.ports(shard)[0]);
    let (mut publisher, mut other, mut subscriber) = (connect(0), connect(1), connect(1));
    subscriber.call("SUBSCRIBE news");
    assert_eq!(publisher.call("CONFIG SET requirepass new"), Value::ok());
    assert_eq!(other.call("CONFIG SET maxclients 1"), Value::ok());
    for change in ["PING", "CONFIG SET requirepass new"] {
        other.call(change);
        other.call("CLIENT KILL TYPE normal");
        publisher.call("PUBLISH news hello");
        let expected = Value::Array(["message", "news", "hello"].map(Value::bulk).into());
        assert_eq!(subscriber.receive().unwrap(), expected);
    }

    // A shard that rejects the link is still up, so its clients must still be redirected.
    assert_eq!(other.call("CONFIG SET requirepass unknown"), Value::ok());
    other.call("CLIENT KILL TYPE normal");
    shards.shards[0].nodes[0].wait_for_log("it rejected this node's password");
    assert!(publisher.call(&format!("GET {}", shards.key_in(1))).text().starts_with("MOVED"));
}

#[test]
fn a_shard_needs_the_cluster_secret() {
    let mut shards = Shards::start_with(2, 1, "--cluster-secret 0123456789abcdef0123456789abcdef");
    let mut client = shards.shards[0].client(0);
    for command in ["EXPORT", "ADOPT x", "PUBLISH 1 1 1 x", "APPLY x"] {
        let reply = client.call(&format!("RAFT.SHARD {command}")).text();
        assert!(reply.starts_with("NOPERM"), "{command}: {reply}");
    }
    shards.options = "--cluster-secret fedcba9876543210fedcba9876543210".to_owned();
    let outsider = shards.start_shard(2, &ports(1));
    outsider.nodes[0].wait_for_log("give all nodes the same cluster-sec");
    assert!(outsider.client(0).call("GET k").text().starts_with("LOADING"));
}

#[test]
fn shards_use_tls_with_client_certificates() {
    let _permit = permit::light();
    let folder = Scratch::new("shard-tls");
    assert!(run_tool(&binary(), &format!("certificates --out {folder}")).0);
    let tls = format!(
        "--tls-cluster yes --tls-cert-file {folder}/node.crt --tls-key-file {folder}/node.key \
         --tls-ca-cert-file {folder}/ca.crt"
    );
    let first = free_ports(2);
    let arguments = format!("local --shards 2 --nodes 1 --http-port 0 --port 0 --tls-port {first}");
    let (_local, lines) = Process::start_with_lines(&binary(), &format!("{arguments} {tls}"));
    while lines.recv_timeout(LONG).unwrap() != "ready" {}

    let port = free_ports(1);
    let options = format!("--layout folded --init-now --shard 3 --shard-seeds 127.0.0.1:{first}");
    let outsider = Node::launch(port, &options);
    outsider.wait_for_log("TLS");
    assert!(outsider.client().call("GET k").text().starts_with("LOADING"));
}
