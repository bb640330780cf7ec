//! Fixtures: clusters with HTTP ports, and temporary directories.

use std::fs;

use support::cluster::Cluster;
use support::process::free_ports;

use crate::http::await_status;

/// Starts a cluster and waits until every node passes `/rollz`. Also returns the HTTP ports.
pub fn start(nodes: u16, options: &str) -> (Cluster, Vec<u16>) {
    let first = free_ports(nodes);
    // The cluster keeps the permit.
    let _permit = support::permit::exclusive();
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

/// A temporary directory, removed on drop.
pub struct Folder(pub String);

impl Folder {
    pub fn new(name: &str) -> Self {
        let path = format!("{}/{name}-{}", env!("CARGO_TARGET_TMPDIR"), std::process::id());
        fs::create_dir_all(&path).unwrap();
        Self(path)
    }

    /// Returns the path of the file.
    pub fn write(&self, name: &str, text: &str) -> String {
        let path = format!("{}/{name}", self.0);
        fs::write(&path, text).unwrap();
        path
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        // If this fails, the directory is left under `target`, where `cargo clean` removes it.
        let _ = fs::remove_dir_all(&self.0);
    }
}
