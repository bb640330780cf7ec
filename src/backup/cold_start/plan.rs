//! Chooses the node that loads, and its files. One node loads everything, from its own folder.
//!
//! Each slot comes from the newest intact file that has it. If better data may be within an
//! operator's reach, the plan is to wait. If it is not, the plan has a warning. Within one history,
//! only an operator's rescue file makes it wait.

use std::cmp::Reverse;
use std::fmt;

use super::loss::Change;
use super::mistakes::{Kind, Mistake, Mistakes, describe};
use super::{File, Inventory, Source, State};
use crate::engine::export::rdb::backup::Mark;
use crate::engine::export::rdb::facts::{Database, ShardMap};
use crate::engine::state::flushes::Flush;
use crate::engine::state::history::Lineage;
use crate::numbers::Millis;
use crate::shard::SlotSet;

/// Schedules on several machines overtake each other from shard to shard, so that no folder has all
/// the newest files. Up to this difference, that does not stop a cold start.
const OVERTAKEN_MS_MAX: Millis = 60_000;

/// Bounds the damaged files in an inventory that a node publishes.
const SKIPPED_MAX: usize = 16;

/// A node and what it can load.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Site<'a> {
    pub(crate) node: &'a str,
    pub(crate) inventory: &'a Inventory,
}

/// An operator's decision.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Choice {
    #[default]
    Newest,
    /// These files, whatever else there is. Other slots come from the same folder, if it has them.
    Files(Vec<String>),
    Empty,
}

#[derive(Debug)]
pub(crate) enum Plan<'a> {
    Empty,
    Load(Load<'a>),
    Wait(Obstacle<'a>),
}

#[derive(Clone, Debug)]
pub(crate) struct Load<'a> {
    pub(crate) site: Site<'a>,
    /// Each with the slots to take from it. The first also provides functions, users and settings.
    pub(crate) files: Vec<(&'a File, SlotSet)>,
    /// Newer files that are not loaded.
    pub(crate) skipped: Vec<&'a File>,
    /// The recent flushes whose keys these files still lack, and older ones have.
    pub(crate) flushes: Vec<Mistake<'a>>,
    pub(crate) missing: SlotSet,
}

#[derive(Debug)]
pub(crate) enum Obstacle<'a> {
    Pending(Site<'a>),
    /// There should be data, but no node has any.
    Nothing(Site<'a>),
    /// No node has an intact copy of all chosen files.
    UnknownChoice,
    /// A folder, or a file in it, may have newer data than `fallback`.
    Unreadable {
        site: Site<'a>,
        file: Option<&'a File>,
        fallback: Option<Load<'a>>,
    },
    /// The best folder lacks slots, or newer files that another node has.
    Incomplete(Load<'a>),
    /// The data with the latest date may be older than that of another cluster, in `rival`.
    Misdated {
        newest: Load<'a>,
        rival: &'a File,
    },
    /// The newest data follows an incomplete restore, has displaced a far larger history, or lacks
    /// the keys of a rescue file.
    Emptier {
        newest: Load<'a>,
        fuller: Box<Load<'a>>,
    },
}

/// Among equally good sites, the first one loads.
pub(crate) fn plan<'a>(sites: &[Site<'a>], choice: &Choice) -> Plan<'a> {
    let with = |source| sites.iter().copied().filter(move |it| it.inventory.source == source);
    // A node with older backups, or none, does not know where the slots have moved.
    let latest_ms = sites.iter().map(|it| it.inventory.placement.time_ms).max();
    let informed = sites.iter().filter(|it| Some(it.inventory.placement.time_ms) == latest_ms);
    let slots = informed.fold(SlotSet::default(), |all, it| all.union(&it.inventory.slots));
    let known = &distinct_files(sites);
    match choice {
        Choice::Empty => return Plan::Empty,
        Choice::Files(names) => {
            let has = |it: &Site<'_>, name: &String| it.intact().any(|file| file.name == *name);
            let site = with(Source::Folder).find(|it| names.iter().all(|name| has(it, name)));
            let load = site.map(|it| Load::newest(it, &slots, names));
            let load = load.filter(|it| !it.files.is_empty());
            return load.map_or(Plan::Wait(Obstacle::UnknownChoice), Plan::Load);
        }
        Choice::Newest => {}
    }
    if let Some(site) = with(Source::Pending).next() {
        return Plan::Wait(Obstacle::Pending(site));
    }
    if let Some(site) = with(Source::File).next() {
        let mut load = Load::whole(site, &slots);
        let newest =
            known.iter().filter(|it| it.slots.overlaps(&slots)).max_by_key(|it| it.time_ms);
        load.skipped.extend(newest.filter(|it| (1..it.time_ms).contains(&load.time_ms())));
        return Plan::Load(load);
    }
    let loads = with(Source::Folder).map(|it| Load::newest(it, &slots, &[]).compared_with(known));
    let loads: Vec<_> = loads.filter(|it| !it.files.is_empty()).collect();
    let rank = |it: &&Load<'_>| (it.missing.len(), it.lag_ms(), Reverse(it.files[0].0.recency()));
    let best = loads.iter().min_by_key(rank).map(|it| it.clone().with_flushes(known));
    let skipped = best.as_ref().map_or(known, |it| &it.skipped);
    let file = skipped.iter().copied().find(|it| it.state == State::Unreadable);
    let holder = file.and_then(|file| with(Source::Folder).find(|it| it.has(file)));
    if let Some(site) = holder.or_else(|| with(Source::Unreadable).next()) {
        return Plan::Wait(Obstacle::Unreadable { site, file, fallback: best });
    }
    let Some(newest) = best else {
        if let Some(site) = with(Source::Export).next() {
            return Plan::Load(Load::whole(site, &slots));
        }
        let useless = with(Source::Folder).find(|it| !it.inventory.files.is_empty());
        let site = useless.or_else(|| with(Source::Missing).next());
        return site.map_or(Plan::Empty, |it| Plan::Wait(Obstacle::Nothing(it)));
    };
    let may_follow = |it: &&File| newest.files.iter().any(|new| it.may_follow(new.0));
    if let Some(rival) = known.iter().copied().find(may_follow) {
        return Plan::Wait(Obstacle::Misdated { newest, rival });
    }
    if !newest.missing.is_empty() || newest.lag_ms() > OVERTAKEN_MS_MAX {
        return Plan::Wait(Obstacle::Incomplete(newest));
    }
    if let Some(rescue) = loads.iter().find(|it| it.rescues_from(&newest, sites)) {
        return Plan::Wait(Obstacle::Emptier { newest, fuller: Box::new(rescue.clone()) });
    }
    match loads.iter().find_map(|it| it.rival_of(&newest, &slots)) {
        Some(fuller) if !fuller.skipped.is_empty() => Plan::Wait(Obstacle::Incomplete(fuller)),
        Some(fuller) => Plan::Wait(Obstacle::Emptier { newest, fuller: Box::new(fuller) }),
        None => Plan::Load(newest),
    }
}

