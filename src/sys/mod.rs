//! System calls that std lacks, the allocator, and the interfaces to Lua's and zstd's C code.
//!
//! System calls go through rustix where possible. Clocks and randomness go through libc, because
//! the tests and the instruction guard replace them with `LD_PRELOAD`, which rustix bypasses.

pub(crate) mod allocator;
#[cfg(test)]
pub(crate) mod alone;
pub(crate) mod codec;
#[cfg(test)]
pub(crate) mod counting;
pub(crate) mod decoded;
pub(crate) mod lua;
pub(crate) mod page_limit;
mod prefetch;
mod streaming;
pub mod text_file;
mod threads;
pub(crate) mod vector;

use std::env;
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
pub(crate) use rustix::process::Resource;
use rustix::process::{self, Pid, Rlimit, Signal, WaitOptions};
use rustix::thread::{self, MembarrierCommand};

pub(crate) use self::threads::{available_cpus, run_on, spawn};
pub(crate) use prefetch::{prefetch, prefetch_all, prefetch_start};
pub(crate) use streaming::{copy_cold, to_cold_vec};

/// A resource limit of this process: the current (soft) value and the maximum (hard) value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Limit {
    pub(crate) soft: u64,
    pub(crate) hard: u64,
}

fn result(returned: libc::c_int) -> io::Result<()> {
    if returned == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// The size of a page: 4, 16 or 64 KiB, depending on machine and kernel.
pub(crate) fn page_bytes() -> usize {
    // rustix would need prctl or /proc for this, and a sandbox may have neither.
    // SAFETY: sysconf takes a number and touches no memory of ours.
    let bytes = unsafe { libc::sysconf(libc::_SC_PAGESIZE) };
    usize::try_from(bytes).expect("invariant: every system has a page size")
}

pub(crate) fn limit(resource: Resource) -> io::Result<Limit> {
    // rustix assumes that this call cannot fail, but a seccomp filter can refuse it.
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: the pointer is to a live rlimit, which the call fills.
    result(unsafe { libc::getrlimit(resource as _, &mut limit) })?;
    Ok(Limit { soft: limit.rlim_cur, hard: limit.rlim_max })
}

pub(crate) fn set_limit(resource: Resource, limit: Limit) -> io::Result<()> {
    Ok(process::setrlimit(
        resource,
        Rlimit { current: Some(limit.soft), maximum: Some(limit.hard) },
    )?)
}

/// Fills `bytes` with random bytes from the kernel.
pub(crate) fn fill_randomly(bytes: &mut [u8]) -> io::Result<()> {
    let mut rest = bytes;
    while !rest.is_empty() {
        // SAFETY: the pointer is valid for writes of `rest.len()` bytes.
        let filled = unsafe { libc::getrandom(rest.as_mut_ptr().cast(), rest.len(), 0) };
        match usize::try_from(filled) {
            Ok(filled) => rest = &mut rest[filled..],
            Err(_) => return Err(io::Error::last_os_error()),
        }
    }
    Ok(())
}

/// Grows the kernel's file descriptor table to hold `count` descriptors. In a multithreaded
/// process, each doubling of that table stalls the thread that opens a file for milliseconds.
pub(crate) fn reserve_files(count: u16) -> io::Result<()> {
    rustix::io::fcntl_dupfd_cloexec(io::stderr(), count.saturating_sub(1).into())?;
    Ok(())
}

/// The path for re-executing this binary. Falls back to `argv[0]` if `/proc` is not mounted.
pub(crate) fn own_program() -> PathBuf {
    let named = || env::args_os().next().map_or_else(|| "mayfly".into(), PathBuf::from);
    env::current_exe().unwrap_or_else(|_| named())
}

/// Overwrites the command line that `ps` shows. Both strings must have the same length, with NUL
/// bytes between arguments. Does nothing unless `before` matches the current command line.
///
/// # Safety
///
/// No other thread may read the arguments of the process during the call.
pub(crate) unsafe fn overwrite_command_line(before: &[u8], after: &[u8]) {
    // SAFETY: glibc and musl both define this symbol and point it at `argv[0]` before `main` runs.
    unsafe extern "C" {
        static program_invocation_name: *mut u8;
    }
    let arguments: Vec<_> = env::args_os().map(std::ffi::OsString::into_encoded_bytes).collect();
    if arguments.join(&0) != before {
        return;
    }
    // SAFETY: the kernel stores the arguments contiguously in writable memory, so this many bytes
    // are valid starting at `argv[0]`. No other thread reads them.
    let shown = unsafe { std::slice::from_raw_parts_mut(program_invocation_name, before.len()) };
    if shown == before {
        shown.copy_from_slice(after);
    }
}

/// Whether the peer has closed the connection, or at least its sending side.
pub(crate) fn has_hung_up(socket: BorrowedFd<'_>) -> bool {
    poll(&mut [PollFd::new(&socket, PollFlags::RDHUP)], Some(&Timespec::default())) == Ok(1)
}

/// The time since a socket last transmitted data; `None` if the kernel does not say.
pub(crate) fn tcp_send_idle_ms(socket: BorrowedFd<'_>) -> Option<u64> {
    // SAFETY: a tcp_info consists of integers, for which all zeros are valid.
    let mut info: libc::tcp_info = unsafe { std::mem::zeroed() };
    let (fd, mut len) = (socket.as_raw_fd(), size_of_val(&info) as libc::socklen_t);
    // SAFETY: both pointers are valid, and the kernel writes at most `len` bytes.
    let result = unsafe {
        libc::getsockopt(fd, libc::SOL_TCP, libc::TCP_INFO, (&raw mut info).cast(), &raw mut len)
    };
    // Emulated kernels leave most fields at zero.
    (result == 0 && info.tcpi_pmtu > 0).then_some(info.tcpi_last_data_sent.into())
}

/// Returns the whole pages of a vector's spare capacity to the system. They can be resident
/// without having been written, if the allocator has reused them or they are part of a huge page.
pub(crate) fn release_spare_capacity(bytes: &mut Vec<u8>) {
    let (spare, page) = (bytes.spare_capacity_mut(), page_bytes());
    let skipped = spare.as_ptr().align_offset(page).min(spare.len());
    let pages = &mut spare[skipped..];
    let len = pages.len() / page * page;
    // SAFETY: the range is uninitialized memory that the vector owns, so its content may be lost.
    unsafe { libc::madvise(pages.as_mut_ptr().cast(), len, libc::MADV_DONTNEED) };
}

/// Stops or restarts the kernel's tuning of a receive buffer. Returns false before Linux 5.15.
pub(crate) fn lock_receive_buffer(socket: BorrowedFd<'_>, is_locked: bool) -> bool {
    const SO_BUF_LOCK: libc::c_int = 72;
    const SOCK_RCVBUF_LOCK: libc::c_int = 2;
    set_option(socket, libc::SOL_SOCKET, SO_BUF_LOCK, if is_locked { SOCK_RCVBUF_LOCK } else { 0 })
}

/// Sets the largest window that a socket offers, which need not follow a larger SO_RCVBUF.
pub(crate) fn set_window_clamp(socket: BorrowedFd<'_>, bytes: usize) {
    set_option(socket, libc::SOL_TCP, libc::TCP_WINDOW_CLAMP, bytes as libc::c_int);
}

fn set_option(socket: BorrowedFd<'_>, level: i32, name: i32, value: libc::c_int) -> bool {
    let len = size_of_val(&value) as libc::socklen_t;
    // SAFETY: the pointer is valid, and the kernel reads at most `len` bytes.
    unsafe {
        libc::setsockopt(socket.as_raw_fd(), level, name, (&raw const value).cast(), len) == 0
    }
}

/// Registers this process for expedited membarriers. This is instant while the process is
/// single-threaded. If it were left to glommio's first executor, with other threads running, it
/// would take tens of milliseconds.
pub(crate) fn register_membarrier() -> io::Result<()> {
    Ok(thread::membarrier(MembarrierCommand::RegisterPrivateExpedited)?)
}

/// The monotonic clock. This takes a third of the instructions of `Instant::elapsed`.
#[inline]
pub(crate) fn monotonic() -> Duration {
    clock(libc::CLOCK_MONOTONIC)
}

/// The wall clock. A time before 1970 counts as the first second of 1970.
#[inline]
pub(crate) fn since_epoch() -> Duration {
    clock(libc::CLOCK_REALTIME)
}

/// The user and system CPU time of `who`, which is one of libc's `RUSAGE_` constants.
pub(crate) fn cpu_usage(who: libc::c_int) -> [Duration; 2] {
    // SAFETY: all zeros are a valid `rusage`, which stays if the call fails. It writes only there.
    let usage = unsafe {
        let mut usage: libc::rusage = std::mem::zeroed();
        libc::getrusage(who, &raw mut usage);
        usage
    };
    [usage.ru_utime, usage.ru_stime]
        .map(|it| Duration::new(it.tv_sec as u64, it.tv_usec as u32 * 1000))
}

/// The time since boot. It includes the time that the machine was suspended, unless a sandbox
/// provides only the monotonic clock.
pub(crate) fn since_boot() -> Duration {
    match clock(libc::CLOCK_BOOTTIME) {
        Duration::ZERO => monotonic(),
        time => time,
    }
}

/// The total time that the machine has been suspended since boot, which the monotonic clock does
/// not count. 0 if unknown.
pub(crate) fn suspended() -> Duration {
    // Read in this order, a delay between the two calls underestimates the result, and the next
    // call corrects it.
    let (since_boot, awake) = (clock(libc::CLOCK_BOOTTIME), monotonic());
    since_boot.saturating_sub(awake)
}

/// A thread's CPU-time clock, which other threads can read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CpuClock(libc::clockid_t);

impl CpuClock {
    /// The calling thread's clock.
    pub(crate) fn of_this_thread() -> io::Result<Self> {
        let mut id = 0;
        // SAFETY: the thread is the calling one, and the pointer is to a live number.
        match unsafe { libc::pthread_getcpuclockid(libc::pthread_self(), &mut id) } {
            0 if !clock(id).is_zero() => Ok(Self(id)),
            0 => Err(io::ErrorKind::Unsupported.into()),
            error => Err(io::Error::from_raw_os_error(error)),
        }
    }

    /// The CPU time used so far, or 0 once the thread has exited.
    pub(crate) fn now(self) -> Duration {
        clock(self.0)
    }

    /// Blocks another thread until the clock shows `time`. It returns early on a signal, or if the
    /// kernel lacks CPU timers.
    pub(crate) fn sleep_until(self, time: Duration) {
        let time =
            libc::timespec { tv_sec: time.as_secs() as _, tv_nsec: time.subsec_nanos() as _ };
        // SAFETY: the time is live and only read, and an absolute sleep reports no remainder.
        unsafe { libc::clock_nanosleep(self.0, libc::TIMER_ABSTIME, &time, std::ptr::null_mut()) };
    }
}

#[inline]
fn clock(id: libc::clockid_t) -> Duration {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the pointer is to a live timespec, which the call fills. On failure it stays zero.
    unsafe { libc::clock_gettime(id, &mut time) };
    Duration::new(time.tv_sec.max(0) as u64, time.tv_nsec as u32)
}

/// Makes the kernel kill this process when the thread that started it ends.
pub(crate) fn die_with_parent() -> io::Result<()> {
    Ok(process::set_parent_process_death_signal(Some(Signal::KILL))?)
}

/// A forked child process. Dropping it kills and reaps the child.
pub(crate) struct Forked(Pid);

/// Runs `work` in a forked child, which has only the calling thread and exits when `work` returns.
/// The child may run on all CPUs of this process.
///
/// # Safety
///
/// `work` must not use data that another thread may be changing at the time of the fork.
/// It must not take any lock that other threads use, since that lock may be held forever in the
/// child. Allocating is safe because the allocator uses thread-local pages.
pub(crate) unsafe fn fork(work: impl FnOnce()) -> io::Result<Forked> {
    // In the child, the main thread is the copy of the calling one.
    let cpus = available_cpus();
    // SAFETY: the child has a private copy of the memory. It never returns from this function, so
    // it neither runs the event loop nor drops anything that the parent owns in the kernel.
    match unsafe { libc::fork() } {
        -1 => Err(io::Error::last_os_error()),
        0 => {
            // These are best effort. The child is expected to crash, so it needs no core dump.
            let _ = cpus.and_then(|cpus| run_on(&cpus));
            let _ = die_with_parent();
            let _ = set_limit(Resource::Core, Limit { soft: 0, hard: 0 });
            let ended = std::panic::catch_unwind(std::panic::AssertUnwindSafe(work));
            // SAFETY: _exit takes a number, and runs none of the parent's exit handlers.
            unsafe { libc::_exit(i32::from(ended.is_err())) }
        }
        pid => Ok(Forked(child_pid(pid))),
    }
}

impl Drop for Forked {
    fn drop(&mut self) {
        // The child has not been reaped, so its pid cannot have been reused.
        let _ = process::kill_process(self.0, Signal::KILL);
        let _ = process::waitpid(Some(self.0), WaitOptions::empty());
    }
}

/// Sends SIGINT to a process.
///
/// Precondition: `pid` is a child of this process that has not been reaped, so the pid cannot have
/// been reused.
pub(crate) fn interrupt(pid: u32) -> io::Result<()> {
    Ok(process::kill_process(child_pid(pid.cast_signed()), Signal::INT)?)
}

/// Whether this process ignores a signal, as it does with SIGHUP under `nohup`.
pub(crate) fn ignores(signal: libc::c_int) -> bool {
    // SAFETY: all zeros are a valid `sigaction`, and without a new action the call only fills it.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        libc::sigaction(signal, std::ptr::null(), &raw mut action) == 0
            && action.sa_sigaction == libc::SIG_IGN
    }
}

