//! Log compaction, and members that need compacted entries.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use rustix::process::Signal;

use crate::client::{Client, Value};
use crate::cluster::{Cluster, Layout, digest, on_both_layouts, on_one_layout};
use crate::permit;
use crate::process::peak_memory;
use crate::wait::{self, LONG};
use crate::writers::{SetOnDrop, alongside};

pub use crate::cluster::check_same_digests;

on_both_layouts!(
    a_fresh_process_gets_a_snapshot_and_serves_everything,
    a_paused_follower_does_not_pin_the_log_and_gets_a_snapshot,
    a_newcomer_loads_while_clients_write,
    a_newcomer_loads_while_a_large_value_changes,
    two_newcomers_load_at_once,
    a_leader_that_dies_while_it_sends_a_snapshot_leaves_it_to_the_next,
    a_member_that_stops_reading_its_snapshot_costs_no_memory,
    logs_are_short_while_all_keep_up_and_grow_for_a_member_that_is_away,
);

on_one_layout!(
    a_log_compacted_on_request_is_no_obstacle_to_a_newcomer,
    a_log_is_bounded_by_entries_too,
    a_node_rejoins_while_a_queue_with_most_of_the_data_is_in_use,
    long_keys_and_odd_rules_reach_a_newcomer_at_linear_size,
);

/// A log much smaller than the data, but several times larger than one event-loop iteration's
/// entries.
const SMALL_LOG: &str = "--raft.log-max-cache-size 1mb --raft.append-req-max-size 256kb";

/// The long timeout prevents elections, even if the leader gets little CPU time.
const STEADY: &str = "--raft.election-timeout 10000";

/// The largest log of these tests: the limit, one batch, and entries that are not applied yet.
const LOG_BYTES_MAX: u64 = (1 << 20) + (1 << 20) + (1 << 20);

fn log_bytes(cluster: &Cluster, node: usize) -> u64 {
    cluster.nodes[node].number("raft_cache_memory_size")
}

fn check_logs(cluster: &Cluster, nodes: &[usize]) {
    for node in nodes {
        let bytes = log_bytes(cluster, *node);
        assert!(bytes <= LOG_BYTES_MAX, "the log of node {node} has {bytes} bytes");
    }
}

/// Writes values of every type, about `megabytes` together, and checks the logs of `nodes` on the
/// way.
fn fill(cluster: &Cluster, through: usize, megabytes: usize, nodes: &[usize]) {
    let mut client = cluster.client(through);
    let value = "v".repeat(500);
    for round in 0..megabytes {
        let commands: Vec<String> = (round * 300..round * 300 + 300)
            .flat_map(|number| {
                let key = number % 40;
                [
                    format!("SET string{number} {value}"),
                    format!("SET brief{number} {number} PX 86400000"),
                    format!("RPUSH list{key} {number}{value}"),
                    format!("SADD set{key} {number}{value}"),
                    format!("HSET hash{key} {number} {value}"),
                    format!("ZADD zset{key} {number} {number}{value}"),
                    format!("XADD stream{key} * field {value}"),
                ]
            })
            .collect();
        for reply in client.pipeline(&commands).unwrap() {
            assert!(!matches!(reply, Value::Error(_)), "{reply:?}");
        }
        check_logs(cluster, nodes);
    }
}

/// Reads the data through one node.
fn read_all(client: &mut Client) -> Vec<Value> {
    let mut commands = vec!["DBSIZE".to_owned()];
    for key in 0..40 {
        commands.extend([
            format!("GET string{}", key * 31),
            format!("GET brief{}", key * 17),
            format!("LRANGE list{key} 0 -1"),
            format!("SSCAN set{key} 0 COUNT 100"),
            format!("HSCAN hash{key} 0 COUNT 100"),
            format!("ZRANGE zset{key} 0 -1 WITHSCORES"),
            format!("XRANGE stream{key} - +"),
        ]);
    }
    commands.push("SCAN 0 COUNT 1000".to_owned());
    client.pipeline(&commands).unwrap()
}

