//! Which backups `--keep` deletes.

use std::collections::{BTreeMap, BTreeSet};

use super::mistakes::{Mistake, Mistakes};
use super::{Choice, File, Inventory, State, placement};
use crate::numbers::Millis;
use crate::shard::SlotSet;

/// The files whose slots are all in `keep` better ones, and that are not [`protected`]. The newest
/// file of each interval is better than any other, and otherwise the newer one is. So two processes
/// cannot delete each other's last. An unreadable file may hold anything, and stays. So does one
/// without flush records, since nothing shows whether it is the last before a flush.
pub(crate) fn expired(inventory: &Inventory, keep: u32, interval_ms: Option<Millis>) -> Vec<&File> {
    let protected = protected(inventory);
    let shards: BTreeSet<_> = inventory.files.iter().map(|it| &it.shard).collect();
    let groups =
        comparable(inventory).map(|all| surplus(&all, &shards, &protected, keep, interval_ms));
    groups.concat()
}

/// Precondition: `all` are sorted, newest first.
fn surplus<'a>(
    all: &[&'a File],
    shards: &BTreeSet<&String>,
    protected: &[&File],
    keep: u32,
    interval_ms: Option<Millis>,
) -> Vec<&'a File> {
    let mut expired = Vec::new();
    // The folder of one shard gets no newer copy of a slot that has moved away.
    let cover = |file: &&File| {
        let elsewhere = file.map.claims.iter().filter(|it| !shards.contains(&it.owner));
        file.slots.union(&placement::slots(elsewhere))
    };
    let covered: Vec<_> = all.iter().map(cover).collect();
    // The number of copies changes only where a range starts or ends.
    let ranges = all.iter().map(|it| &it.slots).chain(&covered).flat_map(SlotSet::ranges);
    let mut copies: BTreeMap<u16, u32> =
        ranges.flat_map(|it| [(*it.start(), 0), (it.end() + 1, 0)]).collect();
    let interval = |file: &File| file.time_ms.checked_div(interval_ms?);
    let is_last_of_interval = |&position: &usize| {
        let file = all[position];
        let newer = (0..position).rev().filter(|at| all[*at].is_intact());
        let same =
            newer.take_while(|at| interval(all[*at]).is_some_and(|it| Some(it) == interval(file)));
        !same.fold(file.slots.clone(), |left, at| left.without(&covered[at])).is_empty()
    };
    let (last, others): (Vec<_>, Vec<_>) = (0..all.len()).partition(is_last_of_interval);
    for (position, file) in last.into_iter().chain(others).map(|at| (at, &all[at])) {
        if (file.state == State::Corrupt || file.is_intact() && file.flushes.is_some())
            && !protected.contains(file)
            && all[..position].iter().any(|it| it.is_intact() && it.continues(file))
            && file.slots.ranges().all(|range| copies.range(range).all(|it| *it.1 >= keep))
        {
            expired.push(*file);
        } else if file.is_intact() {
            covered[position]
                .ranges()
                .for_each(|range| copies.range_mut(range).for_each(|it| *it.1 += 1));
        }
    }
    expired
}

/// The files that stay whatever their age: those that decide a cold start, the last one of each
/// history or abandoned branch, and the last ones before some mistakes.
pub(crate) fn protected(inventory: &Inventory) -> Vec<&File> {
    let mut protected = inventory.decisive_files(&Choice::Newest);
    let all: Vec<_> = newest_first(inventory).into_iter().filter(|it| it.is_intact()).collect();
    for (position, &file) in all.iter().enumerate() {
        let newer = &all[..position];
        if newer.iter().all(|it| it.cluster != file.cluster) {
            // Only the backups of the next cluster show that it has not loaded this file.
            match newer.iter().find(|it| it.branches_before(file) || it.lacks_slots_of(file)) {
                Some(&next) => protected.extend([file, next]),
                None if newer.iter().any(|it| it.continues(file)) => {}
                None => protected.push(file),
            }
        }
    }
    for files in comparable(inventory) {
        protected.extend(Mistakes::among(files).pinned().into_iter().flat_map(Mistake::files));
    }
    protected
}

/// Sets the files apart that may be newer than their dates suggest, so that the others cannot
/// displace them.
fn comparable(inventory: &Inventory) -> [Vec<&File>; 2] {
    let all = newest_first(inventory);
    let is_in_doubt = |file: &&File| {
        // The doubt ends once its own history has the latest date.
        let mut newer = all.iter().take_while(|it| !(it.is_intact() && it.continues(file)));
        newer.any(|it| file.may_follow(it))
    };
    let (doubtful, others) = all.iter().copied().partition(is_in_doubt);
    [others, doubtful]
}

fn newest_first(inventory: &Inventory) -> Vec<&File> {
    let mut all: Vec<_> = inventory.files.iter().collect();
    all.sort_by_key(|it| std::cmp::Reverse(it.recency()));
    all
}
