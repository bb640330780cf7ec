//! CPU affinity, and starting helper threads without it.
//!
//! Linux gives a new thread or process the affinity of the thread that starts it. A helper that a
//! pinned core starts would therefore compete with that core for its one CPU.

use std::io;
use std::mem;
use std::thread::{self, JoinHandle};

use super::result;

/// The CPUs this process may run on, in ascending order. These are the main thread's, which is
/// never pinned.
pub fn available_cpus() -> io::Result<Vec<usize>> {
    affinity(std::process::id().cast_signed())
}

/// `thread` is a thread id, or 0 for the calling thread.
fn affinity(thread: libc::pid_t) -> io::Result<Vec<usize>> {
    // SAFETY: a cpu_set_t is a plain array of bits, for which all zeroes is the empty set.
    let mut set: libc::cpu_set_t = unsafe { mem::zeroed() };
    // SAFETY: the pointer is to a live set of the given size.
    result(unsafe { libc::sched_getaffinity(thread, mem::size_of_val(&set), &mut set) })?;
    let cpus = 0..libc::CPU_SETSIZE as usize;
    // SAFETY: every CPU number is below CPU_SETSIZE, the size of the set.
    Ok(cpus.filter(|cpu| unsafe { libc::CPU_ISSET(*cpu, &set) }).collect())
}

/// Restricts the calling thread to these CPUs.
pub fn run_on(cpus: &[usize]) -> io::Result<()> {
    // SAFETY: a cpu_set_t is a plain array of bits, for which all zeroes is the empty set.
    let mut set: libc::cpu_set_t = unsafe { mem::zeroed() };
    for cpu in cpus {
        assert!(*cpu < libc::CPU_SETSIZE as usize);
        // SAFETY: the number is below CPU_SETSIZE, the size of the set.
        unsafe { libc::CPU_SET(*cpu, &mut set) }
    }
    // SAFETY: the pointer is to a live set of the given size. Pid 0 means the calling thread.
    result(unsafe { libc::sched_setaffinity(0, mem::size_of_val(&set), &set) })
}

/// Starts a helper thread, which may run on all CPUs of the process.
pub fn spawn<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<JoinHandle<T>> {
    thread::Builder::new().name(name.to_owned()).spawn(|| {
        let outcome = unpinned(work);
        super::allocator::live::publish();
        outcome
    })
}

/// Runs `work` on all CPUs of the process, so that any thread or process that it starts is not
/// pinned. If the kernel refuses, `work` runs where the calling thread does.
pub fn unpinned<T>(work: impl FnOnce() -> T) -> T {
    let pinned_to = match (affinity(0), available_cpus()) {
        (Ok(own), Ok(all)) if own != all && run_on(&all).is_ok() => Some(own),
        _ => None,
    };
    let outcome = work();
    // This fails only if those CPUs have been taken from the process.
    let _ = pinned_to.map(|cpus| run_on(&cpus));
    outcome
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::os::unix::net::UnixStream;

    use super::*;

    #[test]
    fn threads_and_forks_of_a_pinned_thread_get_all_cpus_and_leave_it_pinned() {
        let all = available_cpus().unwrap();
        let pinned = move || {
            run_on(&all[..1]).unwrap();
            assert_eq!(available_cpus().unwrap(), all);
            assert_eq!(spawn("helper", || affinity(0)).unwrap().join().unwrap().unwrap(), all);
            let (mut parent, mut child) = UnixStream::pair().unwrap();
            let report = || child.write_all(&[u8::from(affinity(0).unwrap() == all)]).unwrap();
            let _forked = crate::sys::fork(report).unwrap();
            drop(child);
            let mut has_all = [0];
            parent.read_exact(&mut has_all).unwrap();
            assert_eq!(has_all, [1]);
            assert_eq!(unpinned(|| affinity(0)).unwrap(), all);
            assert_eq!(affinity(0).unwrap(), all[..1]);
        };
        thread::spawn(pinned).join().unwrap();
    }
}
