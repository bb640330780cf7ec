//! Imports or restores RDB files. They are read completely before the first write, so a file that
//! is corrupt or too large, or has a key that the user may not write, changes nothing.

use std::collections::{BTreeMap, BTreeSet};

use super::age::Age;
use super::cluster::Cluster;
use super::compare::{Comparison, SAMPLE_KEYS};
use super::dictionaries::Carriers;
use super::files::{Metadata, RdbFile, Visit, has_expiring_elements};
use super::options::{Compare, Existing, ImportTask, Selection};
use super::permissions;
use super::preflight::{self, Inventory, Way, check_database};
use super::store::{BATCH_KEYS, KeySet, Scratch, Store, items, key_counts, number, quote, total};
use super::writer::{TEMPORARY_PREFIX, Writer};
use crate::base::glob::glob_match;
use crate::cli::job::{Error, Result, count};
use crate::cli::shard::ranges;
use crate::client::Reply;
use crate::engine::base::slot::key_slot;
use crate::engine::export::rdb::file::Part;
use crate::engine::export::stored::Form;
use crate::node::overview::Info;
use crate::numbers::Millis;
use crate::shard::{SLOT_COUNT, SlotSet};

/// A range of slots is not empty by chance if it should hold this many of the occupied slots.
const GAP_SLOTS_MIN: usize = 100;

pub(crate) fn import(target: &mut Cluster<'_>, files: &[RdbFile], task: &ImportTask) -> Result {
    let (console, mut keys) = (target.console, Keys::new(target, files, Selection::default())?);
    let mut plan = Plan::make(target, &keys, Existing::Flush)?;
    plan.check_complete(target, task.is_partial)?;
    preflight::check(target, &plan.inventory, Way::Replace, task.ignores_size)?;
    match task.flushes {
        true => console.say("Plan: delete all keys in the cluster."),
        false => target.check_empty()?,
    }
    console.say(format!("Plan: import the keys and functions of {}.", count(files.len(), "file")));
    if !console.confirm("Continue?")? {
        return Ok(());
    }
    let mut comparison = Comparison::new(target, task.compare, Way::Replace)?;
    let (written, _) = plan.run(target, &keys, task.existing(), false)?;
    if task.compare != Compare::None {
        // After a step back, the cluster has keys that the plan has not counted.
        let later = Keys::new(target, files, Selection::default())?;
        if later.now_ms < keys.now_ms {
            plan.inventory = Plan::make(target, &later, Existing::Flush)?.inventory;
            keys = later;
        }
        let found = key_counts(&target.infos()?);
        comparison.counts(target, &found, [&plan.inventory.keys; 2])?;
        let step = if task.compare == Compare::All { 1 } else { written / SAMPLE_KEYS as u64 };
        let mut position = 0u64;
        let is_sampled = &mut |_: &Part| {
            position += 1;
            position.is_multiple_of(step.max(1))
        };
        keys.decode(target, is_sampled, &mut |scratch, target, database, keys| {
            comparison.values(scratch, target, database, keys)
        })?;
        if let Some(why) = plan.ages.iter().find_map(Age::why_outdated).filter(|_| !task.is_partial)
        {
            return Err(Error::Failed(format!("{why}; then {}", comparison.retry_advice())));
        }
        comparison.report(target);
    }
    console.say(format!("Done. Imported {}.", count(written, "key")));
    Ok(())
}

/// Takes some keys of one database, and an engine that has their values.
type VisitDecoded<'v> =
    &'v mut dyn FnMut(&mut Scratch, &mut Cluster<'_>, u64, &[Vec<u8>]) -> Result;

/// The keys to take from some files.
pub(crate) struct Keys<'a> {
    files: &'a [RdbFile],
    selection: Selection,
    /// Keys that have expired by then are left out of plans and comparisons.
    now_ms: Millis,
    /// The other databases are left out.
    pub(crate) only_databases: Option<BTreeSet<u64>>,
}

