//! A server whose memory is measured: a Mayfly cluster, or one of its peers.

use crate::client::{Client, count};
use crate::cluster::Cluster;
use crate::error::Result;
use crate::memory::resident;
use crate::peers::Peer;
use crate::server::{Endpoint, RedisServer};

pub enum Subject {
    Mayfly(Cluster),
    Peer(RedisServer),
}

impl Subject {
    /// Starts `peer`, or else a cluster of `nodes` nodes at its highest level.
    pub fn start(peer: Option<&Peer>, nodes: u16) -> Result<Self> {
        Ok(match peer {
            Some(peer) => Self::Peer(peer.start()?),
            None => Self::Mayfly(Cluster::start_with(nodes, "")?),
        })
    }

    /// The leader, and the ports of its followers.
    pub fn roles(&self) -> Result<(Endpoint, Vec<u16>)> {
        match self {
            Self::Mayfly(cluster) => Ok(cluster.roles()?),
            Self::Peer(server) => Ok((server.endpoint, Vec::new())),
        }
    }

    pub fn pids(&self) -> Vec<u32> {
        match self {
            Self::Mayfly(cluster) => cluster.endpoints().iter().map(|it| it.pid).collect(),
            Self::Peer(server) => vec![server.endpoint.pid],
        }
    }

    /// Connects to the leader.
    pub fn connect(&self) -> Result<Client> {
        Ok(Client::connect(self.roles()?.0.port)?)
    }

    /// The leader's RSS in bytes.
    pub fn resident(&self) -> Result<u64> {
        Ok(resident(self.roles()?.0.pid)?.now)
    }

    /// The bytes that the server compares with `maxmemory`.
    pub fn accounted(&self) -> Result<u64> {
        let field = if matches!(self, Self::Mayfly(_)) { "mem_logical" } else { "used_memory" };
        count(self.roles()?.0.port, "memory", field)
    }
}
