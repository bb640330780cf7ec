//! `mayfly local`: a whole cluster on this machine, with one child process for each node.
//!
//! The supervisor starts the nodes, reports when the cluster is ready, optionally restarts nodes,
//! and stops all of them on a signal. It interacts with a node only through its process and its
//! client port. No node outlives the supervisor: every return from [`run`] stops the children, and
//! the kernel kills them if the supervisor is killed (`--supervisor`).

mod child;
pub(crate) mod options;
mod readiness;

use std::ffi::OsString;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::ops::Range;
use std::path::Path;
use std::process::ExitStatus;
use std::time::{Duration, Instant};

use self::child::Child;
use self::options::{LocalConfig, Respawn};
use crate::config::{HttpPort, NodeConfig, PlacementRequest};
use crate::logging::{print_error, print_line};
use crate::node::cluster::lifecycle::preflight;
use crate::node::cluster::lifecycle::shutdown::REPLACEMENT_TIMEOUT;
use crate::node::host::cpu;
use crate::node::host::signals::Signals;
use crate::node::host::topology::Topology;
use crate::node::memory::{limit, share};

/// How long nodes have to shut down before they are killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// What an orderly stop may take in addition to the timeouts that are configured.
const EXIT_TIMEOUT: Duration = Duration::from_secs(12);

/// The shortest pause between readiness checks.
const READY_INTERVAL: Duration = Duration::from_millis(20);

/// The interval between checks of a port that another server holds.
const PORT_INTERVAL: Duration = Duration::from_millis(250);

/// How long that server has to reply. A port that stays silent is left for its node to report.
const PORT_TIMEOUT: Duration = Duration::from_secs(2);

/// How often to print why the cluster is not ready yet.
const READY_REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// Exponential backoff for restarting a node, from the first value to the last. It resets once a
/// node has stayed up for as long as the last value.
const BACK_OFF_FIRST: Duration = Duration::from_millis(100);
const BACK_OFF_LAST: Duration = Duration::from_secs(5);

/// Bootstraps a cluster without listening for an existing one. That is safe because the supervisor
/// knows all nodes.
const INIT: &str = "--init-now";

/// With at least this many CPUs per node, each node gets dedicated CPUs.
const CPUS_PER_NODE_MIN: usize = 3;

/// Maximum number of net roles per node.
const NET_CPUS_MAX: usize = 8;

#[derive(Debug, thiserror::Error)]
pub(crate) enum LocalError {
    #[error("node {number} (port {port}) ended before the cluster was ready: {status}")]
    EndedEarly { number: usize, port: u16, status: ExitStatus },
    #[error("all nodes have exited; the data is lost")]
    AllEnded,
    #[error("cannot start a node: {0}")]
    Spawn(io::Error),
    #[error("cannot {call}: {source}")]
    SystemCall { call: &'static str, source: io::Error },
}

/// Runs the cluster until a signal stops it.
///
/// Precondition: called on the main thread, before there is another one. The nodes are tied to the
/// thread that starts them.
pub(crate) fn run(config: &LocalConfig) -> Result<(), LocalError> {
    let mut supervisor = Supervisor::new(config)?;
    // Print this once here, because the nodes log only warnings and errors.
    if let Some(why) = preflight::epoll_instead(config.nodes[0].io) {
        print_error(&format!("mayfly: {why}"));
    }
    if let Progress::Stopped = supervisor.await_ports()? {
        return Ok(());
    }
    supervisor.start_all()?;
    let outcome = match supervisor.await_ready()? {
        Progress::Ready => {
            supervisor.print_page_urls();
            if let Some(password) = &config.generated_password {
                print_error(&format!(
                    "mayfly: the password is {password}; choose your own with --requirepass"
                ));
            }
            print_line("ready");
            supervisor.supervise().and_then(|()| supervisor.stop_with_backup())
        }
        Progress::Stopped => Ok(()),
    };
    supervisor.stop_all()?;
    outcome
}

enum Progress {
    Ready,
    Stopped,
}

struct Supervisor<'a> {
    config: &'a LocalConfig,
    signals: Signals,
    cpus: Topology,
    nodes: Vec<Node>,
}

