//! Rolling restarts of a large dataset under load, with weak or no readiness checks. Each new
//! process takes seconds to load its snapshot, and no data is lost meanwhile.
//!
//! `MAYFLY_ROLLING_KEYS` sets the number of keys. The default is 3 million, or a tenth of that
//! unless `MAYFLY_BIN` is a release build.

use std::time::{Duration, Instant};

use rustix::process::Signal;

use crate::client::Value;
use crate::cluster::{Cluster, Layout};
use crate::permit;
use crate::process::{run_tool, variable};
use crate::wait::{self, LONG};
use crate::writers::{Nodes, check};

/// PING is the usual probe of containers.
#[test]
fn a_full_cluster_is_restarted_by_who_looks_at_ping_only() {
    restart_full_cluster(|port| {
        let ping = format!("-p {port} ping");
        wait::until_true("PONG", 2 * LONG, || {
            wait::rest(Duration::from_millis(100));
            run_tool("redis-cli", &ping).1.trim() == "PONG"
        });
    });
}

#[test]
fn a_full_cluster_is_restarted_by_who_looks_at_nothing() {
    restart_full_cluster(|_| wait::rest(Duration::from_millis(500)));
}

/// Stops and starts each node. `pause` waits between a start and the next stop.
fn restart_full_cluster(pause: impl Fn(u16)) {
    let _permit = permit::whole_machine();
    let usual = if std::env::var("MAYFLY_BIN").is_ok() { 3_000_000 } else { 300_000 };
    let keys = variable::<usize>("MAYFLY_ROLLING_KEYS").unwrap_or(usual);
    let options = "--enable-debug-command local";
    let mut cluster = Cluster::start_with(Layout::Folded, options);
    let began = Instant::now();
    let mut client = cluster.client(0);
    for part in 0..keys / 10_000 {
        let fill = format!("DEBUG POPULATE 10000 part{part} 40");
        assert_eq!(client.call(&fill), Value::ok());
    }
    cluster.nodes.iter().for_each(|node| node.wait_ready());
    println!("{keys} keys after {:?}", began.elapsed());
    let nodes = Nodes::of(&cluster, 3);
    let results = nodes.work_during(|| {
        for victim in [2, 1, 0] {
            nodes.end(&mut cluster, victim, Signal::TERM);
            cluster.restart(victim, options);
            pause(cluster.nodes[victim].port);
            println!("node {victim} is back after {:?}", began.elapsed());
        }
        cluster.nodes.iter().for_each(|node| node.wait_ready());
    });
    println!("restarted after {:?}", began.elapsed());
    for node in &cluster.nodes {
        let mut client = node.client();
        check(&mut client, &results);
        for part in (0..keys / 10_000).step_by(7) {
            let value = client.call(&format!("STRLEN part{part}:9999"));
            assert_eq!(value, Value::Integer(40), "part {part} at {}", node.port);
        }
        let held = client.call("DBSIZE").text().parse::<usize>().unwrap();
        assert!(held >= keys, "{held} keys at {}", node.port);
    }
}
