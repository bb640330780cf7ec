//! Bloom filters in parts.

use super::*;
use crate::engine::Engine;
use crate::engine::base::rdb::Writer;
use crate::engine::base::reply::Protocol::Resp2;
use crate::engine::testing::{engine, flat, replicate, run_words};
use crate::random::Random;

/// A filter with a tiny layer and one of five parts.
fn filled() -> Engine {
    let (mut engine, items) = (engine(), (0..300).map(|it| format!(" {it}")).collect::<String>());
    flat(&mut engine, &format!("BF.INSERT k CAPACITY 25 EXPANSION 30000 ITEMS{items}"));
    engine
}

fn payloads(source: &Engine, level: Level) -> Vec<Vec<u8>> {
    let value = source.keyspace.peek(0, b"k").unwrap().value.to_value();
    let bytes = file("REDIS0012", &record(b"k", &value));
    let (mut reader, mut payloads) = (FileReader::new(Bytes(&bytes)), Vec::new());
    reader.set_level(level);
    while let Item::Part(part) = reader.next_item().unwrap() {
        assert_eq!(part.goes_on, !payloads.is_empty());
        payloads.push(part.payload);
    }
    payloads
}

fn accepts(engine: &mut Engine, command: &str, payload: &[u8]) -> bool {
    run_words(engine, Resp2, &[command.as_bytes(), b"k", b"0", payload]) == b"+OK\r\n"
}

#[test]
fn the_parts_of_a_filter_add_up_to_it_also_on_a_replica() {
    let (source, mut target, mut replica) = (filled(), engine(), engine());
    let parts = payloads(&source, Level::HIGHEST);
    assert!(parts.len() == 6 && parts.iter().all(|it| it.len() < PART_BYTES + 100));
    target.keyspace.record_effects(usize::MAX);
    assert!(accepts(&mut target, "RESTORE", &parts[0]));
    for part in &parts[1..] {
        assert!(accepts(&mut target, "RAFT.EXTEND", part));
        assert_eq!(flat(&mut target, "BF.EXISTS k 0"), ":1");
    }
    replicate(&mut target, &mut replica);
    let states =
        [source, target, replica].map(|it| (it.keyspace.digest_of_values(), it.keyspace.memory()));
    assert_eq!(states, [states[0]; 3]);
}

#[test]
fn a_part_needs_its_predecessor_and_level_6_and_can_be_undone() {
    let (parts, mut target) = (payloads(&filled(), Level::HIGHEST), engine());
    assert!(!accepts(&mut target, "RAFT.EXTEND", &parts[1]));
    assert!(!accepts(&mut target, "RESTORE", &parts[1]));
    assert!(parts[..2].iter().all(|part| accepts(&mut target, "RAFT.EXTEND", part)));
    let before = target.keyspace.digest_of_values();
    assert!(!accepts(&mut target, "RAFT.EXTEND", &parts[3]));
    target.keyspace.begin_undo();
    assert!(accepts(&mut target, "RAFT.EXTEND", &parts[2]));
    target.keyspace.undo_changes();
    target.set_level(Feature::Bloom.level());
    assert!(!accepts(&mut target, "RAFT.EXTEND", &parts[2]));
    assert_eq!(target.keyspace.digest_of_values(), before);
    assert_eq!(payloads(&filled(), Feature::Bloom.level()).len(), 1);
}

fn read_in_pieces(encoded: &[u8]) -> Option<Vec<u8>> {
    let (mut input, mut whole) = (FileReader::new(Bytes(encoded)).input, Vec::new());
    let mut string = long_string::LongString::begin(&mut input).ok()?;
    while !string.is_finished() {
        let piece = string.next_piece(&mut input).ok()?;
        assert!(piece.len() < 3 * PART_BYTES);
        whole.extend_from_slice(piece);
    }
    Some(whole)
}

#[test]
fn a_compressed_string_reads_the_same_in_pieces() {
    let (mut random, mut packed, mut len) = (Random::new(1), Vec::new(), 0);
    while len < 4 * PART_BYTES {
        let (literals, repeated) = (1 + random.below(32), random.below(256));
        packed.push(literals as u8 - 1);
        packed.extend((0..literals).map(|_| random.next() as u8));
        let distance = random.below(16_000).min(8191).min(len);
        packed.extend([0xe0 | (distance >> 8) as u8, repeated as u8, distance as u8]);
        len += literals + 9 + repeated;
    }
    for (cut, claimed) in [(0, len), (1, len), (0, len - 1), (0, len + 1)] {
        let mut out = Writer::default();
        out.byte(0xc3);
        [packed.len() - cut, claimed].iter().for_each(|it| out.length(*it as u64));
        out.raw(&packed);
        let whole = rdb::Input::new(&out.bytes).string().ok();
        assert_eq!(whole.is_some(), (cut, claimed) == (0, len));
        assert!(read_in_pieces(&out.bytes).as_deref() == whole.as_deref());
    }
    assert_eq!(read_in_pieces(b"\xc2\x4e\x61\xbc\0").unwrap(), b"12345678");
}
