//! Turns the samples into the workload of the saturation suite, which cannot see the command table.

use super::samples::{self, COMPACT, Sample};
use crate::engine::command::{keys_of, lookup, spec};
use crate::engine::testing::{engine, send};

const FILE: &str = "tests/cluster/saturation/samples.txt";

/// Commands that recreate the sample's keys and then run it. `@` marks the keys. `None` if the
/// sample has none, cannot be repeated, or is not plain text.
fn line(sample: &Sample) -> Option<String> {
    let rounds = |line: &'static str, count| {
        (1..=if line.contains("{}") { count } else { 1 }).map(move |it| samples::expand(line, it))
    };
    let fixture = sample.fixtures[0].split(" | ").flat_map(|it| rounds(it, COMPACT));
    let setup = sample.setup.split_terminator(" | ").flat_map(|it| rounds(it, 1));
    let mut commands: Vec<_> =
        fixture.chain(setup).chain([samples::expand(&sample.line, 1)]).collect();
    let mut delete = vec![b"DEL".to_vec()];
    for command in &mut commands {
        let argv: Vec<_> = command.iter().map(Vec::as_slice).collect();
        let row = spec(lookup(argv[0])?);
        let keys = keys_of(row, &argv);
        // Clients may not run the first two, shards have one database, and the others outlive DEL.
        let is_excluded =
            ["raft.", "debug", "move", "lock", "watch"].iter().any(|it| row.name.starts_with(it));
        if keys.is_empty() || is_excluded || argv.contains(&&b"DB"[..]) {
            return None;
        }
        for at in keys {
            command[at].insert(0, b'@');
            if !delete.contains(&command[at]) {
                delete.push(command[at].clone());
            }
        }
    }
    commands.insert(0, delete);
    let mut engine = engine();
    let succeeds = |it: &Vec<Vec<u8>>| send(&mut engine, 1, it).starts_with(['+', ':', '$', '*']);
    let is_plain = commands.iter().flatten().flatten().all(u8::is_ascii_graphic);
    let texts: Vec<_> =
        commands.iter().map(|it| String::from_utf8_lossy(&it.join(&b' ')).into_owned()).collect();
    (is_plain && commands.iter().chain(&commands).all(succeeds)).then(|| texts.join(" | ") + "\n")
}

#[test]
fn the_workload_of_the_saturation_suite_is_current() {
    let lines: Vec<_> = samples::all().iter().filter_map(line).collect();
    assert!(lines.len() > 150, "only {} samples", lines.len());
    support::generated::check(FILE, &lines.concat());
}