fn check_same_data(cluster: &Cluster) {
    let expected = read_all(&mut cluster.client(cluster.leader()));
    for node in 0..cluster.nodes.len() {
        let read = read_all(&mut cluster.client(node));
        // The values are long, so the message only says which one differs.
        let differs = expected.iter().zip(&read).position(|(a, b)| a != b);
        assert_eq!(differs, None, "node {node} reads otherwise");
    }
    check_same_digests(cluster, &(0..cluster.nodes.len()).collect::<Vec<_>>());
}

fn a_fresh_process_gets_a_snapshot_and_serves_everything(layout: Layout) {
    let _permit = permit::heavy();
    let mut cluster = Cluster::start_with(layout, SMALL_LOG);
    let victim = cluster.followers()[0];
    fill(&cluster, victim, 50, &[0, 1, 2]);
    cluster.nodes[victim].kill();
    cluster.restart(victim, &format!("{} {SMALL_LOG}", layout.option()));
    cluster.wait_until_complete();
    assert_eq!(cluster[victim].number::<u64>("raft_snapshots_received"), 1);
    // On a slow machine the leader may have changed since the snapshot.
    let last = cluster[victim].number::<u64>("raft_snapshot_last_idx");
    let made_it = |node: usize| {
        cluster[node].number::<u64>("raft_snapshots_created") > 0
            && cluster[node].number::<u64>("raft_snapshot_last_idx") == last
    };
    assert!((0..3).any(|node| node != victim && made_it(node)), "who made the snapshot?");
    check_same_data(&cluster);
    fill(&cluster, victim, 5, &[0, 1, 2]);
    check_same_data(&cluster);
    assert_eq!(cluster[victim].number::<u64>("raft_snapshots_received"), 1);
    cluster.check_alive();
}

fn a_paused_follower_does_not_pin_the_log_and_gets_a_snapshot(layout: Layout) {
    let _permit = permit::heavy();
    let mut cluster = Cluster::start_with(layout, SMALL_LOG);
    let leader = cluster.leader();
    let [still, other] = cluster.followers()[..] else { panic!("three nodes") };
    cluster.nodes[still].signal(Signal::STOP);
    // Exceed the follower's in-flight window, so that it needs entries that have been compacted.
    fill(&cluster, other, 90, &[leader, other]);
    assert_eq!(
        cluster[leader].number::<u64>("raft_snapshots_created"),
        0,
        "none for who is not heard"
    );
    cluster.nodes[still].signal(Signal::CONT);
    wait::until_true("a snapshot", LONG, || {
        cluster[still].number::<u64>("raft_snapshots_received") > 0
    });
    check_same_data(&cluster);
    check_logs(&cluster, &[0, 1, 2]);
    cluster.check_alive();
}

fn a_log_compacted_on_request_is_no_obstacle_to_a_newcomer(layout: Layout) {
    let mut cluster = Cluster::start(layout);
    let victim = cluster.followers()[0];
    // Small compared with the default log size.
    fill(&cluster, victim, 3, &[]);
    for node in 0..3 {
        wait::until_true("an empty log", LONG, || {
            assert_eq!(cluster.client(node).call("RAFT.DEBUG COMPACT"), Value::ok());
            cluster[node].number::<u64>("raft_log_entries") == 0
        });
    }
    cluster.nodes[victim].kill();
    cluster.restart(victim, layout.option());
    cluster.wait_until_complete();
    assert_eq!(cluster[victim].number::<u64>("raft_snapshots_received"), 1);
    check_same_data(&cluster);
    cluster.check_alive();
}

/// Changes, removes and recreates values of every type until told to stop. Returns the number of
/// its rounds, which it also counts in a key of its own.
fn change_all(cluster: &Cluster, through: usize, stop: &AtomicBool) -> i64 {
    let mut client = cluster.client(through);
    let mut rounds = 0;
    while !stop.load(Ordering::Relaxed) {
        let n = rounds % 9000;
        let key = rounds % 40;
        let commands = [
            format!("INCR counter{through}"),
            format!("SET string{n} {rounds}"),
            format!("APPEND string{} +", n + 1),
            format!("DEL string{}", n + 2),
            format!("RENAME brief{n} moved{n}"),
            format!("PEXPIRE brief{} 5", n + 1),
            format!("RPOPLPUSH list{key} list{}", (key + 1) % 40),
            format!("SREM set{key} 1 2 3"),
            format!("HSET hash{key} {rounds} changed"),
            format!("ZPOPMIN zset{key} 2"),
            format!("XADD stream{key} * field {rounds}"),
            format!("DEL hash{}", (key + 7) % 40),
            format!("SET fresh{rounds} {rounds}"),
        ];
        let replies = client.pipeline(&commands).expect("the connection lives");
        rounds += 1;
        assert_eq!(replies[0], Value::Integer(rounds), "no command is lost or runs twice");
    }
    rounds
}

