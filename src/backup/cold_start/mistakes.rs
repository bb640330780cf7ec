//! Finds the flushes and mass deletions between backups, and the last backup before each.
//!
//! Flushes come from the records in the manifests. Key counts only show whether a database has been
//! refilled since, keep one backup before a loop of DELs, and stand in for the records that files
//! from before level 8 lack.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::File;
use crate::cold_sort::ColdSort;
use crate::engine::export::rdb::backup::Mark;
use crate::engine::export::rdb::facts::Database;
use crate::engine::state::flushes::Flush;
use crate::numbers::Millis;
use crate::shard::SlotSet;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Flush,
    /// Most keys are gone in a file that cannot have records.
    PresumedFlush,
    /// Most keys without a TTL are gone without a flush. A drained queue looks the same, so this is
    /// never reported.
    Deletions,
}

/// A loss of keys that some backup can undo.
#[derive(Clone, Debug)]
pub struct Mistake<'a> {
    pub kind: Kind,
    /// `None` if only the total is known.
    pub database: Option<u8>,
    /// The record, or else an estimate.
    pub flush: Flush,
    /// The last copies of the lost keys, newest first. Invariant: not empty.
    pub before: Vec<&'a File>,
    /// The files of other shards that complete this backup.
    rest: Vec<&'a File>,
    /// The file that shows the loss.
    pub after: &'a File,
}

/// Those of a folder, newest first.
pub struct Mistakes<'a> {
    all: Vec<Mistake<'a>>,
    /// The intact files, newest first.
    files: Vec<&'a File>,
    /// The time of the newest file, so that nothing is forgotten while a cluster is stopped.
    now_ms: Millis,
}

/// How `mayfly restore` gets the data from before a recent flush.
#[derive(Debug)]
pub struct Undo {
    pub what: String,
    /// The stamp for `--at`.
    pub until: u64,
    /// The newer backups still lack most of the keys.
    pub is_open: bool,
}

impl<'a> Mistakes<'a> {
    pub fn among(files: impl IntoIterator<Item = &'a File>) -> Self {
        let mut files = Vec::from_iter(files.into_iter().filter(|it| it.is_intact()));
        files.cold_sort_by(|a, b| b.recency().cmp(&a.recency()));
        let now_ms = files.first().map_or(0, |it| it.time_ms);
        let mut found = Self { all: Vec::new(), files, now_ms };
        found.all = [found.recorded(), found.counted()].concat();
        found.all.cold_sort_by_key(|it| (Reverse(it.flush.time_ms), it.database));
        found
    }

