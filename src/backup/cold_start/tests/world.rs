//! A model of three machines, each with a node of every shard, and a folder for all shards or for
//! each. It checks every rotation and cold start against what the files really hold.

use std::collections::BTreeMap;

use super::{published, sites};
use crate::backup::cold_start::forecast::{Cluster, Risk, overdue_ms, risk};
use crate::backup::cold_start::mistakes::{Mistakes, Undo};
use crate::backup::cold_start::{
    Choice, File, Inventory, Obstacle, Placement, Plan, Source, Starter, State, plan, rotation,
};
use crate::engine::export::rdb::backup::Mark;
use crate::engine::export::rdb::facts::{Database, ShardMap};
use crate::engine::keyspace::KeyCounts;
use crate::engine::state::flushes::{Flush, Flushes};
use crate::engine::state::history::Lineage;
use crate::numbers::Millis;
use crate::shard::{Claim, SLOT_COUNT, SlotSet};

/// Slots move in this many equal ranges.
pub(crate) const RANGES: usize = 4;
pub(crate) const INTERVAL_MS: Millis = 900_000;

/// The kinds of keys, and their databases. Each range also has a whole database, numbered from
/// `WHOLE` on. The others are spread.
pub(crate) const ORDERS: usize = 0;
/// It may be evicted, unlike the others.
pub(crate) const CACHE: usize = 1;
/// These have a TTL.
pub(crate) const SESSIONS: usize = 2;
pub(crate) const QUEUE: usize = 3;
pub(crate) const WHOLE: usize = 4;
/// Cached values with a TTL in the database of the orders.
pub(crate) const FRAGMENTS: usize = 5;

pub(crate) type Keys = [u64; 6];

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Range {
    changed_ms: Millis,
    keys: Keys,
}

#[derive(Clone, Default)]
struct Shard {
    /// Also its id.
    created_ms: Millis,
    was_restored: bool,
    lineage: Lineage,
    saved_ms: Option<Millis>,
    flushes: Flushes,
}

#[derive(Default)]
pub(crate) struct World {
    pub(crate) now_ms: Millis,
    /// The id of the sharded cluster.
    started_ms: Millis,
    shards: Vec<Shard>,
    pub(crate) owners: [usize; RANGES],
    epochs: [u64; RANGES],
    data: [Range; RANGES],
    has_shard_folders: bool,
    /// Its backups are like those from before version 0.8.
    pub(crate) lacks_records: bool,
    pub(crate) folders: [Vec<File>; 3 * RANGES],
    /// The shard whose backups fail.
    pub(crate) full_disk: Option<usize>,
    /// What each file really holds, by its stamp.
    contents: BTreeMap<u64, [Range; RANGES]>,
    /// The seed and the steps so far.
    pub(crate) story: String,
}

fn slots(range: usize) -> SlotSet {
    let (range, length) = (range as u16, SLOT_COUNT / RANGES as u16);
    SlotSet::of(range * length..=(range + 1) * length - 1)
}

fn copies(files: &[File], range: usize) -> impl Iterator<Item = &File> {
    files.iter().filter(move |it| it.state != State::Corrupt && it.slots.overlaps(&slots(range)))
}

fn keys_in(file: &File, database: usize) -> u64 {
    file.databases.iter().find(|it| usize::from(it.number) == database).map_or(0, |it| it.keys)
}

impl World {
    pub(crate) fn new(seed: u64, has_shard_folders: bool) -> Self {
        let mut world =
            Self { story: format!("seed {seed}"), has_shard_folders, ..Self::default() };
        world.start_empty(1);
        world
    }

    /// Starts this many shards without `--load`.
    pub(crate) fn start_empty(&mut self, count: usize) {
        self.started_ms = self.tick();
        self.shards =
            (0..count).map(|_| Shard { created_ms: self.tick(), ..Shard::default() }).collect();
        (self.owners, self.epochs) = (self.initial_owners(), [1; RANGES]);
        self.write(|keys| *keys = Keys::default());
    }

    pub(crate) fn shard_count(&self) -> usize {
        self.shards.len()
    }

