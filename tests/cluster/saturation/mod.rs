//! Load makes a healthy cluster slower, never wrong. These are the cases that [`crate::scenarios`]
//! lacks: shards and slow requests.
//!
//! Each [`Phase`] saturates first the leader and then a follower, for longer than any timeout.
//! Meanwhile every node serves a job queue, subscribers and the command table's samples.

mod clients;
mod slow_requests;

use std::thread;
use std::time::{Duration, Instant};

use support::shards::Shards;

use self::clients::{Load, Phase};
use crate::cluster::{Cluster, Node, check_same_digests};
use crate::permit;
use crate::process::variable;
use crate::wait::{self, LONG};

permit::exclusive!(
    slow_scripts_with_leases,
    two_split_shards,
    two_shards_that_forward_to_each_other,
);

/// Requests would time out after 1.6 s, and a lag of 2 s would make a node stale.
const OPTIONS: &str = "--no-leader-timeout 1000 --busy-reply-threshold 1000 --memory-limit 1gb \
                       --script-max-instructions 1000000000000 --raft.log-max-cache-size 16mb";

/// The log's limit, and the batches that the clients can have in flight.
const LOG_BYTES_MAX: u64 = 64 << 20;

const REACTIONS: &[&str] =
    &["transferring leadership", "too slow", "far behind", "restored snapshot"];

const PHASES: &[Phase] = &[Phase::Apply, Phase::Raft, Phase::Net, Phase::SlowRequests];

/// Takes clusters, each with the hash tag for its clients, and whether to load the leader in each
/// round of a phase.
fn saturate(clusters: &[(&Cluster, String)], phases: &[Phase], rounds: &[bool]) {
    let seconds = Duration::from_secs(variable("MAYFLY_SATURATION_SECONDS").unwrap_or(3));
    let nodes = || clusters.iter().flat_map(|(cluster, _)| cluster.iter());
    nodes().for_each(Node::wait_for_level);
    let terms: Vec<_> = nodes().map(Node::term).collect();
    for &phase in phases {
        for &on_leader in rounds {
            println!("{phase:?}, on the leader: {on_leader}");
            thread::scope(|scope| {
                for (cluster, tag) in clusters {
                    let target = if on_leader { cluster.leader() } else { cluster.followers()[0] };
                    let load = Load::new(cluster.ports(), tag, Instant::now() + seconds);
                    scope.spawn(move || load.run(phase, target));
                }
                nodes().for_each(|node| _ = scope.spawn(|| watch_log(node, seconds)));
            });
            clusters.iter().for_each(|(cluster, _)| wait_for_engines(cluster));
            assert_eq!(nodes().map(Node::term).collect::<Vec<_>>(), terms);
            for line in nodes().map(Node::log).collect::<String>().lines() {
                let is_reaction = REACTIONS.iter().any(|it| line.contains(it));
                assert!(!is_reaction, "{phase:?}, on the leader: {on_leader}: {line}");
            }
        }
    }
    clusters.iter().for_each(|(cluster, _)| check_same_digests(cluster, &cluster.all()));
}

/// Followers run a slow script after their leader, and a forwarded request does not wait for them.
fn wait_for_engines(cluster: &Cluster) {
    let applied = |node: &Node| node.info("raft_last_applied_index")?.parse::<u64>().ok();
    let all = || cluster.iter().map(applied).collect::<Option<Vec<_>>>();
    let last = wait::until("no BUSY", 4 * LONG, || all()?.into_iter().max());
    wait::until("the same entries", 4 * LONG, || all()?.into_iter().min().filter(|it| *it >= last));
}

fn watch_log(node: &Node, time: Duration) {
    let began = Instant::now();
    while began.elapsed() < time {
        // INFO gets BUSY during a slow script.
        let bytes: u64 = node.info("raft_cache_memory_size").map_or(0, |it| it.parse().unwrap());
        assert!(bytes < LOG_BYTES_MAX, "the log has {bytes} bytes");
        wait::rest(Duration::from_millis(200));
    }
}

fn slow_scripts_with_leases() {
    let options = format!("{OPTIONS} --layout split --raft.read-leases auto");
    let cluster = Cluster::listed(3, &options).started();
    saturate(&[(&cluster, "tag".to_owned())], &[Phase::SlowRequests], &[true, false]);
}

fn two_split_shards() {
    let all = Shards::start_with(2, 3, &format!("{OPTIONS} --layout split"));
    // The shards take turns. Saturated together, their nodes would starve each other of CPU.
    for (at, on_leader) in [(0, true), (1, false)] {
        let tag = all.key_in(at).replace(['{', '}'], "");
        saturate(&[(&all.shards[at], tag)], PHASES, &[on_leader]);
    }
}

fn two_shards_that_forward_to_each_other() {
    let options = format!("{OPTIONS} --layout split --plain-clients yes --spread-databases 0");
    let all = Shards::start_with(2, 3, &options);
    saturate(&[0, 1].map(|at| (&all.shards[at], all.key_in(1 - at))), PHASES, &[true]);
}
