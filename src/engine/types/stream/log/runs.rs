//! Copies whole blocks into and out of snapshots, which saves encoding each entry on both sides.
//!
//! A [`Run`] is part of the snapshot format. If the layout of a block changes, these functions must
//! convert between the two.

use super::varint::{check_number, check_string};
use super::{BLOCK_BYTES, BLOCK_ENTRIES, Block, Entries, Sizes, StreamId, StreamLog};
use crate::engine::types::containers::capacity::Lean;
use crate::engine::types::containers::chunk::Chunk;

/// The live entries of a [`Block`], all of which have its common fields.
#[derive(Clone, Copy)]
pub(in crate::engine) struct Run<'a> {
    pub(crate) base: StreamId,
    pub(crate) common: &'a [u8],
    pub(crate) entries: &'a [u8],
}

impl<'a> Entries<'a> {
    /// Takes the next block, if it starts here and is a run. Also returns its first id.
    pub(in crate::engine) fn next_run(&mut self) -> Option<(StreamId, Run<'a>)> {
        let (index, head) = self.front;
        let block: &Block = self.blocks.get(index).filter(|it| it.head == head)?;
        let is_run = index < self.back.0
            && block.bytes.len().max(block.common.len()) <= BLOCK_BYTES
            && block.first().count.is_multiple_of(2)
            && (head..block.starts.len()).all(|at| block.entry(at).common.is_some());
        is_run.then(|| {
            self.front = (index + 1, self.blocks.get(index + 1).map_or(0, |next| next.head));
            let entries = &block.bytes[block.starts[head] as usize..];
            (block.first().id, Run { base: block.base, common: &block.common, entries })
        })
    }
}

impl StreamLog {
    /// Does nothing and returns false if the run is malformed, or its ids are not the highest.
    /// Precondition: the undo log is off.
    pub(in crate::engine) fn append_run(&mut self, run: Run<'_>) -> bool {
        let Some(block) = run.to_block(self.last_id) else { return false };
        let repeated = self.blocks.back().map_or(0, |it| it.last().repeated_in(&block.first()));
        self.sizes += Sizes { repeated: block.sizes.repeated + repeated, ..block.sizes };
        self.len += block.live();
        self.last_id = block.last_id;
        self.entries_added = self.entries_added.wrapping_add(block.live() as u64);
        self.blocks.make_room(1);
        self.blocks.push_back(Chunk::new(block));
        true
    }
}

impl Run<'_> {
    fn to_block(self, mut last_id: StreamId) -> Option<Block> {
        let Self { base, common, entries } = self;
        let mut rest = common;
        let pairs = check_number(&mut rest).filter(|count| count.is_multiple_of(2))? / 2;
        let names_bytes = rest.len();
        (0..pairs).try_for_each(|_| check_string(&mut rest))?;
        if !rest.is_empty() || !(1..=BLOCK_BYTES).contains(&entries.len()) {
            return None;
        }
        let (mut starts, mut len, mut fields, mut rest) = ([0; BLOCK_ENTRIES], 0, 0, entries);
        while !rest.is_empty() {
            *starts.get_mut(len)? = (entries.len() - rest.len()) as u32;
            let (ms, seq) = (check_number(&mut rest)?, check_number(&mut rest)?);
            let seq = if ms == 0 { base.seq.checked_add(seq)? } else { seq };
            let id = StreamId { ms: base.ms.checked_add(ms)?, seq };
            if id <= last_id || check_number(&mut rest)? != 0 {
                return None;
            }
            let before = rest.len();
            (0..pairs).try_for_each(|_| check_string(&mut rest))?;
            (last_id, len, fields) = (id, len + 1, fields + common.len() + before - rest.len());
        }
        Some(Block {
            base,
            last_id,
            common: common.into(),
            starts: starts[..len].to_vec(),
            bytes: entries.to_vec(),
            sizes: Sizes { fields, repeated: (len - 1) * names_bytes },
            head: 0,
        })
    }
}
