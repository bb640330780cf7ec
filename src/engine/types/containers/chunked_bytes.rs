//! A byte array in chunks, so that neither growing it nor changing it while it is shared copies all
//! of it. It holds Bloom filters, and large strings that are changed in place.

use std::borrow::Cow;
use std::ops::Range;

use smallvec::SmallVec;

use super::chunk::{Chunk, Sharing};
use super::page::{Buffer, Page};
use crate::engine::base::defrag::Defrag;
use crate::engine::base::heap::allocated;

/// The size of a page in the directory, for the memory account.
const HANDLE_BYTES: usize = 24;
const _: () = assert!(size_of::<Page<Box<[u8]>>>() <= HANDLE_BYTES);

/// Invariant: all pages but the last are full, and none is empty.
#[derive(Clone, Debug, Default)]
pub(crate) struct ChunkedBytes<B: Buffer>(SmallVec<[Page<B>; 1]>);

impl<B: Buffer> ChunkedBytes<B> {
    pub(crate) const PAGE_BYTES: usize = B::BYTES;

    /// Precondition: all pages but the last are full, and none is empty.
    pub(crate) fn from_pages(pages: impl Iterator<Item = B>) -> Self {
        Self(Vec::from_iter(pages.map(|page| Page::Plain(Chunk::new(page)))).into())
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.0.last().map_or(0, |last| (self.0.len() - 1) * B::BYTES + last.len())
    }

    pub(crate) fn chunk_count(&self) -> usize {
        self.0.len()
    }

    /// The heap bytes of an array of this length.
    pub(crate) fn footprint(len: usize) -> usize {
        let directory = match len.div_ceil(B::BYTES) {
            0 | 1 => 0,
            pages => allocated(pages * HANDLE_BYTES),
        };
        directory + len / B::BYTES * B::BYTES + allocated(len % B::BYTES)
    }

    /// Bit 0 is the least significant bit of the first byte.
    #[inline]
    pub(crate) fn bit(&self, bit: usize) -> bool {
        self.0[bit / 8 / B::BYTES].get(bit / 8 % B::BYTES) >> (bit % 8) & 1 == 1
    }

    #[inline]
    pub(crate) fn flip(&mut self, bit: usize) {
        let (page, offset) = (&mut self.0[bit / 8 / B::BYTES], bit / 8 % B::BYTES);
        page.write(offset, &[page.get(offset) ^ 1 << (bit % 8)]);
    }

    /// Truncates the array, or pads it with zeros.
    pub(crate) fn resize(&mut self, len: usize) {
        let count = len.div_ceil(B::BYTES);
        let first_changed = self.0.len().min(count).saturating_sub(1);
        self.0.reserve_exact(count.saturating_sub(self.0.len()));
        self.0.resize_with(count, Page::default);
        self.0.shrink_to_fit();
        for (index, page) in self.0.iter_mut().enumerate().skip(first_changed) {
            let page_len = (len - index * B::BYTES).min(B::BYTES);
            if page.len() != page_len {
                page.merge().make_mut().set_len(page_len);
            }
        }
    }

    pub(crate) fn append(&mut self, bytes: &[u8]) {
        let start = self.len();
        self.resize(start + bytes.len());
        self.overwrite(start, bytes);
    }

    pub(crate) fn overwrite(&mut self, start: usize, mut bytes: &[u8]) {
        for (page, range) in Self::split(start..start + bytes.len()) {
            let (piece, rest) = bytes.split_at(range.len());
            self.0[page].write(range.start, piece);
            bytes = rest;
        }
    }

