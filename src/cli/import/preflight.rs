//! Checks that the cluster can take the data, before anything is changed.
//!
//! Values are decoded in this process, which shows whether they are supported and how much memory
//! they will take. Files are measured completely, and a server by a sample. A backup has the stored
//! bytes of its compressed values. One of version 0.8 only says how much memory they took. Any
//! other data counts at its plain size.

use std::collections::BTreeMap;

use indicatif::HumanBytes;

use super::cluster::{Cluster, importing};
use super::files::split;
use super::scan::dump;
use super::source::{Primary, Server, Source};
use super::store::{KeyCounts, Scratch, sum, total};
use crate::cli::job::{Error, Result, count};
use crate::engine::base::pools::Pools;
use crate::engine::base::rdb::OVERSIZED_BYTES;
use crate::engine::export::rdb::file::Part;
use crate::level::Feature;
use crate::node::host::clock::unix_seconds;
use crate::node::overview::Info;
use crate::node::redis::import::preflight as rules;
use crate::node::redis::import::sample::{Sample, SampleSize, Sizes, check_types};
use crate::shard::{Layout, SLOT_COUNT, SlotSet};

/// DUMP of a larger value would block the source.
const SAMPLE: SampleSize = SampleSize { keys: 1000, value_bytes: 0..=1 << 20 };

/// A smaller difference from a backup's size, as a divisor, is due to encodings.
const SAVED_SHARE_MIN: u64 = 32;

/// What is to be written.
pub(crate) struct Inventory {
    /// That of the cluster.
    pub(crate) layout: Layout,
    pub(crate) keys: KeyCounts,
    pub(crate) bytes: SlotBytes,
    /// The memory of the keys that it overwrites.
    pub(crate) replaced: SlotBytes,
    databases: BTreeMap<u64, Measured>,
    pub(crate) largest_key: u64,
    pub(crate) parts: Parts,
    pub(crate) is_estimate: bool,
}

/// The memory that the huge parts take while they are decoded.
#[derive(Default)]
pub(crate) struct Parts {
    largest: u64,
    /// How far that takes one empty shard beyond its final size.
    excess: u64,
    key_bytes: u64,
}

impl Parts {
    /// `key_bytes` is the size of the part's key so far.
    pub(crate) fn add(&mut self, part: &Part, key_bytes: u64) {
        let growth = key_bytes.saturating_sub(if part.goes_on { self.key_bytes } else { 0 });
        let len = if part.payload.len() < OVERSIZED_BYTES { 0 } else { part.payload.len() as u64 };
        let excess = self.excess.saturating_sub(growth).max(len);
        *self = Self { largest: self.largest.max(len), excess, key_bytes };
    }
}

/// The keys of one database that have been measured.
#[derive(Clone, Copy, Default)]
struct Measured {
    keys: u64,
    bytes: u64,
    replaced: u64,
    /// How much less they took where they were backed up, since they were compressed.
    saved: u64,
}

/// What one memory limit would have to hold.
struct Demand {
    /// `None` for the limit of the whole shard.
    database: Option<u64>,
    used: u64,
    added: u64,
    /// The present data that is not overwritten, and the part of it that cannot be evicted.
    staying: u64,
    pinned: u64,
    bound: u64,
    /// About how much of `added` compression saves, or would save if it were on.
    saved: u64,
}

impl Demand {
    /// The memory that the new keys will take.
    fn added_bytes(&self, is_compressed: bool) -> u64 {
        self.added - if is_compressed { self.saved } else { 0 }
    }
}

impl Inventory {
    /// Records the size of a key, and of the one that it overwrites.
    pub(crate) fn add(&mut self, database: u64, key: &[u8], bytes: u64, replaced: u64) {
        let slot = self.layout.imported_slot(database, key);
        self.bytes.add(slot, bytes);
        self.replaced.add(slot, replaced);
        let measured = self.databases.entry(database).or_default();
        measured.keys += 1;
        measured.bytes += bytes;
        measured.replaced += replaced;
    }

    /// Records a compression dictionary that comes with a key.
    pub(crate) fn add_dictionary(&mut self, database: u64, key: &[u8], bytes: u64) {
        self.bytes.add(self.layout.imported_slot(database, key), bytes);
        self.databases.entry(database).or_default().bytes += bytes;
    }

    /// The size of each database so far.
    pub(crate) fn sizes(&self) -> BTreeMap<u64, u64> {
        self.databases.iter().map(|(number, it)| (*number, it.bytes)).collect()
    }

