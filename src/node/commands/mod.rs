//! The commands that a node answers itself, without the engine.
//!
//! Nothing here touches a socket, the log or the keyspace. A command is answered at once from the
//! session and the [`NodeView`], or it becomes a [`Wait`] and is answered when another role has
//! reported. Invariant: a handler that fails has written nothing.

mod acl;
mod appearance;
mod client;
mod cluster;
mod command;
mod config;
mod connection;
mod debug;
mod docs;
mod export;
mod failover;
mod latency;
mod memory;
mod migrate;
mod pubsub;
mod raft;
mod replication;
mod sentinel;
mod slowlog;
#[cfg(test)]
mod tests;
mod tracking;
mod unsupported;

use std::borrow::Cow;

use crate::engine::command::{NodeCommand, help, lookup, resolve, spec, unknown_options};
use crate::engine::error::CommandError;
use crate::engine::pubsub::Question;
use crate::engine::reply::Reply;
use crate::node::export::migrate::Migration;
use crate::node::info::{self, NodeView};
use crate::node::runtime::mailbox::{AdminCommand, Survey};
use crate::node::runtime::payloads::transfer::Request;
use crate::node::session::{Session, is_word};
use crate::node::stats::report::{EngineReport, RaftReport};

pub use acl::{check, check_again, deny_login, deny_script};
pub use appearance::{note_config, refusal as cluster_refusal};
pub use client::{Buffers, class_of, describe, finish_survey};
pub use connection::{end_monitor, reset};
pub use debug::refusal as debug_refusal;
pub use pubsub::{is_subscription, refusal as subscriber_refusal};
pub use sentinel::{
    SWITCH_CHANNEL, SentinelOutcome, SentinelQuery, is_sentinel, run as run_sentinel,
    switch_message, users as sentinel_users,
};
pub use tracking::{PendingRedirect, finish_redirect};

/// The longest part of a word that an error repeats.
const SHOWN_BYTES_MAX: usize = 128;

/// The result of [`run`].
#[derive(Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The reply is written.
    Replied,
    /// The reply is written, and is the last on this connection.
    ReplyAndClose,
    /// Another role must act first.
    Wait(Wait),
    /// The engine runs this command in place of the client's, through the log, and replies.
    ThroughLog(Vec<Vec<u8>>),
    /// The node stops in good order, which closes the connection.
    Shutdown,
}

/// What a suspended client waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Wait {
    /// The raft role carries the command out and replies.
    Admin(AdminCommand),
    /// The raft and apply roles report, and [`finish_report`] writes the reply.
    Report(ReportKind),
    /// All net roles examine their clients, and [`finish_survey`] writes the reply.
    Survey(Survey),
    /// All net roles search for a client, and [`finish_redirect`] writes the reply.
    Redirect(PendingRedirect),
    /// The keys are read, sent to another server, and removed.
    Migrate(Box<Migration>),
    /// The apply role replies, since it knows all subscribers of the node.
    Pubsub(Question),
    /// The node catches up, and then the apply role feeds the client as a replica.
    Sync(Box<Request>),
    /// The node stops, and the closed connection is the reply.
    Stop,
}

/// The command that asked for a report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReportKind {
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

type Arguments<'a, 'b> = &'a [&'b [u8]];

/// Runs a command that the node answers itself.
///
/// Precondition: `words[0]` is the name of `command`, and the table allows their number.
pub fn run(
    command: NodeCommand,
    words: Arguments<'_, '_>,
    session: &mut Session,
    view: &NodeView<'_>,
    reply: &mut Reply,
) -> Outcome {
    let outcome = try_run(command, words, session, view, reply);
    outcome.unwrap_or_else(|error| {
        reply.error(&error);
        Outcome::Replied
    })
}

