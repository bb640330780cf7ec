//! The inputs of the state machine, and its reasons for refusing them.

use rkyv::{Archive, Deserialize, Serialize};

use super::slots::SlotSet;
use super::view::{Details, Incarnation, JobId, View, is_valid_name};
use crate::base::limits::SHARDS_MAX;

/// How a cluster becomes a shard.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Hash)]
pub struct Enrollment {
    pub name: String,
    pub incarnation: Incarnation,
    /// The slots to take if nobody has ever claimed them.
    pub initial_slots: SlotSet,
    /// Shards to wait for, even if no other shard knows them.
    pub expected: Vec<String>,
    /// Other shards exist, so the shard does not finish joining before it has heard from one.
    pub has_seeds: bool,
}

/// A change to a shard's state. Each is an entry of the shard's log.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Hash)]
pub enum Request {
    /// Makes the cluster a shard, or starts a new incarnation after a forced recovery.
    Enroll(Enrollment),
    /// Updates the shard's own record.
    Describe(Details),
    /// Merges the view of another shard. `to` is the Raft cluster that the sender means to reach,
    /// since an address may have passed to an unrelated one. It is `None` for a seed.
    Learn { view: View, to: Option<u128> },
    /// Notes whether this shard's leader can reach another shard.
    Reach { name: String, is_reachable: bool },
    /// Removes a shard that has no slots: this one, or one that has stopped.
    Remove { name: String },

    /// At the source: queues a migration.
    Migrate { id: JobId, target: String, slots: SlotSet },
    /// At the source: begins to copy.
    Start { id: JobId },
    /// At the source: stops serving the slots.
    Freeze { id: JobId },
    /// At the source: ends a migration that has not been handed over.
    Abort { id: JobId, reason: String },
    /// At the source: aborts all migrations that have not been handed over.
    Cancel,

    /// At the target: prepares to receive the slots from the shard whose view this is.
    Accept { id: JobId, slots: SlotSet, epoch: u64, view: View, to: u128 },
    /// At the target: declares the copy complete after this many units.
    Seal { id: JobId, units: u64 },
    /// At the target: discards a copy that has not been sealed.
    Discard { id: JobId, reason: String },

    /// Gives the sharded cluster an id, if this shard must create one.
    Identify { id: u128 },
    /// Compares claims with a shard whose view cannot be merged. That shard has stopped serving
    /// the slots `yielded` in favour of this one.
    Contest { view: View, yielded: SlotSet, to: u128 },
}

/// Why a request was refused. Its text is the error reply.
#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq)]
pub enum Refusal {
    #[error("ERR malformed sharding request")]
    Malformed,
    #[error("ERR this cluster is not sharded; see 'mayfly shard enable'")]
    NotSharded,
    #[error("ERR this cluster is already the shard '{0}'")]
    AlreadySharded(String),
    #[error("ERR the request is for another cluster")]
    WrongCluster,
    #[error("ERR this shard has not joined the others yet, or has left them")]
    NotMember,
    #[error("ERR unknown shard '{0}'")]
    UnknownShard(String),
    #[error("ERR there can be at most {SHARDS_MAX} shards, including removed ones")]
    TooManyShards,
    #[error("ERR the shards '{0}' and '{1}' both claim the slots {2}")]
    Conflict(String, String, SlotSet),
    #[error("ERR the shard '{0}' still owns slots or is migrating some")]
    NotEmpty(String),
    #[error("ERR Requested slots are not served by myself")]
    NotOwner,
    #[error("ERR Slots are already being migrated")]
    AlreadyMigrating,
    #[error("ERR too many migrations are queued")]
    TooManyMigrations,
    #[error(
        "TRYAGAIN the shard is busy with another migration, or is deleting keys of these slots"
    )]
    Busy,
    #[error("ERR there is no such migration at this stage")]
    NoSuchMigration,
    #[error("ERR the shard '{0}' belongs to another cluster")]
    Foreign(String),
}

impl Refusal {
    /// Only a valid name is fit for an error reply.
    pub(super) fn unknown_shard(name: &str) -> Self {
        if is_valid_name(name) { Self::UnknownShard(name.to_owned()) } else { Self::Malformed }
    }
}
