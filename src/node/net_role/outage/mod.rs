//! Keeps the retries of client libraries from repeating writes while the node cannot serve.
//!
//! - **Holds.** While no leader takes proposals, a write stays in its client's input, so it is
//!   dropped with the connection if the client times out. It is refused after `no-leader-timeout`.
//! - **Refusals.** Libraries resend a whole pipeline after CLUSTERDOWN or LOADING. Once a command
//!   gets such an error, so do the client's later data commands, until its input is used up.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;

use crate::engine::base::error::CommandError;
use crate::engine::command::{
    CommandId, CommandSpec, Handler, NodeCommand, SessionCommand, stat_slot,
};
use crate::net::ring::{Connection, Ring};
use crate::node::runtime::long_script::Stall;
use crate::node::runtime::state::NO_LEADER;
use crate::numbers::Millis;

use super::clients::{Client, Clients, Hold};
use super::dispatch::Dispatched;
use super::{NetRole, admission, proposals};

/// The codes of the errors that mean: this did not run, send it again.
const RETRY_CODES: [&str; 3] = ["CLUSTERDOWN ", "LOADING ", "NOCLUSTER "];

#[derive(Default)]
pub(super) struct Outage {
    /// While no leader takes proposals: the time on Raft's clock for request timeouts.
    clock_ms: Option<Millis>,
    /// The held clients in order of arrival, each with that time.
    held: VecDeque<(Connection, Millis)>,
    /// The clients that have a [`Client::refusal`].
    refused: Vec<Connection>,
}

impl Outage {
    /// Whether commands must pass [`NetRole::hold_or_refuse`].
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
    pub fn refuse(&mut self, client: &mut Client) {
        self.on_refused(client, NO_LEADER);
        if client.hold == Hold::NoLeader {
            self.remove(client.connection);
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

    pub fn remove(&mut self, connection: Connection) {
        self.held.retain(|(other, _)| *other != connection);
    }
}

impl NetRole {
    /// Decides on an admitted command. Returns `None` if it may run.
    #[cold]
    pub(super) fn hold_or_refuse(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        (id, spec): (CommandId, &'static CommandSpec),
        argv: &[&[u8]],
    ) -> Option<Dispatched> {
        let is_exec = matches!(spec.handler, Handler::Session(SessionCommand::Exec));
        let session = &mut client.session;
        let executed = session.transaction.as_deref().filter(|it| is_exec && !it.aborted);
        if executed.is_none() && !admission::needs_cluster(spec, argv) {
            return None;
        }
        if let Some(text) = &client.refusal {
            self.stats.counts().reject(stat_slot(id, argv.get(1)), text);
            let error = CommandError::Text(text.to_string().into());
            if is_exec {
                session.transaction = None;
                proposals::unwatch(session, &mut self.pass, &self.env);
            }
            client.abort_transaction();
            self.reply(ring, client, |reply| reply.error(&error));
            return Some(Dispatched::Done);
        }
        let is_logged = match (executed, spec.handler) {
            (Some(queued), _) => queued.writes || session.watches,
            _ if session.transaction.is_some() => false,
            (_, Handler::Node(NodeCommand::Delmatch | NodeCommand::Migrate))
            | (_, Handler::Session(SessionCommand::Watch)) => true,
            _ => spec.changes(argv) || spec.may_block(argv),
        };
        let now_ms = self.outage.clock_ms.filter(|_| is_logged)?;
        client.hold = Hold::NoLeader;
        self.outage.held.push_back((client.connection, now_ms));
        Some(Dispatched::NotYet)
    }

    /// Resumes the held clients if there is a leader, and otherwise refuses the overdue ones.
    #[cold]
    pub(super) fn on_leaderless(&mut self, ring: &mut Ring, clock_ms: Option<Millis>) {
        // A stopping node leaves all timeouts to the raft role, which shortens them.
        self.outage.clock_ms = clock_ms.filter(|_| !self.drain.is_stopping());
        // Raft's clock stands still while the leader is busy. Resumed clients get BUSY then.
        let is_stalled = self.env.shared.long_script.is_stalled(Stall::Leader);
        let Some(now_ms) = self.outage.clock_ms.filter(|_| !is_stalled) else {
            for (connection, _) in std::mem::take(&mut self.outage.held) {
                self.release(ring, connection, &Hold::NoLeader);
            }
            return;
        };
        let timeout_ms = self.env.settings.no_leader_timeout.as_millis() as Millis;
        while let Some((connection, _)) =
            self.outage.held.pop_front_if(|(_, since_ms)| now_ms >= *since_ms + timeout_ms)
        {
            let Some(mut client) = self.clients.take(connection) else { continue };
            client.hold = Hold::Barrier;
            self.refuse_input(ring, &mut client);
            self.clients.put_back(client);
        }
    }

    /// Refuses the rest of the client's input for lack of a leader.
    pub(super) fn refuse_input(&mut self, ring: &mut Ring, client: &mut Client) {
        self.outage.refuse(client);
        if client.hold == Hold::Barrier && client.outstanding == 0 {
            client.hold = Hold::None;
            self.resume(ring, client);
        }
    }
}
