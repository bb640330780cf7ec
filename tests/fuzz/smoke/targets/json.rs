//! Fuzzes JSON paths, and the decoders of JSON text and of CBOR.

use mayfly::engine::Engine;

use super::commands::assert_snapshot_holds;
use super::input::Input;
use super::restore::{self, bulk, call, new_engine};

const DOCUMENT: &str =
    r#"{"a":[1,2.5,"x",[true,null],{"a":{"b":"é"}}],"b":{"a":[],"c d":-7},"1":0}"#;

/// Commands with the arguments that follow the path.
const COMMANDS: [&str; 12] = [
    "GET",
    "RESP",
    "DEL",
    "CLEAR",
    "TOGGLE",
    "ARRPOP 0",
    "ARRTRIM 1 2",
    "ARRINSERT 1 []",
    "NUMMULTBY 1e308",
    r#"STRAPPEND "y""#,
    r#"SET {"a":[0]}"#,
    r#"MERGE {"a":null,"z":{"y":null}}"#,
];

/// The RDB type and the id of a document, without the last byte, which is the version.
const MODULE_ID: &[u8] = b"\x07\x81\x45\xe2\x52\x38\xdf\x91\x2c";

/// Asserts that the document's text gives the same document, in the same form.
fn assert_text_holds(engine: &mut Engine) {
    let (reply, mut copy) = (call(engine, &[b"JSON.GET", b"k"]), new_engine());
    if reply != b"$-1\r\n" {
        assert_eq!(call(&mut copy, &[b"JSON.SET", b"k", b"$", bulk(&reply)]), b"+OK\r\n");
    }
    assert_eq!(copy.keyspace.digest_of_values(), engine.keyspace.digest_of_values());
    assert_eq!(copy.keyspace.memory(), engine.keyspace.memory());
}

/// The first byte selects a command, and the rest is its path.
pub fn path(data: &[u8]) {
    let (mut input, mut engine) = (Input::new(data), new_engine());
    let line = format!("JSON.{}", COMMANDS[input.below(COMMANDS.len())]);
    let mut arguments: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
    arguments.splice(1..1, [b"k", input.rest()]);
    call(&mut engine, &[b"JSON.SET", b"k", b"$", DOCUMENT.as_bytes()]);
    let before = engine.keyspace.digest_of_values();
    let reply = call(&mut engine, &arguments);
    if reply.starts_with(b"-") {
        assert!(!String::from_utf8_lossy(&reply).contains("panicked"));
        assert_eq!(engine.keyspace.digest_of_values(), before, "a failed command made a change");
    }
    assert_text_holds(&mut engine);
}

pub fn path_seeds() -> Vec<Vec<u8>> {
    const PATHS: [&str; 9] = [
        "$..*",
        "a[-1].a.b",
        "$.b.new",
        "$..a[0,3,-1]",
        "$.a[1:-1:2]",
        r#"$..['a',"c d",'\'']"#,
        "$..[?(@.a.b=='é' || (@>=1 && @!=$.1))]",
        "$.a[?(@[?(@==true)] && @[1]<=null)]",
        "$..[?(@ =~ '(?i)^[w-z]{1,3}$')]",
    ];
    let seeds = |path: &'static str| {
        (0..COMMANDS.len() as u8).map(move |command| [&[command], path.as_bytes()].concat())
    };
    PATHS.into_iter().flat_map(seeds).collect()
}

/// The first byte selects the decoder, and the rest is its input.
pub fn value(data: &[u8]) {
    let (mut input, mut engine) = (Input::new(data), new_engine());
    let (choice, content) = (input.below(3), input.rest());
    if choice == 2 {
        // Version 4, and a string field with a 32-bit length.
        let len = (content.len() as u32).to_be_bytes();
        return restore::run(&[b"\0", MODULE_ID, b"\x04\x05\x80", &len, content, b"\0"].concat());
    }
    let arguments = [&b"JSON.SET"[..], b"k", b"$", content, b"FPHA", b"FP16"];
    let reply = call(&mut engine, &arguments[..4 + 2 * choice]);
    assert!(!String::from_utf8_lossy(&reply).contains("panicked"));
    assert_text_holds(&mut engine);
    assert_snapshot_holds(&mut engine, 1);
}

pub fn value_seeds() -> Vec<Vec<u8>> {
    let members: Vec<_> = (0..70).map(|it| format!(r#""{it:030}":[{it}]"#)).collect();
    let texts = [
        DOCUMENT,
        r#" [ "\ud83d\ude00\n\u0000" , {"a":1,"a":2} ] "#,
        "[0.1,-0,6e4,1E-9,18446744073709551615,-9223372036854775808]",
        &format!(r#"[{{{}}},"end"]"#, members.join(",")),
    ];
    let cbor: [&[u8]; 5] = [
        b"\xa2\x61a\x83\xf4\xf6\x39\x01\x2b\x61b\x1b\xff\xff\xff\xff\xff\xff\xff\xff",
        b"\x83\xf9\x3e\x00\xfa\x3d\xcc\xcc\xcd\xfb\x3f\xb9\x99\x99\x99\x99\x99\x9a",
        b"\x82\xd8\x4d\x44\x01\x00\xc8\xff\xd8\x40\x42\x01\x02",
        b"\x82\xd8\x54\x42\x00\x38\xda\x00\x01\x00\x00\x42\xc0\x3f",
        b"\xd8\x56\x48\x9a\x99\x99\x99\x99\x99\xb9\x3f",
    ];
    let texts = texts.iter().flat_map(|it| [0, 1].map(|first| [&[first], it.as_bytes()].concat()));
    texts.chain(cbor.map(|it| [&[2], it].concat())).collect()
}
