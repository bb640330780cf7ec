//! The two servers under measurement: each is a leader with a data set, and a fresh node that
//! copies all of it.

use std::time::Instant;

use crate::client::{Client, Info, count};
use crate::cluster::{Cluster, is_complete, raft_info};
use crate::error::{Error, Result};
use crate::fill::{fill, key, value_of_64_bytes};
use crate::memory::resident;
use crate::peers::Peer;
use crate::redis_benchmark::Background;
use crate::server::{Endpoint, RedisServer};

pub trait Contender {
    fn name(&self) -> &'static str;

    /// The server that has the data and gets the load.
    fn leader(&self) -> Result<Endpoint>;

    /// Starts a fresh node. Returns the time from which its join is measured.
    fn launch(&mut self) -> Result<Instant>;

    /// Whether the fresh node is a full member and has `key`. Fails if it never will be.
    fn has_joined(&mut self, key: &str) -> Result<bool>;

    /// The port of the fresh node.
    fn fresh_port(&self) -> u16;

    /// Number of snapshots that the fresh node has loaded, if it reports one.
    fn snapshots_loaded(&self) -> Option<u64>;

    /// Memory of a child that the leader forked, in bytes. The leader's own memory does not include
    /// it.
    fn forked_bytes(&self) -> Result<u64>;

    /// Size of the leader's log in bytes; `None` for a server without one.
    fn log_bytes(&self) -> Result<Option<u64>>;

    /// Removes the fresh node, if there is one.
    fn dismiss(&mut self) -> Result<()>;

    /// Drops memory of the leader that holds no data, such as its log.
    fn compact(&self) -> Result<()>;
}

/// The leader's memory use with the dataset loaded.
#[derive(Clone, Copy, Debug)]
pub struct Held {
    pub payload_bytes: u64,
    /// Resident memory with the data, minus that without.
    pub resident_bytes: u64,
}

/// Bytes of a key and its value.
const PAYLOAD_BYTES: u64 = 16 + Background::VALUE_BYTES as u64;

/// Loads the data set.
pub fn load(contender: &dyn Contender, keys: u32) -> Result<Held> {
    let leader = contender.leader()?;
    let empty = resident(leader.pid)?.now;
    fill(leader.port, keys, value_of_64_bytes)?;
    contender.compact()?;
    let full = resident(leader.pid)?.now;
    let held = Client::connect(leader.port)?.call(&["DBSIZE"])?;
    if held != keys.to_string() {
        return Err(Error::Loaded { name: contender.name(), keys, held });
    }
    Ok(Held {
        payload_bytes: u64::from(keys) * PAYLOAD_BYTES,
        resident_bytes: full.saturating_sub(empty),
    })
}

fn has_key(port: u16, key: &str) -> bool {
    let value = Client::connect(port).and_then(|mut client| client.call(&["GET", key]));
    value.is_ok_and(|value| !value.is_empty())
}

/// Describes the settings of [`RedisPair`] in the header of a report.
pub const REDIS_SETTINGS: &str = "\
redis-server: no persistence; repl-diskless-sync yes with delay 0, repl-diskless-load on-empty-db,
  rdbcompression no, no limit on the replica's output buffer; its time is from REPLICAOF, sent to a
  replica that runs, to master_link_status:up";

/// A redis-server and, after [`Contender::launch`], its replica.
pub struct RedisPair {
    peer: Peer,
    master: RedisServer,
    replica_port: u16,
    replica: Option<RedisServer>,
}

const REDIS_OPTIONS: &str = "--repl-diskless-sync yes --repl-diskless-sync-delay 0 \
     --repl-diskless-load on-empty-db --rdbcompression no \
     --client-output-buffer-limit replica 0 0 0";

impl RedisPair {
    pub const PORTS: u16 = 2;

    /// Takes [`Self::PORTS`] ports from `port` on.
    pub fn start(peer: Peer, port: u16) -> Result<Self> {
        let master = peer.start_at(port, REDIS_OPTIONS)?;
        Ok(Self { peer, master, replica_port: port + 1, replica: None })
    }
}

