//! Which nodes bootstrap a cluster and which join one. A node that replaces a member joins that
//! member's cluster even if its command line says otherwise, and explains why if it cannot.

use std::fs;

use rustix::process::Signal;
use support::scratch::Scratch;

use crate::client::{Client, Value};
use crate::cluster::{Cluster, Node};
use crate::permit;
use crate::process::{Process, addresses, binary, free_ports, refusal, run_tool};
use crate::wait::{self, LONG};

#[test]
fn the_lines_of_the_manual_are_run_again_and_nothing_is_lost() {
    let mut nodes = Cluster::manual("").started();
    let cluster = nodes[0].cluster_id();
    assert_eq!(nodes.client(1).call("SET greeting hello"), Value::ok());
    for position in 0..3 {
        nodes[position].stop();
        nodes[position].start();
        nodes.wait_until_ready();
        assert_eq!(nodes[position].cluster_id(), cluster);
    }
    // The first node is now the oldest member. After its crash it is the newest, so the older
    // members expect it to connect to them.
    for _ in 0..2 {
        nodes[0].kill();
        nodes[0].start();
        nodes.wait_until_ready();
        assert_eq!(nodes[0].cluster_id(), cluster);
    }
    for position in 0..3 {
        assert_eq!(nodes.client(position).call("GET greeting"), Value::bulk("hello"));
    }
}

#[test]
fn a_member_restarted_without_options_joins_instead_of_bootstrapping() {
    let mut nodes = Cluster::manual("");
    nodes[2].options = String::new();
    nodes[0].start();
    nodes[1].start();
    nodes[2].start();
    let through = format!("RAFT.CLUSTER JOIN 127.0.0.1:{}", nodes[0].port);
    wait::until_true("the first node has its cluster", LONG, || {
        nodes.client(2).call(&through) == Value::ok()
    });
    nodes.wait_until_ready();
    let cluster = nodes[0].cluster_id();
    assert_eq!(nodes.client(0).call("SET k v"), Value::ok());
    nodes[2].kill();
    nodes[2].start();
    nodes.wait_until_ready();
    assert_eq!(nodes.client(2).call("GET k"), Value::bulk("v"));
    nodes[2].kill();
    nodes[2].start();
    let created = nodes.client(2).call("RAFT.CLUSTER INIT").text();
    assert!(created.starts_with("ERR "), "{created}");
    nodes.wait_until_ready();
    assert_eq!(nodes[2].cluster_id(), cluster);
}

/// With four nodes, one that exits is removed at once, since three tolerate as many failures.
#[test]
fn the_first_node_rejoins_with_its_options_after_removal() {
    let mut nodes = Cluster::joining(4, |_| String::new()).started();
    let cluster = nodes[1].cluster_id();
    assert_eq!(nodes.client(1).call("SET k v"), Value::ok());
    nodes[0].stop();
    (1..4).for_each(|position| nodes[position].wait_for("raft_num_nodes", "3"));
    nodes[0].start();
    nodes.wait_until_ready();
    assert_eq!(nodes[0].cluster_id(), cluster);
    assert_eq!(nodes.client(0).call("GET k"), Value::bulk("v"));
}

#[test]
fn a_node_that_would_bootstrap_again_admits_no_members() {
    for first in ["--init", "--init-now", "--peers 127.0.0.1:PORT"] {
        let nodes = Cluster::plan(2, |position, ports| match position {
            0 => first.replace("PORT", &ports[0].to_string()),
            _ => format!("--join 127.0.0.1:{}", ports[0]),
        })
        .spawned();
        nodes.iter().for_each(|node| node.wait_for_log("admits no members"));
        let refusal = nodes[1].info("raft_join_refusal").unwrap();
        assert!(refusal.contains("--peers") && refusal.contains("RAFT.CLUSTER INIT"), "{refusal}");
        assert_eq!(nodes[0].number::<u64>("raft_num_nodes"), 1);
        let dry_run = |node: &Node| {
            run_tool(&binary(), &format!("node --dry-run --port {} {}", node.port, node.options))
        };
        let (is_valid, text) = dry_run(&nodes[1]);
        assert!(!is_valid && text.contains("admits no members"), "{text}");
        let (is_valid, text) = dry_run(&nodes[0]);
        assert!(is_valid && !text.contains("second"), "{text}");
    }
}

