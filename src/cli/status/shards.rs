//! Formats the tables of a sharded cluster as text.

use super::table::{self, MemberRow};
use crate::node::overview::{Listed, Migration, Shards, size};

const SHARD_HEADINGS: [&str; 9] =
    ["SHARD", "HEALTH", "PHASE", "SLOTS", "UP", "KEYS", "DATA", "MEMORY NEEDED", "RANGES"];

const MIGRATION_HEADINGS: [&str; 7] =
    ["MOVING FROM", "TO", "STAGE", "SLOTS", "KEYS", "COPIED", "RANGES"];

pub(crate) fn tables(shards: &Shards) -> String {
    let (listed, migrations) = (shards.listed(), shards.migrations());
    let mut parts = vec![
        table::columns(&SHARD_HEADINGS, 3..8, listed.iter().map(shard_row)),
        table::members(listed.iter().flat_map(member_rows).collect()),
    ];
    if !migrations.is_empty() {
        parts.push(table::columns(&MIGRATION_HEADINGS, 3..6, migrations.iter().map(migration_row)));
    }
    parts.join("\n")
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

fn member_rows<'a>(shard: &Listed<'a>) -> Vec<MemberRow<'a>> {
    let name = Some(shard.name);
    match shard.overview {
        Ok(overview) => {
            overview.members.iter().map(|it| (name, table::row(it), it.zone())).collect()
        }
        Err(_) => {
            shard.addresses().map(|it| (name, vec![None, Some(it.to_owned())], None)).collect()
        }
    }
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
