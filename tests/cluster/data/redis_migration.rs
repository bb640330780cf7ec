//! A migration from Redis never loses data silently, whether the cause is the source's Sentinel, an
//! unsupported write or snapshot, or a corrupt file.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};

use crate::client::{Client, Value, encode_line};
use crate::cluster::{Cluster, Layout, Node, check_same_digests, start_node};
use crate::permit;
use crate::process::{Process, binary, free_ports, run_tool};
use crate::wait::{self, LONG};

const FOLDER: &str = env!("CARGO_TARGET_TMPDIR");

fn start_redis(port: u16, options: &str) -> (Process, Client) {
    let line = format!("{options} --port {port} --bind 127.0.0.1 --dir {FOLDER}");
    let process = Process::start("redis-server", &line);
    (process, Client::wait_for_port(port))
}

/// Makes the node replicate from a mock Redis Stack that sends `head` and an empty snapshot.
fn follow_script(here: &mut Client, head: &str) -> TcpStream {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    assert_eq!(here.call(&format!("REPLICAOF 127.0.0.1 {port}")), Value::ok());
    listener.set_nonblocking(true).unwrap();
    let (mut link, _) = wait::until("the call of the node", LONG, || listener.accept().ok());
    link.set_read_timeout(Some(LONG)).unwrap();
    let lines = BufReader::new(link.try_clone().unwrap()).lines().map(Result::unwrap);
    for line in lines.take_while(|line| line != "PSYNC") {
        if line == "PING" || line == "REPLCONF" {
            link.write_all(b"+OK\r\n").unwrap();
        } else if line == "INFO" {
            link.write_all(b"$28\r\nmodule:name=ReJSON,ver=20808\r\n").unwrap();
        }
    }
    let reply = format!("+FULLRESYNC {} 0\r\n$18\r\n{head}", "a".repeat(40));
    link.write_all(&[reply.as_bytes(), &[0xff], &[0; 8]].concat()).unwrap();
    link
}

fn send(link: &mut TcpStream, line: &str) {
    link.write_all(&encode_line(line)).unwrap();
}

fn failure(here: &mut Client) -> String {
    wait::until("the failure", LONG, || here.info("import_failure").filter(|why| !why.is_empty()))
}

#[test]
fn an_unsupported_file_fails_the_import_and_deletes_nothing() {
    let cluster = Cluster::start_many(1, Layout::Folded, "");
    let mut here = cluster.client(0);
    here.call("SET mine v");
    for (head, why) in [("REDIS0099", "version 0099"), ("SOMETHING", "no snapshot")] {
        let _link = follow_script(&mut here, head);
        assert!(failure(&mut here).contains(why), "{head}");
        assert_eq!(here.call("GET mine"), Value::bulk("v"));
    }
    let mut link = follow_script(&mut here, "REDIS0014");
    for line in ["SET a 1", "BITOP DIFF d a b", "XADD s KEEPREF 1-1 a b", "SET a 2 IFNE x"] {
        send(&mut link, line);
    }
    here.wait_for_reply("GET a", &Value::bulk("2"));
    assert_eq!(here.call("EXISTS d s mine"), Value::Integer(2));
    assert_eq!(here.info("import_state").as_deref(), Some("following"));
    send(&mut link, "SET a 3 NEWER");
    assert!(failure(&mut here).ends_with("set 'a' in database 0: ERR syntax error"));
    assert_eq!(here.info("master_link_status").as_deref(), Some("down"));
}

#[test]
fn a_document_that_redis_stack_has_emptied_can_be_filled_again() {
    let cluster = Cluster::start_many(1, Layout::Folded, "");
    cluster.nodes[0].wait_for("raft_level", &mayfly::level::Level::HIGHEST.to_string());
    let mut here = cluster.client(0);
    let mut link = follow_script(&mut here, "REDIS0012");
    for (line, expected) in
        [("SET cart $ [1]", "[1]"), ("DEL cart $[0]", "[]"), ("ARRAPPEND cart $ 2", "[2]")]
    {
        send(&mut link, &format!("JSON.{line}"));
        here.wait_for_reply("JSON.GET cart", &Value::bulk(expected));
    }
}

#[test]
fn the_sentinel_of_the_source_neither_finds_nor_steers_a_node() {
    let cluster = Cluster::start_many(1, Layout::Folded, "");
    let mut here = cluster.client(0);
    let port = free_ports(2);
    let (_source, mut there) = start_redis(port, "--save '' --repl-diskless-sync-delay 0");
    here.call(&format!("REPLICAOF 127.0.0.1 {port}"));
    let listed = wait::until("the link", LONG, || there.info("slave0"));
    assert!(listed.contains(",port=0,"), "{listed}");
    assert_eq!(here.call("REPLICAOF NO ONE"), Value::ok());
    assert_eq!(here.call("SET mine v"), Value::ok());
    // This Sentinel remembers a replica at the address of the node.
    let (file, own) = (format!("{FOLDER}/sentinel-{port}.conf"), cluster.nodes[0].port);
    let known = format!("sentinel known-replica old 127.0.0.1 {own}");
    fs::write(&file, format!("sentinel monitor old 127.0.0.1 {port} 1\n{known}\n")).unwrap();
    let (_sentinel, mut sentinel) = start_redis(port + 1, &format!("{file} --sentinel"));
    sentinel.call("SENTINEL DEBUG INFO-PERIOD 100 PUBLISH-PERIOD 100");
    wait::until_true("the attempt of the Sentinel", LONG, || {
        here.call("INFO commandstats").text().contains("cmdstat_slaveof:")
    });
    assert_eq!(here.call("APPEND mine w"), Value::Integer(2));
    assert_eq!(here.info("master_host"), None);
    fs::remove_file(file).unwrap();
}

