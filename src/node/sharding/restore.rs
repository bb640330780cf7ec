//! Decides which keys of `--load` a new shard takes, and checks that none are left out.
//!
//! A shard loads before it joins the others, so it predicts its slots from what its seeds know, or
//! else from the backups. A single file must fit those. Whether the prediction was right, and
//! whether the other shards have loaded the other keys, shows only once all have joined. An audit
//! asks them then, and keeps the shard's health critical until they have.

use std::collections::BTreeMap;

use super::seeds::{self, Backoff};
use super::survey::{Asker, Survey};
use super::{Local, placement};
use crate::client::Reply;
use crate::engine::export::rdb::file::{Item, SHARD_SLOTS};
use crate::engine::keyspace::digest_of;
use crate::node::host::tasks::{sleep, timeout};
use crate::node::shared::shards::bus::{Leadership, Restore};
use crate::numbers::ClusterId;
use crate::shard::{Layout, Record, SLOT_COUNT, Shard, SlotSet, View};

/// The fingerprint of any folder, since a shard loads one only if it has all of the shard's slots.
const FOLDER: &str = "folder";

/// A run of empty slots that is less likely than this shows that a file has only some slots.
const GAP_PROBABILITY_MIN: f64 = 1e-9;

/// The slots that a new shard is going to own.
pub(crate) struct Share {
    pub(crate) slots: SlotSet,
    /// That of the running shards, if there are any.
    pub(crate) layout: Option<Layout>,
    /// The view of a running shard, if this one returns to the slots that it has there.
    returns_to: Option<View>,
}

impl Share {
    /// Blocks until the seeds have answered. `None` if the cluster is not to be a shard.
    pub(crate) fn predict(local: &Local, cluster: ClusterId) -> Result<Option<Self>, String> {
        let Some(options) = &local.shared.shards.bus.options else { return Ok(None) };
        let (name, may_claim) = (options.name.clone(), !options.initial_slots.is_empty());
        let member = block_on(local, async move |local| {
            let (mut survey, mut backoff) = (Survey::before_loading(), Backoff::default());
            let asker = Asker { name: &name, may_claim, recovered: None };
            let leadership = Leadership { cluster, nodes: Vec::new() };
            loop {
                match survey.run(local, &leadership, &asker).await {
                    Ok(found) => return found.member_view().cloned(),
                    Err(why) => local.report("", log::Level::Info, &format!("waiting for {why}")),
                }
                sleep(backoff.next()).await;
            }
        })?;
        let (own, is_cold_start) = (options.clone(), member.is_none());
        let initial = block_on(local, async move |local| {
            placement::initial_slots(local, &own, is_cold_start).await
        })?;
        local.shared.shards.bus.set_problem("", None);
        let map = member.as_ref().map(|it| it.map.clone()).unwrap_or_default();
        let previous = map.slots_of(&options.name);
        let slots = previous.union(&initial.intersection(&map.unclaimed()));
        let layout = member.as_ref().map(View::layout);
        Ok(Some(Self { slots, layout, returns_to: member.filter(|_| !previous.is_empty()) }))
    }
}

/// The slots of a backup.
pub(crate) struct Contents {
    /// The slots of the shard that wrote the file, if it says so.
    recorded: Option<SlotSet>,
    layout: Layout,
    /// The number of keys in each slot.
    keys: Vec<u64>,
}

impl Default for Contents {
    fn default() -> Self {
        Self { recorded: None, layout: Layout::default(), keys: vec![0; usize::from(SLOT_COUNT)] }
    }
}

impl Contents {
    pub(crate) fn note(&mut self, item: &Item, layout: Layout) {
        self.layout = layout;
        match item {
            Item::Aux { name, value } if name == SHARD_SLOTS => {
                let slots = str::from_utf8(value).ok().and_then(|text| text.parse().ok());
                self.recorded = slots.map(|it| self.recorded.take().unwrap_or_default().union(&it));
            }
            Item::Part(part) if !part.goes_on => {
                self.keys[usize::from(layout.imported_slot(part.database, &part.key))] += 1
            }
            _ => {}
        }
    }

    /// Adds the keys of the files that this shard has no need to read.
    pub(crate) fn note_others(&mut self, other_keys: &[(u16, u64)]) {
        other_keys.iter().for_each(|(slot, keys)| self.keys[usize::from(*slot)] = *keys);
    }

