//! Decides where each command of a plain client runs, and when it may start.
//!
//! Requests for hash slots are pipelined. Nearly all other commands wait for the earlier replies,
//! so a client's state never changes while it has requests that may have to be repeated.

use super::isolation::ShardSet;
use super::plain_client::PlainClient;
use super::protocol::FLUSH;
use super::queue::{Kind, Queue, Target};
use super::topology::Topology;
use super::{keyspace, server, split, transactions};
use crate::engine::base::error::CommandError;
use crate::engine::base::slot::Layout;
use crate::engine::command::batch::Batch;
use crate::engine::command::{
    CommandId, CommandSpec, Flags, Handler, NodeCommand, SessionCommand, spec,
};
use crate::engine::state::sharding::Route;
use crate::engine::state::sharding::routing::{cross_slot, route_in};
use crate::limits::BATCH_BYTES_MAX;
use crate::net::ring::Ring;
use crate::node::host::clock::nanoseconds;
use crate::node::net_role::clients::{Client, Hold};
use crate::node::net_role::dispatch::Dispatched;
use crate::node::net_role::hold_queues::Cause;
use crate::node::net_role::{NetRole, admission, tracking};
use crate::node::session::{Session, Transaction, is_keyword, is_never_queued};

/// A client's queue may have this size even while the role is congested.
const FREE_BYTES: usize = 4 << 10;

type Call<'a> = (CommandId, &'static CommandSpec, &'a [&'a [u8]]);

#[derive(Clone, Copy)]
enum Plan {
    /// The entry node runs it like the command of any client.
    Local,
    Slot(u16),
    Split,
    CrossSlot,
    Keyspace(keyspace::Operation),
    Server(server::Operation),
    Multi,
    /// An EXEC that is forwarded, and the slots of its commands.
    Exec(Route),
}

impl Plan {
    #[inline]
    fn of((_, spec, argv): Call<'_>, route: Route, session: &Session, layout: Layout) -> Self {
        match route {
            Route::Slot(slot) if !matches!(spec.handler, Handler::Node(NodeCommand::Delmatch)) => {
                Self::Slot(slot)
            }
            Route::CrossSlot if split::stride(spec, argv).is_some() => Self::Split,
            Route::CrossSlot => Self::CrossSlot,
            _ => Self::of_keyless(spec, argv, session, layout),
        }
    }

    fn of_keyless(
        spec: &'static CommandSpec,
        argv: &[&[u8]],
        session: &Session,
        layout: Layout,
    ) -> Self {
        use keyspace::Operation::{Delmatch, Flush, Keys, RandomKey, Scan, Size};
        match spec.name {
            "multi" => Self::Multi,
            "exec" if let Some(queued) = &session.transaction => {
                match transactions::route(queued, layout) {
                    Route::NoKeys if !session.watches => Self::Local,
                    route => Self::Exec(route),
                }
            }
            "keys" => Self::Keyspace(Keys),
            "dbsize" => Self::Keyspace(Size),
            "randomkey" => Self::Keyspace(RandomKey((nanoseconds() >> 10) as usize)),
            "flushdb" | "flushall" => Self::Keyspace(Flush),
            "delmatch" => Self::Keyspace(Delmatch(layout.whole_slot(session.database))),
            "scan" => Self::Keyspace(Scan),
            _ => server::Operation::of(spec, argv).map_or(Self::Local, Self::Server),
        }
    }

    /// Whether its reply is merged from parts that can be of any size.
    fn may_merge_much(self, spec: &CommandSpec) -> bool {
        use keyspace::Operation::{Keys, Scan};
        match self {
            Self::Split => matches!(spec.name, "mget" | "json.mget"),
            _ => matches!(self, Self::Exec(Route::CrossSlot) | Self::Keyspace(Keys | Scan)),
        }
    }