impl<'a> Keys<'a> {
    pub(crate) fn new(
        target: &mut Cluster<'_>,
        files: &'a [RdbFile],
        selection: Selection,
    ) -> Result<Self> {
        Ok(Self { files, selection, now_ms: target.now_ms(0)?, only_databases: None })
    }

    /// The slots in which the backups may have selected keys. A whole database has only one.
    fn needed_slots(&self) -> Result<SlotSet> {
        let Some(number) = self.selection.from_database else { return Ok(SlotSet::all()) };
        for file in self.files {
            let databases = file.manifest()?.unwrap_or_default().databases;
            let selected = databases.iter().find(|it| u64::from(it.number) == number);
            if let Some(slot) = selected.and_then(|it| it.slot) {
                return Ok([slot].into_iter().collect());
            }
        }
        Ok(SlotSet::all())
    }

    fn read_unexpired(&self, file: &RdbFile, visit: Visit<'_>) -> Result<Metadata> {
        self.read(file, &mut |part, is_last| match part.deadline_ms {
            Some(at_ms) if at_ms <= self.now_ms => Ok(()),
            _ => visit(part, is_last),
        })
    }

    /// Visits the selected keys, with the names and databases that they get in the cluster.
    fn read(&self, file: &RdbFile, visit: Visit<'_>) -> Result<Metadata> {
        let Selection { patterns, from_database, to_database, prefix } = &self.selection;
        file.read(&mut |mut part, is_last| {
            let is_wanted = !part.key.starts_with(TEMPORARY_PREFIX.as_bytes())
                && from_database.is_none_or(|it| it == part.database)
                && self.only_databases.as_ref().is_none_or(|it| it.contains(&part.database))
                && (patterns.is_empty() || patterns.iter().any(|it| glob_match(it, &part.key)));
            if !is_wanted {
                return Ok(());
            }
            part.database = to_database.unwrap_or(part.database);
            if !prefix.is_empty() {
                part.key.splice(..0, prefix.iter().copied());
            }
            visit(part, is_last)
        })
    }

    /// The memory that a backup's databases took at its source, by the numbers that they get.
    fn held_bytes(&self, metadata: &Metadata) -> BTreeMap<u64, u64> {
        let Selection { from_database, to_database, .. } = self.selection;
        let mut held = BTreeMap::new();
        for database in metadata.manifest.iter().flat_map(|it| &it.databases) {
            let number = database.number.into();
            if from_database.is_none_or(|it| it == number) {
                *held.entry(to_database.unwrap_or(number)).or_default() += database.bytes;
            }
        }
        held
    }

    /// Decodes the keys whose first parts `wants` accepts, a few at a time.
    pub(crate) fn decode(
        &self,
        target: &mut Cluster<'_>,
        wants: &mut dyn FnMut(&Part) -> bool,
        visit: VisitDecoded<'_>,
    ) -> Result {
        let mut scratch = Scratch::new(self.now_ms);
        let (mut database, mut batch, mut is_wanted) = (0, Vec::new(), false);
        let mut flush = |scratch: &mut Scratch, database, batch: Vec<Vec<u8>>| {
            scratch.set_time(target.now_ms(0)?);
            visit(scratch, target, database, &batch)
        };
        for file in self.files {
            self.read_unexpired(file, &mut |part, _| {
                if !part.goes_on {
                    is_wanted = wants(&part);
                }
                if !is_wanted {
                    return Ok(());
                }
                if !part.goes_on {
                    if part.database != database || batch.len() >= BATCH_KEYS || scratch.is_full() {
                        flush(&mut scratch, database, std::mem::take(&mut batch))?;
                    }
                    database = part.database;
                    batch.push(part.key.clone());
                }
                scratch.load(&part).map(drop)
            })?;
        }
        flush(&mut scratch, database, batch)
    }
}

