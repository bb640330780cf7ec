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

/// Runs a test for each level, as far as the CPU supports them.
#[cfg(test)]
pub(crate) fn at_each_level(mut test: impl FnMut()) {
    for level in 1..=3 {
        LEVEL_MAX.set(level);
        test();
    }
}
