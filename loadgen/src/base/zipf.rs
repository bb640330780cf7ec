//! Samples Zipf's distribution exactly, for any positive exponent, in constant time and memory.
//!
//! The method is rejection-inversion (Hörmann and Derflinger, "Rejection-inversion to generate
//! variates from monotone discrete distributions", 1996). It picks a point under the curve
//! 1 / x^exponent and rounds it to a rank. The curve is convex, so the area around a rank exceeds
//! that rank's weight; a point in the excess is rejected.

use fastrand::Rng;

/// At this exponent, the first rank already gets 99.9 % of the samples.
const EXPONENT_MAX: f64 = 10.0;

/// Parses an exponent, which must be greater than 0 and at most 10.
pub fn parse_exponent(text: &str) -> Option<f64> {
    text.parse().ok().filter(|exponent| *exponent > 0.0 && *exponent <= EXPONENT_MAX)
}

#[derive(Clone, Debug)]
pub struct Zipf {
    count: f64,
    exponent: f64,
    /// The range of [`Self::area`] that is sampled.
    areas: (f64, f64),
}

impl Zipf {
    /// Precondition: `count` and `exponent` are positive.
    pub fn new(count: u64, exponent: f64) -> Self {
        let mut zipf = Self { count: count as f64, exponent, areas: (0.0, 0.0) };
        zipf.areas = (zipf.area(1.5) - 1.0, zipf.area(zipf.count + 0.5));
        zipf
    }

    /// A zero-based rank.
    #[inline]
    pub fn rank(&self, rng: &mut Rng) -> u64 {
        let (from, to) = self.areas;
        loop {
            let area = from + rng.f64() * (to - from);
            let x = self.inverse(area);
            let rank = x.round().clamp(1.0, self.count);
            // The right half of a rank's area is always less than its weight.
            if x >= rank || area >= self.area(rank + 0.5) - rank.powf(-self.exponent) {
                return rank as u64 - 1;
            }
        }
    }

    /// The integral of the curve from 1 to `x`.
    fn area(&self, x: f64) -> f64 {
        let power = 1.0 - self.exponent;
        if power == 0.0 { x.ln() } else { (power * x.ln()).exp_m1() / power }
    }

    fn inverse(&self, area: f64) -> f64 {
        let power = 1.0 - self.exponent;
        if power == 0.0 { area.exp() } else { ((power * area).max(-1.0).ln_1p() / power).exp() }
    }
}

#[test]
fn ranks_have_their_exact_shares() {
    let (count, picks) = (10_000, 300_000);
    for exponent in [0.1, 0.8, 0.99, 1.0, 1.000_000_001, 1.5, EXPONENT_MAX] {
        let (zipf, mut rng) = (Zipf::new(count as u64, exponent), Rng::with_seed(5));
        let mut seen = vec![0.0; count];
        for _ in 0..picks {
            seen[zipf.rank(&mut rng) as usize] += 1.0;
        }
        let weights: Vec<f64> = (1..=count).map(|rank| (rank as f64).powf(-exponent)).collect();
        let scale = f64::from(picks) / weights.iter().sum::<f64>();
        for ranks in [0..1, 1..2, 2..3, 3..10, 10..100, 100..1000, 1000..count] {
            let expected = weights[ranks.clone()].iter().sum::<f64>() * scale;
            let found: f64 = seen[ranks.clone()].iter().sum();
            let is_near = (found - expected).abs() <= 4.0 * expected.sqrt() + 1.0;
            assert!(is_near, "exponent {exponent}, ranks {ranks:?}: {found}, not {expected}");
        }
    }
}
