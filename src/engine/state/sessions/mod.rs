//! The remote sessions of other shards' plain clients, which outlive the node that hosts them.
//!
//! The entry node names each link and session, and both sides number a session's requests. The host
//! logs those numbers as [`Note`]s. Every node therefore knows which requests have run, and keeps
//! their [`receipts`], so that the entry node can move the session to any of them. The rules are S1
//! to S6 of the [specification](crate::shard::specification).

pub(crate) mod notes;
pub(crate) mod receipts;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use rkyv::{Archive, Deserialize, Serialize};

#[cfg(doc)]
use self::notes::Note;
use self::notes::{Address, Span};
use self::receipts::Receipts;
use crate::engine::base::skew::Skew;
use crate::engine::keyspace::{SessionId, digest_of};
use crate::numbers::{MemberId, Millis};

/// The footprint of a session or a link, with its indexes.
const RECORD_BYTES: usize = 224;

/// The grace period of a link whose opening is missing from the log.
const GRACE_MS: Millis = 10_000;

/// Invariant: `names` indexes exactly `sessions`, each of which has its link in `links`.
#[derive(Default)]
pub(crate) struct Sessions {
    links: BTreeMap<u64, Link>,
    sessions: BTreeMap<u64, Session>,
    names: BTreeMap<SessionId, u64>,
    /// The earliest deadline of any link.
    deadline_ms: Option<Millis>,
    /// Not replicated.
    pub(crate) receipts: Receipts,
}

#[derive(Archive, Serialize, Deserialize, Clone, Copy, Hash)]
pub(crate) struct Link {
    host: u64,
    /// How long its sessions wait to be taken over.
    grace_ms: Millis,
    /// A session up to this name may have run requests, even if it has no record.
    forgotten: u64,
    /// Its requests no longer run.
    is_fenced: bool,
    /// Its host logs no more requests, so the record is needed only until the deadline.
    is_closed: bool,
    deadline_ms: Option<Millis>,
}

#[derive(Archive, Serialize, Deserialize, Clone, Copy, Default, Hash)]
pub(crate) struct Session {
    link: u64,
    /// The parts of its [`SessionId`], under which it has locks, watches and a blocked command.
    host: u64,
    client: u64,
    /// The numbers of its last requests that have run, blocked, and moved it.
    last: u64,
    blocked: u64,
    adopted: u64,
}

/// What a takeover has found.
pub(crate) enum Adoption {
    /// The session had this id, and none of its requests after `last` has run.
    Moved {
        from: SessionId,
        last: u64,
    },
    /// It has logged nothing on its old link, unless an earlier attempt has moved it from there.
    Absent,
    Unknown,
}

impl Session {
    fn id(&self) -> SessionId {
        SessionId { member: MemberId(self.host), number: self.client }
    }
}

