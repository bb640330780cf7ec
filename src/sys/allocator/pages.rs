//! Finds the allocator's pages that defragmentation should empty.
//!
//! mimalloc carves pages into blocks of one size class. Its own test for a sparse page reads fields
//! that other threads write, and ignores pages that no thread owns. Two other sources are used:
//!
//! - **Small blocks.** The thread that allocated a page owns it again as soon as it frees a block
//!   there, so the apply role can list all pages of its data that have holes.
//! - **Blocks of 64 to 512 KiB.** Their pages are often owned by another thread or by none. These
//!   allocations are rare enough to keep a counter of live bytes for each page.
//!
//! Both only compare addresses. If mimalloc's page layout changed, defragmentation would become
//! less effective, but not unsafe.

use std::ffi::c_void;
use std::ops::Range;
use std::sync::atomic::{AtomicI32, AtomicIsize, Ordering::Relaxed};

use libmimalloc_sys::{mi_block_visit_fun, mi_heap_area_t, mi_heap_t, mi_theap_t};

use super::class_of;

/// The largest size class without counters.
pub(super) const UNCOUNTED_BYTES_MAX: usize = 56 << 10;

/// The largest size class in a medium page.
const MEDIUM_BYTES_MAX: usize = 80 << 10;

/// The largest size class. Larger blocks have pages of their own.
pub(crate) const CLASS_BYTES_MAX: usize = 512 << 10;

/// Pages of 512 KiB. Any free block is a hole.
static MEDIUM: Counters<19, { 1 << 20 }, 15> = Counters::new();

/// Pages of 4 MiB. mimalloc does not reuse the free blocks of one that is more than 7/8 full. Pages
/// in the first 32 MiB of an arena may be unaligned, so their counters are approximate.
static LARGE: Counters<22, { 1 << 17 }, 14> = Counters::new();

/// The live bytes in each aligned page of `1 << BITS` bytes. A page is sparse if less than
/// `SIXTEENTHS` sixteenths of it are live.
///
/// Pages that are `PAGES` apart, which is 512 GiB, share a counter and look fuller than they are.
/// Counters that are never written take no memory.
struct Counters<const BITS: u32, const PAGES: usize, const SIXTEENTHS: i32> {
    live_bytes: [AtomicI32; PAGES],
    /// The free bytes of all sparse pages. Concurrent updates can make it negative for a moment.
    free_bytes: AtomicIsize,
}

impl<const BITS: u32, const PAGES: usize, const SIXTEENTHS: i32> Counters<BITS, PAGES, SIXTEENTHS> {
    const fn new() -> Self {
        Self { live_bytes: [const { AtomicI32::new(0) }; PAGES], free_bytes: AtomicIsize::new(0) }
    }

    fn counter(&self, address: usize) -> &AtomicI32 {
        &self.live_bytes[(address >> BITS) % PAGES]
    }

    /// The free bytes of a sparse page, and 0 for a dense or unused one.
    fn free_if_sparse(live: i32) -> isize {
        let is_sparse = (1..SIXTEENTHS << (BITS - 4)).contains(&live);
        if is_sparse { (1 << BITS) - live as isize } else { 0 }
    }

    fn add(&self, address: usize, bytes: i32) {
        let before = self.counter(address).fetch_add(bytes, Relaxed);
        let after = before.wrapping_add(bytes);
        let change = Self::free_if_sparse(after) - Self::free_if_sparse(before);
        self.free_bytes.fetch_add(change, Relaxed);
    }

    fn is_sparse(&self, address: usize) -> bool {
        Self::free_if_sparse(self.counter(address).load(Relaxed)) > 0
    }

    fn free_bytes(&self) -> usize {
        self.free_bytes.load(Relaxed).max(0) as usize
    }
}

/// Counts a block of more than [`UNCOUNTED_BYTES_MAX`] as allocated (`sign` 1) or freed (-1).
pub(super) fn count(address: usize, bytes: usize, sign: i32) {
    if bytes <= MEDIUM_BYTES_MAX {
        MEDIUM.add(address, sign * class_of(bytes) as i32);
    } else if bytes <= CLASS_BYTES_MAX {
        LARGE.add(address, sign * class_of(bytes) as i32);
    }
}

