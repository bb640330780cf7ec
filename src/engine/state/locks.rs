//! Records of the locks granted by LOCK.
//!
//! A lock is an ordinary string key: its value is the owner's name and its TTL is the lease. Other
//! commands see a normal key, and the lock is free once the key is gone. The fencing token is
//! stored separately, in a record indexed by database and key. A copy of the key has no record, and
//! gets its own token if its owner locks it.
//!
//! A record is dropped when its key is deleted or gets a different value. As with blocked clients,
//! this is checked after each command that changes the key.
//!
//! A token is the cluster clock in microseconds, or the previous token plus one if that is larger.
//! The entry index would not work: one entry can grant a lock several times, and indexes restart in
//! a new cluster.

use std::collections::{BTreeMap, BTreeSet};

use crate::base::limits::LOCKS_BYTES_MAX;
use crate::engine::base::bytes::SmallBytes;
use crate::engine::keyspace::{Keyspace, Place, SessionId};
use crate::engine::types::string::StringValue;
use crate::engine::types::value::Readable;
use crate::numbers::Millis;

/// The record of a granted lock.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Grant {
    pub(crate) owner: SmallBytes,
    pub(crate) token: u64,
    pub(crate) holder: Option<Holder>,
}

/// The session that holds a lock, tracked as long as its disconnection could release the lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Holder {
    pub(crate) session: SessionId,
    /// Release the lock when the session closes. If false, it is released only if the session
    /// closes before the client receives the reply.
    pub(crate) on_close: bool,
}

/// Overhead of a record, excluding its strings: here and in the keyspace's index of watched keys.
const RECORD_BYTES: usize = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("ERR too many locks")]
pub(crate) struct TooManyLocks;

/// Invariant: `by_session` and `unanswered` index exactly the grants that have a holder.
#[derive(Debug, Default)]
pub(crate) struct Locks {
    grants: BTreeMap<Place, Grant>,
    /// Locks that are released when their session closes.
    by_session: BTreeMap<SessionId, BTreeSet<Place>>,
    /// The lock granted by each session's last command, if that command could block.
    unanswered: BTreeMap<SessionId, Place>,
    last_token: u64,
    bytes: usize,
    /// While this node sends a migration: the grants that are new, or whose keys have changed.
    unsent: Option<BTreeSet<Place>>,
}

fn bytes_of(place: &Place, grant: &Grant) -> usize {
    RECORD_BYTES + 3 * place.1.heap_bytes() + grant.owner.heap_bytes()
}

impl Locks {
    /// How much the footprint grows if `owner` acquires the lock.
    pub(in crate::engine) fn growth(place: &Place, owner: &[u8]) -> usize {
        RECORD_BYTES + 3 * place.1.len() + owner.len()
    }

    pub(crate) fn footprint(&self) -> usize {
        // A session's set of locks takes a whole B-tree node.
        self.bytes
            + 64 * self.grants.len()
            + 448 * self.by_session.len()
            + 96 * self.unanswered.len()
    }

    /// Records that `owner` holds the lock, and returns the token. An owner that already holds the
    /// lock keeps its token.
    pub(crate) fn grant(
        &mut self,
        keyspace: &mut Keyspace,
        place: Place,
        owner: &[u8],
        holder: Option<Holder>,
    ) -> Result<u64, TooManyLocks> {
        let previous = self.remove(keyspace, &place).filter(|previous| *previous.owner == *owner);
        let token = match previous {
            Some(previous) => previous.token,
            None => self.next_token(keyspace.clock_ms()),
        };
        self.add(keyspace, place, Grant { owner: SmallBytes::new(owner), token, holder })?;
        Ok(token)
    }

    /// Records a lock that another shard has granted.
    pub(in crate::engine) fn adopt(
        &mut self,
        keyspace: &mut Keyspace,
        place: Place,
        owner: &[u8],
        token: u64,
    ) -> Result<(), TooManyLocks> {
        self.remove(keyspace, &place);
        self.add(keyspace, place, Grant { owner: SmallBytes::new(owner), token, holder: None })
    }

    fn add(
        &mut self,
        keyspace: &mut Keyspace,
        place: Place,
        grant: Grant,
    ) -> Result<(), TooManyLocks> {
        if self.bytes + bytes_of(&place, &grant) > LOCKS_BYTES_MAX {
            return Err(TooManyLocks);
        }
        self.last_token = self.last_token.max(grant.token);
        self.put(keyspace, place, grant);
        Ok(())
    }

    fn next_token(&self, clock_ms: Millis) -> u64 {
        clock_ms.saturating_mul(1000).max(self.last_token + 1)
    }

    fn put(&mut self, keyspace: &mut Keyspace, place: Place, grant: Grant) {
        self.bytes += bytes_of(&place, &grant);
        keyspace.begin_lock(place.0, &place.1);
        if let Some(Holder { session, on_close }) = grant.holder {
            if on_close {
                self.by_session.entry(session).or_default().insert(place.clone());
            } else {
                self.unanswered.insert(session, place.clone());
            }
        }
        self.note_unsent(keyspace, &place);
        self.grants.insert(place, grant);
    }

    #[inline]
    fn note_unsent(&mut self, keyspace: &mut Keyspace, place: &Place) {
        let Some(unsent) = &mut self.unsent else { return };
        match keyspace.migration_effects() {
            Some(effects) => {
                unsent.extend(effects.covers(place.0, &place.1).then(|| place.clone()))
            }
            None => self.unsent = None,
        }
    }

