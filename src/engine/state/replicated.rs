//! The part of an [`Engine`](crate::engine::Engine) that is identical on all nodes after the same
//! entry.
//!
//! The digest and the snapshot writer destructure [`Replicated`] without `..`, so a new field does
//! not compile until both handle it.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::acl::Acl;
use super::blocked::BlockedClients;
use super::flushes::Flushes;
use super::history::{History, Lineage};
use super::hotkeys::Session;
use super::import::Import;
use super::locks::Locks;
use super::pause::Pause;
use super::pubsub::directory::Directory;
use super::quarantine::Quarantine;
use super::scripts::cache::Scripts;
use super::sharding::{Deletion, Sharding};
use crate::engine::base::settings::Settings;
use crate::engine::keyspace::{Keyspace, digest_of};
use crate::level::Level;
use crate::numbers::Millis;
use crate::shard::Shard;

/// For each database that SWAPDB has affected, or whose shard has gained or lost
/// slots, the index of the last such entry.
pub(crate) type Swaps = BTreeMap<u8, u64>;

/// The replicated state. The changes that an entry makes depend only on this and on the entry.
pub struct Replicated {
    /// Also holds node-local bookkeeping that has to live next to the keys: access times, hit
    /// counters, the snapshot iterator and the buffer for Redis replicas. Its digest omits those.
    pub keyspace: Keyspace,
    pub(crate) scripts: Scripts,
    /// The last time that a script in the log got from TIME, in microseconds.
    pub(crate) last_script_time: u64,
    pub(crate) history: History,
    pub(crate) lineage: Lineage,
    pub(crate) flushes: Flushes,
    pub quarantine: Quarantine,
    /// The subscriber counts of all nodes.
    pub(crate) directory: Directory,
    /// The last CLIENT PAUSE for all nodes, until CLIENT UNPAUSE. It is on the log clock, so a step
    /// of the cluster clock does not change its length. `None` below level 9.
    pub pause: Option<Pause>,
    /// The hash slots that the cluster owns, if it is a shard.
    pub sharding: Sharding,
    /// The value of RAFT.WRITE and RAFT.READ.
    pub(crate) register: Vec<u8>,
    /// The blocked clients of all nodes.
    pub(crate) waiting: BlockedClients,
    pub(crate) locks: Locks,
    pub(crate) swaps: Swaps,
    /// The last session of HOTKEYS, until it is reset.
    pub(crate) hotkeys: Option<Session>,
    /// Shared with the net roles, which check permissions. Every change makes a new `Arc`.
    pub(crate) acl: Arc<Acl>,
    /// Change with [`Engine::set_settings`](crate::engine::Engine::set_settings).
    pub(crate) settings: Settings,
    /// The Redis server that the cluster replicates from, if any, and the position reached. Change
    /// with [`Engine::set_import`](crate::engine::Engine::set_import).
    pub(crate) import: Import,
    /// Panics caught in write commands since the cluster was bootstrapped.
    pub write_panics: u64,
    /// The feature level under which entries run. It belongs to Raft's state, which is where
    /// snapshots store it.
    pub(crate) level: Level,
}

impl Replicated {
    pub(in crate::engine) fn new(hash_seed: u64) -> Self {
        Self {
            keyspace: Keyspace::new(hash_seed),
            scripts: Scripts::default(),
            last_script_time: 0,
            history: History::default(),
            lineage: Lineage::default(),
            flushes: Flushes::default(),
            quarantine: Quarantine::default(),
            directory: Directory::default(),
            pause: None,
            sharding: Sharding::default(),
            register: Vec::new(),
            waiting: BlockedClients::default(),
            locks: Locks::default(),
            swaps: Swaps::new(),
            hotkeys: None,
            acl: Arc::default(),
            settings: Settings::default(),
            import: Import::default(),
            write_panics: 0,
            level: Level::LOWEST,
        }
    }

