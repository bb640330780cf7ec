//! Formats the overviews of a sharded cluster as text.

use super::table::{self, size};
use crate::node::overview::{Listed, Migration, Overview, Shards};

const SHARD_HEADINGS: [&str; 9] =
    ["SHARD", "HEALTH", "PHASE", "SLOTS", "UP", "KEYS", "DATA", "MEMORY NEEDED", "RANGES"];

const MIGRATION_HEADINGS: [&str; 7] =
    ["MOVING FROM", "TO", "STAGE", "SLOTS", "KEYS", "COPIED", "RANGES"];

pub(crate) fn text(shards: &Shards, has_password: bool) -> String {
    let (listed, migrations) = (shards.listed(), shards.migrations());
    let mut parts = vec![
        headline(shards, &listed),
        table::columns(&SHARD_HEADINGS, 3..8, listed.iter().map(shard_row)),
        members(&listed),
    ];
    if !migrations.is_empty() {
        parts.push(table::columns(&MIGRATION_HEADINGS, 3..6, migrations.iter().map(migration_row)));
    }
    parts.push(summary(&listed, has_password));
    parts.join("\n") + &table::warnings(&shards.warnings())
}

fn headline(shards: &Shards, listed: &[Listed<'_>]) -> String {
    let [up, all]: [usize; 2] = [0, 1].map(|at| listed.iter().map(|it| it.members_up()[at]).sum());
    let led = shards.overviews().filter(|it| it.leader().is_some()).count();
    format!(
        "{}: {led} of {} shards with a leader, {up} of {all} members up, keys {}\n",
        shards.health().name().to_uppercase(),
        listed.len(),
        shards.keys(),
    )
}

fn shard_row(shard: &Listed<'_>) -> Vec<Option<String>> {
    let (overview, [up, all]) = (shard.overview.ok(), shard.members_up());
    vec![
        Some(shard.name.to_owned()),
        Some(shard.health().to_owned()),
        shard.phase().map(str::to_owned),
        Some(shard.slots().to_string()),
        Some(format!("{up}/{all}")),
        overview.map(|it| it.keys().to_string()),
        overview.and_then(|it| it.view.number("mem_logical")).map(size),
        overview.and_then(|it| it.memory_needed("total")).map(size),
        Some(shard.ranges()).filter(|ranges| !ranges.is_empty()),
    ]
}

fn members(listed: &[Listed<'_>]) -> String {
    let rows = listed.iter().flat_map(|shard| {
        let rows: Vec<_> = match shard.overview {
            Ok(overview) => overview.members.iter().map(table::row).collect(),
            Err(_) => shard.addresses().map(|it| vec![None, Some(it.to_owned())]).collect(),
        };
        rows.into_iter().map(|row| [vec![Some(shard.name.to_owned())], row].concat())
    });
    let headings = [&["SHARD"], &table::HEADINGS[..]].concat();
    table::columns(&headings, table::FIRST_NUMBER + 1..headings.len(), rows)
}

fn migration_row(job: &Migration<'_>) -> Vec<Option<String>> {
    let keys = job.number("keys").zip(job.number("keys_total"));
    let mut row =
        ["source", "target", "stage", "slots"].map(|it| Some(job.text(it).into())).to_vec();
    row.extend([
        keys.map(|(keys, total)| format!("{keys}/{total}")),
        job.number("bytes").map(size),
        Some(job.ranges()),
    ]);
    row
}

fn summary(listed: &[Listed<'_>], has_password: bool) -> String {
    let obstacles = listed.iter().filter_map(|shard| {
        let why = shard.overview.map_or(Some("no answer".to_owned()), |it| it.restart_obstacle());
        Some(format!("not in shard {} ({})", shard.name, why?))
    });
    let mut restart: Vec<String> = obstacles.collect();
    match restart.len() {
        0 => restart.push("yes, one in each shard".to_owned()),
        count if count < listed.len() => restart.push("yes in the other shards".to_owned()),
        _ => {}
    }
    let overviews = listed.iter().filter_map(|shard| shard.overview.ok());
    let (of_all, of_one): (Vec<_>, Vec<_>) = overviews.partition(|it| it.backs_up_all_shards());
    let backups = of_all.iter().take(1).chain(&of_one).filter_map(|it| it.backup_command());
    let lines = |lines: Vec<String>| Some(lines.join("\n")).filter(|text| !text.is_empty());
    let of_each = |fact: fn(&Overview) -> Option<String>| {
        let line =
            |it: &Listed<'_>| Some(format!("shard {}: {}", it.name, fact(it.overview.ok()?)?));
        lines(listed.iter().filter_map(line).collect())
    };
    let spread = listed.iter().find_map(|it| it.overview.ok()?.view.get("shard_databases_spread"));
    let facts = [
        ("Import:", of_each(Overview::import)),
        ("Spread databases:", spread.map(str::to_owned)),
        ("Whole databases:", of_each(|it| it.view.get("shard_databases_whole").map(str::to_owned))),
        ("May restart a node:", lines(restart)),
        ("Single-threaded:", of_each(Overview::folded)),
        ("Last backup:", of_each(Overview::last_backup)),
        ("Flushed:", of_each(Overview::recent_flushes)),
        ("Cold start:", of_each(Overview::cold_start)),
        ("Back up with:", lines(backups.collect())),
        ("Send commands with:", of_each(table::call_command)),
    ];
    table::facts(&facts, has_password)
}
