//! Levels let nodes of two consecutive versions run in one cluster.
//!
//! Level N is version 0.N.x of the binary, the Helm chart and the Debian package. A binary runs at
//! its own level, [`Level::HIGHEST`], and at the one before, [`Level::LOWEST`]. Each [`Feature`] is
//! a difference between the two. The meaning of a released level never changes.
//!
//! - **The link level** decides what may be sent over a peer connection. Each side states its
//!   highest level in its hello, and the lower of the two applies.
//! - **The cluster level** decides what a log entry does to the state, and the format of entries
//!   and snapshots. It is replicated: all nodes raise it at the same entry.
//!
//! # What needs a level
//!
//! - Anything that two nodes must interpret identically: command ids and options, batch flags,
//!   frame and snapshot layouts, settings, users, and texts that one node parses from another.
//! - Any change to what an entry does to the state, even a bug fix. This includes any reply that a
//!   script can see and store.
//!
//! Other replies, timeouts and in-memory layouts need no level. A node rejects flags, groups,
//! fields, formats and settings that it does not know; it never ignores them.
//!
//! # Adding a feature
//!
//! 1. If [`Level::HIGHEST`] is released (`tests/upgrade/released.txt`), increment it, along with
//!    the minor version in `Cargo.toml` and the chart. Delete the existing features and the code
//!    for their absence, but keep the readers of backups and of state that a cluster can still
//!    hold. Update `Level::LOWEST_RELEASE` and the chart's refusals.
//! 2. Add a [`Feature`], check [`Level::has`] wherever it matters, and keep the old behaviour for
//!    the lowest level. In the engine, use `Engine::level`.
//! 3. Describe it in the changelog, and record it in `tests/upgrade/formats`. The recordings of the
//!    lowest level must not change.
//!
//! # No entry is applied below the lowest level
//!
//! The previous version also runs at lower levels, and its log may start at one. So:
//!
//! - A node refuses to join a cluster that is below the lowest level, or has such a shard.
//! - A node that joins below the highest level does not replay the log. It asks for a snapshot,
//!   and refuses one from below the lowest level.
//! - Nodes of different versions never bootstrap a cluster together.
//! - The first leader of a new cluster announces the lowest level before any batch, so that a node
//!   of the previous version can join and replay the log.
//!
//! # Raising the cluster level
//!
//! On each tick the leader checks whether all other members support the highest level ([`next`]).
//! If so, and if `raft.upgrade` is `auto`, it appends that level to the log
//! ([`Raft::announce`](crate::raft::Raft::announce)). The level never decreases.
//!
//! **Every member supports the level of its cluster.** This holds at every entry of every log,
//! whichever leaders appended the entries:
//!
//! - A leader admits a node only if the node supports the last level in the log, committed or not
//!   ([`Level::refuse_member`]). So a node admitted after a raise supports the new level.
//! - A leader raises the level only if it is connected to every member of the last configuration in
//!   the log, committed or not, and all of them support the new level. A node that was just
//!   admitted is not connected yet, so it delays the raise.
//! - The raft role does both sequentially on the same log, so no node can be admitted between the
//!   check and the raise.
//! - A new leader uses its whole log immediately, including uncommitted entries. If it lacks its
//!   predecessor's raise, that entry was never committed or applied, and is dropped everywhere.
//! - The level that a member supports never changes, because a new binary means a new process and
//!   therefore a new member.
//! - A removed member may still receive entries after its removal, but no longer serves clients.
//!
//! A node uses a feature only after applying the entry that raised the level, so everything that
//! needs the feature comes after that entry in every log.
//!
//! The raise also waits until every member has the cluster key ([`Obstacle::Behind`]), and for
//! [`LEVEL_WAIT_MS`](crate::limits::LEVEL_WAIT_MS) after a node has left, because it may return
//! with its old binary. `raft.upgrade hold` keeps a rollback possible for longer.
//!
//! PURE.

mod rise;
#[cfg(test)]
mod tests;

use std::fmt;

use crate::numbers::{Seq, Stream};

pub use rise::{Obstacle, Party, next};

/// A level, which includes all features of lower levels.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Level(u32);

