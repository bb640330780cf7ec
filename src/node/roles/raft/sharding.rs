//! Keeps a new shard from serving before it has enrolled, and tells the
//! [sharding tasks](crate::node::sharding) when this node leads and who the members are.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use super::member::MemberState;
use crate::base::limits::{SHARD_NODES_MAX, SHARD_TEXT_BYTES_MAX};
use crate::node::report::info::{host_and_port, run_id};
use crate::node::sharding::Local;
use crate::node::sharding::profiles::ProfileWatch;
use crate::node::shared::Shared;
use crate::node::shared::settings::Live;
use crate::node::shared::shards::bus::{Bus, Leadership, is_marked_as_shard};
use crate::node::shared::shards::sharding::Sharding;
use crate::node::shared::status::state::NodeEvent;
use crate::numbers::ClusterId;
use crate::raft::types::Member;
use crate::shard::{Health, Node, Phase};

const NOT_JOINED: &str = "the shard has not joined the other shards";

/// How long to wait for each shard that should move its leader first. It may be unable to.
const TURN: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct ShardWatch {
    /// The cluster was bootstrapped to be a shard.
    is_meant_as_shard: bool,
    /// This node is a voter, and will serve once the cluster has enrolled.
    is_held_back: bool,
    has_checked_options: bool,
    has_coordinator: bool,
    /// The count of changes to the shard's state at which `turn` was computed.
    seen_changes: u64,
    /// While this node should lead: how many shards go first, and since when that is so.
    turn: Option<(usize, Instant)>,
    profiles: ProfileWatch,
}

impl ShardWatch {
    /// This node has become a member. A creator's cluster may have an id that its operator chose.
    pub(crate) fn on_member(&mut self, cluster: ClusterId, is_creator: bool, bus: &Bus) {
        let has_option = bus.options.is_some();
        self.is_meant_as_shard = is_marked_as_shard(cluster) || is_creator && has_option;
    }

    /// Whether the cluster is to be a shard, and this node has not applied its enrollment.
    pub(crate) fn is_pending(&self, sharding: &Sharding) -> bool {
        self.is_meant_as_shard && sharding.changes() == 0
    }

    /// Reports that this node is a voter, now or when it may serve.
    pub(crate) fn on_became_voter(&mut self, shared: &Shared) {
        self.is_held_back = self.is_pending(&shared.shards.own);
        if !self.is_held_back {
            shared.lifecycle.report(NodeEvent::BecameVoter);
        }
    }

    pub(crate) fn tick(&mut self, member: &MemberState, shared: &Arc<Shared>, live: &Live) {
        let (bus, raft) = (&shared.shards.bus, &member.raft);
        self.profiles.tick(&raft.configuration().members, shared, live);
        if !self.has_checked_options && bus.options.is_some() {
            self.check_options(shared);
        }
        if bus.options.is_some() || shared.shards.own.changes() > 0 {
            self.publish_leader(member, &shared.shards.own);
        }
        if !self.is_meant_as_shard && shared.shards.own.changes() == 0 {
            return;
        }
        let is_voter = raft.configuration().is_voter(raft.id());
        if self.is_held_back && is_voter {
            self.on_became_voter(shared);
        }
        bus.is_enrolling.store(self.is_pending(&shared.shards.own) && is_voter, Relaxed);
        bus.backlog.drop_expired();
        self.spread_leaders(shared);
        let leads = raft.is_leader() && !shared.jobs.importing.is_loading();
        bus.set_leadership(leads.then(|| leadership(member)));
        if leads && !self.has_coordinator {
            let local = Local { shared: Arc::clone(shared), settings: live.to_shared() };
            let started = local.start_coordinator();
            let failed = |error: &_| log::error!("cannot start the sharding task: {error}");
            self.has_coordinator = started.inspect_err(failed).is_ok();
        }
    }

    /// Raises this node's priority when it is its turn, and leaves the handover to the leader.
    fn spread_leaders(&mut self, shared: &Shared) {
        let changes = shared.shards.own.changes();
        if std::mem::replace(&mut self.seen_changes, changes) != changes {
            let turn = shared
                .shards
                .own
                .get()
                .and_then(|it| it.turn_to_lead(&shared.identity.client_address));
            if turn != self.turn.map(|(ahead, _)| ahead) {
                self.turn = turn.map(|ahead| (ahead, Instant::now()));
            }
        }
        let is_due = self.turn.is_some_and(|(ahead, at)| at.elapsed() >= TURN * ahead as u32);
        shared.shards.bus.is_preferred_leader.store(is_due, Relaxed);
    }

