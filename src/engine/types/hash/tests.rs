//! Compares a hash with a vector of pairs and a map.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use super::table::PAIR_OVERHEAD_BYTES;
use super::*;
use crate::base::random::Random;
use crate::engine::types::data_type::DataType;

#[derive(Clone, Debug)]
enum Operation {
    Set(u16, Vec<u8>),
    Remove(u16),
    RemoveAt(usize),
}

fn name(number: u16) -> Vec<u8> {
    format!("field:{number}").into_bytes()
}

fn operation(fields: u16) -> impl Strategy<Value = Operation> {
    let value = prop_oneof![
        300 => prop::collection::vec(any::<u8>(), 0..20),
        3 => Just(vec![b'v'; COMPACT_STRING_BYTES_MAX]),
        1 => Just(vec![b'v'; COMPACT_STRING_BYTES_MAX + 1]),
        1 => Just(vec![b'v'; 300]),
    ];
    prop_oneof![
        5 => (0..fields, value).prop_map(|(field, value)| Operation::Set(field, value)),
        1 => (0..fields).prop_map(Operation::Remove),
        1 => any::<usize>().prop_map(Operation::RemoveAt),
    ]
}

/// The simplest model that keeps the documented order.
#[derive(Default)]
struct Model(Vec<(Vec<u8>, Vec<u8>)>);

impl Model {
    fn position(&self, field: &[u8]) -> Option<usize> {
        self.0.iter().position(|(other, _)| other == field)
    }

    fn set(&mut self, field: &[u8], value: &[u8]) {
        match self.position(field) {
            Some(at) => self.0[at].1 = value.to_vec(),
            None => self.0.push((field.to_vec(), value.to_vec())),
        }
    }

    fn remove(&mut self, field: &[u8]) -> bool {
        self.position(field).map(|at| self.0.swap_remove(at)).is_some()
    }
}

fn check(hash: &Hash, model: &Model) {
    assert_eq!(hash.len(), model.0.len());
    let pairs = model.0.iter().map(|(field, value)| (field.as_slice(), value.as_slice()));
    assert!(hash.iter().eq(pairs.clone()));
    for (index, pair) in pairs.enumerate() {
        assert_eq!(hash.at(index), Some(pair));
        assert_eq!(hash.get(pair.0), Some(pair.1));
    }
    assert_eq!(hash.at(model.0.len()), None);
    assert_eq!(hash.get(b"no such field"), None);
    let is_compact = model.0.len() <= COMPACT_LEN_MAX
        && model.0.iter().all(|(_, value)| value.len() <= COMPACT_STRING_BYTES_MAX);
    assert!(is_compact || hash.encoding() == HashEncoding::Hashtable);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn any_run_of_operations_keeps_content_and_order(
        operations in prop_oneof![
            prop::collection::vec(operation(40), 1..120),
            prop::collection::vec(operation(400), 200..500),
        ],
    ) {
        let (mut hash, mut model) = (Hash::default(), Model::default());
        for operation in operations {
            match operation {
                Operation::Set(field, value) => {
                    let is_new = model.position(&name(field)).is_none();
                    prop_assert_eq!(hash.set(&name(field), &value), is_new);
                    model.set(&name(field), &value);
                }
                Operation::Remove(field) => {
                    prop_assert_eq!(hash.remove(&name(field)), model.remove(&name(field)));
                }
                Operation::RemoveAt(at) if !model.0.is_empty() => {
                    let field = model.0[at % model.0.len()].0.clone();
                    prop_assert!(hash.remove(&field) && model.remove(&field));
                }
                Operation::RemoveAt(_) => {}
            }
        }
        check(&hash, &model);
        let mut copy = Hash::with_encoding(hash.encoding());
        for (field, value) in hash.iter() {
            copy.set(field, value);
        }
        check(&copy, &model);
        prop_assert_eq!((copy.encoding(), copy.bytes()), (hash.encoding(), hash.bytes()));
    }

    /// Fields are added and removed between calls. Those that exist throughout must all be seen.
    #[test]
    fn a_scan_misses_no_field_that_stays(
        lens in (130u16..600, 1usize..40),
        changes in prop::collection::vec((any::<u16>(), any::<bool>()), 0..400),
    ) {
        let (len, count) = lens;
        let mut hash = Hash::default();
        let mut staying: BTreeSet<Vec<u8>> = (0..len).map(name).collect();
        for field in &staying {
            hash.set(field, b"");
        }
        let mut seen = BTreeSet::new();
        let (mut cursor, mut changes) = (0, changes.into_iter());
        loop {
            let (next, part) = hash.scan(cursor, count);
            seen.extend(part.map(|(field, _)| field.to_vec()));
            if next == 0 {
                break;
            }
            assert!(cursor == 0 || next < cursor, "a scan comes to an end");
            cursor = next;
            for (number, is_removal) in changes.by_ref().take(5) {
                if is_removal {
                    hash.remove(&name(number % len));
                    staying.remove(&name(number % len));
                } else {
                    hash.set(&name(len + number % 500), b"");
                }
            }
        }
        prop_assert!(staying.is_subset(&seen));
    }
}

/// A hash as a vector of fields, values and deadlines.
type Timed = Vec<(Vec<u8>, Vec<u8>, Option<Millis>)>;