/// A feature that not every release has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Feature {
    /// Peer links carry keepalives and path probes of any size, and relay frames between two
    /// members that cannot reach each other.
    Detours,
    /// Nodes run consistency checks on parts of their state.
    Checks,
    /// A keepalive thread tells the other members that a busy node is still alive.
    StandIns,
    /// Elements popped for blocked clients are put back if the clients certainly did not receive
    /// them.
    Returns,
    /// Large arguments are pre-replicated in chunks, ahead of the entries that refer to them.
    Attachments,
    /// Scripts can run as long as in Redis, and can call INFO and similar commands.
    FreeScripts,
    /// Payloads of Redis 8.6, Valkey 9.2 and later can be read, and an import stops at the entry in
    /// which one of its commands fails.
    NewerSources,
    /// A script's entry can list renamed commands that the script must not call.
    HiddenCommands,
    /// Scripts can call all of COMMAND, MEMORY DOCTOR, and SLOWLOG or COMMANDLOG RESET.
    DescribedCommands,
    /// A script that hits a limit is rolled back, a read-only script can be killed, and Lua
    /// instructions cost less. No write depends on one node's hash table layout or access counters.
    WholeScripts,
    /// Members compact away the entries that all of them have.
    ShortLogs,
    /// Followers apply an entry after the leader has survived it. Recovery skips a request that
    /// crashes nodes, and quarantines it.
    RearGuard,
    /// Scripts are charged for work inside Lua's VM and libraries, `next` does not sort large
    /// tables, and all NaNs look alike.
    MeteredLua,
    /// Requests have a memory budget, voters report their memory limits, and panics are counted.
    Budgets,
    /// Memory limits apply to what the data really takes.
    RealMemory,
    /// A lock that its owner has renewed is not freed because a reply was lost.
    SafeRenewals,
    /// A snapshot repeats no key and no long producer name, and splits long items across chunks.
    LinearSnapshots,
    /// The total size of ACL users is limited, and consistency checks compare their rules exactly.
    BoundedUsers,
    /// Scripts are charged for the work of their commands, and requests over the work limit are
    /// refused.
    WorkLimits,
    /// `maxmemory-policy` can be `allkeys-adaptive` or `volatile-adaptive`.
    AdaptiveEviction,
    /// With an eviction policy, writes are not refused while a key can be evicted, the voters'
    /// memory bounds the data, and locks are never evicted.
    Caches,
    /// Set members can have TTLs: in commands, RDB payloads and snapshots.
    MemberExpiry,
    /// DELMATCH can tell what has been written since it started: the entry of each SWAPDB is
    /// recorded, and the expiry of a field does not change the version of its key.
    PatternDeletes,
    /// Members report their reads to each other for eviction, and snapshots include LRU/LFU data.
    SharedUsage,
    /// Members may hold read leases, which every leader respects.
    ReadLeases,
    /// A follower commits its own batches without waiting for the leader's commit index.
    EarlyCommit,
    /// The most frequent Raft messages have a shorter header, and a forwarded batch is not sent
    /// back to its origin.
    CompactFrames,
    /// Members report each other's IP addresses, so that they need not wait for DNS.
    LearnedAddresses,
    /// Commands and scripts have the options and results of Redis 8.8, and Valkey 9.1's extra
    /// options.
    Redis8,
    /// Subscriber counts are replicated, and commands can reach the clients of other nodes.
    ClusterClients,
    /// A cluster can be a shard, which serves only some hash slots.
    Sharding,
    /// Scripts get the results that they rely on in Redis: TIME advances in microseconds, a SCAN
    /// cursor survives `tostring`, and SORT always orders a set.
    ScriptResults,
    /// A new cluster replaces its initial hash seed, which clients can compute, with a secret one.
    SecretHashSeed,
    /// RDB 15 payloads (Redis 8.10) can be read, including their template hashes.
    Rdb15,
    /// The cluster records when it was created, restored and backed up.
    Backups,
    /// A cache evicts its own keys to make room for slots, and shards report the sizes of slots.
    RoomForSlots,
    /// ACL rules can name commands and categories of Redis and Valkey that Mayfly does not have.
    ForeignAclRules,
    /// After a forced recovery, a shard asks its seeds for shards that the survivor never knew.
    RecoveryAsksSeeds,
    /// Large collections are accounted at the size that they have in chunks.
    ChunkedCollections,
    /// All replicated state counts towards the memory limits, whichever command adds to it.
    CountedState,
    /// While a voter is short of memory, all nodes refuse growth that they cannot evict for.
    Backstop,
    /// A sharded cluster has an id, and a shard stops serving slots to which another has a better
    /// claim.
    ShardIdentity,
    /// FLUSHALL and DELMATCH include a sealed copy, and DELMATCH fails just after a handover.
    MovingDeletes,
    /// No key expires during a handover, and a lease ends on time although expiry is delayed.
    MovingExpiry,
    /// A source drains its writes before it freezes slots, and redirects nothing before the
    /// handover. Shards compare their clocks, and locks move with the copy.
    DrainedHandover,
    /// A shard can import its slots from the primaries of a Redis Cluster.
    ShardImports,
    /// The log records which members were removed for their silence, and those rejoin.
    Rejoining,
    /// `pairs`, `pcall`, patterns and other common Lua functions are native, and cost fewer steps.
    NativeBuiltins,
    /// cjson, cmsgpack, struct and bit are C functions as in Redis, and are charged what they cost.
    NativeLibraries,
    /// JSON documents and the JSON.* commands.
    Json,
    /// Bloom filters and the BF.* commands.
    Bloom,
    /// CL.THROTTLE.
    Throttle,
    /// A script that calls a command of an unsupported data type gets an error that names the type.
    MissingFeatures,
    /// The source addresses of a shard's import count as metadata.
    CountedUpstreams,
    /// A recovery keeps the requests that precede a fatal one in its entry, so a node may answer
    /// them before it has applied the rest.
    PartialReplies,
    /// A script or transaction that starts by removing data may add a little to a full store.
    DrainingScripts,
    /// A pop fails before it runs if its reply might not fit into memory. XREADGROUP stops early.
    BoundedPops,
    /// A script or transaction that writes is rolled back if its reply might not fit into memory.
    BoundedResults,
    /// Each change to a large value counts towards the budget of a script or transaction.
    ChargedUndoSteps,
    /// A cache holds up to four fifths of the ceiling.
    DenseCaches,
    /// Followers commit early while only the leader holds a read lease.
    LeaderLeases,
    /// The list, set and sorted set commands of Redis 8.10 and 8.12, and the reply caps of XREAD.
    Redis812,
    /// CL.THROTTLE stores its exact rate, and takes tokens back.
    ExactThrottle,
    /// A Bloom filter can exceed 512 MiB.
    LargeFilters,
    /// Strings, streams, JSON documents and Bloom filters are imported in parts.
    ValuesInParts,
    /// A payload of any newer RDB version is read if its type is known. So is a zipmap.
    AnyRdbVersion,
    /// `pairs` sorts most keys of a table only when the loop reaches them.
    LazyPairs,
    /// Scripts and transactions pay for each element that they scan, and scripts for long replies.
    ScanCharges,
    /// JSON paths follow RFC 9535, JSON.MSET stores all or nothing, a bulk edit is one pass, and
    /// imported JSON commands follow the rules of their source.
    StandardJson,
    /// Extending a large string needs room only for what is added.
    ChunkedStrings,
    /// A script may borrow memory that the data does not use, and collects garbage near its limit.
    /// One that runs out of memory may get a second run.
    CleanupScripts,
    /// A voter reports memory that keeps growing, and all nodes then take only reads and deletions.
    LeakReports,
    /// An import stops at a lexicographic range whose result is undefined.
    CheckedLexRanges,
    /// The cluster records the fence of a cut-over, nodes test their access to a source, and an
    /// import stops at a write that it cannot repeat.
    CheckedImports,
    /// A database can be protected from eviction, and can have its own memory limit.
    DatabaseRules,
    /// With `plain-clients`, shards have several databases, each whole or spread.
    ShardDatabases,
    /// On a shard, a scan cursor includes the epoch of its slot, so a move restarts the scan.
    TaggedCursors,
    /// A cluster records the backup that it has started from.
    Lineage,
    /// With `plain-clients`, a script's errors about hash slots name their remedy.
    ScriptRemedies,
    /// Shards report how far they have come with each other's messages, and announce gaps.
    ShardPositions,
    /// Plain clients' changes to users, functions and settings have one order on all shards.
    OrderedChanges,
    /// Remote sessions number their requests, and another node can take them over.
    RemoteSessions,
    /// `set-max-listpack-entries` is capped for sets of integers too.
    CappedSetListpacks,
    /// A cache evicts ahead of a large request, which may then use that memory.
    Reservations,
    /// The replies of writes, bulk transactions and ordinary blocked clients may take more memory.
    WiderBudgets,
    /// Snapshots have the entries of a stream in whole blocks.
    StreamRuns,
    /// Only migrations of its own database interrupt DELMATCH.
    DeletesByDatabase,
    /// The adaptive policies consider the sizes of keys, and their clock follows evicted bytes.
    SizedEviction,
    /// The cluster records each flush, and backups include those records.
    FlushRecords,
    /// RESTORE has the option KEEPLOCK, with which a restore leaves held locks alone.
    KeptLocks,
    /// An import follows its source through a Sentinel failover.
    SourceFailover,
    /// Forwarding links: the host checks logins, logs the reads that it is asked to, and sends
    /// keepalives while it is busy.
    CheckedForwarding,
    /// A shard lists its scripts, so that they follow its last slots.
    MovingScripts,
    /// A shard logs how far the others have its messages, and its publishers wait for that.
    MessageBackpressure,
    /// With `plain-clients`, PUBSUB in a script includes the subscribers of other shards.
    CopiesInScripts,
    /// Strings can be stored compressed.
    CompressedValues,
    /// The holes between a script's objects count towards its memory limit.
    ScriptArenas,
    /// Members prove the cluster's key in each handshake on the cluster port.
    ClusterKey,
    /// CLIENT PAUSE also holds on a member that joins or returns during the pause.
    ReplicatedPause,
    /// The cluster clock steps with those of a majority of the voters. TTLs then keep their length,
    /// and absolute deadlines their time. RESTORE has the option LEASE, and a migration passes on
    /// the date of the source's backups.
    ClockSteps,
}

