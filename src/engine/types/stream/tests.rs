//! The size, the undo log and the payload of a stream as a whole.

use super::{Group, Limits, Stream, StreamId, rdb};
use crate::base::random::Random;
use crate::engine::base::rdb::{Input, VERSION, Writer, close};
use crate::engine::keyspace::digest_of;
use crate::engine::types::data_type::DataType;
use crate::engine::types::resume::Position;

/// Changes the groups or the producers of `stream` at random.
fn change(stream: &mut Stream, random: &mut Random, time: u64) {
    let (name, id) = ([random.below(4) as u8], StreamId { ms: time, seq: 0 });
    let (label, now_ms) = ([random.below(6) as u8], time * 100);
    match random.below(20) {
        0..3 => _ = stream.groups.insert(name[..].into(), Group::new(StreamId::MIN, None)),
        3 => _ = stream.groups.remove(&name),
        4..8 => stream.groups.get_mut(&name).into_iter().for_each(|group| group.release(id, 1)),
        8..10 => stream.forget_references(StreamId { ms: time - random.below(9) as u64, seq: 0 }),
        10 => stream.producers_mut().set_limits(Limits { seconds: 1 + time % 2, names: 2 }),
        11..13 => _ = stream.producers_mut().find(&name, &label, now_ms),
        _ => stream.producers_mut().add(id, &name, &label, now_ms),
    }
    let counted = stream.groups.iter().map(|(name, group)| name.len() + group.bytes());
    assert_eq!(stream.groups.bytes(), counted.sum::<usize>());
}

#[test]
fn changes_of_groups_and_producers_are_counted_and_undone_exactly() {
    for seed in 0..300 {
        let (mut stream, mut random) = (Stream::default(), Random::new(seed));
        (10..10 + seed % 50).for_each(|time| change(&mut stream, &mut random, time));
        let before = (digest_of(&stream), stream.bytes());
        stream.begin_undo_log();
        (60..100).for_each(|time| change(&mut stream, &mut random, time));
        stream.end_undo_log().walk_back(&mut stream);
        assert_eq!((digest_of(&stream), stream.bytes()), before, "seed {seed}");
    }
}

#[test]
fn the_undo_log_of_an_addition_does_not_grow_with_groups_or_producers() {
    let logged_bytes = |count: u64| {
        let mut stream = Stream::default();
        for ms in 1..=count {
            let name = ms.to_le_bytes();
            stream.groups.insert(name[..].into(), Group::new(StreamId::MIN, None));
            stream.producers_mut().add(StreamId { ms, seq: 0 }, &name, b"name", 1);
        }
        stream.begin_undo_log();
        stream.producers_mut().add(StreamId::MAX, b"producer", b"name", 1);
        assert!(stream.groups.values().all(|group| !group.undo_log.is_on()));
        stream.end_undo_log().bytes()
    };
    assert_eq!(logged_bytes(1), logged_bytes(1000));
}

#[test]
fn a_payload_is_the_same_in_one_pass_and_in_steps() {
    for (len, value_len) in [(0, 0), (100, 1), (101, 1), (64, 127), (7000, 0), (70, 5000)] {
        let mut stream = Stream::default();
        for at in 1..=len {
            stream.log.append(StreamId { ms: 2 * at, seq: at % 3 }, &[b"f", &vec![7; value_len]]);
        }
        let (mut out, mut next) = <(Writer, Position)>::default();
        Stream::write_rdb_head(&stream, &mut out);
        while !Stream::write_rdb_items(&stream, &mut out, &mut next, 0) {}
        let read = rdb::read(&mut Input::new(&out.bytes[1..]), out.bytes[0]).unwrap();
        assert_eq!(digest_of(&read), digest_of(&stream));
        assert_eq!(rdb::dump(&stream), close(out.bytes, VERSION));
    }
}
