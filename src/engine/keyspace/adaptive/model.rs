//! Estimates how many hits per tick a key will yield, from its age and counter.
//!
//! Keys are grouped by age band and counter class. For each group the model measures the hazard
//! rate: recent accesses divided by the ticks that keys have spent in the group. Evicted keys stay
//! in their groups and their return counts as an access, so the rates describe the workload rather
//! than the policy's own choices.
//!
//! A key's value is the best ratio of expected hits to expected ticks in the cache, over all ages
//! up to which it could be kept. Looking ahead like this keeps keys that return at long, regular
//! intervals. The ranking is that of Beckmann, Chen and Cidon, "LHD: Improving Cache Hit Rate by
//! Maximizing Hit Density" (NSDI 2018), but ignores sizes: weighing by size would evict a large
//! value however hot it is.

use super::{Bits, DECAY_TICKS, HORIZON_TICKS, STEPS_PER_DOUBLING};

/// The first age of each band, and the end of the last. Age 0 has no band, because most accesses
/// within a tick do not change the usage bits, so other nodes never see them.
const BAND_STARTS: [u32; BANDS + 1] =
    [1, 2, 3, 4, 6, 8, 12, 16, 24, 32, 48, 64, 96, 128, 192, 256, 384, 512, 768, HORIZON_TICKS];
const BANDS: usize = 19;

/// The lowest counter of each class, and the end of the last.
const CLASS_STARTS: [u32; CLASSES + 1] = [0, 2, 4, 6, 8, 10, 12, 14, 16, 20, 24, 28, 256];
const CLASSES: usize = 12;

static BAND_OF: [u8; HORIZON_TICKS as usize] = invert(&BAND_STARTS);
static CLASS_OF: [u8; 256] = invert(&CLASS_STARTS);

/// The weight that measurements keep per tick. They last for about half a turnover.
const RETENTION: f32 = 15.0 / 16.0;

/// A group with few measurements tends towards a prior rate, which weighs as much as this many
/// ticks of one key.
const PRIOR_TICKS: f32 = 128.0;

/// The prior rate of the first band, per access that the counter stands for.
const PRIOR_RATE: f32 = 1.0 / 256.0;

/// The prior rate of any other band, as a share of the previous band's rate.
const PRIOR_DECLINE: f32 = 0.8;

/// Keeps the divisions defined.
const RATE_MIN: f32 = 1e-6;

/// A key's value is increased by this much for each of up to [`BONUS_ACCESSES_MAX`] accesses. That
/// decides only while nothing is accessed twice, so that hot keys survive a long scan.
const BONUS: f32 = 2e-4;
const BONUS_ACCESSES_MAX: f32 = 32.0;

/// Maps each number to the range that it is in.
const fn invert<const LEN: usize>(starts: &[u32]) -> [u8; LEN] {
    let (mut ranges, mut number, mut range) = ([0; LEN], 0, 0);
    while number < LEN {
        if number as u32 == starts[range + 1] {
            range += 1;
        }
        ranges[number] = range as u8;
        number += 1;
    }
    ranges
}

/// Stops short of subnormal numbers, which are slow.
fn fade(measurement: f32) -> f32 {
    (measurement * RETENTION).max(f32::EPSILON)
}

#[inline]
fn class_of(counter: u32) -> usize {
    CLASS_OF[counter as usize].into()
}

#[derive(Clone, Copy, Default)]
struct Group {
    /// The sum of the cohorts in this band.
    keys: u64,
    accesses: f32,
    key_ticks: f32,
}

/// Accesses to keys of the lowest class. A single burst of them, such as the warm-up of a cache, is
/// no evidence that the next new keys will be read too. Believing it would let a scan displace the
/// keys that were warmed up.
#[derive(Default)]
struct FirstHits {
    in_this_tick: f32,
    total: f32,
    /// The largest part of `total` that is from one tick.
    burst: f32,
}

impl FirstHits {
    fn tick(&mut self) {
        let hits = std::mem::take(&mut self.in_this_tick);
        (self.total, self.burst) = (fade(self.total + hits), fade(self.burst.max(hits)));
    }

    /// The share of the hits that is not from the largest burst.
    fn confidence(&self) -> f32 {
        (1.0 - self.burst / self.total.max(f32::EPSILON)).max(0.0)
    }
}

pub(super) struct Model {
    /// For each tick within the horizon and each class, the keys that were last accessed then. Keys
    /// from a snapshot are missing until their next access.
    cohorts: Vec<[u32; CLASSES]>,
    groups: [[Group; CLASSES]; BANDS],
    first_hits: FirstHits,
}

impl Default for Model {
    fn default() -> Self {
        let cohorts = vec![[0; CLASSES]; HORIZON_TICKS as usize];
        Self { cohorts, groups: Default::default(), first_hits: FirstHits::default() }
    }
}