/// The announcement channel for the cluster level.
pub const LEVELS: Stream = 0;

/// The announcement channel that starts consistency checks.
pub const CHECKS: Stream = 1;

/// The announcement channel that puts back the elements popped for a member's blocked clients.
pub const RETURNS: Stream = 2;

/// The announcement channel for the highest index that all members have.
pub const RECEIVED: Stream = 3;

/// The announcement channel for the duration of read leases.
pub const LEASES: Stream = 4;

/// The announcement channel for what a recovery adds to the log: a quarantined request, and a
/// shard's new incarnation.
pub const QUARANTINED: Stream = 8;

/// The announcement channel for the steps in which a shard deletes the keys of lost slots.
pub const DELETIONS: Stream = 9;

/// The announcement channels for the sums of the cluster clock's steps in each direction, in
/// milliseconds ([`Feature::ClockSteps`]).
pub(crate) const STEPS_FORWARD: Stream = 12;
pub(crate) const STEPS_BACK: Stream = 13;

/// The announcement channels for the parts of the cluster key ([`Feature::ClusterKey`]).
pub(crate) const CLUSTER_KEY: [Stream; 3] = [16, 17, 18];

/// The first announcement channel of the record of removals for silence.
/// All higher channels are reserved for it.
pub(crate) const SILENT_REMOVALS: Stream = 256;

