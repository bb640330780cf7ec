//! Replication between a cluster and Redis 8.8, Valkey 9.1 or Redis 7.0, in both directions, and
//! `redis-cli --rdb`: the copy has the same keys, values and expiry times as the original.
//!
//! `MAYFLY_REPLICA_LEADERS` makes the run longer.

mod cases;
mod contents;
mod modules;
mod random;

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::time::Instant;

use crate::client::{Client, Value};
use crate::cluster::{Cluster, Layout, Node};
use crate::process::{free_ports, run_tool, unique_name};
use crate::reference::Reference;
use crate::wait::{self, LONG};
use support::client::info;
use support::scratch::Scratch;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Redis,
    Valkey,
    /// The oldest supported version, which the distribution provides.
    Redis7,
}

impl Kind {
    const ALL: [Self; 3] = [Self::Redis, Self::Valkey, Self::Redis7];

    fn program(self) -> String {
        match self {
            Self::Redis => support::servers::redis(),
            Self::Valkey => support::servers::valkey(),
            Self::Redis7 => "redis-server".to_owned(),
        }
    }
}

/// A server with a folder of its own.
struct Server {
    kind: Kind,
    port: u16,
    process: Node,
    folder: Scratch,
}

impl Server {
    fn start(kind: Kind) -> Self {
        Self::start_from(kind, |_| {})
    }

    /// `prepare` gets the path of the file that the server loads.
    fn start_from(kind: Kind, prepare: impl FnOnce(&str)) -> Self {
        let port = free_ports(1);
        let folder = Scratch::folder("replica");
        prepare(&format!("{folder}/dump.rdb"));
        let modules = (kind == Kind::Redis).then(|| Reference::Redis.module_options());
        let options = format!("--dir {folder} --logfile log {}", modules.unwrap_or_default());
        let process = support::servers::start(&kind.program(), port, &options);
        process.wait_for("loading", "0");
        Self { kind, port, process, folder }
    }

    fn call(&self, command: &str) -> Value {
        Client::connect(self.port).call(command)
    }

    fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(format!("{}/log", self.folder)).unwrap()).into_owned()
    }

    fn follow(&self, port: u16) {
        assert_eq!(self.call(&format!("REPLICAOF 127.0.0.1 {port}")), Value::ok());
        wait::until_true("the replica", LONG, || {
            self.process.info("master_link_status").as_deref() == Some("up")
        });
    }

    /// Waits for equal data: the replica lags, and keys expire while they are read.
    fn check_same(&self, port: u16) {
        let read = |port| contents::read(port, self.kind != Kind::Redis7);
        let deadline = Instant::now() + LONG;
        while let Some(difference) = contents::difference(&read(port), &read(self.port)) {
            assert!(Instant::now() < deadline, "{:?}: {difference}\n{}", self.kind, self.log());
        }
        let errors = self.process.info("unexpected_error_replies");
        assert_eq!(errors.as_deref(), Some("0"), "{}", self.log());
    }

    /// Waits until the node has applied all writes of this server, or its import has failed.
    /// Returns the reason for a failure.
    fn await_import(&self, node: &Node) -> Option<String> {
        let (mut client, mark) = (Client::connect(self.port), unique_name("mark"));
        run(&mut client, &["SELECT 15", &format!("SET mark {mark}")]);
        let mut client = node.client();
        run(&mut client, &["SELECT 15"]);
        wait::until("the import", LONG, || {
            let is_there = client.call("GET mark").text() == mark;
            let failure = client.info("import_failure").filter(|why| !why.is_empty());
            (is_there || failure.is_some()).then_some(failure)
        })
    }

    /// Makes the node import a new snapshot of this server. Returns the reason for a failure.
    fn feed(&self, node: &Node) -> Option<String> {
        let follow = format!("REPLICAOF 127.0.0.1 {}", self.port);
        run(&mut node.client(), &["REPLICAOF NO ONE", &follow]);
        self.await_import(node)
    }
}

/// Starts a second, single-node cluster.
fn lone_node(options: &str) -> Node {
    let port = free_ports(1);
    let node = Node::launch(port, &format!("--init-now {options}"));
    node.wait_ready();
    node
}

