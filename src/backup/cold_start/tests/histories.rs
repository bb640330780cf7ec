//! Random operator histories on three machines, each with a folder and a node of every shard. The
//! operator follows the advice of the status command, which must never cost recoverable data.

use std::collections::BTreeMap;

use super::{published, sites};
use crate::backup::cold_start::forecast::{Cluster, Risk, overdue_ms, risk};
use crate::backup::cold_start::{
    Choice, File, Inventory, Obstacle, Plan, Source, State, plan, rotation,
};
use crate::engine::export::rdb::backup::Mark;
use crate::numbers::Millis;
use crate::random::Random;
use crate::shard::{SLOT_COUNT, SlotSet};

/// Slots move in this many equal ranges.
const RANGES: usize = 4;
const INTERVAL_MS: Millis = 900_000;

#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Range {
    changed_ms: Millis,
    keys: u64,
}

#[derive(Clone, Default)]
struct Shard {
    /// Also its id.
    created_ms: Millis,
    was_restored: bool,
    saved_ms: Option<Millis>,
}

#[derive(Default)]
struct World {
    now_ms: Millis,
    shards: Vec<Shard>,
    owners: [usize; RANGES],
    data: [Range; RANGES],
    folders: [Vec<File>; 3],
    /// What each file really holds, by its stamp.
    contents: BTreeMap<u64, [Range; RANGES]>,
    /// The seed and the steps so far.
    story: String,
}

fn slots(range: usize) -> SlotSet {
    let (range, length) = (range as u16, SLOT_COUNT / RANGES as u16);
    SlotSet::of(range * length..=(range + 1) * length - 1)
}

fn copies(files: &[File], range: usize) -> impl Iterator<Item = &File> {
    files.iter().filter(move |it| it.state != State::Corrupt && it.slots.overlaps(&slots(range)))
}

impl World {
    fn tick(&mut self) -> Millis {
        self.now_ms += 1000;
        self.now_ms
    }

    fn note(&mut self, step: &str) {
        self.story += &format!(", {step}");
    }

    fn ranges(&self, shard: usize) -> Vec<usize> {
        (0..RANGES).filter(|it| self.owners[*it] == shard).collect()
    }

    fn slots(&self, shard: usize) -> SlotSet {
        self.ranges(shard).into_iter().fold(SlotSet::default(), |all, it| all.union(&slots(it)))
    }

    fn inventory(&self, machine: usize, slots: SlotSet) -> Inventory {
        // Only the name of an unreadable file is known.
        let seen = |it: &File| match *it {
            File { state: state @ State::Unreadable, stamp, cluster, .. } => {
                File { state, stamp, cluster, ..File::named(it.name.clone()) }
            }
            _ => it.clone(),
        };
        let files = self.folders[machine].iter().map(seen).collect();
        Inventory { source: Source::Folder, slots, files, ..Inventory::default() }
    }

    fn published(&self, shard: usize) -> [Inventory; 3] {
        [0, 1, 2].map(|machine| published(&self.inventory(machine, self.slots(shard))))
    }

    fn back_up(&mut self, machine: usize, mark: Mark) {
        for shard in 0..self.shards.len() {
            let (stamp, Shard { created_ms, was_restored, .. }) =
                (self.tick(), self.shards[shard].clone());
            let keys = self.ranges(shard).iter().map(|it| self.data[*it].keys).sum();
            let file = File {
                stamp,
                time_ms: stamp,
                cluster: created_ms.into(),
                slots: self.slots(shard),
                keys,
                created_ms,
                was_restored,
                mark,
                ..File::named(stamp.to_string())
            };
            self.folders[machine].push(file);
            self.contents.insert(stamp, self.data);
            self.shards[shard].saved_ms = Some(stamp);
            self.rotate(machine);
        }
    }

