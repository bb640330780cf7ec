//! The owner's side: accepts links, and decides whether a remote session's commands may run.
//!
//! Once a command is refused, so are all later ones, until the entry node starts a new round. The
//! same holds after the shard's slots have changed. Otherwise a slot could arrive in the middle of
//! a pipeline, and its rest would run before its beginning.

use std::str::FromStr;
use std::sync::atomic::Ordering::Relaxed;

use crate::engine::base::error::CommandError;
use crate::engine::base::reply::{Protocol, Reply};
use crate::engine::command::NodeCommand;
use crate::engine::state::sessions::notes::Event;
use crate::engine::state::sharding::Route;
use crate::level::{Feature, Level};
use crate::net::ring::Ring;
use crate::node::commands::{self, Outcome};
use crate::node::roles::net::client::Client;
use crate::node::roles::net::client::plain::RemoteSession;
use crate::node::roles::net::client::verdict::{self, Halt, Verdict};
use crate::node::roles::net::client::waits::Reason;
use crate::node::roles::net::env::Env;
use crate::node::roles::net::features::command_stats::CommandStats;
use crate::node::roles::net::features::tracking;
use crate::node::roles::net::features::users::Users;
use crate::node::roles::net::pass::{Pass, proposals};
use crate::node::roles::net::upstream::protocol::{
    ADOPT, BLOCKED, CATCH_UP, DATABASE, FLUSH, INVALIDATE, KEEPALIVE, LINK, LOGIN, NAME, NOT_RUN,
    PING, RELEASE, RESOLVE, RESUME, SESSION, STAMP, Stamp, UNDELIVERED, UNWATCH,
};
use crate::node::roles::net::upstream::queue::Target;
use crate::node::roles::net::upstream::reader::{build, error};
use crate::node::roles::net::upstream::topology::Topology;
use crate::node::shared::mail::{Source, Undelivered};
use crate::node::shared::session::{Credential, is_keyword};
use crate::node::shared::status::state::NodeState;
use crate::shard::Refusal;

use super::links::{REPORTED_SILENCE_MS, cluster_id};
use super::{Forwarding, hosting};

const TOO_OLD: &str =
    "ERR this shard takes no requests from such an old version; upgrade that node";

/// Whether other nodes should forward to this one.
pub(super) fn can_serve(env: &Env) -> bool {
    matches!(env.shared.lifecycle.state(), NodeState::Up | NodeState::Stopping)
        && !env.shared.raft.is_stale.load(Relaxed)
}

/// Tells the entry node that the last command has blocked. Precondition: all earlier replies have
/// been written.
pub(crate) fn report_blocked(ring: &mut Ring, client: &Client) {
    if client.remote.is_some() {
        ring.send_copy(client.connection, BLOCKED);
    }
}

/// Refuses a command, and the rest of its round. Returns the reply.
#[cold]
pub(crate) fn refuse_round(client: &mut Client) -> &'static [u8] {
    client.remote.iter_mut().for_each(|remote| remote.version = None);
    client.session.transaction = None;
    NOT_RUN
}

fn stamp(client: &Client, topology: &Topology) -> Stamp {
    Stamp {
        fingerprint: topology.fingerprint(topology.own),
        session: client.session.id,
        version: topology.own_version,
        claims: topology.ownership(topology.own).digest,
    }
}

/// The parts of the role that a remote session's subcommands use.
pub(crate) struct Host<'a> {
    pub(crate) pass: &'a mut Pass,
    pub(crate) users: &'a Users,
    pub(crate) stats: &'a CommandStats,
    pub(crate) databases: usize,
    pub(crate) env: &'a Env,
}

impl Host<'_> {
    fn resolve(&self, client: &mut Client, argv: &[&[u8]]) -> Vec<u8> {
        let command =
            if is_keyword(argv[0], "ACL") { NodeCommand::Acl } else { NodeCommand::Config };
        let call = self.stats.begin_call(proposals::command_id(argv[0]), argv);
        let (session, view) = (&mut client.session, self.users.view(self.env));
        build(|reply| {
            let outcome = commands::run(command, argv, session, &view, reply);
            self.stats.end_call(&call, session, argv, &reply.buffer, self.env);
            if let Outcome::ThroughLog(argv) = outcome {
                reply.array(argv.len());
                argv.iter().for_each(|argument| reply.bulk(argument));
            }
        })
    }

    fn database(&self, number: &[u8]) -> Option<u8> {
        parse(number).filter(|number| usize::from(*number) < self.databases)
    }
}

