//! The division of a memory limit into pools, and every bound that follows from the limit.
//!
//! A node divides its own limit. Whatever decides the result of a log entry divides the cluster's
//! [ceiling](super::ceiling) instead, and changing such a bound needs a new level.

use super::error::CommandError;
use crate::base::limits::{
    EVICTION_SLACK_BYTES, INFLIGHT_BYTES_MAX, LOG_MEMORY_SHARE, MEMORY_RESERVE_BYTES_MAX,
    MEMORY_RESERVE_SHARE, OUTPUT_MEMORY_SHARE, PUBLISHED_BYTES_MAX, QUERY_MEMORY_SHARE,
    REPLICA_WINDOW_BYTES, SHARD_BACKLOG_BYTES_MAX, UNCOMMITTED_MEMORY_SHARE,
};

/// The resident memory that a node may need regardless of its data, not counting the log.
const PROCESS_BYTES: u64 = 48 << 20;

/// A quarter of this must hold an empty Lua state with room to spare.
pub(crate) const LUA_BYTES_MIN: usize = 6 << 20;

/// What a dense cache leaves at least: for the process, the log and the margins of a 1 GiB node.
const DENSE_OVERHEAD_BYTES: u64 = 232 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pool {
    /// Keys, and everything else in a snapshot.
    State,
    /// Input, queued transactions, output, subscriptions and tracking.
    Clients,
    /// The log, writes in flight, snapshots, migrations and Redis replicas.
    Replication,
    /// A request's working memory, Lua heaps and compiled scripts.
    Scratch,
    /// The process itself, socket buffers and recovery.
    Reserve,
}

impl Pool {
    pub(crate) const ALL: [Self; 5] =
        [Self::State, Self::Clients, Self::Replication, Self::Scratch, Self::Reserve];

    pub(crate) fn name(self) -> &'static str {
        ["state", "clients", "replication", "scratch", "reserve"][self as usize]
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Pools {
    limit: u64,
    is_dense: bool,
}

/// The sizes of the pools.
impl Pools {
    pub(crate) const fn of(limit: u64) -> Self {
        Self { limit, is_dense: false }
    }

    /// A *dense* division gives more to the data and keeps a narrower margin, which is safe only if
    /// a bound stops the data well below that margin. Up to 512 MiB, there is no difference.
    pub(crate) const fn dense(self, is_dense: bool) -> Self {
        Self { is_dense, ..self }
    }

    pub(crate) fn limit(self) -> u64 {
        self.limit
    }

    /// The sizes add up to the limit.
    pub(crate) fn size(self, pool: Pool) -> u64 {
        // The data comes with an allowance for fragmentation.
        let (usual, cache) = (self.dense(false).cache(), self.cache());
        let state = (usual + usual / 4).max(cache + cache / 16);
        let eighth = (self.limit - state).saturating_sub(PROCESS_BYTES).max(self.margin()) / 8;
        match pool {
            Pool::State => state,
            Pool::Clients | Pool::Scratch => 2 * eighth,
            Pool::Replication => 3 * eighth,
            Pool::Reserve => self.limit - state - 7 * eighth,
        }
    }

    /// The free memory below which the data stops growing.
    pub(crate) fn margin(self) -> u64 {
        let margin = (self.limit / MEMORY_RESERVE_SHARE).min(MEMORY_RESERVE_BYTES_MAX);
        if self.is_dense { margin.min(PROCESS_BYTES + self.limit / 32) } else { margin }
    }
}

/// Bounds on metadata and scripts.
impl Pools {
    /// The largest footprint of one kind of [metadata](crate::engine::state::metadata).
    pub(crate) fn quota(self, kind: Kind) -> usize {
        let share = match kind {
            Kind::Locks => 16,
            Kind::Blocked | Kind::Users | Kind::Scripts | Kind::Directory => 32,
            Kind::Handovers | Kind::Watches | Kind::Libraries | Kind::Register => 64,
        };
        (self.limit / share) as usize
    }

    /// The quota for blocked clients when one with this footprint is added. Even at
    /// 256 MiB, three nodes can block 10,000 ordinary ones each. Unlike long arguments, their
    /// footprint is mostly indexes, which a snapshot does not copy.
    pub(crate) fn blocked_quota(self, added: usize) -> usize {
        const ORDINARY_BYTES_MAX: usize = 8 << 10;
        const ENOUGH_BYTES: usize = 96 << 20;
        let wider = if added <= ORDINARY_BYTES_MAX { self.limit as usize / 6 } else { 0 };
        self.quota(Kind::Blocked).max(wider.min(ENOUGH_BYTES))
    }

    /// The quota for remote sessions. Further ones work, but cannot be taken over.
    pub(crate) fn sessions(self) -> usize {
        self.limit as usize / 64
    }

