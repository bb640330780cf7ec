//! Compares the footprint of each type with the memory that it really allocates, and relocates it.

use std::fmt::Debug;

use super::hash::Hash;
use super::list::{End, List};
use super::set::Set;
use super::sorted_set::SortedSet;
use super::stream::{Delivery, Group, Limits, Stream, StreamId};
use super::value::{Kind, Value};
use crate::base::random::Random;
use crate::engine::base::defrag::Defrag;
use crate::engine::keyspace::digest_of;
use crate::engine::types::data_type::DataType;
use crate::sys::counting::heap_bytes;

trait Measured: Default + Debug {
    fn counted(&self) -> usize;
    fn relocate(&mut self, cursor: &mut usize, defrag: &mut Defrag<'_>) -> bool;
    fn is_excused(step: usize, real: usize, counted: usize) -> bool;
}

macro_rules! measured {
    ($is_excused:expr; $($type:ty),*) => {$(
        impl Measured for $type {
            fn counted(&self) -> usize {
                self.footprint()
            }

            fn relocate(&mut self, cursor: &mut usize, defrag: &mut Defrag<'_>) -> bool {
                self.defragment(cursor, defrag)
            }

            fn is_excused(step: usize, real: usize, counted: usize) -> bool {
                $is_excused(step, real, counted)
            }
        }
    )*};
}

measured!(|_, _, _| false; List, SortedSet);
measured!(awaits_index; Hash);
// A set of one long member takes a little more than the cap on its footprint.
measured!(|step, real, counted| {
    awaits_index(step, real, counted) || (counted..=counted + 128).contains(&real)
}; Set);

impl Measured for Box<Stream> {
    fn counted(&self) -> usize {
        self.footprint()
    }

    fn relocate(&mut self, cursor: &mut usize, defrag: &mut Defrag<'_>) -> bool {
        let mut value = Value::Stream(std::mem::take(self));
        let is_done = value.defragment(cursor, defrag);
        let Value::Stream(stream) = value else { unreachable!() };
        *self = stream;
        is_done
    }

