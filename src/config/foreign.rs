//! Options from the setup guides of other servers: RedisRaft, Prez, Redis and Redis Cluster.
//!
//! An option with an equivalent here is an alias in the directive table. The ones in this file do
//! not apply to Mayfly. They are accepted and logged ([`super::ignored`]) so that a command line
//! from such a guide still starts a node. Security options are never ignored, because users depend
//! on them.

use super::directives::{DIRECTIVES, Directive as D, Section, find, milliseconds, number};
use super::housekeeping::{DOC, count, size, yes_no};
use super::value::Kind;

pub(super) const NO_DISK: &str =
    "nothing is written to disk; data is kept only in the memory of the nodes";

const ONE_ENDPOINT: &str = "clients are sent to announce-address, which can be a host name";
const NO_FAULT_INJECTION: &str = "RedisRaft's fault injection is not supported";

/// A path option, which can be set only at startup.
const fn file(name: &'static str, default: &'static str) -> D {
    D::at_start(Section::Fixed, name, default, Kind::Text, DOC).ignored()
}

const fn interval(name: &'static str, default: &'static str) -> D {
    D::without_effect(name, default, milliseconds(1), DOC)
}

pub(super) static FOREIGN: &[D] = &[
    D::at_start(
        Section::Fixed,
        "loadmodule",
        "",
        Kind::Module,
        "Apply the arguments of RedisRaft's module as raft.* settings, without loading anything",
    )
    .unsupported("modules are not supported, but JSON and Bloom filters are built in"),
    // Files, with the names that Redis and RedisRaft use.
    file("dir", "."),
    file("dbfilename", "dump.rdb"),
    file("appendfilename", "appendonly.aof"),
    file("appenddirname", "appendonlydir"),
    file("raft.log-filename", "redisraft.db"),
    file("raft.snapshot-filename", "raft.snapshot"),
    size("raft.log-max-file-size", "128000000"),
    D::constant("raft.log-fsync", "no").unsupported(NO_DISK),
    // RedisRaft's timers. Mayfly's peer connections and elections use their own.
    interval("raft.periodic-interval", "100"),
    interval("raft.connection-timeout", "3000"),
    interval("raft.join-timeout", "120000"),
    interval("raft.response-timeout", "1000"),
    interval("raft.proxy-response-timeout", "10000"),
    interval("raft.shardgroup-update-interval", "5000"),
    count("raft.snapshot-req-max-count", "32", 1, i64::MAX),
    size("raft.snapshot-req-max-size", "65536"),
    count("raft.scan-size", "1000", 1, i64::MAX),
    D::without_effect("raft.ignored-commands", "", Kind::Text, DOC),
    D::without_effect("raft.trace", "off", Kind::Text, DOC),
    // Every write goes through the log, and every read sees the result.
    D::constant("raft.raftize-all-commands", "yes").unsupported("every write goes through the log"),
    D::constant("raft.external-sharding", "no")
        .unsupported("shards keep the slot map themselves; change it with 'mayfly shard'"),
    D::constant("raft.log-delay-apply", "0").unsupported(NO_FAULT_INJECTION),
    D::constant("raft.log-disable-apply", "no").unsupported(NO_FAULT_INJECTION),
    D::constant("raft.snapshot-delay", "0").unsupported(NO_FAULT_INJECTION),
    D::constant("raft.snapshot-fail", "no").unsupported(NO_FAULT_INJECTION),
    D::constant("raft.snapshot-disable", "no").unsupported(NO_FAULT_INJECTION),
    D::constant("raft.snapshot-disable-load", "no").unsupported(NO_FAULT_INJECTION),
    D::constant("raft.migration-debug", "none").unsupported(NO_FAULT_INJECTION),
    // A Redis Cluster option that Prez's guide also uses. Its counterpart here is
    // `raft.election-timeout`.
    interval("cluster-node-timeout", "15000"),
    // Redis Cluster options for hash slots and replicas. Here every node holds its whole shard.
    yes_no("cluster-require-full-coverage", "yes"),
    yes_no("cluster-allow-reads-when-down", "no"),
    yes_no("cluster-allow-pubsubshard-when-down", "yes"),
    yes_no("cluster-allow-replica-migration", "yes"),
    yes_no("cluster-slot-stats-enabled", "no"),
    D::without_effect("cluster-migration-barrier", "1", number(0, i64::MAX), DOC),
    D::without_effect("cluster-replica-validity-factor", "10", number(0, i64::MAX), DOC)
        .alias("cluster-slave-validity-factor"),
    size("cluster-link-sendbuf-limit", "0"),
    D::without_effect("cluster-announce-human-nodename", "", Kind::Text, DOC),
    D::constant("cluster-announce-hostname", "").unsupported(ONE_ENDPOINT),
    D::constant("cluster-preferred-endpoint-type", "ip").unsupported(ONE_ENDPOINT),
    D::constant("cluster-replica-no-failover", "no")
        .alias("cluster-slave-no-failover")
        .unsupported("any voter can become leader; use --observer for a node that must not"),
];

/// Old and current names of renamed RedisRaft parameters, without the `raft.` prefix.
const RENAMED: &[(&str, &str)] = &[
    ("raft-interval", "periodic-interval"),
    ("raft-log-filename", "log-filename"),
    ("raft-log-fsync", "log-fsync"),
    ("raft-log-max-cache-size", "log-max-cache-size"),
    ("raft-log-max-file-size", "log-max-file-size"),
    ("raft-response-timeout", "response-timeout"),
];

/// RedisRaft's module parameters, as named in `loadmodule` and RAFT.CONFIG, each with the
/// corresponding setting.
pub(crate) fn module_parameters() -> impl Iterator<Item = (&'static str, &'static str)> {
    DIRECTIVES.iter().flat_map(D::names).filter_map(|setting| {
        let name = setting.strip_prefix("raft.")?;
        let renamed = RENAMED.iter().find(|(_, new)| *new == name);
        Some((renamed.map_or(name, |(old, _)| old), setting))
    })
}

/// The module that `loadmodule` names.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Module<'a> {
    /// RedisRaft, with its arguments as pairs of directive index and value.
    Raft(Vec<(usize, &'a str)>),
    Other,
}

/// Parses the path of a module and its arguments, `name=value` or `name value`.
///
/// The error is the first argument that is not a RedisRaft parameter.
pub(crate) fn module(text: &str) -> Result<Module<'_>, &str> {
    let mut words = text.split_whitespace();
    let path = words.next().unwrap_or_default();
    let file = path.rsplit('/').next().unwrap_or_default();
    if !file.starts_with("redisraft") {
        return Ok(Module::Other);
    }
    let mut settings = Vec::new();
    while let Some(word) = words.next() {
        let (name, value) = match word.split_once('=') {
            Some(pair) => pair,
            None => (word, words.next().ok_or(word)?),
        };
        let named = module_parameters().find(|(parameter, _)| parameter.eq_ignore_ascii_case(name));
        let index = named.and_then(|(_, setting)| find(setting));
        settings.push((index.ok_or(name)?, value));
    }
    Ok(Module::Raft(settings))
}
