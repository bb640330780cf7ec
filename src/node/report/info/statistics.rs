//! The INFO sections with counters: stats, commandstats, latencystats, errorstats and keyspace.
//!
//! The engine counts the commands that it runs, for the clients of all nodes. The net roles count
//! the commands that they run or reject themselves.

use std::sync::atomic::Ordering::Relaxed;

use super::value::fields;
use super::{Fields, NodeView, Sources, Value};
use crate::config::percentiles;
use crate::engine::CommandStats;
use crate::engine::base::histogram::Histogram;
use crate::engine::command::stat_name;
use crate::engine::keyspace::DatabaseStats;
use crate::node::shared::stats::counts::{Counted, add_histograms};
use crate::node::shared::stats::report::{DatabaseReport, EngineReport};

/// The combined counts of the engine and all net roles.
pub(crate) fn counted(engine: &EngineReport, view: &NodeView<'_>) -> Counted {
    with_engine(view.shared.observed.counts(), engine)
}

/// Like [`counted`], but without the costly statistics of each command.
pub(super) fn totals(engine: &EngineReport, view: &NodeView<'_>) -> Counted {
    with_engine(view.shared.observed.add_counts(Counted::without_commands()), engine)
}

fn with_engine(mut counted: Counted, engine: &EngineReport) -> Counted {
    for (sum, stats) in counted.commands.iter_mut().zip(&engine.commands) {
        sum.add(stats);
    }
    add_histograms(&mut counted.histograms, &engine.histograms);
    for (code, count) in &engine.errors {
        *counted.errors.entry(code.clone()).or_default() += count;
    }
    counted.total_errors += engine.total_errors;
    counted
}

impl Counted {
    /// The histograms of all commands that were timed.
    pub(crate) fn timed(&self) -> impl Iterator<Item = (String, &Histogram)> {
        let timed = self.histograms.iter().enumerate();
        timed.filter_map(|(slot, one)| Some((stat_name(slot), one.as_deref()?)))
    }
}

pub(super) fn fields(sources: &Sources<'_>) -> Fields {
    let shared = sources.view.shared;
    let (clients, denied) = (&shared.clients.counters, &shared.clients.users.denied);
    let engine = sources.engine;
    let defrag = &shared.apply.defrag;
    let defrag_ms = defrag.current_ms.load(Relaxed);
    let rates = shared.observed.rates().per_second();
    fields![
        ("total_connections_received", clients.accepted.load(Relaxed)),
        ("total_commands_processed", clients.commands.load(Relaxed)),
        ("instantaneous_ops_per_sec", rates.commands),
        ("total_net_input_bytes", clients.input_bytes.load(Relaxed)),
        ("total_net_output_bytes", clients.output_bytes.load(Relaxed)),
        ("instantaneous_input_kbps", Value::float(rates.input_kib, 2)),
        ("instantaneous_output_kbps", Value::float(rates.output_kib, 2)),
        ("rejected_connections", clients.rejected.load(Relaxed)),
        // Snapshots sent to other members are the equivalent of Redis's full syncs.
        ("sync_full", sources.raft.snapshots.created),
        ("expired_subkeys", engine.keyspace.expired_fields),
        ("expired_keys", engine.keyspace.expired),
        ("evicted_keys", engine.keyspace.evicted),
        ("evicted_clients", clients.evicted.load(Relaxed)),
        ("caught_panics", engine.panics),
        ("log_lines_dropped", crate::logging::dropped_lines()),
        ("keyspace_hits", engine.keyspace.hits),
        ("keyspace_misses", engine.keyspace.misses),
        // Subscriptions of this node's clients.
        ("pubsub_channels", engine.pubsub_channels),
        ("pubsub_patterns", engine.pubsub_patterns),
        ("pubsubshard_channels", engine.pubsub_shard_channels),
        ("acl_access_denied_auth", denied.auth.load(Relaxed)),
        ("acl_access_denied_cmd", denied.command.load(Relaxed)),
        ("acl_access_denied_key", denied.key.load(Relaxed)),
        ("acl_access_denied_channel", denied.channel.load(Relaxed)),
        ("acl_access_denied_db", denied.database.load(Relaxed)),
        // The process never forks.
        ("latest_fork_usec", 0),
        ("total_forks", 0),
        // MIGRATE caches no sockets, and replicas expire no keys.
        ("migrate_cached_sockets", 0),
        ("slave_expires_tracked_keys", 0),
        ("active_defrag_hits", defrag.hits.load(Relaxed)),
        ("active_defrag_misses", defrag.misses.load(Relaxed)),
        ("active_defrag_key_hits", defrag.key_hits.load(Relaxed)),
        ("active_defrag_key_misses", defrag.key_misses.load(Relaxed)),
        ("total_active_defrag_time", defrag.finished_ms.load(Relaxed) + defrag_ms),
        ("current_active_defrag_time", defrag_ms),
        ("unexpected_error_replies", 0),
        ("tracking_total_keys", engine.tracked_keys),
        ("tracking_total_items", engine.tracked_items),
        ("tracking_total_prefixes", engine.tracked_prefixes),
        ("io_threaded_reads_processed", 0),
        ("io_threaded_writes_processed", 0),
        ("total_error_replies", sources.totals.total_errors),
        ("client_query_buffer_limit_disconnections", clients.query_limit_closed.load(Relaxed)),
        ("client_output_buffer_limit_disconnections", clients.output_limit_closed.load(Relaxed)),
        // Every node applies every entry, so this includes commands from clients of other nodes.
        ("total_commands_applied", engine.total_commands),
    ]
}