    fn recorded(&self) -> Vec<Mistake<'a>> {
        let (mut all, mut seen) = (Vec::new(), BTreeSet::new());
        for &after in &self.files {
            for flush in after.records().iter().filter(|it| !it.is_cache && !after.precedes(it)) {
                if seen.insert((after.created_ms, flush.time_ms, flush.index, flush.database)) {
                    all.extend(self.of_record(flush, after));
                }
            }
        }
        all
    }

    fn of_record(&self, flush: &Flush, after: &'a File) -> Option<Mistake<'a>> {
        let database = Some(flush.database);
        let flush = self.updated(flush.clone(), database, after)?;
        let (mut before, mut rest, mut missing) = (Vec::new(), Vec::new(), SlotSet::all());
        let is_ancestor = |old: &File| {
            after.is_of_same_run(old) || after.was_restored && !after.branches_before(old)
        };
        for &old in self.files.iter().filter(|it| it.precedes(&flush) && is_ancestor(it)) {
            if old.slots.overlaps(&missing) {
                let has_keys = old.has_keys_in(flush.database, &missing);
                if has_keys { &mut before } else { &mut rest }.push(old);
                missing = missing.without(&old.slots);
            }
        }
        let mistake = Mistake { kind: Kind::Flush, database, flush, before, rest, after };
        (!mistake.before.is_empty()).then_some(mistake)
    }

    /// Notes whether any later file shows the database refilled. Then the flush is forgotten once
    /// it is no longer recent.
    fn updated(&self, mut flush: Flush, database: Option<u8>, after: &File) -> Option<Flush> {
        let shows_refill = |file: &File| match database.map(|number| file.database(number)) {
            // A whole database may have moved to another shard.
            Some(found) => found.is_some_and(|it| {
                (it.slot.is_some() || file.slots.overlaps(&after.slots))
                    && flush.is_refilled_by(it.keys, it.volatile)
            }),
            None => file.slots.overlaps(&after.slots) && flush.is_refilled_by(file.guarded(), 0),
        };
        let mut later = self.files.iter().take_while(|it| it.time_ms > flush.time_ms);
        flush.is_refilled = flush.is_refilled || later.any(|it| shows_refill(it));
        (!flush.is_refilled || flush.is_recent(self.now_ms)).then_some(flush)
    }

    /// Compares each file with the next copy of its slots.
    fn counted(&self) -> Vec<Mistake<'a>> {
        let mut all = Vec::new();
        for (position, &old) in self.files.iter().enumerate() {
            let mut missing = old.slots.clone();
            for &new in self.files[..position].iter().rev() {
                if missing.is_empty() {
                    break;
                }
                if new.slots.overlaps(&missing) && (new.is_of_same_run(old) || new.continues(old)) {
                    missing = missing.without(&new.slots);
                    all.extend(self.between(old, new));
                }
            }
        }
        all
    }

    fn between(&self, old: &'a File, new: &'a File) -> Vec<Mistake<'a>> {
        let mut alarms = if new.flushes.is_none() { old.changes_to(new) } else { Vec::new() };
        alarms.retain(|it| it.is_alarming());
        let mut found = Vec::new();
        for database in old.databases.iter().filter(|it| !it.is_cache) {
            let (number, mut records) = (database.number, new.records().iter());
            if let Some(keys) = deleted_keys(database, old, new)
                && !records.any(|it| it.database == number && old.precedes(it))
            {
                let is_alarming = alarms.iter().any(|it| it.database == Some(number));
                let kind = if is_alarming { Kind::PresumedFlush } else { Kind::Deletions };
                found.push((kind, Some(number), keys));
            }
        }
        // Keys also expire while a cluster is stopped.
        if new.is_of_same_run(old) && found.iter().all(|it| it.0 == Kind::Deletions) {
            let total = alarms.iter().find(|it| it.database.is_none());
            found.extend(total.map(|it| (Kind::PresumedFlush, None, it.before)));
        }
        let mistake = |(kind, database, keys)| {
            let flush = match kind {
                // `new` is not kept, so its time would advance with each rotation.
                Kind::Deletions => Flush { time_ms: old.time_ms, keys, ..Flush::default() },
                _ => {
                    let flush = Flush { time_ms: new.time_ms, keys, ..Flush::default() };
                    self.updated(flush, database, new)?
                }
            };
            Some(Mistake { kind, database, flush, before: vec![old], rest: Vec::new(), after: new })
        };
        found.into_iter().filter_map(mistake).collect()
    }

    pub fn recent_flushes(&self) -> impl Iterator<Item = &Mistake<'a>> {
        self.all.iter().filter(|it| it.kind != Kind::Deletions && it.flush.is_recent(self.now_ms))
    }

    /// Those that get a backup of their own: for each database, its last flush, and its
    /// [largest](Flush::largest) flushes and deletions.
    pub fn pinned(&self) -> Vec<&Mistake<'a>> {
        let mut groups: BTreeMap<_, Vec<&Mistake<'a>>> = BTreeMap::new();
        for it in &self.all {
            let key = (it.kind == Kind::Deletions, it.database, &it.after.shard);
            groups.entry(key).or_default().push(it);
        }
        let mut pinned = Vec::new();
        for ((are_deletions, ..), group) in groups {
            pinned.extend((!are_deletions).then_some(group[0]));
            let largest = Flush::largest(group.iter().map(|it| &it.flush).enumerate(), self.now_ms);
            pinned.extend(largest.into_iter().flatten().map(|at| group[at]));
        }
        pinned
    }

    /// One for each backup that precedes a recent flush, newest first. With a `database`, the
    /// flushes of others are left out.
    pub fn undos(&self, database: Option<u64>) -> Vec<Undo> {
        let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for it in self.recent_flushes() {
            if database.zip(it.database).is_none_or(|(a, b)| a == u64::from(b)) {
                groups.entry(self.last_stamp_before(it)).or_default().push(it);
            }
        }
        let undo = |(until, group): (u64, Vec<&Mistake<'_>>)| Undo {
            until,
            is_open: group.iter().any(|it| !it.flush.is_refilled),
            what: describe(group),
        };
        groups.into_iter().rev().map(undo).collect()
    }

    /// Includes the later files of other shards, unless those were flushed too.
    fn last_stamp_before(&self, mistake: &Mistake<'_>) -> u64 {
        let last = mistake.before[0];
        let is_unaffected = |file: &File| {
            mistake.before.iter().all(|it| !it.slots.overlaps(&file.slots))
                && file.records().iter().all(|it| !last.precedes(it))
                && self.recent_flushes().all(|it| it.kind == Kind::Flush || it.after != file)
        };
        let later = self.files.iter().rev().skip_while(|it| it.stamp <= last.stamp);
        later.take_while(|it| is_unaffected(it)).last().map_or(last.stamp, |it| it.stamp)
    }
}

