//! Clusters that mix the io_uring and epoll backends.

use crate::client::Value;
use crate::cluster::{Cluster, NODES};
use crate::permit;
use crate::process::{binary, run_tool};
use crate::skip;
use crate::wait::{self, LONG};

const INTERFACES: [(&str, &str); 3] =
    [("--io epoll", "epoll"), ("--io uring", "io_uring"), ("--io epoll --layout split", "epoll")];

/// Size of a value. Replies and snapshots of some megabytes take many sends and receives.
const VALUE_BYTES: usize = 6 << 20;

#[test]
fn nodes_with_epoll_and_with_io_uring_are_one_cluster() {
    let _permit = permit::heavy();
    if !has_uring() {
        return;
    }
    let mut cluster =
        Cluster::start_each(NODES, |position| INTERFACES[usize::from(position)].0.to_owned());
    for (node, (_, name)) in cluster.nodes.iter().zip(INTERFACES) {
        assert_eq!(node.info("multiplexing_api").as_deref(), Some(name));
    }
    let value = "v".repeat(VALUE_BYTES);
    // Each node leads once, with followers of the other kind.
    for round in 0..cluster.nodes.len() {
        for (position, node) in cluster.nodes.iter().enumerate() {
            let mut client = node.client();
            assert_eq!(client.call(&format!("SET large:{round}:{position} {value}")), Value::ok());
        }
        for node in &cluster.nodes {
            let mut client = node.client();
            for position in 0..cluster.nodes.len() {
                let read = client.call(&format!("GET large:{round}:{position}"));
                assert!(read == Value::bulk(&value), "large:{round}:{position}");
            }
            assert_eq!(client.call("DBSIZE"), Value::Integer(3 * (round as i64 + 1)));
        }
        let leader = cluster.leader();
        cluster.nodes[leader].kill();
        cluster.restart(leader, INTERFACES[leader].0);
        cluster.nodes[leader].wait_ready();
        wait::until_true("three voters", LONG, || {
            cluster.nodes.iter().all(|node| node.voters() == u64::from(NODES))
        });
    }
}

/// Whether nodes can use io_uring here. The probe node gets an unassigned address, so it exits when
/// it tries to listen.
fn has_uring() -> bool {
    let (_, printed) = run_tool(&binary(), "node --io uring --bind 192.0.2.1");
    let is_refused = printed.contains("io_uring");
    if is_refused {
        skip::report(printed.trim());
    }
    !is_refused
}
