//! A redis-server or compatible server with two replicas.

use crate::client::Client;
use crate::error::{Error, Result};
use crate::process::{free_ports, wait_for};
use crate::scratch::Scratch;
use crate::server::{RedisServer, START_TIME, words};
use crate::tls::Certificates;

const REPLICAS: usize = 2;

/// With the default limit, a replica that lags under large values is dropped and fully
/// resynchronised.
const MASTER_OPTIONS: &str =
    "--repl-diskless-sync-delay 0 --client-output-buffer-limit replica 2gb 0 0";

pub struct Replicated {
    // The replicas stop first, since a master that stops waits for those that lag.
    pub replicas: Vec<RedisServer>,
    pub master: RedisServer,
    _folder: Scratch,
}

impl Replicated {
    /// `options` and `tls` are for the master. Returns when the replicas follow it.
    pub fn start(program: &str, options: &[String], tls: Option<&Certificates>) -> Result<Self> {
        let folder = Scratch::new().map_err(Error::Scratch)?;
        let master = [&words(MASTER_OPTIONS), options].concat();
        let master = RedisServer::start_rival(program, &master, tls)?;
        let port = master.endpoint.port;
        let mut replicas = Vec::new();
        for number in 0..REPLICAS {
            let line = format!("--replicaof 127.0.0.1 {port} --dbfilename {number}.rdb --dir");
            let mut options = words(&line);
            options.push(folder.path().display().to_string());
            replicas.push(RedisServer::start_program(program, free_ports(1)?, &options)?);
        }
        await_replicas(port)?;
        Ok(Self { replicas, master, _folder: folder })
    }

    pub fn pids(&self) -> Vec<u32> {
        self.replicas.iter().chain([&self.master]).map(|server| server.endpoint.pid).collect()
    }
}

/// Waits until both replicas have all writes of the master at `port`.
pub fn await_replicas(port: u16) -> Result<()> {
    let mut client = Client::connect(port)?;
    let count = REPLICAS.to_string();
    wait_for("catching up of the replicas", START_TIME, || {
        // WAIT covers only the writes up to the last one of its own connection.
        client.call(&["SET", "bench:mark", "1"]).ok()?;
        (client.call(&["WAIT", &count, "200"]).ok()? == count).then_some(())
    })?;
    Ok(())
}
