//! The commands that a node answers itself, without the engine.
//!
//! Nothing here touches a socket, the log or the keyspace. A command is either answered immediately
//! from the session and the [`NodeView`], or returns a [`Wait`] and is answered when another role
//! has responded. In a handler, `argv` is the whole command and `arguments` follow its name.
//!
//! Invariant: a handler that fails has written no reply.

mod acl;
mod client;
mod client_filter;
mod cluster;
mod command;
mod config;
mod connection;
mod debug;
pub(crate) mod delmatch;
mod docs;
mod failover;
mod hotkeys;
mod kept_snapshot;
mod latency;
mod maintenance;
mod memory;
mod migrate;
mod modules;
mod pubsub;
mod raft;
mod replicaof;
mod scope;
mod sentinel;
mod sentinel_port;
mod shardgroup;
mod slowlog;
mod sync;
#[cfg(test)]
mod tests;
mod topology;
mod tracking;

use std::borrow::Cow;

use crate::engine::base::error::CommandError;
use crate::engine::base::reply::Reply;
use crate::engine::command::unsupported::missing_feature;
use crate::engine::command::{
    NodeAction, NodeCommand, help, lookup, resolve, spec, unknown_options,
};
use crate::engine::state::pubsub::Question;
use crate::node::redis::export::migrate::Migration;
use crate::node::report::info::{self, NodeView};
use crate::node::shared::mail::AdminCommand;
use crate::node::shared::mail::payloads::transfer::Request;
use crate::node::shared::mail::survey::{Scope, Survey};
use crate::node::shared::session::{Session, is_keyword};
use crate::node::shared::stats::report::{EngineReport, RaftReport};

pub(crate) use acl::{check, check_again, deny_login, deny_script, is_permitted};
pub(crate) use client::{Buffers, describe, finish_survey};

pub(crate) use cluster::check_mode as check_cluster_mode;
pub(crate) use config::is_replicated;
pub(crate) use connection::{end_monitor, reset};
pub(crate) use debug::debug_refusal;
pub(crate) use delmatch::PatternDelete;
pub(crate) use pubsub::{is_subscription, subscriber_refusal};
pub(crate) use raft::unproven;
pub(crate) use scope::split as split_scope;
pub(crate) use sentinel::{
    SWITCH_CHANNEL, SentinelQuery, is_sentinel, switch_message, users as sentinel_users,
};
pub(crate) use sentinel_port::{SentinelOutcome, confine as confine_sentinel, run as run_sentinel};
pub(crate) use tracking::{PendingRedirect, finish_redirect};

/// The maximum length of an argument that is quoted in an error.
const QUOTED_BYTES_MAX: usize = 128;

/// The result of [`run`].
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The reply is written.
    Replied,
    /// The reply is written, and is the last on this connection.
    ReplyAndClose,
    /// Another role must act first.
    Wait(Wait),
    /// This command is proposed instead of the client's, and the client gets the engine's reply to
    /// it.
    ThroughLog(Vec<Vec<u8>>),
    /// The node shuts down gracefully, which closes the connection.
    Shutdown,
}

/// What a suspended client waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Wait {
    /// The raft role runs the command and replies.
    Admin(AdminCommand),
    /// The raft and apply roles report, and [`finish_report`] writes the reply.
    Report(ReportKind),
    /// All net roles examine their clients, and [`finish_survey`] writes the reply.
    Survey(Survey, Scope),
    /// All net roles search for a client, and [`finish_redirect`] writes the reply.
    Redirect(PendingRedirect),
    /// The keys are read, sent to another server, and removed.
    Migrate(Box<Migration>),
    /// The keys are deleted in steps, through the log.
    Delmatch(Box<PatternDelete>),
    /// The apply role gathers the counts of all nodes, and replies.
    Hotkeys,
    /// The apply role replies, since it knows all subscribers of the node.
    Pubsub(Question),
    /// The engine answers these arguments of PUBSUB for the whole cluster, as it would a read.
    ClusterPubsub(Vec<Vec<u8>>),
    /// The node catches up with the log, and then the apply role starts replicating to the client.
    Sync(Box<Request>),
    /// The engine changes the users.
    UserChange,
    /// The other nodes confirm that they enforce the changed users.
    Confirmation,
    /// The node is shutting down. There is no reply; the connection is closed.
    Stop,
}

