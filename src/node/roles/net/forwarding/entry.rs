//! Decides when each command of a plain client may start, and starts it.
//!
//! Requests for hash slots are pipelined, and so are messages between them. Nearly all other
//! commands wait for the earlier replies, so a client's state never changes while it has requests
//! that may have to be repeated.

use crate::base::limits::BATCH_BYTES_MAX;
use crate::engine::base::error::CommandError;
use crate::engine::command::batch::Batch;
use crate::engine::command::table::is_light;
use crate::engine::command::{
    CommandSpec, Flags, Handler, NodeCommand, SessionCommand, lookup, spec,
};
use crate::engine::state::sharding::Route;
use crate::engine::state::sharding::routing::{cross_slot, route_in};
use crate::net::ring::Ring;
use crate::node::roles::net::client::Client;
use crate::node::roles::net::client::plain::PlainClient;
use crate::node::roles::net::client::verdict::{Request, Verdict};
use crate::node::roles::net::client::waits::{Cause, Reason, Waits};
use crate::node::roles::net::env::Env;
use crate::node::roles::net::features::{pubsub, tracking};
use crate::node::roles::net::memory::window::Window;
use crate::node::roles::net::upstream::Upstream;
use crate::node::roles::net::upstream::protocol::FLUSH;
use crate::node::roles::net::upstream::queue::{Kind, Queue, Target};
use crate::node::roles::net::upstream::topology::{ShardId, Topology};
use crate::node::shared::session::{Session, is_keyword};
use crate::numbers::Ticket;

use super::delivery::buffered_bytes_max;
use super::plan::Plan;
use super::{Forwarding, keyspace, loans, messages, server, split, transactions};

/// A client's queue may have this size even while the role is congested.
const FREE_BYTES: usize = 4 << 10;

#[inline]
fn may_block(spec: &CommandSpec, argv: &[&[u8]]) -> bool {
    spec.flags.contains(Flags::BLOCKING) && spec.may_block(argv)
}

#[inline]
fn kind_of(spec: &CommandSpec, argv: &[&[u8]]) -> Kind {
    match spec.handler {
        Handler::Session(SessionCommand::Watch) => Kind::Watch,
        Handler::Node(NodeCommand::Migrate) => Kind::Stepwise,
        _ if spec.only_reads(argv.get(1)) => Kind::Read,
        _ if spec.may_lock() && argv.iter().skip(4).any(|it| is_keyword(it, "ONCLOSE")) => {
            Kind::Lock
        }
        _ if may_block(spec, argv) => Kind::Blocking,
        _ => Kind::Write,
    }
}

/// Whether the request could run ahead of an earlier read or message that it must follow.
#[inline]
fn may_overtake(
    plain: &mut PlainClient,
    request: Request<'_>,
    plan: Plan,
    session: &Session,
) -> bool {
    plain.reads.has_any() && follows_reads(plain, request, plan, session)
        || plain.queue.has_held_message && plan.is_sharded_message(request.spec)
}

/// Whether the request is a write that must wait for earlier reads.
#[inline]
fn follows_reads(
    plain: &mut PlainClient,
    request: Request<'_>,
    plan: Plan,
    session: &Session,
) -> bool {
    let kind = match (plan, &session.transaction) {
        (Plan::Exec(_), Some(queued)) if !queued.writes => Kind::Read,
        _ => kind_of(request.spec, request.argv),
    };
    match (kind, plan) {
        (Kind::Read, _) => false,
        (Kind::Stepwise, _) => true,
        (_, Plan::Slot(slot) | Plan::Publish(slot) | Plan::Exec(Route::Slot(slot))) => {
            plain.reads.holds_write(|| plain.queue.may_read(Target::Slot(slot)))
        }
        _ => plain.reads.holds_write(|| true),
    }
}

/// Whether the reply to a request for `shard` could wait behind others, and be too much to keep.
/// Replies that wait for another shard must fit here. Left with their owners, they could make two
/// shards that are short of memory wait for each other.
#[inline]
fn may_pile_up(
    plain: &PlainClient,
    spec: &CommandSpec,
    is_much: bool,
    shard: impl Fn() -> Option<ShardId>,
) -> bool {
    let is_other = |it: &Upstream| it.in_flight > 0 && Some(it.shard) != shard();
    match plain.queue.has_held_message {
        // A large reply to a read could be dropped if it had to be kept.
        true => is_much || !spec.is_write(),
        false => is_much && plain.upstreams.iter().any(is_other),
    }
}

