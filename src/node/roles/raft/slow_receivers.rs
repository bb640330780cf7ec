//! Snapshots for members that are too slow to follow the log.
//!
//! Writers are normally slowed down until a snapshot gets through. For a slow member, that would
//! bring the cluster down to its speed, again and again. So it gets this help only while it reads
//! faster than the log grows, which shows that it has recovered. Unless the quorum needs it, it
//! also waits between attempts, and makes way for other members that need a snapshot.

use super::member::MemberState;
use crate::base::limits::SNAPSHOT_PIECE_BYTES;
use crate::net::ring::Ring;
use crate::numbers::{Index, MemberId, Millis};
use crate::raft::ProgressState;
use crate::raft::slow::Backoff;

/// The wait between two attempts: at first, and after many.
const PAUSE_MS: (Millis, Millis) = (500, 16_000);

#[derive(Default)]
pub(super) struct SlowReceivers {
    /// During a transfer to slow members: the end of the log, and the bytes appended so far.
    appended: Option<(Index, u64)>,
    /// Whether the current or last such transfer has outpaced the log.
    keeps_pace: bool,
    pause: Backoff,
    /// The members that get no snapshot now.
    pub(crate) deferred: Vec<MemberId>,
}

impl MemberState {
    pub(super) fn tick_slow_receivers(&mut self, ring: &mut Ring, now_ms: Millis) {
        self.measure_slow_transfer(now_ms);
        let Self { raft, links, monitor, outgoing, slow_receivers, .. } = self;
        let ids = || raft.configuration().members.iter().map(|it| it.id);
        let can_wait = |id: &MemberId| monitor.is_too_slow(*id) && raft.is_dispensable(*id, 0);
        let mut slow: Vec<_> = ids().filter(can_wait).collect();
        let needs_one = |id| {
            raft.peer_status(id).is_some_and(|it| it.state == ProgressState::Snapshot)
                && raft.answers(id)
        };
        if !slow.is_empty() && ids().any(|id| !slow.contains(&id) && needs_one(id)) {
            let readers: Vec<_> = outgoing.readers().filter(|it| slow.contains(&it.0)).collect();
            for (id, _) in readers {
                log::info!("aborting the snapshot for slow member {id}: another member needs one");
                links.close_snapshot(ring, id);
                outgoing.forget(id);
                raft.snapshot_failed(id);
            }
        } else if !slow_receivers.pause.is_waiting(now_ms) {
            slow.clear();
        }
        slow_receivers.deferred = slow;
    }

    fn measure_slow_transfer(&mut self, now_ms: Millis) {
        let Self { raft, monitor, outgoing, slow_receivers: state, .. } = self;
        let slowest = outgoing.readers().min_by_key(|(_, bytes)| *bytes);
        if let Some((id, read_bytes)) = slowest.filter(|it| monitor.is_too_slow(it.0)) {
            let last = raft.last_log_id().index;
            let (counted, bytes) = state.appended.unwrap_or((last, 0));
            let entries = (counted.0 + 1..=last.0).filter_map(|index| raft.entry(Index(index)));
            let bytes = bytes + entries.map(|it| it.bytes() as u64).sum::<u64>();
            state.appended = Some((last, bytes));
            state.pause.start(now_ms, PAUSE_MS.0, PAUSE_MS.1);
            state.keeps_pace =
                read_bytes > bytes + SNAPSHOT_PIECE_BYTES as u64 && !monitor.is_starved(id);
        } else {
            state.appended = None;
        }
    }

    /// Whether writers should slow down for this member's transfer.
    pub(super) fn deserves_pacing(&self, id: MemberId) -> bool {
        self.slow_receivers.keeps_pace || !self.monitor.is_too_slow(id)
    }
}
