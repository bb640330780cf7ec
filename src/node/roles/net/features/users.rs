//! This role's copy of the ACL users, and the effect of ACL changes on connected clients.
//!
//! Until the cluster has users, a node uses those from its own configuration and proposes them as
//! the cluster's initial users ("seeding").
//!
//! A node that is cut off [may miss changes](Env::may_miss_users), and still accepts the passwords
//! that it knows. Until it has caught up, those logins are checked again after each change, writes
//! wait, and a client whose permissions turn out to have changed gets no replies to its reads.

use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Relaxed};

use crate::base::limits::SEED_USERS_MS;
use crate::config::raw;
use crate::engine::base::error::CommandError;
use crate::engine::state::acl::{Acl, Seed};
use crate::engine::state::script_log::ScriptDenial;
use crate::net::ring::{Connection, Ring};
use crate::node::commands;
use crate::node::report::info::NodeView;
use crate::node::roles::net::client::{Client, Clients};
use crate::node::roles::net::env::Env;
use crate::node::roles::net::pass::Pass;
use crate::node::roles::net::pass::proposals::command_id;
use crate::node::roles::net::upstream::protocol;
use crate::node::shared::session::{ListenerKind, Session, Transaction};
use crate::numbers::Millis;

pub(crate) struct Users {
    /// The users against which commands are checked.
    current: Arc<Acl>,
    /// The users of the discovery port, if it has its own password.
    discovery: Option<Acl>,
    /// The cluster's users, as last received from the apply role.
    replicated: Arc<Acl>,
    /// Whether this role must propose the configured users.
    is_seeding: bool,
    next_seed_ms: Millis,
    /// The users have changed since [`Self::check_logins`] last ran.
    has_unchecked_logins: bool,
}

impl Users {
    pub(crate) fn new(env: &Env) -> Self {
        Self {
            current: configured_users(env),
            discovery: env.settings.sentinel_requirepass.as_deref().map(commands::sentinel_users),
            replicated: Arc::default(),
            is_seeding: should_seed(env),
            next_seed_ms: 0,
            has_unchecked_logins: false,
        }
    }

    pub(crate) fn for_listener(&self, kind: ListenerKind) -> &Acl {
        self.discovery.as_ref().filter(|_| kind == ListenerKind::Discovery).unwrap_or(&self.current)
    }

    /// The view for commands on the client port.
    #[inline]
    pub(crate) fn view<'a>(&'a self, env: &'a Env) -> NodeView<'a> {
        env.view(&self.current)
    }

    /// Rebuilds the configured users, as long as the cluster has none.
    pub(crate) fn on_settings_changed(&mut self, env: &Env) {
        if !self.replicated.is_seeded() {
            self.current = configured_users(env);
            self.is_seeding = should_seed(env);
        }
    }

    /// The next value of [`Env::current_until_ms`]. It follows the raft role's, once this role has
    /// acted on the changes that the node has applied.
    #[inline]
    pub(crate) fn current_until_ms(&self, env: &Env) -> Millis {
        let until_ms = env.shared.raft.current_until_ms.load(Acquire);
        let advances = until_ms > env.current_until_ms
            && !self.has_unchecked_logins
            && env.shared.shards.bus.users() == self.replicated;
        if advances { until_ms } else { until_ms.min(env.current_until_ms) }
    }

    /// Closes the clients whose logins may have been revoked before this node accepted them. As in
    /// Redis, all others outlast their passwords. A joining node waits with this, because it passes
    /// through older versions of the users.
    #[inline]
    pub(crate) fn check_logins(&mut self, ring: &mut Ring, clients: &mut Clients, env: &Env) {
        if self.has_unchecked_logins && env.is_serving() {
            self.has_unchecked_logins = false;
            close_revoked(ring, clients, env);
        }
    }

    /// Installs the cluster's changed users and applies them to all clients.
    pub(crate) fn replace(
        &mut self,
        ring: &mut Ring,
        acl: Arc<Acl>,
        clients: &mut Clients,
        env: &Env,
    ) {
        self.replicated = acl;
        let is_seeded = self.replicated.is_seeded();
        self.current = if is_seeded { Arc::clone(&self.replicated) } else { configured_users(env) };
        if is_seeded && self.is_seeding {
            self.stop_seeding(env);
        }
        if env.is_first() && is_seeded {
            self.update_settings(env);
        }
        for client in clients.iter_mut().filter(|client| !client.session.is_node) {
            self.update_client(ring, client, env);
        }
        self.has_unchecked_logins = true;
        self.check_logins(ring, clients, env);
    }

    fn stop_seeding(&mut self, env: &Env) {
        self.is_seeding = false;
        if configured_users(env).to_seed() != self.current.to_seed() {
            // ACL SETUSER causes this too. A node whose users were edited is refused when it joins.
            log::info!(
                "using the cluster's ACL users, which differ from this node's configuration"
            );
        }
    }

    /// Proposes the configured users, periodically until the cluster has users.
    #[inline]
    pub(crate) fn propose_seed(&mut self, pass: &mut Pass, env: &Env) {
        // A node that exits without having joined counts as serving while it stops.
        if !self.is_seeding || !env.is_serving() || env.shared.raft.member.load(Relaxed) == 0 {
            return;
        }
        if env.now.monotonic_ms < self.next_seed_ms {
            return;
        }
        self.next_seed_ms = env.now.monotonic_ms + SEED_USERS_MS;
        let seed = seed(env);
        let rule: &[u8] =
            if env.settings.acl_all_channels { b"allchannels" } else { b"resetchannels" };
        let lines = Acl::lines(&seed.users);
        let mut arguments = vec![b"seed", seed.requirepass.as_slice(), rule];
        arguments.extend(lines.iter().map(Vec::as_slice));
        pass.add_internal(command_id(b"raft.acl"), &arguments, env);
    }

