//! The specification of the Raft core. This module contains only documentation.
//!
#![doc = include_str!("SPECIFICATION.md")]
