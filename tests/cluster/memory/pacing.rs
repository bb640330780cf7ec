//! Joins, backups, replicas' snapshots and slot migrations finish at their first attempt, however
//! fast clients write.

use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use support::proxy;
use support::shards::Shards;

use crate::client::{Client, Value, encode};
use crate::cluster::{Cluster, Layout, Node, check_same_digests, start_first};
use crate::permit;
use crate::process::{PEER_PORT_OFFSET, binary, free_ports, peak_anonymous_memory, run_tool};
use crate::wait::{self, LONG};
use crate::writers::alongside;

const LIMIT: u64 = 192 << 20;
const OPTIONS: &str = "--memory-limit 192mb --raft.election-timeout 5000";

/// The data takes 80 MiB, so it does not fit twice.
const KEYS: usize = 320;
const VALUE_BYTES: usize = 260_000;

fn set(client: &mut Client, key: usize, bytes: usize) -> Value {
    let key = format!("{{b}}{key}");
    client.send(&encode(&[b"SET", key.as_bytes(), &vec![b'v'; bytes]])).unwrap();
    client.receive().unwrap()
}

fn fill(node: &Node, keys: usize) {
    node.wait_ready();
    node.wait_for_level();
    let mut client = node.client();
    (0..keys).for_each(|key| assert_eq!(set(&mut client, key, VALUE_BYTES), Value::ok()));
}

/// Takes as long as a link of 25 MB/s.
fn transmit(bytes: &[u8]) {
    wait::rest(Duration::from_nanos(40 * bytes.len() as u64));
}

/// Starts a node whose inbound connections from other nodes pass through `link`. Without `--join`,
/// it bootstraps a cluster.
pub(super) fn launch_behind(link: impl Fn(&[u8]) + Clone + Send + 'static, options: &str) -> Node {
    let port = free_ports(2);
    proxy::forward(port + 1, port + PEER_PORT_OFFSET, link);
    let options = format!("{OPTIONS} --announce-address 127.0.0.1:{port}@{} {options}", port + 1);
    if options.contains("--join") {
        Node::launch(port, &options)
    } else {
        start_first(port, &options)
    }
}

/// Overwrites keys as fast as possible during `event`, with one client for each number of keys and
/// size of values.
fn while_writing(node: &Node, clients: &[(usize, usize)], event: impl FnOnce()) {
    let stop = AtomicBool::new(false);
    let write = |&(keys, bytes): &(usize, usize)| {
        let mut client = node.client();
        for key in (0..keys).cycle().take_while(|_| !stop.load(Relaxed)) {
            match set(&mut client, key, bytes) {
                Value::Error(text) if text.starts_with("MOVED") => break,
                reply => assert_eq!(reply, Value::ok(), "{}", node.log()),
            }
        }
    };
    alongside(&stop, clients, write, event);
    assert!(peak_anonymous_memory(node.pid()) < LIMIT, "{}", node.log());
}

#[test]
fn a_join_over_a_narrow_link_takes_one_snapshot_and_reports_its_progress() {
    let _permit = permit::heavy();
    let leader = launch_behind(transmit, "--layout split");
    fill(&leader, KEYS);
    let address = format!("127.0.0.1:{}", leader.port);
    let newcomer = launch_behind(transmit, &format!("--layout folded --join {address}"));
    while_writing(&leader, &[(KEYS, VALUE_BYTES), (1, 3_000_000)], || {
        wait::until_true("paced writers", LONG, || {
            leader.info("health_transfer1").is_some_and(|it| !it.ends_with("paced_ms=0"))
        });
        wait::until_true("an estimate", LONG, || {
            run_tool(&binary(), &format!("status {address}")).1.contains("data loaded, about")
        });
        wait::until_true("a second voter", 3 * LONG, || leader.voters() == 2);
    });
    assert_eq!(leader.number::<u64>("raft_snapshots_created"), 1, "{}", leader.log());
    newcomer.wait_ready();
    wait::until_true("the end of pacing", LONG, || leader.info("health_transfer1").is_none());
    crate::cluster::check_digests(&[leader.port, newcomer.port]);
}

