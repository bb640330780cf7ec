//! Leader discovery through the Redis Sentinel protocol, on a separate port. Sentinel clients ask
//! for the leader, connect to it, and are notified when it changes. The rest of Sentinel is not
//! emulated, since Raft handles failure detection and failover.
//!
//! There is one master, named by `sentinel-master-name`: the leader. While there is no leader, a
//! node names itself, and queues requests until one is elected. The other members that have a
//! discovery port appear as the other Sentinels.
//!
//! On a shard, the port describes only that shard. Sentinel clients therefore keep working for as
//! long as it owns all of their keys.
//!
//! A node that knows no leader and cannot serve lists no masters and returns a null address, on
//! which clients try the next node; an error would reach the application in redis-rb. Redisson
//! fails to connect on a null address, so a joining node names the leader that answers its requests
//! to join, without waiting to be admitted.
//!
//! Any authenticated client may query, regardless of its permissions. SENTINEL FAILOVER requires
//! permission to run FAILOVER. The port uses the cluster's ACL users, unless `sentinel-requirepass`
//! gives it its own password. [`super::sentinel_port`] has the port's other commands.

use super::topology::{Node, members};
use super::{
    Arguments, NodeView, Outcome, ReportKind, Session, acl, admin, excerpt, failure, help, info,
    is_keyword, report,
};
use crate::config::raw;
use crate::engine::base::error::CommandError;
use crate::engine::base::reply::Reply;
use crate::engine::command::lookup;
use crate::engine::state::acl::{Acl, DEFAULT_USER};
use crate::node::report::info::{mode, run_id};
use crate::node::shared::mail::AdminCommand;
use crate::node::shared::stats::report::RaftReport;
use crate::node::shared::status::state::NodeState;

/// The report that a client of the discovery port asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SentinelQuery {
    Masters,
    /// The master's fields, not wrapped in a list.
    Master,
    Address,
    Replicas,
    Sentinels,
    /// Whether a majority could elect a leader.
    Quorum,
    /// INFO
    Info,
}

/// The channel on which leader changes are published.
pub(crate) const SWITCH_CHANNEL: &str = "+switch-master";

/// The payload of a message on [`SWITCH_CHANNEL`].
pub(crate) fn switch_message(name: &str, previous: &str, leader: &str) -> String {
    let place = |address| {
        let (host, port) = info::host_and_port(address);
        format!("{host} {port}")
    };
    format!("{name} {} {}", place(previous), place(leader))
}

/// The users of a discovery port that has its own password. With an empty password, anyone may
/// query but nobody may trigger a failover or disconnect other clients.
pub(crate) fn users(password: &str) -> Acl {
    let with_password = [&b">"[..], &raw::bytes(password)].concat();
    let rules: &[&[u8]] = match password {
        "" => &[b"-failover", b"-client|kill"],
        _ => &[&with_password],
    };
    let mut users = Acl::default();
    users.set_user(DEFAULT_USER, rules).expect("invariant: these rules are valid");
    users
}

/// Whether a client is a real Redis Sentinel, judging by its connection name. A Sentinel that
/// mistakes this node for a replica of its master would send REPLICAOF and so replace all data.
pub(crate) fn is_sentinel(session: &Session) -> bool {
    session.name.starts_with(b"sentinel-") && session.name.ends_with(b"-cmd")
}

/// Whether this is RAFT.CLUSTER SENTINEL, with which another member asks for this node's discovery
/// port.
pub(crate) fn is_port_request(arguments: Arguments<'_, '_>) -> bool {
    matches!(arguments, [name] if is_keyword(name, "SENTINEL"))
}

/// Replies with the discovery port, or 0 if there is none.
pub(crate) fn port(view: &NodeView<'_>, reply: &mut Reply) {
    reply.integer(view.settings.get("sentinel-port").parse().unwrap_or(0));
}

const UNKNOWN_MASTER: CommandError = CommandError::text("ERR No such master with that name");

pub(super) const NAME: &str = "sentinel-master-name";

pub(super) fn ask(lookup: SentinelQuery) -> Outcome {
    report(ReportKind::Sentinel(lookup))
}

#[rustfmt::skip]
const SUBCOMMANDS: &[&str] = &[
    "masters", "primaries", "get-master-addr-by-name", "get-primary-addr-by-name", "myid", "help",
    "master", "primary", "replicas", "slaves", "sentinels", "ckquorum", "failover",
];

/// Subcommands that make sense only for a real Redis Sentinel.
#[rustfmt::skip]
const UNSUPPORTED_SUBCOMMANDS: &[&str] = &[
    "config", "debug", "flushconfig", "info-cache", "is-master-down-by-addr",
    "is-primary-down-by-addr", "monitor", "pending-scripts", "remove", "reset", "set",
    "simulate-failure",
];

