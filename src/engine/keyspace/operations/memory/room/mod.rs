//! Makes room in a cache for [reservations](crate::engine::base::reservations).
//!
//! They lower only the *target* to which the leader evicts. The bound and the hard bound stay, so a
//! reservation never makes a write fail, and never forces an eviction.

use super::limit::Limit;
use crate::base::limits::REQUEST_HEADROOM_SHARE;
use crate::engine::base::pools::{Pool, Pools};
use crate::engine::base::reservations::{Readiness, Reservations};
use crate::engine::keyspace::Keyspace;

/// A cache keeps this share of its bound whatever is reserved, as a divisor.
const KEPT_SHARE: usize = 8;

impl Limit {
    /// Precondition: this is a cache, and its bound is up to date.
    pub(super) fn target_with_reservations(&self) -> usize {
        let next = self.reservations.first().map(|it| it.1).unwrap_or_default();
        // Requests that may never be complete get no more than one of a quarter and its copy.
        let waiting = self.reservations.waiting_bytes().min(self.bound / 2);
        let taken = waiting + (next.input + next.working) as usize;
        let below_bound = self.bound.saturating_sub(next.growth as usize);
        below_bound.min(self.capacity().saturating_sub(taken)).max(self.bound / KEPT_SHARE)
    }

    /// A smaller request stays within the slack, and within the budget of a transaction even if
    /// its undo log is charged twice its size.
    pub(super) fn unreserved_bytes_max(&self) -> usize {
        let headroom = match self.is_dense {
            true => self.ceiling.dense_headroom(self.hard_bound),
            false => self.ceiling.cache_headroom(self.hard_bound),
        };
        (headroom / REQUEST_HEADROOM_SHARE / 2).min(self.ceiling.cache_slack(self.bound) / 2)
    }

    /// The memory that the data and large requests share. With a low `maxmemory`, that is enough
    /// for their buffers without any eviction.
    fn capacity(&self) -> usize {
        let Self { ceiling, is_dense, .. } = self;
        let data = ceiling.cache_bytes(ceiling.deduction, None, *is_dense);
        let buffers = ceiling.bytes().map(|it| Pools::of(it).dense(*is_dense).size(Pool::Clients));
        data.min(ceiling.data_cap()).saturating_add(buffers.unwrap_or(0) as usize).max(self.bound)
    }
}

impl Keyspace {
    #[inline]
    pub(crate) fn reservations(&self) -> &Reservations {
        &self.account.limit.reservations
    }

    pub(crate) fn change_reservations(&mut self, change: impl FnOnce(&mut Reservations)) {
        change(&mut self.account.limit.reservations);
        self.account.limit.derive();
    }

    /// The size from which a request needs a reservation, if this is a cache that can make room.
    #[inline]
    pub(crate) fn large_request_bytes(&self) -> Option<usize> {
        self.account.limit.large_request_bytes.filter(|_| self.can_make_room())
    }

    /// Whether the data exceeds its bound, or takes memory that is reserved.
    #[inline]
    pub(crate) fn is_over_target(&self) -> bool {
        self.memory() > self.account.limit.target
    }

    /// The size below which a cache evicts for no request.
    pub(in crate::engine) fn kept_bytes(&self) -> usize {
        self.account.limit.bound / KEPT_SHARE
    }

    /// How far a cache may exceed its bound.
    fn slack(&self) -> usize {
        self.ceiling().cache_slack(self.account.limit.bound)
    }

    /// What the request whose turn it is could allocate now. The slack makes up for a low estimate.
    pub(in crate::engine) fn reserved_room(&self) -> usize {
        let first = self.reservations().first().filter(|_| self.can_make_room());
        first.map_or(0, |(_, next)| {
            let usable = self.account.limit.capacity().saturating_add(self.slack());
            let free = usable.saturating_sub(self.memory() + next.input as usize);
            free.min(next.working as usize + self.slack())
        })
    }

    /// The room of the request that is about to run. If a voter's report has overtaken it and
    /// lowered the bound, it keeps as much as any command may take while memory is short.
    pub(in crate::engine) fn redeemed_room(&self) -> usize {
        let Limit { ceiling, is_dense, .. } = &self.account.limit;
        let is_overtaken = ceiling.data_cap() != usize::MAX
            && !ceiling.is_any_voter_full()
            && self.readiness() == Readiness::Evicting;
        let most = self.pools().map_or(0, |it| it.dense(*is_dense).margin() as usize / 2);
        let first = self.reservations().first().filter(|_| is_overtaken);
        let kept = first.map_or(0, |(_, it)| (it.working as usize + self.slack()).min(most));
        self.reserved_room().max(kept)
    }

    pub(crate) fn readiness(&self) -> Readiness {
        let working = self.reservations().first().map_or(0, |it| it.1.working as usize);
        // Under a steady load of writes, the data never gets all the way down to the target.
        let excess = self.memory().saturating_sub(self.account.limit.target);
        if excess > self.slack() / 2 && self.can_make_room() && self.has_evictable_key() {
            Readiness::Evicting
        } else if self.reserved_room() > working {
            Readiness::Ready
        } else {
            Readiness::Short
        }
    }
}

#[cfg(test)]
mod tests;
