//! Formats an overview as text. The first line is a complete summary, for monitors that show only
//! one line.

use std::ops::Range;

use crate::node::overview::{Fact, Member, Overview, Shards, Warning, age, size};

const HEADINGS: [&str; 11] = [
    "ID",
    "NODE",
    "ROLE",
    "STATE",
    "VERSION",
    "LAG",
    "UNAPPLIED",
    "MEMORY",
    "CLIENTS",
    "REQ/S",
    "UP",
];

/// The columns from this one on hold numbers, and are aligned to the right.
const FIRST_NUMBER: usize = 5;

pub(crate) fn text(shards: &Shards, has_password: bool) -> String {
    let rows = shards.own.members.iter().map(|it| (None, row(it), it.zone()));
    let tables = match shards.own_name() {
        Some(_) => super::shards::tables(shards),
        None => members(rows.collect()),
    };
    let flushed =
        shards.of_each(Overview::recent_flushes).map(|text| Fact { name: "Flushed", text });
    let text = "export it as REDISCLI_AUTH for these commands".to_owned();
    let password = has_password.then_some(Fact { name: "Password", text });
    let facts = facts(flushed.into_iter().chain(shards.facts()).chain(password));
    [headline(shards), tables, facts].join("\n") + &warnings(&shards.warnings())
}

fn warnings(warnings: &[Warning]) -> String {
    let mut text = String::new();
    for warning in warnings {
        text += &format!("\n{}: {}\n  {}\n", warning.severity.name(), warning.text, warning.advice);
        text.extend(warning.command.iter().map(|command| format!("    {command}\n")));
        text.extend(warning.steps.iter().map(|(advice, it)| format!("  {advice}\n    {it}\n")));
    }
    text
}

fn headline(shards: &Shards) -> String {
    let ([up, all], view) = (shards.members_up(), &shards.own.view);
    let raft = match shards.own_name() {
        Some(_) => String::new(),
        None => {
            format!(" term {}, level {},", view.text("raft_current_term"), view.text("raft_level"))
        }
    };
    format!(
        "{}: {}, {up} of {all} members up,{raft} keys {}{}\n",
        shards.health().name().to_uppercase(),
        shards.leadership(),
        shards.keys(),
        shards.flush_alarm().map_or(String::new(), |it| format!("; {it}")),
    )
}

/// A member's shard, its [`row`] and its zone.
pub(crate) type MemberRow<'a> = (Option<&'a str>, Vec<Option<String>>, Option<&'a str>);

/// The columns for the shard and the zone appear only if a member has one.
pub(crate) fn members(rows: Vec<MemberRow<'_>>) -> String {
    let shard = rows.iter().find_map(|it| it.0).map(|_| "SHARD");
    let zone = rows.iter().find_map(|it| it.2).map(|_| "ZONE");
    let headings = [shard.as_slice(), &HEADINGS, zone.as_slice()].concat();
    let first = usize::from(shard.is_some());
    let cells = rows.into_iter().map(|(shard, row, zone)| {
        let named = |name: &str| Some(name.to_owned());
        Vec::from_iter(shard.map(named).into_iter().chain(row).chain(zone.map(named)))
    });
    columns(&headings, first + FIRST_NUMBER..first + HEADINGS.len(), cells)
}

/// A table whose columns in `numbers` are aligned to the right. A missing cell is shown as a dash.
pub(crate) fn columns(
    headings: &[&str],
    numbers: Range<usize>,
    rows: impl Iterator<Item = Vec<Option<String>>>,
) -> String {
    let mut lines: Vec<Vec<String>> = vec![headings.iter().map(|it| (*it).to_owned()).collect()];
    lines.extend(rows.map(|mut row| {
        row.resize(headings.len(), None);
        row.into_iter().map(|cell| cell.unwrap_or_else(|| "-".to_owned())).collect()
    }));
    let width = |column: usize| lines.iter().map(|it| it[column].chars().count()).max();
    let widths: Vec<usize> = (0..headings.len()).filter_map(width).collect();
    let cell = |(column, text): (usize, &String)| {
        let padding = " ".repeat(widths[column] - text.chars().count());
        match numbers.contains(&column) {
            true => format!("{padding}{text}"),
            false if column + 1 == headings.len() => text.clone(),
            false => format!("{text}{padding}"),
        }
    };
    let lines = lines.iter().map(|line| line.iter().enumerate().map(cell).collect::<Vec<_>>());
    lines.map(|cells| cells.join("  ") + "\n").collect()
}

pub(crate) fn row(member: &Member) -> Vec<Option<String>> {
    let node = match member.name() {
        name if member.address.starts_with(name) => member.address.clone(),
        name => format!("{name} ({})", member.address),
    };
    let limit = member.number("mem_limit").map_or(String::new(), |it| format!("/{}", size(it)));
    let text = |field| member.text(field).map(str::to_owned);
    vec![
        Some(member.id.to_string()),
        Some(node),
        Some(member.role.name().to_owned()),
        Some(member.state().to_owned()),
        member.version().map(str::to_owned),
        member.lag.map(|entries| entries.to_string()),
        member.apply_lag().map(|entries| entries.to_string()),
        member.number("used_memory_rss").map(|bytes| size(bytes) + &limit),
        text("connected_clients"),
        text("instantaneous_ops_per_sec"),
        member.number("uptime_in_seconds").map(age),
    ]
}

/// Further lines of a fact are indented.
pub(crate) fn facts(facts: impl Iterator<Item = Fact>) -> String {
    let mut all = String::new();
    for Fact { name, text } in facts {
        let mut label = format!("{name}:");
        for line in text.lines() {
            all += &format!("{:20}{line}\n", std::mem::take(&mut label));
        }
    }
    all
}
