//! A builder must be indistinguishable from adding elements one by one, as released nodes do. That
//! includes the size after each element, on which running out of memory depends.

use super::hash::{self, Hash, HashEncoding};
use super::list::{self, End, List};
use super::set::{self, Set, SetEncoding};
use super::sorted_set::{self, SortedSet};
use super::value::Value;
use crate::base::random::Random;
use crate::engine::base::number::parse_integer;
use crate::engine::export::rdb;
use crate::engine::keyspace::digest_of;

/// Sequences around the limits of the compact encodings, with a few unusual or repeated names.
fn cases() -> impl Iterator<Item = (usize, Vec<Vec<u8>>)> {
    let mut random = Random::new(1);
    (0..510).map(move |case| {
        let len =
            [0, 1, 2, 9, 32, 33, 34, 127, 128, 129, 130, 255, 256, 480, 512, 513, 540][case % 17];
        let style = random.below(3);
        let mut names = Vec::from_iter((0..len).map(|at| match style {
            0 => format!("{at}"),
            1 => format!("{}", random.next().cast_signed() >> (case % 56)),
            _ => format!("m{at:0width$}", width = case % 64),
        }));
        for _ in 0..random.below(3).min(len) {
            let at = [random.below(len), len - 1][random.below(2)];
            let unusual = [0, 1, 64, 65, 300].get(random.below(8)).map(|len| "x".repeat(*len));
            names[at] = unusual.unwrap_or_else(|| names[random.below(len)].clone());
        }
        (case, names.into_iter().map(String::into_bytes).collect())
    })
}

fn assert_same(values: [Value; 2], case: usize) {
    let views = values.each_ref().map(Value::view);
    let [one, other] = views.map(|it| (digest_of(&it), it.footprint(), it.logical_bytes()));
    assert_eq!(one, other, "case {case}");
}

#[test]
fn sets() {
    for (case, names) in cases() {
        let encodings = [SetEncoding::Intset, SetEncoding::Listpack, SetEncoding::Hashtable];
        let mut plain = Set::with_encoding(encodings[case % 5 / 2]);
        let mut built = plain.clone();
        let mut builder = set::Builder::new(&mut built);
        for name in &names {
            let is_new = match parse_integer(name).filter(|_| case % 3 == 0) {
                Some(integer) => builder.add_integer(integer),
                None => builder.add(name),
            };
            assert_eq!((is_new, builder.bytes()), (plain.add(name), plain.bytes()));
        }
        drop(builder);
        assert!(names.iter().all(|name| built.contains(name)));
        assert_same([built, plain].map(Value::Set), case);
    }
}

#[test]
fn sets_with_member_ttls() {
    for (case, names) in cases().filter(|(_, names)| !names.is_empty()) {
        let mut plain = Set::default();
        plain.make_expiring();
        for (at, name) in (0..).zip(&names) {
            plain.add(name);
            assert!(at % 3 == 1 || plain.set_deadline(name, 1 + at % 7));
        }
        let plain = Value::Set(plain);
        assert_same([rdb::load(&rdb::dump(&plain)).unwrap(), plain], case);
    }
}

#[test]
fn hashes() {
    for (case, names) in cases() {
        let encoding = if case % 7 == 0 { HashEncoding::Hashtable } else { HashEncoding::Listpack };
        let [mut built, mut plain] = [encoding; 2].map(Hash::with_encoding);
        let mut builder = hash::Builder::new(&mut built);
        for (at, (field, value)) in (0..).zip(names.iter().zip(names.iter().rev())) {
            assert_eq!(builder.bytes(), plain.bytes());
            assert_eq!(builder.set(field, value), plain.set(field, value));
            let deadline = [None, Some(900 - at), Some(at % 4).filter(|ms| *ms > 0)][case % 3];
            let deadline = deadline.filter(|_| case % 2 == 0 || at > 200);
            builder.expire(field, deadline);
            assert!(deadline.is_none_or(|at_ms| plain.set_deadline(field, at_ms)));
        }
        drop(builder);
        let deadlines = plain.iter().skip(1).map(|(field, _)| plain.deadline(field).unwrap_or(0));
        assert!(built.deadlines_from(1).map(|it| it.ms()).eq(deadlines));
        assert!(plain.iter().all(|(field, value)| built.get(field) == Some(value)));
        assert_eq!(built.first_deadline(), plain.first_deadline());
        assert_same([built, plain].map(Value::Hash), case);
    }
}

#[test]
fn sorted_sets() {
    let unusual = [0.0, -0.0, f64::INFINITY, f64::NEG_INFINITY, 0.5, -3e9, 1e17];
    for (case, names) in cases() {
        let [mut built, mut plain] = <[SortedSet; 2]>::default();
        let mut builder = sorted_set::Builder::new(&mut built);
        for (at, name) in names.iter().enumerate() {
            let score = [at as f64, 1.0, unusual[at % 7]][case % 3];
            assert_eq!(builder.bytes(), plain.bytes());
            assert_eq!(builder.insert(name, score), plain.insert(name, score));
        }
        drop(builder);
        assert_same([built, plain].map(Value::SortedSet), case);
    }
}

#[test]
fn lists() {
    for (case, names) in cases() {
        let [mut built, mut plain] = <[List; 2]>::default();
        let mut builder = list::Builder::new(&mut built);
        for (at, name) in names.iter().enumerate() {
            // Some elements take most of a chunk, or more.
            let name = &name.repeat(if (at + case) % 50 == 0 { case } else { 1 });
            builder.push(name);
            plain.push(End::Right, name);
            assert_eq!(builder.bytes(), plain.bytes());
        }
        drop(builder);
        assert_same([built, plain].map(Value::List), case);
    }
}
