//! Compares the backups of all starting shards, so that they divide the slots by the same
//! [`Placement`] even if each has its own folder.
//!
//! That has no timeout: a late shard may have the newest slot map, and the initial shards cannot
//! serve without each other anyway. Each shard announces itself to its seeds, so those need not
//! name it in return.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use super::Local;
use super::link::LinkError;
use super::seeds::{self, Backoff};
use crate::backup::cold_start::{Placement, Source};
use crate::backup::folder::starter;
use crate::client::Reply;
use crate::config::ShardOptions;
use crate::node::cluster::bootstrap::join::STARTUP_GRACE;
use crate::node::host::tasks::sleep;
use crate::node::overview::Info;
use crate::shard::SlotSet;

/// The slots that a new shard claims unless they have an owner. A process decides only once, so
/// that it enrolls with the slots that it has loaded.
pub(super) async fn initial_slots(
    local: &Local,
    options: &ShardOptions,
    is_cold_start: bool,
) -> SlotSet {
    let backups = &local.shared.jobs.backups;
    if let Some(slots) = backups.lock().initial_slots.clone() {
        return slots;
    }
    let (began, mut backoff, mut poll) = (Instant::now(), Backoff::default(), Poll::default());
    let asks = is_cold_start && options.initial_shards.len() > 1;
    let (slots, returned) = loop {
        let is_complete = !asks || poll.round(local, options).await;
        let own = backups.lock().inventory();
        let is_pending = own.source == Source::Pending;
        let nodes = poll.nodes.values().cloned().chain([(options.name.clone(), own.placement)]);
        let (placement, returned) = Placement::agreed(&Vec::from_iter(nodes));
        let slots = placement.slots_for(starter(options));
        if !is_pending && (is_complete || slots.is_none()) {
            break (slots, returned);
        }
        if began.elapsed() < STARTUP_GRACE || is_complete {
            local.report("", log::Level::Info, "waiting for the other shards to compare backups");
        } else {
            local.report("", log::Level::Warn, &poll.advice(options));
        }
        sleep(backoff.next()).await;
    };
    let returned = slots.as_ref().map(|it| it.intersection(&returned));
    if let Some(returned) = returned.filter(|it| !it.is_empty()) {
        backups.lock().warn(format!(
            "slots {returned} have returned to this shard, because the shard to which they had \
             moved has no backup of them"
        ));
    }
    let slots = slots.unwrap_or_else(|| options.initial_slots.clone());
    if is_cold_start && slots != options.initial_slots {
        log::info!("restoring the slot map of the backups: this shard gets the slots [{slots}]");
    }
    backups.lock().initial_slots.insert(slots).clone()
}

/// What the nodes of the initial shards have answered so far.
#[derive(Default)]
struct Poll {
    /// The shard and the backups of the node at each address.
    nodes: BTreeMap<String, (String, Placement)>,
    /// Whether each shard has bootstrapped, for which it needs all its nodes or an operator.
    has_started: BTreeMap<String, bool>,
    /// The seeds of this shard, and of those that have answered.
    seeds: BTreeSet<String>,
    /// A shard has joined already, so its slot map outranks the backups.
    has_survivor: bool,
}

impl Poll {
    /// Asks the seeds, and then their peers. Returns whether there is nothing more to wait for.
    async fn round(&mut self, local: &Local, options: &ShardOptions) -> bool {
        self.seeds.extend(local.shared.shards.bus.seeds());
        let seeds = Vec::from_iter(self.seeds.iter().cloned());
        let mut peers = BTreeSet::from_iter(local.shared.jobs.backups.lock().peers.clone());
        self.has_started.insert(options.name.clone(), true);
        let is_refused = self.ask(local, options, &seeds, &mut peers).await;
        let others = Vec::from_iter(peers.into_iter().filter(|it| !seeds.contains(it)));
        self.ask(local, options, &others, &mut BTreeSet::new()).await;
        self.has_survivor |= local.shared.shards.bus.last_call().is_some();
        // A shard that has loaded its backup may demand a password which this one has yet to load.
        let is_futile = is_refused && self.has_started.values().all(|it| *it);
        self.has_survivor || is_futile || self.awaited(options).is_empty()
    }

    fn awaited(&self, options: &ShardOptions) -> Vec<String> {
        let is_awaited = |shard: &&String| self.has_started.get(*shard) != Some(&true);
        options.initial_shards.iter().filter(is_awaited).cloned().collect()
    }

    fn advice(&self, options: &ShardOptions) -> String {
        format!(
            "waiting to compare backups with these shards: {}. If they are running, add them to \
             --shard-seeds. If they are gone for good, copy their backups into the other folders, \
             and restart without them in --initial-shards",
            self.awaited(options).join(", ")
        )
    }

    /// Collects the `peers` of these nodes. Returns true if all are up, and some refuse to answer.
    async fn ask(
        &mut self,
        local: &Local,
        options: &ShardOptions,
        addresses: &[String],
        peers: &mut BTreeSet<String>,
    ) -> bool {
        let replies = seeds::for_each(local, addresses, async |local, address| {
            let mut link = local.link_to(address);
            let reply = link.call(&[b"INFO", b"raft", b"shards", b"health"]).await;
            if reply.is_ok() {
                seeds::announce(local, &mut link).await;
            }
            reply
        })
        .await;
        for (address, reply) in addresses.iter().zip(&replies) {
            let Ok(Reply::Bulk(text)) = reply else { continue };
            let info = Info::parse(&String::from_utf8_lossy(text));
            let shard = info.get("shard_name").unwrap_or(info.text("shard_option")).to_owned();
            self.has_survivor |= info.text("shard_phase") == "member";
            self.seeds.extend(info.text("shard_seeds").split_whitespace().map(str::to_owned));
            if !options.initial_shards.contains(&shard) {
                continue;
            }
            let inventory = info.inventory().unwrap_or_default();
            peers.extend(info.text("health_peers").split_whitespace().map(str::to_owned));
            *self.has_started.entry(shard.clone()).or_default() |=
                info.get("raft_dbid").is_some() && inventory.source != Source::Pending;
            self.nodes.insert(address.clone(), (shard, inventory.placement));
        }
        replies.iter().any(Result::is_err)
            && !replies.iter().any(|it| matches!(it, Err(LinkError::Failed(_))))
    }
}
