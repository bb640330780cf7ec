//! A sharded cluster of child processes. Its shards are named 1, 2 and so on.

use std::time::Duration;

use mayfly::shard::{self, Shard, SlotSet};

use super::data;
use crate::client::Client;
use crate::cluster::{Cluster, raft_info};
use crate::error::{Error, Result};
use crate::process::{cpu_time, free_ports, wait_for};
use crate::server::Endpoint;

pub const NODES: u16 = 3;

/// How long a node or a shard may take to join, or to finish a migration and delete its keys.
pub const SETTLE_TIME: Duration = Duration::from_secs(300);

pub struct Sharded {
    pub shards: Vec<Cluster>,
    first_port: u16,
    initial: u16,
    options: &'static str,
}

impl Sharded {
    /// Starts `count` shards that divide the slots evenly, with ports for `room` more.
    pub fn start(count: u16, room: u16) -> Result<Self> {
        Self::start_with(count, room, "")
    }

    /// Like [`Sharded::start`], with further options for all nodes.
    pub fn start_with(count: u16, room: u16, options: &'static str) -> Result<Self> {
        let first_port = free_ports((count + room) * NODES)?;
        let mut sharded = Self { shards: Vec::new(), first_port, initial: count, options };
        sharded.add(count)?;
        Ok(sharded)
    }

    /// Starts further shards, and waits until they have joined.
    pub fn add(&mut self, count: u16) -> Result<()> {
        let initial: Vec<String> = (1..=self.initial).map(|name| name.to_string()).collect();
        let seeds = self.first_port..self.first_port + self.initial.min(2) * NODES;
        let seeds: Vec<String> = seeds.map(|port| format!("127.0.0.1:{port}")).collect();
        let (initial, seeds) = (initial.join(","), seeds.join(","));
        for _ in 0..count {
            let index = self.shards.len() as u16;
            let options = format!(
                "--shard {} --initial-shards {initial} --shard-seeds {seeds} {}",
                index + 1,
                self.options
            );
            let options = options.trim_end().to_owned();
            let port = self.first_port + index * NODES;
            self.shards.push(Cluster::start_each_with(port, vec![options; NODES.into()])?);
        }
        self.settle().map(drop)
    }

    /// Waits until no migration or deletion is left, and all nodes agree on the map. Returns the
    /// slots of each shard.
    pub fn settle(&self) -> Result<Vec<SlotSet>> {
        let nodes = endpoints(&self.shards);
        let settled = || {
            let map = state(nodes[0].port)?.view().map.clone();
            let agrees = |shard: Shard| {
                shard.view().has_joined
                    && shard.view().map == map
                    && shard.outgoing().is_empty()
                    && shard.hidden().is_empty()
            };
            let is_settled = map.unclaimed().is_empty()
                && nodes.iter().all(|it| is_up(it.port) && state(it.port).is_some_and(agrees));
            let slots = (1..=self.shards.len()).map(|name| map.slots_of(&name.to_string()));
            is_settled.then(|| slots.collect())
        };
        Ok(wait_for("agreement of all shards on the slot map", SETTLE_TIME, settled)?)
    }

    pub fn fill(&self, keys: u32) -> Result<()> {
        for (shard, slots) in self.shards.iter().zip(self.settle()?) {
            data::fill(leader(shard)?, &slots, keys)?;
        }
        Ok(())
    }
}

/// A new shard's voters answer other shards before they serve clients.
fn is_up(port: u16) -> bool {
    raft_info(port).is_some_and(|info| info.field("raft_state") == Some("up"))
}

/// The port of a cluster's leader. A busy machine may be in an election, so this waits for one.
pub fn leader(cluster: &Cluster) -> Result<u16> {
    Ok(wait_for("election of a leader", SETTLE_TIME, || cluster.roles().ok())?.0.port)
}

/// The sharding state of a node, if it answers.
pub fn state(port: u16) -> Option<Shard> {
    let bytes = Client::connect(port).ok()?.call_for_bytes(&["RAFT.SHARD", "STATE"]).ok()?;
    shard::decode::<Option<Shard>>(&bytes).ok()?
}

pub fn endpoints(clusters: &[Cluster]) -> Vec<Endpoint> {
    clusters.iter().flat_map(Cluster::endpoints).collect()
}

/// The CPU time of all nodes.
pub fn total_cpu(clusters: &[Cluster]) -> Result<Duration> {
    let times = endpoints(clusters).into_iter().map(|node| cpu_time(node.pid));
    times.sum::<Option<Duration>>().ok_or(Error::Gone)
}
