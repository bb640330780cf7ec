//! Hashes and prefetches the members of collections. Finding a member of a large one takes several
//! cache misses, each of which depends on the one before. Those of different members can overlap.

use std::hash::{BuildHasher, Hasher};

use smallvec::SmallVec;

use crate::hashing::SecretState;
use crate::sys::{prefetch, prefetch_all};

/// Members prefetched at a time.
const RUN: usize = 16;

/// How much of a compact encoding is prefetched. The CPU detects a scan that goes further.
const COMPACT_BYTES_MAX: usize = 256;

/// The hash of a field or member, in all types of collection.
#[inline]
pub(super) fn hash_of(name: &[u8]) -> u32 {
    let mut hasher = SecretState.build_hasher();
    hasher.write(name);
    hasher.finish() as u32
}

/// The hash table of a large collection. The methods are the stages of a lookup, and each reads
/// what the one before it has prefetched.
pub(in crate::engine) trait MemberIndex {
    /// Prefetches the part of the index for a member with this [`hash_of`].
    fn prefetch_bucket(&self, hash: u32);

    /// Returns the member's likely position.
    fn prefetch_item(&self, hash: u32) -> Option<usize>;

    /// Prefetches what the item points to.
    fn prefetch_target(&self, position: usize);
}

struct Probe<'a> {
    index: &'a dyn MemberIndex,
    hash: u32,
    /// The member's likely position.
    found: Option<usize>,
}

/// Members to be prefetched together, which may belong to different collections.
#[derive(Default)]
pub(in crate::engine) struct MemberProbes<'a>(SmallVec<[Probe<'a>; RUN]>);

impl<'a> MemberProbes<'a> {
    #[inline]
    pub fn add(&mut self, index: &'a dyn MemberIndex, member: &[u8]) {
        if self.0.len() == RUN {
            self.flush();
        }
        self.0.push(Probe { index, hash: hash_of(member), found: None });
    }

    /// Prefetches the members that have been added since the last call.
    pub fn flush(&mut self) {
        for Probe { index, hash, .. } in &self.0 {
            index.prefetch_bucket(*hash);
        }
        for Probe { index, hash, found } in &mut self.0 {
            *found = index.prefetch_item(*hash);
        }
        for Probe { index, found, .. } in &self.0 {
            if let Some(position) = found {
                index.prefetch_target(*position);
            }
        }
        self.0.clear();
    }
}

#[inline]
pub(super) fn prefetch_compact(bytes: &[u8]) {
    prefetch_all(&bytes[..bytes.len().min(COMPACT_BYTES_MAX)]);
}

/// Prefetches for an iterator whose items are scattered. Counts the items that are left of a run.
#[derive(Clone, Debug, Default)]
pub(super) struct Lookahead(usize);

impl Lookahead {
    /// Call before each item, with the addresses of all remaining ones.
    #[inline(always)]
    pub fn step<T, I: Iterator<Item = *const T>>(&mut self, rest: impl FnOnce() -> I) {
        if self.0 == 0 {
            self.0 = RUN;
            rest().take(RUN).for_each(prefetch);
        }
        self.0 -= 1;
    }
}
