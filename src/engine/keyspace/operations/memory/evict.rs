//! Removes evicted keys: those that the leader chose, and as a last resort, arbitrary ones.

use crate::base::random::Random;
use crate::engine::base::bytes::SmallBytes;
use crate::engine::base::event::EventClasses;
use crate::engine::base::settings::Policy;
use crate::engine::keyspace::{Keyspace, Position};

/// Keys that one call of [`Keyspace::force_evictions`] removes at most, which bounds the events
/// that are buffered. Finding the first one takes about as long as removing that many.
const FORCED_PER_STEP: usize = 128;

/// Whether a forced eviction must leave the key with this hash and footprint.
type IsSpared<'a> = &'a dyn Fn(u64, usize) -> bool;

impl Keyspace {
    /// The size of the keys that the policy covers. A volatile policy visits all keys for that.
    pub(in crate::engine) fn evictable_bytes(&self) -> usize {
        let of_database = |database: u8| match self.candidates(database) {
            0 => 0,
            count if count == self.len(database) => self.memory_in(database),
            _ => {
                let entries = self.databases[database].table.iter();
                entries.filter(|it| it.deadline_ms != 0).map(|it| it.footprint()).sum()
            }
        };
        self.numbers().map(of_database).sum()
    }

    /// Whether the leader's victims in this database are still needed and allowed.
    #[inline]
    pub(in crate::engine) fn needs_victims(&self, database: u8) -> bool {
        (self.memory() > self.account.limit.low_watermark() || self.eviction_goal_in(database) > 0)
            && !self.database_rules().protects(database)
    }

    /// Evicts a key that the leader chose as of log entry `index`, if memory is still needed, the
    /// policy still allows it, and the key has not been modified since. Returns whether it was
    /// evicted.
    pub(crate) fn evict(&mut self, database: u8, key: &[u8], index: u64) -> bool {
        let Some(policy) = self.eviction_policy().filter(|_| self.needs_victims(database)) else {
            return false;
        };
        let (hash, table) = (self.hash(key), &self.databases[database].table);
        let Some(position) = table.position(hash, key) else { return false };
        let entry = table.at(position);
        self.is_live(entry)
            && entry.version() <= index
            && (!policy.is_volatile() || entry.deadline_ms != 0)
            && !self.is_lock(database, key)
            && !self.is_incoming(database, key)
            && self.remove_evicted(database, (hash, key), position)
    }

    /// Returns false if the key had expired, in which case it is removed as an expired key.
    fn remove_evicted(&mut self, database: u8, (hash, key): (u64, &[u8]), at: Position) -> bool {
        let Some(position) = self.keep_live(database, hash, at, key) else { return false };
        let before = self.memory();
        self.remove_at(database, hash, position);
        self.count_eviction(database, before.saturating_sub(self.memory()));
        self.notify(EventClasses::EVICTED, "evicted", database, key);
        true
    }

    /// Evicts some keys without the leader, unless the data is within `bytes_max`. Returns how many
    /// it removed.
    ///
    /// Usage data and table layouts differ between nodes, so the victims are the keys that follow a
    /// pseudo-random position in hash order.
    pub(in crate::engine) fn force_evictions(
        &mut self,
        bytes_max: usize,
        is_spared: IsSpared<'_>,
    ) -> usize {
        let is_needed = |keyspace: &Self| keyspace.memory() > bytes_max;
        let Some(policy) = self.eviction_policy() else { return 0 };
        if !is_needed(self) || self.imports || !self.has_evictable_key() {
            return 0;
        }
        let mut random = Random::new(self.version.rotate_left(32) ^ self.memory() as u64);
        let (first, start) = (self.random_database(&mut random), random.next());
        let ranges = std::iter::once((first, start)).chain(self.numbers().map(|it| (it, 0)));
        let mut removed = 0;
        for (database, start) in ranges {
            let mut next = Some(start).filter(|_| self.candidates(database) > 0);
            while let Some(from) = next {
                let (keys, end) = self.evictable_from(database, from, policy, is_spared);
                for (hash, key) in keys {
                    let table = &self.databases[database].table;
                    if let Some(position) = table.position(hash, &key) {
                        self.remove_evicted(database, (hash, &key), position);
                    }
                    removed += 1;
                    if removed == FORCED_PER_STEP || !is_needed(self) {
                        return removed;
                    }
                }
                next = end;
            }
        }
        removed
    }

    /// Picks a database in proportion to its candidates. Precondition: there is a candidate.
    fn random_database(&self, random: &mut Random) -> u8 {
        let place = random.below(self.candidate_count());
        let mut total = 0;
        let is_reached = |database: &u8| {
            total += self.candidates(*database);
            total > place
        };
        self.numbers().find(is_reached).unwrap_or(0)
    }

    /// The first [`FORCED_PER_STEP`] evictable keys in hash order between `from` and the end of its
    /// segment, with their hashes, and the first hash after that segment.
    fn evictable_from(
        &self,
        database: u8,
        from: u64,
        policy: Policy,
        is_spared: IsSpared<'_>,
    ) -> (Vec<(u64, SmallBytes)>, Option<u64>) {
        let (entries, end) = self.databases[database].table.range_of(from);
        if policy.is_volatile() && entries.volatile_len() == 0 {
            return (Vec::new(), end);
        }
        let mut found: Vec<(u64, &[u8])> = entries
            .iter()
            .filter(|entry| !policy.is_volatile() || entry.deadline_ms != 0)
            .map(|entry| (self.hash(entry.key), entry))
            .filter(|(hash, entry)| *hash >= from && !is_spared(*hash, entry.footprint()))
            .map(|(hash, entry)| (hash, entry.key))
            .filter(|(_, key)| !self.is_lock(database, key) && !self.is_incoming(database, key))
            .collect();
        found.sort_unstable();
        found.truncate(FORCED_PER_STEP);
        (found.iter().map(|(hash, key)| (*hash, SmallBytes::new(key))).collect(), end)
    }
}