/// The best copy of each file, newest first.
fn distinct_files<'a>(sites: &[Site<'a>]) -> Vec<&'a File> {
    let mut all: Vec<_> = sites.iter().flat_map(|it| &it.inventory.files).collect();
    all.sort_by_key(|&it| (Reverse(it.stamp), &it.name, it.state, Reverse(it.recency())));
    // Files that `--load` names have no stamp, and may differ although their names are equal.
    all.dedup_by(|a, b| a.stamp > 0 && a.name == b.name);
    all
}

impl<'a> Site<'a> {
    fn intact(self) -> impl Iterator<Item = &'a File> {
        self.inventory.files.iter().filter(|it| it.is_intact())
    }

    fn has(self, file: &File) -> bool {
        self.inventory.files.contains(file)
    }
}

impl<'a> Load<'a> {
    /// All files are searched for all slots, since they do not say which ones they have.
    fn whole(site: Site<'a>, slots: &SlotSet) -> Self {
        let files = site.inventory.files.iter().map(|it| (it, slots.clone())).collect();
        Self { site, files, skipped: Vec::new(), flushes: Vec::new(), missing: SlotSet::default() }
    }

    fn newest(site: Site<'a>, slots: &SlotSet, preferred: &[String]) -> Self {
        let mut candidates: Vec<_> = site.intact().collect();
        candidates.sort_by_key(|it| Reverse((preferred.contains(&it.name), it.recency())));
        let (mut files, mut missing) = (Vec::new(), slots.clone());
        for file in candidates {
            // A shard without slots still needs the users.
            if file.slots.overlaps(&missing) || slots.is_empty() && files.is_empty() {
                files.push((file, file.slots.intersection(&missing)));
                missing = missing.without(&file.slots);
            }
        }
        Self { site, files, skipped: Vec::new(), flushes: Vec::new(), missing }
    }

