//! How a node gets its cluster. It founds one or joins one, because of its options, on an
//! administrator's command, or because members of a living cluster take it for one of theirs.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::RaftRole;
use crate::limits::{CALL_MS_MAX, CALL_MS_USUAL};
use crate::net::peer::{Identity, Links};
use crate::net::ring::{Connection, Failure, Ring};
use crate::node::bootstrap::discovery;
use crate::node::bootstrap::inbound_peers::{Call, Callers};
use crate::node::bootstrap::join::{self, JoinPlan, JoinRequest};
use crate::node::bootstrap::search::{Goal, News, Search};
use crate::node::import;
use crate::node::raft_role::member::MemberState;
use crate::node::runtime::admin::{Admin, Awaited};
use crate::node::runtime::contact::Credentials;
use crate::node::runtime::mailbox::{Admission, JoinError, Listed};
use crate::node::runtime::shared::{Ending, random_id};
use crate::node::runtime::state::{NodeEvent, NodeState};
use crate::numbers::{ClusterId, Index, MemberId, Millis};
use crate::raft::types::Member;
use crate::raft::{Alone, FreshNode, Raft};
use crate::tls::Port;

/// The state of a node that has no cluster.
pub(super) struct Founding {
    /// The options of this node about its cluster.
    goal: Goal,
    /// The running search for a cluster, if any.
    search: Option<flume::Sender<News>>,
    /// The latest result of that search.
    listed: Option<Listed>,
    /// Administrators that wait for a cluster to be founded here, and the id they have given it, if
    /// any.
    asked: Vec<Admin>,
    asked_id: Option<ClusterId>,
    callers: Callers,
}

impl Default for Founding {
    fn default() -> Self {
        Self {
            goal: Goal::Alone(Alone::Waits),
            search: None,
            listed: None,
            asked: Vec::new(),
            asked_id: None,
            callers: Callers::default(),
        }
    }
}

impl RaftRole {
    /// Takes a new connection to the cluster port.
    pub fn on_peer_accepted(&mut self, ring: &mut Ring, socket: socket2::Socket, now_ms: Millis) {
        match &mut self.member {
            Some(member) => {
                member.links.on_accepted(ring, socket);
            }
            None => {
                let gate = self.live.locks.keys().gate(Port::Cluster);
                self.founding.callers.on_accepted(ring, socket, gate, now_ms);
            }
        }
    }

    pub(super) fn tick_callers(&mut self, ring: &mut Ring) {
        self.founding.callers.tick(ring, self.now.monotonic_ms, self.member.is_some());
    }

    pub fn on_peer_received(
        &mut self,
        ring: &mut Ring,
        connection: Connection,
        bytes: &[u8],
        now_ms: Millis,
    ) {
        match &mut self.member {
            Some(member) => member.links.on_received(ring, connection, bytes, now_ms),
            None => {
                if let Some(call) = self.founding.callers.on_received(ring, connection, bytes) {
                    self.called(call);
                }
            }
        }
    }

    /// Handles a connection that TLS has ended. If a node has called, it may be of a living cluster
    /// whose keys this one lacks, so this one must not found a second cluster alone. Listed nodes
    /// need no such care, as they found none before all have answered.
    pub fn on_peer_unproven(&mut self, connection: Connection, failure: &Failure) {
        match (&mut self.member, failure, &self.founding.goal) {
            (Some(member), ..) => member.links.on_unproven(connection),
            (
                None,
                Failure { port: Some(Port::Cluster), claims_node: true, peer: Some(peer), .. },
                Goal::Alone(_),
            ) => {
                self.called(Call { cluster: None, slot: String::new(), from: peer.ip() });
            }
            _ => {}
        }
    }

    pub fn on_peer_closed(&mut self, connection: Connection, now_ms: Millis) {
        self.founding.callers.on_closed(connection);
        if let Some(member) = &mut self.member {
            member.links.on_closed(connection, now_ms);
        }
    }

