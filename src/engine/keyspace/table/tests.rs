use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;
use crate::base::random::Random;
use crate::engine::base::deadline::StoredDeadline;
use crate::engine::types::string::StringValue;
use crate::engine::types::value::Readable;

/// The string and the deadline of each key.
type Model = BTreeMap<Vec<u8>, (Vec<u8>, Millis)>;

struct Bench {
    table: Table,
    hasher: Hasher,
    model: Model,
}

impl Bench {
    fn new() -> Self {
        Self { table: Table::default(), hasher: Hasher::new(1), model: Model::new() }
    }

    fn position(&self, key: &[u8]) -> Option<Position> {
        self.table.position(self.hasher.hash(key), key)
    }

    fn store(&mut self, key: &[u8], string: &[u8], deadline_ms: Millis) {
        let content = Content::String(string);
        let position = match self.position(key) {
            Some(position) if self.table.overwrite(position, key, string).is_some() => position,
            Some(position) => {
                self.table.set(&self.hasher, position, key, content);
                position
            }
            None => {
                let hashed = (self.hasher.hash(key), key);
                self.table.insert(&self.hasher, hashed, content, Stamp::new(1, 0))
            }
        };
        self.table.set_deadline(
            position,
            StoredDeadline::new(deadline_ms, deadline_ms.is_multiple_of(2)),
        );
        self.model.insert(key.to_vec(), (string.to_vec(), deadline_ms));
    }

    fn append(&mut self, key: &[u8]) {
        let Some(position) = self.position(key) else { return };
        let Value::String(string) = self.table.value_mut(&self.hasher, position) else { panic!() };
        string.append(b"+");
        self.model.get_mut(key).unwrap().0.push(b'+');
    }

    fn remove(&mut self, key: &[u8]) {
        let position = self.position(key);
        assert_eq!(position.is_some(), self.model.remove(key).is_some());
        position.inspect(|position| self.table.remove(&self.hasher, *position));
    }

    fn check(&self) {
        let item = |entry: EntryRef<'_>| {
            let string = StringValue::read(entry.value).unwrap().to_vec();
            (entry.key.to_vec(), (string, entry.deadline_ms))
        };
        assert!(self.table.iter().map(item).collect::<Model>() == self.model);
        assert!(self.model.keys().all(|key| self.position(key).is_some()));
        assert_eq!(self.table.len(), self.model.len());
        assert_eq!(self.table.key_bytes(), self.model.keys().map(Vec::len).sum::<usize>());
        let mut deadlines: Vec<_> = self.model.values().map(|it| it.1).collect();
        deadlines.retain(|deadline_ms| *deadline_ms != 0);
        deadlines.sort_unstable();
        assert!(self.table.by_deadline().map(|it| it.deadline_ms).eq(deadlines.iter().copied()));
        assert_eq!(self.table.first_deadline(), deadlines.first().copied());
        assert_eq!(self.table.volatile_len(), deadlines.len());
        let mean = deadlines.iter().sum::<u64>().checked_div(deadlines.len() as u64);
        assert_eq!(self.table.mean_deadline(), mean);
    }

    /// The footprint as a percentage of the memory that is really allocated.
    fn accuracy(&self) -> usize {
        let Table { segments, slabs, .. } = &self.table;
        let of_segments: usize = segments.iter().map(Segment::heap_bytes).sum();
        let counted: usize = self.table.iter().map(|entry| entry.footprint()).sum();
        100 * counted / (of_segments + size_of_val(&segments[..]) + slabs.heap_bytes())
    }
}

