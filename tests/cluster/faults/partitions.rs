//! Partial network partitions: nodes run in network namespaces, and nftables drops selected packets
//! between pairs of them.
//!
//! Needs root, `ip` and `nft`; without them the tests are skipped.

use std::net::Ipv4Addr;
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use crate::client::{Client, Value};
use crate::commands::elements::{check_all_there, received};
use crate::namespaces::Namespaces;
use crate::permit::{self, Permit};
use crate::process::{Process, binary};
use crate::skip;
use crate::wait::{self, LONG};

const PORT: u16 = 21_000;

/// The longest pause that clients may see when a path breaks: the link timeout, plus a margin for a
/// busy machine.
const PAUSE: Duration = Duration::from_millis(3500);

/// Nodes in separate network namespaces.
pub struct Net {
    nodes: Vec<Process>,
    pub places: Namespaces,
    _permit: Permit,
}

impl Net {
    /// Starts a cluster of `count` nodes; `None` where namespaces are not possible.
    pub fn start(count: usize) -> Option<Self> {
        if skip::without_program("nft") {
            return None;
        }
        let permit = permit::light();
        let places = Namespaces::new(Ipv4Addr::new(10, 90, 0, 1), count)?;
        let peers: Vec<_> =
            (0..count).map(|node| format!("{}:{PORT}", places.address(node))).collect();
        let start = |node| {
            let (place, own) = (places.name(node), places.address(node));
            let peers = peers.join(",");
            let options =
                format!("node --bind {own} --port {PORT} --peers {peers} --protected-mode no");
            Process::start("ip", &format!("netns exec {place} {} {options}", binary()))
        };
        let nodes = (0..count).map(start).collect();
        let net = Self { nodes, places, _permit: permit };
        for node in 0..count {
            let ready =
                || net.places.try_client(node, PORT)?.try_call("RAFT.WAIT_READY 25000").ok();
            assert_eq!(wait::until("a node", LONG, ready), Value::ok());
        }
        Some(net)
    }

    pub fn client(&self, node: usize) -> Client {
        self.places.try_client(node, PORT).unwrap()
    }

    pub fn info(&self, node: usize, name: &str) -> String {
        self.client(node).info(name).unwrap()
    }

    pub fn leader(&self) -> usize {
        let leads = |node: &usize| self.info(*node, "raft_role") == "leader";
        wait::until("a leader", LONG, || (0..self.nodes.len()).find(leads))
    }

    /// The state of the link from `node` to `other`, as `node` reports it.
    fn link(&self, node: usize, other: usize) -> String {
        let text = self.client(node).call("INFO raft").text();
        let address = format!("addr={},", self.places.address(other));
        text.lines().find(|line| line.contains(&address)).unwrap().to_owned()
    }

    /// Drops matching packets from `from` to `to`.
    fn lose(&self, from: usize, to: usize, which: &str) {
        let rules = format!(
            "table ip lost{from} {{\n chain in {{\n type filter hook input priority 0;\n \
             ip saddr {} {which} drop\n }}\n}}\n",
            self.places.address(from)
        );
        self.places.filter(to, &rules);
    }

    /// Drops all packets between the two nodes.
    fn cut(&self, one: usize, other: usize) {
        self.lose(one, other, "");
        self.lose(other, one, "");
    }

    fn heal(&self) {
        (0..self.nodes.len()).for_each(|node| self.places.filter(node, "flush ruleset\n"));
    }
}

/// Runs commands for `time` and returns the longest response time. None may fail.
fn longest_answer(client: &mut Client, commands: &[String], time: Duration) -> Duration {
    let (start, mut longest) = (Instant::now(), Duration::ZERO);
    while start.elapsed() < time {
        for command in commands {
            let asked = Instant::now();
            let reply = client.call(command);
            assert!(!matches!(reply, Value::Error(_)), "{reply:?} after {:?}", asked.elapsed());
            longest = longest.max(asked.elapsed());
        }
    }
    longest
}

fn small() -> [String; 2] {
    ["INCR k".to_owned(), "GET k".to_owned()]
}