impl Sessions {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.links.is_empty()
    }

    #[inline]
    pub(crate) fn footprint(&self) -> usize {
        RECORD_BYTES * (self.links.len() + self.sessions.len())
    }

    #[inline]
    pub(crate) fn next_deadline(&self) -> Option<Millis> {
        self.deadline_ms
    }

    /// Whether this client is a session that can be taken over.
    #[inline]
    pub(crate) fn contains(&self, id: SessionId) -> bool {
        self.names.contains_key(&id)
    }

    /// The session's name, and the number of its last request that has blocked.
    pub(crate) fn blocked_request(&self, id: SessionId) -> Option<(u64, u64)> {
        self.names.get(&id).map(|name| (*name, self.sessions[name].blocked))
    }

    pub(crate) fn set_blocked(&mut self, name: u64, number: u64) {
        self.sessions.entry(name).and_modify(|it| it.blocked = number);
    }

    /// Adds a link, unless it exists or exceeds `quota`. Without `grace_ms`, it has been in use.
    pub(crate) fn open(
        &mut self,
        link: u64,
        host: MemberId,
        grace_ms: Option<Millis>,
        quota: usize,
    ) {
        // Links may exceed the quota a little, since sessions must be able to move to new ones.
        if self.footprint() < quota.saturating_add(quota / 8) {
            self.links.entry(link).or_insert(Link {
                host: host.0,
                grace_ms: grace_ms.unwrap_or(GRACE_MS),
                forgotten: if grace_ms.is_some() { 0 } else { u64::MAX },
                is_fenced: false,
                is_closed: false,
                deadline_ms: None,
            });
        }
    }

    /// Stops a link's requests, and starts its grace period.
    pub(crate) fn fence(&mut self, link: u64, is_closed: bool, now_ms: Millis) {
        let Some(link) = self.links.get_mut(&link) else { return };
        (link.is_fenced, link.is_closed) = (true, link.is_closed || is_closed);
        let deadline_ms = *link.deadline_ms.get_or_insert(now_ms.saturating_add(link.grace_ms));
        self.deadline_ms = Some(self.deadline_ms.unwrap_or(Millis::MAX).min(deadline_ms));
    }

    pub(crate) fn keep_members(&mut self, is_member: impl Fn(MemberId) -> bool, now_ms: Millis) {
        let gone = self.links.iter().filter(|(_, link)| !is_member(MemberId(link.host)));
        for link in Vec::from_iter(gone.map(|(link, _)| *link)) {
            self.fence(link, true, now_ms);
        }
    }

    /// Records requests that are about to run. Returns `None` if they must not, and otherwise
    /// whether their session has a record.
    #[inline]
    pub(crate) fn admit(&mut self, span: &Span, host: MemberId, quota: usize) -> Option<bool> {
        let Address { link, name, client } = span.address;
        let last = span.first.saturating_add(span.count.into()).saturating_sub(1);
        match self.links.get(&link) {
            Some(link) if link.is_fenced => return None,
            Some(_) => {}
            None => self.open(link, host, None, quota),
        }
        let has_room = self.footprint() < quota;
        match self.sessions.get_mut(&name) {
            Some(it) if (it.link, it.client) == (link, client) => {
                it.last = last;
                return Some(true);
            }
            Some(it) if span.first <= it.last.max(it.adopted) => return None,
            _ => {}
        }
        self.forget(name);
        let Some(record) = self.links.get_mut(&link) else { return Some(false) };
        match has_room {
            true => self.put(name, Session { link, host: host.0, client, last, ..<_>::default() }),
            false => record.forgotten = record.forgotten.max(name),
        }
        Some(has_room)
    }

    /// Moves a session that has sent its last requests over the link `from`. `number` is that of
    /// this request, so an attempt that its entry node has aborted cannot undo a later one.
    pub(crate) fn adopt(
        &mut self,
        to: Address,
        host: MemberId,
        from: u64,
        number: u64,
    ) -> Adoption {
        let (Address { link, name, client }, Some(old_link)) = (to, self.links.get(&from)) else {
            return Adoption::Unknown;
        };
        let Some(&old) = self.sessions.get(&name) else {
            return if name > old_link.forgotten { Adoption::Absent } else { Adoption::Unknown };
        };
        if number <= old.last.max(old.adopted)
            || self.links.get(&link).is_none_or(|it| it.is_fenced)
        {
            return Adoption::Unknown;
        }
        self.names.remove(&old.id());
        self.put(name, Session { link, host: host.0, client, adopted: number, ..old });
        Adoption::Moved { from: old.id(), last: old.last }
    }

    /// Removes a session, unless it has moved. `is_agreed` says that its entry node has ended it.
    pub(crate) fn end(&mut self, id: SessionId, is_agreed: bool) {
        match self.names.get(&id) {
            Some(&name) if is_agreed => _ = self.remove(name),
            Some(&name) => self.forget(name),
            None => {}
        }
    }

    /// Frees a session's receipts, unless it has moved.
    pub(crate) fn release(&mut self, id: SessionId) {
        self.names.get(&id).into_iter().for_each(|name| self.receipts.remove(*name));
    }

    /// Moves the grace periods along with a step of the clock.
    pub(crate) fn follow_step(&mut self, step: Skew) {
        let of_links = self.links.values_mut().map(|link| &mut link.deadline_ms);
        for at_ms in of_links.chain([&mut self.deadline_ms]).flatten() {
            *at_ms = step.translate(*at_ms);
        }
    }

    /// Removes and returns the sessions that nobody has taken over in time.
    pub(crate) fn expire(&mut self, now_ms: Millis) -> Vec<SessionId> {
        let is_due = |link: &Link| link.deadline_ms.is_some_and(|it| it <= now_ms);
        let due = self.sessions.iter().filter(|(_, it)| is_due(&self.links[&it.link]));
        let (names, ids): (Vec<u64>, Vec<_>) = due.map(|(name, it)| (*name, it.id())).unzip();
        names.into_iter().for_each(|name| self.forget(name));
        self.links
            .retain(|_, it| it.deadline_ms.take_if(|ms| *ms <= now_ms).is_none() || !it.is_closed);
        self.deadline_ms = self.links.values().filter_map(|it| it.deadline_ms).min();
        ids
    }

    fn put(&mut self, name: u64, session: Session) {
        self.end(session.id(), false);
        self.names.insert(session.id(), name);
        self.sessions.insert(name, session);
    }

    fn remove(&mut self, name: u64) -> Option<Session> {
        self.receipts.remove(name);
        self.sessions.remove(&name).inspect(|session| _ = self.names.remove(&session.id()))
    }

    /// Removes a session that its entry node may still ask about.
    fn forget(&mut self, name: u64) {
        if let Some(link) = self.remove(name).and_then(|it| self.links.get_mut(&it.link)) {
            link.forgotten = link.forgotten.max(name);
        }
    }

    /// 0 if there are none.
    pub(crate) fn digest(&self) -> u128 {
        if self.is_empty() { 0 } else { digest_of(&(&self.links, &self.sessions)) }
    }

    /// The replicated state, in the order in which it must be [restored](Self::restore).
    pub(crate) fn records(&self) -> impl Iterator<Item = Record> {
        let links = self.links.iter().map(|(name, it)| Record::Link(*name, *it));
        links.chain(self.sessions.iter().map(|(name, it)| Record::Session(*name, *it)))
    }

    /// Returns false if the record is invalid or a duplicate.
    pub(crate) fn restore(&mut self, record: Record) -> bool {
        match record {
            Record::Link(name, link) => {
                self.deadline_ms = self.deadline_ms.into_iter().chain(link.deadline_ms).min();
                self.links.insert(name, link).is_none()
            }
            Record::Session(name, session) => {
                self.links.contains_key(&session.link)
                    && self.names.insert(session.id(), name).is_none()
                    && self.sessions.insert(name, session).is_none()
            }
        }
    }
}

/// A link or a session in a snapshot, with its name.
#[derive(Archive, Serialize, Deserialize)]
pub(crate) enum Record {
    Link(u64, Link),
    Session(u64, Session),
}
