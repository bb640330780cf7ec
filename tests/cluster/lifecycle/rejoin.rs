//! Voters that the leader removes for their silence come back by themselves.

use support::scratch::Scratch;

use crate::client::Value;
use crate::cluster::{Cluster, Node};
use crate::wait::{self, LONG};

fn await_voters(node: &Node, count: &str) {
    let expected =
        [("raft_state", "up"), ("raft_num_voting_nodes", count), ("raft_is_joint", "no")];
    wait::until_true(&format!("{count} voters"), LONG, || {
        expected.iter().all(|(field, value)| node.info(field).as_deref() == Some(value))
    });
}

#[test]
fn a_silent_voter_rejoins_and_one_that_an_operator_removed_stays_out() {
    let file = Scratch::file("first.conf", "");
    let own = |position| if position == 0 { &file.0[..] } else { "" };
    let mut cluster = Cluster::start_each(5, |at| format!("{} --layout folded", own(at)));
    // When node 0 restarts itself, it must not bootstrap a second cluster.
    std::fs::write(&file, "init-now yes\n").unwrap();
    cluster.iter().for_each(Node::wait_for_level);
    let [silent, removed] = [0, 1].map(|position| cluster.nodes[position].id());
    cluster.nodes[..2].iter().for_each(Node::pause);
    wait::until_true("the operator's removal", LONG, || {
        cluster.client(2).call(&format!("RAFT.NODE REMOVE {removed}"));
        cluster.nodes[2].voters() == 4
    });
    for node in &cluster.nodes[2..] {
        assert_eq!(node.client().call("CONFIG SET silent-voter-timeout 2s"), Value::ok());
    }
    await_voters(&cluster.nodes[2], "3");
    assert_eq!(cluster.client(2).call("SET k v"), Value::ok());
    assert!(!cluster.nodes[2].log().contains("unknown announcement"));
    // No process that saw the removals is left.
    for position in 2..5 {
        cluster.nodes[position].signal(rustix::process::Signal::TERM);
        cluster.nodes[position].wait("its exit");
        let others: Vec<_> = (2..5).filter(|other| *other != position).collect();
        cluster.restart_through(position, &others, "");
        cluster.nodes[position].wait_ready();
    }
    cluster.nodes[1].resume();
    wait::until_true("a refusal", LONG, || cluster.nodes[1].info("raft_state").unwrap() != "up");
    cluster.nodes[0].resume();
    await_voters(&cluster.nodes[2], "4");
    await_voters(&cluster.nodes[0], "4");
    assert_ne!(cluster.nodes[0].id(), silent);
    assert_eq!(cluster.client(0).call("GET k"), Value::bulk("v"));
    assert_eq!(cluster.nodes[1].id(), removed);
}
