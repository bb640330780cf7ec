//! Chooses the keys to evict when the data exceeds its bound.
//!
//! The leader chooses a batch of victims, and the choice goes through the log. It compares a sample
//! of several keys per victim and takes the least useful. The sample consists of whole table
//! segments, which is cheap because their usage bits are contiguous, and unbiased because a segment
//! is a range of hashes. Each sample continues where the last one ended, so that every key is
//! looked at equally often. Only the victims' keys are read, and for an adaptive policy the sizes
//! of collections and long strings.

#[cfg(test)]
mod tests;

use super::adaptive::SIZED_ELEMENTS_MAX;
use super::table::{Position, Table};
use super::{EntryRef, Keyspace};
use crate::base::limits::BATCH_BYTES_MAX;
use crate::base::random::Random;
use crate::engine::base::bytes::SmallBytes;
use crate::engine::base::settings::Policy;

/// The bounds on the keys in a sample. The largest takes 2 MiB and about a millisecond; if it is
/// too small for the goal, fewer victims are chosen.
const SAMPLE_MIN: usize = 512;
const SAMPLE_MAX: usize = 128 << 10;

/// Where candidates are sparse, a database's sample ends after this many segments, provided that it
/// has enough candidates for one victim.
const SEGMENTS_MAX: usize = 256;

/// An adaptive policy compares this many times `maxmemory-samples` keys per victim, because most of
/// its best victims are in a small group of new keys.
const ADAPTIVE_SAMPLES_FACTOR: usize = 4;

/// A snapshot sends evicted keys first. But one with this share of the data, as a divisor, takes so
/// long that evicting it would free nothing in time.
const RETAINED_SHARE: usize = 8;

/// No entry is much smaller.
const VICTIM_BYTES_MIN: usize = 32;

/// A key to evict.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Victim {
    pub(crate) database: u8,
    pub(crate) key: SmallBytes,
}

/// How much to evict, and where.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Shortage {
    /// `None` for all databases that are not protected.
    pub(crate) database: Option<u8>,
    pub(crate) bytes: usize,
}

impl Shortage {
    fn candidates(self, keyspace: &Keyspace, database: u8) -> usize {
        if self.database.is_none_or(|it| it == database) {
            keyspace.candidates(database)
        } else {
            0
        }
    }

    fn lock_count(self, keyspace: &Keyspace) -> usize {
        match self.database {
            Some(database) => keyspace.interest.lock_count_in(database),
            None => keyspace.unprotected_lock_count(),
        }
    }
}

/// Chooses keys to evict. Its state is node-local.
#[derive(Default)]
pub(crate) struct Victims {
    /// For each database, the hash at which its next sample starts.
    cursors: Vec<u64>,
    /// The mean size of the last victims, which predicts how many the next goal needs.
    victim_bytes: usize,
}

impl Victims {
    /// Chooses keys totalling at least `bytes`, the least useful first, if enough can be found with
    /// bounded work. Returns at most `count`, no more than fit in a batch, and no locks.
    #[cfg(test)]
    pub(crate) fn choose(
        &mut self,
        keyspace: &Keyspace,
        samples: usize,
        (bytes, count): (usize, usize),
        random: &mut Random,
    ) -> Vec<Victim> {
        self.choose_for(keyspace, samples, (Shortage { database: None, bytes }, count), random)
    }

