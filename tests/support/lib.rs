//! Code shared by several test suites.
//!
//! A failed call panics, which fails the calling test. This crate must not depend on `mayfly`, or
//! the unit tests would compile that twice.

pub mod builds;
pub mod cgroup;
pub mod client;
pub mod cluster;
pub mod frames;
pub mod generated;
pub mod hostile;
pub mod lines;
pub mod namespaces;
pub mod node;
pub mod permit;
pub mod process;
pub mod proxy;
pub mod redis_cluster;
pub mod resp;
pub mod rng;
pub mod samples;
pub mod scratch;
pub mod semaphore;
pub mod servers;
pub mod shards;
pub mod skip;
pub mod starvation;
pub mod wait;
pub mod writers;

/// Random commands, and how the replies of two servers to them are compared.
pub mod differential {
    pub mod avoided;
    pub mod compare;
    pub mod differences;
    pub mod generate;
    pub mod grammar;
    pub mod json;
    pub mod missing;
    pub mod reference;
    pub mod scripts;
    pub mod wire;
    pub mod words;
}

/// Bugs to inject into the server's sources, which the tests must detect.
pub mod mutants {
    pub mod patch;
    pub mod table;
}
