//! The memory of a node: its limit, the worst case that the settings allow, and what happens near
//! the limit.
//!
//! 1. A node's limit is the lowest of its cgroup limits, or else the machine's memory. What other
//!    processes leave of it (`limit_watch`) is divided into pools (`Pools`), whose use the `ledger`
//!    tracks. Settings that do not fit are reported at startup.
//! 2. Near its limit, a node keeps a shorter log. If keys can be evicted, it slows down writes and
//!    asks for the cache to shrink (`data_cap`). Otherwise commands that may allocate are refused.
//! 3. Voters publish their limits through the log (`engine::ceiling`). The smallest determines each
//!    request's budget (`Budget`), and bounds a cache. Nodes of shards that share a machine publish
//!    only their `share` of it.
//! 4. There are two ways to get memory. Clients can wait, so they ask the `rule`. Everything else
//!    calls [`Ledger::make_room`], which frees `expendable` memory in one order. The `sockets` of
//!    clients share one budget.
//! 5. An idle node keeps its log no larger than its data, and returns freed memory to the system.
//! 6. Defragmentation and purging keep the resident size close to the size of the data.

mod data_cap;
mod expendable;
pub(crate) mod flushed;
pub(super) mod gauge;
mod headroom;
pub(crate) mod kept_snapshot;
mod ledger;
pub(crate) mod limit;
pub(super) mod limit_watch;
mod pressure;
mod process;
pub(crate) mod rule;
pub(crate) mod share;
pub(crate) mod sockets;
mod spilled;
mod stage;
mod trimmer;

use std::path::Path;

pub(super) use data_cap::DataCap;
pub(crate) use expendable::{Bound, Expendable};
pub(crate) use ledger::{Charge, Ledger, TRANSIENT_POOLS};
pub(crate) use limit::{MemoryLimit, Source};
pub(crate) use limit_watch::Limits;
pub(crate) use pressure::Pressure;
pub use process::{ALLOCATOR, Allocator};
pub(super) use process::{REPLY_BOUND, unchecked_reply_bytes, with_bounded_reply};
pub(crate) use stage::{Stage, is_read_or_deletion};
pub(super) use trimmer::{HUGE_PAGE_BYTES, Sizes, Trimmer};

use crate::base::limits::{
    EVICTION_SLACK_BYTES, NODE_BYTES, RING_BYTES, SNAPSHOT_COW_BYTES, SNAPSHOT_WINDOW_BYTES,
};
use crate::config::{Settings, Tunables};
use crate::engine::base::pools::Pools;
use crate::node::host::placement::Layout;

/// The memory limit of a node, and the number of roles that share it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Memory {
    pub(crate) limit: MemoryLimit,
    cores: u64,
    nets: u64,
}

/// Without a limit.
impl Default for Memory {
    fn default() -> Self {
        let limit = MemoryLimit { bytes: u64::MAX, source: Source::Machine };
        Self { limit, cores: 1, nets: 1 }
    }
}

/// The worst-case memory use that the settings allow, by purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Reach {
    /// Keys and values, up to `maxmemory`, or up to the limit without it.
    pub(crate) data: u64,
    /// The log, while a member is being sent a snapshot.
    pub(crate) log: u64,
    /// Writes that are accepted and not acknowledged yet.
    pub(crate) writes: u64,
    /// A snapshot in transit, and the old values that copy-on-write keeps for it.
    pub(crate) snapshot: u64,
    /// One client at its limits.
    pub(crate) client: u64,
    /// The binary, and the receive buffers of the cores.
    pub(crate) program: u64,
}

impl Reach {
    pub(crate) fn sum(&self) -> u64 {
        let Self { data, log, writes, snapshot, client, program } = *self;
        [data, log, writes, snapshot, client, program].into_iter().fold(0, u64::saturating_add)
    }
}

/// The memory limit is too low for the node to start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum MemoryError {
    #[error(
        "{} MB of memory ({}) is not enough: this node needs {} MB without data (cores: {cores}); \
         raise the limit, or lower --cores", .limit.bytes >> 20, .limit.source.name(), .needed >> 20
    )]
    TooLittle { limit: MemoryLimit, needed: u64, cores: u64 },
}

impl Memory {
    /// Finds the limit from `memory-limit`, or else from the cgroups and the machine.
    pub(crate) fn find(settings: &Settings, layout: &Layout) -> Self {
        let limit = match settings.memory_limit() {
            Some(bytes) => MemoryLimit { bytes, source: Source::Setting },
            None => limit::find(Path::new("/")),
        };
        Self { limit, cores: layout.cores.len() as u64, nets: layout.net_count() as u64 }
    }

