//! The table of directives: the single source for the command line, the configuration file, CONFIG
//! GET and CONFIG SET.
//!
//! Architecture invariant: a directive is in this table for one of four reasons. The node honours
//! it. Or its value is a fact about this server that tools ask for ([`Kind::Constant`]). Or it
//! tunes internals of Redis, with no effect that a client could see ([`super::housekeeping`]). Or
//! guides for other servers use it, and there is nothing here that it could act on
//! ([`super::foreign`]). A node that is given a directive without effect says so when it starts
//! ([`Effect`]).

use std::sync::LazyLock;

use super::foreign::{FOREIGN, NO_DISK};
use super::housekeeping::HOUSEKEEPING;
use super::http::HTTP;
use super::locks::LOCKS;
use super::moving_in::MOVING_IN;
use super::value::Kind;
use crate::engine::settings::{Setting, SettingId};
use crate::limits::NET_CORES_MAX;
use crate::net::ring::Io;

/// One setting of a node.
#[derive(Clone, Copy, Debug)]
pub struct Directive {
    pub name: &'static str,
    /// A second name by which it can be set and read.
    pub alias: Option<&'static str>,
    pub default: &'static str,
    pub kind: Kind,
    pub change: Change,
    pub section: Section,
    pub effect: Effect,
    pub doc: &'static str,
}

/// When the value of a directive can change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    AtStart,
    AtRunTime,
    /// At run time, on all nodes at once, through the log.
    ByCluster,
}

/// The effect of a value that is given before the node runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The node honours the value. A constant accepts only its own value.
    Full,
    /// The value has no effect here.
    None,
    /// The value asks for something that this server does not do, and the user may rely on it. The
    /// text says what there is instead.
    Promise(&'static str),
}

/// The section of `--help` that lists a directive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Section {
    Cluster,
    Network,
    Tls,
    Limits,
    Dataset,
    Cores,
    Consensus,
    Log,
    /// Not listed, because only the default is allowed, or no value has an effect.
    Fixed,
}

/// Whether CONFIG SET of this name changes all nodes.
pub fn is_of_cluster(name: &[u8]) -> bool {
    std::str::from_utf8(name).is_ok_and(|name| SettingId::find(name).is_some())
}

impl Section {
    pub fn heading(self) -> &'static str {
        match self {
            Section::Cluster => "Cluster",
            Section::Network => "Network",
            Section::Tls => "TLS and secrets",
            Section::Limits => "Limits",
            Section::Dataset => "Keys and values, alike on all nodes",
            Section::Cores => "CPU cores and machine",
            Section::Consensus => "Consensus",
            Section::Log => "Log",
            Section::Fixed => "Fixed",
        }
    }
}

/// Finds a directive by name or alias, in any case.
pub fn find(name: &str) -> Option<usize> {
    DIRECTIVES.iter().position(|directive| {
        directive.names().any(|candidate| candidate.eq_ignore_ascii_case(name))
    })
}

impl Directive {
    pub fn names(&self) -> impl Iterator<Item = &'static str> + use<> {
        std::iter::once(self.name).chain(self.alias)
    }

    pub(super) const fn at_start(
        section: Section,
        name: &'static str,
        default: &'static str,
        kind: Kind,
        doc: &'static str,
    ) -> Self {
        let change = Change::AtStart;
        Self { name, alias: None, default, kind, change, section, effect: Effect::Full, doc }
    }

    pub(super) const fn at_run_time(
        section: Section,
        name: &'static str,
        default: &'static str,
        kind: Kind,
        doc: &'static str,
    ) -> Self {
        let change = Change::AtRunTime;
        Self { name, alias: None, default, kind, change, section, effect: Effect::Full, doc }
    }

    /// A directive with no effect that a client could see.
    pub(super) const fn unseen(
        name: &'static str,
        default: &'static str,
        kind: Kind,
        doc: &'static str,
    ) -> Self {
        Self::at_run_time(Section::Fixed, name, default, kind, doc).idle()
    }

    pub(super) const fn constant(name: &'static str, value: &'static str) -> Self {
        Self {
            name,
            alias: None,
            default: value,
            kind: Kind::Constant(value),
            change: Change::AtRunTime,
            section: Section::Fixed,
            effect: Effect::Full,
            doc: "has this one value here",
        }
    }

    pub(super) const fn alias(mut self, alias: &'static str) -> Self {
        self.alias = Some(alias);
        self
    }

    /// Before the node runs, any value is accepted, and has no effect.
    pub(super) const fn idle(mut self) -> Self {
        self.effect = Effect::None;
        self
    }

    /// Likewise, but with a warning that says what there is `instead`.
    pub(super) const fn promising(mut self, instead: &'static str) -> Self {
        self.effect = Effect::Promise(instead);
        self
    }
}