impl Level {
    /// The level of the first release, which predates levels.
    pub const FIRST: Self = Self(1);

    /// The level of the second release, and the lowest that a cluster is raised to.
    pub const SECOND_RELEASE: Self = Self(2);

    pub const THIRD_RELEASE: Self = Self(3);

    pub const FOURTH_RELEASE: Self = Self(4);

    /// The level of the previous release, and the lowest at which this version runs.
    pub const LOWEST: Self = Self(Self::HIGHEST.0 - 1);

    /// The release that takes older clusters to the lowest level.
    pub(crate) const LOWEST_RELEASE: &str = "Mayfly 0.8 (commit 5a253945)";

    /// The highest level of this version.
    pub const HIGHEST: Self = Self(9);

    /// The first version with this level. Level N is version 0.N.0, except that levels 1 to 3 were
    /// all released as 0.1.0.
    pub fn first_version(self) -> String {
        format!("0.{}.0", if self < Self::FOURTH_RELEASE { 1 } else { self.0 })
    }

    /// The Redis version whose options and results a cluster has at this level.
    pub const fn redis_version(self) -> &'static str {
        if self.0 < Feature::Redis8.level().0 { "7.2.4" } else { "8.8.0" }
    }

    /// The levels that this version supports.
    pub fn all() -> impl Iterator<Item = Self> {
        (Self::LOWEST.0..=Self::HIGHEST.0).map(Self)
    }

    /// Reads the level in a hello. The first release sends zero in this field.
    pub fn from_hello(word: u32) -> Self {
        Self(word.max(1))
    }

    /// The level as it is written into a hello.
    pub fn to_hello(self) -> u32 {
        self.0
    }

    /// Reads the last announcement of a log. A log without one is below [`Self::LOWEST`].
    pub fn announced(number: Seq) -> Self {
        Self::from_hello(u32::try_from(number.0).unwrap_or(u32::MAX))
    }

    pub fn to_announce(self) -> Seq {
        Seq(self.0.into())
    }

    pub fn number(self) -> u32 {
        self.0
    }

    #[inline]
    pub fn has(self, feature: Feature) -> bool {
        feature.level() <= self
    }

    /// The error for a joining node that supports only level `theirs`, if that is too low for this
    /// cluster level.
    pub fn refuse_member(self, theirs: Self) -> Option<String> {
        (theirs < self).then(|| {
            format!(
                "this cluster was upgraded to level {self}, but this node only supports level \
                 {theirs}: start it with a newer release"
            )
        })
    }

    /// The error for `what`, which requires level `since`, if this cluster level is too low.
    pub fn refuse(self, since: Self, what: &str) -> Option<String> {
        (self < since).then(|| {
            format!(
                "ERR {what} works once all nodes of the cluster are upgraded: it needs level \
                 {since}, and the cluster is at level {self} ('raft_level_held_by' in INFO raft)"
            )
        })
    }
}

