//! Pub/Sub. Subscription changes go to the apply role, which matches published messages against
//! them and sends the messages here for delivery (`fan_out`).
//!
//! They also go through the log, to the subscriber directory. The client gets its confirmation
//! after that, so that a PUBLISH on any node then counts it.
//!
//! A subscription begins at once, since some clients publish without awaiting the confirmation. But
//! it ends at its place in the log, so the client gets every message for which it was counted.
//! Until then, the client's further changes wait for their pass too, which keeps them in order. If
//! that pass is aborted, messages may be missing, so the client is disconnected.
//!
//! A subscriber that does not read is disconnected at the `pubsub` output buffer limit.

use std::sync::atomic::Ordering::Relaxed;

use crate::base::limits::DIRECTORY_NAME_BYTES_MAX;
use crate::engine::base::reply::Protocol;
use crate::engine::command::{CommandSpec, Handler, NodeCommand, spec};
use crate::engine::state::pubsub::{Change, Question, Topic};
use crate::net::ring::Ring;
use crate::node::commands;
use crate::node::roles::net::client::waits::Reason;
use crate::node::roles::net::client::{Client, Clients};
use crate::node::roles::net::env::Env;
use crate::node::roles::net::pass::Pass;
use crate::node::roles::net::pass::proposals::command_id;
use crate::node::shared::mail::{ApplyRequest, Source};
use crate::node::shared::session::subscriptions::SubscriptionChange;
use crate::node::shared::session::{ListenerKind, LocalWork, Transaction};
use crate::node::shared::status::state::NodeState;
use crate::numbers::{MemberId, Millis};

/// How long other shards usually take, at most, to copy a changed subscriber count.
const COPY_MS: Millis = 3000;

/// Like [`collect_changes`], for a command whose reply is written next. `protocol` is the one that
/// the client had before it.
#[inline]
pub(crate) fn confirm_changes(client: &mut Client, protocol: Protocol, pass: &mut Pass, env: &Env) {
    let session = &mut client.session;
    if session.subscriptions.has_just_ended() && can_catch_up(env) {
        session.subscriptions.ending = Some((pass.ticket(), protocol));
        pass.add_canned(client, &[]);
    }
    // Under CLIENT REPLY OFF, the confirmation waits as a push message.
    if collect_changes(client, pass, env)
        && (client.session.subscriptions.ending.is_none() || client.session.replies.are_dropped())
    {
        await_report(client, pass, env);
    }
}

/// Whether this node can propose an entry, whose commit brings it the acknowledged messages.
pub(crate) fn can_catch_up(env: &Env) -> bool {
    env.is_serving()
}

/// Moves the subscription changes made by the client's last command into the pass. Returns whether
/// there were any.
#[inline]
pub(crate) fn collect_changes(client: &mut Client, pass: &mut Pass, env: &Env) -> bool {
    let changes = client.session.subscriptions.take_changes();
    if changes.is_empty() {
        return false;
    }
    let bytes = client.session.subscriptions.bytes();
    let before = std::mem::replace(&mut client.session.subscriptions.counted_bytes, bytes);
    env.shared.net.subscription_bytes.fetch_add(bytes.wrapping_sub(before), Relaxed);
    client.recount();
    let subscribed = &env.shared.clients.counters.subscribed;
    match (before > 0, bytes > 0) {
        (false, true) => subscribed.fetch_add(1, Relaxed),
        (true, false) => subscribed.fetch_sub(1, Relaxed),
        _ => 0,
    };
    if before == 0 {
        client.session.subscriptions.since_ms = env.now.monotonic_ms;
    }
    env.shared.shards.bus.miscounted_until_ms.store(env.now.monotonic_ms + COPY_MS, Relaxed);
    let subscriber = env.subscriber(client.connection);
    client.session.subscriptions.ending.take_if(|_| client.outstanding == 0);
    if client.session.subscriptions.ending.is_some() {
        pass.begin_unsubscribing(env);
    }
    let mut at_turn = Vec::new();
    for SubscriptionChange { topic, name, subscribes } in changes {
        let change = Change { subscriber, topic, name: name.clone(), subscribes };
        match client.session.subscriptions.ending {
            Some(_) => at_turn.push(change),
            None => pass.add_subscription_change(change),
        }
        report(subscribes, (topic, &name), pass, env);
    }
    if let Some((ticket, _)) = &mut client.session.subscriptions.ending {
        *ticket = pass.ticket();
        pass.change_subscriptions_at_turn(client, at_turn);
    }
    true
}