impl Model {
    fn cohort(&mut self, tick: u32) -> &mut [u32; CLASSES] {
        &mut self.cohorts[(tick % HORIZON_TICKS) as usize]
    }

    /// Adds a key that was accessed in the current tick.
    pub(crate) fn enter(&mut self, bits: Bits) {
        let keys = &mut self.cohort(bits.tick())[class_of(bits.counter())];
        *keys = keys.saturating_add(1);
    }

    /// Records an access that changed a key's bits. Precondition: `new` has the current tick.
    pub(crate) fn record_access(&mut self, old: Bits, new: Bits) {
        let (age, class) = (old.age(new.tick()), class_of(old.counter()));
        let keys = &mut self.cohort(new.tick().wrapping_sub(age))[class];
        if age < HORIZON_TICKS && *keys > 0 {
            *keys -= 1;
            if age > 0 {
                let group = &mut self.groups[usize::from(BAND_OF[age as usize])][class];
                group.keys -= 1;
                group.accesses += 1.0;
                group.key_ticks += 0.5;
                self.first_hits.in_this_tick += f32::from(class == 0);
            }
        }
        self.enter(new);
    }

    /// Ages all keys by one tick. Precondition: `now` follows the previous tick.
    pub(crate) fn tick(&mut self, now: u32) {
        for band in 0..BANDS {
            let entering = *self.cohort(now.wrapping_sub(BAND_STARTS[band]));
            let leaving = *self.cohort(now.wrapping_sub(BAND_STARTS[band + 1]));
            for (class, group) in self.groups[band].iter_mut().enumerate() {
                group.accesses = fade(group.accesses);
                group.key_ticks = fade(group.key_ticks + group.keys as f32);
                group.keys = group.keys + u64::from(entering[class]) - u64::from(leaving[class]);
            }
        }
        *self.cohort(now) = [0; CLASSES];
        self.first_hits.tick();
    }

    #[cold]
    pub(crate) fn ranks(&self) -> Ranks {
        let mut ranks = [[0; CLASSES]; BANDS];
        for class in 0..CLASSES {
            let accesses = (CLASS_STARTS[class] as f32 / STEPS_PER_DOUBLING as f32).exp2();
            let outlook = self.outlook(class, accesses);
            let confidence = if class == 0 { self.first_hits.confidence() } else { 1.0 };
            for (band, ranks) in ranks.iter_mut().enumerate() {
                let (mut waiting, mut hits, mut ticks, mut best) = (1.0, 0.0, 0.0, 0.0_f32);
                for (chance, duration) in &outlook[band..] {
                    hits += waiting * chance;
                    ticks += waiting * duration;
                    waiting *= 1.0 - chance;
                    best = best.max(hits / ticks);
                }
                let halvings = BAND_STARTS[band] as f32 / (DECAY_TICKS * STEPS_PER_DOUBLING) as f32;
                let bonus = BONUS * accesses.min(BONUS_ACCESSES_MAX) / halvings.exp2();
                let value = best * confidence + bonus;
                // Positive floats are ordered like their bits.
                ranks[class] = (i32::MAX as u32 - value.to_bits()) >> (31 - Ranks::BITS);
            }
        }
        Ranks(ranks)
    }

    /// For a key that enters each band: the chance that it is accessed there, and the ticks that it
    /// is expected to spend there.
    fn outlook(&self, class: usize, accesses: f32) -> [(f32, f32); BANDS] {
        let mut prior = PRIOR_RATE * accesses;
        std::array::from_fn(|band| {
            let group = &self.groups[band][class];
            let rate = (group.accesses + PRIOR_TICKS * prior) / (group.key_ticks + PRIOR_TICKS);
            let rate = rate.max(RATE_MIN);
            prior = rate * PRIOR_DECLINE;
            let width = (BAND_STARTS[band + 1] - BAND_STARTS[band]) as f32;
            let chance = -(-rate * width).exp_m1();
            (chance, chance / rate)
        })
    }
}

/// The order of eviction among the groups.
pub(super) struct Ranks([[u32; CLASSES]; BANDS]);

impl Ranks {
    const BITS: u32 = 20;

    /// A number of [`Ranks::BITS`] bits that is higher for less valuable keys. Precondition: the
    /// age is within the horizon.
    #[inline]
    pub(crate) fn of(&self, age: u32, counter: u32, bytes: usize) -> u32 {
        // The bits of a float are close to its logarithm, so this divides by the square root.
        let of_size = ((bytes as f32).to_bits() - 1f32.to_bits()) >> (32 - Self::BITS);
        let of_usage = self.0[usize::from(BAND_OF[age as usize])][class_of(counter)];
        (of_usage + of_size).min((1 << Self::BITS) - 1)
    }
}
