//! A stopping node yields its membership to a restarted process or a differently named node, or
//! leaves for good. It keeps running as long as the cluster depends on it.

use std::time::{Duration, Instant};

use rustix::process::Signal;

use crate::client::{Client, Value};
use crate::cluster::{Cluster, Layout, Node};
use crate::wait::{self, LONG};

/// A stop that waits for no other node takes less than this.
const STOP: Duration = Duration::from_secs(6);

/// Waits until a configuration with so many voters is committed.
fn wait_for_voters(node: &Node, count: u64) {
    node.wait_for("raft_num_voting_nodes", &count.to_string());
    node.wait_ready();
}

/// Three planned restarts without a pause or a probe: each node is stopped as soon as the new
/// process of the previous one has started.
#[test]
fn restarts_upon_restarts_without_a_probe_lose_nothing() {
    let mut nodes = Cluster::listed(3, "").started();
    let cluster = nodes[0].info("raft_dbid");
    let keys: Vec<String> = (0..2_000).map(|key| format!("SET key:{key} {key}")).collect();
    nodes[0].client().pipeline(&keys).unwrap();
    for round in 0..2 {
        for node in nodes.iter_mut() {
            node.signal(Signal::TERM);
            assert!(node.wait("the node stops").success(), "round {round}");
            node.spawn();
        }
    }
    nodes.iter().for_each(Node::wait_ready);
    for node in nodes.iter() {
        assert_eq!(node.info("raft_dbid"), cluster, "the same cluster");
        assert_eq!(node.client().call("DBSIZE"), Value::Integer(2_000));
    }
}

#[test]
fn a_successor_need_not_wait_for_the_slot_of_a_node_that_was_stopped() {
    // A node name whose process may still be alive stays reserved for four election timeouts.
    let mut cluster = Cluster::start_with(Layout::Folded, "--raft.election-timeout 5000");
    let victim = cluster.followers()[0];
    cluster.nodes[victim].stop();
    let began = Instant::now();
    cluster.restart(victim, "--raft.election-timeout 5000");
    cluster.nodes[victim].wait_ready();
    assert!(began.elapsed() < Duration::from_secs(10), "took {:?}", began.elapsed());
}

/// As with pods: each process has a name and an address of its own.
#[test]
fn newcomers_take_the_places_of_nodes_that_were_stopped() {
    let mut cluster = Cluster::start(Layout::Folded);
    assert_eq!(cluster.client(0).call("SET k v"), Value::ok());
    for _ in 0..4 {
        let mut oldest = cluster.nodes.remove(0);
        oldest.stop();
        cluster.add(Layout::Folded.option());
        let newcomer = cluster.nodes.last().unwrap();
        newcomer.wait_ready();
        wait_for_voters(newcomer, 3);
        assert_eq!(newcomer.client().call("GET k"), Value::bulk("v"));
    }
}

#[test]
fn five_shrink_to_three_by_stopping_two() {
    let mut cluster = Cluster::start_many(5, Layout::Folded, "");
    for _ in 0..2 {
        let mut last = cluster.nodes.pop().unwrap();
        last.stop();
    }
    wait_for_voters(&cluster.nodes[0], 3);
    // Three voters are left, so one more may die.
    cluster.nodes.pop().unwrap().kill();
    assert_eq!(cluster.client(0).call("SET k v"), Value::ok());
}

#[test]
fn a_node_that_leaves_is_no_longer_a_member() {
    let mut cluster = Cluster::start(Layout::Folded);
    let mut leaver = cluster.nodes.pop().unwrap();
    leaver.client().send_command("SHUTDOWN LEAVE");
    assert!(leaver.wait("the node stops").success());
    wait_for_voters(&cluster.nodes[0], 2);
    // The option makes the second-to-last node leave the cluster, so that the last keeps a quorum.
    assert_eq!(cluster.client(1).call("CONFIG SET leave-on-terminate yes"), Value::ok());
    let mut leaver = cluster.nodes.pop().unwrap();
    leaver.stop();
    wait_for_voters(&cluster.nodes[0], 1);
    assert_eq!(cluster.client(0).call("SET k v"), Value::ok());
}

