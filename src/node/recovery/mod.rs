//! Recovery after the loss of a majority.

pub mod liveness_probe;