/// The command that asked for a report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ReportKind {
    /// The names of the sections, in lower case.
    Info {
        sections: Vec<String>,
    },
    /// LATENCY HISTOGRAM of these commands, or of all.
    LatencyHistogram {
        names: Vec<String>,
    },
    RaftInfo,
    Role,
    ClusterInfo,
    ClusterLinks,
    ClusterNodes,
    /// CLUSTER REPLICAS of the leader with this id.
    ClusterReplicas {
        of: String,
    },
    ClusterShardId,
    ClusterShards,
    ClusterSlots,
    MemoryDoctor,
    MemoryStats,
    /// SENTINEL, and INFO on the discovery port.
    Sentinel(SentinelQuery),
}

impl ReportKind {
    /// Whether the reply needs the statistics of each command.
    pub(crate) fn shows_commands(&self) -> bool {
        match self {
            Self::Info { sections } => info::shows_commands(sections),
            _ => matches!(self, Self::LatencyHistogram { .. }),
        }
    }
}

type Arguments<'a, 'b> = &'a [&'b [u8]];

/// Runs a command that the node answers itself.
///
/// Precondition: `argv[0]` is the name of `command`, and the arity has been checked.
pub(crate) fn run(
    command: NodeCommand,
    argv: Arguments<'_, '_>,
    session: &mut Session,
    view: &NodeView<'_>,
    reply: &mut Reply,
) -> Outcome {
    let outcome = try_run(command, argv, session, view, reply);
    outcome.unwrap_or_else(|error| {
        reply.error(&error);
        Outcome::Replied
    })
}

fn try_run(
    command: NodeCommand,
    argv: Arguments<'_, '_>,
    session: &mut Session,
    view: &NodeView<'_>,
    reply: &mut Reply,
) -> Result<Outcome, CommandError> {
    let arguments = &argv[1..];
    let peers_only = |it, session: &Session| raft::require_peer_auth(it, session, view);
    match command {
        NodeCommand::Acl => return acl::run(argv, session, view, reply),
        // No effect: slots migrate atomically, and every node serves reads and writes.
        NodeCommand::Asking | NodeCommand::Readonly | NodeCommand::Readwrite => {
            cluster::check_mode(session, view)?;
            reply.ok();
        }
        NodeCommand::Auth => connection::auth(argv, session, view, reply)?,
        NodeCommand::Client => return client::run(argv, session, view, reply),
        NodeCommand::Cluster => return cluster::run(argv, session, view, reply),
        NodeCommand::Command => command::run(argv, session, reply)?,
        NodeCommand::Commandlog => return slowlog::commandlog(argv, session, view, reply),
        NodeCommand::Config => return config::run(argv, session, view, reply),
        NodeCommand::Debug => return debug::run(argv, session, reply),
        NodeCommand::Delmatch => return delmatch::delmatch(arguments),
        NodeCommand::Echo => reply.bulk(arguments[0]),
        NodeCommand::Failover => return failover::failover(arguments),
        NodeCommand::Hello => connection::hello(argv, session, view, reply)?,
        NodeCommand::Hotkeys => return hotkeys::run(argv, session, view, reply),
        NodeCommand::Info => return Ok(report(info_sections(arguments))),
        NodeCommand::Latency => return latency::run(argv, session, view, reply),
        // Nothing is ever saved, so this is the node's start time.
        NodeCommand::Lastsave => {
            reply.integer((view.shared.identity.started_unix_ms / 1000) as i64)
        }
        NodeCommand::Memory => return memory::run(argv, session, view, reply),
        NodeCommand::Migrate => return migrate::run(argv),
        NodeCommand::Monitor => return connection::monitor(argv, session, view, reply),
        NodeCommand::Module => modules::run(argv, session, reply)?,
        NodeCommand::Ping => connection::ping(arguments, session, view, reply)?,
        NodeCommand::Pubsub => return pubsub::run(argv, session, view, reply),
        NodeCommand::Quit => return Ok(quit(reply)),
        NodeCommand::RaftCluster if raft::answer_directly(arguments, view, reply) => {}
        NodeCommand::RaftCluster => {
            return peers_only(raft::cluster_or_load(arguments, session, view, reply)?, session);
        }
        NodeCommand::RaftConfig => raft::config(arguments, view, reply)?,
        NodeCommand::RaftDebug => return raft::debug(arguments, session, view),
        NodeCommand::RaftInfo => return Ok(report(ReportKind::RaftInfo)),
        NodeCommand::RaftNode => return peers_only(raft::node(arguments)?, session),
        NodeCommand::RaftNodeshutdown => return raft::node_shutdown(arguments[0], view),
        NodeCommand::RaftShardgroup => return shardgroup::run(arguments, view, reply),
        NodeCommand::RaftTimeoutNow => return Ok(admin(AdminCommand::TimeoutNow)),
        NodeCommand::RaftTransferLeader => return raft::transfer_leader(arguments),
        NodeCommand::RaftWaitReady => return raft::wait_ready(arguments),
        NodeCommand::Replconf => return sync::replconf(arguments, session, view, reply),
        NodeCommand::Replicaof => return replicaof::replica_of(arguments, view),
        NodeCommand::Role => return Ok(report(ReportKind::Role)),
        NodeCommand::Select => connection::select(arguments, session, view, reply)?,
        NodeCommand::Shutdown => return connection::shutdown(arguments, view),
        NodeCommand::Slowlog => return slowlog::slowlog(argv, session, view, reply),
        NodeCommand::Psubscribe
        | NodeCommand::Punsubscribe
        | NodeCommand::Ssubscribe
        | NodeCommand::Subscribe
        | NodeCommand::Sunsubscribe
        | NodeCommand::Unsubscribe => pubsub::change(command, arguments, session, view, reply)?,
        NodeCommand::Unsupported => match action(argv) {
            NodeAction::Refuse(error) => return Err(CommandError::text(error)),
            NodeAction::ProbeSource => replicaof::probe_source(arguments, view, reply)?,
        },
        NodeCommand::Sync => return sync::sync(arguments, session, view),
        NodeCommand::Time => connection::time(reply),
        NodeCommand::Wait => return cluster::wait(arguments),
        NodeCommand::Waitaof => crate::engine::handlers::wait::wait_aof(arguments, reply)?,
    }
    Ok(Outcome::Replied)
}

