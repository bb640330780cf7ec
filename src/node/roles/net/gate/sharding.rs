//! What a net role does because its cluster is a shard. The engine decides whether a command runs
//! here; this role's copy of the state may lag, and only ever delays or refuses a command.
//!
//! - **Holds.** While a slot changes owners, neither the source nor the target serves it, and each
//!   would redirect to the other. So commands for it wait here until the outcome is known. At the
//!   source, the hold begins before the freeze, which waits for the writes in flight: the *drain*.
//! - **MULTI.** A command that cannot run here is refused when it is queued, as in Redis.
//! - **Shard channels.** Their subscribers are unsubscribed when the slot has moved away.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use crate::base::error_code::ErrorCode;
use crate::engine::base::error::CommandError;
use crate::engine::base::reply::Reply;
use crate::engine::base::slot::{Layout, key_slot};
use crate::engine::command::{CommandId, Handler, SessionCommand, resolve, spec};
use crate::engine::state::sharding::routing::{
    self, Route, cross_slot, redirection, route, route_in,
};
use crate::net::ring::Ring;
use crate::node::roles::net::client::arrival::{
    Access, Diversion, Foreign, Redirected, Traffic, is_incoming,
};
use crate::node::roles::net::client::verdict::{Halt, Refusal, Request, Verdict};
use crate::node::roles::net::client::{Client, Clients, Closing, Reading, redirects};
use crate::node::roles::net::env::Env;
use crate::node::roles::net::features::pubsub;
use crate::node::roles::net::forwarding::home;
use crate::node::roles::net::pass::{Pass, proposals};
use crate::node::shared::session::{Transaction, is_never_queued};
use crate::shard::{self, JobId, Shard, SlotSet};

use super::admission;

/// Client libraries take `LOADING` as a reason to reconnect and retry.
const LEFT: CommandError =
    CommandError::text("LOADING this node's shard has left the cluster; use another node");

const OVERTAKING: CommandError =
    CommandError::text("LOADING an earlier command was redirected; reconnect and repeat both");

#[derive(Default)]
pub(crate) struct Sharding {
    shard: Option<Arc<Shard>>,
    layout: Layout,
    held: SlotSet,
    /// The slots that are served or held.
    present: SlotSet,
    /// The last job for which this role has reported its drain.
    drained: Option<JobId>,
    /// The node is about to stop.
    is_leaving: bool,
    /// The shard has been removed or replaced.
    has_left: bool,
    /// Caches whether either is so, or any slot is held or incoming.
    is_active: bool,
}

impl Sharding {
    /// Whether commands must pass [`Self::redirect`], [`Self::keep_order`] and
    /// [`Self::must_wait`].
    #[inline]
    pub(crate) fn is_active(&self) -> bool {
        self.is_active
    }

    /// Whether this command must pass [`Self::keep_order`], because another shard has its slot.
    #[inline]
    pub(crate) fn is_foreign(&self, id: CommandId, argv: &[&[u8]]) -> bool {
        self.shard.is_some()
            && !self.layout.is_plain()
            && spec(id).accepts(argv.len())
            && matches!(route(id, &argv[1..]), Route::Slot(slot) if !self.present.contains(slot))
    }

    pub(crate) fn has_left(&self) -> bool {
        self.has_left
    }

    /// A shard that has left only finishes the input of the clients that it is closing.
    #[inline]
    pub(crate) fn turns_away(&self, client: &Client) -> bool {
        self.has_left && client.closing == Closing::No
    }

    /// Refuses what needs the users or messages of a cluster that this shard has left. Operators
    /// can still inspect and stop the node, and cluster clients get their redirects.
    pub(crate) fn check_member(
        &self,
        client: &Client,
        Request { spec, argv, .. }: Request<'_>,
    ) -> Verdict {
        if !self.turns_away(client) || client.remote.is_some() {
            return Ok(());
        }
        let is_refused = match spec.name {
            "subscribe" | "psubscribe" => true,
            "ssubscribe" | "publish" | "spublish" => self.layout.is_plain(),
            "ping" | "exec" => client.is_plain(),
            name => {
                client.is_plain()
                    && !name.starts_with("raft.")
                    && admission::needs_cluster(spec, argv)
            }
        };
        if is_refused { Err(Halt::Refuse(Refusal::Final(LEFT))) } else { Ok(()) }
    }

    pub(crate) fn begin_leaving(&mut self) {
        self.is_leaving = self.shard.is_some();
        self.is_active |= self.is_leaving;
    }

