//! Finds the flushes and mass deletions between backups, and the last backup before each.
//!
//! Flushes come from the records in the manifests. Key counts only show whether a database has been
//! refilled since, and keep one backup before a loop of DELs.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::File;
use crate::engine::export::rdb::backup::Mark;
use crate::engine::export::rdb::facts::Database;
use crate::engine::state::flushes::Flush;
use crate::numbers::Millis;
use crate::shard::SlotSet;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Flush,
    /// Most keys without a TTL are gone without a flush. A drained queue looks the same, so this is
    /// never reported.
    Deletions,
}

/// A loss of keys that some backup can undo.
#[derive(Clone, Debug)]
pub(crate) struct Mistake<'a> {
    pub(crate) kind: Kind,
    /// The record, or else an estimate.
    pub(crate) flush: Flush,
    /// The last copies of the lost keys, newest first. Invariant: not empty.
    pub(crate) before: Vec<&'a File>,
    /// The files of other shards that complete this backup.
    rest: Vec<&'a File>,
    /// The file that shows the loss.
    pub(crate) after: &'a File,
}

/// Those of a folder, newest first.
pub(crate) struct Mistakes<'a> {
    all: Vec<Mistake<'a>>,
    /// The intact files, newest first.
    files: Vec<&'a File>,
    /// The time of the newest file, so that nothing is forgotten while a cluster is stopped.
    now_ms: Millis,
}

/// How `mayfly restore` gets the data from before a recent flush.
#[derive(Debug)]
pub(crate) struct Undo {
    pub(crate) what: String,
    /// The stamp for `--at`.
    pub(crate) until: u64,
    /// The newer backups still lack most of the keys.
    pub(crate) is_open: bool,
}

impl<'a> Mistakes<'a> {
    pub(crate) fn among(files: impl IntoIterator<Item = &'a File>) -> Self {
        let mut files = Vec::from_iter(files.into_iter().filter(|it| it.is_intact()));
        files.sort_by_key(|it| Reverse(it.recency()));
        let now_ms = files.first().map_or(0, |it| it.time_ms);
        let mut found = Self { all: Vec::new(), files, now_ms };
        found.all = [found.recorded(), found.counted()].concat();
        found.all.sort_by_key(|it| (Reverse(it.flush.time_ms), it.flush.database));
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
        let flush = self.updated(flush.clone(), after)?;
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
        let mistake = Mistake { kind: Kind::Flush, flush, before, rest, after };
        (!mistake.before.is_empty()).then_some(mistake)
    }

    /// Notes whether any later file shows the database refilled. Then the flush is forgotten once
    /// it is no longer recent.
    fn updated(&self, mut flush: Flush, after: &File) -> Option<Flush> {
        let shows_refill = |file: &File| {
            // A whole database may have moved to another shard.
            file.database(flush.database).is_some_and(|it| {
                (it.slot.is_some() || file.slots.overlaps(&after.slots))
                    && flush.is_refilled_by(it.keys, it.volatile)
            })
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
                    all.extend(deletions(old, new));
                }
            }
        }
        all
    }

    pub(crate) fn recent_flushes(&self) -> impl Iterator<Item = &Mistake<'a>> {
        self.all.iter().filter(|it| it.kind == Kind::Flush && it.flush.is_recent(self.now_ms))
    }

    /// Those that get a backup of their own: for each database, its last flush, and its
    /// [largest](Flush::largest) flushes and deletions.
    pub(crate) fn pinned(&self) -> Vec<&Mistake<'a>> {
        let mut groups: BTreeMap<_, Vec<&Mistake<'a>>> = BTreeMap::new();
        for it in &self.all {
            let key = (it.kind == Kind::Deletions, it.flush.database, &it.after.shard);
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
    pub(crate) fn undos(&self, database: Option<u64>) -> Vec<Undo> {
        let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for it in self.recent_flushes() {
            if database.is_none_or(|number| number == u64::from(it.flush.database)) {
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
        };
        let later = self.files.iter().rev().skip_while(|it| it.stamp <= last.stamp);
        later.take_while(|it| is_unaffected(it)).last().map_or(last.stamp, |it| it.stamp)
    }
}

impl<'a> Mistake<'a> {
    /// The files that rotation keeps for it. A cold start forgets the records, so the last file
    /// that has one must stay too.
    pub(crate) fn files(&self) -> impl Iterator<Item = &'a File> {
        let after = (self.kind == Kind::Flush).then_some(self.after);
        self.before.iter().chain(&self.rest).copied().chain(after)
    }
}

/// Names some flushes as one, as the continuation of "follows".
pub(crate) fn describe<'m, 'a: 'm>(mistakes: impl IntoIterator<Item = &'m Mistake<'a>>) -> String {
    let all = Vec::from_iter(mistakes);
    let numbers = BTreeSet::from_iter(all.iter().map(|it| it.flush.database));
    // Repeated flushes of a database have mostly deleted the same keys.
    let mut sizes = BTreeMap::new();
    for it in &all {
        let size = sizes.entry((it.flush.database, &it.after.shard)).or_insert(0);
        *size = it.flush.keys.max(*size);
    }
    let keys = sizes.into_values().fold(0, u64::saturating_add);
    let size = size_and_user(keys, all.first().map_or("", |it| &it.flush.user));
    format!("a flush of {} ({size})", name(&numbers))
}

pub(crate) fn name(databases: &BTreeSet<u8>) -> String {
    let numbers = Vec::from_iter(databases.iter().map(u8::to_string)).join(", ");
    format!("database{} {numbers}", if databases.len() == 1 { "" } else { "s" })
}

pub(crate) fn size_and_user(keys: u64, user: &str) -> String {
    let by = if user.is_empty() { "" } else { ", by user " };
    format!("{keys} key{}{by}{user}", if keys == 1 { "" } else { "s" })
}

fn deletions<'a>(old: &'a File, new: &'a File) -> impl Iterator<Item = Mistake<'a>> {
    let is_flushed =
        move |number| new.records().iter().any(|it| it.database == number && old.precedes(it));
    let databases = old.databases.iter().filter(move |it| !it.is_cache && !is_flushed(it.number));
    databases.filter_map(move |database| {
        let keys = deleted_keys(database, old, new)?;
        // `new` is not kept, so its time would advance with each rotation.
        let (database, time_ms) = (database.number, old.time_ms);
        let flush = Flush { database, time_ms, keys, ..Flush::default() };
        let (before, rest) = (vec![old], Vec::new());
        Some(Mistake { kind: Kind::Deletions, flush, before, rest, after: new })
    })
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
