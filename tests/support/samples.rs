//! Runs the samples of the command table on real nodes, and compares their replies.

use std::collections::BTreeSet;

use crate::client::{Client, Value};

/// The samples of the data commands, in groups that begin with a fixture. `@` marks a key.
const DATA_CALLS: &str = include_str!("../../bench/src/commands/calls.txt");

const LIBRARY: &str = "#!lua name=library\n\
    redis.register_function{function_name='f', callback=function() return 1 end, \
    flags={'no-writes'}}";

/// Their replies are random, or depend on the time, the node or the order of its tables.
const VARYING: &str = "acl genpass, client id, client info, dump, hello, lastsave, latency, lock, \
    lolwut, memory, role, time, scan, randomkey, hrandfield, srandmember, zrandmember, \
    spop, xadd, xinfo, xpending, ttl, pttl, expiretime, pexpiretime, cl.throttle, xclaim, \
    xautoclaim, object idletime";

/// Runs commands that are separated by `|`, and returns their names and replies.
pub fn replies(client: &mut Client, commands: &str) -> Vec<(String, Value)> {
    let mut all: Vec<(String, Value)> = Vec::new();
    for command in commands.split(" | ") {
        let argv = Vec::from_iter(command.split(' ').map(|word| match (word, all.last()) {
            ("<last>" | "<dump>", Some((_, Value::Bulk(last)))) => last.clone(),
            ("<library>", _) => LIBRARY.into(),
            _ if let Some(key) = word.strip_prefix('@') => format!("{{a}}{key}").into(),
            _ => word.replace("%20", " ").into(),
        }));
        let reply = client.call_argv(&Vec::from_iter(argv.iter().map(Vec::as_slice)));
        all.push((command.to_lowercase(), reply));
    }
    all
}

/// What must be equal in two replies to a command.
pub fn essence((command, reply): &(String, Value)) -> String {
    match reply {
        Value::Error(text) => text.clone(),
        _ if VARYING.split(", ").any(|it| format!("{command} ").starts_with(&format!("{it} "))) => {
            format!("{:?}", std::mem::discriminant(reply))
        }
        Value::Array(all) if command.starts_with("keys") => {
            format!("{:?}", BTreeSet::from_iter(all.iter().map(show)))
        }
        _ => show(reply),
    }
}

/// A reply on one line, with only the code of an error.
pub fn show(reply: &Value) -> String {
    match reply {
        Value::Array(all) => format!("[{}]", Vec::from_iter(all.iter().map(show)).join(" ")),
        Value::Map(all) => format!("{{{}}}", Vec::from_iter(all.iter().map(show)).join(" ")),
        Value::Error(text) => format!("-{}", text.split(' ').next().unwrap()),
        other => other.text(),
    }
}

/// Each sample after its fixture, in the notation of [`replies`].
pub fn data_calls() -> Vec<String> {
    let mut calls = Vec::new();
    for (fixture, lines) in DATA_CALLS.split("\n\n").filter_map(|it| it.split_once('\n')) {
        let numbered = |step: &str| match step.contains("{}") && !step.contains(":{}}") {
            true => ["1", "2", "3"].map(|it| step.replace("{}", it)).join(" | "),
            false => step.to_owned(),
        };
        let fixture = Vec::from_iter(fixture.split(" | ").map(numbered)).join(" | ");
        let call = |line: &str| line.replace("restore", "DUMP @k | restore");
        calls.extend(lines.lines().map(|line| format!("{fixture} | {}", call(line))));
    }
    calls
}
