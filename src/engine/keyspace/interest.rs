//! The index of keys that clients watch, are blocked on, or hold as locks.
//!
//! WATCH is replicated state: every node knows which session watches which keys, and marks the
//! session dirty when any client first modifies one of them. EXEC therefore has the same outcome on
//! every node. While no key is watched, this costs one branch per write.
//!
//! Comparing key versions on the session's node alone would not be enough: it would miss a key that
//! was deleted and recreated, and a second change within one entry.

use std::collections::{BTreeMap, BTreeSet};

use hashbrown::HashTable;

use super::events::Changed;
use super::slots::Hidden;
use crate::base::limits::{WATCHED_BYTES_MAX, WATCHED_KEYS_MAX};
use crate::engine::base::bytes::SmallBytes;
use crate::numbers::MemberId;

/// Identifies a client within the cluster: the member it is connected to, and its session number
/// there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionId {
    pub member: MemberId,
    pub number: u64,
}

/// A database number and a key.
pub(crate) type Place = (u8, SmallBytes);

/// The keys that a session watches.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Watching {
    /// One of the keys has changed, and the session's watches have been dropped.
    pub(crate) dirty: bool,
    pub(crate) keys: Vec<Place>,
}

/// Why a key cannot be watched.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WatchError {
    #[error("ERR too many watched keys")]
    Session,
    #[error("ERR too many watched keys in the cluster")]
    Cluster,
}

#[derive(Debug)]
struct Interested {
    database: u8,
    hash: u64,
    key: SmallBytes,
    watchers: BTreeSet<SessionId>,
    /// The number of clients blocked on the key. A lock counts as one.
    waiters: u32,
    is_lock: bool,
}

#[derive(Debug, Default)]
pub(super) struct Interest {
    /// Invariant: each key has a watcher or a blocked client.
    keys: HashTable<Interested>,
    sessions: BTreeMap<SessionId, Watching>,
    /// The accounted size of the watched keys of all sessions.
    watched_bytes: usize,
    lock_count: usize,
    /// The same for each database, up to the last that has had a lock.
    lock_counts: Vec<usize>,
    /// Keys modified since their blocked clients were last retried, in order.
    ready: Vec<Place>,
    /// Modified keys, collected for this node's tracking clients. Not part of the replicated state.
    changed: Changed,
    gathers: bool,
}

/// The size of a watched key, as counted against the cluster-wide limit.
fn bytes_of(key: &[u8]) -> usize {
    size_of::<Place>() + size_of::<Interested>() + key.len()
}

/// The table of keys does not shrink below this capacity.
const KEYS_KEPT: usize = 256;

impl Interest {
    /// The footprint of the watches, after adding one for each of these keys. A watched key is
    /// stored twice, and its watchers take a whole B-tree node.
    pub(crate) fn watches_footprint(&self, added: &[&[u8]]) -> usize {
        let added: usize = added.iter().map(|key| bytes_of(key)).sum();
        (self.watched_bytes + added) * 7 / 2 + 224 * self.sessions.len()
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.keys.is_empty() && !self.gathers
    }

    pub(crate) fn key_count(&self) -> usize {
        self.keys.len()
    }

    pub(crate) fn gathers_changes(&self) -> bool {
        self.gathers
    }

    pub(crate) fn gather_changes(&mut self, gathers: bool) {
        self.gathers = gathers;
        if !gathers {
            self.changed = Changed::default();
        }
    }

    /// Records a modified key, collapsing consecutive changes to the same key.
    pub(crate) fn gather_change(&mut self, key: &[u8]) {
        if self.changed.keys.last().is_none_or(|last| **last != *key) {
            self.changed.keys.push(SmallBytes::new(key));
        }
    }

    /// Records that any key may have changed.
    pub(crate) fn gather_all(&mut self) {
        self.changed = Changed { is_all: true, keys: Vec::new() };
    }

    pub(crate) fn take_changes(&mut self) -> Changed {
        std::mem::take(&mut self.changed)
    }

    /// Follows a change of the hash seed.
    pub(crate) fn rehash(&mut self, hash_of: impl Fn(&[u8]) -> u64) {
        for mut known in std::mem::take(&mut self.keys) {
            known.hash = hash_of(&known.key);
            self.keys.insert_unique(known.hash, known, |known| known.hash);
        }
    }

    fn find(&mut self, database: u8, hash: u64, key: &[u8]) -> Option<&mut Interested> {
        self.keys.find_mut(hash, |known| known.database == database && *known.key == *key)
    }

    fn find_or_insert(&mut self, database: u8, hash: u64, key: &[u8]) -> &mut Interested {
        let entry = self.keys.entry(
            hash,
            |known| known.database == database && *known.key == *key,
            |known| known.hash,
        );
        entry
            .or_insert_with(|| Interested {
                database,
                hash,
                key: SmallBytes::new(key),
                watchers: BTreeSet::new(),
                waiters: 0,
                is_lock: false,
            })
            .into_mut()
    }

    fn drop_if_unused(&mut self, database: u8, hash: u64, key: &[u8]) {
        let found =
            self.keys.find_entry(hash, |known| known.database == database && *known.key == *key);
        if let Ok(found) = found
            && found.get().watchers.is_empty()
            && found.get().waiters == 0
        {
            found.remove();
            if self.keys.capacity() > 4 * self.keys.len().max(KEYS_KEPT) {
                self.keys.shrink_to(2 * self.keys.len().max(KEYS_KEPT / 2), |known| known.hash);
            }
        }
    }

    /// Signals a change to a key to all interested clients.
    pub(super) fn touch(
        &mut self,
        database: u8,
        hash: u64,
        key: &[u8],
        hidden: &Hidden,
        hash_of: impl Fn(&[u8]) -> u64,
    ) {
        if self.gathers && !hidden.covers(database, key) {
            self.gather_change(key);
        }
        self.touch_waiters(database, hash, key);
        self.mark_watchers(database, hash, key, hash_of);
    }

