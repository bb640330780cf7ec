//! What a backup holds besides keys and functions. It is stored in auxiliary fields before the
//! first key, which Redis and Valkey skip.
//!
//! Each value is a list of strings, each of which follows its length in 4 big-endian bytes. A later
//! release may append to the manifest.

use super::facts::{Database, ShardMap, encode_claims};
use crate::engine::state::flushes::Flushes;
use crate::engine::state::history::Lineage;
use crate::engine::state::replicated::Replicated;
use crate::numbers::Millis;
use crate::shard::SlotSet;

pub(crate) const MANIFEST: &[u8] = b"mayfly-backup";

/// The name and value of a replicated setting that differs from its default.
pub(crate) const SETTING: &[u8] = b"mayfly-setting";

/// The name and rules of an ACL user. Passwords are hashed.
pub(crate) const USER: &[u8] = b"mayfly-user";

/// The one setting that is replicated with the users and is no secret.
pub(crate) const PUBSUB_DEFAULT: &str = "acl-pubsub-default";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Manifest {
    pub(crate) time_ms: Millis,
    pub(crate) keys: u64,
    /// The highest fencing token so far.
    pub(crate) last_token: u64,
    /// Whether the cluster had started from a file.
    pub(crate) was_restored: bool,
    /// Empty if the cluster is not sharded.
    pub(crate) shard: String,
    /// The id that all shards of its cluster share, or 0.
    pub(crate) sharded_cluster: u128,
    /// The slots whose keys are all in the file.
    pub(crate) slots: SlotSet,
    /// The number of keys in each of those. Empty if the cluster is not sharded.
    pub(crate) slot_keys: Vec<u64>,
    /// The size of the data in memory. Files of version 0.5 lack this and the following fields.
    pub(crate) bytes: u64,
    /// When the cluster was created.
    pub(crate) created_ms: Millis,
    /// The interval of its scheduled backups, or 0.
    pub(crate) interval_ms: Millis,
    pub(crate) mark: Mark,
    /// Files before version 0.7 lack this, the databases and the map.
    pub(crate) lineage: Lineage,
    pub(crate) databases: Vec<Database>,
    pub(crate) map: ShardMap,
    /// Files before version 0.8 lack this.
    pub(crate) flushes: Option<Flushes>,
    /// What compression has saved.
    pub(crate) saved_bytes: u64,
    /// The file has the stored bytes of those values. Files before version 0.9 do not, so `bytes`
    /// holds only if the loader compresses them again.
    pub(crate) has_stored_bytes: bool,
    /// The memory that loading takes besides the data, or 0 if that is little. It is known only
    /// after the last key, and is therefore stored in a [`trailer`].
    pub(crate) largest_element: u64,
}

/// An auxiliary field, up to its value of 8 bytes.
const TRAILER_START: &[u8] = b"\xfa\x16mayfly-largest-element\x08";

/// A trailer, the EOF opcode and the checksum.
pub(crate) const TAIL_BYTES: usize = TRAILER_START.len() + 8 + 1 + 8;

pub(crate) fn trailer(largest_element: u64) -> Vec<u8> {
    [TRAILER_START, &largest_element.to_le_bytes()].concat()
}

pub(crate) fn read_trailer(tail: &[u8; TAIL_BYTES]) -> u64 {
    let value = tail.strip_prefix(TRAILER_START).and_then(<[u8]>::first_chunk);
    value.map_or(0, |it| u64::from_le_bytes(*it))
}

/// The occasion of a backup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Mark {
    #[default]
    Regular,
    /// The end of an orderly stop.
    Final,
    /// The data of a node that has lost its majority.
    LastCopy,
    /// A periodic snapshot that an operator has saved.
    Snapshot,
}

impl Mark {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Regular => "regular",
            Self::Final => "final",
            Self::LastCopy => "last-copy",
            Self::Snapshot => "snapshot",
        }
    }

    pub(crate) fn named(name: &str) -> Self {
        let all = [Self::Final, Self::LastCopy, Self::Snapshot];
        all.into_iter().find(|it| it.name() == name).unwrap_or_default()
    }
}

/// The slots that a shard's RDB file has. `None` if the cluster is not sharded.
pub(super) fn saved_slots(state: &Replicated) -> Option<SlotSet> {
    state.sharding.shard().map(|it| it.saved_slots())
}

