//! Databases that are protected from eviction, or have their own limit.
//!
//! A database above its limit loses the keys that the leader chooses, and is *full* if it has none
//! to lose. Its limit never forces evictions, because reads with a lease predict those from the
//! hard bound of the whole keyspace.

use super::limit::low_watermark_of;
use crate::engine::base::settings::DatabaseRules;
use crate::engine::keyspace::{DatabaseStats, Keyspace, Shortage};

impl Keyspace {
    #[inline]
    pub(crate) fn database_rules(&self) -> &DatabaseRules {
        &self.account.limit.rules
    }

    #[inline]
    pub(crate) fn has_database_limits(&self) -> bool {
        !self.database_rules().limits().is_empty()
    }

    /// A database's share of [`Keyspace::memory`]; 0 if it does not exist.
    pub(crate) fn memory_in(&self, database: u8) -> usize {
        let Some(home) = self.databases.get(usize::from(database)) else { return 0 };
        let mut size = home.size;
        if let Some((_, position)) = self.account.open.filter(|open| open.0 == database) {
            size += self.size_at(database, position);
        }
        size
    }

    #[inline]
    pub(crate) fn protected_bytes(&self) -> usize {
        self.database_rules().protected().iter().map(|it| self.memory_in(*it)).sum()
    }

    #[inline]
    pub(in crate::engine::keyspace) fn unprotected_lock_count(&self) -> usize {
        let protected = self.database_rules().protected().iter();
        self.lock_count() - protected.map(|it| self.interest.lock_count_in(*it)).sum::<usize>()
    }

    fn can_evict_in(&self, database: u8) -> bool {
        let incoming = self.incoming_candidates(database);
        self.has_database(database)
            && !self.imports
            && self.candidates(database) > self.interest.lock_count_in(database) + incoming
    }

    /// Whether a database is above its own limit, and has no key to evict.
    #[inline]
    pub(in crate::engine) fn is_database_full(&self, database: u8) -> bool {
        let is_over =
            |limit| self.memory_in(database).saturating_sub(limit) > self.tolerated_bytes();
        self.database_rules().limit(database).is_some_and(is_over) && !self.can_evict_in(database)
    }

    /// The bytes by which a database exceeds the low watermark of its own limit.
    pub(super) fn eviction_goal_in(&self, database: u8) -> usize {
        let limit = self.database_rules().limit(database);
        limit.map_or(0, |limit| self.memory_in(database).saturating_sub(low_watermark_of(limit)))
    }

    /// The limits that eviction can enforce.
    #[inline]
    fn evicting_limits(&self) -> impl Iterator<Item = (u8, usize)> {
        self.database_rules().limits().iter().copied().filter(|it| self.can_evict_in(it.0))
    }

    /// The least [write room](Self::write_room) that a database has under its own limit.
    #[inline]
    pub(super) fn database_write_room(&self) -> usize {
        let room = |(database, limit): (u8, usize)| {
            (limit + self.ceiling().cache_slack(limit) / 2).saturating_sub(self.memory_in(database))
        };
        self.evicting_limits().map(room).min().unwrap_or(usize::MAX)
    }

    /// The least room under any limit before keys are evicted or writes refused.
    pub(crate) fn free_bytes(&self) -> usize {
        let limits = self.database_rules().limits().iter();
        let rooms = limits.map(|(database, limit)| limit.saturating_sub(self.memory_in(*database)));
        rooms.fold(self.capacity().saturating_sub(self.memory()), usize::min)
    }

    /// The least room before writes are refused, among the limits that data which cannot be evicted
    /// has filled to three quarters. If nothing can be evicted, the overall limit always counts.
    pub(crate) fn store_room(&self) -> Option<usize> {
        if !self.has_evictable_key() {
            return Some(self.free_bytes());
        }
        let limits = self.database_rules().limits().iter().filter(|it| !self.can_evict_in(it.0));
        let overall = (self.protected_bytes(), self.capacity());
        let all = limits.map(|it| (self.memory_in(it.0), it.1)).chain([overall]);
        let filled = all.filter(|(bytes, limit)| *bytes > limit / 4 * 3);
        filled.map(|(bytes, limit)| limit.saturating_sub(bytes)).min()
    }

    /// The databases whose writers need the [room of a store](Self::store_room), and can get more
    /// by compression. Each has the bit of its number modulo 64.
    pub(crate) fn compressing_stores(&self) -> u64 {
        if !(self.compresses_values() && self.has_stored_forms() && self.store_room().is_some()) {
            return 0;
        }
        let stores = self.numbers().filter(|it| !self.can_evict_in(*it));
        stores.fold(0, |bits, database| bits | 1 << (database % 64))
    }

    /// Where the leader should evict next. Other databases do not pay for one that is above its own
    /// limit.
    pub(crate) fn largest_shortage(&self) -> Option<Shortage> {
        let exceeded = || {
            let all = self.evicting_limits().filter(|(it, limit)| self.memory_in(*it) > *limit);
            all.map(|(it, _)| Shortage { database: Some(it), bytes: self.eviction_goal_in(it) })
        };
        let overall = (self.is_over_target() && self.has_evictable_key()).then(|| {
            let bytes = self.eviction_goal().saturating_sub(exceeded().map(|it| it.bytes).sum());
            Shortage { database: None, bytes }
        });
        exceeded().chain(overall).max_by_key(|it| it.bytes)
    }

    pub(crate) fn database_stats(&self, database: u8) -> DatabaseStats {
        DatabaseStats {
            bytes: self.memory_in(database),
            unevictable_bytes: self.unevictable_bytes_in(database),
            limit: self.database_rules().limit(database),
            is_protected: self.database_rules().protects(database),
            is_full: self.is_database_full(database),
            ..self.counters.stats_of(database)
        }
    }
}

#[cfg(test)]
mod tests;
