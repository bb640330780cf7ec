use serde_json::{Value, json};

use super::commands::tests::{call, repeat};
use crate::base::random::Random;
use crate::engine::Engine;
use crate::engine::base::rdb::{Writer, close};
use crate::engine::base::reply::Protocol::Resp2;
use crate::engine::export::transfer::payload::read_argument;
use crate::engine::testing::{advance, engine, replicate, run_words, walked};
use crate::sys::counting::{heap_bytes, take_largest};

const OK: &str = "+OK";
const BAD_PAYLOAD: &str = "-ERR Bad data format";

/// What DUMP returns for [`REDIS_TEXT`] in Redis 8.8: compressed CBOR with typed arrays.
const REDIS_DUMP: &str = "\
    078145e25238df912c0405c34062406814a8617362c3a9616e86f6f539012bf93e00fb3fb9994000029a1bffa0\
    000f6175d84d4601000200c8006169d84e48401612701101006168d854440038003e6164d856509a40341999b9\
    3f9c7500883ce4377e616fa06162da0001000044c03f00c0000e001c968da9fb4fec08";
const REDIS_TEXT: &str = concat!(
    r#"{"s":"é","n":[null,true,-300,1.5,0.1,18446744073709551615],"u":[1,2,200],"#,
    r#""i":[-1,70000],"h":[0.5,1.5],"d":[0.1,1e300],"o":{},"b":[1.5,-2.0]}"#
);

fn restore(engine: &mut Engine, payload: &[u8]) -> String {
    let reply = run_words(engine, Resp2, &[b"RESTORE", b"k", b"0", payload, b"REPLACE"]);
    String::from_utf8(reply).unwrap().trim_end().to_owned()
}

fn dump(engine: &mut Engine) -> Vec<u8> {
    read_argument(&mut &run_words(engine, Resp2, &[b"DUMP", b"k"])[..]).unwrap().to_vec()
}

fn payload(version: u64, content: &[u8]) -> Vec<u8> {
    let mut out = Writer::default();
    out.begin_module("ReJSON-RL", version);
    out.begin_string_field(content.len());
    out.raw(content);
    out.end_module();
    close(out.bytes, 10)
}

fn state(engine: &Engine) -> (u128, usize) {
    (engine.keyspace.digest_of_values(), engine.keyspace.memory())
}

