//! SUBSCRIBE, UNSUBSCRIBE and their variants, and PUBSUB.

use std::sync::atomic::Ordering::Relaxed;

use super::{
    Arguments, CommandError, NodeCommand, NodeView, Outcome, Reply, Scope, Session, Wait, help,
    scope, subcommand, unknown_subcommand,
};
use crate::base::glob;
use crate::base::limits::CHANNEL_PATTERN_PASSES_MAX;
use crate::engine::command::{CommandSpec, Handler, SessionCommand, resolve};
use crate::engine::state::pubsub::{Question, Topic};
use crate::engine::state::sharding::{CROSS_SLOT, Route, redirection};
use crate::node::shared::session::Subscriptions;

/// The error for a command that a subscribed RESP2 client may not send.
pub(crate) fn subscriber_refusal(
    spec: &'static CommandSpec,
    argv: Arguments<'_, '_>,
) -> Option<CommandError> {
    let is_allowed = match spec.handler {
        Handler::Node(command) => {
            matches!(command, NodeCommand::Ping | NodeCommand::Quit) || is_subscription(command)
        }
        Handler::Session(command) => command == SessionCommand::Reset,
        Handler::Engine(_) => false,
    };
    if is_allowed {
        return None;
    }
    let name = match resolve(spec, &argv[1..]) {
        Ok((resolved, _)) if resolved.name != spec.name => {
            format!("{}|{}", spec.name, resolved.name)
        }
        Ok(_) => spec.name.to_owned(),
        Err(error) => return Some(error),
    };
    Some(super::failure(format!(
        "ERR Can't execute '{name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET \
         are allowed in this context"
    )))
}

/// Whether a command changes what its client subscribes to.
pub(crate) fn is_subscription(command: NodeCommand) -> bool {
    matches!(
        command,
        NodeCommand::Subscribe
            | NodeCommand::Unsubscribe
            | NodeCommand::Psubscribe
            | NodeCommand::Punsubscribe
            | NodeCommand::Ssubscribe
            | NodeCommand::Sunsubscribe
    )
}

/// Changes the client's subscriptions. Precondition: [`is_subscription`] holds for the command.
pub(crate) fn change(
    command: NodeCommand,
    names: Arguments<'_, '_>,
    session: &mut Session,
    view: &NodeView<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    match command {
        NodeCommand::Psubscribe => check_patterns(names)?,
        NodeCommand::Ssubscribe => check_slot(names, view)?,
        _ => {}
    }
    if matches!(command, NodeCommand::Subscribe | NodeCommand::Psubscribe | NodeCommand::Ssubscribe)
    {
        check_memory(names, session, view)?;
    }
    match command {
        NodeCommand::Subscribe => subscribe("subscribe", Topic::Channel, names, session, reply),
        NodeCommand::Psubscribe => subscribe("psubscribe", Topic::Pattern, names, session, reply),
        NodeCommand::Ssubscribe => subscribe("ssubscribe", Topic::Shard, names, session, reply),
        NodeCommand::Unsubscribe => {
            unsubscribe("unsubscribe", Topic::Channel, names, session, reply);
        }
        NodeCommand::Punsubscribe => {
            unsubscribe("punsubscribe", Topic::Pattern, names, session, reply);
        }
        NodeCommand::Sunsubscribe => {
            unsubscribe("sunsubscribe", Topic::Shard, names, session, reply);
        }
        _ => unreachable!("invariant: it changes subscriptions"),
    }
    Ok(())
}

/// Refuses subscriptions beyond the bound for one client, or for all.
fn check_memory(
    names: Arguments<'_, '_>,
    session: &Session,
    view: &NodeView<'_>,
) -> Result<(), CommandError> {
    let added: usize = names.iter().map(|name| Subscriptions::bytes_of(name)).sum();
    let bytes_max = view.shared.ledger.pools().subscriptions();
    let total = view.shared.net.subscription_bytes.load(Relaxed);
    let others = total.saturating_sub(session.subscriptions.counted_bytes);
    let own = session.subscriptions.bytes() + added;
    if own > bytes_max / 2 || others + own > bytes_max {
        return Err(CommandError::text("OOM too many subscriptions for this node's memory"));
    }
    Ok(())
}

