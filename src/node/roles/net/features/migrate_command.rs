//! MIGRATE, in three stages: the engine reads the keys, a thread sends them to the target, and a
//! log entry deletes those that have not changed in the meantime.

use crate::base::limits::MIGRATIONS_MAX;
use crate::engine::base::reply::Reply;
use crate::engine::command::batch::Sender;
use crate::node::commands::Wait;
use crate::node::redis::export::migrate::{self, Migration, Stage};
use crate::node::roles::net::client::Client;
use crate::node::roles::net::env::Env;
use crate::node::roles::net::pass::Pass;
use crate::node::roles::net::pass::proposals::command_id;
use crate::node::shared::mail::Source;
use crate::node::shared::mail::payloads::transfer::Sent;

const KEYS_CHANGED: &str = "ERR keys have changed or gone while they were sent: the modified keys \
                            were kept here, and the target has the old values";

#[derive(Default)]
pub(crate) struct MigrateCommands {
    /// The number of threads that are sending keys.
    senders: usize,
}

/// Starts the first stage: reads the keys like any other read, without touching them.
pub(crate) fn read_keys(client: &mut Client, migration: &Migration, pass: &mut Pass) {
    let keys: Vec<&[u8]> = migration.keys.iter().map(Vec::as_slice).collect();
    let sender = Sender { hides_usage: true, user: None };
    pass.pending.reads.push_of(sender, command_id(b"raft.dump"), client.session.database, &keys);
    pass.assign_untracked(client, Source::Reads);
}

impl MigrateCommands {
    /// Handles the engine's reply in the first or last stage. Returns the reply to MIGRATE if it
    /// has finished.
    pub(crate) fn on_reply(
        &mut self,
        client: &mut Client,
        reply: &[u8],
        env: &Env,
    ) -> Option<Vec<u8>> {
        let (connection, protocol) = (client.connection, client.session.protocol);
        let Wait::Migrate(migration) = client.suspended_mut()? else { return None };
        let mut answer = Reply::new(protocol);
        match (&migration.stage, reply) {
            (Stage::Releasing { failure: Some(text) }, [b':', ..]) => answer.error_text(text),
            (Stage::Releasing { .. }, b":0\r\n") => answer.ok(),
            (Stage::Releasing { .. }, [b':', ..]) => answer.error_text(KEYS_CHANGED),
            (Stage::Reading, [b'*', ..]) => {
                let values = migrate::dumped(reply);
                if values.is_empty() {
                    answer.simple("NOKEY");
                } else if self.senders == MIGRATIONS_MAX {
                    answer.error_text("ERR too many MIGRATE commands in progress; try again later");
                } else {
                    let (mut target, replaces) = (migration.target.clone(), migration.replaces);
                    target.credentials.locks = env.settings.locks.clone();
                    let net = env.net(env.stream).clone();
                    match migrate::start(target, replaces, values, connection, net) {
                        Ok(()) => {
                            self.senders += 1;
                            migration.stage = Stage::Sending;
                            return None;
                        }
                        Err(error) => {
                            log::error!("cannot start a thread for MIGRATE: {error}");
                            answer.error_text("ERR cannot start a thread for MIGRATE");
                        }
                    }
                }
            }
            // The command failed, or its outcome is unknown.
            _ => answer.buffer.extend_from_slice(reply),
        }
        Some(answer.buffer)
    }

    /// Handles the end of the second stage. Returns the reply to MIGRATE if it has finished. If the
    /// client has disconnected, its keys are not deleted.
    pub(crate) fn on_sent(
        &mut self,
        client: Option<&mut Client>,
        sent: Sent,
        pass: &mut Pass,
    ) -> Option<Vec<u8>> {
        self.senders -= 1;
        let client = client?;
        let Wait::Migrate(migration) = client.suspended_mut()? else { return None };
        let failure = sent.failure.map(|failure| failure.to_string());
        if migration.copies || sent.taken.is_empty() {
            let mut reply = Reply::new(client.session.protocol);
            match failure {
                None => reply.ok(),
                Some(text) => reply.error_text(&text),
            }
            return Some(reply.buffer);
        }
        migration.stage = Stage::Releasing { failure };
        let arguments: Vec<&[u8]> =
            sent.taken.iter().flat_map(|(key, version)| [&key[..], version]).collect();
        pass.writes.push(command_id(b"raft.release"), client.session.database, &arguments);
        pass.assign_untracked(client, Source::Entry);
        None
    }
}
