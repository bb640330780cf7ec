//! INFO memory.

use std::sync::atomic::Ordering::Relaxed;

use super::value::fields;
use super::{Fields, NodeView, Sources, Value};
use crate::engine::base::pools::Pool;
use crate::node::host::process;
use crate::node::memory::{Ledger, Limits, gauge};
use crate::node::shared::stats::report::EngineReport;
use crate::sys::allocator::live_bytes;

/// The size of the data, and what the process takes beyond it.
///
/// As in Redis, the used memory is what `maxmemory` is compared with. Here that is only keys and
/// values, so it is the same on all nodes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Usage {
    pub(crate) used: u64,
    pub(crate) used_peak: u64,
    pub(crate) process: process::Memory,
}

impl Usage {
    pub(crate) fn of(engine: &EngineReport, view: &NodeView<'_>) -> Self {
        let used_peak = view.shared.apply.data_bytes_peak.load(Relaxed).max(engine.memory) as u64;
        Self { used: engine.memory as u64, used_peak, process: process::memory() }
    }

    /// Counts at least 1 MiB as used, as an empty Redis does, so that the ratio stays readable.
    pub(crate) fn fragmentation_ratio(&self) -> f64 {
        self.process.resident as f64 / self.used.max(1 << 20) as f64
    }

    pub(crate) fn fragmentation_bytes(&self) -> i64 {
        self.process.resident as i64 - self.used as i64
    }
}

pub(crate) fn fields(sources: &Sources<'_>) -> Fields {
    let settings = sources.view.settings;
    let usage = Usage::of(sources.engine, sources.view);
    let Usage { used, used_peak, process: memory } = usage;
    let bytes_max = sources.view.number("maxmemory");
    let scripts = &sources.engine.scripts;
    let log_bytes = sources.raft.status.as_ref().map_or(0, |status| status.log_bytes);
    let all_scripts = (scripts.bytes + scripts.library_bytes) as u64;
    let mut all = fields![
        ("used_memory", used),
        ("used_memory_human", human(used)),
        ("used_memory_rss", memory.resident),
        ("used_memory_rss_human", human(memory.resident)),
        ("used_memory_rss_peak", memory.resident_peak),
        ("used_memory_peak", used_peak),
        ("used_memory_peak_human", human(used_peak)),
        ("used_memory_peak_perc", percent(used, used_peak)),
        ("mem_clients_normal", sources.totals.buffers.total),
        ("mem_clients_slaves", 0),
        ("used_memory_overhead", memory.resident.saturating_sub(used)),
        ("used_memory_dataset", used),
        ("used_memory_dataset_perc", percent(used, memory.resident)),
        ("mem_logical", sources.engine.memory),
        ("total_system_memory", memory.system),
        ("total_system_memory_human", human(memory.system)),
        ("used_memory_lua", scripts.vm_bytes),
        ("used_memory_lua_human", human(scripts.vm_bytes as u64)),
        ("used_memory_vm_eval", scripts.vm_bytes),
        ("used_memory_scripts_eval", scripts.bytes),
        ("number_of_cached_scripts", scripts.cached),
        // Functions run in the same Lua state as scripts.
        ("used_memory_vm_functions", 0),
        ("used_memory_vm_total", scripts.vm_bytes),
        ("used_memory_vm_total_human", human(scripts.vm_bytes as u64)),
        ("used_memory_functions", scripts.library_bytes),
        ("number_of_libraries", scripts.libraries),
        ("number_of_functions", scripts.functions),
        ("used_memory_scripts", all_scripts),
        ("used_memory_scripts_human", human(all_scripts)),
        ("maxmemory", bytes_max),
        ("maxmemory_human", human(bytes_max)),
        ("maxmemory_policy", settings.get("maxmemory-policy")),
        ("mem_fragmentation_ratio", Value::float(usage.fragmentation_ratio(), 2)),
        ("mem_fragmentation_bytes", usage.fragmentation_bytes()),
        // All of `used_memory` counts.
        ("mem_not_counted_for_evict", 0),
        // The Raft log is the equivalent of Redis's replication backlog.
        ("mem_replication_backlog", log_bytes),
        ("mem_total_replication_buffers", log_bytes),
        ("mem_aof_buffer", 0),
        ("mem_allocator", "mimalloc"),
        ("active_defrag_running", sources.view.shared.apply.defrag.effort.load(Relaxed)),
        ("lazyfree_pending_objects", sources.engine.condemned),
    ];
    let shared = sources.view.shared;
    all.extend(limits(sources));
    all.extend(compression(sources));
    all.extend(pools(&shared.ledger));
    all.extend(fields![("mem_parked_replies", shared.net.pressure.parked_bytes.load(Relaxed))]);
    all
}

