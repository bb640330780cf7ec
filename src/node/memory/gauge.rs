//! The memory that the process uses, cheap enough to ask for between two commands.
//!
//! The kernel limits resident memory, which takes a system call to read. The allocator knows its
//! live bytes at all times, but not the stacks, the fragmentation or the freed memory that it
//! keeps. The gauge therefore adds the growth in live bytes to the latest resident size.
//! It leaves out [`Spare`] memory.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{LazyLock, Mutex};
use std::time::{Duration, Instant};

use super::ResidentMemory;
use super::rule::timers::SURVEY_MS;
use crate::sys;
use crate::sys::allocator::live_bytes;

/// Resident bytes minus live bytes at the last measurement, wrapping. It can be negative, because a
/// block becomes resident only as it is written.
static OVERHEAD: AtomicU64 = AtomicU64::new(0);

/// The result of the last measurement.
static MEASURED: AtomicU64 = AtomicU64::new(0);

/// The sum of all [`Unfilled`].
static UNFILLED: AtomicU64 = AtomicU64::new(0);

/// The part of a buffer that is certain to be written, and therefore counts as resident already.
#[derive(Default)]
pub(crate) struct Unfilled(u64);

impl Unfilled {
    pub(crate) fn set(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.0, bytes as u64);
        UNFILLED.fetch_add(self.0.wrapping_sub(before), Relaxed);
    }
}

impl Drop for Unfilled {
    fn drop(&mut self) {
        self.set(0);
    }
}

/// The sum of all [`Spare`].
static SPARE: AtomicU64 = AtomicU64::new(0);

/// Memory that counts as free, because its owner frees it before the process runs short.
#[derive(Default)]
pub(crate) struct Spare(u64);

impl Spare {
    pub(crate) fn bytes(&self) -> u64 {
        self.0
    }

    pub(crate) fn set(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.0, bytes as u64);
        SPARE.fetch_add(self.0.wrapping_sub(before), Relaxed);
    }
}

impl Drop for Spare {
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

/// Without `/proc`, the live bytes stand in for it.
pub(super) fn resident() -> u64 {
    static RESIDENT: LazyLock<ResidentMemory> = LazyLock::new(ResidentMemory::of_this_process);
    RESIDENT.bytes().unwrap_or_else(live_bytes)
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

/// Whether the process uses more than `bytes` even without its freed memory. Unlike [`purge`], this
/// has no rate limit, so it is for callers that give up if so.
pub(crate) fn exceeds(bytes: u64) -> bool {
    in_use() > bytes && purge_and_measure() > bytes
}
