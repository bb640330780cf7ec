//! What an allocation really costs. The sizes are mimalloc's, written out here because the memory
//! account is replicated state and must not change with the allocator's version.

/// Larger blocks get pages of their own, of which only the touched part is resident.
const CLASS_BYTES_MAX: usize = 512 << 10;

const OS_PAGE_BYTES: usize = 4096;

/// The bytes that the allocator sets aside for a block of `len` bytes: multiples of 16 up to 128,
/// then four size classes per doubling.
#[inline]
pub(crate) const fn allocated(len: usize) -> usize {
    let step = match len {
        0..=8 => 8,
        9..=128 => 16,
        129..=CLASS_BYTES_MAX => 1 << ((len - 1).ilog2() - 2),
        _ => OS_PAGE_BYTES,
    };
    (len + step - 1) & !(step - 1)
}

#[test]
fn lengths_are_rounded_up_to_their_size_class() {
    let lengths = [0, 1, 9, 17, 65, 128, 129, 1000, 1025, 8193, (512 << 10) + 1];
    let classes = [0, 8, 16, 32, 80, 128, 160, 1024, 1280, 10240, 516 << 10];
    assert_eq!(lengths.map(allocated), classes);
}
