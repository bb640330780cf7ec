//! Settings about the internal work of Redis: when it frees memory, how often it runs its timers,
//! and how it treats files and replicas of a kind that does not exist here.
//!
//! Configurations and tools set them, and a client could see no difference between their values
//! except by asking for them. So each is accepted, kept and shown, has Redis's default, and changes
//! nothing. A setting whose effect clients would see, and which is not implemented, is not in this
//! list: it is a constant or unknown.

use super::directives::{Directive as D, bytes, number};
use super::value::Kind;

const INT_MAX: i64 = i32::MAX as i64;

pub(super) const DOC: &str = "is accepted and shown, and changes nothing here";

pub(super) const fn yes_no(name: &'static str, default: &'static str) -> D {
    D::unseen(name, default, Kind::YesNo, DOC)
}

const fn text(name: &'static str, default: &'static str) -> D {
    D::unseen(name, default, Kind::Text, DOC)
}

pub(super) const fn size(name: &'static str, default: &'static str) -> D {
    D::unseen(name, default, bytes(0), DOC)
}

pub(super) const fn count(name: &'static str, default: &'static str, min: i64, max: i64) -> D {
    D::unseen(name, default, number(min, max), DOC)
}

pub(super) static HOUSEKEEPING: &[D] = &[
    // Memory is always freed at once, and that of large values and whole databases in small steps.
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
    D::unseen("stream-node-max-bytes", "4096", bytes(0), DOC),
    D::unseen("hll-sparse-max-bytes", "3000", bytes(0), DOC),
    // The allocator returns freed memory by itself.
    size("active-defrag-ignore-bytes", "100mb"),
    count("active-defrag-threshold-lower", "10", 0, 1000),
    count("active-defrag-threshold-upper", "100", 0, 1000),
    count("active-defrag-cycle-min", "1", 1, 99),
    count("active-defrag-cycle-max", "25", 1, 99),
    count("active-defrag-max-scan-fields", "1000", 1, i64::MAX),
    yes_no("jemalloc-bg-thread", "yes"),
    // Roles run on the cores that `layout` and its kin name.
    yes_no("io-threads-do-reads", "no"),
    count("events-per-io-thread", "2", 0, INT_MAX),
    count("prefetch-batch-max-size", "16", 0, 128),
    count("max-new-connections-per-cycle", "10", 1, 1000),
    text("server_cpulist", "").alias("server-cpulist"),
    text("bio_cpulist", "").alias("bio-cpulist"),
    text("aof_rewrite_cpulist", "").alias("aof-rewrite-cpulist"),
    text("bgsave_cpulist", "").alias("bgsave-cpulist"),
    // How Redis shows itself to its machine, and what it tells when it crashes.
    yes_no("always-show-logo", "no"),
    yes_no("set-proc-title", "yes"),
    text("proc-title-template", "{title} {listen-addr} {server-mode}"),
    yes_no("crash-log-enabled", "yes"),
    yes_no("crash-memcheck-enabled", "yes"),
    yes_no("hide-user-data-from-log", "yes"),
    text("syslog-ident", "redis"),
    text("syslog-facility", "local0"),
    text("ignore-warnings", ""),
    count("watchdog-period", "0", 0, INT_MAX),
    yes_no("disable-thp", "yes"),
    D::constant("oom-score-adj-values", "0 200 800").idle(),
    // Text is compared byte by byte.
    D::constant("locale-collate", "").promising("SORT ALPHA compares bytes"),
    // No data is written to files.
    yes_no("rdb-del-sync-files", "no"),
    yes_no("aof-timestamp-enabled", "no"),
    yes_no("aof-disable-auto-gc", "no"),
    yes_no("stop-writes-on-bgsave-error", "yes"),
    yes_no("rdbcompression", "yes"),
    yes_no("rdbchecksum", "yes"),
    yes_no("rdb-save-incremental-fsync", "yes"),
    D::unseen("appendfsync", "everysec", Kind::OneOf(&["everysec", "always", "no"]), DOC),
    yes_no("no-appendfsync-on-rewrite", "no"),
    yes_no("aof-load-truncated", "yes"),
    yes_no("aof-use-rdb-preamble", "yes"),
    yes_no("aof-rewrite-incremental-fsync", "yes"),
    count("auto-aof-rewrite-percentage", "100", 0, INT_MAX),
    D::unseen("auto-aof-rewrite-min-size", "64mb", bytes(0), DOC),
    // Replicas follow by the log of consensus. No server follows a node in the way of Redis's
    // replicas.
    yes_no("repl-diskless-sync", "yes"),
    count("repl-diskless-sync-delay", "5", 0, INT_MAX),
    count("repl-diskless-sync-max-replicas", "0", 0, INT_MAX),
    D::unseen(
        "repl-diskless-load",
        "disabled",
        Kind::OneOf(&["disabled", "on-empty-db", "swapdb", "flush-before-load"]),
        DOC,
    ),
    yes_no("dual-channel-replication-enabled", "no"),
    size("repl-backlog-size", "1mb"),
    count("repl-backlog-ttl", "3600", 0, i64::MAX),
    yes_no("replica-serve-stale-data", "yes").alias("slave-serve-stale-data"),
    yes_no("replica-ignore-maxmemory", "yes").alias("slave-ignore-maxmemory"),
    yes_no("replica-ignore-disk-write-errors", "no"),
    D::unseen(
        "propagation-error-behavior",
        "ignore",
        Kind::OneOf(&["ignore", "panic", "panic-on-replicas"]),
        DOC,
    ),
    D::constant("replica-priority", "100")
        .alias("slave-priority")
        .promising("every voter can lead, and an observer never does"),
    count("repl-ping-replica-period", "10", 1, INT_MAX).alias("repl-ping-slave-period"),
    yes_no("repl-disable-tcp-nodelay", "no"),
    yes_no("replica-lazy-flush", "no").alias("slave-lazy-flush"),
    count("min-replicas-max-lag", "10", 0, INT_MAX).alias("min-slaves-max-lag"),
    // A majority has every acknowledged write, whatever these settings say.
    D::constant("min-replicas-to-write", "0")
        .alias("min-slaves-to-write")
        .promising("a majority of the voters has every write that is acknowledged"),
    // The payload of RESTORE is always checked.
    D::constant("sanitize-dump-payload", "yes").idle(),
    D::constant("enable-protected-configs", "no").idle(),
    D::constant("enable-module-command", "no").promising("no module can be loaded"),
    D::constant("pidfile", "").promising("the node writes no such file"),
    D::constant("syslog-enabled", "no").promising("the node logs to logfile or to stderr"),
    D::constant("oom-score-adj", "no").promising("who starts the node sets its score"),
];
