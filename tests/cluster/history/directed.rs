//! Directed schedules for bugs found in other systems, which random faults may miss.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use super::fleet::{Fleet, PATIENCE};
use super::proxy::Passage;
use super::record::{Op, Outcome};
use super::stage::{NEVER_MS, Schedule, Stage, play};
use super::this_build;
use crate::client::{Client, Value};
use crate::cluster::Layout;
use crate::wait;

fn acquit(name: &str, schedule: Schedule) {
    if let Err(violation) = play(name, schedule, &this_build()) {
        panic!("{name}: {violation:?}");
    }
}

fn voters(stage: &Stage<'_>, node: usize) -> String {
    stage.fleet.info(node).unwrap().get("num_voting_nodes").to_owned()
}

/// An isolated leader is told to remove all other nodes, which go on without it.
fn remove_all_others_from_an_island(stage: &mut Stage<'_>) {
    let previous = stage.fleet.leader();
    let others = stage.fleet.others(&[previous]);
    let ids: Vec<String> = others
        .iter()
        .map(|node| stage.fleet.info(*node).unwrap().get("node_id").to_owned())
        .collect();
    // The long timeout keeps it from stepping down.
    stage.set_election_timeout(previous, NEVER_MS);
    stage.acknowledged(previous, "register:0:0", Op::Set(1));
    stage.fleet.network.set_between(&[previous], &others, Passage::Stalled);
    for id in &ids {
        let answered = stage.administer(previous, &format!("RAFT.NODE REMOVE {id}"));
        assert_ne!(answered, Some(Value::ok()), "the removal of {id}");
    }
    let unheard = stage.perform(previous, "register:0:0", Op::Set(2));
    assert!(matches!(unheard, Outcome::Unknown(_)), "{unheard:?}");
    let leader = stage.leader_among(&others);
    stage.acknowledged(leader, "register:0:0", Op::Set(3));
    stage.perform(previous, "register:0:0", Op::Get);
    stage.fleet.settle();
    for node in stage.fleet.all() {
        assert_eq!(voters(stage, node), "3", "at node {node}");
    }
}

/// A paused leader has a read waiting, while the others elect a new leader and write.
fn ask_a_paused_leader(stage: &mut Stage<'_>) {
    let previous = stage.fleet.leader();
    let others = stage.fleet.others(&[previous]);
    stage.acknowledged(previous, "register:0:0", Op::Set(1));
    stage.fleet.pause(previous);
    let asked = stage.ask_aside(previous, "register:0:0", Op::Get);
    let leader = stage.leader_among(&others);
    stage.acknowledged(leader, "register:0:0", Op::Set(2));
    let asked_late = stage.ask_aside(previous, "register:0:0", Op::Get);
    // By now the request has reached the paused node.
    wait::rest(Duration::from_millis(50));
    stage.fleet.resume(previous);
    stage.answer_of(asked);
    stage.answer_of(asked_late);
}

#[test]
fn an_isolated_leader_removes_no_member() {
    acquit("island", remove_all_others_from_an_island);
}

#[test]
fn a_leader_that_stood_still_answers_with_what_was_written_meanwhile() {
    acquit("stood-still", ask_a_paused_leader);
}

#[test]
fn a_leader_is_deposed_whichever_way_it_is_cut_off() {
    let mut fleet = Fleet::start(3, Layout::Folded, "", &this_build());
    for way in [Passage::Stalled, Passage::Lost, Passage::Refused] {
        let previous = fleet.leader();
        let others = fleet.others(&[previous]);
        fleet.network.set_between(&[previous], &others, way);
        wait::until_true(&format!("another leader, {way:?}"), PATIENCE, || {
            fleet.try_leader().is_some_and(|leader| leader != previous)
        });
        let cut_off = fleet.ask(previous, "SET k v");
        assert_ne!(cut_off, Some(Value::ok()), "{way:?}");
        fleet.settle();
        assert_eq!(Client::connect(fleet.nodes[previous].port).call("SET k v"), Value::ok());
    }
}

#[test]
fn a_slow_network_takes_its_time_and_loses_nothing() {
    const WAY: Duration = Duration::from_millis(40);
    let mut fleet = Fleet::start(3, Layout::Folded, "", &this_build());
    let all = fleet.all();
    fleet.network.set(&all, &all, Passage::Slow(WAY));
    for number in 1..=5 {
        let mut client = Client::connect(fleet.nodes[number % 3].port);
        let began = Instant::now();
        assert_eq!(client.call("INCR counter"), Value::Integer(number as i64));
        let took = began.elapsed();
        assert!(took >= 2 * WAY, "there and back in {took:?}");
    }
    fleet.settle();
}

/// The node's wall clock, in seconds ahead of this process.
fn ahead(fleet: &Fleet, node: usize) -> i64 {
    let Value::Array(time) = Client::connect(fleet.nodes[node].port).call("TIME") else {
        panic!("TIME answers an array")
    };
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() as i64;
    time[0].text().parse::<i64>().unwrap() - now
}

#[test]
fn expired_keys_stay_expired_when_clocks_go_back() {
    const HOUR: i64 = 3600;
    let fleet = Fleet::start(3, Layout::Folded, "", &this_build());
    let each = |command: &str, expected: &Value| {
        fleet.ports().iter().all(|port| Client::connect(*port).call(command) == *expected)
    };
    let mut client = Client::connect(fleet.nodes[1].port);
    assert_eq!(client.call("SET brief v PX 1000"), Value::ok());
    assert_eq!(client.call("SET long v EX 600"), Value::ok());
    let leader = fleet.leader();
    fleet.set_clock(leader, HOUR);
    let moved = ahead(&fleet, leader);
    assert!((HOUR - 60..=HOUR + 60).contains(&moved), "the clock is {moved} s ahead");
    wait::until_true("the key expires everywhere", PATIENCE, || each("GET brief", &Value::Null));
    assert!(each("GET long", &Value::bulk("v")), "the time of the log leapt with a clock");
    fleet.set_clock(leader, -HOUR);
    assert!(ahead(&fleet, leader) < 60 - HOUR);
    assert_eq!(client.call("SET other v"), Value::ok());
    assert!(each("GET brief", &Value::Null), "the time of the log went back");
    assert!(each("GET long", &Value::bulk("v")));
}