#[derive(Default)]
pub(crate) struct Plan {
    pub(crate) inventory: Inventory,
    /// How many of the keys the cluster has.
    pub(crate) existing: u64,
    /// In a dry run, those of them that would be left alone.
    pub(crate) kept: KeySet,
    ages: Vec<Age>,
    /// The code of each function library, by name.
    pub(crate) libraries: BTreeMap<Vec<u8>, Vec<u8>>,
    /// The time and the highest fencing token, if backups are restored completely.
    backup: Option<(Millis, u64)>,
    /// Why the files are only a part of the data.
    omissions: Vec<String>,
    /// The dictionaries that the shards would get.
    carriers: Carriers,
    /// The user may be denied some keys.
    is_restricted: bool,
}

/// A key that has been decoded.
struct Measured {
    database: u64,
    key: Vec<u8>,
    bytes: u64,
    can_expire: bool,
    /// It is built under a temporary name.
    has_parts: bool,
}

impl Plan {
    pub(crate) fn make(
        target: &mut Cluster<'_>,
        keys: &Keys<'_>,
        existing: Existing,
    ) -> Result<Self> {
        let (mut plan, databases) = (Self::default(), target.databases());
        (plan.inventory.layout, plan.carriers) = (target.layout, Carriers::of(target)?);
        plan.is_restricted = !permissions::are_unrestricted(target)?;
        // In an empty cluster, no key needs to be looked up.
        let is_empty = existing == Existing::Flush || key_counts(&target.infos()?).is_empty();
        let existing = if is_empty { Existing::Flush } else { existing };
        let mut scratch = Scratch::new(keys.now_ms);
        let (mut seen, mut occupied) = (KeySet::default(), vec![false; SLOT_COUNT.into()]);
        let mut covered = Some(SlotSet::default());
        let may_overlap =
            keys.files.iter().map(|it| it.slots.len()).sum::<usize>() > occupied.len();
        for file in keys.files {
            target.console.say(format!("Checking {}", file.name));
            let (mut batch, before) = (Vec::<Measured>::new(), plan.inventory.sizes());
            let metadata = keys.read_unexpired(file, &mut |part, is_last| {
                target.console.check_signals()?;
                check_database(part.database, databases)?;
                let bytes = plan.measure(target, &mut scratch, (&part, is_last))?;
                let database = part.database;
                if !is_last {
                    return Ok(());
                }
                if may_overlap && !seen.insert(database, &part.key) {
                    return Err(Error::Failed(format!(
                        "key {} is in {} and in another file; name only the files of one export",
                        quote(&part.key),
                        file.name
                    )));
                }
                occupied[usize::from(key_slot(&part.key[keys.selection.prefix.len()..]))] = true;
                if batch.len() >= BATCH_KEYS
                    || batch.last().is_some_and(|it| it.database != database)
                {
                    plan.add_keys(target, &std::mem::take(&mut batch), existing)?;
                }
                let can_expire = part.deadline_ms.is_some() || has_expiring_elements(&part);
                let (key, has_parts) = (part.key, part.goes_on);
                batch.push(Measured { database, key, bytes, can_expire, has_parts });
                Ok(())
            })?;
            plan.add_keys(target, &batch, existing)?;
            plan.inventory.add_savings(&before, &keys.held_bytes(&metadata));
            covered = covered.zip(metadata.slots.as_ref()).map(|(all, own)| all.union(own));
            if metadata.is_aof {
                plan.omissions.push(format!("{}: {AOF}", file.name));
            }
            if let Some(age) = Age::of(file, &metadata) {
                target.console.say(format!("  {}", age.describe()));
                plan.omissions.extend(age.why_outdated());
                plan.ages.push(age);
            }
            if keys.selection == Selection::default() {
                plan.add_metadata(metadata, &mut scratch)?;
            }
        }
        let needed = keys.needed_slots()?;
        plan.check_slots(covered.map(|it| needed.without(&it)), &occupied);
        Ok(plan)
    }

