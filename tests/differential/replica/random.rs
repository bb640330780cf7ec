//! Replication under random commands: replicas follow a cluster while its leader changes, and a
//! cluster follows a server.

use std::thread;

use super::{Kind, Server, exports, run, upgraded_node};
use crate::avoided::{is_avoided, logs_as_it_loads};
use crate::client::Client;
use crate::cluster::{Cluster, Layout};
use crate::generate::{CONNECTIONS, Generator, SUBSCRIBERS, Step, is_resp3};
use crate::process::variable;
use crate::reference::Reference;
use crate::wait::{self, LONG};
use crate::wire::{Connection, encode};
use crate::{grammar, libraries, payloads};

/// Commands between two comparisons: later ones would soon overwrite a wrong key.
pub const SEQUENCE: usize = 600;
const SEQUENCES_PER_LEADER: u64 = 2;

/// Families that change no data, and may lock the test out.
const LEFT_OUT: [&str; 2] = ["users", "connections"];

/// The families for which the server on this port has the modules.
fn families(port: u16) -> Vec<grammar::Family> {
    let mut families =
        grammar::read(&[grammar::TEXT, include_str!("grammar.txt")].concat()).unwrap();
    families.retain(|family| !LEFT_OUT.contains(&family.name.as_str()) && family.runs_on(port));
    families
}

/// Sends the commands to all nodes. A command that may block forever gets its own connection, which
/// closes when the sequence ends.
pub fn send(ports: &[u16], steps: &[Step]) {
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
    let previous = cluster.leader();
    let next = cluster.nodes[(previous + 1) % cluster.nodes.len()].id();
    wait::until_true("another leader", LONG, || {
        cluster.client(previous).call(&format!("RAFT.TRANSFER_LEADER {next}"));
        cluster.leader() != previous
    });
}

#[test]
fn a_replica_has_the_same_data_through_ten_leaders() {
    let _permit = support::permit::heavy();
    let mut cluster = Cluster::start(Layout::Folded);
    // These replicas never need a second snapshot; the others take turns to get one under load.
    let (steady, restless) = (Kind::ALL.map(Server::start), Kind::ALL.map(Server::start));
    // Only Redis 8 can have modules.
    let families = families(steady[1].port);
    let (payloads, libraries) = (payloads(steady[0].port), libraries(steady[0].port));
    let generator = Generator { families: &families, payloads: &payloads, libraries: &libraries };
    let ports: Vec<u16> = cluster.ports();
    let sequence_of = |seed| {
        let mut steps = generator.sequence(seed, SEQUENCE);
        steps.retain(|step| !step.words.iter().any(|word| logs_as_it_loads(word)));
        steps
    };
    let check_steady = || steady.iter().for_each(|replica| replica.check_same(ports[0]));
    steady.iter().for_each(|replica| replica.follow(ports[0]));
    check_steady();
    let mut seeds = variable::<u64>("MAYFLY_DIFF_SEED").unwrap_or(1)..;
    for round in 0..variable::<u64>("MAYFLY_REPLICA_LEADERS").unwrap_or(10) {
        let restless = &restless[round as usize % restless.len()];
        for (sequence, seed) in (0..SEQUENCES_PER_LEADER).zip(&mut seeds) {
            let steps = sequence_of(seed);
            thread::scope(|scope| {
                scope.spawn(|| send(&ports, &steps));
                match sequence {
                    0 => change_leader(&cluster),
                    _ => restless.follow(ports[1 + round as usize % 2]),
                }
            });
            check_steady();
        }
        restless.check_same(ports[0]);
        restless.call("REPLICAOF NO ONE");
    }
    wait::until_true("a leader without the first replica", LONG, || {
        change_leader(&cluster);
        cluster.leader() == 1
    });
    cluster.nodes[1].kill();
    send(&ports[..1], &sequence_of(0));
    check_steady();
    assert_eq!(cluster.nodes[0].log().matches("a snapshot for replica").count(), steady.len());
    assert!(exports(ports[0]).contains(&format!("port={},state=online", steady[0].port)));
}

/// The cluster is compared with a replica of the same source, because a source does not replicate
/// everything, such as the delivery count of an entry that XREADGROUP reads again.
fn import_from(kind: Kind, reference: Reference) {
    let _permit = support::permit::heavy();
    let (node, source, replica) = (upgraded_node(), Server::start(kind), Server::start(kind));
    let families = families(source.port);
    let (payloads, libraries) = (payloads(source.port), libraries(source.port));
    let generator = Generator { families: &families, payloads: &payloads, libraries: &libraries };
    replica.follow(source.port);
    assert_eq!(source.feed(&node), None);
    run(&mut Client::connect(source.port), &["PFADD counted a b", "PFCOUNT counted"]);
    assert_eq!(source.await_import(&node), None);
    replica.check_same(node.port);
    run(&mut Client::connect(source.port), &["FLUSHALL"]);
    let (first, count) = (
        variable::<u64>("MAYFLY_DIFF_SEED").unwrap_or(1),
        variable::<u64>("MAYFLY_IMPORT_SEQUENCES").unwrap_or(20),
    );
    let mut stopped = 0;
    for seed in first..first + count {
        println!("{kind:?}: seed {seed}");
        let mut steps = generator.sequence(seed, SEQUENCE);
        steps.retain(|step| !is_avoided(reference, step));
        // Only the source caches the count in the value, where other commands could expose it.
        steps.retain(|step| step.name() != "PFCOUNT");
        // Valkey blocks with timeouts that the others reject as too large.
        for step in &mut steps {
            step.blocks |= ["BL", "BR", "BZ"].iter().any(|start| step.name().starts_with(start));
        }
        send(&[source.port], &steps);
        match source.await_import(&node) {
            Some(why) => {
                assert!(why.contains(" is unknown, because "), "{why}");
                stopped += 1;
            }
            None => replica.check_same(node.port),
        }
        assert_eq!(source.feed(&node), None);
        source.check_same(node.port);
        run(&mut Client::connect(source.port), &["FLUSHALL"]);
    }
    assert!(stopped <= count / 2, "{stopped} imports were stopped");
}

#[test]
fn a_cluster_follows_redis_exactly() {
    import_from(Kind::Redis, Reference::Redis);
}

#[test]
fn a_cluster_follows_valkey_exactly() {
    import_from(Kind::Valkey, Reference::Valkey);
}