pub(super) fn commands(sources: &Sources<'_>) -> Fields {
    let called = sources.counted().commands.iter().enumerate();
    let called = called.filter(|(_, stats)| stats.calls + stats.rejected + stats.failed > 0);
    let field = |(slot, stats): (usize, &CommandStats)| {
        let micros = stats.nanos as f64 / 1000.0;
        let record = fields![
            ("calls", stats.calls),
            ("usec", stats.nanos / 1000),
            ("usec_per_call", Value::float(micros / stats.calls.max(1) as f64, 2)),
            ("rejected_calls", stats.rejected),
            ("failed_calls", stats.failed),
        ];
        (format!("cmdstat_{}", stat_name(slot)).into(), record.into())
    };
    called.map(field).collect()
}

pub(super) fn latencies(sources: &Sources<'_>) -> Fields {
    let wanted = sources.view.settings.get("latency-tracking-info-percentiles");
    let wanted = percentiles(&wanted).expect("invariant: the setting was checked");
    let field = |(name, histogram): (String, &Histogram)| {
        let micros = |percent: f64| Value::float(histogram.percentile(percent) as f64 / 1000.0, 3);
        let record = wanted.iter().map(|percent| (format!("p{percent}").into(), micros(*percent)));
        (format!("latency_percentiles_usec_{name}").into(), Value::Record(record.collect()))
    };
    sources.counted().timed().map(field).collect()
}

pub(super) fn errors(sources: &Sources<'_>) -> Fields {
    let field = |(code, count): (&String, &u64)| {
        // Scripts can return any error code. Redis replaces the same characters.
        let code = code.replace(['#', ':'], "_");
        (format!("errorstat_{code}").into(), fields![("count", *count)].into())
    };
    sources.totals.errors.iter().map(field).collect()
}

pub(super) fn keyspace(sources: &Sources<'_>) -> Fields {
    let field = |database: &DatabaseReport| {
        let record = fields![
            ("keys", database.keys),
            ("expires", database.volatile),
            ("avg_ttl", database.mean_ttl_ms),
            ("subexpiry", database.expiring_hashes),
        ];
        (format!("db{}", database.number).into(), record.into())
    };
    sources.engine.databases.iter().map(field).collect()
}

/// A section of its own, because tools parse the lines of `Keyspace` by position.
pub(super) fn databases(sources: &Sources<'_>) -> Fields {
    let field = |(number, stats): &(u8, DatabaseStats)| {
        let record = fields![
            ("bytes", stats.bytes),
            ("maxmemory", stats.limit.unwrap_or(0)),
            ("protected", stats.is_protected),
            ("full", stats.is_full),
            ("hits", stats.hits),
            ("misses", stats.misses),
            ("evicted_keys", stats.evicted),
            ("unevictable", stats.unevictable_bytes),
        ];
        (format!("database{number}").into(), record.into())
    };
    sources.engine.database_stats.iter().map(field).collect()
}
