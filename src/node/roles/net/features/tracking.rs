//! Delivers the invalidation messages of CLIENT TRACKING.
//!
//! A client that does not read must not make the node buffer unlimited invalidations. Above
//! [`CLIENT_OUTPUT_SOFT_BYTES`] of queued output, each is replaced by a short message to flush the
//! whole cache. Above twice that, nothing is sent, and the client is owed one flush. It gets that
//! once it has read its output, or before its next reply, which could contradict its cache.
//!
//! Invalidations for a redirect target on another node are forwarded through the log.

use std::sync::atomic::Ordering::Relaxed;

use crate::base::limits::CLIENT_OUTPUT_SOFT_BYTES;
use crate::engine::base::reply::{Protocol, Reply};
use crate::engine::state::pubsub::Subscriber;
use crate::engine::state::tracking::{Change, Invalidation};
use crate::net::ring::{Connection, Ring};
use crate::node::roles::net::client::{Client, Clients};
use crate::node::roles::net::env::Env;
use crate::node::roles::net::pass::Pass;
use crate::node::roles::net::upstream::reader::{elements_of, string_of};
use crate::node::shared::mail::node_message::NodeMessage;
use crate::node::shared::mail::{ClientChange, Exchange, Invalidations};
use crate::node::shared::session::Session;

use super::node_messages;

/// Reports a changed tracking mode to the apply role. Must precede the client's next command.
#[inline]
pub(crate) fn report_change(client: &mut Client, env: &Env) {
    if let Some(terms) = client.session.take_tracking_change() {
        let is_counted = terms.is_some() && client.remote.is_none();
        match (std::mem::replace(&mut client.tracker.is_counted, is_counted), is_counted) {
            (false, true) => drop(env.shared.clients.counters.tracking.fetch_add(1, Relaxed)),
            (true, false) => drop(env.shared.clients.counters.tracking.fetch_sub(1, Relaxed)),
            _ => {}
        }
        // The remote sessions of a plain client track its keys.
        let terms = terms.filter(|_| !client.is_plain());
        let client = env.subscriber(client.connection);
        env.mailboxes.apply.send(ClientChange::Tracking(Change { client, terms }));
    }
}

/// Reports `tracking-table-max-keys` to the apply role, once per node.
pub(crate) fn report_table_limit(env: &Env) {
    if env.is_first() {
        env.mailboxes
            .apply
            .send(ClientChange::TrackedKeysMax(env.settings.tracking_table_max_keys));
    }
}

pub(crate) fn deliver(
    ring: &mut Ring,
    invalidations: &Invalidations,
    clients: &mut Clients,
    pass: &mut Pass,
    env: &Env,
) {
    for (tracker, invalidation) in invalidations {
        let recipient = invalidation.target.unwrap_or(*tracker);
        match clients.get_mut(Connection::from_bits(recipient.connection)) {
            Some(client) if recipient == *tracker && client.session.remote_target().is_some() => {
                forward(client, Some(invalidation), pass, env);
            }
            Some(client) => send(ring, client, env, |reply| write(invalidation, reply)),
            None if invalidation.target.is_some() => report_broken(*tracker, env),
            None => {}
        }
    }
}

/// Sends an invalidation, or else a flush, to the client's redirect target if that is on another
/// node.
fn forward(client: &Client, invalidation: Option<&Invalidation>, pass: &mut Pass, env: &Env) {
    let Some((member, target)) = client.session.remote_target() else { return };
    let tracker = env.subscriber(client.connection);
    if env.shared.clients.other_members.get().iter().all(|other| other.id != member) {
        return report_broken(tracker, env);
    }
    if pass.is_congested(env) {
        pass.has_lost_client_news = true;
        return;
    }
    let keys = invalidation.filter(|it| !it.drops_all).map(groups_of);
    let mut send = |keys| {
        let message = NodeMessage::Invalidate { tracker, target, keys };
        node_messages::send(&message, &[member], pass, env)
    };
    if !send(keys) {
        send(None);
    }
}

/// Flushes the caches of all redirect targets on other nodes.
pub(crate) fn forward_flushes(clients: &Clients, pass: &mut Pass, env: &Env) {
    clients.iter().for_each(|client| forward(client, None, pass, env));
}

/// Sends an invalidation from another node to its target. Returns false if that has disconnected.
pub(crate) fn deliver_forwarded(
    ring: &mut Ring,
    target: Subscriber,
    groups: Option<&[Vec<Vec<u8>>]>,
    clients: &mut Clients,
    env: &Env,
) -> bool {
    let Some(client) = clients.get_mut(Connection::from_bits(target.connection)) else {
        return false;
    };
    send(ring, client, env, |reply| {
        let Some(groups) = groups else { return write_flush(reply) };
        groups.iter().for_each(|keys| write_keys(keys.iter().map(Vec::as_slice), reply));
    });
    true
}

