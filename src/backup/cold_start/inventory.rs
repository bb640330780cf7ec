//! What a node's `--load` offers, and the INFO fields in which nodes and tools exchange that.

use super::{Placement, Starter};
use crate::engine::export::rdb::backup::{Manifest, Mark};
use crate::engine::export::rdb::facts::{Database, ShardMap, decode_claims, encode_claims};
use crate::engine::state::flushes::Flushes;
use crate::engine::state::history::Lineage;
use crate::numbers::{ClusterId, Millis};
use crate::shard::SlotSet;

const FIELD: &str = "health_load";

/// A backup is dated by its cluster's clock, from which that of a machine may differ this much.
pub(crate) const SKEW_MS_MAX: Millis = 5000;

/// The characters that would end a value in INFO. `%` comes first.
const ESCAPES: [(&str, &str); 5] =
    [("%", "%25"), (",", "%2C"), ("=", "%3D"), ("\n", "%0A"), ("\r", "%0D")];

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Inventory {
    pub(crate) source: Source,
    pub(crate) path: String,
    /// The slots that the node would load.
    pub(crate) slots: SlotSet,
    pub(crate) files: Vec<File>,
    /// Empty unless the node is to be a shard.
    pub(crate) placement: Placement,
    /// Why the source is missing or unreadable.
    pub(crate) error: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Source {
    /// The node has no `--load`.
    #[default]
    None,
    /// The node has not looked yet.
    Pending,
    /// The path does not exist, or holds nothing that can be loaded.
    Missing,
    /// A folder that cannot be listed, and so may hold anything.
    Unreadable,
    File,
    /// A folder of `mayfly backup`, possibly empty.
    Folder,
    /// A folder with a plain RDB file for each shard of a Redis Cluster.
    Export,
}

const SOURCES: [(Source, &str); 7] = [
    (Source::None, "none"),
    (Source::Pending, "pending"),
    (Source::Missing, "missing"),
    (Source::Unreadable, "unreadable"),
    (Source::File, "file"),
    (Source::Folder, "folder"),
    (Source::Export, "export"),
];

/// Numbers that are not known are 0.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct File {
    pub(crate) name: String,
    /// The time in its name, which orders unreadable files too.
    pub(crate) stamp: u64,
    pub(crate) cluster: ClusterId,
    pub(crate) state: State,
    /// Why it is not intact.
    pub(crate) error: String,
    /// All slots if they are not known.
    pub(crate) slots: SlotSet,
    pub(crate) time_ms: Millis,
    /// How much earlier than that it may have been saved. See [`File::seen_at`].
    pub(crate) ahead_ms: Millis,
    pub(crate) keys: u64,
    /// The size of its data in memory.
    pub(crate) bytes: u64,
    /// See [`Manifest::largest_element`].
    pub(crate) largest_element: u64,
    pub(crate) created_ms: Millis,
    pub(crate) was_restored: bool,
    pub(crate) mark: Mark,
    pub(crate) lineage: Lineage,
    pub(crate) databases: Vec<Database>,
    /// `None` if its cluster did not record flushes.
    pub(crate) flushes: Option<Flushes>,
    pub(crate) shard: String,
    pub(crate) sharded_cluster: u128,
    /// Published only as part of the inventory's placement.
    pub(crate) map: ShardMap,
}

/// Best first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum State {
    #[default]
    Intact,
    /// An operator may be able to fix this, so the data is not lost.
    Unreadable,
    Corrupt,
}

const STATES: [(State, &str); 3] =
    [(State::Intact, "intact"), (State::Unreadable, "unreadable"), (State::Corrupt, "corrupt")];

impl File {
    pub(crate) fn named(name: String) -> Self {
        Self { name, slots: SlotSet::all(), ..Self::default() }
    }

    pub(crate) fn with_manifest(self, manifest: Manifest) -> Self {
        Self {
            slots: manifest.slots,
            time_ms: manifest.time_ms,
            keys: manifest.keys,
            bytes: manifest.bytes,
            largest_element: manifest.largest_element,
            created_ms: manifest.created_ms,
            was_restored: manifest.was_restored,
            mark: manifest.mark,
            lineage: manifest.lineage,
            databases: manifest.databases,
            flushes: manifest.flushes,
            shard: manifest.shard,
            sharded_cluster: manifest.sharded_cluster,
            map: manifest.map,
            ..self
        }
    }

