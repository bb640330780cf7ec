//! The databases: keys, values and expiry times. This module knows nothing about commands or RESP.
//!
//! A key, field or member is live until the clock reaches its deadline. The clock moves only when a
//! log entry is applied ([`Keyspace::begin`]). Reads never modify anything; a write that finds an
//! expired key removes it first. Keys are ordered by their hash alone, so the order is the same on
//! all nodes regardless of how their tables grew.
//!
//! [`Keyspace`] holds components, each in its own module. Its methods are in `operations`.

mod adaptive;
mod databases;
pub(crate) mod effects;
mod entry;
mod events;
mod eviction;
mod interest;
pub(crate) mod key_sample;
mod migration;
mod operations;
mod parts;
mod removed_entries;
mod removed_value;
mod sharing;
pub(crate) mod skip_reason;
mod slots;
mod snapshot_iter;
mod stats;
mod table;
#[cfg(test)]
mod tests;
pub(crate) mod top_keys;
mod usage;

use std::cell::Cell;

use crate::base::shared_bytes::SharedBytes;
use crate::engine::base::deadline::StoredDeadline;
use crate::engine::base::steps::Steps;
use crate::engine::types::encoding_limits::EncodingLimits;
use crate::engine::types::hyperloglog::Estimates;
use crate::level::Level;
use crate::numbers::Millis;
use crate::shard::Layout;
use databases::{Database, Databases};
use entry::Stamp;
pub(crate) use entry::{Entry, EntryRef, footprint_of};
pub(crate) use events::Changed;
use events::Events;
use interest::Interest;
pub(crate) use interest::{Place, SessionId, WatchError, Watching};
use migration::Migration;
pub(super) use operations::adoption::{Stored, Unusable};
use operations::compression::Compression;
pub(in crate::engine) use operations::compression::plain_of;
pub(crate) use operations::compression::{
    ALL_ROOM, Gathered, LENGTH_CLASSES, SavedDictionaries, Selection, length_class,
};
pub(crate) use operations::databases::DefragCursor;
pub(crate) use operations::flushed::{FlushFacts, FlushedReader, FlushedTable, ReleasedTable};
pub(super) use operations::journal::{Change, Journal, Note, Removed};
use operations::memory::Account;
pub(crate) use operations::memory::Shrinkage;
pub(super) use operations::prefetch::Hint;
pub(crate) use operations::prefetch::WARM_RUN;
pub(crate) use operations::scan::{SHORT_CURSOR_BASE, digest_of};
use operations::undo::{Sealed, Undo};
pub use parts::Part;
use sharing::Sharing;
pub(crate) use sharing::UsageReport;
use slots::Hidden;
use snapshot_iter::{LazyFreeQueue, SnapshotIter};
pub(crate) use snapshot_iter::{Visit, WalkProgress};
use stats::Counters;
pub(crate) use stats::DatabaseStats;
pub(crate) use stats::KeyspaceStats;
pub(crate) use table::KeyCounts;
pub(crate) use table::{ADOPTED_MAX, CompressionStats};
use table::{Hasher, Orders, Position, Table};
pub(crate) use usage::USAGE_BITS;
use usage::Usage;

pub(crate) use databases::{DATABASES_DEFAULT, DATABASES_MAX, database_among};
pub(crate) use eviction::Shortage;
pub(crate) use eviction::{Victim, Victims};