/// Lets clients of `through` change everything while `event` happens, and checks their counters.
fn while_clients_write(cluster: &Cluster, through: &[usize], event: impl FnOnce()) {
    let stop = AtomicBool::new(false);
    let rounds = alongside(&stop, through, |node| change_all(cluster, *node, &stop), event);
    for (node, rounds) in through.iter().zip(rounds) {
        let counter = cluster.client(*node).call(&format!("GET counter{node}"));
        assert_eq!(counter, Value::bulk(&rounds.to_string()));
    }
    // Expired keys are removed by separate log entries; wait for those.
    let index = || digest(&mut cluster.client(through[0])).0;
    wait::until_true("nothing left to expire", LONG, || index() == index());
}

fn a_newcomer_loads_while_clients_write(layout: Layout) {
    let _permit = permit::heavy();
    let mut cluster = Cluster::start_with(layout, SMALL_LOG);
    let victim = cluster.followers()[0];
    let others = [(victim + 1) % 3, (victim + 2) % 3];
    fill(&cluster, victim, 30, &[]);
    cluster.nodes[victim].kill();
    cluster.restart(victim, &format!("{} {SMALL_LOG}", layout.option()));
    while_clients_write(&cluster, &others, || {
        wait::until_true("a voter again", LONG, || {
            cluster.nodes[victim].info("raft_num_voting_nodes").as_deref() == Some("3")
                && cluster.nodes[victim].info("raft_is_voting").as_deref() == Some("yes")
        });
    });
    cluster.wait_until_complete();
    assert!(cluster[victim].number::<u64>("raft_snapshots_received") > 0);
    check_same_data(&cluster);
    cluster.check_alive();
}

/// Every snapshot has to copy the value.
fn a_newcomer_loads_while_a_large_value_changes(layout: Layout) {
    let _permit = permit::heavy();
    let mut cluster = Cluster::start_with(layout, SMALL_LOG);
    let victim = cluster.followers()[0];
    let other = cluster.followers()[1];
    fill(&cluster, victim, 5, &[]);
    let mut client = cluster.client(other);
    assert_eq!(client.call("SETRANGE huge 50000000 x"), Value::Integer(50_000_001));
    cluster.nodes[victim].kill();
    let stop = AtomicBool::new(false);
    thread::scope(|scope| {
        let stop_at_end = SetOnDrop(&stop);
        scope.spawn(|| {
            let mut changes = 0;
            while !stop.load(Ordering::Relaxed) {
                client.call(&format!("SETRANGE huge {changes} y"));
                changes += 1;
            }
        });
        cluster.restart(victim, &format!("{} {SMALL_LOG}", layout.option()));
        cluster.nodes[victim].wait_for("raft_is_voting", "yes");
        drop(stop_at_end);
    });
    cluster.wait_until_complete();
    let created = cluster[cluster.leader()].number::<u64>("raft_snapshots_created");
    assert!((1..4).contains(&created), "{created} snapshots were begun for one member");
    check_same_data(&cluster);
    cluster.check_alive();
}