#[test]
fn a_single_node_grows_once_its_file_lists_the_others() {
    let file = Scratch::file("single.conf", "init-now yes\n");
    let mut nodes = Cluster::listed(3, "");
    nodes[0].options = file.to_string();
    nodes[0].start();
    nodes[0].wait_ready();
    assert_eq!(nodes.client(0).call("SET k v"), Value::ok());
    (1..3).for_each(|position| nodes[position].start());
    nodes[1].wait_for_log("admits no members");
    fs::write(&file, format!("peers {}\n", addresses(&nodes.ports()))).unwrap();
    nodes.wait_until_ready();
    nodes[0].stop();
    nodes[0].start();
    nodes.wait_until_ready();
    assert_eq!(nodes.client(0).call("GET k"), Value::bulk("v"));
}

/// The cluster of an earlier version can have such a node, and shrinks to it during an upgrade.
#[test]
fn a_node_with_init_that_has_rejoined_warns_and_admits_members() {
    let mut nodes = Cluster::joining(2, |_| String::new()).started();
    assert_eq!(nodes.client(0).call("SET k v"), Value::ok());
    let line = format!("node --dry-run --init --port {}", nodes[0].port);
    let (is_valid, text) = run_tool(&binary(), &line);
    assert!(is_valid && text.contains("can bootstrap a second"), "{text}");
    nodes[0].options = "--init".to_owned();
    for position in 0..2 {
        nodes[position].stop();
        nodes[position].start();
        nodes.wait_until_ready();
    }
    assert_eq!(nodes.client(1).call("GET k"), Value::bulk("v"));
    nodes[0].wait_for_log("can bootstrap a second");
    let status = run_tool(&binary(), &format!("status --json -p {}", nodes[1].port)).1;
    assert!(status.contains("bootstraps_alone"), "{status}");
}

#[test]
fn a_member_that_would_bootstrap_alone_fails_the_dry_run_but_rejoins() {
    let mut nodes = Cluster::joining(3, |_| String::new()).started();
    assert_eq!(nodes.client(0).call("SET k v"), Value::ok());
    let (port, cluster) = (nodes[0].port, nodes[0].cluster_id());
    let list = format!("--peers 127.0.0.1:{port}");
    for option in ["--init-now", &list] {
        let line = format!("node --dry-run --port {port} {option}");
        let (is_valid, text) = run_tool(&binary(), &line);
        assert!(!is_valid && text.contains("has 3 members") && text.contains("--join"), "{text}");
    }
    for option in ["--init-now", &list] {
        option.clone_into(&mut nodes[0].options);
        nodes[0].stop();
        nodes[0].start();
        nodes.wait_until_ready();
        assert_eq!(nodes[0].cluster_id(), cluster);
        assert_eq!(nodes.client(0).call("GET k"), Value::bulk("v"));
    }
}

#[test]
fn a_node_must_choose_a_mode_if_a_member_is_in_cluster_mode() {
    let mode = |position| format!("--cluster-enabled {}", if position == 2 { "yes" } else { "no" });
    let nodes = Cluster::joining(3, mode).started();
    nodes[0].wait_for_level();
    let status = run_tool(&binary(), &format!("status -p {}", nodes[0].port)).1;
    assert!(status.contains(&format!("is yes on 127.0.0.1:{},", nodes[2].port)), "{status}");
    let line = format!("node --port {} --join 127.0.0.1:{}", free_ports(1), nodes[0].port);
    let evidence = format!("{} is in cluster mode", nodes[2].port);
    for text in [run_tool(&binary(), &format!("{line} --dry-run")).1, refusal(&line)] {
        assert!(text.contains(&evidence) && text.contains("--cluster-enabled yes"), "{text}");
    }
    assert!(run_tool(&binary(), &format!("{line} --dry-run --cluster-enabled no")).0);
}