    /// The replies that the engine keeps for those, which fit into the allowance for fragmentation.
    /// Even a full node has as much again for those that the engine spills.
    pub(crate) fn receipts(self) -> usize {
        self.limit as usize / 128
    }

    /// How much this much metadata takes from the data. The usual amount fits into the allowance
    /// for fragmentation. The result moves in steps, so that bounds seldom need recomputing.
    pub(crate) fn deduction(self, metadata_bytes: usize) -> usize {
        const STEP_BYTES: usize = 64 << 10;
        metadata_bytes.saturating_sub(self.limit as usize / 128).next_multiple_of(STEP_BYTES)
    }

    /// How far commands that Redis allows above `maxmemory` may take the data beyond its limit.
    pub(crate) fn grace(self) -> usize {
        self.margin() as usize / 8
    }

    /// The Lua memory that a script may use however little headroom there is.
    pub(crate) fn lua_min(self) -> usize {
        (self.size(Pool::Scratch) as usize / 4 * 3).max(LUA_BYTES_MIN)
    }

    /// The memory for the hash templates of an RDB file that a node is loading.
    pub(crate) fn templates(self) -> usize {
        self.size(Pool::Scratch) as usize
    }
}

/// Bounds within the state pool.
impl Pools {
    /// The size of a cache without `maxmemory`. It leaves two margins to the other pools. Margins
    /// are capped but snapshots grow with the data, so it is also at most a share of the limit.
    pub(crate) fn cache(self) -> u64 {
        if self.is_dense {
            let usable = self.limit.saturating_sub(DENSE_OVERHEAD_BYTES);
            return (usable / 16 * 15).min(self.limit / 5 * 4).max(self.dense(false).cache());
        }
        let usable = (self.limit - 2 * self.margin()).saturating_sub(PROCESS_BYTES);
        (usable / 5 * 4).min(self.limit / 3 * 2).max(self.limit / 8)
    }

    /// The size at which data without an eviction policy stops growing. One entry can
    /// take it there, so even on a small node it leaves room for the process.
    pub(crate) fn data_max(self) -> u64 {
        let fitting = self.shed_above().saturating_sub(PROCESS_BYTES);
        fitting.clamp(self.limit / 2, self.limit - self.margin())
    }

    /// The size to which a cache's `maxmemory` is lowered: the data alone would take the margins.
    pub(crate) fn cache_max(self) -> u64 {
        let usable = self.limit - 2 * self.dense(false).margin();
        usable.saturating_sub(EVICTION_SLACK_BYTES as u64).max(self.cache())
    }
}

/// Caps on the defaults of settings.
impl Pools {
    pub(crate) fn log(self) -> u64 {
        self.limit / LOG_MEMORY_SHARE
    }

    pub(crate) fn uncommitted(self) -> u64 {
        self.limit / UNCOMMITTED_MEMORY_SHARE
    }

    pub(crate) fn client_input(self) -> u64 {
        self.limit / QUERY_MEMORY_SHARE
    }

    pub(crate) fn subscriber_output(self) -> u64 {
        self.limit / OUTPUT_MEMORY_SHARE
    }
}

/// Bounds within the clients pool.
impl Pools {
    /// Push messages in flight to a net role: more than a subscriber may queue by default.
    pub(crate) fn pushes(self) -> usize {
        let bytes = self.subscriber_output() / 2 * 3;
        bytes.min(PUBLISHED_BYTES_MAX as u64) as usize
    }

    /// All subscriptions, of which one client may have half. They borrow little, because ending
    /// them takes memory too.
    pub(crate) fn subscriptions(self) -> usize {
        2 * self.size(Pool::Clients) as usize
    }

    /// The table of tracked keys.
    pub(crate) fn tracked_keys(self, is_exhausted: bool) -> usize {
        self.size(Pool::Clients) as usize / if is_exhausted { 32 } else { 2 }
    }

    /// The output that is encrypted at a time per client: at least one TLS record.
    pub(crate) fn encrypted_output(self) -> usize {
        ((self.limit >> 28).max(1) << 14) as usize
    }
}

/// Bounds within the replication pool.
impl Pools {
    /// The unacknowledged entries for one peer. Its link holds them even after compaction.
    pub(crate) fn peer_window(self) -> usize {
        (self.size(Pool::Replication) as usize / 4).min(INFLIGHT_BYTES_MAX)
    }

    /// What a transfer may retain of old values, or of the log, under any pressure. It lets a node
    /// that is almost full be copied while it takes few writes.
    pub(crate) fn transfer_floor(self) -> usize {
        self.size(Pool::Replication) as usize / 16
    }

    /// The output in flight to a Redis replica. It is small enough that a backup is not
    /// disconnected for the size of its buffer.
    pub(crate) fn replica_window(self) -> usize {
        (self.size(Pool::Clients) as usize / 32).min(REPLICA_WINDOW_BYTES)
    }

