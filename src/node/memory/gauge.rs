//! The memory that the process uses, cheap enough to ask for between two commands.
//!
//! The kernel limits resident memory, which takes a system call to read. The allocator knows its
//! live bytes at all times, but not the stacks, the fragmentation or the freed memory that it
//! keeps. The gauge therefore adds the growth in live bytes to the latest resident size.
//! It leaves out [`Spare`] memory.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{LazyLock, Mutex};
use std::time::{Duration, Instant};

use super::rule::timers::SURVEY_MS;
use crate::sys;
use crate::sys::allocator::live_bytes;

/// Resident bytes minus live bytes at the last measurement, wrapping. It can be negative, because a
/// block becomes resident only as it is written.
static OVERHEAD: AtomicU64 = AtomicU64::new(0);

/// The result of the last measurement.
static MEASURED: AtomicU64 = AtomicU64::new(0);

static UNFILLED: AtomicU64 = AtomicU64::new(0);
static SPARE: AtomicU64 = AtomicU64::new(0);

/// The part of a buffer that is certain to be written, and therefore counts as resident already.
pub(crate) type Unfilled = Correction<false>;

/// Memory that counts as free, because its owner frees it before the process runs short.
pub(crate) type Spare = Correction<true>;

/// Bytes that count towards [`SPARE`] or [`UNFILLED`] until it is dropped.
#[derive(Default)]
pub(crate) struct Correction<const IS_SPARE: bool>(u64);

impl<const IS_SPARE: bool> Correction<IS_SPARE> {
    pub(crate) fn bytes(&self) -> u64 {
        self.0
    }

    pub(crate) fn set(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.0, bytes as u64);
        let total = if IS_SPARE { &SPARE } else { &UNFILLED };
        total.fetch_add(self.0.wrapping_sub(before), Relaxed);
    }
}

impl<const IS_SPARE: bool> Drop for Correction<IS_SPARE> {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[inline]
pub(crate) fn spare_bytes() -> u64 {
    SPARE.load(Relaxed)
}

/// The live bytes that are not spare.
#[inline]
pub(crate) fn needed_bytes() -> u64 {
    live_bytes().saturating_sub(spare_bytes())
}

#[inline]
pub(crate) fn in_use() -> u64 {
    let with_spare = live_bytes().wrapping_add(OVERHEAD.load(Relaxed));
    (with_spare.wrapping_sub(spare_bytes()) as i64).max(0) as u64
}

/// Like [`in_use`], but assumes that what was freed since the last measurement is still resident.
#[inline]
pub(crate) fn with_freed() -> u64 {
    in_use().max(MEASURED.load(Relaxed))
}

/// The anonymous resident memory. Pages that are backed by files do not count, since the kernel can
/// reclaim them. Without `/proc`, the live bytes stand in for it.
pub(crate) fn resident() -> u64 {
    static STATM: LazyLock<Option<File>> = LazyLock::new(|| File::open("/proc/self/statm").ok());
    let mut buffer = [0; 128];
    let len = STATM.as_ref().and_then(|it| it.read_at(&mut buffer, 0).ok()).unwrap_or(0);
    parse_statm(&buffer[..len], sys::page_bytes() as u64).unwrap_or_else(live_bytes)
}

/// The first three fields are the total, resident and shared size, in pages.
fn parse_statm(statm: &[u8], page_bytes: u64) -> Option<u64> {
    let mut pages = std::str::from_utf8(statm).ok()?.split(' ').skip(1).map(str::parse::<u64>);
    let (resident, shared) = (pages.next()?.ok()?, pages.next()?.ok()?);
    Some(resident.saturating_sub(shared) * page_bytes)
}

/// Reads the resident size, and corrects the gauge by it.
pub(crate) fn measure() -> u64 {
    let (live, in_use) = (live_bytes(), resident() + UNFILLED.load(Relaxed));
    OVERHEAD.store(in_use.wrapping_sub(live), Relaxed);
    let measured = in_use.saturating_sub(spare_bytes());
    MEASURED.store(measured, Relaxed);
    measured
}

/// Returns freed memory to the system, and then measures. This can take milliseconds.
#[cold]
pub(crate) fn purge_and_measure() -> u64 {
    sys::give_memory_back();
    measure()
}

/// Calls [`purge_and_measure`], unless this function has just done so. Returns whether it did.
#[cold]
pub(crate) fn purge() -> bool {
    static LAST: Mutex<Option<Instant>> = Mutex::new(None);
    let Ok(mut last) = LAST.try_lock() else { return false };
    let is_due = last.is_none_or(|last| last.elapsed() >= Duration::from_millis(SURVEY_MS));
    if is_due {
        purge_and_measure();
        *last = Some(Instant::now());
    }
    is_due
}

#[test]
fn pages_of_any_size_are_counted() {
    for page_bytes in [4 << 10, 16 << 10, 64 << 10] {
        let bytes = parse_statm(b"90000 25600 100 7 0 200 0\n", page_bytes);
        assert_eq!(bytes, Some(25_500 * page_bytes));
    }
    assert_eq!(parse_statm(b"", 4 << 10), None);
}

#[test]
fn the_page_size_is_that_of_the_kernel() {
    let smaps = std::fs::read_to_string("/proc/self/smaps").unwrap();
    let size = smaps.lines().find_map(|line| line.strip_prefix("KernelPageSize:")).unwrap();
    assert_eq!(size.trim(), format!("{} kB", sys::page_bytes() >> 10));
    let statm = std::fs::read("/proc/self/statm").unwrap();
    assert!(parse_statm(&statm, sys::page_bytes() as u64).is_some_and(|bytes| bytes > 256 << 10));
}
