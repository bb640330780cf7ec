//! Client-side caching: tracks which of this node's clients may have cached which keys, and
//! generates their invalidation messages.
//!
//! A tracking client is either registered for each key it reads, or subscribes to key prefixes.
//! Each node checks the modified keys as it applies entries, so a client is notified of every
//! change after its read, whichever client or node made it. An invalidation is sent after any
//! replies produced before the change, so a client never caches a value that has already been
//! invalidated.
//!
//! The modified keys of a prefix are collected and encoded once, for all of its subscribers.
//!
//! Tracking is node-local: it is not part of the replicated state, digests or snapshots. As in
//! Redis, keys are tracked regardless of database. If the modified keys are unknown or too many,
//! the client is asked to flush its whole cache.
//!
//! An invalidation also precedes any reply produced after the change. A client that gets the reply
//! to a linearizable read has therefore been notified of every write acknowledged before it. While
//! no client is tracking, all this costs one branch per command.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use indexmap::IndexMap;
use smallvec::SmallVec;

use super::pubsub::Subscriber;
use crate::base::hashing::SecretState;
use crate::base::limits::{INVALIDATED_BYTES_MAX, TRACKED_KEYS_DEFAULT};
use crate::base::random::Random;
use crate::engine::base::bytes::SmallBytes;
use crate::engine::base::reply::Reply;
use crate::engine::keyspace::{Changed, SessionId};
use crate::numbers::MemberId;

/// A client's CLIENT TRACKING options.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Terms {
    /// The client's session number.
    pub(crate) session: u64,
    /// NOLOOP: the client is not notified of its own changes.
    pub(crate) is_noloop: bool,
    /// BCAST: the client is notified of all keys with one of these prefixes, whether or not it has
    /// read them.
    pub(crate) prefixes: Option<BTreeSet<Vec<u8>>>,
    /// Add `prefixes` to the client's existing ones instead of replacing them.
    pub(crate) adds_prefixes: bool,
    /// REDIRECT: the client that receives the invalidations instead.
    pub(crate) target: Option<Subscriber>,
}

/// Enables tracking for a client with the given options, or disables it if there are none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Change {
    pub(crate) client: Subscriber,
    pub(crate) terms: Option<Terms>,
}

/// The pending invalidations for one client.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Invalidation {
    pub(crate) target: Option<Subscriber>,
    /// The client must flush its whole cache. No individual keys are sent in that case.
    pub(crate) drops_all: bool,
    /// Modified keys that the client has read.
    pub(crate) keys: Vec<SmallBytes>,
    /// For each prefix that the client subscribed to, the modified keys as a RESP array.
    pub(crate) by_prefix: Vec<Arc<[u8]>>,
}

impl Invalidation {
    /// Replaces the individual keys with a full flush. Used when there are too many.
    pub(crate) fn drop_all(&mut self) {
        *self = Self { target: self.target, drops_all: true, ..Self::default() };
    }

    /// Size in bytes, as counted against queue limits. Shared keys count in full, since they are
    /// copied into each client's output.
    pub(crate) fn bytes(&self) -> usize {
        let of_key = |key: &SmallBytes| size_of::<SmallBytes>() + key.len();
        let by_prefix = self.by_prefix.iter().map(|keys| 2 * size_of::<Arc<[u8]>>() + keys.len());
        size_of::<Self>() + self.keys.iter().map(of_key).sum::<usize>() + by_prefix.sum::<usize>()
    }
}

/// The current client, saved while a blocked client's command is retried.
#[derive(Debug)]
pub(crate) struct Outer(Option<Subscriber>, bool);

/// The clients that have read a key, in order.
type Readers = SmallVec<[Subscriber; 1]>;

/// The modified keys of a prefix. A key names a NOLOOP subscriber if nobody else has changed it.
type Broadcast = BTreeMap<SmallBytes, Option<Subscriber>>;

