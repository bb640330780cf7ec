//! The CPU's prefetch instruction.

const LINE_BYTES: usize = 64;

/// Starts loading the cache line at `address`. Unlike a read, this does not hold up the following
/// instructions, so many cache misses can overlap. Does nothing on other architectures.
#[inline(always)]
pub(crate) fn prefetch<T>(address: *const T) {
    #[cfg(target_arch = "x86_64")]
    // SAFETY: every x86-64 CPU has SSE, and a prefetch never faults, whatever the address.
    unsafe {
        std::arch::x86_64::_mm_prefetch(address.cast(), std::arch::x86_64::_MM_HINT_T0);
    }
    #[cfg(target_arch = "aarch64")]
    // SAFETY: a prefetch never faults, whatever the address.
    unsafe {
        std::arch::asm!("prfm pldl1keep, [{}]", in(reg) address, options(nostack, preserves_flags));
    }
    let _ = address;
}

/// Prefetches the first one or two cache lines of `value`, which cover at least 64 bytes of it.
#[inline(always)]
pub(crate) fn prefetch_start<T: ?Sized>(value: &T) {
    let start = std::ptr::from_ref(value).cast::<u8>();
    prefetch(start);
    prefetch(start.wrapping_add(size_of_val(value).saturating_sub(1).min(LINE_BYTES)));
}

/// Prefetches every cache line of `value`.
#[inline(always)]
pub(crate) fn prefetch_all<T: ?Sized>(value: &T) {
    let (start, size) = (std::ptr::from_ref(value).cast::<u8>(), size_of_val(value));
    (0..size).step_by(LINE_BYTES).for_each(|offset| prefetch(start.wrapping_add(offset)));
    if align_of_val(value) < LINE_BYTES {
        prefetch(start.wrapping_add(size.saturating_sub(1)));
    }
}
