//! Settings that tune Redis internals: lazy freeing, timers, persistence files and replication
//! buffers.
//!
//! Existing configuration files and tools set them, but their values have no client-visible effect.
//! So each is accepted, has Redis's default and is shown by CONFIG GET, but is otherwise ignored.
//! An unimplemented setting that clients would notice must be a constant or unknown instead.

use super::directives::{Directive as D, bytes, number, quantity, seconds};
use super::units::Unit;
use super::value::Kind;

const INT_MAX: i64 = i32::MAX as i64;

pub(super) const DOC: &str = "Accepted and shown by CONFIG GET, but has no effect";

pub(super) const fn yes_no(name: &'static str, default: &'static str) -> D {
    D::without_effect(name, default, Kind::YesNo, DOC)
}

const fn text(name: &'static str, default: &'static str) -> D {
    D::without_effect(name, default, Kind::Text, DOC)
}

pub(super) const fn size(name: &'static str, default: &'static str) -> D {
    D::without_effect(name, default, bytes(0), DOC)
}

pub(super) const fn count(name: &'static str, default: &'static str, min: i64, max: i64) -> D {
    D::without_effect(name, default, number(min, max), DOC)
}

const fn duration(name: &'static str, default: &'static str, kind: Kind) -> D {
    D::without_effect(name, default, kind, DOC)
}

