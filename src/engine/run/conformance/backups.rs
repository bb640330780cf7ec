//! A key with 80 % of the data is written to RDB and loaded again with little extra memory.

use std::collections::BTreeSet;

use super::copies::VALUES;
use super::{keys, samples};
use crate::engine::Engine;
use crate::engine::base::rdb::OVERSIZED_BYTES;
use crate::engine::base::reply::Protocol::Resp2;
use crate::engine::export::rdb::file::tests::{accepts, parts_of};
use crate::engine::export::rdb::{FieldDeadlines, FileWriter};
use crate::engine::testing::{engine, flat, run_words};
use crate::engine::types::value::TYPES;
use crate::sys::counting::{heap_bytes, take_transient};

const PIECE_BYTES: usize = 16 << 10;

/// Values whose bulk is somewhere else than in those of [`VALUES`].
const SHAPES: [&str; 4] = [
    "XADD k * f {} | XADD k * f {} | XADD k * f {} | XADD k * f {} | XADD k * f {} | \
     XGROUP CREATE k a 0 | XREADGROUP GROUP a c STREAMS k > | \
     XGROUP CREATE k b 0 | XREADGROUP GROUP b c STREAMS k > | \
     XGROUP CREATE k c 0 | XREADGROUP GROUP c {} COUNT 5 STREAMS k >",
    "XGROUP CREATE k g 0 MKSTREAM | XGROUP CREATECONSUMER k g {}%",
    "XGROUP CREATE k {}% 0 MKSTREAM",
    r#"JSON.SET k $ "[{\"a\":{ }},1]" | JSON.SET k $[0].a.n{} "[\"%\"]""#,
];

fn back_up(source: &mut Engine) -> Vec<u8> {
    let mut file = Vec::with_capacity(3 * source.keyspace.memory());
    let mut writer =
        FileWriter::new(source, FieldDeadlines::Redis, true).with_member_deadlines(true);
    take_transient();
    while let Some(piece) = writer.next_piece(&mut source.keyspace, PIECE_BYTES) {
        file.extend_from_slice(&piece);
    }
    file
}

#[test]
fn a_key_with_most_of_the_data_is_backed_up_and_restored_in_parts() {
    let mut types = BTreeSet::new();
    for setup in VALUES.map(|(setup, _)| setup).into_iter().chain(SHAPES) {
        let (mut source, padding, start) = (engine(), "x".repeat(2000), heap_bytes());
        samples::run_lines(&mut source, &setup.replace('%', &padding), 1400).unwrap();
        flat(&mut source, "EXPIRE k 1000");
        types.insert(source.keyspace.peek(0, b"k").unwrap().value.type_name());
        let others = source.keyspace.memory() / 4 / padding.len();
        samples::run_lines(&mut source, &format!("SET {{}} {padding}"), others).unwrap();
        let size = heap_bytes().wrapping_sub(start);

        let file = back_up(&mut source);
        let extra = take_transient();
        assert!(extra < size / 10, "{setup}: writing took {extra} more than {size} bytes");

        let (mut target, start) = (engine(), heap_bytes());
        for part in parts_of(&file) {
            assert!(accepts(&mut target, &part), "{setup}");
            let peak = heap_bytes().wrapping_sub(start) + take_transient();
            // One copy of the key would add 80 %.
            assert!(peak < size / 5 * 8, "{setup}: loading took {peak} for {size} bytes");
        }
        assert!(keys(&target) == keys(&source), "{setup}");
        assert_eq!(target.keyspace.memory(), source.keyspace.memory(), "{setup}");
    }
    assert_eq!(types, TYPES.iter().map(|it| it.name).collect());
}

#[test]
fn a_huge_element_is_written_without_a_copy_and_decoded_into_its_value() {
    let huge = format!("{:1022}\\n", "").repeat(2 * OVERSIZED_BYTES / 1024);
    let filler = "f".repeat(300_000);
    for setup in [
        "RPUSH k ~ a % b",
        "HSETEX k EX 999 FIELDS 3 a ~ b % c d",
        "SADD k ~ % a|SEXPIRE k 999 MEMBERS 2 % a",
        "ZADD k 1 ~ 2 % 3 a",
        "XADD k 1 f ~|XADD k 2 f % g h|XADD k 3 f v|XGROUP CREATE k g 0",
        r#"JSON.SET k $ {"a":"~","b":[1,"%",2],"c":3}"#,
        r#"JSON.SET k $ "%""#,
    ] {
        let (mut source, mut target) = (engine(), engine());
        for line in setup.split('|') {
            let fill = |it: &str| it.replace('~', &filler).replace('%', &huge).into_bytes();
            let argv: Vec<_> = line.split(' ').map(fill).collect();
            let argv: Vec<_> = argv.iter().map(Vec::as_slice).collect();
            assert_ne!(run_words(&mut source, Resp2, &argv)[0], b'-', "{line}");
        }
        let file = back_up(&mut source);
        let extra = take_transient();
        assert!(extra < huge.len(), "{setup}: writing took {extra}");
        for part in parts_of(&file) {
            take_transient();
            assert!(accepts(&mut target, &part), "{setup}");
            let extra = take_transient();
            assert!(extra < huge.len() / 2, "{setup}: decoding took {extra}");
        }
        assert!(keys(&target) == keys(&source), "{setup}");
    }
}