pub(super) fn run_subcommand(
    name: &str,
    arguments: Arguments<'_, '_>,
    session: &Session,
    view: &NodeView<'_>,
    reply: &mut Reply,
) -> Result<Outcome, CommandError> {
    let is_known = |wanted: &[u8]| view.settings.get(NAME).as_bytes() == wanted;
    Ok(match (name, arguments) {
        ("masters" | "primaries", []) => ask(SentinelQuery::Masters),
        ("get-master-addr-by-name" | "get-primary-addr-by-name", [wanted]) => {
            if is_known(wanted) {
                return Ok(ask(SentinelQuery::Address));
            }
            reply.null_array();
            Outcome::Replied
        }
        ("myid", []) => {
            reply.bulk(run_id(view.shared.identity.boot).as_bytes());
            Outcome::Replied
        }
        ("help", []) => {
            help(reply, "SENTINEL", HELP);
            Outcome::Replied
        }
        (
            "master" | "primary" | "replicas" | "slaves" | "sentinels" | "ckquorum" | "failover",
            [wanted],
        ) if !is_known(wanted) => return Err(UNKNOWN_MASTER),
        ("master" | "primary", [_]) => ask(SentinelQuery::Master),
        ("replicas" | "slaves", [_]) => ask(SentinelQuery::Replicas),
        ("sentinels", [_]) => ask(SentinelQuery::Sentinels),
        ("ckquorum", [_]) => ask(SentinelQuery::Quorum),
        ("failover", [_]) => {
            if session.is_restricted {
                // SENTINEL FAILOVER does what FAILOVER does on the client port.
                let id = lookup(b"failover").expect("invariant: it is in the table");
                acl::check(id, &[b"failover"], session, view)?;
            }
            admin(AdminCommand::HandOver)
        }
        _ if SUBCOMMANDS.contains(&name) => {
            return Err(CommandError::Arity(format!("sentinel|{name}").into()));
        }
        _ if UNSUPPORTED_SUBCOMMANDS.contains(&name) => {
            return Err(CommandError::text(
                "ERR this SENTINEL subcommand is not supported: Raft handles failover",
            ));
        }
        _ => {
            let name = excerpt(name.as_bytes(), super::QUOTED_BYTES_MAX).into_owned();
            return Err(failure(format!("ERR unknown subcommand '{name}'. Try SENTINEL HELP.")));
        }
    })
}

/// Writes the reply to a command that waited for a report.
pub(crate) fn finish(
    lookup: &SentinelQuery,
    raft: &RaftReport,
    view: &NodeView<'_>,
    reply: &mut Reply,
) {
    let (nodes, state) = (members(raft, view), view.shared.lifecycle.state());
    let Some((master, replicas)) = nodes.split_first() else {
        return finish_unknown(lookup, view, reply);
    };
    let knows_leader = master.is_leader && master.is_connected() && !master.is_self;
    if state.refusal().is_some() && (state != NodeState::Joining || !knows_leader) {
        return finish_unknown(lookup, view, reply);
    }
    match lookup {
        SentinelQuery::Address => write_address(&master.host, master.port, reply),
        SentinelQuery::Master => write_fields(&master_fields(master, replicas, raft, view), reply),
        SentinelQuery::Masters => {
            reply.array(1);
            write_fields(&master_fields(master, replicas, raft, view), reply);
        }
        SentinelQuery::Replicas => {
            reply.array(replicas.len());
            for replica in replicas {
                write_fields(&replica_fields(replica, master), reply);
            }
        }
        SentinelQuery::Sentinels => {
            let ports = view.shared.clients.sentinels.ports();
            let fields = ports.into_iter().filter_map(|(boot, port)| {
                let node = nodes.iter().find(|node| node.id == run_id(boot))?;
                Some(sentinel_fields(node, port, view))
            });
            let others: Vec<Fields> = fields.collect();
            reply.array(others.len());
            others.iter().for_each(|fields| write_fields(fields, reply));
        }
        SentinelQuery::Quorum => match raft.status.as_ref() {
            Some(status) if info::has_quorum(status, view) => {
                let voters = status.configuration.voters.len();
                reply.simple(&format!(
                    "OK {voters} usable Sentinels. Quorum and failover authorization can be reached"
                ));
            }
            _ => reply.error_text("NOQUORUM a majority of the voters is unreachable"),
        },
        SentinelQuery::Info => reply.verbatim(&info_text(Some((master, replicas)), view)),
    }
}

fn write_address(host: &str, port: u16, reply: &mut Reply) {
    reply.array(2);
    reply.bulk(host.as_bytes());
    reply.bulk(port.to_string().as_bytes());
}

/// The replies of a node that has no link to a leader.
fn finish_unknown(lookup: &SentinelQuery, view: &NodeView<'_>, reply: &mut Reply) {
    let is_joining =
        matches!(view.shared.lifecycle.state(), NodeState::Uninitialized | NodeState::Joining);
    match lookup {
        SentinelQuery::Address => match view.shared.clients.sentinels.join_leader() {
            Some(address) if is_joining => {
                let (host, port) = info::host_and_port(&address);
                write_address(host, port, reply);
            }
            _ => reply.null_array(),
        },
        SentinelQuery::Masters | SentinelQuery::Sentinels => reply.array(0),
        SentinelQuery::Master | SentinelQuery::Replicas | SentinelQuery::Quorum => {
            reply.error(&UNKNOWN_MASTER)
        }
        SentinelQuery::Info => reply.verbatim(&info_text(None, view)),
    }
}

