//! Carries out the decisions of the [`Bootstrap`](crate::node::cluster::bootstrap::Bootstrap) state
//! machine, and routes connections on the cluster port: to bootstrap at first, and to the links
//! once the node is a member.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::member::MemberState;
use super::replication_pool::Arrivals;
use super::{RaftRole, applied_index, upgrade};
use crate::base::limits::{REDIAL_MS_MAX, REDIAL_MS_USUAL};
use crate::net::peer::{Identity, Links};
use crate::net::ring::{Connection, Failure, Ring};
use crate::node::cluster::bootstrap::conflicts::Candidate;
use crate::node::cluster::bootstrap::join::{self, JoinRequest};
use crate::node::cluster::bootstrap::search::Search;
use crate::node::cluster::bootstrap::{Decision, Event, Startup};
use crate::node::cluster::lifecycle::restart::members_to_join;
use crate::node::redis::import;
use crate::node::sharding::Local;
use crate::node::shared::Shared;
use crate::node::shared::contact::Credentials;
use crate::node::shared::contact::alone;
use crate::node::shared::lifecycle::Ending;
use crate::node::shared::mail::Admission;
use crate::node::shared::mail::admin::{Admin, Awaited};
use crate::node::shared::status::state::NodeState;
use crate::numbers::{ClusterId, Index, MemberId, Millis};
use crate::raft::Raft;
use crate::raft::types::Member;
use crate::tls::Port;

impl RaftRole {
    /// Starts to bootstrap or join a cluster. Only the first call has an effect.
    pub(crate) fn start(&mut self, startup: Startup) {
        self.on_bootstrap(Event::Start(startup));
    }

    /// Takes a new connection to the cluster port.
    pub(crate) fn on_peer_accepted(
        &mut self,
        ring: &mut Ring,
        socket: socket2::Socket,
        now_ms: Millis,
    ) {
        match &mut self.member {
            Some(member) => {
                member.links.on_accepted(ring, socket);
            }
            None => {
                let gate = self.live.locks.keys().gate(Port::Cluster);
                self.inbound_peers.on_accepted(ring, socket, gate, now_ms);
            }
        }
    }

    pub(crate) fn on_peer_received(
        &mut self,
        ring: &mut Ring,
        connection: Connection,
        bytes: &[u8],
        now_ms: Millis,
    ) {
        match &mut self.member {
            Some(member) => member.links.on_received(ring, connection, bytes, now_ms),
            None => {
                let own = Credentials::of(&self.live);
                if let Some(peer) = self.inbound_peers.on_received(ring, connection, bytes, &own) {
                    self.on_bootstrap(Event::PeerConnected(peer));
                }
            }
        }
    }

    /// Handles a connection whose TLS handshake or peer authentication has failed.
    pub(crate) fn on_peer_unproven(&mut self, connection: Connection, failure: &Failure) {
        match (&mut self.member, failure) {
            (Some(member), _) => member.links.on_unproven(connection),
            (
                None,
                Failure { port: Some(Port::Cluster), claims_node: true, peer: Some(peer), .. },
            ) => self.on_bootstrap(Event::PeerRejected(peer.ip())),
            (None, _) => {}
        }
    }

    pub(crate) fn on_peer_closed(&mut self, connection: Connection, now_ms: Millis) {
        self.inbound_peers.on_closed(connection);
        if let Some(member) = &mut self.member {
            member.links.on_closed(connection, now_ms);
        }
    }

    pub(super) fn on_bootstrap(&mut self, event: Event) {
        for decision in self.bootstrap.on(event) {
            self.carry_out(decision);
        }
    }

    pub(in crate::node) fn carry_out(&mut self, decision: Decision) {
        // All nodes of a cluster have the same password, so this node's own is used.
        let credentials = || Credentials::of(&self.live);
        let candidate =
            || Candidate::new(&self.live.shared().current(), &self.shared.clients.users.lines);
        match decision {
            Decision::Publish { event, waits_for_others } => {
                self.shared.raft.waits_for_others.store(waits_for_others, Ordering::Relaxed);
                self.shared.lifecycle.report(event);
            }
            Decision::Search { goal, news } => {
                let is_hurried = self.live.shared().get("init-now") == "yes";
                let is_patient = self.shared.identity.may_succeed && !is_hurried;
                let redial_ms = if is_patient { REDIAL_MS_MAX } else { REDIAL_MS_USUAL };
                let search = Search {
                    goal,
                    credentials: credentials(),
                    candidate: candidate(),
                    shared: Arc::clone(&self.shared),
                    patience: Duration::from_millis(redial_ms.max(2 * self.settings.reconnect_ms)),
                };
                search.spawn_with(self.live.shared().get("load"), news, self.own_mailbox.clone());
            }
            Decision::Join { addresses, plan, admin } => {
                if let Some(admin) = admin {
                    self.answers.await_join(admin);
                }
                let request = JoinRequest {
                    addresses,
                    plan,
                    credentials: credentials(),
                    candidate: candidate(),
                };
                join::start(request, Arc::clone(&self.shared), self.own_mailbox.clone());
            }
            Decision::EndJoin(result) => self.answers.join_ended(result),
            Decision::Refuse(admin, error) => self.answers.error(admin, error),
            Decision::Create { cluster, admins } => self.create(cluster, admins),
            Decision::Restore(cluster) => {
                self.awaits_second_voter = true;
                let path = self.live.shared().get("load");
                log::warn!("no listed node has any data; bootstrapping a new cluster from {path}");
                self.create(cluster, Vec::new());
            }
            Decision::CreateTogether { cluster, id, nodes } => {
                let now = self.timekeeper.corrected(self.now);
                let raft = Raft::found(self.settings.raft.clone(), cluster, id, &nodes, now);
                self.member = Some(self.new_member(cluster, id, raft));
                self.shard_watch.on_member(cluster, false, &self.shared.shards.bus);
                log::info!(
                    "bootstrapped the new, empty cluster {cluster:032x} as member {id} of {}",
                    nodes.len()
                );
                if self.shared.identity.may_succeed {
                    log::warn!(
                        "the new cluster is empty, but this node's ports were in use recently; if \
                         all nodes of a cluster have restarted, its data is lost"
                    );
                }
            }
            Decision::Enter(admission) => self.enter(admission),
            Decision::Exit(error) => {
                self.shared.lifecycle.end(Ending::NotAdmitted(error.to_string()))
            }
        }
    }

