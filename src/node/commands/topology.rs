//! The shards and nodes of the cluster as this node knows them, for CLUSTER and SENTINEL.
//!
//! The nodes of its own shard come from the raft role, and the others from the records that their
//! leaders publish. An unsharded cluster is one shard with all slots.

use super::{NodeView, Session};
use crate::node::report::info::{host_and_port, mode, run_id};
use crate::node::shared::clients::profiles::Profile;
use crate::node::shared::stats::report::RaftReport;
use crate::raft::Status;
use crate::raft::types::Member;
use crate::shard::{self, Health, Record, Shard, SlotSet};

pub(crate) struct Node {
    pub(crate) id: String,
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) peer_port: u16,
    pub(crate) is_self: bool,
    pub(crate) is_leader: bool,
    pub(crate) health: Health,
    /// How much of its shard's log it has. It is 0 for the nodes of other shards.
    pub(crate) offset: u64,
    /// Only [`groups_for`] fills it.
    pub(crate) profile: Profile,
}

/// A shard as clients see it.
pub(crate) struct Group {
    /// Not empty. The first is presented as the master, and the others as its replicas.
    pub(crate) nodes: Vec<Node>,
    pub(crate) slots: SlotSet,
    /// The highest epoch of its slots. In an unsharded cluster, it is the Raft term.
    pub(crate) epoch: u64,
    pub(crate) is_own: bool,
    /// It can run commands, as far as this node knows.
    pub(crate) is_up: bool,
}

impl Node {
    fn new(id: String, address: &str, peer_port: u16, health: Health) -> Self {
        let (host, port) = host_and_port(address);
        let (host, is_self, is_leader) = (host.to_owned(), false, false);
        Self {
            id,
            host,
            port,
            peer_port,
            is_self,
            is_leader,
            health,
            offset: 0,
            profile: Profile::default(),
        }
    }

    fn of_member(member: &Member, status: &Status, raft: &RaftReport) -> Self {
        let health = match status.configuration.is_learner(member.id) && !member.observer {
            _ if !raft.reaches(member.id) => Health::Failed,
            true => Health::Loading,
            false => Health::Online,
        };
        let peer_port = host_and_port(&member.peer_address).1;
        // Only the leader knows the match indexes.
        let peer = status.peers.iter().find(|peer| peer.id == member.id);
        Self {
            is_self: member.id == status.id,
            is_leader: status.leader_id == Some(member.id),
            offset: peer.map_or(status.commit_index, |peer| peer.match_index).0,
            ..Self::new(run_id(member.boot), &member.client_address, peer_port, health)
        }
    }

    fn of_other_shard(node: &shard::Node, is_reachable: bool) -> Self {
        let health = if is_reachable { node.health } else { Health::Failed };
        Self::new(node.id.clone(), &node.address, node.peer_port, health)
    }

    /// This node, while it has no cluster.
    fn alone(view: &NodeView<'_>) -> Self {
        let (shared, peer_port) =
            (view.shared, host_and_port(&view.shared.identity.peer_address).1);
        let node = Self::new(
            run_id(shared.identity.boot),
            &shared.identity.client_address,
            peer_port,
            Health::Online,
        );
        Self { is_self: true, ..node }
    }

    pub(crate) fn is_connected(&self) -> bool {
        self.health != Health::Failed
    }

    /// Whether clients can use it. A learner would reply LOADING.
    pub(crate) fn is_online(&self) -> bool {
        self.health == Health::Online
    }
}

/// The members of this node's Raft cluster, starting with the one to send writes to. That is the
/// leader or, if there is none, this node, which queues writes until one is elected.
pub(crate) fn members(raft: &RaftReport, view: &NodeView<'_>) -> Vec<Node> {
    let Some(status) = &raft.status else { return vec![Node::alone(view)] };
    let members = status.configuration.members.iter();
    let mut nodes: Vec<_> = members.map(|member| Node::of_member(member, status, raft)).collect();
    let has_leader = nodes.iter().any(|node| node.is_leader);
    let is_first = |node: &Node| if has_leader { node.is_leader } else { node.is_self };
    nodes.sort_by_key(|node| !is_first(node));
    nodes
}

/// All shards, sorted by name. Another shard is left out if it has been removed, or has not
/// reported its nodes yet.
pub(crate) fn groups(raft: &RaftReport, view: &NodeView<'_>) -> Vec<Group> {
    let status = raft.status.as_ref();
    let has_leader = status.is_some_and(|status| status.leader_id.is_some());
    let mut groups = match view.shared.shards.own.get() {
        Some(shard) => {
            let group = |record: &Record| match record.name == shard.name() {
                true => {
                    let is_up = has_leader && shard.view().has_joined;
                    Some(Group::of(&shard, record, members(raft, view), is_up))
                }
                false => (!record.is_removed).then(|| Group::of_other(&shard, record)),
            };
            shard.view().shards.iter().filter_map(group).collect()
        }
        None => {
            let has_slots = status.is_some() && !mode::is_shard(view);
            let slots = if has_slots { SlotSet::all() } else { SlotSet::default() };
            let epoch = status.map_or(0, |status| status.term.0);
            let nodes = members(raft, view);
            vec![Group { nodes, slots, epoch, is_own: true, is_up: has_leader }]
        }
    };
    groups.retain(|group| !group.nodes.is_empty());
    groups
}

/// Like [`groups`], with the nodes' profiles, and with the ports that this client can use.
pub(crate) fn groups_for(session: &Session, raft: &RaftReport, view: &NodeView<'_>) -> Vec<Group> {
    let mut groups = groups(raft, view);
    for node in groups.iter_mut().flat_map(|group| &mut group.nodes) {
        let address = format!("{}:{}", node.host, node.port);
        node.profile = match node.is_self {
            true => Profile::own(&view.shared.identity, view.settings),
            false => view.shared.clients.profiles.get(&address).unwrap_or_default(),
        };
        node.port = session.other_port.and_then(|it| node.profile.port(it)).unwrap_or(node.port);
    }
    groups
}

impl Group {
    fn of(shard: &Shard, Record { name, .. }: &Record, nodes: Vec<Node>, is_up: bool) -> Self {
        let map = &shard.view().map;
        let epoch = map.claims().iter().find(|it| it.owner == *name).map_or(0, |it| it.epoch);
        Self { nodes, slots: map.slots_of(name), epoch, is_own: name == shard.name(), is_up }
    }

    fn of_other(shard: &Shard, record: &Record) -> Self {
        let is_up = shard.is_reachable(&record.name);
        let nodes = record.details.nodes.iter().map(|node| Node::of_other_shard(node, is_up));
        Self::of(shard, record, nodes.collect(), is_up)
    }
}