    /// Records how much the databases of a backup took at its source. If its keys take more here,
    /// they were compressed there. `before` are the [sizes](Self::sizes) without them.
    pub(crate) fn add_savings(&mut self, before: &BTreeMap<u64, u64>, held: &BTreeMap<u64, u64>) {
        for (database, measured) in &mut self.databases {
            let plain = measured.bytes - before.get(database).unwrap_or(&0);
            let saved = held.get(database).map_or(0, |held| plain.saturating_sub(*held));
            measured.saved += if saved > plain / SAVED_SHARE_MIN { saved } else { 0 };
        }
    }

    /// The share of a database's memory that a shard can save by compressing it again. Version 0.8
    /// does not make a restore wait for that, and would evict keys meanwhile.
    fn saved_share(&self, database: u64, shard: &Info) -> f64 {
        let level = Feature::StoredPayloads.level().number();
        let applies = shard.number("raft_level") >= Some(level.into())
            && shard.text("maxmemory_policy") != "noeviction"
            && !shard.database_stats().any(|(number, it)| number == database && it.is_protected);
        let Some(measured) = self.databases.get(&database).filter(|_| applies) else { return 0.0 };
        measured.saved as f64 / measured.bytes.max(1) as f64
    }

    /// About the plain size of a database's keys in these slots.
    fn bytes_in(&self, database: u64, slots: &SlotSet) -> f64 {
        let measured = self.databases.get(&database).copied().unwrap_or_default();
        let keys = self.keys.get(&database).map_or(0, |it| it.all);
        // A shard gets all of a whole database or nothing, and its part of a spread one.
        let share = match self.layout.imported_whole_slot(database) {
            Some(slot) => f64::from(slots.contains(slot)),
            None if self.layout.is_plain() => slots.len() as f64 / f64::from(SLOT_COUNT),
            None => 1.0,
        };
        measured.bytes as f64 * keys as f64 / measured.keys.max(1) as f64 * share
    }

    /// Like [`Self::saved_share`], for all databases.
    fn overall_saved_share(&self, shard: &Info, slots: &SlotSet) -> f64 {
        let sizes = self.databases.keys().map(|it| (*it, self.bytes_in(*it, slots)));
        let saved: f64 = sizes.clone().map(|(it, bytes)| bytes * self.saved_share(it, shard)).sum();
        saved / sizes.map(|(_, bytes)| bytes).sum::<f64>().max(1.0)
    }

    /// Divides these bytes among the databases of a primary, by their numbers of keys.
    fn add_unmeasured(&mut self, primary: &Primary, bytes: u64) {
        let mut spread = bytes;
        for (database, keys) in primary.counts() {
            if let Some(slot) = self.layout.imported_whole_slot(database) {
                let share = bytes / primary.keys() * keys.all;
                self.bytes.add(slot, share);
                spread -= share;
            }
        }
        let slots = &primary.group.slots;
        let share = spread.div_ceil(slots.len() as u64);
        slots.iter().for_each(|slot| self.bytes.add(slot, share));
    }

    /// The demands on a shard, and on each of its limited databases that gets keys.
    fn demands(&self, shard: &Info, slots: &SlotSet, way: Way) -> Vec<Demand> {
        let evicts = shard.text("maxmemory_policy").starts_with("allkeys");
        let kept = |bytes| if way == Way::Merge { bytes } else { 0 };
        let (added, replaced) = (self.bytes.of(slots), self.replaced.of(slots));
        let (mut all, mut protected) = (Vec::new(), 0);
        for (database, stats) in shard.database_stats() {
            let measured = self.databases.get(&database).copied().unwrap_or_default();
            let estimate = self.bytes_in(database, slots);
            let (added, replaced) = (added.min(estimate as u64), replaced.min(measured.replaced));
            let used = kept(stats.bytes as u64);
            let staying = used.saturating_sub(replaced);
            let pinned = if evicts && !stats.is_protected { 0 } else { staying };
            protected += pinned;
            if let Some(limit) = stats.limit.filter(|_| added > 0) {
                let saved = (added as f64 * self.saved_share(database, shard)) as u64;
                let (database, bound) = (Some(database), limit as u64);
                all.push(Demand { database, used, added, staying, pinned, bound, saved });
            }
        }
        let used = kept(shard.number("used_memory").unwrap_or(0));
        let staying = used.saturating_sub(replaced);
        let pinned = if evicts { protected } else { staying };
        let saved = (added as f64 * self.overall_saved_share(shard, slots)) as u64;
        let bound = limits(shard).1;
        all.insert(0, Demand { database: None, used, added, staying, pinned, bound, saved });
        all
    }
}

pub(crate) struct SlotBytes(Vec<u64>);

impl SlotBytes {
    fn add(&mut self, slot: u16, bytes: u64) {
        self.0[usize::from(slot)] += bytes;
    }