/// The next node is asked to stop before the leader has noticed the first one's death.
#[test]
fn a_stop_right_after_a_death_waits_for_the_successor() {
    let mut cluster = Cluster::start_with(Layout::Folded, "--shutdown-timeout 60");
    let (leader, followers) = (cluster.leader(), cluster.followers());
    assert_eq!(cluster.client(leader).call("SET k v"), Value::ok());
    cluster.nodes[followers[0]].kill();
    cluster.nodes[followers[1]].signal(Signal::TERM);
    cluster.restart_through(followers[0], &[leader], "");
    assert!(cluster.nodes[followers[1]].wait("the node stops").success());
    for position in [leader, followers[0]] {
        let mut client = cluster.client(position);
        client.wait_for_reply("GET k", &Value::bulk("v"));
    }
}

#[test]
fn a_node_that_cannot_be_missed_serves_on_until_its_time_is_over() {
    let mut cluster = Cluster::start_with(Layout::Folded, "--shutdown-timeout 3");
    let followers = cluster.followers();
    cluster.nodes[followers[0]].kill();
    let leader = cluster.leader();
    cluster.nodes[leader].wait_for("raft_voters_connected", "no");
    let (asked, mut client) = (Instant::now(), cluster.client(followers[1]));
    cluster.nodes[followers[1]].signal(Signal::TERM);
    cluster.nodes[followers[1]].wait_for_log("delaying shutdown");
    assert_eq!(client.call("INCR n"), Value::Integer(1));
    assert!(cluster.nodes[followers[1]].wait("the node stops").success());
    let took = asked.elapsed();
    assert!((Duration::from_secs(3)..Duration::from_secs(3) + STOP).contains(&took), "{took:?}");
}

/// Two of four nodes are stopped while a third is suspended. Either stop alone would have been
/// safe.
#[test]
fn a_node_without_a_leader_waits_for_others_that_may_live() {
    let mut cluster = Cluster::start_many(4, Layout::Folded, "");
    let leader = cluster.leader();
    assert_eq!(cluster.client(leader).call("SET k v"), Value::ok());
    let followers = cluster.followers();
    let [suspended, first, second] = followers[..] else { panic!("{followers:?}") };
    cluster.nodes[suspended].pause();
    cluster.nodes[first].kill();
    cluster.nodes[second].wait_for("raft_leader_id", "-1");
    cluster.nodes[second].signal(Signal::TERM);
    wait::rest(Duration::from_secs(4));
    assert!(cluster.nodes[second].is_running(), "it waits");
    cluster.nodes[suspended].resume();
    assert!(cluster.nodes[second].wait("the node stops").success());
    for position in [leader, suspended] {
        let mut client = cluster.client(position);
        client.wait_for_reply("GET k", &Value::bulk("v"));
    }
}

/// Sends SIGTERM to all nodes at once. Like a StatefulSet, it starts a node again only after its
/// process has exited, and not before only `serving` are left and have said that they wait.
fn terminate_all(count: u16, serving: usize) {
    let mut nodes = Cluster::listed(count, "--shutdown-timeout 1000").started();
    let (cluster, mut old) = (nodes[0].cluster_id(), (0..usize::from(count)).collect::<Vec<_>>());
    assert_eq!(nodes.client(0).call("SET k v"), Value::ok());
    old.iter().for_each(|position| nodes[*position].signal(Signal::TERM));
    let running = |nodes: &mut Cluster| -> Vec<usize> {
        (0..count.into()).filter(|it| nodes[*it].is_running()).collect()
    };
    let waiting = wait::until("the nodes that wait", LONG, || {
        let left = running(&mut nodes);
        let waits = left.iter().all(|it| nodes[*it].log().contains("delaying shutdown"));
        (left.len() <= serving && waits).then_some(left)
    });
    wait::rest(Duration::from_secs(3));
    assert_eq!((running(&mut nodes), waiting.len()), (waiting.clone(), serving));
    assert_eq!(nodes.client(waiting[0]).call("APPEND k w"), Value::Integer(2));
    while !old.is_empty() {
        let has_exited = || old.iter().position(|it| !nodes[*it].is_running());
        let position = old.remove(wait::until("the next exit", LONG, has_exited));
        assert!(nodes[position].wait("its status").success());
        nodes[position].start();
    }
    nodes.wait_until_ready();
    assert_eq!(nodes[0].cluster_id(), cluster);
    assert_eq!(nodes.client(0).call("GET k"), Value::bulk("vw"));
}

#[test]
fn terminating_all_of_three_nodes_becomes_a_rolling_restart() {
    terminate_all(3, 2);
}

