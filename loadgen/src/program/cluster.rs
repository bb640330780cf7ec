//! A local cluster, started with `mayfly local` and stopped on drop.

use std::io::{self, BufRead, BufReader};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use mayfly::client::{Client, Reply};
use mayfly::net::ring::Io;
use rustix::process::{Pid, Signal, kill_process};

use crate::driver::run;
use crate::protocol::server::info_field;

/// How long a cluster may take to be ready.
const READY_TIMEOUT: Duration = Duration::from_secs(60);

/// How long it may take to stop; `mayfly local` itself kills nodes after 5 s.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// Timeout for asking a node whether it is the leader.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);

/// Polling interval.
const LOOK_INTERVAL: Duration = Duration::from_millis(5);

/// A node's peer port is its client port plus this.
const PEER_PORT_OFFSET: u16 = 10_000;

/// Above common service ports, and below the kernel's ephemeral port range.
const PORTS: std::ops::Range<u16> = 20_000..22_000;

#[derive(Debug, thiserror::Error)]
pub enum ClusterError {
    #[error("cannot locate the mayfly-loadgen binary: {0}")]
    OwnPath(#[source] io::Error),
    #[error(
        "cannot start {path}: {source}; put mayfly next to mayfly-loadgen or in PATH, or pass its \
         path with --bin"
    )]
    Start { path: String, source: io::Error },
    #[error("cannot find {0} consecutive free ports")]
    Ports(u16),
    #[error("the cluster was not ready within {} s; try '{command}'", READY_TIMEOUT.as_secs())]
    NotReady { command: String },
    #[error("the cluster exited before it was ready; run '{command}' to see why")]
    Ended { command: String },
    #[error("interrupted")]
    Interrupted,
}

/// A node, as `mayfly local` reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Node {
    /// Counted from 1.
    pub number: usize,
    pub pid: u32,
    pub address: SocketAddr,
}

pub struct Cluster {
    supervisor: Child,
    nodes: Vec<Node>,
}

/// Options for starting a cluster.
pub struct Start<'a> {
    /// The server binary. If `None`, it is looked up next to this binary, then in PATH.
    pub binary: Option<&'a Path>,
    pub nodes: u16,
    pub respawn: Respawn,
    pub io: Io,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Respawn {
    Never,
    Always,
}

impl Cluster {
    /// Starts a cluster and waits until all of its nodes answer.
    pub fn start(start: &Start<'_>) -> Result<Self, ClusterError> {
        let binary = match start.binary {
            Some(path) => path.to_owned(),
            None => own_server().map_err(ClusterError::OwnPath)?,
        };
        let port = free_ports(start.nodes).ok_or(ClusterError::Ports(start.nodes))?;
        let mut launch = Command::new(binary);
        launch.args(["local", "--nodes", &start.nodes.to_string(), "--port", &port.to_string()]);
        launch.args(["--io", start.io.name()]);
        launch.args((start.respawn == Respawn::Always).then_some("--respawn"));
        // Keep Ctrl-C from reaching the cluster, which must run until the load has stopped and been
        // reported.
        Self::spawn(launch.stderr(Stdio::null()).process_group(0))
    }

    /// Like [`Cluster::start`], for any command that runs `mayfly local`.
    #[doc(hidden)]
    pub fn spawn(launch: &mut Command) -> Result<Self, ClusterError> {
        let path = launch.get_program().display().to_string();
        let arguments: Vec<_> = launch.get_args().map(|it| it.to_string_lossy()).collect();
        let command = format!("{path} {}", arguments.join(" "));
        let spawned = launch.stdin(Stdio::null()).stdout(Stdio::piped()).spawn();
        let mut supervisor = spawned.map_err(|source| ClusterError::Start { path, source })?;
        let output = supervisor.stdout.take().expect("invariant: it was asked for");
        let mut cluster = Self { supervisor, nodes: Vec::new() };
        let (sender, lines) = mpsc::channel();
        // Keep draining the output, so that the cluster never blocks on a full pipe.
        thread::spawn(move || {
            for line in BufReader::new(output).lines().map_while(Result::ok) {
                // The receiver is dropped after startup.
                let _gone = sender.send(line);
            }
        });
        cluster.await_ready(&lines, command)?;
        Ok(cluster)
    }