    /// The bytes of a range, in one piece for each page.
    pub(crate) fn pieces(&self, range: Range<usize>) -> impl Iterator<Item = Cow<'_, [u8]>> {
        Self::split(range).map(|(page, range)| self.0[page].read(range))
    }

    pub(crate) fn copy(&self, range: Range<usize>) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(range.len());
        self.pieces(range).for_each(|piece| bytes.extend_from_slice(&piece));
        bytes
    }

    /// Frees each page as soon as it has been copied.
    pub(crate) fn into_vec(self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.len());
        self.0.into_iter().for_each(|page| bytes.extend_from_slice(&page.read(0..page.len())));
        bytes
    }

    /// A clone of each buffer, and how many of their bytes have to be copied to apply patches.
    pub(crate) fn buffers(&self) -> (impl Iterator<Item = B>, usize) {
        let patched = self.0.iter().filter(|page| matches!(page, Page::Patched(_)));
        (self.0.iter().map(|page| B::clone(page.clone().base())), patched.map(Page::len).sum())
    }

    pub(crate) fn share(&mut self, sharing: &mut Sharing<'_>) -> Self {
        let chunks = self.0.iter_mut().map(Page::merge);
        let shared: Vec<_> = sharing.chunks(chunks, |it| allocated(it.bytes().len()));
        Self(shared.into_iter().map(Page::Plain).collect())
    }

    /// Drops the pages that end before `offset`. The last one stays, since it gives the length.
    pub(crate) fn release_before(&mut self, offset: usize) {
        let count = (offset / B::BYTES).min(self.0.len().saturating_sub(1));
        let earlier = self.0[..count].iter_mut().rev();
        earlier.take_while(|page| page.len() > 0).for_each(|page| *page = Page::default());
    }

    /// Also applies the patches of pages that are no longer shared.
    pub(crate) fn defragment(&mut self, cursor: &mut usize, defrag: &mut Defrag<'_>) -> bool {
        defrag.walk(cursor, self.0.len(), |defrag, index| {
            if !self.0[index].base().is_shared() {
                self.0[index].merge().make_mut().defragment(defrag);
            }
        })
    }

    /// The pages that a range covers, each with its part of the range.
    fn split(
        Range { mut start, end }: Range<usize>,
    ) -> impl Iterator<Item = (usize, Range<usize>)> {
        std::iter::from_fn(move || {
            let (page, offset) = (start / B::BYTES, start % B::BYTES);
            let len = (end - start).min(B::BYTES - offset);
            start += len;
            (len > 0).then_some((page, offset..offset + len))
        })
    }
}

#[test]
fn an_array_and_its_snapshot_behave_like_two_vectors() {
    use super::chunk::Retained;
    fn check<B: Buffer>() {
        let (mut random, retained) = (crate::base::random::Random::new(1), Retained::unlimited());
        let mut below = |end: usize| random.next() as usize % end;
        let (mut array, mut model) = (ChunkedBytes::<B>::default(), Vec::new());
        for _ in 0..20 {
            let (snapshot, expected) = (array.share(&mut Sharing::new(&retained)), model.clone());
            for step in 0..100 {
                if step % 50 == 0 {
                    model.resize(1 + below(4 * B::BYTES), 0);
                    array.resize(model.len());
                }
                let (start, len_max) = (below(model.len()), [2, 9, 99, B::BYTES / 40][step % 4]);
                let end = model.len().min(start + below(len_max));
                model[start..end].fill(step as u8);
                array.overwrite(start, &model[start..end]);
                array.flip(8 * start);
                model[start] ^= 1;
                assert_eq!(array.bit(8 * start), model[start] & 1 == 1);
                assert!(array.copy(start / 2..end) == model[start / 2..end]);
            }
            let buffers: Vec<_> = array.buffers().0.map(|it| it.bytes().to_vec()).collect();
            assert!(buffers.concat() == model && array.clone().into_vec() == model);
            assert!(snapshot.into_vec() == expected);
        }
        assert!(array.defragment(&mut 0, &mut Defrag::new(&|_, _| false, 1000)));
        assert_eq!((retained.bytes(), array.buffers().1), (0, 0));
    }
    check::<Box<[u8]>>();
    check::<std::sync::Arc<Vec<u8>>>();
}
