//! The general per-node directives: cluster, network, limits, CPUs, consensus and logging.

use super::directives::Section::{Cluster, Consensus, Cores, Limits, Log, Network};
use super::directives::{Directive as D, bytes, milliseconds, number, quantity, seconds};
use super::foreign::NO_DISK;
use super::units::Unit;
use super::value::Kind;
use crate::base::limits::NET_CORES_MAX;
use crate::net::ring::Io;

const INT_MAX: i64 = i32::MAX as i64;
const MB: i64 = 1 << 20;

/// The log levels, from the most to the least verbose.
const LOG_LEVELS: &[&str] = &["debug", "verbose", "notice", "warning"];

/// What to do if the kernel settings differ from the recommended ones.
const SYSTEM_CHECKS: &[&str] = &["warn", "enforce", "off"];

/// The clients that may use DEBUG.
const DEBUG_COMMAND: &[&str] = &["no", "local", "yes"];

/// What to do when no listed node has a cluster.
const ON_TOTAL_LOSS: &[&str] = &["unanimous", "manual"];

/// What a survivor does when a majority of the voters is lost.
const ON_MAJORITY_LOSS: &[&str] = &["manual", "recover"];

/// Whether a leader raises the level of its cluster.
const UPGRADE: &[&str] = &["auto", "hold"];

/// The access of new users to channels.
const PUBSUB_DEFAULTS: &[&str] = &["allchannels", "resetchannels"];

const LAYOUTS: &[&str] = &["auto", "folded", "split"];

