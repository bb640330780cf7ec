//! The blocking interfaces of earlier releases. New code does not use them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_lite::future::block_on;

use super::link::{LinkError, ShardLink, Target};
use crate::client::{Client, Reply};
use crate::node::runtime::bus::{Bus, Traffic};
use crate::node::runtime::settings::SharedSettings;
use crate::node::runtime::shard_backlog::{Backlog, Cursor};
use crate::node::runtime::sharding::Sharding;
use crate::node::runtime::shared::Shared;
use crate::shard::{Request, Shard, View};

/// A blocking connection to a shard.
pub struct Link(ShardLink<Client>);

impl Link {
    pub fn new(shared: &Arc<Shared>, settings: &Arc<SharedSettings>, target: Target) -> Self {
        Self(ShardLink::new(shared, settings, target))
    }

    pub fn with_timeout(self, timeout: Duration) -> Self {
        Self(self.0.with_timeout(timeout))
    }

    pub fn set_timeout(&mut self, timeout: Duration) {
        self.0.set_timeout(timeout);
    }

    pub fn count_in(&mut self, traffic: fn(&Bus) -> &Traffic) {
        self.0.count_in(traffic);
    }

    pub fn apply(&mut self, request: &Request) -> Result<View, LinkError> {
        block_on(self.0.apply(request))
    }

    pub fn state(&mut self) -> Result<Option<Shard>, LinkError> {
        block_on(self.0.state())
    }

    pub fn call(&mut self, argv: &[&[u8]]) -> Result<Reply, LinkError> {
        block_on(self.0.call(argv))
    }

    pub fn send(&mut self, argv: &[&[u8]]) -> Result<(), LinkError> {
        block_on(self.0.send(argv))
    }

    pub fn receive(&mut self) -> Result<Reply, LinkError> {
        block_on(self.0.receive())
    }

    pub fn in_flight(&self) -> usize {
        self.0.in_flight()
    }

    pub fn fail_unexpected(&mut self) -> LinkError {
        self.0.fail_unexpected()
    }
}

impl Sharding {
    /// Waits until [`Sharding::changes`] differs from `seen`, or until the timeout. Returns it.
    pub fn wait(&self, seen: u64, timeout: Duration) -> u64 {
        poll_until(timeout, || self.changes() != seen);
        self.changes()
    }
}

impl Backlog {
    /// Waits until `is_over` holds for [`Backlog::end`], or until the timeout.
    pub fn wait(&self, timeout: Duration, is_over: impl Fn(Cursor) -> bool) {
        poll_until(timeout, || is_over(self.end()));
    }
}

fn poll_until(timeout: Duration, is_met: impl Fn() -> bool) {
    let began = Instant::now();
    while !is_met() && began.elapsed() < timeout {
        std::thread::sleep(Duration::from_millis(1));
    }
}