fn action(argv: Arguments<'_, '_>) -> NodeAction {
    let action = lookup(argv[0]).and_then(|id| spec(id).action);
    action.unwrap_or(NodeAction::Refuse("ERR this command is not supported"))
}

/// Whether a command must wait until all earlier commands of its client are answered. Most such
/// commands are answered by another role, so their reply could otherwise overtake earlier ones.
pub(crate) fn needs_order(command: NodeCommand, argv: Arguments<'_, '_>) -> bool {
    let is_one_of = |names: &[&str]| {
        let name = argv.get(1).copied().unwrap_or_default();
        names.iter().any(|candidate| name.eq_ignore_ascii_case(candidate.as_bytes()))
    };
    match command {
        NodeCommand::Delmatch
        | NodeCommand::Failover
        | NodeCommand::Hotkeys
        | NodeCommand::Info
        | NodeCommand::Migrate
        | NodeCommand::RaftCluster
        | NodeCommand::RaftDebug
        | NodeCommand::RaftInfo
        | NodeCommand::RaftNode
        | NodeCommand::RaftNodeshutdown
        | NodeCommand::RaftShardgroup
        | NodeCommand::RaftTimeoutNow
        | NodeCommand::RaftTransferLeader
        | NodeCommand::RaftWaitReady
        | NodeCommand::Role
        | NodeCommand::Shutdown
        | NodeCommand::Sync
        | NodeCommand::Wait => true,
        // The time must not be earlier than that of a preceding script.
        NodeCommand::Time => true,
        // A message must not arrive before the confirmation of its subscription.
        NodeCommand::Pubsub => true,
        _ if is_subscription(command) => true,
        NodeCommand::Client => {
            is_one_of(&["info", "kill", "list", "pause", "reply", "tracking", "unpause"])
        }
        NodeCommand::Acl => is_one_of(&["load"]),
        // An earlier CONFIG SET may still be in flight.
        NodeCommand::Config => is_one_of(&["get", "resetstat", "rewrite", "set"]),
        NodeCommand::Cluster => is_one_of(&[
            "failover",
            "forget",
            "info",
            "links",
            "myshardid",
            "nodes",
            "replicas",
            "shards",
            "slaves",
            "slots",
        ]),
        NodeCommand::Memory => is_one_of(&["doctor", "stats"]),
        NodeCommand::Latency => is_one_of(&["histogram"]),
        // The slow log must include the client's earlier commands.
        NodeCommand::Commandlog | NodeCommand::Slowlog => true,
        // MONITOR must not show earlier commands after its confirmation.
        NodeCommand::Monitor => true,
        NodeCommand::Unsupported => match action(argv) {
            NodeAction::Refuse(_) | NodeAction::ProbeSource => false,
        },
        _ => false,
    }
}