    /// Fails if the restored cluster would lack keys. Otherwise starts the audit.
    pub(crate) fn check(
        &self,
        local: &Local,
        share: &Share,
        is_folder: bool,
    ) -> Result<(), String> {
        // If one lost shard returns, the slots that it gave away have newer keys elsewhere.
        if !is_folder && share.returns_to.is_none() {
            let is_chosen = !local.settings.get("shard-slots").is_empty()
                || local.settings.get("raft.sharding") == "yes";
            self.check_fit(&share.slots, is_chosen)?;
        }
        let left = self.keys_outside(&share.slots);
        let mut survivors = Vec::new();
        if left > 0 {
            log::info!("leaving {left} keys of the backup to the shards that own their slots");
            let shards = share.returns_to.iter().flat_map(View::members);
            let addresses = shards.flat_map(|it| &it.details.nodes).map(|it| it.address.clone());
            survivors = members_at(local, addresses.collect())?;
        }
        let file = match is_folder {
            // A shard that has loaded with another layout has taken other keys.
            true if self.layout.is_plain() => format!("{:032x}", digest_of(&self.layout)),
            true => FOLDER.to_owned(),
            false => format!("{:032x}", digest_of(&self.keys)),
        };
        let restore = Restore { file: file.clone(), missing: BTreeMap::new() };
        // A load that is repeated needs no second audit. A shard without slots has restored no
        // keys, and usually joins a running cluster, whose keys are newer than the backup's.
        if local.shared.shards.bus.set_restore(restore).is_none() && !share.slots.is_empty() {
            let (keys, loaded) = (self.keys.clone(), share.slots.clone());
            let audit = Audit { local: local.clone(), file, keys, loaded, survivors };
            local.spawn(async move |_| audit.run().await).map_err(cannot_start)?;
        }
        Ok(())
    }

    /// `is_chosen` says that the operator has listed the slots, perhaps to split the file.
    fn check_fit(&self, owned: &SlotSet, is_chosen: bool) -> Result<(), String> {
        let dropped = self.keys_outside(owned);
        let is_split = |slots| !owned.is_empty() && owned.without(slots).is_empty();
        let (origin, remedy) = match &self.recorded {
            Some(slots) if slots == owned || *slots == SlotSet::all() => return Ok(()),
            Some(slots) if is_chosen && (dropped == 0 || is_split(slots)) => return Ok(()),
            Some(slots) => (format!("the slots {slots}"), format!("here --shard-slots {slots}")),
            None if dropped == 0 || is_chosen && !owned.is_empty() || !self.has_gap() => {
                return Ok(());
            }
            None => ("only some slots".to_owned(), "with --shard-slots".to_owned()),
        };
        let owned = if owned.is_empty() { "none".to_owned() } else { owned.to_string() };
        let loss = match dropped {
            0 => "lack the keys of the others".to_owned(),
            _ => format!("drop {dropped} keys"),
        };
        Err(format!(
            "it is a backup of {origin}, but this shard would own {owned} and {loss}; load the \
             whole folder of a backup, or start one shard for each file, list all in \
             --initial-shards, and give each the slots of its file, {remedy}"
        ))
    }

    pub(crate) fn used_slots(&self) -> SlotSet {
        (0..SLOT_COUNT).filter(|slot| self.keys[usize::from(*slot)] > 0).collect()
    }

    /// Describes the slots of the files, if they are only a part of a sharded cluster.
    pub(crate) fn partial_slots(&self) -> Option<String> {
        match &self.recorded {
            Some(slots) => (*slots != SlotSet::all()).then(|| format!("the slots {slots}")),
            None => self.has_gap().then(|| "some slots".to_owned()),
        }
    }

    fn keys_outside(&self, slots: &SlotSet) -> u64 {
        slots.complement().iter().map(|slot| self.keys[usize::from(slot)]).sum()
    }

    /// Recognizes a shard's backup that does not record its slots, such as one of Redis Cluster.
    fn has_gap(&self) -> bool {
        let used = self.keys.iter().filter(|keys| **keys > 0).count() as f64;
        let gap = self.keys.split(|keys| *keys > 0).map(<[u64]>::len).max().unwrap_or(0) as f64;
        (used + 1.0) * (1.0 - gap / f64::from(SLOT_COUNT)).powf(used) < GAP_PROBABILITY_MIN
    }
}

/// Follows up the keys that this shard does not serve.
struct Audit {
    local: Local,
    file: String,
    /// The number of the file's keys in each slot.
    keys: Vec<u64>,
    loaded: SlotSet,
    /// The shards that have outlived this one, whose keys are newer than the file's.
    survivors: Vec<ClusterId>,
}

