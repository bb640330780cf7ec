//! Client-side caching: which clients of this node may hold copies of which keys, and what they are
//! told when these change.
//!
//! A client that tracks is remembered at each key that it reads, or asks for all keys with certain
//! prefixes. Each node looks at the changed keys as it applies the changes, so a client is told of
//! every change that follows its read, whichever client makes it through whichever node. The notice
//! comes behind the replies that were made before the change: a client never stores a value that it
//! was told to drop.
//!
//! All of this is the node's own: it is no part of the replicated state, of digests or of
//! snapshots. Keys count alike in all databases, as in Redis. Where the changed keys are not known,
//! or are too many, a client is told to drop all that it has.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use indexmap::IndexMap;
use smallvec::SmallVec;

use super::bytes::SmallBytes;
use super::keyspace::{Changed, SessionId};
use super::pubsub::Subscriber;
use super::random::Random;
use crate::hashing::SecretState;
use crate::limits::{INVALIDATED_BYTES_MAX, TRACKED_KEYS_DEFAULT};
use crate::numbers::MemberId;

/// The terms on which a client tracks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Terms {
    /// The number of its session.
    pub session: u64,
    /// The client is not told of its own changes.
    pub is_noloop: bool,
    /// The client is told of all keys with one of these prefixes, whatever it reads.
    pub prefixes: Option<BTreeSet<Vec<u8>>>,
    /// `prefixes` are added to those of the client's previous terms instead of replacing them.
    pub adds_prefixes: bool,
    /// The client that is told in its place.
    pub target: Option<Subscriber>,
}

/// A client begins to track on these terms, or stops if there are none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub client: Subscriber,
    pub terms: Option<Terms>,
}

/// A notice for a client.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Invalidation {
    pub target: Option<Subscriber>,
    /// The client has to drop everything; nothing else is told then.
    pub drops_all: bool,
    /// Keys that it has read.
    pub keys: Vec<SmallBytes>,
    /// Changed keys, by the prefix that the client has asked for.
    pub by_prefix: BTreeMap<Vec<u8>, BTreeSet<SmallBytes>>,
}

impl Invalidation {
    /// Replaces the keys, when they are too many, by the notice to drop everything.
    pub fn drop_all(&mut self) {
        *self = Self { target: self.target, drops_all: true, ..Self::default() };
    }

    /// Bytes held, for the bounds of the queues that it goes through.
    pub fn bytes(&self) -> usize {
        let of_key = |key: &SmallBytes| size_of::<SmallBytes>() + key.len();
        let by_prefix = self.by_prefix.iter().map(|(prefix, keys)| {
            size_of::<(Vec<u8>, BTreeSet<SmallBytes>)>()
                + prefix.len()
                + keys.iter().map(of_key).sum::<usize>()
        });
        size_of::<Self>() + self.keys.iter().map(of_key).sum::<usize>() + by_prefix.sum::<usize>()
    }
}

/// The client whose commands were run before those of a waiting client.
#[derive(Debug)]
pub struct Outer(Option<Subscriber>, bool);

/// The clients that have read a key, in order.
type Readers = SmallVec<[Subscriber; 1]>;

/// Invariant: `items` counts the readers of all `keys`, none of which has none; `prefixes` and
/// `sessions` tell of `clients`.
#[derive(Debug)]
pub struct Tracking {
    clients: BTreeMap<Subscriber, Terms>,
    sessions: BTreeMap<u64, Subscriber>,
    keys: IndexMap<SmallBytes, Readers, SecretState>,
    items: usize,
    prefixes: BTreeMap<Vec<u8>, BTreeSet<Subscriber>>,
    /// How many keys are remembered at most; `None`: no bound.
    keys_max: Option<usize>,
    /// Picks the keys that are forgotten at the bound.
    random: Random,
    /// This node, once a client that tracks has sent a command through the log.
    member: Option<MemberId>,
    /// The client whose commands are run, if it is of this node, and whether the keys that they
    /// read are remembered for it.
    current: Option<Subscriber>,
    remembers: bool,
    /// The script that was begun last has run a command that reads.
    script_reads: bool,
    gathered: BTreeMap<Subscriber, Invalidation>,
    gathered_bytes: usize,
}

impl Default for Tracking {
    fn default() -> Self {
        Self {
            clients: BTreeMap::new(),
            sessions: BTreeMap::new(),
            keys: IndexMap::default(),
            items: 0,
            prefixes: BTreeMap::new(),
            keys_max: Some(TRACKED_KEYS_DEFAULT),
            random: Random::new(0),
            member: None,
            current: None,
            remembers: false,
            script_reads: false,
            gathered: BTreeMap::new(),
            gathered_bytes: 0,
        }
    }
}

impl Tracking {
    /// Whether some client tracks.
    #[inline]
    pub fn is_active(&self) -> bool {
        !self.clients.is_empty()
    }

    pub fn key_count(&self) -> usize {
        self.keys.len()
    }

    /// How many pairs there are of a key and a client that has read it.
    pub fn item_count(&self) -> usize {
        self.items
    }

    pub fn prefix_count(&self) -> usize {
        self.prefixes.len()
    }

    pub fn apply(&mut self, change: Change) {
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
    }

    /// Sets how many keys are remembered at most; 0: no bound.
    pub fn set_keys_max(&mut self, keys_max: usize) {
        self.keys_max = Some(keys_max).filter(|max| *max > 0);
        self.keep_bound();
    }

