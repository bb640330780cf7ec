//! Values that one role publishes for the others, in one struct per writer. Any thread may read
//! them, without a lock.
//!
//! Each struct is aligned to a cache line, so that writers on different cores do not contend.

pub(crate) mod backups;
pub(crate) mod defrag_status;
pub(crate) mod full_reports;
pub(crate) mod importing;
pub(crate) mod jobs;
pub(crate) mod long_script;
pub(crate) mod room_status;
pub(crate) mod state;
pub(crate) mod transfers;

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use self::defrag_status::DefragStatus;
use self::room_status::RoomStatus;
use self::transfers::{Exports, JoinStatus};
use super::clients::client_ids::ClientIds;
use super::clients::client_pressure::ClientPressure;
use super::clients::refused_clients::RefusedClients;
use crate::engine::base::ceiling::MemoryReport;
use crate::engine::state::scripts::read_only::ReadOnlyScripts;
use crate::level::Level;
use crate::numbers::Boot;

/// Written by the raft role.
#[repr(align(64))]
pub(crate) struct RaftStatus {
    /// This node's member id; 0 until it has one.
    pub(crate) member: AtomicU64,
    pub(crate) leads: AtomicBool,
    /// A hint that the apply role has a read lease.
    pub(crate) has_lease: AtomicBool,
    /// The last term in which this node was elected; 0 if there is none.
    pub(crate) led_term: AtomicU64,
    /// This node has no cluster, and no node that it can reach has data.
    pub(crate) waits_for_others: AtomicBool,
    /// Asks the apply role for a wake-up when [`ApplyStatus::survived_index`] advances. The apply
    /// role clears the flag when it sends one.
    pub(crate) is_survival_awaited: AtomicBool,
    /// The last level in the log, which may not be applied yet.
    pub(crate) log_level: AtomicU32,
    /// The apply role has published every change to the users that was acknowledged before this
    /// time, or the acknowledgement waits for this node.
    pub(crate) current_until_ms: AtomicU64,
    /// The log clock; 0 while the log is empty.
    pub(crate) log_ms: AtomicU64,
    /// How far the cluster clock is ahead of this machine's wall clock.
    pub(crate) clock_offset_ms: AtomicI64,
    /// How often this machine's wall clock has jumped.
    pub(crate) clock_jumps: AtomicU64,
    /// The process is close to its memory limit, so the net roles slow down or refuse writes.
    pub(crate) is_short_of_memory: AtomicBool,
    /// It is so short that even a cache must not grow.
    pub(crate) is_memory_exhausted: AtomicBool,
    /// That has lasted too long for the writers of a cache to wait.
    pub(crate) stays_exhausted: AtomicBool,
    /// This node is so far behind the majority that it refuses requests.
    pub(crate) is_stale: AtomicBool,
    /// The leader applies no entries for lack of memory.
    pub(crate) is_leader_out_of_memory: AtomicBool,
    /// Committed entries wait for its engine, but only because of load.
    pub(crate) is_busy: AtomicBool,
    /// Bytes left below the memory limit, as last measured.
    pub(crate) memory_headroom: AtomicUsize,
    /// What the leader may append in this tick; `usize::MAX` unless a transfer paces writers.
    pub(crate) paced_bytes: AtomicUsize,
    /// Incremented to make all cores return freed memory to the operating system.
    pub(crate) memory_returns: AtomicU64,
    /// How often this node has recovered automatically from the loss of a majority.
    pub(crate) survived_losses: AtomicU64,
    /// Chunks of incoming snapshots that the apply role has loaded.
    pub(crate) snapshot_chunks_read: AtomicU64,
    joins: Mutex<Vec<JoinStatus>>,
}

