//! Requests that crash every node that applies them: a voter survives, recovery skips the request
//! and keeps every acknowledged write, and a retry is refused.
//!
//! `MAYFLY_CRASH_ROUNDS=n` sends each form of crash n times.

use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use crate::client::{Client, Value, try_call};
use crate::cluster::{Cluster, Layout, check_same_digests, on_both_layouts};
use crate::lifecycle::local;
use crate::permit;
use crate::process::binary;
use crate::wait::{self, LONG};
use crate::writers::SetOnDrop;

on_both_layouts!(
    a_panic_is_an_error_and_ends_no_node,
    an_operator_recovers_from_a_crash_and_its_retry_is_refused,
);

fn wait_for_level(port: u16) {
    wait::until_true("the highest level", LONG, || {
        let mut client = Client::connect(port);
        client.info("raft_level") == client.info("raft_level_max")
    });
}

/// Increments `n` through all nodes in turn, and publishes the last acknowledged value.
fn count(ports: &[u16], acknowledged: &AtomicI64, stops: &AtomicBool) {
    for port in ports.iter().cycle().take_while(|_| !stops.load(Ordering::Relaxed)) {
        if let Ok(mut client) = Client::try_connect(*port) {
            for _ in 0..100 {
                let Ok(Value::Integer(value)) = client.try_call("INCR n") else { break };
                let before = acknowledged.swap(value, Ordering::Relaxed);
                assert!(value > before, "{value} after {before}: acknowledged writes are lost");
            }
        }
        wait::rest(Duration::from_millis(1));
    }
}

#[test]
fn a_supervised_cluster_outlives_crashes_with_every_acknowledged_write() {
    let _permit = permit::light();
    let rounds = std::env::var("MAYFLY_CRASH_ROUNDS").ok().map(|it| it.parse::<usize>().unwrap());
    // A long run measures the default timeout.
    let timeout = if rounds.is_some() { "5s" } else { "1s" };
    let options = "--respawn --on-majority-loss recover --enable-debug-command yes";
    let mut local = local::start(3, &format!("{options} --no-leader-timeout {timeout}"));
    let (ports, acknowledged, stops) = (&local.ports, AtomicI64::new(0), AtomicBool::new(false));
    wait_for_level(ports[0]);
    let wait_for_writes = || {
        let before = acknowledged.load(Ordering::Relaxed);
        wait::until_true("writes", LONG, || acknowledged.load(Ordering::Relaxed) > before + 10);
    };
    thread::scope(|scope| {
        let _stop = SetOnDrop(&stops);
        scope.spawn(|| count(ports, &acknowledged, &stops));
        let forms = ["segv", "kill"].iter().cycle().take(2 * rounds.unwrap_or(1));
        for (form, port) in forms.zip(ports.iter().cycle()) {
            for port in ports {
                let is_ready = || try_call(*port, "RAFT.WAIT_READY 1000") == Some(Value::ok());
                wait::until_true("a complete cluster", LONG, is_ready);
            }
            wait_for_writes();
            let (crash, began) = (format!("DEBUG CRASH-IN-APPLY {form}"), Instant::now());
            Client::connect(*port).send_command(&crash);
            // Like an application, this retries until it gets a definite answer.
            wait::until_true("a refusal", LONG, || {
                try_call(*port, &crash).is_some_and(|it| it.text().starts_with("QUARANTINED "))
            });
            wait_for_writes();
            println!("{form}: writes are served again after {:?}", began.elapsed());
            wait::until_true("an empty quarantine", LONG, || {
                matches!(try_call(*port, "RAFT.QUARANTINE CLEAR"), Some(Value::Integer(_)))
            });
        }
    });
    local.kill_supervisor();
}

fn a_panic_is_an_error_and_ends_no_node(layout: Layout) {
    let mut cluster = Cluster::start_with(layout, "--enable-debug-command yes");
    for node in &cluster.nodes {
        wait_for_level(node.port);
    }
    for round in 1..=20 {
        let commands = ["INCR n", "DEBUG CRASH-IN-APPLY panic", "GET n"].map(str::to_owned);
        let replies = cluster.client(round % 3).pipeline(&commands).unwrap();
        assert!(replies[1].text().starts_with("ERR internal error"), "{replies:?}");
        assert_eq!(replies[2], Value::bulk(&round.to_string()));
    }
    check_same_digests(&cluster, &[0, 1, 2]);
    for node in &cluster.nodes {
        assert_eq!(node.info("caught_panics").as_deref(), Some("20"));
        assert!(node.log().contains("caught a panic in DEBUG 'CRASH-IN-APPLY'"), "{}", node.log());
    }
    cluster.check_alive();
}