    /// The attachments that may wait for their entry as long as they fit. An entry needs all of its
    /// attachments at once, so this exceeds what a client may send by default.
    pub(crate) fn attachments_floor(self) -> usize {
        self.limit as usize / 4
    }

    /// The published messages that are kept for other shards.
    pub(crate) fn shard_backlog(self) -> usize {
        (self.size(Pool::Replication) as usize / 3).min(SHARD_BACKLOG_BYTES_MAX)
    }

    /// Loading a snapshot or a file fails if the process uses more than this. It is as high as is
    /// safe, so that the data of a full node fits into another of the same size.
    pub(crate) fn load_below(self) -> u64 {
        self.wait_above() - self.step()
    }

    /// The most data that a node can load, together with the one element that it is decoding.
    pub(crate) fn decode_below(self) -> u64 {
        /// What a node takes without data or clients.
        const IDLE_BYTES: u64 = 28 << 20;
        self.load_below().saturating_sub(IDLE_BYTES)
    }

    /// What a part of a backup may decode to, however little headroom there is.
    pub(crate) fn part_floor(self) -> usize {
        (self.margin() as usize / 3).min(6 << 20)
    }

    /// A limit under which a process that uses `bytes` still takes writes.
    pub(crate) fn limit_for(bytes: u64) -> u64 {
        let margin = Self::of(bytes).margin();
        bytes + margin + margin.max(PROCESS_BYTES)
    }
}

/// Thresholds for the memory that the whole process uses, in ascending order.
impl Pools {
    /// Up to here, a pool may borrow what the others leave unused.
    pub(crate) fn lend_below(self) -> u64 {
        self.limit - self.margin() * 3 / 2
    }

    /// Above this, pools give back what they have borrowed.
    pub(crate) fn reclaim_above(self) -> u64 {
        self.limit - self.margin() * 11 / 8
    }

    /// Above this, memory is *short*: a cache shrinks, and other data stops growing. `in_flight` is
    /// the most bytes of writes that the node may already have accepted by then.
    pub(crate) fn short_above(self, in_flight: u64) -> u64 {
        self.limit - self.margin() - in_flight.min(self.margin() / 4)
    }

    /// Above this, memory is *exhausted*: pools shrink even if they are within their sizes, and a
    /// cache holds its writers, or at last refuses them.
    pub(crate) fn shed_above(self) -> u64 {
        self.limit - self.margin() / 2
    }

    /// Above this, the largest clients are disconnected without time to free their buffers.
    pub(crate) fn disconnect_above(self) -> u64 {
        self.shed_above() + self.step()
    }

    /// Above this, a node whose memory still grows stops applying entries.
    pub(crate) fn wait_above(self) -> u64 {
        self.limit - self.margin() / 4
    }

    /// A change in use that is worth reacting to.
    pub(crate) fn step(self) -> u64 {
        (self.margin() / 8).max(1)
    }
}

#[test]
fn the_pools_add_up_and_the_thresholds_ascend_at_every_size() {
    let limits = (27..=40).flat_map(|power| [1 << power, 3 << (power - 1)]);
    for pools in limits.flat_map(|limit| [false, true].map(|it| Pools::of(limit).dense(it))) {
        let limit = pools.limit();
        assert_eq!(Pool::ALL.map(|pool| pools.size(pool)).iter().sum::<u64>(), limit);
        assert!(pools.size(Pool::Reserve) > PROCESS_BYTES, "{limit}");
        let thresholds = [
            pools.size(Pool::State) + PROCESS_BYTES,
            pools.lend_below(),
            pools.reclaim_above(),
            pools.short_above(u64::MAX),
            pools.short_above(0),
            pools.shed_above(),
            pools.disconnect_above(),
            pools.wait_above(),
            limit,
        ];
        assert!(thresholds.is_sorted_by(|lower, higher| lower < higher), "{thresholds:?}");
    }
}

/// A part of the replicated state other than keys and values. Each has its own quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Locks,
    Blocked,
    Handovers,
    Watches,
    Users,
    Scripts,
    Libraries,
    Directory,
    Register,
}

impl Kind {
    pub(crate) const ALL: [Self; 9] = [
        Self::Locks,
        Self::Blocked,
        Self::Handovers,
        Self::Watches,
        Self::Users,
        Self::Scripts,
        Self::Libraries,
        Self::Directory,
        Self::Register,
    ];

    /// The error for growth beyond the quota.
    pub(crate) fn refusal(self) -> CommandError {
        let name = match self {
            Self::Locks => "locks",
            Self::Blocked | Self::Handovers => "blocked clients",
            Self::Watches => "watched keys",
            Self::Users => "ACL users",
            Self::Scripts => "scripts",
            Self::Libraries => "function libraries",
            Self::Directory => "subscriptions",
            Self::Register => "the register",
        };
        let text = format!(
            "OOM the memory quota for {name} is used up. Free memory, or raise the memory limit of \
             the voters."
        );
        CommandError::Text(text.into())
    }
}
