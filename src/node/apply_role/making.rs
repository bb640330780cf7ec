//! The snapshot that apply writes for other members, piece by piece, while it goes on applying.
//!
//! It writes no more than the raft role grants, which is what the receivers have room for.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use crate::engine::Engine;
use crate::limits::{SNAPSHOT_DISPLACED_BYTES, SNAPSHOT_DISPLACED_SHARE, SNAPSHOT_PIECE_BYTES};
use crate::node::runtime::mailbox::{MakingNews, MakingOrder, ToRaft};
use crate::numbers::Index;
use crate::snapshot::{WriteProgress, Writer};

use super::ApplyRole;

pub(super) struct Making {
    number: u64,
    /// How many snapshots were given up before this one.
    given_up: u32,
    writer: Writer,
    last_index: Index,
    began: Instant,
    /// Bytes of chunks that may be written, counted from the begin of the snapshot.
    granted: u64,
    made: u64,
}

impl Making {
    fn begin(engine: &mut Engine, number: u64, given_up: u32, last_index: Index) -> Self {
        let writer = Writer::begin(engine, last_index);
        Self { number, given_up, writer, last_index, began: Instant::now(), granted: 0, made: 0 }
    }

    /// The snapshot is given up when it holds more bytes than this of values that have changed
    /// since, beside the largest of them. Each further one may hold twice as much. So one of them
    /// is completed, whatever clients change.
    fn displaced_bytes_max(&self) -> usize {
        let first =
            SNAPSHOT_DISPLACED_BYTES + self.writer.estimated_bytes() / SNAPSHOT_DISPLACED_SHARE;
        first.saturating_mul(1_usize.checked_shl(self.given_up).unwrap_or(usize::MAX))
    }
}

impl ApplyRole {
    pub(super) fn order_snapshot(&mut self, number: u64, order: MakingOrder) {
        match (order, &mut self.making) {
            (MakingOrder::Begin { given_up }, _) => {
                self.end_walk();
                let last_index = self.applied_index;
                self.making = Some(Making::begin(&mut self.engine, number, given_up, last_index));
                self.limit_walk();
                self.tell(number, MakingNews::Begun { last_index });
            }
            (MakingOrder::Grant { bytes }, Some(making)) if making.number == number => {
                making.granted = bytes;
            }
            (MakingOrder::End, Some(making)) if making.number == number => self.end_walk(),
            // The snapshot was given up meanwhile.
            (MakingOrder::Grant { .. } | MakingOrder::End, _) => {}
        }
    }

    /// Bytes that this node can spare for a snapshot or a replica. The rest of its headroom is for
    /// the allocator's overhead and for the writes that arrive meanwhile.
    pub(super) fn spare_bytes(&self) -> usize {
        (self.shared.raft.memory_headroom.load(Relaxed) / 4 * 3).max(SNAPSHOT_DISPLACED_BYTES)
    }

    /// Keeps a walk that has just begun from copying more than this node can hold.
    pub(super) fn limit_walk(&mut self) {
        let bytes = self.spare_bytes();
        self.engine.keyspace.limit_walk(bytes);
    }

    fn tell(&self, number: u64, news: MakingNews) {
        self.raft.send(ToRaft::SnapshotMaking { number, news });
    }

    /// Gives the snapshot up if clients change the state much faster than its receivers read it.
    pub(super) fn bound_making(&mut self) {
        let Some(making) = &self.making else { return };
        let bytes = self.engine.keyspace.displaced_bytes_beside_largest();
        let max = making.displaced_bytes_max();
        let is_aborted = self.engine.keyspace.is_walk_aborted();
        if bytes > max || is_aborted {
            let (number, last_index) = (making.number, making.last_index);
            if is_aborted {
                log::warn!(
                    "aborting snapshot at index {last_index}: not enough memory to copy the values \
                     that clients are changing; it will be retried. If this repeats, pause writes \
                     to the largest keys or raise the memory limit"
                );
            } else if making.given_up == 0 {
                log::warn!(
                    "gives up the snapshot up to {last_index}, since much changes: {bytes} bytes \
                     of former values wait for it, the limit is {max}. Each further one may hold \
                     twice as much"
                );
            }
            self.end_walk();
            self.tell(number, MakingNews::GivenUp);
        }
    }

    /// Writes a piece; returns whether there was anything to do.
    pub(super) fn make_piece(&mut self) -> bool {
        let Some(making) = &mut self.making else { return false };
        if making.made >= making.granted {
            return false;
        }
        let progress = making.writer.write_some(&mut self.engine, SNAPSHOT_PIECE_BYTES);
        let chunks = making.writer.take_chunks();
        making.made += chunks.iter().map(|chunk| chunk.len() as u64).sum::<u64>();
        let is_complete = progress == WriteProgress::Complete;
        let (number, estimated_bytes) = (making.number, making.writer.estimated_bytes());
        if is_complete {
            let (last_index, took) = (making.last_index, making.began.elapsed());
            log::info!("made a snapshot up to {last_index}: {} bytes in {took:?}", making.made);
            self.making = None;
        }
        if is_complete || !chunks.is_empty() {
            self.tell(number, MakingNews::Made { chunks, estimated_bytes, is_complete });
        }
        true
    }
}
