//! The data behind INFO and similar replies. The raft and apply roles each supply a report, and the
//! client's net role formats the reply.

use crate::engine::keyspace::{
    CompressionStats, DatabaseStats, KeyCounts, KeyspaceStats, Shrinkage,
};
use crate::engine::state::flushes::Flushes;
use crate::engine::state::history::History;
use crate::engine::state::quarantine::Quarantine;
use crate::engine::state::timing::Histograms;
use crate::engine::{CommandStats, Engine};
use crate::level::Feature;
use crate::net::peer::{LinkCounters, PeerReport};
use crate::node::host::process::{self, CpuSeconds};
use crate::numbers::{Boot, ClusterId, Index, MemberId, Millis, Term};
use crate::raft::slow::Assessment;
use crate::raft::types::Member;
use crate::raft::{LogId, Status};

/// The raft role's report. The default describes a node without a cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct RaftReport {
    pub(crate) cluster: ClusterId,
    pub(crate) member: MemberId,
    pub(crate) status: Option<Status>,
    pub(crate) links: Vec<PeerReport>,
    pub(crate) counters: LinkCounters,
    pub(crate) snapshots: SnapshotReport,
    /// The highest commit index that this node has received from a leader.
    pub(crate) told_commit_index: Index,
    /// What prevents the cluster level from being raised, as far as this node knows.
    pub(crate) level_held_by: Option<String>,
    /// The members whose data differs from the majority's.
    pub(crate) wrong_members: String,
    /// Why the health model forbids a restart, if it does.
    pub(crate) restart_blocker: Option<&'static str>,
    /// Why this node's shard serves no slots, if it does not.
    pub(crate) shard_obstacle: Option<&'static str>,
    /// What a node that is discovering or joining a cluster is waiting for.
    pub(crate) waiting: Option<String>,
    /// Whether this member has been without a leader for longer than an election should take.
    pub(crate) is_cut_off: bool,
    /// Set while the quorum is lost.
    pub(crate) lost_quorum: Option<LostQuorum>,
    pub(crate) lease: LeaseState,
    /// The read passes that were answered under a lease.
    pub(crate) lease_reads: u64,
    /// On the leader, the number of members that may hold a lease.
    pub(crate) lease_holders: usize,
    pub(crate) assessments: Vec<Assessment>,
    /// Whether this node refuses requests because it is far behind.
    pub(crate) is_stale: bool,
}

/// Whether this node has a read lease.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum LeaseState {
    #[default]
    Off,
    /// The node has asked for a lease, and uses read indexes until it gets one.
    Waiting,
    Held,
}

impl LeaseState {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::Waiting => "waiting",
            Self::Held => "held",
        }
    }
}

impl RaftReport {
    /// The highest index known to be committed, even if this node does not have that entry yet.
    pub(crate) fn committed(&self) -> Index {
        let own = self.status.as_ref().map_or(Index::ZERO, |status| status.commit_index);
        own.max(self.told_commit_index)
    }

    /// Whether this node hears from a member, either directly or through a relay.
    pub(crate) fn reaches(&self, id: MemberId) -> bool {
        let link = self.links.iter().find(|link| link.id == id);
        let link = link.filter(|link| !link.is_silent);
        id == self.member || link.is_some_and(|it| it.state == "connected" || it.via.is_some())
    }

    /// The voters that this node cannot reach.
    pub(crate) fn voters_gone(&self) -> impl Iterator<Item = &Member> {
        self.status.iter().flat_map(move |Status { configuration, .. }| {
            let members = configuration.members.iter();
            members.filter(move |it| configuration.is_voter(it.id) && !self.reaches(it.id))
        })
    }
}

/// What a surviving node knows after the quorum is lost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LostQuorum {
    pub(crate) last: LogId,
    pub(crate) slots: Vec<LostSlot>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LostSlot {
    pub(crate) slot: String,
    /// The voter that had this node name.
    pub(crate) known: Option<(MemberId, Boot)>,
    /// The incarnation that is asking to join under this node name.
    pub(crate) asking: Option<Boot>,
    /// Whether the voter was heard from recently.
    pub(crate) is_heard: bool,
}

