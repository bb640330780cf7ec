//! Starts redis-server without persistence, and finds the binaries under test.

use std::env;
use std::path::PathBuf;
use std::time::Duration;

use crate::client::{count, password};
use crate::error::{Error, Result};
use crate::process::{Guard, free_ports, run_tool, wait_for};
use crate::tls::Certificates;

/// How long a server may take to answer, or a cluster to elect a leader, on a busy machine.
pub const START_TIME: Duration = Duration::from_secs(30);

/// A process that answers on a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Endpoint {
    pub port: u16,
    pub pid: u32,
}

impl Endpoint {
    /// A server that is already running on this machine.
    pub fn of_running(port: u16) -> Result<Self> {
        Ok(Self { port, pid: count(port, "server", "process_id")? as u32 })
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
    ) -> Result<Self> {
        let port = free_ports(2)?;
        let tls = tls.map(|certificates| certificates.server_options(port + 1));
        Self::start_program(program, port, &[options, &tls.unwrap_or_default()].concat())
    }

    /// Starts any server that takes redis-server's options.
    pub fn start_program(program: &str, port: u16, options: &[String]) -> Result<Self> {
        let text = format!("--port {port} --bind 127.0.0.1 --appendonly no --daemonize no");
        let mut arguments = [&words(&text), options].concat();
        arguments.extend(["--save".to_owned(), String::new()]);
        if let Some(password) = password() {
            arguments.extend(words(&format!("--requirepass {password} --masterauth {password}")));
        }
        let mut guard = Guard::start(program, &arguments)?;
        let endpoint = wait_for("start of redis-server", START_TIME, || {
            if !guard.is_running() {
                return Some(Err(Error::RedisEnded(port)));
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

/// The server binary: `MAYFLY_BIN`, or else the one in this binary's directory, which cargo
/// rebuilds if needed.
pub fn mayfly_binary() -> Result<String> {
    binary("MAYFLY_BIN", "mayfly")
}

/// The load generator: `MAYFLY_LOADGEN_BIN`, or else found like the server.
pub fn loadgen_binary() -> Result<String> {
    binary("MAYFLY_LOADGEN_BIN", "mayfly-loadgen")
}

/// The folder of this program, and the profile that it was built with.
pub fn own_build() -> Result<(PathBuf, String)> {
    let own = env::current_exe().map_err(Error::OwnPath)?;
    let folder = own.parent().expect("invariant: a program lies in a folder");
    let profile = match folder.file_name().and_then(|name| name.to_str()) {
        // Only the dev profile has a directory with a different name.
        Some("debug") | None => "dev",
        Some(name) => name,
    };
    Ok((folder.to_owned(), profile.to_owned()))
}

/// The binary that the environment variable names, or else that of the package `name`.
fn binary(variable: &str, name: &str) -> Result<String> {
    if let Ok(binary) = env::var(variable) {
        return Ok(binary);
    }
    let (folder, profile) = own_build()?;
    let manifest = concat!(env!("CARGO_MANIFEST_DIR"), "/../Cargo.toml");
    let config = concat!(env!("CARGO_MANIFEST_DIR"), "/../.cargo/config.toml");
    let arguments =
        format!("build --quiet --profile {profile} --package {name} --bin {name} --manifest-path");
    let mut arguments = words(&arguments);
    arguments.extend([manifest, "--config", config].map(str::to_owned));
    run_tool("cargo", &arguments)?;
    let binary: PathBuf = folder.join(name);
    Ok(binary.to_string_lossy().into_owned())
}

#[test]
fn a_redis_server_that_cannot_start_is_an_error() {
    let port = free_ports(1).unwrap();
    let options = words("--no-such-option x");
    let error = RedisServer::start_program("redis-server", port, &options).map(|it| it.endpoint);
    assert!(matches!(error, Err(Error::RedisEnded(at)) if at == port), "{error:?}");
}
