//! Decides whether each request runs, waits or is refused.
//!
//! [`Gate::decide`] lists the checks in order of precedence. A check may update its own state, and
//! may ask for what the request is waiting for. It never holds a client or replies to it.

pub(super) mod admission;
mod compression;
mod forwarded;
mod outage;
pub(super) mod output;
pub(super) mod pause;
mod publishers;
mod remote_output;
mod script_reads;
mod sharding;
mod throttle;
pub(super) mod wake;

use crate::engine::command::{CommandSpec, Handler, NodeCommand, SessionCommand};
use crate::engine::handlers::compress::may_decode_slowly;
use crate::net::ring::Ring;
use crate::node::commands;
use crate::node::shared::session::{ReplyMode, Transaction, changes_users, is_never_queued};
use crate::node::shared::status::long_script::STALLED;

use self::compression::Compression;
use self::outage::Outage;
use self::output::Output;
use self::pause::ClientPause;
use self::publishers::Publishers;
use self::script_reads::ScriptReads;
use self::sharding::Sharding;
use self::throttle::Throttle;
use super::client::verdict::{Request, Verdict};
use super::client::waits::{Cause, Reason, Waits};
use super::client::{Client, pipeline, time_slice};
use super::env::Env;
use super::features::drain::Drain;
use super::features::pubsub;
use super::features::users::Users;
use super::forwarding::Forwarding;
use super::forwarding::plan::Plan;
use super::memory::attachments;
use super::memory::pool::ClientsPool;
use super::memory::room::Room;
use super::pass::Pass;

/// The state of the checks.
#[derive(Default)]
pub(crate) struct Gate {
    pub(crate) pause: ClientPause,
    pub(crate) sharding: Sharding,
    pub(crate) throttle: Throttle,
    pub(crate) compression: Compression,
    pub(crate) publishers: Publishers,
    pub(crate) outage: Outage,
    pub(crate) output: Output,
    pub(crate) room: Room,
    pub(crate) script_reads: ScriptReads,
}

/// The other parts of the role that checks consult.
pub(crate) struct Context<'a> {
    pub(crate) ring: &'a mut Ring,
    pub(crate) pass: &'a mut Pass,
    pub(crate) forwarding: &'a mut Option<Box<Forwarding>>,
    pub(crate) waits: &'a Waits,
    pub(crate) users: &'a Users,
    pub(crate) pool: &'a ClientsPool,
    pub(crate) drain: &'a Drain,
    pub(crate) env: &'a Env,
}

impl Context<'_> {
    /// A copy for a check that is not inlined. Passing a reference would make every request build
    /// the context in memory.
    #[inline(always)]
    fn reborrow(&mut self) -> Context<'_> {
        let Self { ring, pass, forwarding, waits, users, pool, drain, env } = self;
        Context { ring, pass, forwarding, waits, users, pool, drain, env }
    }
}

/// How a request runs.
#[derive(Clone, Copy)]
pub(crate) enum Action {
    /// It enters the pass.
    Submit,
    /// It enters the pass as a read, because its script declares `no-writes`.
    SubmitAsRead,
    /// It enters the pass, and its client waits until all nodes enforce the changed users.
    ChangeUsers,
    /// It joins the client's open transaction.
    Queue,
    Session(SessionCommand),
    Local(NodeCommand),
    /// SCRIPT KILL or FUNCTION KILL, for which only the reply is left.
    Kill {
        has_killed: bool,
    },
    /// It goes to remote sessions. Splitting it takes `added_bytes` of memory.
    Forward {
        plan: Plan,
        added_bytes: usize,
    },
}

/// Decides whether a client's next request may be parsed at all.
#[inline(always)]
pub(crate) fn check_client(
    client: &mut Client,
    pass: &Pass,
    waits: &Waits,
    env: &Env,
) -> Result<(), Reason> {
    if client.window.is_closed(pass.ticket(), client.session.commands) {
        pipeline::next_round(client)?;
    }
    // The command of a plain client may be for another shard.
    if is_backpressured(client, pass, waits, env) && !client.is_plain() {
        return Err(Cause::Backpressure.into());
    }
    Ok(())
}

/// Advances the CLIENT REPLY mode for the next command, which waits for a reply that is to be
/// skipped.
#[cold]
pub(crate) fn advance_reply_mode(client: &mut Client) -> Result<(), Reason> {
    match client.session.replies {
        ReplyMode::On | ReplyMode::Off => {}
        ReplyMode::SkipNext => client.session.replies = ReplyMode::Skipping,
        ReplyMode::Skipping if client.outstanding > 0 => return Err(Reason::Replies),
        ReplyMode::Skipping => client.session.replies = ReplyMode::On,
    }
    Ok(())
}

