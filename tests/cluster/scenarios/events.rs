//! What happens to a cluster while the applications run.

use std::time::Duration;

use rustix::process::Signal;
use support::rng::Rng;

use super::applications::{CACHED, report};
use super::backups::{back_up, flush_and_restore, flush_and_undo, stop_and_cold_start};
use super::connection::Connection;
use super::endpoints::User;
use super::fleet::{Fleet, NO_LEADER_TIMEOUT};
use super::loads::Load;
use crate::process::{PEER_PORT_OFFSET, binary, run_tool};
use crate::wait;

pub struct Event {
    pub name: &'static str,
    /// Leaves all nodes running, but need not wait for them.
    pub run: fn(&mut Fleet, &mut Rng),
    pub start: Start,
    pub may_change_leader: bool,
    pub has_surges: bool,
    /// It forbids any reaction to slowness, so no other test may take the CPUs meanwhile.
    pub is_exclusive: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Start {
    /// It comes first, and the cluster is bootstrapped with the last release.
    FromLastRelease,
    Anywhere,
    /// It leaves the nodes with a folder to load, which later events would outdate.
    Last,
}

const fn event(name: &'static str, run: fn(&mut Fleet, &mut Rng)) -> Event {
    Event {
        name,
        run,
        start: Start::Anywhere,
        may_change_leader: false,
        has_surges: true,
        is_exclusive: false,
    }
}

pub const EVENTS: &[Event] = &[
    // The last release is built without optimisation, and has bugs of its own under load.
    Event {
        has_surges: false,
        start: Start::FromLastRelease,
        may_change_leader: true,
        ..event("upgrade", upgrade)
    },
    event("password", change_passwords),
    Event { may_change_leader: true, ..event("kill", kill) },
    event("backup", back_up),
    Event { may_change_leader: true, ..event("freeze", freeze) },
    event("narrow_join", join_over_a_narrow_link),
    Event { is_exclusive: true, ..event("saturation", saturate) },
    event("overflow", overflow),
    // The script may need the memory of slow clients.
    Event { has_surges: false, ..event("runaway_script", run_away_in_a_script) },
    Event { may_change_leader: true, ..event("rolling_restart", restart_all) },
    event("restore", flush_and_restore),
    // Slow clients may need the memory of the flushed data.
    Event { has_surges: false, ..event("undo", flush_and_undo) },
    Event {
        start: Start::Last,
        may_change_leader: true,
        ..event("cold_start", stop_and_cold_start)
    },
];

fn follower(fleet: &mut Fleet, rng: &mut Rng) -> usize {
    let leader = fleet.leader();
    *rng.pick(&fleet.others(leader)).unwrap()
}

fn upgrade(fleet: &mut Fleet, rng: &mut Rng) {
    fleet.program = binary();
    restart_all(fleet, rng);
    fleet.wait_for_level();
}

fn restart_all(fleet: &mut Fleet, rng: &mut Rng) {
    let mut nodes: Vec<_> = fleet.nodes().collect();
    nodes.sort_by_cached_key(|_| rng.next());
    for node in nodes {
        fleet.stop(node, Signal::TERM);
        fleet.launch(node);
        fleet.wait_for_redundancy();
    }
}

fn kill(fleet: &mut Fleet, rng: &mut Rng) {
    let node = if rng.once_in(4) { follower(fleet, rng) } else { fleet.leader() };
    fleet.stop(node, Signal::KILL);
    fleet.leader();
    replace(fleet, node);
}

/// Starts a node in place of one that has exited, and checks that it needs only one snapshot.
fn replace(fleet: &mut Fleet, node: usize) {
    // INFO counts only the snapshots that were completed.
    let attempts =
        |fleet: &Fleet| fleet.process(node).complaints().matches("receiving a snapshot").count();
    fleet.launch(node);
    fleet.wait("the replacement", |fleet| attempts(fleet) > 1 || fleet.call(node, "PING").is_ok());
    fleet.wait("its promotion", |fleet| attempts(fleet) > 1 || fleet.is_redundant());
    if attempts(fleet) != 1 {
        fleet.deviates(&format!("node {node} has begun {} snapshots to join", attempts(fleet)));
    }
}

/// Pauses a follower and then the leader, each until the other nodes have gone on without it.
fn freeze(fleet: &mut Fleet, rng: &mut Rng) {
    for is_leader in [false, true] {
        let node = if is_leader { fleet.leader() } else { follower(fleet, rng) };
        fleet.endpoints.outages[node].begin();
        fleet.process(node).signal(Signal::STOP);
        wait::rest(Duration::from_millis(500 + rng.below(2000)));
        for other in fleet.others(node) {
            fleet.endpoints.verdict.record("cluster", fleet.call(other, "DEL nothing").map(drop));
        }
        fleet.process(node).signal(Signal::CONT);
        fleet.wait_for_redundancy();
    }
}

/// Replaces a follower while clients try to write more than its link can carry.
fn join_over_a_narrow_link(fleet: &mut Fleet, rng: &mut Rng) {
    let tc = |arguments: &str| {
        let (is_done, text) = run_tool("tc", arguments);
        assert!(is_done, "tc {arguments}: {text}");
    };
    let node = follower(fleet, rng);
    let port = fleet.endpoints.ports[node] + PEER_PORT_OFFSET;
    fleet.stop(node, Signal::TERM);
    // This is the loopback interface of the scenario's own namespace.
    tc("qdisc add dev lo root handle 7: htb");
    tc("class add dev lo parent 7: classid 7:1 htb rate 120mbit burst 1m cburst 1m");
    tc(&format!("filter add dev lo parent 7: u32 match ip dport {port} 0xffff classid 7:1"));
    let writers = fleet.others(node);
    fleet.endpoints.narrow_join.begin();
    Load::large_values().during(&fleet.endpoints.clone(), &writers, || replace(fleet, node));
    fleet.endpoints.narrow_join.end();
    tc("qdisc del dev lo root");
}

/// Rotates the passwords of the applications and of the nodes.
fn change_passwords(fleet: &mut Fleet, rng: &mut Rng) {
    const USERS: [User; 2] = [User::Application, User::Operator];
    let node = follower(fleet, rng);
    let change = |sign: char, version: u64| {
        for user in USERS {
            let command = format!("ACL SETUSER {user:?} {sign}{}", user.password(version));
            fleet.call(node, &command).unwrap();
        }
    };
    let old = *fleet.endpoints.password_version.read().unwrap();
    change('>', old + 1);
    *fleet.endpoints.password_version.write().unwrap() = old + 1;
    fleet.call_all(&format!("CONFIG SET masterauth {}", User::Operator.password(old + 1)));
    change('<', old);
    for (node, user) in fleet.nodes().flat_map(|node| USERS.map(|user| (node, user))) {
        let mut connection = fleet.connect(node).unwrap();
        connection.send(&format!("AUTH {user:?} {}", user.password(old))).unwrap();
        if !connection.receive_any().unwrap().text().starts_with("WRONGPASS") {
            fleet.deviates(&format!("node {node} accepts the old password of {user:?}"));
        }
    }
}

/// Saturates each role in turn, on the leader and a follower, for longer than the request timeout.
fn saturate(fleet: &mut Fleet, rng: &mut Rng) {
    let nodes = [fleet.leader(), follower(fleet, rng)];
    let snapshots = |fleet: &Fleet| -> u64 {
        fleet.nodes().map(|node| fleet.number(node, "raft_snapshots_received")).sum()
    };
    let before = snapshots(fleet);
    fleet.call_all("CONFIG SET no-leader-timeout 1000");
    Load::saturate(&fleet.endpoints, &nodes);
    fleet.call_all(&format!("CONFIG SET {NO_LEADER_TIMEOUT}"));
    if snapshots(fleet) != before {
        fleet.deviates("a busy node was left behind, and needed a snapshot");
    }
}

/// A runaway client writes more than a node has left, and then its keys are deleted. A cache must
/// take all of it, and a store must refuse some.
fn overflow(fleet: &mut Fleet, rng: &mut Rng) {
    const BATCHES: usize = 150;
    let node = follower(fleet, rng);
    let endpoints = &fleet.endpoints;
    let connect = || Connection::open(endpoints, node, User::Application, CACHED).unwrap();
    if !fleet.is_cache() {
        endpoints.overflow.begin();
    }
    endpoints.flood.begin();
    let mut writer = connect();
    let outcome = (0..BATCHES).try_for_each(|batch| {
        let commands = (0..32).map(|key| format!("SETRANGE runaway:{batch}:{key} 32000 x"));
        writer.pipeline(&commands.collect::<Vec<_>>()).map(drop)
    });
    endpoints.flood.end();
    if outcome.is_ok() && !fleet.is_cache() {
        fleet.deviates("the store has accepted more than it can hold");
    }
    endpoints.verdict.record("runaway client", outcome);
    wait::rest(Duration::from_millis(500));
    connect().call("DELMATCH runaway:*").unwrap();
}

/// Sends a script whose values and holes would take more than a node has left.
fn run_away_in_a_script(fleet: &mut Fleet, rng: &mut Rng) {
    let node = follower(fleet, rng);
    let mut client = Connection::open(&fleet.endpoints, node, User::Application, CACHED).unwrap();
    // On a busy machine, the script runs for so long that other clients would rightly get -BUSY.
    fleet.call_all("CONFIG SET busy-reply-threshold 0");
    fleet.endpoints.long_script.begin();
    client.send(&report::command("runaway", 15_000_000)).unwrap();
    let reply = client.receive_any().unwrap().text();
    fleet.wait_for_redundancy();
    fleet.endpoints.long_script.end();
    fleet.call_all("CONFIG SET busy-reply-threshold 5000");
    if !reply.contains("it needs too much memory") {
        fleet.deviates(&format!("the runaway script has replied {reply}"));
    }
}
