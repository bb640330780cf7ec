//! Forwards administrative commands that only the leader can carry out, and relays its replies.

use std::sync::Arc;
use std::time::Duration;

use crate::base::limits::FORWARDED_ADMIN_MAX;
use crate::client::Reply;
use crate::config::Tunables;
use crate::node::host::tasks::{self, Queue};
use crate::node::shared::contact::refusal::NodeRefusal;
use crate::node::shared::contact::{Credentials, try_ask};
use crate::node::shared::mail::admin::{Admin, Answers};
use crate::node::shared::mail::{AdminCommand, FailoverTarget};
use crate::numbers::Millis;
use crate::raft::Raft;

/// Timeout for the leader's reply. It is longer than any transfer or membership change takes. The
/// TIMEOUT of a FAILOVER is added to it.
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// A command goes to the known leader, and follows one redirect.
const LEADERS_ASKED: usize = 2;

/// What a node replies to FAILOVER if it no longer leads.
const FAILOVER_AT_REPLICA: &str = "ERR FAILOVER is not valid when server is a replica.";

/// A command for the leader.
pub(super) struct Forwarded {
    /// The leader's client address.
    leader: String,
    command: Vec<String>,
    timeout: Duration,
}

impl Forwarded {
    /// `None` if this node must carry out the command itself.
    pub(crate) fn of(raft: &Raft, command: &AdminCommand) -> Option<Self> {
        let command = match command {
            AdminCommand::Remove { id } => {
                vec!["RAFT.NODE".to_owned(), "REMOVE".to_owned(), id.to_string()]
            }
            AdminCommand::Transfer { target } => {
                let target = target.map(|id| id.to_string());
                std::iter::once("RAFT.TRANSFER_LEADER".to_owned()).chain(target).collect()
            }
            AdminCommand::Failover { target, timeout_ms } => {
                return Self::failover(raft, target.as_ref(), *timeout_ms);
            }
            AdminCommand::AbortFailover => vec!["FAILOVER".to_owned(), "ABORT".to_owned()],
            _ => return None,
        };
        Self::to_leader(raft, command)
    }

    fn failover(
        raft: &Raft,
        target: Option<&FailoverTarget>,
        timeout_ms: Option<Millis>,
    ) -> Option<Self> {
        let mut forwarded = Self::to_leader(raft, vec!["FAILOVER".to_owned()])?;
        if let Some(FailoverTarget { host, port }) = target {
            forwarded.command.extend(["TO".to_owned(), host.clone(), port.to_string()]);
        }
        if let Some(timeout_ms) = timeout_ms {
            forwarded.command.extend(["TIMEOUT".to_owned(), timeout_ms.to_string()]);
            forwarded.timeout += Duration::from_millis(timeout_ms);
        }
        Some(forwarded)
    }

    /// `None` unless another member is known to lead.
    pub(crate) fn to_leader(raft: &Raft, command: Vec<String>) -> Option<Self> {
        let id = raft.leader_id().filter(|id| *id != raft.id())?;
        let leader = raft.configuration().member(id)?.client_address.clone();
        Some(Self { leader, command, timeout: REPLY_TIMEOUT })
    }

    async fn call(mut self, credentials: &Credentials) -> Option<Reply> {
        let command: Vec<&str> = self.command.iter().map(String::as_str).collect();
        let mut reply = None;
        for _ in 0..LEADERS_ASKED {
            reply = try_ask(&self.leader, credentials, self.timeout, &command).await;
            let Some(Reply::Error(text)) = &reply else { break };
            let NodeRefusal::Moved(leader) = NodeRefusal::parse(text) else { break };
            self.leader = leader;
        }
        reply
    }
}

#[derive(Default)]
pub(super) struct Forwarder {
    /// Every command in flight holds a clone, so the reference count is their number plus one.
    in_flight: Arc<()>,
}

impl Forwarder {
    /// Sends the command from a task, which also replies to the client.
    pub(crate) fn send(
        &self,
        admin: Admin,
        command: Forwarded,
        answers: &Answers,
        settings: &Tunables,
    ) {
        // Without a limit, two members that each believe the other to be the leader would forward a
        // command forever.
        if Arc::strong_count(&self.in_flight) > FORWARDED_ADMIN_MAX {
            return answers.error(admin, "ERR too many commands are waiting for the leader");
        }
        let (credentials, in_flight) = (Credentials::of(settings), Arc::clone(&self.in_flight));
        let net = answers.mailbox_of(admin);
        let forward = async move || {
            let result = command.call(&credentials).await;
            drop(in_flight);
            admin.answer(&net, |reply| match result {
                Some(Reply::Simple(_)) => reply.ok(),
                Some(Reply::Error(text)) if text == FAILOVER_AT_REPLICA => {
                    reply.error_text("ERR the leader has just changed; try again");
                }
                Some(Reply::Error(text)) => reply.error_text(&text),
                _ => reply.error_text("TIMEOUT no reply from leader"),
            });
        };
        if let Err(error) = tasks::submit(Queue::Control, forward) {
            log::error!("cannot forward a command to the leader: {error}");
            answers.error(admin, "ERR cannot forward the command to the leader");
        }
    }
}