fn change_timed(hash: &mut Hash, model: &mut Timed, random: &mut Random, seed: u64) {
    let field = name(random.below([6, 45, 200][seed as usize % 3]) as u16);
    let (at, at_ms) = (model.iter().position(|it| it.0 == field), 1 + random.below(20) as u64);
    match random.below(20) {
        0..9 => {
            let lens = [[3, 20, 64, 15], [3, 65, 300, 16], [20, 9, 4095, 4096]];
            let value = vec![b'v'; lens[seed as usize / 3 % 3][random.below(4)]];
            assert_eq!(hash.set_value(&field, &value), at.is_none());
            match at {
                Some(at) => model[at].1 = value,
                None => model.push((field, value, None)),
            }
        }
        9..14 => {
            assert_eq!(hash.set_deadline(&field, at_ms), at.is_some());
            at.into_iter().for_each(|at| model[at].2 = Some(at_ms));
        }
        14 => {
            assert_eq!(hash.clear_deadline(&field), at.and_then(|at| model[at].2.take()).is_some())
        }
        15 => {
            let due = model.iter().enumerate().filter_map(|(at, it)| Some((it.2?, &it.0, at)));
            let first = due.min().filter(|first| first.0 <= at_ms).map(|first| first.2);
            assert_eq!(hash.remove_due(at_ms, 1), usize::from(first.is_some()));
            first.map(|at| model.swap_remove(at));
        }
        _ => assert_eq!(hash.remove(&field), at.map(|at| model.swap_remove(at)).is_some()),
    }
}

fn check_timed(hash: &Hash, model: &Timed) {
    assert!(hash.iter().eq(model.iter().map(|(field, value, _)| (&field[..], &value[..]))));
    assert!(model.iter().all(|(field, _, at_ms)| hash.deadline(field) == *at_ms));
    let timed: BTreeSet<_> = model.iter().filter_map(|it| Some((it.2?, &it.0[..]))).collect();
    assert!(hash.expiring_fields().eq(timed.iter().map(|(at_ms, field)| (*field, *at_ms))));
    assert_eq!(hash.first_deadline(), timed.first().map_or(0, |first| first.0));
    let live = model.iter().filter(|it| it.2.is_none_or(|at_ms| at_ms > 10)).count();
    assert_eq!(hash.at_time(10).len(), live);
    assert_eq!(hash.is_over(10), live == 0 && !model.is_empty());

    let is_table = hash.encoding() == HashEncoding::Hashtable;
    let cost = |(field, value, at_ms): &(Vec<u8>, Vec<u8>, Option<Millis>)| {
        let lengths = if value.len() < 16 { 1 } else { 3 };
        let of_deadline = at_ms.map_or(0, |_| field.len() + 88);
        field.len() + value.len() + of_deadline + if is_table { 48 } else { lengths }
    };
    let count_byte = usize::from(!is_table && !model.is_empty());
    assert_eq!(hash.bytes(), model.iter().map(cost).sum::<usize>() + count_byte);
    let (next, part) = hash.scan(0, 2);
    assert_eq!(next as usize, if is_table { model.len().saturating_sub(2) } else { 0 });
    assert!(part.eq(hash.iter().skip(next as usize)));

    let mut copy = Hash::with_encoding(hash.encoding());
    copy.append(hash);
    assert_eq!((copy.bytes(), copy.footprint()), (hash.bytes(), hash.footprint()));
}

#[test]
fn deadlines_sizes_and_undo_do_not_depend_on_the_encoding() {
    for seed in 0..27 {
        let (mut hash, mut model, mut random) = (Hash::default(), Timed::new(), Random::new(seed));
        for _ in 0..30 {
            let before = model.clone();
            let is_recording = random.below(3) == 0 && hash.begin_undo_log();
            (0..25).for_each(|_| change_timed(&mut hash, &mut model, &mut random, seed));
            check_timed(&hash, &model);
            if is_recording {
                hash.end_undo_log().walk_back(&mut hash);
                model = before;
                check_timed(&hash, &model);
            }
        }
    }
}

#[test]
fn the_encoding_changes_beyond_its_limits() {
    let mut hash = Hash::default();
    for number in 0..COMPACT_LEN_MAX as u16 {
        hash.set(&name(number), &[b'v'; COMPACT_STRING_BYTES_MAX]);
    }
    assert_eq!(hash.encoding().name(), "listpack");
    hash.set(b"one more", b"");
    assert_eq!(hash.encoding().name(), "hashtable");
    hash.remove(b"one more");
    assert_eq!(hash.encoding().name(), "hashtable");

    let mut hash = Hash::default();
    hash.set(&[b'f'; COMPACT_STRING_BYTES_MAX + 1], b"");
    assert_eq!(hash.encoding().name(), "hashtable");
}

#[test]
fn the_account_of_a_table_is_that_of_its_content() {
    let mut hash = Hash::with_encoding(HashEncoding::Hashtable);
    let mut model = BTreeMap::new();
    for number in 0..1000u16 {
        let value = vec![0; usize::from(number * 7 % 50)];
        hash.set(&name(number % 300), &value);
        model.insert(name(number % 300), value);
        if number.is_multiple_of(3) {
            hash.remove(&name(number % 100));
            model.remove(&name(number % 100));
        }
    }
    let content: usize = model.iter().map(|(field, value)| field.len() + value.len()).sum();
    assert_eq!(hash.bytes(), content + model.len() * PAIR_OVERHEAD_BYTES);
}

#[test]
fn random_access_skips_expired_fields() {
    for len in [5, 64, 200, 1500u16] {
        let mut hash = Hash::default();
        for number in 0..len {
            hash.set(&name(number), b"");
            if number % 150 != 3 {
                hash.set_deadline(&name(number), 1 + u64::from(number * 7 % 10));
            }
        }
        for view in [0, 1, 5, 10].map(|clock_ms| hash.at_time(clock_ms)) {
            let live = view.live_positions();
            assert!((0..).map_while(|index| hash.at(live.get(index)?)).eq(view.iter()));
            assert_eq!(view.at(view.len() - 1), view.iter().last());
        }
    }
}
