//! Nodes and tools get through to a node that is at `maxclients`.

use std::io::{Read, Write};
use std::net::TcpStream;

use crate::client::{Client, Value};
use crate::cluster::{Cluster, start_node};
use crate::permit;
use crate::process::{binary, free_ports, run_tool};
use crate::wait::{self, LONG};

const FULL: &str = "ERR max number of clients reached";

/// The bytes with which a tool asks for a reserved connection.
const REQUEST: &[u8] = b"*0\r\n";

/// Connects, and lowers `maxclients` so that this client is the only one that fits.
fn fill(port: u16) -> Client {
    let mut admin = Client::wait_for_port(port);
    // This fails if the node has no password.
    admin.call("AUTH word");
    assert_eq!(admin.call("CONFIG SET maxclients 1"), Value::ok());
    admin
}

fn reserved(port: u16) -> Client {
    // On a busy machine, the node may stop waiting for the first request.
    wait::until("a reserved connection", LONG, || {
        let mut client = Client::connect(port);
        client.send(&[REQUEST, b"AUTH word\r\n"].concat()).ok()?;
        (client.receive().ok()? == Value::ok()).then_some(client)
    })
}

fn http_get(port: u16, path: &str) -> String {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
}

#[test]
fn a_node_rejoins_and_is_monitored_while_the_others_are_full() {
    let http = free_ports(3);
    let mut nodes = Cluster::plan(3, |position, ports| {
        let list: Vec<_> = ports.iter().map(|port| format!("127.0.0.1:{port}")).collect();
        format!("--peers {} --http-port {}", list.join(","), http + position as u16)
    });
    nodes.start_all();
    let mut admins = [0, 1].map(|position| fill(nodes[position].port));
    assert_eq!(admins[0].call("SET k v"), Value::ok());
    nodes[2].stop();
    let _silent: Vec<_> = (0..200).map(|number| nodes.client(number % 2)).collect();
    nodes[2].start();
    nodes[2].wait_ready();
    assert_eq!(nodes.client(2).call("GET k"), Value::bulk("v"));
    wait::until_true("mayfly status sees every node", LONG, || {
        run_tool(&binary(), &format!("status 127.0.0.1:{}", nodes[0].port))
            .1
            .contains("3 of 3 members up")
    });
    wait::until_true("the probe", LONG, || http_get(http, "/readyz").starts_with("HTTP/1.1 200"));
    wait::until_true("the live page sees every node", LONG, || {
        http_get(http + 2, "/status").matches("\"state\":\"up\"").count() == 3
    });
    assert_eq!(nodes.client(0).call("PING").text(), FULL);
}

#[test]
fn the_reserve_is_bounded_and_closed_to_ordinary_clients() {
    let (_permit, port) = (permit::light(), free_ports(1));
    let _node = start_node(port, "--init-now --requirepass word --cores 1");
    let mut admin = fill(port);
    for command in ["PING", "AUTH word", "HELLO 3 AUTH default word", "INFO"] {
        assert_eq!(Client::connect(port).call(command).text(), FULL);
    }
    // Neither silence nor a request without the password keeps a connection.
    assert_eq!(Client::connect(port).receive().unwrap().text(), FULL);
    let mut unauthenticated = Client::connect(port);
    unauthenticated.send(REQUEST).unwrap();
    assert_eq!(unauthenticated.receive().unwrap().text(), FULL);

    let mut tool = reserved(port);
    let _silent: Vec<_> = (0..200).map(|_| Client::connect(port)).collect();
    assert_eq!(tool.call("ECHO kept").text(), "kept");
    let mut tools: Vec<_> = (0..100).map(|_| reserved(port)).collect();
    assert!(tool.read_to_end().is_empty(), "the oldest is displaced");
    assert_eq!(tools[99].call("ECHO newest").text(), "newest");
    let mut count = || admin.call("CLIENT LIST SCOPE NODE").text().lines().count();
    wait::until_true("at most 32 reserved connections", LONG, || count() <= 1 + 32);
    wait::until_true("idle connections are closed", LONG, || count() == 1);
    assert_eq!(admin.info("connected_clients").as_deref(), Some("1"));
}
