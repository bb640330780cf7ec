//! `/metrics`. Metrics that start with `redis_` have the same names and meanings as in
//! redis_exporter. Those that start with `mayfly_` have no Redis equivalent.
//!
//! In a sharded cluster, every sample has the label `shard`. The alert rules need it to tell the
//! Raft groups of one job apart, and this way it does not depend on the scrape configuration.

mod consensus;
mod exposition;
mod fields;
mod redis;
mod shards;
#[cfg(test)]
mod tests;

use self::exposition::Exposition;
use super::source::Reports;
use crate::engine::base::pools::Pool;
use crate::engine::keyspace::DatabaseStats;
use crate::engine::state::flushes::FlushKind;
use crate::node::report::info::{Sections, Value};

pub(crate) fn text(reports: &Reports<'_>) -> String {
    let info = reports.info(&["default"]);
    let mut out = Exposition::new(shards::label(&info));
    redis::write(&mut out, reports, &info);
    fields::write(&mut out, &info, fields::FIELDS);
    write_pools(&mut out, &info);
    write_databases(&mut out, &reports.engine.database_stats);
    let flushes = reports.engine.flushes.all().iter().filter(|it| it.kind != FlushKind::Restoring);
    out.family(
        "mayfly_last_flush_timestamp_seconds",
        "Unix time of the last flush; 0 without one.",
    )
    .value(flushes.map(|it| it.time_ms / 1000).max().unwrap_or(0));
    consensus::write(&mut out, reports, &info);
    shards::write(&mut out, &info);
    out.text
}

fn write_pools(out: &mut Exposition, info: &Sections) {
    for (suffix, name, help) in [
        ("", "mayfly_memory_pool_used_bytes", "Bytes that a memory pool holds."),
        ("_size", "mayfly_memory_pool_size_bytes", "A pool's share of the memory limit."),
    ] {
        out.family(name, help);
        for pool in Pool::ALL.map(Pool::name) {
            out.sample(&[("pool", pool)], field(info, &format!("mem_pool_{pool}{suffix}")));
        }
    }
}

fn write_databases(out: &mut Exposition, databases: &[(u8, DatabaseStats)]) {
    let mut family = |name, help, value: fn(&DatabaseStats) -> u64| {
        out.family(name, help);
        for (number, stats) in databases {
            out.sample(&[("db", &format!("db{number}"))], value(stats));
        }
    };
    family("mayfly_db_used_bytes", "Size of the database's keys and values.", |it| it.bytes as u64);
    family("mayfly_db_unevictable_bytes", "Size of the keys that the policy cannot evict.", |it| {
        it.unevictable_bytes as u64
    });
    family("mayfly_db_limit_bytes", "The database's own limit; 0 means none.", |it| {
        it.limit.unwrap_or(0) as u64
    });
    family("mayfly_db_protected", "1 if the database is protected from eviction.", |it| {
        it.is_protected.into()
    });
    family("mayfly_db_hits_total", "Lookups that found a key.", |it| it.hits);
    family("mayfly_db_misses_total", "Lookups that found no key.", |it| it.misses);
    family("mayfly_db_evicted_keys_total", "Keys evicted from the database.", |it| it.evicted);
}

/// Precondition: every node reports the field, in any state.
fn field<'a>(info: &'a Sections, name: &str) -> &'a Value {
    info.get(name).expect("invariant: metrics name only fields that INFO has")
}