    fn is_excused(_: usize, _: usize, _: usize) -> bool {
        false
    }
}

/// A growing table is counted with an index a few rows before it gets one.
fn awaits_index(step: usize, real: usize, counted: usize) -> bool {
    matches!(step, 60..62 | 512..533) && counted > real
}

/// A length of elements, and how many of them to add.
const SHAPES: [(usize, usize); 7] =
    [(8, 40_000), (30, 3000), (100, 3000), (300, 1500), (1100, 600), (4200, 200), (20_000, 50)];

static FILLER: [u8; 20_000] = [b'v'; 20_000];

/// A distinct name of `len` bytes, which must be at least 8.
fn name(number: usize, len: usize) -> Vec<u8> {
    [&FILLER[..len - 8], &number.to_be_bytes()].concat()
}

/// Adds the numbers below `count`, and then removes all but one, in order or at random. After every
/// step, the footprint should be within 15 % of the heap bytes. Returns the worst step otherwise.
fn check<T: Measured>(
    shape: impl Debug,
    count: usize,
    add: impl Fn(&mut T, usize),
    remove: impl Fn(&mut T, usize),
) -> Option<String> {
    let mut worst = (0.0, 0, 0, 0);
    let mut shuffled: Vec<usize> = (0..count).collect();
    let mut random = Random::new(1);
    (1..count).for_each(|index| shuffled.swap(index, random.below(index + 1)));
    for order in [(0..count).collect(), shuffled] {
        let start = heap_bytes();
        let mut value = T::default();
        for step in 0..2 * count - 1 {
            match step.checked_sub(count) {
                None => add(&mut value, step),
                Some(index) => remove(&mut value, order[index]),
            }
            let (real, counted) = (heap_bytes().wrapping_sub(start), value.counted());
            let error = real.abs_diff(counted) as f64 / real as f64;
            if error > worst.0 && !T::is_excused(step, real, counted) {
                worst = (error, step, real, counted);
            }
        }
    }
    let (error, step, real, counted) = worst;
    (error > 0.15).then(|| format!("{shape:?}, step {step} of 2 x {count}: {counted} for {real}"))
}

#[test]
fn the_footprint_of_a_hash_is_close_to_its_memory() {
    let mut misses = Vec::new();
    for (len, count) in SHAPES {
        for every in [1, 10, usize::MAX] {
            let add = |hash: &mut Hash, number: usize| {
                hash.set(&name(number, 8), &FILLER[..len]);
                if (number + 1).is_multiple_of(every) {
                    hash.set_deadline(&name(number, 8), 1 + number as u64);
                }
            };
            let count = if every == usize::MAX { count } else { count.min(3000) };
            misses.extend(check((len, every), count, add, |hash, number| {
                _ = hash.remove(&name(number, 8))
            }));
        }
    }
    assert!(misses.is_empty(), "{misses:#?}");
}

#[test]
fn the_footprint_of_a_set_is_close_to_its_memory() {
    let mut misses = Vec::new();
    for (len, count) in SHAPES {
        let add = |set: &mut Set, number| _ = set.add(&name(number, len));
        let remove = |set: &mut Set, number| _ = set.remove(&name(number, len));
        misses.extend(check(len, count.min(5000), add, remove));
    }
    assert!(misses.is_empty(), "{misses:#?}");
}

#[test]
fn the_footprint_of_a_list_is_close_to_its_memory() {
    let mut misses = Vec::new();
    for (len, count) in SHAPES {
        let push = |list: &mut List, number| list.push(End::Right, &name(number, len));
        misses.extend(check(("queue", len), count, push, |list, _| list.discard(1, End::Left)));
        let remove =
            |list: &mut List, number| _ = list.remove_equal(&name(number, len), 1, End::Left);
        let insert = |list: &mut List, number| list.insert(list.len() / 3, &name(number, len));
        misses.extend(check(("middle", len), count.min(1200), insert, remove));
    }
    assert!(misses.is_empty(), "{misses:#?}");
}

#[test]
fn the_footprint_of_a_sorted_set_is_close_to_its_memory() {
    let mut misses = Vec::new();
    for (len, count) in SHAPES {
        for factor in [1, 7919] {
            let add = |set: &mut SortedSet, number| {
                set.insert(&name(number, len), (number * factor % 65_521) as f64);
            };
            misses.extend(check((len, factor), count.min(12_000), add, |set, number| {
                set.remove(&name(number, len));
            }));
        }
    }
    assert!(misses.is_empty(), "{misses:#?}");
}

fn id(number: usize) -> StreamId {
    StreamId { ms: 1_700_000_000_000 + 5 * number as u64, seq: 0 }
}

#[test]
fn the_footprint_of_a_stream_is_close_to_its_memory() {
    let mut misses = Vec::new();
    for (len, count) in SHAPES {
        for has_same_names in [true, false] {
            let add = |stream: &mut Box<Stream>, number| {
                let field = name(if has_same_names { 0 } else { number }, 12);
                stream.log.append(id(number), &[&field, &FILLER[..len]]);
            };
            let count = count.min(5000);
            misses.extend(check(("delete", len, has_same_names), count, add, |stream, number| {
                stream.log.remove(id(number));
            }));
            misses.extend(check(("trim", len, has_same_names), count, add, |stream, _| {
                stream.log.trim_to_len(0, 1);
            }));
        }
    }
    assert!(misses.is_empty(), "{misses:#?}");
}

fn add_pending(stream: &mut Box<Stream>, number: usize, consumers: usize) {
    stream.log.append(id(number), &[b"field", &FILLER[..30]]);
    stream.groups.insert(b"group"[..].into(), Group::new(StreamId::MIN, None));
    let group = stream.groups.get_mut(b"group").unwrap();
    let (consumer, _) = group.see_consumer(&name(number % consumers, 12), 1);
    group.deliver(id(number), Delivery { consumer, at_ms: 1, count: 1 });
}

fn add_named(stream: &mut Box<Stream>, number: usize, producers: usize) {
    stream.log.append(id(number), &[b"field", &FILLER[..30]]);
    stream.producers_mut().set_limits(Limits { seconds: 1, names: 1000 });
    stream.producers_mut().add(id(number), &name(number % producers, 12), &name(number, 16), 1);
}

#[test]
fn the_footprint_of_groups_and_producers_is_close_to_their_memory() {
    let mut misses = Vec::new();
    for clients in [1, 5, 100] {
        let acknowledge = |stream: &mut Box<Stream>, number| stream.forget_references(id(number));
        let add = |stream: &mut Box<Stream>, number| add_pending(stream, number, clients);
        misses.extend(check(("consumers", clients), 2000, add, acknowledge));
        let add = |stream: &mut Box<Stream>, number| add_named(stream, number, clients);
        misses.extend(check(("producers", clients), 2000, add, |stream, number| {
            _ = stream.log.remove(id(number))
        }));
    }
    assert!(misses.is_empty(), "{misses:#?}");
}

#[test]
fn small_collections_take_little_more_than_their_strings() {
    let (mut hash, mut long, mut list, mut set) = <(Hash, Hash, List, SortedSet)>::default();
    for number in 0..5 {
        hash.set(&name(number, 8), &FILLER[..28]);
        hash.set_deadline(&name(number, 8), 1_700_000_000_000);
        long.set(&name(number, 8), &FILLER[..100]);
        list.push(End::Left, &name(number, 10));
        set.insert(&name(number, 10), number as f64);
    }
    let footprints = [hash.footprint(), long.footprint(), list.footprint(), set.footprint()];
    assert_eq!(footprints, [256, 640, 64, 64]);
}

/// Relocates everything in the smallest steps, which must take at least `steps_min`.
fn relocate<T: Measured>(count: usize, steps_min: usize, add: impl Fn(&mut T, usize)) {
    let mut value = T::default();
    (0..count).for_each(|number| add(&mut value, number));
    let before = (format!("{value:?}"), value.counted());
    let (mut cursor, mut steps, mut hits) = (0, 0, 0);
    loop {
        let mut defrag = Defrag::moving_all(0);
        let is_done = value.relocate(&mut cursor, &mut defrag);
        (steps, hits) = (steps + 1, hits + defrag.hits);
        if is_done {
            break;
        }
    }
    assert!(steps >= steps_min && hits >= steps as u64, "{steps} steps, {hits} blocks");
    assert_eq!((format!("{value:?}"), value.counted()), before);
    add(&mut value, count);
}

#[test]
fn relocation_proceeds_in_steps_and_changes_nothing() {
    for (count, steps_min) in [(3, 1), (500, 2)] {
        relocate(count, steps_min, |hash: &mut Hash, number| {
            hash.set(&name(number, 8), b"value");
            hash.set_deadline(&name(number, 8), 1 + number as u64 % 7);
        });
        relocate(count, steps_min, |list: &mut List, n| list.push(End::Left, &name(n, 30)));
        relocate(count, steps_min, |set: &mut SortedSet, n| _ = set.insert(&name(n, 30), 1.5));
        relocate(count, steps_min, |stream, number| add_pending(stream, number, 3));
        relocate(count / 2, steps_min, |stream, number| add_named(stream, number, 3));
    }
}

/// Removes much of a value with its undo log on. That must take little memory, and be reversible.
fn check_undone_removal<K: Kind + Debug>(mut value: Value, remove: impl Fn(&mut K)) {
    let state = |it: &Value| (digest_of(it), format!("{it:?}"), it.view().footprint());
    let before = state(&value);
    let start = heap_bytes();
    assert!(value.begin_undo_log());
    remove(K::of_mut(&mut value).unwrap());
    let undo_log = value.end_undo_log();
    let grown = heap_bytes().wrapping_sub(start).cast_signed();
    assert!(grown < before.2.cast_signed() / 5, "{grown} for {}", before.2);
    assert!(value.view().footprint() < before.2);
    undo_log.walk_back(&mut value);
    assert!(state(&value) == before);
}

#[test]
fn the_undo_log_of_a_large_removal_does_not_copy_the_collection() {
    let (mut list, mut set) = <(List, SortedSet)>::default();
    for number in 0..6000 {
        let is_common = number % 1000 < 300 && number % 7 > 0;
        list.push(End::Right, &name(if is_common { 0 } else { number }, 30));
        set.insert(&name(number, 30), (number * 7919 % 1009) as f64);
    }
    for (end, count) in [(End::Left, 900), (End::Right, 900), (End::Left, 5999), (End::Right, 6000)]
    {
        check_undone_removal(Value::List(list.clone()), |list: &mut List| list.discard(count, end));
        check_undone_removal(Value::List(list.clone()), |list: &mut List| {
            list.remove_equal(&name(0, 30), count, end);
        });
    }
    for ranks in [0..500, 2000..5000, 0..6000] {
        check_undone_removal(Value::SortedSet(set.clone()), |set: &mut SortedSet| {
            set.remove_range(ranks.clone());
        });
    }
}