/// Snapshot statistics since the node started.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SnapshotReport {
    /// Snapshots made for other members, and snapshots received from them.
    pub(crate) created: u64,
    pub(crate) received: u64,
    /// Whether a snapshot is being made, sent or received.
    pub(crate) is_in_progress: bool,
    /// The last entry of the newest snapshot, made or received.
    pub(crate) last_index: Index,
    pub(crate) last_term: Term,
    /// The size of the latest snapshot that was transferred completely, in either direction.
    pub(crate) last_bytes: u64,
    /// For the latest snapshot created here: the time from its start until a member had received
    /// all of it.
    pub(crate) made_in_ms: Option<Millis>,
}

/// The apply role's report.
#[derive(Clone, Debug, Default)]
pub(crate) struct EngineReport {
    pub(crate) applied_index: Index,
    /// Only databases that hold keys.
    pub(crate) databases: Vec<DatabaseReport>,
    /// Only databases that have been used or have a rule.
    pub(crate) database_stats: Vec<(u8, DatabaseStats)>,
    pub(crate) keyspace: KeyspaceStats,
    /// The size of keys and values, as counted for `maxmemory`. It is the same on all nodes.
    pub(crate) memory: usize,
    /// The smallest memory limit among the voters; 0 if none has reported one.
    pub(crate) memory_ceiling: u64,
    /// The size above which keys are evicted, or without eviction, `maxmemory`; 0 if there is none.
    pub(crate) memory_bound: usize,
    pub(crate) shrinkage: Option<Shrinkage>,
    /// Whether the data is so large that commands that may add to it are rejected.
    pub(crate) rejects_growth: bool,
    pub(crate) forced_evictions: u64,
    /// Panics in commands that this node has caught.
    pub(crate) panics: u64,
    /// Deleted keys in the lazy-free queue.
    pub(crate) condemned: usize,
    /// Cluster-wide: the clients that use WATCH, and the number of keys they watch.
    pub(crate) watching_clients: usize,
    pub(crate) watched_keys: usize,
    /// Cluster-wide: the keys that clients are blocked on.
    pub(crate) blocking_keys: usize,
    /// Subscriptions of this node's clients: channels, patterns, shard channels.
    pub(crate) pubsub_channels: usize,
    pub(crate) pubsub_patterns: usize,
    pub(crate) pubsub_shard_channels: usize,
    /// Keys tracked for clients of this node, pairs of key and client, and prefixes.
    pub(crate) tracked_keys: usize,
    pub(crate) tracked_items: usize,
    pub(crate) tracked_prefixes: usize,
    pub(crate) scripts: ScriptReport,
    pub(crate) quarantine: Quarantine,
    pub(crate) history: History,
    pub(crate) flushes: Flushes,
    pub(crate) compression: CompressionStats,
    pub(crate) is_compression_behind: bool,
    pub(crate) spare_dictionaries: usize,
    /// One INFO line for each Redis replica of this node.
    pub(crate) replicas: Vec<String>,
    pub(crate) total_commands: u64,
    pub(crate) total_errors: u64,
    /// Indexed by slot of the command table.
    pub(crate) commands: Vec<CommandStats>,
    pub(crate) histograms: Histograms,
    /// The number of error replies by error code.
    pub(crate) errors: Vec<(String, u64)>,
    /// CPU time of the thread that runs the engine.
    pub(crate) thread_cpu: CpuSeconds,
}

/// Memory and number of scripts and libraries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ScriptReport {
    /// Memory of the Lua state that is kept between scripts.
    pub(crate) vm_bytes: usize,
    /// Memory of the cached scripts.
    pub(crate) bytes: usize,
    pub(crate) cached: usize,
    /// Memory of the libraries, their number, and the number of their functions.
    pub(crate) library_bytes: usize,
    pub(crate) libraries: usize,
    pub(crate) functions: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DatabaseReport {
    pub(crate) number: u8,
    pub(crate) keys: usize,
    /// Keys with a TTL.
    pub(crate) volatile: usize,
    /// The average remaining TTL of those keys.
    pub(crate) mean_ttl_ms: Millis,
    /// Hashes and sets in which at least one field or member has a TTL.
    pub(crate) expiring_hashes: usize,
}

