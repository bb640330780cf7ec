//! The data types of Redis 8 that Mayfly does not have, so that errors can name them.
//!
//! Their commands stay out of the command table, and their errors still start with "unknown
//! command". Libraries test for a feature in one of these two ways.
//!
//! Scripts can store these texts, and ACL rules can name these commands, so a change here needs a
//! new level.

/// What precedes the dot in a command's name, and the feature.
const PREFIXES: &[(&str, &str)] = &[
    ("_ft", "search"),
    ("cf", "Cuckoo filters"),
    ("cms", "count-min sketches"),
    ("ft", "search"),
    ("search", "search"),
    ("tdigest", "t-digests"),
    ("timeseries", "time series"),
    ("topk", "Top-K sketches"),
    ("ts", "time series"),
];

#[rustfmt::skip]
const COMMANDS: &[(&[&str], &str)] = &[
    (&["arcount", "ardel", "ardelrange", "arget", "argetrange", "argrep", "arinfo", "arinsert",
        "arlastitems", "arlen", "armget", "armset", "arnext", "arop", "arring", "arscan", "arseek",
        "arset"], "arrays"),
    (&["vadd", "vcard", "vdim", "vemb", "vgetattr", "vinfo", "vismember", "vlinks", "vrandmember",
        "vrange", "vrem", "vsetattr", "vsim"], "vector sets"),
];

/// The missing feature that a command belongs to, if any.
pub(crate) fn missing_feature(command: &[u8]) -> Option<&'static str> {
    let is = |known: &str, name: &[u8]| known.as_bytes().eq_ignore_ascii_case(name);
    match prefix(command, b'.') {
        Some(prefix) => PREFIXES.iter().find(|it| is(it.0, prefix)).map(|it| it.1),
        None => COMMANDS.iter().find(|it| it.0.iter().any(|it| is(it, command))).map(|it| it.1),
    }
}

/// The part of `name` before the first `separator`, if an identifier follows that.
pub(in crate::engine) fn prefix(name: &[u8], separator: u8) -> Option<&[u8]> {
    let at = name.iter().position(|byte| *byte == separator)?;
    let suffix = &name[at + 1..];
    let is_valid = |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-');
    (!suffix.is_empty() && suffix.iter().all(is_valid)).then_some(&name[..at])
}