/// The pages to empty, as seen from the thread that made the survey.
#[derive(Debug, Default)]
pub(crate) struct SparsePages {
    /// The address ranges of pages with small blocks, sorted.
    small: Vec<Range<usize>>,
    reclaimable_bytes: usize,
}

impl SparsePages {
    /// Takes time proportional to the number of this thread's pages that have holes.
    ///
    /// The pages of a size class are listed in the order in which new blocks will fill them. The
    /// first pages that can hold all blocks of the class are kept, and the rest are to be emptied.
    /// Each moved block then fills a hole that would otherwise stay, so one sweep is enough, and it
    /// copies no more than it frees.
    pub(crate) fn survey() -> Self {
        let mut small = Vec::new();
        for class in own_pages().chunk_by(|one, next| one.block_size == next.block_size) {
            let mut unplaced: usize = class.iter().map(|page| page.used * page.block_size).sum();
            for page in class {
                if unplaced == 0 && page.used > 0 {
                    small.push(page.blocks.addr()..page.blocks.addr() + page.committed);
                }
                unplaced = unplaced.saturating_sub(page.reserved);
            }
        }
        small.sort_unstable_by_key(|page| page.start);
        let of_small: usize = small.iter().map(Range::len).sum();
        Self { small, reclaimable_bytes: of_small + MEDIUM.free_bytes() + LARGE.free_bytes() }
    }

    /// How much memory would be freed if every block could be moved. Includes parts of pages that
    /// have never been touched, and so are not resident.
    pub(crate) fn reclaimable_bytes(&self) -> usize {
        self.reclaimable_bytes
    }

    /// Whether the block of `bytes` that contains `address` should be moved.
    pub(crate) fn contains(&self, address: usize, bytes: usize) -> bool {
        if bytes > MEDIUM_BYTES_MAX {
            LARGE.is_sparse(address)
        } else if bytes > UNCOUNTED_BYTES_MAX {
            MEDIUM.is_sparse(address)
        } else {
            let next = self.small.partition_point(|page| page.end <= address);
            self.small.get(next).is_some_and(|page| page.contains(&address))
        }
    }
}

// SAFETY: these are the signatures in mimalloc.h. Its crate does not declare them.
unsafe extern "C" {
    fn mi_theap_get_default() -> *mut mi_theap_t;
    fn mi_theap_visit_blocks(
        theap: *const mi_theap_t,
        visit_blocks: bool,
        visitor: mi_block_visit_fun,
        argument: *mut c_void,
    ) -> bool;
}

/// This thread's pages of small blocks, by size class. mimalloc abandons most pages that are full.
fn own_pages() -> Vec<mi_heap_area_t> {
    /// Stops the visit when the vector is full, since growing it would change the page lists.
    // SAFETY: `page` must be valid, and `pages` must be the only pointer in use to the vector.
    unsafe extern "C" fn push(
        _: *const mi_heap_t,
        page: *const mi_heap_area_t,
        _: *mut c_void,
        _: usize,
        pages: *mut c_void,
    ) -> bool {
        // SAFETY: as required above.
        let (page, pages) = unsafe { (*page, &mut *pages.cast::<Vec<mi_heap_area_t>>()) };
        if page.block_size <= UNCOUNTED_BYTES_MAX {
            pages.push(page);
        }
        pages.len() < pages.capacity()
    }
    let mut capacity = 512;
    loop {
        let mut pages = Vec::<mi_heap_area_t>::with_capacity(capacity);
        // SAFETY: only this thread changes its own heap's page lists and their counts, and `push`
        // neither allocates nor frees: it is called only while the vector has room.
        unsafe {
            mi_theap_visit_blocks(
                mi_theap_get_default(),
                false,
                Some(push),
                (&raw mut pages).cast(),
            )
        };
        if pages.len() < pages.capacity() {
            return pages;
        }
        capacity *= 4;
    }
}