impl EngineReport {
    pub(crate) fn of(engine: &Engine, applied_index: Index) -> Self {
        // This runs on the apply role's thread.
        let thread_cpu = process::thread_cpu_seconds();
        Self { thread_cpu, ..Self::default() }.refilled(engine, applied_index)
    }

    /// Omits the statistics of each command, which can take hundreds of kilobytes, and the CPU time
    /// of child processes.
    pub(crate) fn brief(engine: &Engine, applied_index: Index) -> Self {
        let thread_cpu = process::own_thread_cpu_seconds();
        Self { thread_cpu, ..Self::default() }.with_totals(engine, applied_index)
    }

    /// Updates the report, reusing its buffers. The CPU time is left unchanged.
    pub(crate) fn refilled(mut self, engine: &Engine, applied_index: Index) -> Self {
        self.commands.clone_from(&engine.stats().commands);
        self.histograms.clone_from(&engine.stats().histograms);
        self.with_totals(engine, applied_index)
    }

    fn with_totals(mut self, engine: &Engine, applied_index: Index) -> Self {
        let keyspace = &engine.keyspace;
        let database = |number| {
            let KeyCounts { keys, volatile } = keyspace.visible(number);
            let mean_ttl_ms = if volatile > 0 { keyspace.mean_ttl_ms(number) } else { 0 };
            let expiring_hashes = keyspace.expiring_hash_len(number).min(keys);
            DatabaseReport { number, keys, volatile, mean_ttl_ms, expiring_hashes }
        };
        let stats = engine.stats();
        self.databases.clear();
        self.databases.extend(engine.keyspace.numbers().map(database).filter(|it| it.keys > 0));
        let all = keyspace.numbers().map(|number| (number, keyspace.database_stats(number)));
        self.database_stats.clear();
        self.database_stats.extend(all.filter(|(_, it)| *it != DatabaseStats::default()));
        self.errors.resize_with(stats.errors.len(), Default::default);
        for (kept, (code, count)) in self.errors.iter_mut().zip(&stats.errors) {
            kept.0.clone_from(code);
            kept.1 = *count;
        }
        let adopts = engine.level().has(Feature::StoredPayloads);
        Self {
            applied_index,
            replicas: Vec::new(),
            keyspace: keyspace.stats(),
            memory: keyspace.memory(),
            memory_ceiling: keyspace.ceiling().bytes().unwrap_or(0),
            memory_bound: keyspace.bound().unwrap_or(0),
            shrinkage: keyspace.shrinkage(),
            rejects_growth: keyspace.rejects_growth(),
            forced_evictions: stats.forced_evictions,
            panics: engine.panics.on_this_node,
            condemned: keyspace.condemned_len(),
            watching_clients: keyspace.watching().len(),
            watched_keys: keyspace.watching().values().map(|watching| watching.keys.len()).sum(),
            blocking_keys: engine.waiting().key_count(),
            pubsub_channels: engine.subscribers.channel_count(),
            pubsub_patterns: engine.subscribers.pattern_count(),
            pubsub_shard_channels: engine.subscribers.shard_count(),
            tracked_keys: engine.tracking.key_count(),
            tracked_items: engine.tracking.item_count(),
            tracked_prefixes: engine.tracking.prefix_count(),
            scripts: ScriptReport {
                vm_bytes: engine.runtime.bytes(),
                bytes: engine.scripts.bytes(),
                cached: engine.scripts.len(),
                library_bytes: engine.scripts.libraries.bytes(),
                libraries: engine.scripts.libraries.len(),
                functions: engine.scripts.libraries.function_count(),
            },
            quarantine: engine.quarantine.clone(),
            history: engine.history,
            flushes: engine.flushes.clone(),
            compression: keyspace.compression_stats(),
            is_compression_behind: keyspace.is_compression_behind(),
            spare_dictionaries: if adopts { keyspace.spare_dictionaries() } else { 0 },
            total_commands: stats.total_commands,
            total_errors: stats.total_errors,
            ..self
        }
    }
}
