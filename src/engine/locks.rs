//! The records of the locks that LOCK has granted.
//!
//! The key of a lock is an ordinary string, the name of its owner, with the lease as its time to
//! live. So every other command sees an ordinary key, and a lock is free when its key is gone. The
//! token is beside the keys, in a record of the place. A copy of the key has no record, and gets a
//! token of its own if its owner locks it.
//!
//! A record goes when its key is gone or has another string. That is looked at behind each command
//! that has changed the key, as for clients that wait for it.
//!
//! A token is the time of the log in microseconds, and at least one more than the last token. It is
//! not the index of the entry, since one entry can grant a lock several times, and since the index
//! begins anew with a new cluster.

use std::collections::{BTreeMap, BTreeSet};

use super::bytes::SmallBytes;
use super::keyspace::{Keyspace, Place, SessionId};
use super::types::string::{Digits, StringValue};
use super::value::Kind;
use crate::limits::LOCKS_BYTES_MAX;
use crate::numbers::{MemberId, Millis};

/// The record of a granted lock.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Grant {
    pub owner: SmallBytes,
    pub token: u64,
    pub holder: Option<Holder>,
}

/// The client of a granted lock, as long as its end may free the lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Holder {
    pub session: SessionId,
    /// The lock ends with the session. Otherwise it does so only if the session ends before the
    /// client has the reply.
    pub on_close: bool,
}

/// What a record takes beside its strings, in this module and among the keys that matter to
/// clients.
const RECORD_BYTES: usize = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("ERR too many locks")]
pub struct TooManyLocks;

/// Invariant: `by_session` and `unanswered` have the places of the grants with a holder, and no
/// others.
#[derive(Debug, Default)]
pub struct Locks {
    grants: BTreeMap<Place, Grant>,
    /// The locks that end with their sessions.
    by_session: BTreeMap<SessionId, BTreeSet<Place>>,
    /// The lock of the last command of a session, if that could wait.
    unanswered: BTreeMap<SessionId, Place>,
    last_token: u64,
    bytes: usize,
}

fn bytes_of(place: &Place, grant: &Grant) -> usize {
    RECORD_BYTES + 3 * place.1.heap_bytes() + grant.owner.heap_bytes()
}

impl Locks {
    /// Notes that `owner` has the lock, and returns the token. An owner that has the lock already
    /// keeps its token.
    pub fn grant(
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
        let grant = Grant { owner: SmallBytes::new(owner), token, holder };
        if self.bytes + bytes_of(&place, &grant) > LOCKS_BYTES_MAX {
            return Err(TooManyLocks);
        }
        self.last_token = self.last_token.max(token);
        self.put(keyspace, place, grant);
        Ok(token)
    }

    fn next_token(&self, clock_ms: Millis) -> u64 {
        clock_ms.saturating_mul(1000).max(self.last_token + 1)
    }

    fn put(&mut self, keyspace: &mut Keyspace, place: Place, grant: Grant) {
        self.bytes += bytes_of(&place, &grant);
        keyspace.begin_waiting(place.0, &place.1);
        if let Some(Holder { session, on_close }) = grant.holder {
            if on_close {
                self.by_session.entry(session).or_default().insert(place.clone());
            } else {
                self.unanswered.insert(session, place.clone());
            }
        }
        self.grants.insert(place, grant);
    }

    /// Forgets a grant. The key stays as it is.
    pub fn remove(&mut self, keyspace: &mut Keyspace, place: &Place) -> Option<Grant> {
        let grant = self.grants.remove(place)?;
        self.bytes -= bytes_of(place, &grant);
        keyspace.end_waiting(place.0, &place.1);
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

    /// The session has sent another command that could wait, and so has the reply to the last one.
    pub fn note_answered(&mut self, session: SessionId) {
        if let Some(grant) =
            self.unanswered.remove(&session).and_then(|place| self.grants.get_mut(&place))
        {
            grant.holder = None;
        }
    }

    /// Forgets the grant of a changed key, unless the key still names the owner.
    pub fn review(&mut self, keyspace: &mut Keyspace, place: &Place) {
        if let Some(grant) = self.grants.get(place)
            && !is_owned(keyspace, place, &grant.owner)
        {
            self.remove(keyspace, place);
        }
    }

    /// Forgets the grants that end with a session, and returns the places whose keys still name
    /// their owners. `has_reply`: the client has the reply to its last command.
    pub fn end_session(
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

    /// Forgets the grant of a lock if it is still that of this session, and returns whether the key
    /// still names the owner. An owner that has renewed the lock through another session keeps it.
    pub fn take_back(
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

    /// Lets the locks of sessions whose members are not in the cluster last as long as their
    /// leases. Such a client may still believe that it has the lock.
    pub fn keep_members(&mut self, is_member: impl Fn(MemberId) -> bool) {
        let stays = |session: &SessionId| is_member(session.member);
        let Self { grants, by_session, unanswered, .. } = self;
        if by_session.keys().chain(unanswered.keys()).all(stays) {
            return;
        }
        for grant in grants.values_mut() {
            grant.holder = grant.holder.filter(|holder| stays(&holder.session));
        }
        by_session.retain(|session, _| stays(session));
        unanswered.retain(|session, _| stays(session));
    }

    /// All grants, in the order of their places.
    pub fn grants(&self) -> &BTreeMap<Place, Grant> {
        &self.grants
    }

    /// The last token that was given. 0: none.
    pub fn last_token(&self) -> u64 {
        self.last_token
    }

    /// Goes on counting tokens as another node does.
    pub fn set_last_token(&mut self, last_token: u64) {
        self.last_token = last_token;
    }

    /// Adds a grant as another node has it. Returns false if that cannot be.
    #[must_use]
    pub fn restore(&mut self, keyspace: &mut Keyspace, place: Place, grant: Grant) -> bool {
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
pub fn is_owned(keyspace: &Keyspace, (database, key): &Place, owner: &[u8]) -> bool {
    let value = keyspace.peek(*database, key).map(|entry| StringValue::of(&entry.value));
    matches!(value, Some(Ok(name)) if name.as_bytes(&mut Digits::default()) == owner)
}
