//! Large hashes and sets: their content, their memory, and what a snapshot costs.

use std::collections::BTreeSet;

use super::containers::chunk::{Retained, Sharing};
use super::hash::Hash;
use super::resume::Position;
use super::set::Set;
use super::sorted_set::SortedSet;
use super::value::Value;
use crate::base::random::Random;
use crate::engine::base::bytes::SmallBytes;
use crate::engine::base::defrag::Defrag;
use crate::engine::base::reply::Protocol;
use crate::engine::keyspace::Entry;
use crate::engine::testing::{engine, run_line};
use crate::engine::types::data_type::DataType;
use crate::numbers::Millis;
use crate::sys::counting::{heap_bytes, take_largest};

/// Fields, values and deadlines in iteration order.
type Model = Vec<(Vec<u8>, Vec<u8>, Option<Millis>)>;

fn name(number: usize) -> Vec<u8> {
    format!("f{number:07}").into_bytes()
}

fn hash_of(len: usize, value_len: usize, expires: bool) -> Hash {
    let (mut hash, value) = (Hash::default(), vec![b'v'; value_len]);
    for number in 0..len {
        hash.set(&name(number), &value);
        if expires {
            hash.set_deadline(&name(number), 1 + number as u64);
        }
    }
    hash
}

/// One random change, which tends towards `goal` fields. One in `rarity` strings is long.
fn change(hash: &mut Hash, model: &mut Model, random: &mut Random, goal: usize, rarity: usize) {
    let mut bytes = |long: &[usize]| {
        let is_long = random.below(rarity) == 0;
        let len = if is_long { long[random.below(long.len())] } else { random.below(20) };
        vec![random.below(256) as u8; len]
    };
    let (mut field, value) = (bytes(&[56, 118, 119, 300]), bytes(&[0, 64, 110, 200, 9000]));
    let (index, at_ms) = (random.below(model.len().max(1)), 1 + random.below(50) as u64);
    match random.below(10) {
        choice if model.is_empty() || choice < 6 && model.len() < goal => {
            field.extend(random.below(usize::MAX).to_le_bytes());
            assert!(hash.set(&field, &value));
            assert!(choice == 0 || hash.set_deadline(&field, at_ms));
            model.push((field, value, (choice != 0).then_some(at_ms)));
        }
        0..7 => assert!(hash.remove(&model.swap_remove(index).0)),
        7 => {
            assert!(!hash.set_value(&model[index].0, &value));
            model[index].1 = value;
        }
        8 => assert_eq!(hash.clear_deadline(&model[index].0), model[index].2.take().is_some()),
        _ => model[index].2 = hash.set_deadline(&model[index].0, at_ms).then_some(at_ms),
    }
}

fn check(hash: &Hash, model: &Model) {
    assert!(hash.iter().eq(model.iter().map(|(field, value, _)| (&field[..], &value[..]))));
    assert!(model.iter().all(|(field, _, at_ms)| hash.deadline(field) == *at_ms));
    let timed: BTreeSet<_> = model.iter().filter_map(|it| Some((it.2?, &it.0[..]))).collect();
    assert!(hash.expiring_fields().eq(timed.iter().map(|(at_ms, field)| (*field, *at_ms))));
    assert_eq!(hash.first_deadline(), timed.first().map_or(0, |first| first.0));
    let due = timed.iter().filter(|it| it.0 <= 30).count();
    assert_eq!(hash.at_time(30).len(), model.len() - due);
}

#[test]
fn a_hash_and_its_snapshots_keep_their_content_in_every_encoding() {
    for (rarity, goals) in [(usize::MAX, [520, 3000, 520, 0]), (2, [70, 600, 100, 0])] {
        let (mut hash, mut model, mut random) = (Hash::default(), Model::new(), Random::new(1));
        let retained = Retained::unlimited();
        for goal in goals {
            for is_undone in [true, false] {
                let (before, shared) = (model.clone(), hash.share(&mut Sharing::new(&retained)));
                let is_recording = is_undone && hash.begin_undo_log();
                while model.len() != goal {
                    change(&mut hash, &mut model, &mut random, goal, rarity);
                }
                assert!(hash.defragment(&mut 0, &mut Defrag::moving_all(usize::MAX)));
                shared.into_iter().for_each(|shared| check(&shared, &before));
                assert_eq!(retained.bytes(), 0);
                if is_recording {
                    hash.end_undo_log().walk_back(&mut hash);
                    model = before;
                }
                check(&hash, &model);
                let mut copy = Hash::with_encoding(hash.encoding());
                copy.append(&hash);
                let sizes = |it: &Hash| (it.bytes(), it.footprint());
                assert_eq!(sizes(&copy), sizes(&hash));
            }
        }
    }
}

