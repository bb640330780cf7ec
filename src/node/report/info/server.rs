//! The INFO sections about the process: server, clients, persistence, CPU and cluster.

use std::sync::LazyLock;
use std::sync::atomic::Ordering::Relaxed;

use super::value::fields;
use super::{Fields, NodeView, Sources, VERSION, Value, mode, run_id};
use crate::backup::cold_start::forecast::overdue_ms;
use crate::base::limits::TICK_MS;
use crate::engine::command::describe;
use crate::engine::types::modules::Module;
use crate::node::cluster::lifecycle::systemd;
use crate::node::host::process;
use crate::node::shared::status::state::NodeState;

/// The width of Redis's LRU clock, which counts seconds and wraps around.
const LRU_CLOCK_BITS: u32 = 24;

static EXECUTABLE: LazyLock<String> =
    LazyLock::new(|| std::env::current_exe().unwrap_or_default().display().to_string());

pub(crate) fn fields(sources: &Sources<'_>) -> Fields {
    let NodeView { shared, settings, unix_ms, .. } = sources.view;
    let uptime = shared.identity.started.elapsed().as_secs();
    fields![
        ("redis_version", mode::redis_version(sources.view)),
        // What Redis reports when it is built outside a Git repository.
        ("redis_git_sha1", "00000000"),
        ("redis_git_dirty", 0),
        ("server_name", "mayfly"),
        ("mayfly_version", VERSION),
        ("redis_mode", mode::mode(sources.view)),
        ("os", process::operating_system()),
        ("arch_bits", usize::BITS),
        ("monotonic_clock", "POSIX clock_gettime"),
        ("multiplexing_api", shared.identity.interface.name()),
        ("process_id", std::process::id()),
        ("process_supervised", systemd::name(settings)),
        ("run_id", run_id(shared.identity.boot)),
        ("tcp_port", shared.identity.port),
        ("server_time_usec", unix_ms * 1000),
        ("uptime_in_seconds", uptime),
        ("uptime_in_days", uptime / 86_400),
        // Expiry checks per second.
        ("hz", 1000 / TICK_MS),
        ("configured_hz", sources.view.number("hz")),
        ("lru_clock", unix_ms / 1000 % (1 << LRU_CLOCK_BITS)),
        ("executable", EXECUTABLE.as_str()),
        ("config_file", settings.file()),
        ("cluster_proof", settings.locks().keys().proof_name()),
        // The net roles take the place of Redis's I/O threads.
        ("io_threads_active", 0),
        ("availability_zone", mode::zone(sources.view).unwrap_or_default()),
        ("slot_name", shared.identity.slot.clone()),
        ("layout", shared.identity.layout.clone()),
        ("system_check_failed", shared.identity.findings.len()),
        ("system_check_findings", shared.identity.findings.join(",")),
    ]
}

pub(crate) fn clients(sources: &Sources<'_>) -> Fields {
    let (shared, engine) = (sources.view.shared, sources.engine);
    fields![
        ("connected_clients", shared.clients.counters.connected.load(Relaxed)),
        ("maxclients", sources.view.number("maxclients")),
        ("client_recent_max_input_buffer", sources.totals.buffers.input_max),
        ("client_recent_max_output_buffer", sources.totals.buffers.output_max),
        ("blocked_clients", shared.clients.counters.blocked.load(Relaxed)),
        ("tracking_clients", shared.clients.counters.tracking.load(Relaxed)),
        ("pubsub_clients", shared.clients.counters.subscribed.load(Relaxed)),
        // These three are cluster-wide.
        ("watching_clients", engine.watching_clients),
        ("total_watched_keys", engine.watched_keys),
        ("total_blocking_keys", engine.blocking_keys),
    ]
}

