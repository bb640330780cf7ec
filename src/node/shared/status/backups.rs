//! What this node knows about backups: what it could load, what it has loaded, and which schedules
//! are in touch with it. All of it is available without a quorum.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use crate::backup::cold_start::{Choice, Inventory, Source};
use crate::engine::state::history::History;
use crate::node::shared::stats::lock;
use crate::shard::SlotSet;

/// A schedule that has not polled for this long is taken to have ended.
const SCHEDULE_TIMEOUT: Duration = Duration::from_secs(5);

/// Further schedules are refused, and a shutdown does not wait for them.
const SCHEDULES_MAX: usize = 32;

/// A scan that takes longer shows that the storage hangs.
const SCAN_TIMEOUT: Duration = Duration::from_secs(600);

/// The replies to REPLCONF backup-watch.
pub(crate) mod phase {
    pub(crate) const UP: &str = "up";
    pub(crate) const NO_DATA: &str = "no-data";
    pub(crate) const QUORUM_LOST: &str = "quorum-lost";
    /// The node is shutting down, and may yet need a final backup.
    pub(crate) const STOPPING: &str = "stopping";
    /// The node refuses writes, and waits for this schedule's final backup.
    pub(crate) const FINAL: &str = "final";
}

#[derive(Default)]
pub(crate) struct Backups(Mutex<Known>);

#[derive(Default)]
pub(crate) struct Known {
    inventory: Inventory,
    scanned: Option<Instant>,
    /// The client addresses of the other nodes on the peer list.
    pub(crate) peers: Vec<String>,
    /// The users for which a cold start on this node would bring back a revoked login.
    pub(crate) revived_users: Vec<String>,
    /// What the last RAFT.CLUSTER INIT or LOAD has asked for.
    pub(crate) requested: Choice,
    /// What this node loads if it bootstraps a cluster.
    pub(crate) choice: Choice,
    /// The slots with which this node would enroll its shard, once it has decided.
    pub(crate) initial_slots: Option<SlotSet>,
    /// Why the loaded data may be incomplete, until an operator accepts it.
    pub(crate) warnings: Vec<String>,
    /// An operator has accepted the loaded data, although other shards may lack their part.
    pub(crate) is_accepted: bool,
    /// As of the last applied entry.
    pub(crate) history: History,
    schedules: BTreeMap<u64, Schedule>,
    pub(crate) last_poll: Option<Instant>,
    pub(crate) is_stopping: bool,
    pub(crate) awaits_final: bool,
    /// Some schedule has saved the final backup.
    pub(crate) has_final: bool,
    /// SHUTDOWN NOSAVE was received.
    pub(crate) skips_final: bool,
}

pub(crate) struct Schedule {
    polled: Instant,
    /// Why its last backup has failed; empty if it has not.
    pub(crate) failure: String,
    /// It runs on this node's machine.
    pub(crate) is_local: bool,
    pub(crate) has_final: bool,
}

impl Backups {
    pub(crate) fn lock(&self) -> MutexGuard<'_, Known> {
        lock(&self.0)
    }
}

impl Known {
    pub(crate) fn inventory(&self) -> Inventory {
        let inventory = self.inventory.clone();
        if self.scanned.is_none_or(|at| at.elapsed() < SCAN_TIMEOUT) {
            return inventory;
        }
        let error = "the storage does not respond".to_owned();
        Inventory { source: Source::Unreadable, error, files: Vec::new(), ..inventory }
    }

    pub(crate) fn set_inventory(&mut self, summary: Inventory) {
        (self.inventory, self.scanned) = (summary, Some(Instant::now()));
    }

    /// Logs and keeps a warning about the loaded data.
    pub(crate) fn warn(&mut self, warning: String) {
        if !self.warnings.contains(&warning) {
            log::warn!("the loaded data may be incomplete: {warning}");
            self.warnings.push(warning);
        }
    }

    /// Records a schedule's poll. `None` if there are too many.
    pub(crate) fn poll(&mut self, id: u64) -> Option<&mut Schedule> {
        self.schedules.retain(|_, it| it.polled.elapsed() < SCHEDULE_TIMEOUT);
        if self.schedules.len() >= SCHEDULES_MAX && !self.schedules.contains_key(&id) {
            return None;
        }
        let polled = *self.last_poll.insert(Instant::now());
        let new = Schedule { polled, failure: String::new(), is_local: false, has_final: false };
        Some(self.schedules.entry(id).and_modify(|it| it.polled = polled).or_insert(new))
    }

    pub(crate) fn schedules(&self) -> impl Iterator<Item = &Schedule> {
        self.schedules.values().filter(|it| it.polled.elapsed() < SCHEDULE_TIMEOUT)
    }

    pub(crate) fn failure(&self) -> Option<String> {
        self.schedules().map(|it| &it.failure).find(|it| !it.is_empty()).cloned()
    }
}