/// Starts a single-node cluster, and waits until it has the highest level.
fn upgraded_node() -> Node {
    let node = lone_node("--layout folded");
    wait::until_true("level 4", LONG, || {
        node.client().call("SADDEX s MXX MEMBERS 1 a") == Value::Integer(0)
    });
    node
}

/// The line of INFO about the first replica of a node; empty without one.
fn exports(port: u16) -> String {
    info(port, "export0").unwrap_or_default()
}

fn run(client: &mut Client, commands: &[&str]) {
    for command in commands {
        let reply = client.call(command);
        assert!(!matches!(reply, Value::Error(_)), "{command}: {reply:?}");
    }
}

/// Values of every type, more than a node sends at once, and a library.
fn fill(client: &mut Client) {
    let library = b"#!lua name=kept\nredis.register_function('one', function() return 1 end)";
    assert_eq!(client.call_argv(&[b"FUNCTION", b"LOAD", library]).text(), "kept");
    assert_eq!(client.call_argv(&[b"SET", b"long", &vec![b'x'; 5 << 20]]), Value::ok());
    let elements: String = (0..3000).map(|number| format!(" {number} e{number}")).collect();
    for command in ["RPUSH list", "SADD set", "HSET hash", "ZADD zset", "XADD stream *"] {
        run(client, &[&format!("{command}{elements}")]);
    }
    run(client, &["XGROUP CREATE stream g 0", "XREADGROUP GROUP g c STREAMS stream >"]);
    run(client, &["EXPIRE list 9000", "SELECT 9", "SET 12 34 EX 9000", "SELECT 0"]);
}

/// Reads a snapshot like a client that needs the length up front.
fn plain_sync(port: u16) -> Vec<u8> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.set_read_timeout(Some(LONG)).unwrap();
    stream.write_all(b"SYNC\r\n").unwrap();
    let mut reader = BufReader::new(stream);
    let head = reader.by_ref().lines().map(Result::unwrap).find(|line| !line.is_empty());
    let mut file = vec![0; head.unwrap().strip_prefix('$').unwrap().parse().unwrap()];
    reader.read_exact(&mut file).unwrap();
    file
}

#[test]
fn a_file_from_any_node_has_all_data() {
    let cluster = Cluster::start(Layout::Folded);
    fill(&mut cluster.client(0));
    let save = |option: &str, node: usize| {
        Server::start_from(Kind::Redis, |path| {
            let arguments = format!("-p {} {option} {path}", cluster.nodes[node].port);
            let (success, printed) = run_tool("redis-cli", &arguments);
            assert!(success, "{printed}");
        })
    };
    let port = cluster.nodes[0].port;
    let copy = save("--rdb", 1);
    copy.check_same(port);
    let loaded = lone_node(&format!("--load {}/dump.rdb", copy.folder));
    copy.check_same(loaded.port);
    let functions = save("--functions-rdb", 2);
    assert_eq!([functions.call("FCALL one 0"), functions.call("DBSIZE")], [1.into(), 0.into()]);
    let file = plain_sync(port);
    for kind in Kind::ALL {
        Server::start_from(kind, |path| fs::write(path, &file).unwrap()).check_same(port);
    }
    for node in &cluster.nodes {
        wait::until_true("the end of the replicas", LONG, || exports(node.port).is_empty());
    }
}

#[test]
fn a_replica_resumes_after_a_disconnect_and_resyncs_after_a_gap() {
    let cluster = Cluster::start_many(1, Layout::Split, "");
    let (node, mut client, replica) =
        (&cluster.nodes[0], cluster.client(0), Server::start(Kind::Redis));
    let snapshots = || node.log().matches("a snapshot for replica").count();
    run(&mut client, &["ACL SETUSER copy on >secret +psync +replconf +ping"]);
    assert_eq!(replica.call("CONFIG SET masteruser copy masterauth secret"), Value::ok());
    replica.follow(node.port);
    fill(&mut client);
    run(&mut client, &["SELECT 3", "RPUSH l 1"]);
    wait::until_true("an acknowledgement", LONG, || exports(node.port).ends_with("behind=0"));
    assert!(client.call("CLIENT LIST TYPE replica").text().contains(" flags=S "));
    assert_eq!(client.call("CLIENT KILL TYPE replica"), 1.into());
    // The copy below must exceed the limit even after a whole window of it has been sent.
    run(&mut client, &["RPUSH l 2", "SELECT 0", "SETRANGE long 8000000 x"]);
    replica.check_same(node.port);
    assert_eq!(snapshots(), 1);
    let limit: [&[u8]; 4] = [b"CONFIG", b"SET", b"client-output-buffer-limit", b"replica 1mb 0 0"];
    assert_eq!(client.call_argv(&limit), Value::ok());
    run(&mut client, &["COPY long copy", "DEL long", "SET last 1"]);
    wait::until_true("a new snapshot", LONG, || replica.call("GET last").text() == "1");
    replica.check_same(node.port);
    assert_eq!(snapshots(), 2);
    run(&mut client, &["CONFIG SET maxmemory-policy allkeys-lru maxmemory 1mb"]);
    wait::until_true("an eviction", LONG, || client.call("EXISTS copy") == 0.into());
    replica.check_same(node.port);
}

