//! MAXCOUNT and MAXSIZE.

use crate::engine::Engine;
use crate::engine::base::reply::ReplyBound;
use crate::engine::handlers::blocking::tests::{say, served};
use crate::engine::testing::{check, engine, exec, flat, run_batch, transaction, words};

/// In a reply, each key takes 11 bytes and each entry 31.
fn filled() -> Engine {
    let mut engine = engine();
    for (key, id) in [("a", 1), ("a", 2), ("a", 3), ("b", 4), ("b", 5)] {
        flat(&mut engine, &format!("XADD {key} {id} f v"));
    }
    exec(&mut engine, &["XGROUP CREATE a g 0", "XGROUP CREATE b g 0"]);
    engine
}

/// The keys and the ids of a reply.
fn read(engine: &mut Engine, line: &str) -> String {
    let reply = flat(engine, line);
    let shown = |it| if matches!(it, "a" | "b") { Some(it) } else { str::strip_suffix(it, "-0") };
    reply.split(' ').filter_map(shown).collect()
}

#[test]
fn caps_apply_across_streams_to_every_kind_of_read() {
    for (caps, expected) in [
        ("MAXCOUNT 3", "a123"),
        ("MAXCOUNT 4", "a123b4"),
        ("maxcount 3 COUNT 2", "a12b4"),
        ("MAXSIZE 1", "a1"),
        ("MAXSIZE 42", "a1"),
        ("MAXSIZE 43", "a12"),
        ("MAXSIZE 105", "a123b4"),
        ("MAXSIZE 105 MAXCOUNT 2", "a12"),
        ("MAXSIZE 9223372036854775807 MAXCOUNT 9223372036854775807", "a123b45"),
    ] {
        let mut engine = filled();
        let group =
            |engine: &mut Engine, rest: &str| read(engine, &format!("XREADGROUP GROUP g {rest}"));
        assert_eq!(read(&mut engine, &format!("XREAD {caps} STREAMS a b 0 0")), expected, "{caps}");
        // New entries, and then claimed ones. Only those in the reply become the consumer's.
        for (consumer, claim) in [("c", ""), ("d", "CLAIM 0")] {
            let delivered =
                group(&mut engine, &format!("{consumer} {caps} {claim} STREAMS a b > >"));
            let pending = group(&mut engine, &format!("{consumer} STREAMS a b 0 0"));
            assert_eq!([&delivered, pending.trim_end_matches('b')], [expected; 2], "{caps}");
            group(&mut engine, "all CLAIM 0 STREAMS a b > >");
        }
        assert_eq!(group(&mut engine, &format!("all {caps} STREAMS a b 0 0")), expected, "{caps}");
    }
}

#[test]
fn a_node_that_builds_no_reply_delivers_the_same_entries() {
    let mut engine = filled();
    let batch = transaction(&[words("XREADGROUP GROUP g c MAXSIZE 43 STREAMS a b > >")]);
    run_batch(&mut engine, &batch, ReplyBound::Discard);
    assert_eq!(read(&mut engine, "XREADGROUP GROUP g c STREAMS a b > >"), "a3b45");
}

#[test]
fn a_blocked_reader_keeps_its_caps() {
    let mut engine = filled();
    assert_eq!(say(&mut engine, 1, "XREAD MAXCOUNT 1 BLOCK 0 STREAMS c $"), None);
    say(&mut engine, 9, "RENAME a c");
    assert_eq!(served(&mut engine), "1=*1|*2|$1|c|*1|*2|$3|1-0|*2|$1|f|$1|v|");
}

#[test]
fn caps_must_be_positive() {
    let mut engine = filled();
    for (caps, error) in [
        ("MAXCOUNT 0", "MAXCOUNT must be a positive integer"),
        ("MAXSIZE -1", "MAXSIZE must be a positive integer"),
        ("MAXSIZE x", "value is not an integer or out of range"),
        ("MAXCOUNT 1 COUNT 2", "MAXCOUNT must be greater than or equal to COUNT"),
    ] {
        check(&mut engine, &format!("XREAD {caps} STREAMS a 0"), &format!("-ERR {error}\r\n"));
    }
}
