//! A node of a shard that is stopping or loading sends its clients to the leader.

use std::time::{Duration, Instant};

use rustix::process::Signal;
use support::client::Value;
use support::cluster::Node;
use support::process::free_ports;
use support::shards::Shards;
use support::wait::{self, LONG};

#[test]
fn a_node_redirects_to_its_leader_before_it_serves_and_when_it_stops() {
    let mut shards = Shards::start(1, 3);
    shards.add(1);
    let shard = &shards.shards[0];
    let (leader, follower) = (&shard.nodes[shard.leader()], &shard.nodes[shard.followers()[0]]);
    let is_redirect = |reply: &Value| {
        let mut others = shard.ports().into_iter().filter(|port| *port != follower.port);
        others.any(|port| reply.text() == format!("MOVED 3300 127.0.0.1:{port}"))
    };

    // A replacement is not admitted while the node with its name runs.
    let options = format!(
        "--join 127.0.0.1:{0} --name 127.0.0.1:{1} --shard 1 --initial-shards 1,2 \
         --shard-seeds 127.0.0.1:{0}",
        leader.port, follower.port
    );
    let mut replacement = Node::plan(free_ports(1), &options);
    replacement.start();
    let mut client = replacement.client();
    wait::until_true("a redirect", LONG, || is_redirect(&client.call("GET b")));
    assert!(client.call("DBSIZE").text().starts_with("LOADING"));
    replacement.kill();

    let mut client = follower.client();
    assert_eq!(client.call("INCR b"), Value::Integer(1));
    follower.signal(Signal::TERM);
    let reply = wait::until("the end of service", LONG, || {
        Some(client.call("INCR b")).filter(|reply| !matches!(reply, Value::Integer(_)))
    });
    assert!(is_redirect(&reply), "{reply:?}");
}

#[test]
fn no_write_overtakes_one_that_a_loading_node_has_redirected() {
    let mut shards = Shards::start(1, 3);
    shards.add(1);
    let shard = &mut shards.shards[0];
    let (leader, follower) = (shard.nodes[shard.leader()].port, shard.followers()[0]);
    let options = format!(
        "--join 127.0.0.1:{leader} --name 127.0.0.1:{} --shard 1 --initial-shards 1,2 \
         --shard-seeds 127.0.0.1:{leader}",
        shard.nodes[follower].port
    );
    let mut replacement = Node::plan(free_ports(1), &options);
    replacement.start();
    let (mut writer, mut reader) = (replacement.client(), replacement.client());
    let is_moved = |reply: Value| reply.text().starts_with("MOVED");
    wait::until_true("a redirect", LONG, || is_moved(reader.call("EXISTS b")));
    let mut redirected_at = Instant::now();
    assert!(is_moved(writer.call("INCR b")));
    shard.nodes[follower].kill();
    wait::until_true("a read on the new node", LONG, || {
        let is_served = matches!(reader.call("EXISTS b"), Value::Integer(_));
        let sent_at = Instant::now();
        match writer.call("INCR b") {
            // Only a pause of this test ends the redirects.
            Value::Integer(_) => assert!(redirected_at.elapsed() > Duration::from_millis(900)),
            _ => redirected_at = sent_at,
        }
        is_served
    });
    assert!(matches!(replacement.client().call("INCR b"), Value::Integer(_)));
}
