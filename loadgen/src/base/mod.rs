//! Helpers that know nothing about servers or loads.
//!
//! | Module | Responsibility |
//! |---|---|
//! | `parse`, `units` | Option values, and their errors |
//! | `lines` | The lines of a trace or recording |
//! | `terminal` | Printing that survives a closed pipe |
//! | `zipf` | Zipf's distribution |

pub mod lines;
pub mod parse;
pub mod terminal;
pub mod units;
pub mod zipf;
