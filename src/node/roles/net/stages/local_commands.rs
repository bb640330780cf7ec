//! Runs the [commands that the node answers itself](crate::node::commands).
//!
//! Such a command replies at once, or suspends its client until another role has responded.

use crate::engine::base::error::CommandError;
use crate::engine::base::reply::Reply;
use crate::engine::command::{NodeCommand, lookup, spec, stat_slot};
use crate::engine::script::NOT_BUSY;
use crate::net::ring::{Connection, Ring};
use crate::node::commands::{self, Outcome, Wait};
use crate::node::memory::with_bounded_reply;
use crate::node::report::info::NodeView;
use crate::node::roles::net::NetRole;
use crate::node::roles::net::client::Client;
use crate::node::roles::net::client::verdict::Request;
use crate::node::roles::net::client::waits::{Hold, Reason};
use crate::node::roles::net::features::{
    access, migrate_command, pubsub, replicas, sentinel, surveys,
};
use crate::node::roles::net::pass::proposals;
use crate::node::roles::net::upstream::protocol;
use crate::node::shared::mail::node_message::SurveyId;
use crate::node::shared::mail::survey::Survey;
use crate::node::shared::mail::{Exchange, RaftRequest, ReportRequest};
use crate::node::shared::session::Session;

impl NetRole {
    pub(crate) fn run_local(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        Request { id, argv, .. }: Request<'_>,
        command: NodeCommand,
    ) {
        let call = self.stats.begin_call(id, argv);
        let mut reply = std::mem::take(&mut self.scratch.reply);
        reply.buffer.clear();
        reply.protocol = client.session.protocol;
        let view = self.users.view(&self.env);
        let outcome = with_bounded_reply(&mut reply, 0, |reply| {
            commands::run(command, argv, &mut client.session, &view, reply)
        });
        if command == NodeCommand::Config {
            // New slow log settings already apply to the command that changes them.
            self.refresh_settings();
        }
        self.stats.end_call(&call, &client.session, argv, &reply.buffer, &self.env);
        if command == NodeCommand::Monitor {
            self.refresh_monitor_and_pause();
        }
        pubsub::confirm_changes(client, client.session.protocol, &mut self.pass, &self.env);
        self.report_tracking(ring, client);
        replicas::report_ack(client, &self.env);
        match outcome {
            // Subscription confirmations are push messages, so CLIENT REPLY does not apply.
            Outcome::Replied
                if commands::is_subscription(command) && client.session.replies.are_dropped() =>
            {
                client.push(ring, &reply.buffer);
                self.buffers.check_output(ring, client, &self.env);
            }
            Outcome::Replied => self.write(ring, client, &reply.buffer),
            Outcome::ReplyAndClose => {
                self.write(ring, client, &reply.buffer);
                client.close_after_replies(ring);
            }
            Outcome::Wait(wait) => self.suspend(client, wait),
            Outcome::ThroughLog(argv) => self.propose_instead(client, &argv),
            // SHUTDOWN raises the stop signal, so that there is only one shutdown path.
            Outcome::Shutdown => match crate::node::host::signals::request_stop() {
                Ok(()) => client.suspend(Wait::Stop),
                Err(error) => {
                    log::error!("SHUTDOWN failed: cannot raise the stop signal: {error}");
                    reply.error_text("ERR Errors trying to SHUTDOWN. Check logs.");
                    self.write(ring, client, &reply.buffer);
                }
            },
        }
        self.scratch.reply = reply;
    }

    /// Runs a command that arrived on the discovery port.
    pub(crate) fn run_discovery(&mut self, ring: &mut Ring, client: &mut Client, argv: &[&[u8]]) {
        if self.http_guard.close_if_http(ring, client, argv[0], &self.env) {
            return;
        }
        let mut reply = Reply::new(client.session.protocol);
        let view = self.env.view(self.users.for_listener(client.session.face));
        let outcome = sentinel::run(argv, &mut client.session, &view, &mut reply);
        self.write(ring, client, &reply.buffer);
        match outcome {
            // No command on this port goes through the log.
            Outcome::Replied | Outcome::ThroughLog(_) => {}
            Outcome::ReplyAndClose | Outcome::Shutdown => client.close_after_replies(ring),
            Outcome::Wait(wait) => self.suspend(client, wait),
        }
    }

    /// Proposes an engine command in place of the client's own. The client gets its reply.
    pub(super) fn propose_instead(&mut self, client: &mut Client, argv: &[Vec<u8>]) {
        let id = proposals::command_id(&argv[0]);
        let argv: Vec<&[u8]> = argv.iter().map(Vec::as_slice).collect();
        let request = Request { id, spec: spec(id), argv: &argv, bytes: 0 };
        if argv[0] == b"raft.acl" {
            return self.submit_user_change(client, request);
        }
        self.pass.add_command(client, request, &self.env);
        client.await_replies();
    }

