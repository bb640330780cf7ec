//! The resource usage of this process.

use std::fs;
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{LazyLock, OnceLock};

use crate::sys::cpu_usage;

/// USER_HZ, the unit of times in `/proc`. It is part of the kernel's ABI and independent of the
/// real tick rate.
const TICKS_PER_SECOND: f64 = 100.0;

/// Sizes in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Memory {
    pub(crate) resident: u64,
    pub(crate) resident_peak: u64,
    pub(crate) system: u64,
}

/// Seconds of CPU time, of one thread or of all.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct CpuSeconds {
    pub(crate) user: f64,
    pub(crate) system: f64,
    /// CPU time of child processes that have exited.
    pub(crate) children_user: f64,
    pub(crate) children_system: f64,
}

/// Reads the memory usage. An unreadable value is reported as 0, so that INFO never fails.
pub(crate) fn memory() -> Memory {
    static SYSTEM: OnceLock<u64> = OnceLock::new();
    let status = status().unwrap_or_default();
    // A failure is not cached, since the process may only be out of file descriptors.
    if SYSTEM.get().is_none()
        && let Ok(meminfo) = read("/proc/meminfo")
    {
        SYSTEM.get_or_init(|| kilobytes(&meminfo, "MemTotal:"));
    }
    Memory {
        resident: kilobytes(&status, "VmRSS:"),
        resident_peak: kilobytes(&status, "VmHWM:"),
        system: SYSTEM.get().copied().unwrap_or(0),
    }
}

/// Keeps the file open, since INFO reads it each time.
fn status() -> io::Result<String> {
    static FILE: OnceLock<fs::File> = OnceLock::new();
    let file = match FILE.get() {
        Some(file) => file,
        None => fs::File::open("/proc/self/status").map(|file| FILE.get_or_init(|| file))?,
    };
    // Only a single read from the start is consistent, since other threads share the file.
    let mut bytes = vec![0; 4096];
    loop {
        let len = file.read_at(&mut bytes, 0)?;
        if len < bytes.len() {
            bytes.truncate(len);
            return String::from_utf8(bytes).map_err(io::Error::other);
        }
        bytes.resize(2 * len, 0);
    }
}

/// Files in `/proc` report no size, so `fs::read_to_string` would read them in many small steps.
fn read(path: &str) -> io::Result<String> {
    let mut text = String::with_capacity(4096);
    fs::File::open(path)?.take(u64::MAX).read_to_string(&mut text).map(|_| text)
}

fn kilobytes(text: &str, name: &str) -> u64 {
    let start = memchr::memmem::find(text.as_bytes(), name.as_bytes());
    let number = start.and_then(|at| text[at + name.len()..].split_ascii_whitespace().next());
    number.and_then(|number| number.parse::<u64>().ok()).unwrap_or(0) * 1024
}

pub(crate) fn cpu_seconds() -> CpuSeconds {
    cpu_seconds_of(libc::RUSAGE_SELF)
}

/// The CPU time of the calling thread alone.
pub(crate) fn thread_cpu_seconds() -> CpuSeconds {
    cpu_seconds_of(libc::RUSAGE_THREAD)
}

/// Like [`thread_cpu_seconds`], but saves the system call for the child processes.
pub(crate) fn own_thread_cpu_seconds() -> CpuSeconds {
    let [user, system] = cpu_usage(libc::RUSAGE_THREAD).map(|time| time.as_secs_f64());
    CpuSeconds { user, system, ..CpuSeconds::default() }
}

fn cpu_seconds_of(who: libc::c_int) -> CpuSeconds {
    let [[user, system], [children_user, children_system]] =
        [who, libc::RUSAGE_CHILDREN].map(|who| cpu_usage(who).map(|time| time.as_secs_f64()));
    CpuSeconds { user, system, children_user, children_system }
}

/// The file from which other threads can read the CPU time of the calling one.
pub(crate) fn thread_stat() -> PathBuf {
    fs::canonicalize("/proc/thread-self/stat").unwrap_or_default()
}

pub(crate) fn cpu_seconds_at(stat: &Path) -> CpuSeconds {
    parse_cpu_seconds(&fs::read_to_string(stat).unwrap_or_default())
}

/// The second field, the command name, can contain any character, so fields are counted from its
/// closing parenthesis.
fn parse_cpu_seconds(stat: &str) -> CpuSeconds {
    let fields = stat.rsplit_once(')').map_or("", |(_, fields)| fields);
    let seconds = |position: usize| {
        let ticks = fields.split_whitespace().nth(position).and_then(|field| field.parse().ok());
        ticks.unwrap_or(0.0) / TICKS_PER_SECOND
    };
    // utime, stime, cutime and cstime are fields 14 to 17 of the line, and 12 to 15 from here.
    CpuSeconds {
        user: seconds(11),
        system: seconds(12),
        children_user: seconds(13),
        children_system: seconds(14),
    }
}

/// Name and release of the kernel, and the architecture.
pub(crate) fn operating_system() -> String {
    static RELEASE: LazyLock<String> =
        LazyLock::new(|| read("/proc/sys/kernel/osrelease").unwrap_or_default());
    format!("Linux {} {}", RELEASE.trim(), std::env::consts::ARCH)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_time_is_found_behind_any_process_name() {
        let stat = "7 (a) b (c) R 1 2 3 4 5 6 7 8 9 10 250 50 30 10 20";
        let cpu = parse_cpu_seconds(stat);
        assert_eq!((cpu.user, cpu.system), (2.5, 0.5));
        assert_eq!((cpu.children_user, cpu.children_system), (0.3, 0.1));
        let cpu = parse_cpu_seconds("");
        assert_eq!((cpu.user, cpu.system), (0.0, 0.0));
    }

    #[test]
    fn memory_is_read_in_bytes() {
        assert_eq!(kilobytes("VmPeak:\t 5 kB\nVmRSS:\t  12 kB\n", "VmRSS:"), 12 * 1024);
        assert_eq!(kilobytes("", "VmRSS:"), 0);
        let memory = memory();
        assert!(memory.resident > 0 && memory.resident <= memory.resident_peak);
        assert!(memory.system > memory.resident);
    }
}
