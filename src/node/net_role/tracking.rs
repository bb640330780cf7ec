//! Delivers the invalidation messages of CLIENT TRACKING.
//!
//! A client that does not read must not make the node buffer unlimited invalidations. Above
//! [`CLIENT_OUTPUT_SOFT_BYTES`] of queued output, each is replaced by a short message to flush the
//! whole cache. Above twice that, nothing is sent, and the client is owed one flush. It gets that
//! once it has read its output, or before its next reply, which could contradict its cache.

use std::sync::atomic::Ordering::Relaxed;

use crate::engine::bytes::SmallBytes;
use crate::engine::reply::{Protocol, Reply};
use crate::engine::tracking::{Change, Invalidation};
use crate::limits::CLIENT_OUTPUT_SOFT_BYTES;
use crate::net::ring::{Connection, Ring};
use crate::node::runtime::mailbox::{Invalidations, ToApply, ToNet};
use crate::node::session::Session;

use super::clients::{Client, Clients};
use super::env::Env;

/// The delivery state of one client. Its tracking mode is in its [`Session`].
#[derive(Default)]
pub(super) struct Tracker {
    /// Whether the apply role tracks keys for this client.
    is_registered: bool,
    /// Invalidations were dropped, so the client must flush its whole cache.
    is_owed_flush: bool,
}

/// Reports a changed tracking mode to the apply role. Must precede the client's next command.
#[inline]
pub(super) fn report_change(client: &mut Client, env: &Env) {
    if let Some(terms) = client.session.take_tracking_change() {
        match (client.tracker.is_registered, terms.is_some()) {
            (false, true) => drop(env.shared.clients.tracking.fetch_add(1, Relaxed)),
            (true, false) => drop(env.shared.clients.tracking.fetch_sub(1, Relaxed)),
            _ => {}
        }
        client.tracker.is_registered = terms.is_some();
        let client = env.subscriber(client.connection);
        env.mailboxes.apply.send(ToApply::Tracking(Change { client, terms }));
    }
}

/// Reports `tracking-table-max-keys` to the apply role, once per node.
pub(super) fn report_table_limit(env: &Env) {
    if env.is_first() {
        env.mailboxes.apply.send(ToApply::TrackedKeysMax(env.settings.tracking_table_max_keys));
    }
}

pub(super) fn deliver(
    ring: &mut Ring,
    invalidations: &Invalidations,
    clients: &mut Clients,
    env: &Env,
) {
    for (tracker, invalidation) in invalidations {
        let recipient = invalidation.target.unwrap_or(*tracker);
        match clients.get_mut(Connection::from_bits(recipient.connection)) {
            Some(client) => env.count_output(send(ring, client, invalidation)),
            None if invalidation.target.is_some() => {
                let broken = ToNet::RedirectBroken(Connection::from_bits(tracker.connection));
                env.net(tracker.stream).send(broken);
            }
            None => {}
        }
    }
}

/// Notifies a client that its redirect target has disconnected.
pub(super) fn on_redirect_broken(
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
pub(super) fn send_owed_flush(ring: &mut Ring, client: &mut Client, env: &Env) {
    if client.tracker.is_owed_flush {
        send_flush(ring, client, env);
    }
}

#[cold]
fn send_flush(ring: &mut Ring, client: &mut Client, env: &Env) {
    client.tracker.is_owed_flush = false;
    if accepts_pushes(&client.session) {
        let mut reply = Reply::new(client.session.protocol);
        write_flush(&mut reply);
        client.push(ring, &reply.buffer);
        env.count_output(reply.buffer.len());
    }
}

/// Sends an invalidation to a tracking client or a redirect target. Returns the bytes sent.
fn send(ring: &mut Ring, client: &mut Client, invalidation: &Invalidation) -> usize {
    if !accepts_pushes(&client.session) || client.tracker.is_owed_flush {
        return 0;
    }
    let mut reply = Reply::new(client.session.protocol);
    write(invalidation, &mut reply);
    let deferred = client.exec.as_ref().map_or(0, |exec| exec.deferred.len());
    let queued = ring.queued_bytes(client.connection) + deferred;
    if queued > 2 * CLIENT_OUTPUT_SOFT_BYTES {
        client.tracker.is_owed_flush = true;
        return 0;
    }
    if queued > 0 && queued + reply.buffer.len() > CLIENT_OUTPUT_SOFT_BYTES {
        reply.buffer.clear();
        write_flush(&mut reply);
    }
    client.push(ring, &reply.buffer);
    reply.buffer.len()
}

/// A RESP2 client can receive invalidations only as Pub/Sub messages.
fn accepts_pushes(session: &Session) -> bool {
    session.protocol != Protocol::Resp2 || !session.subscriptions.is_empty()
}

fn write(invalidation: &Invalidation, reply: &mut Reply) {
    if invalidation.drops_all {
        return write_flush(reply);
    }
    let write_keys = |keys: &mut dyn ExactSizeIterator<Item = &SmallBytes>, reply: &mut Reply| {
        write_header(reply);
        reply.array(keys.len());
        keys.for_each(|key| reply.bulk(key));
    };
    for key in &invalidation.keys {
        write_keys(&mut std::iter::once(key), reply);
    }
    for keys in invalidation.by_prefix.values() {
        write_keys(&mut keys.iter(), reply);
    }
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
