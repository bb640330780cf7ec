//! Compiles a portable loop for several levels of x86-64, and chooses one at run time. The baseline
//! of AArch64 already has vector instructions.

#[cfg(test)]
thread_local! {
    static LEVEL_MAX: std::cell::Cell<u8> = const { std::cell::Cell::new(u8::MAX) };
}

/// Runs `work` with the best instructions that the CPU has. That affects only inlined code, so mark
/// the closure and what it calls `#[inline(always)]`.
#[inline(always)]
pub(crate) fn vectorized<T>(work: impl FnOnce() -> T) -> T {
    #[cfg(target_arch = "x86_64")]
    {
        #[target_feature(enable = "avx2,popcnt")]
        fn with_avx2<T>(work: impl FnOnce() -> T) -> T {
            work()
        }
        #[target_feature(enable = "sse4.2,popcnt")]
        fn with_sse4<T>(work: impl FnOnce() -> T) -> T {
            work()
        }
        let level = match is_x86_feature_detected!("sse4.2") && is_x86_feature_detected!("popcnt") {
            true => 2 + u8::from(is_x86_feature_detected!("avx2")),
            false => 1,
        };
        #[cfg(test)]
        let level = level.min(LEVEL_MAX.get());
        match level {
            // SAFETY: the CPU has these features.
            3 => return unsafe { with_avx2(work) },
            // SAFETY: the CPU has these features.
            2 => return unsafe { with_sse4(work) },
            _ => {}
        }
    }
    work()
}

/// Reduces `blocks` to one block with the same reflected CRC-64, by carry-less multiplication.
/// `crc` is the checksum before them. The `factors` move the two halves of a 16-byte lane ahead by
/// one block. Returns `None` without blocks, or if the CPU lacks the instruction.
#[cfg(target_arch = "x86_64")]
pub(crate) fn fold_crc(crc: u64, blocks: &[[u8; 64]], factors: [u64; 2]) -> Option<[u8; 64]> {
    use std::arch::x86_64::{__m128i, _mm_clmulepi64_si128, _mm_set_epi64x, _mm_xor_si128};
    use std::mem::transmute;

    #[target_feature(enable = "pclmulqdq")]
    fn fold(crc: u64, first: &[u8; 64], rest: &[[u8; 64]], [low, high]: [u64; 2]) -> [u8; 64] {
        // SAFETY: both types have 64 bytes, and accept any bits.
        let lanes = |block: &[u8; 64]| unsafe { transmute::<[u8; 64], [__m128i; 4]>(*block) };
        let factors = _mm_set_epi64x(high.cast_signed(), low.cast_signed());
        let mut sums = lanes(first);
        sums[0] = _mm_xor_si128(sums[0], _mm_set_epi64x(0, crc.cast_signed()));
        for block in rest {
            for (sum, next) in sums.iter_mut().zip(lanes(block)) {
                let low = _mm_clmulepi64_si128::<0x00>(*sum, factors);
                let high = _mm_clmulepi64_si128::<0x11>(*sum, factors);
                *sum = _mm_xor_si128(_mm_xor_si128(low, next), high);
            }
        }
        // SAFETY: as above.
        unsafe { transmute::<[__m128i; 4], [u8; 64]>(sums) }
    }
    let (first, rest) = blocks.split_first()?;
    // SAFETY: the CPU has this feature.
    is_x86_feature_detected!("pclmulqdq").then(|| unsafe { fold(crc, first, rest, factors) })
}

#[cfg(not(target_arch = "x86_64"))]
pub(crate) fn fold_crc(_: u64, _: &[[u8; 64]], _: [u64; 2]) -> Option<[u8; 64]> {
    None
}

/// Runs a test for each level, as far as the CPU supports them.
#[cfg(test)]
pub(crate) fn at_each_level(mut test: impl FnMut()) {
    for level in 1..=3 {
        LEVEL_MAX.set(level);
        test();
    }
}