    fn rotate(&mut self, machine: usize) {
        let (before, inventory) =
            (self.folders[machine].clone(), self.inventory(machine, SlotSet::all()));
        let expired = rotation::expired(&inventory, 1 + machine as u32);
        self.folders[machine].retain(|it| expired.iter().all(|old| old.name != it.name));
        for range in 0..RANGES {
            let [old, new] =
                [&before, &self.folders[machine]].map(|it| Vec::from_iter(copies(it, range)));
            assert_eq!(old.last(), new.last(), "{}", self.story);
            let is_flushed = new.last().is_some_and(|it| it.is_intact() && it.keys == 0);
            let [old, new] = [old, new].map(|all| all.into_iter().rfind(|it| it.keys > 0));
            assert!(!is_flushed || old == new, "deleted the last data: {}", self.story);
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

    fn is_ok(&self, shard: usize) -> bool {
        risk(&plan(&sites(&self.published(shard)), &Choice::Newest), &self.facts(shard)).is_none()
    }

    fn unlock(&mut self, node: &str, file: &File) {
        let folder = &mut self.folders[node.parse::<usize>().unwrap()];
        folder.iter_mut().find(|it| it.name == file.name).unwrap().state = State::Intact;
    }

    /// Follows the advice for a running shard until it is OK.
    fn heed_warnings(&mut self, shard: usize) {
        for _ in 0..20 {
            let published = self.published(shard);
            match risk(&plan(&sites(&published), &Choice::Newest), &self.facts(shard)) {
                None => return,
                Some(Risk::Waits(Obstacle::Unreadable { site, file, .. })) => {
                    self.unlock(site.node, file.unwrap())
                }
                Some(Risk::Waits(Obstacle::Emptier { fuller, .. })) => {
                    for range in self.ranges(shard) {
                        let keys = self.data[range].keys + fuller.total(|it| it.keys);
                        self.data[range] = Range { changed_ms: self.tick(), keys };
                    }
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

    fn cold_start(&mut self, shard: usize) {
        let promised_ms = self.shards[shard].saved_ms.filter(|_| self.is_ok(shard));
        let (machine, choice, warns) = self.decide(shard);
        // The loader plans again, from its whole folder.
        let inventory = self.inventory(machine, self.slots(shard));
        let files = match inventory.plan(&choice) {
            Plan::Empty => Vec::new(),
            Plan::Load(load) => load.files,
            Plan::Wait(obstacle) => panic!("the loader fails, as {obstacle}: {}", self.story),
        };
        let (all, now_ms) = (self.folders.concat(), self.tick());
        for range in self.ranges(shard) {
            let loaded = files.iter().find(|it| it.1.overlaps(&slots(range))).map(|it| it.0);
            let newest = copies(&all, range).max_by_key(|it| it.stamp);
            let [got, best] =
                [loaded, newest].map(|it| it.map(|it| self.contents[&it.stamp][range]));
            let is_justified = loaded.zip(newest).is_some_and(|(loaded, newest)| {
                choice != Choice::Newest && loaded.keys > newest.keys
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
            Shard { created_ms: now_ms, was_restored: !files.is_empty(), saved_ms: None };
    }

    fn step(&mut self, random: &mut Random) {
        const STEPS: &str = "write write write backup backup backup flush rescue shard replace \
                             lose lock corrupt forget status stop cut merge";
        let steps: Vec<_> = STEPS.split(' ').collect();
        let (step, machine) = (steps[random.below(steps.len())], random.below(3));
        self.note(&format!("{step} {machine}"));
        self.now_ms += random.below_u64(INTERVAL_MS);
        let (changed_ms, shards) = (self.tick(), 0..self.shards.len());
        let file = self.folders[machine].len().checked_sub(1 + random.below(3));
        let file = file.filter(|at| self.folders[machine][*at].is_intact());
        match (step, file) {
            ("write", _) => {
                self.data =
                    self.data.map(|it| Range { changed_ms, keys: it.keys + random.below_u64(300) });
            }
            ("backup", _) => self.back_up(machine, Mark::Regular),
            ("flush" | "rescue" | "forget", _) => {
                if step == "rescue" {
                    self.back_up(machine, Mark::Snapshot);
                } else if step == "forget" {
                    // The nodes are started once without `--load`.
                    shards.for_each(|it| {
                        self.shards[it] = Shard { created_ms: self.tick(), ..Shard::default() }
                    });
                }
                self.data = [Range { changed_ms: self.tick(), keys: 0 }; RANGES];
            }
            ("shard", _) if shards.end < RANGES => {
                self.owners[shards.end] = shards.end;
                self.shards.push(Shard { created_ms: changed_ms, ..Shard::default() });
            }
            ("replace", _) => self.folders[machine].clear(),
            ("lose", Some(at)) => drop(self.folders[machine].remove(at)),
            ("lock", Some(at)) => self.folders[machine][at].state = State::Unreadable,
            ("corrupt", Some(at)) => self.folders[machine][at].state = State::Corrupt,
            ("merge", _) => {
                (self.owners, self.shards) = ([0; RANGES], vec![Shard::default()]);
                self.cold_start(0);
            }
            ("status", _) => shards.for_each(|it| self.heed_warnings(it)),
            ("stop" | "cut", _) => {
                if step == "stop" {
                    self.back_up(machine, Mark::Final);
                }
                shards.for_each(|it| self.cold_start(it));
            }
            _ => {}
        }
    }
}

#[test]
fn following_the_advice_loses_nothing_and_ok_means_that_a_cold_start_works() {
    let mut stories = String::new();
    for seed in 0..100 {
        let (shards, story) = (vec![Shard::default()], format!("seed {seed}"));
        let (mut world, mut random) =
            (World { shards, story, ..World::default() }, Random::new(seed));
        (0..40).for_each(|_| world.step(&mut random));
        stories += &world.story;
    }
    for obstacle in ["Unreadable", "Emptier", "Incomplete", "Nothing"] {
        assert!(stories.contains(obstacle), "no history meets {obstacle}");
    }
}