/// Makes the client's next reply, and its push messages, wait until its changes are counted.
pub(crate) fn await_report(client: &mut Client, pass: &mut Pass, env: &Env) {
    if env.shared.lifecycle.state() != NodeState::QuorumLost
        || client.session.subscriptions.ending.is_some()
    {
        pass.add_canned(client, &[]);
        pass.pending.defers_pushes = true;
        client.defer_pushes(pass.ticket());
    }
}

/// Whether `command` changes subscriptions, like all of the client's outstanding commands, and
/// these are in the current pass. Such a run needs only one log entry.
pub(crate) fn continues_run(client: &Client, command: NodeCommand, pass: &Pass) -> bool {
    let last = client.session.last_command.map(|id| spec(id).handler);
    let is_in_pass = match (client.session.subscriptions.ending, &client.deferred_pushes) {
        (Some((ticket, _)), _) => ticket == pass.ticket(),
        // The messages of the subscriptions that end would be deferred past their confirmation.
        _ if is_unsubscribe(command) => false,
        (None, Some(it)) => it.ticket == pass.ticket() && it.bytes.is_empty(),
        (None, None) => false,
    };
    commands::is_subscription(command)
        && matches!(last, Some(Handler::Node(last)) if commands::is_subscription(last))
        && is_in_pass
}

fn is_unsubscribe(command: NodeCommand) -> bool {
    use NodeCommand::{Punsubscribe, Sunsubscribe, Unsubscribe};
    matches!(command, Unsubscribe | Punsubscribe | Sunsubscribe)
}

pub(crate) fn has_unsubscribe(transaction: &Transaction) -> bool {
    let mut queued = transaction.asides.iter();
    queued.any(|it| matches!(it.work, LocalWork::Run { command, .. } if is_unsubscribe(command)))
}

/// Disconnects a client of an aborted pass if that was to end one of its subscriptions.
#[cold]
pub(crate) fn on_aborted(ring: &mut Ring, client: &mut Client) {
    if client.session.subscriptions.ending.is_some() {
        close_unsubscriber(ring, client, "the leader");
    }
}

/// A confirmation would tell the client that it has all messages from `source`.
#[cold]
pub(crate) fn close_unsubscriber(ring: &mut Ring, client: &mut Client, source: &str) {
    log::info!(
        "closing subscriber {}: it unsubscribed, and {source} has not sent its last messages",
        client.session.id
    );
    client.disconnect(ring);
}

/// Returns whether a plain client must now get the acknowledged messages, because this command may
/// end its subscriptions. Once is enough for a run of such commands that had all arrived by then.
pub(crate) fn begin_catch_up(
    client: &mut Client,
    command: &CommandSpec,
    env: &Env,
) -> Result<bool, Reason> {
    let session = &mut client.session;
    let may_end = || match command.name {
        "exec" => session.transaction.as_ref().is_some_and(|it| has_unsubscribe(it)),
        name => name == "reset" || name.ends_with("unsubscribe"),
    };
    if session.subscriptions.is_empty() || !may_end() {
        return Ok(false);
    }
    let (now, then) =
        ((session.commands, session.totals.received_bytes), session.subscriptions.caught_up_at);
    let is_in_run = session.last_command.is_some_and(|id| spec(id).name.ends_with("subscribe"));
    if now.0 == then.0 || now.1 == then.1 && is_in_run || !can_catch_up(env) {
        return Ok(false);
    }
    if client.outstanding > 0 {
        return Err(Reason::Replies);
    }
    session.subscriptions.caught_up_at = now;
    Ok(true)
}