/// Invariant: every entry of `keys` has a reader, and `items` is the total number of readers.
/// `prefixes` and `sessions` index `clients`.
#[derive(Debug)]
pub(crate) struct Tracking {
    clients: BTreeMap<Subscriber, Terms>,
    sessions: BTreeMap<u64, Subscriber>,
    keys: IndexMap<SmallBytes, Readers, SecretState>,
    items: usize,
    /// The total length of the tracked keys.
    key_bytes: usize,
    /// The bound on the memory of `keys`.
    bytes_max: usize,
    prefixes: BTreeMap<Vec<u8>, BTreeSet<Subscriber>>,
    /// The maximum number of tracked keys, or `None` for no limit.
    keys_max: Option<usize>,
    /// Picks the keys to evict when the limit is reached.
    random: Random,
    /// This node's member id, known once a tracking client has sent a command through the log.
    member: Option<MemberId>,
    /// The client whose commands are running, if it is on this node, and whether its reads are
    /// tracked.
    current: Option<Subscriber>,
    remembers: bool,
    gathered: BTreeMap<Subscriber, Invalidation>,
    /// What is not in `gathered` yet, by prefix.
    broadcasts: BTreeMap<Vec<u8>, Broadcast>,
    /// The size of the keys in both, once for each receiver.
    gathered_bytes: usize,
}

impl Default for Tracking {
    fn default() -> Self {
        Self {
            clients: BTreeMap::new(),
            sessions: BTreeMap::new(),
            keys: IndexMap::default(),
            items: 0,
            key_bytes: 0,
            bytes_max: usize::MAX,
            prefixes: BTreeMap::new(),
            keys_max: Some(TRACKED_KEYS_DEFAULT),
            random: Random::new(0),
            member: None,
            current: None,
            remembers: false,
            gathered: BTreeMap::new(),
            broadcasts: BTreeMap::new(),
            gathered_bytes: 0,
        }
    }
}

impl Tracking {
    /// Whether any client has tracking enabled.
    #[inline]
    pub(crate) fn is_active(&self) -> bool {
        !self.clients.is_empty()
    }

    pub(crate) fn key_count(&self) -> usize {
        self.keys.len()
    }

    /// The number of (key, reader) pairs.
    pub(crate) fn item_count(&self) -> usize {
        self.items
    }

    pub(crate) fn prefix_count(&self) -> usize {
        self.prefixes.len()
    }

    pub(crate) fn apply(&mut self, change: Change) {
        // Earlier changes belong to the earlier subscribers.
        self.gather_broadcasts();
        let Change { client, terms } = change;
        let mut kept = BTreeSet::new();
        if let Some(previous) = self.clients.remove(&client) {
            self.sessions.remove(&previous.session);
            let prefixes = previous.prefixes.unwrap_or_default();
            if terms.as_ref().is_some_and(|terms| terms.adds_prefixes) {
                kept = prefixes;
            } else {
                prefixes.iter().for_each(|prefix| self.unlist(prefix, client));
            }
        }
        if let Some(mut terms) = terms {
            if let Some(prefixes) = &mut terms.prefixes {
                for prefix in std::mem::replace(prefixes, kept) {
                    self.prefixes.entry(prefix.clone()).or_default().insert(client);
                    prefixes.insert(prefix);
                }
            }
            self.sessions.insert(terms.session, client);
            self.clients.insert(client, terms);
        } else {
            self.gathered.remove(&client);
        }
        if self.clients.is_empty() {
            self.forget_keys();
        }
    }

    fn unlist(&mut self, prefix: &[u8], client: Subscriber) {
        if let Some(clients) = self.prefixes.get_mut(prefix) {
            clients.remove(&client);
            if clients.is_empty() {
                self.prefixes.remove(prefix);
            }
        }
    }

    fn forget_keys(&mut self) {
        self.keys = IndexMap::default();
        self.items = 0;
        self.key_bytes = 0;
    }

    /// Sets the maximum number of tracked keys. 0 means no limit.
    pub(crate) fn set_keys_max(&mut self, keys_max: usize) {
        self.keys_max = Some(keys_max).filter(|max| *max > 0);
        self.keep_bound();
    }

    /// The memory of the tracked keys and the pending invalidations.
    pub(crate) fn bytes(&self) -> usize {
        self.table_bytes(self.keys.capacity()) + self.gathered_bytes
    }

    fn table_bytes(&self, capacity: usize) -> usize {
        let slots = capacity * size_of::<(SmallBytes, Readers, [usize; 2])>();
        let further_readers = (self.items - self.keys.len()) * 2 * size_of::<Subscriber>();
        slots + self.key_bytes + self.key_bytes / 8 + further_readers
    }

    /// Bounds the memory of the tracked keys, and frees what the table no longer needs.
    pub(crate) fn set_bytes_max(&mut self, bytes_max: usize) {
        self.bytes_max = bytes_max;
        self.keep_bound();
        if self.bytes() > bytes_max && self.keys.capacity() > 4 * self.keys.len() {
            self.keys.shrink_to_fit();
        }
    }

