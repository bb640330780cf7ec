//! The bits of all layers of a filter, as one byte array in chunks.

use std::hash::Hasher;
use std::ops::Range;

use smallvec::SmallVec;

use crate::engine::base::defrag::Defrag;
use crate::engine::base::heap::allocated;
use crate::engine::types::containers::chunk::{Chunk, Sharing};

/// An item changes about eight chunks, each of which may have to be copied for a snapshot.
const CHUNK_BYTES: usize = 16 << 10;

/// The size of a chunk in the directory, for the memory account.
const HANDLE_BYTES: usize = 24;
const _: () = assert!(size_of::<Chunk<Box<[u8]>>>() <= HANDLE_BYTES);

/// Invariant: all chunks but the last are full, and none is empty.
#[derive(Clone, Debug, Default)]
pub(super) struct Bits(SmallVec<[Chunk<Box<[u8]>>; 1]>);

impl Bits {
    /// In bytes, as are all offsets.
    #[inline]
    pub fn len(&self) -> usize {
        self.0.last().map_or(0, |last| (self.0.len() - 1) * CHUNK_BYTES + last.len())
    }

    pub fn chunk_count(&self) -> usize {
        self.0.len()
    }

    /// The heap bytes of an array of this length.
    pub fn footprint(len: usize) -> usize {
        let directory = match len.div_ceil(CHUNK_BYTES) {
            0 | 1 => 0,
            chunks => allocated(chunks * HANDLE_BYTES),
        };
        directory + len / CHUNK_BYTES * CHUNK_BYTES + allocated(len % CHUNK_BYTES)
    }

    #[inline]
    pub fn get(&self, bit: usize) -> bool {
        let at = bit / 8;
        self.0[at / CHUNK_BYTES][at % CHUNK_BYTES] >> (bit % 8) & 1 == 1
    }

    #[inline]
    pub fn flip(&mut self, bit: usize) {
        let at = bit / 8;
        self.0[at / CHUNK_BYTES].make_mut()[at % CHUNK_BYTES] ^= 1 << (bit % 8);
    }

    /// Truncates the array, or fills it up with zeros.
    pub fn resize(&mut self, len: usize) {
        let count = len.div_ceil(CHUNK_BYTES);
        let first_changed = self.0.len().min(count).saturating_sub(1);
        self.0.reserve_exact(count.saturating_sub(self.0.len()));
        self.0.resize_with(count, Chunk::default);
        self.0.shrink_to_fit();
        for (index, chunk) in self.0.iter_mut().enumerate().skip(first_changed) {
            let chunk_len = (len - index * CHUNK_BYTES).min(CHUNK_BYTES);
            if chunk.len() != chunk_len {
                let (mut resized, kept) = (vec![0; chunk_len], chunk.len().min(chunk_len));
                resized[..kept].copy_from_slice(&chunk[..kept]);
                *chunk = Chunk::new(resized.into());
            }
        }
    }

    pub fn append(&mut self, bytes: &[u8]) {
        let start = self.len();
        self.resize(start + bytes.len());
        self.overwrite(start, bytes);
    }

    pub fn overwrite(&mut self, start: usize, mut bytes: &[u8]) {
        for (chunk, range) in split(start..start + bytes.len()) {
            let (piece, rest) = bytes.split_at(range.len());
            self.0[chunk].make_mut()[range].copy_from_slice(piece);
            bytes = rest;
        }
    }

    /// The bytes of a range, in one piece for each chunk.
    pub fn pieces(&self, range: Range<usize>) -> impl Iterator<Item = &[u8]> {
        split(range).map(|(chunk, range)| &self.0[chunk][range])
    }

    pub fn copy(&self, range: Range<usize>) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(range.len());
        self.pieces(range).for_each(|piece| bytes.extend_from_slice(piece));
        bytes
    }

    pub fn digest(&self, state: &mut impl Hasher) {
        self.0.iter().for_each(|chunk| state.write(chunk));
    }

    pub fn share(&mut self, sharing: &mut Sharing<'_>) -> Self {
        Self(sharing.chunks(&mut self.0, |chunk| allocated(chunk.len())))
    }

    /// Drops the chunks that end before `offset`. The last one stays, since it gives the length.
    pub fn release_before(&mut self, offset: usize) {
        let count = (offset / CHUNK_BYTES).min(self.0.len().saturating_sub(1));
        let earlier = self.0[..count].iter_mut().rev();
        earlier.take_while(|chunk| !chunk.is_empty()).for_each(|chunk| *chunk = Chunk::default());
    }

    pub fn defragment(&mut self, cursor: &mut usize, defrag: &mut Defrag<'_>) -> bool {
        defrag.walk(cursor, self.0.len(), |defrag, index| {
            self.0[index].get_mut().into_iter().for_each(|chunk| defrag.slice(chunk));
        })
    }
}

/// The chunks that a range covers, each with its part of the range.
fn split(Range { mut start, end }: Range<usize>) -> impl Iterator<Item = (usize, Range<usize>)> {
    std::iter::from_fn(move || {
        let (chunk, offset) = (start / CHUNK_BYTES, start % CHUNK_BYTES);
        let len = (end - start).min(CHUNK_BYTES - offset);
        start += len;
        (len > 0).then_some((chunk, offset..offset + len))
    })
}