    fn of(&self, slots: &SlotSet) -> u64 {
        slots.iter().map(|slot| self.0[usize::from(slot)]).sum()
    }
}

impl Default for Inventory {
    fn default() -> Self {
        let [bytes, replaced] = [(); 2].map(|()| SlotBytes(vec![0; SLOT_COUNT.into()]));
        Self {
            layout: Layout::default(),
            keys: KeyCounts::new(),
            bytes,
            replaced,
            databases: BTreeMap::new(),
            largest_key: 0,
            parts: Parts::default(),
            is_estimate: false,
        }
    }
}

/// How the data gets in.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Way {
    /// The nodes follow the source, regardless of `maxmemory`.
    Follow,
    /// This process writes into an empty cluster.
    Replace,
    /// It adds to the cluster's keys.
    Merge,
}

/// Returns whether a large key must be deleted before its new version is written: there is no room
/// for both, and the new one is known to fit.
pub(crate) fn check(
    target: &mut Cluster<'_>,
    inventory: &Inventory,
    way: Way,
    ignores_size: bool,
) -> Result<bool> {
    let about = if inventory.is_estimate { "about " } else { "" };
    target.console.say(format!(
        "To copy: {} in {}, {about}{} in memory.",
        count(total(&inventory.keys), "key"),
        count(inventory.keys.len(), "database"),
        HumanBytes(inventory.bytes.of(&SlotSet::all()))
    ));
    let last = inventory.keys.keys().next_back();
    check_database(last.copied().unwrap_or(0), target.databases())?;
    let (mut has_spare_room, mut fits) = (true, true);
    for (shard, info) in target.infos()?.iter().enumerate() {
        let (label, slots) = (target.label(shard), &target.shards()[shard].1);
        if way != Way::Follow && info.get("import_state").is_some() {
            return Err(importing(&label, info));
        }
        for demand in inventory.demands(info, slots, way) {
            let limit = Limit { shard: info, label: &label, way };
            let added = demand.added_bytes(limit.compresses(&demand));
            let Demand { used, staying, pinned, bound, .. } = demand;
            let Parts { largest, excess, .. } = inventory.parts;
            let is_exact = used == staying && target.shards().len() == 1;
            let element = if is_exact { excess } else { largest };
            let verdict =
                limit.check(&demand, inventory).and(check_element(element, added + pinned, info));
            fits &= verdict.is_ok();
            if !ignores_size {
                verdict?;
            }
            if added + staying > bound {
                let problem = limit.describe(&demand, inventory, bound);
                let effect = "It may evict keys or refuse writes";
                target.console.say(format!("Warning: {problem}. {effect}."));
            }
            let with_copy = used.max(added + staying) + inventory.largest_key;
            has_spare_room &= with_copy <= bound && check_element(largest, with_copy, info).is_ok();
        }
    }
    if way != Way::Follow && target.limits_ttls() {
        target.console.say("Warning: default-ttl and max-ttl also apply to the copied keys.");
    }
    Ok(fits && !has_spare_room)
}

/// The memory limits of the shard that a [`Demand`] is made on.
struct Limit<'a> {
    shard: &'a Info,
    label: &'a str,
    way: Way,
}

impl Limit<'_> {
    fn compresses(&self, demand: &Demand) -> bool {
        demand.saved > 0 && self.shard.number("compression_enabled") == Some(1)
    }

    fn check(&self, demand: &Demand, inventory: &Inventory) -> Result {
        let room = match (self.way, demand.database, self.shard.number("mem_planned_bound")) {
            (Way::Follow, ..) => limits(self.shard).0,
            // A cache that has shrunk for slow clients or a join will grow back.
            (_, None, Some(planned)) => planned.clamp(demand.bound, limits(self.shard).0),
            _ => demand.bound,
        };
        let fits = |is_compressed| {
            let needed = demand.added_bytes(is_compressed) + demand.pinned;
            // A full cluster is slightly over its limit, and so is its backup.
            let tolerance = match inventory.is_estimate {
                true => needed / 5,
                false if is_compressed => needed / 10,
                false => inventory.largest_key.clamp(needed / 100, needed / 17),
            };
            needed - tolerance <= room
        };
        if fits(self.compresses(demand)) {
            return Ok(());
        }
        let compress = match demand.saved > 0 && fits(true) {
            true => {
                let bytes = HumanBytes(demand.added_bytes(true));
                format!("turn on compress-values (the new keys then take about {bytes}), ")
            }
            false => String::new(),
        };
        let setting = match demand.database {
            Some(_) => "maxmemory-databases",
            None => "the memory limit or maxmemory, add shards",
        };
        Err(Error::Failed(format!(
            "the data does not fit into memory: {}; {compress}raise {setting}, or try anyway with \
             --ignore-size",
            self.describe(demand, inventory, room)
        )))
    }

    fn describe(&self, demand: &Demand, inventory: &Inventory, room: u64) -> String {
        let Demand { database, added, staying, saved, .. } = *demand;
        let place = database.map(|it| format!("database {it} of ")).unwrap_or_default();
        let about = if inventory.is_estimate { "about " } else { "" };
        let held = match (self.compresses(demand), HumanBytes(added - saved)) {
            (false, _) => format!("{about}{}", HumanBytes(added + staying)),
            (true, new) if staying == 0 => format!("about {new} compressed"),
            // Its keys were not sampled, and may shrink too once it is full.
            (true, new) => {
                format!(
                    "its present {} and about {new} of compressed new keys",
                    HumanBytes(staying)
                )
            }
        };
        format!("{place}{} would hold {held}, but has room for {}", self.label, HumanBytes(room))
    }
}

