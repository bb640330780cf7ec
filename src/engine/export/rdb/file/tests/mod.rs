mod newer;
mod parts;
mod templates;

use super::*;
use crate::engine::Engine;
use crate::engine::base::reply::Protocol::Resp2;
use crate::engine::export::rdb::{dump, load};
use crate::engine::keyspace::digest_of;
use crate::engine::testing::{advance, engine, run_line, run_words};
use crate::engine::types::hash::Hash;
use crate::engine::types::list::{End, List};
use crate::engine::types::sorted_set::{SortedSet, SortedSetEncoding};
use crate::engine::types::value::Value;

/// Feeds the bytes of a slice.
struct Bytes<'a>(&'a [u8]);

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it ends")]
pub(crate) struct Ends;

impl Feed for Bytes<'_> {
    type Error = Ends;

    fn fill(&mut self, buffer: &mut [u8]) -> std::result::Result<(), Ends> {
        let (taken, rest) = self.0.split_at_checked(buffer.len()).ok_or(Ends)?;
        buffer.copy_from_slice(taken);
        self.0 = rest;
        Ok(())
    }
}

type Read = std::result::Result<Vec<Item>, FileError<Ends>>;

pub(crate) fn read(bytes: &[u8]) -> Read {
    let mut reader = FileReader::new(Bytes(bytes));
    let mut items = Vec::new();
    loop {
        items.push(reader.next_item()?);
        if items.last() == Some(&Item::End) {
            assert_eq!(reader.into_feed().0, b"", "nothing is left, and nothing was asked for");
            return Ok(items);
        }
    }
}

/// The parts of a valid file.
pub(crate) fn parts_of(bytes: &[u8]) -> impl Iterator<Item = Part> {
    parts_from(FileReader::new(Bytes(bytes)))
}

/// Like [`parts_of`], with the stored payloads of a backup.
pub(crate) fn stored_parts_of(bytes: &[u8]) -> impl Iterator<Item = Part> {
    parts_from(FileReader::new(Bytes(bytes)).with_stored_payloads())
}

fn parts_from(mut reader: FileReader<Bytes<'_>>) -> impl Iterator<Item = Part> {
    let items = std::iter::repeat_with(move || reader.next_item().unwrap());
    let items = items.take_while(|item| *item != Item::End);
    items.filter_map(|item| if let Item::Part(part) = item { Some(part) } else { None })
}

/// Loads a part as an import does.
pub(crate) fn accepts(
    engine: &mut Engine,
    Part { key, payload, goes_on, deadline_ms, .. }: &Part,
) -> bool {
    let at_ms = deadline_ms.unwrap_or(0).to_string();
    let command: &[&[u8]] = match goes_on {
        true => &[b"RAFT.EXTEND", key, at_ms.as_bytes(), payload],
        false => &[b"RESTORE", key, at_ms.as_bytes(), payload, b"ABSTTL", b"REPLACE"],
    };
    run_words(engine, Resp2, command) == b"+OK\r\n"
}

/// A file with this body and a valid trailer.
fn file(magic: &str, body: &[u8]) -> Vec<u8> {
    let mut bytes = [magic.as_bytes(), body, &[opcode::END]].concat();
    bytes.extend_from_slice(&crc64::checksum(&bytes).to_le_bytes());
    bytes
}

/// A key and value as encoded in a file.
fn record(key: &[u8], value: &Value) -> Vec<u8> {
    let payload = dump(value);
    let mut bytes = vec![payload[0], key.len() as u8];
    bytes.extend_from_slice(key);
    bytes.extend_from_slice(&payload[1..payload.len() - super::super::FOOTER_BYTES]);
    bytes
}

fn read_body(body: &[u8]) -> Read {
    read(&file("REDIS0012", body))
}

fn key_error(error: impl FnOnce(String) -> FileError<Ends>) -> Read {
    Err(error("k".to_owned()))
}