#[test]
fn a_follower_that_is_cut_off_from_the_leader_alone_serves_its_clients() {
    let _permit = permit::heavy();
    let Some(net) = Net::start(3) else { return };
    let leader = net.leader();
    let (follower, relay) = ((leader + 1) % 3, (leader + 2) % 3);
    let term = net.info(leader, "raft_current_term");
    let mut client = net.client(follower);
    longest_answer(&mut client, &small(), Duration::from_millis(100));
    net.cut(follower, leader);
    let pause = longest_answer(&mut client, &small(), 2 * PAUSE);
    assert!(pause < PAUSE, "{pause:?}");
    // A client that connects now sees no further pause.
    let pause = longest_answer(&mut net.client(follower), &small(), PAUSE);
    assert!(pause < PAUSE / 4, "{pause:?}");
    assert_eq!(net.info(leader, "raft_current_term"), term, "nobody was disturbed");
    let relay = format!("via={}", net.info(relay, "raft_node_id"));
    let (there, back) = (net.link(follower, leader), net.link(leader, follower));
    assert!(there.contains(&relay) && back.contains(&relay), "{there}\n{back}");
    let log = net.nodes[follower].complaints();
    assert!(log.contains("timed out; reconnecting"), "{log}");
    net.heal();
    wait::until_true("the direct path is used again", LONG, || {
        let link = net.link(follower, leader);
        link.contains("state=connected") && !link.contains("via=")
    });
    let pause = longest_answer(&mut client, &small(), Duration::from_millis(500));
    assert!(pause < PAUSE, "{pause:?}");
}

/// Cuts the path between the other two nodes, and stops the one that is `offset` after the leader.
fn stop_the_only_relay(offset: usize) {
    let Some(mut net) = Net::start(3) else { return };
    let relay = (net.leader() + offset) % 3;
    let (one, other) = ((relay + 1) % 3, (relay + 2) % 3);
    assert_eq!(net.client(relay).call("CONFIG SET shutdown-timeout 1000"), Value::ok());
    net.cut(one, other);
    wait::until_true("the relay knows that it is needed", LONG, || {
        let reply = net.client(relay).call("RAFT.WAIT_READY 100").text();
        let verdict = net.info(relay, "health_may_restart");
        [reply, verdict].iter().all(|text| text.contains("have no direct link"))
    });
    net.nodes[relay].signal(Signal::TERM);
    wait::until_true("it waits", LONG, || net.nodes[relay].complaints().contains("only relay"));
    let counts = |net: &Net, node| matches!(net.client(node).call("INCR k"), Value::Integer(_));
    wait::until_true("writes", LONG, || counts(&net, one) && counts(&net, other));
    assert!(net.nodes[relay].is_running());
    net.heal();
    assert!(net.nodes[relay].wait("its exit, once the others have a link").success());
    wait::until_true("writes", LONG, || counts(&net, one) && counts(&net, other));
}

#[test]
fn a_leader_that_is_the_only_relay_delays_its_shutdown() {
    stop_the_only_relay(0);
}

#[test]
fn a_follower_that_is_the_only_relay_delays_its_shutdown() {
    stop_the_only_relay(1);
}

#[test]
fn a_path_that_loses_large_packets_delays_and_fails_nobody() {
    let _permit = permit::heavy();
    let Some(net) = Net::start(3) else { return };
    let leader = net.leader();
    let follower = (leader + 1) % 3;
    let mut client = net.client(follower);
    net.lose(follower, leader, "ip length > 1000");
    let large = [format!("SET large {}", "x".repeat(40_000)), "STRLEN large".to_owned()];
    let pause = longest_answer(&mut client, &large, 2 * PAUSE);
    assert!(pause < PAUSE, "{pause:?}");
    // The path still carries small packets, so the link reconnects.
    wait::until_true("the path is used again", LONG, || {
        net.link(follower, leader).contains("state=connected")
    });
    let pause = longest_answer(&mut client, &large, Duration::from_millis(500));
    assert!(pause < PAUSE, "{pause:?}");
    let log = net.nodes[follower].complaints() + &net.nodes[leader].complaints();
    assert!(log.contains("drops large packets"), "{log}");
}

