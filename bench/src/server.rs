//! The servers under test: redis-server without persistence, and a `mayfly local` cluster. For a
//! cluster whose nodes are controlled one by one, see [`crate::cluster`].

use std::env;
use std::path::PathBuf;
use std::sync::mpsc::{self, TryRecvError};
use std::thread;
use std::time::Duration;

use crate::client::{Client, ClientError};
use crate::cluster::is_complete;
use crate::process::{Guard, Printed, ProcessError, free_ports, run_tool, wait_for};
use crate::tls::Certificates;

/// How long a server may take to answer, or a cluster to elect a leader, on a busy machine.
pub const START_TIME: Duration = Duration::from_secs(30);

#[derive(Debug, thiserror::Error)]
pub enum ServerError {
    #[error(transparent)]
    Process(#[from] ProcessError),
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error("cannot find the path of this binary: {0}")]
    OwnPath(std::io::Error),
    #[error("`mayfly local` exited before it was ready; it printed: {0}")]
    Local(String),
    #[error(
        "the server at port {0} exited immediately; check that it is installed and the port is \
         free"
    )]
    RedisEnded(u16),
    #[error("cannot make a temporary folder: {0}")]
    Scratch(std::io::Error),
    #[error(transparent)]
    Tls(#[from] mayfly::tls::TlsError),
    #[error("a node exited before its cluster was complete")]
    NodeEnded,
    #[error("no node reports that it is the leader")]
    NoLeader,
    #[error("INFO server of port {0} has no process_id")]
    NoPid(u16),
}

/// A process that answers on a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Endpoint {
    pub port: u16,
    pub pid: u32,
}

impl Endpoint {
    /// A server that is already running on this machine.
    pub fn of_running(port: u16) -> Result<Self, ServerError> {
        let info = Client::connect(port)?.info("server")?;
        let pid = info.field("process_id").and_then(|pid| pid.parse().ok());
        Ok(Self { port, pid: pid.ok_or(ServerError::NoPid(port))? })
    }
}

/// A redis-server without persistence.
pub struct RedisServer {
    pub endpoint: Endpoint,
    _guard: Guard,
}

impl RedisServer {
    /// Starts `program` at a free port, and with certificates at a TLS port as well.
    pub fn start_rival(
        program: &str,
        options: &[String],
        tls: Option<&Certificates>,
    ) -> Result<Self, ServerError> {
        let port = free_ports(2)?;
        let tls = tls.map(|certificates| certificates.server_options(port + 1));
        Self::start_program(program, port, &[options, &tls.unwrap_or_default()].concat())
    }

    /// Starts any server that takes redis-server's options.
    pub fn start_program(
        program: &str,
        port: u16,
        options: &[String],
    ) -> Result<Self, ServerError> {
        let text = format!("--port {port} --bind 127.0.0.1 --appendonly no --daemonize no");
        let mut arguments = [&words(&text), options].concat();
        arguments.extend(["--save".to_owned(), String::new()]);
        let mut guard = Guard::start(program, &arguments, Printed::Discarded)?;
        let endpoint = wait_for("start of redis-server", START_TIME, || {
            if !guard.is_running() {
                return Some(Err(ServerError::RedisEnded(port)));
            }
            // If another server has the port, that one answers, with its own process id.
            let endpoint = Endpoint::of_running(port).ok()?;
            (endpoint.pid == guard.pid()).then_some(Ok(endpoint))
        })??;
        Ok(Self { endpoint, _guard: guard })
    }
}

/// The options that let a server accept `clients` connections at once while those of the previous
/// run are still closing. A connection beyond the backlog would wait for a second or more.
pub fn room_for(clients: u32) -> Vec<String> {
    const OWN_CONNECTIONS: u32 = 100;
    let room = 2 * clients + OWN_CONNECTIONS;
    let defaults = [("--tcp-backlog", 511), ("--maxclients", 10_000)];
    let short = defaults.into_iter().filter(|(_, default)| *default < room);
    short.flat_map(|(option, _)| [option.to_owned(), room.to_string()]).collect()
}

/// Splits a command line that has no quotes.
pub fn words(line: &str) -> Vec<String> {
    line.split_whitespace().map(str::to_owned).collect()
}

/// The connections between the nodes of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Links {
    Plain,
    Tls,
}

/// A cluster on this machine whose nodes start and stop together.
pub struct LocalCluster {
    pub nodes: Vec<Endpoint>,
    guards: Vec<Guard>,
}

impl LocalCluster {
    /// Starts `nodes` nodes with further options.
    pub fn start(nodes: u16, options: &str) -> Result<Self, ServerError> {
        Self::start_program(&mayfly_binary()?, nodes, &words(options))
    }

    pub fn start_program(
        program: &str,
        nodes: u16,
        options: &[String],
    ) -> Result<Self, ServerError> {
        let port = free_ports(nodes)?;
        let arguments = [&words(&format!("local --nodes {nodes} --port {port}")), options].concat();
        let mut guard = Guard::start(program, &arguments, Printed::Piped)?;
        let (sender, receiver) = mpsc::channel();
        let lines = guard.take_lines();
        // Reads on a thread of its own, so that the wait for a silent cluster can time out. The
        // thread ends with the pipe.
        thread::spawn(move || {
            for line in lines.map_while(Result::ok) {
                // After the start nobody receives the lines, but the pipe must still be emptied.
                let _ = sender.send(line);
            }
        });
        let mut printed = Vec::new();
        wait_for("`ready` of `mayfly local`", START_TIME, || {
            loop {
                match receiver.try_recv() {
                    Ok(line) if line == "ready" => return Some(Ok(())),
                    Ok(line) => printed.push(line),
                    Err(TryRecvError::Empty) => return None,
                    Err(TryRecvError::Disconnected) => {
                        return Some(Err(ServerError::Local(printed.join("; "))));
                    }
                }
            }
        })??;
        let nodes = printed.iter().filter_map(|line| node_line(line)).collect();
        Ok(Self { nodes, guards: vec![guard] })
    }