fn try_run(
    command: NodeCommand,
    words: Arguments<'_, '_>,
    session: &mut Session,
    view: &NodeView<'_>,
    reply: &mut Reply,
) -> Result<Outcome, CommandError> {
    let arguments = &words[1..];
    match command {
        NodeCommand::Acl => return acl::run(words, session, view, reply),
        // Slots never move, so there is nothing to ask for.
        NodeCommand::Asking => reply.ok(),
        NodeCommand::Auth => connection::auth(words, session, view, reply)?,
        NodeCommand::Client => return client::run(words, session, view, reply),
        NodeCommand::Cluster => return cluster::run(words, session, view, reply),
        NodeCommand::Command => command::run(words, session, reply)?,
        NodeCommand::Commandlog => return slowlog::commandlog(words, session, view, reply),
        NodeCommand::Config => return config::run(words, session, view, reply),
        NodeCommand::Debug => return debug::run(words, session, reply),
        NodeCommand::Echo => reply.bulk(arguments[0]),
        NodeCommand::Failover => return failover::fail_over(arguments),
        NodeCommand::Hello => connection::hello(words, session, view, reply)?,
        NodeCommand::Info => return Ok(report(info_sections(arguments))),
        NodeCommand::Latency => return latency::run(words, session, view, reply),
        NodeCommand::Lastsave => unsupported::last_save(view, reply),
        NodeCommand::Memory => return memory::run(words, session, reply),
        NodeCommand::Migrate => return migrate::migrate(arguments),
        NodeCommand::Monitor => connection::monitor(session, view, reply),
        NodeCommand::Module => unsupported::module(words, session, reply)?,
        NodeCommand::Ping => connection::ping(arguments, session, view, reply)?,
        NodeCommand::Pubsub => return pubsub::run(words, session, reply),
        NodeCommand::Quit => return Ok(quit(reply)),
        NodeCommand::RaftCluster if sentinel::asks_port(arguments) => sentinel::port(view, reply),
        NodeCommand::RaftCluster => {
            return raft::of_nodes(raft::cluster(arguments)?, session, view);
        }
        NodeCommand::RaftConfig => raft::config(arguments, view, reply)?,
        NodeCommand::RaftDebug => return raft::debug(arguments, session, view),
        NodeCommand::RaftInfo => return Ok(report(ReportKind::RaftInfo)),
        NodeCommand::RaftNode => return raft::of_nodes(raft::node(arguments)?, session, view),
        NodeCommand::RaftNodeshutdown => return raft::node_shutdown(arguments[0], view),
        NodeCommand::RaftTimeoutNow => return Ok(admin(AdminCommand::TimeoutNow)),
        NodeCommand::RaftTransferLeader => return raft::transfer_leader(arguments),
        NodeCommand::RaftWaitReady => return raft::wait_ready(arguments),
        // Every node serves reads and writes, so there is no mode to switch.
        NodeCommand::Readonly | NodeCommand::Readwrite => reply.ok(),
        NodeCommand::Replconf => export::configure(arguments, session, reply)?,
        NodeCommand::Replicaof => return replication::replica_of(arguments, view),
        NodeCommand::Role => return Ok(report(ReportKind::Role)),
        NodeCommand::Select => connection::select(arguments, session, view, reply)?,
        NodeCommand::Shutdown => return connection::shutdown(arguments, view),
        NodeCommand::Slowlog => return slowlog::slowlog(words, session, view, reply),
        NodeCommand::Psubscribe
        | NodeCommand::Punsubscribe
        | NodeCommand::Ssubscribe
        | NodeCommand::Subscribe
        | NodeCommand::Sunsubscribe
        | NodeCommand::Unsubscribe => pubsub::change(command, arguments, session, reply)?,
        NodeCommand::Unsupported => return Err(unsupported::refusal(words)),
        NodeCommand::Sync => return export::sync(arguments, session, view),
        NodeCommand::Time => connection::time(view, reply),
        NodeCommand::Wait => return cluster::wait(arguments),
        NodeCommand::Waitaof => cluster::wait_for_files(arguments, reply)?,
    }
    Ok(Outcome::Replied)
}

