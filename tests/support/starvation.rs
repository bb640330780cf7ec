//! Measures how long a process has waited for a CPU, to tell a starved test from a bug.

use std::fs;
use std::path::Path;
use std::time::Duration;

/// A thread's scheduler statistics since its start.
#[derive(Debug)]
pub struct Thread {
    pub name: String,
    pub running: Duration,
    /// The time for which it was runnable, but had no CPU.
    pub delay: Duration,
}

impl Thread {
    fn read(folder: &Path) -> Option<Self> {
        let [name, numbers] = ["comm", "schedstat"].map(|it| fs::read_to_string(folder.join(it)));
        let (name, numbers) = (name.ok()?.trim_end().to_owned(), numbers.ok()?);
        let mut times = numbers.split(' ').map(|it| it.parse().ok().map(Duration::from_nanos));
        Some(Self { name, running: times.next()??, delay: times.next()?? })
    }
}

/// `None` if the process has exited, or the kernel keeps no statistics.
pub fn most_delayed(pid: u32) -> Option<Thread> {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).ok()?.flatten();
    threads.filter_map(|it| Thread::read(&it.path())).max_by_key(|it| it.delay)
}

/// Prints a line for the process and for each descendant, such as the nodes of `mayfly local`.
pub fn report(pid: u32, age: Duration) {
    if let Some(Thread { name, running, delay }) = most_delayed(pid) {
        println!(
            "run-queue delay: process {pid}, thread {name}: waited {delay:.1?} for a CPU, and ran \
             for {running:.1?}, within {age:.1?}"
        );
    }
    let children = fs::read_to_string(format!("/proc/{pid}/task/{pid}/children"));
    for child in children.unwrap_or_default().split_whitespace().flat_map(str::parse) {
        report(child, age);
    }
}
