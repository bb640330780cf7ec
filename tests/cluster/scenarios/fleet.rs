//! The nodes of a scenario, each under a memory cap, as their operator handles and checks them.

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use mayfly::tls::{ClientOptions, Dialler};
use rustix::process::Signal;
use support::cgroup::Cgroup;
use support::resp::Value;
use support::rng::Rng;
use support::scratch::Scratch;

use super::applications::BALLAST;
use super::connection::Connection;
use super::endpoints::{Endpoints, User};
use super::setup::{Memory, Security, Setup, Values};
use super::verdict::{Failure, Outcome};
use crate::process::{
    Process, addresses, binary, is_free, peak_anonymous_memory, raise_open_files, run_tool,
};
use crate::wait::{self, LONG};

/// Anything that takes longer than this hangs.
pub const TIMEOUT: Duration = Duration::from_secs(120);

/// The ports are free, since each scenario has its own network namespace.
const PORTS: Range<u16> = 5001..5004;

/// The size of the nodes, and the shape of their ballast.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Shape {
    Usual,
    /// The data takes 72 % of the limit instead of 45 %.
    Gibibyte,
    /// One hash has most of the data and keeps changing, and nodes take a snapshot every second.
    DominantKey,
}

impl Shape {
    /// The memory limit, and the data that the manual recommends for it.
    fn megabytes(self) -> (u64, u64) {
        match self {
            Self::Usual => (256, 115),
            Self::Gibibyte => (1024, 742),
            // A snapshot must fit too, also with the 17 MB that the applications add.
            Self::DominantKey => (256, 52),
        }
    }
}

/// What an unoptimised release can copy in a moment.
const RELEASE_DATA_BYTES: u64 = 8 << 20;

/// Leaves time for an election on a busy machine.
pub const NO_LEADER_TIMEOUT: &str = "no-leader-timeout 20s";

pub struct Fleet {
    pub setup: Setup,
    pub shape: Shape,
    pub endpoints: Arc<Endpoints>,
    /// The binary for the next start of a node.
    pub program: String,
    /// The folder that nodes start with as `load`.
    pub backups: Option<Scratch>,
    /// `None` while an event has stopped the node.
    processes: Vec<Option<Process>>,
    /// Where the test may not create one, the check of a node's peak enforces the cap.
    cgroups: Vec<Option<Cgroup>>,
    folder: Scratch,
    ballast_keys: u64,
}

/// 4 kB that compress by half, so that a cache does not take much longer to fill.
fn digits(seed: u64) -> String {
    let mut rng = Rng::new(seed);
    (0..250).map(|_| format!("{:016x}", rng.next())).collect()
}

impl Fleet {
    pub fn start(setup: Setup, shape: Shape, program: String) -> Self {
        raise_open_files();
        let folder = Scratch::folder("scenario");
        let tls = (setup.security == Security::Hardened).then(|| create_secrets(&folder));
        let mut fleet = Self {
            setup,
            shape,
            endpoints: Endpoints::new(PORTS.collect(), tls, setup.memory == Memory::FullCache),
            program,
            backups: None,
            processes: PORTS.map(|_| None).collect(),
            cgroups: PORTS.map(|_| Cgroup::below_own(shape.megabytes().0)).collect(),
            folder,
            ballast_keys: 0,
        };
        fleet.nodes().for_each(|node| fleet.launch(node));
        fleet.wait_for_redundancy();
        fleet.wait_for_level();
        fleet
    }

    pub fn nodes(&self) -> Range<usize> {
        0..self.processes.len()
    }

    pub fn others(&self, node: usize) -> Vec<usize> {
        self.nodes().filter(|other| *other != node).collect()
    }

    pub fn process(&self, node: usize) -> &Process {
        self.processes[node].as_ref().expect("the node is running")
    }

    /// Starts a node with the current passwords, without waiting for it.
    pub fn launch(&mut self, node: usize) {
        let (endpoints, port) = (&self.endpoints, self.endpoints.ports[node]);
        let lines = [
            self.setup.configuration(port, &self.folder.0),
            self.backups.as_ref().map(|folder| format!("load {folder}")).unwrap_or_default(),
            format!("peers {}", addresses(&endpoints.ports)),
            format!("memory-limit {}mb", self.shape.megabytes().0),
            if self.shape == Shape::DominantKey { "raft.snapshot-interval 1s" } else { "" }
                .to_owned(),
            format!("raft.election-timeout 1000\n{NO_LEADER_TIMEOUT}\nshutdown-timeout 25"),
            // On a busy machine, a leader really can be starved of CPU.
            "raft.slow-leader-handover no".to_owned(),
            format!("user {}", endpoints.acl_rule(User::Application)),
            format!("user {}", endpoints.acl_rule(User::Operator)),
            format!("masteruser Operator\nmasterauth {}\n", endpoints.password(User::Operator)),
        ];
        let file = self.folder.write(&format!("{port}.conf"), &lines.join("\n"));
        let enter = self.cgroups[node].as_ref().map(Cgroup::entry_command).unwrap_or_default();
        let script = self.folder.write(&format!("{port}.sh"), &format!("{enter}\nexec \"$@\""));
        wait::until_true("free ports", TIMEOUT, || is_free(port));
        let arguments = format!("-e {script} {} node {file}", self.program);
        self.processes[node] = Some(Process::start("sh", &arguments));
    }