impl Manifest {
    pub(crate) fn of(state: &Replicated, mark: Mark) -> Self {
        let (keyspace, shard, slots) =
            (&state.keyspace, state.sharding.shard(), saved_slots(state));
        let slot_keys = slots.iter().flat_map(SlotSet::iter).map(|it| keyspace.slot_len(it) as u64);
        Self {
            time_ms: state.history.backup_time(keyspace.backup_clock_ms()),
            keys: keyspace.numbers().map(|number| keyspace.visible(number).keys as u64).sum(),
            last_token: state.locks.last_token(),
            was_restored: state.history.restored_ms > 0,
            shard: shard.map_or(String::new(), |it| it.name().to_owned()),
            sharded_cluster: shard.and_then(|it| it.view().cluster_id()).unwrap_or(0),
            slot_keys: slot_keys.collect(),
            slots: slots.unwrap_or_else(SlotSet::all),
            bytes: keyspace.memory() as u64,
            created_ms: state.history.created_ms,
            interval_ms: state.history.interval_ms,
            mark,
            lineage: state.lineage.clone(),
            databases: Database::all(state),
            map: shard.map(|it| ShardMap::of(it.view())).unwrap_or_default(),
            flushes: Some(state.flushes.clone()),
            saved_bytes: keyspace.saved_bytes() as u64,
            has_stored_bytes: keyspace.saved_bytes() > 0,
            largest_element: 0,
        }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let numbers = [self.time_ms, self.keys, self.last_token, self.was_restored.into()];
        let slot_keys = Vec::from_iter(self.slot_keys.iter().map(u64::to_string)).join(" ");
        let rest = [
            self.shard.clone(),
            self.sharded_cluster.to_string(),
            self.slots.to_string(),
            slot_keys,
            self.bytes.to_string(),
            self.created_ms.to_string(),
            self.interval_ms.to_string(),
            self.mark.name().to_owned(),
            self.lineage.encode(),
            Database::encode_all(&self.databases),
            self.map.shards.join(" "),
            encode_claims(&self.map.claims),
        ];
        let flushes = self.flushes.as_ref().map(Flushes::encode);
        let saved =
            (flushes.is_some() && self.saved_bytes > 0).then(|| self.saved_bytes.to_string());
        let stored = (saved.is_some() && self.has_stored_bytes).then(|| "1".to_owned());
        let optional = [flushes, saved, stored].into_iter().flatten();
        join(numbers.iter().map(u64::to_string).chain(rest).chain(optional))
    }

    pub(crate) fn decode(value: &[u8]) -> Option<Self> {
        let strings = split(value)?;
        let text = |at: usize| str::from_utf8(strings.get(at)?).ok();
        let number = |at| text(at)?.parse::<u64>().ok();
        Some(Self {
            time_ms: number(0)?,
            keys: number(1)?,
            last_token: number(2)?,
            was_restored: number(3)? != 0,
            shard: text(4)?.to_owned(),
            sharded_cluster: text(5)?.parse().ok()?,
            slots: text(6)?.parse().ok()?,
            slot_keys: text(7)?
                .split_whitespace()
                .map(|it| it.parse().ok())
                .collect::<Option<_>>()?,
            bytes: number(8).unwrap_or(0),
            created_ms: number(9).unwrap_or(0),
            interval_ms: number(10).unwrap_or(0),
            mark: text(11).map(Mark::named).unwrap_or_default(),
            lineage: text(12).map_or(Some(Lineage::default()), Lineage::decode)?,
            databases: Database::decode_all(text(13).unwrap_or_default())?,
            map: ShardMap::decode(text(14).unwrap_or_default(), text(15).unwrap_or_default())?,
            flushes: text(16).and_then(Flushes::decode),
            saved_bytes: number(17).unwrap_or(0),
            has_stored_bytes: number(18) == Some(1),
            largest_element: 0,
        })
    }
}

pub(crate) fn join(strings: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Vec<u8> {
    let mut value = Vec::new();
    for string in strings {
        value.extend((string.as_ref().len() as u32).to_be_bytes());
        value.extend(string.as_ref());
    }
    value
}

pub(crate) fn split(mut value: &[u8]) -> Option<Vec<&[u8]>> {
    let mut strings = Vec::new();
    while !value.is_empty() {
        let (length, rest) = value.split_first_chunk()?;
        let (string, rest) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
        strings.push(string);
        value = rest;
    }
    Some(strings)
}