/// Refuses the shard channels that this node's shard does not serve.
fn check_slot(channels: Arguments<'_, '_>, view: &NodeView<'_>) -> Result<(), CommandError> {
    let shard = view.shared.shards.own.get().filter(|it| !it.layout().is_plain());
    let Some(shard) = shard else { return Ok(()) };
    match Route::of_keys(channels.iter().copied()) {
        Route::Slot(slot) if !shard.served().contains(slot) => Err(redirection(&shard, slot)),
        Route::CrossSlot => Err(CROSS_SLOT),
        Route::Slot(_) | Route::NoKeys => Ok(()),
    }
}

/// Refuses patterns that would take quadratic time to match a long channel name.
fn check_patterns(patterns: Arguments<'_, '_>) -> Result<(), CommandError> {
    if patterns.iter().all(|pattern| glob::passes(pattern) <= CHANNEL_PATTERN_PASSES_MAX) {
        return Ok(());
    }
    Err(super::failure(format!(
        "ERR pattern is too complex: a part between two '*' that contains '?', '[' or '\\' may \
         have at most {CHANNEL_PATTERN_PASSES_MAX} bytes"
    )))
}

/// Writes one confirmation for each name.
fn subscribe(
    kind: &str,
    topic: Topic,
    names: Arguments<'_, '_>,
    session: &mut Session,
    reply: &mut Reply,
) {
    let subscriptions = &mut session.subscriptions;
    for name in names {
        if subscriptions.of(topic).insert(name.to_vec()) {
            subscriptions.note(topic, name.to_vec(), true);
        }
        subscriptions.confirm(kind, topic, Some(name), reply);
    }
}

/// Unsubscribes from `names`, or from everything if there are none. Writes one confirmation per
/// name, and always at least one.
fn unsubscribe(
    kind: &str,
    topic: Topic,
    names: Arguments<'_, '_>,
    session: &mut Session,
    reply: &mut Reply,
) {
    let subscriptions = &mut session.subscriptions;
    let names: Vec<Vec<u8>> = match names {
        [] => subscriptions.of(topic).iter().cloned().collect(),
        _ => names.iter().map(|name| name.to_vec()).collect(),
    };
    if names.is_empty() {
        return subscriptions.confirm(kind, topic, None, reply);
    }
    for name in names {
        let had = subscriptions.of(topic).remove(&name);
        subscriptions.confirm(kind, topic, Some(&name), reply);
        if had {
            subscriptions.note(topic, name, false);
        }
    }
}

/// PUBSUB. The apply role answers it.
pub(crate) fn run(
    argv: Arguments<'_, '_>,
    session: &mut Session,
    view: &NodeView<'_>,
    reply: &mut Reply,
) -> Result<Outcome, CommandError> {
    let (name, arguments) = subcommand(NodeCommand::Pubsub, argv, session)?;
    if name == "help" {
        help(reply, "PUBSUB", HELP);
        return Ok(Outcome::Replied);
    }
    let question = Question::parse(name, arguments).ok_or_else(|| unknown_subcommand(argv))?;
    if matches!(question, Question::Channels { .. }) {
        check_patterns(arguments)?;
    }
    Ok(Outcome::Wait(match scope::default(session, view) {
        // A node without a cluster has no subscribers, and cannot read the directory.
        Scope::Cluster if view.shared.lifecycle.state().refusal().is_none() => {
            Wait::ClusterPubsub(argv[1..].iter().map(|argument| argument.to_vec()).collect())
        }
        _ => Wait::Pubsub(question),
    }))
}

const HELP: &[&str] = &[
    "CHANNELS [<pattern>]",
    "    Lists the channels with subscribers.",
    "NUMPAT",
    "    Counts the patterns with subscribers.",
    "NUMSUB [<channel> ...]",
    "    Returns the number of subscribers of each channel.",
    "SHARDCHANNELS [<pattern>]",
    "    Lists the shard channels with subscribers.",
    "SHARDNUMSUB [<channel> ...]",
    "    Like NUMSUB, for shard channels.",
    "HELP",
    "    Prints this help. The other subcommands cover all nodes, but only this node for a",
    "    Redis Cluster client.",
];
