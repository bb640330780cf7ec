//! Peer links: over IPv6, by host name, to returning nodes, and to removed nodes that must stay
//! out.

use rustix::process::Signal;

use crate::client::Value;
use crate::cluster::{Cluster, Layout, on_both_layouts};
use crate::skip;
use crate::wait::{self, LONG};

on_both_layouts!(
    a_node_removed_while_unreachable_finds_out_when_it_returns,
    a_restarted_node_disturbs_nobody_and_no_log,
);

#[test]
fn peers_find_each_other_over_ipv6() {
    if skip::without_ipv6() {
        return;
    }
    let cluster = Cluster::start_with(Layout::Folded, "--bind ::1,127.0.0.1");
    check_replication(&cluster);
    let peer = cluster.nodes[0].client().call("INFO raft").text();
    assert!(peer.contains("addr=::1,"), "{peer}");
}

#[test]
fn peers_find_each_other_by_name() {
    let cluster = Cluster::start_with(Layout::Folded, "--announce-address localhost");
    check_replication(&cluster);
    let peer = cluster.nodes[0].client().call("INFO raft").text();
    assert!(peer.contains("addr=localhost,"), "{peer}");
}

/// Checks that each follower forwards the writes of its clients.
fn check_replication(cluster: &Cluster) {
    for (position, expected) in cluster.followers().into_iter().zip(1..) {
        assert_eq!(cluster.client(position).call("INCR k"), Value::Integer(expected));
    }
}

fn a_node_removed_while_unreachable_finds_out_when_it_returns(layout: Layout) {
    let cluster = Cluster::start(layout);
    // The oldest member: the others connect to it, and it connects to none.
    let (away, id) = (&cluster.nodes[0], 1);
    wait::until_true("another leader", LONG, || {
        cluster.leader() != 0 || {
            // Refused while another transfer is in progress.
            away.client().call("RAFT.TRANSFER_LEADER");
            false
        }
    });
    away.signal(Signal::STOP);
    let others = &cluster.nodes[1..];
    let leads = |position: &usize| others[*position].info("raft_role").as_deref() == Some("leader");
    let leader = wait::until("a leader", LONG, || (0..others.len()).find(leads));
    let mut admin = others[leader].client();
    wait::until_true("a removal", LONG, || {
        // A new leader refuses this until it has committed an entry and heard from the other voter.
        admin.call(&format!("RAFT.NODE REMOVE {id}")) == Value::ok()
    });
    for node in others {
        node.wait_for("raft_num_voting_nodes", "2");
    }
    away.signal(Signal::CONT);
    away.wait_for("raft_state", "removed");
    let refused = away.client().call("GET k").text();
    assert!(refused.contains("this node has been removed"), "{refused}");
}

fn a_restarted_node_disturbs_nobody_and_no_log(layout: Layout) {
    let mut cluster = Cluster::start(layout);
    let follower = cluster.followers()[0];
    let previous = cluster.nodes[follower].info("raft_node_id");
    cluster.nodes[follower].kill();
    cluster.restart(follower, layout.option());
    // Until its predecessor is removed, the node shares its address with that member.
    cluster.wait_until_complete();
    assert_ne!(cluster.nodes[follower].info("raft_node_id"), previous);
    check_replication(&cluster);
    for node in &cluster.nodes {
        let log = node.log();
        let refusals: Vec<_> = log.lines().filter(|line| line.contains("refus")).collect();
        assert!(refusals.len() <= 8, "{refusals:#?}");
        assert!(!log.contains("has connected to itself"), "it dialled itself: {log}");
    }
}