const INT_MAX: i64 = i32::MAX as i64;
const MB: i64 = 1 << 20;

pub(super) const fn number(min: i64, max: i64) -> Kind {
    Kind::Number { min, max }
}

pub(super) const fn bytes(min: i64) -> Kind {
    Kind::Bytes { min, max: i64::MAX }
}

pub(super) const fn milliseconds(min: i64) -> Kind {
    Kind::Milliseconds { min, max: INT_MAX }
}

/// The log levels, from the most to the least verbose.
pub const LOG_LEVELS: &[&str] = &["debug", "verbose", "notice", "warning"];

/// What to do about findings on the machine's settings.
pub const SYSTEM_CHECKS: &[&str] = &["warn", "enforce", "off"];

/// The clients that may use DEBUG.
pub const DEBUG_COMMAND: &[&str] = &["no", "local", "yes"];

/// What to do when no listed node has a cluster.
pub const ON_TOTAL_LOSS: &[&str] = &["unanimous", "manual"];

/// What a survivor does when a majority of the voters is lost.
pub const ON_MAJORITY_LOSS: &[&str] = &["manual", "recover"];

/// Whether a leader raises the level of its cluster.
pub const UPGRADE: &[&str] = &["auto", "hold"];

/// The access of new users to channels.
pub const PUBSUB_DEFAULTS: &[&str] = &["allchannels", "resetchannels"];

pub const LAYOUTS: &[&str] = &["auto", "folded", "split"];

use Directive as D;
use Section::{Cluster, Consensus, Cores, Dataset, Limits, Log, Network};

/// All directives: first those of the node, then those of the cluster.
pub static DIRECTIVES: LazyLock<Vec<Directive>> = LazyLock::new(|| {
    let of_cluster = SettingId::ALL.iter().map(of_cluster);
    OWN.iter()
        .chain(LOCKS)
        .chain(MOVING_IN)
        .chain(HTTP)
        .chain(HOUSEKEEPING)
        .chain(FOREIGN)
        .copied()
        .chain(of_cluster)
        .collect()
});

fn of_cluster(id: &SettingId) -> Directive {
    let Setting { name, default, doc, .. } = *id.setting();
    Directive {
        name,
        alias: id.alias(),
        default,
        kind: Kind::OfCluster(*id),
        change: if *id == SettingId::Databases { Change::AtStart } else { Change::ByCluster },
        section: Dataset,
        effect: Effect::Full,
        doc,
    }
}

