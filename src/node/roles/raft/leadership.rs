//! Follows changes of this node's role and of the leader: logs them, publishes them, and notifies
//! the clients that they affect.

use std::sync::atomic::Ordering;

use super::contact::Contact;
use super::member::MemberState;
use crate::logging;
use crate::node::shared::Shared;
use crate::node::shared::mail::admin::Answers;
use crate::node::shared::mail::{Mailbox, Proposal, ToNet};
use crate::node::shared::stats::Observed;
use crate::node::shared::status::RaftStatus;
use crate::numbers::{MemberId, Millis};
use crate::raft::{Raft, RoleKind};

#[derive(Default)]
pub(super) struct LeaderWatch {
    /// The last known leader and its client address.
    leader: Option<(MemberId, String)>,
    /// The last [`Leaderless`](crate::node::shared::mail::ClusterChange::Leaderless).
    reported_ms: Option<Millis>,
}

impl LeaderWatch {
    /// Acts on a change of role, term or leader. `proposer` is the net role that proposes this
    /// node's settings if it becomes the leader of a cluster that has none.
    pub(crate) fn on_output(
        &mut self,
        member: &mut MemberState,
        answers: &mut Answers,
        proposer: &Mailbox<ToNet>,
        shared: &Shared,
    ) {
        let (role, term, leader) =
            (member.raft.role_kind(), member.raft.term(), member.raft.leader_id());
        if (role, term, leader) == (member.role, member.term, member.leader) {
            return;
        }
        match (role, leader) {
            (RoleKind::Leader, _) => log::info!("elected leader for term {term}"),
            (_, Some(leader)) => log::info!("following member {leader} in term {term}"),
            (_, None) => log::info!("{} in term {term}, no leader known", role.name()),
        }
        let (led, leads) = (member.role == RoleKind::Leader, role == RoleKind::Leader);
        if led && !leads {
            answers.leadership_lost();
            member.outgoing.forget_all();
        }
        if leads {
            shared.raft.led_term.store(term.0, Ordering::Relaxed);
        }
        shared.raft.leads.store(leads, Ordering::Release);
        if leads && !led && !shared.apply.has_cluster_settings.load(Ordering::Acquire) {
            proposer.send(Proposal::OfferSettings);
        }
        (member.role, member.term, member.leader) = (role, term, leader);
        self.announce_leader(&member.raft, answers, &shared.observed);
        logging::set_role(match role {
            RoleKind::Follower => logging::Role::Follower,
            RoleKind::PreCandidate | RoleKind::Candidate => logging::Role::Candidate,
            RoleKind::Leader => logging::Role::Leader,
        });
    }

    /// Tells the net roles whether to hold their clients' writes. Returns whether there was news.
    #[inline]
    pub(crate) fn report_leaderless(
        &mut self,
        raft: &Raft,
        contact: &Contact,
        answers: &Answers,
        status: &RaftStatus,
    ) -> bool {
        // Such a leader would append writes, and leave their outcome unknown.
        let is_stalled = status.is_leader_out_of_memory.load(Ordering::Relaxed);
        let clock_ms = (raft.awaits_leader() || is_stalled || contact.is_overdue)
            .then(|| raft.request_clock_ms());
        let has_changed = std::mem::replace(&mut self.reported_ms, clock_ms) != clock_ms;
        if has_changed {
            answers.report_leaderless(clock_ms);
        }
        has_changed
    }

    /// Notifies Sentinel clients if the leader has changed. This also runs on every tick, because a
    /// node that has just joined hears from the leader before it knows the leader's client address.
    pub(crate) fn announce_leader(&mut self, raft: &Raft, answers: &Answers, observed: &Observed) {
        let known = self.leader.as_ref().map(|(id, _)| *id);
        let Some(id) = raft.leader_id().filter(|id| Some(*id) != known) else { return };
        let Some(leader) = raft.configuration().member(id) else { return };
        let address = leader.client_address.clone();
        let previous = self.leader.replace((id, address.clone()));
        let changes = &observed.sampling.leader_changes;
        changes.fetch_add(u64::from(previous.is_some()), Ordering::Relaxed);
        if let Some((_, previous)) = previous.filter(|(_, previous)| *previous != address) {
            answers.tell_leader_moved(previous, address);
        }
    }
}
