//! Applies the [cold start plan](crate::backup::cold_start) to a search: which node bootstraps the
//! cluster from its `--load`, and whether RAFT.CLUSTER INIT may.

use std::sync::Arc;
use std::time::Duration;

use crate::backup::cold_start::{Choice, Inventory, Obstacle, Plan, Site, Source, plan};
use crate::backup::folder::{scan, starter, verified};
use crate::client::Reply;
use crate::node::overview::Info;
use crate::node::shared::Shared;
use crate::node::shared::contact::{self, Credentials};
use crate::node::shared::mail::LoadFile;
use crate::node::shared::shards::bus::Bus;
use crate::raft::FreshNode;
use crate::shard::SlotSet;

pub(super) const FILE_MISSING: &str = "ERR the file of --load was missing when this node started";
const NOT_THE_NEWEST: &str =
    "ERR this node might not load the right backup; 'mayfly status' shows why, and what to run";
const UNKNOWN_CHOICE: &str = "ERR no such backup in this node's folder, or it is not intact";

const TIMEOUT: Duration = Duration::from_secs(2);

/// The stamp of an export of Redis, which is older than any backup.
const EXPORT_STAMP: u64 = 2;

/// What a fresh node can load. It is fixed once published: if it could change, two nodes might each
/// find that they have the best files, and a folder that is being filled would be loaded too early.
#[derive(Clone, Default)]
pub(super) struct Offer {
    pub(crate) file: LoadFile,
    pub(crate) inventory: Option<Arc<Inventory>>,
}

impl Offer {
    /// `file` is what the node found at startup.
    pub(crate) fn read(path: &str, file: LoadFile, bus: &Bus) -> Self {
        let mut inventory = inventory(path, &Choice::Newest, bus).summary();
        if file == LoadFile::Missing && inventory.source != Source::Missing {
            (inventory.source, inventory.files) = (Source::Missing, Vec::new());
            "it was missing when the node started".clone_into(&mut inventory.error);
        }
        for file in inventory.files.iter().filter(|it| !it.is_intact()) {
            log::warn!("cannot load {}: {}", file.name, file.error);
        }
        let file = match inventory.plan(&Choice::Newest) {
            Plan::Empty => LoadFile::NotConfigured,
            Plan::Load(_) if inventory.source == Source::File => LoadFile::Present,
            Plan::Load(load) => LoadFile::Backup(load.files[0].0.stamp.max(EXPORT_STAMP)),
            Plan::Wait(_) => LoadFile::Missing,
        };
        Self { file, inventory: Some(Arc::new(inventory)) }
    }
}

fn inventory(path: &str, choice: &Choice, bus: &Bus) -> Inventory {
    if path.is_empty() {
        return Inventory::default();
    }
    let mut inventory = scan(path.as_ref(), SlotSet::all());
    if let Some(options) = &bus.options {
        inventory = inventory.for_shard(starter(options), options.initial_slots.clone());
    }
    verified(inventory, |it| it.decisive_files(choice))
}

/// Why only an operator can choose among this node's files. Other obstacles make the load fail.
pub(super) fn ambiguity(path: &str, bus: &Bus) -> Option<String> {
    match inventory(path, &Choice::Newest, bus).plan(&Choice::Newest) {
        Plan::Wait(
            it @ (Obstacle::Unreadable { file: Some(_), .. }
            | Obstacle::Emptier { .. }
            | Obstacle::Misdated { .. }),
        ) => Some(it.to_string()),
        _ => None,
    }
}

/// The node that loads and the warnings about its data, or why all must wait.
pub(super) fn loader(offers: &[(FreshNode, Offer)]) -> Result<(&FreshNode, Vec<String>), String> {
    let mut offers: Vec<_> = offers.iter().collect();
    offers.sort_by(|a, b| a.0.cmp(&b.0));
    let sites = offers.iter().map(|(node, offer)| {
        Some(Site { node: &node.slot, inventory: offer.inventory.as_deref()? })
    });
    let found = match sites.collect::<Option<Vec<_>>>().map(|it| plan(&it, &Choice::Newest)) {
        Some(Plan::Wait(obstacle)) => return Err(format!("{obstacle}; run 'mayfly status'")),
        Some(Plan::Load(load)) => {
            offers.iter().find(|it| it.0.slot == load.site.node).map(|it| (&it.0, load.warnings()))
        }
        // All nodes must come to the same result, so they follow the rule of the older version.
        _ => {
            let best = offers.iter().map(|it| it.1.file).max().filter(|it| *it > LoadFile::Folder);
            offers.iter().find(|it| Some(it.1.file) == best).map(|it| (&it.0, Vec::new()))
        }
    };
    found.ok_or_else(|| {
        "no listed node has the file of --load; provide it and restart that node, or remove --load \
         to start empty"
            .to_owned()
    })
}

/// Checks an operator's request to bootstrap against what this node and the reachable `peers` can
/// load now. Returns whether it is accepted; if not yet, the next round tries again.
pub(super) fn accept_request(
    path: &str,
    peers: &[&str],
    shared: &Shared,
    credentials: &Credentials,
) -> Result<bool, &'static str> {
    let choice = shared.jobs.backups.lock().requested.clone();
    let mut all = vec![("", inventory(path, &choice, &shared.shards.bus))];
    for peer in peers.iter().filter(|_| choice == Choice::Newest) {
        match contact::ask(peer, credentials, TIMEOUT, &["INFO", "health"]) {
            Ok(Reply::Bulk(text)) => {
                let inventory = Info::parse(&String::from_utf8_lossy(&text)).inventory();
                all.extend(inventory.map(|it| (*peer, it)));
            }
            Ok(_) => log::warn!("cannot compare backups with {peer}, which refuses INFO"),
            Err(_) => return Ok(false),
        }
    }
    let sites: Vec<_> = all.iter().map(|(node, inventory)| Site { node, inventory }).collect();
    let warnings = match plan(&sites, &choice) {
        Plan::Empty => Vec::new(),
        Plan::Load(load) if load.site.node.is_empty() => load.warnings(),
        Plan::Wait(Obstacle::Pending(_)) => return Ok(false),
        Plan::Wait(Obstacle::UnknownChoice) => return Err(UNKNOWN_CHOICE),
        _ if all[0].1.source == Source::Missing => return Err(FILE_MISSING),
        _ => return Err(NOT_THE_NEWEST),
    };
    let mut known = shared.jobs.backups.lock();
    known.choice = choice;
    warnings.into_iter().for_each(|it| known.warn(it));
    Ok(true)
}
