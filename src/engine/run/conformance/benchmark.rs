//! Turns the samples into the rows of `bench commands`, which cannot see the command table.

use std::collections::{BTreeMap, BTreeSet};

use super::samples::{self, COMPACT, Sample};
use crate::engine::command::{keys_of, lookup, spec};
use crate::engine::testing::{send, words};

const FILE: &str = "bench/src/commands/calls.txt";

/// These are internal, or need another server or a loaded script, or keep state for the client.
const EXCLUDED: [&str; 7] =
    ["raft.", "debug", "migrate", "evalsha", "fcall", "watch", "restore-asking"];

/// Setups that would block the client, or affect the other rows.
const EXCLUDED_SETUPS: [&str; 3] = ["BLPOP", "HOTKEYS", "RAFT."];

const OF_DATABASE: [&str; 3] = ["keys", "randomkey", "scan"];
const FOR_EACH_TYPE: [&str; 4] = ["copy", "del", "dump", "restore"];

/// Marks the keys with `@`, and escapes spaces and binary bytes as in a URL.
fn marked(lines: &str) -> String {
    let escape = |byte: &u8| match byte.is_ascii_graphic() && !b"%@|".contains(byte) {
        true => char::from(*byte).to_string(),
        false => format!("%{byte:02x}"),
    };
    let mark = |line: &str| {
        let arguments = words(line);
        let argv = Vec::from_iter(arguments.iter().map(Vec::as_slice));
        let mut texts: Vec<String> =
            argv.iter().map(|it| it.iter().map(escape).collect()).collect();
        for at in keys_of(spec(lookup(argv[0]).unwrap()), &argv) {
            texts[at].insert(0, '@');
        }
        texts.join(" ")
    };
    Vec::from_iter(lines.split_terminator(" | ").map(mark)).join(" | ")
}

fn succeeds(sample: &Sample, fixture: &str) -> bool {
    let mut engine = samples::filled(fixture, COMPACT);
    samples::run_lines(&mut engine, sample.setup, 1).is_ok()
        && send(&mut engine, 1, &samples::expand(&sample.line, 1)).starts_with(['+', ':', '$', '*'])
}

#[test]
fn the_benchmark_has_every_data_command() {
    let mut by_fixture = BTreeMap::<_, String>::new();
    let (mut wanted, mut covered) = (BTreeSet::new(), BTreeSet::new());
    let of_each_type = samples::one_of_each_type();
    for mut sample in samples::all() {
        let name = sample.command.name;
        if EXCLUDED.iter().any(|it| name.starts_with(it))
            || EXCLUDED_SETUPS.iter().any(|it| sample.setup.contains(it))
            || !(OF_DATABASE.contains(&name) || marked(&sample.line).contains('@'))
        {
            continue;
        }
        wanted.insert(name);
        // XREAD's sample blocks.
        if name == "xread" {
            sample.line = "xread STREAMS k 0".to_owned();
        }
        let (mut fixtures, count) = match FOR_EACH_TYPE.contains(&name) && !covered.contains(name) {
            true => (samples::fixtures().filter(|it| it.contains("{}")).collect(), usize::MAX),
            false => (sample.fixtures.clone(), 1),
        };
        let is_generic = fixtures == of_each_type;
        fixtures.retain(|it| !it.contains("NONSCALING"));
        // A type's own commands prefer a fixture that has a size.
        fixtures.sort_by_key(|it| !is_generic && !it.contains("{}"));
        for fixture in fixtures.into_iter().filter(|it| succeeds(&sample, it)).take(count) {
            let lines = format!("{} | {}", sample.setup, sample.line).replace("{}", "1");
            let call = marked(lines.trim_start_matches(" | "));
            by_fixture.entry(fixture).or_default().push_str(&(call + "\n"));
            covered.insert(name);
        }
    }
    let groups = by_fixture.iter().map(|(fixture, calls)| format!("{}\n{calls}", marked(fixture)));
    support::generated::check(FILE, &Vec::from_iter(groups).join("\n"));
    assert_eq!(Vec::from_iter(wanted.difference(&covered)), [&""; 0], "no sample succeeds");
}