    /// The shards that it may send requests to.
    #[cold]
    fn shards(self, (_, spec, argv): Call<'_>, session: &Session, topology: &Topology) -> ShardSet {
        let slots = match (self, &session.transaction) {
            (Self::Slot(slot) | Self::Exec(Route::Slot(slot)), _) => vec![slot],
            (Self::Split, _) => split::slots(spec, argv),
            (Self::Exec(_), Some(it)) => transactions::slots(it, topology.layout).collect(),
            _ => return ShardSet::ALL,
        };
        slots.into_iter().map(|slot| topology.resolve(Target::Slot(slot))).collect()
    }

    /// The error for a command that cannot be part of a transaction.
    fn check_queued(self, layout: Layout) -> Result<(), CommandError> {
        const ALL_SHARDS: CommandError =
            CommandError::text("ERR this command runs on all shards; send it outside MULTI");
        match self {
            Self::CrossSlot => Err(cross_slot(layout)),
            Self::Keyspace(_) => Err(ALL_SHARDS),
            Self::Server(operation) if operation.needs_all_shards() => Err(ALL_SHARDS),
            _ => Ok(()),
        }
    }
}

/// Repeats the client's CLIENT CACHING ahead of the next request.
#[inline]
pub(super) fn add_caching(caching: Option<bool>, queue: &mut Queue) {
    if let Some(is_yes) = caching {
        queue.add_command(&[b"CLIENT", b"CACHING", if is_yes { b"YES" } else { b"NO" }]);
    }
}

#[inline]
fn may_block(spec: &CommandSpec, argv: &[&[u8]]) -> bool {
    spec.flags.contains(Flags::BLOCKING) && spec.may_block(argv)
}

#[inline]
fn kind_of(spec: &CommandSpec, argv: &[&[u8]]) -> Kind {
    match spec.handler {
        Handler::Session(SessionCommand::Watch) => Kind::Watch,
        _ if spec.only_reads(argv.get(1)) => Kind::Read,
        _ if spec.may_lock() && argv.iter().skip(4).any(|it| is_keyword(it, "ONCLOSE")) => {
            Kind::Lock
        }
        _ if may_block(spec, argv) => Kind::Blocking,
        _ => Kind::Write,
    }
}

fn wait_for_replies(client: &mut Client) -> Option<Dispatched> {
    client.hold = Hold::Barrier;
    Some(Dispatched::NotYet)
}

impl NetRole {
    /// Returns `None` if the command runs on this node, like that of any client.
    #[inline(never)]
    pub(in crate::node::net_role) fn try_forward(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        call @ (id, spec, argv): Call<'_>,
        bytes: usize,
    ) -> Option<Dispatched> {
        if client.remote.is_some() {
            return self.screen_remote(ring, client, (id, argv));
        }
        if !self.adopt_plain_client(client) {
            return None;
        }
        let layout = self.forwarding().topology.layout;
        let (plain, session) = (client.plain.as_mut()?, &client.session);
        if plain.watch.is_some() && !session.watches {
            plain.unwatch(ring);
        }
        let is_queued = session.transaction.is_some() && !is_never_queued(spec);
        let route = self.sharding.route_of(session.next_database(), id, argv);
        let plan = match Plan::of(call, route, session, layout) {
            plan @ (Plan::Multi | Plan::Exec(_)) => plan,
            _ if session.transaction.is_some() && !is_queued => Plan::Local,
            // The diagnostics of a node that is cut off must not depend on other shards.
            Plan::Server(it) if !it.needs_all_shards() && !self.env.is_serving() => Plan::Local,
            plan => plan,
        };
        if self.pause.is_active()
            && self.pause.applies_to(client, spec, argv)
            && let Some(dispatched) = self.hold_or_redirect(ring, client, id, argv)
        {
            return Some(dispatched);
        }
        self.follow_plan(ring, client, (plan, is_queued), call, bytes)
    }