    /// Starts single-threaded nodes, each with a TLS port in addition to the plain one.
    pub fn start_with_tls(
        nodes: u16,
        options: &[String],
        certificates: &Certificates,
        links: Links,
    ) -> Result<Self, ServerError> {
        let (program, first) = (mayfly_binary()?, free_ports(2 * nodes)?);
        let (links, founder) = match links {
            Links::Plain => ("no", first),
            Links::Tls => ("yes", first + nodes),
        };
        let join = format!("--join 127.0.0.1:{founder}");
        let mut cluster = Self { nodes: Vec::new(), guards: Vec::new() };
        for port in first..first + nodes {
            let role = if port == first { "--init-now" } else { &join };
            let own = format!(
                "node --port {port} {role} --layout folded --loglevel warning --tls-cluster {links}"
            );
            let arguments = [&words(&own), &certificates.server_options(port + nodes), options];
            let mut guard = Guard::start(&program, &arguments.concat(), Printed::Discarded)?;
            cluster.nodes.push(Endpoint { port, pid: guard.pid() });
            wait_for("start of a node", START_TIME, || match guard.is_running() {
                true => is_complete(port, cluster.nodes.len()).then_some(Ok(())),
                false => Some(Err(ServerError::NodeEnded)),
            })??;
            cluster.guards.push(guard);
        }
        Ok(cluster)
    }
}

impl Drop for LocalCluster {
    fn drop(&mut self) {
        // Nodes that are stopped one by one would wait for replacements to copy their data.
        if self.guards.len() > 1 {
            for node in &mut self.guards {
                let _gone = node.kill();
            }
        }
    }
}

/// Reads `node 1 pid 4242 port 5001`.
fn node_line(line: &str) -> Option<Endpoint> {
    match line.split(' ').collect::<Vec<_>>()[..] {
        ["node", _, "pid", pid, "port", port] => {
            Some(Endpoint { port: port.parse().ok()?, pid: pid.parse().ok()? })
        }
        _ => None,
    }
}

/// The port of the node that reports itself as leader.
pub fn leader_among(ports: &[u16]) -> Result<u16, ServerError> {
    for port in ports {
        let info = Client::connect(*port)?.info("raft")?;
        if info.field("raft_role") == Some("leader") {
            return Ok(*port);
        }
    }
    Err(ServerError::NoLeader)
}

/// The server binary: `MAYFLY_BIN`, or else the one in this binary's directory, which cargo
/// rebuilds if needed.
pub fn mayfly_binary() -> Result<String, ServerError> {
    binary("MAYFLY_BIN", "mayfly")
}

/// The load generator: `MAYFLY_LOADGEN_BIN`, or else found like the server.
pub fn loadgen_binary() -> Result<String, ServerError> {
    binary("MAYFLY_LOADGEN_BIN", "mayfly-loadgen")
}

/// The folder of this program, and the profile that it was built with.
pub fn own_build() -> Result<(PathBuf, String), ServerError> {
    let own = env::current_exe().map_err(ServerError::OwnPath)?;
    let folder = own.parent().expect("invariant: a program lies in a folder");
    let profile = match folder.file_name().and_then(|name| name.to_str()) {
        // Only the dev profile has a directory with a different name.
        Some("debug") | None => "dev",
        Some(name) => name,
    };
    Ok((folder.to_owned(), profile.to_owned()))
}

/// The binary that the environment variable names, or else that of the package `name`.
fn binary(variable: &str, name: &str) -> Result<String, ServerError> {
    if let Ok(binary) = env::var(variable) {
        return Ok(binary);
    }
    let (folder, profile) = own_build()?;
    let manifest = concat!(env!("CARGO_MANIFEST_DIR"), "/../Cargo.toml");
    let arguments =
        format!("build --quiet --profile {profile} --package {name} --bin {name} --manifest-path");
    let mut arguments = words(&arguments);
    arguments.push(manifest.to_owned());
    run_tool("cargo", &arguments)?;
    let binary: PathBuf = folder.join(name);
    Ok(binary.to_string_lossy().into_owned())
}

#[test]
fn the_lines_of_a_local_cluster_are_understood() {
    let expected = Endpoint { port: 5001, pid: 4242 };
    assert_eq!(node_line("node 1 pid 4242 port 5001"), Some(expected));
    assert_eq!(node_line("node 1 pid x port 5001"), None);
    assert_eq!(node_line("layout: any cpu"), None);
}

#[test]
fn a_redis_server_that_cannot_start_is_an_error() {
    let port = free_ports(1).unwrap();
    let options = words("--no-such-option x");
    let error = RedisServer::start_program("redis-server", port, &options).map(|it| it.endpoint);
    assert!(matches!(error, Err(ServerError::RedisEnded(at)) if at == port), "{error:?}");
}
