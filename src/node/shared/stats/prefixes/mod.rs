//! The table of what fills the memory, by key prefix. It is estimated from a [`KeySample`].

mod families;
mod patterns;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use self::families::FAMILIES_MAX;
pub(crate) use self::families::Family;
use self::patterns::Name;
use crate::engine::keyspace::key_sample::{Estimate, KeySample};
use crate::engine::keyspace::skip_reason::SkipReason;

/// Further prefixes are added up in [`PrefixTable::other`]. Many small ones may form a family.
const ROWS_MAX: usize = 256;

/// The share of all bytes that a prefix needs. The second applies if the first gives too many rows.
const SHARES_MIN: [f64; 2] = [0.001, 0.01];

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PrefixTable {
    /// They do not overlap. The largest comes first.
    pub(crate) rows: Vec<Row>,
    pub(crate) other: Option<Totals>,
    /// Whether the figures come from a sample rather than from all keys.
    pub(crate) is_estimate: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Row {
    pub(crate) database: u8,
    /// See [`patterns::Groups`].
    pub(crate) pattern: String,
    pub(crate) totals: Totals,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Totals {
    pub(crate) keys: u64,
    pub(crate) bytes: u64,
    pub(crate) no_ttl_bytes: u64,
    /// `None` if the last use of some keys is not recorded.
    pub(crate) idle_bytes: Option<u64>,
    /// What compression saves; `bytes` is what remains.
    pub(crate) saved_bytes: u64,
    /// What it would save of the plain values; `None` if it was tried on none of them.
    pub(crate) savable_bytes: Option<u64>,
    /// The size of the keys that compression skips, for each of [`SkipReason::ALL`].
    skipped_bytes: [u64; SkipReason::ALL.len()],
}

impl Row {
    /// What to show in place of a pattern that does not speak for itself.
    pub(crate) fn label(&self) -> Option<&'static str> {
        match self.pattern.as_str() {
            "" => Some("(empty name)"),
            "*" => Some("* (names without a common prefix)"),
            _ => None,
        }
    }
}

impl PrefixTable {
    /// Takes up to a few tenths of a second, so it must not run on a core.
    pub(crate) fn of(sample: &KeySample, tries_compression: bool) -> Self {
        let estimates = sample.estimates(tries_compression);
        let bytes: f64 = estimates.iter().map(|it| it.bytes).sum();
        let mut by_database = BTreeMap::<u8, Vec<&Estimate<'_>>>::new();
        for estimate in &estimates {
            by_database.entry(estimate.key.database).or_default().push(estimate);
        }
        let mut rows = Vec::new();
        for share in SHARES_MIN {
            let of_each =
                by_database.iter().map(|(number, it)| rows_of(*number, it, share * bytes));
            rows = of_each.flatten().collect();
            if rows.len() <= FAMILIES_MAX {
                break;
            }
        }
        Self::largest(rows, None, !sample.is_exact())
    }

    /// Adds up the tables of several shards.
    pub(crate) fn merged(tables: &[&Self]) -> Self {
        let mut sums = BTreeMap::<(u8, &str), Totals>::new();
        for Row { database, pattern, totals } in tables.iter().flat_map(|it| &it.rows) {
            let sum = sums.entry((*database, pattern));
            sum.and_modify(|it| *it = it.plus(*totals)).or_insert(*totals);
        }
        let row = |((database, pattern), totals): ((u8, &str), Totals)| Row {
            database,
            pattern: pattern.to_owned(),
            totals,
        };
        let other = tables.iter().filter_map(|it| it.other).reduce(Totals::plus);
        let is_estimate = tables.iter().any(|it| it.is_estimate);
        Self::largest(sums.into_iter().map(row).collect(), other, is_estimate)
    }

    fn largest(mut rows: Vec<Row>, other: Option<Totals>, is_estimate: bool) -> Self {
        rows.sort_by_key(|it| Reverse(it.totals.bytes));
        let rest = rows.split_off(rows.len().min(ROWS_MAX));
        let other = rest.iter().map(|it| it.totals).chain(other).reduce(Totals::plus);
        Self { rows, other, is_estimate }
    }

    /// `None` if there are no keys.
    pub(crate) fn total(&self) -> Option<Totals> {
        self.rows.iter().map(|it| it.totals).chain(self.other).reduce(Totals::plus)
    }
}

fn rows_of(database: u8, estimates: &[&Estimate<'_>], bytes_min: f64) -> Vec<Row> {
    let names = estimates.iter().map(|it| Name {
        bytes: &it.key.head,
        is_cut: it.key.is_cut,
        weight: it.bytes,
    });
    let groups = patterns::group(&Vec::from_iter(names), bytes_min);
    let row = |(pattern, positions): (String, Vec<usize>)| {
        let members = Vec::from_iter(positions.into_iter().map(|at| estimates[at]));
        Row { database, pattern, totals: Totals::of(&members) }
    };
    groups.into_iter().map(row).collect()
}

/// What some bytes of a sampled key stand for.
fn scaled(estimate: &Estimate<'_>, bytes: u64) -> f64 {
    estimate.bytes * bytes as f64 / estimate.key.bytes as f64
}

fn skipped_part(reason: SkipReason) -> String {
    format!("skipped_{}_bytes", reason.name())
}

impl Totals {
    fn of(estimates: &[&Estimate<'_>]) -> Self {
        let sum = |part: fn(&Estimate<'_>) -> Option<f64>| {
            estimates.iter().filter_map(|it| part(it)).sum::<f64>().round() as u64
        };
        let compressible = sum(|it| Some(scaled(it, it.key.compressible_bytes)));
        let tried = sum(|it| it.compressed_len.map(|_| it.key.compressible_bytes as f64));
        let gain = tried.saturating_sub(sum(|it| Some(it.compressed_len? as f64)));
        let savable = (compressible as f64 * gain as f64 / tried.max(1) as f64) as u64;
        let knows_idle = estimates.iter().all(|it| it.key.is_idle.is_some());
        let mut skipped_bytes = [0; SkipReason::ALL.len()];
        for (reason, it) in estimates.iter().filter_map(|it| Some((it.key.skip_reason?, it))) {
            skipped_bytes[reason as usize] += it.bytes.round() as u64;
        }
        let in_vain = sum(|it| {
            let len = it.key.compressible_bytes;
            (it.compressed_len? as u64 >= len).then_some(len as f64)
        });
        let suitable = sum(|it| (it.key.compressible_bytes > 0).then_some(it.bytes));
        skipped_bytes[SkipReason::Incompressible as usize] =
            (suitable as f64 * in_vain as f64 / tried.max(1) as f64) as u64;
        Self {
            skipped_bytes,
            keys: sum(|it| Some(it.keys)),
            bytes: sum(|it| Some(it.bytes)),
            no_ttl_bytes: sum(|it| (!it.key.has_ttl).then_some(it.bytes)),
            idle_bytes: knows_idle.then(|| sum(|it| it.key.is_idle?.then_some(it.bytes))),
            saved_bytes: sum(|it| Some(scaled(it, it.key.saved_bytes))),
            savable_bytes: (tried > 0 || compressible == 0).then_some(savable),
        }
    }

    fn plus(self, other: Self) -> Self {
        let add = |a: Option<u64>, b: Option<u64>| Some(a?.saturating_add(b?));
        Self {
            keys: self.keys.saturating_add(other.keys),
            bytes: self.bytes.saturating_add(other.bytes),
            no_ttl_bytes: self.no_ttl_bytes.saturating_add(other.no_ttl_bytes),
            idle_bytes: add(self.idle_bytes, other.idle_bytes),
            saved_bytes: self.saved_bytes.saturating_add(other.saved_bytes),
            // A small row without a tried value must not hide the gain of the others.
            savable_bytes: add(self.savable_bytes, other.savable_bytes)
                .or(self.savable_bytes.or(other.savable_bytes).filter(|bytes| *bytes > 0)),
            skipped_bytes: std::array::from_fn(|at| {
                self.skipped_bytes[at].saturating_add(other.skipped_bytes[at])
            }),
        }
    }

    /// The main reason, if compression skips most of the bytes.
    pub(crate) fn skip_reason(self) -> Option<SkipReason> {
        let skipped = self.skipped_bytes.into_iter().fold(0, u64::saturating_add);
        let main = SkipReason::ALL.into_iter().max_by_key(|it| self.skipped_bytes[*it as usize]);
        main.filter(|_| skipped > self.bytes.saturating_add(self.saved_bytes) / 2)
    }

    /// The further parts of INFO.
    pub(crate) fn skipped_parts(self) -> impl Iterator<Item = (String, u64)> {
        SkipReason::ALL.map(skipped_part).into_iter().zip(self.skipped_bytes).filter(|it| it.1 > 0)
    }

    /// The names are those of INFO and of the JSON.
    pub(crate) fn parts(self) -> [(&'static str, Option<u64>); 6] {
        [
            ("keys", Some(self.keys)),
            ("bytes", Some(self.bytes)),
            ("no_ttl_bytes", Some(self.no_ttl_bytes)),
            ("idle_bytes", self.idle_bytes),
            ("saved_bytes", Some(self.saved_bytes)),
            ("savable_bytes", self.savable_bytes),
        ]
    }

    /// The inverse of [`Self::parts`] and [`Self::skipped_parts`].
    pub(crate) fn from_parts(part: impl Fn(&str) -> Option<u64>) -> Option<Self> {
        Some(Self {
            keys: part("keys")?,
            bytes: part("bytes")?,
            no_ttl_bytes: part("no_ttl_bytes")?,
            idle_bytes: part("idle_bytes"),
            saved_bytes: part("saved_bytes")?,
            savable_bytes: part("savable_bytes"),
            skipped_bytes: SkipReason::ALL.map(|it| part(&skipped_part(it)).unwrap_or(0)),
        })
    }
}
