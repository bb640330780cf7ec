//! A node of a shard that is stopping or loading sends its clients to the leader.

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
