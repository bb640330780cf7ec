//! What a node learns from the machine that it runs on: clocks, CPUs, kernel settings, and the
//! resource usage of its process. Imports nothing else of `node`.

pub(crate) mod cgroup;
pub(crate) mod clock;
pub(crate) mod cpu;
pub(crate) mod panics;
pub(crate) mod placement;
pub(crate) mod predecessor;
pub(crate) mod process;
pub(crate) mod signals;
pub(crate) mod stalls;
pub(crate) mod system_check;
pub(crate) mod tasks;
pub(crate) mod tcp_table;
pub(crate) mod topology;
#[cfg(test)]
pub(crate) mod virtual_time;