/// Redis's error for an unknown command. It quotes as many arguments as fit, or else names the
/// missing feature.
pub(crate) fn unknown_command(argv: Arguments<'_, '_>) -> String {
    let name = excerpt(argv[0], QUOTED_BYTES_MAX);
    if let Some(feature) = missing_feature(argv[0]) {
        return format!("ERR unknown command '{name}': Mayfly does not support {feature}");
    }
    let mut shown = String::new();
    for argument in &argv[1..] {
        if shown.len() >= QUOTED_BYTES_MAX {
            break;
        }
        let room = QUOTED_BYTES_MAX - shown.len();
        shown.push('\'');
        shown.push_str(&excerpt(argument, room));
        shown.push_str("' ");
    }
    format!("ERR unknown command '{name}', with args beginning with: {shown}")
}

/// Writes the reply to a command that waited for a report.
pub(crate) fn finish_report(
    wait: &Wait,
    raft: &RaftReport,
    engine: &EngineReport,
    session: &Session,
    view: &NodeView<'_>,
    reply: &mut Reply,
) {
    reply.protocol = session.protocol;
    let Wait::Report(purpose) = wait else {
        unreachable!("invariant: only a client that waits for a report gets one")
    };
    match purpose {
        ReportKind::Info { sections } => {
            let mut built = info::Sections::of(sections, raft, engine, view);
            if sections.iter().any(|name| name == "activity") {
                let mut lists = info::activity::List::ALL.to_vec();
                lists.retain(|list| list.is_visible_to(&session.user, view));
                built.0.push(info::activity::section(&lists, view));
            }
            if sections.iter().any(|name| name == "prefixes") {
                let is_visible = info::activity::List::Keys.is_visible_to(&session.user, view);
                built.0.push(info::prefixes::section(is_visible, view));
            }
            reply.verbatim(&built.to_text());
        }
        ReportKind::LatencyHistogram { names } => latency::histogram(names, engine, view, reply),
        ReportKind::RaftInfo => reply.verbatim(&info::raft_info(raft, engine, view)),
        ReportKind::Role => cluster::role(raft, view, reply),
        ReportKind::ClusterInfo => cluster::info(raft, view, reply),
        ReportKind::ClusterLinks => cluster::links(raft, view, reply),
        ReportKind::ClusterNodes => cluster::nodes(session, raft, view, reply),
        ReportKind::ClusterReplicas { of } => cluster::replicas_of(of, session, raft, view, reply),
        ReportKind::ClusterShardId => cluster::shard_id(raft, reply),
        ReportKind::ClusterShards => cluster::shards(session, raft, view, reply),
        ReportKind::ClusterSlots => cluster::slots(session, raft, view, reply),
        ReportKind::MemoryDoctor => memory::doctor(raft, engine, view, reply),
        ReportKind::MemoryStats => memory::stats(raft, engine, view, reply),
        ReportKind::Sentinel(lookup) => sentinel::finish(lookup, raft, view, reply),
    }
}

fn info_sections(arguments: Arguments<'_, '_>) -> ReportKind {
    let lower = |argument: &&[u8]| String::from_utf8_lossy(argument).to_lowercase();
    ReportKind::Info { sections: arguments.iter().map(lower).collect() }
}

fn quit(reply: &mut Reply) -> Outcome {
    reply.ok();
    Outcome::ReplyAndClose
}

fn report(purpose: ReportKind) -> Outcome {
    Outcome::Wait(Wait::Report(purpose))
}

fn admin(command: AdminCommand) -> Outcome {
    Outcome::Wait(Wait::Admin(command))
}

/// Resolves the subcommand and checks its arity. Returns its name and arguments.
fn subcommand<'a, 'b>(
    container: NodeCommand,
    argv: Arguments<'a, 'b>,
    session: &mut Session,
) -> Result<(&'static str, Arguments<'a, 'b>), CommandError> {
    let id = lookup(argv[0]).expect("invariant: the command was found by this name");
    let (spec, arguments) = resolve(spec(id), &argv[1..])?;
    session.last_subcommand = Some((container, spec.name));
    Ok((spec.name, arguments))
}

/// The error for a subcommand that has more arguments than its container accepts.
fn unknown_subcommand(argv: Arguments<'_, '_>) -> CommandError {
    let name = excerpt(argv.get(1).copied().unwrap_or_default(), QUOTED_BYTES_MAX);
    let container = String::from_utf8_lossy(argv[0]).to_uppercase();
    unknown_options(&container, &name)
}

fn failure(text: String) -> CommandError {
    CommandError::Text(Cow::Owned(text))
}

/// The part of an argument that an error quotes: at most `len_max` bytes, up to the first NUL.
fn excerpt(argument: &[u8], len_max: usize) -> Cow<'_, str> {
    let end = argument.iter().position(|byte| *byte == 0).unwrap_or(argument.len());
    String::from_utf8_lossy(&argument[..end.min(len_max)])
}
