//! The times and the progress of migrations. Ownership does not depend on them.

use std::num::NonZeroU64;

use rkyv::{Archive, Deserialize, Serialize};

use super::{JobId, Outgoing, Shard, Stage};

/// What a node adds to the count of a drain. Each of its net roles adds an equal part.
const DRAINED_NODE: u64 = 1 << 20;

/// How much of a migration's data has been copied.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Progress {
    pub keys: u64,
    /// The keys that the slots had when the copy began.
    pub keys_total: u64,
    /// The size of the units, which includes the changes since then.
    pub bytes: u64,
}

#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct JobStatus {
    id: JobId,
    pub(crate) created_ms: u64,
    /// The time of the last change of stage or progress.
    pub(crate) updated_ms: u64,
    pub progress: Progress,
    /// At the target: later deadlines may still be extended by units that have not arrived.
    ///
    /// At the source: `u64::MAX` until the drain begins, and then the count of the drain. Other
    /// shards read this layout, so another field needs a level.
    pub(crate) expires_until_ms: u64,
}

impl JobStatus {
    pub(crate) fn begin_drain(&mut self) {
        self.expires_until_ms = 0;
    }

    /// Counts one of a node's `nets` net roles. Does nothing before the drain has begun.
    pub(crate) fn count_drained(&mut self, nets: NonZeroU64) {
        let part = DRAINED_NODE.div_ceil(nets.get());
        self.expires_until_ms = self.expires_until_ms.saturating_add(part);
    }
}

impl Shard {
    /// The status of a job that is running or in the history.
    pub fn status(&self, id: JobId) -> Option<&JobStatus> {
        self.statuses.iter().find(|status| status.id == id)
    }

    pub(crate) fn status_mut(&mut self, id: JobId) -> Option<&mut JobStatus> {
        self.statuses.iter_mut().find(|status| status.id == id)
    }

    /// The job for whose slots the nodes have been told to hold new commands, and how many nodes
    /// have no earlier write left in flight.
    pub(crate) fn draining(&self) -> Option<(&Outgoing, usize)> {
        let job = self.sending()?;
        let count = self.status(job.id)?.expires_until_ms;
        (count != u64::MAX).then_some((job, (count / DRAINED_NODE) as usize))
    }

    /// Replaces the times of all jobs, after a step of the clock.
    pub(crate) fn move_times(&mut self, moved: impl Fn(u64) -> u64) {
        for status in &mut self.statuses {
            (status.created_ms, status.updated_ms) =
                (moved(status.created_ms), moved(status.updated_ms));
        }
    }

    /// Records the time for the jobs that have changed since the state was `old`.
    pub(crate) fn note_time(&mut self, old: Option<&Self>, now_ms: u64) {
        let status_of = |(id, stage)| {
            let mut status = self.status(id).copied().unwrap_or(JobStatus {
                id,
                created_ms: now_ms,
                updated_ms: now_ms,
                progress: Progress::default(),
                expires_until_ms: u64::MAX,
            });
            if !old.is_some_and(|old| old.stages().any(|job| job == (id, stage))) {
                status.updated_ms = now_ms;
            }
            status
        };
        self.statuses = self.stages().map(status_of).collect();
    }

    /// All jobs, with the stages of those that are running. A sealed copy counts as frozen.
    fn stages(&self) -> impl Iterator<Item = (JobId, Option<Stage>)> {
        let receiving = if self.view.sealed.is_some() { Stage::Frozen } else { Stage::Copying };
        let outgoing = self.outgoing.iter().map(|job| (job.id, Some(job.stage)));
        let incoming = self.incoming.iter().map(move |job| (job.id, Some(receiving)));
        outgoing.chain(incoming).chain(self.history.iter().map(|job| (job.id, None)))
    }
}