    #[inline]
    fn follow_plan(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        (plan, is_queued): (Plan, bool),
        call @ (id, spec, argv): Call<'_>,
        bytes: usize,
    ) -> Option<Dispatched> {
        let layout = self.forwarding().topology.layout;
        let is_local = matches!(plan, Plan::Local) && !is_queued;
        if is_local && !spec.runs_script() {
            // The user may just have been added through another node.
            if server::is_failed_login(spec, argv, self.users.view(&self.env).users)
                && self.env.is_serving()
                && self.run_first(ring, client, server::catch_up)
            {
                return wait_for_replies(client);
            }
            return self.prepare_local(client, spec, argv);
        }
        let added = match (plan, &client.session.transaction) {
            (Plan::Split, None) => split::added_bytes(spec, argv),
            (Plan::Exec(Route::CrossSlot), Some(it)) => transactions::added_bytes(it, layout),
            _ => 0,
        };
        let refusal =
            admission::check(&client.session, (spec, argv), false, &self.users, &self.env);
        let refusal = refusal.or_else(|| match plan {
            _ if is_queued => {
                Transaction::check(spec, &argv[1..]).and(plan.check_queued(layout)).err()
            }
            Plan::CrossSlot if spec.name != "watch" => Some(cross_slot(layout)),
            _ => (added > 0 && added as u64 > self.env.shared.ledger.pools().client_input())
                .then_some(CommandError::OverBudget),
        });
        if refusal.is_some() {
            self.admit_or_refuse(ring, client, (id, spec), argv, refusal);
            return Some(Dispatched::Done);
        }
        if spec.runs_script()
            && spec.name.starts_with("evalsha")
            && self.copy_script_first(ring, client, plan, argv[1])
        {
            return wait_for_replies(client);
        }
        match plan {
            _ if is_local => return self.prepare_local(client, spec, argv),
            _ if is_queued => _ = self.try_queue(ring, client, id, spec, argv),
            _ if !self.may_start(client, plan, call, bytes + added) => {
                return Some(Dispatched::NotYet);
            }
            _ if !self.admit_bytes(ring, client, added) => {}
            Plan::Multi | Plan::Exec(_) if let Handler::Session(command) = spec.handler => {
                let dispatched = self.run_session_command(ring, client, (id, command), argv);
                // An EXEC can fail before it has sent anything.
                let (plain, context) = self.context(ring, client);
                plain.report(context);
                if dispatched != Dispatched::Done {
                    return Some(Dispatched::NotYet);
                }
            }
            _ => self.start(ring, client, plan, call),
        }
        self.note_command(client, (id, spec), argv, is_queued);
        Some(Dispatched::Done)
    }

    /// Returns whether the client's commands are forwarded. Once they are, that does not change
    /// with the setting, since the client would not follow a redirect.
    #[inline]
    pub(in crate::node::net_role) fn adopt_plain_client(&mut self, client: &mut Client) -> bool {
        let session = &mut client.session;
        if client.plain.is_none()
            && !session.is_direct
            && client.remote.is_none()
            && self.forwarding.as_ref().is_some_and(|it| it.topology.layout.is_plain())
        {
            // It may have state on this node from before the cluster became a shard.
            let plain = client.plain.insert(Box::<PlainClient>::default());
            (plain.watch, plain.is_watch_lost) =
                (session.watches.then_some(Route::NoKeys), session.watches);
            if session.tracking.is_some() {
                plain.notices.invalidate(FLUSH);
                session.tracking_changed = true;
                tracking::report_change(client, &self.env);
            }
        }
        client.is_plain()
    }

    fn prepare_local(
        &mut self,
        client: &mut Client,
        spec: &CommandSpec,
        argv: &[&[u8]],
    ) -> Option<Dispatched> {
        let is_backpressured = self.is_backpressured(client);
        let plain = client.plain.as_mut()?;
        match spec.handler {
            Handler::Node(NodeCommand::Ping | NodeCommand::Echo) => {}
            Handler::Node(NodeCommand::Client)
                if argv.get(1).is_some_and(|it| is_keyword(it, "CACHING")) => {}
            _ if plain.is_busy => return wait_for_replies(client),
            _ if is_backpressured => {
                self.held.add(client, Cause::Backpressure);
                return Some(Dispatched::NotYet);
            }
            Handler::Engine(_) => {}
            Handler::Session(SessionCommand::Reset) => {
                plain
                    .upstreams
                    .drain(..)
                    .for_each(|it| self.forwarding().close_channel(it.channel));
            }
            Handler::Node(_) | Handler::Session(_) => plain.desync(),
        }
        None
    }

