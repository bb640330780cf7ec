//! The users as this role knows them, and the clients that are affected when users change.
//!
//! Until its cluster has users, a node uses those of its own configuration, and brings them to the
//! cluster.

use std::sync::Arc;

use crate::config::raw;
use crate::engine::acl::Acl;
use crate::engine::command::{lookup, spec};
use crate::engine::error::CommandError;
use crate::limits::SEED_USERS_MS;
use crate::net::ring::Ring;
use crate::numbers::Millis;

use super::replies::end_if_done;
use super::{Client, Ending, NetRole};
use crate::node::commands;
use crate::node::runtime::settings::Live;
use crate::node::runtime::shared::Shared;
use crate::node::session::{Face, Transaction};

pub(super) struct Users {
    /// The users by which commands are checked.
    pub now: Arc<Acl>,
    /// The users of the discovery port, if that has its own.
    of_discovery: Option<Acl>,
    /// The users of the cluster, as last received from apply.
    replicated: Arc<Acl>,
    /// This role must bring the configured users of the node to the cluster.
    is_seeding: bool,
    next_seed_ms: Millis,
}

impl Users {
    pub fn new(shared: &Shared, settings: &Live, is_first: bool) -> Self {
        let seed = shared.users.seed(&settings.requirepass, settings.acl_all_channels);
        Self {
            now: own_users(shared, settings),
            of_discovery: settings.sentinel_requirepass.as_deref().map(commands::sentinel_users),
            replicated: Arc::default(),
            is_seeding: is_first && !seed.is_empty(),
            next_seed_ms: 0,
        }
    }

    /// The users for clients of this port.
    pub fn of(&self, face: Face) -> &Acl {
        self.of_discovery.as_ref().filter(|_| face == Face::Discovery).unwrap_or(&self.now)
    }
}

fn own_users(shared: &Shared, settings: &Live) -> Arc<Acl> {
    let seed = shared.users.seed(&settings.requirepass, settings.acl_all_channels);
    Arc::new(Acl::seed(&seed).expect("invariant: the users of the configuration are checked"))
}

impl NetRole {
    /// Derives the node's own users anew from changed settings, while the cluster has none.
    pub(super) fn note_settings(&mut self) {
        if !self.users.replicated.is_seeded() {
            self.users.now = own_users(&self.shared, &self.settings);
            let is_first = self.stream == 0;
            let seed =
                self.shared.users.seed(&self.settings.requirepass, self.settings.acl_all_channels);
            self.users.is_seeding = is_first && !seed.is_empty();
        }
    }

    /// Takes over changed users of the cluster, and applies them to all clients.
    pub(super) fn take_users(&mut self, ring: &mut Ring, acl: Arc<Acl>) {
        self.users.replicated = acl;
        self.users.now = match self.users.replicated.is_seeded() {
            true => Arc::clone(&self.users.replicated),
            false => own_users(&self.shared, &self.settings),
        };
        if self.users.replicated.is_seeded() && self.users.is_seeding {
            self.users.is_seeding = false;
            let own = own_users(&self.shared, &self.settings);
            if own.to_seed() != self.users.now.to_seed() {
                log::warn!(
                    "the cluster has users of its own: those of this node's configuration are not \
                     used"
                );
            }
        }
        if self.stream == 0 && self.users.replicated.is_seeded() {
            self.follow_users();
        }
        for slot in 0..self.clients.len() {
            let Some(mut client) = self.clients[slot].take() else { continue };
            self.update_user(ring, &mut client);
            self.put_back(client);
        }
    }

    /// Sets the settings that CONFIG GET and REWRITE show to the cluster's values.
    fn follow_users(&self) {
        let acl = &self.users.replicated;
        let password = raw::text(acl.requirepass());
        let rule = if acl.all_channels() { "allchannels" } else { "resetchannels" };
        let changes = [("requirepass", &*password), ("acl-pubsub-default", rule)];
        let shared = self.settings.shared();
        let is_known = changes.iter().all(|(name, value)| shared.get(name) == *value);
        if !is_known && let Err(error) = shared.set_all(&changes) {
            log::warn!("CONFIG GET cannot show the cluster's values for users: {error}");
        }
    }