fn key(number: usize, len: usize) -> Vec<u8> {
    format!("{number:0len$}").into_bytes()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    /// The lengths are around the limits of a record and of its classes.
    #[test]
    fn a_table_is_a_map_for_keys_and_strings_of_any_length(
        steps in proptest::collection::vec((0..5_u8, 0..60_usize, 0..8_usize, 0..4_u64), 0..300),
    ) {
        let mut bench = Bench::new();
        for (count, (step, number, len, deadline_ms)) in steps.into_iter().enumerate() {
            let key = key(number, [1, 40, 41, 8190, 8191, 20_000][number % 6]);
            let string = vec![count as u8; [0, 1, 6, 7, 300, 8149, 8150, 9000][len]];
            match step {
                0..3 => bench.store(&key, &string, deadline_ms),
                3 => bench.append(&key),
                _ => bench.remove(&key),
            }
        }
        bench.check();
    }
}

#[test]
fn keys_with_the_same_hash_are_told_apart() {
    let (mut table, hasher) = (Table::default(), Hasher::new(1));
    for key in [b"one", b"two"] {
        table.insert(&hasher, (7, key), Content::String(key), Stamp::new(1, 0));
    }
    for key in [&b"one"[..], b"two", b"six"] {
        let expected = Some(key).filter(|key| *key != b"six");
        assert_eq!(table.find(7, key).map(|entry| entry.key), expected);
        assert_eq!(table.position(7, key).map(|position| table.key(position)), expected);
    }
}

#[test]
fn entries_survive_splits_compaction_and_defragmentation() {
    let (mut bench, mut random) = (Bench::new(), Random::new(1));
    let mut cursor = DefragCursor::default();
    for removals_of_8 in [1, 4, 7] {
        for _ in 0..30_000 {
            let key = key(random.below(10_000), 30);
            let string = vec![random.next() as u8; 10 * random.below(4)];
            match random.below(8) {
                draw if draw < removals_of_8 => bench.remove(&key),
                _ if random.below(3) == 0 => bench.append(&key),
                _ => bench.store(&key, &string, random.below(2) as u64 * random.below(999) as u64),
            }
            if bench.table.defragment(&mut cursor, &mut Defrag::moving_all(1)) {
                cursor = DefragCursor::default();
            }
        }
        bench.check();
    }
    assert!(bench.table.segments.len() > 4);
}

#[test]
fn the_footprint_follows_real_memory_as_sizes_shift_and_keys_go() {
    let mut bench = Bench::new();
    for (len, deadline_ms) in [(30, 0), (100, 5), (1000, 0), (30, 5)] {
        (0..20_000).for_each(|number| bench.store(&key(number, 40), &vec![1; len], deadline_ms));
        assert!((93..=103).contains(&bench.accuracy()), "{len}: {}", bench.accuracy());
    }
    (0..20_000).filter(|number| number % 4 != 0).for_each(|it| bench.remove(&key(it, 40)));
    assert!((85..=103).contains(&bench.accuracy()), "{}", bench.accuracy());
    (0..20_000).for_each(|number| bench.remove(&key(number, 40)));
    assert_eq!(bench.table.slabs.heap_bytes(), 0);
}

#[test]
fn keys_expire_in_order_of_deadline_and_hash() {
    let mut bench = Bench::new();
    (0..5000).for_each(|number| bench.store(&key(number, 8), b"", 10 + number as u64 % 3 * 100));
    let order = bench.model.iter().map(|(key, it)| (it.1, bench.hasher.hash(key)));
    let mut expected: Vec<_> = order.collect();
    expected.sort_unstable();
    assert_eq!(bench.table.next_deadline_after(9), Some(10));
    assert!(bench.table.next_deadline_after(10).is_some_and(|next| (11..=110).contains(&next)));
    let (mut seen, mut hashes) = (Vec::new(), Vec::new());
    while let Some(deadline_ms) = bench.table.first_deadline() {
        bench.table.first_to_expire(&bench.hasher, &mut hashes);
        for hash in &hashes {
            let mut found = bench.table.with_hash(*hash).map(|entry| entry.key.to_vec());
            let key = found.find(|key| bench.hasher.hash(key) == *hash).unwrap();
            drop(found);
            bench.remove(&key);
            seen.push((deadline_ms, *hash));
        }
    }
    assert_eq!(seen, expected);
}