impl RaftStatus {
    pub(crate) fn joins(&self) -> MutexGuard<'_, Vec<JoinStatus>> {
        self.joins.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Default for RaftStatus {
    fn default() -> Self {
        Self {
            member: AtomicU64::new(0),
            led_term: AtomicU64::new(0),
            has_lease: AtomicBool::new(false),
            leads: AtomicBool::new(false),
            waits_for_others: AtomicBool::new(false),
            is_survival_awaited: AtomicBool::new(false),
            log_level: AtomicU32::new(0),
            current_until_ms: AtomicU64::new(0),
            log_ms: AtomicU64::new(0),
            clock_offset_ms: AtomicI64::new(0),
            clock_jumps: AtomicU64::new(0),
            is_short_of_memory: AtomicBool::new(false),
            is_memory_exhausted: AtomicBool::new(false),
            stays_exhausted: AtomicBool::new(false),
            is_leader_out_of_memory: AtomicBool::new(false),
            is_stale: AtomicBool::new(false),
            is_busy: AtomicBool::new(false),
            memory_headroom: AtomicUsize::new(usize::MAX),
            paced_bytes: AtomicUsize::new(usize::MAX),
            memory_returns: AtomicU64::new(0),
            survived_losses: AtomicU64::new(0),
            snapshot_chunks_read: AtomicU64::new(0),
            joins: Mutex::default(),
        }
    }
}

/// Written by the apply role.
#[repr(align(64))]
pub(crate) struct ApplyStatus {
    pub(crate) applied_index: AtomicU64,
    /// Like `applied_index`, but published after every run, because followers wait for it.
    pub(crate) survived_index: AtomicU64,
    /// The read passes that were answered under a read lease.
    pub(crate) lease_reads: AtomicU64,
    /// The earliest expiry time, in Unix milliseconds; `u64::MAX` if there is none. The leader
    /// appends an entry that advances the log clock past it.
    pub(crate) next_deadline_ms: AtomicU64,
    /// More keys have expired than the entries so far could remove.
    pub(crate) is_expiry_behind: AtomicBool,
    /// The total time spent on entries. A follower leaves out its own, which include its clients'
    /// reads. Stored after `applied_index`.
    pub(crate) work_nanos: AtomicU64,
    /// The position within its entry of the request that has crashed the last dry run.
    pub(crate) fatal_position: AtomicU32,
    /// The shard has keys of lost slots to delete.
    pub(crate) has_garbage: AtomicBool,
    /// The bytes that count towards `maxmemory`.
    pub(crate) data_bytes: AtomicUsize,
    /// Their real memory.
    pub(crate) footprint: AtomicUsize,
    /// Kept only during an import: the ceiling, or else this node's limit.
    pub(crate) ceiling_bytes: AtomicU64,
    /// The highest value that `data_bytes` has had.
    pub(crate) data_bytes_peak: AtomicUsize,
    pub(crate) defrag: DefragStatus,
    /// `u64::MAX` stands for `None`.
    reclaiming_bytes: AtomicU64,
    pub(crate) room: RoomStatus,
    /// Flushed keys are still being freed.
    pub(crate) is_freeing: AtomicBool,
    /// Commands that may need more memory are refused.
    pub(crate) denies_growth: AtomicBool,
    pub(crate) has_compressed_values: AtomicBool,
    /// The members share LRU/LFU data, because an eviction policy is set.
    pub(crate) shares_usage: AtomicBool,
    /// The data is a cache that takes writes even under memory pressure.
    pub(crate) can_make_room: AtomicBool,
    /// Bytes that may be written to a cache before writers must wait for eviction; `usize::MAX` if
    /// they never have to.
    pub(crate) write_room: AtomicUsize,
    /// The bound of a cache while no voter is under memory pressure; 0 if there is none.
    pub(crate) planned_bound: AtomicUsize,
    /// The room is less than the reserve, so writers wait for compression.
    pub(crate) is_compression_behind: AtomicBool,
    /// The plain values that fit before keys are lost or writes refused; `usize::MAX` unless values
    /// are compressed.
    pub(crate) plain_room: AtomicUsize,
    /// The databases in which that room is for all writes, and not only for bulk loads.
    pub(crate) compressing_stores: AtomicU64,
    /// The size of the databases that a cache never evicts from.
    pub(crate) protected_bytes: AtomicUsize,
    pub(crate) is_any_voter_short: AtomicBool,
    /// A voter has reported `only_deletes`, which then applies to all nodes.
    pub(crate) is_any_voter_leaking: AtomicBool,
    /// The node takes only reads and deletions, for lack of memory.
    pub(crate) only_deletes: AtomicBool,
    /// The running entry needs memory that other pools have borrowed.
    pub(crate) waits_for_pools: AtomicBool,
    /// The node has stopped applying entries for lack of memory.
    pub(crate) waits_for_memory: AtomicBool,
    /// The cluster-wide settings are initialised, so a leader does not propose its own.
    pub(crate) has_cluster_settings: AtomicBool,
    level: AtomicU32,
    /// The limit shifted left by one, with the lowest bit set if memory is short; 0 for no report.
    memory_report: AtomicU64,
    /// The data cap in that report; 0 for none.
    reported_cap: AtomicU64,
    /// The snapshot iterator's copy-on-write data, apart from the largest value.
    pub(crate) copied_bytes: AtomicUsize,
    /// Until this monotonic time, a cache leaves all the room that it can for a transfer.
    pub(crate) transfer_room_until_ms: AtomicU64,
    exports: Mutex<Exports>,
    snapshot_load: Mutex<Option<SnapshotLoad>>,
    read_only_scripts: Mutex<ReadOnlyScripts>,
    /// Incremented after each change to `read_only_scripts`.
    pub(crate) read_only_scripts_version: AtomicU64,
}

/// The progress of the snapshot that is being loaded.
#[derive(Clone, Copy)]
pub(crate) struct SnapshotLoad {
    pub(crate) started: Instant,
    /// The memory that the keys so far take, which is comparable with the sender's `mem_logical`.
    pub(crate) bytes: u64,
}

impl Default for ApplyStatus {
    fn default() -> Self {
        Self {
            applied_index: AtomicU64::new(0),
            survived_index: AtomicU64::new(0),
            lease_reads: AtomicU64::new(0),
            is_expiry_behind: AtomicBool::new(false),
            fatal_position: AtomicU32::new(0),
            work_nanos: AtomicU64::new(0),
            has_garbage: AtomicBool::new(false),
            next_deadline_ms: AtomicU64::new(u64::MAX),
            data_bytes: AtomicUsize::new(0),
            footprint: AtomicUsize::new(0),
            ceiling_bytes: AtomicU64::new(u64::MAX),
            data_bytes_peak: AtomicUsize::new(0),
            reclaiming_bytes: AtomicU64::new(u64::MAX),
            room: RoomStatus::default(),
            defrag: DefragStatus::default(),
            is_freeing: AtomicBool::new(false),
            denies_growth: AtomicBool::new(false),
            has_compressed_values: AtomicBool::new(false),
            shares_usage: AtomicBool::new(false),
            can_make_room: AtomicBool::new(false),
            write_room: AtomicUsize::new(usize::MAX),
            planned_bound: AtomicUsize::new(0),
            protected_bytes: AtomicUsize::new(0),
            is_compression_behind: AtomicBool::new(false),
            plain_room: AtomicUsize::new(usize::MAX),
            compressing_stores: AtomicU64::new(0),
            is_any_voter_short: AtomicBool::new(false),
            is_any_voter_leaking: AtomicBool::new(false),
            only_deletes: AtomicBool::new(false),
            waits_for_pools: AtomicBool::new(false),
            waits_for_memory: AtomicBool::new(false),
            has_cluster_settings: AtomicBool::new(false),
            level: AtomicU32::new(Level::LOWEST.to_hello()),
            memory_report: AtomicU64::new(0),
            reported_cap: AtomicU64::new(0),
            copied_bytes: AtomicUsize::new(0),
            transfer_room_until_ms: AtomicU64::new(0),
            exports: Mutex::default(),
            snapshot_load: Mutex::default(),
            read_only_scripts: Mutex::default(),
            read_only_scripts_version: AtomicU64::new(0),
        }
    }
}

impl ApplyStatus {
    pub(crate) fn read_only_scripts(&self) -> MutexGuard<'_, ReadOnlyScripts> {
        self.read_only_scripts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn exports(&self) -> MutexGuard<'_, Exports> {
        self.exports.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn snapshot_load(&self) -> MutexGuard<'_, Option<SnapshotLoad>> {
        self.snapshot_load.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The memory that an urgent defragmentation is about to free. `None` unless memory was short
    /// at the defragmenter's last check.
    pub(crate) fn reclaiming_bytes(&self) -> Option<u64> {
        Some(self.reclaiming_bytes.load(Ordering::Relaxed)).filter(|bytes| *bytes != u64::MAX)
    }