/// In the commands, `#` stands for the number of an element, and `%` for 2,000 bytes.
fn join_with_one_busy_key(policy: &str, [create, update]: [&str; 2]) {
    // A document may not exceed 64 MiB with its overhead.
    let count = if create.starts_with("JSON") { 24_000 } else { 32_000 };
    let _permit = permit::heavy();
    let options = format!("--layout split --maxmemory-policy {policy} --memory-limit 160mb");
    let leader = launch_behind(transmit, &format!("{options} --maxmemory 90mb"));
    fill(&leader, 0);
    let run =
        |client: &mut Client, command: &str, elements: std::ops::Range<usize>, step: usize| {
            let expand = |at: usize| {
                let number = (at * step % count + 1).to_string();
                command.replace('#', &number).replace('%', &"v".repeat(2000))
            };
            let replies = client.pipeline(&Vec::from_iter(elements.map(expand))).unwrap();
            assert_eq!(replies.iter().find(|it| matches!(it, Value::Error(_))), None);
        };
    let (mut client, stop) = (leader.client(), AtomicBool::new(false));
    if create.starts_with("JSON") {
        client.call("JSON.SET k $ []");
    }
    (0..=count - 500).step_by(500).for_each(|at| run(&mut client, create, at..at + 500, 1));
    let write = |mut client: Client| {
        leader.wait_for("raft_snapshot_in_progress", "yes");
        for at in (0..count / 4).step_by(100).take_while(|_| !stop.load(Relaxed)) {
            run(&mut client, update, at..at + 100, 7919);
        }
    };
    let newcomer = launch_behind(transmit, &format!("{options} --join 127.0.0.1:{}", leader.port));
    alongside(&stop, [client], write, || {
        wait::until_true("a second voter", 3 * LONG, || leader.voters() == 2);
    });
    assert!(!leader.log().contains("aborting"), "{update}: {}", leader.log());
    assert_eq!(leader.number::<u64>("evicted_keys"), 0, "{update}: {}", leader.log());
    assert!(peak_anonymous_memory(leader.pid()) < 160 << 20, "{update}: {}", leader.log());
    newcomer.wait_ready();
    crate::cluster::check_digests(&[leader.port, newcomer.port]);
}

