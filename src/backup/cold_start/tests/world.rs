//! A model of three machines, each with a node of every shard, and a folder for all shards or for
//! each. It checks every rotation and cold start against what the files really hold.

use std::collections::BTreeMap;

use super::{published, sites};
use crate::backup::cold_start::forecast::{Cluster, Risk, overdue_ms, risk};
use crate::backup::cold_start::{
    Choice, File, Inventory, Obstacle, Placement, Plan, Source, Starter, State, plan, rotation,
};
use crate::engine::export::rdb::backup::Mark;
use crate::engine::export::rdb::facts::{Database, ShardMap};
use crate::engine::state::history::Lineage;
use crate::numbers::Millis;
use crate::shard::{Claim, SLOT_COUNT, SlotSet};

/// Slots move in this many equal ranges.
pub const RANGES: usize = 4;
pub const INTERVAL_MS: Millis = 900_000;

/// The spread databases. Each range also has a whole one, numbered from `WHOLE` on.
pub const SESSIONS: usize = 0;
pub const CACHE: usize = 1;
pub const WHOLE: usize = 2;

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Range {
    changed_ms: Millis,
    keys: [u64; 3],
}

#[derive(Clone, Default)]
struct Shard {
    /// Also its id.
    created_ms: Millis,
    was_restored: bool,
    lineage: Lineage,
    saved_ms: Option<Millis>,
}

#[derive(Default)]
pub struct World {
    pub now_ms: Millis,
    /// The id of the sharded cluster.
    started_ms: Millis,
    shards: Vec<Shard>,
    pub owners: [usize; RANGES],
    epochs: [u64; RANGES],
    data: [Range; RANGES],
    has_shard_folders: bool,
    pub folders: [Vec<File>; 3 * RANGES],
    /// The shard whose backups fail.
    pub full_disk: Option<usize>,
    /// What each file really holds, by its stamp.
    contents: BTreeMap<u64, [Range; RANGES]>,
    /// The seed and the steps so far.
    pub story: String,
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
    pub fn new(seed: u64, has_shard_folders: bool) -> Self {
        let mut world =
            Self { story: format!("seed {seed}"), has_shard_folders, ..Self::default() };
        world.start_empty(1);
        world
    }

    /// Starts this many shards without `--load`.
    pub fn start_empty(&mut self, count: usize) {
        self.started_ms = self.tick();
        self.shards =
            (0..count).map(|_| Shard { created_ms: self.tick(), ..Shard::default() }).collect();
        (self.owners, self.epochs) = (self.initial_owners(), [1; RANGES]);
        self.write(|keys| *keys = [0; 3]);
    }

    pub fn shard_count(&self) -> usize {
        self.shards.len()
    }

    pub fn write(&mut self, mut change: impl FnMut(&mut [u64; 3])) {
        let now_ms = self.tick();
        for range in &mut self.data {
            range.changed_ms = now_ms;
            change(&mut range.keys);
        }
    }

    pub fn add_shard(&mut self) {
        let (count, created_ms) = (self.shards.len(), self.tick());
        if let Some(range) = (0..RANGES).find(|it| count < RANGES && self.can_move(*it)) {
            self.shards.push(Shard { created_ms, ..Shard::default() });
            self.move_range(range, count);
        }
    }

    fn can_move(&self, range: usize) -> bool {
        self.ranges(self.owners[range]).len() > 1
    }

    pub fn move_range(&mut self, range: usize, shard: usize) {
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

    pub fn note(&mut self, step: &str) {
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
        let database = |number: usize, keys, slot| {
            let is_cache = number == CACHE;
            Database { number: number as u8, keys, slot, is_cache, ..Database::default() }
        };
        let ranges = self.ranges(shard);
        let spread = [SESSIONS, CACHE].map(|number| {
            database(number, ranges.iter().map(|it| self.data[*it].keys[number]).sum::<u64>(), None)
        });
        let whole = ranges
            .iter()
            .map(|&it| database(WHOLE + it, self.data[it].keys[WHOLE], slots(it).iter().next()));
        spread.into_iter().chain(whole).filter(|it| it.keys > 0).collect()
    }

    pub fn back_up(&mut self, machine: usize, mark: Mark) {
        for shard in 0..self.shards.len() {
            if self.full_disk == Some(shard) || self.ranges(shard).is_empty() {
                continue;
            }
            let (stamp, Shard { created_ms, was_restored, lineage, .. }) =
                (self.tick(), self.shards[shard].clone());
            let claim = |range: usize| {
                let owner = self.owners[range].to_string();
                Claim { epoch: self.epochs[range], owner, slots: slots(range) }
            };
            let file = File {
                stamp,
                time_ms: stamp,
                cluster: created_ms.into(),
                slots: self.slots(shard),
                keys: self.databases(shard).iter().map(|it| it.keys).sum(),
                databases: self.databases(shard),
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
        let (before, inventory) =
            (self.folders[folder].clone(), self.inventory(folder, SlotSet::all()));
        let expired = rotation::expired(&inventory, keep);
        self.folders[folder].retain(|it| expired.iter().all(|old| old.name != it.name));
        for range in 0..RANGES {
            let [old, new] =
                [&before, &self.folders[folder]].map(|it| Vec::from_iter(copies(it, range)));
            assert_eq!(old.last(), new.last(), "{}", self.story);
            for database in [SESSIONS, WHOLE + range] {
                let has_keys = |it: &File| keys_in(it, database) > 0;
                let is_flushed = new.last().is_some_and(|it| it.is_intact() && !has_keys(it));
                let [old, new] = [&old, &new].map(|all| all.iter().rfind(|it| has_keys(it)));
                assert!(!is_flushed || old == new, "deleted the last data: {}", self.story);
            }
        }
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

    pub fn is_ok(&self, shard: usize) -> bool {
        risk(&plan(&sites(&self.published(shard)), &Choice::Newest), &self.facts(shard)).is_none()
    }

    fn unlock(&mut self, node: &str, file: &File) {
        let folder = &mut self.folders[node.parse::<usize>().unwrap()];
        folder.iter_mut().find(|it| it.name == file.name).unwrap().state = State::Intact;
    }

    /// Follows the advice for a running shard until it is OK.
    pub fn heed_warnings(&mut self, shard: usize) {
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
    pub fn cold_start(&mut self) -> bool {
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
        self.shards[shard] =
            Shard { created_ms: now_ms, was_restored: !files.is_empty(), lineage, saved_ms: None };
        warns
    }
}
