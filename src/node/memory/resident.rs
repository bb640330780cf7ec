//! Reads how much anonymous memory a process has resident. Pages that are backed by files do not
//! count, since the kernel can reclaim them.

use std::fs::File;
use std::os::unix::fs::FileExt;

use crate::sys::page_bytes;

/// An open `/proc/<pid>/statm`, which is cheap to read repeatedly.
#[derive(Debug)]
pub(crate) struct ResidentMemory(Option<File>);

impl ResidentMemory {
    pub(crate) fn of_this_process() -> Self {
        Self(File::open("/proc/self/statm").ok())
    }

    /// `None` if `/proc` is not mounted.
    pub(crate) fn bytes(&self) -> Option<u64> {
        let mut buffer = [0; 128];
        let len = self.0.as_ref()?.read_at(&mut buffer, 0).ok()?;
        parse(std::str::from_utf8(&buffer[..len]).ok()?, page_bytes() as u64)
    }
}

/// The first three fields are the total, resident and shared size, in pages.
fn parse(statm: &str, page_bytes: u64) -> Option<u64> {
    let mut pages = statm.split(' ').skip(1).map(str::parse::<u64>);
    let (resident, shared) = (pages.next()?.ok()?, pages.next()?.ok()?);
    Some(resident.saturating_sub(shared) * page_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_of_any_size_are_counted() {
        for page_bytes in [4 << 10, 16 << 10, 64 << 10] {
            let bytes = parse("90000 25600 100 7 0 200 0\n", page_bytes);
            assert_eq!(bytes, Some(25_500 * page_bytes));
        }
        assert_eq!(parse("", 4 << 10), None);
    }

    #[test]
    fn the_page_size_is_that_of_the_kernel() {
        let smaps = std::fs::read_to_string("/proc/self/smaps").unwrap();
        let size = smaps.lines().find_map(|line| line.strip_prefix("KernelPageSize:")).unwrap();
        assert_eq!(size.trim(), format!("{} kB", page_bytes() >> 10));
        assert!(ResidentMemory::of_this_process().bytes().is_some_and(|bytes| bytes > 256 << 10));
    }
}
