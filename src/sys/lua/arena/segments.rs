//! Places blocks in segments. A position depends on the earlier allocations and on which blocks
//! have been freed, but neither on the order in which they were freed nor on any address.

use std::alloc::{self, Layout};
use std::ptr::NonNull;

use super::bitmap::{self, Bitmap};
use crate::sys::allocator::CLASS_BYTES_MAX;

/// Lua aligns its objects to 8 bytes.
const UNIT: usize = 8;

/// A larger block gets pages of its own from the global allocator, and so leaves no hole.
pub const BLOCK_BYTES_MAX: usize = 512 << 10;
const _: () = assert!(BLOCK_BYTES_MAX >= CLASS_BYTES_MAX);

/// A segment has pages of its own too.
const SEGMENT_BYTES_MIN: usize = BLOCK_BYTES_MAX + (64 << 10);

/// A segment takes at least this many blocks of the size that it was created for.
const BLOCKS_MIN: usize = 4;

/// The search for holes starts over once the freed bytes reach the size of all segments divided by
/// this, which keeps its cost in proportion to the allocations.
const FREED_SHARE: usize = 16;

struct Segment {
    start: NonNull<u8>,
    layout: Layout,
    used: Bitmap,
    blocks: usize,
}

impl Drop for Segment {
    fn drop(&mut self) {
        // SAFETY: `Segments::grow` has allocated it with this layout.
        unsafe { alloc::dealloc(self.start.as_ptr(), self.layout) };
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Position {
    segment: usize,
    unit: usize,
}

#[derive(Default)]
pub struct Segments {
    /// In the order of their creation.
    all: Vec<Segment>,
    /// The address and index of each segment, sorted.
    by_address: Vec<(usize, usize)>,
    /// The segment of the last lookup. A collection frees most objects in the order of their age.
    recent: usize,
    /// Where the search continues, for each power of two of a block's units.
    cursors: [Position; (BLOCK_BYTES_MAX / UNIT).ilog2() as usize + 1],
    total_bytes: usize,
    /// The requested sizes of all blocks.
    placed_bytes: usize,
    /// Since the search last started over.
    freed_bytes: usize,
}

impl Segments {
    /// The bytes that no block uses, apart from one small segment's worth.
    pub fn holes(&self) -> usize {
        self.holes_with(0)
    }

    fn holes_with(&self, added: usize) -> usize {
        (self.total_bytes + added - self.placed_bytes).saturating_sub(SEGMENT_BYTES_MIN)
    }

    /// Returns `None` if that needs a new segment, and the holes would then exceed `holes_max`.
    /// Precondition: `bytes` is between 1 and [`BLOCK_BYTES_MAX`].
    pub fn allocate(&mut self, bytes: usize, holes_max: usize) -> Option<NonNull<u8>> {
        self.tidy();
        self.place(bytes).or_else(|| {
            let block = bytes.next_multiple_of(UNIT);
            let size = block * SEGMENT_BYTES_MIN.div_ceil(block).max(BLOCKS_MIN);
            let size = size.next_multiple_of(UNIT * bitmap::WORD);
            (self.holes_with(size - bytes) <= holes_max).then(|| self.grow(size))?;
            self.place(bytes)
        })
    }

    /// Returns `None` if the search reaches its end, or the block is too large for a segment.
    #[inline]
    pub fn place(&mut self, bytes: usize) -> Option<NonNull<u8>> {
        let units = (bytes <= BLOCK_BYTES_MAX).then(|| bytes.div_ceil(UNIT))?;
        let cursor = &mut self.cursors[units.ilog2() as usize];
        loop {
            let segment = self.all.get_mut(cursor.segment)?;
            if let Some(unit) = segment.used.find(cursor.unit, units) {
                cursor.unit = unit + units;
                segment.used.flip(unit..cursor.unit);
                segment.blocks += 1;
                self.placed_bytes += bytes;
                // SAFETY: the bitmap has as many units as the segment.
                return Some(unsafe { segment.start.add(unit * UNIT) });
            }
            *cursor = Position { segment: cursor.segment + 1, unit: 0 };
        }
    }

    /// Returns `None` for an address outside the segments.
    #[inline]
    pub fn position_of(&mut self, address: usize) -> Option<Position> {
        self.position_in(self.recent, address).or_else(|| {
            let after = self.by_address.partition_point(|(start, _)| *start <= address);
            self.recent = self.by_address[after.checked_sub(1)?].1;
            self.position_in(self.recent, address)
        })
    }

    #[inline]
    fn position_in(&self, segment: usize, address: usize) -> Option<Position> {
        let Segment { start, layout, .. } = self.all.get(segment)?;
        let offset = address.wrapping_sub(start.addr().get());
        (offset < layout.size()).then_some(Position { segment, unit: offset / UNIT })
    }

    /// Frees the end of a block, or all of it if `new_bytes` is 0.
    #[inline]
    pub fn shrink(&mut self, block: Position, bytes: usize, new_bytes: usize) {
        let segment = &mut self.all[block.segment];
        segment.used.flip(block.unit + new_bytes.div_ceil(UNIT)..block.unit + bytes.div_ceil(UNIT));
        segment.blocks -= usize::from(new_bytes == 0);
        self.placed_bytes -= bytes - new_bytes;
        self.freed_bytes += bytes - new_bytes;
    }

    /// If enough has been freed, releases the empty segments and lets the search start over.
    pub fn tidy(&mut self) {
        if self.freed_bytes > self.total_bytes / FREED_SHARE {
            self.all.retain(|it| it.blocks > 0);
            self.index();
            (self.cursors, self.freed_bytes) = Default::default();
        }
    }

    fn grow(&mut self, bytes: usize) {
        let layout = Layout::from_size_align(bytes, UNIT).expect("invariant: a segment is small");
        // SAFETY: the layout is not empty.
        let start = NonNull::new(unsafe { alloc::alloc(layout) });
        let start = start.unwrap_or_else(|| alloc::handle_alloc_error(layout));
        self.all.push(Segment { start, layout, used: Bitmap::new(bytes / UNIT), blocks: 0 });
        self.index();
    }

    fn index(&mut self) {
        self.total_bytes = self.all.iter().map(|it| it.layout.size()).sum();
        self.by_address = self.all.iter().map(|it| it.start.addr().get()).zip(0..).collect();
        self.by_address.sort_unstable();
    }
}