impl Gate {
    /// Each rare condition costs the usual request only the test in front of its check.
    #[inline(always)]
    pub(crate) fn decide(
        &mut self,
        client: &mut Client,
        request: Request<'_>,
        mut context: Context<'_>,
    ) -> Verdict<Action> {
        let (Request { id, spec, argv, .. }, env) = (request, context.env);
        if context.forwarding.is_some()
            && let Some(action) = self.decide_forwarded(client, request, context.reborrow())?
        {
            return Ok(action);
        }
        if self.is_disrupted(env) | client.redirected.is_some()
            || self.sharding.is_foreign(id, argv)
        {
            self.check_disruptions(client, request, context.reborrow())?;
        }
        if client.window.is_full() && !self.is_script_read(client, request, env) {
            pipeline::check_full(client, request, context.pass.ticket())?;
        }
        if (self.throttle.is_exhausted(context.pass) || context.waits.has_earlier(Cause::Eviction))
            && throttle::submits_write(client, spec, argv)
            && !self.is_script_read(client, request, env)
        {
            return Err(Cause::Eviction.into());
        }
        if self.compression.is_active() && !self.is_script_read(client, request, env) {
            self.compression.check(client, request, (context.pass, context.waits))?;
        }
        if let Some(action) = self.admit(client, request, context.users, env)? {
            return Ok(action);
        }
        if self.publishers.is_active {
            self.publishers.check(client, request, (context.pass, context.waits), env)?;
        }
        if self.outage.is_active(env) {
            outage::check(client, request, env)?;
        }
        if self.output.is_active(context.pass) && !self.is_script_read(client, request, env) {
            self.output.check(client, request, (context.pass, context.waits), env)?;
        }
        if (spec.may_be_slow() || env.has_compressed_values && may_decode_slowly(spec, &argv[1..]))
            && let Some(action) = self.decide_slow(client, request, context.pass, env)?
        {
            return Ok(action);
        }
        decide_by_handler(client, request, &mut self.room, &context)
    }

    /// Like [`Self::decide`], for a request that may need room or pre-replication.
    #[cold]
    pub(crate) fn decide_large(
        &mut self,
        client: &mut Client,
        request: Request<'_>,
        mut context: Context<'_>,
    ) -> Verdict<Action> {
        let action = self.decide(client, request, context.reborrow())?;
        if !matches!(action, Action::Queue | Action::Forward { .. }) {
            self.room.check_command(client, request, context.waits, context.env)?;
            attachments::pre_replicate_command(client, request, context.env)?;
        }
        Ok(action)
    }

    /// Whether a write may enter the pass behind a blocking command. If not, it is decided on again
    /// later, so the checks that record a refusal must not see it now.
    pub(crate) fn admits_chained(
        &mut self,
        client: &mut Client,
        request: Request<'_>,
        context: Context<'_>,
    ) -> bool {
        let (Request { id, spec, argv, .. }, env) = (request, context.env);
        matches!(spec.handler, Handler::Engine(_))
            && spec.is_write()
            && spec.changes(argv)
            && !spec.may_lock()
            && !(self.is_disrupted(env) || client.redirected.is_some())
            && !self.sharding.is_foreign(id, argv)
            && context.users.permits(&client.session, argv, env)
            && check_client(client, context.pass, context.waits, env).is_ok()
            && matches!(self.decide(client, request, context), Ok(Action::Submit))
    }

    /// Whether all requests must pass [`Self::check_disruptions`].
    #[inline(always)]
    fn is_disrupted(&self, env: &Env) -> bool {
        self.pause.is_active() | self.sharding.is_active() | env.shared.jobs.long_script.is_slow()
    }

    /// A request is redirected if the node is about to stop. It waits if it is paused, its slot is
    /// moving or the engine is slow.
    #[cold]
    fn check_disruptions(
        &self,
        client: &mut Client,
        request: Request<'_>,
        context: Context<'_>,
    ) -> Verdict {
        let (Request { spec, argv, .. }, env) = (request, context.env);
        self.sharding.check_member(client, request)?;
        let refusal = self.pause.refusal(client, spec, argv, env);
        if let Some(error) = refusal.or_else(|| self.sharding.redirect(client, request, env)) {
            return Err(error.into());
        }
        if let Some(halt) = self.sharding.keep_order(context.ring, client, request, env) {
            self.admit(client, request, context.users, env)?;
            return Err(halt);
        }
        // The engine decides on the commands of a client that has waited too long for its slot.
        let is_overdue = context.waits.resuming == Some(Cause::SlotMoving);
        if self.pause.applies_to(client, spec, argv) {
            Err(Cause::Pause.into())
        } else if context.drain.is_stopping() {
            Ok(())
        } else if !is_overdue && self.sharding.must_wait(client, request) {
            Err(Cause::SlotMoving.into())
        } else if admission::awaits_slow_batch(spec, argv, env) {
            Err(Cause::SlowBatch.into())
        } else {
            Ok(())
        }
    }

