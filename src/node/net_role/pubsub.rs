//! Pub/Sub. Subscription changes go to the apply role, which matches published messages against
//! them and sends the messages here for delivery.
//!
//! A subscriber that does not read is disconnected at the `pubsub` output buffer limit.

use std::sync::atomic::Ordering::Relaxed;

use crate::engine::pubsub::{Change, Message, Published, Question};
use crate::engine::reply::{Protocol, Reply};
use crate::net::ring::{Connection, Ring};
use crate::node::runtime::mailbox::ToApply;

use super::clients::{Client, Clients};
use super::env::Env;
use super::pass::Pass;

/// Moves the subscription changes made by the client's last command into the pass.
#[inline]
pub(super) fn collect_changes(client: &mut Client, pass: &mut Pass, env: &Env) {
    let changes = client.session.subscriptions.take_changes();
    if changes.is_empty() {
        return;
    }
    let subscribes = !client.session.subscriptions.is_empty();
    let subscribed = &env.shared.clients.subscribed;
    match (std::mem::replace(&mut client.counts_as_subscriber, subscribes), subscribes) {
        (false, true) => subscribed.fetch_add(1, Relaxed),
        (true, false) => subscribed.fetch_sub(1, Relaxed),
        _ => 0,
    };
    let subscriber = env.subscriber(client.connection);
    pass.add_subscription_changes(changes.into_iter().map(|change| Change {
        subscriber,
        topic: change.topic,
        name: change.name,
        subscribes: change.subscribes,
    }));
}

/// Forwards a PUBSUB subcommand to the apply role.
pub(super) fn query(client: &Client, question: &Question, pass: &mut Pass, env: &Env) {
    pass.flush_subscription_changes(env);
    env.mailboxes.apply.send(ToApply::Pubsub {
        client: env.handle(client.connection),
        protocol: client.session.protocol,
        question: question.clone(),
    });
}

pub(super) fn deliver(
    ring: &mut Ring,
    published: &Published,
    clients: &mut Clients,
    pass: &mut Pass,
    env: &Env,
) {
    if published.is_lost {
        return close_subscribers(ring, clients, "published messages were dropped");
    }
    // Each message is encoded at most once per protocol.
    let mut encoded = [Reply::new(Protocol::Resp2), Reply::new(Protocol::Resp3)];
    for message in published.messages() {
        for reply in &mut encoded {
            reply.buffer.clear();
        }
        for receiver in message.receivers {
            if let Some(client) = clients.get_mut(Connection::from_bits(*receiver)) {
                deliver_to(ring, client, &message, &mut encoded, pass, env);
            }
        }
    }
}

fn deliver_to(
    ring: &mut Ring,
    client: &mut Client,
    message: &Message<'_>,
    encoded: &mut [Reply; 2],
    pass: &mut Pass,
    env: &Env,
) {
    // The client may have unsubscribed since the apply role sent this message.
    if !client.session.subscriptions.has(message.topic, message.name()) {
        return;
    }
    let reply = &mut encoded[usize::from(client.session.protocol == Protocol::Resp3)];
    if reply.buffer.is_empty() {
        message.write(reply);
    }
    let Some(queued) = client.push(ring, &reply.buffer) else { return };
    env.count_output(reply.buffer.len());
    let limit = env.settings.client_output_buffer_limit.pubsub;
    if limit.hard > 0 && queued as u64 > limit.hard {
        let id = client.session.id;
        log::warn!("closing subscriber {id}: hard client-output-buffer-limit exceeded");
        env.shared.clients.output_limit_closed.fetch_add(1, Relaxed);
        client.session.subscriptions.clear();
        ring.close(client.connection);
        collect_changes(client, pass, env);
    }
}

/// Disconnects all subscribers. Missed messages cannot be resent, and a disconnect is the only way
/// to signal the gap.
pub(super) fn close_subscribers(ring: &mut Ring, clients: &Clients, reason: &str) {
    let mut count = 0;
    for client in clients.iter().filter(|client| !client.session.subscriptions.is_empty()) {
        ring.close(client.connection);
        count += 1;
    }
    if count > 0 {
        log::warn!("closing {count} subscribers: {reason}");
    }
}