    /// The client waits for the engine's reply, and then for the confirmation of the other nodes.
    /// Precondition: its earlier commands are answered.
    #[inline(never)]
    pub(super) fn submit_user_change(&mut self, client: &mut Client, request: Request<'_>) {
        self.pass.add_command(client, request, &self.env);
        client.suspend(Wait::UserChange);
    }

    #[cold]
    pub(super) fn on_user_change(&mut self, ring: &mut Ring, connection: Connection, reply: &[u8]) {
        let Some(client) = self.clients.get_mut(connection) else { return };
        // One confirmation at its end covers a whole transaction.
        if reply.starts_with(b"-") || client.exec.is_some() {
            return self.answer(ring, connection, reply);
        }
        self.confirmations.start(client, reply.to_vec(), &self.env);
    }

    /// Answers the changes whose wait is over. Returns whether there were any.
    pub(crate) fn finish_confirmations(&mut self, ring: &mut Ring) -> bool {
        let Self { confirmations, surveys, clients, pass, env, .. } = self;
        let over = confirmations.advance(surveys, clients, pass, env);
        let has_worked = !over.is_empty();
        for (connection, outcome) in over {
            let reply = outcome.unwrap_or_else(|error| {
                let exec = self.clients.get_mut(connection).and_then(|it| it.exec.as_mut());
                exec.into_iter().for_each(|exec| exec.discard_reply());
                let mut reply = Reply::default();
                reply.error_text(&error);
                reply.buffer
            });
            self.answer(ring, connection, &reply);
        }
        has_worked
    }

    /// Replies to SCRIPT KILL or FUNCTION KILL.
    #[cold]
    pub(super) fn answer_kill(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        request: Request<'_>,
        has_killed: bool,
    ) {
        if has_killed {
            return self.reply(ring, client, Reply::ok);
        }
        let (counts, slot) = (self.stats.counts(), stat_slot(request.id, request.argv.get(1)));
        counts.call(slot, true);
        counts.fail(slot, &NOT_BUSY.to_string());
        self.reply(ring, client, |reply| reply.error(&NOT_BUSY));
    }

    /// Sends the request that `wait` describes, and holds the client until it is answered.
    pub(crate) fn suspend(&mut self, client: &mut Client, wait: Wait) {
        let Self { env, pass, surveys, deletes, .. } = self;
        let handle = env.handle(client.connection);
        match &wait {
            Wait::Admin(command) => env.mailboxes.raft.send(RaftRequest::Admin {
                client: handle,
                protocol: client.session.protocol,
                command: command.clone(),
            }),
            Wait::Report(kind) => {
                if kind.shows_commands() {
                    env.shared.full_reports.add(handle);
                }
                env.mailboxes.raft.send(RaftRequest::Report(ReportRequest { client: handle }));
            }
            Wait::Survey(survey, scope) => surveys.start(client.connection, survey, *scope, env),
            Wait::Redirect(redirect) => {
                let id = redirect.id.unsigned_abs();
                surveys.start(client.connection, &Survey::Find { id }, redirect.scope, env);
            }
            Wait::Migrate(migration) => migrate_command::read_keys(client, migration, pass),
            Wait::Delmatch(_) => deletes.enqueue(client.connection),
            Wait::Hotkeys => {
                env.mailboxes.raft.send(RaftRequest::Hotkeys(handle, client.session.protocol));
            }
            Wait::Pubsub(question) => pubsub::query(client, question, pass, env),
            Wait::ClusterPubsub(arguments) => pubsub::query_cluster(client, arguments, pass),
            Wait::Sync(request) if replicas::takes_local_state(request) => {
                return replicas::start(client, request.clone(), env);
            }
            Wait::Sync(request) => replicas::catch_up(client, request, pass, env),
            Wait::UserChange | Wait::Confirmation | Wait::Stop => {
                unreachable!("invariant: no local command returns this wait")
            }
        }
        client.suspend(wait);
    }

    /// Writes the reply that a suspended client waits for, and resumes the client.
    pub(crate) fn answer(&mut self, ring: &mut Ring, connection: Connection, reply: &[u8]) {
        let Some(mut client) = self.clients.take(connection) else { return };
        debug_assert!(matches!(client.hold(), Hold::Suspended(_)));
        client.end_hold();
        // CLIENT TRACKING with REDIRECT takes effect only now.
        self.report_tracking(ring, &mut client);
        match &mut client.exec {
            Some(exec) => {
                exec.append(reply);
                self.continue_exec(ring, &mut client);
            }
            None => self.write(ring, &mut client, reply),
        }
        self.resume(ring, &mut client);
        self.clients.put_back(client);
    }

