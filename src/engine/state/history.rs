//! When the cluster was created, restored and backed up. This is replicated, so that it outlives
//! every process and all nodes report the same.

use rkyv::{Archive, Deserialize, Serialize};

use crate::engine::keyspace::digest_of;
use crate::numbers::Millis;
use crate::shard::SlotSet;

/// Times are Unix times, or 0 for never. Snapshots hold this type, so changing its layout needs a
/// level.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct History {
    /// When the cluster was created, or if it is older than 0.5, when it reached that version.
    pub(crate) created_ms: Millis,
    /// The time of the file that the cluster started from.
    pub(crate) restored_ms: Millis,
    /// When the last backup was safely on disk.
    pub(crate) saved_ms: Millis,
    pub(crate) saves: u64,
    /// The interval of scheduled backups, or 0 without a schedule.
    pub(crate) interval_ms: Millis,
}

impl History {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub(crate) fn digest(&self) -> u128 {
        if self.is_empty() { 0 } else { digest_of(self) }
    }

    /// The time to record in a backup. It is later than that of the file which the cluster started
    /// from, even if a power cut has set the clocks back.
    pub(crate) fn backup_time(&self, clock_ms: Millis) -> Millis {
        clock_ms + (self.restored_ms + 1).saturating_sub(self.created_ms)
    }
}

/// The backup that a cluster has started from. It is empty if there was none, or before 0.7.
/// Snapshots hold this type too.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Lineage {
    /// Identifies a chain of cold starts, by the time at which its first cluster was created.
    pub(crate) origin_ms: Millis,
    /// The time of the loaded backup.
    pub(crate) parent_ms: Millis,
    /// The slots that were in no loaded file, until an operator accepts that.
    pub(crate) missing: SlotSet,
}

impl Lineage {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub(crate) fn digest(&self) -> u128 {
        if self.is_empty() { 0 } else { digest_of(self) }
    }

    pub(crate) fn encode(&self) -> String {
        format!("{}/{}/{}", self.origin_ms, self.parent_ms, self.missing).replace(',', " ")
    }

    pub(crate) fn decode(text: &str) -> Option<Self> {
        let mut parts = text.split('/');
        Some(Self {
            origin_ms: parts.next()?.parse().ok()?,
            parent_ms: parts.next()?.parse().ok()?,
            missing: parts.next()?.parse().ok()?,
        })
    }
}
