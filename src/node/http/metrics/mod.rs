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
use crate::node::info::{Sections, Value};

pub fn text(reports: &Reports<'_>) -> String {
    let info = reports.info(&["default"]);
    let mut out = Exposition::new(shards::label(&info));
    redis::write(&mut out, reports, &info);
    fields::write(&mut out, &info, fields::FIELDS);
    write_pools(&mut out, &info);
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

/// Precondition: every node reports the field, in any state.
fn field<'a>(info: &'a Sections, name: &str) -> &'a Value {
    info.get(name).expect("invariant: metrics name only fields that INFO has")
}
