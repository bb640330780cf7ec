//! The data structures behind values. They know nothing about keys or RESP. Their iteration order
//! depends only on the sequence of operations, so random picks and scans are the same on every
//! node.

pub mod bitmap;
pub mod bloom;
#[cfg(test)]
mod builder_tests;
pub(crate) mod containers;
pub(super) mod data_type;
pub(super) mod encoding_limits;
pub mod expiring;
pub mod geo;
pub mod hash;
pub mod hyperloglog;
pub mod json;
mod level_four;
pub mod list;
pub(crate) mod modules;
mod murmur;
pub mod resume;
pub mod set;
pub mod sorted_set;
pub mod stream;
pub mod string;
#[cfg(test)]
mod table_tests;
#[cfg(test)]
mod tests;
pub mod value;

#[doc(hidden)]
pub use containers::{packed, undo_log};

/// Every data type, as `Variant(what a Value holds): the DataType => what a ValueRef holds`.
macro_rules! data_types {
    ($define:ident) => {
        $define! {
            String(string::StringValue): string::StringValue => string::StringRef<'a>,
            List(list::List): list::List => &'a list::List,
            Set(set::Set): set::Set => &'a set::Set,
            Hash(hash::Hash): hash::Hash => &'a hash::Hash,
            SortedSet(sorted_set::SortedSet): sorted_set::SortedSet => &'a sorted_set::SortedSet,
            Stream(Box<stream::Stream>): stream::Stream => &'a stream::Stream,
            Bloom(bloom::Bloom): bloom::Bloom => &'a bloom::Bloom,
            Json(json::Json): json::Json => &'a json::Json,
        }
    };
}
use data_types;

/// The maximum number of fields or members in a compact hash or set. Redis allows hashes 512.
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