/// Replaces this role's rows in the subscriber directory.
pub(crate) fn report_all(clients: &Clients, pass: &mut Pass, env: &Env) {
    change_directory(&[b"RESET", env.stream.to_string().as_bytes()], pass, env);
    for client in clients.iter() {
        client.session.subscriptions.iter().for_each(|it| report(true, it, pass, env));
    }
}

/// Like [`report_all`], for a directory that has no surplus rows of this role.
pub(crate) fn report_if_any(clients: &Clients, pass: &mut Pass, env: &Env) {
    if clients.iter().any(|client| !client.session.subscriptions.is_empty()) {
        report_all(clients, pass, env);
    }
}

pub(crate) fn drop_members(members: &[MemberId], pass: &mut Pass, env: &Env) {
    for member in members {
        change_directory(&[b"DROP", member.to_string().as_bytes()], pass, env);
    }
}

fn report(subscribes: bool, (topic, name): (Topic, &[u8]), pass: &mut Pass, env: &Env) {
    if name.len() <= DIRECTORY_NAME_BYTES_MAX {
        let action: &[u8] = if subscribes { b"ADD" } else { b"REMOVE" };
        let mut net = itoa::Buffer::new();
        let (net, topic) = (net.format(env.stream).as_bytes(), [b'0' + topic as u8]);
        change_directory(&[action, net, &topic, name], pass, env);
    }
}

fn change_directory(arguments: &[&[u8]], pass: &mut Pass, env: &Env) {
    pass.add_client_news(command_id(b"raft.subscribers"), arguments, env);
}

/// Adds a read that answers a PUBSUB subcommand for the whole cluster.
pub(crate) fn query_cluster(client: &mut Client, arguments: &[Vec<u8>], pass: &mut Pass) {
    let arguments: Vec<&[u8]> = arguments.iter().map(Vec::as_slice).collect();
    pass.pending.reads.push(command_id(b"raft.pubsub"), 0, &arguments);
    pass.assign_untracked(client, Source::Reads);
}

/// Forwards a PUBSUB subcommand to the apply role.
pub(crate) fn query(client: &Client, question: &Question, pass: &mut Pass, env: &Env) {
    pass.flush_subscription_changes(env);
    env.mailboxes.apply.send(ApplyRequest::Pubsub {
        client: env.handle(client.connection),
        protocol: client.session.protocol,
        question: question.clone(),
    });
}

/// Disconnects all subscribers. Missed messages cannot be resent, and a disconnect is the only way
/// to signal the gap.
pub(crate) fn close_subscribers(ring: &mut Ring, clients: &Clients, reason: &str) {
    close_listening(ring, clients.iter(), reason);
}

/// Disconnects the subscribers of a node that gets no messages, so that they try another. A new one
/// waits as long as a command would, since its library may reconnect at once. The discovery port's
/// messages do not come from the log.
pub(crate) fn close_if_cut_off(ring: &mut Ring, clients: &Clients, env: &Env) {
    if !env.is_serving() {
        close_subscribers(ring, clients, "this node is not serving a cluster");
    } else if env.shared.lifecycle.state() == NodeState::QuorumLost {
        let timeout_ms = env.settings.no_leader_timeout.as_millis() as u64;
        let overdue = clients.iter().filter(|Client { session, .. }| {
            session.face == ListenerKind::Data
                && session.subscriptions.since_ms + timeout_ms <= env.now.monotonic_ms
        });
        close_listening(ring, overdue, "this node cannot reach a majority, and gets no messages");
    }
}

fn close_listening<'a>(ring: &mut Ring, clients: impl Iterator<Item = &'a Client>, reason: &str) {
    let mut count = 0;
    for client in clients.filter(|client| client.session.subscriptions.is_listening()) {
        ring.close(client.connection);
        count += 1;
    }
    if count > 0 {
        log::warn!("closing {count} subscribers: {reason}");
    }
}