    /// Attributes subsequent commands to this client.
    pub(crate) fn begin(&mut self, client: Subscriber, remembers: bool) {
        let reads = |terms: &Terms| terms.prefixes.is_none();
        self.remembers = remembers && self.clients.get(&client).is_some_and(reads);
        self.current = Some(client);
    }

    /// Attributes subsequent commands to no local client.
    pub(crate) fn end(&mut self) {
        (self.current, self.remembers) = (None, false);
    }

    pub(crate) fn remembers(&self) -> bool {
        self.remembers
    }

    /// Attributes commands to a blocked client until [`Tracking::go_on`].
    pub(crate) fn begin_for_waiter(&mut self, session: SessionId) -> Outer {
        let is_here = self.member == Some(session.member);
        let client = self.sessions.get(&session.number).filter(|_| is_here).copied();
        let outer = Outer(self.current, self.remembers);
        (self.current, self.remembers) = (client, client.is_some());
        outer
    }

    /// Attributes the following changes to no client, so that NOLOOP does not hide them.
    pub(in crate::engine) fn begin_for_node(&mut self) -> Outer {
        Outer(self.current.take(), self.remembers)
    }

    /// Restores the client that was current before [`Tracking::begin_for_waiter`].
    pub(crate) fn go_on(&mut self, outer: Outer) {
        let Outer(current, remembers) = outer;
        (self.current, self.remembers) = (current, remembers);
    }

    /// Sets this node's member id. Called for a batch that comes from this node's clients.
    pub(crate) fn set_member(&mut self, member: MemberId) {
        self.member = Some(member);
    }

    /// Records that the current client has read `key`.
    pub(crate) fn remember(&mut self, key: &[u8]) {
        let Some(client) = self.current else { return };
        let readers = self.keys.entry(SmallBytes::new(key)).or_default();
        if let Err(position) = readers.binary_search(&client) {
            self.key_bytes += if readers.is_empty() { key.len() } else { 0 };
            readers.insert(position, client);
            self.items += 1;
            self.keep_bound();
        }
    }

    /// Evicts random keys until the table is within its limit, and invalidates them for their
    /// readers.
    fn keep_bound(&mut self) {
        while self.keys_max.is_some_and(|max| self.keys.len() > max)
            || self.table_bytes(2 * self.keys.len()) > self.bytes_max
        {
            let index = self.random.below(self.keys.len());
            let forgotten = self.keys.swap_remove_index(index);
            let (key, readers) = forgotten.expect("invariant: the index is below the length");
            self.items -= readers.len();
            self.key_bytes -= key.len();
            readers.into_iter().for_each(|reader| self.lose(reader, &key));
        }
    }

    /// Queues invalidations for the modified keys.
    pub(crate) fn invalidate(&mut self, changed: Changed) {
        if changed.is_all {
            self.drop_all();
        }
        for key in changed.keys {
            self.invalidate_readers(&key);
            self.invalidate_prefixes(&key);
        }
    }

    fn is_own(&self, client: Subscriber) -> bool {
        let is_noloop = |terms: &Terms| terms.is_noloop;
        self.current == Some(client) && self.clients.get(&client).is_some_and(is_noloop)
    }

    fn invalidate_readers(&mut self, key: &SmallBytes) {
        let Some(readers) = self.keys.swap_remove(key) else { return };
        self.items -= readers.len();
        self.key_bytes -= key.len();
        // A NOLOOP client stays registered after its own change, so that it is notified of the next
        // one.
        let (stay, notified): (Readers, Readers) =
            readers.into_iter().partition(|reader| self.is_own(*reader));
        if !stay.is_empty() {
            self.items += stay.len();
            self.key_bytes += key.len();
            self.keys.insert(key.clone(), stay);
        }
        notified.into_iter().for_each(|reader| self.lose(reader, key));
    }

    fn invalidate_prefixes(&mut self, key: &SmallBytes) {
        let mut receivers = 0;
        let spared = self.current.filter(|it| !self.prefixes.is_empty() && self.is_own(*it));
        for (prefix, clients) in prefixes_of(&self.prefixes, key) {
            let spared = spared.filter(|client| clients.contains(client));
            let notified = clients.len() - usize::from(spared.is_some());
            if notified == 0 {
                continue;
            }
            let keys = match self.broadcasts.get_mut(prefix) {
                Some(keys) => keys,
                None => self.broadcasts.entry(prefix.clone()).or_default(),
            };
            let known = keys.entry(key.clone()).or_insert_with(|| {
                receivers += notified;
                spared
            });
            receivers += usize::from(known.take_if(|it| Some(*it) != spared).is_some());
        }
        self.count(key, receivers);
    }

