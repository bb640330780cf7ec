//! Whether a command may be run or queued.

use std::sync::atomic::Ordering::Relaxed;

use crate::engine::command::{
    CommandId, CommandSpec, Flags, Handler, NodeCommand, SessionCommand, stat_slot,
};
use crate::engine::error::CommandError;
use crate::level::Level;
use crate::net::ring::Ring;

use super::{Client, NetRole};
use crate::node::commands;
use crate::node::session::Transaction;

/// Clients look for Redis's code `OOM`.
const SHORT_OF_MEMORY: &str =
    "OOM command not allowed when this node has no memory left ('mem_limit' in INFO memory).";

impl NetRole {
    /// Checks a command before it is run or queued.
    pub(super) fn admit(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        (id, spec): (CommandId, &'static CommandSpec),
        words: &[&[u8]],
    ) -> bool {
        let refusal = self.refusal(client, spec, words).or_else(|| {
            let is_queuing = client.session.transaction.is_some();
            is_queuing.then(|| Transaction::check(spec, &words[1..]).err()).flatten()
        });
        let refusal = match refusal {
            Some(refusal) => refusal,
            None if !self.shared.long_script.is_busy() => return true,
            None => match self.shared.long_script.answer(spec, words) {
                None => return true,
                Some(Err(refusal)) => refusal,
                Some(Ok(())) => {
                    self.reply(ring, client, |reply| reply.ok());
                    return false;
                }
            },
        };
        if matches!(spec.handler, Handler::Node(NodeCommand::Config)) {
            commands::note_config(words, &mut client.session);
        }
        self.counts().reject(stat_slot(id, words.get(1)), &refusal.to_string());
        if matches!(spec.handler, Handler::Session(SessionCommand::Exec)) {
            client.session.transaction = None;
            let reason = refusal.to_string();
            let reason = reason.strip_prefix("ERR ").unwrap_or(&reason);
            let text = format!("EXECABORT Transaction discarded because of: {reason}");
            self.reply(ring, client, |reply| reply.error_text(&text));
            self.forget_watches(client);
        } else {
            abort(client);
            self.reply(ring, client, |reply| reply.error(&refusal));
        }
        false
    }

    /// The error that refuses the command, if any.
    pub(super) fn refusal(
        &self,
        client: &Client,
        spec: &'static CommandSpec,
        words: &[&[u8]],
    ) -> Option<CommandError> {
        if !spec.accepts(words.len()) {
            return Some(CommandError::Arity(spec.name.into()));
        }
        if spec.level > Level::FIRST
            && let Some(refusal) =
                self.shared.level().refuse(spec.level, &format!("'{}'", spec.name))
        {
            return Some(CommandError::Text(refusal.into()));
        }
        if !client.session.authenticated && !spec.flags.contains(Flags::NO_AUTH) {
            return Some(CommandError::text("NOAUTH Authentication required."));
        }
        if client.session.is_restricted
            && let Some(denial) = self.denial(client, words)
        {
            return Some(denial);
        }
        if client.session.only_listens()
            && let Some(refusal) = commands::refusal_of_listener(spec, words)
        {
            return Some(refusal);
        }
        let on_data = Flags::READONLY.union(Flags::WRITE).union(Flags::MAY_REPLICATE);
        if client.session.monitors && spec.flags.intersects(on_data) {
            return Some(CommandError::text("ERR Replica can't interact with the keyspace"));
        }
        if spec.is_write() && self.shared.importing.refuses_writes() {
            return Some(CommandError::ReadOnly);
        }
        if spec.flags.contains(Flags::DENYOOM) && self.shared.raft.is_short_of_memory.load(Relaxed)
        {
            return Some(CommandError::text(SHORT_OF_MEMORY));
        }
        self.refusal_by_handler(client, spec, words)
    }

    /// The refusals that concern only some kinds of commands.
    #[inline]
    fn refusal_by_handler(
        &self,
        client: &Client,
        spec: &'static CommandSpec,
        words: &[&[u8]],
    ) -> Option<CommandError> {
        match spec.handler {
            Handler::Engine(_)
            | Handler::Node(NodeCommand::Migrate)
            | Handler::Session(SessionCommand::Watch) => {
                self.shared.state().refusal().map(CommandError::text)
            }
            // A node without a cluster receives no messages.
            Handler::Node(command) if commands::is_subscription(command) => {
                self.shared.state().refusal().map(CommandError::text)
            }
            Handler::Node(NodeCommand::Replicaof) if commands::is_sentinel(&client.session) => {
                Some(CommandError::text("ERR a Sentinel cannot make this cluster a replica"))
            }
            Handler::Node(NodeCommand::Debug)
                if let Some(refusal) =
                    commands::refusal_of_debug(&client.session, &self.view()) =>
            {
                Some(refusal)
            }
            Handler::Node(
                command @ (NodeCommand::Asking
                | NodeCommand::Cluster
                | NodeCommand::Readonly
                | NodeCommand::Readwrite),
            ) if let Some(refusal) =
                commands::refusal_of_cluster(command, words, &client.session, &self.view()) =>
            {
                Some(refusal)
            }
            Handler::Node(_) if spec.is_of_engine(words.get(1)) => {
                self.shared.state().refusal().map(CommandError::text)
            }
            Handler::Node(_) | Handler::Session(_) => None,
        }
    }
}

/// Marks the transaction as failed, because one of its commands was refused.
pub(super) fn abort(client: &mut Client) {
    if let Some(transaction) = &mut client.session.transaction {
        transaction.aborted = true;
    }
}