pub(super) static GENERAL: &[D] = &[
    D::at_start(
        Cluster,
        "init",
        "no",
        Kind::Flag,
        "Run a single-node cluster, which admits no other nodes; for several, use --peers. The \
         node listens for about a second first, and rejoins a running cluster that still counts it \
         as a member",
    ),
    D::at_start(
        Cluster,
        "init-now",
        "no",
        Kind::Flag,
        "Like --init, but bootstrap immediately. Only if its ports were in use in the last \
         minute, the node first listens for its former cluster, for a second",
    ),
    D::at_start(
        Cluster,
        "join",
        "",
        Kind::Peers,
        "Join an existing cluster through any of these nodes (client addresses), retrying until \
         admitted",
    ),
    D::at_start(
        Cluster,
        "join-attempts",
        "0",
        number(0, INT_MAX),
        "Exit with status 69 after this many failed attempts to join, each of which tries every \
         --join address; 0 retries forever",
    ),
    D::at_start(
        Cluster,
        "seeds",
        "",
        Kind::Peers,
        "When joining, also ask these client addresses, such as a load balancer's, for the IP \
         addresses of the members, in case DNS has stale answers for all of their names",
    ),
    D::at_start(
        Cluster,
        "observer",
        "no",
        Kind::Flag,
        "Join as an observer, which serves clients like any other node but never votes or counts \
         towards a majority",
    ),
    D::at_start(
        Cluster,
        "peers",
        "",
        Kind::Peers,
        "List the client addresses of all nodes, including this one. The node joins their cluster, \
         or bootstraps a new one with them if every node reports that it has none",
    ),
    D::at_start(
        Cluster,
        "cluster-config-file",
        "",
        Kind::Text,
        "Read the node list from this file instead of --peers, one 'name host:port' line per node. \
         List either all client ports or all cluster ports; with cluster ports, every node must \
         use the same offset from its client port. With cluster-enabled yes and --peers, --init or \
         --join, it is taken for Redis Cluster's state file and ignored",
    ),
    D::at_start(
        Cluster,
        "on-total-loss",
        "unanimous",
        Kind::OneOf(ON_TOTAL_LOSS),
        "Choose what happens when no node in --peers has any data, at first start or after all \
         were lost: bootstrap an empty cluster (unanimous), or wait for RAFT.CLUSTER INIT (manual)",
    ),
    D::at_run_time(
        Cluster,
        "on-majority-loss",
        "manual",
        Kind::OneOf(ON_MAJORITY_LOSS),
        "Choose what a surviving node does after a majority of the voters is lost: wait for \
         RAFT.CLUSTER FORCE-RECOVER (manual), or continue with its own data once every lost voter \
         has been restarted at the same address (recover). Use recover only if addresses never \
         move between machines",
    ),
    D::at_run_time(
        Cluster,
        "leave-on-terminate",
        "no",
        Kind::YesNo,
        "Leave the cluster on SIGTERM. Use this for nodes that will not come back under the same \
         name",
    ),
    D::at_run_time(
        Cluster,
        "shutdown-timeout",
        "-1",
        seconds(-1),
        "Delay a shutdown by up to this many seconds while too few other nodes hold the data, or \
         they need this node as a relay. -1 waits 8 seconds for a replacement, and then as long as \
         that makes progress. Set a limit if a supervisor kills the node after a fixed time",
    ),
    D::at_run_time(
        Cluster,
        "shutdown-backup-timeout",
        "60",
        seconds(0),
        "When the last nodes stop while 'mayfly backup --every' is running, refuse writes and wait \
         up to this many seconds for a final backup. Without one, exit with status 1. 0 disables \
         both",
    ),
    D::at_run_time(
        Cluster,
        "silent-voter-timeout",
        "60s",
        milliseconds(0),
        "Treat a voter as dead after it has been unreachable for this long. A joining node then \
         replaces it, or it is removed if that improves fault tolerance; 0 disables this",
    ),
    D::at_start(
        Cluster,
        "name",
        "",
        Kind::Text,
        "Identify this node by this name. A restarted node replaces the member with the same name, \
         so keep it stable",
    ),
    D::at_start(
        Cluster,
        "announce-address",
        "",
        Kind::Announce,
        "Advertise this address to clients and other nodes instead of the listening address, for \
         example behind NAT or published container ports. The port after the @ is the cluster port",
    )
    .alias("raft.addr"),
    D::at_start(
        Cluster,
        "cluster-announce-ip",
        "",
        Kind::Host,
        "Set the host of announce-address (Redis Cluster's name for it)",
    ),
    D::at_start(
        Cluster,
        "cluster-announce-port",
        "0",
        number(0, 65535),
        "Set the client port of announce-address; 0 advertises the listening port",
    ),
    D::at_start(
        Cluster,
        "cluster-announce-tls-port",
        "0",
        number(0, 65535),
        "Send TLS clients to this port instead of tls-port; cluster-announce-port then applies \
         only to the plain port",
    ),
    D::at_start(
        Cluster,
        "cluster-announce-bus-port",
        "0",
        number(0, 65535),
        "Set the cluster port of announce-address; 0 advertises cluster-announce-port + 10000 if \
         that is set, and the listening cluster port otherwise",
    ),
    D::at_start(
        Cluster,
        "cluster-enabled",
        "no",
        Kind::YesNo,
        "Present this node as a Redis Cluster node (yes), which cluster clients need, or as a \
         standalone server that refuses CLUSTER (no). With yes, PUBSUB, CLIENT LIST, KILL and \
         PAUSE, and the count of PUBLISH cover one node instead of all. A shard without \
         plain-clients always acts as with yes",
    ),
    D::at_start(
        Network,
        "port",
        "5001",
        number(0, 65535),
        "Listen for clients on this port; 0 disables it, leaving only --tls-port",
    ),
    D::at_start(
        Network,
        "unixsocket",
        "",
        Kind::Text,
        "Also listen for clients on a Unix socket at this path",
    ),
    D::at_start(
        Network,
        "unixsocketperm",
        "0",
        Kind::Text,
        "Set the permissions of the Unix socket, in octal, such as 770",
    ),
    D::at_start(
        Network,
        "cluster-port",
        "0",
        number(0, 65535),
        "Listen for other nodes on this port; 0 uses the client port + 10000",
    ),
    D::at_start(
        Network,
        "sentinel-port",
        "0",
        number(0, 65535),
        "Serve the Redis Sentinel protocol on this port, so that Sentinel clients can find the \
         leader; 0 disables it",
    ),
    D::at_start(
        Network,
        "sentinel-master-name",
        "mymaster",
        Kind::Text,
        "Report the leader to Sentinel clients under this master name",
    ),
    D::at_start(
        Network,
        "bind",
        "127.0.0.1",
        Kind::Addresses,
        "Listen on these comma-separated IP addresses; * means all IPv4 addresses, and a leading - \
         skips an address that is not available",
    ),
    D::at_start(
        Network,
        "tcp-backlog",
        "511",
        number(1, INT_MAX),
        "Limit the number of connections waiting to be accepted",
    ),
    D::at_start(
        Network,
        "io",
        "auto",
        Kind::OneOf(Io::NAMES),
        "Select the kernel interface for sockets: uring is faster, epoll works everywhere, and \
         auto uses io_uring if the kernel supports and permits it",
    ),
    D::at_run_time(
        Network,
        "tcp-keepalive",
        "300",
        seconds(0),
        "Send TCP keepalive probes to clients that have been idle for this many seconds; 0 \
         disables them",
    ),
    D::at_run_time(
        Network,
        "timeout",
        "0",
        seconds(0),
        "Disconnect clients that have been idle for this many seconds; 0 disables the timeout",
    ),
    D::at_run_time(
        Network,
        "busy-reply-threshold",
        "5000",
        Kind::Milliseconds { min: 0, max: i64::MAX },
        "Reply BUSY to other clients once a script has run for this many milliseconds, or any \
         slow commands for no-leader-timeout if that is longer; 0 never does",
    )
    .alias("lua-time-limit"),
    D::at_run_time(
        Network,
        "requirepass",
        "",
        Kind::Text,
        "Require this password for the default user. CONFIG SET changes it on all nodes",
    ),
    D::at_run_time(
        Network,
        "protected-mode",
        "yes",
        Kind::YesNo,
        "While the default user has no password, accept only local connections, clients with a \
         verified certificate, and authenticated peers",
    ),
    D::at_start(
        Network,
        "aclfile",
        "",
        Kind::Text,
        "Load ACL users from this file, one per line, at startup and on ACL LOAD. A new cluster \
         starts with the users of its first node. The file is never written",
    ),
    D::at_run_time(
        Network,
        "acl-pubsub-default",
        "resetchannels",
        Kind::OneOf(PUBSUB_DEFAULTS),
        "Give new ACL users access to all Pub/Sub channels (allchannels) or none (resetchannels). \
         CONFIG SET changes it on all nodes",
    ),
    D::at_run_time(
        Network,
        "acllog-max-len",
        "128",
        number(0, INT_MAX),
        "Limit the number of entries in this node's ACL LOG",
    ),
    D::at_run_time(
        Cluster,
        "masteruser",
        "",
        Kind::Text,
        "Authenticate as this user to other nodes and to a REPLICAOF source, instead of as the \
         default user",
    )
    .alias("raft.cluster-user"),
    D::at_run_time(
        Cluster,
        "masterauth",
        "",
        Kind::Text,
        "Authenticate with this password to other nodes and to a REPLICAOF source. If empty, \
         requirepass is used for other nodes",
    )
    .alias("raft.cluster-password"),
    D::at_start(
        Network,
        "enable-debug-command",
        "no",
        Kind::OneOf(DEBUG_COMMAND),
        "Allow the DEBUG command for no clients (no), local clients (local) or all clients (yes)",
    ),
    D::at_run_time(
        Limits,
        "maxclients",
        "10000",
        number(1, u32::MAX as i64),
        "Limit the number of connected clients",
    ),
    D::at_run_time(
        Limits,
        "proto-max-bulk-len",
        "512mb",
        bytes(MB),
        "Limit the size of a single command argument",
    ),
    D::at_run_time(
        Limits,
        "tracking-table-max-keys",
        "1000000",
        number(0, i64::MAX),
        "Limit the number of keys tracked for CLIENT TRACKING; 0 means no limit",
    ),
    D::at_run_time(
        Limits,
        "client-query-buffer-limit",
        "1gb",
        bytes(MB),
        "Disconnect a client whose unprocessed input exceeds this size",
    ),
    D::at_run_time(
        Limits,
        "client-output-buffer-limit",
        "normal 0 0 0 replica 256mb 64mb 60 pubsub 32mb 8mb 60",
        Kind::OutputLimit,
        "Disconnect a client whose unsent replies exceed this size. Give one hard limit for normal \
         clients, or '<class> <hard> <soft> <soft seconds>' for the class normal, pubsub or \
         replica; 0 means no limit",
    ),
    D::at_run_time(
        Limits,
        "maxmemory-clients",
        "0",
        Kind::BytesOrShare,
        "Limit the memory of all clients, in bytes or as a percentage of maxmemory such as 5%. \
         Above the limit, the largest clients are disconnected; with 0, that happens only when \
         the node runs low on memory",
    ),
    D::at_start(
        Limits,
        "memory-limit",
        "0",
        bytes(0),
        "Set how much memory this node may use; 0 uses the limit of its cgroup or machine. Default \
         buffer sizes scale with it, and near the limit, keys are evicted or writes are refused",
    ),
    D::at_run_time(
        Limits,
        "uncommitted-bytes-max",
        "64mb",
        bytes(MB),
        "Stop reading from the clients of a net role (a network thread) while this many bytes of \
         their writes await acknowledgement",
    ),
    D::at_run_time(
        Limits,
        "no-leader-timeout",
        "5s",
        milliseconds(1),
        "Fail a request after it has waited this long for a leader, or for a response that load \
         does not explain",
    ),
    D::at_start(
        Cores,
        "layout",
        "auto",
        Kind::OneOf(LAYOUTS),
        "Assign the net, raft and apply roles to threads: all on one thread (folded), or one \
         thread each (split), pinned unless CPUs are too few or shared under a quota. auto splits \
         if the CPU quota covers at least three CPUs",
    ),
    D::at_start(
        Cores,
        "cores",
        "0",
        number(0, NET_CORES_MAX as i64 + 2),
        "Use at most this many threads for the roles, each pinned to a CPU unless CPUs are shared \
         under a quota; 0 chooses automatically",
    ),
    D::at_start(
        Cores,
        "raft-core",
        "",
        Kind::Cpus { count_max: 1 },
        "Pin the raft role (replication and elections) to this CPU. Roles pinned to the same CPU \
         share a thread",
    ),
    D::at_start(
        Cores,
        "apply-core",
        "",
        Kind::Cpus { count_max: 1 },
        "Pin the apply role (command execution) to this CPU",
    ),
    D::at_start(
        Cores,
        "net-cores",
        "",
        Kind::Cpus { count_max: NET_CORES_MAX },
        "Run one net role (client connections) on each of these CPUs, such as 0,2-4",
    ),
    D::at_start(
        Cores,
        "system-check",
        "warn",
        Kind::OneOf(SYSTEM_CHECKS),
        "Compare the kernel settings with tuning/settings.conf at startup, and log differences \
         (warn), refuse to start (enforce), or skip the check (off)",
    ),
    D::at_run_time(
        Cores,
        "script-evaluator",
        "yes",
        Kind::YesNo,
        "Run short scripts in a faster bytecode evaluator; with no, every script runs in the Lua \
         interpreter. The results are identical, so nodes may use different values",
    ),
    D::at_run_time(
        Consensus,
        "raft.election-timeout",
        "400",
        milliseconds(2),
        "Start an election after hearing nothing from the leader for one to two times this long. \
         Must be at least twice raft.request-timeout; if the default is too short for that, four \
         times raft.request-timeout is used",
    )
    .alias("cluster-election-timeout"),
    D::at_run_time(
        Consensus,
        "raft.request-timeout",
        "50",
        milliseconds(1),
        "Send leader heartbeats at this interval",
    )
    .alias("cluster-heartbeat-interval"),
    D::at_run_time(
        Consensus,
        "raft.quorum-reads",
        "yes",
        Kind::YesNo,
        "Confirm reads with a majority, which makes them linearizable. With no, reads are served \
         from local data and may be stale",
    )
    .alias("quorum-reads"),
    D::at_run_time(
        Consensus,
        "raft.read-leases",
        "no",
        Kind::OneOf(&["yes", "no", "auto"]),
        "Serve linearizable reads without a round trip: always (yes), or while this node leads or \
         mostly reads (auto). Assumes that clock rates differ by at most 10%. Writes then wait for \
         this node, for up to one lease if it fails",
    ),
    D::at_run_time(
        Consensus,
        "leader-priority",
        "0",
        number(0, INT_MAX),
        "Prefer this node as the leader: a leader hands over to a healthy voter with a higher \
         value",
    ),
    D::at_run_time(
        Consensus,
        "raft.slow-leader-handover",
        "yes",
        Kind::YesNo,
        "Hand over the leadership if this node is starved of CPU or has slow links, and another \
         voter is clearly faster",
    ),
    D::at_run_time(
        Consensus,
        "raft.log-max-cache-size",
        "256mb",
        bytes(MB),
        "Compact the Raft log when it exceeds this size",
    ),
    D::at_run_time(
        Consensus,
        "raft.log-max-entries",
        "0",
        number(0, INT_MAX),
        "Compact the Raft log when it exceeds this many entries; 0 limits only its size",
    ),
    D::at_run_time(
        Consensus,
        "raft.snapshot-interval",
        "-1",
        seconds(-1),
        "Take a snapshot every this many seconds and keep it in memory, to undo deletions and for \
         joining nodes. It needs about as much memory as the data. -1 takes one every few minutes \
         while the data is small and memory is ample; 0 keeps none, and no flushed data either",
    ),
    D::at_run_time(
        Consensus,
        "raft.upgrade",
        "auto",
        Kind::OneOf(UPGRADE),
        "Enable a new version's features as soon as all nodes run it (auto), or keep the cluster \
         at its current level so that you can still roll back (hold). Use the same value on all \
         nodes",
    ),
    D::at_run_time(
        Consensus,
        "raft.append-req-max-count",
        "64",
        number(1, INT_MAX),
        "Limit the number of AppendEntries messages in flight to each follower",
    )
    .alias("raft.max-append-req-in-flight"),
    D::at_run_time(
        Consensus,
        "raft.append-req-max-size",
        "2mb",
        Kind::Bytes { min: 1024, max: INT_MAX },
        "Limit the size of the entries in one AppendEntries message",
    ),
    D::at_run_time(
        Consensus,
        "raft.reconnect-interval",
        "100",
        milliseconds(1),
        "Wait this long before reconnecting to another node",
    ),
    D::at_run_time(
        Log,
        "loglevel",
        "notice",
        Kind::OneOf(LOG_LEVELS),
        "Log messages of this level and above",
    )
    .alias("raft.loglevel"),
    D::at_start(Log, "logfile", "", Kind::Text, "Append the log to this file instead of stderr"),
    D::at_run_time(
        Log,
        "slowlog-log-slower-than",
        "10000",
        quantity(Unit::Microseconds, -1),
        "Record commands in SLOWLOG that run for at least this many microseconds; -1 disables it",
    )
    .alias("commandlog-execution-slower-than"),
    D::at_run_time(
        Log,
        "slowlog-max-len",
        "128",
        number(0, i64::MAX),
        "Limit the number of SLOWLOG entries",
    )
    .alias("commandlog-slow-execution-max-len"),
    D::at_run_time(
        Log,
        "commandlog-request-larger-than",
        "1048576",
        quantity(Unit::Bytes, -1),
        "Record requests larger than this many bytes in COMMANDLOG; -1 disables it",
    ),
    D::at_run_time(
        Log,
        "commandlog-large-request-max-len",
        "128",
        number(0, i64::MAX),
        "Limit the number of large requests in COMMANDLOG",
    ),
    D::at_run_time(
        Log,
        "commandlog-reply-larger-than",
        "1048576",
        quantity(Unit::Bytes, -1),
        "Record replies larger than this many bytes in COMMANDLOG; -1 disables it",
    ),
    D::at_run_time(
        Log,
        "commandlog-large-reply-max-len",
        "128",
        number(0, i64::MAX),
        "Limit the number of large replies in COMMANDLOG",
    ),
    D::at_run_time(
        Log,
        "latency-monitor-threshold",
        "0",
        quantity(Unit::Milliseconds, 0),
        "Record events that take at least this many milliseconds for the LATENCY command; 0 \
         disables it",
    ),
    D::at_run_time(
        Log,
        "latency-tracking",
        "yes",
        Kind::YesNo,
        "Keep per-command latency histograms for INFO latencystats and LATENCY HISTOGRAM",
    ),
    D::at_run_time(
        Log,
        "latency-tracking-info-percentiles",
        "50 99 99.9",
        Kind::Percentiles,
        "Show these percentiles in INFO latencystats",
    ),
    // The cluster assigns member ids (log indexes). In RedisRaft, 0 means automatic.
    D::constant("raft.id", "0").unsupported("the cluster assigns member ids automatically"),
    // A survivor cannot know which writes it is missing, so by default it halts.
    D::constant("on-quorum-loss", "halt"),
    // Every node serves every command.
    D::constant("raft.follower-proxy", "yes").alias("follower-proxy").ignored(),
    D::constant("save", "").unsupported(NO_DISK),
    D::constant("appendonly", "no").unsupported(NO_DISK),
    D::constant("daemonize", "no").unsupported("the node always runs in the foreground"),
    D::constant("replicaof", "").alias("slaveof"),
];
