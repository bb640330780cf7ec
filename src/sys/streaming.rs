//! Copies into memory that is not in the CPU cache, and will not be read soon.
//!
//! An ordinary store first loads its cache line, only to overwrite it. Non-temporal stores do not,
//! which halves the time of such a copy, and they leave the cache to the data that is in use. Other
//! architectures than x86-64 use an ordinary copy.

use std::ptr;

/// Below this length, the fence after the stores costs as much as they save.
#[cfg(any(target_arch = "x86_64", test))]
const STREAMED_BYTES_MIN: usize = 4 << 10;

/// Like `copy_from_slice`.
#[inline]
pub(crate) fn copy_cold(to: &mut [u8], from: &[u8]) {
    assert_eq!(to.len(), from.len());
    // SAFETY: `to` has that length, and cannot overlap a shared slice.
    unsafe { copy(to.as_mut_ptr(), from) }
}

/// Like `to_vec`.
#[inline]
pub(crate) fn to_cold_vec(from: &[u8]) -> Vec<u8> {
    let mut to = Vec::with_capacity(from.len());
    // SAFETY: the new allocation has room for these bytes, and the copy initializes them.
    unsafe {
        copy(to.as_mut_ptr(), from);
        to.set_len(from.len());
    }
    to
}

/// # Safety
/// `to` must be valid for writing `from.len()` bytes, and must not overlap `from`.
#[inline]
unsafe fn copy(to: *mut u8, from: &[u8]) {
    #[cfg(target_arch = "x86_64")]
    if from.len() >= STREAMED_BYTES_MIN {
        // SAFETY: the same contract.
        return unsafe { stream(to, from) };
    }
    // SAFETY: the same contract.
    unsafe { ptr::copy_nonoverlapping(from.as_ptr(), to, from.len()) }
}

/// # Safety
/// As for [`copy`]. `from` must be longer than a cache line.
#[cfg(target_arch = "x86_64")]
unsafe fn stream(to: *mut u8, from: &[u8]) {
    use std::arch::x86_64::{__m128i, _mm_loadu_si128, _mm_sfence, _mm_stream_si128};

    // Only whole cache lines are streamed, because the memory controller must merge a partial one.
    const LINE_BYTES: usize = 64;
    let (head, rest) = from.split_at(to.addr().wrapping_neg() % LINE_BYTES);
    let (lines, tail) = rest.as_chunks::<LINE_BYTES>();
    // SAFETY: the three parts cover `from.len()` bytes from `to`, and the lines are aligned there.
    // Every x86-64 CPU has SSE2. The fence orders the stores before any later access.
    unsafe {
        ptr::copy_nonoverlapping(head.as_ptr(), to, head.len());
        let mut next = to.add(head.len()).cast::<__m128i>();
        for line in lines {
            for part in line.as_chunks::<{ size_of::<__m128i>() }>().0 {
                _mm_stream_si128(next, _mm_loadu_si128(part.as_ptr().cast()));
                next = next.add(1);
            }
        }
        ptr::copy_nonoverlapping(tail.as_ptr(), next.cast(), tail.len());
        _mm_sfence();
    }
}

#[test]
fn exactly_the_given_bytes_are_written_at_any_alignment() {
    let source: Vec<u8> = (0..2 * STREAMED_BYTES_MIN).map(|at| (at % 251) as u8 + 1).collect();
    for start in 0..65 {
        for len in [0, 5, STREAMED_BYTES_MIN - 1, STREAMED_BYTES_MIN, STREAMED_BYTES_MIN + 63] {
            let from = &source[start / 2..][..len];
            let (mut to, mut expected) = (vec![0; source.len()], vec![0; source.len()]);
            copy_cold(&mut to[start..][..len], from);
            expected[start..][..len].copy_from_slice(from);
            assert_eq!((to, &to_cold_vec(from)[..]), (expected, from));
        }
    }
}