    fn compared_with(mut self, known: &[&'a File]) -> Self {
        let is_skipped =
            |it: &&File| it.slots.overlaps(&self.missing) || self.older_than(it).next().is_some();
        self.skipped = known.iter().copied().filter(is_skipped).collect();
        self
    }

    /// Leaves out the flushes of earlier clusters, which an earlier cold start has reported.
    fn with_flushes(mut self, known: &[&'a File]) -> Self {
        let is_lacking = |mistake: &&Mistake<'_>| {
            let mut loaded = self.files.iter().filter(|it| !it.1.is_empty());
            !mistake.flush.is_refilled && loaded.any(|it| it.0.is_of_same_cluster(mistake.after))
        };
        let mistakes = Mistakes::among(known.iter().copied());
        self.flushes = mistakes.recent_flushes().filter(is_lacking).cloned().collect();
        self
    }

    /// Whether an operator has given this node other files than the rest, to bring back keys that
    /// `newest` has lost. Flush records would not show a loop of DELs.
    fn rescues_from(&self, newest: &Self, sites: &[Site<'_>]) -> bool {
        // Fresh nodes do not tell each other of an empty folder, so no plan may depend on its path.
        let is_elsewhere = |site: &Site<'_>| {
            site.inventory.source == Source::Folder
                && !site.inventory.files.is_empty()
                && site.inventory.path != newest.site.inventory.path
        };
        let is_rescue = is_elsewhere(&self.site)
            && self.missing.is_empty()
            && (self.files.iter().any(|it| it.0.mark == Mark::Snapshot)
                || sites.iter().filter(|it| is_elsewhere(it)).count() == 1);
        let has_lost_keys = |old: &File, new: &File| {
            let mistakes = Mistakes::among([old, new]);
            let is_emptier = old.changes_to(new).last().is_some_and(Change::is_alarming);
            old.recency() < new.recency() && (is_emptier || mistakes.recent_flushes().count() > 0)
        };
        is_rescue
            && self.files.iter().any(|old| newest.files.iter().any(|it| has_lost_keys(old.0, it.0)))
    }

    /// The loaded files that `other` has newer data for.
    fn older_than(&self, other: &File) -> impl Iterator<Item = &'a File> {
        let older = self.files.iter().filter(|it| it.0.recency() < other.recency());
        older.filter(|it| it.1.overlaps(&other.slots)).map(|it| it.0)
    }

    /// How far this is behind the intact files of other nodes.
    fn lag_ms(&self) -> Millis {
        let lags = self.skipped.iter().filter(|it| it.is_intact()).flat_map(|new| {
            self.older_than(new).map(|old| match new.mark == Mark::Final && old.mark != new.mark {
                true => Millis::MAX,
                false => new.time_ms.saturating_sub(old.time_ms).max(1),
            })
        });
        lags.max().unwrap_or(0)
    }

    /// The data at this load's site that an operator may want instead of `newest`: the last backup
    /// of a cluster that was replaced by an empty one, or the slots that a restore has left out.
    fn rival_of(&self, newest: &Self, slots: &SlotSet) -> Option<Self> {
        let mut earlier: Vec<_> = self.site.intact().collect();
        earlier.sort_by_key(|it| Reverse(it.recency()));
        let mut names = Vec::new();
        for (new, taken) in &newest.files {
            let earlier = || {
                earlier
                    .iter()
                    .filter(|it| it.recency() < new.recency() && !it.is_of_same_cluster(new))
            };
            // A file replaces another as a whole, and must not cost newer data in any other slots.
            if !new.was_restored && *taken == new.slots.intersection(slots) {
                let displaced = earlier().find(|it| it.slots == new.slots);
                let fuller = displaced.filter(|it| it.changes_to(new).iter().any(Change::is_loss));
                names.extend(fuller.map(|it| it.name.clone()));
            }
            let mut missing = new.lineage.missing.intersection(taken);
            for old in earlier() {
                if old.slots.overlaps(&missing) {
                    missing = missing.without(&old.slots);
                    names.extend(new.lacks_slots_of(old).then(|| old.name.clone()));
                }
            }
        }
        let mut load = Self::newest(self.site, slots, &names);
        let is_lacking = |new: &&File| {
            new.slots.overlaps(&load.missing)
                || load.older_than(new).any(|it| !names.contains(&it.name))
        };
        load.skipped = newest.files.iter().map(|it| it.0).filter(is_lacking).collect();
        (!names.is_empty() && !slots.is_empty()).then_some(load)
    }

    pub(crate) fn names(&self) -> Vec<String> {
        self.files.iter().map(|it| it.0.name.clone()).collect()
    }

    /// That of the oldest file.
    pub(crate) fn time_ms(&self) -> Millis {
        self.files.iter().map(|it| it.0.time_ms).min().unwrap_or(0)
    }