#[test]
fn opcodes_apply_to_the_value_that_follows() {
    let body = [
        &b"\xfa\x09redis-ver\x057.4.0\xfa\x0credis-offset\xc1\x10\x27"[..],
        b"\xf5\x04code",
        // A module without data of its own.
        b"\xf7\x81\0\0\0\0\0\0\0\x01\x02\x02\0",
        b"\xfe\x03\xfb\x02\x01\xf4\x01\x02\x03",
        b"\xfc\x01\x02\0\0\0\0\0\0\xf8\x40\x64\0\x01a\x01x",
        b"\xfd\x07\0\0\0\xf9\x09\0\x01b\xc0\x05",
        b"\xfc\xff\xff\xff\xff\xff\xff\xff\xff\0\x01c\x01x",
        b"\xfe\x41\x00\0\x01a\x01x",
    ]
    .concat();
    let items = read_body(&body).unwrap();
    let aux = |name: &[u8], value: &[u8]| Item::Aux { name: name.to_vec(), value: value.to_vec() };
    assert_eq!(items[0], aux(b"redis-ver", b"7.4.0"));
    assert_eq!(items[1], aux(b"redis-offset", b"10000"));
    assert_eq!(items[2], Item::Library(b"code".to_vec()));
    let part = |database, key: &[u8], body: &[u8]| Part {
        database,
        key: key.to_vec(),
        payload: close(body.to_vec(), VERSION_EXPIRING),
        ..Part::default()
    };
    let a = Part { deadline_ms: Some(513), idle_seconds: Some(100), ..part(3, b"a", b"\0\x01x") };
    let b = Part { deadline_ms: Some(7000), use_counter: Some(9), ..part(3, b"b", b"\0\xc0\x05") };
    let c = Part { deadline_ms: Some(1), ..part(3, b"c", b"\0\x01x") };
    let d = part(256, b"a", b"\0\x01x");
    let parts = [a, b, c, d].map(Item::Part);
    assert_eq!(items[3..7], parts);
    assert_eq!(items[7], Item::End);
}

#[test]
fn large_collections_come_in_parts_that_are_values() {
    let word = |number: usize| format!("{number:0>600}").into_bytes();
    let mut list = List::default();
    let mut hash = Hash::default();
    let mut sorted_set = SortedSet::with_encoding(SortedSetEncoding::Listpack);
    for number in 0..1250 {
        list.push(End::Right, &word(number));
        hash.set(&word(number), b"");
        hash.set_deadline(&word(number), 1000 + number as u64);
        sorted_set.insert(&word(number), number as f64);
    }
    let values = [Value::List(list), Value::Hash(hash), Value::SortedSet(sorted_set)];
    for value in values {
        let body = [b"\xfc\x01\0\0\0\0\0\0\0", &record(b"k", &value)[..], b"\0\x01s\0"].concat();
        let items = read_body(&body).unwrap();
        assert_eq!(items.len(), 5, "three parts, a string and the end");
        let Item::Part(last) = &items[3] else { panic!("{:?}", items[3]) };
        assert_eq!((&*last.key, last.goes_on, last.deadline_ms), (&b"s"[..], false, None));
        let mut whole: Option<Value> = None;
        for (number, item) in items[..3].iter().enumerate() {
            let Item::Part(part) = item else { panic!("{item:?}") };
            assert_eq!((&*part.key, part.goes_on), (&b"k"[..], number > 0));
            assert_eq!(part.deadline_ms, Some(1));
            assert!(part.payload.len() < PART_BYTES + 1000);
            let loaded = load(&part.payload).unwrap();
            match &mut whole {
                None => whole = Some(loaded),
                Some(whole) => assert!(whole.append(loaded)),
            }
        }
        let whole = whole.unwrap();
        assert_eq!(dump(&whole), dump(&value), "{}", value.type_name());
    }
}