/// After two have exited, the cluster shrinks to three voters and can spare another one.
#[test]
fn terminating_all_of_five_nodes_becomes_a_rolling_restart() {
    terminate_all(5, 2);
}

#[test]
fn terminating_both_of_two_nodes_becomes_a_rolling_restart() {
    terminate_all(2, 1);
}

/// The second node's timeout expires before any replacement has started.
#[test]
fn the_last_copy_waits_for_a_replacement() {
    let mut nodes = Cluster::listed(3, "--shutdown-timeout 1000").started();
    assert_eq!(nodes.client(0).call("SET k v"), Value::ok());
    assert_eq!(nodes.client(1).call("CONFIG SET shutdown-timeout 2"), Value::ok());
    nodes[0].stop();
    nodes[1].stop();
    nodes[2].signal(Signal::TERM);
    nodes[2].wait_for_log("delaying shutdown");
    wait::rest(Duration::from_secs(3));
    assert!(nodes[2].is_running(), "{}", nodes[2].log());
}

#[test]
fn a_deliberate_stop_of_all_nodes_does_not_wait() {
    let ways: [fn(&Cluster, usize); 3] = [
        |nodes, position| nodes.client(position).send_command("SHUTDOWN NOW"),
        |nodes, position| nodes[position].signal(Signal::INT),
        |nodes, position| {
            assert_eq!(nodes.client(position).call("CONFIG SET shutdown-timeout 0"), Value::ok());
            nodes[position].signal(Signal::TERM);
        },
    ];
    let mut nodes = Cluster::listed(3, "--shutdown-timeout 1000");
    for stop in ways {
        nodes.start_all();
        (0..3).for_each(|position| stop(&nodes, position));
        assert!((0..3).all(|position| nodes[position].wait("its exit").success()));
    }
}

#[test]
fn commands_of_the_leader_work_at_any_node() {
    let cluster = Cluster::start(Layout::Folded);
    let followers = cluster.followers();
    let ids: Vec<u64> = cluster.nodes.iter().map(Node::id).collect();
    let mut admin = cluster.client(followers[0]);
    let target = ids[followers[1]];
    assert_eq!(admin.call(&format!("RAFT.TRANSFER_LEADER {target}")), Value::ok());
    assert_eq!(cluster.leader(), followers[1]);
    let unknown = Value::Error("ERR node id does not exist".to_owned());
    wait::until_true("the new leader is known", LONG, || {
        admin.call("RAFT.NODE REMOVE 4711") == unknown
    });
    let earlier = (0..3).find(|position| !followers.contains(position)).unwrap();
    assert_eq!(admin.call(&format!("RAFT.NODE REMOVE {}", ids[earlier])), Value::ok());
    wait_for_voters(&cluster.nodes[followers[0]], 2);
}

/// Clients repeatedly block on a healthy node while other nodes die and are replaced.
#[test]
fn a_wait_that_times_out_does_not_report_replaced_members() {
    const CLIENTS: usize = 20;
    let mut cluster = Cluster::start(Layout::Folded);
    let leader = cluster.leader();
    let victims = cluster.followers();
    let port = cluster.nodes[leader].port;
    let done = std::sync::atomic::AtomicBool::new(false);
    std::thread::scope(|scope| {
        let _end = crate::writers::SetOnDrop(&done);
        for number in 0..CLIENTS {
            let done = &done;
            scope.spawn(move || {
                let mut client = Client::connect(port);
                while !done.load(std::sync::atomic::Ordering::Relaxed) {
                    // Stagger the timeouts, so that some coincide with the membership change.
                    let reply = client.call(&format!("BRPOP q 0.0{}", 11 + 4 * number));
                    assert_eq!(reply, Value::Null);
                }
            });
        }
        for round in 0..6 {
            let victim = victims[round % 2];
            cluster.nodes[victim].kill();
            cluster.restart(victim, Layout::Folded.option());
            cluster.nodes[victim].wait_ready();
        }
    });
}

#[test]
fn a_voter_that_was_killed_leaves_its_place_after_a_while() {
    let options = "--silent-voter-timeout 2s";
    let mut cluster = Cluster::start_with(Layout::Folded, options);
    cluster.nodes.pop().unwrap().kill();
    cluster.add(options);
    wait_for_voters(&cluster.nodes[0], 3);
    let voters = |node: &Node| node.info("raft_voters_connected");
    wait::until_true("all voters live", LONG, || {
        cluster.nodes.iter().all(|node| voters(node).as_deref() == Some("yes"))
    });
}
