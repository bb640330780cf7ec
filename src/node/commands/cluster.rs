//! The cluster as operators and cluster-aware tools see it: CLUSTER, ROLE and WAIT.
//!
//! Each shard's leader is presented as the master of its slots, and the other members as its
//! replicas.

use std::ops::RangeInclusive;
use std::sync::Arc;

use super::topology::{Group, Node, groups, groups_for};
use super::{
    Arguments, NodeView, Outcome, ReportKind, Session, admin, failover, help, report, subcommand,
    unknown_subcommand,
};
use crate::engine::base::error::CommandError;
use crate::engine::base::reply::Reply;
use crate::engine::base::slot::{SLOT_COUNT, key_slot};
use crate::engine::command::NodeCommand;
use crate::node::report::info::{host_and_port, mode, replicas, run_id};
use crate::node::shared::mail::AdminCommand;
use crate::node::shared::stats::report::RaftReport;
use crate::node::shared::status::state::NodeState;
use crate::shard::{Health, Shard};

/// Refuses the commands of Redis Cluster on a standalone server. Applications probe with them, and
/// some then use other key names. Tools that manage one shard need them in either mode.
pub(crate) fn check_mode(session: &Session, view: &NodeView<'_>) -> Result<(), CommandError> {
    match mode::is_of_cluster(view) || session.is_direct && mode::is_shard(view) {
        true => Ok(()),
        false => Err(CommandError::text("ERR This instance has cluster support disabled")),
    }
}

pub(crate) fn run(
    argv: Arguments<'_, '_>,
    session: &mut Session,
    view: &NodeView<'_>,
    reply: &mut Reply,
) -> Result<Outcome, CommandError> {
    let (name, arguments) = subcommand(NodeCommand::Cluster, argv, session)?;
    check_mode(session, view)?;
    match (name, arguments) {
        ("info", _) => return Ok(report(ReportKind::ClusterInfo)),
        ("links", _) => return Ok(report(ReportKind::ClusterLinks)),
        ("nodes", _) => return Ok(report(ReportKind::ClusterNodes)),
        ("shards", _) => return Ok(report(ReportKind::ClusterShards)),
        ("slots", _) => return Ok(report(ReportKind::ClusterSlots)),
        ("replicas" | "slaves", [id]) => {
            let of = String::from_utf8_lossy(id).to_lowercase();
            return Ok(report(ReportKind::ClusterReplicas { of }));
        }
        ("myshardid", _) => return Ok(report(ReportKind::ClusterShardId)),
        ("myid", _) => reply.bulk(run_id(view.shared.identity.boot).as_bytes()),
        ("keyslot", [key]) => reply.integer(key_slot(key).into()),
        ("help", _) => help(reply, "CLUSTER", HELP),
        ("failover", _) => return failover::cluster_failover(arguments),
        ("forget", [id]) => {
            let node = String::from_utf8_lossy(id).to_lowercase();
            return Ok(admin(AdminCommand::Forget { node }));
        }
        _ if let Some(refusal) = refusal_of(name, mode::is_shard(view)) => {
            return Err(CommandError::text(refusal));
        }
        _ => return Err(unknown_subcommand(argv)),
    }
    Ok(Outcome::Replied)
}

/// The error for a Redis Cluster subcommand that Raft makes unnecessary.
fn refusal_of(name: &str, is_shard: bool) -> Option<&'static str> {
    Some(match name {
        "addslots" | "addslotsrange" | "delslots" | "delslotsrange" | "flushslots" | "setslot" => {
            match is_shard {
                true => {
                    "ERR hash slots cannot be assigned directly: use 'mayfly shard rebalance' or \
                     CLUSTER MIGRATESLOTS"
                }
                false => "ERR hash slots cannot be assigned: every member holds all slots",
            }
        }
        "bumpepoch" | "set-config-epoch" if is_shard => {
            "ERR configuration epochs cannot be set: each migration raises the epoch of its slots"
        }
        "meet" if is_shard => {
            "ERR a shard is added by 'mayfly shard add', and a node of a shard by RAFT.CLUSTER \
             JOIN on the node itself"
        }
        "reset" if is_shard => {
            "ERR a shard is removed by 'mayfly shard remove', and a node of a shard by RAFT.NODE \
             REMOVE"
        }
        "bumpepoch" | "set-config-epoch" => {
            "ERR configuration epochs are not supported: the Raft term replaces them"
        }
        "count-failure-reports" => {
            "ERR failure reports are not supported: Raft elects the leader; see INFO raft"
        }
        "meet" => "ERR a node is added by RAFT.CLUSTER JOIN on the node itself",
        "replicate" => {
            "ERR all members follow the elected leader: use RAFT.TRANSFER_LEADER to change it"
        }
        "reset" => "ERR to reset a node, remove it with RAFT.NODE REMOVE and restart it",
        "saveconfig" => "ERR the cluster configuration cannot be saved: it is kept in memory only",
        _ => return None,
    })
}