#[test]
fn hashes_of_valkey_are_read() {
    let body =
        b"\x16\x01h\x02\x01f\x01v\x90\x5f\x01\0\0\0\0\0\x01g\x01w\xff\xff\xff\xff\xff\xff\xff\xff";
    let items = read(&file("VALKEY080", body)).unwrap();
    let Item::Part(part) = &items[0] else { panic!("{:?}", items[0]) };
    let mut hash = Hash::default();
    hash.set(b"f", b"v");
    hash.set(b"g", b"w");
    hash.set_deadline(b"f", 90_000);
    let loaded = load(&part.payload).unwrap();
    assert_eq!(digest_of(&loaded), digest_of(&Value::Hash(hash)));
    let refused = FileError::Kind { kind: 22, key: "h".to_owned() };
    assert_eq!(read_body(body), Err(refused));
}

#[test]
fn unreadable_content_is_rejected_by_name() {
    let large = [b"\0\x01k\x81", &(1u64 << 40).to_be_bytes()[..]].concat();
    let cases = [
        (read(b"REDIX0012\xff"), Err(FileError::Magic)),
        (read(b"REDIS00x2\xff"), Err(FileError::Magic)),
        (read(b"REDIS0080\xff"), Err(FileError::Version("0080".to_owned()))),
        (read(b"VALKEY012\xff"), Err(FileError::Version("012".to_owned()))),
        (read_body(b"\xf6\x01x"), Err(FileError::Opcode(246))),
        (read_body(b"\x1a\x01k\x01x"), key_error(|key| FileError::Kind { kind: 26, key })),
        (read_body(b"\x63\x01k\x01x"), key_error(|key| FileError::Kind { kind: 99, key })),
        (read_body(b"\x06\x01k\x01x"), key_error(FileError::ModuleValue)),
        (read_body(b"\xfe\xc0\x01"), Err(FileError::Damaged)),
        (read_body(b"\0\x01k\xc4\x01"), Err(FileError::Damaged)),
        (read_body(b"\0\x01k\x82\x01"), Err(FileError::Damaged)),
        (read_body(b"\0\xc3\x02\x05\xe0\0\x01x"), Err(FileError::Damaged)),
        (read_body(b"\x01\x01k\x05\x01x"), Err(FileError::Damaged)),
        (read_body(&large), key_error(FileError::TooLarge)),
    ];
    for (number, (read, expected)) in cases.into_iter().enumerate() {
        assert_eq!(read, expected, "case {number}");
    }
}

/// The id of the module type `ft_index0`, as an RDB length.
const SEARCH: &[u8] = b"\x81\x7e\xdf\xe2\x9d\xd7\xb1\xd0\x01";

fn search_data(fields: &[u8]) -> Vec<u8> {
    [&[opcode::MODULE_AUX], SEARCH, b"\x02\x01", fields, b"\0"].concat()
}

#[test]
fn unused_modules_and_redis_enterprise_hints_are_skipped() {
    let (deadline, key) = (&b"\xfd\x07\0\0\0"[..], b"\0\x01k\x01v");
    let expected = read_body(&[deadline, key].concat()).unwrap();
    let hints = vec![opcode::SLOT_NUMBER, 0x7f, 0xff, opcode::RAM_LRU, 40];
    for skipped in [search_data(b"\x02\0"), search_data(b"\x01\0\x02\0"), hints] {
        assert_eq!(read_body(&[deadline, &skipped, key].concat()).unwrap(), expected);
    }
}

#[test]
fn errors_name_the_module_or_type() {
    let search = "module 'ft_index0' (RediSearch indexes)";
    for (body, expected) in [
        (search_data(b"\x02\0\x02\x01"), search),
        (search_data(b"\x05\x01x"), search),
        ([b"\x07\x01k", SEARCH].concat(), "key 'k' has the unsupported module type 'ft_index0'"),
        (b"\x1c\x01k".to_vec(), "key 'k' has the unsupported type 28 (a Redis array)"),
        (vec![101], "unsupported opcode 101"),
    ] {
        let message = read(&file("REDIS0015", &body)).unwrap_err().to_string();
        assert!(message.contains(expected), "{message}");
    }
}