    /// Sets the state from a snapshot. Precondition: it is valid.
    pub(crate) fn restore_shard(&mut self, shard: Shard, deletion: Deletion) {
        self.sharding.replace(shard);
        self.sharding.deletion = deletion;
        self.keyspace.hide_slots(&self.sharding.slots.hidden, self.sharding.layout);
        self.keyspace.protect_incoming(self.sharding.shard.as_deref());
    }

    /// Notes which flushed databases have been refilled, before the first entry of each second.
    #[inline]
    pub(crate) fn note_refills(&mut self, next_entry_ms: Millis) {
        let Self { flushes, keyspace, .. } = self;
        if !flushes.is_empty() && next_entry_ms / 1000 > keyspace.log_clock_ms() / 1000 {
            let size = |number| keyspace.has_database(number).then(|| keyspace.visible(number));
            flushes.note_sizes(|number| size(number).unwrap_or_default());
        }
    }

    /// The digest of everything except keys and values. State that an older release lacks adds 0
    /// while it is unused, so that nodes of different releases agree.
    pub(in crate::engine) fn digest_without_keys(&self) -> u128 {
        let Self {
            keyspace,
            scripts,
            last_script_time,
            history,
            lineage,
            flushes,
            quarantine,
            directory,
            pause,
            sharding,
            register,
            waiting,
            locks,
            swaps,
            hotkeys,
            acl,
            settings,
            import,
            write_panics,
            level: _,
        } = self;
        let of_keyspace = (
            keyspace.clock_ms(),
            keyspace.hash_seed(),
            keyspace.watching(),
            keyspace.has_active_expire(),
        );
        let of_blocked = (waiting.waiters(), waiting.next_number());
        let of_users = (acl.to_digested(), acl.numbers(), acl.next_number(), acl.is_seeded());
        let base =
            digest_of(&(of_keyspace, register, of_blocked, settings, of_users, scripts, import));
        let of_locks = match locks.last_token() {
            0 => 0,
            last_token => digest_of(&(last_token, locks.grants())),
        };
        let of_handovers = match waiting.handovers.is_empty() {
            true => 0,
            false => digest_of(&waiting.handovers.all().collect::<Vec<_>>()),
        };
        let of_blocked_users = match waiting.users() {
            users if users.is_empty() => 0,
            users => digest_of(users),
        };
        let base = base.wrapping_add(of_blocked_users);
        let of_quarantine = if quarantine.is_active() { digest_of(quarantine) } else { 0 };
        let of_swaps = if swaps.is_empty() { 0 } else { digest_of(swaps) };
        let base = base
            .wrapping_add(hotkeys.as_ref().map_or(0, digest_of))
            .wrapping_add(u128::from(*last_script_time) << 64)
            .wrapping_add(keyspace.initial_hash_seed.as_ref().map_or(0, digest_of))
            .wrapping_add(if keyspace.steps.is_empty() { 0 } else { digest_of(&keyspace.steps) })
            .wrapping_add(history.digest())
            .wrapping_add(lineage.digest())
            .wrapping_add(flushes.digest())
            .wrapping_add(keyspace.digest_of_compression())
            .wrapping_add(directory.digest())
            .wrapping_add(pause.as_ref().map_or(0, digest_of))
            .wrapping_add(sharding.digest());
        [of_locks, of_swaps, of_handovers, of_quarantine, digest_of_safety(keyspace, *write_panics)]
            .into_iter()
            .fold(base, u128::wrapping_add)
    }

    /// The digest of the memory reports, reservations and panic count.
    pub(in crate::engine) fn digest_of_safety(&self) -> u128 {
        digest_of_safety(&self.keyspace, self.write_panics)
    }
}

fn digest_of_safety(keyspace: &Keyspace, write_panics: u64) -> u128 {
    let reports = keyspace.ceiling().reports();
    if !keyspace.reservations().is_empty() {
        return digest_of(&(reports, write_panics, keyspace.reservations()));
    }
    if reports.is_empty() && write_panics == 0 { 0 } else { digest_of(&(reports, write_panics)) }
}