    /// `missing` are the slots that no file has, if all files list theirs.
    fn check_slots(&mut self, missing: Option<SlotSet>, occupied: &[bool]) {
        match missing {
            Some(missing) if !missing.is_empty() => {
                self.omissions.push(format!("no file has slots {}", ranges(&missing)));
            }
            None if let Some(gap) = gap(occupied) => self.omissions.push(format!(
                "slots {} have no keys, so the file of a shard seems to be missing",
                ranges(&gap)
            )),
            _ => {}
        }
    }

    /// The memory that a key takes so far, in the form in which its shard will get it.
    fn measure(
        &mut self,
        target: &Cluster<'_>,
        scratch: &mut Scratch,
        (part, is_last): (&Part, bool),
    ) -> Result<u64> {
        let form = self.carriers.form(target, part);
        if let (Some(Form::WithDictionary), Some(dictionary)) = (form, &part.dictionary) {
            self.inventory.add_dictionary(part.database, &part.key, dictionary.footprint() as u64);
        }
        let plain = form.filter(|it| *it == Form::Plain).and_then(|it| part.in_form(it));
        let part = plain.as_ref().unwrap_or(part);
        let bytes = scratch.measure(part, is_last)?;
        self.inventory.parts.add(part, bytes);
        Ok(bytes)
    }

    /// Precondition: the keys are in one database.
    fn add_keys(
        &mut self,
        target: &mut Cluster<'_>,
        keys: &[Measured],
        existing: Existing,
    ) -> Result {
        if let Some(first) = keys.first().filter(|_| self.is_restricted) {
            let probes = keys.iter().map(|it| permissions::probes(&it.key, it.has_parts));
            let probes = Vec::from_iter(probes.collect::<Result<Vec<_>>>()?.into_iter().flatten());
            permissions::check(target, first.database, &probes)?;
        }
        let sizes = match keys.first().filter(|_| existing != Existing::Flush) {
            Some(first) => {
                let names: Vec<_> = keys.iter().map(|it| it.key.clone()).collect();
                target.each(first.database, "MEMORY USAGE", &names)?
            }
            None => vec![Reply::Nil; keys.len()],
        };
        for (Measured { database, key, bytes, can_expire, .. }, old) in keys.iter().zip(sizes) {
            if let Reply::Error(why) = old {
                return Err(Error::Failed(format!("cannot look up key {}: {why}", quote(key))));
            }
            self.existing += u64::from(old != Reply::Nil);
            if old == Reply::Nil || existing != Existing::Keep {
                let inventory = &mut self.inventory;
                let count = inventory.keys.entry(*database).or_default();
                count.all += 1;
                count.persistent += u64::from(!can_expire);
                inventory.add(*database, key, *bytes, number(&old).unwrap_or(0));
                inventory.largest_key = inventory.largest_key.max(*bytes);
            } else if target.console.is_dry_run() {
                self.kept.insert(*database, key);
            }
        }
        Ok(())
    }

    /// If two files have a library of the same name, the first one counts.
    fn add_metadata(&mut self, metadata: Metadata, scratch: &mut Scratch) -> Result {
        for code in metadata.libraries {
            self.libraries.entry(scratch.load_library(&code)?).or_insert(code);
        }
        if let Some(manifest) = metadata.manifest {
            let (time_ms, token) = self.backup.unwrap_or_default();
            self.backup = Some((time_ms.max(manifest.time_ms), token.max(manifest.last_token)));
        }
        Ok(())
    }

    pub(crate) fn check_complete(&self, target: &Cluster<'_>, may_be_partial: bool) -> Result {
        for why in &self.omissions {
            if !may_be_partial {
                let advice = "to take only this part of the data, add --partial";
                return Err(Error::Failed(format!("{why}; {advice}")));
            }
            target.console.say(format!("Warning: {why}."));
        }
        Ok(())
    }