    /// Gives the modified keys of each prefix to its subscribers.
    fn gather_broadcasts(&mut self) {
        for (prefix, keys) in std::mem::take(&mut self.broadcasts) {
            let spared: BTreeSet<Subscriber> = keys.values().flatten().copied().collect();
            let all = encode(keys.keys());
            for client in self.prefixes.get(&prefix).cloned().unwrap_or_default() {
                let others = keys.iter().filter(|(_, by)| **by != Some(client)).map(|it| it.0);
                let keys = if spared.contains(&client) { encode(others) } else { all.clone() };
                if let Some(keys) = keys
                    && let Some(invalidation) = self.gather(client).filter(|it| !it.drops_all)
                {
                    invalidation.by_prefix.push(keys);
                }
            }
        }
    }

    /// Asks every tracking client to flush its whole cache.
    pub(crate) fn drop_all(&mut self) {
        self.forget_keys();
        self.broadcasts.clear();
        self.gathered_bytes = 0;
        for client in self.clients.keys().copied().collect::<Vec<_>>() {
            if let Some(invalidation) = self.gather(client) {
                invalidation.drop_all();
            }
        }
    }

    fn lose(&mut self, client: Subscriber, key: &SmallBytes) {
        // The client read the key before it switched to BCAST mode.
        if self.clients.get(&client).is_some_and(|terms| terms.prefixes.is_some()) {
            return;
        }
        let Some(invalidation) = self.gather(client) else { return };
        if !invalidation.drops_all {
            invalidation.keys.push(key.clone());
            self.count(key, 1);
        }
    }

    fn count(&mut self, key: &SmallBytes, receivers: usize) {
        self.gathered_bytes += receivers * (size_of::<SmallBytes>() + key.len());
        if self.gathered_bytes > INVALIDATED_BYTES_MAX {
            self.drop_all();
        }
    }

    /// The pending invalidation for a client, or `None` if it is no longer tracking.
    fn gather(&mut self, client: Subscriber) -> Option<&mut Invalidation> {
        let target = self.clients.get(&client)?.target;
        let fresh = || Invalidation { target, ..Invalidation::default() };
        Some(self.gathered.entry(client).or_insert_with(fresh))
    }

    /// Whether any messages are queued.
    #[inline]
    pub(crate) fn has_invalidations(&self) -> bool {
        !(self.gathered.is_empty() && self.broadcasts.is_empty())
    }

    /// Takes the pending invalidations of all clients.
    pub(crate) fn take_invalidations(&mut self) -> Vec<(Subscriber, Invalidation)> {
        self.gather_broadcasts();
        self.gathered_bytes = 0;
        std::mem::take(&mut self.gathered).into_iter().collect()
    }
}

/// The keys as a RESP array, which is the same in both protocols, or `None` if there are none.
fn encode<'a>(keys: impl Iterator<Item = &'a SmallBytes> + Clone) -> Option<Arc<[u8]>> {
    let (count, mut reply) = (keys.clone().count(), Reply::default());
    reply.array(count);
    keys.for_each(|key| reply.bulk(key));
    (count > 0).then(|| reply.buffer.into())
}

/// The entries of `prefixes` that `key` starts with, longest first. Each lookup either finds a
/// match or rules out the longer candidates, so unrelated prefixes cost nothing.
fn prefixes_of<'a, T>(
    prefixes: &'a BTreeMap<Vec<u8>, T>,
    key: &'a [u8],
) -> impl Iterator<Item = (&'a Vec<u8>, &'a T)> {
    let mut end = Bound::Included(key);
    std::iter::from_fn(move || {
        loop {
            let found = prefixes.range::<[u8], _>((Bound::Unbounded, end)).next_back()?;
            let common = found.0.iter().zip(key).take_while(|(a, b)| a == b).count();
            if common == found.0.len() {
                end = Bound::Excluded(&key[..common]);
                return Some(found);
            }
            end = Bound::Included(&key[..common]);
        }
    })
}

#[cfg(test)]
mod tests;
