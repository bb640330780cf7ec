//! Runs a scenario's program against a cluster, and kills or restarts nodes when the program asks.

use std::path::Path;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use crate::balancer;
use crate::client::{Client, Value};
use crate::cluster::{Cluster, Layout, NODES};
use crate::process::{Process, free_ports, run_tool};

pub const FOLDER: &str = env!("CARGO_MANIFEST_DIR");

/// A program prints this to have the leader killed.
const KILL: &str = "kill the leader";

/// A program prints this to request a rolling restart.
pub const ROLL: &str = "restart each node";

/// A program prints this to have its first node killed, whatever that node's role.
const KILL_FIRST: &str = "kill the first node";

/// A program prints this to have that node replaced. [`REPLACED`] is set once the new member is a
/// voter.
const REPLACE_FIRST: &str = "replace the first node";

/// The key that tells a program that the rolling restart is done.
pub const ROLLED: &str = "rolled";

/// The key that tells a program that the cluster has its next leader.
const REPLACED: &str = "replaced";

/// The last line of a program whose checks have all passed.
pub const PASSED: &str = "all passed";

/// Timeout between output lines. A program must report progress at least this often.
const SILENCE: Duration = Duration::from_secs(120);

/// In a node's options, this stands for the address of the load balancer.
pub const BALANCER: &str = "BALANCER";

/// What the three ports of a program lead to. The first is always the leader, which it has killed.
#[derive(Clone, Copy)]
enum Access {
    /// The other two are a round-robin load balancer for the surviving nodes, so clients there must
    /// see no error. The nodes have no option that concerns clients.
    Balanced,
    /// One node each, for programs that discover nodes, inspect them or restart all of them.
    Direct,
}

/// A cluster whose nodes also have a Sentinel port, and load balancers in front of it.
pub struct Stage {
    cluster: Cluster,
    options: String,
    /// The load balancers for all nodes, and for all but the victim.
    balancer_port: u16,
    survivors_port: u16,
    first_sentinel: u16,
    /// The initial leader, which the scenario kills.
    victim: usize,
}

impl Stage {
    pub fn start(layout: Layout) -> Self {
        Self::start_with(layout.option())
    }

    pub fn start_with(options: &str) -> Self {
        // The cluster keeps the permit.
        let _permit = support::permit::heavy();
        let first_sentinel = free_ports(NODES);
        let port = free_ports(2);
        let options = options.replace(BALANCER, &format!("127.0.0.1:{port}"));
        let cluster = Cluster::start_each(NODES, |position| {
            format!("{options} --sentinel-port {}", first_sentinel + position)
        });
        balancer::start(port, cluster.ports());
        let victim = cluster.leader();
        let (balancer_port, survivors_port) = (port, port + 1);
        let stage =
            Self { cluster, options, balancer_port, survivors_port, first_sentinel, victim };
        balancer::start(survivors_port, stage.ports()[1..].to_vec());
        stage
    }

    /// The ports of all nodes, the leader's first.
    pub fn ports(&self) -> Vec<u16> {
        self.leader_first(self.cluster.ports())
    }

    /// The ports for [`Access::Balanced`].
    pub fn balanced_ports(&self) -> Vec<u16> {
        vec![self.ports()[0], self.survivors_port, self.survivors_port]
    }

    /// The Sentinel ports of all nodes, in the order of [`Stage::ports`].
    pub fn sentinels(&self) -> Vec<u16> {
        self.leader_first((self.first_sentinel..self.first_sentinel + NODES).collect())
    }

    fn leader_first(&self, mut ports: Vec<u16>) -> Vec<u16> {
        ports.swap(0, self.victim);
        ports
    }

    /// Kills the leader, waits for the next one, and puts a new member in its place.
    pub fn replace_leader(&mut self) {
        // A busy machine may have caused an election.
        self.cluster.make_leader(self.victim);
        self.cluster[self.victim].kill();
        self.cluster.leader();
        self.restart(self.victim);
    }

    /// Restarts each node, as an operator does for a new version or machine.
    fn roll(&mut self) {
        for position in 0..self.cluster.nodes.len() {
            self.cluster.nodes[position].stop();
            self.restart(position);
            self.cluster.nodes[position].wait_ready();
        }
        assert_eq!(self.cluster.client(0).call(&format!("SET {ROLLED} yes")), Value::ok());
    }

    fn restart(&mut self, position: usize) {
        let sentinel = usize::from(self.first_sentinel) + position;
        let options = format!("{} --sentinel-port {sentinel}", self.options);
        self.cluster.restart(position, &options);
    }

    fn announce_replacement(&self) {
        let mut survivor = Client::connect(self.ports()[1]);
        assert_eq!(survivor.call(&format!("SET {REPLACED} yes")), Value::ok());
    }

    /// Checks that the cluster is whole again.
    pub fn finish(mut self) {
        self.cluster.wait_until_complete();
        self.cluster.check_alive();
    }
}

/// Runs a program in Python.
pub fn python(script: &str, layout: Layout) {
    run_line(&python_line(script), layout.option(), Access::Balanced, false);
}

/// Runs a program in Python, directly against nodes with these options.
pub fn python_with(script: &str, options: &str) {
    run_line(&python_line(script), options, Access::Direct, false);
}

