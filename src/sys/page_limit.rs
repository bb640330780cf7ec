//! Limits the memory that a forked child takes in addition to its parent's.
//!
//! The resident size does not grow when the kernel copies a shared page, but every copied or new
//! page is a page fault. The child counts its own from a timer signal, because a parent that polled
//! could be descheduled while the child runs on.

use std::sync::OnceLock;
use std::{io, mem, ptr};

use super::{allow_huge_pages, page_bytes, result};

/// A process can fault in about a megabyte in this time.
const INTERVAL: libc::timeval = libc::timeval { tv_sec: 0, tv_usec: 250 };

struct Limit {
    faults: u64,
    before_exit: Box<dyn Fn() + Send + Sync>,
}

static LIMIT: OnceLock<Limit> = OnceLock::new();

/// Makes this process exit once it has touched more than `bytes` since it was forked.
///
/// Precondition: this is a child of [`super::fork`]. `before_exit` runs in a signal handler, so it
/// must not allocate or take a lock.
pub(crate) fn exit_above(
    bytes: u64,
    before_exit: impl Fn() + Send + Sync + 'static,
) -> io::Result<()> {
    // A huge page would count as one fault.
    allow_huge_pages(false);
    let faults = bytes / page_bytes() as u64;
    LIMIT.get_or_init(|| Limit { faults, before_exit: Box::new(before_exit) });
    let timer = libc::itimerval { it_interval: INTERVAL, it_value: INTERVAL };
    // SAFETY: all zeros are a valid action with an empty mask. The pointers are valid during the
    // calls, which accept null for the old values. The handler is async-signal-safe.
    unsafe {
        let mut action: libc::sigaction = mem::zeroed();
        action.sa_sigaction = check as extern "C" fn(libc::c_int) as usize;
        action.sa_flags = libc::SA_RESTART;
        result(libc::sigaddset(&raw mut action.sa_mask, libc::SIGALRM))?;
        result(libc::sigaction(libc::SIGALRM, &raw const action, ptr::null_mut()))?;
        result(libc::sigprocmask(libc::SIG_UNBLOCK, &raw const action.sa_mask, ptr::null_mut()))?;
        result(libc::setitimer(libc::ITIMER_REAL, &raw const timer, ptr::null_mut()))
    }
}

extern "C" fn check(_: libc::c_int) {
    // SAFETY: all zeros are a valid rusage, and getrusage only writes to it.
    let usage = unsafe {
        let mut usage: libc::rusage = mem::zeroed();
        libc::getrusage(libc::RUSAGE_SELF, &raw mut usage);
        usage
    };
    if let Some(limit) = LIMIT.get().filter(|limit| usage.ru_minflt as u64 > limit.faults) {
        (limit.before_exit)();
        // SAFETY: _exit takes a number, and runs none of the parent's exit handlers.
        unsafe { libc::_exit(1) }
    }
}
