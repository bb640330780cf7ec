//! Writes a snapshot for other members in small pieces, between entries.
//!
//! The raft role grants it a number of bytes, according to how much the receivers can take.

use std::time::Instant;

use super::outbox::Outbox;
use super::state_machine::StateMachine;
use crate::engine::Engine;
use crate::engine::keyspace::Keyspace;
use crate::limits::{SNAPSHOT_COW_BYTES, SNAPSHOT_COW_SHARE, SNAPSHOT_PIECE_BYTES};
use crate::node::runtime::mailbox::{MakingNews, ToRaft};
use crate::numbers::Index;
use crate::snapshot::{WriteProgress, Writer};

pub(super) struct SnapshotBuilder {
    /// Identifies the snapshot in messages to and from the raft role.
    pub number: u64,
    /// How many bytes may be written in total.
    pub granted_bytes: u64,
    written_bytes: u64,
    /// How many attempts in a row were aborted before this one.
    aborted_count: u32,
    writer: Writer,
    last_index: Index,
    started: Instant,
}

impl SnapshotBuilder {
    pub fn begin(
        machine: &mut StateMachine,
        outbox: &Outbox,
        number: u64,
        aborted_count: u32,
    ) -> Self {
        let last_index = machine.applied_index();
        let builder = Self {
            number,
            granted_bytes: 0,
            written_bytes: 0,
            aborted_count,
            writer: Writer::begin(&mut machine.engine, last_index),
            last_index,
            started: Instant::now(),
        };
        builder.report(outbox, MakingNews::Begun { last_index });
        builder
    }

    /// Writes one piece and sends the finished chunks. Returns `None` if the grant is used up.
    pub fn write_piece(&mut self, engine: &mut Engine, outbox: &Outbox) -> Option<WriteProgress> {
        if self.written_bytes >= self.granted_bytes {
            return None;
        }
        let progress = self.writer.write_some(engine, SNAPSHOT_PIECE_BYTES);
        let chunks = self.writer.take_chunks();
        self.written_bytes += chunks.iter().map(|chunk| chunk.len() as u64).sum::<u64>();
        let is_complete = progress == WriteProgress::Complete;
        if is_complete {
            log::info!(
                "created snapshot at index {}: {} bytes in {} ms",
                self.last_index,
                self.written_bytes,
                self.started.elapsed().as_millis()
            );
        }
        if is_complete || !chunks.is_empty() {
            let estimated_bytes = self.writer.estimated_bytes();
            self.report(outbox, MakingNews::Made { chunks, estimated_bytes, is_complete });
        }
        Some(progress)
    }

    /// Whether clients change the data so much faster than the receivers read it that the snapshot
    /// must be aborted. If so, logs the reason.
    pub fn must_abort(&self, keyspace: &Keyspace) -> bool {
        let last_index = self.last_index;
        if keyspace.is_walk_aborted() {
            log::warn!(
                "aborting snapshot at index {last_index}: not enough memory to copy the values \
                 that clients are changing; it will be retried. If this repeats, pause writes to \
                 the largest keys or raise the memory limit"
            );
            return true;
        }
        let (bytes, limit) = (keyspace.displaced_bytes_beside_largest(), self.copied_bytes_max());
        if bytes > limit && self.aborted_count == 0 {
            log::warn!(
                "aborting snapshot at index {last_index}: copy-on-write limit exceeded ({bytes} \
                 of {limit} bytes); each retry doubles the limit"
            );
        }
        bytes > limit
    }

    pub fn report(&self, outbox: &Outbox, news: MakingNews) {
        outbox.raft.send(ToRaft::SnapshotMaking { number: self.number, news });
    }

    /// The limit on copy-on-write bytes, not counting the largest value. It doubles with each
    /// retry, so a snapshot eventually completes under any write load.
    fn copied_bytes_max(&self) -> usize {
        let first = SNAPSHOT_COW_BYTES + self.writer.estimated_bytes() / SNAPSHOT_COW_SHARE;
        first.saturating_mul(1_usize.checked_shl(self.aborted_count).unwrap_or(usize::MAX))
    }
}
