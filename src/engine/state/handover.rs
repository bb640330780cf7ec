//! Handovers: elements popped for blocked clients, remembered in case they must be put back.
//!
//! A push unblocks a client on all nodes, but only the client's own node can send the reply. If
//! that node finds the client disconnected, or definitely never learned of the push, `RAFT.RETURN`
//! puts the element back in its original position. Each handover is therefore remembered until the
//! session blocks again, subject to [`HANDED_OVER_MS`], [`HANDED_OVER_BYTES_MAX`] and a memory
//! quota. A forgotten handover counts as delivered.
//!
//! A lock granted to a blocked client is handled the same way: it is released.
//!
//! BLMOVE and XREADGROUP need no handover. Whatever happens to the client, a moved element is in
//! the destination list, and a stream entry stays pending in its group.
//!
//! An undelivered element is reported by its client's node. If that node is unreachable, the leader
//! does it, but only for entries that the node cannot have known were committed. A node that comes
//! back applies this decision before it replies, so no element is delivered twice. If a node loads
//! a snapshot and can no longer tell what happened to a blocked client, it replies that the outcome
//! is unknown.

use std::collections::BTreeMap;

use super::blocked::Waiter;
use crate::base::limits::{HANDED_OVER_BYTES_MAX, HANDED_OVER_MS};
use crate::engine::base::bytes::SmallBytes;
use crate::engine::base::skew::Skew;
use crate::engine::keyspace::{Place, SessionId};
use crate::engine::types::list::{End, List};
use crate::numbers::{MemberId, Millis};

/// What a blocked command popped, and from which key.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Taken {
    pub(crate) place: Place,
    pub(crate) elements: Elements,
}

/// Elements in the order in which they were popped.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Elements {
    /// From the front of a list.
    First(Vec<SmallBytes>),
    /// From the back of a list.
    Last(Vec<SmallBytes>),
    /// Sorted set members, with their scores as raw bits.
    Scored(Vec<(SmallBytes, u64)>),
    /// No elements: the client acquired the lock on this key.
    Lock,
}

/// Elements popped for one client.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Handover {
    /// The index of the log entry that unblocked the client.
    pub index: u64,
    pub at_ms: Millis,
    /// The client and its command, or `None` once the elements have been put back. The record is
    /// then kept in order to position elements that are put back later.
    pub(crate) waiter: Option<Waiter>,
    pub taken: Taken,
}

/// Invariant: each handover in `all` is indexed by either `by_session` or `returned`, and these
/// index nothing else.
#[derive(Clone, Debug, Default)]
pub struct Handovers {
    /// Ordered by when the elements were first popped.
    all: BTreeMap<u64, Handover>,
    next_number: u64,
    by_session: BTreeMap<SessionId, u64>,
    returned: BTreeMap<Place, Vec<u64>>,
    bytes: usize,
}

impl Elements {
    /// The next `count` elements at one end of a list.
    pub(crate) fn at_end(list: &List, end: End, count: usize) -> Self {
        match end {
            End::Left => Self::First(list.range(0, count).map(SmallBytes::new).collect()),
            End::Right => Self::Last(list.iter().rev().take(count).map(SmallBytes::new).collect()),
        }
    }

    fn begin_with(&self, others: &Self) -> bool {
        match (self, others) {
            (Self::First(elements), Self::First(others))
            | (Self::Last(elements), Self::Last(others)) => elements.starts_with(others),
            _ => false,
        }
    }

    fn bytes(&self) -> usize {
        match self {
            Self::First(elements) | Self::Last(elements) => {
                elements.iter().map(|element| size_of::<SmallBytes>() + element.len()).sum()
            }
            Self::Scored(members) => {
                members.iter().map(|(member, _)| size_of::<SmallBytes>() + 8 + member.len()).sum()
            }
            Self::Lock => 0,
        }
    }
}

impl Handover {
    /// The accounted size in bytes.
    pub fn bytes(&self) -> usize {
        let of_waiter = self.waiter.as_ref().map_or(0, Waiter::bytes);
        size_of::<Self>() + of_waiter + self.taken.place.1.len() + self.taken.elements.bytes()
    }
}

