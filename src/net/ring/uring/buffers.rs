//! The receive buffers of a ring. When bytes arrive, the kernel picks a buffer for them.
//!
//! This module owns the provided-buffer ring that is shared with the kernel, and the buffers'
//! memory. A buffer in use is either published to the kernel or lent to one completion. Dropping
//! its [`Loan`] publishes it again.

use std::alloc::{Layout, alloc, alloc_zeroed, dealloc, handle_alloc_error};
use std::cell::Cell;
use std::io;
use std::ptr::NonNull;
use std::slice;
use std::sync::atomic::{AtomicU16, Ordering};

use io_uring::Submitter;
use io_uring::types::BufRingEntry;

use crate::net::ring::BufferShape;
use crate::sys::page_bytes;

/// The buffer group id used by receives. A ring has only one group.
pub(super) const BUFFER_GROUP: u16 = 0;

/// Padding between buffers. With a power-of-two stride, the first cache lines of all buffers would
/// map to the same few cache sets, and short requests use only those lines.
const STAGGER_BYTES: usize = 192;

/// A ring uses this many buffers, plus one for each connection.
const SPARE_BUFFERS: usize = 96;

/// Invariant: `entries` and `memory` point to the two allocations made in `new`, which live until
/// this is dropped. The first `count` entries belong to the kernel, except for the one at `tail`.
pub(super) struct Buffers {
    entries: NonNull<BufRingEntry>,
    memory: NonNull<u8>,
    shape: BufferShape,
    tail: Cell<u16>,
    /// Buffers with this id or higher have never been published.
    in_use: u16,
}

impl Buffers {
    pub(super) fn new(shape: BufferShape) -> Self {
        assert!(shape.count.is_power_of_two() && shape.count <= 1 << 15 && shape.bytes > 0);
        let (entries, memory) = (Self::entries_layout(shape), Self::memory_layout(shape));
        // Zeroing the buffers would make all of them resident, although most are never used.
        // SAFETY: neither layout has size 0, since count and bytes are positive.
        let blocks = unsafe { (alloc_zeroed(entries), alloc(memory)) };
        let mut buffers = Self {
            entries: NonNull::new(blocks.0).unwrap_or_else(|| handle_alloc_error(entries)).cast(),
            memory: NonNull::new(blocks.1).unwrap_or_else(|| handle_alloc_error(memory)),
            shape,
            tail: Cell::new(0),
            in_use: 0,
        };
        buffers.provide_for(0);
        buffers
    }

    /// Publishes more buffers if needed for this many connections. The kernel cycles through all
    /// published buffers, so using fewer improves the cache hit rate.
    pub(super) fn provide_for(&mut self, connections: usize) {
        while usize::from(self.in_use) < (SPARE_BUFFERS + connections).min(self.shape.count.into())
        {
            self.give_back(self.in_use);
            self.in_use += 1;
        }
    }

    /// Registers the buffers with the kernel.
    ///
    /// # Safety
    /// These buffers must outlive the ring of `submitter` and every receive on it.
    pub(super) unsafe fn register(&self, submitter: &Submitter<'_>) -> io::Result<()> {
        // SAFETY: the entries are `count` valid, page-aligned slots of a live allocation, and the
        // caller keeps them so for as long as the ring uses them.
        unsafe {
            submitter.register_buf_ring_with_flags(
                self.entries.as_ptr() as u64,
                self.shape.count,
                BUFFER_GROUP,
                0,
            )
        }
    }

    /// Borrows the buffer that a completion refers to.
    ///
    /// # Safety
    /// `id` must come from a receive completion on this group, and must be lent only once per
    /// completion.
    pub(super) unsafe fn lend(&self, id: u16) -> Loan<'_> {
        assert!(id < self.shape.count);
        Loan { buffers: self, id }
    }

    /// Publishes a buffer to the kernel.
    fn give_back(&self, id: u16) {
        let tail = self.tail.get();
        let slot = usize::from(tail & (self.shape.count - 1));
        // SAFETY: `slot` is below `count`, so the entry is within the allocation. The kernel reads
        // only entries below the published tail, and this one is published after it is written.
        // There are at most `count` buffers, so the kernel has no unread entry in this slot.
        unsafe {
            let entry = &mut *self.entries.as_ptr().add(slot);
            entry.set_addr(self.address(id) as u64);
            entry.set_len(self.shape.bytes);
            entry.set_bid(id);
        }
        self.tail.set(tail.wrapping_add(1));
        // SAFETY: the tail is in the first entry of the live allocation, aligned for a u16, and
        // both sides access it atomically. The release makes the entry visible before the tail.
        unsafe {
            let shared = BufRingEntry::tail(self.entries.as_ptr()).cast_mut();
            AtomicU16::from_ptr(shared).store(tail.wrapping_add(1), Ordering::Release);
        }
    }

    fn address(&self, id: u16) -> *mut u8 {
        let offset = usize::from(id) * (self.shape.bytes as usize + STAGGER_BYTES);
        // SAFETY: `id` is below `count`, so the offset stays inside the allocation.
        unsafe { self.memory.as_ptr().add(offset) }
    }

    fn entries_layout(shape: BufferShape) -> Layout {
        // The kernel requires the buffer ring to begin on a page boundary.
        let bytes = usize::from(shape.count) * size_of::<BufRingEntry>();
        Layout::from_size_align(bytes, page_bytes())
            .expect("invariant: 32768 entries of 16 bytes are a valid layout")
    }

    fn memory_layout(shape: BufferShape) -> Layout {
        let each = shape.bytes as usize + STAGGER_BYTES;
        Layout::from_size_align(usize::from(shape.count) * each, page_bytes())
            .expect("invariant: 32768 buffers of a u32 length are a valid layout")
    }
}

impl Drop for Buffers {
    fn drop(&mut self) {
        // SAFETY: both were allocated in `new` with these layouts and are freed only here. The ring
        // drops its buffers only when no receive is in flight.
        unsafe {
            dealloc(self.entries.as_ptr().cast(), Self::entries_layout(self.shape));
            dealloc(self.memory.as_ptr(), Self::memory_layout(self.shape));
        }
    }
}

/// A buffer filled by the kernel. Dropping the loan publishes the buffer again.
pub(super) struct Loan<'a> {
    buffers: &'a Buffers,
    id: u16,
}

impl Loan<'_> {
    pub(super) fn capacity(&self) -> usize {
        self.buffers.shape.bytes as usize
    }

    /// The bytes that were received.
    ///
    /// # Safety
    /// `len` must be the result of the completion that lent this buffer.
    pub(super) unsafe fn bytes(&self, len: usize) -> &[u8] {
        assert!(len <= self.capacity());
        // SAFETY: the kernel has initialised `len` bytes, and does not write to the buffer while it
        // is lent.
        unsafe { slice::from_raw_parts(self.buffers.address(self.id), len) }
    }
}

impl Drop for Loan<'_> {
    fn drop(&mut self) {
        self.buffers.give_back(self.id);
    }
}

#[test]
fn more_connections_get_more_buffers_up_to_all() {
    let mut buffers = Buffers::new(BufferShape { count: 256, bytes: 64 });
    for (connections, published) in [(0, 96), (50, 146), (10, 146), (100_000, 256)] {
        buffers.provide_for(connections);
        assert_eq!(buffers.tail.get(), published);
    }
}
