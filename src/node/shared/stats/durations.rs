//! Lock-free latency histograms with fixed buckets. The cores write them, and `/metrics` and the
//! timeline read them.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use crate::node::host::clock::nanoseconds;

/// The upper bounds of the buckets, in microseconds. A final bucket holds everything larger.
pub(crate) const BOUNDS: [u64; 19] = [
    10, 20, 50, 100, 200, 500, 1_000, 2_000, 5_000, 10_000, 20_000, 50_000, 100_000, 200_000,
    500_000, 1_000_000, 2_000_000, 5_000_000, 10_000_000,
];

/// Aligned so that cores writing to different histograms do not share a cache line.
#[derive(Default)]
#[repr(align(64))]
pub(crate) struct Durations {
    counts: [AtomicU64; BOUNDS.len() + 1],
    nanos: AtomicU64,
}

/// A histogram's counts at one moment.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Distribution {
    pub(crate) counts: [u64; BOUNDS.len() + 1],
    pub(crate) nanos: u64,
}

impl Durations {
    pub(crate) fn record(&self, nanos: u64) {
        self.counts[BOUNDS.partition_point(|micros| micros * 1000 < nanos)].fetch_add(1, Relaxed);
        self.nanos.fetch_add(nanos, Relaxed);
    }

    /// Records the time since [`super::sampling::Sampling::begin`].
    #[inline]
    pub(crate) fn end(&self, began: Option<u64>) {
        if let Some(began) = began {
            self.record(nanoseconds().saturating_sub(began));
        }
    }

    pub(crate) fn read(&self) -> Distribution {
        let counts = self.counts.each_ref().map(|count| count.load(Relaxed));
        Distribution { counts, nanos: self.nanos.load(Relaxed) }
    }
}

impl Distribution {
    /// Precondition: `earlier` is a previous reading of the same histogram.
    pub(crate) fn since(&self, earlier: &Self) -> Self {
        let counts = std::array::from_fn(|bucket| self.counts[bucket] - earlier.counts[bucket]);
        Self { counts, nanos: self.nanos.wrapping_sub(earlier.nanos) }
    }

    /// The `share` quantile in microseconds, or `None` if the histogram is empty. Interpolates
    /// within a bucket, as Prometheus does.
    pub(crate) fn quantile(&self, share: f64) -> Option<u64> {
        let total: u64 = self.counts.iter().sum();
        let (mut rank, mut lower) = (share * total as f64, 0);
        for (count, upper) in self.counts.into_iter().zip(BOUNDS) {
            if count > 0 && rank <= count as f64 {
                return Some(lower + ((upper - lower) as f64 * rank / count as f64) as u64);
            }
            rank -= count as f64;
            lower = upper;
        }
        (total > 0).then_some(lower)
    }
}

#[test]
fn quantiles_lie_in_the_bucket_of_their_value() {
    let durations = Durations::default();
    assert_eq!(durations.read().quantile(0.5), None);
    (0..10).for_each(|_| durations.record(200_000));
    let first = durations.read();
    assert_eq!([first.quantile(0.5), first.quantile(1.0)], [Some(150), Some(200)]);
    durations.record(60_000_000_000);
    let later = durations.read().since(&first);
    assert_eq!((later.quantile(0.5), later.nanos), (Some(10_000_000), 60_000_000_000));
}
