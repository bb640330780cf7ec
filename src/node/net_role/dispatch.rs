//! Parses requests and routes each command.
//!
//! `argv` is a whole command, starting with its name, and `bytes` is its size on the wire.

use std::sync::atomic::Ordering::Relaxed;

use smallvec::SmallVec;

use crate::engine::base::error::CommandError;
use crate::engine::command::{
    CommandId, CommandSpec, Handler, NodeCommand, SessionCommand, lookup, spec, stat_slot,
};
use crate::engine::script::NOT_BUSY;
use crate::limits::SLOT_HOLD_MS_MAX;
use crate::net::resp::{Limits, Parsed, parse};
use crate::net::ring::Ring;
use crate::node::commands;
use crate::node::runtime::long_script::STALLED;
use crate::node::session::{ListenerKind, ReplyMode, Subscriptions, Transaction};

use super::clients::{Client, Hold};
use super::hold_queues::Cause;
use super::outage::Verdict;
use super::pool::ADMITTED_BYTES_MIN;
use super::{
    NetRole, access, admission, attachments, forwarding, pipeline, proposals, pubsub, redirects,
    throttle, time_slice,
};

/// The outcome of [`NetRole::dispatch`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Dispatched {
    Done,
    /// The client is now on hold. The command is parsed again when it resumes.
    NotYet,
}

impl NetRole {
    /// Runs the commands at the start of `input`. Returns the number of bytes consumed.
    pub(super) fn parse(&mut self, ring: &mut Ring, client: &mut Client, input: &[u8]) -> usize {
        let mut found = std::mem::take(&mut self.scratch.argv);
        let mut consumed = 0;
        while client.may_parse() && consumed < input.len() {
            if client.window.is_closed(self.pass.ticket(), client.session.commands)
                && pipeline::await_replies(client)
            {
                break;
            }
            // The command of a plain client may be for another shard.
            if self.is_backpressured(client) && !client.is_plain() {
                self.held.add(client, Cause::Backpressure);
                break;
            }
            let limits = Limits::new(self.env.settings.proto_max_bulk_len, client.authentication());
            let rest = &input[consumed..];
            match parse(rest, &limits, &mut client.parse, &mut found) {
                Ok(Parsed::Request { consumed: taken }) => {
                    let replies = client.session.replies;
                    if replies != ReplyMode::On && advance_reply_mode(client) {
                        break;
                    }
                    let mut argv = SmallVec::new();
                    found.fill(rest, &mut argv);
                    if taken >= ADMITTED_BYTES_MIN
                        && !self.admit_request(ring, client, &argv, taken)
                    {
                        consumed = input.len();
                        break;
                    }
                    let has_attachments = client.parse.has_long();
                    let dispatched = match has_attachments {
                        true => self.dispatch_with_attachments(ring, client, &argv, taken),
                        false => self.dispatch(ring, client, &argv, taken),
                    };
                    if dispatched == Dispatched::NotYet {
                        if replies == ReplyMode::SkipNext {
                            // The command is parsed again, and its reply must still be skipped.
                            client.session.replies = replies;
                        }
                        break;
                    }
                    if client.session.tracking.is_some() {
                        client.session.end_caching(argv[0]);
                    }
                    consumed += taken;
                    if has_attachments {
                        client.parse.drop_long();
                    }
                }
                Ok(Parsed::Empty { consumed: taken }) => consumed += taken,
                Ok(Parsed::Incomplete) => break,
                Err(error) => {
                    self.reply(ring, client, |reply| reply.error_text(&format!("ERR {error}")));
                    client.close_after_replies(ring);
                    consumed = input.len();
                }
            }
        }
        found.drop_long();
        self.scratch.argv = found;
        consumed
    }

    /// Makes room for the copies of a large request: in the batch, and in its archive.
    #[cold]
    fn admit_request(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        argv: &[&[u8]],
        bytes: usize,
    ) -> bool {
        // Each argument may become a subscription or a tracked prefix.
        let is_indexed = lookup(argv[0]).is_some_and(|id| match spec(id).handler {
            Handler::Node(it) => it == NodeCommand::Client || commands::is_subscription(it),
            _ => false,
        });
        let indexed = argv.iter().filter(|_| is_indexed).map(|name| Subscriptions::bytes_of(name));
        self.admit_bytes(ring, client, 2 * bytes + indexed.sum::<usize>())
    }