impl RemoteSession {
    #[inline]
    fn may_run(self, topology: &Topology, env: &Env) -> bool {
        self.version == Some(topology.own_version) && (self.is_local || can_serve(env))
    }
}

impl Forwarding {
    /// Decides whether a remote session's request proceeds like that of any client.
    #[inline]
    pub(crate) fn check_remote(
        &self,
        remote: RemoteSession,
        route: impl FnOnce() -> Route,
        env: &Env,
    ) -> Verdict {
        let topology = &self.topology;
        let is_owned = || match route() {
            Route::Slot(slot) => topology.resolve(Target::Slot(slot)) == Some(topology.own),
            Route::NoKeys | Route::CrossSlot => true,
        };
        let may_run = remote.may_run(topology, env) && (remote.has_same_map || is_owned());
        if may_run { Ok(()) } else { Err(Halt::Refuse(verdict::Refusal::Round)) }
    }

    /// Runs a subcommand of RAFT.FORWARD. Returns its immediate reply, which may be empty.
    pub(crate) fn run_subcommand(
        &self,
        ring: &mut Ring,
        client: &mut Client,
        remote: RemoteSession,
        arguments: &[&[u8]],
        host: Host<'_>,
    ) -> Result<Vec<u8>, Reason> {
        let (topology, env) = (&self.topology, host.env);
        let may_run = remote.may_run(topology, env);
        match *arguments {
            [SESSION | STAMP, ..] if client.outstanding > 0 => return Err(Reason::Replies),
            [SESSION, ref arguments @ ..] => {
                let refused = RemoteSession { version: None, ..remote };
                client.remote =
                    Some(self.copy_session(client, arguments, &host).unwrap_or(refused));
            }
            [LOGIN, credential] => {
                // If this node's users are outdated too, it checks the login again later.
                client.remote = Some(RemoteSession { has_login: true, ..remote });
                let session = &mut client.session;
                session.credential = Credential::decode(credential);
                session.logged_in_at_ms = env.now.monotonic_ms;
                if !session.credential.is_valid_for(&session.user) {
                    refuse_round(client);
                }
            }
            [DATABASE, number] if let Some(database) = host.database(number) => {
                client.session.transaction.iter_mut().for_each(|it| it.database = database);
            }
            [UNWATCH] => proposals::unwatch(&mut client.session, host.pass, env),
            [NAME, ref arguments @ ..] if let Some(()) = self.name_session(client, arguments) => {}
            [ADOPT, ..] if !can_serve(env) => return Ok(NOT_RUN.to_vec()),
            [ADOPT, ref arguments @ ..]
                if let Some(()) = hosting::adopt(client, arguments, host.pass) => {}
            [RESUME, start, cursor] if let Some(()) = hosting::resume(client, start, cursor) => {}
            [RELEASE] if !env.shared.level().has(Feature::Releases) => {}
            [RELEASE] => host.pass.add_event(Event::Release { client: client.session.id }, env),
            [UNDELIVERED] => {
                let ((request, index), session) = (remote.popped, client.session.id);
                if request == client.requests && env.is_serving() {
                    proposals::return_elements(
                        vec![Undelivered { session, index }],
                        host.pass,
                        env,
                    );
                }
            }
            [INVALIDATE] => return Ok(FLUSH.to_vec()),
            [PING] if may_run => return Ok(build(Reply::ok)),
            [CATCH_UP]
                if let Some(text) = env.shared.lifecycle.state().refusal().filter(|_| may_run) =>
            {
                return Ok(error(text));
            }
            [CATCH_UP] if may_run => {
                host.pass.pending.reads.push(
                    proposals::command_id(b"raft.shard"),
                    0,
                    &[b"standing"],
                );
                host.pass.assign_untracked(client, Source::Reads);
            }
            [RESOLVE, ref argv @ ..] if may_run && remote.is_local => {
                return Ok(host.resolve(client, argv));
            }
            [STAMP] if may_run && remote.has_same_map && topology.shard.view().has_joined => {
                return Ok(stamp(client, topology).encode());
            }
            [PING | STAMP | CATCH_UP] | [RESOLVE, ..] => return Ok(refuse_round(client).to_vec()),
            _ => client.disconnect(ring),
        }
        Ok(Vec::new())
    }

