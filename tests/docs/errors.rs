//! The error section of the command reference: `errors.txt`, with the messages from the source.

use std::collections::BTreeSet;

use mayfly::engine::command::table as commands;

use crate::source::literals;
use crate::table::{self, Entry};

/// Capitalised words that start a text without being an error code or a command name.
const NOT_CODES: &[&str] = &[
    "BYRADIUS",
    "CPU",
    "DNS",
    "FROMMEMBER",
    "HTTP",
    "JSON",
    "POSIX",
    "RDB",
    "RESP",
    "RSA",
    "TCP",
    "TLS",
];

fn entries() -> Vec<Entry> {
    table::parse(include_str!("errors.txt"))
}

pub fn tables() -> String {
    let shown = |entry: &Entry| entry.keys.iter().map(|key| message(key)).collect();
    table::sections(&entries(), ["Error", "Meaning and what to do"], shown)
}

/// The first sentence of the message that starts with `key`.
fn message(key: &str) -> String {
    let Some((code, start)) = key.split_once(' ') else {
        assert!(!literals(key).is_empty(), "errors.txt: the source has no error code {key}");
        return format!("{key} …");
    };
    let mut found: BTreeSet<String> = literals(key).into_iter().map(displayed).collect();
    if found.is_empty() {
        // Some messages get their code only when they are sent.
        found.extend(literals(start).iter().map(|text| format!("{code} {}", displayed(text))));
    }
    let [text] = &Vec::from_iter(&found)[..] else {
        panic!("errors.txt: '{key}' must be the start of exactly one message, but found {found:?}");
    };
    text.split(". ").next().unwrap().to_owned()
}

/// Unescapes a format string, and replaces each placeholder with an ellipsis.
fn displayed(literal: &str) -> String {
    let pieces: Vec<&str> = literal.split(['{', '}']).step_by(2).collect();
    pieces.join("…").replace("\\\"", "\"").replace("\\\\", "\\")
}

/// The code of a literal that looks like an error reply: a capitalised word, then a sentence.
fn code_of(literal: &str) -> Option<&str> {
    let (code, rest) = literal.split_once(' ')?;
    let is_capitalised = code.len() >= 3 && code.bytes().all(|byte| byte.is_ascii_uppercase());
    let is_sentence = rest.starts_with(|c: char| c.is_ascii_alphabetic())
        && rest.split(' ').next()?.contains(|c: char| c.is_ascii_lowercase());
    let is_other = NOT_CODES.contains(&code) || commands::lookup(code.as_bytes()).is_some();
    (is_capitalised && is_sentence && !is_other).then_some(code)
}

#[test]
fn every_error_code_is_described() {
    let keys = entries().into_iter().flat_map(|entry| entry.keys);
    let described: BTreeSet<&str> = keys.filter_map(|key| key.split(' ').next()).collect();
    let used: BTreeSet<&str> = literals("").into_iter().filter_map(code_of).collect();
    assert!(used.contains("CLUSTERDOWN") && used.len() > 20, "the scan found only {used:?}");
    let missing: Vec<_> = used.difference(&described).collect();
    assert!(missing.is_empty(), "add {missing:?} to errors.txt, or to NOT_CODES");
}
