//! The support status of every command of Redis and Valkey, and its differences from Redis.

use std::collections::BTreeMap;

use mayfly::engine::command::{CommandSpec, table as commands};
use support::differential::avoided::AVOIDED;
use support::differential::differences::DIFFERENCES;
use support::differential::missing::{self, REFUSED};
use support::differential::reference::Reference;

use crate::commands::is_own;
use crate::differential;
use crate::table::{code, markdown};

/// The commands and the reason of each difference from `server`, without those that Valkey shares
/// with Redis.
fn listed(server: Reference) -> impl Iterator<Item = (&'static str, &'static str)> {
    let replies = DIFFERENCES.iter().map(|it| (it.only, it.commands, it.reason));
    let rows = replies.chain(AVOIDED.iter().map(|it| (it.only, it.commands, it.reason)));
    rows.filter(move |row| row.0[0] == server).map(|(_, commands, reason)| (commands, reason))
}

/// The differences from Redis.
fn differences(command: &str) -> Vec<&'static str> {
    let rows = listed(Reference::Redis).filter(|row| row.0.split(' ').any(|name| name == command));
    rows.map(|(_, reason)| reason).collect()
}

pub fn differences_from_valkey() -> String {
    let name = |name: &str| match name {
        "*" => "Any".to_owned(),
        _ => code(&name.replace('|', " ").to_uppercase()),
    };
    let row = |(commands, reason): (&str, &str)| {
        [commands.split(' ').map(name).collect::<Vec<_>>().join(", "), format!("{reason}.")]
    };
    markdown(["Commands", "Difference"], listed(Reference::Valkey).map(row))
}

pub fn general_differences() -> String {
    differences("*").iter().map(|reason| format!("- {reason}.\n")).collect()
}

/// The columns of the table after the name, by command.
fn rows() -> BTreeMap<String, [String; 5]> {
    let implemented = differential::implemented();
    let excluded = differential::excluded(&implemented);
    let mut rows = BTreeMap::new();
    for name in implemented.iter().filter(|name| !is_own(name)) {
        let CommandSpec { docs, .. } = commands::named(name).unwrap();
        let mut notes = differences(name);
        let refusal =
            docs.summary.strip_prefix(REFUSED).map(|_| docs.summary.trim_end_matches('.'));
        notes.extend(refusal);
        let status = if refusal.is_some() { "refused" } else { "yes" };
        // What follows "; see" points maintainers to other tests.
        let reason = excluded.get(name).and_then(|reason| reason.split("; see ").next());
        let compared = reason.map_or("yes".to_owned(), |reason| format!("no: {reason}"));
        let mut notes: Vec<String> = notes.iter().map(|note| format!("{note}.")).collect();
        let lacking = missing::options().filter(|it| it.command == name);
        notes.extend(
            lacking.map(|it| format!("{} is not supported: {}.", code(it.token), it.reason)),
        );
        let row = [docs.group, docs.since, status, &compared, &notes.join(" ")];
        rows.insert(name.clone(), row.map(str::to_owned));
    }
    for missing::Command { name, group, since, status } in missing::commands() {
        let known = rows.insert(name.to_owned(), [group, since, status, "", ""].map(str::to_owned));
        assert!(known.is_none(), "missing_commands.tsv: {name} is implemented, or listed twice");
    }
    rows
}

pub fn summary_and_table() -> (String, String) {
    let rows = rows();
    let count = |column: usize| rows.values().filter(|row| row[column] == "yes").count();
    let (all, supported, compared) = (rows.len(), count(2), count(3));
    let summary = format!(
        "Of these {all} commands and subcommands, {supported} are supported on the client port, \
         and {compared} are compared with Redis."
    );
    let row = |(name, [group, since, status, compared, notes]): (String, [String; 5])| {
        [code(&name.replace('|', " ").to_uppercase()), group, since, status, compared, notes]
    };
    let headings = ["Command", "Group", "Since", "Status", "Compared", "Differences"];
    (summary, markdown(headings, rows.into_iter().map(row)))
}
