//! Recent rates, for the `instantaneous_*` fields of INFO.

use std::collections::VecDeque;

use crate::numbers::Millis;

/// The time between two samples and the number of samples kept, as in Redis.
pub(crate) const SAMPLE_MS: Millis = 100;
const SAMPLES_MAX: usize = 16;

/// The cumulative counters at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Sums {
    pub(crate) commands: u64,
    pub(crate) input_bytes: u64,
    pub(crate) output_bytes: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Rates {
    samples: VecDeque<(Millis, Sums)>,
}

/// Rates per second over the kept samples, which span about a second and a half.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct PerSecond {
    pub(crate) commands: u64,
    pub(crate) input_kib: f64,
    pub(crate) output_kib: f64,
}

impl Rates {
    pub(crate) fn sample(&mut self, now_ms: Millis, sums: Sums) {
        if self.samples.len() == SAMPLES_MAX {
            self.samples.pop_front();
        }
        self.samples.push_back((now_ms, sums));
    }

    pub(crate) fn per_second(&self) -> PerSecond {
        let (Some((began_ms, first)), Some((ended_ms, last))) =
            (self.samples.front(), self.samples.back())
        else {
            return PerSecond::default();
        };
        let seconds = ended_ms.saturating_sub(*began_ms) as f64 / 1000.0;
        if seconds == 0.0 {
            return PerSecond::default();
        }
        // The counts may have been reset between two samples.
        let rate = |first: u64, last: u64| last.saturating_sub(first) as f64 / seconds;
        PerSecond {
            commands: rate(first.commands, last.commands).round() as u64,
            input_kib: rate(first.input_bytes, last.input_bytes) / 1024.0,
            output_kib: rate(first.output_bytes, last.output_bytes) / 1024.0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_cover_only_the_retained_samples() {
        let mut rates = Rates::default();
        assert_eq!(rates.per_second(), PerSecond::default());
        let sums = |n: u64| Sums { commands: n, input_bytes: n * 1024, output_bytes: n * 512 };
        rates.sample(1000, sums(5));
        assert_eq!(rates.per_second(), PerSecond::default());
        for tick in 0..100 {
            rates.sample(2000 + tick * SAMPLE_MS, sums(1000 + tick * 10));
        }
        let expected = PerSecond { commands: 100, input_kib: 100.0, output_kib: 50.0 };
        assert_eq!(rates.per_second(), expected);
        rates.sample(60_000, sums(0));
        assert_eq!(rates.per_second().commands, 0);
    }
}
