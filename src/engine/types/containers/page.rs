//! One chunk of a [byte array](super::chunked_bytes).
//!
//! Writes to a bitmap or a Bloom filter are scattered, and reach every chunk long before a snapshot
//! ends. So while a snapshot shares a chunk, the first changed bytes are kept beside it.

use std::borrow::Cow;
use std::mem;
use std::ops::Range;
use std::sync::Arc;

use super::chunk::Chunk;
use crate::engine::base::defrag::Defrag;

/// The patches of a page take at most this share of its size, as a divisor.
const PATCHES_SHARE: usize = 4;

/// The memory of a page.
pub(crate) trait Buffer: Clone + Default {
    /// The length of a full page, which is at most 64 KiB.
    const BYTES: usize;

    fn bytes(&self) -> &[u8];
    fn bytes_mut(&mut self) -> &mut [u8];
    /// Truncates the buffer, or pads it with zeros.
    fn set_len(&mut self, len: usize);
    fn defragment(&mut self, defrag: &mut Defrag<'_>);
}

impl Buffer for Box<[u8]> {
    const BYTES: usize = 16 << 10;

    #[inline]
    fn bytes(&self) -> &[u8] {
        self
    }

    #[inline]
    fn bytes_mut(&mut self) -> &mut [u8] {
        self
    }

    fn set_len(&mut self, len: usize) {
        let (mut resized, kept) = (vec![0; len], self.len().min(len));
        resized[..kept].copy_from_slice(&self[..kept]);
        *self = resized.into();
    }

    fn defragment(&mut self, defrag: &mut Defrag<'_>) {
        defrag.slice(self);
    }
}

/// A buffer that replies can share, and that has room for appends.
impl Buffer for Arc<Vec<u8>> {
    const BYTES: usize = 64 << 10;

    fn bytes(&self) -> &[u8] {
        self
    }

    fn bytes_mut(&mut self) -> &mut [u8] {
        Self::make_mut(self).as_mut_slice()
    }

    fn set_len(&mut self, len: usize) {
        let bytes = Self::make_mut(self);
        bytes.reserve_exact(Self::BYTES - bytes.len());
        bytes.resize(len, 0);
    }

    fn defragment(&mut self, defrag: &mut Defrag<'_>) {
        let moves = defrag.should_move(Self::as_ptr(self), size_of::<Vec<u8>>());
        let Some(bytes) = Self::get_mut(self) else { return };
        defrag.vec(bytes);
        if moves {
            *self = Self::new(mem::take(bytes));
        }
    }
}

#[derive(Debug)]
pub(super) enum Page<B> {
    Plain(Chunk<B>),
    Patched(Box<Patched<B>>),
}

#[derive(Debug)]
pub(super) struct Patched<B> {
    base: Chunk<B>,
    /// Invariant: sorted by offset, without duplicates.
    patches: Vec<Patch>,
}

/// An offset and its new byte.
type Patch = (u16, u8);

impl<B: Buffer> Page<B> {
    /// The content without the patches.
    #[inline]
    pub(crate) fn base(&self) -> &Chunk<B> {
        match self {
            Self::Plain(chunk) => chunk,
            Self::Patched(patched) => &patched.base,
        }
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.base().bytes().len()
    }

    /// The patches from `offset` on.
    fn patches(&self, offset: usize) -> &[Patch] {
        let Self::Patched(patched) = self else { return &[] };
        &patched.patches[patched.patches.partition_point(|it| usize::from(it.0) < offset)..]
    }

    #[inline]
    pub(crate) fn get(&self, offset: usize) -> u8 {
        match self {
            Self::Plain(chunk) => chunk.bytes()[offset],
            Self::Patched(_) => self.read(offset..offset + 1)[0],
        }
    }

    pub(crate) fn read(&self, Range { start, end }: Range<usize>) -> Cow<'_, [u8]> {
        let mut bytes = Cow::from(&self.base().bytes()[start..end]);
        for &(offset, byte) in self.patches(start).iter().take_while(|it| usize::from(it.0) < end) {
            bytes.to_mut()[usize::from(offset) - start] = byte;
        }
        bytes
    }

    #[inline]
    pub(crate) fn write(&mut self, offset: usize, bytes: &[u8]) {
        if !(self.base().is_shared() && self.try_patch(offset, bytes)) {
            self.merge().make_mut().bytes_mut()[offset..][..bytes.len()].copy_from_slice(bytes);
        }
    }

    #[cold]
    fn try_patch(&mut self, start: usize, bytes: &[u8]) -> bool {
        if (self.patches(0).len() + bytes.len()) * size_of::<Patch>() > B::BYTES / PATCHES_SHARE {
            return false;
        }
        if let Self::Plain(chunk) = self {
            chunk.charge(size_of::<Patched<B>>());
            *self =
                Self::Patched(Box::new(Patched { base: mem::take(chunk), patches: Vec::new() }));
        }
        let Self::Patched(patched) = self else { unreachable!("it was changed above") };
        let Patched { base, patches } = &mut **patched;
        let (capacity, end) = (patches.capacity(), start + bytes.len());
        let [from, to] =
            [start, end].map(|at| patches.partition_point(|it| usize::from(it.0) < at));
        patches.splice(from..to, (start..end).map(|at| at as u16).zip(bytes.iter().copied()));
        base.charge((patches.capacity() - capacity) * size_of::<Patch>());
        true
    }

    /// The chunk, with any patches applied.
    #[inline]
    pub(crate) fn merge(&mut self) -> &mut Chunk<B> {
        if let Self::Patched(patched) = self {
            *self = Self::with_patches(mem::take(&mut patched.base), &patched.patches);
        }
        let Self::Plain(chunk) = self else { unreachable!("it was changed above") };
        chunk
    }

    #[cold]
    fn with_patches(mut chunk: Chunk<B>, patches: &[Patch]) -> Self {
        for &(offset, byte) in patches {
            chunk.make_mut().bytes_mut()[usize::from(offset)] = byte;
        }
        Self::Plain(chunk)
    }
}

/// The clone has no patches, because no snapshot would account for them.
impl<B: Buffer> Clone for Page<B> {
    fn clone(&self) -> Self {
        Self::with_patches(self.base().clone(), self.patches(0))
    }
}

impl<B: Buffer> Default for Page<B> {
    fn default() -> Self {
        Self::Plain(Chunk::default())
    }
}