/// The leader has no room for a copy of the queue.
fn a_node_rejoins_while_a_queue_with_most_of_the_data_is_in_use(layout: Layout) {
    let _permit = permit::heavy();
    let options = format!("{SMALL_LOG} --memory-limit 256mb --maxmemory 128mb");
    let mut cluster = Cluster::start_with(layout, &options);
    let victim = cluster.followers()[0];
    let mut client = cluster.client(cluster.leader());
    let job = format!(" {}", "j".repeat(4000));
    let push = format!("EVAL return(redis.call('RPUSH','queue'{})) 0{job}", ",ARGV[1]".repeat(50));
    (1..=500).for_each(|round| assert_eq!(client.call(&push), Value::Integer(50 * round)));
    cluster.nodes[victim].kill();
    cluster.restart(victim, &format!("{} {options}", layout.option()));
    wait::until_true("a voter again", LONG, || {
        client.call(&format!("RPUSH queue{job}"));
        client.call("LPOP queue");
        cluster.nodes[victim].info("raft_is_voting").as_deref() == Some("yes")
    });
    cluster.wait_until_complete();
    assert!(cluster[victim].number::<u64>("raft_snapshots_received") > 0);
    assert_eq!(cluster.client(victim).call("LLEN queue"), Value::Integer(25_000));
    cluster.check_alive();
}

fn two_newcomers_load_at_once(layout: Layout) {
    let _permit = permit::heavy();
    let mut cluster = Cluster::start_with(layout, SMALL_LOG);
    fill(&cluster, 0, 20, &[]);
    for _ in 0..2 {
        cluster.add(&format!("{} {SMALL_LOG}", layout.option()));
    }
    while_clients_write(&cluster, &[1], || {
        for node in 3..5 {
            cluster.nodes[node].wait_for("raft_num_voting_nodes", "5");
        }
    });
    for node in 3..5 {
        assert!(cluster[node].number::<u64>("raft_snapshots_received") > 0);
    }
    check_same_data(&cluster);
    cluster.check_alive();
}

fn in_progress(cluster: &Cluster, node: usize) -> bool {
    cluster.nodes[node].info("raft_snapshot_in_progress").as_deref() == Some("yes")
}

/// Pauses a follower until the log has dropped entries that it needs. Returns its position, the
/// leader's and that of the third node.
fn leave_behind(cluster: &Cluster) -> (usize, usize, usize) {
    let leader = cluster.leader();
    let [still, other] = cluster.followers()[..] else { panic!("three nodes") };
    cluster.nodes[still].signal(Signal::STOP);
    // Exceed the follower's in-flight window.
    fill(cluster, other, 80, &[leader, other]);
    (still, leader, other)
}

fn a_leader_that_dies_while_it_sends_a_snapshot_leaves_it_to_the_next(layout: Layout) {
    let _permit = permit::heavy();
    let mut cluster = Cluster::start_with(layout, &format!("{SMALL_LOG} {STEADY}"));
    let (still, leader, other) = leave_behind(&cluster);
    cluster.nodes[still].signal(Signal::CONT);
    wait::until_true("a transfer", LONG, || in_progress(&cluster, leader));
    cluster.nodes[leader].kill();
    cluster.nodes[other].wait_for("raft_role", "leader");
    wait::until_true("a snapshot", LONG, || {
        cluster[still].number::<u64>("raft_snapshots_received") > 0
    });
    check_same_digests(&cluster, &[still, other]);
    assert_eq!(cluster.client(still).call("INCR counter"), Value::Integer(1));
    // `restart` joins through the other nodes, which run.
    cluster.restart(leader, &format!("{} {SMALL_LOG} {STEADY}", layout.option()));
    cluster.wait_until_complete();
    check_same_data(&cluster);
    cluster.check_alive();
}

fn a_member_that_stops_reading_its_snapshot_costs_no_memory(layout: Layout) {
    let _permit = permit::heavy();
    let mut cluster = Cluster::start_with(layout, &format!("{SMALL_LOG} {STEADY}"));
    let (still, leader, other) = leave_behind(&cluster);
    let before = peak_memory(cluster.nodes[leader].pid());
    cluster.nodes[still].signal(Signal::CONT);
    wait::until_true("a transfer", LONG, || in_progress(&cluster, leader));
    cluster.nodes[still].signal(Signal::STOP);
    // The snapshot is 80 MB. The leader buffers only the transfer window, and compacts its log once
    // it stops waiting.
    let after = peak_memory(cluster.nodes[leader].pid());
    assert!(after < before + (30 << 20), "the leader grew from {before} to {after} bytes");
    wait::until_true("an end of the transfer", LONG, || !in_progress(&cluster, leader));
    fill(&cluster, other, 2, &[other]);
    wait::until_true("a short log", LONG, || log_bytes(&cluster, leader) <= LOG_BYTES_MAX);
    cluster.nodes[still].signal(Signal::CONT);
    wait::until_true("a snapshot", LONG, || {
        cluster[still].number::<u64>("raft_snapshots_received") > 0
    });
    check_same_data(&cluster);
    cluster.check_alive();
}