/// The default has the hash seed 0.
#[derive(Default)]
pub struct Keyspace {
    databases: Databases,
    hasher: Hasher,
    hash_seed: u64,
    /// The seed that the cluster started with, if it has been replaced.
    pub(crate) initial_hash_seed: Option<u64>,
    clock_ms: Millis,
    /// The same, except that it is not zero during an import's unit.
    entry_clock_ms: Millis,
    pub(crate) steps: Steps,
    /// A copy of the cluster level.
    pub(in crate::engine) level: Level,
    version: u64,
    /// The active snapshot iterator. Code that modifies or removes an entry must first check
    /// whether the iterator still needs it.
    snapshot_iter: Option<Box<SnapshotIter>>,
    lazy_free: LazyFreeQueue,
    flush_sink: Option<operations::flushed::Sink>,
    /// The last entry with FLUSHALL RESTORING. Only the tables for the sink depend on it.
    restoring_index: Option<u64>,
    /// Clients that watch, track or are blocked on keys, to be notified when an entry changes or is
    /// removed.
    interest: Interest,
    events: Events,
    /// `None` unless this is the keyspace of a shard.
    layout: Option<Layout>,
    hidden: Hidden,
    journal: Option<Box<Journal>>,
    undo: Undo,
    sealed: Sealed,
    account: Account,
    compression: Compression,
    decoded_hashes: operations::compressed_hashes::Decoded,
    encoding_limits: EncodingLimits,
    usage: Usage,
    sharing: Sharing,
    counters: Counters,
    hint: Cell<Hint>,
    orders: Orders,
    pub(in crate::engine) estimates: Estimates,
    /// Expired keys are hidden from reads, but removed only when a write finds them.
    keeps_expired: bool,
    /// An import is active, and its source decides when keys expire.
    imports: bool,
    migration: Migration,
    /// The buffers that hold the current commands' arguments, if long values may share them.
    sources: Vec<SharedBytes>,
    /// While set, collects every key that is looked up.
    #[cfg(test)]
    pub(crate) looked_up: std::cell::RefCell<Option<std::collections::BTreeSet<Place>>>,
}

/// What a write does to a key's deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deadline {
    Clear,
    Keep,
    /// The end of a TTL, which keeps its length when the cluster clock steps.
    At(Millis),
    /// A Unix time, which no step changes.
    Absolute(Millis),
}

impl Deadline {
    /// The new time, if the write sets one.
    #[inline(always)]
    pub(crate) fn time(self) -> Option<Millis> {
        match self {
            Self::At(at_ms) | Self::Absolute(at_ms) => Some(at_ms),
            Self::Clear | Self::Keep => None,
        }
    }
}

impl From<StoredDeadline> for Deadline {
    #[inline]
    fn from(stored: StoredDeadline) -> Self {
        match stored.ms() {
            0 => Self::Clear,
            at_ms if stored.is_absolute() => Self::Absolute(at_ms),
            at_ms => Self::At(at_ms),
        }
    }
}

/// Whether clients interested in a key are notified of a change immediately.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Notify {
    Yes,
    No,
}

impl Keyspace {
    pub fn new(hash_seed: u64) -> Self {
        Self { hasher: Hasher::new(hash_seed), hash_seed, ..Self::default() }
    }

    /// The seed determines SCAN order, so it is the same on all nodes.
    pub fn hash_seed(&self) -> u64 {
        self.hash_seed
    }

    /// Starts applying log entry `index`, whose timestamp on the log clock is `at_ms`.
    pub fn begin(&mut self, index: u64, at_ms: Millis) {
        self.version = index;
        self.begin_usage(index, at_ms);
        self.clock_ms = self.clock_ms.max(self.steps.cluster_time(at_ms));
        self.entry_clock_ms = self.clock_ms;
        self.free_some();
    }

    /// Index of the log entry being applied.
    pub(crate) fn entry_index(&self) -> u64 {
        self.version
    }

    /// The cluster clock, which determines expiry and advances with each applied entry.
    pub fn clock_ms(&self) -> Millis {
        self.clock_ms
    }

    /// The timestamp of the current entry.
    #[inline]
    pub(crate) fn log_clock_ms(&self) -> Millis {
        self.steps.log_time(self.entry_clock_ms)
    }

    /// The time for backups, and for the records of flushes that are compared with them.
    pub(crate) fn backup_clock_ms(&self) -> Millis {
        self.steps.backup_clock_ms(self.log_clock_ms())
    }

    #[inline(always)]
    pub fn hash(&self, key: &[u8]) -> u64 {
        self.hasher.hash(key)
    }

    /// The size of the node-local caches that speed up reads.
    #[inline]
    pub(in crate::engine) fn cached_bytes(&self) -> usize {
        self.orders.heap_bytes() + self.estimates.heap_bytes()
    }

    pub(in crate::engine) fn clear_caches(&mut self) {
        self.orders.clear();
        self.estimates = Estimates::default();
    }

    /// Takes over from `previous`: inherits its statistics and frees it lazily.
    pub(crate) fn succeed(&mut self, mut previous: Self) {
        self.counters.set(std::mem::take(&mut previous.counters));
        self.usage.move_to(previous.usage.now_ms());
        self.set_event_classes(previous.event_classes());
        self.flush_sink = previous.flush_sink.take();
        previous.end_walk();
        previous.interest = Interest::default();
        previous.flush_all();
        self.lazy_free.append(previous.lazy_free);
    }
}