/// These nodes' names do not contain their client addresses.
#[test]
fn a_node_that_cannot_reach_its_old_cluster_waits_for_an_operator() {
    let name = |position| format!("--name {}", ["red", "green", "blue"][usize::from(position)]);
    let mut nodes = Cluster::joining(3, name).started();
    nodes[0].options += " --init";
    let cluster = nodes[1].cluster_id();
    assert_eq!(nodes.client(1).call("SET k v"), Value::ok());
    nodes[0].kill();
    nodes[0].start();
    let waiting = wait::until("it says who calls", LONG, || who_calls(&nodes));
    // This node may not know the cluster's password.
    assert!(!waiting.contains(&cluster), "{waiting}");
    assert_eq!(nodes[0].cluster_id(), "");
    let refused = nodes.client(0).call("RAFT.CLUSTER INIT").text();
    assert!(refused.starts_with("ERR ") && refused.contains("NOW"), "{refused}");
    let through = format!("RAFT.CLUSTER JOIN 127.0.0.1:{}", nodes[1].port);
    assert_eq!(nodes.client(0).call(&through), Value::ok());
    nodes.wait_until_ready();
    assert_eq!(nodes.client(0).call("GET k"), Value::bulk("v"));
    // The operator may also want another cluster.
    nodes[0].kill();
    nodes[0].start();
    wait::until("it says who calls", LONG, || who_calls(&nodes));
    let created = nodes.client(0).call("RAFT.CLUSTER INIT NOW").text();
    assert!(created.starts_with("OK "), "{created}");
    assert_ne!(created, format!("OK {cluster}"));
    assert_eq!(nodes.client(0).call("GET k"), Value::Null);
    assert_eq!(nodes.client(1).call("GET k"), Value::bulk("v"));
}

fn who_calls(nodes: &Cluster) -> Option<String> {
    let waiting = nodes[0].info("raft_waiting_for")?;
    waiting.contains("lists this node as a member").then_some(waiting)
}

/// The voters die while a new member is receiving their data, leaving it with a partial copy.
#[test]
fn a_member_with_a_partial_snapshot_restarts_without_delaying_others() {
    let mut nodes =
        Cluster::listed(3, "--no-leader-timeout 1s --enable-debug-command local").started();
    let previous = nodes[0].cluster_id();
    nodes.fill(300);
    nodes[2].kill();
    nodes[2].start();
    nodes[2].wait_for_log("receiving a snapshot");
    nodes[0].kill();
    nodes[1].kill();
    assert!(!nodes[2].log().contains("installed the snapshot"), "the test needs more keys");
    wait::until_true("it says why it waits", LONG, || {
        let waiting = nodes[2].info("raft_waiting_for");
        waiting.is_some_and(|waiting| waiting.contains("the rest of the data"))
    });
    nodes[0].start();
    nodes[1].start();
    nodes.wait_until_ready();
    assert_ne!(nodes[2].cluster_id(), previous);
    assert_eq!(nodes.client(2).call("DBSIZE"), 0.into());
    assert_eq!(nodes.client(2).call("SET k v"), Value::ok());
}

#[test]
fn a_node_that_nobody_admits_says_why_and_may_exit() {
    let _permit = permit::light();
    let first = free_ports(3);
    let (port, other, nobody) = (first, first + 1, first + 2);
    let foreign = support::servers::start("redis-server", other, "");
    let line = format!("node --port {port} --join 127.0.0.1:{nobody},127.0.0.1:{other}");
    let node = Process::start(&binary(), &line);
    let reasons =
        format!("127.0.0.1:{nobody}: connection refused; 127.0.0.1:{other}: not a Mayfly node");
    wait::until_true("its reasons", LONG, || {
        let refusal =
            Client::try_connect(port).ok().and_then(|mut it| it.info("raft_join_refusal"));
        refusal.as_deref() == Some(&reasons)
    });
    assert!(node.complaints().contains(&reasons), "{}", node.complaints());
    drop(node);
    drop(foreign);
    wait::until_true("free ports", LONG, || crate::process::is_free(port));
    let line = format!("node --port {port} --join 127.0.0.1:{nobody} --join-attempts 3");
    let mut node = Process::start(&binary(), &line);
    let status = node.wait("it gives up");
    assert_eq!(status.code(), Some(69), "{status}");
    let last = node.complaints().lines().last().unwrap_or_default().to_owned();
    assert!(last.contains("connection refused"), "{last}");
}

/// To the isolated node, all others appear dead. Its advice must not lead to data loss.
#[test]
fn a_single_node_that_is_cut_off_advises_no_recovery() {
    let nodes = Cluster::listed(3, "--no-leader-timeout 1s").started();
    for position in [0, 1] {
        nodes[position].signal(Signal::STOP);
    }
    nodes[2].wait_for("raft_state", "quorum_lost");
    let log = nodes[2].log();
    assert!(log.contains("cut off from them"), "{log}");
    assert!(!log.contains("FORCE-RECOVER"), "{log}");
    for position in [0, 1] {
        nodes[position].signal(Signal::CONT);
    }
    nodes[2].wait_for("raft_state", "up");
}
