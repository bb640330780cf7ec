//! Scans a database in hash order, and computes keyspace digests.

use std::hash::{Hash, Hasher as _};

use rapidhash::v3::{RapidSecrets, RapidStreamHasherV3};

use crate::base::random::Random;
use crate::engine::keyspace::entry::Deadlines;
use crate::engine::keyspace::parts::Part;
use crate::engine::keyspace::{EntryRef, Keyspace};

pub(crate) const SHORT_CURSOR_BASE: u64 = 1 << 46;

/// How a cursor encodes a position in hash order: the top `bits` of a hash, plus `base`.
#[derive(Clone, Copy)]
struct CursorFormat {
    bits: u32,
    base: u64,
}

impl CursorFormat {
    /// Fits a double. Clients do not get these cursors, but may pass one.
    const LONG: Self = Self { bits: 48, base: 0 };

    /// Has 14 digits, the most that Lua prints without an exponent. The range is narrow and far
    /// from 0 so that a scan can continue across an upgrade: only one long cursor in 65,536 falls
    /// into it.
    const SHORT: Self = Self { bits: 32, base: SHORT_CURSOR_BASE };

    #[inline]
    fn cursor_of(self, hash: u64) -> u64 {
        self.base + (hash >> (64 - self.bits))
    }

    /// The first hash at a cursor, or `None` if the cursor is not in this format.
    fn hash_at(self, cursor: u64) -> Option<u64> {
        let position = cursor.checked_sub(self.base)?;
        (position >> self.bits == 0).then_some(position << (64 - self.bits))
    }
}

/// The maximum number of segments per scan step, unless a client asks for more keys than that.
/// Segments can be empty after mass deletions.
const SEGMENTS_PER_SCAN_MAX: usize = 16;

/// A random pick chooses among this many neighbours in hash order. Otherwise a key that follows a
/// wide gap would be picked too often.
const RANDOM_NEIGHBOURS: usize = 16;

/// How many keys [`Keyspace::sample_key`] tries before it searches.
const SAMPLE_ATTEMPTS: usize = 16;