    pub(crate) fn changes_libraries(&self, target: &mut Cluster<'_>) -> Result<bool> {
        for (name, code) in &self.libraries {
            let list =
                target.call(0, &[b"FUNCTION", b"LIST", b"WITHCODE", b"LIBRARYNAME", name])?;
            if items(&list).iter().any(|it| items(it).last() != Some(&Reply::Bulk(code.clone()))) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns how many keys were written, and those that were left alone.
    pub(crate) fn run(
        &self,
        target: &mut Cluster<'_>,
        keys: &Keys<'_>,
        existing: Existing,
        deletes_first: bool,
    ) -> Result<(u64, KeySet)> {
        let skipped = if existing == Existing::Keep { self.existing } else { 0 };
        let mut writer = Writer::begin(target, existing, total(&self.inventory.keys) + skipped)?;
        writer.deletes_first = deletes_first;
        self.libraries.values().try_for_each(|code| writer.load_library(code))?;
        for file in keys.files {
            writer.write(&|visit| keys.read(file, visit).map(drop))?;
        }
        // Data from a node's memory is no backup, so it must not count as the last one.
        let is_recorded =
            self.omissions.is_empty() && keys.files.iter().all(|it| it.on_disk().is_some());
        if let Some((time_ms, token)) = self.backup.filter(|_| is_recorded) {
            for (shard, info) in writer.target.infos()?.iter().enumerate() {
                let time_ms = recorded_time(time_ms, info);
                let [time, token] = [time_ms, token].map(|it| it.to_string().into_bytes());
                writer
                    .target
                    .call(shard, &[b"RAFT.SETTING", b"BACKUP", b"RESTORED", &time, &token])?;
            }
        }
        Ok((writer.written, std::mem::take(&mut writer.kept)))
    }
}

/// A cluster that was restored from a time after its creation concludes that its clock was set
/// back, and dates its backups later by the difference. Changing that would misorder them.
fn recorded_time(backup_ms: u64, shard: &Info) -> u64 {
    let [created, restored] = ["health_cluster_created_time", "health_restored_from_time"]
        .map(|name| shard.number(name).unwrap_or(0).saturating_mul(1000));
    if restored >= created { restored.saturating_add(999) } else { backup_ms.min(created - 1) }
}

pub(crate) const AOF: &str = "it is the start of an append-only file, whose later commands \
    cannot be read; load that into Redis, and SAVE";

/// Redis does not record a file's slots. Returns the ranges that are too long to be empty if the
/// keys came from a whole cluster.
fn gap(occupied: &[bool]) -> Option<SlotSet> {
    let slots = (0..SLOT_COUNT).filter(|slot| occupied[usize::from(*slot)]);
    let slots: SlotSet = slots.map(|slot| slot..=slot).collect();
    let (count, empty) = (slots.len(), slots.complement());
    let long = empty.ranges().filter(|it| it.len() * count >= GAP_SLOTS_MIN * occupied.len());
    Some(long.collect::<SlotSet>()).filter(|it| !it.is_empty())
}

#[test]
fn only_a_missing_shard_leaves_a_gap() {
    let names: [fn(u32) -> Vec<u8>; 6] = [
        |it| it.to_string().into(),
        |it| format!("key:{it:012}").into(),
        |it| format!("user:{it}:name").into(),
        |it| format!("{{queue{}}}:{it}", it % 20).into(),
        |it| it.to_be_bytes().into(),
        |it| u64::from(it).to_le_bytes().into(),
    ];
    for (number, name) in names.iter().enumerate() {
        for keys in [0, 1, 100, 256, 1000, 4096, 10_000, 50_000] {
            let mut occupied = vec![false; SLOT_COUNT.into()];
            (0..keys).for_each(|it| occupied[usize::from(key_slot(&name(it)))] = true);
            assert_eq!(gap(&occupied), None, "{keys} keys of form {number}");
            occupied[5461..10923].fill(false);
            assert!(keys < 1000 || number == 3 || gap(&occupied).is_some(), "{keys}, {number}");
        }
    }
}
