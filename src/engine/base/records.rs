//! The primitives from which each data type builds its snapshot records.

use std::ops::ControlFlow;

use rkyv::rend::u32_le;

use crate::engine::base::deadline::StoredDeadline;

/// A chunk is closed once it reaches this size. A large keyspace then has a few hundred thousand
/// chunks, and one chunk delays a heartbeat on the same link by at most a millisecond.
pub(crate) const CHUNK_BYTES: usize = 128 << 10;

/// `Break` means that this call has written enough.
pub(crate) type Flow<T = ()> = ControlFlow<(), T>;

/// Receives the items of a value, and splits them into records.
pub(crate) trait ItemSink {
    /// Writes an item: `words`, then `strings`, then `numbers`. After a `Break`, the caller must
    /// pass the same item again.
    fn item(&mut self, words: &[u32], strings: &[&[u8]], numbers: &[u64]) -> Flow;

    /// Only snapshots have runs of stream entries, and items that refer to earlier ones.
    fn is_snapshot(&self) -> bool;

    /// The number to write for a deadline, since the reader may have another clock.
    fn deadline(&self, deadline: StoredDeadline) -> u64;

    /// Writes an item without words, and advances `index` past it.
    #[inline(always)]
    fn element(&mut self, index: &mut usize, strings: &[&[u8]], numbers: &[u64]) -> Flow {
        self.item(&[], strings, numbers).map_continue(|()| *index += 1)
    }
}

#[inline]
pub(crate) fn word(len: usize) -> u32 {
    u32::try_from(len).expect("invariant: lengths are below 4 GiB")
}

/// What is wrong with some records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Malformed {
    Shape,
    Value,
}

pub(crate) fn require(is_valid: bool) -> Result<(), Malformed> {
    if is_valid { Ok(()) } else { Err(Malformed::Value) }
}

/// A cursor over the unread part of a chunk's records.
pub(crate) struct Words<'a> {
    pub(crate) shape: &'a [u32_le],
    pub(crate) blob: &'a [u8],
}

impl<'a> Words<'a> {
    #[inline]
    pub(crate) fn word(&mut self) -> Result<u32, Malformed> {
        let (word, rest) = self.shape.split_first().ok_or(Malformed::Shape)?;
        self.shape = rest;
        Ok(word.to_native())
    }

    #[inline]
    pub(crate) fn number(&mut self) -> Result<u64, Malformed> {
        let low = u64::from(self.word()?);
        Ok(low | u64::from(self.word()?) << 32)
    }

    /// Reads a length word and then that many bytes.
    #[inline]
    pub(crate) fn bytes(&mut self) -> Result<&'a [u8], Malformed> {
        let len = self.word()? as usize;
        let (bytes, rest) = self.blob.split_at_checked(len).ok_or(Malformed::Shape)?;
        self.blob = rest;
        Ok(bytes)
    }
}