/// Ends the watches of a client's remote sessions, if its last command has ended its own.
#[inline]
pub(crate) fn end_stale_watches(ring: &mut Ring, client: &mut Client) {
    if let Some(plain) = &mut client.plain
        && plain.watch.is_some()
        && !client.session.watches
    {
        plain.unwatch(ring);
    }
}

impl Forwarding {
    /// Returns whether the client's commands are forwarded. Once they are, that does not change
    /// with the setting, since the client would not follow a redirect.
    #[inline]
    pub(crate) fn adopt(&mut self, client: &mut Client, env: &Env) -> bool {
        let session = &mut client.session;
        if client.plain.is_none()
            && !session.is_direct
            && client.remote.is_none()
            && self.layout().is_plain()
        {
            // It may have state on this node from before the cluster became a shard.
            let plain = client.plain.insert(Box::<PlainClient>::default());
            (plain.watch, plain.is_watch_lost) =
                (session.watches.then_some(Route::NoKeys), session.watches);
            if session.tracking.is_some() {
                plain.notices.invalidate(FLUSH);
                session.tracking_changed = true;
                tracking::report_change(client, env);
            }
        }
        client.is_plain()
    }

    /// Decides on a request that the entry node runs itself.
    pub(crate) fn check_local(
        &mut self,
        client: &mut Client,
        Request { spec, argv, .. }: Request<'_>,
        is_backpressured: bool,
        env: &Env,
    ) -> Verdict {
        let Some(plain) = &mut client.plain else { return Ok(()) };
        match spec.handler {
            Handler::Node(NodeCommand::Ping | NodeCommand::Echo) => {}
            Handler::Node(NodeCommand::Client)
                if argv.get(1).is_some_and(|it| is_keyword(it, "CACHING")) => {}
            _ if plain.is_busy => return Err(Reason::Replies.into()),
            _ if is_backpressured => return Err(Cause::Backpressure.into()),
            Handler::Engine(_) => {}
            Handler::Session(SessionCommand::Reset) => self.end_sessions(plain, env),
            Handler::Node(_) | Handler::Session(_) => plain.desync(),
        }
        Ok(())
    }

    /// A subscription ends only after the messages that any shard has already acknowledged.
    pub(crate) fn check_unsubscribe(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        spec: &CommandSpec,
        env: &Env,
    ) -> Verdict {
        if self.topology.members.len() > 1 && pubsub::begin_catch_up(client, spec, env)? {
            // Otherwise a shard's outage would disconnect the same client again and again.
            let tolerates_outage = client.session.subscriptions.since_ms >= self.outage_at_ms;
            self.run_first(ring, client, env, |queue, topology| {
                messages::catch_up(tolerates_outage, queue, topology)
            })?;
        }
        Ok(())
    }

    /// Sends requests ahead of the client's next command, once. That command waits for them.
    fn run_first(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        env: &Env,
        add: impl FnOnce(&mut Queue, &Topology),
    ) -> Verdict {
        let number = Some(client.session.commands);
        let Some(plain) = client.plain.as_mut().filter(|it| it.prepared != number) else {
            return Ok(());
        };
        if client.outstanding == 0 {
            plain.prepared = number;
            add(&mut plain.queue, &self.topology);
            self.send(ring, client, env);
        }
        Err(Reason::Replies.into())
    }

    /// An EVALSHA waits until its script has been copied to its shard.
    pub(crate) fn check_script(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        plan: Plan,
        sha: &[u8],
        env: &Env,
    ) -> Verdict {
        let target = match plan {
            Plan::Slot(slot) => Target::Slot(slot),
            _ => Target::Shard(self.topology.own),
        };
        if self.topology.has_script(sha, target) {
            return Ok(());
        }
        self.run_first(ring, client, env, |queue, topology| {
            server::copy_script(sha.to_vec(), target, Kind::Optional, queue, topology)
        })
    }