    /// The error for a command that the session's restricted user may not run.
    #[cold]
    pub(crate) fn denial(
        &self,
        session: &Session,
        argv: &[&[u8]],
        env: &Env,
    ) -> Option<CommandError> {
        if session.forwarded_for.is_some() && protocol::is_checked_on_entry(argv) {
            return None;
        }
        let (argv, _) = commands::split_scope(argv);
        commands::check(command_id(argv[0]), argv, session, &self.view(env)).err()
    }

    /// Unlike [`Self::denial`], this leaves no trace in ACL LOG.
    pub(crate) fn permits(&self, session: &Session, argv: &[&[u8]], env: &Env) -> bool {
        !session.is_restricted
            || commands::is_permitted(command_id(argv[0]), argv, session, &self.view(env))
    }

    /// Checks a transaction again at EXEC, since permissions may have changed after its commands
    /// were queued. As in Redis, each denied command gets an error and the others run.
    #[inline]
    pub(crate) fn recheck(&self, session: &Session, queued: Transaction, env: &Env) -> Transaction {
        if queued.aborted || !session.is_restricted || Arc::ptr_eq(&queued.user, &session.user) {
            return queued;
        }
        let view = self.view(env);
        queued.rechecked(&session.user, |call, argv| {
            commands::check_again(call, argv, session, &view)
        })
    }

    /// Adds the commands that were denied inside scripts to ACL LOG.
    pub(crate) fn log_script_denials(
        &self,
        denials: Vec<(Connection, ScriptDenial)>,
        clients: &Clients,
        env: &Env,
    ) {
        let view = self.view(env);
        for (connection, denial) in denials {
            let session = clients.get(connection).map(|client| &client.session);
            commands::deny_script(denial, session, &view);
        }
    }

    /// Makes CONFIG GET and CONFIG REWRITE show the cluster's values of the ACL settings.
    fn update_settings(&self, env: &Env) {
        let acl = &self.replicated;
        let password = raw::text(acl.requirepass());
        let rule = if acl.all_channels() { "allchannels" } else { "resetchannels" };
        let changes = [("requirepass", &*password), ("acl-pubsub-default", rule)];
        let settings = env.settings.shared();
        let is_current = changes.iter().all(|(name, value)| settings.get(name) == *value);
        if !is_current && let Err(error) = settings.set_all(&changes) {
            log::warn!(
                "CONFIG GET will show stale values for requirepass and acl-pubsub-default: {error}"
            );
        }
    }

    /// Closes the client if its user was deleted or has lost access to a subscribed channel, or if
    /// its requests in flight were checked against outdated permissions.
    fn update_client(&self, ring: &mut Ring, client: &mut Client, env: &Env) {
        let is_unconfirmed = has_unconfirmed_requests(client, env);
        let session = &mut client.session;
        let user = self.for_listener(session.face).get(&session.user.name);
        let Some(user) = user.filter(|user| user.number == session.user.number) else {
            log::info!("closing client {}: its ACL user was deleted", session.id);
            return close(ring, client, env);
        };
        if Arc::ptr_eq(user, &session.user) {
            return;
        }
        if is_unconfirmed && !user.has_permissions_of(&session.user) {
            let id = session.id;
            log::info!("closing client {id}: its permissions changed while this node was cut off");
            return close(ring, client, env);
        }
        session.become_user(user);
        session.authenticated |= self.current.default_user().admits_anyone();
        if !session.is_allowed_to_listen() {
            let id = session.id;
            log::info!("closing client {id}: its ACL user lost access to a subscribed channel");
            close(ring, client, env);
        }
    }
}

#[cold]
fn close_revoked(ring: &mut Ring, clients: &mut Clients, env: &Env) {
    for client in clients.iter_mut() {
        let session = &client.session;
        if session.logged_in_at_ms >= env.current_until_ms
            && session.authenticated
            && !session.is_node
            && client.remote.is_none_or(|it| it.has_login)
            && !session.credential.is_valid_for(&session.user)
        {
            log::info!(
                "closing client {}: it logged in while this node's users were outdated, and that \
                 login has been revoked",
                session.id
            );
            close(ring, client, env);
        }
    }
}

/// Whether requests in flight may have arrived after a change that this role had missed. The engine
/// checks those that block, and remote sessions those that are forwarded.
fn has_unconfirmed_requests(client: &Client, env: &Env) -> bool {
    client.outstanding > 0
        && client.session.active_at_ms >= env.current_until_ms
        && !client.session.is_blocked
        && !client.is_plain()
}

fn seed(env: &Env) -> Seed {
    env.shared.clients.users.seed(&env.settings.requirepass, env.settings.acl_all_channels)
}

fn configured_users(env: &Env) -> Arc<Acl> {
    Arc::new(Acl::seed(&seed(env)).expect("invariant: the configured users were validated"))
}

fn should_seed(env: &Env) -> bool {
    env.is_first() && !seed(env).is_empty()
}

/// Closes a client after its pending replies, which may include the one to this ACL change. A
/// blocked client, or a subscriber without any, is closed at once, and so is a client that has no
/// right to those replies.
fn close(ring: &mut Ring, client: &mut Client, env: &Env) {
    if client.outstanding > 0 && client.session.active_at_ms >= env.current_until_ms {
        return client.disconnect(ring);
    }
    let session = &mut client.session;
    if session.is_blocked || !session.subscriptions.is_empty() && client.outstanding == 0 {
        return ring.close(client.connection);
    }
    session.subscriptions.clear();
    client.close_after_replies(ring);
}
