//! Clients that want more memory than a full node has. No node may exceed its limit, and all must
//! hold the same data afterwards. tests/README.md lists the variables for longer runs.

mod bursts;
mod leaks;
mod offenders;
mod rig;
