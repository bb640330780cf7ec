//! An idle node sleeps between heartbeats, and its timers still run.

use std::fs;
use std::time::{Duration, Instant};

use crate::client::Value;
use crate::cluster::{Cluster, Layout};
use crate::wait::{self, LONG};

/// How often the threads of a process have gone to sleep.
fn sleeps(pid: u32) -> u64 {
    let of_thread = |task: fs::DirEntry| {
        let status = fs::read_to_string(task.path().join("status")).ok()?;
        let count = status.lines().find_map(|it| it.strip_prefix("voluntary_ctxt_switches:"))?;
        count.trim().parse::<u64>().ok()
    };
    fs::read_dir(format!("/proc/{pid}/task")).unwrap().flatten().filter_map(of_thread).sum()
}

#[test]
fn an_idle_node_skips_ticks_but_not_timeouts_or_elections() {
    let cluster = Cluster::start(Layout::Split);
    let (leader, follower) = (cluster.leader(), cluster.followers()[0]);
    let pid = cluster.nodes[follower].pid();
    // With a tick of 10 ms, its three cores would wake up 300 times a second.
    wait::until_true("the node wakes up rarely", LONG, || {
        let (start, before) = (Instant::now(), sleeps(pid));
        wait::rest(Duration::from_millis(500));
        sleeps(pid).saturating_sub(before) as f64 / start.elapsed().as_secs_f64() < 120.0
    });
    let mut client = cluster.client(follower);
    assert_eq!(client.call("BLPOP empty 0.5"), Value::Null);
    cluster.nodes[leader].pause();
    assert_eq!(client.call("SET key value"), Value::ok());
    cluster.nodes[leader].resume();
}
