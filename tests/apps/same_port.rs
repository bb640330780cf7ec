//! Nodes that have one port and different addresses, as on separate machines. redis-py can move
//! only between such nodes.

use crate::client::{Client, Value};
use crate::cluster::start_node;
use crate::process::{Process, free_ports};
use crate::scenario::{PASSED, ROLL, ROLLED, next_line, python_line};
use crate::wait::{self, LONG};

const HOSTS: [&str; 3] = ["127.0.0.1", "127.0.0.2", "127.0.0.3"];

/// Runs a program in Python that asks for a rolling restart. It gets each node's port.
pub fn python(script: &str, options: &str) {
    let _permit = support::permit::heavy();
    let port = free_ports(1);
    let addresses = HOSTS.map(|host| format!("{host}:{port}"));
    let peers = addresses.join(",");
    let start = |host: &str| start_node(port, &format!("--bind {host} --peers {peers} {options}"));
    let call =
        |host: &str, line: &str| Client::try_connect_to((host, port)).ok()?.try_call(line).ok();
    let wait_ready = |host: &str| {
        wait::until_true("readiness", LONG, || {
            call(host, "RAFT.WAIT_READY 1000") == Some(Value::ok())
        });
    };
    let mut nodes = HOSTS.map(start);
    HOSTS.into_iter().for_each(wait_ready);
    let line = format!("{} {port} {port} {port}", python_line(script));
    let (program, arguments) = line.split_once(' ').unwrap();
    let (mut process, lines) = Process::start_with_lines(program, arguments);
    let mut last = String::new();
    while let Some(line) = next_line(&lines) {
        println!("{line}");
        if line == ROLL {
            for (node, host) in nodes.iter_mut().zip(HOSTS) {
                node.stop();
                *node = start(host);
                wait_ready(host);
            }
            assert_eq!(call(HOSTS[0], &format!("SET {ROLLED} yes")), Some(Value::ok()));
        }
        last = line;
    }
    assert_eq!(last, PASSED);
    assert!(process.wait("the end of the program").success());
}
