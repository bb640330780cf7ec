//! Redis's commands for failover, persistence, replication and modules. The node answers all of
//! them. Some are implemented with Raft, and the others do not apply to Mayfly.

use crate::engine::command::{
    Categories, CommandSpec, Docs, Flags, Forward, Handler, Keys, NodeAction, NodeCommand, access,
};

const QUERY: Flags = Flags::of(&[Flags::LOADING, Flags::STALE]);
const ADMIN: Flags = Flags::of(&[Flags::ADMIN, Flags::NOSCRIPT]);
const FAILOVER: Flags = Flags::of(&[ADMIN, Flags::STALE]);
const LASTSAVE: Flags = Flags::of(&[QUERY, Flags::FAST]);
const DISK: Flags = Flags::of(&[ADMIN, Flags::NO_ASYNC_LOADING]);
const SAVE: Flags = Flags::of(&[DISK, Flags::NO_MULTI]);
const REPLICAOF: Flags = Flags::of(&[DISK, Flags::STALE]);
const REPLCONF: Flags = Flags::of(&[FAILOVER, Flags::LOADING, Flags::ALLOW_BUSY]);
const RESTORE: Flags = Flags::of(&[Flags::WRITE, Flags::DENYOOM]);
const PFDEBUG: Flags = Flags::of(&[RESTORE, Flags::ADMIN]);
const LOAD: Flags = Flags::of(&[DISK, Flags::PROTECTED]);

const NO_RDB: &str =
    "ERR data is kept in memory only: use redis-cli --rdb to take a backup, or 'mayfly backup'";
const NO_AOF: &str = "ERR there is no append-only file: data is kept in memory only";

const SECOND: Keys = Keys { first: 2, last: 2, step: 1 };

const fn docs(group: &'static str, since: &'static str, summary: &'static str) -> Docs {
    Docs::new(group, since, "O(1)", summary)
}

const fn server(
    name: &'static str,
    arity: i16,
    flags: Flags,
    command: NodeCommand,
    since: &'static str,
    summary: &'static str,
) -> CommandSpec {
    CommandSpec::node(name, arity, flags, command, docs("server", since, summary))
}

const fn of_disk(name: &'static str, arity: i16, flags: Flags, error: &'static str) -> CommandSpec {
    let docs = docs("server", "1.0.0", "Not supported: there is no persistence.");
    CommandSpec::node_action(name, arity, flags, NodeAction::Refuse(error), docs)
}

const fn of_hyperloglog(name: &'static str, arity: i16, flags: Flags) -> CommandSpec {
    let docs =
        docs("hyperloglog", "2.8.9", "Not supported: HyperLogLog internals are not exposed.");
    let action = NodeAction::Refuse("ERR HyperLogLog debugging commands are not supported");
    CommandSpec::node_action(name, arity, flags, action, docs)
}

const fn of_module(
    name: &'static str,
    arity: i16,
    flags: Flags,
    since: &'static str,
    summary: &'static str,
) -> CommandSpec {
    CommandSpec::node(name, arity, flags, NodeCommand::Module, docs("server", since, summary))
}

#[rustfmt::skip]
pub(crate) static COMMANDS: &[CommandSpec] = &[
    of_disk("bgrewriteaof", 1, DISK, NO_AOF)
        .forwards(Forward::Local),
    of_disk("bgsave", -1, DISK, NO_RDB)
        .takes("schedule:token?^3.2.2='SCHEDULE'").forwards(Forward::Local),
    server("failover", -1, FAILOVER, NodeCommand::Failover, "6.2.0",
        "Transfers leadership to another member.")
        .takes("target:block?='TO'(host:string port:integer force:token?='FORCE') \
            abort:token?='ABORT' milliseconds:integer?='TIMEOUT'")
        .forwards(Forward::Local),
    server("lastsave", 1, LASTSAVE, NodeCommand::Lastsave, "1.0.0",
        "Returns the node's start time, because nothing is ever saved.")
        .in_categories(Categories::ADMIN).varies().forwards(Forward::Local),
    CommandSpec::container("module", -2, Flags::empty(), Handler::Node(NodeCommand::Module), MODULE,
        docs("server", "4.0.0", "Lists the built-in modules."))
        .forwards(Forward::Local),
    of_hyperloglog("pfdebug", 3, PFDEBUG)
        .keys(SECOND)
        .takes("subcommand:string key:key#0")
        .uses(access::READ_AND_CACHE).of_system(),
    of_hyperloglog("pfselftest", 1, Flags::ADMIN)
        .of_system().forwards(Forward::Local),
    server("psync", -3, SAVE, NodeCommand::Sync, "2.8.0",
        "Starts replication to a replica, resuming at its offset if possible.")
        .takes("replicationid:string offset:integer").forwards(Forward::Local),
    server("replconf", -1, REPLCONF, NodeCommand::Replconf, "3.0.0",
        "Reports a replica's capabilities or offset to this node.")
        .of_system().forwards(Forward::Local),
    server("replicaof", 3, REPLICAOF, NodeCommand::Replicaof, "5.0.0",
        "Makes the cluster replicate from a Redis server, or stop with NO ONE.")
        .takes("args:oneof(host-port:block(host:string port:integer) no-one:block(no:token='NO' \
            one:token='ONE'))")
        .forwards(Forward::Local),
    server("restore-asking", -4, RESTORE, NodeCommand::Migrate, "3.0.0",
        "Runs RESTORE for a MIGRATE from a node of Redis Cluster.")
        .keys(Keys::FIRST)
        .takes("key:key#0 ttl:integer serialized-value:string replace:token?^3.0.0='REPLACE' \
            absttl:token?^5.0.0='ABSTTL' seconds:integer?^5.0.0='IDLETIME' \
            frequency:integer?^5.0.0='FREQ'")
        .uses(access::OVERWRITE).in_categories(Categories::KEYSPACE.union(Categories::DANGEROUS))
        .of_system(),
    of_disk("save", 1, SAVE, NO_RDB)
        .forwards(Forward::Local),
    server("slaveof", 3, REPLICAOF, NodeCommand::Replicaof, "1.0.0",
        "Makes the cluster replicate from a Redis server, or stop with NO ONE.")
        .takes("args:oneof(host-port:block(host:string port:integer) no-one:block(no:token='NO' \
            one:token='ONE'))")
        .superseded("5.0.0", "`REPLICAOF`").forwards(Forward::Local),
    server("sync", 1, SAVE, NodeCommand::Sync, "1.0.0",
        "Sends a snapshot to a replica, followed by every change.")
        .forwards(Forward::Local),
];

#[rustfmt::skip]
static MODULE: &[CommandSpec] = &[
    of_module("help", 2, QUERY, "5.0.0", "Lists the subcommands."),
    of_module("list", 2, ADMIN, "4.0.0", "Lists the Redis modules whose types are built in.")
        .unordered(),
    of_module("load", -3, LOAD, "4.0.0", "Not supported: there is no module API.")
        .takes("path:string arg:string?*"),
    of_module("loadex", -3, LOAD, "7.0.0", "Not supported: there is no module API.")
        .takes("path:string configs:block?*+='CONFIG'(name:string value:string) \
            args:block?*='ARGS'(arg:string)"),
    of_module("unload", 3, LOAD, "4.0.0", "Not supported: there is no module API.")
        .takes("name:string"),
];