impl Audit {
    async fn run(self) {
        let (mut backoff, bus) = (Backoff::default(), &self.local.shared.shards.bus);
        // `None` until the shard has joined. Slots that it gives away later take their keys along.
        let mut dropped: Option<SlotSet> = None;
        while dropped.as_ref().is_none_or(|slots| !slots.is_empty()) {
            let sharding = &self.local.shared.shards.own;
            let seen = sharding.changes();
            let Some(shard) = sharding.get().filter(|it| it.view().has_joined) else {
                timeout(backoff.next(), sharding.changed(seen)).await;
                continue;
            };
            let view = shard.view();
            let dropped = dropped.get_or_insert_with(|| {
                let foreign = view.map.slots_of(&view.name).intersection(&self.loaded).complement();
                foreign.iter().filter(|slot| self.keys[usize::from(*slot)] > 0).collect()
            });
            if self.local.shared.jobs.backups.lock().is_accepted {
                *dropped = SlotSet::default();
            }
            let missing = self.follow_up(view, dropped).await;
            let keys: u64 = missing.values().sum();
            let old = bus.set_restore(Restore { file: self.file.clone(), missing });
            if keys > 0 && old.is_none_or(|it| it.missing.is_empty()) {
                log::warn!(
                    "no shard has loaded {keys} keys of the backup yet; run 'mayfly status'"
                );
            }
            sleep(backoff.next()).await;
        }
    }

    /// Takes the slots whose owners have the keys out of `dropped`. Counts the others' keys.
    async fn follow_up(&self, view: &View, dropped: &mut SlotSet) -> BTreeMap<String, u64> {
        for owner in view.others() {
            // Its claim may still be in flight.
            let expected = owner.initial_slots.intersection(&view.map.unclaimed());
            let slots = view.map.slots_of(&owner.name).union(&expected);
            if slots.overlaps(dropped) && self.has_keys(owner).await {
                *dropped = dropped.without(&slots);
            }
        }
        let owners = view.shards.iter().map(|it| (it.name.clone(), view.map.slots_of(&it.name)));
        let count = |(name, slots): (String, SlotSet)| {
            (name, slots.intersection(dropped).iter().map(|it| self.keys[usize::from(it)]).sum())
        };
        let all = owners.chain([(String::new(), view.map.unclaimed())]);
        all.map(count).filter(|(_, keys)| *keys > 0).collect()
    }

    async fn has_keys(&self, owner: &Record) -> bool {
        let line = format!("shard_restore_file:{}", self.file);
        if self.survivors.contains(&owner.incarnation.cluster) {
            return true;
        }
        for node in &owner.details.nodes {
            let info = self.local.link_to(&node.address).call(&[b"INFO", b"shards"]).await;
            if matches!(info, Ok(Reply::Bulk(it)) if String::from_utf8_lossy(&it).contains(&line)) {
                return true;
            }
        }
        false
    }
}

/// The Raft clusters of the shards at these addresses that have joined.
fn members_at(local: &Local, addresses: Vec<String>) -> Result<Vec<ClusterId>, String> {
    let states = block_on(local, async move |local| {
        let state = async |local: &Local, seed: &str| local.link_to(seed).state().await;
        seeds::for_each(local, &addresses, state).await
    })?;
    let members = states.into_iter().flatten().flatten().filter(|it: &Shard| it.view().has_joined);
    Ok(members.map(|it| it.view().own().incarnation.cluster).collect())
}

/// Runs a task, and blocks the calling thread until it has finished.
fn block_on<T: Send + 'static>(
    local: &Local,
    task: impl AsyncFnOnce(&Local) -> T + Send + 'static,
) -> Result<T, String> {
    let (sender, result) = flume::bounded(1);
    local.spawn(async move |local| drop(sender.send(task(&local).await))).map_err(cannot_start)?;
    Ok(result.recv().expect("invariant: a panic ends the process"))
}

fn cannot_start(error: std::io::Error) -> String {
    format!("cannot start a thread: {error}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::base::slot::key_slot;

    #[test]
    fn a_file_fits_unless_the_cluster_would_lack_keys() {
        for (slots, is_recorded, owned, is_chosen, fits) in [
            ("0-8191", true, "0-8191", false, true),
            ("0-16383", true, "0-8191", false, true),
            ("0-8191", true, "0-5460", false, false),
            ("0-8191", true, "0-5460", true, true),
            ("0-5460", true, "0-8191", false, false),
            ("0-5460", true, "0-8191", true, true),
            ("0-8191", true, "5461-10922", true, false),
            ("0-8191", true, "", true, false),
            ("0-16383", false, "0-8191", false, true),
            ("0-8191", false, "0-8191", false, true),
            ("0-8191", false, "0-5460", false, false),
            ("0-8191", false, "0-5460", true, true),
        ] {
            let slots: SlotSet = slots.parse().unwrap();
            let recorded = is_recorded.then(|| slots.clone());
            let mut contents = Contents { recorded, ..Contents::default() };
            let used = (0..300).map(|number| key_slot(format!("key:{number}").as_bytes()));
            used.filter(|it| slots.contains(*it))
                .for_each(|it| contents.keys[usize::from(it)] += 1);
            let result = contents.check_fit(&owned.parse().unwrap(), is_chosen);
            assert_eq!(result.is_ok(), fits, "{slots} into {owned}: {result:?}");
        }
    }
}
