//! Keeps the retries of client libraries from repeating writes while the node cannot serve.
//!
//! - **Holds.** While no leader takes proposals, a write stays in its client's input, so it is
//!   dropped with the connection if the client times out. It is refused after `no-leader-timeout`.
//! - **Refusals.** Libraries resend a whole pipeline after CLUSTERDOWN or LOADING. Once a command
//!   gets such an error, so do the client's later data commands, until its input is used up.

#[cfg(test)]
mod tests;

use crate::engine::command::{CommandSpec, Handler, NodeCommand, SessionCommand};
use crate::net::ring::{Connection, Ring};
use crate::node::runtime::state::NO_LEADER;
use crate::numbers::Millis;

use super::admission;
use super::clients::{Client, Clients, Hold};
use super::hold_queues::{Cause, HoldQueues};

/// The codes of the errors that mean: this did not run, send it again.
pub(super) const RETRY_CODES: [&str; 3] = ["CLUSTERDOWN ", "LOADING ", "NOCLUSTER "];

#[derive(Default)]
pub(super) struct Outage {
    /// While no leader takes proposals: the time on Raft's clock for request timeouts.
    pub clock_ms: Option<Millis>,
    /// The clients that have a [`Client::refusal`].
    refused: Vec<Connection>,
}

pub(super) enum Verdict {
    Run,
    /// From this time on Raft's clock.
    Hold(Millis),
    /// With this error.
    Refuse(String),
}

impl Outage {
    /// Whether commands must pass [`Self::judge`].
    #[inline]
    pub fn is_active(&self) -> bool {
        self.is_leaderless() | !self.refused.is_empty()
    }

    #[inline]
    pub fn is_leaderless(&self) -> bool {
        self.clock_ms.is_some()
    }

    /// Extends an error to the rest of the client's input, if the error invites a retry.
    pub fn on_refused(&mut self, client: &mut Client, error: &str) {
        if client.refusal.is_none() && RETRY_CODES.iter().any(|code| error.starts_with(code)) {
            client.refusal = Some(error.into());
            self.refused.push(client.connection);
        }
    }

    /// Refuses the rest of the client's input. A held write then waits only for earlier replies.
    pub fn refuse(&mut self, client: &mut Client, held: &mut HoldQueues) {
        self.on_refused(client, NO_LEADER);
        if client.hold == Hold::Queued(Cause::NoLeader) {
            held.remove(Cause::NoLeader, client.connection);
            client.hold = Hold::Barrier;
        }
    }

    /// Serves the refused clients again whose input is used up. This must run before the ring sends
    /// their last error, or their next attempt could be taken for more of the same input.
    #[inline]
    pub fn end_refusals(&mut self, ring: &Ring, clients: &mut Clients) {
        self.refused.retain(|&connection| {
            let Some(client) = clients.get_mut(connection) else { return false };
            let has_input = client.input_bytes() > 0 || ring.has_unread(connection);
            client.refusal.take_if(|_| !has_input).is_none()
        });
    }

    /// Decides on an admitted command.
    pub fn judge(&self, client: &Client, spec: &'static CommandSpec, argv: &[&[u8]]) -> Verdict {
        let is_exec = matches!(spec.handler, Handler::Session(SessionCommand::Exec));
        let session = &client.session;
        let executed = session.transaction.as_deref().filter(|it| is_exec && !it.aborted);
        if executed.is_none() && !admission::needs_cluster(spec, argv) {
            return Verdict::Run;
        }
        if let Some(text) = &client.refusal {
            return Verdict::Refuse(text.to_string());
        }
        let is_logged = match (executed, spec.handler) {
            (Some(queued), _) => queued.writes || session.watches,
            _ if session.transaction.is_some() => false,
            (_, Handler::Node(NodeCommand::Delmatch | NodeCommand::Migrate))
            | (_, Handler::Session(SessionCommand::Watch)) => true,
            _ => spec.changes(argv) || spec.may_block(argv),
        };
        self.clock_ms.filter(|_| is_logged).map_or(Verdict::Run, Verdict::Hold)
    }
}
