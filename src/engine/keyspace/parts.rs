//! Partial keyspace digests, which let nodes compare their data while serving clients.
//!
//! A part consists of the keys in all databases whose hashes fall in one range, so it is the same
//! on all nodes even if their tables are split differently. The leader chooses the number of parts.
//! The digest does not depend on the memory layout of values, which may change between releases.
//!
//! All parts take about the same time, because a large value contributes only a prefix, its item
//! count and the time of its last change.

use std::hash::{Hash, Hasher};

use super::{Databases, EntryRef};
use crate::base::limits::{PART_BYTES, PART_ITEMS_MAX, PART_VALUE_BYTES_MAX};
use crate::engine::keyspace::entry::Deadlines;
use crate::engine::types::value::ValueRef;

/// One of `1 << bits` parts. Successive rounds cycle through them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Part {
    round: u64,
    bits: u32,
}

/// Upper limit for [`Part::bits`].
const BITS_MAX: u32 = 40;

impl Part {
    /// The part that follows part `number`, sized for a keyspace of `data_bytes`.
    pub(crate) fn after(number: u64, data_bytes: usize) -> Self {
        let count = (data_bytes / PART_BYTES).max(1).next_power_of_two();
        Self { round: (number >> 8) + 1, bits: count.trailing_zeros().min(BITS_MAX) }
    }

    /// The number that identifies the part in the log. It increases with each round.
    pub fn number(self) -> u64 {
        self.round << 8 | u64::from(self.bits)
    }

    pub fn of_number(number: u64) -> Self {
        Self { round: number >> 8, bits: u32::from(number as u8).min(BITS_MAX) }
    }

    /// The first and last hash of the range.
    fn range(self) -> (u64, u64) {
        match self.bits {
            0 => (0, u64::MAX),
            bits => {
                let place = self.round & ((1 << bits) - 1);
                let first = place << (64 - bits);
                (first, first | u64::MAX >> bits)
            }
        }
    }

    pub(super) fn digest(self, databases: &Databases, hasher: &super::Hasher) -> u64 {
        let (first, last) = self.range();
        let (mut digest, mut text) = (0_u64, Beginning::default());
        for database in databases.numbers() {
            let table = &databases[database].table;
            let mut from = Some(first).filter(|_| table.len() > 0);
            while let Some(at) = from {
                let (entries, end) = table.range_of(at);
                for entry in entries.iter() {
                    let hash = hasher.hash(entry.key);
                    if (first..=last).contains(&hash) {
                        describe(database, entry, &mut text);
                        digest = digest.wrapping_add(hasher.hash(&text.0));
                    }
                }
                from = end.filter(|end| *end <= last);
            }
        }
        digest
    }
}

fn describe(database: u8, entry: EntryRef<'_>, text: &mut Beginning) {
    let (key, value, deadline) = (entry.key, entry.value, Deadlines(entry));
    let items = value.digest_items();
    text.0.clear();
    (database, key, deadline, entry.version(), items).hash(text);
    if let Some(stored) = value.compressed() {
        stored.hash(text);
    } else if items <= PART_ITEMS_MAX || matches!(value, ValueRef::String(_)) {
        value.hash(text);
    }
}

/// Keeps only a prefix of what is written to it.
#[derive(Default)]
struct Beginning(Vec<u8>);

impl Hasher for Beginning {
    fn write(&mut self, bytes: &[u8]) {
        let room = PART_VALUE_BYTES_MAX.saturating_sub(self.0.len());
        self.0.extend_from_slice(&bytes[..bytes.len().min(room)]);
    }

    /// Unused. The caller digests the written bytes.
    fn finish(&self) -> u64 {
        0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::base::reply::Protocol;
    use crate::engine::testing::{check, engine, run_line};

    #[test]
    fn parts_cover_all_keys_and_follow_each_other() {
        let mut engine = engine();
        for number in 0..2000 {
            check(&mut engine, &format!("SET key:{number} v"), "+OK\r\n");
        }
        let keyspace = &engine.keyspace;
        let whole = keyspace.digest_of_part(Part { round: 1, bits: 0 });
        for bits in [1, 4, 9] {
            let parts = (5..5 + (1 << bits)).map(|round| Part { round, bits });
            let sum = parts.map(|part| keyspace.digest_of_part(part)).fold(0, u64::wrapping_add);
            assert_eq!(sum, whole, "{bits}");
        }
        let first = Part::after(0, 10 * PART_BYTES);
        assert_eq!(first, Part { round: 1, bits: 4 });
        assert_eq!(Part::of_number(first.number()), first);
        let next = Part::after(first.number(), 0);
        assert_eq!(next, Part { round: 2, bits: 0 });
        assert!(next.number() > first.number());
    }

    #[test]
    fn names_of_trimmed_entries_count_as_items() {
        let mut engine = engine();
        for name in 0..5 {
            let line = format!("XADD s MAXLEN 1 IDMP p {name} * f v");
            run_line(&mut engine, Protocol::Resp2, &line);
        }
        assert_eq!(engine.keyspace.peek(0, b"s").unwrap().value.digest_items(), 6);
    }
}