static OWN: &[Directive] = &[
    D::at_start(
        Cluster,
        "init",
        "no",
        Kind::Flag,
        "Create a new cluster with this node as its first member. If members of a living cluster \
         dial this node as one of theirs within about a second, it joins them instead",
    ),
    D::at_start(
        Cluster,
        "init-now",
        "no",
        Kind::Flag,
        "Create a new cluster at once, even if a living cluster still has this node as a member",
    ),
    D::at_start(
        Cluster,
        "join",
        "",
        Kind::Peers,
        "Join the cluster of any of these nodes (their client ports); retried until admitted",
    ),
    D::at_start(
        Cluster,
        "join-attempts",
        "0",
        number(0, INT_MAX),
        "Exit with status 69 after asking all nodes of --join this many times in vain; 0 is no \
         limit",
    ),
    D::at_start(
        Cluster,
        "observer",
        "no",
        Kind::Flag,
        "Join as an observer: serve clients like every other node, but never vote or count towards \
         a majority",
    ),
    D::at_start(
        Cluster,
        "peers",
        "",
        Kind::Peers,
        "All nodes of the cluster (their client ports), including this one. It joins the cluster \
         of the others, or founds one with them if all answer that they have none",
    ),
    D::at_start(
        Cluster,
        "cluster-config-file",
        "",
        Kind::Text,
        "File with the list of --peers: a line 'name host:port' for each node. The names are slot \
         names. The ports are all client ports, or all cluster ports that are as far above the \
         client ports as this node's",
    ),
    D::at_start(
        Cluster,
        "on-total-loss",
        "unanimous",
        Kind::OneOf(ON_TOTAL_LOSS),
        "What listed nodes do when all of them have lost their data or start for the first time: \
         found a new, empty cluster (unanimous), or wait for RAFT.CLUSTER INIT (manual)",
    ),
    D::at_run_time(
        Cluster,
        "on-majority-loss",
        "manual",
        Kind::OneOf(ON_MAJORITY_LOSS),
        "What a survivor does when a majority of the voters is lost: wait for RAFT.CLUSTER \
         FORCE-RECOVER (manual), or go on with the data it has once new processes answer at the \
         addresses of all lost voters (recover). Use recover only where no address ever moves to \
         another machine",
    ),
    D::at_run_time(
        Cluster,
        "leave-on-terminate",
        "no",
        Kind::YesNo,
        "Leave the cluster when told to stop: for nodes that do not come back under their name",
    ),
    D::at_run_time(
        Cluster,
        "shutdown-timeout",
        "8",
        number(0, INT_MAX),
        "Seconds for which a node that is told to stop serves on while too few others hold the \
         data; Docker kills a container after 10",
    ),
    D::at_run_time(
        Cluster,
        "silent-voter-timeout",
        "60s",
        milliseconds(0),
        "Time after which a silent voter counts as dead: a new node takes its place, or it is \
         removed if the cluster can lose more nodes without it; 0 is never",
    ),
    D::at_start(
        Cluster,
        "name",
        "",
        Kind::Text,
        "Name of the slot, the place that this node takes in the cluster; keep it after a restart \
         [default: the announced client address]",
    ),
    D::at_start(
        Cluster,
        "announce-address",
        "",
        Kind::Announce,
        "Address at which clients reach this node and, after an @, its port for peers, if it \
         listens elsewhere, as with published ports of a container [default: the first bind \
         address and the ports]",
    )
    .alias("raft.addr"),
    D::at_start(
        Cluster,
        "cluster-announce-ip",
        "",
        Kind::Host,
        "Host of announce-address, by its name in Redis Cluster",
    ),
    D::at_start(
        Cluster,
        "cluster-announce-port",
        "0",
        number(0, 65535),
        "Client port of announce-address; 0 is the port on which the node listens",
    ),
    D::at_start(
        Cluster,
        "cluster-announce-bus-port",
        "0",
        number(0, 65535),
        "Peer port of announce-address; 0 is cluster-announce-port plus 10000, if that is given",
    ),
    D::at_start(
        Cluster,
        "cluster-enabled",
        "no",
        Kind::YesNo,
        "What every client is told: that this is a node of Redis Cluster (yes), or a single server \
         (no). Unless it is given, clients for clusters find one, and all others a single server",
    ),
    D::at_start(Network, "port", "5001", number(0, 65535), "Client port; 0 leaves only --tls-port"),
    D::at_start(Network, "unixsocket", "", Kind::Text, "Path of a Unix socket for clients"),
    D::at_start(Network, "unixsocketperm", "0", Kind::Text, "Its permissions, such as 770"),
    D::at_start(
        Network,
        "cluster-port",
        "0",
        number(0, 65535),
        "Peer port; 0 is the client port plus 10000",
    ),
    D::at_start(
        Network,
        "sentinel-port",
        "0",
        number(0, 65535),
        "Port at which clients of Redis Sentinel find the leader; 0 is none",
    ),
    D::at_start(
        Network,
        "sentinel-master-name",
        "mymaster",
        Kind::Text,
        "Name by which clients of Redis Sentinel ask for the leader",
    ),
    D::at_start(
        Network,
        "bind",
        "127.0.0.1",
        Kind::Addresses,
        "IP addresses to listen on, separated by commas; * is every IPv4 address, a leading - \
         marks one that may be absent",
    ),
    D::at_start(
        Network,
        "tcp-backlog",
        "511",
        number(1, INT_MAX),
        "Connections that may wait to be accepted",
    ),
    D::at_start(
        Network,
        "io",
        "auto",
        Kind::OneOf(Io::NAMES),
        "Kernel interface for sockets: uring is faster, epoll works on every Linux, and auto is \
         uring where the kernel has it and permits it",
    ),
    D::at_run_time(
        Network,
        "tcp-keepalive",
        "300",
        number(0, INT_MAX),
        "Seconds after which a silent client is probed; 0 is never",
    ),
    D::at_run_time(
        Network,
        "timeout",
        "0",
        number(0, INT_MAX),
        "Seconds after which an idle client is closed; 0 is never",
    ),
    D::at_run_time(
        Network,
        "busy-reply-threshold",
        "5000",
        Kind::Milliseconds { min: 0, max: i64::MAX },
        "Milliseconds of a script after which other clients get BUSY; 0 is never",
    )
    .alias("lua-time-limit"),
    D::at_run_time(
        Network,
        "requirepass",
        "",
        Kind::Text,
        "Password of the default user, which clients must give by AUTH; empty is none; CONFIG SET \
         changes it for the whole cluster",
    ),
    D::at_run_time(
        Network,
        "protected-mode",
        "no",
        Kind::YesNo,
        "Serve only clients on this machine while the default user has no password; nodes of other \
         machines cannot join then either",
    ),
    D::at_start(
        Network,
        "aclfile",
        "",
        Kind::Text,
        "File with one user per line. The first node of a cluster brings these users to it. The \
         file is read at the start and by ACL LOAD, and never written",
    ),
    D::at_run_time(
        Network,
        "acl-pubsub-default",
        "resetchannels",
        Kind::OneOf(PUBSUB_DEFAULTS),
        "Channels that new users may access; CONFIG SET changes it for the whole cluster",
    ),
    D::at_run_time(
        Network,
        "acllog-max-len",
        "128",
        number(0, INT_MAX),
        "Denials by this node that ACL LOG keeps",
    ),
    D::at_run_time(
        Cluster,
        "masteruser",
        "",
        Kind::Text,
        "User as which this node logs in to other nodes and to the source of REPLICAOF; empty is \
         the default user",
    )
    .alias("raft.cluster-user"),
    D::at_run_time(
        Cluster,
        "masterauth",
        "",
        Kind::Text,
        "Password with which this node logs in to other nodes and to the source of REPLICAOF; for \
         other nodes, empty is that of requirepass",
    )
    .alias("raft.cluster-password"),
    D::at_start(
        Network,
        "enable-debug-command",
        "no",
        Kind::OneOf(DEBUG_COMMAND),
        "Who may use DEBUG: nobody, clients on this machine (local), or all (yes)",
    ),
    D::at_run_time(
        Limits,
        "maxclients",
        "10000",
        number(1, u32::MAX as i64),
        "Clients connected at the same time",
    ),
    D::at_run_time(
        Limits,
        "proto-max-bulk-len",
        "512mb",
        bytes(MB),
        "Longest single argument of a command",
    ),
    D::at_run_time(
        Limits,
        "tracking-table-max-keys",
        "1000000",
        number(0, i64::MAX),
        "Keys for which the node remembers the clients that use CLIENT TRACKING; 0 is no limit",
    ),
    D::at_run_time(
        Limits,
        "client-query-buffer-limit",
        "1gb",
        bytes(MB),
        "Received request bytes that are not run yet, at which a client is closed",
    ),
    D::at_run_time(
        Limits,
        "client-output-buffer-limit",
        "normal 0 0 0 replica 256mb 64mb 60 pubsub 32mb 8mb 60",
        Kind::OutputLimit,
        "Unsent bytes at which a client is closed: one hard limit, or '<class> <hard> <soft> <soft \
         seconds>' for the classes normal, pubsub (subscribers) and replica; 0 is no limit",
    ),
    D::at_run_time(
        Limits,
        "maxmemory-clients",
        "0",
        Kind::BytesOrShare,
        "Bytes that the buffers of all clients may take, or their share of maxmemory, as in 5%. \
         Above that, clients are closed that hold most; 0 is no limit while memory is left",
    ),
    D::at_start(
        Limits,
        "memory-limit",
        "0",
        bytes(0),
        "Memory that this node may use; 0 is that of its control group or machine. The defaults of \
         other sizes depend on it, and near it writes get an error",
    ),
    D::at_run_time(
        Limits,
        "uncommitted-bytes-max",
        "64mb",
        bytes(MB),
        "Bytes of accepted and not yet acknowledged writes at which a net role stops reading from \
         its clients",
    ),
    D::at_run_time(
        Limits,
        "no-leader-timeout",
        "5s",
        milliseconds(1),
        "How long requests wait for a leader, or for its answer, before they get an error",
    ),
    D::at_start(
        Cores,
        "layout",
        "auto",
        Kind::OneOf(LAYOUTS),
        "folded: all roles on one core; split: each role on its own, unpinned where the CPUs are \
         too few; auto: split from three CPUs on, if the quota covers them and they wake quickly",
    ),
    D::at_start(
        Cores,
        "cores",
        "0",
        number(0, NET_CORES_MAX as i64 + 2),
        "Maximum number of cores to use, each pinned to a CPU; 0 is as many as useful",
    ),
    D::at_start(
        Cores,
        "raft-core",
        "",
        Kind::Cpus { count_max: 1 },
        "CPU of the raft role; a CPU named for several roles runs them all",
    ),
    D::at_start(Cores, "apply-core", "", Kind::Cpus { count_max: 1 }, "CPU of the apply role"),
    D::at_start(
        Cores,
        "net-cores",
        "",
        Kind::Cpus { count_max: NET_CORES_MAX },
        "CPUs of the net roles, such as 0,2-4",
    ),
    D::at_start(
        Cores,
        "system-check",
        "warn",
        Kind::OneOf(SYSTEM_CHECKS),
        "What to do if settings of the machine differ from tuning/settings.conf: log them (warn), \
         or refuse to start (enforce); off skips the check",
    ),
    D::at_run_time(
        Consensus,
        "raft.election-timeout",
        "400",
        milliseconds(2),
        "A follower that hears no leader for one to two times this long stands for election. If \
         only raft.request-timeout is given, and leaves no room for the default, this is four \
         times that",
    )
    .alias("cluster-election-timeout"),
    D::at_run_time(
        Consensus,
        "raft.request-timeout",
        "50",
        milliseconds(1),
        "Time between two heartbeats of a leader",
    )
    .alias("cluster-heartbeat-interval"),
    D::at_run_time(
        Consensus,
        "raft.quorum-reads",
        "yes",
        Kind::YesNo,
        "Confirm reads with a majority; with no, they are answered at once from local data, which \
         may be stale",
    )
    .alias("quorum-reads"),
    D::at_run_time(
        Consensus,
        "raft.log-max-cache-size",
        "256mb",
        bytes(MB),
        "Bytes of log kept in memory before it is compacted",
    ),
    D::at_run_time(
        Consensus,
        "raft.log-max-entries",
        "0",
        number(0, INT_MAX),
        "Entries of the log kept in memory before it is compacted; 0 is as many as its bytes allow",
    ),
    D::at_run_time(
        Consensus,
        "raft.upgrade",
        "auto",
        Kind::OneOf(UPGRADE),
        "What a leader does when all nodes run a newer program: have the cluster use what is new, \
         or hold it at its level, so that the former program can still take over; the same on all \
         nodes",
    ),
    D::at_run_time(
        Consensus,
        "raft.append-req-max-count",
        "64",
        number(1, INT_MAX),
        "AppendEntries in flight to one peer",
    )
    .alias("raft.max-append-req-in-flight"),
    D::at_run_time(
        Consensus,
        "raft.append-req-max-size",
        "2mb",
        Kind::Bytes { min: 1024, max: INT_MAX },
        "Bytes of entries in one AppendEntries",
    ),
    D::at_run_time(
        Consensus,
        "raft.reconnect-interval",
        "100",
        milliseconds(1),
        "Time before a lost peer is dialled again",
    ),
    D::at_run_time(
        Log,
        "loglevel",
        "notice",
        Kind::OneOf(LOG_LEVELS),
        "Lowest level that is logged",
    )
    .alias("raft.loglevel"),
    D::at_start(Log, "logfile", "", Kind::Text, "File to log to; empty is stderr"),
    D::at_run_time(
        Log,
        "slowlog-log-slower-than",
        "10000",
        number(-1, i64::MAX),
        "Microseconds of execution from which a command is logged in SLOWLOG; -1 is never",
    )
    .alias("commandlog-execution-slower-than"),
    D::at_run_time(Log, "slowlog-max-len", "128", number(0, i64::MAX), "Entries of SLOWLOG")
        .alias("commandlog-slow-execution-max-len"),
    D::at_run_time(
        Log,
        "commandlog-request-larger-than",
        "1048576",
        number(-1, i64::MAX),
        "Bytes above which a request is logged in COMMANDLOG; -1 is never",
    ),
    D::at_run_time(
        Log,
        "commandlog-large-request-max-len",
        "128",
        number(0, i64::MAX),
        "Large requests that COMMANDLOG keeps",
    ),
    D::at_run_time(
        Log,
        "commandlog-reply-larger-than",
        "1048576",
        number(-1, i64::MAX),
        "Bytes above which a reply is logged in COMMANDLOG; -1 is never",
    ),
    D::at_run_time(
        Log,
        "commandlog-large-reply-max-len",
        "128",
        number(0, i64::MAX),
        "Large replies that COMMANDLOG keeps",
    ),
    D::at_run_time(
        Log,
        "latency-monitor-threshold",
        "0",
        number(0, i64::MAX),
        "Milliseconds from which LATENCY records an event as a spike; 0 is never",
    ),
    D::at_run_time(
        Log,
        "latency-tracking",
        "yes",
        Kind::YesNo,
        "Keep distributions of how long commands run, for INFO latencystats and LATENCY HISTOGRAM",
    ),
    D::at_run_time(
        Log,
        "latency-tracking-info-percentiles",
        "50 99 99.9",
        Kind::Percentiles,
        "Percentiles that INFO latencystats shows",
    ),
    // The cluster assigns ids, which are log positions. RedisRaft's word for "automatic" is 0.
    D::constant("raft.id", "0").promising("the cluster gives its members their ids"),
    // A survivor cannot know what it lacks, so only an operator can make it go on.
    D::constant("on-quorum-loss", "halt"),
    // Every node serves every command.
    D::constant("raft.follower-proxy", "yes").alias("follower-proxy").idle(),
    D::constant("save", "").promising(NO_DISK),
    D::constant("appendonly", "no").promising(NO_DISK),
    D::constant("daemonize", "no").promising("the node stays in the foreground"),
    D::constant("replicaof", "").alias("slaveof"),
    D::constant("activedefrag", "no").idle(),
];