/// Whether a command may start only when all earlier ones of its client are answered. Such a
/// command waits for another role, and its reply could otherwise overtake theirs.
pub fn needs_order(command: NodeCommand, words: Arguments<'_, '_>) -> bool {
    let is_one_of = |names: &[&str]| {
        let name = words.get(1).copied().unwrap_or_default();
        names.iter().any(|candidate| name.eq_ignore_ascii_case(candidate.as_bytes()))
    };
    match command {
        NodeCommand::Failover
        | NodeCommand::Info
        | NodeCommand::Migrate
        | NodeCommand::RaftCluster
        | NodeCommand::RaftDebug
        | NodeCommand::RaftInfo
        | NodeCommand::RaftNode
        | NodeCommand::RaftNodeshutdown
        | NodeCommand::RaftTimeoutNow
        | NodeCommand::RaftTransferLeader
        | NodeCommand::RaftWaitReady
        | NodeCommand::Role
        | NodeCommand::Shutdown
        | NodeCommand::Sync
        | NodeCommand::Wait => true,
        // No message may come before the confirmation either.
        NodeCommand::Pubsub => true,
        _ if is_subscription(command) => true,
        NodeCommand::Client => is_one_of(&["info", "kill", "list", "reply", "tracking"]),
        // An earlier change may still be on its way through the log.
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
        // The log must have all earlier commands.
        NodeCommand::Commandlog | NodeCommand::Slowlog => true,
        // MONITOR must not show earlier commands after its confirmation.
        NodeCommand::Monitor => true,
        _ => false,
    }
}

/// Redis's error for an unknown command. It repeats as much of the arguments as fits.
pub fn unknown_command(words: Arguments<'_, '_>) -> String {
    let mut shown = String::new();
    for word in &words[1..] {
        if shown.len() >= SHOWN_BYTES_MAX {
            break;
        }
        let room = SHOWN_BYTES_MAX - shown.len();
        shown.push('\'');
        shown.push_str(&excerpt(word, room));
        shown.push_str("' ");
    }
    let name = excerpt(words[0], SHOWN_BYTES_MAX);
    format!("ERR unknown command '{name}', with args beginning with: {shown}")
}

/// Writes the reply to a command that waited for a report.
pub fn finish_report(
    wait: &Wait,
    raft: &RaftReport,
    engine: &EngineReport,
    session: &Session,
    view: &NodeView<'_>,
    reply: &mut Reply,
) {
    reply.protocol = session.protocol;
    let Wait::Report(purpose) = wait else {
        unreachable!("invariant: only who asked for a report gets one")
    };
    match purpose {
        ReportKind::Info { sections } => {
            reply.verbatim(&info::text(sections, raft, engine, view));
        }
        ReportKind::LatencyHistogram { names } => latency::histogram(names, engine, view, reply),
        ReportKind::RaftInfo => reply.verbatim(&raft::info(raft, engine, view)),
        ReportKind::Role => cluster::role(raft, view, reply),
        ReportKind::ClusterInfo => cluster::info(raft, reply),
        ReportKind::ClusterLinks => cluster::links(raft, view, reply),
        ReportKind::ClusterNodes => cluster::nodes(raft, view, reply),
        ReportKind::ClusterReplicas { of } => cluster::replicas_of(of, raft, view, reply),
        ReportKind::ClusterShardId => cluster::shard_id(raft, reply),
        ReportKind::ClusterShards => cluster::shards(raft, view, reply),
        ReportKind::ClusterSlots => cluster::slots(raft, view, reply),
        ReportKind::MemoryDoctor => memory::doctor(raft, view, reply),
        ReportKind::MemoryStats => memory::stats(raft, engine, reply),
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

/// The subcommand that `words` name, and its arguments, whose number the table allows.
fn subcommand<'a, 'b>(
    container: NodeCommand,
    words: Arguments<'a, 'b>,
    session: &mut Session,
) -> Result<(&'static str, Arguments<'a, 'b>), CommandError> {
    let id = lookup(words[0]).expect("invariant: the command was found by this name");
    let (spec, arguments) = resolve(spec(id), &words[1..])?;
    session.last_subcommand = Some((container, spec.name));
    Ok((spec.name, arguments))
}

/// The error for a subcommand that has more arguments than its container accepts.
fn unknown_subcommand(words: Arguments<'_, '_>) -> CommandError {
    let name = excerpt(words.get(1).copied().unwrap_or_default(), SHOWN_BYTES_MAX);
    let container = String::from_utf8_lossy(words[0]).to_uppercase();
    unknown_options(&container, &name)
}

fn failure(text: String) -> CommandError {
    CommandError::Text(Cow::Owned(text))
}

/// The part of a word that an error repeats: at most `len_max` bytes, up to the first NUL.
fn excerpt(word: &[u8], len_max: usize) -> Cow<'_, str> {
    let end = word.iter().position(|byte| *byte == 0).unwrap_or(word.len());
    String::from_utf8_lossy(&word[..end.min(len_max)])
}