/// CLUSTER INFO. The failure of another shard leaves the state `ok`, as in Redis without
/// `cluster-require-full-coverage`, since clients such as ioredis use no shard while it is `fail`.
pub(crate) fn info(raft: &RaftReport, view: &NodeView<'_>, reply: &mut Reply) {
    let groups = groups(raft, view);
    let own = groups.iter().find(|group| group.is_own);
    let assigned: usize = groups.iter().map(|group| group.slots.len()).sum();
    let served: usize = groups.iter().filter(|it| it.is_up).map(|it| it.slots.len()).sum();
    let is_ok = assigned == usize::from(SLOT_COUNT) && own.is_some_and(|own| own.is_up);
    let known: usize = groups.iter().map(|group| group.nodes.len()).sum();
    let lines = [
        format!("cluster_state:{}", if is_ok { "ok" } else { "fail" }),
        format!("cluster_slots_assigned:{assigned}"),
        format!("cluster_slots_ok:{served}"),
        "cluster_slots_pfail:0".to_owned(),
        format!("cluster_slots_fail:{}", assigned - served),
        format!("cluster_known_nodes:{known}"),
        format!("cluster_size:{}", groups.iter().filter(|it| !it.slots.is_empty()).count()),
        format!("cluster_current_epoch:{}", groups.iter().map(|it| it.epoch).max().unwrap_or(0)),
        format!("cluster_my_epoch:{}", own.map_or(0, |own| own.epoch)),
    ];
    reply.verbatim(&(lines.join("\r\n") + "\r\n"));
}

pub(crate) fn nodes(session: &Session, raft: &RaftReport, view: &NodeView<'_>, reply: &mut Reply) {
    let lines: Vec<_> = groups_for(session, raft, view).iter().flat_map(node_lines).collect();
    reply.verbatim(&(lines.join("\n") + "\n"));
}

/// The lines of CLUSTER NODES for the members that follow the leader `of`.
pub(crate) fn replicas_of(
    of: &str,
    session: &Session,
    raft: &RaftReport,
    view: &NodeView<'_>,
    reply: &mut Reply,
) {
    let groups = groups_for(session, raft, view);
    match groups.iter().find(|group| group.nodes.iter().any(|node| node.id == of)) {
        None => reply.error_text(&format!("ERR Unknown node {of}")),
        Some(group) if group.nodes[0].id == of => {
            reply.array(group.nodes.len() - 1);
            node_lines(group).skip(1).for_each(|line| reply.bulk(line.as_bytes()));
        }
        Some(_) => reply.error_text("ERR The specified node is not a master"),
    }
}

/// Lists the links within this node's shard. One connection carries both directions, so each
/// connected member is listed twice, as in Redis.
pub(crate) fn links(raft: &RaftReport, view: &NodeView<'_>, reply: &mut Reply) {
    let connected = raft.links.iter().filter_map(|link| {
        let status = raft.status.as_ref()?;
        let member = status.configuration.member(link.id)?;
        let age_ms = view.now_ms.saturating_sub(link.connected_at_ms?);
        (link.state == "connected").then(|| (run_id(member.boot), age_ms))
    });
    let connected: Vec<_> = connected.collect();
    reply.array(connected.len() * 2);
    for (id, age_ms) in &connected {
        for direction in ["to", "from"] {
            reply.map(4);
            reply.bulk(b"direction");
            reply.bulk(direction.as_bytes());
            reply.bulk(b"node");
            reply.bulk(id.as_bytes());
            reply.bulk(b"create-time");
            reply.integer(view.unix_ms.saturating_sub(*age_ms) as i64);
            reply.bulk(b"events");
            reply.bulk(b"rw");
        }
    }
}

/// The id of a shard is that of its Raft cluster.
pub(crate) fn shard_id(raft: &RaftReport, reply: &mut Reply) {
    reply.bulk(run_id(raft.cluster).as_bytes());
}

