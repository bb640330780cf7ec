//! CPU affinity, and starting helper threads without it.
//!
//! Linux gives a new thread or process the affinity of the thread that starts it. A helper that a
//! pinned core starts would therefore compete with that core for its one CPU.

use std::io;
use std::thread::{self, JoinHandle};

use rustix::process::{Pid, getpid};
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

/// The CPUs this process may run on, in ascending order. These are the main thread's, which is
/// never pinned.
pub(crate) fn available_cpus() -> io::Result<Vec<usize>> {
    affinity(Some(getpid()))
}

/// `thread` is a thread id, or `None` for the calling thread.
fn affinity(thread: Option<Pid>) -> io::Result<Vec<usize>> {
    let set = sched_getaffinity(thread)?;
    Ok((0..CpuSet::MAX_CPU).filter(|cpu| set.is_set(*cpu)).collect())
}

/// Restricts the calling thread to these CPUs.
pub(crate) fn run_on(cpus: &[usize]) -> io::Result<()> {
    let mut set = CpuSet::new();
    cpus.iter().for_each(|cpu| set.set(*cpu));
    Ok(sched_setaffinity(None, &set)?)
}

/// Starts a helper thread, which may run on all CPUs of the process.
pub(crate) fn spawn<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<JoinHandle<T>> {
    // One type for all helpers, so that the generic code of threads is compiled once.
    spawn_boxed(name, Box::new(work))
}

fn spawn_boxed<T: Send + 'static>(
    name: &str,
    work: Box<dyn FnOnce() -> T + Send>,
) -> io::Result<JoinHandle<T>> {
    thread::Builder::new().name(name.to_owned()).spawn(|| {
        let outcome = unpinned(work);
        super::allocator::live::publish();
        outcome
    })
}

/// Runs `work` on all CPUs of the process, so that any thread or process that it starts is not
/// pinned. If the kernel refuses, `work` runs where the calling thread does.
pub(crate) fn unpinned<T>(work: impl FnOnce() -> T) -> T {
    let pinned_to = match (affinity(None), available_cpus()) {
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
            assert_eq!(spawn("helper", || affinity(None)).unwrap().join().unwrap().unwrap(), all);
            let (mut parent, mut child) = UnixStream::pair().unwrap();
            let report = || child.write_all(&[u8::from(affinity(None).unwrap() == all)]).unwrap();
            // SAFETY: the child only allocates and makes system calls.
            let _forked = unsafe { crate::sys::fork(report) }.unwrap();
            drop(child);
            let mut has_all = [0];
            parent.read_exact(&mut has_all).unwrap();
            assert_eq!(has_all, [1]);
            assert_eq!(unpinned(|| affinity(None)).unwrap(), all);
            assert_eq!(affinity(None).unwrap(), all[..1]);
        };
        thread::spawn(pinned).join().unwrap();
    }
}