/// Only `mayfly backup` saves anything. Clients wait for `loading:0`.
pub(crate) fn persistence(sources: &Sources<'_>) -> Fields {
    let history = sources.engine.history;
    let last_save_ms = if history.saves > 0 {
        history.saved_ms
    } else {
        sources.view.shared.identity.started_unix_ms
    };
    let is_joining = sources.view.shared.lifecycle.state() == NodeState::Joining;
    let age_ms = sources.view.unix_ms.saturating_sub(history.saved_ms.max(history.created_ms));
    let has_slots = sources.view.shared.shards.own.get().is_none_or(|it| !it.served().is_empty());
    let is_overdue =
        history.interval_ms > 0 && has_slots && age_ms > overdue_ms(history.interval_ms);
    let is_failing = sources.view.shared.jobs.backups.lock().failure().is_some();
    let mut all = fields![
        ("loading", u8::from(is_joining)),
        ("async_loading", 0),
        ("current_cow_peak", 0),
        ("current_cow_size", 0),
        ("current_cow_size_age", 0),
        ("current_fork_perc", Value::float(0.0, 2)),
        ("current_save_keys_processed", 0),
        ("current_save_keys_total", 0),
        ("rdb_changes_since_last_save", 0),
        ("rdb_bgsave_in_progress", 0),
        ("rdb_last_save_time", last_save_ms / 1000),
        ("rdb_last_bgsave_status", if is_overdue || is_failing { "err" } else { "ok" }),
        ("rdb_last_bgsave_time_sec", -1),
        ("rdb_current_bgsave_time_sec", -1),
        ("rdb_saves", history.saves),
        ("rdb_last_cow_size", 0),
        ("rdb_last_load_keys_expired", 0),
        ("rdb_last_load_keys_loaded", 0),
        ("aof_enabled", 0),
        ("aof_rewrite_in_progress", 0),
        ("aof_rewrite_scheduled", 0),
        ("aof_last_rewrite_time_sec", -1),
        ("aof_current_rewrite_time_sec", -1),
        ("aof_last_bgrewrite_status", "ok"),
        ("aof_last_write_status", "ok"),
        ("aof_last_cow_size", 0),
        ("aof_rewrites", 0),
        ("aof_rewrites_consecutive_failures", 0),
        ("module_fork_in_progress", 0),
        ("module_fork_last_cow_size", 0),
    ];
    for (number, listing) in sources.view.shared.ledger.flushed.list().into_iter().enumerate() {
        let facts = listing.facts;
        let record = fields![
            ("db", facts.database),
            ("index", facts.index),
            ("time", history.backup_time(facts.clock_ms)),
            ("keys", facts.counts.keys),
            ("bytes", facts.bytes),
            ("tables", listing.tables),
            ("kind", listing.kind().name()),
        ];
        all.push((format!("flushed_data{number}").into(), record.into()));
    }
    all
}

pub(crate) fn cpu(sources: &Sources<'_>) -> Fields {
    let (cpu, thread) = (process::cpu_seconds(), sources.engine.thread_cpu);
    let seconds = [
        ("used_cpu_sys", cpu.system),
        ("used_cpu_user", cpu.user),
        ("used_cpu_sys_children", cpu.children_system),
        ("used_cpu_user_children", cpu.children_user),
        // The thread that runs the commands, like Redis's main thread.
        ("used_cpu_sys_main_thread", thread.system),
        ("used_cpu_user_main_thread", thread.user),
    ];
    seconds.map(|(name, seconds)| (name.into(), Value::float(seconds, 6))).into()
}

pub(crate) fn cluster(sources: &Sources<'_>) -> Fields {
    fields![("cluster_enabled", u8::from(mode::is_of_cluster(sources.view)))]
}

/// One field for each module, all with the same name.
pub(super) fn modules(_: &Sources<'_>) -> Fields {
    let field = |module: Module| {
        let mut parts = fields![("name", module.name()), ("ver", Module::VERSION)];
        parts.extend(fields![("api", 1u8), ("filters", 0u8)]);
        parts.extend(fields![("usedby", "[]"), ("using", "[]"), ("options", "[]")]);
        ("module".into(), Value::Record(parts))
    };
    describe::modules().iter().map(field).collect()
}
