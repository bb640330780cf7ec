//! Large reference-counted byte strings, shared by the log, stored values and in-flight replies.
//!
//! # Copies of a value
//!
//! These are the user-space copies between the socket and the keyspace, for a SET without TLS:
//!
//! | Value | Client's node | Any other node |
//! |---|---|---|
//! | Below 33 KiB | batch, archive, keyspace | keyspace |
//! | 33 to 256 KiB | batch, archive | none |
//! | The same, if it cannot be shared | batch, archive, keyspace | keyspace |
//! | From 256 KiB, and round sizes ([attachments](crate::base::attachment)) | none | none |
//!
//! Requests are parsed where the kernel has put them, and payloads are sent from the log. A long
//! argument, and a frame of 32 KiB or more, is received directly into its buffer (`net::ring`), so
//! only its start is copied out of the ring's buffer. A smaller frame is copied whole. Each node
//! also reads the value once for the payload's checksum.
//!
//! The remaining copies have these reasons:
//!
//! - **Batch and archive.** The batch's buffer stays in the CPU cache, so nearly all of the cost is
//!   in writing to the archive's fresh memory. Building the archive in place takes as long, about
//!   4% of a cluster's CPU time with values of 8 or 64 KiB, and leaves unused capacity in the log.
//! - **Keyspace.** A stored value would keep its whole entry alive, while only its own bytes are
//!   accounted. So it shares the entry's buffer only if it takes 7/8 of that, and if the rest does
//!   not push the buffer into the allocator's next size class. A value of exactly 64 or 128 KiB
//!   would take a quarter more memory, so it is attached instead.

use std::ops::{Deref, Range};
use std::panic::RefUnwindSafe;
use std::sync::{Arc, Weak};

use rkyv::util::AlignedVec;

/// Strings of at least this length are shared with replies. Copying a shorter one costs about as
/// much as sharing it.
pub(crate) const SHARED_LEN_MIN: usize = 64 << 10;

/// A stored string of at least this length may keep the buffer of its log entry. That takes an
/// entry and a frame for each value, which cost more than a copy does below about 24 KiB. A value
/// of exactly 32 KiB fills its size class, so it would be copied all the same.
pub(crate) const STORED_IN_PLACE_LEN_MIN: usize = 33 << 10;

/// A slice of a shared buffer. Cloning only increments a reference count.
#[derive(Clone, Debug)]
pub struct SharedBytes {
    owner: Owner,
    start: usize,
    len: usize,
}

#[derive(Clone, Debug)]
enum Owner {
    Aligned(Arc<AlignedVec>),
    Plain(Arc<Vec<u8>>),
}

impl SharedBytes {
    /// Panics if the range is not in the buffer.
    pub(crate) fn part(buffer: &Arc<AlignedVec>, range: Range<usize>) -> Self {
        let len = buffer[range.clone()].len();
        Self { owner: Owner::Aligned(Arc::clone(buffer)), start: range.start, len }
    }

    pub fn whole(bytes: &Arc<Vec<u8>>) -> Self {
        Self { owner: Owner::Plain(Arc::clone(bytes)), start: 0, len: bytes.len() }
    }

    /// A subslice, which keeps the whole buffer alive.
    pub(crate) fn slice(&self, range: Range<usize>) -> Self {
        let len = self[range.clone()].len();
        Self { start: self.start + range.start, len, ..self.clone() }
    }

    /// Shares `part` without copying, if it lies within this buffer and covers most of it. A small
    /// slice is not shared because it would keep the whole buffer alive.
    pub fn find(&self, part: &[u8]) -> Option<Self> {
        let start = part.as_ptr().addr().checked_sub(self.as_ptr().addr())?;
        let is_inside = start.checked_add(part.len())? <= self.len;
        let is_most = part.len() >= self.owner.held() / 8 * 7;
        let start = self.start + start;
        (is_inside && is_most).then(|| Self { start, len: part.len(), ..self.clone() })
    }

    /// The size of the whole buffer that this keeps alive.
    pub(crate) fn buffer_bytes(&self) -> usize {
        self.owner.held()
    }

    /// The part of that buffer that was written, and is therefore resident.
    pub(crate) fn buffer_len(&self) -> usize {
        match &self.owner {
            Owner::Aligned(buffer) => buffer.len(),
            Owner::Plain(bytes) => bytes.len(),
        }
    }

    /// Identifies that buffer for as long as it is alive.
    pub(crate) fn buffer_id(&self) -> usize {
        match &self.owner {
            Owner::Aligned(buffer) => Arc::as_ptr(buffer).addr(),
            Owner::Plain(bytes) => Arc::as_ptr(bytes).addr(),
        }
    }

    /// Whether anything else refers to that buffer.
    pub(crate) fn is_shared(&self) -> bool {
        match &self.owner {
            Owner::Aligned(buffer) => Arc::strong_count(buffer) > 1,
            Owner::Plain(bytes) => Arc::strong_count(bytes) > 1,
        }
    }

    /// A weak reference to that buffer.
    pub(crate) fn downgrade(&self) -> Weak<dyn Send + Sync + RefUnwindSafe> {
        match &self.owner {
            Owner::Aligned(buffer) => Arc::<AlignedVec>::downgrade(buffer),
            Owner::Plain(bytes) => Arc::<Vec<u8>>::downgrade(bytes),
        }
    }

    /// Converts to a vector, without copying if this is the only reference.
    pub(crate) fn into_vec(self) -> Vec<u8> {
        match self.owner {
            Owner::Plain(bytes) if self.len == bytes.len() => Arc::unwrap_or_clone(bytes),
            _ => self.to_vec(),
        }
    }
}

impl Owner {
    /// The size of the allocation that this keeps alive.
    fn held(&self) -> usize {
        match self {
            Self::Aligned(buffer) => buffer.capacity(),
            Self::Plain(bytes) => bytes.capacity(),
        }
    }
}

impl From<Vec<u8>> for SharedBytes {
    fn from(bytes: Vec<u8>) -> Self {
        Self::whole(&Arc::new(bytes))
    }
}

impl Deref for SharedBytes {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        let bytes = match &self.owner {
            Owner::Aligned(buffer) => buffer.as_slice(),
            Owner::Plain(bytes) => bytes.as_slice(),
        };
        &bytes[self.start..self.start + self.len]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_is_found_if_it_is_most_of_the_buffer() {
        let mut buffer = AlignedVec::with_capacity(800);
        buffer.extend_from_slice(&[7; 800]);
        let source = SharedBytes::part(&Arc::new(buffer), 16..800);
        let found = source.find(&source[4..]).unwrap();
        assert_eq!(found.slice(6..9).as_ptr(), source[10..].as_ptr());
        assert_eq!(found.slice(6..9).len(), 3);
        assert_eq!(found.as_ptr(), source[4..].as_ptr());
        assert_eq!(found.len(), 780);
        assert!(source.find(&source[..600]).is_none(), "it would keep too much else");
        assert!(source.find(&[7; 780]).is_none(), "it lies elsewhere");
    }

    #[test]
    fn a_vector_comes_back_without_a_copy_if_nobody_else_has_it() {
        let bytes = vec![1; 100];
        let at = bytes.as_ptr();
        let shared = SharedBytes::from(bytes);
        let copy = shared.clone().into_vec();
        assert_ne!(copy.as_ptr(), at);
        let bytes = shared.into_vec();
        assert_eq!(bytes.as_ptr(), at);
    }
}