    /// The commands from here on are those of this client.
    pub fn begin(&mut self, client: Subscriber, remembers: bool) {
        let reads = |terms: &Terms| terms.prefixes.is_none();
        self.remembers = remembers && self.clients.get(&client).is_some_and(reads);
        self.current = Some(client);
    }

    /// The commands from here on are those of no client of this node.
    pub fn end(&mut self) {
        (self.current, self.remembers) = (None, false);
    }

    pub fn remembers(&self) -> bool {
        self.remembers
    }

    /// The commands until [`Tracking::go_on`] are those of a waiting client.
    pub fn begin_for_waiter(&mut self, session: SessionId) -> Outer {
        let is_here = self.member == Some(session.member);
        let client = self.sessions.get(&session.number).filter(|_| is_here).copied();
        let outer = Outer(self.current, self.remembers);
        (self.current, self.remembers) = (client, client.is_some());
        outer
    }

    /// Goes back to the client from before [`Tracking::begin_for_waiter`].
    pub fn go_on(&mut self, outer: Outer) {
        let Outer(current, remembers) = outer;
        (self.current, self.remembers) = (current, remembers);
    }

    /// The current batch is of clients of this node, which is `member`.
    pub fn set_member(&mut self, member: MemberId) {
        self.member = Some(member);
    }

    /// The commands from here on are those of a script.
    pub fn begin_script(&mut self) {
        self.script_reads = false;
    }

    /// A command that reads was run.
    pub fn note_read(&mut self) {
        self.script_reads = true;
    }

    /// Whether the last script has run a command that reads.
    pub fn script_reads(&self) -> bool {
        self.script_reads
    }

    /// The client whose commands are run has read a key.
    pub fn remember(&mut self, key: &[u8]) {
        let Some(client) = self.current else { return };
        let readers = self.keys.entry(SmallBytes::new(key)).or_default();
        if let Err(position) = readers.binary_search(&client) {
            readers.insert(position, client);
            self.items += 1;
            self.keep_bound();
        }
    }

    /// Forgets keys at random as long as there are too many. The clients that have read one are
    /// told to drop it.
    fn keep_bound(&mut self) {
        while self.keys_max.is_some_and(|max| self.keys.len() > max) {
            let index = self.random.below(self.keys.len());
            let forgotten = self.keys.swap_remove_index(index);
            let (key, readers) = forgotten.expect("invariant: the index is below the length");
            self.items -= readers.len();
            readers.into_iter().for_each(|reader| self.lose(reader, &key));
        }
    }

    /// Keys have changed.
    pub fn invalidate(&mut self, changed: Changed) {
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
        // A client that is not told of its own change must still be told of the next one.
        let (stay, notified): (Readers, Readers) =
            readers.into_iter().partition(|reader| self.is_own(*reader));
        if !stay.is_empty() {
            self.items += stay.len();
            self.keys.insert(key.clone(), stay);
        }
        notified.into_iter().for_each(|reader| self.lose(reader, key));
    }

    fn invalidate_prefixes(&mut self, key: &SmallBytes) {
        let notified = prefixes_of(&self.prefixes, key).flat_map(|(prefix, clients)| {
            let notified = clients.iter().filter(|client| !self.is_own(**client));
            notified.map(|client| (*client, prefix.clone()))
        });
        for (client, prefix) in notified.collect::<Vec<_>>() {
            let Some(invalidation) = self.gather(client) else { continue };
            if !invalidation.drops_all {
                let keys = invalidation.by_prefix.entry(prefix).or_default();
                if keys.insert(key.clone()) {
                    self.count(key);
                }
            }
        }
    }

    /// All that clients have read may have changed.
    pub fn drop_all(&mut self) {
        self.forget_keys();
        self.gathered_bytes = 0;
        for client in self.clients.keys().copied().collect::<Vec<_>>() {
            if let Some(invalidation) = self.gather(client) {
                invalidation.drop_all();
            }
        }
    }

    fn lose(&mut self, client: Subscriber, key: &SmallBytes) {
        // The client read the key before it asked for prefixes instead.
        if self.clients.get(&client).is_some_and(|terms| terms.prefixes.is_some()) {
            return;
        }
        let Some(invalidation) = self.gather(client) else { return };
        if !invalidation.drops_all {
            invalidation.keys.push(key.clone());
            self.count(key);
        }
    }

    fn count(&mut self, key: &SmallBytes) {
        self.gathered_bytes += size_of::<SmallBytes>() + key.len();
        if self.gathered_bytes > INVALIDATED_BYTES_MAX {
            self.drop_all();
        }
    }

    /// The notice that is gathered for a client, as long as it tracks.
    fn gather(&mut self, client: Subscriber) -> Option<&mut Invalidation> {
        let target = self.clients.get(&client)?.target;
        let fresh = || Invalidation { target, ..Invalidation::default() };
        Some(self.gathered.entry(client).or_insert_with(fresh))
    }

    /// Whether there is anything to be taken.
    #[inline]
    pub fn has_invalidations(&self) -> bool {
        !self.gathered.is_empty()
    }

    /// Takes the notices that were gathered for each client.
    pub fn take_invalidations(&mut self) -> Vec<(Subscriber, Invalidation)> {
        self.gathered_bytes = 0;
        std::mem::take(&mut self.gathered).into_iter().collect()
    }
}

/// The entries of `prefixes` that `key` starts with, the longest first. Each lookup finds one or
/// rules out the longer candidates, so unrelated prefixes cost nothing.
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