impl<'a> Mistake<'a> {
    /// The files that rotation keeps for it. A cold start forgets the records, so the last file
    /// that has one must stay too.
    pub fn files(&self) -> impl Iterator<Item = &'a File> {
        let after = (self.kind != Kind::Deletions).then_some(self.after);
        self.before.iter().chain(&self.rest).copied().chain(after)
    }
}

/// Names some flushes as one, as the continuation of "follows".
pub fn describe<'m, 'a: 'm>(mistakes: impl IntoIterator<Item = &'m Mistake<'a>>) -> String {
    let all = Vec::from_iter(mistakes);
    let numbers = BTreeSet::from_iter(all.iter().filter_map(|it| it.database));
    let place = if numbers.is_empty() { String::new() } else { format!(" of {}", name(&numbers)) };
    // Repeated flushes of a database have mostly deleted the same keys.
    let mut sizes = BTreeMap::new();
    for it in &all {
        let size = sizes.entry((it.database, &it.after.shard)).or_insert(0);
        *size = it.flush.keys.max(*size);
    }
    let keys = sizes.into_values().fold(0, u64::saturating_add);
    let size = size_and_user(keys, all.first().map_or("", |it| &it.flush.user));
    let is_certain = all.iter().any(|it| it.kind == Kind::Flush);
    format!("{}a flush{place} ({size})", if is_certain { "" } else { "what looks like " })
}

pub fn name(databases: &BTreeSet<u8>) -> String {
    let numbers = Vec::from_iter(databases.iter().map(u8::to_string)).join(", ");
    format!("database{} {numbers}", if databases.len() == 1 { "" } else { "s" })
}

pub fn size_and_user(keys: u64, user: &str) -> String {
    let by = if user.is_empty() { "" } else { ", by user " };
    format!("{keys} key{}{by}{user}", if keys == 1 { "" } else { "s" })
}

/// The keys without a TTL that `database` had in `old`, if most of them are gone in `new`. Those of
/// a spread database are taken to be divided evenly among its slots.
fn deleted_keys(database: &Database, old: &File, new: &File) -> Option<u64> {
    let persistent = |it: &Database| it.keys.saturating_sub(it.volatile);
    let (before, after) = (persistent(database), new.database(database.number).map(persistent));
    let [old_slots, new_slots] = [old, new].map(|it| it.slots.len().max(1) as u64);
    let after = match database.slot {
        // Files before version 0.7 have only the total.
        _ if new.keys > 0 && new.databases.is_empty() => return None,
        Some(slot) if !new.slots.contains(slot) => return None,
        Some(_) => after.unwrap_or(0),
        None => after.unwrap_or(0).saturating_mul(old_slots).div_ceil(new_slots),
    };
    (before > after.saturating_mul(2)).then_some(before)
}

impl File {
    fn records(&self) -> &[Flush] {
        self.flushes.as_ref().map_or(&[], |it| it.all())
    }

    fn database(&self, number: u8) -> Option<&Database> {
        self.databases.iter().find(|it| it.number == number)
    }

    /// The keys outside of caches.
    fn guarded(&self) -> u64 {
        let caches = self.databases.iter().filter(|it| it.is_cache);
        caches.fold(self.keys, |keys, it| keys.saturating_sub(it.keys))
    }

    /// Whether it may have keys of this database in these slots.
    pub(crate) fn has_keys_in(&self, number: u8, slots: &SlotSet) -> bool {
        match self.database(number) {
            Some(Database { slot: Some(slot), .. }) => slots.contains(*slot),
            Some(_) => self.slots.overlaps(slots),
            None => self.keys > 0 && self.databases.is_empty(),
        }
    }

    /// Within a millisecond, the file's records show which came first. But a file that was made
    /// from flushed tables has the time and the record of their flush.
    pub(crate) fn precedes(&self, flush: &Flush) -> bool {
        let is_it = |it: &Flush| it.database == flush.database && it.time_ms >= flush.time_ms;
        self.time_ms < flush.time_ms
            || self.time_ms == flush.time_ms
                && (self.mark == Mark::Snapshot || !self.records().iter().any(is_it))
    }
}
