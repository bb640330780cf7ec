//! TIME, and clock skew: keys, locks and blocking commands still expire on time.

use std::time::{Duration, Instant, UNIX_EPOCH};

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

fn number(client: &mut Client, command: &str) -> i64 {
    client.call(command).text().parse().unwrap()
}

fn true_seconds() -> i64 {
    UNIX_EPOCH.elapsed().unwrap().as_secs() as i64
}

/// How many seconds the cluster's clock is ahead of the true time.
fn ahead(client: &mut Client) -> i64 {
    number(client, "EVAL return(redis.call('TIME')[1]) 0") - true_seconds()
}

#[test]
fn absolute_deadlines_follow_a_majority_and_ttls_keep_their_length() {
    let _permit = permit::heavy();
    let nodes = start([0; 3]);
    let first = leader(&nodes);
    let mut client = nodes[(first + 1) % 3].node.client();
    let (end, mut token) = (true_seconds() + 7200, 0);
    assert_eq!(client.call("SET session v EX 600"), Value::ok());
    assert_eq!(client.call(&format!("SET offer v EXAT {end}")), Value::ok());
    // In turn, the leader's clock is outvoted and part of the majority.
    for (skew, outvoted) in [(3600, first), (-3600, first + 1), (0, first + 2)] {
        let majority = [1, 2].map(|next| &nodes[(outvoted + next) % 3]);
        majority.iter().for_each(|skewed| skewed.clock.set(skew));
        wait::until_true("the cluster clock steps", LONG, || (ahead(&mut client) - skew).abs() < 5);
        for Skewed { node, .. } in majority {
            wait::until_true("the offset is gone", LONG, || offset(node) == 0);
        }
        let lock = format!("SET lock ann NX EXAT {}", true_seconds() + skew + 60);
        assert_eq!([&lock, &lock].map(|it| client.call(it)), [Value::ok(), Value::Null]);
        assert!((40..=61).contains(&number(&mut client, "TTL lock")));
        client.call("DEL lock");
        check_ends(&mut client);
        assert!((500..=600).contains(&number(&mut client, "TTL session")));
        assert_eq!(number(&mut client, "EXPIRETIME offer"), end);
        assert!((7100..=7201).contains(&(number(&mut client, "TTL offer") + skew)));
        let next = number(&mut client, &format!("LOCK fence{skew} ann 1000"));
        assert!(std::mem::replace(&mut token, next) < next);
    }
}

#[test]
fn one_wrong_clock_changes_nothing() {
    let _permit = permit::light();
    let nodes = start([0; 3]);
    let Skewed { node, clock } = &nodes[leader(&nodes)];
    let mut client = node.client();
    for (skew, seen) in [(3600, 1), (-3600, 2)] {
        clock.set(skew);
        wait::until_true("the jump is reported", LONG, || jumps(node) == seen);
        assert!(node.log().contains("the clock of this machine has jumped by"));
        // In this time, a step would have come, or slewing would add up to 400 ms.
        (0..4).for_each(|_| check_ends(&mut client));
        let error_ms = node.number::<i64>("raft_clock_offset_ms") + skew * 1000;
        assert!(error_ms.abs() < 200, "{error_ms} at {skew}");
    }
    assert!(nodes.iter().all(|it| !it.node.log().contains("stepping the cluster clock")));
}

#[test]
fn a_new_cluster_starts_at_the_time_of_its_majority() {
    let _permit = permit::light();
    // Each node has a wrong clock at least once.
    for skews in [[-600, 600, 0], [0, -600, 600]] {
        let nodes = start(skews);
        let token = number(&mut nodes[0].node.client(), "LOCK fence ann 1000");
        assert!((token / 1_000_000 - true_seconds()).abs() < 30, "{token} with {skews:?}");
        for Skewed { node, clock } in &nodes {
            assert_eq!(node.log().contains("at their time"), clock.seconds_ahead() != 0);
            assert!(!node.log().contains("stepping the cluster clock"));
        }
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