#[test]
fn typical_objects_take_at_most_half_of_what_redis_needs() {
    let session = concat!(
        r#"{"id":"9f8b7c6d5e4f3a2b1c0d9e8f","user_id":1048576,"name":"Annabel-Example","#,
        r#""email":"ann@mail.example.test","roles":["user","editor"],"created":1798500000,"#,
        r#""seen":1798503600,"ip":"192.0.2.117","lang":"en","mfa":true}"#
    );
    let rest = r#""qty":2,"price":19.99"#;
    let item = |it| format!(r#"{{"sku":"SKU-{it:06}","name":"Thing-{it:02}",{rest}}}"#);
    let items = (0..20).map(item).collect::<Vec<_>>().join(",");
    let head = r#""user_id":1048576,"currency":"EUR","updated":1798503600"#;
    let cart = format!(r#"{{"id":"{:031}",{head},"items":[{items}]}}"#, 7);
    for (text, text_bytes, bytes_max) in [(session, 215, 318), (&cart, 1326, 2450)] {
        assert_eq!(text.len(), text_bytes);
        let mut engine = engine();
        let before = heap_bytes();
        for number in 0..2000 {
            assert_eq!(call(&mut engine, &format!("JSON.SET doc:{number:08} $ {text}")), OK);
        }
        let (real, counted) = (heap_bytes().wrapping_sub(before), engine.keyspace.memory());
        assert!(real.max(counted) / 2000 <= bytes_max, "{real} and {counted} bytes");
    }
}

#[test]
fn a_change_of_one_field_does_not_cost_the_size_of_the_document() {
    let (mut engine, mut replica) = (engine(), engine());
    let record = format!(r#"{{"n":1,"tags":[],"text":"{}"}}"#, "x".repeat(1000));
    let members: Vec<_> = (0..10_000).map(|it| format!(r#""m{it}":{record}"#)).collect();
    call(&mut engine, &format!(r#"JSON.SET k $ {{"all":{{{}}}}}"#, members.join(",")));
    call(&mut replica, r#"JSON.SET k $ {"all":{"m7000":{"n":1,"tags":[]}}}"#);
    assert!(engine.keyspace.memory() > 10_000_000);
    // Copying the document takes 80,000 steps, so the script would be stopped.
    let lua = "redis.call('JSON.NUMINCRBY', 'k', '$.all.m7000.n', 1)
        redis.call('JSON.ARRAPPEND', 'k', '$.all.m7000.tags', 1)
        redis.call('JSON.SET', 'k', '$.all.new', 1)
        redis.call('JSON.DEL', 'k', '$.all.new')";
    engine.keyspace.record_effects(usize::MAX);
    assert_eq!(repeat(&mut engine, 200, lua), ":1\r\n");
    assert!(replicate(&mut engine, &mut replica) < 200 * 200);
    assert_eq!(call(&mut replica, "JSON.GET k .all.m7000.n"), "201");

    // A copy for the rollback would be gone afterwards, so look while the undo log is open.
    let before = heap_bytes();
    take_largest();
    engine.keyspace.begin_undo();
    assert_eq!(call(&mut engine, r#"JSON.SET k $.all.m5000.n "five""#), OK);
    assert!(heap_bytes().wrapping_sub(before) < 10_000 && take_largest() < 10_000);
    engine.keyspace.undo_changes();
    assert_eq!(call(&mut engine, "JSON.GET k .all.m5000.n"), "1");

    // A snapshot gets a copy of the directory, and shares the blocks.
    engine.keyspace.begin_walk();
    advance(&mut engine, 1);
    let before = heap_bytes();
    assert_eq!(call(&mut engine, "JSON.SET k $.all.m1.n 2"), OK);
    assert!(heap_bytes().wrapping_sub(before) < 1_500_000);
}

/// Mostly short, so that containers get many items before they outgrow a block.
fn random_value(random: &mut Random) -> Value {
    match random.below(40) {
        0 => json!("x".repeat(random.below(3000))),
        1..8 => json!([]),
        8..15 => json!({}),
        15..25 => json!("y".repeat(random.below(140))),
        _ => json!(random.next().cast_signed() >> random.below(64)),
    }
}

/// Changes an array or object somewhere in the model, and returns the equivalent command.
fn random_change(random: &mut Random, model: &mut Value, path: &str, is_growing: bool) -> String {
    let (name, new) = (format!("m{}", random.below(150)), random_value(random));
    let (len, adds) =
        (model.as_array().map_or(0, Vec::len), random.below(4) < 1 + 2 * usize::from(is_growing));
    let (index, descends) = (random.below(len + 1), random.below(3) == 0);
    let (item, item_path) = match model.is_array() {
        true => (model.get_mut(index), format!("{path}[{index}]")),
        false => (model.get_mut(&name), format!("{path}.{name}")),
    };
    match item {
        Some(item) if descends && (item.is_array() || item.is_object()) => {
            return random_change(random, item, &item_path, is_growing);
        }
        Some(item) if descends => {
            *item = new;
            return format!("JSON.SET k {item_path} {item}");
        }
        _ => {}
    }
    match model {
        Value::Object(members) if adds => {
            members.insert(name, new.clone());
            format!("JSON.SET k {item_path} {new}")
        }
        Value::Array(elements) if adds => {
            elements.insert(index, new.clone());
            format!("JSON.ARRINSERT k {path} {index} {new}")
        }
        Value::Array(elements) if !is_growing && index < len && random.below(20) == 0 => {
            *elements = elements[index / 3..=index].to_vec();
            format!("JSON.ARRTRIM k {path} {} {index}", index / 3)
        }
        _ => {
            model.as_object_mut().map(|it| it.remove(&name));
            model.as_array_mut().filter(|_| index < len).map(|it| it.remove(index));
            format!("JSON.DEL k {item_path}")
        }
    }
}

#[test]
fn random_changes_match_a_model_and_leave_the_form_that_the_text_has() {
    let (mut live, mut random) = (engine(), Random::new(3));
    let mut model = json!([[], {}]);
    call(&mut live, "JSON.SET k $ [[],{}]");
    for round in 0..60 {
        let mut change = |engine: &mut Engine, model: &mut Value| {
            for at in (0..100).map(|it| it % 2) {
                let path = format!("$[{at}]");
                let line = random_change(&mut random, &mut model[at], &path, round % 30 < 12);
                assert!(!call(engine, &line).starts_with('-'), "{line}");
            }
        };
        let before = state(&live);
        live.keyspace.begin_undo();
        change(&mut live, &mut model.clone());
        live.keyspace.undo_changes();
        assert_eq!(state(&live), before, "the rollback in round {round}");
        live.keyspace.begin_walk();
        let snapshot = walked(&mut live);
        live.keyspace.begin_walk();
        advance(&mut live, 1);
        change(&mut live, &mut model);
        assert_eq!(walked(&mut live), snapshot, "the snapshot in round {round}");
        live.keyspace.end_walk();

        let (text, mut copy) = (call(&mut live, "JSON.GET k"), engine());
        assert!(serde_json::from_str::<Value>(&text).unwrap() == model, "round {round}");
        assert_eq!(dump(&mut live), payload(3, text.as_bytes()));
        assert_eq!(restore(&mut copy, &dump(&mut live)), OK);
        assert_eq!(state(&copy), state(&live), "round {round}");
    }
}

#[test]
fn payloads_of_redis_are_restored() {
    let byte = |at| u8::from_str_radix(&REDIS_DUMP[at..at + 2], 16).unwrap();
    let dumped: Vec<u8> = (0..REDIS_DUMP.len()).step_by(2).map(byte).collect();
    let mut engine = engine();
    assert_eq!(restore(&mut engine, &dumped), OK);
    assert_eq!(call(&mut engine, "JSON.GET k"), REDIS_TEXT);
}

#[test]
fn invalid_payloads_are_refused() {
    let too_deep = [vec![0x81; 128], vec![0]].concat();
    let cases: [(u64, &[u8]); 11] = [
        (2, b"1"),
        (5, b"1"),
        (3, b"[1"),
        (3, b"\"\xff\""),
        (4, b""),
        (4, b"\x01\x01"),
        (4, b"\x61\xff"),
        (4, b"\xa1\x01\x01"),
        (4, b"\x9b\xff\xff\xff\xff\xff\xff\xff\xff\x01"),
        (4, b"\xd8\x56\x43abc"),
        (4, &too_deep),
    ];
    let mut engine = engine();
    for (version, content) in cases {
        let reply = restore(&mut engine, &payload(version, content));
        assert_eq!(reply, BAD_PAYLOAD, "{}", content.escape_ascii());
    }
    assert_eq!(restore(&mut engine, &payload(4, &too_deep[1..])), OK);
}