    /// Checks that a request may be run or queued. Returns an action if it has killed a script.
    #[inline(always)]
    fn admit(
        &self,
        client: &mut Client,
        request: Request<'_>,
        users: &Users,
        env: &Env,
    ) -> Verdict<Option<Action>> {
        let Request { id, spec, argv, .. } = request;
        if let Some(error) = admission::refusal(&client.session, spec, argv, users, env) {
            return Err(error.into());
        }
        if let Some(transaction) = &mut client.session.transaction {
            Transaction::check(spec, &argv[1..])?;
            self.sharding.check_queued(transaction, id, argv)?;
        }
        if env.shared.jobs.long_script.is_busy() && admit_while_busy(spec, argv, env)? {
            return Ok(Some(Action::Kill { has_killed: true }));
        }
        Ok(None)
    }

    /// Decides on a request that may be slow. Returns `None` if it proceeds like any other.
    #[inline(never)]
    fn decide_slow(
        &self,
        client: &mut Client,
        request: Request<'_>,
        pass: &mut Pass,
        env: &Env,
    ) -> Verdict<Option<Action>> {
        let Request { spec, argv, .. } = request;
        // In a pass, a kill could end up waiting for the very script that it is meant for.
        if admission::is_kill(spec, argv) && client.session.transaction.is_none() {
            let waited_ms = env.now.monotonic_ms.saturating_sub(client.session.active_at_ms);
            return match env.shared.jobs.long_script.may_turn_slow(waited_ms) {
                true => Err(Cause::SlowBatch.into()),
                false => Ok(Some(Action::Kill { has_killed: false })),
            };
        }
        let is_script_read = self.script_reads.covers(client, spec, argv, env);
        time_slice::check(client, request, is_script_read, pass.ticket(), &mut pass.pending)?;
        Ok(is_script_read.then_some(Action::SubmitAsRead))
    }

    #[cold]
    fn is_script_read(&self, client: &Client, request: Request<'_>, env: &Env) -> bool {
        self.script_reads.covers(client, request.spec, request.argv, env)
    }
}

/// Checks a command while a script or a stall blocks the engine. Returns whether it has killed the
/// script.
#[cold]
fn admit_while_busy(spec: &'static CommandSpec, argv: &[&[u8]], env: &Env) -> Verdict<bool> {
    match env.shared.jobs.long_script.answer(spec, argv).transpose()? {
        None if admission::awaits_stalled_leader(spec, argv, env) => Err(STALLED.into()),
        killed => Ok(killed.is_some()),
    }
}

#[inline(always)]
fn decide_by_handler(
    client: &mut Client,
    request: Request<'_>,
    room: &mut Room,
    context: &Context<'_>,
) -> Verdict<Action> {
    let Request { spec, argv, .. } = request;
    match spec.handler {
        _ if client.session.transaction.is_some() && !is_never_queued(spec) => Ok(Action::Queue),
        Handler::Engine(_) if spec.name != admission::SHARD_COMMAND => Ok(Action::Submit),
        Handler::Engine(_) => decide_submission(client, request),
        Handler::Node(_) if spec.is_of_engine(argv.get(1)) => decide_submission(client, request),
        Handler::Node(command) if needs_barrier(client, command, argv, context.pass) => {
            Err(Reason::Replies.into())
        }
        Handler::Node(command) => Ok(Action::Local(command)),
        // It changes which messages and replies the client gets.
        Handler::Session(SessionCommand::Reset)
            if client.outstanding > 0
                && (client.session.subscriptions.is_listening()
                    || client.session.replies.are_dropped()) =>
        {
            Err(Reason::Replies.into())
        }
        Handler::Session(command) => {
            if matches!(command, SessionCommand::Exec) {
                room.check_exec(client, context.waits, context.env)?;
                check_exec(client, context.env)?;
            }
            Ok(Action::Session(command))
        }
    }
}

#[inline(never)]
fn decide_submission(client: &Client, request: Request<'_>) -> Verdict<Action> {
    match changes_users(request.spec, request.argv) {
        false => Ok(Action::Submit),
        true if client.outstanding > 0 => Err(Reason::Replies.into()),
        true => Ok(Action::ChangeUsers),
    }
}

fn check_exec(client: &mut Client, env: &Env) -> Verdict {
    let ends_locally = client.session.transaction.as_ref().is_some_and(|it| it.ends_locally());
    if ends_locally && client.outstanding > 0 {
        return Err(Reason::Replies.into());
    }
    attachments::pre_replicate_transaction(client, env)
}

/// Whether a local command must wait for the replies to the client's earlier ones.
fn needs_barrier(client: &Client, command: NodeCommand, argv: &[&[u8]], pass: &Pass) -> bool {
    commands::needs_order(command, argv)
        && client.outstanding > 0
        && !pubsub::continues_run(client, command, pass)
}

/// While the engine refuses commands, an idle client does not wait, since it may be sending SCRIPT
/// KILL. The refusals of the others would pile up behind their earlier commands.
#[inline]
fn is_backpressured(client: &Client, pass: &Pass, waits: &Waits, env: &Env) -> bool {
    (pass.is_congested(env) || waits.has_earlier(Cause::Backpressure))
        && (client.outstanding > 0 || !env.shared.jobs.long_script.is_refusing())
}
