//! Directives for replacing a Redis server and its Sentinels: loading its RDB file, and behaving as
//! its clients and service manager expect.

use super::directives::Section::{Cluster, Cores, Network};
use super::directives::{Directive as D, number};
use super::value::Kind;
use crate::engine::types::modules::{Module, Modules};

/// Interprets the value of `replica-modules`.
pub(super) fn replica_modules(value: &str) -> Modules {
    let named = [("json", Module::Json), ("bloom", Module::Bloom)].into_iter();
    named.filter(|(name, _)| ["all", name].contains(&value)).map(|(_, module)| module).collect()
}

pub(super) static MIGRATION: &[D] = &[
    D::at_start(
        Cluster,
        "load",
        "",
        Kind::Text,
        "Load this RDB file, or the newest backup in this folder, when a new cluster is \
         bootstrapped with --init or --peers. With --peers, one node that has the file is enough. \
         A node that joins a running cluster ignores it",
    ),
    D::at_start(
        Network,
        "sentinel-requirepass",
        "",
        Kind::Text,
        "Require this password on the Sentinel port; \"\" allows queries without authentication",
    ),
    D::at_start(
        Network,
        "follower-role",
        "master",
        Kind::OneOf(&["master", "replica"]),
        "Set the role that followers report: master for clients that write to any node, or replica \
         for Sentinel clients that require one. Followers accept writes either way",
    ),
    D::at_run_time(
        Network,
        "replica-modules",
        "none",
        Kind::OneOf(&["none", "json", "bloom", "all"]),
        "State which of RedisJSON and RedisBloom every Redis replica of this node has. Replicas \
         are refused while any key needs another module",
    ),
    D::at_start(
        Cores,
        "io-threads",
        "1",
        number(1, 128),
        "Run at most this many net roles (network threads) in the split layout",
    ),
    D::at_start(
        Cores,
        "supervised",
        "no",
        Kind::OneOf(&["no", "systemd", "auto", "upstart"]),
        "Notify systemd when the node is ready (Type=notify): always (systemd), or if \
         NOTIFY_SOCKET is set (auto)",
    ),
];
