//! The cluster key: a cluster makes it while it serves, locks no member out, and then requires it.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicI64};

use mayfly::engine::command::table;
use mayfly::level::Level;
use mayfly::net::frame::{self, Frame, FrameReader, Hello, Ping, Purpose};
use rustix::process::Signal;

use crate::client::{Client, Value};
use crate::cluster::{Cluster, Node, check_same_digests};
use crate::process::{PEER_PORT_OFFSET, addresses, binary};
use crate::wait::{self, LONG};
use crate::{permit, releases, writers};

const PASSWORD: &str = "a-long-password";
const HOLD: &str = "--raft.upgrade hold";
const UNPROVEN: &str = "the cluster key was not proved";
const OUTSIDER: u64 = 1 << 40;

/// A node without a password ignores it.
fn log_in(port: u16) -> Option<Client> {
    let mut client = Client::try_connect(port).ok()?;
    client.try_call(&format!("AUTH {PASSWORD}")).ok()?;
    Some(client)
}

fn call(node: &Node, command: &str) -> Value {
    log_in(node.port).unwrap().call(command)
}

fn info(node: &Node, name: &str) -> Option<String> {
    log_in(node.port)?.info(name)
}

fn await_field(node: &Node, name: &str, value: &str) {
    let what = format!("{name}:{value} at {}", node.port);
    wait::until_true(&what, LONG, || info(node, name).as_deref() == Some(value));
}

fn await_ready(node: &Node) {
    wait::until_true("a ready node", LONG, || {
        let reply = log_in(node.port).and_then(|mut it| it.try_call("RAFT.WAIT_READY 1000").ok());
        reply == Some(Value::ok())
    });
}

/// Connects as a new member of 0.8 that knows the ids. Returns the open link, or why it is refused.
fn connect_without_key(node: &Node) -> Result<TcpStream, String> {
    let hello = Hello {
        purpose: Purpose::Consensus,
        commands: table::fingerprint(),
        cluster: u128::from_str_radix(&info(node, "raft_dbid").unwrap(), 16).unwrap(),
        slot: "outsider".to_owned(),
        boot: 1,
        member: OUTSIDER,
        to: info(node, "raft_node_id").unwrap().parse().unwrap(),
    };
    let mut link = TcpStream::connect((Ipv4Addr::LOCALHOST, node.port + PEER_PORT_OFFSET)).unwrap();
    link.set_read_timeout(Some(LONG)).unwrap();
    link.write_all(&frame::encode_hello(&hello, Level::from_hello(8)).head).unwrap();
    let (mut reader, mut byte) = (FrameReader::for_hello(), [0]);
    let answer = loop {
        link.read_exact(&mut byte).unwrap();
        if let Some(frame) = reader.read(&mut &byte[..]).unwrap() {
            break frame::decode(frame).unwrap();
        }
    };
    if let Frame::Refused(refusal) = answer {
        return Err(refusal.reason);
    }
    // Two pings complete the MTU check.
    link.write_all(&frame::encode_ping(Ping::default()).head.repeat(2)).unwrap();
    Ok(link)
}

fn check_that_the_key_is_required(nodes: &[Node]) {
    for node in nodes {
        await_field(node, "raft_level", &Level::HIGHEST.to_string());
        // With several threads, the links follow a moment later.
        let reason = wait::until("a refusal", LONG, || connect_without_key(node).err());
        assert_eq!(reason, UNPROVEN);
    }
}

/// Increments a key through all nodes in turn, and counts the outcomes.
#[derive(Default)]
struct Counter {
    acknowledged: AtomicI64,
    failed: AtomicI64,
}

impl Counter {
    fn run(&self, ports: &[u16], key: &str, stop: &AtomicBool) {
        for port in ports.iter().cycle().take_while(|_| !stop.load(SeqCst)) {
            let Some(mut client) = log_in(*port) else { continue };
            for _ in 0..50 {
                let Ok(Value::Integer(_)) = client.try_call(&format!("INCR {key}")) else {
                    self.failed.fetch_add(1, SeqCst);
                    break;
                };
                self.acknowledged.fetch_add(1, SeqCst);
            }
            wait::rest(std::time::Duration::from_millis(10));
        }
    }

    fn await_progress(&self) {
        let before = self.acknowledged.load(SeqCst);
        wait::until_true("writes", LONG, || self.acknowledged.load(SeqCst) > before + 100);
    }
}

/// Upgrades the nodes of one cluster or shard, which owns `key`, under load.
fn upgrade(nodes: &mut [Node], key: &str) {
    let ports: Vec<u16> = nodes.iter().map(|node| node.port).collect();
    let (counter, stop) = (Counter::default(), AtomicBool::new(false));
    let restart = |node: &mut Node, options: &str| {
        node.signal(Signal::TERM);
        node.wait("its exit");
        node.program = binary();
        node.options = format!("{} {options}", node.options.replace(HOLD, ""));
        node.spawn();
        await_ready(node);
        counter.await_progress();
    };
    let event = || {
        nodes.iter_mut().for_each(|node| restart(node, HOLD));
        let outsiders: Vec<_> = nodes.iter().map(|it| connect_without_key(it).unwrap()).collect();
        let failed = counter.failed.load(SeqCst);
        for node in nodes.iter() {
            assert_eq!(call(node, "CONFIG SET raft.upgrade auto"), Value::ok());
        }
        check_that_the_key_is_required(nodes);
        for mut link in outsiders {
            let end = link.read_to_end(&mut Vec::new());
            assert!(!end.is_err_and(|it| it.kind() == std::io::ErrorKind::WouldBlock));
        }
        counter.await_progress();
        assert_eq!(counter.failed.load(SeqCst), failed);
        for log in nodes.iter().map(Node::log) {
            let mut lines = log.lines().filter(|line| line.contains(UNPROVEN));
            assert!(lines.all(|line| line.contains(&OUTSIDER.to_string())), "{log}");
        }
        restart(&mut nodes[0], "");
    };
    writers::alongside(&stop, [()], |()| counter.run(&ports, key, &stop), event);
    check_that_the_key_is_required(nodes);
    for node in nodes.iter() {
        let count: i64 = call(node, &format!("GET {key}")).text().parse().unwrap();
        let unacknowledged = count - counter.acknowledged.load(SeqCst);
        assert!((0..=counter.failed.load(SeqCst)).contains(&unacknowledged), "{unacknowledged}");
        assert!(!node.log().contains("unknown announcement"));
    }
}

