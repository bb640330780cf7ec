//! MULTI, EXEC, DISCARD, WATCH, UNWATCH and RESET.
//!
//! The queued engine commands enter the pass as one unit, either a write or a read, and run
//! atomically. Queued local commands (PING, SELECT, CLIENT) are not part of that unit. They run
//! here after the engine has replied, unless EXEC failed, and [`PendingExec`] merges the replies.
//!
//! # Life of a transaction
//! 1. After MULTI, each command is checked as far as possible without running it, and queued. If
//!    one is refused, EXEC refuses the whole transaction.
//! 2. WATCH goes through the log, so every node knows which sessions a write invalidates
//!    (`engine::keyspace::interest`).
//! 3. EXEC adds the queue to the pass as one unit, whose commands all see their entry's timestamp.
//!    If the session watches keys, every node runs the unit only if none has changed. A read-only
//!    transaction without WATCH is not logged; it runs at a read index.
//! 4. Watches end with EXEC, DISCARD, UNWATCH, RESET or a disconnect, which this role announces
//!    through the log, and when the client's member is removed.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::engine::base::error::CommandError;
use crate::engine::base::reply::Reply;
use crate::engine::command::batch::{Called, Caller};
use crate::engine::command::table::is_light;
use crate::engine::command::{CommandId, NodeCommand, SessionCommand, spec, stat_slot};
use crate::level::Feature;
use crate::net::ring::{Connection, Ring};
use crate::node::commands::{self, Outcome};
use crate::node::memory::with_bounded_reply;
use crate::node::roles::net::NetRole;
use crate::node::roles::net::client::pending_exec::PendingExec;
use crate::node::roles::net::client::verdict::{Refusal, Request};
use crate::node::roles::net::client::{Client, pipeline};
use crate::node::roles::net::features::{pubsub, tracking};
use crate::node::roles::net::memory::read_ahead;
use crate::node::roles::net::pass::proposals;
use crate::node::shared::mail::{Ended, HeldLocks, Source};
use crate::node::shared::session::{LocalWork, Session, Transaction};

impl NetRole {
    /// Whether the client's transaction starts by removing data, so that a full store tries it.
    #[cold]
    fn may_drain(&self, client: &Client, next: CommandId) -> bool {
        let first = client.session.transaction.iter().find_map(|it| it.commands.commands().next());
        self.env.shared.level().has(Feature::Draining)
            && spec(first.map_or(next, |it| it.id)).removes_data()
    }

    /// Adds a command to its client's open transaction.
    pub(super) fn queue(&mut self, ring: &mut Ring, client: &mut Client, request: Request<'_>) {
        let Request { id, argv, .. } = request;
        let Some(transaction) = &client.session.transaction else { return };
        let growth = transaction.commands.growth_bytes(argv);
        let admitted = self.admit_request(ring, client, growth);
        // The queue uses memory, so Redis rejects any command here, even a read. For a plain
        // client, the shard that runs the transaction decides.
        let is_full = self.env.shared.apply.denies_growth.load(Ordering::Acquire)
            && !client.is_plain()
            && !self.may_drain(client, id);
        let is_monitored =
            self.monitor.has_monitors() && client.is_plain() && request.spec.runs_script();
        // A client that was disconnected has no transaction.
        let Some(transaction) = &mut client.session.transaction else { return };
        transaction.is_monitored |= is_monitored;
        let queued = match is_full {
            true => Err(CommandError::OutOfMemory),
            false => admitted.and_then(|()| transaction.queue(id, argv)),
        };
        match queued {
            Ok(()) if transaction.bytes() > self.env.request_bytes_max() => {
                read_ahead::disconnect(ring, client, &self.env);
            }
            Ok(()) => self.reply(ring, client, |reply| reply.simple("QUEUED")),
            Err(error) => self.refuse(ring, client, request, Refusal::Isolated(error)),
        }
    }