/// The command line of a program in Python.
pub fn python_line(script: &str) -> String {
    let python = support::servers::python();
    // waiting.py starts BullMQ's workers, which need the modules of Node.
    format!("env MAYFLY_NODE_MODULES={} {python} -B {FOLDER}/{script}", modules())
}

/// Runs a program in JavaScript.
pub fn node(script: &str, layout: Layout) {
    run_line(&node_line(script), layout.option(), Access::Balanced, false);
}

/// Runs a program in JavaScript, directly against nodes with these options.
pub fn node_with(script: &str, options: &str) {
    run_line(&node_line(script), options, Access::Direct, false);
}

/// The command line of a program in JavaScript.
pub fn node_line(script: &str) -> String {
    format!("env MAYFLY_NODE_MODULES={} node {FOLDER}/{script}", existing(&modules()))
}

fn modules() -> String {
    let installed = concat!(env!("CARGO_MANIFEST_DIR"), "/../../target/node");
    std::env::var("MAYFLY_NODE_MODULES").unwrap_or_else(|_| installed.to_owned())
}

/// Runs a program in PHP.
pub fn php(script: &str, layout: Layout) {
    run(&format!("{} -d zend.assertions=1", existing("/usr/bin/php")), script, layout);
}

/// Runs a program in Ruby.
pub fn ruby(script: &str, layout: Layout) {
    run(&format!("{} -W1", existing("/usr/bin/ruby")), script, layout);
}

/// Uses `interpreter` to run a program that works until it finds [`REPLACED`].
pub fn steady(interpreter: &str, script: &str, layout: Layout) {
    run_line(
        &format!("env {interpreter} {FOLDER}/{script}"),
        layout.option(),
        Access::Balanced,
        true,
    );
}

/// Compiles and runs such a program in C.
pub fn c(source: &str, layout: Layout) {
    let program = format!("{}/{source}.out", env!("CARGO_TARGET_TMPDIR"));
    let (success, printed) = run_tool("cc", &format!("-o {program} {FOLDER}/{source} -lhiredis"));
    assert!(success, "{printed}");
    run_line(&format!("env {program}"), layout.option(), Access::Balanced, true);
}

/// Compiles and runs such a program in Go, with the libraries of Debian.
pub fn go(source: &str, layout: Layout) {
    let folder = env!("CARGO_TARGET_TMPDIR");
    let settings = format!("GO111MODULE=off GOPATH=/usr/share/gocode GOCACHE={folder}/go");
    let build = format!("{settings} /usr/bin/go build -o {folder}/{source}.out {FOLDER}/{source}");
    let (success, printed) = run_tool("env", &build);
    assert!(success, "{printed}");
    run_line(&format!("env {folder}/{source}.out"), layout.option(), Access::Balanced, true);
}

pub fn existing(path: &str) -> &str {
    assert!(Path::new(path).exists(), "{path} is missing: `tests/run install` installs it");
    path
}

fn run(program: &str, script: &str, layout: Layout) {
    run_line(&format!("{program} {FOLDER}/{script}"), layout.option(), Access::Balanced, false);
}

fn run_line(line: &str, options: &str, access: Access, announces_replacement: bool) {
    let mut stage = Stage::start_with(options);
    let line = line.replacen("env ", &format!("env MAYFLY_BALANCER={} ", stage.balancer_port), 1);
    let (program, first) = line.split_once(' ').unwrap();
    let ports = match access {
        Access::Balanced => stage.balanced_ports(),
        Access::Direct => stage.ports(),
    };
    let ports = [ports, stage.sentinels()].concat();
    let ports: Vec<String> = ports.iter().map(u16::to_string).collect();
    let arguments = format!("{first} {}", ports.join(" "));
    let (mut process, lines) = Process::start_with_lines(program, &arguments);
    let mut is_disturbed = false;
    while let Some(line) = next_line(&lines) {
        println!("{line}");
        match line.as_str() {
            KILL => {
                stage.replace_leader();
                if announces_replacement {
                    stage.announce_replacement();
                }
            }
            KILL_FIRST => stage.cluster.nodes[stage.victim].kill(),
            REPLACE_FIRST => {
                stage.restart(stage.victim);
                stage.cluster.wait_until_complete();
                stage.announce_replacement();
            }
            ROLL => stage.roll(),
            PASSED => {
                assert!(is_disturbed, "it has asked for no trouble");
                assert!(process.wait("the end of the program").success());
                stage.finish();
                return;
            }
            _ => continue,
        }
        is_disturbed = true;
    }
    // The summary of a run repeats only the first lines of a panic.
    let complaints = process.complaints();
    let last = Vec::from_iter(complaints.lines().rev().take(7));
    panic!("it ended before all had passed; its output, last line first:\n{}", last.join("\n"));
}

/// The next line; `None` when the program has closed its output.
pub fn next_line(lines: &Receiver<String>) -> Option<String> {
    match lines.recv_timeout(SILENCE) {
        Ok(line) => Some(line),
        Err(RecvTimeoutError::Disconnected) => None,
        Err(RecvTimeoutError::Timeout) => panic!("it says nothing for {SILENCE:?}"),
    }
}