/// Flushes the caches of the clients that may have missed invalidations from other nodes.
pub(crate) fn flush_targets(ring: &mut Ring, clients: &mut Clients, env: &Env) {
    for client in clients.iter_mut().filter(|client| client.tracker.may_be_target) {
        send(ring, client, env, write_flush);
    }
}

fn report_broken(tracker: Subscriber, env: &Env) {
    env.net(tracker.stream)
        .send(Exchange::RedirectBroken(Connection::from_bits(tracker.connection)));
}

/// Notifies a client that its redirect target has disconnected.
pub(crate) fn on_redirect_broken(
    ring: &mut Ring,
    connection: Connection,
    clients: &mut Clients,
    env: &Env,
) {
    let Some(client) = clients.get_mut(connection) else { return };
    let mut reply = Reply::new(client.session.protocol);
    client.session.break_redirect(&mut reply);
    client.push(ring, &reply.buffer);
    env.count_output(reply.buffer.len());
}

/// Sends the flush that the client is owed, if any. It is harmless if tracking is off by now.
#[inline]
pub(crate) fn send_owed_flush(ring: &mut Ring, client: &mut Client, env: &Env) {
    if client.tracker.is_owed_flush {
        send_flush(ring, client, env);
    }
}

#[cold]
fn send_flush(ring: &mut Ring, client: &mut Client, env: &Env) {
    client.tracker.is_owed_flush = false;
    if let Some(protocol) = push_protocol(&client.session) {
        let mut reply = Reply::new(protocol);
        write_flush(&mut reply);
        client.push(ring, &reply.buffer);
        env.count_output(reply.buffer.len());
    }
}

/// Sends the invalidation that `write` builds to a tracking client or a redirect target.
fn send(ring: &mut Ring, client: &mut Client, env: &Env, write: impl FnOnce(&mut Reply)) {
    let Some(protocol) = push_protocol(&client.session) else { return };
    if client.tracker.is_owed_flush {
        return;
    }
    let queued = client.queued_bytes(ring);
    if queued > 2 * CLIENT_OUTPUT_SOFT_BYTES {
        client.tracker.is_owed_flush = true;
        return;
    }
    let mut reply = Reply::new(protocol);
    write(&mut reply);
    if queued > 0 && queued + reply.buffer.len() > CLIENT_OUTPUT_SOFT_BYTES {
        reply.buffer.clear();
        write_flush(&mut reply);
    }
    client.push(ring, &reply.buffer);
    env.count_output(reply.buffer.len());
}

/// A RESP2 client can receive invalidations only as Pub/Sub messages.
fn push_protocol(session: &Session) -> Option<Protocol> {
    match session.protocol {
        _ if session.forwarded_for.is_some() => Some(Protocol::Resp3),
        Protocol::Resp2 if session.subscriptions.is_empty() => None,
        protocol => Some(protocol),
    }
}

/// The keys of each push message.
fn groups_of(invalidation: &Invalidation) -> Vec<Vec<Vec<u8>>> {
    let read = invalidation.keys.iter().map(|key| vec![key.to_vec()]);
    let decode = |keys| elements_of(keys).filter_map(string_of).map(<[u8]>::to_vec).collect();
    read.chain(invalidation.by_prefix.iter().map(|keys| decode(keys))).collect()
}

fn write(invalidation: &Invalidation, reply: &mut Reply) {
    if invalidation.drops_all {
        return write_flush(reply);
    }
    invalidation.keys.iter().for_each(|key| write_keys([&**key].into_iter(), reply));
    for keys in &invalidation.by_prefix {
        write_header(reply);
        reply.buffer.extend_from_slice(keys);
    }
}

fn write_keys<'a>(keys: impl ExactSizeIterator<Item = &'a [u8]>, reply: &mut Reply) {
    write_header(reply);
    reply.array(keys.len());
    keys.for_each(|key| reply.bulk(key));
}

fn write_flush(reply: &mut Reply) {
    write_header(reply);
    reply.null();
}

fn write_header(reply: &mut Reply) {
    match reply.protocol {
        Protocol::Resp3 => {
            reply.push(2);
            reply.bulk(b"invalidate");
        }
        Protocol::Resp2 => {
            reply.array(3);
            reply.bulk(b"message");
            reply.bulk(b"__redis__:invalidate");
        }
    }
}