    fn enter(&mut self, Admission { cluster, member: id, peers, key }: Admission) {
        let mut raft = Raft::join(self.settings.raft.clone(), id, self.now);
        // A cluster that hands out no key is at the lowest level. Its leader may run the previous
        // version, whose log can start at a level that this one does not have.
        if key.is_none() {
            raft.await_snapshot();
        }
        let member = self.member.insert(self.new_member(cluster, id, raft));
        key.into_iter().for_each(|key| member.links.require_key(key));
        for (peer, address) in &peers {
            member.links.introduce(*peer, address);
        }
        self.shard_watch.on_member(cluster, false, &self.shared.shards.bus);
        log::info!("admitted to cluster {cluster:032x} as member {id}");
        if self.shared.lifecycle.bootstraps_alone.load(Ordering::Relaxed) {
            log::warn!("{}", alone::warning());
        }
    }

    /// Whether this node [admits no members](alone::admits_nobody).
    pub(super) fn must_stay_alone(&self) -> bool {
        self.shared.lifecycle.bootstraps_alone.load(Ordering::Relaxed)
            && self.member.as_ref().is_some_and(|MemberState { raft, .. }| {
                alone::admits_nobody(raft.id(), raft.configuration().members.len())
            })
    }

    /// Creates a cluster with this node as its only voter.
    fn create(&mut self, cluster: ClusterId, admins: Vec<Admin>) {
        let own = Member {
            id: MemberId(1),
            slot: self.shared.identity.slot.clone(),
            boot: self.shared.identity.boot,
            client_address: self.shared.identity.client_address.clone(),
            peer_address: self.shared.identity.peer_address.clone(),
            observer: false,
        };
        let raft =
            Raft::bootstrap(self.settings.raft.clone(), own, self.timekeeper.corrected(self.now));
        let member = self.member.insert(self.new_member(cluster, MemberId(1), raft));
        self.shard_watch.on_member(cluster, true, &self.shared.shards.bus);
        upgrade::announce_first_level(&mut member.raft);
        let node = (&*self.shared, &self.live);
        self.upgrade.tick(&mut member.raft, &member.links, node, self.now.monotonic_ms);
        log::info!("created cluster {cluster:032x}");
        match self.live.shared().get("load").as_str() {
            "" => {}
            path => {
                let (shared, settings) = (Arc::clone(&self.shared), self.live.to_shared());
                import::begin_restore(&Local { shared, settings }, cluster, path);
            }
        }
        for admin in admins {
            self.answers.await_configuration(admin, Index(1), Awaited::Created);
        }
    }

    fn new_member(&self, cluster: ClusterId, member: MemberId, mut raft: Raft) -> MemberState {
        raft.drop_silent_after(self.settings.silent_voter_ms);
        self.shared.raft.member.store(member.0, Ordering::Relaxed);
        let identity = Identity {
            cluster,
            member,
            slot: self.shared.identity.slot.clone(),
            boot: self.shared.identity.boot,
            peer_address: self.shared.identity.peer_address.clone(),
        };
        let mut links = Links::new(identity, self.settings.reconnect_ms);
        links.set_memory(Box::new(Arrivals::new(&self.shared)));
        links.set_election_timeout(self.settings.raft.election_timeout_ms);
        links.set_password(Credentials::of(&self.live).password);
        links.lock_with(self.live.locks.clone());
        links.lend_to(self.shared.keepalive.lines.clone());
        MemberState::new(raft, links)
    }

    /// Restarts this node if it was admitted but no member is left to send it the data. It has
    /// nothing to lose, and the other nodes may be waiting for it to bootstrap a new cluster.
    pub(super) fn restart_if_stranded(&mut self) {
        let Some(member) = &self.member else { return };
        if member.raft.is_stranded() && self.shared.lifecycle.state() == NodeState::Joining {
            log::warn!(
                "admitted to cluster {:032x}, but no member is left to send its data; restarting",
                member.cluster()
            );
            // A removed node is not dialed, so it must keep the addresses through which it was
            // rejoining. A node with a peer list finds the others by itself.
            let has_list = self.shared.lifecycle.voters_configured.load(Ordering::Relaxed) > 1;
            if !has_list && !members_to_join().is_empty() {
                self.shared
                    .lifecycle
                    .rejoins_through
                    .get_or_init(|| self.shared.lifecycle.join_addresses());
            }
            self.shared.lifecycle.end(Ending::Restart);
            self.stop();
        }
    }
}

/// Whether a joining node may start to serve without a change of the configuration.
///
/// An observer may once it has applied everything that was committed when it first heard from a
/// leader; before that, its clients would wait just as long. The first node of a cluster may once
/// it has applied the file of `--load`.
pub(super) fn is_caught_up(raft: &Raft, shared: &Shared) -> bool {
    let has_applied = |index| applied_index(&shared.apply) >= index;
    shared.identity.observer
        && raft.told_commit_index().is_some_and(has_applied)
        && raft.may_serve()
        || shared.jobs.importing.has_loaded()
}
