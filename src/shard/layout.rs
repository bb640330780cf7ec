//! Which databases a sharded cluster has, and which of them are spread over the hash slots.

use std::fmt;
use std::ops::{BitAnd, BitOr, Not};

use super::{SLOT_COUNT, SlotSet};

/// A set of numbers below 256, such as databases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct ByteSet([u8; 32]);

impl ByteSet {
    #[inline]
    pub(crate) fn contains(&self, number: u8) -> bool {
        self.0[usize::from(number / 8)] >> (number % 8) & 1 != 0
    }

    pub(crate) fn insert(&mut self, number: u8) {
        self.0[usize::from(number / 8)] |= 1 << (number % 8);
    }

    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub(crate) fn iter(self) -> impl Iterator<Item = u8> {
        (0..=u8::MAX).filter(move |number| self.contains(*number))
    }

    /// The inverse of `to_string`.
    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        str::from_utf8(text).ok()?.split_whitespace().map(|it| it.parse().ok()).collect()
    }

    pub(super) fn to_hex(self) -> String {
        self.0.map(|byte| format!("{byte:02x}")).concat()
    }

    pub(super) fn from_hex(text: &str) -> Option<Self> {
        let mut set = Self::default();
        for (at, byte) in set.0.iter_mut().enumerate() {
            *byte = u8::from_str_radix(text.get(2 * at..2 * at + 2)?, 16).ok()?;
        }
        Some(set)
    }
}

impl FromIterator<u8> for ByteSet {
    fn from_iter<I: IntoIterator<Item = u8>>(numbers: I) -> Self {
        let mut set = Self::default();
        numbers.into_iter().for_each(|number| set.insert(number));
        set
    }
}

impl BitAnd for ByteSet {
    type Output = Self;

    fn bitand(self, other: Self) -> Self {
        Self(std::array::from_fn(|at| self.0[at] & other.0[at]))
    }
}

impl BitOr for ByteSet {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(std::array::from_fn(|at| self.0[at] | other.0[at]))
    }
}

impl Not for ByteSet {
    type Output = Self;

    fn not(self) -> Self {
        Self(self.0.map(|byte| !byte))
    }
}

/// Separates the numbers with spaces.
impl fmt::Display for ByteSet {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&Vec::from_iter(self.iter().map(|it| it.to_string())).join(" "))
    }
}

/// The default is Redis Cluster's: only database 0 exists, and it is spread.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Layout {
    is_plain: bool,
    /// Empty unless `is_plain`.
    whole: ByteSet,
}

impl Layout {
    /// The default, for constants.
    pub(crate) const CLUSTER: Self = Self { is_plain: false, whole: ByteSet([0; 32]) };

    /// The layout of `plain-clients yes`: all databases exist, and are whole except for these.
    pub(crate) fn plain(spread: ByteSet) -> Self {
        Self { is_plain: true, whole: !spread }
    }

    #[inline]
    pub(crate) fn is_plain(self) -> bool {
        self.is_plain
    }

    #[inline]
    pub(crate) fn has(self, database: u8) -> bool {
        self.is_plain || database == 0
    }

    pub(crate) fn databases(self) -> ByteSet {
        self.spread() | self.whole
    }

    pub(crate) fn spread(self) -> ByteSet {
        if self.is_plain { !self.whole } else { ByteSet::from_iter([0]) }
    }

    /// The slot of all keys of a whole database. `None` if it is spread.
    #[inline]
    pub(crate) fn whole_slot(self, database: u8) -> Option<u16> {
        (self.is_plain && self.whole.contains(database)).then(|| Self::home_slot(database))
    }

    /// Whether a database can have keys in these slots.
    pub(crate) fn overlaps(self, database: u8, slots: &SlotSet) -> bool {
        self.whole_slot(database).map_or(!slots.is_empty(), |slot| slots.contains(slot))
    }

    /// The slot that a database has if it is whole. A reversed Gray code puts each into one of the
    /// widest gaps that the earlier ones leave, so even shares of the slots separate the first few.
    #[inline]
    pub(crate) fn home_slot(database: u8) -> u16 {
        const STEP: u16 = SLOT_COUNT / 256;
        u16::from((database ^ database >> 1).reverse_bits()) * STEP + STEP / 2
    }

    /// The databases that are of different kinds in the two layouts, or exist in only one.
    pub(crate) fn differences(self, other: Self) -> ByteSet {
        let kind = |layout: Self, database| (layout.has(database), layout.whole_slot(database));
        (0..=u8::MAX).filter(|it| kind(self, *it) != kind(other, *it)).collect()
    }
}

#[test]
fn the_first_databases_are_on_different_shards() {
    let slots = SlotSet::from_iter((0..=u8::MAX).map(Layout::home_slot));
    assert_eq!(slots.len(), 256);
    // Backups and other shards depend on these.
    assert_eq!([0, 1, 2, 3].map(Layout::home_slot), [32, 8224, 12320, 4128]);
    for shards in [2, 3, 4, 8, 16] {
        for position in 0..shards {
            let share = SlotSet::share(position.into(), shards.into());
            assert_eq!((0..shards).filter(|it| share.contains(Layout::home_slot(*it))).count(), 1);
        }
    }
}