#[test]
fn a_write_during_a_snapshot_copies_a_few_chunks_and_counts_them() {
    let shapes = [(30_000, 8, false), (30_000, 8, true), (50, 30_000, false), (300, 30_000, false)];
    for shape @ (len, value_len, expires) in shapes {
        let (mut hash, retained) = (hash_of(len, value_len, expires), Retained::unlimited());
        let (start, mut sharing) = (heap_bytes(), Sharing::new(&retained));
        let mut shared = hash.share(&mut sharing).unwrap();
        assert!(sharing.copied_bytes() < hash.footprint() / 40, "{shape:?}");
        hash.set(&name(7), &vec![b'w'; value_len]);
        let (real, counted) = (heap_bytes().wrapping_sub(start), sharing.copied_bytes());
        assert!(real.abs_diff(counted + retained.bytes()) < real / 10, "{shape:?}");
        hash.remove(&name(9));
        let copied = retained.bytes();
        assert!(copied < 80 << 10, "{shape:?}: {copied}");
        shared.release_before(Position { index: len - 1, ..Position::default() });
        assert_eq!(retained.bytes() < copied, len > 256 && !expires, "{shape:?}");
        assert_eq!(shared.at(len - 1).unwrap().0, name(len - 1));
    }
}

#[test]
fn growing_and_shrinking_allocate_only_chunks() {
    let (mut set, mut sorted) = <(Set, SortedSet)>::default();
    take_largest();
    for number in 0..30_000 {
        set.add(&name(number));
        sorted.insert(&name(number), number as f64);
    }
    (0..30_000).for_each(|number| assert!(set.set_deadline(&name(number), 1)));
    for number in 0..30_000 {
        assert!(set.remove(&name(number)) && sorted.remove(&name(number)).is_some());
    }
    assert!(take_largest() <= 32 << 10);
}

#[test]
fn tables_count_what_they_do_in_version_0_8() {
    // The sums of MEMORY USAGE after the same commands in 0.8.0.
    let sums = [
        ("HSET k # v", "HDEL k #", 113_294_463),
        ("HSETEX k EX 9999 FIELDS 1 # v", "HDEL k #", 123_551_023),
        ("SADD k #", "SREM k #", 112_563_103),
        ("SADDEX k EX 9999 MEMBERS 1 #", "SREM k #", 122_385_919),
        ("ZADD k 1 #", "ZREM k #", 144_848_040),
    ];
    for (add, remove, expected) in sums {
        let (mut engine, mut sum) = (engine(), 0);
        for (width, step) in [30, 300].into_iter().flat_map(|it| (0..1400).map(move |n| (it, n))) {
            let name = format!("{}{}", "m".repeat(1 + step % 700 * 7 % width), step % 700);
            let line = if step < 700 { add } else { remove };
            run_line(&mut engine, Protocol::Resp2, &line.replace('#', &name));
            sum += engine.keyspace.memory();
        }
        assert_eq!(sum, expected, "{add}");
    }
}

/// The heap bytes of a value, plus what its key takes.
fn memory_of(make: impl FnOnce() -> Value) -> usize {
    let start = heap_bytes();
    let entry = Entry::new(SmallBytes::new(b"key:100"), make(), Default::default(), 0);
    heap_bytes().wrapping_sub(start) + entry.view().footprint() - entry.view().value.footprint()
}

#[test]
fn hashes_take_about_as_much_memory_as_in_redis_or_less() {
    const LENS: [usize; 8] = [10, 100, 129, 200, 400, 513, 1000, 10_000];
    // The growth of `used_memory` per key in Redis 8.8 with jemalloc, by the length of the values.
    let in_redis = [
        (8, [269, 2_095, 3_117, 4_144, 8_242, 22_185, 37_854, 489_416]),
        (32, [493, 5_167, 6_189, 10_285, 20_530, 34_497, 61_868, 729_360]),
        (100, [1_613, 14_975, 20_397, 29_792, 59_426, 81_017, 141_854, 1_529_360]),
        (1000, [10_813, 106_974, 139_075, 213_789, 427_421, 552_985, 1_061_854, 10_729_176]),
    ];
    for (value_len, sizes) in in_redis {
        for (len, size) in LENS.into_iter().zip(sizes) {
            let real = memory_of(|| Value::Hash(hash_of(len, value_len, false)));
            assert!(real * 100 <= size * 105, "{len} x {value_len}: {real} for {size}");
        }
    }
}
