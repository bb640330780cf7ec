//! Writes a snapshot for other members in small pieces, between entries.
//!
//! The raft role grants it a number of bytes, according to how much the receivers can take.

use std::time::Instant;

use super::outbox::Outbox;
use super::state_machine::StateMachine;
use crate::base::limits::SNAPSHOT_PIECE_BYTES;
use crate::engine::Engine;
use crate::node::shared::mail::{MakingNews, SnapshotNews};
use crate::numbers::Index;
use crate::snapshot::{WriteProgress, Writer};

pub(super) struct SnapshotBuilder {
    /// Identifies the snapshot in messages to and from the raft role.
    pub(crate) number: u64,
    /// How many bytes may be written in total.
    pub(crate) granted_bytes: u64,
    written_bytes: u64,
    writer: Writer,
    last_index: Index,
    started: Instant,
}

impl SnapshotBuilder {
    pub(crate) fn begin(machine: &mut StateMachine, outbox: &Outbox, number: u64) -> Self {
        let last_index = machine.applied_index();
        let builder = Self {
            number,
            granted_bytes: 0,
            written_bytes: 0,
            writer: Writer::begin_for_member(&mut machine.engine, last_index),
            last_index,
            started: Instant::now(),
        };
        builder.report(outbox, MakingNews::Begun { last_index });
        builder
    }

    /// Writes one piece and sends the finished chunks. Returns `None` if the grant is used up.
    pub(crate) fn write_piece(
        &mut self,
        engine: &mut Engine,
        outbox: &Outbox,
    ) -> Option<WriteProgress> {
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

    /// Reports that clients have changed more data than the node can preserve.
    pub(crate) fn abort(self, outbox: &Outbox) {
        log::warn!(
            "aborting snapshot at index {}: not enough memory to copy the values that clients are \
             changing; it will be retried. If this repeats, pause writes to the largest keys or \
             raise the memory limit",
            self.last_index
        );
        self.report(outbox, MakingNews::GivenUp);
    }

    fn report(&self, outbox: &Outbox, news: MakingNews) {
        outbox.raft.send(SnapshotNews::Making { number: self.number, news });
    }
}