    /// Creates a cluster with this node as its only voter.
    pub fn bootstrap(&mut self, cluster: ClusterId) {
        let member = Member {
            id: MemberId(1),
            slot: self.shared.slot.clone(),
            boot: self.shared.boot,
            client_address: self.shared.client_address.clone(),
            peer_address: self.shared.peer_address.clone(),
            observer: false,
        };
        let raft = Raft::bootstrap(self.settings.raft.clone(), member, self.now);
        self.enter(cluster, MemberId(1), raft);
        self.look_at_level();
        log::info!("created cluster {cluster:032x}");
        match self.live.shared().get("load").as_str() {
            "" => {}
            path => import::begin_loading(&self.shared, path),
        }
        for admin in std::mem::take(&mut self.founding.asked) {
            self.answers.await_configuration(admin, Index(1), Awaited::Created);
        }
    }

    /// Lets the founder serve once it has applied the file of `--load`.
    pub(super) fn serve_if_loaded(&self) {
        if self.shared.state() == NodeState::Joining && self.shared.importing.has_loaded() {
            self.shared.report(NodeEvent::CaughtUp);
        }
    }

    /// Asks the nodes at `addresses` for admission, on a thread of its own, which ends with
    /// [`ToRaft::Joined`].
    pub fn join(&mut self, addresses: Vec<String>, plan: JoinPlan) {
        self.shared.report(NodeEvent::Joins);
        self.founding.search = None;
        self.founding.listed = None;
        self.shared.raft.waits_for_others.store(false, Ordering::Relaxed);
        // All nodes of a cluster have the same password.
        let credentials = Credentials::of(&self.live);
        let request = JoinRequest { addresses, plan, credentials };
        join::start(request, Arc::clone(&self.shared), self.own_mailbox.clone());
    }

    fn enter(&mut self, cluster: ClusterId, member: MemberId, mut raft: Raft) {
        raft.drop_silent_after(self.settings.silent_voter_ms);
        self.shared.report(NodeEvent::Joins);
        self.shared.raft.member.store(member.0, Ordering::Relaxed);
        let identity = Identity {
            cluster,
            member,
            slot: self.shared.slot.clone(),
            boot: self.shared.boot,
            peer_address: self.shared.peer_address.clone(),
        };
        let mut links = Links::new(identity, self.settings.reconnect_ms);
        links.set_election_timeout(self.settings.raft.election_timeout_ms);
        links.lock_with(self.live.locks.clone());
        links.lend_to(self.shared.keepalive.lines.clone());
        self.member = Some(MemberState::new(raft, links));
        self.founding.search = None;
        self.shared.raft.waits_for_others.store(false, Ordering::Relaxed);
    }

    /// Searches for a cluster, or founds one, on a thread of its own.
    pub fn look_for_cluster(&mut self, goal: Goal) {
        if self.stopping {
            return;
        }
        self.shared.report(match goal {
            Goal::Alone(Alone::Waits) => NodeEvent::AwaitsOperator,
            _ => NodeEvent::Joins,
        });
        self.founding.listed = Some(Listed::default());
        self.founding.goal = goal.clone();
        let calls_ms = if self.shared.may_succeed { CALL_MS_MAX } else { CALL_MS_USUAL };
        let search = Search {
            goal,
            credentials: Credentials::of(&self.live),
            shared: Arc::clone(&self.shared),
            patience: Duration::from_millis(calls_ms.max(2 * self.settings.reconnect_ms)),
        };
        self.founding.search = Some(search.start(self.own_mailbox.clone()));
    }

    /// Handles a call: a member of a cluster has dialled this node, which has none.
    pub(super) fn called(&mut self, call: Call) {
        if let Some(search) = &self.founding.search {
            // A search that has found a cluster ends by itself, and needs no more calls.
            let _ = search.send(News::Called(call));
        }
    }

    /// Whether a search for a cluster is under way. There is none while the node asks given
    /// addresses for admission.
    pub(super) fn is_looking(&self) -> bool {
        self.founding.search.is_some()
    }

    pub(super) fn stop_looking(&mut self) {
        self.founding.search = None;
    }

    pub(super) fn polled(&mut self, listed: Listed) {
        // A late result of a search that was given up.
        if self.founding.search.is_none() {
            return;
        }
        self.shared.raft.waits_for_others.store(listed.waits_for_others, Ordering::Relaxed);
        self.shared.report(match listed.is_looking {
            true => NodeEvent::Joins,
            false => NodeEvent::AwaitsOperator,
        });
        self.founding.listed = Some(listed);
        if let Some(refusal) = self.init_refusal() {
            self.refuse_founding(refusal);
        }
    }

