//! Proposes the steps of DELMATCH commands, one at a time for each client.
//!
//! Each step is admitted like a new command. CLIENT PAUSE therefore suspends a DELMATCH, and a
//! revoked permission, CLIENT KILL or a shutdown ends it with an error. The request timeout applies
//! to each step, not to the whole command.
//!
//! All steps of a remote session have the number of its DELMATCH. If this node fails, the entry
//! node finds the progress in the last step's receipt, and has another host continue from there. A
//! node that stops serving replies with the progress itself.

use std::collections::VecDeque;

use crate::engine::command::spec;
use crate::net::ring::Connection;
use crate::node::commands::Wait;
use crate::node::roles::net::client::waits::Hold;
use crate::node::roles::net::client::{Client, Clients, Closing};
use crate::node::roles::net::env::Env;
use crate::node::roles::net::features::drain::Drain;
use crate::node::roles::net::features::users::Users;
use crate::node::roles::net::gate::admission;
use crate::node::roles::net::gate::pause::ClientPause;
use crate::node::roles::net::pass::Pass;
use crate::node::roles::net::pass::proposals::command_id;
use crate::node::shared::mail::Source;

/// The maximum number of steps in flight per net role. Further commands take turns, so that the
/// delay for other clients does not grow with their number.
const STEPS_IN_FLIGHT_MAX: usize = 4;

const SHUTTING_DOWN: &str = "ERR this node is shutting down; run DELMATCH again on another node";
const CLOSING: &str = "ERR this connection is being closed";

/// The clients that are in a DELMATCH. Some may have disconnected.
#[derive(Default)]
pub(crate) struct PatternDeletes {
    /// Those whose next step has yet to be proposed, in the order of their turns.
    waiting: VecDeque<Connection>,
    in_flight: Vec<Connection>,
}

impl PatternDeletes {
    pub(crate) fn enqueue(&mut self, connection: Connection) {
        self.waiting.push_back(connection);
    }

    #[inline]
    pub(crate) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    pub(crate) fn forget_closed(&mut self, clients: &Clients) {
        self.in_flight.retain(|connection| clients.get(*connection).is_some());
    }

    /// Takes the next client whose turn has come. On a stopping node, that is each of them.
    pub(crate) fn next_turn(&mut self, drain: &Drain, pause: &ClientPause) -> Option<Connection> {
        let has_room = !pause.is_active() && self.in_flight.len() < STEPS_IN_FLIGHT_MAX;
        self.waiting.pop_front_if(|_| has_room || drain.is_stopping())
    }

    /// Returns the reply to DELMATCH if its next step is refused.
    pub(crate) fn propose_step(
        &mut self,
        client: &mut Client,
        drain: &Drain,
        users: &Users,
        pass: &mut Pass,
        env: &Env,
    ) -> Option<Vec<u8>> {
        if let Some((number, progress)) = client.numbering.as_mut().and_then(|it| it.resumed.take())
            && number == client.requests
            && let Some(Wait::Delmatch(delete)) = client.suspended_mut()
        {
            delete.progress = progress;
        }
        let Hold::Suspended(Wait::Delmatch(delete)) = client.hold() else { return None };
        let is_numbered = client.numbering.is_some();
        if is_numbered && (drain.is_stopping() || !env.is_serving()) {
            return Some(delete.progress.encode());
        }
        if drain.is_stopping() {
            return Some(delete.failure(SHUTTING_DOWN));
        }
        if client.closing == Closing::AfterReplies {
            return Some(delete.failure(CLOSING));
        }
        let (session, argv) = (&client.session, delete.argv());
        let spec = spec(command_id(argv[0]));
        if let Some(refusal) = admission::refusal(session, spec, &argv, users, env) {
            return Some(delete.failure(&refusal.to_string()));
        }
        let arguments = delete.next_step(is_numbered);
        let arguments: Vec<&[u8]> = arguments.iter().map(Vec::as_slice).collect();
        pass.writes.push(command_id(b"raft.delmatch"), session.database, &arguments);
        pass.number_step(client);
        pass.assign_untracked(client, Source::Entry);
        // The time that the command takes does not count towards the idle timeout.
        client.session.active_at_ms = env.now.monotonic_ms;
        self.in_flight.push(client.connection);
        None
    }

    /// Ends a client's step. Returns the clients to which its reply applies.
    pub(crate) fn end_step(
        &mut self,
        connection: Connection,
        reply: &[u8],
    ) -> VecDeque<Connection> {
        self.in_flight.retain(|other| *other != connection);
        let mut affected = VecDeque::from([connection]);
        if reply.starts_with(b"-TIMEOUT") || reply.starts_with(b"-CLUSTERDOWN") {
            // Otherwise the waiting commands would time out one after another.
            affected.append(&mut self.waiting);
        }
        affected
    }

    /// Takes the reply to a step. Returns the reply to DELMATCH if no further step follows.
    pub(crate) fn advance(&mut self, client: &mut Client, reply: &[u8]) -> Option<Vec<u8>> {
        let is_numbered = client.numbering.is_some();
        let Wait::Delmatch(delete) = client.suspended_mut()? else { return None };
        let last = delete.advance(reply, is_numbered);
        if last.is_none() {
            self.enqueue(client.connection);
        }
        last
    }
}
