//! What happens when the data reaches its limit: keys are evicted, or growth is rejected.
//!
//! A keyspace with an eviction policy is a *cache*. Its *bound* is `maxmemory`, or less if the
//! voters cannot hold that much ([`Ceiling::cache_bytes`]). The leader chooses victims and
//! replicates its choice, so eviction lags behind the writes by a round trip. A cache absorbs that
//! lag in three stages, none of which rejects a write:
//!
//! 1. Above the bound, the leader evicts by the policy.
//! 2. As the data approaches the middle of the slack, the net roles let fewer writes be in flight
//!    ([`Keyspace::write_room`]).
//! 3. Above the *hard bound*, which is the bound plus the slack, a log entry may not add to the
//!    data: every node evicts as much as the entry adds ([`Keyspace::force_evictions`]). This stops
//!    what backpressure cannot, such as short requests that create large values.
//!
//! A cache rejects writes only if it has no key left that it may evict, if its protected databases
//! alone exceed the bound, or if eviction has failed to keep a voter within its memory limit.

use crate::base::limits::{
    EVICT_AHEAD_BYTES_MAX, EVICT_AHEAD_SHARE, EVICTION_SLACK_BYTES, EVICTION_SLACK_SHARE,
};
use crate::engine::base::ceiling::Ceiling;
use crate::engine::base::error::CommandError;
use crate::engine::base::pools::{Kind, Pools};
use crate::engine::base::reservations::Reservations;
use crate::engine::base::settings::{DatabaseRules, Policy};
use crate::engine::keyspace::Keyspace;

/// A size that is not limited.
const UNLIMITED: usize = usize::MAX;

pub(super) struct Limit {
    maxmemory: usize,
    policy: Policy,
    pub(super) rules: DatabaseRules,
    pub(super) ceiling: Ceiling,
    pub(super) reservations: Reservations,
    /// The following fields are derived from those above.
    pub(super) bound: usize,
    /// Eviction starts above this size: the bound, less what is reserved.
    pub(super) target: usize,
    pub(super) large_request_bytes: Option<usize>,
    /// Eviction stops at this size.
    low_watermark: usize,
    pub(super) hard_bound: usize,
    full_bytes: usize,
    /// Below this size, growth is never rejected.
    checked_bytes: usize,
    /// The bound of a cache while no voter is under memory pressure.
    planned_bound: usize,
    pub(super) is_dense: bool,
}

impl Default for Limit {
    fn default() -> Self {
        Self {
            maxmemory: UNLIMITED,
            policy: Policy::Noeviction,
            rules: DatabaseRules::default(),
            ceiling: Ceiling::default(),
            reservations: Reservations::default(),
            bound: UNLIMITED,
            target: UNLIMITED,
            large_request_bytes: None,
            low_watermark: UNLIMITED,
            hard_bound: UNLIMITED,
            full_bytes: UNLIMITED,
            checked_bytes: UNLIMITED,
            planned_bound: UNLIMITED,
            is_dense: false,
        }
    }
}

impl Limit {
    /// A `maxmemory` of 0 means unset.
    pub(crate) fn configure(&mut self, maxmemory: usize, policy: Policy) {
        self.maxmemory = if maxmemory == 0 { UNLIMITED } else { maxmemory };
        self.policy = policy;
        self.derive();
    }

    #[inline]
    pub(crate) fn low_watermark(&self) -> usize {
        self.low_watermark
    }

    fn maxmemory(&self) -> Option<usize> {
        (self.maxmemory != UNLIMITED).then_some(self.maxmemory)
    }

    #[inline]
    fn is_cache(&self) -> bool {
        self.policy != Policy::Noeviction
    }

    pub(super) fn derive(&mut self) {
        let Self { maxmemory, ref ceiling, .. } = *self;
        let [planned, whole] = [ceiling.deduction, 0]
            .map(|deduction| ceiling.cache_bytes(deduction, self.maxmemory(), true));
        self.planned_bound = if self.is_cache() { planned } else { UNLIMITED };
        let needs_room = |pools: Pools| pools.dense(true).cache().min(whole as u64) > pools.cache();
        self.is_dense = (self.is_cache() || maxmemory == whole)
            && ceiling.bytes().map(Pools::of).is_some_and(needs_room);
        (self.bound, self.hard_bound) = if self.is_cache() {
            let bound = planned.min(ceiling.data_cap());
            // Metadata does not lower the hard bound, because reads with a lease must be able to
            // tell whether pending entries will force evictions.
            let whole = whole.min(ceiling.data_cap());
            (bound, whole.saturating_add(ceiling.cache_slack(whole)))
        } else {
            (maxmemory, UNLIMITED)
        };
        self.large_request_bytes = self.is_cache().then(|| self.unreserved_bytes_max());
        self.target = if self.is_cache() { self.target_with_reservations() } else { self.bound };
        self.low_watermark =
            if self.is_cache() { low_watermark_of(self.target) } else { maxmemory };
        self.full_bytes = if self.is_cache() { planned } else { ceiling.store_bytes() };
        let limits = self.rules.limits().iter().map(|(_, bytes)| *bytes);
        self.checked_bytes = match ceiling.is_any_voter_short() {
            true => 0,
            false => limits.fold(maxmemory.min(self.full_bytes), usize::min),
        };
    }
}