    /// Precondition: `argv` is not empty.
    fn dispatch(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        argv: &[&[u8]],
        bytes: usize,
    ) -> Dispatched {
        if client.session.face == ListenerKind::Discovery {
            self.run_discovery(ring, client, argv);
            return Dispatched::Done;
        }
        if !self.env.settings.renames.is_empty() {
            return self.dispatch_renamed(ring, client, argv, bytes);
        }
        self.dispatch_by_name(ring, client, argv, bytes)
    }

    /// Dispatches a command by its name in the command table.
    #[inline(always)]
    fn dispatch_by_name(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        argv: &[&[u8]],
        bytes: usize,
    ) -> Dispatched {
        let Some(id) = lookup(argv[0]) else {
            return self.dispatch_unknown(ring, client, argv, bytes);
        };
        let spec = spec(id);
        if self.forwarding.is_some()
            && let Some(dispatched) = self.try_forward(ring, client, (id, spec, argv), bytes)
        {
            return dispatched;
        }
        if (self.may_hold() | client.arrival.is_some() || self.sharding.is_foreign(id, argv))
            && let Some(dispatched) = self.hold_or_redirect(ring, client, id, argv)
        {
            return dispatched;
        }
        if client.window.is_full()
            && !self.is_script_read(client, spec, argv)
            && pipeline::try_hold(client, spec, argv, self.pass.ticket())
        {
            return Dispatched::NotYet;
        }
        if (self.throttle.is_exhausted(&self.pass) || self.held.has_earlier(Cause::Eviction))
            && throttle::submits_write(client, spec, argv)
            && !self.is_script_read(client, spec, argv)
        {
            self.held.add(client, Cause::Eviction);
            return Dispatched::NotYet;
        }
        if !self.admit(ring, client, (id, spec), argv) {
            return Dispatched::Done;
        }
        if self.outage.is_active()
            && let Some(dispatched) = self.hold_or_refuse(ring, client, (id, spec), argv)
        {
            return dispatched;
        }
        if spec.may_be_slow()
            && let Some(dispatched) = self.dispatch_slow(ring, client, (id, spec), argv, bytes)
        {
            return dispatched;
        }
        let is_queued =
            client.session.transaction.is_some() && self.try_queue(ring, client, id, spec, argv);
        match spec.handler {
            _ if is_queued => {}
            Handler::Engine(_) => self.pass.add_command(client, id, spec, argv, &self.env),
            Handler::Node(command) if spec.is_of_engine(argv.get(1)) => {
                self.pass.add_command(client, id, spec, argv, &self.env);
                if command == NodeCommand::Acl && spec.writes(argv.get(1)) {
                    // Later commands must be checked against the changed users.
                    client.hold = Hold::Barrier;
                }
            }
            Handler::Session(command) => {
                if self.run_session_command(ring, client, (id, command), argv) != Dispatched::Done {
                    return Dispatched::NotYet;
                }
            }
            Handler::Node(command) if self.needs_barrier(client, command, argv) => {
                client.hold = Hold::Barrier;
                return Dispatched::NotYet;
            }
            Handler::Node(command) => self.run_local(ring, client, (id, command), argv),
        }
        self.record(client, (id, spec), argv, bytes, is_queued);
        Dispatched::Done
    }

