//! A 24-byte string type that stores up to 22 bytes inline. Used for keys, fields and members.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::Deref;

/// Most keys are shorter than this, and so cost no allocation and no second cache miss.
pub(crate) const INLINE_MAX: usize = 22;

const _: () = assert!(size_of::<SmallBytes>() == 24);

/// A fixed-length byte string. Compares, orders and hashes like the slice it holds.
#[derive(Clone)]
pub struct SmallBytes(Repr);

#[derive(Clone)]
enum Repr {
    /// Invariant: `len <= INLINE_MAX`, and the bytes from `len` on are zero.
    Inline {
        len: u8,
        bytes: [u8; INLINE_MAX],
    },
    Heap(Box<[u8]>),
}

impl SmallBytes {
    #[inline]
    pub fn new(bytes: &[u8]) -> Self {
        if bytes.len() <= INLINE_MAX {
            let mut inline = [0; INLINE_MAX];
            inline[..bytes.len()].copy_from_slice(bytes);
            Self(Repr::Inline { len: bytes.len() as u8, bytes: inline })
        } else {
            Self(Repr::Heap(bytes.into()))
        }
    }

    #[inline]
    pub fn as_slice(&self) -> &[u8] {
        match &self.0 {
            Repr::Inline { len, bytes } => &bytes[..usize::from(*len)],
            Repr::Heap(bytes) => bytes,
        }
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        match &self.0 {
            Repr::Inline { .. } => 0,
            Repr::Heap(bytes) => bytes.len(),
        }
    }
}

/// Equivalent to `one == other`, but avoids a function call for short strings by comparing their
/// overlapping first and last bytes.
#[inline(always)]
pub(crate) fn are_same(one: &[u8], other: &[u8]) -> bool {
    #[inline(always)]
    fn have_same_ends<const N: usize>(one: &[u8], other: &[u8]) -> bool {
        let last = one.len() - N;
        (one[..N] == other[..N]) & (one[last..][..N] == other[last..][..N])
    }
    match one.len() {
        len if len != other.len() => false,
        8..=16 => have_same_ends::<8>(one, other),
        17..=32 => have_same_ends::<16>(one, other),
        4..8 => have_same_ends::<4>(one, other),
        len @ 1..4 => have_same_ends::<1>(one, other) & (one[len / 2] == other[len / 2]),
        _ => one == other,
    }
}

#[test]
fn strings_that_differ_in_any_byte_are_not_the_same() {
    for len in 0..40 {
        let one = vec![7; len];
        assert!(are_same(&one, &one) && !are_same(&one, &vec![7; len + 1]));
        for at in 0..len {
            let mut other = one.clone();
            other[at] = 8;
            assert!(!are_same(&one, &other), "{at} of {len}");
        }
    }
}

impl Default for SmallBytes {
    fn default() -> Self {
        Self(Repr::Inline { len: 0, bytes: [0; INLINE_MAX] })
    }
}

impl Deref for SmallBytes {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        self.as_slice()
    }
}

impl Borrow<[u8]> for SmallBytes {
    fn borrow(&self) -> &[u8] {
        self
    }
}

impl AsRef<[u8]> for SmallBytes {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl From<&[u8]> for SmallBytes {
    fn from(bytes: &[u8]) -> Self {
        Self::new(bytes)
    }
}

impl From<Vec<u8>> for SmallBytes {
    fn from(bytes: Vec<u8>) -> Self {
        if bytes.len() <= INLINE_MAX {
            Self::new(&bytes)
        } else {
            Self(Repr::Heap(bytes.into_boxed_slice()))
        }
    }
}

impl PartialEq for SmallBytes {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        self.as_slice() == other.as_slice()
    }
}

impl Eq for SmallBytes {}

impl PartialOrd for SmallBytes {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for SmallBytes {
    fn cmp(&self, other: &Self) -> Ordering {
        self.as_slice().cmp(other.as_slice())
    }
}

/// Hashes like a slice, as [`Borrow`] requires.
impl Hash for SmallBytes {
    #[inline]
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.as_slice().hash(state);
    }
}

impl fmt::Debug for SmallBytes {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "\"{}\"", self.as_slice().escape_ascii())
    }
}

/// Whether an argument equals this keyword, ignoring case. Precondition: `word` is in upper case.
#[inline]
pub(crate) fn is_word(argument: &[u8], word: &str) -> bool {
    argument.eq_ignore_ascii_case(word.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_length_is_held_and_compared_like_its_slice() {
        let text: Vec<u8> = (0..64).collect();
        for len in 0..64 {
            let bytes = SmallBytes::new(&text[..len]);
            assert_eq!(bytes.as_slice(), &text[..len]);
            assert_eq!(bytes, SmallBytes::from(text[..len].to_vec()));
            assert_eq!(bytes.heap_bytes() > 0, len > INLINE_MAX);
            for other in 0..64 {
                let ordering = bytes.cmp(&SmallBytes::new(&text[..other]));
                assert_eq!(ordering, text[..len].cmp(&text[..other]));
            }
        }
    }
}
