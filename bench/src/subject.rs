//! A server whose memory is measured: a Mayfly cluster, or one of its peers.

use crate::client::{Client, ClientError};
use crate::cluster::{Cluster, ClusterError};
use crate::memory::{MemoryError, resident};
use crate::peers::{Peer, PeerError};
use crate::process::ProcessError;
use crate::server::{Endpoint, RedisServer, ServerError};

#[derive(Debug, thiserror::Error)]
pub enum SubjectError {
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    #[error(transparent)]
    Server(#[from] ServerError),
    #[error(transparent)]
    Process(#[from] ProcessError),
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error(transparent)]
    Memory(#[from] MemoryError),
    #[error(transparent)]
    Peer(#[from] PeerError),
    #[error("INFO memory of port {port} has no {field}")]
    NoField { port: u16, field: &'static str },
}

pub enum Subject {
    Mayfly(Cluster),
    Peer(RedisServer),
}

impl Subject {
    /// Starts `peer`, or else a cluster of `nodes` nodes at its highest level.
    pub fn start(peer: Option<&Peer>, nodes: u16) -> Result<Self, SubjectError> {
        Ok(match peer {
            Some(peer) => Self::Peer(peer.start()?),
            None => Self::Mayfly(Cluster::start_with(nodes, "")?),
        })
    }

    /// The leader, and the ports of its followers.
    pub fn roles(&self) -> Result<(Endpoint, Vec<u16>), SubjectError> {
        match self {
            Self::Mayfly(cluster) => Ok(cluster.roles()?),
            Self::Peer(server) => Ok((server.endpoint, Vec::new())),
        }
    }

    /// Connects to the leader.
    pub fn connect(&self) -> Result<Client, SubjectError> {
        Ok(Client::connect(self.roles()?.0.port)?)
    }

    /// The leader's RSS in bytes.
    pub fn resident(&self) -> Result<u64, SubjectError> {
        Ok(resident(self.roles()?.0.pid)?.now)
    }

    /// The bytes that the server compares with `maxmemory`.
    pub fn accounted(&self) -> Result<u64, SubjectError> {
        let field = if matches!(self, Self::Mayfly(_)) { "mem_logical" } else { "used_memory" };
        let port = self.roles()?.0.port;
        let info = Client::connect(port)?.info("memory")?;
        info.count(field).ok_or(SubjectError::NoField { port, field })
    }
}