    /// Compares its date with this machine's clock. A file dated in the future may have been
    /// saved at any time. Copying a file only advances `modified_ms`, so it causes no doubt.
    pub(crate) fn seen_at(self, modified_ms: Millis, now_ms: Millis) -> Self {
        let saved_ms = if self.time_ms > now_ms + SKEW_MS_MAX { 0 } else { modified_ms };
        Self { ahead_ms: self.time_ms.saturating_sub(saved_ms + SKEW_MS_MAX), ..self }
    }

    pub(crate) fn is_intact(&self) -> bool {
        self.state == State::Intact
    }

    /// Greater for a newer file. Within a millisecond, nothing follows a final backup.
    pub(super) fn recency(&self) -> (u64, bool) {
        (self.stamp, self.mark == Mark::Final)
    }

    /// A forced recovery changes a cluster's id, but not its time of creation.
    pub(super) fn is_of_same_cluster(&self, other: &Self) -> bool {
        self.cluster == other.cluster || self.created_ms > 0 && self.created_ms == other.created_ms
    }

    /// Also true for two shards of one cluster.
    pub(super) fn is_of_same_run(&self, other: &Self) -> bool {
        self.is_of_same_cluster(other)
            || self.sharded_cluster != 0 && self.sharded_cluster == other.sharded_cluster
    }

    /// Identifies its history: a cluster that started empty, and those that were loaded from it.
    pub(super) fn origin_ms(&self) -> Millis {
        if self.lineage.origin_ms > 0 { self.lineage.origin_ms } else { self.created_ms }
    }

    /// Shards that have split one backup continue it separately.
    fn is_of_same_history(&self, other: &Self) -> bool {
        self.origin_ms() > 0 && self.origin_ms() == other.origin_ms() && self.shard == other.shard
    }

    fn is_parent_of(&self, new: &Self) -> bool {
        self.time_ms > 0 && self.time_ms == new.lineage.parent_ms && self.slots.overlaps(&new.slots)
    }

    /// Whether this file is a later state of the data in an older one.
    pub(super) fn continues(&self, old: &Self) -> bool {
        self.cluster == old.cluster
            || old.is_parent_of(self)
            || self.is_of_same_history(old) && old.time_ms <= self.lineage.parent_ms
    }

    /// Whether this file may be of a later cluster than one that has a later date. A cluster that
    /// does not load its predecessor's backups knows nothing of their dates, which may be wrong.
    pub(super) fn may_follow(&self, newer: &Self) -> bool {
        let saved_ms = |it: &Self| it.time_ms.saturating_sub(it.ahead_ms);
        self.recency() < newer.recency()
            && saved_ms(self) > saved_ms(newer)
            && self.is_intact()
            && newer.is_intact()
            && self.slots.overlaps(&newer.slots)
            && !self.is_of_same_run(newer)
            && !newer.continues(self)
    }

    /// Whether this file's cluster has started without some slots that an older file has.
    pub(super) fn lacks_slots_of(&self, old: &Self) -> bool {
        old.keys > 0 && !self.is_of_same_cluster(old) && self.lineage.missing.overlaps(&old.slots)
    }

    /// Whether this file's cluster has started from an earlier point of an older file's history.
    pub(super) fn branches_before(&self, old: &Self) -> bool {
        old.keys > 0
            && !self.is_of_same_cluster(old)
            && self.is_of_same_history(old)
            && self.lineage.parent_ms < old.time_ms
    }

    fn encode(&self) -> String {
        record(&[
            ("name", self.name.clone()),
            ("state", name_in(&STATES, self.state)),
            ("error", self.error.clone()),
            ("stamp", self.stamp.to_string()),
            ("cluster", format!("{:032x}", self.cluster)),
            ("slots", self.slots.to_string().replace(',', " ")),
            ("time_ms", self.time_ms.to_string()),
            ("ahead_ms", if self.ahead_ms > 0 { self.ahead_ms.to_string() } else { String::new() }),
            ("keys", self.keys.to_string()),
            ("bytes", self.bytes.to_string()),
            ("largest_element", self.largest_element.to_string()),
            ("created_ms", self.created_ms.to_string()),
            ("restored", u8::from(self.was_restored).to_string()),
            ("mark", self.mark.name().to_owned()),
            ("lineage", self.lineage.encode()),
            ("databases", Database::encode_all(&self.databases)),
            ("records_flushes", u8::from(self.flushes.is_some()).to_string()),
            ("flushes", self.flushes.as_ref().map(Flushes::encode).unwrap_or_default()),
            ("shard", self.shard.clone()),
            ("sharded_cluster", format!("{:x}", self.sharded_cluster)),
        ])
    }