    /// MOVED for a command that the leader should run, because this node is about to stop. An open
    /// transaction ends here, and a client with a MOVING notification leaves by itself.
    pub(crate) fn redirect(
        &self,
        client: &mut Client,
        Request { id, argv, .. }: Request<'_>,
        env: &Env,
    ) -> Option<CommandError> {
        let session = &client.session;
        let is_notified = session.maintenance.as_ref().is_some_and(|it| it.is_notified);
        let has_begun = session.transaction.as_ref().is_some_and(|it| it.route != Route::NoKeys);
        if !self.is_leaving
            || !client.is_redirected && (is_notified || has_begun || session.watches)
        {
            return None;
        }
        let route = self.route_of(session.next_database(), id, argv);
        let Route::Slot(slot) = route else { return None };
        let moved =
            redirects::to_leader(route, session, env).filter(|_| self.present.contains(slot));
        // A later command must not overtake a redirected one, even if the leader is lost.
        let shard = self.shard.as_ref().filter(|_| client.is_redirected);
        let error = moved.or_else(|| Some(redirection(shard?, slot)));
        client.is_redirected |= error.is_some();
        error
    }

    /// MOVED to replace a LOADING error, if the leader can run the command.
    pub(crate) fn redirect_if_loading(
        &self,
        error: &str,
        client: &mut Client,
        Request { id, spec, argv, .. }: Request<'_>,
        env: &Env,
    ) -> Option<CommandError> {
        if !matches!(ErrorCode::of(error), ErrorCode::Loading) {
            return None;
        }
        let session = &client.session;
        let Route::Slot(slot) = self.route_of(session.next_database(), id, argv) else {
            return None;
        };
        let leader = redirects::leader_for(session, env)?;
        let moved = routing::moved(slot, &leader);
        let mut diversion = match client.redirected.take().map(|it| *it) {
            Some(Redirected::ToLeader(diversion)) => diversion,
            _ => Diversion::default(),
        };
        diversion.recent.extend(spec.changes(argv), env.now.monotonic_ms);
        diversion.leader = leader;
        client.redirected = Some(Box::new(Redirected::ToLeader(diversion)));
        Some(moved)
    }

    /// A malformed command has no keys, and gets its usual error. As in Redis, SUNSUBSCRIBE works
    /// on any node.
    pub(crate) fn route_of(&self, database: u8, id: CommandId, argv: &[&[u8]]) -> Route {
        let spec = spec(id);
        // The engine routes a subcommand before it checks its arity, which only the owner does.
        let is_for_owner = || self.layout.is_plain() && !spec.subcommands.is_empty();
        match spec.name != "sunsubscribe" && (resolve(spec, &argv[1..]).is_ok() || is_for_owner()) {
            true => route_in(self.layout, database, id, &argv[1..]),
            false => Route::NoKeys,
        }
    }

    /// Stops a command that could overtake a redirected one. For plain clients, the forwarding
    /// node keeps the order.
    pub(crate) fn keep_order(
        &self,
        ring: &Ring,
        client: &mut Client,
        request: Request<'_>,
        env: &Env,
    ) -> Option<Halt> {
        let (Request { id, spec, argv, .. }, session) = (request, &client.session);
        let diversion = match client.redirected.as_deref_mut() {
            Some(Redirected::ToLeader(it)) if !it.recent.has_ended(session.active_at_ms) => it,
            _ => return self.follow_arrival(ring, client, request, env),
        };
        let Route::Slot(slot) = self.route_of(session.next_database(), id, argv) else {
            return None;
        };
        if !diversion.recent.covers(spec.changes(argv)) {
            return None;
        }
        diversion.recent.extend(spec.changes(argv), env.now.monotonic_ms);
        match redirects::leader_for(session, env) {
            Some(leader) => diversion.leader = leader,
            None if env.shared.raft.leads.load(Relaxed) => {
                return Some(Halt::Refuse(Refusal::Final(OVERTAKING)));
            }
            None => {}
        }
        Some(Halt::Refuse(Refusal::Isolated(routing::moved(slot, &diversion.leader))))
    }

    /// Begins, applies or ends the client's [`Foreign`] state.
    fn follow_arrival(
        &self,
        ring: &Ring,
        client: &mut Client,
        Request { id, spec, argv, .. }: Request<'_>,
        env: &Env,
    ) -> Option<Halt> {
        let ((_, sent_bytes), session) = (client.position(ring), &client.session);
        let (commands, received_bytes) = (session.commands, session.totals.received_bytes);
        let now = Traffic { commands, received_bytes, sent_bytes };
        let mut foreign = match client.redirected.take().map(|it| *it) {
            Some(Redirected::ToOwner(it)) => it,
            _ => Foreign::default(),
        };
        // A client whose socket is not being read may still be sending.
        let is_heard = client.reading != Reading::Stopped || !foreign.is_held();
        foreign.expire(now, if is_heard { session.active_at_ms } else { env.now.monotonic_ms });
        let sees_redirects = session.authenticated && !session.replies.are_dropped();
        let shard = self.shard.as_ref().filter(|_| sees_redirects && !self.layout.is_plain());
        let is_exec = matches!(spec.handler, Handler::Session(SessionCommand::Exec));
        let (route, is_write) = match &session.transaction {
            Some(it) if is_exec && !it.aborted && !foreign.is_in_pipeline() => {
                (it.route, it.writes)
            }
            _ => (self.route_of(0, id, argv), spec.changes(argv)),
        };
        let mut halt = None;
        if let (Some(shard), Route::Slot(slot)) = (shard, route) {
            let start = match session.transaction.is_some() && !is_exec {
                false => Some(now),
                true if self.may_queue(shard, slot) => None,
                true => Some(now.before_refusal()),
            };
            let access = Access { slot, is_write, is_present: self.present.contains(slot), start };
            halt = foreign.check(access, shard, now, env.now.monotonic_ms);
        }
        client.redirected = (!foreign.is_empty()).then(|| Box::new(Redirected::ToOwner(foreign)));
        halt
    }