    pub(crate) fn run_session_command(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        request: Request<'_>,
        command: SessionCommand,
    ) {
        let Request { id, argv, .. } = request;
        let is_in_multi = client.session.transaction.is_some();
        if matches!(command, SessionCommand::Multi | SessionCommand::Discard) {
            // The engine counts all other commands.
            self.stats.count_call(id);
        }
        match (command, is_in_multi) {
            (SessionCommand::Multi, false) => {
                let Session { database, user, .. } = &client.session;
                let mut transaction = Transaction::new(*database, Arc::clone(user));
                transaction.databases = self.gate.sharding.databases(&self.env);
                transaction.is_unnoticed = client.session.no_touch;
                transaction.is_monitored = self.monitor.has_monitors()
                    && client.session.watches
                    && client.remote.is_none();
                client.session.transaction = Some(Box::new(transaction));
                self.reply(ring, client, Reply::ok);
            }
            (SessionCommand::Multi, true) => {
                self.fail(ring, client, id, "ERR MULTI calls can not be nested");
            }
            (SessionCommand::Exec, false) => {
                self.stats.count_call(id);
                self.fail(ring, client, id, "ERR EXEC without MULTI");
            }
            (SessionCommand::Exec, true) => self.exec(ring, client, request),
            (SessionCommand::Discard, false) => {
                self.fail(ring, client, id, "ERR DISCARD without MULTI");
            }
            (SessionCommand::Discard, true) | (SessionCommand::Unwatch, _) => {
                client.session.transaction = None;
                self.reply(ring, client, Reply::ok);
                proposals::unwatch(&mut client.session, &mut self.pass, &self.env);
            }
            (SessionCommand::Watch, true) => {
                self.stats.count_call(id);
                self.fail(ring, client, id, "ERR WATCH inside MULTI is not allowed");
            }
            (SessionCommand::Watch, false) => {
                let caller = client.register_caller();
                client.session.watch(&argv[1..]);
                let called = Called::by(argv[0], id);
                self.pass.writes.push_for(caller, called, client.session.database, &argv[1..]);
                self.pass.assign(client, Source::Entry, &self.env);
            }
            (SessionCommand::Reset, _) => self.reset(ring, client),
        }
    }

    fn reset(&mut self, ring: &mut Ring, client: &mut Client) {
        // Unlike UNSUBSCRIBE, this command also runs on a node that gets no more messages.
        if !self.env.is_serving() && !client.session.subscriptions.is_empty() {
            return pubsub::close_unsubscriber(ring, client, "the leader");
        }
        client.session.transaction = None;
        let (mut reply, protocol) = (Reply::default(), client.session.protocol);
        commands::reset(&mut client.session, &self.users.view(&self.env), &mut reply);
        pubsub::confirm_changes(client, protocol, &mut self.pass, &self.env);
        tracking::report_change(client, &self.env);
        self.write(ring, client, &reply.buffer);
        // `session.locks` stays set, so that closing the connection releases the locks if this
        // pass is aborted.
        if client.session.locks {
            client.session.watches = false;
            let ended = Ended { session: client.session.id, insists: false, locks: HeldLocks::End };
            self.pass.order_later_reads(&self.env);
            proposals::reset_session(ended, &mut self.pass, &self.env);
        }
        proposals::unwatch(&mut client.session, &mut self.pass, &self.env);
    }

    /// Replies with an error. Precondition: the call is already counted.
    fn fail(&mut self, ring: &mut Ring, client: &mut Client, id: CommandId, text: &'static str) {
        self.stats.counts().fail(stat_slot(id, None), text);
        self.reply(ring, client, |reply| reply.error(&CommandError::text(text)));
    }