/// Like [`interrupt`], with SIGTERM.
pub(crate) fn terminate(pid: u32) -> io::Result<()> {
    Ok(process::kill_process(child_pid(pid.cast_signed()), Signal::TERM)?)
}

fn child_pid(pid: i32) -> Pid {
    Pid::from_raw(pid.max(0)).expect("invariant: process ids are positive")
}

/// The id of mimalloc's purge delay option, which its crate does not export.
const MI_OPTION_PURGE_DELAY: libmimalloc_sys::mi_option_t = 15;

/// How long the allocator keeps freed memory, in milliseconds.
const FREED_MEMORY_KEPT_MS: libc::c_long = 10_000;

/// Makes the allocator keep freed memory for longer than its default of one second. A log that is
/// constantly filled and compacted would soon need that memory again, and the kernel would have to
/// zero it each time. [`give_memory_back`] ignores this delay.
pub(crate) fn keep_freed_memory() {
    // SAFETY: mi_option_set stores a number, and may be called at any time by any thread.
    unsafe { libmimalloc_sys::mi_option_set(MI_OPTION_PURGE_DELAY, FREED_MEMORY_KEPT_MS) }
}

/// Makes the allocator return free memory to the system. This walks over the pages of the calling
/// thread, which takes some milliseconds for gigabytes of small allocations.
pub(crate) fn give_memory_back() {
    // SAFETY: mi_collect may be called at any time by any thread; it moves nothing that is in use.
    unsafe { libmimalloc_sys::mi_collect(true) }
}

