//! Fixtures: clusters with HTTP ports, and the programs of Prometheus.

use std::fs;

use support::cluster::Cluster;
use support::process::free_ports;

use crate::http::await_status;

/// Starts a cluster and waits until every node passes `/rollz`. Also returns the HTTP ports.
pub fn start(nodes: u16, options: &str) -> (Cluster, Vec<u16>) {
    let first = free_ports(nodes);
    // The cluster keeps the permit.
    let _permit = support::permit::heavy();
    let cluster = Cluster::start_each(nodes, |at| format!("--http-port {} {options}", first + at));
    let ports: Vec<u16> = (first..first + nodes).collect();
    ports.iter().for_each(|port| drop(await_status(*port, "/rollz", 200)));
    (cluster, ports)
}

/// The path of a Prometheus binary: the one that `tests/install` unpacked, or else the one in PATH.
pub fn program(name: &str) -> String {
    let unpacked = format!("{}/target/services/usr/bin/{name}", env!("CARGO_MANIFEST_DIR"));
    if fs::exists(&unpacked).unwrap() { unpacked } else { name.to_owned() }
}
