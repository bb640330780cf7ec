//! Finds the released tests that are missing from the current suite.
//!
//! A file is split into items: functions, types and macros. A test is missing if its text, or that
//! of an item it depends on in the same file, appears in no current file.

use std::collections::HashSet;

/// Released tests could also run against a redis-server, and some returned early in that case.
const REDIS_GUARD: &str = "    if is_stand_in() {\n        return;\n    }\n";

/// Test helpers that have only been renamed.
const RENAMED: [(&str, &str); 3] =
    [("Value::error(", "error("), ("call_words", "call_argv"), ("set_patience", "set_timeout")];

/// The items of a file, without irrelevant lines, `pub` and [`REDIS_GUARD`].
pub fn items(text: &str) -> Vec<String> {
    let text = RENAMED.iter().fold(text.to_owned(), |text, (old, new)| text.replace(old, new));
    let code: Vec<&str> = text.lines().filter(|line| !is_irrelevant(line.trim_start())).collect();
    let mut items: Vec<String> = Vec::new();
    for part in code.join("\n").replace("pub ", "").replace(REDIS_GUARD, "").split("\n\n") {
        match items.last_mut() {
            // Indented text after a blank line belongs to the same item.
            Some(item) if part.starts_with(' ') => *item = format!("{item}\n\n{part}"),
            _ => items.push(part.trim().to_owned()),
        }
    }
    items
}

/// Whether a line is a comment, or only decides which other tests may run at the same time.
fn is_irrelevant(line: &str) -> bool {
    ["//", "let _turn = ", "let _permit = "].iter().any(|start| line.starts_with(start))
}

/// The names of the released tests missing from `today`, the items of all current files.
pub fn lacking(released: &str, today: &HashSet<String>) -> Vec<String> {
    let items = items(released);
    let is_lacking = |name: &str| {
        let needed = needed(name, &items);
        assert!(!needed.is_empty(), "no function {name}");
        needed.into_iter().any(|item| !today.contains(item))
    };
    tests(&items).into_iter().filter(|(name, _)| is_lacking(name)).map(|(_, test)| test).collect()
}

/// The test functions, with their names in the test binary. For tests that run on both layouts, one
/// is enough, since their expectations are the same.
fn tests(items: &[String]) -> Vec<(&str, String)> {
    let mut tests = Vec::new();
    for item in items {
        if let Some(names) = item.strip_prefix("on_both_layouts!(") {
            tests.extend(words(names).map(|name| (name, format!("folded::{name}"))));
        } else if item.starts_with("#[test]") {
            tests.extend(names(item).into_iter().map(|name| (name, name.to_owned())));
        }
    }
    tests
}

/// The named item, and all items that it refers to, transitively.
fn needed<'a>(name: &str, items: &'a [String]) -> Vec<&'a str> {
    let mut needed: Vec<&str> =
        items.iter().map(String::as_str).filter(|item| names(item) == [name]).collect();
    let mut at = 0;
    while let Some(item) = needed.get(at) {
        let named: HashSet<&str> = words(item).collect();
        let new = items.iter().map(String::as_str).filter(|item| {
            !needed.contains(item) && names(item).iter().any(|name| named.contains(name))
        });
        needed.extend(new.collect::<Vec<_>>());
        at += 1;
    }
    needed
}

/// The names by which an item is found: its own, or for an `impl` those of its trait and type.
fn names(item: &str) -> Vec<&str> {
    let head = item.lines().find(|line| !line.starts_with("#[")).unwrap_or_default();
    let mut words = words(head).skip_while(|word| *word == "const");
    match words.next() {
        Some("impl") => words.collect(),
        Some("fn" | "struct" | "enum" | "static" | "macro_rules") => words.take(1).collect(),
        // A constant, whose first word is skipped.
        Some(name) if head.contains("const ") => vec![name],
        _ => Vec::new(),
    }
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|word| !word.is_empty())
}

#[test]
fn a_test_is_lacking_if_it_or_what_it_needs_has_changed() {
    let released = "\
const MANY: u8 = 3;

/// Old words.
fn helper() {
    1;

    MANY;
}

on_both_layouts!(direct, indirect, kept);

fn direct() {
    2;
}

fn indirect() {
    helper();
}

fn kept() {}

#[test]
fn plain() {}
";
    let lacking = |from: &str, to: &str| {
        let today = items(&released.replace(from, to)).into_iter().collect();
        super::choice::lacking(released, &today)
    };
    assert!(lacking("Old words", "New words").is_empty());
    assert_eq!(lacking("2;", "3;"), ["folded::direct"]);
    assert_eq!(lacking("    1;", "    4;"), ["folded::indirect"]);
    assert_eq!(lacking("= 3", "= 4"), ["folded::indirect"]);
    assert_eq!(lacking("fn plain", "fn renamed"), ["plain"]);
}