fn an_operator_recovers_from_a_crash_and_its_retry_is_refused(layout: Layout) {
    crash_and_recover(layout, false);
}

/// With leases, a follower never commits early, so the leader crashes and the client's node lives.
#[test]
fn the_node_that_submitted_a_crash_can_recover_from_it() {
    crash_and_recover(Layout::Folded, true);
}

fn crash_and_recover(layout: Layout, has_leases: bool) {
    let options = "--enable-debug-command yes --no-leader-timeout 1s";
    let mut cluster = Cluster::start_with(layout, options);
    let (leader, followers) = (cluster.leader(), cluster.followers());
    let origin = followers[0];
    wait_for_level(cluster.nodes[origin].port);
    if has_leases {
        assert_eq!(cluster.client(origin).call("CONFIG SET raft.read-leases yes"), Value::ok());
        cluster.nodes[origin].wait_for("raft_read_lease", "held");
    }
    assert_eq!(cluster.client(leader).call("SET k acknowledged"), Value::ok());
    // With one voter down already, whichever node does not try the entry is the last copy.
    cluster.nodes[followers[1]].kill();
    let mut client = cluster.client(origin);
    client.send(b"PING\r\nINCR earlier\r\nDEBUG CRASH-IN-APPLY segv\r\nSET k later\r\n").unwrap();
    let (victim, survivor) = wait::until("the crash", LONG, || {
        let mut pairs = [(leader, origin), (origin, leader)].into_iter();
        pairs.find(|(victim, _)| try_call(cluster.nodes[*victim].port, "PING").is_none())
    });
    assert!(!cluster.nodes[victim].wait("the crash").success());
    assert!(survivor == origin || !has_leases);
    let node = &cluster.nodes[survivor];
    let last = wait::until("a lost quorum", LONG, || node.info("raft_last_log_id"));
    let id = node.info("raft_dbid").unwrap();
    let mut operator = node.client();
    let reply = operator.call(&format!("RAFT.CLUSTER FORCE-RECOVER {id} {last} ACCEPT-DATA-LOSS"));
    assert!(reply.text().starts_with("OK"), "{reply:?}");
    assert_eq!(operator.call("GET k"), Value::bulk("acknowledged"));
    assert_eq!(operator.call("GET earlier"), Value::bulk("1"), "it may have been answered");
    if survivor == origin {
        let replies = [(); 4].map(|()| client.receive().unwrap().text());
        assert!(replies[1..].iter().all(|reply| reply.starts_with("TIMEOUT")), "{replies:?}");
    }

    let request = "DEBUG CRASH-IN-APPLY segv";
    assert!(node.log().contains(&format!("crashes nodes: {request}")), "{}", node.log());
    assert!(node.info("raft_quarantined1").unwrap().ends_with(request));
    let address = format!("127.0.0.1:{}", node.port);
    let status = Command::new(binary()).args(["status", &address]).output().unwrap();
    assert!(String::from_utf8_lossy(&status.stdout).contains(request), "{status:?}");
    assert!(operator.call("DEBUG CRASH-IN-APPLY kill").text().starts_with("NOREPLICAS "));

    // One node replays the log, and the other loads a snapshot.
    let options = format!("{} {options}", layout.option());
    for position in [victim, followers[1]] {
        cluster.restart_through(position, &[survivor], &options);
        wait::until_true("writes", LONG, || {
            try_call(cluster.nodes[position].port, "SET k later") == Some(Value::ok())
        });
        assert!(cluster.client(position).call(request).text().starts_with("QUARANTINED "));
        assert_eq!(operator.call("RAFT.DEBUG COMPACT"), Value::ok());
    }
    assert_eq!(cluster.nodes[followers[1]].info("raft_snapshots_received").as_deref(), Some("1"));
    check_same_digests(&cluster, &[0, 1, 2]);
    assert_eq!(operator.call("RAFT.QUARANTINE CLEAR"), Value::Integer(1));
    cluster.check_alive();
}
