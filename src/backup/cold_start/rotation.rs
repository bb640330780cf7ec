//! Which backups `--keep` deletes.

use std::collections::{BTreeMap, BTreeSet};

use super::loss::Change;
use super::{Choice, File, Inventory, State, placement};
use crate::cold_sort::ColdSort;
use crate::shard::SlotSet;

/// The files whose slots are all in `keep` newer ones, and that are not [`protected`]. Only newer
/// files count, so two processes cannot delete each other's last. An unreadable file may hold
/// anything, and stays.
pub fn expired(inventory: &Inventory, keep: u32) -> Vec<&File> {
    let protected = protected(inventory);
    let (all, mut expired) = (newest_first(inventory), Vec::new());
    // The folder of one shard gets no newer copy of a slot that has moved away.
    let shards: BTreeSet<_> = all.iter().map(|it| &it.shard).collect();
    let cover = |file: &&File| {
        let elsewhere = file.map.claims.iter().filter(|it| !shards.contains(&it.owner));
        file.slots.union(&placement::slots(elsewhere))
    };
    let covered: Vec<_> = all.iter().map(cover).collect();
    // The number of copies changes only where a range starts or ends.
    let ranges = all.iter().map(|it| &it.slots).chain(&covered).flat_map(SlotSet::ranges);
    let mut copies: BTreeMap<u16, u32> =
        ranges.flat_map(|it| [(*it.start(), 0), (it.end() + 1, 0)]).collect();
    for (position, file) in all.iter().enumerate() {
        if file.state != State::Unreadable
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
/// history or abandoned branch, and those from before most keys vanished.
pub fn protected(inventory: &Inventory) -> Vec<&File> {
    let mut protected = inventory.decisive_files(&Choice::Newest);
    let all: Vec<_> = newest_first(inventory).into_iter().filter(|it| it.is_intact()).collect();
    let mut peaks = Vec::new();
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
        protected.extend(around_losses(file, newer, &mut peaks));
    }
    protected
}

/// The files to keep because keys have vanished after `file`. `peaks` are the newer files that are
/// kept for that reason, each with its database.
fn around_losses<'a>(
    file: &'a File,
    newer: &[&'a File],
    peaks: &mut Vec<(&'a File, Option<u8>)>,
) -> Vec<&'a File> {
    let mut by_database: BTreeMap<_, Vec<(&File, Change)>> = BTreeMap::new();
    for &new in newer {
        for change in file.estimated_changes_to(new) {
            by_database.entry(change.database).or_default().push((new, change));
        }
    }
    let mut kept = Vec::new();
    for (database, changes) in by_database {
        let is_whole =
            file.databases.iter().any(|it| Some(it.number) == database && it.slot.is_some());
        // A later, smaller loss must not displace a large one. Each peak exceeds the next by half,
        // so together they have at most three times the keys of the largest.
        let replaces = |(new, change): &(&File, Change)| {
            peaks.iter().any(|it| it.0.name == new.name && it.1 == database)
                && change.before.saturating_mul(2) <= change.after.saturating_mul(3)
                && (is_whole || file.slots.without(&new.slots).is_empty())
        };
        let low = changes.iter().filter(|it| it.1.is_loss()).min_by_key(|it| it.1.after);
        if let Some(&(low, _)) = low.filter(|_| !changes.iter().any(replaces)) {
            peaks.push((file, database));
            // Without this file, the loss would be forgotten once new keys have arrived.
            kept.extend([file, low]);
        } else if changes.iter().all(|it| it.1.before > 0 && it.1.after == 0) {
            // The last copy of a database stays, however small it is.
            kept.push(file);
        }
    }
    kept
}

fn newest_first(inventory: &Inventory) -> Vec<&File> {
    let mut all: Vec<_> = inventory.files.iter().collect();
    all.cold_sort_by(|a, b| b.recency().cmp(&a.recency()));
    all
}
