//! Reads the inputs of placement from the machine: its topology and the CPU quota.

use std::thread;

use glommio::CpuSet;

use super::topology::Topology;
use crate::sys;

/// The CPUs of this process. Without sysfs, siblings and NUMA nodes are unknown; without the
/// affinity mask, so are the CPU numbers.
pub(crate) fn topology() -> Topology {
    // The smaller of the affinity mask and the cgroup's quota.
    let usable = thread::available_parallelism().ok().map(usize::from);
    let allowed = sys::available_cpus().unwrap_or_else(|_| (0..usable.unwrap_or(1)).collect());
    let online = CpuSet::online().map(Vec::from_iter).unwrap_or_default();
    Topology::new(&online, &allowed, usable)
}

#[test]
fn the_topology_has_the_cpus_of_the_process() {
    assert_eq!(topology().cpus(), sys::available_cpus().unwrap());
}