#[test]
fn a_source_is_followed_through_tls_if_its_authority_is_trusted() {
    let port = free_ports(2);
    let folder = format!("{FOLDER}/source-{}-{port}", std::process::id());
    let [own, foreign] = ["own", "foreign"].map(|name| format!("{folder}/{name}"));
    for out in [&own, &foreign] {
        let (success, printed) = run_tool(&binary(), &format!("certificates --out {out}"));
        assert!(success, "{printed}");
    }
    let files = format!("--tls-cert-file {own}/node.crt --tls-key-file {own}/node.key");
    let options = format!("{files} --tls-ca-cert-file {foreign}/ca.crt --tls-replication yes");
    let cluster = Cluster::start_many(1, Layout::Folded, &options);
    let options = format!("{files} --tls-ca-cert-file {own}/ca.crt --tls-port {}", port + 1);
    let (_source, mut there) =
        start_redis(port, &format!("{options} --save '' --repl-diskless-sync-delay 0"));
    there.call("SET k before");
    let mut here = cluster.client(0);
    here.call(&format!("REPLICAOF 127.0.0.1 {}", port + 1));
    cluster.nodes[0].wait_for_log("cannot connect to");
    assert_eq!(here.call("GET k"), Value::Null);
    assert_eq!(here.call(&format!("CONFIG SET tls-ca-cert-file {own}/ca.crt")), Value::ok());
    here.wait_for_reply("GET k", &Value::bulk("before"));
    there.call(&format!("SET k {}", "x".repeat(1 << 20)));
    there.call("XADD s MAXLEN ~ 5 LIMIT 10 * a b");
    there.wait_for_reply("WAIT 1 1000", &Value::Integer(1));
    assert_eq!(here.call("STRLEN k"), Value::Integer(1 << 20));
    fs::remove_dir_all(folder).unwrap();
}

/// Has a redis-server write a snapshot file; returns its path.
fn saved_file() -> String {
    let port = free_ports(1);
    let name = format!("saved-{}-{port}.rdb", std::process::id());
    let options = format!("--enable-debug-command yes --dbfilename {name}");
    let (_server, mut there) = start_redis(port, &options);
    let library = b"#!lua name=lib\nredis.register_function('f', function() return 7 end)";
    there.call_argv(&[b"FUNCTION", b"LOAD", library]);
    for line in ["DEBUG POPULATE 20000", "SELECT 9", "SET brief v PXAT 4000000000000", "SAVE"] {
        assert_eq!(there.call(line), Value::ok(), "{line}");
    }
    format!("{FOLDER}/{name}")
}

#[test]
fn a_cluster_begins_with_all_of_a_file_and_only_once() {
    let _permit = permit::light();
    let (file, mut cluster) = (saved_file(), Cluster::listed(3, ""));
    cluster[0].options += &format!(" --load {file}");
    cluster.iter_mut().for_each(Node::spawn);
    let size = wait::until("the first answer of any node", LONG, || {
        let ask = |node: &Node| Client::try_connect(node.port).ok()?.try_call("DBSIZE").ok();
        cluster.nodes.iter().filter_map(ask).find(|reply| matches!(reply, Value::Integer(_)))
    });
    assert_eq!(size, Value::Integer(20_000));
    cluster.wait_until_complete();
    let mut client = cluster.client(2);
    assert_eq!(client.call("FCALL f 0"), Value::Integer(7));
    assert_eq!(client.call("SET key:1 newer GET"), Value::bulk("value:1"));
    client.call("SELECT 9");
    assert_eq!(client.call("PEXPIRETIME brief"), Value::Integer(4_000_000_000_000));
    // The same command line now joins the running cluster, whose data is newer than the file.
    cluster.nodes[0].kill();
    cluster.nodes[0].spawn_now();
    cluster.wait_until_complete();
    assert_eq!(cluster.client(0).call("GET key:1"), Value::bulk("newer"));
    check_same_digests(&cluster, &[0, 1, 2]);
    fs::remove_file(file).unwrap();
}

#[test]
fn a_file_that_cannot_be_loaded_ends_the_node() {
    let _permit = permit::light();
    let file = saved_file();
    let refused = |options: &str, why: &str| {
        let mut node = start_node(free_ports(1), &format!("{options} --load {file}"));
        assert_eq!(node.wait("its end").code(), Some(1));
        let log = node.complaints();
        assert!(log.contains(why) && !log.contains("state is now up"), "{log}");
    };
    refused("--layout folded", "--load requires --init");
    let mut bytes = fs::read(&file).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    for (bytes, why) in [
        (&bytes[..], "the checksum of the snapshot is wrong"),
        (&bytes[..1000], "the file is truncated"),
        (
            b"REDIS0010\x02\x01k\x02\x01a\x01a\xff\0\0\0\0\0\0\0\0",
            "'k' in database 0: ERR Bad data",
        ),
    ] {
        fs::write(&file, bytes).unwrap();
        refused("--init-now", why);
    }
    fs::remove_file(&file).unwrap();
    refused("--init-now --layout split", "No such file");
}
