//! What a node learns from the machine that it runs on: clocks, CPUs, kernel settings, and the
//! resource usage of its process. Imports nothing else of `node`.

pub(crate) mod cgroup;
pub mod clock;
pub mod cpu;
pub mod panics;
pub mod placement;
pub mod predecessor;
pub mod process;
pub mod signals;
pub(crate) mod stalls;
pub mod system_check;
pub(crate) mod tasks;
pub mod tcp_table;
pub mod topology;
#[cfg(test)]
pub(crate) mod virtual_time;
