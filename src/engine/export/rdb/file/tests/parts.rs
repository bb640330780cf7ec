//! The types whose later parts are continuations.

use super::*;
use crate::base::random::Random;
use crate::engine::base::rdb::{FOOTER_BYTES, Writer};
use crate::engine::testing::{START_MS, flat, replicate};

/// A large string, filter, document and stream, each as the key `k`.
fn sources() -> [Engine; 4] {
    let [mut string, mut filter, mut document, mut stream] = [(); 4].map(|()| engine());
    flat(&mut string, "SETRANGE k 1200000 end");
    let items = (0..300).map(|it| format!(" {it}")).collect::<String>();
    flat(&mut filter, &format!("BF.INSERT k CAPACITY 25 EXPANSION 30000 ITEMS{items}"));
    let members: Vec<_> = (0..200).map(|it| format!(r#""{it}":["{it:>3000}",0.1]"#)).collect();
    let text = format!("[{{{}}},true]", members.join(","));
    run_words(&mut document, Resp2, &[b"JSON.SET", b"k", b"$", text.as_bytes()]);
    flat(&mut stream, "XGROUP CREATE k g 0 MKSTREAM");
    flat(&mut stream, "XCFGSET k IDMP-MAXSIZE 9000");
    for number in 0..4200 {
        flat(&mut stream, &format!("XADD k IDMP p{} {number} * f v", number % 2));
        flat(&mut stream, &format!("XREADGROUP GROUP g c{} STREAMS k >", number % 3));
    }
    assert_eq!(flat(&mut stream, &format!("XNACK k g FAIL IDS 1 {START_MS}-7")), ":1");
    flat(&mut stream, &format!("XDEL k {START_MS}-9"));
    flat(&mut stream, "XGROUP CREATE k idle $");
    [string, filter, document, stream]
}

fn payload_of(engine: &Engine) -> Vec<u8> {
    dump(engine.keyspace.peek(0, b"k").unwrap().value)
}

fn split(source: &mut Engine) -> Vec<Part> {
    let reply = run_line(source, Resp2, "DUMP k");
    let start = reply.iter().position(|byte| *byte == b'\n').unwrap() + 1;
    let body = &reply[start..reply.len() - 2 - FOOTER_BYTES];
    parts_of(&file("REDIS0014", &[&[body[0], 1, b'k'], &body[1..]].concat())).collect()
}

#[test]
fn the_parts_add_up_to_the_value_also_on_a_replica_and_each_can_be_undone() {
    for mut source in sources() {
        let (mut target, mut replica) = (engine(), engine());
        let parts = split(&mut source);
        assert!(parts.len() > 3 && parts.iter().all(|it| it.payload.len() < PART_BYTES + 4000));
        let state = |it: &Engine| (it.keyspace.digest_of_values(), it.keyspace.memory());
        for part in &parts {
            let before = state(&target);
            target.keyspace.begin_undo();
            assert!(accepts(&mut target, part));
            target.keyspace.undo_changes();
            assert_eq!(state(&target), before);
            assert!(accepts(&mut target, part));
        }
        assert_eq!(state(&target), state(&source));
        target.keyspace.record_effects(usize::MAX);
        assert!(parts.iter().all(|part| accepts(&mut target, part)));
        replicate(&mut target, &mut replica);
        assert!(payload_of(&replica) == payload_of(&source));
    }
}

#[test]
fn a_continuation_needs_its_value() {
    for mut source in sources() {
        let (parts, mut target) = (split(&mut source), engine());
        assert!(!accepts(&mut target, &parts[1]));
        assert!(accepts(&mut target, &Part { deadline_ms: Some(1), ..parts[1].clone() }));
        assert!(!accepts(&mut target, &Part { goes_on: false, ..parts[1].clone() }));
        assert_eq!(flat(&mut target, "RPUSH k v"), ":1");
        assert!(!accepts(&mut target, &parts[1]));
        assert!(accepts(&mut target, &parts[0]));
        // Any items can be added to a document.
        assert!(flat(&mut target, "TYPE k").contains("JSON") || !accepts(&mut target, &parts[2]));
    }
}

#[test]
fn a_damaged_continuation_leaves_a_valid_value() {
    let mut random = Random::new(1);
    for mut source in sources() {
        let (parts, mut target) = (split(&mut source), engine());
        assert!(accepts(&mut target, &parts[0]));
        for part in &parts[1..] {
            for _ in 0..100 {
                let mut body = part.payload[..200.min(part.payload.len() - FOOTER_BYTES)].to_vec();
                let at = random.below(body.len());
                body[at] ^= 1 << random.below(8);
                accepts(&mut target, &Part { payload: close(body, 12), ..part.clone() });
            }
            accepts(&mut target, part);
            assert!(load(&payload_of(&target)).is_ok());
        }
    }
}

#[test]
fn the_limit_on_parts_refuses_only_a_large_element() {
    let (mut source, text) = (engine(), format!("\"{}\"", "x".repeat(3 * PART_BYTES)));
    run_words(&mut source, Resp2, &[b"JSON.SET", b"document", b"$", text.as_bytes()]);
    run_words(&mut source, Resp2, &[b"RPUSH", b"list", text.as_bytes()]);
    flat(&mut source, "SETRANGE string 1200000 end");
    for key in ["document", "list", "string"] {
        let value = source.keyspace.peek(0, key.as_bytes()).unwrap().value.to_value();
        let bytes = file("REDIS0012", &record(key.as_bytes(), &value));
        let mut reader = FileReader::new(Bytes(&bytes));
        reader.limit_parts(2 * PART_BYTES);
        let expected = (key != "string").then(|| FileError::TooLarge(key.to_owned()));
        assert_eq!(reader.next_item().err(), expected);
    }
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
