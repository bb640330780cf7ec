//! Replicas follow a cluster under random commands, while its leader changes.

use std::thread;

use super::{Server, exports};
use crate::cluster::{Cluster, Layout};
use crate::generate::{CONNECTIONS, Generator, SUBSCRIBERS, Step, is_resp3};
use crate::wait::{self, LONG};
use crate::wire::{Connection, encode};
use crate::{grammar, libraries, number, payloads};

/// Commands between two comparisons: later ones would soon overwrite a wrong key.
const SEQUENCE: usize = 600;
const SEQUENCES_PER_LEADER: u64 = 2;

/// Families that change no data, and may lock the test out.
const LEFT_OUT: [&str; 2] = ["users", "connections"];

/// Sends the commands to all nodes. A command that may block forever gets its own connection, which
/// closes when the sequence ends.
fn send(ports: &[u16], steps: &[Step]) {
    let open = |number: usize| {
        let mut connection = Connection::open(ports[number % ports.len()]).unwrap();
        connection.call(&["HELLO", if is_resp3(number) { "3" } else { "2" }]).unwrap();
        connection.call(&["SELECT", if number == 5 { "1" } else { "0" }]).unwrap();
        connection
    };
    let mut connections: Vec<Connection> = (0..CONNECTIONS).map(open).collect();
    let mut waiting = Vec::new();
    let bursts = steps.chunk_by(|a, b| a.connection == b.connection && !a.blocks && !b.blocks);
    for burst in bursts.filter(|burst| !SUBSCRIBERS.contains(&burst[0].connection)) {
        let mut bytes = Vec::new();
        burst.iter().for_each(|step| encode(&step.words, &mut bytes));
        if burst[0].blocks {
            waiting.push(open(burst[0].connection));
            waiting.last_mut().unwrap().send(&bytes).unwrap();
            continue;
        }
        let connection = &mut connections[burst[0].connection];
        connection.send(&bytes).unwrap();
        burst.iter().for_each(|_| drop(connection.reply().unwrap()));
    }
}

fn change_leader(cluster: &Cluster) {
    let former = cluster.leader();
    let next = cluster.nodes[(former + 1) % cluster.nodes.len()].id();
    wait::until_true("another leader", LONG, || {
        cluster.client(former).call(&format!("RAFT.TRANSFER_LEADER {next}"));
        cluster.leader() != former
    });
}

#[test]
fn a_replica_has_the_same_data_through_ten_leaders() {
    let _permit = support::permit::heavy();
    let mut cluster = Cluster::start(Layout::Folded);
    // The first replica never needs a second snapshot; the other one gets a new one under load.
    let (steady, restless) = (Server::start(), Server::start());
    let text = [grammar::TEXT, include_str!("grammar.txt")].concat();
    let mut families = grammar::read(&text).unwrap();
    families.retain(|family| !LEFT_OUT.contains(&family.name.as_str()));
    let (payloads, libraries) = (payloads(steady.port), libraries(steady.port));
    let generator = Generator { families: &families, payloads: &payloads, libraries: &libraries };
    let ports: Vec<u16> = cluster.nodes.iter().map(|node| node.port).collect();
    steady.follow(ports[0]);
    steady.check_same(ports[0]);
    let mut seeds = number("MAYFLY_DIFF_SEED", 1)..;
    for round in 0..number("MAYFLY_REPLICA_LEADERS", 10) {
        for (sequence, seed) in (0..SEQUENCES_PER_LEADER).zip(&mut seeds) {
            let steps = generator.sequence(seed, SEQUENCE);
            thread::scope(|scope| {
                scope.spawn(|| send(&ports, &steps));
                match sequence {
                    0 => change_leader(&cluster),
                    _ => restless.follow(ports[1 + round as usize % 2]),
                }
            });
            steady.check_same(ports[0]);
        }
        restless.check_same(ports[0]);
    }
    wait::until_true("a leader without the first replica", LONG, || {
        change_leader(&cluster);
        cluster.leader() == 1
    });
    cluster.nodes[1].kill();
    send(&ports[..1], &generator.sequence(0, SEQUENCE));
    steady.check_same(ports[0]);
    assert_eq!(cluster.nodes[0].log().matches("a snapshot for replica").count(), 1);
    assert!(exports(ports[0]).contains(&format!("port={},state=online", steady.port)));
}
