//! The commands of Redis and Valkey that are unsupported, or that behave differently.

use std::collections::{BTreeMap, BTreeSet};

use mayfly::engine::command::table as commands;
use support::differential::avoided::AVOIDED;
use support::differential::differences::DIFFERENCES;
use support::differential::missing::{self, REFUSED};
use support::differential::reference::Reference;

use crate::differential;
use crate::table::{code, markdown};

/// The groups that `commands.in` names as unsupported as a whole.
const MISSING_TYPES: [&str; 2] = ["array", "vector-set"];

fn names<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    let shown = |name: &str| match name {
        "*" => "Any".to_owned(),
        _ => code(&name.replace('|', " ").to_uppercase()),
    };
    names.into_iter().map(shown).collect::<Vec<_>>().join(", ")
}

/// The differences from `server`. Those that Valkey shares with Redis are listed only for Redis.
pub fn differences(server: Reference) -> String {
    let replies = DIFFERENCES.iter().map(|it| (it.only, it.commands, it.reason));
    let all = replies.chain(AVOIDED.iter().map(|it| (it.only, it.commands, it.reason)));
    let mut rows: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for (_, commands, reason) in all.filter(|row| row.0[0] == server) {
        rows.entry(commands).or_default().insert(reason);
    }
    let rows = rows.into_iter().map(|(commands, reasons)| {
        [names(commands.split(' ')), Vec::from_iter(reasons).join(". ") + "."]
    });
    markdown(["Commands", "Difference"], rows)
}

pub fn unsupported() -> String {
    let implemented = differential::implemented();
    let mut rows: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for name in &implemented {
        if let Some(reason) = commands::named(name).unwrap().docs.summary.strip_prefix(REFUSED) {
            rows.entry(format!("Refused{reason}")).or_default().push(name);
        }
    }
    for missing::Command { name, group, status, .. } in missing::commands() {
        let is_listed_once = missing::commands().filter(|it| it.name == name).count() == 1;
        assert!(is_listed_once, "missing_commands.tsv: {name} is listed twice");
        assert!(!implemented.contains(name), "missing_commands.tsv: {name} is implemented");
        let result = match (status, group) {
            ("Sentinel port", _) => continue,
            ("no", _) if MISSING_TYPES.contains(&group) => continue,
            ("no", _) => "Unknown command.",
            ("refused", "sentinel") => "Refused. The other subcommands work on `sentinel-port`.",
            _ => panic!("missing_commands.tsv: {name} has the unknown status '{status}'"),
        };
        rows.entry(result.to_owned()).or_default().push(name);
    }
    for missing::CommandOption { command, token, reason } in missing::options() {
        rows.entry(format!("`{token}` is not supported: {reason}.")).or_default().push(command);
    }
    markdown(["Commands", "Result"], rows.into_iter().map(|(result, all)| [names(all), result]))
}