    /// Decides whether a request may be sent now, and if so, reserves its memory.
    #[inline]
    pub(crate) fn check_start(
        &mut self,
        (ring, client): (&Ring, &mut Client),
        request: Request<'_>,
        plan: Plan,
        waits: &Waits,
        input_window: &Window,
        env: &Env,
    ) -> Verdict {
        let Request { spec, argv, bytes, .. } = request;
        let Some(plain) = &mut client.plain else { return Ok(()) };
        let (session, window) = (&client.session, &client.window);
        let (target, is_exclusive, gives_data) = match plan {
            Plan::Slot(slot) | Plan::Publish(slot) => {
                (Some(Target::Slot(slot)), may_block(spec, argv), spec.gives_data())
            }
            Plan::PublishLater => (Some(Target::Shard(self.topology.own)), false, false),
            Plan::Split => (None, false, spec.gives_data()),
            Plan::Multi => return Ok(()),
            Plan::Exec(_) => (None, session.watches, true),
            _ => (None, true, true),
        };
        if may_overtake(plain, request, plan, session) {
            return Err(Reason::Replies.into());
        }
        let bytes = plain.queue.used_bytes() + bytes + session.queued_bytes();
        let is_large =
            bytes > FREE_BYTES || target.is_none() && window.mean_reply_bytes() > FREE_BYTES;
        let is_congested =
            is_large && (waits.has_earlier(Cause::Forwarding) || self.is_congested(env));
        let must_reserve = plan.may_merge_much(spec) && !plain.merge.is_active;
        let lacks_room = must_reserve
            && (waits.has_earlier(Cause::Gathering) && waits.resuming != Some(Cause::Forwarding)
                || !self.gathering.has_room(env));
        if (is_congested || lacks_room) && client.outstanding == 0 {
            plain.needed = plan.shards(request, session, &self.topology);
        }
        let may_pile_up = || {
            let bytes = window.expected_bytes() + window.mean_reply_bytes();
            let is_much = bytes > buffered_bytes_max(input_window);
            may_pile_up(plain, spec, is_much, || self.topology.resolve(target?))
        };
        if client.outstanding > 0
            && (!plain.is_busy
                || is_exclusive
                || is_congested
                || lacks_room
                || bytes > BATCH_BYTES_MAX
                || plain.must_wait(self)
                || gives_data && (window.is_full() || may_pile_up()))
        {
            return Err(Reason::Replies.into());
        }
        let cause = if lacks_room && !self.awaited_by_merges.lets_pass(plain.needed) {
            Some(Cause::Gathering)
        } else {
            (is_congested && !self.awaited_by_large.lets_pass(plain.needed))
                .then_some(Cause::Forwarding)
        };
        if let Some(cause) = cause {
            let merged = if must_reserve { plain.expected_merge_bytes(env) } else { 0 };
            plain.wanted_bytes = if bytes > FREE_BYTES { bytes + merged } else { merged.max(1) };
            let loan = loans::ask(ring, client, env).ok_or(cause)?;
            client.plain.as_mut().ok_or(cause)?.loan = Some(loan);
        }
        let Some(plain) = &mut client.plain else { return Ok(()) };
        plain.large.is_active |= is_large;
        // A request that passes a limit must not take the place of those that it overtakes.
        if is_large && !is_congested {
            self.admitted_ms = env.now.monotonic_ms;
        }
        if must_reserve {
            plain.merge.is_active = true;
            plain.merged_bytes = Some(plain.merged_bytes.unwrap_or(0) / 2);
        }
        if must_reserve && !lacks_room {
            plain.has_reservation = true;
            self.gathering.reserve();
        }
        Ok(())
    }

