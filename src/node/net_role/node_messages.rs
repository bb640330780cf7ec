//! Sends and handles [messages between nodes](crate::node::runtime::node_message), and recovers
//! from their loss.
//!
//! Messages and subscription reports are lost if their pass is aborted, or if their receiver skips
//! them by loading a snapshot. Surveys then time out. For the rest, this role reports its
//! subscriptions again, flushes the client-side caches concerned, and disconnects monitors.

use crate::limits::{NODE_MESSAGE_BYTES_MAX, RESEND_INTERVAL_MS};
use crate::net::ring::{Connection, Ring};
use crate::node::runtime::node_message::NodeMessage;
use crate::node::runtime::survey::Survey;
use crate::numbers::MemberId;

use super::env::Env;
use super::pass::Pass;
use super::proposals::command_id;
use super::{NetRole, pubsub, surveys, tracking};

/// Proposes a message for these members. Returns false if it is too large.
pub(super) fn send(message: &NodeMessage, to: &[MemberId], pass: &mut Pass, env: &Env) -> bool {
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

/// Proposes a message for all reachable members, and returns them.
pub(super) fn broadcast(message: &NodeMessage, pass: &mut Pass, env: &Env) -> Vec<MemberId> {
    let others = env.shared.other_members.get();
    let to: Vec<_> = others.iter().filter(|it| it.is_reachable).map(|it| it.id).collect();
    if !to.is_empty() && env.is_serving() && send(message, &to, pass, env) {
        to
    } else {
        Vec::new()
    }
}

impl NetRole {
    #[cold]
    pub(super) fn on_node_message(&mut self, ring: &mut Ring, from: MemberId, bytes: &[u8]) {
        let Self { env, clients, pass, .. } = self;
        match NodeMessage::decode(bytes) {
            Some(NodeMessage::Survey(id, survey)) => {
                if survey == Survey::Monitor {
                    self.monitor.add_watcher(from, env);
                }
                let response = surveys::run(ring, &survey, clients, env);
                surveys::respond((from, id), response, pass, env);
                self.refresh_monitor_and_pause();
            }
            Some(NodeMessage::Response { id, response, nets }) => {
                self.surveys.on_response((from, id), response, nets);
            }
            Some(NodeMessage::Invalidate { tracker, target, keys })
                if target.stream == env.stream =>
            {
                if !tracking::deliver_forwarded(ring, target, keys.as_deref(), clients, env) {
                    send(&NodeMessage::RedirectBroken(tracker), &[from], pass, env);
                }
            }
            Some(NodeMessage::RedirectBroken(tracker)) if tracker.stream == env.stream => {
                let connection = Connection::from_bits(tracker.connection);
                tracking::on_redirect_broken(ring, connection, clients, env);
            }
            Some(NodeMessage::Monitored(lines)) => {
                self.deliver_monitored(ring, &lines, |it| it.monitors_cluster);
            }
            Some(NodeMessage::Invalidate { .. } | NodeMessage::RedirectBroken(_)) => {}
            None => log::debug!("ignoring an invalid RAFT.SEND from member {from}"),
        }
    }

    /// This node has missed messages that were addressed to it.
    #[cold]
    pub(super) fn on_node_messages_missed(&mut self, ring: &mut Ring) {
        tracking::flush_targets(ring, &mut self.clients, &self.env);
        self.deliver_monitored(ring, &[], |it| it.monitors_cluster);
    }

    /// Makes up for what this role could not get into the log.
    #[cold]
    pub(super) fn resend_client_news(&mut self) {
        let Self { env, clients, pass, .. } = self;
        if env.now.monotonic_ms < self.resend_at_ms || !env.is_serving() || pass.is_congested(env) {
            return;
        }
        self.resend_at_ms = env.now.monotonic_ms + RESEND_INTERVAL_MS;
        pass.has_lost_client_news = false;
        pubsub::report_all(clients, pass, env);
        tracking::forward_flushes(clients, pass, env);
        self.monitor.drop_watchers(pass, env);
    }
}