fn info_text(known: Option<(&Node, &[Node])>, view: &NodeView<'_>) -> String {
    let mut lines = vec![
        "# Server".to_owned(),
        format!("redis_version:{}", mode::redis_version(view)),
        "redis_mode:sentinel".to_owned(),
        format!("run_id:{}", run_id(view.shared.identity.boot)),
        format!("tcp_port:{}", view.settings.get("sentinel-port")),
        String::new(),
        "# Sentinel".to_owned(),
        format!("sentinel_masters:{}", u8::from(known.is_some())),
        "sentinel_tilt:0".to_owned(),
    ];
    if let Some((master, replicas)) = known {
        let (name, host, port) = (view.settings.get(NAME), &master.host, master.port);
        let (count, sentinels) = (replicas.len(), view.shared.clients.sentinels.ports().len() + 1);
        let address = format!("{host}:{port},slaves={count},sentinels={sentinels}");
        lines.push(format!("master0:name={name},status=ok,address={address}"));
    }
    lines.push(String::new());
    lines.join("\r\n")
}

type Fields = Vec<(&'static str, String)>;

fn write_fields(fields: &Fields, reply: &mut Reply) {
    reply.map(fields.len());
    for (name, value) in fields {
        reply.bulk(name.as_bytes());
        reply.bulk(value.as_bytes());
    }
}

fn master_fields(
    master: &Node,
    replicas: &[Node],
    raft: &RaftReport,
    view: &NodeView<'_>,
) -> Fields {
    let status = raft.status.as_ref();
    let quorum = status.map_or(1, |status| status.configuration.voters.len() / 2 + 1);
    vec![
        ("name", view.settings.get(NAME)),
        ("ip", master.host.clone()),
        ("port", master.port.to_string()),
        ("runid", master.id.clone()),
        ("flags", "master".to_owned()),
        ("link-pending-commands", "0".to_owned()),
        ("link-refcount", "1".to_owned()),
        ("down-after-milliseconds", view.settings.get("raft.election-timeout")),
        ("role-reported", "master".to_owned()),
        ("config-epoch", status.map_or(0, |status| status.term.0).to_string()),
        ("num-slaves", replicas.len().to_string()),
        ("num-other-sentinels", view.shared.clients.sentinels.ports().len().to_string()),
        ("quorum", quorum.to_string()),
    ]
}

fn replica_fields(replica: &Node, master: &Node) -> Fields {
    // Many clients look only at the flags, so a replica that is still loading is down, too.
    let flags = match (replica.is_connected(), replica.is_online()) {
        (false, _) => "slave,s_down,disconnected",
        (true, false) => "slave,s_down",
        (true, true) => "slave",
    };
    let link = if replica.is_online() { "ok" } else { "err" };
    vec![
        ("name", format!("{}:{}", replica.host, replica.port)),
        ("ip", replica.host.clone()),
        ("port", replica.port.to_string()),
        ("runid", replica.id.clone()),
        ("flags", flags.to_owned()),
        ("role-reported", "slave".to_owned()),
        ("master-link-status", link.to_owned()),
        ("master-host", master.host.clone()),
        ("master-port", master.port.to_string()),
        ("slave-priority", "100".to_owned()),
        ("slave-repl-offset", replica.offset.to_string()),
    ]
}

fn sentinel_fields(node: &Node, port: u16, view: &NodeView<'_>) -> Fields {
    let flags = if node.is_connected() { "sentinel" } else { "s_down,sentinel,disconnected" };
    vec![
        ("name", node.id.clone()),
        ("ip", node.host.clone()),
        ("port", port.to_string()),
        ("runid", node.id.clone()),
        ("flags", flags.to_owned()),
        ("link-pending-commands", "0".to_owned()),
        ("link-refcount", "1".to_owned()),
        ("down-after-milliseconds", view.settings.get("raft.election-timeout")),
    ]
}

const HELP: &[&str] = &[
    "CKQUORUM <name>",
    "    Checks whether a majority of the voters is reachable.",
    "FAILOVER <name>",
    "    Transfers leadership: to another member if this node leads, otherwise to this node.",
    "GET-MASTER-ADDR-BY-NAME <name>, GET-PRIMARY-ADDR-BY-NAME <name>",
    "    Returns the client address of the leader.",
    "MASTER <name>, PRIMARY <name>",
    "    Describes the leader.",
    "MASTERS, PRIMARIES",
    "    Describes the leader, as a one-element list.",
    "MYID",
    "    Returns the id of this node.",
    "REPLICAS <name>, SLAVES <name>",
    "    Describes the other members.",
    "SENTINELS <name>",
    "    Describes the discovery ports of the other members.",
    "HELP",
    "    Prints this help.",
];
