//! The specification of the Raft core. This module contains only documentation.
//!
#![cfg_attr(doc, doc = include_str!("SPECIFICATION.md"))]
