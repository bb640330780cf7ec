//! Detects that the node is about to run out of memory, early enough to refuse commands that need
//! more. Otherwise the OOM killer would end the process and lose its data.

use std::fs::File;
use std::os::unix::fs::FileExt;

use crate::limits::{MEMORY_LOOK_MS, MEMORY_RESERVE_BYTES_MAX, MEMORY_RESERVE_SHARE};
use crate::numbers::Millis;
use crate::sys::page_bytes;

#[derive(Debug)]
pub struct Pressure {
    /// Hysteresis: memory becomes short above `short_above`, and stays so until it falls below the
    /// next threshold.
    short_above: u64,
    enough_below: u64,
    limit: u64,
    /// Bytes in use at the last measurement.
    last_taken: u64,
    /// `/proc/self/statm`.
    file: Option<File>,
    next_look_ms: Millis,
    is_short: bool,
}

impl Pressure {
    /// `limit` is the memory limit of the process. `outstanding` is the most bytes of writes that
    /// it may already have accepted when it starts refusing.
    pub fn new(limit: u64, outstanding: u64) -> Self {
        let reserve = (limit / MEMORY_RESERVE_SHARE).min(MEMORY_RESERVE_BYTES_MAX);
        let short_above = limit.saturating_sub(reserve + outstanding.min(reserve));
        Self {
            short_above,
            enough_below: short_above - reserve.min(short_above) / 4,
            limit,
            last_taken: 0,
            file: File::open("/proc/self/statm").ok(),
            next_look_ms: 0,
            is_short: false,
        }
    }

    /// Measures periodically; returns whether memory is short, but only when that changes.
    pub fn look(&mut self, now_ms: Millis) -> Option<bool> {
        if now_ms < self.next_look_ms {
            return None;
        }
        self.next_look_ms = now_ms + MEMORY_LOOK_MS;
        let taken = self.taken()?;
        self.judge(taken)
    }

    fn judge(&mut self, taken: u64) -> Option<bool> {
        self.last_taken = taken;
        let bound = if self.is_short { self.enough_below } else { self.short_above };
        let is_short = taken > bound;
        (std::mem::replace(&mut self.is_short, is_short) != is_short).then_some(is_short)
    }

    /// Bytes that were left below the limit at the last measurement.
    pub fn headroom(&self) -> usize {
        usize::try_from(self.limit.saturating_sub(self.last_taken)).unwrap_or(usize::MAX)
    }

    pub fn is_short(&self) -> bool {
        self.is_short
    }

    /// Resident bytes, excluding file-backed pages, which the kernel can reclaim by itself.
    pub fn taken(&self) -> Option<u64> {
        let mut buffer = [0; 128];
        let len = self.file.as_ref()?.read_at(&mut buffer, 0).ok()?;
        resident(std::str::from_utf8(&buffer[..len]).ok()?, page_bytes() as u64)
    }
}

/// The first fields are the total size, the resident part and the shared part, in pages.
fn resident(statm: &str, page_bytes: u64) -> Option<u64> {
    let mut pages = statm.split(' ').skip(1).map(str::parse::<u64>);
    let (resident, shared) = (pages.next()?.ok()?, pages.next()?.ok()?);
    Some(resident.saturating_sub(shared) * page_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: u64 = 1 << 20;

    #[test]
    fn memory_is_short_in_time_and_enough_again_after_a_part_is_free() {
        let mut pressure = Pressure::new(400 * MB, 6 * MB);
        let seen = [100, 343, 345, 350, 340, 330, 340, 345].map(|taken| pressure.judge(taken * MB));
        let (short, enough) = (Some(true), Some(false));
        assert_eq!(seen, [None, None, short, None, None, enough, None, short]);
        assert_eq!(pressure.headroom() as u64, 55 * MB);
        let large = Pressure::new(1 << 40, 64 * MB);
        assert!(large.short_above > (1 << 40) - 1200 * MB, "a large machine gives up little");
    }

    #[test]
    fn pages_of_any_size_are_counted() {
        for (page_bytes, is_short) in
            [(4 << 10, None), (16 << 10, Some(true)), (64 << 10, Some(true))]
        {
            let taken = resident("90000 25600 100 7 0 200 0\n", page_bytes).unwrap();
            assert_eq!(taken, 25_500 * page_bytes);
            assert_eq!(Pressure::new(400 * MB, 0).judge(taken), is_short);
        }
        assert_eq!(resident("", 4 << 10), None);
    }

    #[test]
    fn the_page_size_is_that_of_the_kernel() {
        let smaps = std::fs::read_to_string("/proc/self/smaps").unwrap();
        let size = smaps.lines().find_map(|line| line.strip_prefix("KernelPageSize:")).unwrap();
        assert_eq!(size.trim(), format!("{} kB", page_bytes() >> 10));
        let pressure = Pressure::new(1 << 30, 0);
        assert!(pressure.taken().is_some_and(|bytes| bytes > MB / 4));
    }
}
