//! Places blocks in segments. A position depends on the earlier allocations and on which blocks
//! have been freed, but neither on the order in which they were freed nor on any address.
//!
//! Blocks of one size tend to die together, so each size class fills a *run* of its own. Otherwise
//! a script that keeps a short id for each long string would leave holes no larger than a string.

use std::alloc::{self, Layout};
use std::ptr::NonNull;

use super::bitmap::{self, Bitmap};
use crate::sys::allocator::CLASS_BYTES_MAX;

/// Lua aligns its objects to 8 bytes.
const UNIT: usize = 8;

/// A larger block gets pages of its own from the global allocator, and so leaves no hole.
pub(crate) const BLOCK_BYTES_MAX: usize = 512 << 10;
const _: () = assert!(BLOCK_BYTES_MAX >= CLASS_BYTES_MAX);

/// A segment has pages of its own too.
const SEGMENT_BYTES_MIN: usize = BLOCK_BYTES_MAX + (64 << 10);

/// A segment takes at least this many blocks of the size that it was created for.
const BLOCKS_MIN: usize = 4;

/// The search for holes starts over once the freed bytes reach the size of all segments divided by
/// this, which keeps its cost in proportion to the allocations.
const FREED_SHARE: usize = 16;

/// A new run takes up to its class's size divided by this, which bounds the room that runs waste.
const RUN_SHARE: usize = 4;

/// One class for each of the first eight sizes, and then four for each power of two.
const fn class_of(units: usize) -> usize {
    let shift = ((units - 1) | 4).ilog2() as usize - 2;
    4 * shift + ((units - 1) >> shift)
}

const CLASSES: usize = class_of(BLOCK_BYTES_MAX / UNIT) + 1;

#[derive(Clone, Copy, Default)]
struct Class {
    /// The unused part of its run, which the bitmap has as used. The search for the next run
    /// continues here.
    next: Position,
    end: usize,
    /// The size of its blocks.
    units: usize,
    /// The segment of the last lookup. A collection frees most objects in the order of their age.
    recent: usize,
}

impl Class {
    /// Takes the next hole that has room for a block of this size.
    fn start_run(&mut self, segments: &mut [Segment], units: usize) -> Option<()> {
        self.end_run(segments);
        loop {
            let used = &mut segments.get_mut(self.next.segment)?.used;
            if let Some(start) = used.find(self.next.unit, units) {
                let wanted = (self.units / RUN_SHARE).max(1).next_multiple_of(units);
                (self.next.unit, self.end) = (start, used.end_of_hole(start..start + wanted));
                used.flip(start..self.end);
                return Some(());
            }
            (self.next, self.end) = (Position { segment: self.next.segment + 1, unit: 0 }, 0);
        }
    }

    fn end_run(&mut self, segments: &mut [Segment]) {
        if self.next.unit < self.end {
            segments[self.next.segment].used.flip(self.next.unit..self.end);
            self.end = self.next.unit;
        }
    }
}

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
pub(crate) struct Position {
    segment: usize,
    unit: usize,
}

pub(crate) struct Segments {
    /// In the order of their creation.
    all: Vec<Segment>,
    /// The address and index of each segment, sorted.
    by_address: Vec<(usize, usize)>,
    classes: [Class; CLASSES],
    total_bytes: usize,
    /// The sizes of all blocks, in whole units.
    placed_bytes: usize,
    /// Since the search last started over.
    freed_bytes: usize,
}

impl Segments {
    pub(crate) fn new() -> Self {
        Self {
            all: Vec::new(),
            by_address: Vec::new(),
            classes: [Class::default(); CLASSES],
            total_bytes: 0,
            placed_bytes: 0,
            freed_bytes: 0,
        }
    }

    /// The bytes that no block uses, apart from one small segment's worth.
    pub(crate) fn holes(&self) -> usize {
        self.holes_with(0)
    }

    fn holes_with(&self, added: usize) -> usize {
        (self.total_bytes + added - self.placed_bytes).saturating_sub(SEGMENT_BYTES_MIN)
    }

    /// Returns `None` if that needs a new segment, and the holes would then exceed `holes_max`.
    /// Precondition: `bytes` is between 1 and [`BLOCK_BYTES_MAX`].
    pub(crate) fn allocate(
        &mut self,
        bytes: usize,
        holes_max: usize,
        announce: impl FnOnce(usize),
    ) -> Option<NonNull<u8>> {
        self.tidy();
        self.place(bytes).or_else(|| {
            let block = bytes.next_multiple_of(UNIT);
            let size = block * SEGMENT_BYTES_MIN.div_ceil(block).max(BLOCKS_MIN);
            let size = size.next_multiple_of(UNIT * bitmap::WORD);
            (self.holes_with(size - block) <= holes_max).then(|| announce(size))?;
            self.grow(size);
            self.place(bytes)
        })
    }

    /// Returns `None` if the search reaches its end, or the block is too large for a segment.
    #[inline]
    pub(crate) fn place(&mut self, bytes: usize) -> Option<NonNull<u8>> {
        let units = (bytes <= BLOCK_BYTES_MAX).then(|| bytes.div_ceil(UNIT))?;
        let class = &mut self.classes[class_of(units)];
        if class.next.unit + units > class.end {
            class.start_run(&mut self.all, units)?;
        }
        let (segment, unit) = (&mut self.all[class.next.segment], class.next.unit);
        class.next.unit += units;
        class.units += units;
        segment.blocks += 1;
        self.placed_bytes += units * UNIT;
        // SAFETY: a run lies within the bitmap, which has as many units as the segment.
        Some(unsafe { segment.start.add(unit * UNIT) })
    }

    /// Returns `None` for a block outside the segments.
    #[inline]
    pub(crate) fn position_of(&mut self, address: usize, bytes: usize) -> Option<Position> {
        let class =
            (1..=BLOCK_BYTES_MAX).contains(&bytes).then(|| class_of(bytes.div_ceil(UNIT)))?;
        self.position_in(self.classes[class].recent, address).or_else(|| {
            let after = self.by_address.partition_point(|(start, _)| *start <= address);
            self.classes[class].recent = self.by_address[after.checked_sub(1)?].1;
            self.position_in(self.classes[class].recent, address)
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
    pub(crate) fn shrink(&mut self, block: Position, bytes: usize, new_bytes: usize) {
        let segment = &mut self.all[block.segment];
        let (units, new_units) = (bytes.div_ceil(UNIT), new_bytes.div_ceil(UNIT));
        segment.used.flip(block.unit + new_units..block.unit + units);
        self.classes[class_of(units)].units -= units;
        if new_units > 0 {
            self.classes[class_of(new_units)].units += new_units;
        }
        segment.blocks -= usize::from(new_bytes == 0);
        self.placed_bytes -= (units - new_units) * UNIT;
        self.freed_bytes += bytes - new_bytes;
    }

    /// If enough has been freed, releases the empty segments and lets the search start over.
    pub(crate) fn tidy(&mut self) {
        if self.freed_bytes > self.total_bytes / FREED_SHARE {
            for class in &mut self.classes {
                class.end_run(&mut self.all);
                (class.next, class.end) = Default::default();
            }
            self.all.retain(|it| it.blocks > 0);
            self.index();
            self.freed_bytes = 0;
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
