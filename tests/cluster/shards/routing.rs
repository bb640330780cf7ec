//! What a change of owner does to the clients, replicas and keys of a shard.

use support::client::{Client, Value};
use support::cluster::check_same_digests;
use support::process::free_ports;
use support::shards::Shards;
use support::wait::{self, LONG};

fn block(shards: &Shards, node: usize, command: &str) -> Client {
    let (mut client, node) = (shards.shards[0].client(node), &shards.shards[0].nodes[node]);
    client.send_command(command);
    wait::until_true("a blocked client", LONG, || node.info("blocked_clients").unwrap() != "0");
    client
}

#[test]
fn clients_learn_that_a_slot_has_moved_and_all_nodes_delete_its_keys() {
    let shards = Shards::start_with(2, 2, "--enable-debug-command yes");
    let source = &shards.shards[0];
    let (mut watcher, mut tracker) = (source.client(0), source.client(1));
    assert_eq!(watcher.call("DEBUG POPULATE 5000 {b}"), Value::ok());
    assert_eq!(watcher.call("WATCH b"), Value::ok());
    tracker.call("HELLO 3");
    assert_eq!(tracker.call("CLIENT TRACKING on"), Value::ok());
    assert_eq!(tracker.call("GET b"), Value::Null);
    let mut blocked = block(&shards, 1, "BLPOP {b}list 0");

    shards.migrate("b", 0, 1);
    assert!(blocked.receive().unwrap().text().starts_with("MOVED 3300 127.0.0.1:"));
    assert!(format!("{:?}", tracker.receive().unwrap()).contains("Null"));
    let replies = watcher.pipeline(&["MULTI", "SET c 1", "EXEC", "DBSIZE"].map(String::from));
    assert_eq!(replies.unwrap()[2..], [Value::Null, Value::Integer(0)]);
    for node in &source.nodes {
        node.wait_for_log("deleted 5000 keys");
    }
    check_same_digests(source, &[0, 1]);
}

#[test]
fn an_undelivered_element_follows_its_slot() {
    let shards = Shards::start(2, 1);
    let mut blocked = block(&shards, 0, "BLPOP b 0");
    let mut source = shards.shards[0].client(0);
    assert_eq!(source.call("RPUSH b x y"), Value::Integer(2));
    blocked.receive().unwrap();
    shards.migrate("b", 0, 1);

    // This is what the leader appends if the client's node has died before the pop.
    let put_back = format!("RAFT.RETURN MEMBER {} 0", shards.shards[0].nodes[0].id());
    assert_eq!(source.call(&put_back), Value::Integer(1));
    let list = Value::Array(["x", "y"].map(Value::bulk).into());
    shards.shards[1].client(0).wait_for_reply("LRANGE b 0 -1", &list);
}

#[test]
fn redis_replicas_end_up_with_the_keys_of_their_shards() {
    let shards = Shards::start(2, 1);
    let folder = env!("CARGO_TARGET_TMPDIR");
    let mut replicas = [0, 1].map(|shard| {
        let (port, primary) = (free_ports(1), shards.ports(shard)[0]);
        let options =
            format!("--dir {folder} --repl-diskless-load swapdb --replicaof 127.0.0.1 {primary}");
        let server = support::servers::start("redis-server", port, &options);
        (server.client(), server)
    });
    let mut wait_for_keys = |expected: [&[&str]; 2]| {
        for ((replica, _), keys) in replicas.iter_mut().zip(expected) {
            replica.wait_for_reply("DBSIZE", &Value::Integer(keys.len() as i64));
            for key in keys {
                replica.wait_for_reply(&format!("GET {key}"), &Value::bulk("v"));
            }
        }
    };
    for key in ["a", "b", "c"] {
        assert_eq!(shards.client().call(&format!("SET {key} v")), Value::ok());
    }
    wait_for_keys([&["b", "c"], &["a"]]);
    shards.migrate("b", 0, 1);
    wait_for_keys([&["c"], &["a", "b"]]);
}