impl Handovers {
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Ordered by when the elements were first popped.
    pub fn all(&self) -> impl Iterator<Item = &Handover> {
        self.all.values()
    }

    /// Records a new handover. Elements that were put back and are now popped again keep their
    /// number, so they stay ahead of elements that were first popped after them.
    pub(crate) fn hand_over(&mut self, handover: Handover) {
        match self.returned_before(&handover.taken) {
            Some(number) => {
                self.remove(number);
                self.insert(number, handover);
            }
            None => self.add(handover),
        }
    }

    /// The number of the put-back handover whose elements `taken` starts with, if any.
    fn returned_before(&self, taken: &Taken) -> Option<u64> {
        let numbers = self.returned.get(&taken.place)?.iter().copied();
        numbers.filter(|it| taken.elements.begin_with(&self.all[it].taken.elements)).min()
    }

    /// Appends a handover.
    pub fn add(&mut self, handover: Handover) {
        let number = self.next_number;
        self.next_number += 1;
        self.insert(number, handover);
    }

    /// Inserts a handover, replacing the session's previous one.
    fn insert(&mut self, number: u64, handover: Handover) {
        match &handover.waiter {
            Some(waiter) => {
                let session = waiter.session;
                self.forget_session(session);
                self.by_session.insert(session, number);
            }
            None => self.returned.entry(handover.taken.place.clone()).or_default().push(number),
        }
        self.bytes += handover.bytes();
        self.all.insert(number, handover);
        self.shrink_to(usize::MAX);
    }

    pub(crate) fn footprint(&self) -> usize {
        self.bytes + 256 * self.all.len()
    }

    /// Forgets the oldest handovers until the rest fit.
    pub(in crate::engine) fn shrink_to(&mut self, footprint: usize) {
        while self.bytes > HANDED_OVER_BYTES_MAX || self.footprint() > footprint {
            let Some(oldest) = self.all.keys().next().copied() else { break };
            self.remove(oldest);
        }
    }

    /// Called when the session blocks again, which proves that it received its elements.
    pub(crate) fn forget_session(&mut self, session: SessionId) {
        if let Some(number) = self.by_session.get(&session).copied() {
            self.remove(number);
        }
    }

    /// Called when the session renews the lock at `place`, so that a late RAFT.RETURN cannot
    /// release it.
    pub(crate) fn forget_lock(&mut self, session: SessionId, place: &Place) {
        let number = self.by_session.get(&session);
        if number.is_some_and(|number| self.all[number].taken.place == *place) {
            self.forget_session(session);
        }
    }

    /// Called when a client blocks on `keys`: any elements put back there must be gone by now.
    #[inline]
    pub(crate) fn forget_returned(&mut self, database: u8, keys: &[SmallBytes]) {
        if self.returned.is_empty() {
            return;
        }
        for key in keys {
            for number in self.returned.remove(&(database, key.clone())).unwrap_or_default() {
                self.remove(number);
            }
        }
    }

    /// Forgets expired handovers, oldest number first. Elements that were popped again keep their
    /// number but have a newer time, so they delay the expiry of later handovers.
    #[inline]
    pub(crate) fn forget_old(&mut self, clock_ms: Millis) {
        while let Some((number, oldest)) = self.all.first_key_value()
            && oldest.at_ms.saturating_add(HANDED_OVER_MS) <= clock_ms
        {
            self.remove(*number);
        }
    }

    /// Moves the times along with a step of the clock.
    pub(super) fn follow_step(&mut self, step: Skew) {
        for handover in self.all.values_mut() {
            self.bytes -= handover.bytes();
            handover.at_ms = step.translate(handover.at_ms);
            handover.waiter.iter_mut().for_each(|waiter| waiter.follow_step(step));
            self.bytes += handover.bytes();
        }
    }

    /// Called when a database is flushed, so that no elements are put back into it.
    pub(crate) fn forget_database(&mut self, database: u8) {
        self.forget(|handover| handover.taken.place.0 == database);
    }

    /// Forgets all handovers, so that all elements count as delivered.
    pub(crate) fn forget_all(&mut self) {
        self.forget(|_| true);
    }