    /// Fails if this node does not have the client's user or database, at least not yet.
    fn copy_session(
        &self,
        client: &mut Client,
        arguments: &[&[u8]],
        host: &Host<'_>,
    ) -> Option<RemoteSession> {
        let ([user, name, fingerprint, id, address, database, is_resp3, no_touch], mode) =
            arguments.split_first_chunk()?;
        let (session, view) = (&mut client.session, host.users.view(host.env));
        session.become_user(view.users.get(user)?);
        (session.name, session.library_version) = (name.to_vec(), id.to_vec());
        (session.forwarded_for, session.peer) = (Some(parse(id)?), parse(address)?);
        (session.database, session.no_touch) = (host.database(database)?, parse(no_touch)?);
        session.protocol = if parse(is_resp3)? { Protocol::Resp3 } else { Protocol::Resp2 };
        session.stop_tracking();
        if !mode.is_empty() {
            let argv = [&[&b"CLIENT"[..], b"TRACKING"], mode].concat();
            commands::run(NodeCommand::Client, &argv, session, &view, &mut Reply::default());
        }
        tracking::report_change(client, host.env);
        let topology = &self.topology;
        let has_same_map = parse(fingerprint) == Some(topology.fingerprint(topology.own));
        let version = Some(topology.own_version);
        Some(RemoteSession { version, has_same_map, has_login: false, ..client.remote? })
    }
}

/// Turns a connection into a link. Precondition: it has the permission and the proof of a node.
pub(crate) fn accept_link(
    forwarding: Option<&mut Forwarding>,
    ring: &mut Ring,
    client: &mut Client,
    arguments: &[&[u8]],
    pass: &mut Pass,
    env: &Env,
) -> Result<(), CommandError> {
    if client.outstanding > 0 || !matches!(arguments, [LINK, _, _, ..] | [KEEPALIVE]) {
        return Err(CommandError::Syntax);
    }
    let forwarding = forwarding.filter(|_| can_serve(env));
    let forwarding =
        forwarding.ok_or(CommandError::text("LOADING this node takes no forwarded requests"))?;
    let mut reply = build(Reply::ok);
    if let [LINK, name, id, ref terms @ ..] = *arguments {
        let own = forwarding.topology.shard.view().own();
        if name != own.name.as_bytes() || id != cluster_id(own).as_bytes() {
            return Err(Refusal::WrongCluster.into());
        }
        let link = match *terms {
            [link, level] if parse(level) >= Some(Level::LOWEST.number()) => parse(link),
            _ => None,
        };
        let link = link.ok_or(CommandError::text(TOO_OLD))?;
        // The entry node may take one timeout to notice a loss, and another to find a node.
        let timeout_ms = env.settings.no_leader_timeout.as_millis() as u64;
        let grace_ms = 2 * timeout_ms.max(REPORTED_SILENCE_MS);
        pass.add_event(Event::Open { link, grace_ms }, env);
        reply = build(|it| it.integer(Level::HIGHEST.number().into()));
        forwarding.links.accept(client.connection, &client.session, link);
    } else {
        forwarding.links.accept_keepalive(client.connection, &client.session);
    }
    forwarding.upgraded.push(client.connection);
    ring.send_copy(client.connection, &reply);
    forwarding.is_due = true;
    client.await_replies();
    Ok(())
}

pub(super) fn parse<T: FromStr>(argument: &[u8]) -> Option<T> {
    str::from_utf8(argument).ok()?.parse().ok()
}