impl Keyspace {
    /// All live entries of a database that are not hidden, in no particular order.
    pub fn entries(&self, database: u8) -> impl Iterator<Item = EntryRef<'_>> {
        self.databases[database].table.iter().filter(move |entry| self.is_listed(database, *entry))
    }

    /// Visits the keys of [`Keyspace::entries`]. It reads no value that cannot have expired.
    #[inline(always)]
    pub(in crate::engine) fn each_key<'a>(&'a self, database: u8, mut visit: impl FnMut(&'a [u8])) {
        let table = &self.databases[database].table;
        for entries in table.segments() {
            let all_live = entries.volatile_len() == 0 && !self.fields_are_due();
            entries.prefetch_records();
            for position in entries.positions() {
                let key = table.key(position);
                if (all_live || self.is_live(table.at(position))) && !self.is_hidden(database, key)
                {
                    visit(key);
                }
            }
        }
    }

    /// The total length of the keys of a database.
    pub(crate) fn key_bytes(&self, database: u8) -> usize {
        self.databases[database].table.key_bytes()
    }

    /// Roughly how many keys, and how many key bytes, a scan must hash to find its position.
    pub(crate) fn segment_load(&self, database: u8) -> (usize, usize) {
        self.databases[database].table.segment_load()
    }

    /// True while a script that may write is running. KEYS and SCAN must then return the same
    /// result on all nodes, even though their table layouts differ.
    pub(crate) fn must_read_alike(&self) -> bool {
        self.undo.is_on
    }

    /// Visits about `count` live entries starting at `cursor`. Returns the next cursor, or 0 at the
    /// end.
    ///
    /// The cursor is a position in hash order, so it is valid on every node and survives table
    /// growth. A full scan visits each key that exists throughout exactly once.
    pub(crate) fn scan<'a>(
        &'a self,
        database: u8,
        cursor: u64,
        count: usize,
        visit: impl FnMut(EntryRef<'a>),
    ) -> u64 {
        let format = CursorFormat::LONG;
        let limits = (count, SEGMENTS_PER_SCAN_MAX);
        format
            .hash_at(cursor)
            .map_or(0, |from| self.scan_from(database, from, limits, format, visit))
    }

    /// Like [`Keyspace::scan`], for one database after the other.
    pub(in crate::engine) fn scan_all(
        &self,
        cursor: u64,
        count: usize,
        mut visit: impl FnMut(u8, EntryRef<'_>),
    ) -> u64 {
        const BITS: u32 = CursorFormat::LONG.bits;
        let mut rest = self.numbers().skip((cursor >> BITS) as usize);
        let Some(database) = rest.next() else { return 0 };
        match self.scan(database, cursor % (1 << BITS), count, |entry| visit(database, entry)) {
            0 => rest.find(|it| !self.is_empty(*it)).map_or(0, |next| u64::from(next) << BITS),
            position => u64::from(database) << BITS | position,
        }
    }

    /// Like [`Keyspace::scan`], with the cursors that clients get. It honours any `count`, because
    /// applications use a huge one in place of KEYS.
    pub(in crate::engine) fn scan_for_client<'a>(
        &'a self,
        database: u8,
        cursor: u64,
        count: usize,
        visit: impl FnMut(EntryRef<'a>),
    ) -> u64 {
        let limits = (count, count.max(SEGMENTS_PER_SCAN_MAX));
        let format = CursorFormat::SHORT;
        // A long cursor predates a change of the hash seed, so its scan has to start over.
        let is_reseeded = self.initial_hash_seed.is_some();
        let of_long =
            CursorFormat::LONG.hash_at(cursor).map(|from| if is_reseeded { 0 } else { from });
        let from = format.hash_at(cursor).or(of_long);
        from.map_or(0, |from| self.scan_from(database, from, limits, format, visit))
    }

    fn scan_from<'a>(
        &'a self,
        database: u8,
        mut from: u64,
        (count, segments_max): (usize, usize),
        format: CursorFormat,
        mut visit: impl FnMut(EntryRef<'a>),
    ) -> u64 {
        let table = &self.databases[database].table;
        let mut visited = 0;
        let is_exact = self.must_read_alike();
        for _ in 0..if is_exact { usize::MAX } else { segments_max } {
            let (entries, end) = table.range_of(from);
            let wanted = count.max(1) - visited;
            let mut found = Vec::with_capacity(wanted.min(entries.len()));
            let (mut last, mut has_more) = (None, false);
            for (hash, entry) in self.orders.read(entries, &self.hasher, from) {
                let position = format.cursor_of(hash);
                has_more = last.is_some();
                // Return all keys at the same position together, or the next step would miss some.
                if last.is_some_and(|last| position > last) {
                    break;
                }
                found.push((position, entry));
                last = (found.len() >= wanted).then_some(position);
            }
            found.sort_unstable_by(|a, b| (a.0, a.1.key).cmp(&(b.0, b.1.key)));
            visited += found.len();
            found
                .iter()
                .filter(|(_, entry)| self.is_listed(database, *entry))
                .for_each(|(_, e)| visit(*e));
            match (last.filter(|_| has_more || is_exact), end) {
                (Some(last), _) if last == format.cursor_of(u64::MAX) => return 0,
                (Some(last), _) => return last + 1,
                (None, None) => return 0,
                (None, Some(end)) => from = end,
            }
            if visited >= count {
                break;
            }
        }
        format.cursor_of(from)
    }

    /// A live key, picked at random; the pick does not depend on the layout of the table.
    pub(crate) fn random_key(&self, database: u8, random: &mut Random) -> Option<EntryRef<'_>> {
        let start = random.next();
        let table = &self.databases[database].table;
        if self.visible(database).keys == 0 {
            return None;
        }
        let mut picks: Vec<EntryRef<'_>> = Vec::new();
        for (first, beyond) in [(start, None), (0, Some(start))] {
            let mut from = first;
            while picks.len() < RANDOM_NEIGHBOURS {
                let (entries, end) = table.range_of(from);
                let mut found: Vec<(u64, EntryRef<'_>)> = entries
                    .iter()
                    .filter(|entry| self.is_listed(database, *entry))
                    .map(|entry| (self.hash(entry.key), entry))
                    .filter(|(hash, _)| *hash >= from && beyond.is_none_or(|end| *hash < end))
                    .collect();
                found.sort_unstable_by(|a, b| (a.0, a.1.key).cmp(&(b.0, b.1.key)));
                let room = RANDOM_NEIGHBOURS - picks.len();
                picks.extend(found.into_iter().take(room).map(|(_, entry)| entry));
                match end {
                    Some(end) if beyond.is_none_or(|beyond| end < beyond) => from = end,
                    _ => break,
                }
            }
        }
        if picks.is_empty() { None } else { Some(picks[random.below(picks.len())]) }
    }

    /// Like [`Keyspace::random_key`], but hashes no key, so the pick differs between nodes. It
    /// draws as many numbers from `random`, which later commands of the entry rely on.
    pub(in crate::engine) fn sample_key(
        &self,
        database: u8,
        random: &mut Random,
    ) -> Option<EntryRef<'_>> {
        let mut local = Random::new(random.clone().next());
        let table = &self.databases[database].table;
        // After a mass deletion most segments are empty, and trying one costs next to nothing.
        let draws = if table.len() == 0 { 0 } else { SAMPLE_ATTEMPTS * table.segments().len() };
        let drawn = (0..draws).filter_map(|_| {
            let (entries, _) = table.range_of(local.next());
            let len = Some(entries.len() as u64).filter(|len| *len > 0)?;
            entries.get(local.below_u64(len) as u32)
        });
        let sampled = drawn.take(SAMPLE_ATTEMPTS).find(|entry| self.is_listed(database, *entry));
        if sampled.is_none() {
            return self.random_key(database, random);
        }
        random.next();
        random.next();
        sampled
    }

    /// A digest of all keys, values, deadlines and versions in all databases, for comparing nodes
    /// that have applied the same entries. Takes time linear in the size of the data.
    pub fn digest(&self) -> u128 {
        let entries = self.numbers().flat_map(|database| {
            let table = &self.databases[database].table;
            table.iter().map(move |entry| Self::digest_of(database, entry))
        });
        entries.fold(0, u128::wrapping_add)
    }

    /// One entry's contribution to [`Keyspace::digest`], which is the order-independent sum of
    /// these.
    pub(crate) fn digest_of(database: u8, entry: EntryRef<'_>) -> u128 {
        let (key, value, deadline) = (entry.key, entry.value, Deadlines(entry));
        match value.compressed() {
            Some(stored) => digest_of(&(database, key, stored, deadline, entry.version())),
            None => digest_of(&(database, key, value, deadline, entry.version())),
        }
    }

    /// The entries whose hash is at least `from`, with their hashes, sorted by hash and key.
    /// Includes expired keys that have not been removed yet. The iterator sorts one segment at a
    /// time, so taking a few entries is cheap.
    pub(in crate::engine) fn in_hash_order(
        &self,
        database: u8,
        from: u64,
    ) -> impl Iterator<Item = (u64, EntryRef<'_>)> {
        let table = &self.databases[database].table;
        let starts = std::iter::successors(Some(from), |start| table.range_of(*start).1);
        starts.flat_map(move |start| self.orders.read(table.range_of(start).0, &self.hasher, start))
    }

    /// Visits the live entries of the segment that holds `hash`, without hashing their keys.
    /// Returns the number of its entries, and the first hash of the next segment.
    pub(in crate::engine) fn visit_segment_at(
        &self,
        database: u8,
        hash: u64,
        visit: impl FnMut(EntryRef<'_>),
    ) -> (usize, Option<u64>) {
        let (entries, end) = self.databases[database].table.range_of(hash);
        entries.iter().filter(|entry| self.is_listed(database, *entry)).for_each(visit);
        (entries.len(), end)
    }

    /// The digest of one part. It is equal on nodes that hold the same data.
    pub fn digest_of_part(&self, part: Part) -> u64 {
        part.digest(&self.databases, &self.hasher)
    }
}