struct Node {
    /// Counted from 1.
    number: usize,
    port: u16,
    /// The HTTP port that the node's first process bound.
    http_port: Option<u16>,
    state: State,
    back_off: Duration,
}

enum State {
    Running(Child),
    /// The node will be restarted at this time.
    Due(Instant),
    Exited,
}

impl<'a> Supervisor<'a> {
    fn new(config: &'a LocalConfig) -> Result<Self, LocalError> {
        let signals = Signals::of_stop_and_children().map_err(failed("handle signals"))?;
        let cpus = cpu::topology();
        Ok(Self { config, signals, cpus, nodes: Vec::with_capacity(config.nodes.len()) })
    }

    /// Waits until no other server answers on the nodes' ports, for as long as a previous cluster
    /// may take to stop. Otherwise the nodes whose ports are free would join that server's cluster.
    fn await_ports(&self) -> Result<Progress, LocalError> {
        let deadline = Instant::now() + STOP_TIMEOUT;
        for node in &self.config.nodes {
            while readiness::is_port_served(node, PORT_TIMEOUT) {
                if self.signals.stop_requested() {
                    return Ok(Progress::Stopped);
                }
                if Instant::now() >= deadline {
                    let problem = format!(
                        "port {} is in use by another server; stop it, or choose other ports with \
                         --port",
                        node.port
                    );
                    return Err(LocalError::Spawn(io::Error::new(
                        io::ErrorKind::AddrInUse,
                        problem,
                    )));
                }
                self.wait(PORT_INTERVAL)?;
            }
        }
        Ok(Progress::Ready)
    }

    fn start_all(&mut self) -> Result<(), LocalError> {
        for (position, node) in self.config.nodes.iter().enumerate() {
            let number = position + 1;
            let child = self.spawn(position, first_start(self.config, position))?;
            print_line(&describe(self.config, position, &child));
            self.nodes.push(Node {
                number,
                port: node.port,
                http_port: None,
                state: State::Running(child),
                back_off: BACK_OFF_FIRST,
            });
        }
        Ok(())
    }

    fn spawn(&self, position: usize, start: String) -> Result<Child, LocalError> {
        let mut arguments = arguments(self.config, &self.cpus, position, start);
        let memory = limit::find(Path::new("/")).bytes;
        arguments.extend(shard_arguments(self.config, position).iter().map(OsString::from));
        arguments.extend(memory_argument(self.config, memory).map(OsString::from));
        Child::spawn(arguments).map_err(LocalError::Spawn)
    }

    fn await_ready(&mut self) -> Result<Progress, LocalError> {
        let mut report_at = Instant::now() + READY_REPORT_INTERVAL;
        let mut position = 0;
        while position < self.nodes.len() {
            if self.signals.stop_requested() {
                return Ok(Progress::Stopped);
            }
            for node in &mut self.nodes {
                if let Some(status) = node.reap()? {
                    let Node { number, port, .. } = *node;
                    return Err(LocalError::EndedEarly { number, port, status });
                }
            }
            let voters = cluster_of(self.config, position).len();
            let State::Running(child) = &self.nodes[position].state else {
                unreachable!("no node has exited");
            };
            let began = Instant::now();
            match readiness::check(&self.config.nodes[position], child.pid(), voters) {
                Ok(http_port) => {
                    self.nodes[position].http_port = http_port;
                    position += 1;
                }
                Err(reason) => {
                    // The check restarts from the first node, because all nodes must be ready in
                    // the same round.
                    if Instant::now() >= report_at {
                        let Node { number, port, .. } = self.nodes[position];
                        print_error(&format!(
                            "mayfly: still waiting for node {number} (port {port}): {reason}"
                        ));
                        report_at += READY_REPORT_INTERVAL;
                    }
                    position = 0;
                    // A slow node needs its time to form the cluster.
                    self.wait(READY_INTERVAL.max(began.elapsed()))?;
                }
            }
        }
        Ok(Progress::Ready)
    }

