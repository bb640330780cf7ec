//! Keeps the retries of client libraries from repeating writes while the node cannot serve.
//!
//! - **Holds.** While no leader takes proposals, a write stays in its client's input, so it is
//!   dropped with the connection if the client times out. It is refused after `no-leader-timeout`.
//!   It also waits while the node may have missed a change to the users, which could forbid it.
//! - **Refusals.** Libraries resend a whole pipeline after CLUSTERDOWN or LOADING. Once a command
//!   gets such an error, so do the client's later data commands, until its input is used up.

#[cfg(test)]
mod tests;

use crate::base::error_code::ErrorCode;
use crate::engine::base::error::CommandError;
use crate::engine::command::{CommandSpec, Handler, NodeCommand, SessionCommand};
use crate::net::ring::{Connection, Ring};
use crate::node::commands::is_replicated;
use crate::node::roles::net::client::verdict::{Halt, Refusal, Request, Verdict};
use crate::node::roles::net::client::waits::{Cause, Hold, Waits};
use crate::node::roles::net::client::{Client, Clients};
use crate::node::roles::net::env::Env;
use crate::node::shared::session::{changes_users, is_keyword};
use crate::node::shared::status::state::NO_LEADER;

use super::admission;

#[derive(Default)]
pub(crate) struct Outage {
    /// The clients that have a [`Client::refusal`].
    refused: Vec<Connection>,
}

impl Outage {
    /// Whether commands must pass [`check`].
    #[inline]
    pub(crate) fn is_active(&self, env: &Env) -> bool {
        env.leaderless_ms.is_some() | env.may_miss_users() | !self.refused.is_empty()
    }

    /// Extends an error to the rest of the client's input, if the error invites a retry.
    pub(crate) fn on_refused(&mut self, client: &mut Client, error: &str) {
        if ErrorCode::of(error).invites_retry() {
            self.extend(client, error);
        }
    }

    fn extend(&mut self, client: &mut Client, error: &str) {
        if client.refusal.is_none() {
            client.refusal = Some(error.into());
            self.refused.push(client.connection);
        }
    }

    /// Refuses the rest of the client's input. A held write then waits only for earlier replies.
    pub(crate) fn refuse(&mut self, client: &mut Client, waits: &mut Waits, env: &Env) {
        self.extend(client, env.leader_error(NO_LEADER));
        if *client.hold() == Hold::Queued(Cause::NoLeader) {
            waits.unpark(client, env);
            client.await_replies();
        }
    }

    /// Serves the refused clients again whose input is used up. This must run before the ring sends
    /// their last error, or their next attempt could be taken for more of the same input.
    #[inline]
    pub(crate) fn end_refusals(&mut self, ring: &Ring, clients: &mut Clients) {
        self.refused.retain(|&connection| {
            let Some(client) = clients.get_mut(connection) else { return false };
            let has_input = client.input_bytes() > 0 || ring.has_unread(connection);
            client.refusal.take_if(|_| !has_input).is_none()
        });
    }
}

/// Decides on an admitted command.
#[cold]
pub(super) fn check(client: &Client, request: Request<'_>, env: &Env) -> Verdict {
    let Request { spec, argv, .. } = request;
    let is_exec = matches!(spec.handler, Handler::Session(SessionCommand::Exec));
    let session = &client.session;
    let executed = session.transaction.as_deref().filter(|it| is_exec && !it.aborted);
    let is_proposed =
        session.transaction.is_none() && is_proposed_by_node(spec, argv) && env.is_serving();
    if executed.is_none() && !is_proposed && !admission::needs_cluster(spec, argv) {
        return Ok(());
    }
    if let Some(text) = &client.refusal {
        return refusal(text);
    }
    let is_logged = match (executed, spec.handler) {
        (Some(queued), _) => queued.writes || queued.changes_users || session.watches,
        _ if session.transaction.is_some() => false,
        (_, Handler::Node(NodeCommand::Delmatch | NodeCommand::Migrate))
        | (_, Handler::Session(SessionCommand::Watch)) => true,
        _ => is_proposed || spec.changes(argv) || spec.may_block(argv),
    };
    let is_unconfirmed =
        session.active_at_ms >= env.current_until_ms && !session.is_node && env.is_serving();
    match is_logged {
        true if env.leaderless_ms.is_some() => Err(Cause::NoLeader.into()),
        true if is_unconfirmed && env.now.monotonic_ms >= env.holds_until_ms => refusal(NO_LEADER),
        true if is_unconfirmed => Err(Cause::Users.into()),
        _ => Ok(()),
    }
}

fn refusal(text: &str) -> Verdict {
    Err(Halt::Refuse(Refusal::Isolated(CommandError::Text(text.to_owned().into()))))
}

/// Whether the node answers the command by proposing another one.
fn is_proposed_by_node(spec: &CommandSpec, argv: &[&[u8]]) -> bool {
    match (spec.handler, argv) {
        (Handler::Node(NodeCommand::Config), [_, action, pairs @ ..]) => {
            is_keyword(action, "SET") && pairs.iter().step_by(2).any(|it| is_replicated(it))
        }
        (Handler::Node(NodeCommand::Replicaof), _) => true,
        _ => changes_users(spec, argv),
    }
}
