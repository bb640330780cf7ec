//! No node applies an entry below the lowest level: older clusters are refused, raised ones come
//! over by snapshot, and a new one starts at that level.

use rustix::process::Signal;
use support::scratch::Scratch;

use crate::client::Value;
use crate::cluster::{Cluster, Node, check_same_digests};
use crate::fleet::Fleet;
use crate::process::{binary, free_ports, refusal, run_tool};
use crate::wait::{self, LONG};
use crate::{check_all, data, releases, wait_for_level};

const HOLD: &str = "--raft.upgrade hold";

/// With this, the last release keeps a new cluster at level 1.
fn start_at_level_1(program: &str, options: &str) -> Fleet {
    let fleet = Fleet::start_with(program, 3, &format!("{HOLD} {options}"));
    fleet.cluster[0].wait_for("raft_level", "1");
    fleet
}

fn release_level(cluster: &Cluster) {
    for node in cluster.iter() {
        assert_eq!(node.client().call("CONFIG SET raft.upgrade auto"), Value::ok());
    }
}

/// Checks that a node with these options fails its dry run and exits, and says what to do.
#[track_caller]
fn check_refused(options: &str, level: usize) {
    let line = format!("node --layout folded --port {} {options}", free_ports(1));
    let dry_run = format!("{line} --dry-run");
    let (dry, started) = std::thread::scope(|scope| {
        let dry = scope.spawn(|| run_tool(&binary(), &dry_run));
        let started = refusal(&line);
        (dry.join().unwrap(), started)
    });
    assert!(!dry.0, "{}", dry.1);
    let level = format!("is at level {level} ");
    for text in [dry.1, started] {
        let phrases = [&level, "0.8 (commit 5a253945)", "rolling restart", "backup"];
        assert!(phrases.iter().all(|it| text.contains(it)), "{text}");
    }
}

/// Checks that no node has been admitted since the bootstrap.
#[track_caller]
fn check_unchanged(cluster: &Cluster) {
    cluster.iter().for_each(|node| assert_eq!(node.number::<usize>("raft_num_nodes"), 3));
}

#[test]
fn a_cluster_below_the_lowest_level_is_refused() {
    let Some(program) = releases::last() else { return };
    let cluster = start_at_level_1(&program, "--raft.snapshot-interval 1").cluster;
    assert_eq!(cluster.client(0).call("SET k v"), Value::ok());
    check_refused(&format!("--join 127.0.0.1:{}", cluster[cluster.followers()[0]].port), 1);
    check_unchanged(&cluster);
    cluster.iter().for_each(|node| node.wait_for("raft_kept_snapshot_keys", "1"));
    let folder = Scratch::folder("old-snapshot");
    let line = format!("backup {folder} --snapshot -p {}", cluster[0].port);
    let (is_saved, text) = run_tool(&binary(), &line);
    assert!(!is_saved && text.contains("taken at level 1; save it with mayfly 0.8"), "{text}");
}

#[test]
fn a_node_waits_for_a_new_cluster_to_reach_the_lowest_level() {
    let Some(program) = releases::last() else { return };
    let cluster = start_at_level_1(&program, "").cluster;
    let mut client = cluster.client(0);
    let mut connections = || client.number::<u64>("total_connections_received");
    let before = connections();
    let node = Node::launch(free_ports(1), &format!("--join 127.0.0.1:{}", cluster[0].port));
    wait::until_true("repeated questions", LONG, || connections() > before + 4);
    check_unchanged(&cluster);
    release_level(&cluster);
    node.wait_ready();
}

/// Raises the cluster, and replaces a follower with the current binary. Returns that node's log.
fn raise_and_join(fleet: &mut Fleet) -> String {
    release_level(&fleet.cluster);
    fleet.cluster.iter().for_each(Node::wait_for_level);
    let leader = &fleet.cluster[fleet.cluster.leader()];
    let kept = leader.number::<i64>("raft_kept_snapshot_index").max(0);
    let compacted = {
        let mut client = leader.client();
        let last = client.number::<i64>("raft_current_index");
        last - client.number::<i64>("raft_log_entries")
    };
    assert!(compacted <= kept, "the leader would send a fresh snapshot anyway");
    let position = fleet.cluster.followers()[0];
    fleet.end_and_start(position, Signal::TERM, &format!("{} {HOLD}", binary()));
    fleet.cluster[position].wait_ready();
    check_same_digests(&fleet.cluster, &fleet.cluster.all());
    fleet.cluster[position].log()
}