    /// Sends a request. The error is the reply to a WATCH that spans slots.
    #[inline]
    pub(crate) fn start(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        Request { id, spec, argv, bytes }: Request<'_>,
        plan: Plan,
        ticket: Ticket,
        env: &Env,
    ) -> Result<(), CommandError> {
        let Some(plain) = &mut client.plain else { return Ok(()) };
        let (queue, topology, kind) = (&mut plain.queue, &mut self.topology, kind_of(spec, argv));
        if kind == Kind::Watch {
            let added =
                if let Plan::Slot(slot) = plan { Route::Slot(slot) } else { Route::CrossSlot };
            client.session.watch(&argv[1..]);
            // EXEC then fails too, even if the client ignores this error.
            if *plain.watch.insert(plain.watch.unwrap_or(Route::NoKeys).and(added))
                == Route::CrossSlot
            {
                return Err(cross_slot(topology.layout));
            }
        }
        if bytes > BATCH_BYTES_MAX {
            queue.encoded.reserve(argv.iter().map(|it| it.len()));
        }
        if client.parse.has_long() {
            queue.encoded.offered.extend(client.parse.long().iter().map(|it| it.bytes()));
        }
        let first = queue.len();
        let logs_reads = plain.reads.logs_next(|| client.window.expected_with_next())
            && is_light(id)
            && !client.parse.has_long();
        let caching = client.session.tracking.as_ref().and_then(|tracking| tracking.caching);
        let mut count = 0;
        let mut push = |slot, argv: &[&[u8]]| {
            queue.add_caching(caching);
            queue.push(Target::Slot(slot), kind, argv);
            count += 1;
        };
        match plan {
            Plan::Slot(slot) => push(slot, argv),
            Plan::Publish(slot) => messages::publish(slot, argv, queue, topology, env),
            Plan::PublishLater => queue.push(Target::Shard(topology.own), Kind::Message, argv),
            Plan::Split => {
                let combine = split::split(spec, argv, push);
                queue.merge_last(count, move |replies, _, _| {
                    combine.apply(&replies, kind == Kind::Write)
                });
            }
            Plan::Keyspace(operation) => keyspace::start(operation, argv, queue, topology),
            Plan::Server(operation) => operation.start(argv, queue, topology),
            Plan::Local | Plan::CrossSlot | Plan::Multi | Plan::Queue | Plan::Exec(_) => {
                unreachable!("invariant: the caller handles these")
            }
        }
        queue.encoded.offered.clear();
        if logs_reads {
            queue.log_reads_from(first);
        }
        if may_block(spec, argv) {
            plain.blocked_at_ms = Some(env.now.monotonic_ms);
        }
        if spec.gives_or_awaits_data() && spec.changes(argv) {
            client.window.writes.add();
        }
        if matches!(plan, Plan::Keyspace(_) | Plan::Server(_)) || may_block(spec, argv) {
            client.await_replies();
        } else if spec.gives_data() {
            client.window.add(true, ticket);
        }
        self.send(ring, client, env);
        Ok(())
    }

    /// Sends the requests that have been added to the client's queue.
    #[inline]
    pub(super) fn send(&mut self, ring: &mut Ring, client: &mut Client, env: &Env) {
        let (plain, mut context) = self.context(ring, client, env);
        let is_first = !plain.is_busy;
        if is_first {
            plain.begin_round(&mut context);
            plain.is_busy = true;
        }
        plain.send(&mut context);
        if is_first && plain.queue.is_waiting_for_nothing() {
            context.forwarding.next_poll_ms = 0;
        }
        context.forwarding.is_due = true;
        plain.report(context);
        client.outstanding += u32::from(is_first);
    }

    /// Takes over a command that blocked on this node before it forwarded, and must now run again.
    pub(crate) fn take_over_blocked(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        batch: &Batch,
        env: &Env,
    ) {
        let topology = &self.topology;
        let Some((plain, command)) = client.plain.as_mut().zip(batch.commands().next()) else {
            return;
        };
        let target =
            match route_in(topology.layout, command.database, command.id, &command.arguments) {
                Route::Slot(slot) => Target::Slot(slot),
                Route::NoKeys | Route::CrossSlot => Target::Shard(topology.own),
            };
        transactions::with_argv(&command, |argv| {
            plain.queue.push(target, kind_of(spec(command.id), argv), argv)
        });
        client.lock = None;
        client.await_replies();
        self.send(ring, client, env);
    }

    /// Starts a local command of a pending EXEC, and returns true, if it covers all shards.
    pub(crate) fn start_queued(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        argv: &[&[u8]],
        env: &Env,
    ) -> bool {
        let operation = lookup(argv[0]).and_then(|id| server::Operation::of(spec(id), argv, env));
        let Some(operation) = operation.filter(|it| !it.needs_all_shards()) else { return false };
        let (plain, context) = self.context(ring, client, env);
        plain.desync();
        operation.start(argv, &mut plain.queue, &mut context.forwarding.topology);
        client.await_exec();
        self.send(ring, client, env);
        true
    }

    /// Sends a plain client's changed session to all shards. Its next reply waits for that.
    pub(crate) fn sync_session(&mut self, ring: &mut Ring, client: &mut Client, env: &Env) {
        let (plain, context) = self.context(ring, client, env);
        plain.desync();
        server::sync_all(&mut plain.queue, &context.forwarding.topology);
        self.send(ring, client, env);
    }

    /// Updates a client's part in the limits, and frees what it has reserved but not used.
    pub(crate) fn recount(&mut self, ring: &mut Ring, client: &mut Client, env: &Env) {
        let (plain, context) = self.context(ring, client, env);
        plain.report(context);
    }
}