pub(super) static HOUSEKEEPING: &[D] = &[
    // Freeing is not configurable: large values and whole databases are freed incrementally.
    yes_no("lazyfree-lazy-eviction", "no"),
    yes_no("lazyfree-lazy-expire", "no"),
    yes_no("lazyfree-lazy-server-del", "no"),
    yes_no("lazyfree-lazy-user-del", "no"),
    yes_no("lazyfree-lazy-user-flush", "no"),
    // Tables grow in segments, and keys expire by the clock of the log.
    yes_no("activerehashing", "yes"),
    count("hz", "100", 0, INT_MAX),
    yes_no("dynamic-hz", "yes"),
    count("active-expire-effort", "1", 1, 10),
    count("maxmemory-eviction-tenacity", "10", 0, 100),
    // Lists, streams and HyperLogLogs have other encodings here: lists are not compressed, streams
    // are trimmed to the exact entry, and a HyperLogLog is sparse up to 3000 bytes.
    count("list-compress-depth", "0", 0, INT_MAX),
    count("stream-node-max-entries", "100", 0, i64::MAX),
    D::without_effect("stream-node-max-bytes", "4096", bytes(0), DOC),
    D::without_effect("hll-sparse-max-bytes", "3000", bytes(0), DOC),
    // There is no array type.
    count("array-slice-size", "4096", 256, 65_536),
    count("array-sparse-kmax", "10", 0, 256),
    count("array-sparse-kmin", "5", 0, 256),
    // Every collection is defragmented in bounded steps, and the allocator is mimalloc.
    count("active-defrag-max-scan-fields", "1000", 1, i64::MAX),
    yes_no("jemalloc-bg-thread", "yes"),
    // Threads are configured by `layout` and the related settings.
    yes_no("io-threads-do-reads", "no"),
    count("events-per-io-thread", "2", 0, INT_MAX),
    count("prefetch-batch-max-size", "16", 0, 128),
    count("max-new-connections-per-cycle", "10", 1, 1000),
    text("server_cpulist", "").alias("server-cpulist"),
    text("bio_cpulist", "").alias("bio-cpulist"),
    text("aof_rewrite_cpulist", "").alias("aof-rewrite-cpulist"),
    text("bgsave_cpulist", "").alias("bgsave-cpulist"),
    // Redis's process title, logging and crash reports.
    yes_no("always-show-logo", "no"),
    yes_no("set-proc-title", "yes"),
    text("proc-title-template", "{title} {listen-addr} {server-mode}"),
    yes_no("crash-log-enabled", "yes"),
    yes_no("crash-memcheck-enabled", "yes"),
    yes_no("hide-user-data-from-log", "yes"),
    text("syslog-ident", "redis"),
    text("syslog-facility", "local0"),
    text("ignore-warnings", ""),
    duration(
        "watchdog-period",
        "0",
        Kind::Quantity { unit: Unit::Milliseconds, min: 0, max: INT_MAX },
    ),
    yes_no("disable-thp", "yes"),
    D::constant("oom-score-adj-values", "0 200 800").ignored(),
    // Text is compared byte by byte.
    D::constant("locale-collate", "").unsupported("SORT ALPHA always compares bytes"),
    // No data is written to files.
    yes_no("rdb-del-sync-files", "no"),
    yes_no("aof-timestamp-enabled", "no"),
    yes_no("aof-disable-auto-gc", "no"),
    yes_no("stop-writes-on-bgsave-error", "yes"),
    yes_no("rdbcompression", "yes"),
    yes_no("rdbchecksum", "yes"),
    yes_no("rdb-save-incremental-fsync", "yes"),
    D::without_effect("appendfsync", "everysec", Kind::OneOf(&["everysec", "always", "no"]), DOC),
    yes_no("no-appendfsync-on-rewrite", "no"),
    yes_no("aof-load-truncated", "yes"),
    yes_no("aof-use-rdb-preamble", "yes"),
    yes_no("aof-rewrite-incremental-fsync", "yes"),
    count("auto-aof-rewrite-percentage", "100", 0, INT_MAX),
    D::without_effect("auto-aof-rewrite-min-size", "64mb", bytes(0), DOC),
    // Members replicate through the Raft log. A Redis or Valkey server can replicate from a node
    // (`node::redis::export`), but these settings do not affect that.
    yes_no("repl-diskless-sync", "yes"),
    duration("repl-diskless-sync-delay", "5", seconds(0)),
    count("repl-diskless-sync-max-replicas", "0", 0, INT_MAX),
    D::without_effect(
        "repl-diskless-load",
        "disabled",
        Kind::OneOf(&["disabled", "on-empty-db", "swapdb", "flush-before-load"]),
        DOC,
    ),
    yes_no("dual-channel-replication-enabled", "no"),
    size("repl-backlog-size", "1mb"),
    duration("repl-backlog-ttl", "3600", quantity(Unit::Seconds, 0)),
    yes_no("replica-serve-stale-data", "yes").alias("slave-serve-stale-data"),
    yes_no("replica-ignore-maxmemory", "yes").alias("slave-ignore-maxmemory"),
    yes_no("replica-ignore-disk-write-errors", "no"),
    D::without_effect(
        "propagation-error-behavior",
        "ignore",
        Kind::OneOf(&["ignore", "panic", "panic-on-replicas"]),
        DOC,
    ),
    D::constant("replica-priority", "100")
        .alias("slave-priority")
        .unsupported("any voter can become leader; use --observer for a node that must not"),
    duration("repl-ping-replica-period", "10", seconds(1)).alias("repl-ping-slave-period"),
    yes_no("repl-disable-tcp-nodelay", "no"),
    yes_no("replica-lazy-flush", "no").alias("slave-lazy-flush"),
    duration("min-replicas-max-lag", "10", seconds(0)).alias("min-slaves-max-lag"),
    // A majority has every acknowledged write, whatever these settings say.
    D::constant("min-replicas-to-write", "0")
        .alias("min-slaves-to-write")
        .unsupported("every acknowledged write is already on a majority of the voters"),
    // The payload of RESTORE is always checked.
    D::constant("sanitize-dump-payload", "yes").ignored(),
    D::constant("rdb-version-check", "strict").unsupported("only unknown types are refused"),
    D::constant("enable-protected-configs", "no").ignored(),
    D::constant("enable-module-command", "no").unsupported("modules are not supported"),
    D::constant("pidfile", "").unsupported("no pid file is written"),
    D::constant("syslog-enabled", "no").unsupported("the log goes to logfile or stderr"),
    D::constant("oom-score-adj", "no")
        .unsupported("set the OOM score in the service manager instead"),
];