    fn exec(&mut self, ring: &mut Ring, client: &mut Client, request: Request<'_>) {
        let (exec, queued) = (request.id, client.session.transaction.as_deref());
        // The commands are copied twice. Unless they are forwarded, the queue is freed in between.
        let copied = queued
            .filter(|it| !it.aborted)
            .map_or(0, |it| it.bytes() - it.commands.attached_bytes());
        let copies = if client.is_plain() { 2 } else { 1 };
        let admitted = match queued.is_some_and(|it| it.is_oversized) {
            true => Err(CommandError::RequestTooLarge),
            false => self.admit_request(ring, client, copies * copied),
        };
        if let Err(error) = admitted {
            return self.refuse(ring, client, request, Refusal::Inadmissible(error));
        }
        let queued = client.session.transaction.take();
        let queued = *queued.expect("invariant: the caller found an open transaction");
        let transaction = self.users.recheck(&client.session, queued, &self.env);
        if self.monitor.is_active() && !transaction.aborted && client.remote.is_none() {
            self.monitor.record_transaction(client, &transaction, &self.env);
        }
        if transaction.aborted {
            let text = "EXECABORT Transaction discarded because of previous errors.";
            self.stats.count_call(exec);
            self.fail(ring, client, exec, text);
            proposals::unwatch(&mut client.session, &mut self.pass, &self.env);
        } else if client.is_plain()
            && let Some(forwarding) = &mut self.forwarding
            && forwarding.start_transaction(
                ring,
                client,
                &transaction,
                self.pass.ticket(),
                &self.env,
            )
        {
            client.session.watches = false;
        } else {
            self.submit_transaction(ring, client, exec, transaction);
        }
    }

    fn submit_transaction(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        exec: CommandId,
        transaction: Transaction,
    ) {
        let watches = std::mem::take(&mut client.session.watches);
        let caller = watches.then(|| client.register_caller());
        let ends_locally = transaction.ends_locally();
        if ends_locally {
            client.session.note_queued_caching(&transaction.asides);
            client.exec = Some(Box::new(PendingExec::new(&transaction)));
        }
        // A queued UNSUBSCRIBE must not precede the messages that have been acknowledged.
        let catches_up = client.exec.as_ref().is_some_and(|it| !it.only_subscribes)
            && !client.session.subscriptions.is_empty()
            && pubsub::has_unsubscribe(&transaction)
            && pubsub::can_catch_up(&self.env);
        if caller.is_none() && transaction.count == 0 && !catches_up {
            // There is nothing for the engine to run or check.
            self.stats.count_call(exec);
            match ends_locally {
                true => self.continue_exec(ring, client),
                false => self.reply(ring, client, |reply| reply.array(0)),
            }
            return;
        }
        let Transaction { commands, count, writes, gives_data, .. } = transaction;
        let is_logged = writes
            || watches
            || catches_up
            || client.logs_reads()
                && commands.attached().is_empty()
                && commands.commands().all(|it| is_light(it.id));
        if pipeline::is_limited(&self.env) {
            client.window.add(true, self.pass.ticket());
        }
        if is_logged {
            let unwatched =
                Caller { session: Caller::NO_SESSION, protocol: client.session.protocol };
            let caller = caller.or(Some(unwatched));
            self.gate.room.redeem(client, &mut self.pass, &self.env);
            self.pass.writes.push_transaction(caller, exec, &commands, count);
            drop(commands);
            if gives_data {
                self.pass.expect_write_reply(client);
            }
            self.pass.assign(client, Source::Entry, &self.env);
        } else {
            self.pass.pending.reads.push_transaction(None, exec, &commands, count);
            self.pass.assign(client, Source::Reads, &self.env);
        }
        if ends_locally {
            client.await_exec();
        }
    }

    /// Handles the engine's reply to an EXEC that also has local commands.
    pub(crate) fn on_exec_reply(&mut self, ring: &mut Ring, connection: Connection, reply: &[u8]) {
        let Some(mut client) = self.clients.take(connection) else { return };
        client.end_hold();
        match (reply, &mut client.exec) {
            (_, Some(exec)) if exec.has_begun() => {
                let mut bounded = Reply::default();
                with_bounded_reply(&mut bounded, exec.reply_bytes(), |it| it.buffer.extend(reply));
                exec.append(&bounded.buffer);
                self.check_exec_growth(ring, &mut client);
                self.continue_exec(ring, &mut client);
            }
            ([b'*', b'0'..=b'9', ..], Some(exec)) => {
                exec.set_engine_replies(reply);
                self.monitor.on_exec_reply(connection, true);
                self.continue_exec(ring, &mut client);
            }
            // EXEC failed or its outcome is unknown, so the local commands do not run.
            _ => {
                self.monitor.on_exec_reply(connection, false);
                let exec = client.exec.take();
                self.write(ring, &mut client, reply);
                if let Some(exec) = exec {
                    self.write(ring, &mut client, &exec.deferred);
                }
            }
        }
        self.resume(ring, &mut client);
        self.clients.put_back(client);
    }