#[test]
fn a_new_cluster_does_not_wipe_the_copy_of_a_lost_one() {
    let start = || Cluster::start_many(1, Layout::Folded, "");
    let (lost, replica) = (start(), Server::start(Kind::Redis));
    run(&mut lost.client(0), &["SET last copy"]);
    replica.follow(lost.nodes[0].port);
    drop(lost);
    let cluster = start();
    let port = cluster.nodes[0].port;
    replica.call(&format!("REPLICAOF 127.0.0.1 {port}"));
    wait::until_true("the refusal", LONG, || replica.log().contains("data of another cluster"));
    assert_eq!(replica.call("GET last").text(), "copy");
    replica.call("REPLICAOF NO ONE");
    let mut client = cluster.client(0);
    run(&mut client, &[&format!("REPLICAOF 127.0.0.1 {}", replica.port)]);
    wait::until_true("the import", LONG, || client.call("GET last").text() == "copy");
    run(&mut client, &["REPLICAOF NO ONE", "SET next write"]);
    replica.follow(port);
    replica.check_same(port);
}

#[test]
fn a_cluster_follows_another_one_but_not_itself() {
    let cluster = Cluster::start_many(1, Layout::Folded, "");
    let (port, mut client) = (cluster.nodes[0].port, cluster.client(0));
    run(&mut client, &["HSETEX h EX 9000 FIELDS 1 a 1", &format!("REPLICAOF 127.1 {port}")]);
    wait::until_true("the end of the import", LONG, || {
        client.info("import_failure").is_some_and(|why| why.contains("feeds no replicas"))
    });
    run(&mut client, &["REPLICAOF NO ONE"]);
    client.wait_for_reply("SADDEX s PXAT 4102444800000 MEMBERS 2 a b", &Value::Integer(1));
    let other = upgraded_node();
    run(&mut other.client(), &[&format!("REPLICAOF 127.0.0.1 {port}")]);
    wait::until_true("the snapshot", LONG, || other.client().call("HGET h a").text() == "1");
    run(&mut client, &["SPERSIST s MEMBERS 1 b", "HSETEX h EX 8000 FIELDS 1 b 2"]);
    wait::until_true("the same data", LONG, || {
        contents::read(port, true) == contents::read(other.port, true)
    });
    let deadlines = "SPEXPIRETIME s MEMBERS 2 a b";
    assert_eq!(other.client().call(deadlines), client.call(deadlines));
}

#[test]
fn wrong_requests_are_refused_as_by_redis() {
    let (cluster, redis) = (Cluster::start_many(1, Layout::Folded, ""), Server::start(Kind::Redis));
    let cases = [
        "PSYNC ? x",
        "REPLCONF",
        "REPLCONF capa",
        "REPLCONF capa unknown listening-port 1",
        "REPLCONF listening-port x",
        "REPLCONF rdb-only 2",
        "REPLCONF rdb-filter-only keys",
        "REPLCONF other 1",
        "PSYNC ?",
        "MULTI",
        "SYNC",
        "EXEC",
    ];
    let (mut here, mut there) = (cluster.client(0), Client::connect(redis.port));
    for line in cases {
        assert_eq!(here.call(line), there.call(line), "{line}");
    }
    let refused = here.call_argv(&[b"REPLCONF", b"ip-address", b"two\r\nlines"]);
    assert!(refused.text().starts_with("ERR Invalid REPLCONF ip-address"));
}
