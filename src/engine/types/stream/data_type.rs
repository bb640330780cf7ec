//! How the engine measures, copies and serializes a stream.

use std::hash::{Hash as _, Hasher};

use super::{Producers, Stream, StreamId, part, rdb, records};
use crate::engine::base::defrag::Defrag;
use crate::engine::base::rdb::{Input, RdbError, Writer, kind};
use crate::engine::base::records::{Flow, ItemSink, Malformed, Words};
use crate::engine::base::settings::Settings;
use crate::engine::types::containers::chunk::Sharing;
use crate::engine::types::containers::undo_log::UndoLog;
use crate::engine::types::data_type::{CommandSink, DataType};
use crate::engine::types::resume::Position;

/// The nodes of a tree can be relocated only by rebuilding it, which must fit in one step. Of
/// larger groups and producers, only the groups' pending entries are relocated.
const RELOCATED_BYTES_MAX: usize = 128 << 10;

/// Defragmentation cursors from here on count parts of the pending entries, not blocks of the log.
const PENDING_CURSOR: usize = usize::MAX / 2;

impl DataType for Stream {
    const NAME: &'static str = "stream";
    const CODE: u8 = 5;
    const RDB_TYPES: &'static [u8] = &[
        kind::STREAM_LISTPACKS,
        kind::STREAM_LISTPACKS_2,
        kind::STREAM_LISTPACKS_3,
        kind::STREAM_LISTPACKS_4,
        kind::STREAM_LISTPACKS_5,
    ];

    #[inline]
    fn length(stream: &Self) -> usize {
        stream.log.len()
    }

    #[inline(always)]
    fn footprint(stream: &Self) -> usize {
        stream.footprint()
    }

    #[inline(always)]
    fn logical_bytes(stream: &Self) -> usize {
        stream.bytes()
    }

    fn digest(stream: &Self, state: &mut impl Hasher) {
        stream.hash(state);
    }

    fn digest_items(stream: &Self) -> usize {
        let pending = stream.groups.values().map(|group| group.pending_len());
        let named = stream.producers.as_ref().map_or(0, |producers| producers.entry_count());
        stream.log.len() + pending.sum::<usize>() + named
    }

    fn encoding_name(_: &Self, _: &Settings) -> &'static str {
        "stream"
    }

    /// An empty stream is not deleted, and keeps its groups.
    fn is_storable(&self) -> bool {
        true
    }

    fn record_header(stream: &Self) -> Vec<u64> {
        let (last, deleted) = (stream.log.last_id(), stream.log.max_deleted_id());
        vec![last.ms, last.seq, stream.log.entries_added(), deleted.ms, deleted.seq]
    }

    fn write_records(stream: &Self, out: &mut impl ItemSink, next: &mut Position) -> Flow {
        records::write(out, stream, next)
    }

    fn read_records(&mut self, _: u8, items: u32, words: &mut Words<'_>) -> Result<(), Malformed> {
        records::read(self, items, words)
    }

    fn end_records(&mut self, _: u8, header: &[u64], is_complete: bool) -> bool {
        let id = |at: usize| StreamId { ms: header[at], seq: header[at + 1] };
        // The counters are set last, because each new entry must be above the last id.
        !is_complete || self.log.set_counters(id(0), header[2], id(3))
    }

    fn write_rdb_head(stream: &Self, out: &mut Writer) {
        out.begin(kind::STREAM_LISTPACKS_2, rdb::count_listpacks(stream));
    }

    fn write_rdb_items(stream: &Self, out: &mut Writer, next: &mut Position, goal: usize) -> bool {
        if next.kind == records::StreamItem::Entry {
            if rdb::write_listpacks(out, stream, next, goal).is_break() {
                return false;
            }
            rdb::write_counters(out, stream);
            *next = Position::at_groups();
        }
        rdb::write_groups(out, stream, kind::STREAM_LISTPACKS_2, next, goal).is_continue()
    }

    fn read_rdb(kind: u8, input: &mut Input<'_>) -> Result<Self, RdbError> {
        rdb::read(input, kind)
    }

    fn read_continuation(&mut self, input: &mut Input<'_>) -> Result<(), RdbError> {
        part::read(self, input)
    }

    fn write_commands(stream: &Self, out: &mut impl CommandSink) {
        // The payload repeats field names that entries share in memory.
        out.restore(stream.log.bytes() + stream.groups.bytes());
    }

    fn begin_undo_log(&mut self) -> bool {
        (self.undo_log, self.log.undo_log) = (UndoLog::on(), UndoLog::on());
        self.groups.begin_undo_log();
        if let Some(producers) = &mut self.producers {
            producers.undo_log = UndoLog::on();
        }
        true
    }

    fn release_before(&mut self, next: Position) {
        let is_at_entries = next.kind == records::StreamItem::Entry;
        self.log.release_before(if is_at_entries { next.id } else { StreamId::MAX });
    }

    fn end_undo_log(&mut self) -> UndoLog<Self> {
        self.undo_log.adopt(&mut self.log.undo_log, |stream| Some(&mut stream.log));
        self.undo_log.adopt(&mut self.groups.end_undo_log(), |stream| Some(&mut stream.groups));
        if let Some(producers) = &mut self.producers {
            self.undo_log.adopt(&mut producers.undo_log, |stream| stream.producers.as_deref_mut());
        }
        std::mem::take(&mut self.undo_log)
    }

    /// With tiny entries or many groups, the directories are a good part of the stream, so they
    /// must fit before they are built.
    fn share(&mut self, sharing: &mut Sharing<'_>) -> Option<Self> {
        sharing.admits(self.log.shared_bytes() + self.groups.directory_bytes()).then(|| Self {
            log: self.log.share(sharing),
            groups: self.groups.share(sharing),
            producers: self.producers.as_mut().map(|it| Box::new(it.share(sharing))),
            undo_log: UndoLog::default(),
        })
    }

    fn defragment(&mut self, cursor: &mut usize, defrag: &mut Defrag<'_>) -> bool {
        if *cursor == 0 {
            if self.groups.footprint() <= RELOCATED_BYTES_MAX {
                self.groups.defragment(defrag);
            }
            let is_small =
                |producers: &&mut Box<Producers>| producers.footprint() <= RELOCATED_BYTES_MAX;
            if let Some(producers) = self.producers.as_mut().filter(is_small) {
                producers.defragment(defrag);
            }
        }
        if *cursor < PENDING_CURSOR && !self.log.defragment(cursor, defrag) {
            return false;
        }
        *cursor = PENDING_CURSOR.max(*cursor);
        while self.groups.footprint() > RELOCATED_BYTES_MAX
            && self.groups.defragment_part(*cursor - PENDING_CURSOR, defrag)
        {
            *cursor += 1;
            if defrag.is_spent() {
                return false;
            }
        }
        true
    }
}
