//! Hashes and prefetches the members of collections. Finding a member of a large one takes several
//! cache misses, each of which depends on the one before. Those of different members can overlap.

use std::hash::{BuildHasher, Hasher};

use smallvec::SmallVec;

use super::positions::Bucket;
use crate::base::hashing::SecretState;
use crate::sys::{prefetch, prefetch_all};

/// Members prefetched at a time.
const RUN: usize = 16;

/// How much of a compact encoding is prefetched. The CPU detects a scan that goes further.
const COMPACT_BYTES_MAX: usize = 256;

/// The hash of a field or member, in all types of collection.
#[inline(always)]
pub(crate) fn hash_of(name: &[u8]) -> u32 {
    let mut hasher = SecretState.build_hasher();
    hasher.write(name);
    hasher.finish() as u32
}

/// The hash table of a large collection. The methods are the stages of a lookup, and each reads
/// what the one before it has prefetched.
pub(crate) trait MemberIndex {
    /// Prefetches the part of the index for a member with this [`hash_of`].
    fn prefetch_bucket(&self, hash: u32) -> Bucket<'_>;

    fn prefetch_item(&self, position: usize) -> Option<&dyn Item>;
}

/// What a table has at a position.
pub(crate) trait Item {
    /// Prefetches the bytes of the member at this position.
    fn prefetch_member(&self, position: usize);
}

struct Probe<'a> {
    index: &'a dyn MemberIndex,
    hash: u32,
    bucket: Bucket<'a>,
}

/// Members to be prefetched together, which may belong to different collections.
#[derive(Default)]
pub(crate) struct MemberProbes<'a>(SmallVec<[Probe<'a>; RUN]>);

impl<'a> MemberProbes<'a> {
    #[inline]
    pub(crate) fn add(&mut self, index: &'a dyn MemberIndex, member: &[u8]) {
        if self.0.len() == RUN {
            self.flush();
        }
        let hash = hash_of(member);
        self.0.push(Probe { index, hash, bucket: index.prefetch_bucket(hash) });
    }

    /// Prefetches the members that have been added since the last call.
    pub(crate) fn flush(&mut self) {
        if self.0.is_empty() {
            return;
        }
        let mut items = [None; RUN];
        for (Probe { index, hash, bucket }, item) in self.0.iter().zip(&mut items) {
            *item = bucket.position(*hash).and_then(|at| Some((index.prefetch_item(at)?, at)));
        }
        for (item, position) in items[..self.0.len()].iter().flatten() {
            item.prefetch_member(*position);
        }
        self.0.clear();
    }
}

#[inline]
pub(crate) fn prefetch_compact(bytes: &[u8]) {
    prefetch_all(&bytes[..bytes.len().min(COMPACT_BYTES_MAX)]);
}

/// Prefetches for an iterator whose items are scattered. Counts the items that are left of a run.
#[derive(Clone, Debug, Default)]
pub(crate) struct Lookahead(usize);

impl Lookahead {
    /// Call before each item, with the addresses of all remaining ones.
    #[inline(always)]
    pub(crate) fn step<T, I: Iterator<Item = *const T>>(&mut self, rest: impl FnOnce() -> I) {
        if self.0 == 0 {
            self.0 = RUN;
            rest().take(RUN).for_each(prefetch);
        }
        self.0 -= 1;
    }
}
