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
//! [`LEVEL_WAIT_MS`](crate::base::limits::LEVEL_WAIT_MS) after a node has left, because it may
//! return with its old binary. `raft.upgrade hold` keeps a rollback possible for longer.
//!
//! PURE.

mod rise;
#[cfg(test)]
mod tests;

use std::fmt;

use crate::numbers::{Seq, Stream};

pub(crate) use rise::{Obstacle, Party, next};

/// A level, which includes all features of lower levels.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Level(u32);

impl Default for Level {
    fn default() -> Self {
        Self::LOWEST
    }
}

/// A feature that the lowest level lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Feature {
    /// Members prove the cluster's key in each handshake on the cluster port.
    ClusterKey,
    /// CLIENT PAUSE also holds on a member that joins or returns during the pause.
    ReplicatedPause,
    /// The cluster clock steps with those of a majority of the voters. TTLs then keep their length,
    /// and absolute deadlines their time. RESTORE has the option LEASE, and a migration passes on
    /// the date of the source's backups.
    ClockSteps,
    /// Any write that exceeds its budget runs again with the free memory, and a cache evicts for
    /// it. A read that exceeds its budget stops a script or transaction that may write, so that
    /// this can run again too. So does a Lua library whose result does not fit.
    /// Forced evictions take very large keys last.
    Retries,
    /// Budgets charge a command for what it allocates or keeps, whatever the size of its keys.
    /// SUNION does not copy its largest set, and lists that first. A script's long arguments leave
    /// it less memory. A huge part of a backup is refused before it is decoded.
    ExactCharges,
    /// RESTORE and slot migrations take compressed values in their stored form, and a table adopts
    /// their dictionaries.
    StoredPayloads,
    /// Long strings are compressed in blocks, and hashes as one value. Commands pay only for the
    /// blocks that they decode. The leader logs the room that writers must leave to compression.
    StoredForms,
    /// A write retries only the blocked clients that it can serve, so it no longer resets the idle
    /// time of the other consumers in a group.
    IndexedWaiters,
    /// A script's PUBLISH is not charged for the patterns whose literal prefix rules them out.
    SkippedPatterns,
    /// A batch can chain a client's writes to its blocking command, and skips them if that blocks.
    Chains,
    /// A script may start with a list move or the renewal of a lock while the store is full, and a
    /// transaction that starts by removing data may add as much as that frees.
    Draining,
    /// Nodes tell each other how much room they have for the output to subscribers and workers.
    OutputRoom,
    /// An idle remote session releases its large receipts, without waiting for its next write.
    Releases,
    /// A snapshot for a member has the receipts of remote sessions.
    SnapshotReceipts,
}

/// The Redis version whose options and results a cluster has. Scripts can store it, so changing it
/// needs a level.
pub(crate) const REDIS_VERSION: &str = "8.8.0";

/// The announcement channel for the cluster level.
pub const LEVELS: Stream = 0;

/// The announcement channel that starts consistency checks.
pub const CHECKS: Stream = 1;

/// The announcement channel that puts back the elements popped for a member's blocked clients.
pub const RETURNS: Stream = 2;

/// The announcement channel for the highest index that all members have.
pub(crate) const RECEIVED: Stream = 3;

/// The announcement channel for the duration of read leases.
pub(crate) const LEASES: Stream = 4;

/// The announcement channel for what a recovery adds to the log: a quarantined request, and a
/// shard's new incarnation.
pub(crate) const QUARANTINED: Stream = 8;

/// The announcement channel for the steps in which a shard deletes the keys of lost slots.
pub(crate) const DELETIONS: Stream = 9;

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
    /// The level of the previous release, and the lowest at which this version runs.
    pub const LOWEST: Self = Self(Self::HIGHEST.0 - 1);

    /// The release that takes older clusters to the lowest level.
    pub(crate) const LOWEST_RELEASE: &str = "Mayfly 0.8 (commit 5a253945)";

    /// The highest level of this version.
    pub const HIGHEST: Self = Self(9);

    /// The first version with this level.
    pub(crate) fn first_version(self) -> String {
        format!("0.{self}.0")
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
    pub(crate) fn to_hello(self) -> u32 {
        self.0
    }

    /// Reads the last announcement of a log. A log without one is below [`Self::LOWEST`].
    pub(crate) fn announced(number: Seq) -> Self {
        Self::from_hello(u32::try_from(number.0).unwrap_or(u32::MAX))
    }

    pub fn to_announce(self) -> Seq {
        Seq(self.0.into())
    }

    pub fn number(self) -> u32 {
        self.0
    }

    #[inline]
    pub(crate) fn has(self, feature: Feature) -> bool {
        feature.level() <= self
    }

    /// The error for a joining node that supports only level `theirs`, if that is too low for this
    /// cluster level.
    pub(crate) fn refuse_member(self, theirs: Self) -> Option<String> {
        (theirs < self).then(|| {
            format!(
                "this cluster was upgraded to level {self}, but this node only supports level \
                 {theirs}: start it with a newer release"
            )
        })
    }

    /// The error for `what`, which requires level `since`, if this cluster level is too low.
    pub(crate) fn refuse(self, since: Self, what: &str) -> Option<String> {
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
    pub(crate) const fn level(self) -> Level {
        Level::HIGHEST
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
