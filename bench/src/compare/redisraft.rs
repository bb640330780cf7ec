//! Three Redis servers with the RedisRaft module, set up to be as fast as they can: the log is in
//! memory, and is never synced.

use std::path::Path;

use crate::client::{Client, count};
use crate::error::{Error, Result, file_error};
use crate::process::{free_ports, wait_for};
use crate::scratch::Scratch;
use crate::server::{Endpoint, RedisServer, START_TIME, words};

const NODES: usize = 3;

const TMPFS: &str = "/dev/shm";

/// With the default election timeout, a FLUSHALL between two rows can cause an election.
const OPTIONS: &str = "--raft.log-fsync no --raft.election-timeout 10000";

pub struct RedisRaft {
    nodes: Vec<RedisServer>,
    _folder: Scratch,
}

impl RedisRaft {
    /// Returns when all nodes vote.
    pub fn start(program: &str, module: &Path, options: &[String]) -> Result<Self> {
        let module = module.canonicalize().map_err(file_error(module))?;
        let folder = Scratch::inside(Path::new(TMPFS)).map_err(Error::Scratch)?;
        let paths = [("--loadmodule", &*module), ("--dir", folder.path())];
        let paths = paths.map(|(name, path)| [name.to_owned(), path.display().to_string()]);
        let mut nodes: Vec<RedisServer> = Vec::new();
        for number in 1..=NODES {
            let port = free_ports(1)?;
            let own = words(&format!(
                "{OPTIONS} --raft.addr 127.0.0.1:{port} --raft.log-filename {number}.log \
                 --dbfilename {number}.rdb"
            ));
            let options = [paths.as_flattened(), &own, options].concat();
            nodes.push(RedisServer::start_program(program, port, &options)?);
            let first = nodes[0].endpoint.port;
            let address = format!("127.0.0.1:{first}");
            let action: &[&str] = if number == 1 { &["INIT"] } else { &["JOIN", &address] };
            Client::connect(port)?.call(&[&["RAFT.CLUSTER"], action].concat())?;
            wait_for("join of a RedisRaft node", START_TIME, || {
                (count(first, "raft", "raft_num_voting_nodes").ok()? == number as u64).then_some(())
            })?;
        }
        Ok(Self { nodes, _folder: folder })
    }

    pub fn leader(&self) -> Endpoint {
        self.nodes[0].endpoint
    }

    pub fn pids(&self) -> Vec<u32> {
        self.nodes.iter().map(|node| node.endpoint.pid).collect()
    }

    /// Waits until all nodes have applied the log, and none is writing a snapshot.
    pub fn settle(&self) -> Result<()> {
        let committed = count(self.leader().port, "raft", "raft_commit_index")?;
        for node in &self.nodes {
            wait_for("catching up of RedisRaft", START_TIME, || {
                let info = Client::connect(node.endpoint.port).ok()?.info("raft").ok()?;
                let is_idle = info.field("raft_snapshot_in_progress") == Some("no");
                (is_idle && info.count("raft_last_applied_index")? >= committed).then_some(())
            })?;
        }
        Ok(())
    }
}