    /// Prints the live page URLs to stderr, because programs parse stdout. The last node comes
    /// first: the first node is the leader, so a failover test would kill its page.
    fn print_page_urls(&self) {
        let ip = match self.config.nodes[0].http.bind[0].ip {
            IpAddr::V4(Ipv4Addr::UNSPECIFIED) => Ipv4Addr::LOCALHOST.into(),
            IpAddr::V6(Ipv6Addr::UNSPECIFIED) => Ipv6Addr::LOCALHOST.into(),
            ip => ip,
        };
        let ports = self.nodes.iter().rev().filter_map(|node| node.http_port);
        let pages: Vec<_> =
            ports.map(|it| format!("http://{}/", SocketAddr::new(ip, it))).collect();
        if !pages.is_empty() {
            print_error(&format!("mayfly: live page at {}", pages.join(" or ")));
        }
    }

    fn supervise(&mut self) -> Result<(), LocalError> {
        while !self.signals.stop_requested() {
            self.reap_all()?;
            // A restarted node needs a running node to join.
            if !self.nodes.iter().any(|node| matches!(node.state, State::Running(_))) {
                return Err(LocalError::AllEnded);
            }
            let due = self.respawn_due()?;
            let now = Instant::now();
            let longest = due.map_or(Duration::from_secs(3600), |due| due - now.min(due));
            self.wait(longest)?;
        }
        Ok(())
    }

    fn reap_all(&mut self) -> Result<(), LocalError> {
        for node in &mut self.nodes {
            let State::Running(child) = &node.state else { continue };
            let (pid, age) = (child.pid(), child.age());
            let Some(status) = node.reap()? else { continue };
            print_error(&format!(
                "mayfly: node {} (pid {pid}, port {}) exited: {status}",
                node.number, node.port
            ));
            if self.config.respawn == Respawn::Always {
                if age >= BACK_OFF_LAST {
                    node.back_off = BACK_OFF_FIRST;
                }
                node.state = State::Due(Instant::now() + node.back_off);
                node.back_off = (node.back_off * 2).min(BACK_OFF_LAST);
            }
        }
        Ok(())
    }

    /// Starts the nodes that are due; returns the time of the next one.
    fn respawn_due(&mut self) -> Result<Option<Instant>, LocalError> {
        let mut next = None;
        for position in 0..self.nodes.len() {
            let State::Due(due) = self.nodes[position].state else { continue };
            if due > Instant::now() {
                next = next.into_iter().chain([due]).min();
                continue;
            }
            let cluster = &self.nodes[cluster_of(self.config, position)];
            // A shard that has lost all its nodes starts again, and takes its slots back.
            let start = match cluster.iter().any(|node| matches!(node.state, State::Running(_))) {
                true => join_others(self.config, position),
                false => INIT.to_owned(),
            };
            let child = self.spawn(position, start)?;
            print_line(&format!("{} respawned", describe(self.config, position, &child)));
            self.nodes[position].state = State::Running(child);
        }
        Ok(next)
    }

