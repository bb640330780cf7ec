//! The template hashes of Redis 8.10, in files and in payloads.

use super::*;
use crate::engine::base::rdb::Writer;
use crate::engine::base::rdb::packed::ListpackWriter;
use crate::engine::base::reply::Protocol;
use crate::engine::export::rdb::{RdbError, load_within};
use crate::engine::testing::{check, engine, run_words};

/// Template 5, with the fields `7` and `name`.
const TEMPLATE: &[u8] = b"\xf2\x05\x02\xc0\x07\x04name";

/// The values `42` and `Ann` as RDB strings.
const VALUES: &[u8] = b"\xc0\x2a\x03Ann";

/// A listpack of these space-separated items, as an RDB string.
fn listpack(items: &str) -> Vec<u8> {
    let mut listpack = ListpackWriter::new();
    for item in items.split(' ') {
        match item.parse() {
            Ok(integer) => listpack.integer(integer),
            Err(_) => listpack.string(item.as_bytes()),
        }
    }
    let mut out = Writer::default();
    out.string(&listpack.finish());
    out.into_bytes()
}

/// The same hash with each encoding of its fields and of its values.
fn payload_bodies() -> Vec<Vec<u8>> {
    let fields = [[b"\0", &listpack("7 name")[..]].concat(), [b"\x01", &TEMPLATE[2..]].concat()];
    let bodies = |fields: Vec<u8>| {
        [
            [&[29], &fields[..], &listpack("5 42 Ann")].concat(),
            [&[31], &fields[..], VALUES].concat(),
        ]
    };
    fields.into_iter().flat_map(bodies).collect()
}

#[test]
fn template_hashes_in_a_file_become_plain_hashes() {
    let packed = [b"\x1e\x01k", &listpack("5 42 Ann")[..]].concat();
    for hash in [packed, [b"\x20\x01k\x05", VALUES].concat()] {
        let bytes = file("REDIS0015", &[TEMPLATE, b"\xfd\x07\0\0\0", &hash].concat());
        let plain = read_body(b"\xfd\x07\0\0\0\x04\x01k\x02\xc0\x07\xc0\x2a\x04name\x03Ann");
        let [part, plain] = [read(&bytes), plain].map(|items| match &items.unwrap()[..] {
            [Item::Part(part), Item::End] => part.clone(),
            other => panic!("{other:?}"),
        });
        let value = load(&part.payload).unwrap();
        assert_eq!(dump(&value), dump(&load(&plain.payload).unwrap()));
        assert_eq!((part.key, part.deadline_ms), (plain.key, plain.deadline_ms));
        assert!((0..bytes.len()).all(|cut| read(&bytes[..cut]).is_err()));
    }
}

#[test]
fn a_large_template_hash_is_split() {
    let (mut body, mut expected) = (Writer::default(), Hash::default());
    body.raw(b"\xf2\0\x05\x01a\x01b\x01c\x01d\x01e\x20\x01k\0");
    for field in b'a'..=b'e' {
        let value = vec![field; PART_BYTES / 2];
        body.string(&value);
        expected.set(&[field], &value);
    }
    let (mut whole, mut continues) = (Value::Hash(Hash::default()), Vec::new());
    for item in read(&file("REDIS0015", &body.into_bytes())).unwrap() {
        let Item::Part(part) = item else { continue };
        continues.push(part.goes_on);
        assert!(whole.append(load(&part.payload).unwrap()));
    }
    assert_eq!(continues, [false, true, true]);
    assert_eq!(digest_of(&whole), digest_of(&Value::Hash(expected)));
}

#[test]
fn inconsistent_templates_are_refused() {
    let packed = |items| [b"\x1e\x01k", &listpack(items)[..]].concat();
    let others = [TEMPLATE, b"\xf2\x06\0", b"\x20\x01k\x06"].map(<[u8]>::to_vec);
    for rest in ["6 a b", "-1 a b", "5 a", "5 a b c"].map(packed).into_iter().chain(others) {
        let read = read(&file("REDIS0015", &[TEMPLATE, &rest].concat()));
        assert_eq!(read, Err(FileError::Damaged), "{rest:?}");
    }
    assert_eq!(read(&file("VALKEY080", TEMPLATE)), Err(FileError::Opcode(242)));
}

#[test]
fn the_templates_of_a_file_are_bounded() {
    let mut reader = FileReader::new(Bytes(b"REDIS0015\xf2\0\x3f\x01a\x01b\x01c"));
    reader.templates.bytes = TEMPLATES_BYTES_MAX - 300;
    assert_eq!(reader.next_item(), Err(FileError::TemplatesTooLarge));
}

#[test]
fn payloads_are_restored_with_or_without_a_checksum() {
    for body in payload_bodies() {
        for payload in [[&body[..], &[15, 0], &[0; 8]].concat(), close(body, 15)] {
            let mut engine = engine();
            let restore: [&[u8]; 4] = [b"RESTORE", b"k", b"0", &payload];
            let reply = run_words(&mut engine, Protocol::Resp2, &restore);
            assert_eq!(reply, b"+OK\r\n", "{payload:?}");
            check(&mut engine, "HMGET k 7 name", "*2\r\n$2\r\n42\r\n$3\r\nAnn\r\n");
        }
    }
}

#[test]
fn malformed_and_oversized_payloads_are_refused() {
    for body in payload_bodies() {
        assert!((0..body.len()).all(|cut| load(&close(body[..cut].to_vec(), 15)).is_err()));
        assert_eq!(load(&[&body[..], &[15, 0], &[1; 8]].concat()).err(), Some(RdbError::Footer));
        assert_eq!(load(&close(body.clone(), 14)).err(), Some(RdbError::Format));
        assert_eq!(load_within(&close(body, 15), 100).err(), Some(RdbError::TooLarge));
    }
    // No fields, a duplicate field, an unknown format, and a reference to a template.
    for body in [&b"\x1f\x01\0"[..], b"\x1f\x01\x02\x01a\x01a\0\0", b"\x1f\x02", b"\x20\0\x01v"] {
        assert_eq!(load(&close(body.to_vec(), 15)).err(), Some(RdbError::Format), "{body:?}");
    }
}
