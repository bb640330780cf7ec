//! Pauses a core within its pass, and compares the cluster's clock with the true time.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use super::cluster::{Cluster, Speeds};
use crate::node::host::virtual_time::{Pause, START_UNIX_MS};

/// Longer than a read lease, and too short for an election.
const PAUSE_MS: u64 = 200;

const OPTIONS: [(&str, &str); 3] = [
    ("raft.election-timeout", "300"),
    ("raft.request-timeout", "30"),
    ("raft.slow-leader-handover", "no"),
];

/// More than a pass takes.
const READINGS: u64 = 8;

const LEASE_MS: u64 = 60_000;

/// Each clock is rounded to whole milliseconds.
const ROUNDING_MS: u64 = 2;

struct Client(TcpStream);

impl Client {
    fn connect(cluster: &Cluster, node: usize) -> Self {
        let socket = TcpStream::connect(cluster.nodes[node].address).unwrap();
        socket.set_nodelay(true).and(socket.set_nonblocking(true)).unwrap();
        Self(socket)
    }

    fn call(&mut self, cluster: &Cluster, request: &str) -> String {
        self.0.write_all(format!("{request}\r\n").as_bytes()).unwrap();
        let mut reply = String::new();
        while !reply.ends_with('\n') {
            wait(cluster);
            let end = self.0.read_to_string(&mut reply).expect_err("disconnected");
            assert_eq!(end.kind(), ErrorKind::WouldBlock);
        }
        reply.trim_end().to_owned()
    }

    fn number(&mut self, cluster: &Cluster, request: &str) -> u64 {
        let reply = self.call(cluster, request);
        reply[1..].parse().unwrap_or_else(|_| panic!("{request}: {reply}"))
    }
}

/// Lets a moment pass, and returns the true time. Any node may lead next, so none may be ahead.
fn wait(cluster: &Cluster) -> u64 {
    let true_ms = START_UNIX_MS + cluster.wait();
    for (at, node) in cluster.nodes.iter().enumerate() {
        let ahead_ms = node.shared.raft.log_ms.load(Relaxed).saturating_sub(true_ms);
        assert!(ahead_ms <= ROUNDING_MS, "the clock of node {at} is {ahead_ms} ms ahead");
    }
    true_ms
}

fn wait_until(cluster: &Cluster, true_ms: u64) {
    while wait(cluster) < true_ms {}
}

/// Takes a lock during each pause of the node. Its holder counts the lease from before it asked.
fn check_pauses(node: usize, read_leases: &str) {
    let speeds = [(); 3].map(|()| Speeds { raft: 10, apply: 10, nets: vec![10] });
    let options = [&OPTIONS[..], &[("raft.read-leases", read_leases)]].concat();
    let cluster = &Cluster::start(1, &speeds, &options);
    let (mut holder, mut reader) = (Client::connect(cluster, 0), Client::connect(cluster, node));
    for thread in cluster.nodes[node].threads.clone() {
        for readings in 0..READINGS {
            println!("pausing thread {thread} after {readings} readings");
            cluster.schedule(Pause { thread, readings, length: Duration::from_millis(PAUSE_MS) });
            wait_until(cluster, wait(cluster) + PAUSE_MS / 2);
            let asked_ms = wait(cluster);
            assert_eq!(holder.call(cluster, &format!("SET lock mine PX {LEASE_MS}")), "+OK");
            // A stale read would see the previous lock, which ends earlier.
            let left_ms = reader.number(cluster, "PTTL lock");
            let read_ms = wait(cluster);
            for end_ms in [read_ms + left_ms, reader.number(cluster, "PEXPIRETIME lock")] {
                let early_ms = (asked_ms + LEASE_MS).saturating_sub(end_ms);
                assert!(early_ms <= ROUNDING_MS, "the lease ends {early_ms} ms early");
            }
            wait_until(cluster, asked_ms + PAUSE_MS);
        }
    }
    let lease_reads = cluster.nodes[node].shared.apply.lease_reads.load(Relaxed);
    assert_eq!(lease_reads > 0, read_leases == "yes");
}

#[test]
fn a_paused_follower_does_not_get_ahead() {
    ["no", "yes"].into_iter().for_each(|read_leases| check_pauses(1, read_leases));
}

#[test]
fn a_paused_leader_does_not_backdate_a_lock() {
    ["no", "yes"].into_iter().for_each(|read_leases| check_pauses(0, read_leases));
}