#[test]
fn a_log_from_a_lower_level_is_not_replayed() {
    let Some(program) = releases::last() else { return };
    let mut fleet = start_at_level_1(&program, "--raft.snapshot-interval 0");
    // At the lowest level, this script would succeed.
    let script = ["EVAL", "return redis.call('JSON.SET', 'document', '$', '1')", "0"];
    let reply = fleet.cluster.client(0).call_argv(&script.map(str::as_bytes));
    assert!(matches!(reply, Value::Error(_)), "{reply:?}");
    let log = raise_and_join(&mut fleet);
    assert!(log.contains("restored snapshot") && !log.contains("predates"), "{log}");
    for node in fleet.cluster.iter() {
        assert_eq!(node.client().call("EXISTS document"), 0.into());
    }
}

#[test]
fn a_raised_cluster_with_an_old_periodic_snapshot_comes_over_and_back() {
    let Some(program) = releases::last() else { return };
    let mut fleet = start_at_level_1(&program, "--raft.snapshot-interval 1");
    data::write(&mut fleet.cluster.client(0));
    for node in fleet.cluster.iter() {
        let has_data = || node.number::<i64>("raft_kept_snapshot_keys") > 5000;
        wait::until_true("a periodic snapshot", LONG, has_data);
        assert_eq!(node.client().call("CONFIG SET raft.snapshot-interval 1h"), Value::ok());
    }
    let before = data::read(&mut fleet.cluster.client(0));
    let log = raise_and_join(&mut fleet);
    assert!(log.contains("predates level 8"), "{log}");
    fleet.roll(&format!("{} {HOLD}", binary()));
    fleet.roll(&program);
    check_all(&fleet, &before, &[]);
    fleet.roll(&binary());
    wait_for_level(&fleet, true);
    check_all(&fleet, &before, &[]);
}

#[test]
fn the_last_release_replays_the_log_of_a_new_cluster_whose_level_is_held() {
    let Some(program) = releases::last() else { return };
    let mut fleet = Fleet::start_with(&binary(), 3, HOLD);
    let mut client = fleet.cluster.client(0);
    assert_eq!(client.call("JSON.SET document $ 1"), Value::ok());
    client.call("MSET a v b v c v d v e v f v g v h v");
    fleet.end_and_start(2, Signal::TERM, &program);
    fleet.cluster[2].wait_ready();
    assert!(!fleet.cluster[2].log().contains("restored snapshot"));
    check_same_digests(&fleet.cluster, &fleet.cluster.all());
    // The order shows the hash seed.
    let scan = |position| fleet.cluster.client(position).call("SCAN 0 COUNT 100");
    assert_eq!(scan(2), scan(0));
    let created = |position: usize| fleet.cluster[position].info("health_cluster_created_time");
    assert_eq!(created(2), created(0));
}

/// Starts listed nodes, of which the one at `old` runs `program`, and then upgrades that one.
fn bootstrap_with_two_versions(program: &str, old: usize, options: &str) -> Cluster {
    let mut cluster = Cluster::listed(2, &format!("--layout folded {options}"));
    program.clone_into(&mut cluster[old].program);
    let mut cluster = cluster.spawned();
    let reason = format!("another version runs at 127.0.0.1:{}", cluster[old].port);
    cluster[1 - old].wait_for_log(&reason);
    let status = run_tool(&binary(), &format!("status -p {}", cluster[1 - old].port)).1;
    assert!(status.contains(&reason), "{status}");
    // Each round takes 200 ms, and a bootstrap needs two.
    let mut client = cluster.client(1 - old);
    let mut connections = || client.number::<u64>("total_connections_received");
    let before = connections();
    wait::until_true("further rounds", LONG, || connections() > before + 8);
    cluster.iter().for_each(|node| assert_eq!(node.cluster_id(), ""));
    cluster[old].stop();
    cluster[old].program = binary();
    cluster[old].spawn();
    cluster.wait_until_ready();
    cluster
}

