//! Checks that a file of `--load` fits the shard, which will delete the keys of all other slots.
//!
//! The check runs before the node admits a member, so no other leader can skip it. Whether
//! the other shards have loaded the keys that this one drops shows only once they have all joined.
//! An audit asks them then, and keeps the shard's health critical until they have.

use std::collections::BTreeMap;

use super::Local;
use super::seeds::{self, Backoff};
use crate::client::Reply;
use crate::engine::base::slot::key_slot;
use crate::engine::export::rdb::file::{Item, SHARD_SLOTS};
use crate::engine::keyspace::digest_of;
use crate::node::runtime::bus::Restore;
use crate::node::tasks::{sleep, timeout};
use crate::numbers::ClusterId;
use crate::shard::{Record, SLOT_COUNT, Shard, SlotSet, View};

/// A run of empty slots that is less likely than this shows that a file has only some slots.
const GAP_PROBABILITY_MIN: f64 = 1e-9;

/// The slots of a file.
pub(crate) struct Contents {
    /// The slots of the shard that wrote the file, if it says so.
    recorded: Option<SlotSet>,
    /// The number of keys in each slot.
    keys: Vec<u64>,
}

impl Default for Contents {
    fn default() -> Self {
        Self { recorded: None, keys: vec![0; usize::from(SLOT_COUNT)] }
    }
}

impl Contents {
    pub fn note(&mut self, item: &Item) {
        match item {
            Item::Aux { name, value } if name == SHARD_SLOTS => {
                self.recorded = str::from_utf8(value).ok().and_then(|text| text.parse().ok());
            }
            Item::Part(part) if !part.goes_on => self.keys[usize::from(key_slot(&part.key))] += 1,
            _ => {}
        }
    }

    /// Fails if the restored cluster would lack keys. Otherwise starts the audit.
    pub fn check(&self, local: &Local) -> Result<(), String> {
        let Some(options) = &local.shared.bus.options else { return Ok(()) };
        let addresses: Vec<_> = options.seeds.iter().map(ToString::to_string).collect();
        let member = members_at(local, addresses)?.into_iter().next();
        let map = member.as_ref().map(|it| it.view().map.clone()).unwrap_or_default();
        let previous = map.slots_of(&options.name);
        let owned = previous.union(&options.initial_slots.intersection(&map.unclaimed()));
        // If one lost shard returns, the slots that it gave away have newer keys elsewhere.
        if previous.is_empty() {
            let is_chosen = !local.settings.get("shard-slots").is_empty()
                || local.settings.get("raft.sharding") == "yes";
            self.check_fit(&owned, is_chosen)?;
        }
        let returns_to = member.iter().filter(|_| !previous.is_empty());
        let heirs = returns_to.flat_map(|it| it.view().members()).filter(|it| {
            it.name != options.name && self.keys_outside(&map.slots_of(&it.name).complement()) > 0
        });
        let mut survivors = Vec::new();
        for heir in heirs {
            let addresses = heir.details.nodes.iter().map(|it| it.address.clone()).collect();
            if !members_at(local, addresses)?.is_empty() {
                survivors.push(heir.incarnation.cluster);
            }
        }
        if let dropped @ 1.. = self.keys_outside(&owned) {
            log::info!("leaving {dropped} keys of the file to the shards that own their slots");
        }
        let file = format!("{:032x}", digest_of(&self.keys));
        let restore = Restore { file: file.clone(), missing: BTreeMap::new() };
        // A load that is repeated needs no second audit.
        if local.shared.bus.set_restore(restore).is_none() {
            let audit = Audit { local: local.clone(), file, keys: self.keys.clone(), survivors };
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
            "it is a backup of {origin}, but this shard would own {owned} and {loss}; start one \
             shard for each backup, list all in --initial-shards, and give each the slots of its \
             backup, {remedy}"
        ))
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

/// Follows up the keys that this shard drops.
struct Audit {
    local: Local,
    file: String,
    /// The number of the file's keys in each slot.
    keys: Vec<u64>,
    /// The shards that have outlived this one, whose keys are newer than the file's.
    survivors: Vec<ClusterId>,
}

impl Audit {
    async fn run(self) {
        let (mut backoff, bus) = (Backoff::default(), &self.local.shared.bus);
        // `None` until the shard has joined. Slots that it gives away later take their keys along.
        let mut dropped: Option<SlotSet> = None;
        while dropped.as_ref().is_none_or(|slots| !slots.is_empty()) {
            let sharding = &self.local.shared.sharding;
            let seen = sharding.changes();
            let Some(shard) = sharding.get().filter(|it| it.view().has_joined) else {
                timeout(backoff.next(), sharding.changed(seen)).await;
                continue;
            };
            let view = shard.view();
            let dropped = dropped.get_or_insert_with(|| {
                let foreign = view.map.slots_of(&view.name).complement();
                foreign.iter().filter(|slot| self.keys[usize::from(*slot)] > 0).collect()
            });
            let missing = self.follow_up(view, dropped).await;
            let keys: u64 = missing.values().sum();
            let old = bus.set_restore(Restore { file: self.file.clone(), missing });
            if keys > 0 && old.is_none_or(|it| it.missing.is_empty()) {
                log::warn!("no shard has loaded {keys} keys of the file yet; run 'mayfly status'");
            }
            sleep(backoff.next()).await;
        }
    }

    /// Takes the slots whose owners have the keys out of `dropped`. Counts the others' keys.
    async fn follow_up(&self, view: &View, dropped: &mut SlotSet) -> BTreeMap<String, u64> {
        for owner in view.others() {
            let slots = view.map.slots_of(&owner.name);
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

/// The states of the shards at these addresses that have joined. Blocks the calling thread.
fn members_at(local: &Local, addresses: Vec<String>) -> Result<Vec<Shard>, String> {
    let (sender, states) = flume::bounded(1);
    let ask = async move |local: Local| {
        let state = async |local: &Local, seed: &str| local.link_to(seed).state().await;
        drop(sender.send(seeds::for_each(&local, &addresses, state).await));
    };
    local.spawn(ask).map_err(cannot_start)?;
    let states = states.recv().expect("invariant: a panic ends the process");
    Ok(states.into_iter().flatten().flatten().filter(|it| it.view().has_joined).collect())
}

fn cannot_start(error: std::io::Error) -> String {
    format!("cannot start a thread: {error}")
}

#[cfg(test)]
mod tests {
    use super::*;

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
