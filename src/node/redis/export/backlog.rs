//! The part of a replication stream that has not been sent yet or may have to be resent.

use std::collections::VecDeque;

/// A backlog grows in blocks, so growing never copies it.
const BLOCK_BYTES: usize = 64 << 10;

/// Offsets count bytes from the start of the replication stream.
#[derive(Default)]
pub(super) struct Backlog {
    /// Invariant: all but the last one are full.
    blocks: VecDeque<Vec<u8>>,
    start: u64,
    end: u64,
}

impl Backlog {
    pub(crate) fn end(&self) -> u64 {
        self.end
    }

    pub(crate) fn bytes(&self) -> usize {
        self.blocks.len() * BLOCK_BYTES
    }

    /// Whether the backlog holds everything from `offset` on.
    pub(crate) fn reaches(&self, offset: u64) -> bool {
        (self.start..=self.end).contains(&offset)
    }

    pub(crate) fn append(&mut self, mut bytes: &[u8]) {
        self.end += bytes.len() as u64;
        while !bytes.is_empty() {
            match self.blocks.back_mut().filter(|last| last.len() < BLOCK_BYTES) {
                Some(last) => {
                    let (fitting, rest) = bytes.split_at(bytes.len().min(BLOCK_BYTES - last.len()));
                    last.extend_from_slice(fitting);
                    bytes = rest;
                }
                None => self.blocks.push_back(Vec::with_capacity(BLOCK_BYTES)),
            }
        }
    }

    /// Returns the bytes from `offset` to the end of their block. Precondition: the backlog holds
    /// that offset.
    pub(crate) fn read(&self, offset: u64) -> &[u8] {
        let position = (offset - self.start) as usize;
        &self.blocks[position / BLOCK_BYTES][position % BLOCK_BYTES..]
    }

    /// Frees the blocks that lie entirely before `offset`, which must not exceed the end.
    pub(crate) fn forget_before(&mut self, offset: u64) {
        while self.start + BLOCK_BYTES as u64 <= offset {
            self.blocks.pop_front();
            self.start += BLOCK_BYTES as u64;
        }
    }
}