/// Starts the planned nodes with the last release that has no key.
fn start_keyless(mut cluster: Cluster) -> Option<Cluster> {
    let program = releases::of_level(8)?;
    cluster.iter_mut().for_each(|node| node.program.clone_from(&program));
    let cluster = cluster.spawned();
    for node in cluster.iter() {
        await_field(node, "raft_level", "8");
        await_ready(node);
    }
    Some(cluster)
}

#[test]
fn a_cluster_with_a_password_requires_the_key_after_its_upgrade() {
    let _permit = permit::whole_machine();
    let options = format!("--layout folded --requirepass {PASSWORD}");
    let Some(mut cluster) = start_keyless(Cluster::listed(3, &options)) else { return };
    upgrade(&mut cluster, "counter");
}

#[test]
fn shards_with_a_password_require_their_keys_after_their_upgrade() {
    let _permit = permit::whole_machine();
    let planned = Cluster::plan(6, |position, ports| {
        let (name, own) = if position < 3 { ("a", &ports[..3]) } else { ("b", &ports[3..]) };
        format!(
            "--layout folded --requirepass {PASSWORD} --peers {} --shard {name} \
             --initial-shards a,b --shard-seeds {}",
            addresses(own),
            addresses(ports)
        )
    });
    let Some(mut cluster) = start_keyless(planned) else { return };
    // These keys are in slots 3300 and 15495.
    upgrade(&mut cluster[..3], "b");
    upgrade(&mut cluster[3..], "a");
    // The shards have different keys, and still log in to each other.
    let (count, target) = (call(&cluster[0], "GET b"), call(&cluster[3], "CLUSTER MYID").text());
    wait::until_true("a migration", LONG, || {
        call(&cluster[0], &format!("CLUSTER MIGRATESLOTS SLOTSRANGE 3300 3300 NODE {target}"));
        call(&cluster[3], "GET b") == count
    });
}

#[test]
fn the_level_waits_for_a_member_without_the_key_across_a_change_of_leader() {
    let cluster = Cluster::listed(3, HOLD).started();
    let (first, [second, paused]) = (cluster.leader(), cluster.followers().try_into().unwrap());
    let reason = format!("member {} is catching up", cluster[paused].id());
    cluster[paused].pause();
    for leader in [first, second] {
        assert_eq!(call(&cluster[leader], "CONFIG SET raft.upgrade auto"), Value::ok());
        let transfer = format!("RAFT.TRANSFER_LEADER {}", cluster[leader].id());
        wait::until_true("the leader", LONG, || {
            call(&cluster[first], &transfer);
            info(&cluster[leader], "raft_role").unwrap() == "leader"
        });
        await_field(&cluster[leader], "raft_level_held_by", &reason);
        await_field(&cluster[leader], "raft_level", "8");
    }
    cluster[paused].resume();
    assert_eq!(call(&cluster[paused], "CONFIG SET raft.upgrade auto"), Value::ok());
    check_that_the_key_is_required(&cluster);
    assert_eq!(call(&cluster[paused], "SET k v"), Value::ok());
    check_same_digests(&cluster, &cluster.all());
}

#[test]
fn a_new_cluster_requires_the_key_and_so_does_one_that_was_recovered() {
    let mut cluster = Cluster::listed(3, "--no-leader-timeout 1s").started();
    check_that_the_key_is_required(&cluster);
    assert_eq!(call(&cluster[0], "SET k v"), Value::ok());
    cluster[1..].iter_mut().for_each(Node::kill);
    let last = wait::until("a lost quorum", LONG, || cluster[0].info("raft_last_log_id"));
    cluster[0].wait_for("raft_quorum_ok", "no");
    let id = cluster[0].cluster_id();
    let recover = format!("RAFT.CLUSTER FORCE-RECOVER {id} {last} ACCEPT-DATA-LOSS");
    assert!(call(&cluster[0], &recover).text().starts_with("OK "));
    // The others get the state, and the record of the key, from a snapshot.
    assert_eq!(call(&cluster[0], "RAFT.DEBUG COMPACT"), Value::ok());
    cluster[1..].iter_mut().for_each(Node::start);
    cluster.wait_until_ready();
    cluster.make_leader(1);
    cluster.add("--observer");
    cluster[3].wait_for("raft_state", "up");
    check_that_the_key_is_required(&cluster);
    assert_eq!(call(&cluster[3], "GET k"), Value::bulk("v"));
}