impl Feature {
    /// The level that introduced the feature.
    pub const fn level(self) -> Level {
        match self {
            Self::Detours | Self::StandIns | Self::Checks | Self::Returns => Level(2),
            Self::Attachments | Self::FreeScripts => Level(2),
            Self::NewerSources | Self::HiddenCommands | Self::DescribedCommands => Level(3),
            Self::WholeScripts | Self::ShortLogs => Level(3),
            Self::RearGuard => Level(4),
            Self::MeteredLua => Level(4),
            Self::Budgets => Level(4),
            Self::SafeRenewals | Self::LinearSnapshots | Self::BoundedUsers => Level(4),
            Self::WorkLimits => Level(4),
            Self::RealMemory | Self::Caches | Self::AdaptiveEviction | Self::SharedUsage => {
                Level(4)
            }
            Self::MemberExpiry | Self::PatternDeletes => Level(4),
            Self::ReadLeases | Self::EarlyCommit | Self::CompactFrames => Level(4),
            Self::LearnedAddresses => Level(4),
            Self::Redis8 | Self::ClusterClients | Self::Sharding => Level(4),
            Self::RoomForSlots => Level(5),
            Self::NativeBuiltins => Level(5),
            Self::ScriptResults | Self::SecretHashSeed | Self::Backups => Level(5),
            Self::NativeLibraries => Level(5),
            Self::ShardIdentity | Self::MovingDeletes | Self::MovingExpiry => Level(5),
            Self::DrainedHandover | Self::ShardImports => Level(5),
            Self::Rejoining => Level(5),
            Self::Rdb15 | Self::ForeignAclRules | Self::RecoveryAsksSeeds => Level(5),
            Self::ChunkedCollections | Self::CountedState | Self::Backstop => Level(5),
            Self::Json | Self::Bloom | Self::Throttle | Self::MissingFeatures => Level(5),
            Self::CountedUpstreams | Self::LazyPairs | Self::ScanCharges => Level(6),
            Self::BoundedResults | Self::ChargedUndoSteps | Self::DenseCaches => Level(6),
            Self::PartialReplies | Self::DrainingScripts | Self::BoundedPops => Level(6),
            Self::Redis812 | Self::ExactThrottle | Self::LargeFilters => Level(6),
            Self::CheckedLexRanges | Self::LeaderLeases => Level(6),
            Self::DatabaseRules | Self::ShardDatabases => Level(6),
            Self::ValuesInParts | Self::AnyRdbVersion => Level(6),
            Self::LeakReports => Level(6),
            Self::StandardJson | Self::ChunkedStrings | Self::CleanupScripts => Level(6),
            Self::CheckedImports
            | Self::TaggedCursors
            | Self::Lineage
            | Self::ScriptRemedies
            | Self::ShardPositions
            | Self::OrderedChanges
            | Self::RemoteSessions
            | Self::CappedSetListpacks
            | Self::Reservations
            | Self::WiderBudgets
            | Self::StreamRuns
            | Self::DeletesByDatabase => Level(7),
            Self::SizedEviction
            | Self::FlushRecords
            | Self::KeptLocks
            | Self::SourceFailover
            | Self::CheckedForwarding
            | Self::MovingScripts
            | Self::MessageBackpressure
            | Self::CompressedValues
            | Self::ScriptArenas
            | Self::CopiesInScripts => Level(8),
            Self::ClusterKey | Self::ReplicatedPause | Self::ClockSteps => Level(9),
        }
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
