//! MIGRATE: keys move to a redis-server and to another cluster with their whole value. They are
//! deleted here only if they have arrived and did not change meanwhile.

use std::io::{BufReader, Write};
use std::net::{TcpListener, TcpStream};

use crate::client::{Client, Value, encode};
use crate::cluster::{Cluster, Layout, Node, on_both_layouts, on_one_layout};
use crate::data::snapshot::check_same_digests;
use crate::process::free_ports;
use crate::wait::{self, LONG};

on_both_layouts!(
    keys_go_from_one_cluster_to_another,
    a_key_that_changes_in_flight_is_kept,
    migrated_keys_are_deleted_through_the_next_leader,
);

on_one_layout!(
    keys_go_to_a_redis_server_and_come_back,
    keys_are_kept_if_the_target_refuses_or_is_unreachable
);

/// A key of each type.
const FILL: [&str; 7] = [
    "SET string 12345",
    "RPUSH list a b c",
    "SADD set 1 2 3",
    "HSET hash f v g w",
    "ZADD sorted 1 a 2.5 b",
    "XADD stream 1-1 a b",
    "SET brief v PX 600000",
];
const KEYS: &str = "string list set hash sorted stream brief";
const READ: [&str; 7] = [
    "GET string",
    "LRANGE list 0 -1",
    "SCARD set",
    "HGET hash g",
    "ZRANGE sorted 0 -1 WITHSCORES",
    "XRANGE stream - +",
    "GET brief",
];

fn fill(client: &mut Client) -> Vec<Value> {
    for line in FILL {
        assert!(!matches!(client.call(line), Value::Error(_)), "{line}");
    }
    read(client)
}

fn read(client: &mut Client) -> Vec<Value> {
    READ.iter().map(|line| client.call(line)).collect()
}

/// Sends MIGRATE with an empty key argument.
fn send_migrate(client: &mut Client, port: u16, rest: &str) {
    let port = port.to_string();
    let mut words: Vec<&[u8]> = vec![b"MIGRATE", b"127.0.0.1", port.as_bytes(), b""];
    words.extend(rest.split(' ').map(str::as_bytes));
    client.send(&encode(&words)).unwrap();
}

fn migrate(client: &mut Client, port: u16, rest: &str) -> Value {
    send_migrate(client, port, rest);
    client.receive().unwrap()
}

fn keys_go_to_a_redis_server_and_come_back(layout: Layout) {
    let cluster = Cluster::start(layout);
    let port = free_ports(1);
    let _redis = support::servers::start("redis-server", port, "--requirepass secret");
    let mut there = Client::connect(port);
    assert_eq!(there.call("AUTH secret"), Value::ok());
    there.call("SELECT 2");
    // Through a follower.
    let position = (cluster.leader() + 1) % cluster.nodes.len();
    let mut here = cluster.client(position);
    let values = fill(&mut here);
    let sent = migrate(&mut here, port, &format!("2 5000 AUTH secret KEYS none {KEYS}"));
    assert_eq!(sent, Value::ok());
    assert_eq!(here.call("DBSIZE"), Value::Integer(0));
    assert_eq!(read(&mut there), values);
    let Value::Integer(ttl_ms) = there.call("PTTL brief") else { panic!("no time to live") };
    assert!((1..=600_000).contains(&ttl_ms), "{ttl_ms}");
    assert_eq!(there.call("PTTL list"), Value::Integer(-1));
    let nothing = migrate(&mut here, port, &format!("2 5000 AUTH secret KEYS {KEYS}"));
    assert_eq!(nothing, Value::Simple("NOKEY".into()));
    // Back to this cluster.
    let home = cluster.nodes[position].port;
    let line = format!("MIGRATE 127.0.0.1 {home} list 5 5000");
    assert_eq!(there.call(&line), Value::ok());
    here.call("SELECT 5");
    assert_eq!(here.call(READ[1]), values[1]);
    let line = format!("MIGRATE 127.0.0.1 {port} list 2 5000 COPY REPLACE AUTH2 default secret");
    for _ in 0..2 {
        assert_eq!(here.call(&line), Value::ok());
    }
    assert_eq!(here.call(READ[1]), values[1]);
    assert_eq!(read(&mut there), values);
}

fn keys_go_from_one_cluster_to_another(layout: Layout) {
    let cluster = Cluster::start(layout);
    let port = free_ports(1);
    let other = Node::launch(port, "--init");
    other.wait_ready();
    let (mut here, mut there) = (cluster.client(cluster.followers()[0]), other.client());
    let values = fill(&mut here);
    // Fields with a TTL, which older servers cannot restore.
    here.call("HPEXPIRE hash 500000 FIELDS 1 f");
    assert_eq!(migrate(&mut here, port, &format!("0 5000 KEYS {KEYS}")), Value::ok());
    assert_eq!(here.call("DBSIZE"), Value::Integer(0));
    assert_eq!(read(&mut there), values);
    let Value::Array(ttl_ms) = there.call("HPTTL hash FIELDS 1 f") else { panic!("no reply") };
    assert!(matches!(ttl_ms[..], [Value::Integer(1..=500_000)]), "{ttl_ms:?}");
    // More keys than one batch has.
    let lines: Vec<String> = (0..1000).map(|number| format!("SET key:{number} v")).collect();
    here.pipeline(&lines).unwrap();
    let keys: Vec<String> = (0..1000).map(|number| format!("key:{number}")).collect();
    let rest = format!("0 5000 KEYS {}", keys.join(" "));
    assert_eq!(migrate(&mut here, port, &rest), Value::ok());
    assert_eq!(here.call("DBSIZE"), Value::Integer(0));
    assert_eq!(there.call("DBSIZE"), Value::Integer(1007));
    check_same_digests(&cluster, &[0, 1, 2]);
}

