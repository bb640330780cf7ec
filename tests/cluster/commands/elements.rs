//! Elements popped for blocked clients that never received them, because the client or its node was
//! gone.

use std::collections::BTreeSet;

use crate::client::{Client, Value};
use crate::cluster::{Cluster, Layout, on_both_layouts};
use crate::wait::{self, LONG};

on_both_layouts!(
    clients_that_hang_up_before_a_push_take_nothing_along,
    a_killed_node_takes_no_element_along,
    the_blocked_clients_of_a_killed_node_are_skipped_at_once,
    a_node_that_stood_still_hands_no_element_over_twice,
);

const CLIENTS: usize = 50;

/// Blocks several clients on a node.
fn waiting_clients(cluster: &Cluster, position: usize) -> Vec<Client> {
    let mut clients: Vec<Client> = (0..CLIENTS).map(|_| cluster.client(position)).collect();
    clients.iter_mut().for_each(|client| client.send_command("BLPOP jobs 0"));
    cluster.nodes[position].wait_for("blocked_clients", &CLIENTS.to_string());
    clients
}

fn push(client: &mut Client, number: usize) {
    let pushed = client.call(&format!("RPUSH jobs {number}"));
    assert!(matches!(pushed, Value::Integer(_)), "{pushed:?}");
}

fn list(client: &mut Client) -> Vec<usize> {
    let Value::Array(elements) = client.call("LRANGE jobs 0 -1") else { panic!("a list") };
    elements.iter().map(|element| element.text().parse().unwrap()).collect()
}

/// The element that each client gets.
pub fn received(clients: &mut [Client]) -> Vec<usize> {
    let number = |client: &mut Client| match client.receive() {
        Ok(Value::Array(pair)) => pair[1].text().parse().unwrap(),
        reply => panic!("{reply:?}"),
    };
    clients.iter_mut().map(number).collect()
}

/// Checks that each of `count` elements is in exactly one place.
pub fn check_all_there(count: usize, left: &[usize], received: &[usize]) {
    let all: BTreeSet<usize> = left.iter().chain(received).copied().collect();
    let missing: Vec<usize> = (0..count).filter(|number| !all.contains(number)).collect();
    assert!(missing.is_empty(), "lost: {missing:?}");
    assert_eq!(left.len() + received.len(), count, "some are there twice");
}

fn clients_that_hang_up_before_a_push_take_nothing_along(layout: Layout) {
    let cluster = Cluster::start(layout);
    for (waits, pushes) in [(0, 0), (1, 1), (2, 1), (0, 2)] {
        let mut clients = waiting_clients(&cluster, waits);
        let mut pushing = cluster.client(pushes);
        // A process that another test is spawning keeps copies of closed sockets until its exec.
        clients.iter_mut().for_each(Client::finish_sending);
        drop(clients);
        (0..CLIENTS).for_each(|number| push(&mut pushing, number));
        let expected: Vec<usize> = (0..CLIENTS).collect();
        let mut last = Vec::new();
        wait::until_true("all elements", LONG, || {
            last = list(&mut pushing);
            last.len() >= CLIENTS
        });
        assert_eq!(last, expected, "through {pushes}, for clients of {waits}");
        pushing.call("DEL jobs");
    }
}

fn a_killed_node_takes_no_element_along(layout: Layout) {
    const PUSHED: usize = 120;
    let mut cluster = Cluster::start(layout);
    for kills_leader in [false, true] {
        cluster.wait_until_complete();
        let (leader, followers) = (cluster.leader(), cluster.followers());
        let (dies, lives) = match kills_leader {
            true => (leader, followers[0]),
            false => (followers[0], followers[1]),
        };
        let clients = waiting_clients(&cluster, dies);
        let mut lasting = cluster.client(lives);
        let mut pushing = cluster.client(lives);
        // Once the leader answers, it has applied the blocking commands.
        list(&mut cluster.client(leader));
        cluster.nodes[dies].kill();
        (0..PUSHED).for_each(|number| push(&mut pushing, number));
        wait::until_true("all elements", LONG, || list(&mut pushing).len() >= PUSHED);
        assert_eq!(list(&mut pushing), (0..PUSHED).collect::<Vec<_>>());
        let first = Value::Array(vec![Value::bulk("jobs"), Value::bulk("0")]);
        assert_eq!(lasting.call("BLPOP jobs 0"), first);
        pushing.call("DEL jobs");
        drop(clients);
        cluster.restart(dies, layout.option());
    }
}

/// An element that BLMOVE moves for a dead client is not put back, so the client must be unblocked
/// quickly.
fn the_blocked_clients_of_a_killed_node_are_skipped_at_once(layout: Layout) {
    for kills_leader in [false, true] {
        // A silent node is detected after two election timeouts, longer than this test waits.
        let options = format!("--raft.election-timeout {}", LONG.as_millis());
        let mut cluster = Cluster::start_with(layout, &options);
        let followers = cluster.followers();
        let dies = if kills_leader { cluster.leader() } else { followers[0] };
        let lives = followers[1];
        let mut client = cluster.client(dies);
        client.send_command("BLMOVE jobs begun LEFT RIGHT 0");
        let keys = |cluster: &Cluster| cluster.nodes[lives].info("total_blocking_keys").unwrap();
        wait::until_true("a client that waits", LONG, || keys(&cluster) == "1");
        cluster.nodes[dies].kill();
        wait::until_true("the node is passed over", LONG, || keys(&cluster) == "0");
        let mut pushing = cluster.client(lives);
        push(&mut pushing, 7);
        assert_eq!(list(&mut pushing), [7]);
    }
}

/// The paused node's clients get the elements that it already knew about, or stay blocked.
fn a_node_that_stood_still_hands_no_element_over_twice(layout: Layout) {
    const PUSHED: usize = 60;
    let cluster = Cluster::start(layout);
    let stops = cluster.followers()[0];
    let leader = cluster.leader();
    let mut clients = waiting_clients(&cluster, stops);
    let mut pushing = cluster.client(leader);
    (0..PUSHED / 6).for_each(|number| push(&mut pushing, number));
    cluster.nodes[stops].pause();
    // The paused node keeps the elements that it acknowledged. The rest go back to the list.
    let mut rest = PUSHED / 6..PUSHED;
    wait::until_true("elements that return", LONG, || {
        rest.next().inspect(|number| push(&mut pushing, *number)).is_none()
            && list(&mut pushing).len() > PUSHED - CLIENTS
    });
    cluster.nodes[stops].resume();
    // Clients whose elements were put back block again, and receive them.
    let received = received(&mut clients);
    check_all_there(PUSHED, &list(&mut pushing), &received);
}