    /// Sends requests ahead of the client's next command, once. Returns whether that must wait.
    fn run_first(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        add: impl FnOnce(&mut Queue, &Topology),
    ) -> bool {
        let (is_idle, number) = (client.outstanding == 0, Some(client.session.commands));
        let (plain, context) = self.context(ring, client);
        let is_needed = plain.prepared != number;
        if is_needed && is_idle {
            plain.prepared = number;
            add(&mut plain.queue, &context.forwarding.topology);
            self.send_forwarded(ring, client);
        }
        is_needed
    }

    /// Returns whether an EVALSHA must wait for its script to be copied.
    fn copy_script_first(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        plan: Plan,
        sha: &[u8],
    ) -> bool {
        let topology = &self.forwarding().topology;
        let target = match plan {
            Plan::Slot(slot) => Target::Slot(slot),
            _ => Target::Shard(topology.own),
        };
        !topology.has_script(sha, target)
            && self.run_first(ring, client, |queue, topology| {
                server::copy_script(sha.to_vec(), target, Kind::Optional, queue, topology)
            })
    }

    /// Returns false if the client has been put on hold instead.
    #[inline]
    fn may_start(
        &mut self,
        client: &mut Client,
        plan: Plan,
        call @ (_, spec, argv): Call<'_>,
        bytes: usize,
    ) -> bool {
        let buffered_bytes_max = self.buffered_bytes_max();
        let (Some(plain), Some(forwarding)) = (&mut client.plain, &mut self.forwarding) else {
            return true;
        };
        let (session, window) = (&client.session, &client.window);
        let (target, is_exclusive, gives_data) = match plan {
            Plan::Slot(slot) => {
                (Some(Target::Slot(slot)), may_block(spec, argv), spec.gives_data())
            }
            Plan::Split => (None, false, spec.gives_data()),
            Plan::Multi => return true,
            Plan::Exec(_) => (None, session.watches, true),
            _ => (None, true, true),
        };
        let bytes = plain.queue.used_bytes() + bytes + session.queued_bytes();
        let is_large =
            bytes > FREE_BYTES || target.is_none() && window.mean_reply_bytes() > FREE_BYTES;
        let is_congested = is_large
            && (self.held.has_earlier(Cause::Forwarding) || forwarding.is_congested(&self.env));
        let must_reserve = plan.may_merge_much(spec) && !plain.merge.is_active;
        let lacks_room = must_reserve
            && (self.held.has_earlier(Cause::Gathering)
                && self.held.resuming != Some(Cause::Forwarding)
                || !forwarding.gathering.has_room(&self.env));
        if (is_congested || lacks_room) && client.outstanding == 0 {
            plain.needed = plan.shards(call, session, &forwarding.topology);
        }
        // Replies that wait for those of another shard must fit here. Left with their owners, they
        // could make two shards that are short of memory wait for each other.
        let may_pile_up = || {
            let shard = target.and_then(|target| forwarding.topology.resolve(target));
            window.expected_bytes() + window.mean_reply_bytes() > buffered_bytes_max
                && plain.upstreams.iter().any(|it| it.in_flight > 0 && Some(it.shard) != shard)
        };
        if client.outstanding > 0
            && (!plain.is_busy
                || is_exclusive
                || is_congested
                || lacks_room
                || bytes > BATCH_BYTES_MAX
                || plain.must_wait(forwarding)
                || gives_data && (window.is_full() || may_pile_up()))
        {
            client.hold = Hold::Barrier;
        } else if lacks_room && !forwarding.awaited_by_merges.lets_pass(plain.needed) {
            self.held.add(client, Cause::Gathering);
        } else if is_congested && !forwarding.awaited_by_large.lets_pass(plain.needed) {
            self.held.add(client, Cause::Forwarding);
        } else {
            plain.large.is_active |= is_large;
            plain.merge.is_active |= must_reserve;
            // A request that passes a limit must not take the place of those that it overtakes.
            if is_large && !is_congested {
                forwarding.admitted_ms = self.env.now.monotonic_ms;
            }
            if must_reserve && !lacks_room {
                plain.has_reservation = true;
                forwarding.gathering.reserve();
            }
        }
        client.hold == Hold::None
    }

