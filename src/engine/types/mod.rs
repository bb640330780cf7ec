//! The data structures behind values. They know nothing about keys or RESP. Their iteration order
//! depends only on the sequence of operations, so random picks and scans are the same on every
//! node.

pub mod bitmap;
mod capacity;
pub(super) mod chunk;
mod chunked_map;
mod column;
pub mod expiring;
pub mod geo;
pub mod hash;
pub mod hyperloglog;
mod indexed;
mod level_four;
pub mod list;
pub(super) mod lookup;
pub mod packed;
mod positions;
pub mod resume;
pub mod set;
pub mod sorted_set;
pub mod stream;
pub mod string;
#[cfg(test)]
mod table_tests;
#[cfg(test)]
mod tests;
pub mod undo_log;
pub mod value;

#[doc(hidden)]
pub use super::compat::trail;

/// The maximum number of fields or members in a compact hash or set, as in Redis by default.
pub const COMPACT_LEN_MAX: usize = 128;
/// The maximum string length in a compact hash or set, as in Redis by default.
pub const COMPACT_STRING_BYTES_MAX: usize = 64;

/// A hasher whose keys are fixed only within a process. It is unused, and kept because it was
/// released.
pub type FixedState = std::hash::BuildHasherDefault<ahash::AHasher>;

/// The next cursor and the index range for one scan step over a table of `len` entries. Scans start
/// at cursor 0 and run from the end downwards.
fn scan_range(len: usize, cursor: u64, count: usize) -> (u64, std::ops::Range<usize>) {
    let end = match usize::try_from(cursor) {
        Ok(0) | Err(_) => len,
        Ok(cursor) => cursor.min(len),
    };
    let start = end.saturating_sub(count);
    (start as u64, start..end)
}