    /// Enters a cluster as one of its founders. A process does so at most once in its life, so that
    /// no two sets of founders can both have a majority.
    pub(super) fn found(&mut self, cluster: ClusterId, founders: &[FreshNode]) {
        let position = founders.iter().position(|node| node.boot == self.shared.boot);
        let Some(position) = position.filter(|_| self.member.is_none()) else {
            log::warn!("not founding cluster {cluster:032x}: this node is in another one");
            return;
        };
        if founders.len() == 1 {
            return self.bootstrap(self.founding.asked_id.unwrap_or(cluster));
        }
        let id = MemberId(position as u64 + 1);
        let raft = Raft::found(self.settings.raft.clone(), cluster, id, founders, self.now);
        self.enter(cluster, id, raft);
        log::warn!(
            "founded the new, empty cluster {cluster:032x} as member {id} of {}",
            founders.len()
        );
    }

    /// Answers RAFT.CLUSTER STATE.
    pub(super) fn tell_state(&self, admin: Admin) {
        let own = self.shared.fresh_node();
        let (cluster, nodes) = match (&self.member, &self.founding.listed) {
            (Some(member), _) => (Some(member.links.identity().cluster), member.raft.founders()),
            (None, Some(listed)) => (None, listed.seen.clone()),
            (None, None) => (None, Vec::new()),
        };
        self.answers.answer(admin, |reply| discovery::write_state(reply, &own, cluster, &nodes));
    }

    /// RAFT.CLUSTER INIT on a node without a cluster. Founds one at once, or else when it is clear
    /// that no cluster takes this node for a member.
    pub(super) fn init(&mut self, admin: Admin, cluster: Option<ClusterId>, at_once: bool) {
        if self.shared.observer {
            return self.answers.error(admin, "ERR An observer cannot create a cluster");
        }
        let refusal = self.init_refusal().filter(|_| !at_once || !self.is_looking());
        if let Some(refusal) = refusal {
            return self.answers.error(admin, refusal);
        }
        self.founding.asked.push(admin);
        self.founding.asked_id = self.founding.asked_id.or(cluster);
        if at_once {
            return self.bootstrap(self.founding.asked_id.unwrap_or_else(random_id));
        }
        if let Some(search) = &self.founding.search {
            // If the search has just ended, its result is on its way and answers the administrator.
            let _ = search.send(News::Found);
        }
    }