    pub(crate) fn write(&mut self, mut change: impl FnMut(&mut Keys)) {
        let now_ms = self.tick();
        for range in &mut self.data {
            range.changed_ms = now_ms;
            change(&mut range.keys);
        }
        for shard in 0..self.shards.len() {
            let databases = self.databases(shard);
            self.shards[shard].flushes.note_sizes(|number| {
                let it = databases.iter().find(|it| it.number == number).copied();
                let Database { keys, volatile, .. } = it.unwrap_or_default();
                KeyCounts { keys: keys as usize, volatile: volatile as usize }
            });
        }
    }

    /// FLUSHDB of the database with this kind of keys, or else FLUSHALL.
    pub(crate) fn flush(&mut self, kind: Option<usize>) {
        let is_flushed = |other: usize| kind.is_none_or(|it| it == other);
        for shard in 0..self.shards.len() {
            let time_ms = self.tick();
            for Database { number, keys, volatile, is_cache, .. } in self.databases(shard) {
                let (database, index, rest) = (number, time_ms, Flush::default());
                if is_flushed(usize::from(number).min(WHOLE)) {
                    let flush =
                        Flush { database, time_ms, index, keys, volatile, is_cache, ..rest };
                    self.shards[shard].flushes.add(flush);
                }
            }
        }
        self.write(|keys| {
            for (kind, count) in keys.iter_mut().enumerate() {
                *count *= u64::from(!is_flushed(if kind == FRAGMENTS { ORDERS } else { kind }));
            }
        });
    }

    pub(crate) fn add_shard(&mut self) {
        let (count, created_ms) = (self.shards.len(), self.tick());
        if let Some(range) = (0..RANGES).find(|it| count < RANGES && self.can_move(*it)) {
            self.shards.push(Shard { created_ms, ..Shard::default() });
            self.move_range(range, count);
        }
    }

    fn can_move(&self, range: usize) -> bool {
        self.ranges(self.owners[range]).len() > 1
    }

    pub(crate) fn move_range(&mut self, range: usize, shard: usize) {
        if self.can_move(range) {
            self.owners[range] = shard;
            self.epochs[range] = self.epochs.iter().max().unwrap() + 1;
        }
    }

    /// What the command lines say.
    fn initial_owners(&self) -> [usize; RANGES] {
        std::array::from_fn(|range| range % self.shards.len())
    }

    fn names(&self) -> Vec<String> {
        (0..self.shards.len()).map(|it| it.to_string()).collect()
    }