/// Statistics on the layout of a database's table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TableStats {
    pub(crate) keys: usize,
    /// The number of keys with a TTL.
    pub(crate) volatile: usize,
    pub(crate) segments: usize,
    /// The number of keys in the largest segment.
    pub(crate) largest: usize,
    /// The total capacity of the segments, in keys.
    pub(crate) capacity: usize,
}

impl Keyspace {
    pub(crate) fn table_stats(&self, database: u8) -> TableStats {
        let home = &self.databases[database];
        let mut stats = TableStats {
            keys: home.table.len(),
            volatile: home.table.volatile_len(),
            ..TableStats::default()
        };
        for entries in home.table.segments() {
            stats.segments += 1;
            stats.largest = stats.largest.max(entries.len());
            stats.capacity += entries.capacity();
        }
        stats
    }

    /// Like [`Keyspace::digest`], but covers only client-visible state, without versions.
    pub fn digest_of_values(&self) -> u128 {
        let of = |database| {
            let digest_of = move |entry: EntryRef<'_>| {
                digest_of(&(database, entry.key, Self::digest_of_value(entry)))
            };
            self.entries(database).map(digest_of)
        };
        self.numbers().flat_map(of).fold(0, u128::wrapping_add)
    }

    /// The digest of a value and its deadline.
    pub(crate) fn digest_of_value(entry: EntryRef<'_>) -> u128 {
        digest_of(&(entry.value, entry.deadline_ms))
    }
}

/// A 128-bit hash that is the same on every node.
pub(crate) fn digest_of(what: &impl Hash) -> u128 {
    u128::from(half_digest_of(1, what)) << 64 | u128::from(half_digest_of(2, what))
}

fn half_digest_of(seed: u64, what: &impl Hash) -> u64 {
    struct Sink<'a>(RapidStreamHasherV3<'a>);
    impl std::hash::Hasher for Sink<'_> {
        fn write(&mut self, bytes: &[u8]) {
            self.0.write(bytes);
        }

        fn finish(&self) -> u64 {
            self.0.finish()
        }
    }
    let secrets = RapidSecrets::seed(seed);
    let mut sink = Sink(RapidStreamHasherV3::new(&secrets));
    what.hash(&mut sink);
    sink.finish()
}