    /// The memory that the node may use with these settings. `bytes_of` returns the value of a
    /// setting.
    pub(crate) fn reach(&self, bytes_of: impl Fn(&str) -> u64) -> Reach {
        let maxmemory = bytes_of("maxmemory");
        let others = Reach {
            data: 0,
            log: bytes_of("raft.log-max-cache-size").saturating_mul(2),
            writes: bytes_of("uncommitted-bytes-max").saturating_mul(self.nets),
            snapshot: (SNAPSHOT_WINDOW_BYTES + SNAPSHOT_COW_BYTES) as u64,
            client: bytes_of("client-query-buffer-limit"),
            program: self.program(),
        };
        let data = match maxmemory {
            0 => self.limit.bytes.saturating_sub(others.sum()),
            _ => data_reach(maxmemory),
        };
        Reach { data, ..others }
    }

    /// The limit of accepted writes that are not acknowledged yet, in bytes.
    pub(crate) fn writes(&self, settings: &Tunables) -> u64 {
        (settings.uncommitted_bytes_max as u64).saturating_mul(self.nets)
    }

    /// The most data that a node could hold if it used memory for nothing else.
    pub(crate) fn room_for_data(&self) -> u64 {
        self.limit.bytes.saturating_sub(self.program())
    }

    fn program(&self) -> u64 {
        NODE_BYTES + self.cores * RING_BYTES
    }

    /// Fails if even an empty node does not fit. Returns a warning if the settings exceed the
    /// pools.
    pub(crate) fn check(&self, reach: &Reach) -> Result<Option<String>, MemoryError> {
        let Self { limit, cores, .. } = *self;
        let needed = self.program() + self.program() / 4;
        if limit.bytes < needed {
            return Err(MemoryError::TooLittle { limit, needed, cores });
        }
        let pools = Pools::of(limit.bytes).dense(true);
        // The other parts of the worst case give way when the data needs their memory.
        let advice = if reach.sum() <= limit.bytes {
            return Ok(None);
        } else if reach.log > 2 * pools.log() || reach.writes > self.nets * pools.uncommitted() {
            "raise the limit, or lower raft.log-max-cache-size and uncommitted-bytes-max".to_owned()
        } else if reach.data > data_reach(pools.cache()) {
            format!("raise the limit, or lower maxmemory to {}mb", pools.cache() >> 20)
        } else {
            return Ok(None);
        };
        let Reach { data, log, writes, snapshot, client, program } = *reach;
        let [data, log, writes, snapshot, client, program] =
            [data, log, writes, snapshot, client, program].map(|bytes| bytes >> 20);
        Ok(Some(format!(
            "the settings allow this node to use {} MB, but it has only {} MB ({}): data {data}, \
             log {log}, writes {writes}, snapshot {snapshot}, one client {client}, binary \
             {program}; {advice}",
            reach.sum() >> 20,
            limit.bytes >> 20,
            limit.source.name(),
        )))
    }
}

/// Eviction lags a little, and memory is fragmented for a while when value sizes change.
fn data_reach(maxmemory: u64) -> u64 {
    maxmemory.saturating_add(maxmemory / 4 + EVICTION_SLACK_BYTES as u64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::DIRECTIVES;

    const MB: u64 = 1 << 20;

    fn memory(megabytes: u64) -> Memory {
        let limit = MemoryLimit { bytes: megabytes * MB, source: Source::ControlGroup };
        Memory { limit, cores: 1, nets: 1 }
    }

    /// The warning of a node with this memory.
    fn check(megabytes: u64, maxmemory: &str) -> Result<Option<String>, MemoryError> {
        let memory = memory(megabytes);
        let mut settings = Settings::default();
        let index = DIRECTIVES.iter().position(|it| it.name == "maxmemory").unwrap();
        settings.preset(index, maxmemory).unwrap();
        settings.fit_memory(memory.limit.bytes);
        let bytes_of = |name: &str| settings.get(name).unwrap().parse().unwrap();
        memory.check(&memory.reach(bytes_of))
    }

    #[test]
    fn a_node_says_what_it_may_reach_where_that_is_more_than_it_has() {
        for (megabytes, maxmemory) in
            [(400, "0"), (400, "100mb"), (128, "0"), (1 << 20, "0"), (1 << 20, "700gb")]
        {
            assert_eq!(check(megabytes, maxmemory), Ok(None), "{megabytes}, {maxmemory}");
        }
        let text = check(400, "300mb").unwrap().unwrap();
        assert!(text.contains("has only 400 MB (cgroup): data 383, log 50"), "{text}");
        // Following the advice must silence the warning.
        let advised = text.rsplit_once("maxmemory to ").unwrap().1;
        assert_eq!(check(400, advised), Ok(None), "{advised}");
        for megabytes in [128, 256, 512, 1024, 4096, 1 << 20] {
            let recommended = Pools::of(megabytes * MB).dense(true).cache().to_string();
            assert_eq!(check(megabytes, &recommended), Ok(None), "{megabytes}");
        }
    }

    #[test]
    fn too_little_for_the_program_is_an_error() {
        let error = check(30, "0").unwrap_err();
        assert!(error.to_string().starts_with("30 MB of memory (cgroup) is not enough"), "{error}");
    }
}
