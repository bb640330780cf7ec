//! No type copies a large value for a reply in flight, a snapshot or a rollback.

use std::collections::BTreeSet;

use super::{assert_snapshot, samples};
use crate::base::random::Random;
use crate::engine::Engine;
use crate::engine::base::reply::Reply;
use crate::engine::command::batch::Command;
use crate::engine::command::{lookup, spec};
use crate::engine::testing::{START_MS, advance, engine, words};
use crate::engine::types::value::TYPES;
use crate::sys::counting::heap_bytes;

/// The commands that create a value of about 2 MB, and a small change. `%` stands for padding.
pub(super) const VALUES: [(&str, &str); 8] = [
    ("APPEND k %{}", "SETBIT k 9000000 1"),
    ("RPUSH k %{}", "LSET k 5000 v"),
    ("SADD k %{}", "SADD k v"),
    ("HSET k {} %", "HSET k 5000 v"),
    ("ZADD k {} %{}", "ZADD k 5000 v"),
    ("XADD k {} f %", "XDEL k 5000"),
    (r#"JSON.SET k $ [] | JSON.ARRAPPEND k $ "\"%{}\"""#, "JSON.SET k $[5000] 1"),
    ("BF.RESERVE k 0.01 2000000", "BF.MADD k a b c d e f g h i j k l m n o p q r s t"),
];

fn parse(argv: &[Vec<u8>]) -> Command<'_> {
    Command::new(lookup(&argv[0]).unwrap(), 0, argv[1..].iter().map(Vec::as_slice).collect())
}

/// How much more memory is held after `line`, until it is rolled back. A reply to GET is in flight.
fn held_bytes(engine: &mut Engine, line: &str) -> isize {
    advance(engine, 1);
    let (mut reply, mut random) = (Reply::borrowing(Vec::new()), Random::new(1));
    let (mut context, start) = (engine.context(&mut reply, START_MS, &mut random), heap_bytes());
    context.run(&parse(&words("GET k")));
    context.checkpoint();
    let argv = words(line);
    let command = parse(&argv);
    context.run_undoable((spec(command.id), 0, &command.arguments), |it| it.run(&command));
    let bytes = heap_bytes().wrapping_sub(start).cast_signed();
    context.roll_back();
    bytes
}

#[test]
fn changing_replacing_or_deleting_a_shared_value_copies_little_of_it() {
    let mut types = BTreeSet::new();
    for (setup, change) in VALUES {
        let mut engine = engine();
        samples::run_lines(&mut engine, &setup.replace('%', &"x".repeat(200)), 10_000).unwrap();
        types.insert(engine.keyspace.peek(0, b"k").unwrap().value.type_name());
        let (size, digest) =
            (engine.keyspace.memory() as isize, engine.keyspace.digest_of_values());
        for line in [change, "SET k v", "DEL k"] {
            let check = |engine: &mut Engine| {
                let bytes = held_bytes(engine, line);
                assert!(bytes < size / 5, "{setup}, {line}: copied {bytes} of {size} bytes");
            };
            check(&mut engine);
            assert_snapshot(&mut engine, 0, check);
        }
        assert_eq!(engine.keyspace.digest_of_values(), digest, "{setup}");
    }
    assert_eq!(types, TYPES.iter().map(|it| it.name).collect());
}