    fn await_ready(
        &mut self,
        lines: &mpsc::Receiver<String>,
        command: String,
    ) -> Result<(), ClusterError> {
        let deadline = Instant::now() + READY_TIMEOUT;
        loop {
            match lines.recv_timeout(Duration::from_millis(50)) {
                Ok(line) if line == "ready" => return Ok(()),
                Ok(line) => self.nodes.extend(parse_node(&line)),
                Err(mpsc::RecvTimeoutError::Disconnected) => {
                    return Err(ClusterError::Ended { command });
                }
                Err(mpsc::RecvTimeoutError::Timeout) if run::interrupts() > 0 => {
                    return Err(ClusterError::Interrupted);
                }
                Err(mpsc::RecvTimeoutError::Timeout) if Instant::now() > deadline => {
                    return Err(ClusterError::NotReady { command });
                }
                Err(mpsc::RecvTimeoutError::Timeout) => {}
            }
        }
    }

    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        signal(self.supervisor.id(), Signal::TERM);
        let deadline = Instant::now() + STOP_TIMEOUT;
        while matches!(self.supervisor.try_wait(), Ok(None)) && Instant::now() < deadline {
            thread::sleep(LOOK_INTERVAL);
        }
        // These calls cannot fail for a child of this process, running or ended.
        let _killed = self.supervisor.kill();
        let _reaped = self.supervisor.wait();
    }
}

/// Sends a signal to a process, if it still runs.
pub fn signal(pid: u32, signal: Signal) {
    if let Some(pid) = i32::try_from(pid).ok().and_then(Pid::from_raw) {
        let _ended = kill_process(pid, signal);
    }
}

/// Waits until a node reports that it is the leader. Returns `None` after the timeout `timeout`.
pub fn await_leader(nodes: &[Node], timeout: Duration) -> Option<Node> {
    let deadline = Instant::now() + timeout;
    let mut clients: Vec<Option<Client>> = nodes.iter().map(|_| None).collect();
    loop {
        for (node, client) in nodes.iter().zip(&mut clients) {
            if leads(node, client) == Some(true) {
                return Some(*node);
            }
        }
        if Instant::now() > deadline || run::interrupts() > 0 {
            return None;
        }
        thread::sleep(LOOK_INTERVAL);
    }
}

/// Whether the node is the leader. Returns `None` if it does not answer; the next call reconnects.
fn leads(node: &Node, client: &mut Option<Client>) -> Option<bool> {
    if client.is_none() {
        *client = Client::connect(node.address, ANSWER_TIMEOUT).ok();
    }
    match client.as_mut()?.call(&["INFO", "raft"]) {
        Ok(Reply::Bulk(text)) => {
            let text = String::from_utf8_lossy(&text);
            Some(info_field(&text, "raft_role") == Some("leader"))
        }
        _ => {
            *client = None;
            None
        }
    }
}

/// Parses a line such as `node 1 pid 4242 port 5001`.
fn parse_node(line: &str) -> Option<Node> {
    let words: Vec<&str> = line.split(' ').collect();
    let ["node", number, "pid", pid, "port", port] = words[..] else { return None };
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port.parse().ok()?));
    Some(Node { number: number.parse().ok()?, pid: pid.parse().ok()?, address })
}

/// The server binary next to this one, or else the one in PATH.
fn own_server() -> io::Result<PathBuf> {
    // Without `/proc`, fall back to `argv[0]`.
    let named = |error| std::env::args_os().next().map(PathBuf::from).ok_or(error);
    let sibling = std::env::current_exe().or_else(named)?.with_file_name("mayfly");
    Ok(if sibling.exists() { sibling } else { PathBuf::from("mayfly") })
}

/// Finds `count` consecutive free ports whose peer ports are free too, and returns the first.
fn free_ports(count: u16) -> Option<u16> {
    // Concurrent runs start searching at different ports.
    let offset = (std::process::id() as u16).wrapping_mul(37) % (PORTS.end - PORTS.start - count);
    let starts = (PORTS.start + offset..PORTS.end - count).chain(PORTS.start..PORTS.end - count);
    let is_free = |port: u16| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
    starts
        .step_by(usize::from(count))
        .find(|start| (*start..start + count).all(|p| is_free(p) && is_free(p + PEER_PORT_OFFSET)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_of_a_local_cluster_are_understood() {
        let node = parse_node("node 2 pid 4242 port 5002").unwrap();
        assert_eq!((node.number, node.pid, node.address.port()), (2, 4242, 5002));
        for line in ["ready", "node 2 pid x port 5002", "node 1 pid 2 port 3 respawned"] {
            assert_eq!(parse_node(line), None, "{line}");
        }
    }

    #[test]
    fn a_cluster_that_cannot_start_says_how_to_see_why() {
        let start = |path: &str| {
            let binary = Some(Path::new(path));
            Cluster::start(&Start { binary, nodes: 3, respawn: Respawn::Never, io: Io::Auto })
                .err()
                .unwrap()
        };
        assert!(matches!(start("/nowhere/mayfly"), ClusterError::Start { .. }));
        let error = start("true");
        assert!(
            matches!(&error, ClusterError::Ended { command } if command.starts_with("true local"))
        );
    }
}
