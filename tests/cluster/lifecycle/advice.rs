//! What `mayfly status` says about a lost majority, refused clients and outdated options.

use std::fs;
use std::net::TcpStream;

use rustix::process::{Pid, Resource, Rlimit, prlimit};
use support::scratch::Scratch;

use crate::client::Value;
use crate::cluster::{Cluster, Layout, Node};
use crate::permit;
use crate::process::{Process, binary, free_ports, run_tool};
use crate::wait::{self, LONG};

fn status(port: u16) -> String {
    run_tool(&binary(), &format!("status 127.0.0.1:{port}")).1
}

fn await_status(port: u16, phrase: &str) -> String {
    wait::until(phrase, LONG, || Some(status(port)).filter(|text| text.contains(phrase)))
}

#[test]
fn restarted_nodes_give_the_advice_of_the_survivor() {
    // The last node knows only the other restarted one.
    let mut nodes = Cluster::plan(3, |position, ports| match position {
        2 => format!("--join 127.0.0.1:{}", ports[1]),
        _ => format!("--peers 127.0.0.1:{},127.0.0.1:{}", ports[0], ports[1]),
    })
    .started();
    assert_eq!(nodes.client(0).call("SET k v"), Value::ok());
    assert_eq!(nodes.client(0).call("CONFIG SET no-leader-timeout 1s"), Value::ok());
    (1..3).for_each(|position| nodes[position].kill());
    (1..3).for_each(|position| nodes[position].start());
    let commands = [0, 1, 2].map(|position| {
        let text = await_status(nodes[position].port, "FORCE-RECOVER");
        assert!(text.contains("keys 1\n") && !text.contains("--init"), "{text}");
        text.lines().find(|line| line.contains("FORCE-RECOVER")).unwrap().to_owned()
    });
    assert!(commands.iter().all(|it| *it == commands[0]), "{commands:?}");
    let (_, command) = commands[0].split_once(&format!("-p {} ", nodes[0].port)).unwrap();
    assert!(nodes.client(0).call(command).text().starts_with("OK"));
    nodes.wait_until_ready();
    assert_eq!(nodes.client(2).call("GET k"), Value::bulk("v"));
}

#[test]
fn the_limit_that_keeps_clients_out_is_named() {
    let cluster = Cluster::start_many(1, Layout::Folded, "");
    let (node, mut admin) = (&cluster.nodes[0], cluster.client(0));
    assert_eq!(admin.call("CONFIG SET maxclients 1"), Value::ok());
    assert_eq!(admin.info("health_clients_refused"), None);
    assert_eq!(node.client().call("PING").text(), "ERR max number of clients reached");
    assert!(await_status(node.port, "maxclients was reached").starts_with("WARNING"));
}

#[test]
fn a_lack_of_file_descriptors_is_reported() {
    // io_uring keeps the limit that applied when it began to accept.
    let cluster = Cluster::start_many(1, Layout::Folded, "--io epoll");
    let (node, mut admin) = (&cluster.nodes[0], cluster.client(0));
    assert_eq!(admin.call("PING").text(), "PONG");
    let allow = |files| {
        let limit = Rlimit { current: Some(files), maximum: Some(512) };
        prlimit(Pid::from_raw(node.pid() as i32), Resource::Nofile, limit).unwrap();
    };
    allow(3);
    let _waiting = TcpStream::connect(("127.0.0.1", node.port)).unwrap();
    wait::until_true("a failed accept", LONG, || {
        admin.call("INFO health").text().contains("health_clients_refused:open_files")
    });
    allow(512);
    await_status(node.port, "no file descriptor was left");
}

#[test]
fn options_that_disagree_with_the_cluster_are_reported_until_they_are_corrected() {
    let _permit = permit::light();
    let (port, file) = (free_ports(1), Scratch::new("conflict"));
    fs::write(&file, "maxmemory-samples 7\n").unwrap();
    let options = "--init-now --maxmemory-policy allkeys-adaptive";
    let line = format!("node {} --port {port} {options}", file.display());
    let node = Node::new(port, Process::start(&binary(), &line));
    node.wait_ready();
    await_status(port, "OK: ");
    let call = |command| assert_eq!(node.client().call(command), Value::ok());
    call("CONFIG SET maxmemory-samples 9 maxmemory-policy allkeys-lru lfu-log-factor 3");
    let text = await_status(port, "has maxmemory-samples '9', but");
    assert!(text.contains("say '7'") && !text.contains("lfu-log-factor"), "{text}");
    call("CONFIG REWRITE");
    let text =
        await_status(port, &format!("-p {port} CONFIG SET maxmemory-policy allkeys-adaptive"));
    assert!(!text.contains("maxmemory-samples"), "{text}");
    call("CONFIG SET maxmemory-policy allkeys-adaptive");
    await_status(port, "OK: ");
}
