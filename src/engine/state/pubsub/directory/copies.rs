//! Copies of the other shards' subscriber counts, which a shard with `plain-clients` keeps for the
//! replies to PUBLISH. They travel in [`Page`]s, so no request takes long.

use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};

use rkyv::{Archive, Deserialize, Serialize};

use super::{Directory, Owner, ROW_BYTES, Row, Topic, total};
use crate::numbers::{ClusterId, MemberId};
use crate::shard::Shard;

/// A page ends once its rows have this footprint.
const PAGE_BYTES: usize = 256 << 10;

/// The number of a [`Topic`], and a name.
pub(crate) type Position = (u8, Vec<u8>);

/// All counts from `start` up to `next`, or to the end.
#[derive(Archive, Serialize, Deserialize, Default)]
pub(crate) struct Page {
    start: Position,
    pub(crate) next: Option<Position>,
    counts: Vec<(Position, u32)>,
}

#[derive(Debug, Default)]
pub(super) struct Copies {
    /// These directories have no copies of their own.
    by_shard: BTreeMap<Owner, Directory>,
    pub(crate) bytes: usize,
}

impl Copies {
    pub(crate) fn digest(&self) -> u128 {
        self.by_shard.values().map(Directory::digest).fold(0, u128::wrapping_add)
    }
}

/// Cluster ids are random, so half of their bits tell the shards apart.
fn owner_of(cluster: ClusterId) -> Owner {
    Owner { member: MemberId((cluster ^ cluster >> 64) as u64), net: 0 }
}

impl Directory {
    /// Changes whenever the pages do.
    pub(crate) fn version(&self) -> i64 {
        self.totals.digest as i64
    }

    pub(crate) fn page(&self, start: Position) -> Page {
        let (mut page, mut bytes) = (Page::default(), 0);
        for (position, count) in self.counts_from(&start) {
            if bytes >= PAGE_BYTES {
                page.next = Some(position);
                break;
            }
            bytes += ROW_BYTES + position.1.len();
            page.counts.push((position, count));
        }
        Page { start, ..page }
    }

    /// Replaces a part of a copy. All copies may take half of `bytes_max`, and further names are
    /// not counted.
    pub(crate) fn copy_page(&mut self, cluster: ClusterId, page: &Page, bytes_max: usize) {
        fn row(((topic, name), count): &(Position, u32), owner: Owner) -> Option<Row<'_>> {
            Some(Row { topic: *Topic::ALL.get(usize::from(*topic))?, name, owner, count: *count })
        }
        let owner = owner_of(cluster);
        let copy = self.copies.by_shard.entry(owner).or_default();
        self.copies.bytes -= copy.footprint();
        let is_covered = |it: &(Position, u32)| page.next.as_ref().is_none_or(|next| it.0 < *next);
        let old: Vec<_> = copy.counts_from(&page.start).take_while(is_covered).collect();
        old.iter().filter_map(|it| row(it, owner)).for_each(|row| copy.remove(row));
        self.copies.bytes += copy.footprint();
        for row in page.counts.iter().filter_map(|it| row(it, owner)) {
            self.add_copied(row, bytes_max.min(self.totals.bytes + bytes_max / 2));
        }
    }

    /// Like [`Directory::add`], for one of the [`Directory::copied_rows`].
    pub(crate) fn add_copied(&mut self, row: Row<'_>, bytes_max: usize) -> bool {
        let room = bytes_max.saturating_sub(self.footprint());
        let copy = self.copies.by_shard.entry(row.owner).or_default();
        let before = copy.footprint();
        let fits = copy.add(row, before + room);
        self.copies.bytes += copy.footprint() - before;
        fits
    }

    pub(crate) fn copied_rows(&self) -> impl Iterator<Item = Row<'_>> {
        self.copies.by_shard.values().flat_map(Self::rows)
    }

    /// The copies of the shards that messages can reach.
    pub(crate) fn reachable_copies<'a>(
        &'a self,
        shard: &'a Shard,
    ) -> impl Iterator<Item = &'a Self> {
        let others = shard.view().others().take_while(|_| self.copies.bytes > 0);
        let reachable = others.filter(|it| shard.is_reachable(&it.name));
        reachable.filter_map(|it| self.copies.by_shard.get(&owner_of(it.incarnation.cluster)))
    }

    /// Drops the copies of removed or replaced shards, or all without a plain layout.
    pub(crate) fn prune_copies(&mut self, shard: Option<&Shard>) {
        let Copies { by_shard, bytes } = &mut self.copies;
        let plain = shard.filter(|it| it.layout().is_plain());
        let others = || plain.iter().flat_map(|it| it.view().others());
        by_shard.retain(|owner, _| others().any(|it| owner_of(it.incarnation.cluster) == *owner));
        *bytes = by_shard.values().map(Self::footprint).sum();
    }

    fn counts_from(&self, (first, name): &Position) -> impl Iterator<Item = (Position, u32)> {
        (0..).zip(&self.names).skip(usize::from(*first)).flat_map(move |(topic, names)| {
            let start = if topic == *first { Included(&name[..]) } else { Unbounded };
            let range = names.range::<[u8], _>((start, Unbounded));
            range.map(move |(name, counts)| ((topic, name.to_vec()), total(counts) as u32))
        })
    }
}

#[test]
fn a_copy_follows_its_source_and_leaves_room_for_the_own_subscribers() {
    let (mut copy, owner) = (Directory::default(), owner_of(7));
    let mut follow = |step: usize, bytes_max| {
        let mut source = Directory::default();
        for number in (0..9000).step_by(step) {
            let (topic, name) = (Topic::ALL[number % 3], &number.to_le_bytes());
            source.add(Row { topic, name, owner, count: step as u32 }, usize::MAX);
        }
        let mut next = Some(Position::default());
        while let Some(page) = next.map(|start| source.page(start)) {
            assert!(page.counts.len() < 2000);
            copy.copy_page(7, &page, bytes_max);
            next = page.next;
        }
        assert!(copy.footprint() <= bytes_max / 2 && copy.rows().count() == 0);
        copy.copied_rows().eq(source.rows()) && copy.footprint() == source.footprint()
    };
    assert!([2, 1, 5, 9000].into_iter().all(|step| follow(step, 8 << 20)));
    assert!(!follow(1, 2 << 20));
    copy.prune_copies(None);
    assert_eq!((copy.footprint(), copy.digest()), (0, 0));
}