/// The size at which an eviction that has started above `bound` stops.
pub(super) fn low_watermark_of(bound: usize) -> usize {
    bound - (bound / EVICT_AHEAD_SHARE).min(EVICT_AHEAD_BYTES_MAX)
}

/// The usable part of a quota while growth is refused, as a divisor. It is not zero, because
/// clients block, watch keys and load scripts in order to free memory.
const FULL_SHARE: usize = 4;

impl Keyspace {
    /// The division of the ceiling, if the cluster has one.
    #[inline]
    pub(in crate::engine) fn pools(&self) -> Option<Pools> {
        self.ceiling().bytes().map(Pools::of)
    }

    pub(in crate::engine) fn quota(&self, kind: Kind) -> usize {
        self.pools().map_or(usize::MAX, |pools| pools.quota(kind))
    }

    /// The footprint up to which a kind may grow now.
    pub(in crate::engine) fn usable_quota(&self, kind: Kind) -> usize {
        self.usable_part(self.quota(kind))
    }

    /// The footprint up to which blocked clients may grow now by one with this footprint.
    pub(in crate::engine) fn usable_blocked_quota(&self, added: usize) -> usize {
        let Some(quota) = self.pools().map(|it| it.blocked_quota(added)) else {
            return self.usable_quota(Kind::Blocked);
        };
        // `maxmemory` may stop the data long before the voters are full.
        let has_room = self.memory() < self.full_bytes() && !self.ceiling().is_any_voter_short();
        if has_room { quota } else { self.usable_part(quota) }
    }

    fn usable_part(&self, quota: usize) -> usize {
        quota / if self.rejects_growth() { FULL_SHARE } else { 1 }
    }

    #[inline]
    pub(crate) fn ceiling(&self) -> &Ceiling {
        &self.account.limit.ceiling
    }

    pub(crate) fn set_ceiling(&mut self, mut ceiling: Ceiling) {
        ceiling.deduction = self.ceiling().deduction;
        self.account.limit.ceiling = ceiling;
        self.account.limit.derive();
    }

    /// Sets the memory that metadata takes from the data.
    #[inline]
    pub(in crate::engine) fn set_deduction(&mut self, bytes: usize) {
        if std::mem::replace(&mut self.account.limit.ceiling.deduction, bytes) != bytes {
            self.account.limit.derive();
        }
    }

    /// Like [`Self::growth_refusal`], for growth by a command that Redis allows above `maxmemory`.
    #[cold]
    pub(in crate::engine) fn refusal_beyond_grace(&self) -> Option<CommandError> {
        let (grace, ceiling) = (self.pools()?.grace(), self.ceiling());
        let bytes_max = self.account.limit.maxmemory.min(self.full_bytes()) + grace;
        self.growth_refusal().filter(|_| self.memory() > bytes_max || ceiling.is_any_voter_short())
    }

    /// Whether the voters can hold the little that workers add while they empty a stream.
    pub(in crate::engine) fn has_room_to_drain(&self) -> bool {
        let excess = self.memory().saturating_sub(self.ceiling().data_bytes_max());
        self.pools().is_none_or(|pools| excess <= 2 * pools.grace())
    }

    #[inline]
    pub(crate) fn maxmemory(&self) -> Option<usize> {
        self.account.limit.maxmemory()
    }

    /// The size above which keys are evicted, or without an eviction policy, `maxmemory`.
    #[inline]
    pub(crate) fn bound(&self) -> Option<usize> {
        Some(self.account.limit.bound).filter(|bound| *bound != UNLIMITED)
    }

    /// The size above which the ceiling rejects growth, unless a key can be evicted.
    #[inline]
    pub(in crate::engine) fn full_bytes(&self) -> usize {
        self.account.limit.full_bytes
    }

    /// The bound of a cache while no voter is under memory pressure.
    pub(crate) fn planned_bound(&self) -> Option<usize> {
        Some(self.account.limit.planned_bound).filter(|bound| *bound != UNLIMITED)
    }

    /// Whether the bound of the data needs, and allows, a [dense](Pools::dense) division of memory.
    #[inline]
    pub(crate) fn is_dense(&self) -> bool {
        self.account.limit.is_dense
    }

    /// The size above which a log entry may not add to a cache. Unlimited for any other keyspace.
    #[inline]
    pub(in crate::engine) fn hard_bound(&self) -> usize {
        self.account.limit.hard_bound
    }

    /// Whether the [bound](Self::bound) is exceeded.
    #[inline]
    pub(crate) fn is_over_limit(&self) -> bool {
        self.memory() > self.account.limit.bound
    }

    /// The number of bytes by which the [bound](Self::bound) is exceeded.
    #[cfg(test)]
    pub(crate) fn excess(&self) -> usize {
        self.memory().saturating_sub(self.account.limit.bound)
    }