    /// Builds the reply for a suspended client, and [answers](Self::answer) it.
    pub(crate) fn finish_wait(
        &mut self,
        ring: &mut Ring,
        connection: Connection,
        build: impl FnOnce(&Wait, &mut Session, &NodeView<'_>, &mut Reply),
    ) {
        let Some(client) = self.clients.get_mut(connection) else { return };
        let mut reply = Reply::new(client.session.protocol);
        if let Hold::Suspended(wait) = client.waiting.get() {
            build(wait, &mut client.session, &self.users.view(&self.env), &mut reply);
        }
        self.answer(ring, connection, &reply.buffer);
    }

    /// Responds to a survey by a net role of this node.
    pub(crate) fn on_survey(&mut self, ring: &mut Ring, id: SurveyId, survey: &Survey) {
        let response = surveys::run(ring, survey, &mut self.clients, &self.env);
        self.refresh_monitor_and_pause();
        self.env.net(id.net).send(Exchange::Surveyed(id, Box::new(response)));
    }

    /// Answers the commands whose surveys are over. Returns whether there were any.
    pub(crate) fn finish_surveys(&mut self, ring: &mut Ring) -> bool {
        let over = self.surveys.advance(&mut self.pass, &self.env);
        for done in &over {
            if *done.survey == Survey::Monitor {
                self.monitor.begin_renewals(&self.env);
            }
            self.finish_wait(ring, done.connection, |wait, session, view, reply| match wait {
                Wait::Redirect(redirect) => {
                    commands::finish_redirect(redirect, &done.findings, session, reply);
                }
                _ => commands::finish_survey(&done.survey, &done.findings, session, view, reply),
            });
            self.refresh_monitor_and_pause();
        }
        !over.is_empty()
    }

    /// Adds the DELMATCH steps whose turn has come to the pass.
    #[cold]
    pub(crate) fn propose_delete_steps(&mut self, ring: &mut Ring) {
        self.deletes.forget_closed(&self.clients);
        while let Some(connection) = self.deletes.next_turn(&self.drain, &self.gate.pause) {
            let Self { deletes, clients, drain, users, pass, env, .. } = self;
            let Some(client) = clients.get_mut(connection) else { continue };
            if let Some(reply) = deletes.propose_step(client, drain, users, pass, env) {
                self.answer(ring, connection, &reply);
            }
        }
    }

    #[cold]
    pub(crate) fn on_delete_step(&mut self, ring: &mut Ring, connection: Connection, reply: &[u8]) {
        for connection in self.deletes.end_step(connection, reply) {
            let Some(client) = self.clients.get_mut(connection) else { continue };
            if let Some(reply) = self.deletes.advance(client, reply) {
                self.answer(ring, connection, &reply);
            }
        }
    }
}

/// Names that are not simply a row of the command table.
impl NetRole {
    /// Dispatches a command on a node that is configured with `rename-command`.
    #[inline(never)]
    pub(super) fn dispatch_renamed(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        argv: &[&[u8]],
        bytes: usize,
    ) -> Result<(), Reason> {
        let found = match client.remote {
            // The entry node has replaced the name.
            Some(_) => lookup(argv[0]).map(spec),
            None => self.env.settings.renames.find(argv[0]),
        };
        let Some(spec) = found else {
            if lookup(argv[0]).is_none() {
                return self.dispatch_unknown(ring, client, argv, bytes);
            }
            self.reject(ring, client, &commands::unknown_command(argv));
            return Ok(());
        };
        let session = &mut client.session;
        session.script_user =
            spec.runs_script().then(|| access::script_user(session, &self.env)).flatten();
        if let Some(transaction) = &mut session.transaction {
            transaction.script_user.clone_from(&session.script_user);
        }
        let name = spec.name.as_bytes();
        let renamed = (!name.eq_ignore_ascii_case(argv[0])).then(|| [&[name], &argv[1..]].concat());
        self.serve(ring, client, renamed.as_deref().unwrap_or(argv), bytes)
    }

    /// Handles a name that is not in the command table. `RAFT command` asks for a guarantee that
    /// every command already has, so it simply runs `command`. Any other name is an error.
    #[cold]
    pub(super) fn dispatch_unknown(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        argv: &[&[u8]],
        bytes: usize,
    ) -> Result<(), Reason> {
        if self.http_guard.close_if_http(ring, client, argv[0], &self.env) {
            return Ok(());
        }
        if argv[0] == protocol::COMMAND {
            return self.run_forwarding_command(ring, client, &argv[1..]);
        }
        let is_raft = |name: &[u8]| name.eq_ignore_ascii_case(b"raft");
        let text = match argv {
            [name, command, ..] if is_raft(name) && !is_raft(command) => {
                return self.dispatch(ring, client, &argv[1..], bytes);
            }
            [name] if is_raft(name) => CommandError::Arity("raft".into()).to_string(),
            _ => commands::unknown_command(argv),
        };
        self.reject(ring, client, &text);
        Ok(())
    }

    /// Like [`Self::refuse`], for a request that is not known to be in the command table.
    pub(super) fn reject(&mut self, ring: &mut Ring, client: &mut Client, text: &str) {
        self.stats.counts().error(text);
        client.abort_transaction();
        self.reply(ring, client, |reply| reply.error_text(text));
    }
}
