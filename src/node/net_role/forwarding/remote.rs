//! The owner's side: accepts links, and decides whether a remote session's commands may run.
//!
//! Once a command is refused, so are all later ones, until the entry node starts a new round. The
//! same holds after the shard's slots have changed. Otherwise a slot could arrive in the middle of
//! a pipeline, and its rest would run before its beginning.

use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use super::links::cluster_id;
use super::protocol::{
    BLOCKED, CATCH_UP, DATABASE, FLUSH, INVALIDATE, LINK, NOT_RUN, PING, SESSION, STAMP, UNWATCH,
};
use super::queue::Target;
use super::topology::Topology;
use crate::engine::base::error::CommandError;
use crate::engine::base::reply::{Protocol, Reply};
use crate::engine::command::{CommandId, NodeCommand, spec};
use crate::engine::state::sharding::Route;
use crate::net::ring::channels::LOOPBACK;
use crate::net::ring::{Connection, Ring};
use crate::net::socket::UNIX_ADDRESS;
use crate::node::commands;
use crate::node::net_role::clients::{Client, Hold};
use crate::node::net_role::dispatch::Dispatched;
use crate::node::net_role::env::Env;
use crate::node::net_role::{NetRole, admission, proposals, pubsub, tracking};
use crate::node::runtime::login::LINK_PERMISSION;
use crate::node::runtime::state::NodeState;
use crate::node::session::{FORWARDED_LIBRARY, ListenerKind, Session};
use crate::shard::Refusal;

#[derive(Clone, Copy)]
pub(in crate::node::net_role) struct RemoteSession {
    /// Its client is on this node.
    pub is_local: bool,
    /// [`Topology::own_version`] at the start of this round; `None` after a refusal.
    version: Option<u64>,
    /// The entry node then knew the shard's slots, so its requests need not be routed again.
    has_same_map: bool,
}

/// Whether other nodes should forward to this one.
pub(super) fn can_serve(env: &Env) -> bool {
    matches!(env.shared.state(), NodeState::Up | NodeState::Stopping)
        && !env.shared.raft.is_stale.load(Relaxed)
}

/// Tells the entry node that the last command has blocked. Precondition: all earlier replies have
/// been written.
pub(in crate::node::net_role) fn report_blocked(ring: &mut Ring, client: &Client) {
    if client.remote.is_some() {
        ring.send_copy(client.connection, BLOCKED);
    }
}

impl RemoteSession {
    #[inline]
    fn may_run(self, topology: &Topology, env: &Env) -> bool {
        self.version == Some(topology.own_version) && (self.is_local || can_serve(env))
    }
}

impl NetRole {
    /// Remote sessions do not count towards `maxclients`, since their clients do on their nodes.
    pub(super) fn adopt_remote_session(
        &mut self,
        ring: &mut Ring,
        link: Connection,
        channel: Connection,
    ) {
        let is_local = link == LOOPBACK;
        if !self.forwarding().links.is_inbound(link) {
            return ring.close(link);
        }
        if !is_local && (self.drain.is_stopping() || self.pool.is_full()) {
            return ring.close_after_flush(channel);
        }
        ring.start_metering(channel, 0);
        ring.limit_receives(channel, self.pool.window.bytes());
        let (id, now_ms) = (self.env.shared.net.client_ids.take(), self.env.now.monotonic_ms);
        let user = self.users.for_listener(ListenerKind::Data).default_user();
        let mut session = Session::new(id, UNIX_ADDRESS, UNIX_ADDRESS, user, now_ms);
        (session.authenticated, session.forwarded_for) = (true, Some(0));
        session.library_name = FORWARDED_LIBRARY.to_vec();
        let remote = Some(RemoteSession { is_local, version: None, has_same_map: false });
        let client = Client::new(channel, session);
        self.clients.insert(Client { has_sent: true, is_over_limit: true, remote, ..client });
        self.env.shared.net.remote_sessions.fetch_add(1, Relaxed);
    }

    /// Returns `None` if the command proceeds like that of any client.
    #[inline]
    pub(super) fn screen_remote(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        (id, argv): (CommandId, &[&[u8]]),
    ) -> Option<Dispatched> {
        let (remote, topology) = (client.remote?, &self.forwarding.as_ref()?.topology);
        let is_owned = || match self.sharding.route_of(client.session.next_database(), id, argv) {
            Route::Slot(slot) => topology.resolve(Target::Slot(slot)) == Some(topology.own),
            Route::NoKeys | Route::CrossSlot => true,
        };
        let may_run = remote.may_run(topology, &self.env) && (remote.has_same_map || is_owned());
        (!may_run).then(|| self.refuse_round(ring, client))
    }

    #[cold]
    fn refuse_round(&mut self, ring: &mut Ring, client: &mut Client) -> Dispatched {
        client.remote.iter_mut().for_each(|remote| remote.version = None);
        client.session.transaction = None;
        self.write(ring, client, NOT_RUN);
        Dispatched::Done
    }