fn node_lines(Group { nodes, slots, epoch, .. }: &Group) -> impl Iterator<Item = String> {
    nodes.iter().enumerate().map(move |(position, node)| {
        let Node { id, host, port, peer_port, .. } = node;
        let myself = if node.is_self { "myself," } else { "" };
        let role = if position == 0 { "master" } else { "slave" };
        let failure = match position {
            _ if node.is_connected() => "",
            // Until an election replaces the leader, clients must still find an owner of the slots.
            0 => ",fail?",
            _ => ",fail",
        };
        let master = if position == 0 { "-" } else { &nodes[0].id };
        let link = if node.is_connected() { "connected" } else { "disconnected" };
        let slots = match position == 0 && !slots.is_empty() {
            true => format!(" {slots}").replace(',', " "),
            false => String::new(),
        };
        format!(
            "{id} {host}:{port}@{peer_port} {myself}{role}{failure} {master} 0 0 {epoch} \
             {link}{slots}"
        )
    })
}

/// The error for CLUSTER SLOTS and SHARDS on a node of a shard that does not know the slot map yet.
/// After an error, clients ask another node, whereas they would adopt an empty or outdated map.
fn map_refusal(view: &NodeView<'_>) -> Option<&'static str> {
    let is_empty = |shard: Arc<Shard>| shard.view().map.claims().is_empty();
    match view.shared.lifecycle.state() {
        _ if !mode::is_shard(view) => None,
        state @ (NodeState::Uninitialized | NodeState::Joining) => state.refusal(),
        _ => (view.shared.shards.own.get().is_none_or(is_empty))
            .then_some("CLUSTERDOWN this shard has not joined the others yet"),
    }
}

/// CLUSTER SLOTS: the ranges of hash slots in order, each with its leader first. As in Redis,
/// replicas that are down or loading are left out, because clients connect to every node in the
/// reply. A shard that is down keeps its ranges, because clients refuse a map with gaps.
pub(crate) fn slots(session: &Session, raft: &RaftReport, view: &NodeView<'_>, reply: &mut Reply) {
    if let Some(refusal) = map_refusal(view) {
        return reply.error_text(refusal);
    }
    let groups = groups_for(session, raft, view);
    let ranges = groups.iter().flat_map(|it| it.slots.ranges().map(move |range| (range, it)));
    let mut ranges: Vec<_> = ranges.collect();
    ranges.sort_by_key(|(range, _)| *range.start());
    reply.array(ranges.len());
    for (range, Group { nodes, .. }) in ranges {
        let replicas = nodes[1..].iter().filter(|node| node.is_online());
        reply.array(3 + replicas.clone().count());
        write_range(&range, reply);
        for node in nodes[..1].iter().chain(replicas) {
            reply.array(4);
            reply.bulk(node.host.as_bytes());
            reply.integer(node.port.into());
            reply.bulk(node.id.as_bytes());
            let zone = node.profile.zone.as_deref();
            reply.map(usize::from(zone.is_some()));
            write_zone(zone, reply);
        }
    }
}

fn write_range(range: &RangeInclusive<u16>, reply: &mut Reply) {
    reply.integer((*range.start()).into());
    reply.integer((*range.end()).into());
}

fn write_zone(zone: Option<&str>, reply: &mut Reply) {
    if let Some(zone) = zone {
        reply.bulk(b"availability-zone");
        reply.bulk(zone.as_bytes());
    }
}

pub(crate) fn shards(session: &Session, raft: &RaftReport, view: &NodeView<'_>, reply: &mut Reply) {
    if let Some(refusal) = map_refusal(view) {
        return reply.error_text(refusal);
    }
    let groups = groups_for(session, raft, view);
    reply.array(groups.len());
    for Group { nodes, slots, .. } in &groups {
        reply.map(2);
        reply.bulk(b"slots");
        reply.array(2 * slots.ranges().count());
        slots.ranges().for_each(|range| write_range(&range, reply));
        reply.bulk(b"nodes");
        reply.array(nodes.len());
        for (position, node) in nodes.iter().enumerate() {
            write_shard_node(node, if position == 0 { "master" } else { "replica" }, reply);
        }
    }
}

fn write_shard_node(node: &Node, role: &str, reply: &mut Reply) {
    let zone = node.profile.zone.as_deref();
    let ports = node.profile.both_ports();
    reply.map(7 + usize::from(zone.is_some()) + usize::from(ports.is_some()));
    reply.bulk(b"id");
    reply.bulk(node.id.as_bytes());
    reply.bulk(b"port");
    reply.integer(ports.map_or(node.port, |(plain, _)| plain).into());
    if let Some((_, tls)) = ports {
        reply.bulk(b"tls-port");
        reply.integer(tls.into());
    }
    reply.bulk(b"ip");
    reply.bulk(node.host.as_bytes());
    reply.bulk(b"endpoint");
    reply.bulk(node.host.as_bytes());
    reply.bulk(b"role");
    reply.bulk(role.as_bytes());
    reply.bulk(b"replication-offset");
    reply.integer(node.offset as i64);
    reply.bulk(b"health");
    reply.bulk(match node.health {
        Health::Online => b"online",
        Health::Loading => b"loading",
        Health::Failed => b"fail",
    });
    write_zone(zone, reply);
}

/// ROLE. Every node that accepts writes is a master, and only the leader lists replicas. A node
/// that is cut off from its leader is a replica that is trying to connect. In cluster mode,
/// followers are replicas.
pub(crate) fn role(raft: &RaftReport, view: &NodeView<'_>, reply: &mut Reply) {
    let replicas = replicas(raft);
    let commit_index = raft.status.as_ref().map_or(0, |status| status.commit_index.0);
    if raft.is_cut_off {
        reply.array(5);
        reply.bulk(b"slave");
        reply.bulk(b"");
        reply.integer(0);
        reply.bulk(b"connect");
        reply.integer(commit_index as i64);
        return;
    }
    if let Some(master) = mode::master(raft, view) {
        let (host, port) = host_and_port(&master.client_address);
        reply.array(5);
        reply.bulk(b"slave");
        reply.bulk(host.as_bytes());
        reply.integer(port.into());
        reply.bulk(b"connected");
        reply.integer(commit_index as i64);
        return;
    }
    reply.array(3);
    reply.bulk(b"master");
    reply.integer(commit_index as i64);
    reply.array(replicas.len());
    for replica in &replicas {
        reply.array(3);
        reply.bulk(replica.host.as_bytes());
        reply.bulk(replica.port.to_string().as_bytes());
        reply.bulk(replica.match_index.to_string().as_bytes());
    }
}

/// WAIT numreplicas timeout. The client's earlier writes are already answered, and therefore
/// committed.
pub(crate) fn wait(arguments: Arguments<'_, '_>) -> Result<Outcome, CommandError> {
    let (wanted, timeout_ms) = crate::engine::handlers::wait::parse(arguments)?;
    Ok(admin(AdminCommand::AwaitReplicas { wanted, timeout_ms }))
}

const HELP: &[&str] = &[
    "CANCELSLOTMIGRATIONS",
    "    Cancels the migrations from this shard that have not been handed over.",
    "COUNTKEYSINSLOT <slot>",
    "    Counts the current database's keys in a hash slot. Scans all keys.",
    "FAILOVER [FORCE|TAKEOVER]",
    "    Transfers leadership to this node. FORCE and TAKEOVER start an election immediately.",
    "FORGET <node-id>",
    "    Removes the member with this CLUSTER NODES id, like RAFT.NODE REMOVE. Run on the leader.",
    "GETKEYSINSLOT <slot> <count>",
    "    Returns up to <count> of the current database's keys in a hash slot. Scans all keys.",
    "GETSLOTMIGRATIONS",
    "    Lists the running and recent migrations from and to this shard.",
    "INFO",
    "    Shows whether this node can serve, how many slots are served, and the cluster's size.",
    "KEYSLOT <key>",
    "    Returns the hash slot of a key.",
    "LINKS",
    "    Lists the connections to the other members of this shard.",
    "MIGRATESLOTS SLOTSRANGE <start> <end> [<start> <end> ...] NODE <node-id> [SLOTSRANGE ...]",
    "    Moves hash slots of this shard to the shard of that node, in the background.",
    "MYID",
    "    Returns the id of this node.",
    "MYSHARDID",
    "    Returns the id of this node's shard. An unsharded cluster is one shard.",
    "NODES",
    "    Lists the nodes of all shards, with each leader as the master of its shard's slots:",
    "    <id> <ip:port@peer-port> <flags> <master> <ping> <pong> <epoch> <link> <slots>",
    "REPLICAS <node-id>",
    "    Lists a leader's followers, in the format of NODES.",
    "SHARDS",
    "    Lists the shards with their slots and nodes, and each leader as master.",
    "SLOT-STATS (SLOTSRANGE <first> <last>|ORDERBY key-count [LIMIT <count>] [ASC|DESC])",
    "    Counts the current database's keys per hash slot.",
    "SLOTS",
    "    Lists the nodes that serve each range of hash slots, starting with the leader.",
    "HELP",
    "    Prints this help.",
];
