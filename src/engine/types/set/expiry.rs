//! Member TTLs, and a view of a set's live members at a given time.
//!
//! A compact set that gets its first member TTL is converted to a hash with empty values, which has
//! the same order and the same limits for its compact encoding. A large set already is one.
//! Deadlines, their order of expiry, the memory account and the undo steps are then those of hash
//! fields. As with the other encodings, the set never converts back.

use super::{Form, Iter, Large, Member, Set};
use crate::engine::base::deadline::StoredDeadline;
use crate::engine::types::hash::{Hash, HashEncoding, LivePositions};
use crate::numbers::Millis;

impl Set {
    /// The members as the fields of a hash, if the set has ever had a member TTL.
    #[inline]
    pub(crate) fn as_fields(&self) -> Option<&Hash> {
        match &self.form {
            Form::Large(large) if large.is_expiring => Some(&large.fields),
            _ => None,
        }
    }

    #[inline]
    pub(in crate::engine) fn as_fields_mut(&mut self) -> Option<&mut Hash> {
        let Form::Large(large) = &mut self.form else { return None };
        large.is_expiring.then_some(&mut large.fields)
    }

    /// Converts the set to the form that can hold member TTLs, keeping the order.
    pub(crate) fn make_expiring(&mut self) {
        match &mut self.form {
            Form::Large(large) => large.make_expiring(),
            Form::Compact(compact) => {
                let mut large = Box::new(Large::new(HashEncoding::Listpack));
                large.make_expiring();
                compact.iter().for_each(|member| _ = large.add(&member));
                self.form = Form::Large(large);
            }
        }
    }

    /// When the member expires, if ever.
    #[inline]
    pub fn deadline(&self, member: &[u8]) -> Option<Millis> {
        self.as_fields()?.deadline(member)
    }

    /// The earliest member deadline, or 0 if there is none.
    #[inline]
    pub(crate) fn first_deadline(&self) -> Millis {
        self.as_fields().map_or(0, Hash::first_deadline)
    }

    /// Sets or replaces the member's deadline. Does nothing and returns false if the member does
    /// not exist. Precondition: the deadline is not 0.
    #[cfg(test)]
    pub(crate) fn set_deadline(&mut self, member: &[u8], at_ms: Millis) -> bool {
        self.store_deadline(member, StoredDeadline::new(at_ms, false))
    }

    pub(in crate::engine) fn stored_deadline(&self, member: &[u8]) -> Option<StoredDeadline> {
        self.as_fields()?.stored_deadline(member)
    }

    /// Like [`Set::set_deadline`], for a deadline that may be absolute.
    pub(in crate::engine) fn store_deadline(
        &mut self,
        member: &[u8],
        deadline: StoredDeadline,
    ) -> bool {
        if self.as_fields().is_none() && self.contains(member) {
            self.make_expiring();
        }
        self.as_fields_mut().is_some_and(|fields| fields.store_deadline(member, deadline))
    }

    /// Clears the member's deadline and returns whether it had one.
    pub(crate) fn clear_deadline(&mut self, member: &[u8]) -> bool {
        self.as_fields_mut().is_some_and(|fields| fields.clear_deadline(member))
    }

    /// Adds the members of another set, with their deadlines.
    pub fn append(&mut self, other: &Self) {
        for member in other.iter() {
            self.add(&member);
            if let Some(deadline) = other.stored_deadline(&member) {
                self.store_deadline(&member, deadline);
            }
        }
    }

    /// The live members of the set at this time.
    #[inline]
    pub(crate) fn at_time(&self, clock_ms: Millis) -> View<'_> {
        let hides_some = (1..=clock_ms).contains(&self.first_deadline());
        View { set: self, due_ms: if hides_some { clock_ms } else { 0 } }
    }
}

/// The live members of a set at a given time. It is as fast as the set itself, unless an expired
/// member has not been removed yet.
#[derive(Clone, Copy)]
pub(crate) struct View<'a> {
    set: &'a Set,
    /// The clock if any members have expired, and otherwise 0.
    due_ms: Millis,
}

impl<'a> View<'a> {
    /// The whole set, including its expired members.
    pub(crate) fn stored(self) -> &'a Set {
        self.set
    }

    /// Whether the set has expired members that have not been removed yet.
    #[inline]
    pub(crate) fn hides_some(self) -> bool {
        self.due_ms != 0
    }

    #[inline]
    fn hides(self, member: &[u8]) -> bool {
        self.hides_some() && self.set.deadline(member).is_some_and(|at_ms| at_ms <= self.due_ms)
    }

    /// Prepares random access to the live members.
    pub(crate) fn live_positions(self) -> LivePositions {
        let fields = self.set.as_fields();
        fields.map(|fields| fields.at_time(self.due_ms).live_positions()).unwrap_or_default()
    }

    pub(crate) fn len(self) -> usize {
        match self.set.as_fields() {
            Some(fields) if self.hides_some() => fields.at_time(self.due_ms).len(),
            _ => self.set.len(),
        }
    }

    #[inline]
    pub(crate) fn contains(self, member: &[u8]) -> bool {
        self.set.contains(member) && !self.hides(member)
    }

    /// Equivalent to [`Self::contains`] with the integer's digits.
    pub(super) fn contains_integer(self, integer: i64) -> bool {
        match &self.set.form {
            Form::Compact(it) if let Some(is_found) = it.contains_integer(integer) => is_found,
            _ => self.contains(&Member::integer(integer)),
        }
    }

    /// All members in order.
    pub(crate) fn iter(self) -> impl Iterator<Item = Member<'a>> {
        self.shown(self.set.iter())
    }

    /// See [`Set::scan`].
    pub(crate) fn scan(self, cursor: u64, count: usize) -> (u64, impl Iterator<Item = Member<'a>>) {
        let (next, part) = self.set.scan(cursor, count);
        (next, self.shown(part))
    }

    fn shown(self, members: Iter<'a>) -> impl Iterator<Item = Member<'a>> {
        members.filter(move |member| !self.hides(member))
    }
}
