//! One server of `bench cache`, and its look-aside client.

use std::fmt;
use std::ops::Range;

use clap::ValueEnum;
use mayfly_loadgen::workload::cache::Lookups;

use super::BATCH;
use crate::client::{Client, ClientError};
use crate::cluster::await_highest_level;
use crate::error::Result;
use crate::fill::long_key;
use crate::interrupt;
use crate::peers::Peer;
use crate::subject::Subject;

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Policy {
    Lru,
    Lfu,
    Adaptive,
}

impl Policy {
    pub fn setting(self) -> &'static str {
        match self {
            Self::Lru => "allkeys-lru",
            Self::Lfu => "allkeys-lfu",
            Self::Adaptive => "allkeys-adaptive",
        }
    }

    pub fn is_in_redis(self) -> bool {
        self != Self::Adaptive
    }
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Placement {
    Leader,
    Follower,
    Spread,
}

#[derive(Clone, Copy)]
pub struct Setup<'a> {
    /// `None` for Mayfly.
    pub peer: Option<&'a Peer>,
    pub policy: Policy,
    pub placement: Placement,
    pub maxmemory: u64,
}

impl fmt::Display for Setup<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let policy = self.policy.setting();
        match (self.peer, self.placement) {
            (Some(peer), _) => write!(f, "{}, {policy}", peer.name),
            (None, Placement::Leader) => write!(f, "mayfly, {policy}, at the leader"),
            (None, Placement::Follower) => write!(f, "mayfly, {policy}, at a follower"),
            (None, Placement::Spread) => write!(f, "mayfly, {policy}, at all nodes"),
        }
    }
}

pub struct Contender {
    pub server: Subject,
    pub lookups: Lookups,
    pub refused: u64,
    pub missed_bytes: u64,
    /// They take turns; the first has the current batch.
    clients: Vec<Client>,
    sets_in_flight: u64,
}

impl Contender {
    pub fn start(setup: &Setup<'_>) -> Result<Self> {
        let server = Subject::start(setup.peer, 3)?;
        configure(&mut server.connect()?, setup.policy, setup.maxmemory)?;
        let (leader, mut ports) = server.roles()?;
        match setup.placement {
            Placement::Leader => ports = vec![leader.port],
            Placement::Follower => ports.truncate(1),
            Placement::Spread => ports.push(leader.port),
        }
        let clients = ports.into_iter().map(Client::connect).collect::<Result<_, _>>()?;
        let lookups = Lookups::default();
        Ok(Self { server, lookups, refused: 0, missed_bytes: 0, clients, sets_in_flight: 0 })
    }

    /// Like [`Contender::start`], for a cluster that compresses its values.
    pub fn start_compressing(setup: &Setup<'_>) -> Result<Self> {
        let contender = Self::start(setup)?;
        let (leader, followers) = contender.server.roles()?;
        await_highest_level(&[&followers[..], &[leader.port]].concat())?;
        contender.server.connect()?.call(&["CONFIG", "SET", "compress-values", "yes"])?;
        Ok(contender)
    }

    pub fn reset_counts(&mut self) {
        (self.lookups, self.refused, self.missed_bytes) = (Lookups::default(), 0, 0);
    }

    pub fn send_gets(&mut self, encoded: &[u8]) -> Result<(), ClientError> {
        self.clients.rotate_left(1);
        self.clients[0].send_encoded(encoded)
    }

    /// Reads the replies to the GETs of `keys`, and sends a SET for each miss.
    pub fn set_misses(&mut self, keys: &[String], values: &[String]) -> Result<(), ClientError> {
        let client = &mut self.clients[0];
        for (key, value) in keys.iter().zip(values) {
            if client.receive()?.is_empty() {
                client.queue(&["SET", key, value]);
                self.missed_bytes += value.len() as u64;
                self.lookups.misses += 1;
                self.sets_in_flight += 1;
            } else {
                self.lookups.hits += 1;
            }
        }
        client.send()
    }

    pub fn await_sets(&mut self) -> Result<(), ClientError> {
        let count = std::mem::take(&mut self.sets_in_flight);
        self.refused += count_refusals(&mut self.clients[0], count)?;
        Ok(())
    }
}

pub fn configure(client: &mut Client, policy: Policy, maxmemory: u64) -> Result<(), ClientError> {
    client.call(&["CONFIG", "SET", "maxmemory-policy", policy.setting()])?;
    client.call(&["CONFIG", "SET", "maxmemory", &maxmemory.to_string()]).map(drop)
}

/// Sets the keys with these numbers. Returns how many writes were refused.
pub fn write(client: &mut Client, numbers: Range<u64>, value: &str) -> Result<u64> {
    let mut refused = 0;
    for first in numbers.clone().step_by(BATCH as usize) {
        interrupt::check()?;
        let end = numbers.end.min(first + BATCH);
        (first..end).for_each(|number| client.queue(&["SET", &long_key(number), value]));
        client.send()?;
        refused += count_refusals(client, end - first)?;
    }
    Ok(refused)
}

/// Reads `count` replies, and counts the errors among them.
fn count_refusals(client: &mut Client, count: u64) -> Result<u64, ClientError> {
    (0..count).try_fold(0, |refused, _| match client.receive() {
        Ok(_) => Ok(refused),
        Err(ClientError::Refused { .. }) => Ok(refused + 1),
        Err(error) => Err(error),
    })
}
