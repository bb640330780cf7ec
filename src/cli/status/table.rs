//! Formats an overview as text. The first line is a complete summary, for monitors that show only
//! one line.

use std::ops::Range;

use crate::node::overview::{Member, Overview, Warning, age};

pub(crate) const HEADINGS: [&str; 11] = [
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
pub(crate) const FIRST_NUMBER: usize = 5;

pub(crate) fn text(overview: &Overview, has_password: bool) -> String {
    let summary = summary(overview, has_password);
    let members =
        columns(&HEADINGS, FIRST_NUMBER..HEADINGS.len(), overview.members.iter().map(row));
    [headline(overview), members, summary].join("\n") + &warnings(&overview.warnings())
}

pub(crate) fn warnings(warnings: &[Warning]) -> String {
    let mut text = String::new();
    for warning in warnings {
        text += &format!("\n{}: {}\n  {}\n", warning.severity.name(), warning.text, warning.advice);
        text.extend(warning.command.iter().map(|command| format!("    {command}\n")));
    }
    text
}

fn headline(overview: &Overview) -> String {
    let up = overview.members_up();
    format!(
        "{}: {}, {up} of {} members up, term {}, level {}, keys {}\n",
        overview.health().name().to_uppercase(),
        overview.leader().map_or("no leader".to_owned(), |it| format!("leader {}", it.name())),
        overview.members.len(),
        overview.view.text("raft_current_term"),
        overview.view.text("raft_level"),
        overview.keys(),
    )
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

fn summary(overview: &Overview, has_password: bool) -> String {
    let restart = overview.restart_obstacle().map_or("yes".to_owned(), |why| format!("no ({why})"));
    let gone: Vec<_> =
        overview.voters_gone().map(|it| format!("{} ({})", it.id, it.address)).collect();
    let gone = if gone.is_empty() { "none".to_owned() } else { gone.join(", ") };
    let lines = [
        ("Import:", overview.import()),
        ("May restart a node:", Some(restart)),
        ("Voters gone:", Some(gone)),
        ("Memory needed:", memory_needed(overview)),
        ("Single-threaded:", overview.folded()),
        ("Cache:", cache(overview)),
        ("Cluster age:", cluster_age(overview)),
        ("Last backup:", overview.last_backup()),
        ("Flushed:", overview.recent_flushes()),
        ("Cold start:", overview.cold_start()),
        ("Back up with:", overview.backup_command()),
        ("Send commands with:", call_command(overview)),
    ];
    facts(&lines, has_password)
}

fn cluster_age(Overview { view, .. }: &Overview) -> Option<String> {
    let created = view.number("health_cluster_created_time")?;
    let origin = view.number("health_restored_from_time").map_or(String::new(), |time| {
        format!(", restored from a backup that was {} old", age(created.saturating_sub(time)))
    });
    Some(age(view.number("health_cluster_age_seconds")?) + &origin)
}

/// How to send the server commands that advice mentions.
pub(crate) fn call_command(overview: &Overview) -> Option<String> {
    (!overview.warnings().is_empty())
        .then(|| overview.tool("call", overview.asked_at(), &["COMMAND"]))
}

/// One line for each fact that is known. Further lines of a fact are indented.
pub(crate) fn facts(facts: &[(&str, Option<String>)], has_password: bool) -> String {
    let password = has_password.then(|| "export it as REDISCLI_AUTH for these commands".to_owned());
    let mut text = String::new();
    for (name, value) in facts.iter().chain([&("Password:", password)]) {
        for (position, line) in value.iter().flat_map(|it| it.lines()).enumerate() {
            text += &format!("{:20}{line}\n", if position == 0 { name } else { "" });
        }
    }
    text
}

fn cache(overview: &Overview) -> Option<String> {
    let ([hits, misses], evicted) = (overview.hits_and_misses(), overview.evicted_keys());
    let reads = hits.saturating_add(misses);
    let ratio = match (reads, evicted) {
        (0, 0) => return None,
        (0, _) => "no reads".to_owned(),
        _ => format!("{:.1}% hits in {reads} reads", 100.0 * hits as f64 / reads as f64),
    };
    Some(format!("{ratio}, {evicted} keys evicted (since the nodes started)"))
}

fn memory_needed(overview: &Overview) -> Option<String> {
    let [total, data, log, buffers] =
        ["total", "data", "log", "buffers"].map(|name| overview.memory_needed(name).map(size));
    Some(format!("{} on each node (data {}, log {}, buffers {})", total?, data?, log?, buffers?))
}

pub(crate) fn size(bytes: u64) -> String {
    match bytes.div_ceil(1 << 20) {
        megabytes @ ..1024 => format!("{megabytes}M"),
        megabytes => format!("{:.1}G", megabytes as f64 / 1024.0),
    }
}
