//! TIME, and clock skew: keys, locks and blocking commands still expire on time.

use std::time::{Duration, Instant};

use crate::client::{Client, Value};
use crate::clock::WallClock;
use crate::cluster::{Cluster, Layout, Node, check_same_digests};
use crate::permit;
use crate::process::binary;
use crate::wait::{self, LONG};

/// A node with a wall clock of its own.
struct Skewed {
    node: Node,
    clock: WallClock,
}

fn start(skews: [i64; 3]) -> Vec<Skewed> {
    let start = |(mut node, skew): (Node, i64)| {
        let clock = WallClock::new(skew);
        node.program = format!("env {} {}", clock.own_environment(), binary());
        node.spawn();
        Skewed { node, clock }
    };
    let nodes: Vec<_> = Cluster::listed(3, "").nodes.into_iter().zip(skews).map(start).collect();
    nodes.iter().for_each(|skewed| skewed.node.wait_ready());
    nodes
}

fn leader(nodes: &[Skewed]) -> usize {
    let leads = |it: &Skewed| it.node.info("raft_role").as_deref() == Some("leader");
    wait::until("a leader", LONG, || nodes.iter().position(leads))
}

fn jumps(node: &Node) -> u64 {
    node.number("raft_clock_jumps")
}

/// How many seconds the cluster's clock is ahead of the node's wall clock.
fn offset(node: &Node) -> i64 {
    node.number::<i64>("raft_clock_offset_ms") / 1000
}

/// Checks that a lock, a key, a field and a blocking command each expire after about one second.
/// The margins allow for a slow clock and a busy machine.
fn check_ends(client: &mut Client) {
    let since = Instant::now();
    assert_eq!(client.call("SET lock a NX PX 1000"), Value::ok());
    assert_eq!(client.call("SET key v EX 1"), Value::ok());
    client.call("HSET hash field v");
    client.call("HPEXPIRE hash 1000 FIELDS 1 field");
    assert_eq!(client.call("BLPOP nothing 1"), Value::Null);
    assert_eq!(client.call("XREAD BLOCK 100 STREAMS none $"), Value::Null);
    client.wait_for_reply("SET lock b NX PX 100", &Value::ok());
    client.call("DEL lock");
    assert_eq!(client.call("GET key"), Value::Null);
    assert_eq!(client.call("HGET hash field"), Value::Null);
    let took = since.elapsed();
    assert!(took > Duration::from_millis(800), "{took:?}");
    assert!(took < Duration::from_secs(4), "{took:?}");
}

#[test]
fn ttls_and_timeouts_are_on_time_while_clocks_jump() {
    let _permit = permit::heavy();
    let nodes = start([0; 3]);
    let mut client = nodes[0].node.client();
    assert_eq!(client.call("SET session v EX 600"), Value::ok());
    for (skew, seen) in [(3600, 1), (0, 2), (-3600, 3), (0, 4)] {
        nodes.iter().for_each(|skewed| skewed.clock.set(skew));
        for Skewed { node, .. } in &nodes {
            wait::until_true("the jump is told", LONG, || jumps(node) == seen);
            assert!(node.log().contains("the clock of this machine has jumped by"));
            assert!((offset(node) + skew).abs() < 5, "{} at {skew}", offset(node));
        }
        check_ends(&mut client);
        let left = client.call("TTL session").text().parse::<i64>().unwrap();
        assert!((500..=600).contains(&left), "{left}");
    }
}

#[test]
fn a_successor_goes_on_from_the_time_of_the_last_leader() {
    let _permit = permit::light();
    let mut nodes = start([0, 600, -600]);
    let offsets = |nodes: &[Skewed]| {
        let known =
            nodes.iter().map(|it| offset(&it.node) + it.clock.seconds_ahead()).collect::<Vec<_>>();
        assert!(known.iter().all(|offset| offset.abs_diff(known[0]) < 5), "{known:?}");
        known[0]
    };
    let before = offsets(&nodes);
    let mut client = nodes[0].node.client();
    assert_eq!(client.call("SET session v EX 300"), Value::ok());
    let first = leader(&nodes);
    nodes[first].node.kill();
    let gone = nodes.remove(first);
    drop(gone);
    let second = leader(&nodes);
    let mut client = nodes[second].node.client();
    check_ends(&mut client);
    let left = client.call("TTL session").text().parse::<i64>().unwrap();
    assert!((250..=300).contains(&left), "{left}");
    let after = offsets(&nodes);
    assert!(after.abs_diff(before) < 10, "{before}, {after}");
}

fn micros(time: &Value) -> u64 {
    let Value::Array(parts) = time else { panic!("{time:?}") };
    parts.iter().fold(0, |sum, part| sum * 1_000_000 + part.text().parse::<u64>().unwrap())
}

#[test]
fn time_increases_in_pipelines_and_transactions() {
    let cluster = Cluster::start(Layout::Folded);
    let mut client = cluster.client(cluster.followers()[0]);
    for command in
        ["TIME", "EVAL return(redis.call('TIME')) 0", "EVAL_RO return(redis.call('TIME')) 0"]
    {
        let commands = vec![command.to_owned(); 1100];
        let mut times = client.pipeline(&commands).unwrap();
        client.call("MULTI");
        client.pipeline(&commands[..10]).unwrap();
        let Value::Array(queued) = client.call("EXEC") else { panic!("EXEC failed") };
        times.extend(queued);
        assert!(times.iter().map(micros).is_sorted_by(|a, b| a < b), "{command}: {times:?}");
    }
    check_same_digests(&cluster, &[0, 1, 2]);
}