    /// Runs a subcommand of [`super::protocol::COMMAND`].
    pub(in crate::node::net_role) fn run_forwarding_command(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        arguments: &[&[u8]],
    ) -> Dispatched {
        let (Some(remote), Some(forwarding)) = (client.remote, &self.forwarding) else {
            if let Err(error) = self.accept_link(ring, client, arguments) {
                client.abort_transaction();
                self.reply(ring, client, |reply| reply.error(&error));
            }
            return Dispatched::Done;
        };
        let topology = &forwarding.topology;
        let may_run = remote.may_run(topology, &self.env);
        match *arguments {
            [SESSION | STAMP, ..] if client.outstanding > 0 => {
                client.hold = Hold::Barrier;
                return Dispatched::NotYet;
            }
            [SESSION, ref arguments @ ..] => {
                let refused = RemoteSession { version: None, ..remote };
                client.remote = Some(self.copy_session(client, arguments).unwrap_or(refused));
            }
            [DATABASE, number] if let Some(database) = self.database(number) => {
                client.session.transaction.iter_mut().for_each(|it| it.database = database);
            }
            [UNWATCH] => proposals::unwatch(&mut client.session, &mut self.pass, &self.env),
            [INVALIDATE] => self.write(ring, client, FLUSH),
            [PING] if may_run => self.reply(ring, client, Reply::ok),
            // Any linearizable read will do.
            [CATCH_UP] => pubsub::query_cluster(client, &[b"numpat".to_vec()], &mut self.pass),
            [STAMP] if may_run && remote.has_same_map && topology.shard.view().has_joined => {
                let fingerprint = topology.fingerprint(topology.own);
                let stamp = format!("{fingerprint} {} {}", client.session.id, topology.own_version);
                self.reply(ring, client, |reply| reply.simple(&stamp));
            }
            [PING | STAMP] => return self.refuse_round(ring, client),
            _ => client.disconnect(ring),
        }
        Dispatched::Done
    }

    fn database(&self, number: &[u8]) -> Option<u8> {
        parse(number).filter(|number| usize::from(*number) < self.sharding.databases(&self.env))
    }

    /// Fails if this node does not have the client's user or database, at least not yet.
    fn copy_session(&mut self, client: &mut Client, arguments: &[&[u8]]) -> Option<RemoteSession> {
        let ([user, name, fingerprint, id, address, database, is_resp3, no_touch], mode) =
            arguments.split_first_chunk()?;
        let (session, view) = (&mut client.session, self.users.view(&self.env));
        session.become_user(view.users.get(user)?);
        (session.name, session.library_version) = (name.to_vec(), id.to_vec());
        (session.forwarded_for, session.peer) = (Some(parse(id)?), parse(address)?);
        (session.database, session.no_touch) = (self.database(database)?, parse(no_touch)?);
        session.protocol = if parse(is_resp3)? { Protocol::Resp3 } else { Protocol::Resp2 };
        session.stop_tracking();
        if !mode.is_empty() {
            let argv = [&[&b"CLIENT"[..], b"TRACKING"], mode].concat();
            commands::run(NodeCommand::Client, &argv, session, &view, &mut Reply::default());
        }
        tracking::report_change(client, &self.env);
        let topology = &self.forwarding.as_ref()?.topology;
        let has_same_map = parse(fingerprint) == Some(topology.fingerprint(topology.own));
        Some(RemoteSession { version: Some(topology.own_version), has_same_map, ..client.remote? })
    }

    /// A link can act as any user, so it needs the permission and the proof of a node.
    fn accept_link(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        arguments: &[&[u8]],
    ) -> Result<(), CommandError> {
        let Self { forwarding, users, env, .. } = self;
        let (session, permission) =
            (&client.session, spec(proposals::command_id(LINK_PERMISSION[0])));
        admission::refusal(session, permission, &LINK_PERMISSION, users, env)
            .map_or(Ok(()), Err)?;
        let (&[LINK, name, id], 0) = (arguments, client.outstanding) else {
            return Err(CommandError::Syntax);
        };
        let forwarding = forwarding.as_mut().filter(|_| can_serve(env));
        let forwarding = forwarding
            .ok_or(CommandError::text("LOADING this node takes no forwarded requests"))?;
        let own = forwarding.topology.shard.view().own();
        if name != own.name.as_bytes() || id != cluster_id(own).as_bytes() {
            return Err(Refusal::WrongCluster.into());
        }
        let address = session.shown(session.peer);
        forwarding.links.accept(client.connection, Arc::clone(&session.user), address);
        forwarding.upgraded.push(client.connection);
        ring.send_copy(client.connection, b"+OK\r\n");
        (client.hold, forwarding.is_due) = (Hold::Barrier, true);
        Ok(())
    }
}

fn parse<T: FromStr>(argument: &[u8]) -> Option<T> {
    str::from_utf8(argument).ok()?.parse().ok()
}