    /// Runs the remaining local commands of a pending EXEC, until one of them suspends the client.
    pub(crate) fn continue_exec(&mut self, ring: &mut Ring, client: &mut Client) {
        while let Some(exec) = &mut client.exec {
            let (has_pushes, only_subscribes) = (!exec.deferred.is_empty(), exec.only_subscribes);
            if exec.take_user_change() && self.env.is_serving() {
                return self.confirmations.start(client, Vec::new(), &self.env);
            }
            if let Some(reply) = exec.take_complete_reply() {
                let awaits_report = client.exec.take().is_some_and(|exec| exec.awaits_report);
                pubsub::confirm_changes(client, client.session.protocol, &mut self.pass, &self.env);
                // Further messages must not overtake those that follow this reply.
                if awaits_report || has_pushes && client.session.subscriptions.ending.is_some() {
                    pubsub::await_report(client, &mut self.pass, &self.env);
                }
                return self.write(ring, client, &reply);
            }
            let Some(local) = exec.advance() else { continue };
            let mut reply = Reply::new(client.session.protocol);
            let (command, argv) = match &local.work {
                LocalWork::Run { command: NodeCommand::Monitor, .. } => {
                    // MONITOR's output would end up inside the reply to EXEC.
                    reply.error_text("ERR MONITOR isn't allowed for DENY BLOCKING client");
                    exec.append(&reply.buffer);
                    continue;
                }
                LocalWork::Run { command, words } => (*command, words),
                LocalWork::Refuse(text) => {
                    reply.error_text(text);
                    exec.append(&reply.buffer);
                    continue;
                }
            };
            let argv: Vec<&[u8]> = argv.iter().map(Vec::as_slice).collect();
            let forwarding =
                self.forwarding.as_mut().filter(|_| client.is_plain() && self.env.is_serving());
            if forwarding.is_some_and(|it| it.start_queued(ring, client, &argv, &self.env)) {
                return;
            }
            let Some(exec) = &mut client.exec else { return };
            let call = self.stats.begin_call(proposals::command_id(argv[0]), &argv);
            let view = self.users.view(&self.env);
            let outcome = with_bounded_reply(&mut reply, exec.reply_bytes(), |reply| {
                commands::run(command, &argv, &mut client.session, &view, reply)
            });
            self.stats.end_call(&call, &client.session, &argv, &reply.buffer, &self.env);
            exec.append(&reply.buffer);
            if !only_subscribes
                && pubsub::collect_changes(client, &mut self.pass, &self.env)
                && let Some(exec) = &mut client.exec
            {
                exec.awaits_report = true;
            }
            tracking::report_change(client, &self.env);
            match outcome {
                Outcome::Wait(wait) => return self.suspend(client, wait),
                Outcome::ThroughLog(argv) if argv[0] == b"raft.acl" => {
                    return self.propose_instead(client, &argv);
                }
                // EXEC does not wait for this command to commit.
                Outcome::ThroughLog(argv) => {
                    let arguments: Vec<&[u8]> = argv[1..].iter().map(Vec::as_slice).collect();
                    self.pass.order_later_reads(&self.env);
                    self.pass.add_internal(proposals::command_id(&argv[0]), &arguments, &self.env);
                    if let Some(exec) = &mut client.exec {
                        exec.append(b"+OK\r\n");
                    }
                }
                Outcome::Replied | Outcome::ReplyAndClose | Outcome::Shutdown => {}
            }
            self.check_exec_growth(ring, client);
        }
    }

    /// Ends a pending EXEC if its reply has cost the client its connection.
    fn check_exec_growth(&mut self, ring: &mut Ring, client: &mut Client) {
        self.memory().check_growth_of(ring, client);
        client.exec.take_if(|_| client.counted.is_none());
    }
}