    fn forget(&mut self, is_meant: impl Fn(&Handover) -> bool) {
        let meant = self.all.iter().filter(|(_, handover)| is_meant(handover));
        let meant: Vec<u64> = meant.map(|(number, _)| *number).collect();
        for number in meant {
            self.remove(number);
        }
    }

    /// Called for SWAPDB, so that handovers follow their keys.
    pub(crate) fn swap_databases(&mut self, first: u8, second: u8) {
        if first == second || self.is_empty() {
            return;
        }
        let swapped = |place: &mut Place| match place.0 {
            database if database == first => place.0 = second,
            database if database == second => place.0 = first,
            _ => {}
        };
        self.all.values_mut().for_each(|handover| swapped(&mut handover.taken.place));
        let returned = std::mem::take(&mut self.returned).into_iter();
        self.returned = returned
            .map(|(mut place, numbers)| {
                swapped(&mut place);
                (place, numbers)
            })
            .collect();
    }

    fn remove(&mut self, number: u64) -> Option<Handover> {
        let handover = self.all.remove(&number)?;
        self.bytes -= handover.bytes();
        match &handover.waiter {
            Some(waiter) => _ = self.by_session.remove(&waiter.session),
            None => {
                let place = &handover.taken.place;
                if let Some(numbers) = self.returned.get_mut(place) {
                    numbers.retain(|other| *other != number);
                    if numbers.is_empty() {
                        self.returned.remove(place);
                    }
                }
            }
        }
        Some(handover)
    }

    /// The index of the log entry that last unblocked the session, if its elements may have to be
    /// put back.
    pub(crate) fn index_of(&self, session: SessionId) -> Option<u64> {
        Some(self.all.get(self.by_session.get(&session)?)?.index)
    }

    /// The number of the handover that log entry `index` made to the session.
    pub fn find(&self, session: SessionId, index: u64) -> Option<u64> {
        self.by_session.get(&session).copied().filter(|number| self.all[number].index == index)
    }

    /// The numbers of the handovers made to the member's clients by log entries after `index`.
    pub fn of_member_behind(&self, member: MemberId, index: u64) -> impl Iterator<Item = u64> {
        let first = SessionId { member, number: 0 };
        let sessions = self.by_session.range(first..=SessionId { member, number: u64::MAX });
        sessions.map(|(_, number)| *number).filter(move |number| self.all[number].index > index)
    }

    /// The member of the first session at or after `first` that has a handover.
    pub(in crate::engine) fn member_from(&self, first: SessionId) -> Option<MemberId> {
        self.by_session.range(first..).next().map(|(session, _)| session.member)
    }

    /// Cancels a handover so that its elements can be put back. Returns the client and the
    /// elements.
    pub(crate) fn take_back(&mut self, number: u64) -> Option<(Waiter, Taken)> {
        let mut handover = self.remove(number)?;
        let waiter = handover.waiter.take()?;
        let taken = handover.taken.clone();
        self.returned.entry(taken.place.clone()).or_default().push(number);
        self.bytes += handover.bytes();
        self.all.insert(number, handover);
        Some((waiter, taken))
    }

    /// Counts the put-back elements at this end of a list that were popped before handover
    /// `number`. That handover's elements must be inserted after them.
    pub(crate) fn count_before(&self, number: u64, place: &Place, end: End, list: &List) -> usize {
        let Some(numbers) = self.returned.get(place) else { return 0 };
        let earlier = numbers.iter().filter(|other| **other < number);
        let mut earlier: Vec<&SmallBytes> = earlier
            .flat_map(|other| match (&self.all[other].taken.elements, end) {
                (Elements::First(elements), End::Left) => elements.as_slice(),
                (Elements::Last(elements), End::Right) => elements.as_slice(),
                _ => &[],
            })
            .collect();
        let mut count = 0;
        while !earlier.is_empty() && count < list.len() {
            let position = if end == End::Left { count } else { list.len() - 1 - count };
            let there = list.get(position);
            let Some(found) = earlier.iter().position(|it| Some(&***it) == there) else { break };
            earlier.swap_remove(found);
            count += 1;
        }
        count
    }
}
