//! A latency histogram with logarithmic buckets.
//!
//! Each power of two is split into 16 equal buckets. A query returns a bucket's upper bound, which
//! is at most 1/16 too large.
//!
//! The `hdrhistogram` crate would take 68 instructions per sample instead of 18, which adds 2% to a
//! pipeline of mixed commands.

/// Buckets per power of two.
const SUB_BUCKETS: usize = 16;
const SUB_BUCKET_BITS: u32 = SUB_BUCKETS.trailing_zeros();

/// Values of 2^40 ns (about 18 minutes) and above go into the last bucket.
const BITS_MAX: u32 = 40;

const LEN: usize = (BITS_MAX - SUB_BUCKET_BITS + 1) as usize * SUB_BUCKETS;

/// The first bound of [`Histogram::cumulative`] in nanoseconds, as in Redis.
const FIRST_BOUND: u64 = 1024;

/// A distribution of durations in nanoseconds.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Histogram {
    counts: Box<[u64]>,
    total: u64,
}

impl Clone for Histogram {
    fn clone(&self) -> Self {
        Self { counts: self.counts.clone(), total: self.total }
    }

    /// Reuses the buffer, unlike the derived implementation.
    fn clone_from(&mut self, source: &Self) {
        self.counts.copy_from_slice(&source.counts);
        self.total = source.total;
    }
}

impl Default for Histogram {
    fn default() -> Self {
        Self { counts: vec![0; LEN].into_boxed_slice(), total: 0 }
    }
}

#[inline]
fn bucket_of(nanos: u64) -> usize {
    let nanos = nanos.min((1 << BITS_MAX) - 1);
    let bits = u64::BITS - nanos.leading_zeros();
    match bits.checked_sub(SUB_BUCKET_BITS + 1) {
        // Each small value has its own bucket.
        None => nanos as usize,
        Some(shift) => shift as usize * SUB_BUCKETS + (nanos >> shift) as usize,
    }
}

/// The largest value in a bucket.
fn bound_of(bucket: usize) -> u64 {
    if bucket < 2 * SUB_BUCKETS {
        return bucket as u64;
    }
    let shift = (bucket / SUB_BUCKETS - 1) as u32;
    let leading = (bucket % SUB_BUCKETS + SUB_BUCKETS) as u64;
    ((leading + 1) << shift) - 1
}

impl Histogram {
    #[inline]
    pub(crate) fn record(&mut self, nanos: u64, count: u64) {
        self.counts[bucket_of(nanos)] += count;
        self.total += count;
    }

    pub(crate) fn total(&self) -> u64 {
        self.total
    }

    pub(crate) fn add(&mut self, other: &Self) {
        for (count, other) in self.counts.iter_mut().zip(&other.counts) {
            *count += other;
        }
        self.total += other.total;
    }

    /// The given percentile in nanoseconds, or 0 if the histogram is empty.
    pub(crate) fn percentile(&self, percent: f64) -> u64 {
        let wanted = (percent / 100.0 * self.total as f64).ceil().max(1.0) as u64;
        let mut seen = 0;
        for (bucket, count) in self.counts.iter().enumerate() {
            seen += count;
            if seen >= wanted {
                return bound_of(bucket);
            }
        }
        0
    }

    /// Cumulative counts at doubling bounds, as (microseconds, count), for LATENCY HISTOGRAM. Omits
    /// bounds at which the count does not grow.
    pub(crate) fn cumulative(&self) -> Vec<(u64, u64)> {
        let mut found: Vec<(u64, u64)> = Vec::new();
        let (mut seen, mut buckets) = (0, self.counts.iter().enumerate().peekable());
        let mut bound = FIRST_BOUND;
        while buckets.peek().is_some() {
            while let Some((_, count)) = buckets.next_if(|(bucket, _)| bound_of(*bucket) < bound) {
                seen += count;
            }
            if seen > found.last().map_or(0, |(_, count)| *count) {
                // Matches the bounds of Redis's histograms, which have two significant digits.
                found.push(((bound + bound / 128 - 1) / 1000, seen));
            }
            bound *= 2;
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_follow_each_other_and_are_narrow() {
        let mut last = 0;
        for nanos in (0..100_000).chain((17..40).flat_map(|bits| [(1 << bits) - 1, 1 << bits])) {
            let bucket = bucket_of(nanos);
            assert!(bucket >= last, "{nanos}");
            assert!(bucket == last || bucket == last + 1 || nanos > 100_000, "{nanos}");
            last = bucket;
            let bound = bound_of(bucket);
            assert!(bound >= nanos && bound - nanos <= nanos / 16, "{nanos} {bound}");
        }
        assert_eq!(bucket_of(u64::MAX), LEN - 1);
    }

    #[test]
    fn percentiles_are_those_of_the_values() {
        let mut histogram = Histogram::default();
        assert_eq!(histogram.percentile(50.0), 0);
        for nanos in 1..=1000 {
            histogram.record(nanos * 1000, 1);
        }
        let cases = [(0.0, 1000), (50.0, 500_000), (99.0, 990_000), (100.0, 1_000_000)];
        for (percent, exact) in cases {
            let read = histogram.percentile(percent);
            assert!(read >= exact && read - exact <= exact / 16, "{percent}: {read}");
        }
        let mut twice = histogram.clone();
        twice.add(&histogram);
        assert_eq!(twice.total(), 2000);
        assert_eq!(twice.percentile(50.0), histogram.percentile(50.0));
    }

    #[test]
    fn counts_are_summed_up_to_bounds_that_double() {
        let mut histogram = Histogram::default();
        assert_eq!(histogram.cumulative(), []);
        histogram.record(900, 3);
        histogram.record(1024, 1);
        histogram.record(33_000, 2);
        histogram.record(u64::MAX, 1);
        let found = histogram.cumulative();
        assert_eq!(found[..3], [(1, 3), (2, 4), (66, 6)]);
        assert_eq!(found.last().unwrap().1, 7);
    }
}