impl Contender for RedisPair {
    fn name(&self) -> &'static str {
        "redis-server"
    }

    fn leader(&self) -> Result<Endpoint> {
        Ok(self.master.endpoint)
    }

    fn launch(&mut self) -> Result<Instant> {
        let port = self.replica_port;
        self.replica = Some(self.peer.start_at(port, REDIS_OPTIONS)?);
        let mut client = Client::connect(port)?;
        let start = Instant::now();
        client.call(&["REPLICAOF", "127.0.0.1", &self.master.endpoint.port.to_string()])?;
        Ok(start)
    }

    fn has_joined(&mut self, key: &str) -> Result<bool> {
        let info = Client::connect(self.replica_port).and_then(|mut it| it.info("replication"));
        let is_up = |info: &Info| info.field("master_link_status") == Some("up");
        Ok(info.is_ok_and(|info| is_up(&info)) && has_key(self.replica_port, key))
    }

    fn fresh_port(&self) -> u16 {
        self.replica_port
    }

    /// A replica's first synchronisation is always a full one.
    fn snapshots_loaded(&self) -> Option<u64> {
        Some(1)
    }

    /// Bytes that the child copied while it sent the data set, as redis-server reports them.
    fn forked_bytes(&self) -> Result<u64> {
        count(self.master.endpoint.port, "persistence", "rdb_last_cow_size")
    }

    fn log_bytes(&self) -> Result<Option<u64>> {
        Ok(None)
    }

    fn dismiss(&mut self) -> Result<()> {
        self.replica = None;
        Ok(())
    }

    fn compact(&self) -> Result<()> {
        Ok(())
    }
}

/// Two nodes, and after [`Contender::launch`] a third.
pub struct GrowingCluster {
    cluster: Cluster,
    fresh: u16,
}

/// Voters before the fresh node joins. With three, one would have to be killed first, and the
/// measurement would include the failure detection.
const VOTERS: u16 = 2;

impl GrowingCluster {
    pub const PORTS: u16 = VOTERS + 1;

    /// Takes [`Self::PORTS`] ports from `port` on.
    pub fn start(port: u16) -> Result<Self> {
        let cluster = Cluster::start_at(port, VOTERS, 1)?;
        let fresh = cluster.spare_ports()[0];
        Ok(Self { cluster, fresh })
    }
}

impl Contender for GrowingCluster {
    fn name(&self) -> &'static str {
        "mayfly"
    }

    fn leader(&self) -> Result<Endpoint> {
        Ok(self.cluster.roles()?.0)
    }

    fn launch(&mut self) -> Result<Instant> {
        let start = Instant::now();
        self.cluster.launch(self.fresh)?;
        Ok(start)
    }

    fn has_joined(&mut self, key: &str) -> Result<bool> {
        self.cluster.check_alive()?;
        Ok(is_complete(self.fresh, usize::from(VOTERS) + 1) && has_key(self.fresh, key))
    }

    fn fresh_port(&self) -> u16 {
        self.fresh
    }

    fn snapshots_loaded(&self) -> Option<u64> {
        raft_info(self.fresh)?.count("raft_snapshots_received")
    }

    fn forked_bytes(&self) -> Result<u64> {
        Ok(0)
    }

    fn log_bytes(&self) -> Result<Option<u64>> {
        count(self.leader()?.port, "raft", "raft_cache_memory_size").map(Some)
    }

    fn dismiss(&mut self) -> Result<()> {
        if !self.cluster.spare_ports().contains(&self.fresh) {
            self.cluster.remove(self.fresh)?;
        }
        Ok(())
    }

    /// Compacts the log, so that a fresh node can catch up only through a snapshot.
    fn compact(&self) -> Result<()> {
        let leader = self.leader()?.port;
        Client::connect(leader)?.call(&["RAFT.DEBUG", "COMPACT"])?;
        Ok(())
    }
}

/// The key that was loaded last, to check that a fresh node has all the data.
pub fn last_key(keys: u32) -> String {
    key(keys - 1)
}