    /// Signals a change to a key to its blocked clients only.
    pub(crate) fn touch_waiters(&mut self, database: u8, hash: u64, key: &[u8]) {
        let has_waiters = self.find(database, hash, key).is_some_and(|known| known.waiters > 0);
        let is_last = |last: &Place| last.0 == database && *last.1 == *key;
        if has_waiters && !self.ready.last().is_some_and(is_last) {
            self.ready.push((database, SmallBytes::new(key)));
        }
    }

    fn mark_watchers(
        &mut self,
        database: u8,
        hash: u64,
        key: &[u8],
        hash_of: impl Fn(&[u8]) -> u64,
    ) {
        let Some(known) = self.find(database, hash, key) else { return };
        for session in std::mem::take(&mut known.watchers) {
            self.unlist(session, &hash_of);
            self.mark(session);
        }
    }

    /// Marks a session dirty because one of its watched keys has changed.
    pub(crate) fn mark(&mut self, session: SessionId) {
        self.sessions.entry(session).or_default().dirty = true;
    }

    /// Removes a session from all keys that it watches.
    fn unlist(&mut self, session: SessionId, hash_of: &impl Fn(&[u8]) -> u64) {
        let Some(watching) = self.sessions.get_mut(&session) else { return };
        for (database, key) in std::mem::take(&mut watching.keys) {
            self.watched_bytes -= bytes_of(&key);
            let hash = hash_of(&key);
            if let Some(known) = self.find(database, hash, &key) {
                known.watchers.remove(&session);
                self.drop_if_unused(database, hash, &key);
            }
        }
    }

    /// Watches one more key for a session.
    pub(crate) fn watch(
        &mut self,
        session: SessionId,
        database: u8,
        hash: u64,
        key: &[u8],
    ) -> Result<(), WatchError> {
        let known = self.find(database, hash, key);
        let is_watched = known.is_some_and(|known| known.watchers.contains(&session));
        let watching = self.sessions.entry(session).or_default();
        if watching.dirty || is_watched {
            return Ok(());
        }
        if watching.keys.len() >= WATCHED_KEYS_MAX {
            return Err(WatchError::Session);
        }
        if self.watched_bytes + bytes_of(key) > WATCHED_BYTES_MAX {
            return Err(WatchError::Cluster);
        }
        watching.keys.push((database, SmallBytes::new(key)));
        self.watched_bytes += bytes_of(key);
        self.find_or_insert(database, hash, key).watchers.insert(session);
        Ok(())
    }

    /// Registers a client that blocks on a key.
    pub(crate) fn begin_waiting(&mut self, database: u8, hash: u64, key: &[u8]) {
        self.find_or_insert(database, hash, key).waiters += 1;
    }

    pub(crate) fn end_waiting(&mut self, database: u8, hash: u64, key: &[u8]) {
        if let Some(known) = self.find(database, hash, key) {
            known.waiters -= 1;
            self.drop_if_unused(database, hash, key);
        }
    }

    /// Marks or unmarks a key as a lock. Precondition: the lock is registered as a waiter.
    pub(crate) fn set_lock(&mut self, database: u8, hash: u64, key: &[u8], is_lock: bool) {
        if let Some(known) = self.find(database, hash, key) {
            let was_lock = std::mem::replace(&mut known.is_lock, is_lock);
            self.lock_count = self.lock_count + usize::from(is_lock) - usize::from(was_lock);
            let (counts, at) = (&mut self.lock_counts, usize::from(database));
            counts.resize(counts.len().max(at + 1), 0);
            counts[at] = counts[at] + usize::from(is_lock) - usize::from(was_lock);
        }
    }

    #[inline]
    pub(crate) fn has_waiters(&self, hash: u64) -> bool {
        let is_awaited = |it: &Interested| it.hash == hash && it.waiters > u32::from(it.is_lock);
        !self.keys.is_empty() && self.keys.find(hash, is_awaited).is_some()
    }

    pub(crate) fn is_lock(&self, database: u8, hash: u64, key: &[u8]) -> bool {
        let is_it = |known: &Interested| known.database == database && *known.key == *key;
        self.keys.find(hash, is_it).is_some_and(|known| known.is_lock)
    }

    #[inline]
    pub(crate) fn lock_count(&self) -> usize {
        self.lock_count
    }

    pub(crate) fn lock_count_in(&self, database: u8) -> usize {
        self.lock_counts.get(usize::from(database)).copied().unwrap_or(0)
    }

    #[inline]
    pub(crate) fn has_ready(&self) -> bool {
        !self.ready.is_empty()
    }

    pub(crate) fn ready(&self) -> &[Place] {
        &self.ready
    }

    pub(crate) fn ready_mut(&mut self) -> &mut Vec<Place> {
        &mut self.ready
    }

    /// Drops all watches of a session and returns them.
    pub(crate) fn unwatch(
        &mut self,
        session: SessionId,
        hash_of: impl Fn(&[u8]) -> u64,
    ) -> Option<Watching> {
        self.unlist(session, &hash_of);
        self.sessions.remove(&session)
    }

    pub(crate) fn sessions(&self) -> &BTreeMap<SessionId, Watching> {
        &self.sessions
    }

    /// The keys in a database that clients watch or are blocked on, in order.
    pub(crate) fn keys_of(&self, database: u8) -> Vec<SmallBytes> {
        let of_database = self.keys.iter().filter(|known| known.database == database);
        let mut keys: Vec<SmallBytes> = of_database.map(|known| known.key.clone()).collect();
        keys.sort_unstable();
        keys
    }
}