#[test]
fn checksums_are_checked_unless_the_source_makes_none() {
    let good = file("REDIS0010", b"\0\x01k\x05value");
    assert_eq!(read(&good).map(|items| items.len()), Ok(2));
    for cut in 0..good.len() {
        assert_eq!(read(&good[..cut]), Err(FileError::Feed(Ends)), "{cut}");
    }
    for position in 9..good.len() {
        for bit in 0..8 {
            let mut damaged = good.clone();
            damaged[position] ^= 1 << bit;
            assert!(read(&damaged).is_err(), "byte {position}");
        }
    }
    let without = [&good[..good.len() - 8], &[0; 8]].concat();
    assert_eq!(read(&without).map(|items| items.len()), Ok(2));
}

#[test]
fn member_ttls_follow_a_plain_set_as_auxiliary_fields() {
    use crate::engine::export::rdb::{FieldDeadlines, FileWriter};

    let mut source = engine();
    for number in 0..900 {
        let option = ["KEEPTTL", "PX 10", "EX 99"][number % 3];
        run_line(&mut source, Resp2, &format!("SADDEX s {option} MEMBERS 1 m{number}"));
    }
    for with_ttls in [false, true] {
        let writer = FileWriter::new(&mut source, FieldDeadlines::Redis, true);
        let (mut writer, mut file) = (writer.with_member_deadlines(with_ttls), Vec::new());
        while let Some(piece) = writer.next_piece(&mut source.keyspace, 500) {
            file.extend_from_slice(&piece);
        }
        assert_eq!(writer.has_dropped_member_deadlines(), !with_ttls);
        // A third of the members have expired by the time the file is loaded.
        let mut target = engine();
        advance(&mut target, 10);
        for item in read(&file).unwrap() {
            let Item::Part(Part { key, payload, goes_on, .. }) = item else { continue };
            assert!(goes_on || payload[0] == kind::SET);
            let name: &[u8] = if goes_on { b"RAFT.EXTEND" } else { b"RESTORE" };
            assert_eq!(run_words(&mut target, Resp2, &[name, &key, b"0", &payload]), b"+OK\r\n");
        }
        let (count, ttl) = if with_ttls { (600, 99) } else { (900, -1) };
        assert_eq!(run_line(&mut target, Resp2, "SCARD s"), format!(":{count}\r\n").as_bytes());
        let ttls = run_line(&mut target, Resp2, "STTL s MEMBERS 3 m0 m2 m899");
        assert_eq!(ttls, format!("*3\r\n:-1\r\n:{ttl}\r\n:{ttl}\r\n").as_bytes());
    }
    let stray = [&[opcode::AUX, MEMBER_TTLS.len() as u8], MEMBER_TTLS, &[1, kind::SET_METADATA]];
    assert_eq!(read(&file("REDIS0012", &stray.concat())), Err(FileError::Damaged));
}

#[test]
fn a_listpack_set_with_member_ttls_is_read() {
    // The member "ab" without a TTL, and the member 5 with the deadline 9.
    let listpack = b"\x11\0\0\0\x04\0\x82ab\x03\0\x01\x05\x01\x09\x01\xff";
    let body = [&[kind::SET_LISTPACK_EX, 9, 0, 0, 0, 0, 0, 0, 0, 17][..], listpack].concat();
    let Ok(Value::Set(set)) = load(&close(body.clone(), VERSION_MEMBER_TTLS)) else { panic!() };
    assert_eq!((set.len(), set.deadline(b"ab"), set.deadline(b"5")), (2, None, Some(9)));
    assert!(load(&close(body, VERSION_TEMPLATES)).is_err());
}

#[test]
fn a_module_value_ends_after_its_tagged_fields() {
    let rest = |bytes: &'static [u8]| {
        let mut input = FileReader::new(Bytes(bytes)).input;
        let mut value = value::Open::begin(kind::MODULE, value::Form::Module);
        value.read_part(&mut input, false).map(|_| input.feed.0)
    };
    assert_eq!(rest(b"\x01\x00\x02\x41\x00\x03four\x04eight...\x05\x01x\x00k"), Ok(&b"k"[..]));
    assert_eq!(rest(b"\x06\x00"), Err(FileError::Damaged));
}