#[test]
fn nodes_of_two_versions_do_not_bootstrap_together() {
    let Some(program) = releases::last() else { return };
    let folder = Scratch::folder("two-versions");
    for old in [0, 1] {
        let cluster = bootstrap_with_two_versions(&program, old, "");
        assert_eq!(cluster.client(0).call("SET k v"), Value::ok());
        let (is_saved, text) =
            run_tool(&binary(), &format!("backup {folder}/{old} -p {}", cluster[0].port));
        assert!(is_saved, "{text}");
        let cluster = bootstrap_with_two_versions(&program, old, &format!("--load {folder}/{old}"));
        assert_eq!(cluster.client(0).call("GET k"), Value::bulk("v"));
    }
}

#[test]
fn older_clusters_are_refused() {
    for level in [1, releases::last_level() - 1] {
        let Some(program) = releases::of_level(level) else { return };
        let mut fleet = Fleet::start(&program, 3);
        check_refused(&format!("--join 127.0.0.1:{}", fleet.cluster[0].port), level);
        // A node with a peer list takes another path.
        fleet.end_and_start(2, Signal::TERM, &binary());
        assert!(!fleet.cluster[2].wait("a refusal").success());
        assert!(fleet.cluster[2].log().contains("5a253945"));
        assert!(fleet.cluster[0].number::<usize>("raft_num_nodes") <= 3);
    }
}

#[test]
fn a_cluster_with_an_older_shard_is_refused() {
    let level = releases::last_level() - 1;
    let (Some(old), Some(last)) = (releases::of_level(level), releases::last()) else { return };
    let mut shards = Cluster::plan(2, |position, ports| {
        let (name, seed) = (["a", "b"][position], ports[1 - position]);
        format!(
            "--layout folded --init-now --shard {name} --initial-shards a,b \
             --shard-seeds 127.0.0.1:{seed}"
        )
    });
    (shards[0].program, shards[1].program) = (last, old);
    let shards = shards.spawned();
    shards.iter().for_each(Node::wait_ready);
    let address = format!("127.0.0.1:{}", shards[0].port);
    check_refused(&format!("--join {address}"), level);
    for start in ["--init", "--init-now"] {
        let (port, options) = (free_ports(1), format!("{start} --shard c --shard-seeds {address}"));
        let (passes, text) =
            run_tool(&binary(), &format!("node --port {port} {options} --dry-run"));
        assert!(!passes && text.contains("5a253945"), "{text}");
        let node = Node::launch(port, &options);
        node.wait_for_log("5a253945");
        assert_eq!(shards[0].number::<usize>("shard_count"), 2);
    }
    let (passes, text) =
        run_tool(&binary(), &format!("shard rebalance --yes -p {}", shards[1].port));
    assert!(!passes && text.contains("this tool needs level 8"), "{text}");
    assert_eq!(shards[0].number::<usize>("raft_num_nodes"), 1);
}

#[test]
fn older_nodes_are_refused_at_the_lowest_level() {
    for level in [1, releases::last_level() - 1] {
        let Some(program) = releases::of_level(level) else { return };
        let cluster = Fleet::start_with(&binary(), 3, HOLD).cluster;
        let mut node = Node::plan(free_ports(1), &format!("--join 127.0.0.1:{}", cluster[0].port));
        node.program = program;
        node.spawn();
        node.wait_for_log("start it with a newer release");
        check_unchanged(&cluster);
    }
}

#[test]
fn older_clusters_come_over_through_the_last_release() {
    let (Some(first), Some(last)) = (releases::of_level(1), releases::last()) else { return };
    let mut fleet = Fleet::start(&first, 3);
    data::write(&mut fleet.cluster.client(0));
    let before = data::read(&mut fleet.cluster.client(1));
    for program in [last, binary()] {
        fleet.roll(&program);
        wait_for_level(&fleet, true);
        check_all(&fleet, &before, &[]);
    }
}