    pub(crate) fn keys(&self) -> u64 {
        self.total(|it| it.keys, |it| it.keys)
    }

    /// The size in memory.
    pub(crate) fn bytes(&self) -> u64 {
        self.total(|it| it.bytes, |it| it.bytes)
    }

    /// Adds up a figure. Apart from whole databases, it is taken to be even over a file's slots.
    fn total(&self, of_file: fn(&File) -> u64, of_database: fn(&Database) -> u64) -> u64 {
        let share = |(file, slots): &(&File, SlotSet)| {
            let taken = slots.intersection(&file.slots).len() as u64;
            let spread = |all: u64| all.saturating_mul(taken) / file.slots.len().max(1) as u64;
            let parts = file.databases.iter().map(|it| match it.slot {
                Some(slot) => of_database(it) * u64::from(slots.contains(slot)),
                None => spread(of_database(it)),
            });
            parts.reduce(u64::saturating_add).unwrap_or_else(|| spread(of_file(file)))
        };
        self.files.iter().map(share).fold(0, u64::saturating_add)
    }

    /// The lineage of the cluster or `shard` that loads this.
    pub(crate) fn lineage(&self, shard: &str) -> Lineage {
        let files = || self.files.iter().map(|it| it.0);
        let parent = files().find(|it| it.shard == shard).or_else(|| files().next());
        Lineage {
            origin_ms: parent.map_or(0, File::origin_ms),
            parent_ms: parent.map_or(0, |it| it.time_ms),
            missing: files()
                .fold(self.site.inventory.slots.clone(), |all, it| all.without(&it.slots)),
        }
    }

    /// The slots that were missing when the clusters which saved these files had started.
    pub(crate) fn unrestored(&self) -> SlotSet {
        let missing = self.files.iter().map(|it| it.0.lineage.missing.intersection(&it.1));
        missing.fold(SlotSet::default(), |all, it| all.union(&it))
    }

    /// The slots that have moved away from `shard`, whose folder still has their newest copy.
    pub(crate) fn departed(&self, shard: &str) -> SlotSet {
        let Inventory { placement, slots, .. } = self.site.inventory;
        let saved = super::placement::slots(placement.saved.iter().filter(|it| it.owner == shard));
        let elsewhere = placement.map.claims.iter().filter(|it| it.owner != shard);
        saved.intersection(&super::placement::slots(elsewhere)).without(slots)
    }

    /// Why this may not be the data that the operator expects.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let skipped = self.skipped.iter().take(SKIPPED_MAX).map(|it| match it.state {
            State::Intact => format!("another node has the newer {}", it.name),
            _ => format!("the newer {} is skipped ({})", it.name, it.error),
        });
        let flushes = self.flushes.chunk_by(|a, b| a.before == b.before).map(|group| {
            let names = Vec::from_iter(group[0].before.iter().map(|it| it.name.as_str())).join(" ");
            format!("it follows {}, and the last backup before that is {names}", describe(group))
        });
        let last = self.files.iter().filter(|it| it.0.mark == Mark::LastCopy).map(|(it, _)| {
            format!("{} was saved without a majority, and may lack the last writes", it.name)
        });
        let missing = Some(&self.missing).filter(|it| !it.is_empty());
        let missing = missing.map(|slots| format!("there is no intact backup of slots {slots}"));
        missing.into_iter().chain(skipped).chain(flushes).chain(last).collect()
    }
}

