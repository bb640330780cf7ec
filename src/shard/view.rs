//! What one shard knows about all shards. Shards exchange their views, and merge them.

use rkyv::{Archive, Deserialize, Serialize};

use super::map::{Epoch, SlotMap};
use super::slots::SlotSet;
use crate::base::limits::{
    SHARD_EPOCH_MAX, SHARD_INITIAL_RANGES_MAX, SHARD_NAME_BYTES_MAX, SHARD_NODES_MAX,
    SHARD_TEXT_BYTES_MAX, SHARDS_MAX,
};

/// Identifies a migration. It is random, and shown as 40 hexadecimal digits.
pub type JobId = u128;

/// One life of a shard: from its bootstrap or forced recovery until the next one.
#[derive(
    Archive, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash,
)]
pub struct Incarnation {
    /// Higher than that of all earlier incarnations of the shard.
    pub number: u64,
    /// The id of the Raft cluster.
    pub cluster: u128,
}

#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Health {
    Online,
    Loading,
    Failed,
}

/// A node of a shard, as CLUSTER NODES shows it.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Hash)]
pub struct Node {
    pub id: String,
    /// `host:port` of the client port.
    pub address: String,
    pub peer_port: u16,
    pub health: Health,
}

/// What a shard's leader reports about it. Ownership does not depend on any of it.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Details {
    /// The leader comes first.
    pub nodes: Vec<Node>,
    /// Digests of the state that should be the same in all shards.
    pub users: u64,
    pub functions: u64,
    pub settings: u64,
}

/// A shard. Of two records with the same name, the one with the higher [`Record::rank`] wins.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Hash)]
pub struct Record {
    pub name: String,
    pub incarnation: Incarnation,
    /// The shard has left. Its record stays, so that no joining shard waits for it.
    pub is_removed: bool,
    /// Incremented when `details` changes.
    pub version: u64,
    /// The slots that the shard takes when it joins, if nobody has ever claimed them.
    pub initial_slots: SlotSet,
    pub details: Details,
}

#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Hash)]
pub struct View {
    /// The name of the shard whose view this is.
    pub name: String,
    /// That shard has finished joining.
    pub has_joined: bool,
    /// All shards, sorted by name, including that one.
    pub shards: Vec<Record>,
    pub map: SlotMap,
    /// The migration of which that shard holds a complete copy, and for whose outcome it waits.
    pub sealed: Option<JobId>,
}

/// Adds to an epoch, an incarnation number or a version, up to what other shards accept.
pub(super) fn raised(number: u64, by: u64) -> u64 {
    number.saturating_add(by).min(SHARD_EPOCH_MAX)
}

/// Names are short, and need no quoting in a shell, in INFO or in a metric's label.
pub(crate) fn is_valid_name(name: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    (1..=SHARD_NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_plain)
}

impl Details {
    pub fn is_valid(&self) -> bool {
        let is_word = |text: &str, bytes_max| {
            text.len() <= bytes_max && text.bytes().all(|it| it.is_ascii_graphic())
        };
        let is_valid = |node: &Node| {
            is_word(&node.id, SHARD_NAME_BYTES_MAX) && is_word(&node.address, SHARD_TEXT_BYTES_MAX)
        };
        self.nodes.len() <= SHARD_NODES_MAX && self.nodes.iter().all(is_valid)
    }
}

impl Record {
    pub fn rank(&self) -> (Incarnation, bool, u64) {
        (self.incarnation, self.is_removed, self.version)
    }

    /// The part of the record that fences other views when it changes.
    fn standing(&self) -> (&str, Incarnation, bool) {
        (&self.name, self.incarnation, self.is_removed)
    }

    pub fn is_valid(&self) -> bool {
        is_valid_name(&self.name)
            && self.incarnation.number.max(self.version) <= SHARD_EPOCH_MAX
            && self.initial_slots.is_valid()
            && self.initial_slots.ranges().count() <= SHARD_INITIAL_RANGES_MAX
            && self.details.is_valid()
    }
}

impl View {
    pub fn shard(&self, name: &str) -> Option<&Record> {
        self.position(name).ok().map(|at| &self.shards[at])
    }

    /// The record of the shard whose view this is. Precondition: the view is valid.
    pub fn own(&self) -> &Record {
        self.shard(&self.name).expect("invariant: a valid view contains its own shard")
    }

    /// The shards that have not left.
    pub fn members(&self) -> impl Iterator<Item = &Record> {
        self.shards.iter().filter(|record| !record.is_removed)
    }

    /// The shards that have not left, except the one whose view this is.
    pub fn others(&self) -> impl Iterator<Item = &Record> {
        self.members().filter(|record| record.name != self.name)
    }

    /// Whether there is another shard, even a removed one.
    pub(crate) fn knows_others(&self) -> bool {
        self.real_shards().nth(1).is_some()
    }

    /// All records except those that hold the cluster id and the layout.
    pub(crate) fn real_shards(&self) -> impl Iterator<Item = &Record> {
        self.shards.iter().filter(|it| !it.is_id() && !it.is_layout())
    }

    /// Whether a view that was received from elsewhere can be merged.
    pub fn is_valid(&self) -> bool {
        self.shards.len() <= SHARDS_MAX
            && self.shards.iter().all(Record::is_valid)
            && self.shards.is_sorted_by(|a, b| a.name < b.name)
            && self.shard(&self.name).is_some()
            && self.map.is_valid()
            && self.map.claims().iter().all(|claim| self.shard(&claim.owner).is_some())
    }

    /// Whether both views have the same incarnations of the same shards, and the same removals.
    pub(super) fn has_same_roster(&self, other: &Self) -> bool {
        self.shards.iter().map(Record::standing).eq(other.shards.iter().map(Record::standing))
    }

    /// The slots among `slots` whose claims have at least this epoch.
    pub(super) fn decided(&self, slots: &SlotSet, epoch: Epoch) -> SlotSet {
        self.map.select(|claim| claim.epoch >= epoch).intersection(slots)
    }

    pub(super) fn shard_mut(&mut self, name: &str) -> Option<&mut Record> {
        self.position(name).ok().map(|at| &mut self.shards[at])
    }

    pub(super) fn own_mut(&mut self) -> &mut Record {
        let at = self.position(&self.name).expect("invariant: a valid view contains its own shard");
        &mut self.shards[at]
    }

    /// Keeps the record with the higher rank. Returns whether that changed the roster.
    pub(super) fn merge_record(&mut self, record: &Record) -> bool {
        match self.position(&record.name) {
            Ok(at) if record.rank() <= self.shards[at].rank() => false,
            Ok(at) => {
                let old = std::mem::replace(&mut self.shards[at], record.clone());
                old.standing() != record.standing()
            }
            Err(at) => {
                self.shards.insert(at, record.clone());
                true
            }
        }
    }

    pub(super) fn position(&self, name: &str) -> Result<usize, usize> {
        self.shards.binary_search_by(|record| record.name.as_str().cmp(name))
    }
}