    /// Tells the net roles where to send the clients that this node cannot serve.
    fn publish_leader(&self, MemberState { raft, .. }: &MemberState, sharding: &Sharding) {
        // No node of a new shard serves before it has enrolled.
        let is_new = self.is_pending(sharding) && raft.configuration().is_voter(raft.id());
        let leader = raft.leader_id().filter(|id| *id != raft.id() && !is_new);
        let leader = leader.and_then(|id| raft.configuration().member(id));
        sharding.set_other_leader(leader.map(|it| &*it.client_address));
    }

    /// Why this node is not ready, as far as sharding is concerned.
    pub(crate) fn obstacle(&self, sharding: &Sharding) -> Option<&'static str> {
        if self.is_held_back || self.is_pending(sharding) {
            return Some(NOT_JOINED);
        }
        let shard = sharding.get()?;
        match shard.phase() {
            _ if shard.view().own().is_removed => Some("the shard has been removed"),
            Phase::Joining(_) => Some(NOT_JOINED),
            Phase::Member | Phase::Disputed(_) => None,
            Phase::Superseded => Some("another cluster has replaced this shard"),
        }
    }

    /// What a voter of a new shard is waiting for.
    pub(crate) fn waiting_for(&self, bus: &Bus) -> Option<String> {
        bus.is_enrolling.load(Relaxed).then(|| match bus.problem("") {
            Some(problem) => problem.trim_start_matches("waiting for ").to_owned(),
            None => "the leader to enroll this cluster as a shard".to_owned(),
        })
    }

    /// Warns if `--shard` does not describe the cluster, once this node has caught up.
    fn check_options(&mut self, shared: &Shared) {
        let is_behind = shared.lifecycle.state().refusal().is_some()
            || shared.apply.applied_index.load(Relaxed) < shared.raft.member.load(Relaxed);
        let Some(options) = shared.shards.bus.options.as_ref().filter(|_| !is_behind) else {
            return;
        };
        self.has_checked_options = true;
        match shared.shards.own.get() {
            None => log::warn!(
                "ignoring the sharding options: this cluster was not bootstrapped as a shard, and \
                 serves all keys; 'mayfly shard enable' makes it the first shard"
            ),
            Some(shard) if options.name.is_empty() || options.name == shard.name() => {}
            Some(shard) => {
                shared.shards.bus.set_wrong_name(&options.name);
                log::error!(
                    "this node was started with --shard {}, but its cluster is the shard '{}' and \
                     it serves that shard's slots; correct --shard, or the nodes that it joins",
                    options.name,
                    shard.name()
                );
            }
        }
    }
}

fn leadership(member: &MemberState) -> Leadership {
    let (configuration, own) = (member.raft.configuration(), member.raft.id());
    let health = |it: &Member| {
        let link = member.links.reports().find(|link| link.id == it.id && !link.is_silent);
        let is_reached = link.is_some_and(|link| link.state == "connected" || link.via.is_some());
        match (is_reached || it.id == own, configuration.is_learner(it.id) && !it.observer) {
            (false, _) => Health::Failed,
            (true, true) => Health::Loading,
            (true, false) => Health::Online,
        }
    };
    let node = |it: &Member| Node {
        id: run_id(it.boot),
        address: it.client_address.clone(),
        peer_port: host_and_port(&it.peer_address).1,
        health: health(it),
    };
    // One member with an invalid address must not make the whole record invalid.
    let is_valid = |it: &&Member| {
        let address = it.client_address.as_bytes();
        address.len() <= SHARD_TEXT_BYTES_MAX && address.iter().all(u8::is_ascii_graphic)
    };
    let mut members: Vec<_> = configuration.members.iter().filter(is_valid).collect();
    members.sort_by_key(|it| it.id != own);
    let nodes = members.into_iter().take(SHARD_NODES_MAX).map(node).collect();
    Leadership { cluster: member.cluster(), nodes }
}
