//! A server with a fixed port and command line, which a test can stop and start again.

use std::ops::{Deref, DerefMut};
use std::str::FromStr;

use rustix::process::Signal;

use crate::client::{self, Client, Value};
use crate::process::{Process, binary, is_free};
use crate::wait::{self, LONG};

/// Dereferences to its latest process.
pub struct Node {
    pub port: u16,
    /// The binary for the next start. A wrapper such as `env` and its arguments may precede it.
    pub program: String,
    /// The arguments after `node --port P` for the next start.
    pub options: String,
    /// The next start is followed by RAFT.CLUSTER INIT.
    pub bootstraps: bool,
    process: Option<Process>,
}

/// Sends RAFT.CLUSTER INIT to a node that has no cluster.
pub fn bootstrap(mut client: Client, password: Option<&str>) {
    if let Some(password) = password {
        assert_eq!(client.call(&format!("AUTH {password}")), Value::ok());
    }
    let reply = client.call("RAFT.CLUSTER INIT NOW").text();
    assert!(reply.starts_with("OK "), "{reply}");
}

impl Deref for Node {
    type Target = Process;

    fn deref(&self) -> &Process {
        self.process.as_ref().expect("the node was started")
    }
}

impl DerefMut for Node {
    fn deref_mut(&mut self) -> &mut Process {
        self.process.as_mut().expect("the node was started")
    }
}

impl Node {
    /// A node whose process the test has started itself.
    pub fn new(port: u16, process: Process) -> Self {
        Self { process: Some(process), ..Self::plan(port, "") }
    }

    /// A node of the server under test that has not been started yet.
    pub fn plan(port: u16, options: &str) -> Self {
        let (program, options) = (binary(), options.to_owned());
        Self { port, program, options, bootstraps: false, process: None }
    }

    /// Starts a node, without waiting for it.
    pub fn launch(port: u16, options: &str) -> Self {
        let mut node = Self::plan(port, options);
        node.spawn();
        node
    }

    /// Starts a process as soon as the ports are free, without waiting for it.
    pub fn spawn(&mut self) {
        // The kernel closes an io_uring, and its sockets, shortly after its process exits.
        wait::until_true("free ports", LONG, || is_free(self.port));
        self.spawn_now();
    }

    /// Like [`Node::spawn`], even if the previous process still holds the ports.
    pub fn spawn_now(&mut self) {
        let line = format!("{} node --port {} {}", self.program, self.port, self.options);
        let line: Vec<&str> = line.split_whitespace().collect();
        self.process = Some(Process::start(line[0], &line[1..].join(" ")));
        if std::mem::take(&mut self.bootstraps) {
            self.bootstrap();
        }
    }

    /// Makes the node bootstrap a cluster that others can join, once it listens.
    pub fn bootstrap(&mut self) {
        let client = wait::until("a node that listens", LONG, || {
            assert!(self.is_running(), "the first node has exited: {}", self.log());
            Client::try_connect(self.port).ok()
        });
        bootstrap(client, self.options.split(' ').skip_while(|it| *it != "--requirepass").nth(1));
    }

    /// Starts a process, and waits until it listens.
    pub fn start(&mut self) {
        self.spawn();
        Client::wait_for_port(self.port);
    }

    pub fn kill(&mut self) {
        Process::kill(self);
    }

    pub fn client(&self) -> Client {
        Client::connect(self.port)
    }

    /// Sends SIGSTOP, and waits until the process has stopped.
    pub fn pause(&self) {
        self.signal(Signal::STOP);
        let stat = format!("/proc/{}/stat", self.pid());
        let stands = || std::fs::read_to_string(&stat).unwrap().contains(") T ");
        wait::until_true("the process stands still", LONG, stands);
    }

    pub fn resume(&self) {
        self.signal(Signal::CONT);
    }

    /// A field of INFO, or `None` if it is missing or the node does not answer.
    pub fn info(&self, name: &str) -> Option<String> {
        client::info(self.port, name)
    }

    /// A numeric field of INFO.
    #[track_caller]
    pub fn number<T: FromStr>(&self, name: &str) -> T {
        self.client().number(name)
    }

    /// Waits until the node answers, and a field of INFO has this value.
    #[track_caller]
    pub fn wait_for(&self, name: &str, value: &str) {
        let what = format!("{name}:{value} at {}", self.port);
        wait::until_true(&what, LONG, || self.info(name).as_deref() == Some(value));
    }

    /// Waits until the node runs at the highest level that it supports.
    pub fn wait_for_level(&self) {
        let is_highest = || self.info("raft_level") == self.info("raft_level_max");
        wait::until_true("the highest level", LONG, is_highest);
    }

    #[track_caller]
    pub fn wait_for_log(&self, text: &str) {
        wait::until_true(text, LONG, || self.log().contains(text));
    }

    pub fn cluster_id(&self) -> String {
        self.info("raft_dbid").expect("a node that answers")
    }

    /// The node's log so far.
    pub fn log(&self) -> String {
        self.complaints()
    }

    pub fn id(&self) -> u64 {
        self.number("raft_node_id")
    }

    pub fn voters(&self) -> u64 {
        self.number("raft_num_voting_nodes")
    }

    /// Waits for readiness with RAFT.WAIT_READY, as an operator would.
    pub fn wait_ready(&self) {
        let mut client = Client::wait_for_port(self.port);
        assert_eq!(client.call("RAFT.WAIT_READY 25000"), Value::ok(), "node at {}", self.port);
    }

    pub fn term(&self) -> u64 {
        self.number("raft_current_term")
    }
}
