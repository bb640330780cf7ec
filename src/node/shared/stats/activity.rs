//! Estimates which keys and clients have the most commands, from a sample.
//!
//! Net roles sample only for a few seconds after somebody has asked for the result. They do it
//! behind the check for MONITOR, so it adds nothing to a command at other times.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use super::lock;
use crate::base::random::Random;
use crate::engine::state::hotkeys::top::{Ranking, TopKeys, rank};
use crate::numbers::Millis;

/// Sampling lasts this long after a request. Rates cover one to two such windows.
const WINDOW_MS: Millis = 5000;

/// More than the page shows, since a key can be hot in the cluster without being so on each node.
const REPORTED_MAX: usize = 32;

/// Each slice starts by taking every command, and halves that share after each round of samples.
/// A million commands per second thus yield fewer than 4,000 samples.
const SLICE_MS: Millis = 100;
const SAMPLES_PER_ROUND: u32 = 32;

/// Chooses the commands of one net role that are counted.
pub(crate) struct Sampler {
    random: Random,
    slice: u64,
    samples: u32,
}

impl Default for Sampler {
    fn default() -> Self {
        Self { random: Random::new(1), slice: 0, samples: 0 }
    }
}

impl Sampler {
    /// If the next command is sampled, returns how many it stands for.
    #[inline]
    pub(crate) fn draw(&mut self, now_ms: Millis) -> Option<u64> {
        if self.slice != now_ms / SLICE_MS {
            (self.slice, self.samples) = (now_ms / SLICE_MS, 0);
        }
        let weight = 1 << (self.samples / SAMPLES_PER_ROUND).min(u32::BITS);
        let is_sampled = self.random.next() & (weight - 1) == 0;
        self.samples += u32::from(is_sampled);
        is_sampled.then_some(weight)
    }
}

#[derive(Default)]
pub(crate) struct Activity {
    /// On the monotonic clock.
    wanted_until_ms: AtomicU64,
    /// The previous and the current one.
    windows: Mutex<[Window; 2]>,
}

#[derive(Default)]
struct Window {
    start_ms: Millis,
    keys: TopKeys,
    clients: TopKeys,
}

/// Labels and their commands per second, highest first.
pub(crate) struct Busiest {
    pub(crate) keys: Ranking,
    pub(crate) clients: Ranking,
}

impl Activity {
    #[inline]
    pub(crate) fn is_wanted(&self, now_ms: Millis) -> bool {
        now_ms < self.wanted_until_ms.load(Relaxed)
    }

    pub(crate) fn count(
        &self,
        client: &str,
        weight: u64,
        keys: impl Iterator<Item = (String, u64)>,
    ) {
        let [_, current] = &mut *lock(&self.windows);
        current.clients.add(client.as_bytes(), weight);
        keys.for_each(|(key, weight)| current.keys.add(key.as_bytes(), weight));
    }

    /// Also starts or prolongs the sampling.
    pub(crate) fn busiest(&self, now_ms: Millis) -> Busiest {
        let mut windows = lock(&self.windows);
        let new = || Window { start_ms: now_ms, ..Window::default() };
        if self.wanted_until_ms.fetch_max(now_ms + WINDOW_MS, Relaxed) <= now_ms {
            *windows = [new(), new()];
        } else if now_ms >= windows[1].start_ms + WINDOW_MS {
            windows[0] = std::mem::replace(&mut windows[1], new());
        }
        let elapsed_ms = now_ms.saturating_sub(windows[0].start_ms).max(SLICE_MS);
        let rates = |counts: fn(&Window) -> &TopKeys| {
            let mut sums = BTreeMap::<_, u64>::new();
            for (label, count) in windows.iter().flat_map(|it| counts(it).heaviest(REPORTED_MAX)) {
                *sums.entry(label).or_default() += count;
            }
            let rates = sums.iter().map(|(it, sum)| (&it[..], (sum * 1000).div_ceil(elapsed_ms)));
            rank(rates, REPORTED_MAX)
        };
        Busiest { keys: rates(|it| &it.keys), clients: rates(|it| &it.clients) }
    }
}

#[test]
fn few_samples_give_the_recent_rates_and_none_are_taken_unasked() {
    let (activity, mut sampler, mut samples) = (Activity::default(), Sampler::default(), 0);
    assert!(!activity.is_wanted(0) && activity.busiest(0).keys.is_empty());
    for number in 0..400_000 {
        let Some(weight) = sampler.draw(number / 100) else { continue };
        let key = if number % 4 == 0 { "hot".to_owned() } else { number.to_string() };
        activity.count("client", weight, [(key, weight)].into_iter());
        samples += 1;
    }
    let Busiest { keys, clients } = activity.busiest(4000);
    assert!(keys[0].0 == b"hot" && keys[0].1.abs_diff(25_000) < 2500, "{keys:?}");
    assert!(clients[0].1.abs_diff(100_000) < 10_000 && samples < 12_000, "{clients:?} {samples}");
    let has_keys = [8000, 12_000, 16_000].map(|now_ms| !activity.busiest(now_ms).keys.is_empty());
    assert_eq!(has_keys, [true, true, false]);
    assert!(activity.is_wanted(16_000) && !activity.is_wanted(16_000 + WINDOW_MS));
}