fn compression(sources: &Sources<'_>) -> Fields {
    let stats = sources.engine.compression;
    let is_enabled = sources.view.settings.get("compress-values") == "yes";
    fields![
        ("compression_enabled", u64::from(is_enabled)),
        ("compression_is_behind", u64::from(sources.engine.is_compression_behind)),
        ("compression_dictionary_bytes", stats.dictionary_bytes),
        ("compression_spare_dictionaries", sources.engine.spare_dictionaries),
        ("compressed_values", stats.values),
        ("compressed_plain_bytes", stats.plain_bytes),
        ("compressed_stored_bytes", stats.stored_bytes),
    ]
}

/// The use and size of each pool, and the live bytes that belong to none.
fn pools(ledger: &Ledger) -> Fields {
    let pool = |pool: Pool| {
        let field =
            |suffix, value: Value| (["mem_pool_", pool.name(), suffix].concat().into(), value);
        [field("", ledger.used(pool).into()), field("_size", ledger.pools().size(pool).into())]
    };
    let totals = fields![
        ("mem_live", live_bytes()),
        ("mem_unaccounted", ledger.unaccounted()),
        ("mem_flushed", gauge::spare_bytes())
    ];
    Pool::ALL.into_iter().flat_map(pool).chain(totals).collect()
}

/// The memory limit, and the worst-case usage that the settings allow.
fn limits(sources: &Sources<'_>) -> Fields {
    let shared = sources.view.shared;
    let Limits { hard: limit, usable, .. } = shared.ledger.limits();
    let planned_bound = shared.apply.planned_bound.load(Relaxed);
    let reach = shared.identity.memory.reach(|name| sources.view.number(name));
    fields![
        ("mem_limit", limit.bytes),
        ("mem_limit_source", limit.source.name()),
        ("mem_usable", usable),
        ("mem_ceiling", sources.engine.memory_ceiling),
        ("mem_is_short", shared.raft.is_short_of_memory.load(Relaxed)),
        ("mem_refuses_writes", sources.engine.rejects_growth || shared.is_out_of_memory()),
        ("mem_is_stalled", shared.apply.waits_for_memory.load(Relaxed)),
        ("mem_bound", sources.engine.memory_bound),
        ("mem_planned_bound", planned_bound.max(sources.engine.memory_bound)),
        ("mem_forced_evictions", sources.engine.forced_evictions),
        ("mem_reserved", shared.apply.room.applied().0.bytes()),
        ("mem_reach", reach.sum()),
        ("mem_reach_data", reach.data),
        ("mem_reach_log", reach.log),
        ("mem_reach_writes", reach.writes),
        ("mem_reach_snapshot", reach.snapshot),
        ("mem_reach_client", reach.client),
        ("mem_reach_program", reach.program),
    ]
}

fn percent(part: u64, whole: u64) -> String {
    with_unit(&Value::float(part as f64 * 100.0 / whole.max(1) as f64, 2), "%")
}

pub(crate) fn human(bytes: u64) -> String {
    const UNITS: [(u64, &str); 4] =
        [(1 << 40, "T"), (1 << 30, "G"), (1 << 20, "M"), (1 << 10, "K")];
    match UNITS.iter().find(|(size, _)| bytes >= *size) {
        Some((size, unit)) => with_unit(&Value::float(bytes as f64 / *size as f64, 2), unit),
        None => with_unit(&bytes.into(), "B"),
    }
}

fn with_unit(number: &Value, unit: &str) -> String {
    let mut text = String::with_capacity("1023.99K".len());
    number.append_to(&mut text);
    text + unit
}