#[test]
fn a_node_that_was_cut_off_hands_no_element_over_twice() {
    const CLIENTS: usize = 30;
    const PUSHED: usize = 80;
    let Some(net) = Net::start(3) else { return };
    let leader = net.leader();
    let follower = (leader + 1) % 3;
    let mut clients: Vec<Client> = (0..CLIENTS).map(|_| net.client(follower)).collect();
    clients.iter_mut().for_each(|client| client.send_command("BLPOP jobs 0"));
    wait::until_true("clients that wait", LONG, || {
        net.info(follower, "blocked_clients") == CLIENTS.to_string()
    });
    let mut pushing = net.client(leader);
    let left = |client: &mut Client| {
        client
            .call("LRANGE jobs 0 -1")
            .elements()
            .iter()
            .map(|it| it.text().parse().unwrap())
            .collect()
    };
    let push = |client: &mut Client, number: usize| {
        assert!(matches!(client.call(&format!("RPUSH jobs {number}")), Value::Integer(_)));
    };
    (0..CLIENTS / 3).for_each(|number| push(&mut pushing, number));
    (0..3).filter(|node| *node != follower).for_each(|node| net.cut(follower, node));
    // Elements pushed within two heartbeats go to the isolated node's clients. The rest go back to
    // the list.
    let mut rest = CLIENTS / 3..PUSHED;
    wait::until_true("elements that return", LONG, || {
        let is_pushed = rest.next().inspect(|number| push(&mut pushing, *number)).is_none();
        let left: Vec<usize> = left(&mut pushing);
        is_pushed && left.len() > PUSHED - CLIENTS
    });
    net.heal();
    let received = received(&mut clients);
    check_all_there(PUSHED, &left(&mut pushing), &received);
}

#[test]
fn an_isolated_node_replies_within_its_timeout() {
    let Some(net) = Net::start(3) else { return };
    let leader = net.leader();
    let follower = (leader + 1) % 3;
    (0..3).filter(|node| *node != follower).for_each(|node| net.cut(follower, node));
    let asked = Instant::now();
    let [write, read] = ["SET k v", "GET k"].map(|command| {
        let mut client = net.client(follower);
        thread::spawn(move || client.call(command))
    });
    let (write, read) = (write.join().unwrap(), read.join().unwrap());
    let waited = asked.elapsed();
    // By then it knows that it has no leader, unless it has been busy.
    let expected = ["CLUSTERDOWN No raft leader", "TIMEOUT no quorum for read"];
    assert!(expected.map(|text| Value::Error(text.into())).contains(&read), "{read:?}");
    assert_eq!(write, Value::Error("TIMEOUT not committed yet".into()));
    assert!(waited < Duration::from_secs(8), "{waited:?}");
}

#[test]
fn a_login_on_an_isolated_node_ends_only_if_its_password_was_revoked_meanwhile() {
    let Some(net) = Net::start(3) else { return };
    let leader = net.leader();
    let (follower, mut admin) = ((leader + 1) % 3, net.client(leader));
    assert_eq!(admin.call("ACL SETUSER app on >revoked >rotated ~* +@all"), Value::ok());
    assert_eq!(net.client(follower).call("SET k v"), Value::ok());
    (0..3).filter(|node| *node != follower).for_each(|node| net.cut(follower, node));
    assert_eq!(admin.call("ACL SETUSER app <revoked"), Value::ok());
    let is_isolated = || net.info(follower, "raft_leader_id") != net.info(leader, "raft_node_id");
    wait::until_true("the follower notices", LONG, is_isolated);
    let [mut revoked, mut rotated] = ["revoked", "rotated"].map(|password| {
        let mut client = net.client(follower);
        assert_eq!(client.call(&format!("AUTH app {password}")), Value::ok());
        client
    });
    net.heal();
    assert!(revoked.read_to_end().is_empty());
    wait::until_true("it has caught up", LONG, || rotated.call("SET k v") == Value::ok());
    assert_eq!(rotated.call("PING"), Value::Simple("PONG".into()));
    assert_eq!(admin.call("ACL SETUSER app resetpass >new"), Value::ok());
    assert_eq!(rotated.call("GET k"), Value::bulk("v"));
}