    fn with_options<T>(&self, shard: usize, work: impl FnOnce(Starter<'_>) -> T) -> T {
        let own = (0..RANGES).filter(|it| self.initial_owners()[*it] == shard);
        let initial_slots = &own.fold(SlotSet::default(), |all, it| all.union(&slots(it)));
        work(Starter { name: &shard.to_string(), initial_shards: &self.names(), initial_slots })
    }

    fn folder(&self, shard: usize, machine: usize) -> usize {
        if self.has_shard_folders { 3 * shard + machine } else { machine }
    }

    fn tick(&mut self) -> Millis {
        self.now_ms += 1000;
        self.now_ms
    }

    pub(crate) fn note(&mut self, step: &str) {
        self.story += &format!(", {step}");
    }

    fn ranges(&self, shard: usize) -> Vec<usize> {
        (0..RANGES).filter(|it| self.owners[*it] == shard).collect()
    }

    fn slots(&self, shard: usize) -> SlotSet {
        self.ranges(shard).into_iter().fold(SlotSet::default(), |all, it| all.union(&slots(it)))
    }

    fn inventory(&self, folder: usize, slots: SlotSet) -> Inventory {
        // Only the name of an unreadable file is known.
        let seen = |it: &File| match *it {
            File { state: state @ State::Unreadable, stamp, cluster, .. } => {
                File { state, stamp, cluster, ..File::named(it.name.clone()) }
            }
            _ => it.clone(),
        };
        let files = self.folders[folder].iter().map(seen).collect();
        Inventory { source: Source::Folder, slots, files, ..Inventory::default() }
    }

    fn published(&self, shard: usize) -> [Inventory; 3] {
        [0, 1, 2].map(|machine| {
            let all = self.inventory(self.folder(shard, machine), SlotSet::all());
            published(&self.with_options(shard, |it| all.for_shard(it, it.initial_slots.clone())))
        })
    }

    fn databases(&self, shard: usize) -> Vec<Database> {
        let ranges = self.ranges(shard);
        let sum = |kind: usize| ranges.iter().map(|it| self.data[*it].keys[kind]).sum::<u64>();
        let database = |number: usize, keys, volatile, slot| {
            let is_cache = number == CACHE;
            Database { number: number as u8, keys, volatile, slot, is_cache, bytes: 0 }
        };
        let spread = [
            database(ORDERS, sum(ORDERS) + sum(FRAGMENTS), sum(FRAGMENTS), None),
            database(CACHE, sum(CACHE), 0, None),
            database(SESSIONS, sum(SESSIONS), sum(SESSIONS), None),
            database(QUEUE, sum(QUEUE), 0, None),
        ];
        let whole = ranges
            .iter()
            .map(|&it| database(WHOLE + it, self.data[it].keys[WHOLE], 0, slots(it).iter().next()));
        spread.into_iter().chain(whole).filter(|it| it.keys > 0).collect()
    }

    pub(crate) fn back_up(&mut self, machine: usize, mark: Mark) {
        for shard in 0..self.shards.len() {
            if self.full_disk == Some(shard) || self.ranges(shard).is_empty() {
                continue;
            }
            let (stamp, Shard { created_ms, was_restored, lineage, flushes, .. }) =
                (self.tick(), self.shards[shard].clone());
            let claim = |range: usize| {
                let owner = self.owners[range].to_string();
                Claim { epoch: self.epochs[range], owner, slots: slots(range) }
            };
            let databases = self.databases(shard);
            let file = File {
                stamp,
                time_ms: stamp,
                cluster: created_ms.into(),
                slots: self.slots(shard),
                keys: databases.iter().map(|it| it.keys).sum(),
                databases,
                flushes: (!self.lacks_records).then_some(flushes),
                shard: shard.to_string(),
                sharded_cluster: self.started_ms.into(),
                map: ShardMap { shards: self.names(), claims: (0..RANGES).map(claim).collect() },
                created_ms,
                was_restored,
                lineage,
                mark,
                ..File::named(stamp.to_string())
            };
            let folder = self.folder(shard, machine);
            self.folders[folder].push(file);
            self.contents.insert(stamp, self.data);
            self.shards[shard].saved_ms = Some(stamp);
            self.rotate(folder, 1 + machine as u32);
        }
    }

    fn rotate(&mut self, folder: usize, keep: u32) {
        let inventory = self.inventory(folder, SlotSet::all());
        // The last machine has a schedule, and the others take single backups.
        let expired = rotation::expired(&inventory, keep, (keep == 3).then_some(INTERVAL_MS));
        let is_expired = |file: &File| expired.iter().any(|it| it.name == file.name);
        for range in 0..RANGES {
            let newest = copies(&self.folders[folder], range).last();
            assert!(!newest.is_some_and(is_expired), "deleted the last copy: {}", self.story);
        }
        self.folders[folder].retain(|it| !is_expired(it));
    }

    /// The files on a machine, up to a time.
    fn files_on(&self, machine: usize, until: u64) -> Inventory {
        let folders = self.folders.iter().skip(machine).step_by(3).flatten();
        let files = folders.filter(|it| it.stamp <= until).cloned().collect();
        Inventory { source: Source::Folder, slots: SlotSet::all(), files, ..Inventory::default() }
    }

    /// What `mayfly restore` without `--at` prints on a machine.
    pub(crate) fn restore_advice(&self, machine: usize) -> Vec<Undo> {
        Mistakes::among(&self.files_on(machine, u64::MAX).files).undos(None)
    }

    /// What `mayfly restore --at` brings back.
    pub(crate) fn restored(&self, machine: usize, until: u64) -> [Option<Range>; RANGES] {
        let inventory = self.files_on(machine, until);
        let files = match inventory.plan(&Choice::Newest) {
            Plan::Load(load) | Plan::Wait(Obstacle::Incomplete(load)) => load.files,
            _ => Vec::new(),
        };
        std::array::from_fn(|range| {
            let (file, _) = files.iter().find(|it| it.1.overlaps(&slots(range)))?;
            Some(self.contents[&file.stamp][range])
        })
    }

    /// What the files that a cold start's warnings name bring back, in the printed order.
    pub(crate) fn named_by_warnings(&self) -> [Vec<Range>; RANGES] {
        let mut named = <[Vec<Range>; RANGES]>::default();
        for published in (0..self.shards.len()).map(|it| self.published(it)) {
            let Plan::Load(load) = plan(&sites(&published), &Choice::Newest) else { continue };
            for warning in load.warnings() {
                let names = warning.split_once("before that is ").map_or("", |it| it.1);
                for file in self.folders.iter().flatten() {
                    let is_named = names.split(' ').any(|it| it == file.name);
                    let ranges =
                        (0..RANGES).filter(|it| is_named && file.slots.overlaps(&slots(*it)));
                    ranges.for_each(|it| named[it].push(self.contents[&file.stamp][it]));
                }
            }
        }
        named
    }

    fn facts(&self, shard: usize) -> Cluster {
        let Shard { created_ms, saved_ms, .. } = self.shards[shard];
        Cluster {
            id: created_ms.into(),
            created_seconds: created_ms / 1000,
            is_shard: self.shards.len() > 1,
            saved_ms,
            interval_ms: INTERVAL_MS,
            memory_limit: 1 << 30,
        }
    }

    pub(crate) fn is_ok(&self, shard: usize) -> bool {
        risk(&plan(&sites(&self.published(shard)), &Choice::Newest), &self.facts(shard)).is_none()
    }

    fn unlock(&mut self, node: &str, file: &File) {
        let folder = &mut self.folders[node.parse::<usize>().unwrap()];
        folder.iter_mut().find(|it| it.name == file.name).unwrap().state = State::Intact;
    }

    /// Follows the advice for a running shard until it is OK.
    pub(crate) fn heed_warnings(&mut self, shard: usize) {
        for _ in 0..20 {
            let published = self.published(shard);
            match risk(&plan(&sites(&published), &Choice::Newest), &self.facts(shard)) {
                None => return,
                Some(Risk::Waits(Obstacle::Unreadable { site, file, .. })) => {
                    self.unlock(site.node, file.unwrap())
                }
                Some(Risk::Waits(Obstacle::Emptier { fuller, .. })) => {
                    self.write(|keys| *keys = keys.map(|it| it + fuller.keys()));
                    self.shards.iter_mut().for_each(|it| it.lineage.missing = SlotSet::default());
                    self.back_up(0, Mark::Regular);
                }
                Some(Risk::Waits(Obstacle::Incomplete(load))) => {
                    self.back_up(load.site.node.parse().unwrap(), Mark::Regular)
                }
                Some(_) => self.back_up(0, Mark::Regular),
            }
        }
        panic!("the advice does not help: {}", self.story);
    }

    /// Follows the advice for a waiting shard. Returns the loading machine, the choice, and whether
    /// there is a warning.
    fn decide(&mut self, shard: usize) -> (usize, Choice, bool) {
        let was_ok = self.is_ok(shard);
        for _ in 0..20 {
            let published = self.published(shard);
            let obstacle = match plan(&sites(&published), &Choice::Newest) {
                Plan::Empty => return (0, Choice::Newest, false),
                Plan::Load(it) => {
                    return (
                        it.site.node.parse().unwrap(),
                        Choice::Newest,
                        !it.warnings().is_empty(),
                    );
                }
                Plan::Wait(obstacle) => obstacle,
            };
            assert!(!was_ok, "OK, but {obstacle}: {}", self.story);
            self.note(format!("{obstacle:?}").split([' ', '(']).next().unwrap());
            match obstacle {
                Obstacle::Unreadable { site, file, .. } => self.unlock(site.node, file.unwrap()),
                Obstacle::Emptier { fuller, .. } => {
                    return (
                        fuller.site.node.parse().unwrap(),
                        Choice::Files(fuller.names()),
                        true,
                    );
                }
                Obstacle::Incomplete(load) => {
                    let machine: usize = load.site.node.parse().unwrap();
                    let Some(file) = load.skipped.iter().find(|it| it.is_intact()) else {
                        return (machine, Choice::Files(load.names()), true);
                    };
                    self.folders[machine].retain(|it| it.name != file.name);
                    self.folders[machine].push((*file).clone());
                    self.folders[machine].sort_by_key(|it| it.stamp);
                }
                _ => return (0, Choice::Empty, true),
            }
        }
        panic!("the advice does not help: {}", self.story);
    }

    /// Restarts all nodes. Returns whether any has waited or warned.
    pub(crate) fn cold_start(&mut self) -> bool {
        let shards = 0..self.shards.len();
        let promised = |it: usize| self.shards[it].saved_ms.filter(|_| self.is_ok(it));
        let mut promises = Vec::from_iter(shards.clone().map(promised));
        // What the operator does for one shard can change the plans of the others.
        let story = self.story.len();
        shards.clone().for_each(|it| drop(self.decide(it)));
        let mut is_noticed = self.story.len() > story;
        if self.place() {
            // The nodes warn that those slots come from an older backup.
            promises.fill(None);
        }
        for shard in shards {
            is_noticed |= self.load(shard, promises[shard]);
        }
        is_noticed
    }

    /// Returns whether a move has been undone.
    fn place(&mut self) -> bool {
        let shards = 0..self.shards.len();
        let nodes = shards
            .clone()
            .flat_map(|shard| self.published(shard).map(|it| (shard.to_string(), it.placement)));
        let (placement, returned) = Placement::agreed(&Vec::from_iter(nodes));
        if !returned.is_empty() {
            self.note("Returned");
        }
        let share = |it: Starter<'_>| placement.slots_for(it).unwrap_or(it.initial_slots.clone());
        let shares = Vec::from_iter(shards.clone().map(|it| self.with_options(it, share)));
        for range in 0..RANGES {
            let owners =
                Vec::from_iter(shards.clone().filter(|it| shares[*it].overlaps(&slots(range))));
            assert_eq!(owners.len(), 1, "{}", self.story);
            self.owners[range] = owners[0];
        }
        (self.started_ms, self.epochs) = (self.tick(), [1; RANGES]);
        !returned.is_empty()
    }

    fn load(&mut self, shard: usize, promised_ms: Option<Millis>) -> bool {
        let (machine, choice, warns) = self.decide(shard);
        // The loader plans again, from its whole folder.
        let inventory = self.inventory(self.folder(shard, machine), self.slots(shard));
        let (lineage, files) = match inventory.plan(&choice) {
            Plan::Empty => Default::default(),
            Plan::Load(load) => (load.lineage(&shard.to_string()), load.files),
            Plan::Wait(obstacle) => panic!("the loader fails, as {obstacle}: {}", self.story),
        };
        let (all, now_ms) = (self.folders.concat(), self.tick());
        for range in self.ranges(shard) {
            let loaded = files.iter().find(|it| it.1.overlaps(&slots(range))).map(|it| it.0);
            let newest = copies(&all, range).max_by_key(|it| it.stamp);
            let [got, best] =
                [loaded, newest].map(|it| it.map(|it| self.contents[&it.stamp][range]));
            let is_justified = loaded.zip(newest).is_some_and(|(loaded, newest)| {
                let has_more = |it| it != CACHE && keys_in(loaded, it) > keys_in(newest, it);
                let is_fuller = (0..WHOLE + RANGES).any(has_more) || newest.lacks_slots_of(loaded);
                choice != Choice::Newest && is_fuller
                    || newest.stamp - loaded.stamp <= 60_000 && newest.mark != Mark::Final
            });
            assert!(
                got == best || warns && is_justified,
                "{loaded:?}, not {newest:?}: {}",
                self.story
            );
            let is_recent =
                |ms| loaded.is_some_and(|it| it.time_ms + overdue_ms(INTERVAL_MS) >= ms);
            assert!(promised_ms.is_none_or(is_recent), "OK, but outdated: {}", self.story);
            self.data[range] = Range { changed_ms: now_ms, keys: got.unwrap_or_default().keys };
        }
        self.shards[shard] = Shard {
            created_ms: now_ms,
            was_restored: !files.is_empty(),
            lineage,
            ..Shard::default()
        };
        warns
    }
}
