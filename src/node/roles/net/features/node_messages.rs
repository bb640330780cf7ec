//! Sends [messages between nodes](crate::node::shared::mail::node_message), and recovers from their
//! loss.
//!
//! Messages and subscription reports are lost if their pass is aborted, or if their receiver skips
//! them by loading a snapshot. Surveys then time out. For the rest, this role reports its
//! subscriptions again, flushes the client-side caches concerned, and disconnects monitors.

use crate::base::limits::{NODE_MESSAGE_BYTES_MAX, RESEND_INTERVAL_MS};
use crate::node::roles::net::client::Clients;
use crate::node::roles::net::env::Env;
use crate::node::roles::net::pass::Pass;
use crate::node::roles::net::pass::proposals::command_id;
use crate::node::shared::mail::node_message::NodeMessage;
use crate::numbers::{MemberId, Millis};

use super::monitor::Monitor;
use super::{pubsub, tracking};

/// Proposes a message for these members. Returns false if it is too large.
pub(crate) fn send(message: &NodeMessage, to: &[MemberId], pass: &mut Pass, env: &Env) -> bool {
    let message = message.encode();
    if message.len() > NODE_MESSAGE_BYTES_MAX {
        return false;
    }
    let to: Vec<String> = to.iter().map(MemberId::to_string).collect();
    let arguments: Vec<&[u8]> =
        std::iter::once(&message[..]).chain(to.iter().map(String::as_bytes)).collect();
    pass.add_client_news(command_id(b"raft.send"), &arguments, env);
    true
}

/// Proposes a message for all reachable members.
pub(crate) fn broadcast(message: &NodeMessage, pass: &mut Pass, env: &Env) {
    let others = env.shared.clients.other_members.get();
    let to: Vec<_> = others.iter().filter(|it| it.is_reachable).map(|it| it.id).collect();
    if !to.is_empty() && env.is_serving() {
        send(message, &to, pass, env);
    }
}

/// Paces the recovery from lost messages.
#[derive(Default)]
pub(crate) struct Resender {
    next_ms: Millis,
}

impl Resender {
    /// Makes up for what this role could not get into the log.
    #[cold]
    pub(crate) fn resend_if_due(
        &mut self,
        clients: &mut Clients,
        monitor: &mut Monitor,
        pass: &mut Pass,
        env: &Env,
    ) {
        if env.now.monotonic_ms < self.next_ms || !env.is_serving() || pass.is_congested(env) {
            return;
        }
        self.next_ms = env.now.monotonic_ms + RESEND_INTERVAL_MS;
        pass.has_lost_client_news = false;
        pubsub::report_all(clients, pass, env);
        tracking::forward_flushes(clients, pass, env);
        monitor.drop_watchers(pass, env);
    }
}