    /// Applies a change of users to a client. It is closed if its user is gone, or may no longer
    /// receive what it has subscribed to.
    fn update_user(&self, ring: &mut Ring, client: &mut Client) {
        let session = &mut client.session;
        let user = self.users.of(session.face).get(&session.user.name);
        let Some(user) = user.filter(|user| user.number == session.user.number) else {
            log::info!("closing client {}, whose user is gone", session.id);
            return self.close_in_order(ring, client);
        };
        if Arc::ptr_eq(user, &session.user) {
            return;
        }
        session.become_user(user);
        session.authenticated |= self.users.now.default_user().admits_anyone();
        if !session.is_allowed_to_listen() {
            log::info!("closing subscriber {}, whose channels are denied", session.id);
            self.close_in_order(ring, client);
        }
    }

    /// Closes a client after the replies to everything it has sent.
    fn close_in_order(&self, ring: &mut Ring, client: &mut Client) {
        if client.session.is_blocked || !client.session.subscriptions.is_empty() {
            return ring.close(client.connection);
        }
        client.ending = Ending::Now;
        end_if_done(ring, client);
    }

    /// Why a restricted user may not run this command, if so.
    #[cold]
    pub(super) fn denial(&self, client: &Client, words: &[&[u8]]) -> Option<CommandError> {
        let id = lookup(words[0]).expect("invariant: the command was found by this name");
        commands::check(id, words, &client.session, &self.view()).err()
    }

    /// Brings the configured users to the cluster while it has none. An attempt that is given up is
    /// repeated.
    pub(super) fn seed_users(&mut self) {
        let now_ms = self.now.monotonic_ms;
        if !self.users.is_seeding || now_ms < self.users.next_seed_ms {
            return;
        }
        if self.shared.state().refusal().is_some() {
            return;
        }
        self.users.next_seed_ms = now_ms + SEED_USERS_MS;
        let rule: &[u8] =
            if self.settings.acl_all_channels { b"allchannels" } else { b"resetchannels" };
        let lines = Acl::lines(&self.shared.users.lines);
        let password = raw::bytes(&self.settings.requirepass);
        let mut words = vec![b"seed", password.as_slice(), rule];
        words.extend(lines.iter().map(Vec::as_slice));
        let id = lookup(b"raft.acl").expect("invariant: it is in the table");
        self.gathering.writes.push(id, 0, &words);
        self.count_quiet_step();
    }

    /// Runs a command of the engine in place of the client's own, and answers with its reply.
    pub(super) fn submit(&mut self, ring: &mut Ring, client: &mut Client, words: &[Vec<u8>]) {
        let id = lookup(&words[0]).expect("invariant: the node submits commands of the table");
        let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        self.gather(client, id, spec(id), &words);
        self.wait_for_users(ring, client);
    }

    /// Runs such a command for a part of EXEC, which is answered before the command has run.
    pub(super) fn submit_quietly(&mut self, words: &[Vec<u8>]) {
        let id = lookup(&words[0]).expect("invariant: the node submits commands of the table");
        let words: Vec<&[u8]> = words[1..].iter().map(Vec::as_slice).collect();
        self.gathering.writes.push(id, 0, &words);
        self.count_quiet_step();
    }

    /// Makes the client's next commands wait until they can be checked by the changed users.
    pub(super) fn wait_for_users(&mut self, ring: &mut Ring, client: &mut Client) {
        self.block(ring, client, super::Block::Barrier);
    }

    /// Checks the commands of a transaction again, since permissions may have changed after they
    /// were queued. Each denied command gets an error, and the others run, as in Redis.
    pub(super) fn recheck(&self, client: &Client, queued: Transaction) -> Transaction {
        if queued.aborted
            || !client.session.is_restricted
            || Arc::ptr_eq(&queued.user, &client.session.user)
        {
            return queued;
        }
        let view = self.view();
        let user = &client.session.user;
        queued.rechecked(user, |id, words| commands::check_again(id, words, &client.session, &view))
    }
}