    #[inline]
    fn start(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        plan: Plan,
        (_, spec, argv): Call<'_>,
    ) {
        let (Some(plain), Some(forwarding)) = (&mut client.plain, &mut self.forwarding) else {
            return;
        };
        let (queue, topology, kind) =
            (&mut plain.queue, &mut forwarding.topology, kind_of(spec, argv));
        if kind == Kind::Watch {
            let added =
                if let Plan::Slot(slot) = plan { Route::Slot(slot) } else { Route::CrossSlot };
            client.session.watch(&argv[1..]);
            // EXEC then fails too, even if the client ignores this error.
            if *plain.watch.insert(plain.watch.unwrap_or(Route::NoKeys).and(added))
                == Route::CrossSlot
            {
                let error = cross_slot(topology.layout);
                return self.reply(ring, client, |reply| reply.error(&error));
            }
        }
        if client.parse.has_long() {
            queue.encoded.offered = client.parse.long();
        }
        let caching = client.session.tracking.as_ref().and_then(|tracking| tracking.caching);
        let mut count = 0;
        let mut push = |slot, argv: &[&[u8]]| {
            add_caching(caching, queue);
            queue.push(Target::Slot(slot), kind, argv);
            count += 1;
        };
        match plan {
            Plan::Slot(slot) => push(slot, argv),
            Plan::Split => {
                let combine = split::split(spec, argv, push);
                queue.merge_last(count, move |replies, _, _| {
                    combine.apply(&replies, kind == Kind::Write)
                });
            }
            Plan::Keyspace(operation) => keyspace::start(operation, argv, queue, topology),
            Plan::Server(operation) => operation.start(argv, queue, topology),
            Plan::Local | Plan::CrossSlot | Plan::Multi | Plan::Exec(_) => {
                unreachable!("invariant: the caller handles these")
            }
        }
        queue.encoded.offered.clear();
        if matches!(plan, Plan::Keyspace(_) | Plan::Server(_)) || may_block(spec, argv) {
            client.hold = Hold::Barrier;
        } else if spec.gives_data() {
            client.window.add(true, self.pass.ticket());
        }
        self.send_forwarded(ring, client);
    }

    /// Sends the requests that have been added to the client's queue.
    #[inline]
    pub(super) fn send_forwarded(&mut self, ring: &mut Ring, client: &mut Client) {
        let (plain, mut context) = self.context(ring, client);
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
    pub(in crate::node::net_role) fn forward_blocked(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        batch: &Batch,
    ) {
        let topology = &self.forwarding().topology;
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
        (client.hold, client.lock) = (Hold::Barrier, None);
        self.send_forwarded(ring, client);
    }

    /// Reports a changed tracking mode. For a plain client, the next reply waits until all shards
    /// have it.
    #[inline]
    pub(in crate::node::net_role) fn report_tracking(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
    ) {
        if client.session.tracking_changed
            && client.is_plain()
            && client.outstanding == 0
            && client.exec.is_none()
        {
            let (plain, context) = self.context(ring, client);
            plain.desync();
            server::sync_all(&mut plain.queue, &context.forwarding.topology);
            self.send_forwarded(ring, client);
        }
        tracking::report_change(client, &self.env);
    }
}