macro_rules! one_busy_key {
    ($($name:ident: $policy:literal, $commands:expr;)+) => {
        mod one_busy_key {
            $(#[test] fn $name() { super::join_with_one_busy_key($policy, $commands) })+
        }
    };
}

one_busy_key! {
    hash: "allkeys-lru", ["HSET k # %", "HSET k # #%"];
    set: "noeviction", ["SADD k #%", "SREM k #%"];
    sorted_set: "allkeys-lru", ["ZADD k # #%", "ZINCRBY k 9000 #%"];
    list: "noeviction", ["RPUSH k %", "LSET k -# #%"];
    stream: "allkeys-lru", ["XADD k # f %", "XDEL k #"];
    string: "noeviction", ["APPEND k %", "SETBIT k #0000 0"];
    document: "noeviction", ["JSON.ARRAPPEND k $ \"%\"", "JSON.STRAPPEND k $[-#] \"x\""];
}

#[test]
fn a_stuck_receiver_is_dropped_and_joins_later() {
    let _permit = permit::heavy();
    let options =
        format!("{OPTIONS} --raft.log-max-cache-size 1mb --raft.append-req-max-size 256kb");
    let mut cluster = Cluster::start_many(1, Layout::Folded, &options);
    fill(&cluster[0], KEYS / 8);
    let is_repaired = Arc::new(AtomicBool::new(false));
    let is_fast = Arc::clone(&is_repaired);
    let link = move |bytes: &[u8]| {
        (0..500).take_while(|_| !is_fast.load(Relaxed)).for_each(|_| transmit(bytes))
    };
    let options = format!("--layout folded --join 127.0.0.1:{}", cluster[0].port);
    cluster.nodes.push(launch_behind(link, &options));
    cluster[0].wait_for("raft_snapshot_in_progress", "yes");
    while_writing(&cluster[0], &[(1, VALUE_BYTES)], || cluster[0].wait_for_log("reads too slowly"));
    is_repaired.store(true, Relaxed);
    cluster.wait_until_complete();
    check_same_digests(&cluster, &[0, 1]);
}

#[test]
fn a_slow_backup_of_a_follower_paces_the_clients_of_the_leader() {
    let _permit = permit::heavy();
    let cluster = Cluster::start_many(2, Layout::Folded, OPTIONS);
    let (leader, follower) = (&cluster[cluster.leader()], &cluster[cluster.followers()[0]]);
    fill(leader, KEYS * 5 / 4);
    let mut client = follower.client();
    assert_eq!(client.call("DBSIZE"), Value::Integer(KEYS as i64 * 5 / 4));
    assert_eq!(client.call("REPLCONF capa eof rdb-only 1"), Value::ok());
    client.send_command("SYNC");
    client.socket().read_exact(&mut [0; 64]).unwrap();
    // Each of these small writes makes the follower copy a value.
    let modify = |mut writer: Client| {
        for key in 0..KEYS * 5 / 4 {
            let reply = writer.call(&format!("SETRANGE {{b}}{key} 0 x"));
            assert_eq!(reply, Value::Integer(VALUE_BYTES as i64));
        }
    };
    alongside(&AtomicBool::new(false), [leader.client()], modify, || {
        let (mut buffer, mut bytes) = (vec![0; 1 << 16], 0);
        while let Ok(count @ 1..) = client.socket().read(&mut buffer) {
            let slowdown = if bytes < 8 << 20 { 8 } else { 1 };
            (0..slowdown).for_each(|_| transmit(&buffer[..count]));
            bytes += count;
        }
        assert!(bytes > KEYS * 5 / 4 * VALUE_BYTES, "{bytes}: {}", follower.log());
    });
    assert!(peak_anonymous_memory(follower.pid()) < LIMIT, "{}", follower.log());
}

#[test]
fn the_first_sync_of_a_replica_that_is_slower_than_the_writers_finishes() {
    let _permit = permit::heavy();
    let cluster = Cluster::start_many(1, Layout::Folded, OPTIONS);
    fill(&cluster[0], KEYS / 4);
    let mut client = cluster.client(0);
    let limit = ["CONFIG", "SET", "client-output-buffer-limit", "replica 16mb 0 0"];
    assert_eq!(client.call_argv(&limit.map(str::as_bytes)), Value::ok());
    assert_eq!(client.call("REPLCONF capa eof"), Value::ok());
    client.send_command("SYNC");
    let read = |keys| {
        let mut buffer = vec![0; VALUE_BYTES];
        for _ in 0..keys {
            assert!(client.socket().read_exact(&mut buffer).is_ok(), "{}", cluster[0].log());
            transmit(&buffer);
        }
    };
    // Pacing ends when the rest of the snapshot is in the socket's buffers.
    while_writing(&cluster[0], &[(1, VALUE_BYTES); 2], || read(KEYS / 8));
    read(KEYS / 8);
}

#[test]
fn slots_move_to_a_target_that_is_slower_than_their_writers() {
    let _permit = permit::heavy();
    let mut shards = Shards::plan(1, 1, OPTIONS);
    shards.start_next();
    let (port, proxied) = (free_ports(1), free_ports(1));
    proxy::forward(proxied, port, transmit);
    let source = &shards.shards[0][0];
    let target = Node::launch(
        port,
        &format!(
            "{OPTIONS} --layout folded --init-now --shard 2 --shard-seeds 127.0.0.1:{} \
         --announce-address 127.0.0.1:{proxied}@{}",
            source.port,
            port + PEER_PORT_OFFSET
        ),
    );
    target.wait_ready();
    fill(source, KEYS / 4);
    let (mut client, id) = (source.client(), target.info("run_id").unwrap());
    let command = format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 8191 NODE {id}");
    wait::until_true("a migration", LONG, || client.call(&command) == Value::ok());
    while_writing(source, &[(KEYS / 4, VALUE_BYTES); 2], || {
        wait::until_true("the handover", 3 * LONG, || {
            let jobs = client.call("CLUSTER GETSLOTMIGRATIONS");
            let is = |state| jobs.elements()[0].elements().contains(&Value::bulk(state));
            assert!(!is("failed"), "{}", source.log());
            is("success")
        });
    });
    assert_eq!(target.client().call("DBSIZE"), Value::Integer(KEYS as i64 / 4));
}