fn keys_are_kept_if_the_target_refuses_or_is_unreachable(layout: Layout) {
    let cluster = Cluster::start(layout);
    let port = free_ports(1);
    let _redis = support::servers::start("redis-server", port, "--requirepass secret");
    let mut there = Client::connect(port);
    there.call("AUTH secret");
    there.call("SET a theirs");
    let mut here = cluster.client(1);
    here.call("MSET a 1 b 2");
    let line = format!("MIGRATE 127.0.0.1 {port} a 0 5000");
    let reported = here.call(&line).text();
    assert!(reported.starts_with("ERR Target instance replied with error: NOAUTH"), "{reported}");
    let busy = "ERR Target instance replied with error: BUSYKEY Target key name already exists.";
    let reported = migrate(&mut here, port, "0 5000 AUTH secret KEYS a b");
    assert_eq!(reported, Value::error(busy));
    assert_eq!(here.call("MGET a b"), Value::Array(vec![Value::bulk("1"), Value::Null]));
    let theirs = Value::Array(vec![Value::bulk("theirs"), Value::bulk("2")]);
    assert_eq!(there.call("MGET a b"), theirs);
    let reported = here.call(&format!("{line} AUTH wrong")).text();
    assert!(
        reported.starts_with("ERR Target instance replied with error: WRONGPASS"),
        "{reported}"
    );
    let nobody = free_ports(1);
    let reported = here.call(&format!("MIGRATE 127.0.0.1 {nobody} a 0 5000"));
    assert_eq!(reported, Value::error("IOERR error or timeout writing to target instance"));
    // A target that accepts the keys and does not answer.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = silent.local_addr().unwrap().port();
    let reported = here.call(&format!("MIGRATE 127.0.0.1 {port} a 0 100"));
    assert_eq!(reported, Value::error("IOERR error or timeout reading to target instance"));
    assert_eq!(here.call("GET a"), Value::bulk("1"));
    assert_eq!(here.call("MULTI"), Value::ok());
    let text = "ERR MIGRATE is not allowed inside a transaction";
    assert_eq!(here.call(&line), Value::error(text));
    assert!(here.call("EXEC").text().starts_with("EXECABORT"));
}

/// Reads the arguments of a request.
fn request(stream: &mut BufReader<TcpStream>) -> Vec<Vec<u8>> {
    support::resp::read(stream).unwrap().elements().iter().map(|it| it.bytes().to_vec()).collect()
}

/// The target answers only after another client has written to the key, on another node.
fn a_key_that_changes_in_flight_is_kept(layout: Layout) {
    let cluster = Cluster::start(layout);
    let mut here = cluster.client(0);
    here.call("MSET changed 1 kept 2 gone 3");
    let target = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = target.local_addr().unwrap().port();
    send_migrate(&mut here, port, "0 20000 KEYS changed kept gone");
    let mut stream = BufReader::new(target.accept().unwrap().0);
    assert_eq!(request(&mut stream)[0], b"SELECT");
    stream.get_mut().write_all(b"+OK\r\n").unwrap();
    for key in ["changed", "kept", "gone"] {
        assert_eq!(request(&mut stream)[..2], [b"RESTORE".to_vec(), key.as_bytes().to_vec()]);
    }
    let mut other = cluster.client(1);
    assert_eq!(other.call("INCR changed"), Value::Integer(2));
    assert_eq!(other.call("DEL gone"), Value::Integer(1));
    stream.get_mut().write_all(b"+OK\r\n+OK\r\n+OK\r\n").unwrap();
    let reported = here.receive().unwrap().text();
    assert!(
        reported.starts_with("ERR keys have changed or gone while they were sent"),
        "{reported}"
    );
    let left = Value::Array(vec![Value::bulk("2"), Value::Null, Value::Null]);
    assert_eq!(other.call("MGET changed kept gone"), left);
    check_same_digests(&cluster, &[0, 1, 2]);
}

fn migrated_keys_are_deleted_through_the_next_leader(layout: Layout) {
    let mut cluster = Cluster::start(layout);
    let leader = cluster.leader();
    let survivors = cluster.followers();
    let mut here = cluster.client(survivors[0]);
    here.call("SET k v");
    let target = TcpListener::bind("127.0.0.1:0").unwrap();
    send_migrate(&mut here, target.local_addr().unwrap().port(), "0 20000 KEYS k");
    let mut stream = BufReader::new(target.accept().unwrap().0);
    assert_eq!(request(&mut stream)[0], b"SELECT");
    stream.get_mut().write_all(b"+OK\r\n").unwrap();
    assert_eq!(request(&mut stream)[0], b"RESTORE");
    cluster.nodes[leader].kill();
    wait::until_true("another leader", LONG, || {
        cluster.client(survivors[1]).call("SET other v") == Value::ok()
    });
    stream.get_mut().write_all(b"+OK\r\n").unwrap();
    assert_eq!(here.receive().unwrap(), Value::ok());
    assert_eq!(cluster.client(survivors[1]).call("EXISTS k"), Value::Integer(0));
    check_same_digests(&cluster, &survivors);
}
