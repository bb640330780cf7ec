//! The data structures behind values. They know nothing about keys or RESP. Their iteration order
//! depends only on the sequence of operations, so random picks and scans are the same on every
//! node.

pub(crate) mod bitmap;
pub(crate) mod bloom;
#[cfg(test)]
mod builder_tests;
pub(crate) mod containers;
pub(super) mod data_type;
pub(super) mod encoding_limits;
pub(crate) mod expiring;
pub(crate) mod geo;
pub(crate) mod hash;
pub(crate) mod hyperloglog;
pub(crate) mod json;
mod level_four;
pub(crate) mod list;
pub(crate) mod modules;
mod murmur;
pub(crate) mod resume;
pub(crate) mod set;
pub(crate) mod sorted_set;
pub(crate) mod stream;
pub(crate) mod string;
#[cfg(test)]
mod table_tests;
#[cfg(test)]
mod tests;
pub(crate) mod value;

/// Every data type, as `Variant(what a Value holds): the DataType => what a ValueRef holds`. The
/// first line is no type of its own, but the compressed form of one.
macro_rules! data_types {
    ($define:ident) => {
        $define! {
            CompressedHash(hash::compressed::CompressedHash): hash::compressed::CompressedHash
                => hash::compressed::CompressedHashRef<'a>,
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
pub(crate) const COMPACT_LEN_MAX: usize = 128;
/// The maximum string length in a compact hash or set, as in Redis by default.
pub(crate) const COMPACT_STRING_BYTES_MAX: usize = 64;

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
