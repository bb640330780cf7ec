//! Clients of the discovery port, which emulates Redis Sentinel. They ask which node is the leader
//! and are notified when it changes. Nothing they send reaches the log, the keyspace or the apply
//! role's subscription table.

use crate::base::glob::glob_match;
use crate::engine::base::reply::Reply;
use crate::engine::state::pubsub::{Message, Topic};
use crate::net::ring::Ring;
use crate::node::commands::{self, Outcome, SWITCH_CHANNEL, SentinelOutcome, switch_message};
use crate::node::memory::with_bounded_reply;
use crate::node::report::info::NodeView;
use crate::node::roles::net::client::Clients;
use crate::node::roles::net::env::Env;
use crate::node::shared::session::{ListenerKind, Session};

pub(crate) fn run(
    argv: &[&[u8]],
    session: &mut Session,
    view: &NodeView<'_>,
    reply: &mut Reply,
) -> Outcome {
    match commands::run_sentinel(argv, session, view, reply) {
        Ok(SentinelOutcome::Here(outcome)) => outcome,
        Ok(SentinelOutcome::Ordinary(command)) => {
            let outcome = with_bounded_reply(reply, 0, |reply| {
                commands::run(command, argv, session, view, reply)
            });
            commands::confine_sentinel(outcome, session, reply)
        }
        Err(error) => {
            reply.error(&error);
            Outcome::Replied
        }
    }
}

/// Publishes `+switch-master` with the addresses of the previous and the new leader.
pub(crate) fn publish_switch(
    ring: &mut Ring,
    previous: &str,
    leader: &str,
    clients: &Clients,
    env: &Env,
) {
    let name = env.settings.shared().get("sentinel-master-name");
    let payload = switch_message(&name, previous, leader);
    for client in clients.iter().filter(|client| client.session.face == ListenerKind::Discovery) {
        let mut reply = Reply::new(client.session.protocol);
        let subscriptions = &client.session.subscriptions;
        let mut message = Message {
            topic: Topic::Channel,
            pattern: b"",
            channel: SWITCH_CHANNEL.as_bytes(),
            payload: payload.as_bytes(),
            receivers: &[],
        };
        if subscriptions.has(Topic::Channel, message.channel) {
            message.write(&mut reply);
        }
        message.topic = Topic::Pattern;
        for pattern in subscriptions.patterns() {
            if glob_match(pattern, message.channel) {
                message.pattern = pattern;
                message.write(&mut reply);
            }
        }
        if !reply.buffer.is_empty()
            && let Some(output) = ring.output(client.connection)
        {
            output.extend_from_slice(&reply.buffer);
            ring.flush(client.connection);
        }
    }
}
