//! A folder with certificates, and nodes that use them.

use std::net::Ipv4Addr;
use std::process::Command;

use mayfly::client::Client;
use mayfly::tls::{ClientOptions, Dialler};
use support::cluster::start_node;
use support::process::{Process, binary, run_tool, unique_name};
use support::scratch::Scratch;
use support::wait::{self, LONG};

pub struct Site {
    pub folder: String,
    _scratch: Scratch,
}

impl Site {
    pub fn new() -> Self {
        // The path of a Unix socket in the target folder could be too long.
        let folder = std::env::temp_dir().join(unique_name("mayfly-access")).display().to_string();
        let (is_made, text) = run_tool(&binary(), &format!("certificates --out {folder}"));
        assert!(is_made, "{text}");
        Self { _scratch: Scratch(folder.clone()), folder }
    }

    /// The server options that name the certificate files.
    pub fn files(&self) -> String {
        "--tls-cert-file @/node.crt --tls-key-file @/node.key --tls-ca-cert-file @/ca.crt"
            .replace('@', &self.folder)
    }

    /// Starts a node whose only client port uses TLS.
    pub fn start(&self, port: u16, options: &str) -> Process {
        start_node(0, &format!("--tls-port {port} {} {options}", self.files()))
    }

    /// Makes the node at a TLS port bootstrap a cluster that others can join.
    pub fn bootstrap(&self, port: u16, login: &str) {
        let command = format!("{login} RAFT.CLUSTER INIT NOW");
        wait::until_true("a cluster", LONG, || self.cli(port, command.trim()).starts_with("OK "));
    }

    /// The options for connecting Redis's tools to a port.
    pub fn reach(&self, port: u16) -> String {
        format!("-p {port} --tls --cacert @/ca.crt --cert @/client.crt --key @/client.key")
            .replace('@', &self.folder)
    }

    pub fn cli(&self, port: u16, command: &str) -> String {
        cli(&format!("{} {command}", self.reach(port)))
    }

    /// Repeats a command until it has this reply.
    pub fn expect(&self, port: u16, command: &str, reply: &str) {
        wait::until_true(&format!("{command}: {reply}"), LONG, || self.cli(port, command) == reply);
    }

    pub fn client(&self, port: u16) -> Client {
        let [cacert, cert, key] = ["ca.crt", "client.crt", "client.key"]
            .map(|file| Some(format!("{}/{file}", self.folder).into()));
        let dialler = Dialler::load(&ClientOptions { cacert, cert, key, ..Default::default() });
        let address = (Ipv4Addr::LOCALHOST, port).into();
        Client::connect_with(address, LONG, Some(&dialler.unwrap()), "localhost").unwrap()
    }

    /// Runs shell commands in the folder.
    pub fn shell(&self, lines: &str) {
        let output = Command::new("sh").args(["-ec", lines]).current_dir(&self.folder).output();
        assert!(output.as_ref().unwrap().status.success(), "{lines}: {output:?}");
    }
}

pub fn cli(arguments: &str) -> String {
    run_tool("timeout", &format!("60 redis-cli {arguments}")).1.trim().to_owned()
}

/// Waits for a log line that contains `words` and an address.
pub fn expect_logged(log: impl Fn() -> String, words: &str) {
    let is_it = |line: &str| line.contains(words) && line.contains("127.0.0.1");
    wait::until_true(words, LONG, || log().lines().any(is_it));
}
