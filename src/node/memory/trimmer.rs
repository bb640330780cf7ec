//! Keeps memory that the allocator does not use from being resident: decides when to purge it, and
//! when the process may have transparent huge pages.
//!
//! **Purging.** The allocator keeps freed memory for ten seconds, and does not reuse a page of
//! small blocks for large ones. A cache whose value sizes shift would hold both, so it purges every
//! second while it is well above `maxmemory`.
//!
//! **Huge pages.** mimalloc asks for them, and they save up to a tenth of the CPU time of a write.
//! But about ten of them are only partly used, and khugepaged refills purged memory around any
//! block that is still live, without the allocator knowing. So they are turned off while there is
//! little data, for a small `maxmemory` or memory limit, and while the process is well below its
//! peak size. Huge pages that it already has stay.

use std::fs;
use std::sync::LazyLock;

use super::rule::timers::SLOW_MS;
use crate::numbers::Millis;

/// 2 MiB on x86-64, but up to 512 MiB on arm64.
pub(crate) static HUGE_PAGE_BYTES: LazyLock<usize> = LazyLock::new(|| {
    let text = fs::read_to_string("/sys/kernel/mm/transparent_hugepage/hpage_pmd_size");
    text.ok().and_then(|it| it.trim().parse().ok()).unwrap_or(2 << 20)
});

/// Below these sizes, in huge pages, the partly used ones are too large a part of the total.
const DATA_PAGES_MIN: usize = 16;
const MAXMEMORY_PAGES_MIN: usize = 128;
const LIMIT_PAGES_MIN: usize = 256;

/// With less data than this, hardly any blocks are live, so earlier peaks no longer matter.
const EMPTY_BYTES: usize = 1 << 20;

/// The sizes of a node at one moment, in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sizes {
    pub(crate) resident: usize,
    pub(crate) data: usize,
    /// `maxmemory`, or the bound that a cache without one derives from the memory limits.
    pub(crate) maxmemory: Option<usize>,
}

#[derive(Debug, Default)]
pub(crate) struct Trimmer {
    next_purge_ms: Millis,
    resident_peak: usize,
}

impl Trimmer {
    pub(crate) fn should_purge(&mut self, sizes: Sizes, now_ms: Millis) -> bool {
        let is_large = sizes.maxmemory.is_some_and(|bytes| sizes.resident > with_margin(bytes));
        let is_due = is_large && now_ms >= self.next_purge_ms;
        if is_due {
            self.next_purge_ms = now_ms + SLOW_MS;
        }
        is_due
    }

    pub(crate) fn allows_huge_pages(
        &mut self,
        sizes: Sizes,
        limit: usize,
        page_bytes: usize,
    ) -> bool {
        let earlier_peak = if sizes.data < EMPTY_BYTES { 0 } else { self.resident_peak };
        self.resident_peak = earlier_peak.max(sizes.resident);
        sizes.data >= DATA_PAGES_MIN * page_bytes
            && sizes.maxmemory.is_none_or(|bytes| bytes >= MAXMEMORY_PAGES_MIN * page_bytes)
            && limit >= LIMIT_PAGES_MIN * page_bytes
            && self.resident_peak <= with_margin(sizes.resident)
    }
}

/// Adds what the log and buffers of a busy node take and release.
fn with_margin(bytes: usize) -> usize {
    bytes.saturating_add(bytes / 16 + (24 << 20))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sizes(resident: usize, data: usize, maxmemory: Option<usize>) -> Sizes {
        Sizes {
            resident: resident << 20,
            data: data << 20,
            maxmemory: maxmemory.map(|it| it << 20),
        }
    }

    #[test]
    fn a_node_purges_once_a_second_while_it_is_well_above_maxmemory() {
        let mut trimmer = Trimmer::default();
        let looks = [(0, 190), (100, 200), (1099, 200), (1100, 200), (5000, 190)];
        let purges = looks.map(|(ms, size)| trimmer.should_purge(sizes(size, 160, Some(160)), ms));
        assert_eq!(purges, [false, true, false, true, false]);
        assert!(!trimmer.should_purge(sizes(900, 160, None), 9000));
    }

    #[test]
    fn huge_pages_are_off_for_a_small_cache_and_while_the_heap_has_holes() {
        let mut trimmer = Trimmer::default();
        for (data, maxmemory, limit, page, is_allowed) in [
            (50, 256, 512, 2, true),
            (10, 256, 512, 2, false),
            (50, 100, 512, 2, false),
            (50, 256, 400, 2, false),
            (500, 2000, 4000, 512, false),
        ] {
            let sizes = sizes(data, data, Some(maxmemory));
            assert_eq!(
                Trimmer::default().allows_huge_pages(sizes, limit << 20, page << 20),
                is_allowed
            );
        }
        for (resident, data, is_allowed) in [
            (1000, 950, true),
            (950, 900, true),
            (300, 250, false),
            (600, 550, false),
            (990, 950, true),
            (300, 250, false),
            // After FLUSHALL.
            (40, 0, false),
            (300, 250, true),
        ] {
            assert_eq!(
                trimmer.allows_huge_pages(sizes(resident, data, None), 4 << 30, 2 << 20),
                is_allowed
            );
        }
    }
}
