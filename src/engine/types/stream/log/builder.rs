//! Fills a stream without growing its blocks in small steps, or decoding the previous entry.

use smallvec::SmallVec;

use super::varint::{push_number, push_string, take_number, take_string};
use super::{BLOCK_BYTES, BLOCK_ENTRIES, Block, ENTRY_BYTES_MAX, Sizes, StreamId, StreamLog};
use crate::engine::base::bytes::are_same;
use crate::engine::base::rdb::packed::Item;
use crate::engine::types::containers::chunk::Chunk;

/// More than an id, a mark and a length take. They are written before the size is checked.
const OVERRUN_BYTES: usize = 32;

/// It has the same results as [`StreamLog::append`]. Dropping it frees the spare capacity.
pub(in crate::engine) struct Builder<'a> {
    log: &'a mut StreamLog,
    /// Whether the last block has room for all its entries, and the last has the common fields.
    is_in_run: bool,
}

impl<'a> Builder<'a> {
    pub(crate) fn new(log: &'a mut StreamLog) -> Self {
        Self { log, is_in_run: false }
    }

    #[inline]
    pub(crate) fn bytes(&self) -> usize {
        self.log.bytes()
    }

    /// Does nothing and returns false if the id is not the highest, or the entry is too large.
    #[inline(always)]
    pub(crate) fn append(&mut self, id: StreamId, fields: &[Item<'_>]) -> bool {
        if id <= self.log.last_id {
            return false;
        }
        let last = self.log.blocks.back_mut().filter(|_| self.is_in_run);
        match last.and_then(|last| last.make_mut().continue_run(id, fields)) {
            Some(sizes) => self.log.count_appended(id, sizes),
            None => return self.start_run(id, fields),
        }
        true
    }

    #[inline(never)]
    fn start_run(&mut self, id: StreamId, items: &[Item<'_>]) -> bool {
        let strings: SmallVec<[_; 16]> = items.iter().map(|it| it.into_bytes()).collect();
        let fields: SmallVec<[_; 16]> = strings.iter().map(|it| &it[..]).collect();
        let bytes: usize = fields.iter().map(|it| it.len()).sum();
        if bytes > ENTRY_BYTES_MAX {
            return false;
        }
        self.log.append(id, &fields);
        let last = self.log.blocks.back_mut().expect("invariant: it has the entry").make_mut();
        self.is_in_run = bytes < BLOCK_BYTES / 4
            && last.bytes.len() < BLOCK_BYTES
            && last.last().common.is_some()
            && !self.log.undo_log.is_on();
        if self.is_in_run {
            last.starts.reserve_exact(BLOCK_ENTRIES - last.starts.len());
            last.bytes.reserve_exact(BLOCK_BYTES + OVERRUN_BYTES - last.bytes.len());
        }
        true
    }
}

impl Drop for Builder<'_> {
    fn drop(&mut self) {
        self.log.blocks.back_mut().and_then(Chunk::get_mut).into_iter().for_each(Block::fit);
    }
}

impl Block {
    /// Appends an entry if it has the common fields and fits. Precondition: the last one has them.
    #[inline(always)]
    fn continue_run(&mut self, id: StreamId, fields: &[Item<'_>]) -> Option<Sizes> {
        let (mut names, (pairs, odd)) = (&*self.common, fields.as_chunks());
        if take_number(&mut names) != fields.len() as u64
            || !odd.is_empty()
            || self.starts.len() >= BLOCK_ENTRIES
        {
            return None;
        }
        let (start, repeated) = (self.bytes.len(), names.len());
        match self.deltas(id) {
            (ms @ 0..0x80, seq @ 0..0x80) => {
                self.bytes.extend_from_slice(&[ms as u8, seq as u8, 0])
            }
            (ms, seq) => [ms, seq, 0].iter().for_each(|it| push_number(&mut self.bytes, *it)),
        }
        let (values_start, mut digits) = (self.bytes.len(), itoa::Buffer::new());
        let mut is_written = true;
        for [name, value] in pairs {
            let is_common = are_same(take_string(&mut names), name.bytes(&mut digits));
            let value = value.bytes(&mut digits);
            is_written = is_common && self.bytes.len() + value.len() < BLOCK_BYTES;
            if !is_written {
                break;
            }
            push_string(&mut self.bytes, value);
        }
        if !is_written || self.bytes.len() > BLOCK_BYTES {
            self.bytes.truncate(start);
            return None;
        }
        let sizes = Sizes { fields: self.common.len() + self.bytes.len() - values_start, repeated };
        self.starts.push(start as u32);
        self.last_id = id;
        self.sizes += sizes;
        Some(sizes)
    }
}