    /// Sends SIGTERM or SIGKILL, and waits for the exit.
    pub fn stop(&mut self, node: usize, signal: Signal) {
        self.stop_together(node..node + 1, signal);
    }

    pub fn stop_together(&mut self, nodes: Range<usize>, signal: Signal) {
        self.check_alive();
        for node in nodes.clone() {
            println!("scenario: sending {signal:?} to node {node}");
            self.check_peak(node);
            self.endpoints.outages[node].begin();
        }
        let stopping = Vec::from_iter(nodes.map(|node| self.processes[node].take().unwrap()));
        stopping.iter().for_each(|process| process.signal(signal));
        for mut process in stopping {
            self.wait("the node exits", |_| !process.is_running());
            let status = process.wait("the node exits");
            assert!(status.success() || signal == Signal::KILL, "a node stopped with {status}");
        }
    }

    pub fn connect(&self, node: usize) -> Outcome<Connection> {
        Connection::open(&self.endpoints, node, User::Operator, BALLAST)
    }

    pub fn call(&self, node: usize, command: &str) -> Outcome<Value> {
        self.connect(node)?.call(command)
    }

    pub fn call_all(&self, command: &str) -> Vec<Value> {
        self.nodes().map(|node| self.call(node, command).expect(command)).collect()
    }

    /// A field of INFO, or `None` if the node does not answer.
    pub fn info(&self, node: usize, name: &str) -> Option<String> {
        let text = self.call(node, "INFO raft memory stats health").ok()?.text();
        text.lines().find_map(|line| Some(line.strip_prefix(name)?.strip_prefix(':')?.to_owned()))
    }

    pub fn number(&self, node: usize, name: &str) -> u64 {
        let number = self.info(node, name).and_then(|text| text.parse().ok());
        number.unwrap_or_else(|| panic!("node {node} does not report {name}"))
    }

    pub fn term(&self) -> u64 {
        self.number(0, "raft_current_term")
    }

    /// Waits until one of the healthy nodes leads.
    pub fn leader(&mut self) -> usize {
        let mut leader = None;
        self.wait("a leader", |fleet| {
            let leads = |node: &usize| fleet.info(*node, "raft_role").as_deref() == Some("leader");
            leader = fleet.endpoints.healthy().into_iter().find(leads);
            leader.is_some()
        });
        leader.unwrap()
    }

    /// Runs a subcommand against the cluster. Returns whether it succeeded, and its output.
    pub fn tool(&self, command: &str) -> (bool, String) {
        run_tool(&binary(), &self.with_login(command))
    }

    pub fn with_login(&self, command: &str) -> String {
        let (port, password) = (PORTS.start, self.endpoints.password(User::Operator));
        let mut line =
            format!("{command} -p {port} --timeout 60 --user Operator --pass {password}");
        if self.endpoints.tls.is_some() {
            let files = " --cacert @/ca.crt --cert @/client.crt --key @/client.key";
            line += &files.replace('@', &self.folder.0);
        }
        line
    }

    pub fn deviates(&self, text: &str) {
        self.endpoints.verdict.record("cluster", Err(Failure::Deviation(text.to_owned())));
    }

    /// A later event may replace the nodes, and their logs with them.
    pub fn print_logs(&self) {
        for node in self.nodes() {
            let log = self.process(node).complaints();
            let older = log.lines().count().saturating_sub(30);
            log.lines().skip(older).for_each(|line| println!("node {node}: {line}"));
        }
    }

    /// Waits for a condition, and fails at once if a node dies.
    #[track_caller]
    pub fn wait(&mut self, what: &str, mut condition: impl FnMut(&Self) -> bool) {
        wait::until_true(what, TIMEOUT, || {
            self.check_alive();
            let holds = condition(self);
            if !holds {
                // Most conditions cost a login.
                wait::rest(Duration::from_millis(50));
            }
            holds
        });
    }