    /// Like [`Victims::choose`], in the databases that have the shortage.
    pub(crate) fn choose_for(
        &mut self,
        keyspace: &Keyspace,
        samples: usize,
        (shortage, count): (Shortage, usize),
        random: &mut Random,
    ) -> Vec<Victim> {
        let Some(policy) = keyspace.eviction_policy() else { return Vec::new() };
        let bytes = shortage.bytes;
        let mut choice = Choice { keyspace, bytes, count, victims: Vec::new(), found: 0, named: 0 };
        if policy == Policy::VolatileTtl {
            choice.add_first_to_expire(shortage);
            return choice.victims;
        }
        let per_victim = match policy {
            _ if policy.is_random() => 1,
            _ if policy.is_adaptive() => samples.max(1) * ADAPTIVE_SAMPLES_FACTOR,
            _ => samples.max(1),
        };
        // Large victims are rare, so a sample that is sized for them would miss them.
        let mean_bytes = keyspace.adaptive_key_bytes();
        let victim_bytes = self.victim_bytes.min(mean_bytes.unwrap_or(usize::MAX));
        let expected = bytes.div_ceil(victim_bytes.max(VICTIM_BYTES_MIN)).min(count);
        let mut sample = Sample {
            keyspace,
            policy,
            mean_bytes: mean_bytes.filter(|_| keyspace.usage.evicts_by_size),
            protected_ticks: keyspace.protected_ticks(),
            per_victim,
            random,
            candidates: Vec::new(),
        };
        if !sample.draw(shortage, expected, &mut self.cursors) {
            // If the victims are smaller than expected, up to twice the usual share is taken.
            choice.count = count.min((2 * sample.candidates.len()).div_ceil(per_victim));
        }
        choice.add_best(&mut sample.candidates, expected);
        self.victim_bytes = choice.found.checked_div(choice.victims.len()).unwrap_or(0);
        choice.victims
    }
}

struct Candidate {
    /// Lower numbers are evicted first. The low byte is the database.
    order: u64,
    position: Position,
}

struct Sample<'a> {
    keyspace: &'a Keyspace,
    policy: Policy,
    /// The mean size of a key, if sizes count.
    mean_bytes: Option<usize>,
    protected_ticks: u32,
    per_victim: usize,
    random: &'a mut Random,
    candidates: Vec<Candidate>,
}

impl Sample<'_> {
    /// Samples enough keys for this many victims, from each database in proportion to its size.
    /// Returns whether the sample has all keys that the policy covers.
    fn draw(&mut self, shortage: Shortage, victims: usize, cursors: &mut Vec<u64>) -> bool {
        let keyspace = self.keyspace;
        let total: usize = keyspace.numbers().map(|it| shortage.candidates(keyspace, it)).sum();
        let keys_per_evictable = total / total.saturating_sub(shortage.lock_count(keyspace)).max(1);
        let len = victims.saturating_mul(self.per_victim).max(SAMPLE_MIN);
        let len = len.saturating_mul(keys_per_evictable).min(SAMPLE_MAX).min(total);
        self.candidates.reserve(len + keyspace.databases.len());
        cursors.resize(keyspace.databases.len(), 0);
        for (database, cursor) in keyspace.numbers().zip(cursors) {
            let keys = shortage.candidates(keyspace, database);
            if keys > 0 {
                // Rounding at random is fair to a database whose share is less than one key.
                let share = (len * keys + self.random.below(total)) / total;
                self.sweep(database, share, cursor);
            }
        }
        self.candidates.len() == total
    }

    /// Samples up to `share` keys of a database. Precondition: it has that many candidates.
    fn sweep(&mut self, database: u8, share: usize, cursor: &mut u64) {
        let table = &self.keyspace.databases[database].table;
        let (mut sampled, mut segments) = (0, 0);
        while sampled < share && (segments < SEGMENTS_MAX || sampled < self.per_victim) {
            let (entries, next) = table.range_of(*cursor);
            let missing = share - sampled;
            sampled += match self.policy.is_volatile() {
                true => self.add(
                    database,
                    entries.volatile_positions(),
                    entries.volatile_len(),
                    missing,
                ),
                false => self.add(database, entries.positions(), entries.len(), missing),
            };
            (*cursor, segments) = (next.unwrap_or(0), segments + 1);
        }
    }

    /// Adds up to `wanted` of a segment's `len` positions, and returns how many. They are evenly
    /// spaced, because neighbours tend to be of the same age.
    fn add(
        &mut self,
        database: u8,
        positions: impl Iterator<Item = Position>,
        len: usize,
        wanted: usize,
    ) -> usize {
        if len == 0 {
            return 0;
        }
        let (table, wanted) = (&self.keyspace.databases[database].table, wanted.min(len));
        let mut phase = self.random.below(len);
        positions.for_each(|position| {
            phase += wanted;
            if phase >= len {
                phase -= len;
                let order = !self.priority(table, position) << u8::BITS | u64::from(database);
                self.candidates.push(Candidate { order, position });
            }
        });
        wanted
    }

    /// A 56-bit number that is higher for keys that should be evicted sooner. Among keys with the
    /// same score, the one that was written first goes first.
    #[inline]
    fn priority(&mut self, table: &Table, position: Position) -> u64 {
        const AGE_BITS: u32 = 24;
        if self.policy.is_random() {
            return self.random.next() >> u8::BITS;
        }
        let stamp = table.stamp(position);
        let age = self.keyspace.version.saturating_sub(stamp.version());
        if self.policy.is_lrm() {
            return age;
        }
        let bytes = || match self.mean_bytes {
            None => 1,
            Some(mean) if table.element_count(position) > SIZED_ELEMENTS_MAX => mean,
            Some(_) => table.approximate_bytes(position),
        };
        let score = self.keyspace.usage.eviction_score(stamp, self.protected_ticks, bytes);
        score << AGE_BITS | age.min((1 << AGE_BITS) - 1)
    }
}