fn a_log_is_bounded_by_entries_too(layout: Layout) {
    let mut cluster = Cluster::start_with(layout, &format!("--raft.log-max-entries 100 {STEADY}"));
    let mut client = cluster.client(cluster.followers()[0]);
    let check = |max: u64| {
        for node in 0..3 {
            // A node outside the quorum may lag, and keeps the entries that it has not applied yet.
            wait::until_true(&format!("at most {max} entries in node {node}"), LONG, || {
                cluster[node].number::<u64>("raft_log_entries") <= max
            });
        }
    };
    for round in 0..500 {
        assert_eq!(client.call(&format!("SET key{} {round}", round % 50)), Value::ok());
        if round % 100 == 0 {
            // The limit, a quarter of it until the next check of the log, and entries in flight.
            check(100 + 25 + 20);
        }
    }
    assert!(cluster[0].number::<u64>("raft_current_index") > 500);
    for node in 0..3 {
        assert_eq!(cluster.client(node).call("CONFIG SET raft.log-max-entries 10"), Value::ok());
    }
    for round in 0..50 {
        assert_eq!(client.call(&format!("SET key{round} again")), Value::ok());
    }
    check(10 + 5 + 20);
    check_same_digests(&cluster, &[0, 1, 2]);
    cluster.check_alive();
}

fn logs_are_short_while_all_keep_up_and_grow_for_a_member_that_is_away(layout: Layout) {
    let _permit = permit::heavy();
    let cluster = Cluster::start_with(layout, STEADY);
    let (leader, followers) = (cluster.leader(), cluster.followers());
    let wait_for_short_logs = || {
        let is_short = |node| log_bytes(&cluster, node) < 3 << 20;
        wait::until_true("short logs", LONG, || (0..3).all(is_short));
    };
    fill(&cluster, leader, 8, &[]);
    wait_for_short_logs();
    cluster.nodes[followers[0]].pause();
    fill(&cluster, followers[1], 8, &[]);
    assert!(log_bytes(&cluster, followers[1]) > 6 << 20, "a next leader would need it, too");
    cluster.nodes[followers[0]].resume();
    wait_for_short_logs();
    assert_eq!(cluster[followers[0]].number::<u64>("raft_snapshots_received"), 0);
    check_same_data(&cluster);
}

fn long_keys_and_odd_rules_reach_a_newcomer_at_linear_size(layout: Layout) {
    let mut cluster = Cluster::start(layout);
    let (leader, follower) = (cluster.leader(), cluster.followers()[0]);
    let mut client = cluster.client(leader);
    let push = format!("RPUSH {}{}", "k".repeat(300_000), " element".repeat(500));
    assert_eq!(client.call(&push), Value::Integer(500));
    let user: [&[u8]; 6] = [b"ACL", b"SETUSER", b"app", b"~*", b"+select|0 +get", b"+echo|0 1"];
    assert_eq!(client.call_argv(&user), Value::ok());
    assert_eq!(client.call("RAFT.DEBUG COMPACT"), Value::ok());
    cluster.nodes[follower].kill();
    cluster.restart(follower, layout.option());
    cluster.nodes[follower].wait_ready();
    check_same_digests(&cluster, &[leader, follower]);
    let denial = cluster.client(follower).call("ACL DRYRUN app GET k");
    assert!(denial.text().contains("no permissions"), "{denial:?}");
    let size = |node: usize| cluster.nodes[node].info("raft_snapshot_size").unwrap();
    let bytes: usize = size(follower).parse().unwrap();
    assert!((300_000..700_000).contains(&bytes), "{bytes}");
}
