//! Checks that the differential test covers every command, or says why it does not.

use std::collections::{BTreeMap, BTreeSet};

use mayfly::engine::command::table;
use support::differential::{avoided, differences, grammar};

/// The commands that the differential test leaves out, with the reason: `name: reason`.
const EXCLUDED: &str = include_str!("../differential/excluded.txt");

/// The names of all implemented commands, with subcommands as `container|name`.
pub fn implemented() -> BTreeSet<String> {
    let of_one = |spec: &'static mayfly::engine::command::CommandSpec| {
        let subcommands = spec.subcommands.iter();
        let full = subcommands.map(|subcommand| format!("{}|{}", spec.name, subcommand.name));
        full.chain([spec.name.to_owned()])
    };
    table::all().flat_map(of_one).collect()
}

/// The names of all commands that the grammar generates, in the same form.
pub fn generated() -> BTreeSet<String> {
    let families = grammar::read(grammar::TEXT).unwrap_or_else(|error| panic!("{error}"));
    let rules = families.iter().flat_map(|family| &family.rules);
    let mut names = BTreeSet::new();
    for words in rules.map(grammar::Rule::name) {
        let spec = table::lookup(words[0].as_bytes()).map(table::spec);
        let spec =
            spec.unwrap_or_else(|| panic!("the grammar generates {}: no such command", words[0]));
        let second = words.get(1).filter(|word| spec.subcommand(word.as_bytes()).is_some());
        names.insert(words[0].clone());
        names.extend(second.map(|second| format!("{}|{second}", words[0])));
    }
    names
}

/// The commands of `implemented` that `excluded.txt` names, each with the reason.
fn excluded(implemented: &BTreeSet<String>) -> BTreeMap<String, String> {
    let rows = EXCLUDED.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let mut excluded = BTreeMap::new();
    for line in rows {
        let (name, reason) = line.split_once(": ").unwrap_or_else(|| panic!("no reason: {line}"));
        let fits = |each: &&String| match name.strip_suffix('*') {
            Some(start) => each.starts_with(start),
            None => *each == name,
        };
        let before = excluded.len();
        excluded.extend(implemented.iter().filter(fits).map(|each| (each.clone(), reason.into())));
        assert!(excluded.len() > before, "excluded.txt names '{name}': unknown, or listed twice");
    }
    excluded
}

#[test]
fn every_command_is_generated_or_excluded_with_a_reason() {
    let (implemented, generated) = (implemented(), generated());
    let excluded = excluded(&implemented);
    assert!(generated.len() > 200, "only {} commands are generated", generated.len());
    let is_known = |name: &&String| generated.contains(*name) || excluded.contains_key(*name);
    let unknown: Vec<&String> = implemented.iter().filter(|name| !is_known(name)).collect();
    assert!(
        unknown.is_empty(),
        "the differential test does not know {unknown:?}: add them to \
         tests/support/differential/grammar.txt, or to tests/differential/excluded.txt with the \
         reason"
    );
    let twice: Vec<&String> = excluded.keys().filter(|name| generated.contains(*name)).collect();
    assert!(twice.is_empty(), "{twice:?} are both generated and excluded");
}

#[test]
fn every_difference_belongs_to_a_compared_command() {
    let generated = generated();
    let replies = differences::DIFFERENCES.iter().map(|it| (it.commands, it.reason));
    let rows = replies.chain(avoided::AVOIDED.iter().map(|it| (it.commands, it.reason)));
    for (commands, reason) in rows {
        for command in commands.split(' ') {
            let has_prefix = |prefix| generated.iter().any(|name| name.starts_with(prefix));
            let is_compared =
                command.strip_suffix('*').map_or(generated.contains(command), has_prefix);
            assert!(is_compared, "'{command}' is never compared");
        }
        assert!(reason.len() > 10, "'{commands}' differs without a reason");
    }
}