    /// Whether all nodes are voters that have caught up, and their predecessors are gone.
    pub fn is_redundant(&self) -> bool {
        let count = Some(self.nodes().len().to_string());
        self.nodes().all(|node| {
            let sizes = ["raft_num_nodes", "raft_num_voting_nodes"];
            ["RAFT.WAIT_READY 100", "DBSIZE"].iter().all(|it| self.call(node, it).is_ok())
                && sizes.iter().all(|name| self.info(node, name) == count)
        })
    }

    /// From then on, clients accept no error from any node.
    pub fn wait_for_redundancy(&mut self) {
        self.wait("full redundancy", Self::is_redundant);
        self.endpoints.outages.iter().for_each(|outage| outage.end());
    }

    pub fn wait_for_level(&mut self) {
        for node in self.nodes() {
            let highest = self.info(node, "raft_level_max");
            self.wait("the highest level", |fleet| fleet.info(node, "raft_level") == highest);
        }
    }

    /// Adds ballast until a cache evicts, or a store has its recommended size.
    pub fn fill(&mut self) {
        let (is_release, is_cache) = (self.program != binary(), self.is_cache());
        let size = if is_release { RELEASE_DATA_BYTES } else { self.shape.megabytes().1 << 20 };
        let mut connection = self.connect(0).unwrap();
        if is_cache {
            let limit = if is_release { size } else { 0 };
            connection.call(&format!("CONFIG SET maxmemory {limit}")).unwrap();
        }
        let compresses = is_cache && !is_release && self.setup.values == Values::Compressed;
        if compresses {
            connection.call("CONFIG SET compress-values yes").unwrap();
        }
        let evicted = self.number(0, "evicted_keys");
        while match is_cache {
            true => self.number(0, "evicted_keys") == evicted,
            false => self.number(0, "used_memory") < size,
        } {
            let keys = self.ballast_keys..self.ballast_keys + 500;
            self.ballast_keys = keys.end;
            let command = |key: u64| match compresses && key.is_multiple_of(4) {
                true => format!("SET {key} {}", digits(key)),
                false => format!("SETRANGE {key} 4000 {key}"),
            };
            connection.pipeline(&Vec::from_iter(keys.map(command))).unwrap();
        }
        if compresses {
            self.wait("compressed values", |fleet| fleet.number(0, "compressed_values") > 0);
        }
    }

    pub fn is_cache(&self) -> bool {
        self.endpoints.is_cache
    }

    /// Precondition: nobody is writing.
    pub fn check_data(&mut self) {
        let mut digests = Vec::new();
        self.wait("the same index on all nodes", |fleet| {
            // A digest is expensive, so first let the nodes catch up.
            fleet.call_all("DBSIZE");
            digests = fleet.call_all("RAFT.DEBUG DIGEST");
            digests.iter().all(|it| it.elements()[0] == digests[0].elements()[0])
        });
        assert!(digests.iter().all(|it| *it == digests[0]), "the data differs: {digests:?}");
        if !self.is_cache() {
            assert_eq!(self.call(0, "DBSIZE").unwrap().text(), self.ballast_keys.to_string());
        }
    }

    pub fn check_status(&mut self) {
        self.nodes().for_each(|node| self.check_peak(node));
        let start = Instant::now();
        self.wait("a clean status", |fleet| {
            let (is_clean, text) = fleet.tool("status");
            // This fails before the wait does, to show the status.
            assert!(is_clean || start.elapsed() < TIMEOUT - LONG, "the status stays:\n{text}");
            is_clean
        });
    }

    fn check_alive(&mut self) {
        for (node, process) in self.processes.iter_mut().enumerate() {
            if let Some(process) = process {
                assert!(process.is_running(), "node {node} has died: {}", process.wait("its exit"));
            }
        }
    }

    fn check_peak(&self, node: usize) {
        let peak = peak_anonymous_memory(self.process(node).pid()) >> 20;
        if self.cgroups[node].is_none() && peak >= self.shape.megabytes().0 {
            self.deviates(&format!("node {node} has used {peak} MiB"));
        }
    }
}

fn create_secrets(folder: &Scratch) -> Dialler {
    let (is_created, text) = run_tool(&binary(), &format!("certificates --out {folder}"));
    assert!(is_created, "{text}");
    folder.write("http-password", "the-password-of-the-live-page");
    let [cacert, cert, key] =
        ["ca.crt", "client.crt", "client.key"].map(|it| Some(folder.join(it)));
    Dialler::load(&ClientOptions { cacert, cert, key, ..Default::default() }).unwrap()
}