    /// With `--load`, the data outlives the cluster, so the nodes get time for a final backup.
    /// A second signal ends the wait.
    fn stop_with_backup(&mut self) -> Result<(), LocalError> {
        let setting = |name| self.config.nodes[0].settings.get(name).unwrap_or_default();
        if setting("load").is_empty() {
            return Ok(());
        }
        // No node is respawned any more, so no replacement can prolong the wait.
        let turn = self.config.nodes[0].settings.tunables().shutdown_timeout;
        let backup = Duration::from_secs(setting("shutdown-backup-timeout").parse().unwrap_or(0));
        let timeout = turn.unwrap_or(REPLACEMENT_TIMEOUT) + backup + EXIT_TIMEOUT;
        self.signals.rearm();
        // If this fails, the stop only takes longer.
        self.config.nodes.iter().for_each(|node| drop(readiness::expect_full_stop(node)));
        self.running().try_for_each(Child::terminate).map_err(failed("stop a node"))?;
        let (began, mut is_clean) = (Instant::now(), true);
        while self.running().next().is_some() && !self.signals.stop_requested() {
            let Some(left) = timeout.checked_sub(began.elapsed()) else { break };
            self.wait(left.min(PORT_INTERVAL))?;
            for node in &mut self.nodes {
                is_clean &= node.reap()?.is_none_or(|status| status.success());
            }
        }
        if is_clean && began.elapsed() < timeout {
            return Ok(());
        }
        Err(failed("stop cleanly")(io::Error::other("writes since the last backup may be lost")))
    }

    fn running(&self) -> impl Iterator<Item = &Child> {
        self.nodes.iter().filter_map(|node| match &node.state {
            State::Running(child) => Some(child),
            _ => None,
        })
    }

    /// Asks all nodes to stop, and kills those that do not.
    fn stop_all(&mut self) -> Result<(), LocalError> {
        self.running().try_for_each(Child::interrupt).map_err(failed("stop a node"))?;
        let deadline = Instant::now() + STOP_TIMEOUT;
        loop {
            let mut running = 0;
            for node in &mut self.nodes {
                node.reap()?;
                running += usize::from(matches!(node.state, State::Running(_)));
            }
            let now = Instant::now();
            if running == 0 || now >= deadline {
                // Dropping a child that still runs kills it.
                self.nodes.clear();
                return Ok(());
            }
            self.wait(deadline - now)?;
        }
    }

    fn wait(&self, longest: Duration) -> Result<(), LocalError> {
        self.signals.wait(longest).map_err(failed("wait for a signal"))
    }
}

impl Node {
    /// The exit status, if the process has ended since the last call.
    fn reap(&mut self) -> Result<Option<ExitStatus>, LocalError> {
        let State::Running(child) = &mut self.state else { return Ok(None) };
        let status = child.try_wait().map_err(failed("wait for a node"))?;
        if status.is_some() {
            self.state = State::Exited;
        }
        Ok(status)
    }
}

fn failed(call: &'static str) -> impl FnOnce(io::Error) -> LocalError {
    move |source| LocalError::SystemCall { call, source }
}

/// The line that announces a node's process.
fn describe(config: &LocalConfig, position: usize, child: &Child) -> String {
    let NodeConfig { port, shard, .. } = &config.nodes[position];
    let shard = shard.as_ref().map_or(String::new(), |shard| format!(" shard {}", shard.name));
    format!("node {} pid {} port {port}{shard}", position + 1, child.pid())
}

/// The positions of the nodes in the same Raft cluster as this one.
fn cluster_of(config: &LocalConfig, position: usize) -> Range<usize> {
    let size = config.nodes.iter().take_while(|node| node.shard == config.nodes[0].shard).count();
    let first = position - position % size;
    first..first + size
}

/// The first node of each cluster bootstraps it and the others join it.
fn first_start(config: &LocalConfig, position: usize) -> String {
    let is_first = cluster_of(config, position).start == position;
    if is_first { INIT.to_owned() } else { join_others(config, position) }
}

/// Lists all other nodes of the cluster, because any of them may have exited.
fn join_others(config: &LocalConfig, position: usize) -> String {
    let others = cluster_of(config, position).filter(|other| *other != position);
    format!("--join={}", addresses(config, others))
}

fn addresses(config: &LocalConfig, positions: impl Iterator<Item = usize>) -> String {
    positions.map(|at| config.nodes[at].client_address.as_str()).collect::<Vec<_>>().join(",")
}