    /// How many bytes of victims the leader should choose.
    pub(crate) fn eviction_goal(&self) -> usize {
        self.memory().saturating_sub(self.account.limit.low_watermark)
    }

    /// The policy for evicting keys above the bound, or `None` if keys are not evicted.
    pub(in crate::engine::keyspace) fn eviction_policy(&self) -> Option<Policy> {
        let Limit { policy, bound, .. } = self.account.limit;
        let is_limited = bound != UNLIMITED || self.has_database_limits();
        (policy != Policy::Noeviction && is_limited).then_some(policy)
    }

    /// The number of keys in a database that the policy covers, including locks.
    pub(crate) fn candidates(&self, database: u8) -> usize {
        match self.account.limit.policy {
            Policy::Noeviction => 0,
            _ if self.database_rules().protects(database) => 0,
            policy if policy.is_volatile() => self.volatile_len(database),
            _ => self.len(database),
        }
    }

    pub(in crate::engine::keyspace) fn candidate_count(&self) -> usize {
        self.numbers().map(|database| self.candidates(database)).sum()
    }

    fn has_more_candidates_than(&self, count: usize) -> bool {
        let mut total = 0;
        self.numbers().any(|database| {
            total += self.candidates(database);
            total > count
        })
    }

    /// The candidates that are being migrated here.
    pub(super) fn incoming_candidates(&self, database: u8) -> usize {
        let Some(incoming) = self.migration.incoming_counts().get(usize::from(database)) else {
            return 0;
        };
        match self.account.limit.policy {
            _ if self.database_rules().protects(database) => 0,
            policy if policy.is_volatile() => incoming.volatile,
            _ => incoming.keys,
        }
    }

    /// Whether the policy covers a key that is neither a lock nor being migrated here.
    pub(crate) fn has_evictable_key(&self) -> bool {
        let receiving = self.numbers().take(self.migration.incoming_counts().len());
        let incoming: usize = receiving.map(|it| self.incoming_candidates(it)).sum();
        self.has_more_candidates_than(self.unprotected_lock_count() + incoming)
    }

    /// Protected data must not grow into the slack, since no eviction would take that back.
    fn can_evict_to_bound(&self) -> bool {
        self.has_evictable_key() && self.protected_bytes() <= self.account.limit.bound
    }

    /// Whether this is a cache that has room for a write or can evict to make room.
    #[inline]
    pub(crate) fn can_make_room(&self) -> bool {
        self.account.limit.is_cache()
            && !self.imports
            && (!self.is_over_limit() || self.can_evict_to_bound())
    }

    /// How many more bytes may be written before writers must wait for eviction. `None` if they
    /// never have to.
    pub(crate) fn write_room(&self) -> Option<usize> {
        let (bound, target) = (self.bound()?, self.account.limit.target);
        let reserved = if target < bound && self.has_evictable_key() { bound - target } else { 0 };
        let soft_bound = bound.midpoint(self.hard_bound()) - reserved;
        let room = || soft_bound.saturating_sub(self.memory()).min(self.database_write_room());
        self.can_make_room().then(room)
    }

    /// Whether commands that may allocate are rejected because `maxmemory` is exceeded.
    #[inline]
    pub(crate) fn denies_growth(&self) -> bool {
        self.memory() > self.account.limit.maxmemory && self.denies_growth_now()
    }

    fn denies_growth_now(&self) -> bool {
        let limit = &self.account.limit;
        if self.memory() - limit.maxmemory <= self.tolerated_bytes() {
            return false;
        }
        if limit.is_cache() && !self.imports {
            return !self.can_evict_to_bound();
        }
        // Nothing but rejection stops writes that outrun eviction here.
        let slack = EVICTION_SLACK_BYTES.saturating_add(limit.maxmemory / EVICTION_SLACK_SHARE);
        !self.has_more_candidates_than(0) || self.memory() - limit.maxmemory > slack
    }

    /// Whether commands that may allocate are rejected, because of `maxmemory` or the ceiling.
    #[inline]
    pub(crate) fn rejects_growth(&self) -> bool {
        self.memory() >= self.account.limit.checked_bytes && self.growth_refusal().is_some()
    }

    /// Whether any commands may currently be rejected.
    #[inline]
    pub(crate) fn refuses_some(&self) -> bool {
        self.account.read_only
            || self.memory() >= self.account.limit.checked_bytes
                && (self.has_database_limits() || self.growth_refusal().is_some())
    }

    /// The error for commands that may allocate, if they are being rejected.
    pub(in crate::engine) fn growth_refusal(&self) -> Option<CommandError> {
        if self.denies_growth() {
            return Some(CommandError::OutOfMemory);
        }
        let is_short = self.ceiling().is_any_voter_short();
        let is_at_ceiling = match self.can_make_room() {
            true => is_short && self.ceiling().is_any_voter_full(),
            false => is_short || self.memory() > self.full_bytes(),
        };
        is_at_ceiling.then_some(CommandError::AtCeiling)
    }
}

#[cfg(test)]
mod tests;