    /// How many databases clients can select.
    pub(crate) fn databases(&self, env: &Env) -> usize {
        if self.shard.is_some() && !self.layout.is_plain() {
            1
        } else {
            env.settings.shared().databases()
        }
    }

    /// Whether this command would run on a held slot, which is then noted in the client.
    pub(crate) fn must_wait(
        &self,
        client: &mut Client,
        Request { id, argv, .. }: Request<'_>,
    ) -> bool {
        if self.held.is_empty() || !client.session.authenticated {
            return false;
        }
        let route = match (&client.session.transaction, spec(id).handler) {
            (Some(queued), Handler::Session(SessionCommand::Exec)) if !queued.aborted => {
                queued.route
            }
            (None, _) => self.route_of(client.session.database, id, argv),
            (Some(_), _) => return false,
        };
        match home::remote_route(route, spec(id), &client.session, self.layout) {
            Route::Slot(slot) if self.holds(slot) => client.awaited_slot = slot,
            _ => return false,
        }
        true
    }

    /// Routes a command that is about to be queued, and adds its slot to the transaction's.
    pub(crate) fn check_queued(
        &self,
        transaction: &mut Transaction,
        id: CommandId,
        argv: &[&[u8]],
    ) -> Result<(), CommandError> {
        let Some(shard) = self.shard.as_ref().filter(|_| !is_never_queued(spec(id))) else {
            return Ok(());
        };
        let route = self.route_of(transaction.database, id, argv);
        transaction.route = transaction.route.and(route);
        match route {
            Route::NoKeys => Ok(()),
            Route::Slot(slot) if self.may_queue(shard, slot) => Ok(()),
            Route::Slot(slot) => Err(redirection(shard, slot)),
            Route::CrossSlot => Err(cross_slot(self.layout)),
        }
    }

    /// The slot may have arrived by the time of EXEC.
    fn may_queue(&self, shard: &Shard, slot: u16) -> bool {
        self.present.contains(slot) || is_incoming(shard, slot)
    }

    /// Adopts a new state. Returns whether slots may have moved away.
    pub(crate) fn update(&mut self, shard: Arc<Shard>, pass: &mut Pass, env: &Env) -> bool {
        let mut held = shard.held();
        if let Some((job, _)) = shard.draining() {
            held = held.union(&job.slots);
            if self.drained.replace(job.id) != Some(job.id) && env.is_serving() {
                let (id, nets) = (shard::encode(&job.id), env.mailboxes.nets.len().to_string());
                let arguments: [&[u8]; 3] = [b"DRAINED", &id, nets.as_bytes()];
                pass.add_internal(proposals::command_id(b"raft.shard"), &arguments, env);
            }
        }
        let (present, layout) = (shard.served().union(&held), shard.layout());
        let has_moved = self.shard.is_none() || present != self.present || layout != self.layout;
        self.layout = layout;
        self.has_left = shard.has_left();
        self.is_active =
            self.is_leaving || self.has_left || !held.is_empty() || shard.incoming().is_some();
        (self.shard, self.held, self.present) = (Some(shard), held, present);
        has_moved
    }

    /// Settles all held slots. Precondition: the node is stopping.
    pub(crate) fn stop_holding(&mut self) {
        self.held = SlotSet::default();
    }

    /// Whether this slot is held or, for `None`, any.
    pub(crate) fn holds(&self, slot: u16) -> bool {
        self.held.contains(slot)
    }

    /// Sends `sunsubscribe` for the shard channels of other shards, on which cluster clients
    /// subscribe at the new owner.
    pub(crate) fn end_moved_subscriptions(
        &self,
        ring: &mut Ring,
        clients: &mut Clients,
        pass: &mut Pass,
        env: &Env,
    ) {
        if self.layout.is_plain() {
            return;
        }
        let is_gone = |channel: &[u8]| !self.present.contains(key_slot(channel));
        for client in clients.iter_mut() {
            let mut reply = Reply::new(client.session.protocol);
            client.session.subscriptions.end_shard_channels(is_gone, &mut reply);
            if !reply.buffer.is_empty() {
                pubsub::collect_changes(client, pass, env);
                let is_ending = client.session.subscriptions.ending.is_some();
                if is_ending && !client.session.replies.are_dropped() {
                    pass.add_canned(client, &reply.buffer);
                } else {
                    if is_ending {
                        pubsub::await_report(client, pass, env);
                    }
                    client.push(ring, &reply.buffer);
                    env.count_output(reply.buffer.len());
                }
            }
        }
    }
}