    /// Why an administrator may not create a cluster on this node, which has none. Nodes that wait
    /// for others leave the decision to the administrator, but not if they see a survivor.
    fn init_refusal(&self) -> Option<&'static str> {
        match &self.founding.listed {
            _ if !self.is_looking() => Some("ERR Already cluster member"),
            Some(Listed { sees_cluster: true, .. }) => Some(match self.founding.goal {
                Goal::Listed { .. } => "ERR a listed node is in a cluster",
                Goal::Alone(_) => {
                    "ERR a cluster has this node for a member: INFO raft tells more, and \
                     RAFT.CLUSTER INIT NOW founds another one all the same"
                }
            }),
            _ => None,
        }
    }

    /// Answers the administrators that wait for a cluster to be founded here with an error.
    pub(super) fn refuse_founding(&mut self, refusal: &str) {
        self.founding.asked_id = None;
        for admin in std::mem::take(&mut self.founding.asked) {
            self.answers.error(admin, refusal);
        }
    }

    /// Restarts this node as a fresh process if it was admitted but no member is left to send it
    /// the data. The other nodes may be waiting for this one, which has none.
    pub(super) fn give_up_if_stranded(&mut self) {
        let Some(member) = &self.member else { return };
        if member.raft.is_stranded() && self.shared.state() == NodeState::Joining && !self.stopping
        {
            log::warn!(
                "admitted to cluster {:032x}, but no member is left that could send its data",
                member.links.identity().cluster
            );
            self.shared.end(Ending::Anew);
            // A node that stops does not come here again.
            self.stop();
        }
    }

    /// Why this node does not serve yet; `None` if it does.
    pub(super) fn waits_for(&self) -> Option<String> {
        if self.member.is_none() {
            return self.founding.listed.as_ref().map(|listed| listed.waiting.clone());
        }
        if self.shared.importing.is_loading() {
            return Some(format!("the rest of {}", self.live.shared().get("load")));
        }
        let member = self.member.as_ref().filter(|_| self.shared.state() == NodeState::Joining)?;
        let cluster = member.links.identity().cluster;
        let data = match member.raft.leader_id() {
            Some(leader) => format!("the rest of the data, from member {leader}"),
            None => "a leader that sends the rest of the data".to_owned(),
        };
        Some(format!("{data} of cluster {cluster:032x}"))
    }

    pub(super) fn joined(&mut self, result: Result<Admission, JoinError>) {
        if self.member.is_some() {
            // An administrator was faster. The other cluster keeps a learner that never comes.
            log::warn!("ignoring a late admission: this node is already in a cluster");
            let refusal = JoinError::Refused("Already cluster member".to_owned());
            return self.answers.join_ended(Err(refusal));
        }
        match result {
            Ok(admission) => {
                let raft = Raft::join(self.settings.raft.clone(), admission.member, self.now);
                self.enter(admission.cluster, admission.member, raft);
                let member = self.member.as_mut().expect("invariant: just entered");
                for (id, address) in &admission.peers {
                    member.links.introduce(*id, address);
                }
                log::info!("admitted to {:032x} as member {}", admission.cluster, admission.member);
                self.answers.join_ended(Ok(()));
                self.refuse_founding("ERR Already cluster member");
            }
            Err(error) => {
                if let JoinError::NotAdmitted { .. } = error {
                    return self.shared.end(Ending::NotAdmitted(error.to_string()));
                }
                self.answers.join_ended(Err(error));
                self.look_for_cluster(self.founding.goal.clone());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::raft_role::recovery::tests::{OWN_BOOT, founders, role};
    use crate::raft::OnTotalLoss;

    fn membership(role: &RaftRole) -> Option<(ClusterId, MemberId)> {
        let identity = role.member.as_ref()?.links.identity();
        Some((identity.cluster, identity.member))
    }

    #[test]
    fn a_process_founds_one_cluster_in_its_life_and_only_one_that_names_it() {
        let (mut role, _inbox) = role();
        role.found(1, &founders([6, 66, 8]));
        assert_eq!(membership(&role), None, "another process of this slot is meant");
        role.found(2, &founders([6, OWN_BOOT, 8]));
        assert_eq!(membership(&role), Some((2, MemberId(2))));
        role.found(3, &founders([66, OWN_BOOT, 8]));
        assert_eq!(membership(&role), Some((2, MemberId(2))));
    }

    #[test]
    fn an_administrator_may_create_a_cluster_unless_one_is_seen() {
        let (mut role, _inbox) = role();
        assert_eq!(
            role.init_refusal(),
            Some("ERR Already cluster member"),
            "it asks for admission"
        );
        let listed = Goal::Listed { others: Vec::new(), policy: OnTotalLoss::Manual };
        let called = "ERR a cluster has this node for a member: ";
        for (goal, expected) in
            [(listed, "ERR a listed node is in a cluster"), (Goal::Alone(Alone::Waits), called)]
        {
            role.look_for_cluster(goal);
            assert_eq!(role.init_refusal(), None);
            role.polled(Listed { sees_cluster: true, ..Listed::default() });
            let refusal = role.init_refusal().unwrap();
            assert!(refusal.starts_with(expected), "{refusal}");
        }
    }

    #[test]
    fn a_node_that_waits_for_others_is_told_from_one_that_may_have_lost_its_data() {
        let (mut role, _inbox) = role();
        let waits = |role: &RaftRole| role.shared.raft.waits_for_others.load(Ordering::Relaxed);
        role.look_for_cluster(Goal::Alone(Alone::Waits));
        assert_eq!((role.shared.state(), waits(&role)), (NodeState::Uninitialized, false));
        role.polled(Listed { waits_for_others: true, ..Listed::default() });
        assert_eq!((role.shared.state(), waits(&role)), (NodeState::Uninitialized, true));
        role.polled(Listed { sees_cluster: true, is_looking: true, ..Listed::default() });
        assert_eq!((role.shared.state(), waits(&role)), (NodeState::Joining, false));
        role.polled(Listed { waits_for_others: true, ..Listed::default() });
        role.found(1, &founders([6, OWN_BOOT, 8]));
        assert!(!waits(&role), "its cluster may have data soon");
        role.polled(Listed { waits_for_others: true, ..Listed::default() });
        assert!(!waits(&role), "that comes too late");
    }
}
