//! What a process knows about itself from startup on.

use std::time::{Instant, SystemTime, UNIX_EPOCH};

use crate::net::ring::Interface;
use crate::node::memory::Memory;
use crate::numbers::{Boot, Millis};
use crate::raft::FreshNode;

/// Who this process is, and how it was started. It never changes.
pub(crate) struct Identity {
    /// The node name. It is stable across restarts, and identifies the member that this process
    /// replaces.
    pub(crate) slot: String,
    pub(crate) boot: Boot,
    /// This node takes part in its cluster as an observer.
    pub(crate) observer: bool,
    /// Another process has recently used this node's ports, so this one may be its replacement.
    pub(crate) may_succeed: bool,
    /// `host:port` at which clients and peers reach this node.
    pub(crate) client_address: String,
    pub(crate) peer_address: String,
    pub(crate) port: u16,
    /// The `seeds` setting: further addresses at which to ask where the members are.
    pub(crate) seeds: Vec<String>,
    /// One line that says which CPU runs which role.
    pub(crate) layout: String,
    /// Why all roles share one thread, although there are enough CPUs for more.
    pub(crate) fold_reason: Option<String>,
    /// Whether the cores use io_uring or epoll.
    pub(crate) interface: Interface,
    /// Names of the machine's settings that are not as recommended.
    pub(crate) findings: Vec<&'static str>,
    /// The memory limit of the process.
    pub(crate) memory: Memory,
    pub(crate) started: Instant,
    /// `started` as Unix time, by the machine's wall clock.
    pub(crate) started_unix_ms: Millis,
}

impl Identity {
    /// This process as it describes itself to the nodes listed in `--peers`.
    pub(crate) fn fresh_node(&self) -> FreshNode {
        FreshNode {
            slot: self.slot.clone(),
            boot: self.boot,
            client_address: self.client_address.clone(),
            peer_address: self.peer_address.clone(),
        }
    }

    /// A voter with no name and no addresses.
    #[cfg(test)]
    pub(crate) fn for_test() -> Self {
        Self {
            slot: String::new(),
            boot: 1,
            observer: false,
            may_succeed: false,
            client_address: String::new(),
            peer_address: String::new(),
            port: 1,
            seeds: Vec::new(),
            layout: String::new(),
            fold_reason: None,
            interface: Interface::Uring,
            findings: Vec::new(),
            memory: Memory::default(),
            started: Instant::now(),
            started_unix_ms: unix_ms(),
        }
    }
}

/// The machine's wall clock, for [`Identity::started_unix_ms`].
pub(crate) fn unix_ms() -> Millis {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as Millis)
}
