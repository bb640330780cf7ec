//! Which backups `--keep` deletes.

use std::collections::BTreeMap;

use super::{Choice, File, Inventory, State};
use crate::cold_sort::ColdSort;
use crate::shard::SLOT_COUNT;

/// The files whose slots are all in `keep` newer ones, and that are not [`protected`]. Only newer
/// files count, so two processes cannot delete each other's last. An unreadable file may hold
/// anything, and stays.
pub fn expired(inventory: &Inventory, keep: u32) -> Vec<&File> {
    let protected = protected(inventory);
    // The number of copies changes only where a file's range starts or ends.
    let ranges = inventory.files.iter().flat_map(|it| it.slots.ranges());
    let mut copies: BTreeMap<u16, u32> =
        ranges.flat_map(|it| [(*it.start(), 0), (it.end() + 1, 0)]).collect();
    let (all, mut expired) = (newest_first(inventory), Vec::new());
    for (position, file) in all.iter().enumerate() {
        if file.state != State::Unreadable
            && !protected.contains(file)
            && all[..position].iter().any(|it| it.cluster == file.cluster && it.is_intact())
            && file.slots.ranges().all(|range| copies.range(range).all(|it| *it.1 >= keep))
        {
            expired.push(*file);
        } else if file.is_intact() {
            file.slots.ranges().for_each(|range| copies.range_mut(range).for_each(|it| *it.1 += 1));
        }
    }
    expired
}

/// The files that stay whatever their age: those that decide a cold start, the last one of each
/// cluster or shard, and those from before most keys vanished.
pub fn protected(inventory: &Inventory) -> Vec<&File> {
    let mut protected = inventory.decisive_files(&Choice::Newest);
    let all: Vec<_> = newest_first(inventory).into_iter().filter(|it| it.is_intact()).collect();
    let mut peaks: Vec<&File> = Vec::new();
    for (position, file) in all.iter().enumerate() {
        let newer = all[..position].iter();
        if newer.clone().all(|it| it.cluster != file.cluster) {
            protected.push(file);
        }
        // A later, smaller loss must not displace a large one. Each peak exceeds the next by half,
        // so together they have at most three times the keys of the largest.
        let replaces = |peak: &&File| {
            2 * density(file) <= 3 * density(peak) && file.slots.without(&peak.slots).is_empty()
        };
        let lows =
            newer.filter(|it| 2 * density(it) < density(file) && it.slots.overlaps(&file.slots));
        if !peaks.iter().any(replaces)
            && let Some(low) = lows.min_by_key(|it| density(it))
        {
            peaks.push(file);
            // Without this file, the loss would be forgotten once new keys have arrived.
            protected.extend([file, low]);
        }
    }
    protected
}

/// The number of keys, scaled to all slots, so that moving slots away does not look like a loss.
fn density(file: &File) -> u128 {
    u128::from(file.keys) * u128::from(SLOT_COUNT) / file.slots.len().max(1) as u128
}

fn newest_first(inventory: &Inventory) -> Vec<&File> {
    let mut all: Vec<_> = inventory.files.iter().collect();
    all.cold_sort_by(|a, b| b.recency().cmp(&a.recency()));
    all
}