    /// Whether only compression and defragmentation can make room for writes.
    pub(crate) fn is_compressing_store(&self) -> bool {
        self.compressing_stores.load(Ordering::Relaxed) != 0
            && !self.can_make_room.load(Ordering::Relaxed)
    }

    pub(crate) fn set_reclaiming_bytes(&self, bytes: Option<u64>) {
        self.reclaiming_bytes.store(bytes.unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    /// The level of the cluster at the last applied entry.
    #[inline]
    pub(crate) fn level(&self) -> Level {
        Level::from_hello(self.level.load(Ordering::Acquire))
    }

    pub(crate) fn set_level(&self, level: Level) {
        self.level.store(level.to_hello(), Ordering::Release);
    }

    /// This member's memory report at the last applied entry.
    pub(crate) fn memory_report(&self) -> Option<MemoryReport> {
        let word = self.memory_report.load(Ordering::Acquire);
        let data_cap = Some(self.reported_cap.load(Ordering::Relaxed)).filter(|cap| *cap > 0);
        let report = MemoryReport { limit_bytes: word >> 1, is_short: word & 1 == 1, data_cap };
        (word != 0).then_some(report)
    }

    pub(crate) fn set_memory_report(&self, report: Option<MemoryReport>) {
        let word = report.map_or(0, |it| it.limit_bytes << 1 | u64::from(it.is_short));
        self.reported_cap.store(report.and_then(|it| it.data_cap).unwrap_or(0), Ordering::Relaxed);
        self.memory_report.store(word, Ordering::Release);
    }
}

/// Written by the net roles.
#[repr(align(64))]
pub(crate) struct NetStatus {
    pub(crate) client_ids: ClientIds,
    /// During shutdown: how many net roles have closed their clients and ended their sessions.
    pub(crate) drained_nets: AtomicUsize,
    /// The memory that the subscriptions of all clients take.
    pub(crate) subscription_bytes: AtomicUsize,
    /// The sessions that run forwarded requests.
    pub(crate) remote_sessions: AtomicUsize,
    pub(crate) refused: RefusedClients,
    pub(crate) pressure: ClientPressure,
}

impl NetStatus {
    pub(crate) fn new(boot: Boot) -> Self {
        Self {
            client_ids: ClientIds::new(boot),
            drained_nets: AtomicUsize::new(0),
            subscription_bytes: AtomicUsize::new(0),
            remote_sessions: AtomicUsize::new(0),
            refused: RefusedClients::default(),
            pressure: ClientPressure::default(),
        }
    }
}

/// Counted by the net roles, shown by INFO.
#[derive(Default)]
#[repr(align(64))]
pub(crate) struct ClientCounters {
    pub(crate) connected: AtomicUsize,
    /// Clients with at least one subscription.
    pub(crate) subscribed: AtomicUsize,
    /// Clients that are blocked in BLPOP and similar commands.
    pub(crate) blocked: AtomicUsize,
    /// Clients with CLIENT TRACKING on.
    pub(crate) tracking: AtomicUsize,
    pub(crate) accepted: AtomicU64,
    pub(crate) rejected: AtomicU64,
    pub(crate) commands: AtomicU64,
    pub(crate) input_bytes: AtomicU64,
    pub(crate) output_bytes: AtomicU64,
    pub(crate) output_limit_closed: AtomicU64,
    pub(crate) query_limit_closed: AtomicU64,
    /// Clients disconnected by `maxmemory-clients` or the clients pool.
    pub(crate) evicted: AtomicU64,
    /// The total bytes in client buffers, as last measured.
    pub(crate) buffer_bytes: AtomicU64,
}

impl ClientCounters {
    /// Resets the cumulative counters, and keeps the gauges.
    pub(crate) fn reset(&self) {
        let Self {
            connected: _,
            subscribed: _,
            blocked: _,
            tracking: _,
            accepted,
            rejected,
            commands,
            input_bytes,
            output_bytes,
            ..
        } = self;
        let closed = [&self.output_limit_closed, &self.query_limit_closed, &self.evicted];
        for counter in
            [accepted, rejected, commands, input_bytes, output_bytes].iter().chain(&closed)
        {
            counter.store(0, Ordering::Relaxed);
        }
    }
}
