//! Sets of hash slots.

use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;

use rkyv::{Archive, Deserialize, Serialize};

pub const SLOT_COUNT: u16 = 16384;

/// A set of hash slots. It is written as in `0-5460,7000`.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct SlotSet {
    /// The first and last slot of each range. The ranges are sorted, and no two touch.
    ranges: Vec<[u16; 2]>,
}

#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[error("'{0}' is not a hash slot or a range of slots, such as 0-5460; the last slot is 16383")]
pub struct InvalidSlots(String);

impl SlotSet {
    pub fn all() -> Self {
        Self::of(0..=SLOT_COUNT - 1)
    }

    pub fn of(range: RangeInclusive<u16>) -> Self {
        Self::from_iter([range])
    }

    /// Part number `position` of all slots, when they are divided evenly into `count` ranges.
    pub fn share(position: usize, count: usize) -> Self {
        let start = |position| ((position * usize::from(SLOT_COUNT) + count / 2) / count) as u16;
        (start(position)..start(position + 1)).collect()
    }

    pub fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    pub fn len(&self) -> usize {
        self.ranges().map(|range| range.len()).sum()
    }

    pub fn contains(&self, slot: u16) -> bool {
        let at = self.ranges.partition_point(|[_, last]| *last < slot);
        self.ranges.get(at).is_some_and(|[first, _]| *first <= slot)
    }

    pub fn ranges(&self) -> impl Iterator<Item = RangeInclusive<u16>> {
        self.ranges.iter().map(|[first, last]| *first..=*last)
    }

    pub fn iter(&self) -> impl Iterator<Item = u16> {
        self.ranges().flatten()
    }

    pub(crate) fn union(&self, other: &Self) -> Self {
        self.ranges().chain(other.ranges()).collect()
    }

    pub(crate) fn complement(&self) -> Self {
        let starts = [0].into_iter().chain(self.ranges.iter().map(|[_, last]| last + 1));
        let ends = self.ranges.iter().map(|[first, _]| *first).chain([SLOT_COUNT]);
        let gaps = starts.zip(ends).filter(|(start, end)| start < end);
        gaps.map(|(start, end)| start..=end - 1).collect()
    }

    pub fn without(&self, other: &Self) -> Self {
        self.complement().union(other).complement()
    }

    pub(crate) fn intersection(&self, other: &Self) -> Self {
        self.without(&other.complement())
    }

    pub fn overlaps(&self, other: &Self) -> bool {
        self.ranges.iter().any(|[first, last]| {
            let next = other.ranges.partition_point(|[_, end]| end < first);
            other.ranges.get(next).is_some_and(|[start, _]| start <= last)
        })
    }

    /// Whether a set that was received from elsewhere meets the invariant of `ranges`.
    pub fn is_valid(&self) -> bool {
        self.ranges.iter().all(|[first, last]| first <= last && *last < SLOT_COUNT)
            && self.ranges.is_sorted_by(|a, b| a[1] + 1 < b[0])
    }
}

/// The ranges may overlap and come in any order. Numbers beyond the last slot are ignored.
impl FromIterator<RangeInclusive<u16>> for SlotSet {
    fn from_iter<I: IntoIterator<Item = RangeInclusive<u16>>>(ranges: I) -> Self {
        let clamped = ranges.into_iter().map(|it| [*it.start(), (*it.end()).min(SLOT_COUNT - 1)]);
        let mut ranges: Vec<_> = clamped.filter(|[first, last]| first <= last).collect();
        ranges.sort_unstable();
        ranges.dedup_by(|next, kept| {
            let touches = next[0] <= kept[1] + 1;
            if touches {
                kept[1] = kept[1].max(next[1]);
            }
            touches
        });
        Self { ranges }
    }
}

impl FromIterator<u16> for SlotSet {
    fn from_iter<I: IntoIterator<Item = u16>>(slots: I) -> Self {
        slots.into_iter().map(|slot| slot..=slot).collect()
    }
}

impl fmt::Display for SlotSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (position, [first, last]) in self.ranges.iter().enumerate() {
            write!(f, "{}{first}", if position == 0 { "" } else { "," })?;
            if last != first {
                write!(f, "-{last}")?;
            }
        }
        Ok(())
    }
}

/// Also accepts spaces between ranges, as in CLUSTER NODES, and RedisRaft's `0:5460`.
impl FromStr for SlotSet {
    type Err = InvalidSlots;

    fn from_str(text: &str) -> Result<Self, InvalidSlots> {
        let range = |part: &str| {
            let (first, last) = part.split_once(['-', ':']).unwrap_or((part, part));
            let (first, last): (u16, u16) = (first.parse().ok()?, last.parse().ok()?);
            (first <= last && last < SLOT_COUNT).then_some(first..=last)
        };
        let parts = text.split([',', ' ']).filter(|part| !part.is_empty());
        parts.map(|part| range(part).ok_or_else(|| InvalidSlots(part.to_owned()))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(text: &str) -> SlotSet {
        text.parse().unwrap()
    }

    #[test]
    fn text_is_normalized() {
        assert_eq!(set("9 3:5,6-7,4,16383").to_string(), "3-7,9,16383");
        assert!(set("").is_empty());
        for text in ["16384", "5-4", "-1", "a", "1-2-3"] {
            assert_eq!(text.parse::<SlotSet>(), Err(InvalidSlots(text.to_owned())));
        }
    }

    #[test]
    fn operations_agree_with_their_definitions() {
        let sets = ["", "0", "16383", "0-16383", "1-5,7,100-16382", "0-1,6-100"].map(set);
        for (a, b) in sets.iter().flat_map(|a| sets.iter().map(move |b| (a, b))) {
            let select = |keeps: fn(bool, bool) -> bool| -> SlotSet {
                (0..SLOT_COUNT).filter(|slot| keeps(a.contains(*slot), b.contains(*slot))).collect()
            };
            assert_eq!(a.union(b), select(|a, b| a || b));
            assert_eq!(a.intersection(b), select(|a, b| a && b));
            assert_eq!(a.without(b), select(|a, b| a && !b));
        }
    }

    #[test]
    fn three_shares_are_those_of_redis_cluster() {
        let shares = [0, 1, 2].map(|position| SlotSet::share(position, 3).to_string());
        assert_eq!(shares, ["0-5460", "5461-10922", "10923-16383"]);
    }

    #[test]
    fn malformed_sets_are_detected() {
        for ranges in [vec![[2, 1]], vec![[0, 16384]], vec![[3, 4], [0, 1]], vec![[0, 1], [2, 3]]] {
            assert!(!SlotSet { ranges }.is_valid());
        }
    }
}
