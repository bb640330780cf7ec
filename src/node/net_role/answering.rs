//! Commands that the node answers itself, either at once or after another role has reported.

use crate::engine::command::{CommandId, NodeCommand};
use crate::net::ring::Ring;

use super::replies::end_if_done;
use super::{Block, Client, Ending, NetRole};
use crate::node::commands::{self, Outcome, Wait};
use crate::node::info::NodeView;
use crate::node::memory::with_bounded_reply;
use crate::node::runtime::mailbox::{ClientHandle, ReportRequest, Survey, ToRaft};

impl NetRole {
    /// Runs a command that does not need the engine.
    pub(super) fn run_here(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        (id, command): (CommandId, NodeCommand),
        words: &[&[u8]],
    ) {
        let call = self.begin_call(id, words);
        let mut reply = std::mem::take(&mut self.scratch);
        reply.buffer.clear();
        reply.protocol = client.session.protocol;
        let view = self.view();
        let outcome = with_bounded_reply(&mut reply, 0, |reply| {
            commands::run(command, words, &mut client.session, &view, reply)
        });
        if command == NodeCommand::Config {
            // A command that changes the logging settings is itself logged by the new ones.
            self.take_settings();
        }
        self.end_call(&call, id, &client.session, words, &reply.buffer);
        if matches!(command, NodeCommand::Client | NodeCommand::Monitor) {
            self.refresh_watch();
        }
        self.note_subscriptions(client);
        self.note_tracking(client);
        self.note_reached(client);
        match outcome {
            // Confirmations are messages, like those that follow them, and not replies.
            Outcome::Replied if commands::is_subscription(command) => {
                self.put(ring, client, &reply.buffer);
            }
            Outcome::Replied => self.write(ring, client, &reply.buffer),
            Outcome::ReplyAndClose => {
                self.write(ring, client, &reply.buffer);
                client.ending = Ending::Now;
                end_if_done(ring, client);
            }
            Outcome::Wait(wait) => self.suspend(ring, client, wait),
            Outcome::ThroughLog(words) => self.submit(ring, client, &words),
            // Through a signal, so that there is only one way to stop.
            Outcome::Shutdown => match crate::signals::request_stop() {
                Ok(()) => self.block(ring, client, Block::Suspended(Wait::Stop)),
                Err(error) => {
                    log::error!("cannot stop: {error}");
                    reply.error_text("ERR Errors trying to SHUTDOWN. Check logs.");
                    self.write(ring, client, &reply.buffer);
                }
            },
        }
        self.scratch = reply;
    }

    pub(super) fn view(&self) -> NodeView<'_> {
        NodeView {
            shared: &self.shared,
            settings: self.settings.shared(),
            users: &self.users.now,
            now_ms: self.now.monotonic_ms,
            unix_ms: self.now.unix_ms,
        }
    }

    pub(super) fn suspend(&mut self, ring: &mut Ring, client: &mut Client, wait: Wait) {
        let handle = ClientHandle { stream: self.stream, connection: client.connection };
        match &wait {
            Wait::Admin(command) => self.mailboxes.raft.send(ToRaft::Admin {
                client: handle,
                protocol: client.session.protocol,
                command: command.clone(),
            }),
            Wait::Report(_) => {
                self.mailboxes.raft.send(ToRaft::Report(ReportRequest { client: handle }))
            }
            Wait::Survey(survey) => self.start_survey(client.connection, survey),
            Wait::Redirect(redirecting) => {
                let id = redirecting.id.unsigned_abs();
                self.start_survey(client.connection, &Survey::Find { id });
            }
            Wait::Migrate(migration) => self.read_for_migration(client, migration),
            Wait::Pubsub(question) => self.ask_subscriptions(client, question),
            Wait::Sync(request) => self.catch_up_for(client, request),
            Wait::Stop => unreachable!("invariant: only SHUTDOWN waits for the end of the node"),
        }
        self.block(ring, client, Block::Suspended(wait));
    }

    pub(super) fn block(&mut self, ring: &mut Ring, client: &mut Client, block: Block) {
        client.block = block;
        ring.pause(client.connection);
    }
}