/// A node holds an element twice while it decodes it.
fn check_element(bytes: u64, data_bytes: u64, shard: &Info) -> Result {
    let ceiling = shard.number("mem_ceiling").filter(|it| *it > 0 && bytes > 0);
    if ceiling.is_none_or(|it| data_bytes + bytes <= Pools::of(it).decode_below()) {
        return Ok(());
    }
    Err(Error::Failed(format!(
        "the data does not fit into memory: there is no room to decode a huge element ({} more); \
         raise the memory limit, or try anyway with --ignore-size",
        HumanBytes(bytes)
    )))
}

/// The data that a shard's memory can hold, and the data above which it evicts or refuses writes.
fn limits(shard: &Info) -> (u64, u64) {
    let field = |name| shard.number(name).filter(|bytes| *bytes > 0);
    let ceiling = field("mem_ceiling").or(field("mem_limit"));
    let capacity = ceiling.map_or(u64::MAX, |it| Pools::of(it).data_max());
    (capacity, field("mem_bound").or(field("maxmemory")).unwrap_or(capacity).min(capacity))
}

pub(crate) fn check_database(database: u64, databases: u64) -> Result {
    rules::check_database(database, databases as usize).map(drop).map_err(Error::Failed)
}

/// Fails if the shards would refuse to follow these primaries.
pub(crate) fn check_followable(target: &Cluster<'_>, primaries: &[Primary]) -> Result {
    let divided = primaries.iter().filter(|_| primaries.len() > 1);
    let mut databases = divided.flat_map(|it| it.counts().into_keys());
    databases.try_for_each(|it| rules::check_spread(it, target.layout)).map_err(Error::Failed)
}

/// Measures a sample of a running source. A dry run also checks the type of every other key.
pub(crate) fn sample(
    target: &Cluster<'_>,
    source: &mut Source,
    all: &[Primary],
) -> Result<Inventory> {
    let console = target.console;
    // Any time will do, since the sample is not written to the cluster.
    let mut scratch = Scratch::new(unix_seconds() * 1000);
    for code in console.persist(|| source.libraries(all))?.unwrap_or_default() {
        scratch.load_library(&code)?;
    }
    let keys = sum(&Vec::from_iter(all.iter().map(Primary::counts)));
    let mut inventory =
        Inventory { layout: target.layout, keys, is_estimate: true, ..Inventory::default() };
    for primary in all {
        let (mut server, mut sample) = (source.server(console, primary), Sample::new(SAMPLE));
        if server.allows_reads()? {
            for database in primary.counts().into_keys() {
                let sizes = sample.take(&mut server, database, &mut |server, keys| {
                    decode(server, database, keys, &mut scratch)
                })?;
                sizes.iter().for_each(|(key, bytes)| inventory.add(database, key, *bytes, 0));
            }
            if console.is_dry_run() {
                server.scan(usize::MAX, &mut |server, database, keys| {
                    check_types(server, database, keys)
                })?;
            }
        } else {
            console.say("Warning: the source does not allow SCAN and DUMP; types are not checked.");
        }
        inventory.add_unmeasured(primary, sample.rest(primary.keys(), &primary.info));
    }
    Ok(inventory)
}

/// Fails if the cluster could not load one of these values.
fn decode(
    server: &mut Server<'_>,
    database: u64,
    mut keys: &[Vec<u8>],
    scratch: &mut Scratch,
) -> Result<Sizes> {
    let mut sizes = Sizes::new();
    while !keys.is_empty() {
        for whole in dump(server, database, &mut keys, unix_seconds() * 1000)? {
            split(&whole, &mut |part, _| {
                let bytes = scratch.load(&part)?;
                sizes.insert(part.key, bytes);
                Ok(())
            })?;
        }
    }
    Ok(sizes)
}