    /// Reports a dispatched command to monitors and statistics.
    #[inline(always)]
    fn record(
        &mut self,
        client: &mut Client,
        (id, spec): (CommandId, &'static CommandSpec),
        argv: &[&[u8]],
        bytes: usize,
        is_queued: bool,
    ) {
        self.note_command(client, (id, spec), argv, is_queued);
        self.stats.log_if_large(bytes, &client.session, argv, &self.env);
        self.pass.count_processed();
    }

    /// The part of [`Self::record`] that the entry node does for a forwarded command.
    #[inline(always)]
    pub(super) fn note_command(
        &mut self,
        client: &mut Client,
        (id, spec): (CommandId, &'static CommandSpec),
        argv: &[&[u8]],
        is_queued: bool,
    ) {
        if self.monitor.is_active() && !is_queued && client.remote.is_none() {
            self.monitor.record(&client.session, spec, argv, &self.env);
        }
        client.session.last_command = Some(id);
        client.session.commands += 1;
    }

    #[cold]
    fn is_script_read(&self, client: &Client, spec: &CommandSpec, argv: &[&[u8]]) -> bool {
        self.script_reads.covers(client, spec, argv, &self.env)
    }

    /// Whether a local command must wait for the replies to the client's earlier ones.
    fn needs_barrier(&self, client: &Client, command: NodeCommand, argv: &[&[u8]]) -> bool {
        commands::needs_order(command, argv)
            && client.outstanding > 0
            && !pubsub::continues_run(client, command, &self.pass)
    }

    /// Whether commands must pass [`Self::hold_or_redirect`].
    #[inline(always)]
    fn may_hold(&self) -> bool {
        self.pause.is_active() | self.sharding.is_active() | self.env.shared.long_script.is_slow()
    }

    /// Decides on a command that may be slow. Returns `None` if it proceeds like any other.
    #[inline(never)]
    fn dispatch_slow(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        (id, spec): (CommandId, &'static CommandSpec),
        argv: &[&[u8]],
        bytes: usize,
    ) -> Option<Dispatched> {
        // In a pass, a kill could end up waiting for the very script that it is meant for.
        if admission::is_kill(spec, argv) && client.session.transaction.is_none() {
            let waited_ms = self.env.now.monotonic_ms.saturating_sub(client.session.active_at_ms);
            if self.env.shared.long_script.may_turn_slow(waited_ms) {
                self.held.add(client, Cause::SlowBatch);
                return Some(Dispatched::NotYet);
            }
            let (counts, slot) = (self.stats.counts(), stat_slot(id, argv.get(1)));
            counts.call(slot, true);
            counts.fail(slot, &NOT_BUSY.to_string());
            self.reply(ring, client, |reply| reply.error(&NOT_BUSY));
            return Some(Dispatched::Done);
        }
        let is_script_read = self.script_reads.covers(client, spec, argv, &self.env);
        if time_slice::try_hold(client, (id, spec), argv, is_script_read, &mut self.pass) {
            return Some(Dispatched::NotYet);
        }
        if !is_script_read {
            return None;
        }
        if spec.name == "fcall" {
            client.window.add_function_read(self.pass.ticket());
        }
        self.pass.add_as(client, (id, spec), argv, false, &self.env);
        self.record(client, (id, spec), argv, bytes, false);
        Some(Dispatched::Done)
    }

    /// Holds the client if its command is paused, its slot is moving or the engine is slow, and
    /// redirects it if the node is about to stop. Returns `None` if the command proceeds.
    #[cold]
    pub(super) fn hold_or_redirect(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        id: CommandId,
        argv: &[&[u8]],
    ) -> Option<Dispatched> {
        let refusal = self.pause.refusal(client, spec(id), argv, &self.env);
        let refusal = refusal.or_else(|| self.sharding.redirect(client, (id, argv), &self.env));
        if refusal.is_some() {
            self.admit_or_refuse(ring, client, (id, spec(id)), argv, refusal);
            return Some(Dispatched::Done);
        }
        if let Some(error) = self.sharding.keep_order(ring, client, (id, argv)) {
            if !self.admit(ring, client, (id, spec(id)), argv) {
                return Some(Dispatched::Done);
            }
            // Unlike other refusals, a CLUSTERDOWN from here must not extend to other slots.
            self.stats.counts().reject(stat_slot(id, argv.get(1)), &error.to_string());
            client.abort_transaction();
            self.reply(ring, client, |reply| reply.error(&error));
            return Some(Dispatched::Done);
        }
        let Self { held, env, .. } = self;
        // The engine decides on the commands of a client that has waited too long for its slot.
        let is_overdue = held.resuming == Some(Cause::SlotMoving);
        if self.drain.is_stopping() {
            return None;
        } else if self.pause.applies_to(client, spec(id), argv) {
            env.shared.clients.blocked.fetch_add(1, Relaxed);
            held.add(client, Cause::Pause);
        } else if !is_overdue && self.sharding.must_wait(client, (id, argv), env) {
            held.add_until(client, Cause::SlotMoving, env.now.monotonic_ms + SLOT_HOLD_MS_MAX);
        } else if admission::awaits_slow_batch(spec(id), argv, env) {
            held.add(client, Cause::SlowBatch);
        } else {
            return None;
        }
        Some(Dispatched::NotYet)
    }

    /// Replaces LOADING with MOVED if the leader can run the command.
    fn redirect_if_loading(
        &self,
        error: &str,
        client: &Client,
        id: CommandId,
        argv: &[&[u8]],
    ) -> Option<CommandError> {
        let database = client.session.next_database();
        let route =
            error.starts_with("LOADING ").then(|| self.sharding.route_of(database, id, argv));
        redirects::to_leader(route?, &client.session, &self.env)
    }

    /// Returns whether a command may be run or queued. If not, it has been answered.
    #[inline(always)]
    fn admit(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        (id, spec): (CommandId, &'static CommandSpec),
        argv: &[&[u8]],
    ) -> bool {
        let session = &client.session;
        let refusal = admission::refusal(session, spec, argv, &self.users, &self.env);
        refusal.is_none() && session.transaction.is_none() && !self.env.shared.long_script.is_busy()
            || self.admit_or_refuse(ring, client, (id, spec), argv, refusal)
    }

    /// The rest of [`Self::admit`], which few commands need.
    #[inline(never)]
    pub(super) fn admit_or_refuse(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        (id, spec): (CommandId, &'static CommandSpec),
        argv: &[&[u8]],
        refusal: Option<CommandError>,
    ) -> bool {
        let refusal = refusal.or_else(|| {
            let transaction = client.session.transaction.as_deref_mut()?;
            let allowed = Transaction::check(spec, &argv[1..]);
            allowed.and_then(|()| self.sharding.check_queued(transaction, id, argv)).err()
        });
        let refusal = match refusal {
            Some(refusal) => refusal,
            None if !self.env.shared.long_script.is_busy() => return true,
            None => match self.env.shared.long_script.answer(spec, argv) {
                None if admission::awaits_stalled_leader(spec, argv, &self.env) => STALLED,
                None => return true,
                Some(Err(refusal)) => refusal,
                Some(Ok(())) => {
                    self.reply(ring, client, |reply| reply.ok());
                    return false;
                }
            },
        };
        if matches!(spec.handler, Handler::Node(NodeCommand::Config)) {
            commands::note_config(argv, &mut client.session);
        }
        let reason = refusal.to_string();
        self.outage.on_refused(client, &reason);
        let refusal = self.redirect_if_loading(&reason, client, id, argv).unwrap_or(refusal);
        self.stats.counts().reject(stat_slot(id, argv.get(1)), &refusal.to_string());
        if matches!(spec.handler, Handler::Session(SessionCommand::Exec)) {
            client.session.transaction = None;
            let reason = reason.strip_prefix("ERR ").unwrap_or(&reason);
            let text = format!("EXECABORT Transaction discarded because of: {reason}");
            self.reply(ring, client, |reply| reply.error_text(&text));
            proposals::unwatch(&mut client.session, &mut self.pass, &self.env);
        } else {
            client.abort_transaction();
            self.reply(ring, client, |reply| reply.error(&refusal));
        }
        false
    }

    /// Decides on an admitted command during an outage. Returns `None` if it may run.
    #[cold]
    fn hold_or_refuse(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        (id, spec): (CommandId, &'static CommandSpec),
        argv: &[&[u8]],
    ) -> Option<Dispatched> {
        let text = match self.outage.judge(client, spec, argv) {
            Verdict::Run => return None,
            Verdict::Hold(now_ms) => {
                let timeout_ms = self.env.settings.no_leader_timeout.as_millis() as u64;
                self.held.add_until(client, Cause::NoLeader, now_ms + timeout_ms);
                return Some(Dispatched::NotYet);
            }
            Verdict::Refuse(text) => text,
        };
        let moved = self.redirect_if_loading(&text, client, id, argv);
        let text = moved.map_or(text, |moved| moved.to_string());
        self.stats.counts().reject(stat_slot(id, argv.get(1)), &text);
        if matches!(spec.handler, Handler::Session(SessionCommand::Exec)) {
            client.session.transaction = None;
            proposals::unwatch(&mut client.session, &mut self.pass, &self.env);
        }
        client.abort_transaction();
        self.reply(ring, client, |reply| reply.error(&CommandError::Text(text.into())));
        Some(Dispatched::Done)
    }

    /// Dispatches a command with large arguments, which `bytes` does not include.
    #[cold]
    fn dispatch_with_attachments(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        argv: &[&[u8]],
        bytes: usize,
    ) -> Dispatched {
        self.adopt_plain_client(client);
        let was_pre_replicated = client.is_pre_replicated;
        if attachments::offer(client, argv, &mut self.pass, &self.env) == Dispatched::NotYet {
            return Dispatched::NotYet;
        }
        let dispatched = self.dispatch(ring, client, argv, bytes + client.parse.long_bytes());
        // A command that has to wait must not be pre-replicated again, or it would lose its turn.
        client.is_pre_replicated |= was_pre_replicated && dispatched == Dispatched::NotYet;
        attachments::withdraw(client, &mut self.pass);
        dispatched
    }

    /// Dispatches a command on a node that is configured with `rename-command`.
    #[inline(never)]
    fn dispatch_renamed(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        argv: &[&[u8]],
        bytes: usize,
    ) -> Dispatched {
        let found = match client.remote {
            // The entry node has replaced the name.
            Some(_) => lookup(argv[0]).map(spec),
            None => self.env.settings.renames.find(argv[0]),
        };
        let Some(spec) = found else {
            return match lookup(argv[0]) {
                Some(_) => self.reject_unknown(ring, client, &commands::unknown_command(argv)),
                None => self.dispatch_unknown(ring, client, argv, bytes),
            };
        };
        let session = &mut client.session;
        session.script_user =
            spec.runs_script().then(|| access::script_user(session, &self.env)).flatten();
        if let Some(transaction) = &mut session.transaction {
            transaction.script_user.clone_from(&session.script_user);
        }
        let name = spec.name.as_bytes();
        let renamed = (!name.eq_ignore_ascii_case(argv[0])).then(|| [&[name], &argv[1..]].concat());
        self.dispatch_by_name(ring, client, renamed.as_deref().unwrap_or(argv), bytes)
    }

    /// Handles a name that is not in the command table. `RAFT command` asks for a guarantee that
    /// every command already has, so it simply runs `command`. Any other name is an error.
    #[cold]
    fn dispatch_unknown(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        argv: &[&[u8]],
        bytes: usize,
    ) -> Dispatched {
        if self.http_guard.close_if_http(ring, client, argv[0], &self.env) {
            return Dispatched::Done;
        }
        if argv[0] == forwarding::protocol::COMMAND {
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
        self.reject_unknown(ring, client, &text)
    }

    fn reject_unknown(&mut self, ring: &mut Ring, client: &mut Client, text: &str) -> Dispatched {
        self.stats.counts().error(text);
        client.abort_transaction();
        self.reply(ring, client, |reply| reply.error_text(text));
        Dispatched::Done
    }
}

/// Advances the CLIENT REPLY mode for the next command. Returns whether that command must first
/// wait for a reply that is to be skipped.
#[cold]
fn advance_reply_mode(client: &mut Client) -> bool {
    match client.session.replies {
        ReplyMode::On | ReplyMode::Off => {}
        ReplyMode::SkipNext => client.session.replies = ReplyMode::Skipping,
        ReplyMode::Skipping if client.outstanding > 0 => {
            client.hold = Hold::Barrier;
            return true;
        }
        ReplyMode::Skipping => client.session.replies = ReplyMode::On,
    }
    false
}