/// The options of a node under `--shards`.
fn shard_arguments(config: &LocalConfig, position: usize) -> Vec<String> {
    let node = &config.nodes[position];
    let Some(shard) = node.shard.as_ref().filter(|it| !it.initial_shards.is_empty()) else {
        return Vec::new();
    };
    let own = cluster_of(config, position);
    // One other shard is enough, since it knows the rest.
    let others = (0..config.nodes.len()).filter(|at| !own.contains(at));
    let seeds = addresses(config, others.take(own.len()));
    vec![
        format!("--shard={}", shard.name),
        format!("--initial-shards={}", shard.initial_shards.join(",")),
        format!("--shard-seeds={seeds}"),
    ]
}

/// Divides this much memory among the nodes, unless the user has set their limit.
fn memory_argument(config: &LocalConfig, memory: u64) -> Option<String> {
    let (nodes, is_set) = (config.nodes.len(), config.nodes[0].settings.memory_limit().is_some());
    (nodes > 1 && !is_set && memory != u64::MAX)
        .then(|| format!("--memory-limit={}", share::even_share(memory, nodes)))
}

fn arguments(
    config: &LocalConfig,
    cpus: &Topology,
    position: usize,
    start: String,
) -> Vec<OsString> {
    let node = &config.nodes[position];
    let mut arguments = vec![
        "node".to_owned(),
        format!("--supervisor={}", std::process::id()),
        format!("--port={}", node.plain_port),
        start,
    ];
    if node.tls_port != 0 {
        arguments.push(format!("--tls-port={}", node.tls_port));
    }
    if node.sentinel_port != 0 {
        arguments.push(format!("--sentinel-port={}", node.sentinel_port));
    }
    arguments.extend(config.node_options.iter().map(|(name, text)| format!("--{name}={text}")));
    if node.placement == PlacementRequest::default() {
        arguments.extend(placement(cpus, config.nodes.len(), position));
    }
    match node.http.port {
        HttpPort::Off => {}
        HttpPort::Required(port) => arguments.push(format!("--http-port={port}")),
        HttpPort::Preferred(port) => arguments.push(format!("--preferred-http-port={port}")),
    }
    arguments.into_iter().map(OsString::from).collect()
}

