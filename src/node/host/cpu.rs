//! Reads the inputs of placement from the machine: its topology, the CPU quota, and the cross-core
//! wake-up latency.

use std::io;
use std::thread;
use std::time::{Duration, Instant};

use glommio::CpuSet;

use super::topology::Topology;
use crate::cold_sort::ColdSort;
use crate::sys;

/// A request crosses cores four times, so slower wake-ups would add a millisecond on an idle node.
const WAKE_MAX: Duration = Duration::from_micros(250);

const ROUNDS: usize = 21;

/// Long enough for a CPU to enter an idle state.
const REST: Duration = Duration::from_micros(200);

/// The CPUs of this process. Without sysfs, siblings and NUMA nodes are unknown; without the
/// affinity mask, so are the CPU numbers.
pub fn topology() -> Topology {
    // The smaller of the affinity mask and the cgroup's quota.
    let usable = thread::available_parallelism().ok().map(usize::from);
    let allowed = sys::available_cpus().unwrap_or_else(|_| (0..usable.unwrap_or(1)).collect());
    let online = CpuSet::online().map(Vec::from_iter).unwrap_or_default();
    Topology::new(&online, &allowed, usable)
}

/// Whether a wake-up between the two CPUs takes longer than `WAKE_MAX`; false if it cannot be
/// measured.
pub fn is_slow(cpus: [usize; 2]) -> bool {
    let Ok(wake) = time_of_a_wake(cpus) else { return false };
    log::info!("cross-core wake-up latency is {} µs", wake.as_micros());
    wake > WAKE_MAX
}

/// The median time that it takes a message to reach a sleeping thread.
fn time_of_a_wake([from, to]: [usize; 2]) -> io::Result<Duration> {
    let (sender, receiver) = flume::bounded(ROUNDS);
    let waking = sys::spawn("wake-probe", move || {
        sys::run_on(&[from])?;
        for _ in 0..ROUNDS {
            thread::sleep(REST);
            sender.send(Instant::now()).map_err(io::Error::other)?;
        }
        io::Result::Ok(())
    })?;
    let woken = sys::spawn("wake-probe", move || {
        sys::run_on(&[to]).map(|()| Vec::from_iter(receiver.iter().map(|sent| sent.elapsed())))
    })?;
    waking.join().expect("invariant: a panic aborts")?;
    let mut times = woken.join().expect("invariant: a panic aborts")?;
    times.cold_sort_by(Ord::cmp);
    Ok(times[ROUNDS / 2])
}

#[test]
fn a_wake_is_measured_on_the_cpus_that_the_process_has() {
    let cpus = sys::available_cpus().unwrap();
    let usable = topology().cpus();
    assert_eq!(usable, cpus);
    assert!(time_of_a_wake([usable[0], usable[usable.len() - 1]]).unwrap() > Duration::ZERO);
    assert_eq!(sys::available_cpus().unwrap(), cpus, "the process is not pinned");
    if let Some(foreign) = (0..1024).rev().find(|cpu| !cpus.contains(cpu)) {
        assert!(!is_slow([usable[0], foreign]));
    }
}
