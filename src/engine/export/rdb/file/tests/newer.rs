//! Values and files of Redis from 8.6 on, and of Valkey from 9.0 on.

use super::*;
use crate::engine::base::reply::Protocol;
use crate::engine::export::rdb::{FOOTER_BYTES, RdbError, for_valkey};
use crate::engine::testing::{check, engine, run_words};
use crate::engine::types::stream::{Counts, Limits, StreamId};

/// DUMP of redis-server 8.6.2: five entries, of which the first two are pending in the group `g`.
/// The producers `q`, `p` and `q` have named the others `one`, `two` and `three`.
const OF_8_6: &str = "\
    1a011000000000000000010000000000000001c33d406911690000001e00050100010101816102000102200a0500\
    0181620204200a09f4ff8fcd792f08000009e00a122030e007250002e00912000360120101ff05810000082f79cd\
    9000040101000005010167810000082f79cd9000010202000000000000000100000000000000016982f7aaa20100\
    00010000082f79cd900000000000000000016982f7aaa20100000101026d656982f7aaa20100006982f7aaa20100\
    0002000000000000000100000000000000010000082f79cd900000000000000000013207020170010374776f8100\
    00082f79cd900003017102036f6e65810000082f79cd900002057468726565810000082f79cd90000403010d0028\
    62728f684626b0";

/// The same stream from 8.8.0, after XNACK of the first entry.
const OF_8_8: &str = "\
    1b011000000000000000010000000000000001c33d406911690000001e00050100010101816102000102200a0500\
    0181620204200a09f4ff8fcd792f08000009e00a122030e007250002e00912000360120101ff05810000082f79cd\
    9000040101000005010167810000082f79cd90000102020000000000000001000000000000000100000000000000\
    00010000082f79cd90000000000000000001a282f7aaa20100000101026d65a282f7aaa2010000a282f7aaa20100\
    00010000082f79cd9000000000000000000101000000000000000100000000000000013207020170010374776f81\
    0000082f79cd900003017102036f6e65810000082f79cd900002057468726565810000082f79cd90000403010e00\
    3d2f8471048bc3d6";

fn bytes(digits: &str) -> Vec<u8> {
    let byte = |at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap();
    (0..digits.len()).step_by(2).map(byte).collect()
}

/// Wraps a payload in a file and reads it back.
fn through_file(magic: &str, payload: &[u8]) -> Vec<u8> {
    let body = [&[payload[0], 1, b'k'], &payload[1..payload.len() - FOOTER_BYTES]].concat();
    match &read(&file(magic, &body)).unwrap()[..] {
        [Item::Part(part), Item::End] => part.payload.clone(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn streams_keep_their_producers_and_released_entries() {
    for (magic, digits, is_released) in [("REDIS0013", OF_8_6, false), ("REDIS0014", OF_8_8, true)]
    {
        let payload = bytes(digits);
        assert_eq!(through_file(magic, &payload), payload);
        let Ok(Value::Stream(stream)) = load(&payload) else { panic!("{magic}") };
        let producers = stream.producers.as_ref().unwrap();
        assert_eq!(producers.limits(), Limits { seconds: 50, names: 7 });
        assert_eq!(producers.counts(), Counts { added: 3, duplicates: 1 });
        let group = stream.groups.values().next().unwrap();
        let first = group.delivery(StreamId { ms: 1, seq: 1 }).unwrap();
        assert_eq!((group.pending_len(), first.is_released()), (2, is_released));
        for cut in 0..payload.len() - FOOTER_BYTES {
            assert!(load(&close(payload[..cut].to_vec(), VERSION_TEMPLATES)).is_err(), "{cut}");
        }
    }
}

#[test]
fn a_stream_from_redis_8_10_needs_no_newer_payload_version() {
    assert_eq!(through_file("REDIS0015", &bytes(OF_8_8)), bytes(OF_8_8));
}

#[test]
fn newer_payloads_are_restored() {
    let payload = bytes(OF_8_8);
    let restore: [&[u8]; 4] = [b"RESTORE", b"s", b"0", &payload];
    let mut engine = engine();
    assert_eq!(run_words(&mut engine, Protocol::Resp2, &restore), b"+OK\r\n");
    check(&mut engine, "XADD s IDMP p two * a b", "$15\r\n9000000000000-3\r\n");
}

#[test]
fn valkey_has_its_own_numbers_for_newer_types() {
    let mut hash = Hash::default();
    hash.set(b"f", b"v");
    hash.set(b"g", b"w");
    assert_eq!(for_valkey(&dump(&Value::Hash(hash.clone()))), None);
    hash.set_deadline(b"f", 90_000);
    let hash = Value::Hash(hash);
    let of_redis = dump(&hash);
    for magic in ["VALKEY080", "VALKEY081", "VALKEY099"] {
        let payload = through_file(magic, &for_valkey(&of_redis).unwrap());
        assert_eq!(digest_of(&load(&payload).unwrap()), digest_of(&hash));
    }
    let refused = FileError::Kind { kind: kind::HASH_METADATA, key: "h".to_owned() };
    assert_eq!(read(&file("VALKEY082", &record(b"h", &hash))), Err(refused));
    let body = of_redis[..of_redis.len() - FOOTER_BYTES].to_vec();
    assert_eq!(load(&close(body, 82)).err(), Some(RdbError::Format));
}

#[test]
fn a_newer_version_is_refused_only_for_unknown_content() {
    for magic in ["REDIS0016", "REDIS0040", "VALKEY090"] {
        let string = dump(&Value::string(b"v"));
        assert_eq!(dump(&load(&through_file(magic, &string)).unwrap()), string);
        let refused = FileError::Kind { kind: 50, key: "k".to_owned() };
        assert_eq!(read(&file(magic, b"\x32\x01k")), Err(refused));
        assert_eq!(read(&file(magic, b"\xf0")), Err(FileError::Opcode(240)));
    }
    assert_eq!(through_file("REDIS0018", &bytes(OF_8_8)), bytes(OF_8_8));
    let mut source = engine();
    check(&mut source, "SADDEX s EX 9 MEMBERS 1 m", ":1\r\n");
    let set = dump(source.keyspace.peek(0, b"s").unwrap().value);
    assert_eq!(dump(&load(&through_file("REDIS0018", &set)).unwrap()), set);
}

#[test]
fn newer_versions_and_zipmaps_are_restored() {
    // The first value is followed by two unused bytes, and the second has a long length.
    let zipmap = b"\x09\x13\x02\x01f\x01\x02v..\x01g\xfe\x02\0\0\0\0ww\xff";
    let hash = b"\x04\x02\x01f\x01v\x01g\x02ww";
    for (body, version) in [(&zipmap[..], 6), (hash, 16), (hash, 17), (hash, 18), (hash, 83)] {
        let (payload, mut engine) = (close(body.to_vec(), version), engine());
        assert!(load(&through_file("REDIS0006", &payload)).is_ok());
        let part = Part { key: b"k".to_vec(), payload, ..Part::default() };
        assert!(accepts(&mut engine, &part));
        check(&mut engine, "HMGET k f g", "*2\r\n$1\r\nv\r\n$2\r\nww\r\n");
    }
}