/// The victims so far, and the goal.
struct Choice<'a> {
    keyspace: &'a Keyspace,
    bytes: usize,
    count: usize,
    victims: Vec<Victim>,
    /// The total size of the victims, and the total length of their keys.
    found: usize,
    named: usize,
}

impl Choice<'_> {
    fn is_complete(&self) -> bool {
        self.found >= self.bytes
            || self.victims.len() >= self.count
            || self.named >= BATCH_BYTES_MAX
    }

    /// Adds a key, unless it is a lock, is being migrated here, has expired or frees nothing.
    fn add(&mut self, database: u8, entry: EntryRef<'_>) {
        let Self { keyspace, .. } = *self;
        let is_retained = keyspace.snapshot_iter.is_some()
            && entry.footprint() > keyspace.memory() / RETAINED_SHARE;
        if keyspace.is_live(entry)
            && !is_retained
            && !keyspace.is_lock(database, entry.key)
            && !keyspace.is_incoming(database, entry.key)
        {
            self.found += entry.footprint();
            self.named += entry.key.len();
            self.victims.push(Victim { database, key: entry.key.into() });
        }
    }

    /// Adds candidates in order. Only those that are needed get sorted, starting with `expected`.
    fn add_best(&mut self, mut candidates: &mut [Candidate], expected: usize) {
        let keyspace = self.keyspace;
        let mut run = expected + expected / 8 + 1;
        while !self.is_complete() && !candidates.is_empty() {
            if run < candidates.len() {
                candidates.select_nth_unstable_by_key(run, |it| it.order);
            }
            let best;
            (best, candidates) = candidates.split_at_mut(run.min(candidates.len()));
            best.sort_unstable_by_key(|it| it.order);
            let table = |it: &Candidate| &keyspace.databases[it.order as u8].table;
            best.iter().for_each(|it| table(it).prefetch_record(it.position));
            for candidate in best {
                if !self.is_complete() {
                    self.add(candidate.order as u8, table(candidate).at(candidate.position));
                }
            }
            run *= 2;
        }
    }

    /// Adds the keys that expire first.
    fn add_first_to_expire(&mut self, shortage: Shortage) {
        let databases = self.keyspace.databases.iter();
        let mut orders: Vec<_> = databases.map(|it| it.table.by_deadline()).collect();
        let is_covered = |database| shortage.candidates(self.keyspace, database) > 0;
        let numbered = self.keyspace.numbers().zip(&mut orders);
        let mut heads: Vec<_> =
            numbered.map(|(number, order)| order.next().filter(|_| is_covered(number))).collect();
        // A backlog of expired keys must not make the search long. Removing them frees memory too.
        for _ in 0..self.count.saturating_add(shortage.lock_count(self.keyspace)) {
            let present = heads.iter().enumerate().filter_map(|(at, head)| Some((at, (*head)?)));
            let first = present.min_by_key(|(_, it)| it.deadline_ms);
            let Some((number, entry)) = first.filter(|_| !self.is_complete()) else { break };
            heads[number] = orders[number].next();
            self.add(number as u8, entry);
        }
    }
}