    /// Returns the grants that have changed since the last call. The first call starts to record.
    pub(in crate::engine) fn take_unsent(&mut self) -> BTreeSet<Place> {
        self.unsent.replace(BTreeSet::new()).unwrap_or_default()
    }

    /// Drops a grant without touching the key.
    pub(crate) fn remove(&mut self, keyspace: &mut Keyspace, place: &Place) -> Option<Grant> {
        let grant = self.grants.remove(place)?;
        self.bytes -= bytes_of(place, &grant);
        keyspace.end_lock(place.0, &place.1);
        if let Some(unsent) = &mut self.unsent {
            unsent.remove(place);
        }
        if let Some(Holder { session, on_close }) = grant.holder {
            if !on_close {
                self.unanswered.remove(&session);
            } else if let Some(places) = self.by_session.get_mut(&session) {
                places.remove(place);
                if places.is_empty() {
                    self.by_session.remove(&session);
                }
            }
        }
        Some(grant)
    }

    /// Called when the session sends another blocking command, which proves that it received the
    /// previous reply.
    pub(crate) fn note_answered(&mut self, session: SessionId) {
        if let Some(grant) =
            self.unanswered.remove(&session).and_then(|place| self.grants.get_mut(&place))
        {
            grant.holder = None;
        }
    }

    /// Drops the grant for a modified key, unless the key still holds the owner's name.
    pub(crate) fn review(&mut self, keyspace: &mut Keyspace, place: &Place) {
        let Some(grant) = self.grants.get(place) else { return };
        if is_owned(keyspace, place, &grant.owner) {
            // A target sees the single steps of a transaction, so it may have dropped its record.
            self.note_unsent(keyspace, place);
        } else {
            self.remove(keyspace, place);
        }
    }

    /// Drops the grants that end with a session, and returns those keys that still hold their
    /// owner's name. `has_reply` says whether the client received the reply to its last command.
    pub(crate) fn end_session(
        &mut self,
        keyspace: &mut Keyspace,
        session: SessionId,
        has_reply: bool,
    ) -> Vec<Place> {
        if has_reply {
            self.note_answered(session);
        }
        let mut places = self.by_session.get(&session).cloned().unwrap_or_default();
        places.extend(self.unanswered.get(&session).cloned());
        let is_held = |place: &Place| {
            let grant = self.remove(keyspace, place);
            grant.is_some_and(|grant| is_owned(keyspace, place, &grant.owner))
        };
        places.into_iter().filter(is_held).collect()
    }

    /// Drops a grant if it still belongs to this session, and returns whether the key still holds
    /// the owner's name. An owner that renewed the lock through another session keeps it.
    pub(crate) fn take_back(
        &mut self,
        keyspace: &mut Keyspace,
        place: &Place,
        session: SessionId,
    ) -> bool {
        let holder = self.grants.get(place).and_then(|grant| grant.holder);
        if holder.is_none_or(|holder| holder.session != session) {
            return false;
        }
        let grant = self.remove(keyspace, place);
        grant.is_some_and(|grant| is_owned(keyspace, place, &grant.owner))
    }

    pub(in crate::engine) fn keep_sessions(&mut self, stays: impl Fn(&SessionId) -> bool) {
        let Self { grants, by_session, unanswered, .. } = self;
        if by_session.keys().chain(unanswered.keys()).all(&stays) {
            return;
        }
        for grant in grants.values_mut() {
            grant.holder = grant.holder.filter(|holder| stays(&holder.session));
        }
        by_session.retain(|session, _| stays(session));
        unanswered.retain(|session, _| stays(session));
    }

    /// Gives the locks that end with one session to another.
    pub(in crate::engine) fn transfer(&mut self, from: SessionId, to: SessionId) {
        self.note_answered(from);
        for place in self.by_session.remove(&from).unwrap_or_default() {
            let holder = Some(Holder { session: to, on_close: true });
            self.grants.entry(place.clone()).and_modify(|grant| grant.holder = holder);
            self.by_session.entry(to).or_default().insert(place);
        }
    }

    /// All grants, ordered by database and key.
    pub(crate) fn grants(&self) -> &BTreeMap<Place, Grant> {
        &self.grants
    }

    /// The last token issued, or 0 for none.
    pub(crate) fn last_token(&self) -> u64 {
        self.last_token
    }

    /// Restores the token counter from a snapshot.
    pub(crate) fn set_last_token(&mut self, last_token: u64) {
        self.last_token = last_token;
    }

    /// Restores a grant from a snapshot. Returns false if it is invalid.
    #[must_use]
    pub(crate) fn restore(&mut self, keyspace: &mut Keyspace, place: Place, grant: Grant) -> bool {
        let is_single =
            |holder: Holder| holder.on_close || !self.unanswered.contains_key(&holder.session);
        let is_sound = grant.token <= self.last_token
            && !self.grants.contains_key(&place)
            && grant.holder.is_none_or(is_single);
        if is_sound {
            self.put(keyspace, place, grant);
        }
        is_sound
    }
}

/// Whether the key holds the name of this owner.
pub(crate) fn is_owned(keyspace: &Keyspace, (database, key): &Place, owner: &[u8]) -> bool {
    let value = keyspace.peek(*database, key).map(|entry| StringValue::read(entry.value));
    matches!(value, Some(Ok(name)) if name.equals(owner))
}
