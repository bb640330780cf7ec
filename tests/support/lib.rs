//! The parts that several test suites share. A suite imports them in its `main.rs`.
//!
//! A failed call panics, and so fails the test that made it. Nothing here may depend on the
//! product's crate: its unit tests would then compile it twice.

pub mod client;
pub mod cluster;
pub mod hostile;
pub mod lines;
pub mod permit;
pub mod process;
pub mod rng;
pub mod skip;
pub mod wait;
pub mod walkers;

/// Random commands, and how the replies of two servers to them are compared.
pub mod differential {
    pub mod compare;
    pub mod differences;
    pub mod generate;
    pub mod grammar;
    pub mod reference;
    pub mod scripts;
    pub mod wire;
    pub mod words;
}

/// Changes of the product's sources that the tests must notice.
pub mod mutants {
    pub mod patch;
    pub mod table;
}