/// Allows or forbids new transparent huge pages in this process, unless they were already off
/// before the first call. The kernel's own setting applies as well.
pub(crate) fn allow_huge_pages(is_allowed: bool) {
    static WERE_OFF: LazyLock<bool> = LazyLock::new(are_huge_pages_off);
    if !*WERE_OFF && are_huge_pages_off() == is_allowed {
        // If this fails, nothing changes.
        let _ = thread::disable_transparent_huge_pages(!is_allowed);
    }
}

fn are_huge_pages_off() -> bool {
    thread::transparent_huge_pages_are_disabled().unwrap_or(true)
}

#[test]
fn a_threads_cpu_clock_advances_while_it_runs() {
    let (sender, receiver) = std::sync::mpsc::channel();
    let worker = std::thread::spawn(move || {
        let clock = CpuClock::of_this_thread().unwrap();
        sender.send(clock).unwrap();
        while clock.now() < Duration::from_millis(5) {}
    });
    let clock = receiver.recv().unwrap();
    worker.join().unwrap();
    assert_eq!(clock.now(), Duration::ZERO, "it has ended");
}

#[test]
fn the_allocator_takes_the_setting() {
    keep_freed_memory();
    // SAFETY: mi_option_get returns a number, and may be called at any time by any thread.
    let kept = unsafe { libmimalloc_sys::mi_option_get(MI_OPTION_PURGE_DELAY) };
    assert_eq!(kept, FREED_MEMORY_KEPT_MS);
    // SAFETY: as above. The next option has a different default, which confirms that our id is
    // right.
    let numa_nodes =
        unsafe { libmimalloc_sys::mi_option_get(libmimalloc_sys::mi_option_use_numa_nodes) };
    assert_eq!(
        (numa_nodes, MI_OPTION_PURGE_DELAY + 1),
        (0, libmimalloc_sys::mi_option_use_numa_nodes)
    );
}