impl Inventory {
    /// The plan of a node that has no peers.
    pub(crate) fn plan(&self, choice: &Choice) -> Plan<'_> {
        plan(&[Site { node: "this node", inventory: self }], choice)
    }

    /// The files on which the node's plan depends.
    pub(crate) fn decisive_files(&self, choice: &Choice) -> Vec<&File> {
        let (loads, mut files) = match self.plan(choice) {
            Plan::Load(load) | Plan::Wait(Obstacle::Incomplete(load)) => (vec![load], Vec::new()),
            Plan::Wait(Obstacle::Emptier { newest, fuller }) => (vec![newest, *fuller], Vec::new()),
            Plan::Wait(Obstacle::Misdated { newest, rival }) => (vec![newest], vec![rival]),
            Plan::Wait(Obstacle::Unreadable { file, fallback, .. }) => {
                (Vec::from_iter(fallback), Vec::from_iter(file))
            }
            Plan::Wait(Obstacle::Nothing(_)) => (Vec::new(), Vec::from_iter(self.files.first())),
            Plan::Empty | Plan::Wait(_) => Default::default(),
        };
        for load in loads {
            files.extend(load.files.iter().map(|it| it.0));
            files.extend(load.flushes.iter().flat_map(Mistake::files));
            files.extend(load.skipped.into_iter().take(SKIPPED_MAX));
        }
        files
    }

    /// What other nodes need to know. Unlike a folder, it does not grow with time.
    pub(crate) fn summary(&self) -> Self {
        let mut decisive = self.decisive_files(&Choice::Newest);
        // By the newer slot map of another node, this shard may need the files of other shards.
        let whole =
            (self.placement.time_ms > 0).then(|| Self { slots: SlotSet::all(), ..self.clone() });
        decisive.extend(whole.iter().flat_map(|it| it.decisive_files(&Choice::Newest)));
        // The status command names the backup that undoes a flush.
        let mistakes = Mistakes::among(&self.files);
        let flushes = mistakes.pinned().into_iter().filter(|it| it.kind == Kind::Flush);
        decisive.extend(flushes.flat_map(|it| &it.before));
        let brief = |file: &File| {
            let mut flushes = file.flushes.clone();
            let matters = |it: &Flush| !it.is_cache && it.is_recent(file.time_ms);
            flushes.iter_mut().for_each(|it| it.retain(matters));
            File { map: ShardMap::default(), flushes, ..file.clone() }
        };
        let files = self.files.iter().filter(|it| decisive.contains(it)).map(brief).collect();
        Self { files, ..self.clone() }
    }
}

impl Obstacle<'_> {
    /// How to remove the obstacle without giving up any data.
    pub(crate) fn remedy(&self) -> String {
        match self {
            Self::Pending(_) => "Wait a moment".to_owned(),
            Self::Nothing(site) => format!("Put a backup at {site}"),
            Self::UnknownChoice => "Name backups in the node's folder".to_owned(),
            Self::Unreadable { .. } => "Make it readable for the node's user".to_owned(),
            Self::Incomplete(load) => format!("Copy the missing files to {}", load.site),
            Self::Misdated { .. } | Self::Emptier { .. } => {
                "Move the backups that you do not want away".to_owned()
            }
        }
    }
}

impl fmt::Display for Site<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} on {}", self.inventory.path, self.node)
    }
}

impl fmt::Display for Load<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.files[..] {
            _ if self.site.inventory.source == Source::File => write!(f, "{}", self.site),
            [(file, _)] => write!(f, "{} in {}", file.name, self.site),
            files => write!(f, "{} files in {}", files.len(), self.site),
        }
    }
}

impl fmt::Display for Obstacle<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Pending(site) => write!(f, "{site} has not been read yet"),
            Self::Nothing(site) => {
                let Inventory { source, error, slots, .. } = site.inventory;
                write!(f, "no listed node has the file of --load ({site}: ")?;
                match source {
                    Source::Missing => write!(f, "{error})"),
                    _ => write!(f, "no intact backup of slots {slots})"),
                }
            }
            Self::UnknownChoice => write!(f, "no intact backup of that name has the node's slots"),
            Self::Unreadable { site, file: Some(File { name, error, .. }), .. } => {
                write!(f, "{name} in {site} cannot be read: {error}")
            }
            Self::Unreadable { site, .. } => {
                write!(f, "{site} cannot be read: {}", site.inventory.error)
            }
            Self::Incomplete(load) => {
                write!(f, "{} is incomplete: {}", load.site, load.warnings().join("; "))
            }
            Self::Misdated { newest, rival } => write!(
                f,
                "the clocks seem to have gone back, so the backup with the latest date ({newest}, \
                 {} keys) may be older than {} ({} keys), which is of another cluster",
                newest.keys(),
                rival.name,
                rival.keys
            ),
            Self::Emptier { newest, fuller } if !newest.unrestored().is_empty() => {
                let slots = newest.unrestored();
                write!(
                    f,
                    "the newest backup ({newest}) follows a restore without slots {slots}, "
                )?;
                write!(f, "but an older one has them ({fuller})")
            }
            Self::Emptier { newest, fuller } => {
                let total =
                    Change { before: fuller.keys(), after: newest.keys(), ..Change::default() };
                let changes = fuller
                    .files
                    .iter()
                    .flat_map(|old| newest.files.iter().flat_map(|new| old.0.changes_to(new.0)));
                let loss =
                    [total].into_iter().chain(changes).find(Change::is_loss).unwrap_or(total);
                let (few, many) = (loss.after, loss.before);
                write!(f, "the newest backup has {few} keys{} ({newest}), ", loss.place())?;
                write!(f, "but an older one has {many} ({fuller})")
            }
        }
    }
}