    fn decode(line: &str) -> Self {
        let number = |name| part(line, name).parse().unwrap_or(0);
        Self {
            name: part(line, "name"),
            state: value_in(&STATES, &part(line, "state")).unwrap_or(State::Unreadable),
            error: part(line, "error"),
            stamp: number("stamp"),
            cluster: ClusterId::from_str_radix(&part(line, "cluster"), 16).unwrap_or(0),
            slots: part(line, "slots").parse().unwrap_or_else(|_| SlotSet::all()),
            time_ms: number("time_ms"),
            ahead_ms: number("ahead_ms"),
            keys: number("keys"),
            bytes: number("bytes"),
            largest_element: number("largest_element"),
            created_ms: number("created_ms"),
            was_restored: number("restored") != 0,
            mark: Mark::named(&part(line, "mark")),
            lineage: Lineage::decode(&part(line, "lineage")).unwrap_or_default(),
            databases: Database::decode_all(&part(line, "databases")).unwrap_or_default(),
            flushes: Flushes::decode(&part(line, "flushes"))
                .filter(|_| number("records_flushes") != 0),
            shard: part(line, "shard"),
            sharded_cluster: u128::from_str_radix(&part(line, "sharded_cluster"), 16).unwrap_or(0),
            ..Self::default()
        }
    }
}

impl Inventory {
    /// Limits the slots to those that a shard gets according to these files, or else to `fallback`.
    pub(crate) fn for_shard(self, starter: Starter<'_>, fallback: SlotSet) -> Self {
        // An operator who names the file of another shard is assigning the slots by hand.
        let counts = |it: &&File| self.source != Source::File || it.shard == starter.name;
        let placement = Placement::of(self.files.iter().filter(counts));
        Self { slots: placement.slots_for(starter).unwrap_or(fallback), placement, ..self }
    }

    pub(crate) fn fields(&self) -> Vec<(String, String)> {
        let Placement { time_ms, cluster, map, saved } = &self.placement;
        let if_placed = |text: std::fmt::Arguments<'_>| {
            if *time_ms > 0 { text.to_string() } else { String::new() }
        };
        let head = record(&[
            ("source", name_in(&SOURCES, self.source)),
            ("path", self.path.clone()),
            ("slots", self.slots.to_string().replace(',', " ")),
            ("error", self.error.clone()),
            ("map_time_ms", if_placed(format_args!("{time_ms}"))),
            ("map_cluster", if_placed(format_args!("{cluster:032x}"))),
            ("map_shards", map.shards.join(" ")),
            ("map", encode_claims(&map.claims)),
            ("saved", encode_claims(saved)),
        ]);
        let files = (1..)
            .zip(&self.files)
            .map(|(number, it)| (format!("{FIELD}_file{number}"), it.encode()));
        [(FIELD.to_owned(), head)].into_iter().chain(files).collect()
    }

    /// Reads the values of [`Self::fields`]. `None` if there are none.
    pub(crate) fn from_values<'a>(mut values: impl Iterator<Item = &'a str>) -> Option<Self> {
        let head = values.next()?;
        Some(Self {
            source: value_in(&SOURCES, &part(head, "source"))?,
            path: part(head, "path"),
            slots: part(head, "slots").parse().ok()?,
            error: part(head, "error"),
            placement: Placement {
                time_ms: part(head, "map_time_ms").parse().unwrap_or(0),
                cluster: u128::from_str_radix(&part(head, "map_cluster"), 16).unwrap_or(0),
                map: ShardMap::decode(&part(head, "map_shards"), &part(head, "map"))?,
                saved: decode_claims(&part(head, "saved"))?,
            },
            files: values.map(File::decode).collect(),
        })
    }
}

fn name_in<T: PartialEq + Copy>(table: &[(T, &str)], value: T) -> String {
    table.iter().find(|it| it.0 == value).expect("invariant: the table is complete").1.to_owned()
}

fn value_in<T: Copy>(table: &[(T, &str)], name: &str) -> Option<T> {
    table.iter().find(|it| it.1 == name).map(|it| it.0)
}

fn record(parts: &[(&str, String)]) -> String {
    let parts = parts.iter().filter(|it| !it.1.is_empty()).map(|(name, value)| {
        format!("{name}={}", ESCAPES.iter().fold(value.clone(), |all, it| all.replace(it.0, it.1)))
    });
    parts.collect::<Vec<_>>().join(",")
}

fn part(record: &str, name: &str) -> String {
    let value = record.split(',').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='));
    let value = value.unwrap_or_default().to_owned();
    if !value.contains('%') {
        return value;
    }
    ESCAPES.iter().rfold(value, |all, it| all.replace(it.1, it.0))
}