/// The placement options for one node: physical cores of its own if there are enough. Under a CPU
/// quota, it gets its part of that instead, as unpinned threads.
fn placement(cpus: &Topology, nodes: usize, position: usize) -> Vec<String> {
    let folded = vec!["--layout=folded".to_owned()];
    match cpus.quota().map(|quota| quota / nodes) {
        Some(..CPUS_PER_NODE_MIN) => return folded,
        Some(share) => return vec![format!("--cores={}", share.min(2 + NET_CPUS_MAX))],
        None => {}
    }
    let Some(shares) = cpus.divide(nodes, CPUS_PER_NODE_MIN) else { return folded };
    let own = shares[position].by_preference(&[]);
    let nets: Vec<_> = own[2..].iter().take(NET_CPUS_MAX).map(usize::to_string).collect();
    vec![
        format!("--raft-core={}", own[0]),
        format!("--apply-core={}", own[1]),
        format!("--net-cores={}", nets.join(",")),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::{self, Tool};
    use crate::node::host::topology::machines::{flat, machine, two_sockets};

    fn config(line: &str) -> LocalConfig {
        match cli::parse(line.split(' ').map(OsString::from).collect()).unwrap() {
            Tool::Local(config) => config,
            _ => panic!("{line} is no local cluster"),
        }
    }

    fn shown(config: &LocalConfig, cpus: &Topology, position: usize) -> String {
        let arguments = arguments(config, cpus, position, first_start(config, position));
        let words: Vec<_> = arguments.iter().filter_map(|word| word.to_str()).collect();
        words.join(" ").replace(&format!(" --supervisor={}", std::process::id()), "")
    }

    #[test]
    fn the_first_node_makes_the_cluster_and_the_others_know_all_peers() {
        let config = config("mayfly local --port 7001 --http-port 0");
        assert_eq!(
            shown(&config, &flat(2, None), 0),
            "node --port=7001 --init-now --loglevel=warning --layout=folded"
        );
        assert_eq!(
            shown(&config, &flat(2, None), 1),
            "node --port=7002 --join=127.0.0.1:7001,127.0.0.1:7003 --loglevel=warning \
             --layout=folded"
        );
        assert_eq!(join_others(&config, 0), "--join=127.0.0.1:7002,127.0.0.1:7003");
    }

    #[test]
    fn shards_have_consecutive_ports_and_divide_the_memory() {
        let config = config("mayfly local --shards 2 --nodes 2");
        let starts = [0, 1, 2, 3].map(|position| first_start(&config, position));
        assert_eq!(starts, [INIT, "--join=127.0.0.1:5001", INIT, "--join=127.0.0.1:5003"]);
        assert_eq!(
            shard_arguments(&config, 3).join(" "),
            "--shard=2 --initial-shards=1,2 --shard-seeds=127.0.0.1:5001,127.0.0.1:5002"
        );
        assert_eq!(memory_argument(&config, 4_000_000_000).unwrap(), "--memory-limit=1000000000");
    }

    #[test]
    fn unsharded_nodes_divide_the_memory_unless_they_have_a_limit() {
        let argument = |line| memory_argument(&config(line), 3_000_000_000);
        assert_eq!(argument("mayfly local").unwrap(), "--memory-limit=1000000000");
        assert_eq!(argument("mayfly local --memory-limit 2gb"), None);
    }

    #[test]
    fn options_are_handed_on_as_they_are() {
        let config = config("mayfly local --nodes 1 --maxclients 50 --loglevel debug --cores 1");
        assert_eq!(
            shown(&config, &flat(2, None), 0),
            "node --port=5001 --init-now --maxclients=50 --cores=1 --loglevel=debug \
             --preferred-http-port=25001"
        );
    }

    #[test]
    fn each_node_has_a_discovery_port_of_its_own() {
        let config = config("mayfly local --port 7001 --sentinel-port 8001");
        for (position, port) in [8001, 8002, 8003].iter().enumerate() {
            let shown = shown(&config, &flat(2, None), position);
            assert!(shown.contains(&format!(" --sentinel-port={port} ")), "{shown}");
        }
    }

    #[test]
    fn http_ports_are_counted_up_and_give_way_unless_they_are_asked_for() {
        for (options, expected) in [
            ("--http-port 9001", " --http-port=9002"),
            ("--port 7001", " --preferred-http-port=27002"),
            ("--sentinel-port 25000", " --preferred-http-port=0"),
        ] {
            let shown = shown(&config(&format!("mayfly local {options}")), &flat(2, None), 1);
            assert!(shown.ends_with(expected), "{shown}");
        }
    }

    #[test]
    fn nodes_get_cpus_of_their_own_from_three_for_each_on() {
        assert_eq!(placement(&flat(8, None), 3, 0), ["--layout=folded"]);
        let cpus = Topology::new(&[], &Vec::from_iter(10..20), None);
        assert_eq!(placement(&cpus, 3, 1), ["--raft-core=13", "--apply-core=14", "--net-cores=15"]);
        assert_eq!(
            placement(&cpus, 2, 1),
            ["--raft-core=15", "--apply-core=16", "--net-cores=17,18,19"]
        );
        assert_eq!(placement(&flat(64, None), 1, 0)[2], "--net-cores=2,3,4,5,6,7,8,9");
    }

    #[test]
    fn nodes_get_whole_cores_of_one_numa_node() {
        let options = placement(&machine(16, two_sockets), 3, 2);
        assert_eq!(options, ["--raft-core=4", "--apply-core=5", "--net-cores=12,13"]);
    }

    #[test]
    fn nodes_divide_a_quota_and_name_no_cpus() {
        assert_eq!(placement(&flat(64, Some(8)), 3, 1), ["--layout=folded"]);
        assert_eq!(placement(&flat(64, Some(13)), 3, 1), ["--cores=4"]);
        assert_eq!(placement(&flat(64, Some(40)), 1, 0), ["--cores=10"]);
    }
}
