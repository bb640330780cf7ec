//! Members that are told to stop: whether they may go, and what the other members learn of it.

use crate::limits::{TOTAL_STOP_GRACE_MS, WISH_MS};
use crate::node::runtime::admin::Admin;
use crate::node::runtime::mailbox::AdminCommand;
use crate::node::runtime::payloads::membership::{Permission, Standing};
use crate::node::runtime::state::NodeEvent;
use crate::numbers::{Boot, MemberId, Millis};
use crate::raft::Raft;

use super::{RaftRole, RaftSettings};

/// Members that want to end and were asked to wait, as the leader knows them.
#[derive(Debug, Default)]
pub(super) struct Departures(Vec<Wish>);

#[derive(Debug)]
struct Wish {
    id: MemberId,
    since_ms: Millis,
    last_ms: Millis,
}

impl Departures {
    /// Notes a wish; returns when it was heard first.
    fn note(&mut self, id: MemberId, now_ms: Millis) -> Millis {
        self.0.retain(|wish| now_ms.saturating_sub(wish.last_ms) < WISH_MS);
        if let Some(wish) = self.0.iter_mut().find(|wish| wish.id == id) {
            wish.last_ms = now_ms;
            return wish.since_ms;
        }
        self.0.push(Wish { id, since_ms: now_ms, last_ms: now_ms });
        now_ms
    }

    /// Whether all of `living` have wanted to end for a while. Then the whole cluster is being
    /// stopped, and no node will take their place.
    fn are_all(&self, living: &[MemberId], now_ms: Millis) -> bool {
        living.iter().all(|id| {
            let wish = self.0.iter().find(|wish| wish.id == *id);
            wish.is_some_and(|wish| now_ms - wish.since_ms >= TOTAL_STOP_GRACE_MS)
        })
    }

    /// Decides whether `id` may end. Precondition: `raft` leads.
    ///
    /// Other voters count if they have answered since `id` asked first: one that was killed just
    /// before has not been missed yet. So the first answer is to wait, mostly.
    pub(super) fn decide(&mut self, raft: &mut Raft, id: MemberId, now_ms: Millis) -> Permission {
        let since_ms = self.note(id, now_ms) + 1;
        let configuration = raft.configuration().clone();
        let is_joining = |learner: &&MemberId| !configuration.is_observer(**learner);
        let nobody_joins = configuration.learners.iter().filter(is_joining).count() == 0;
        let is_last = raft.is_only_voter() && nobody_joins;
        // Without a quorum no replacement can be admitted, however long the member waits.
        let has_quorum = raft.has_answering_quorum();
        let is_hopeless = !has_quorum && !raft.may_have_quorum_again();
        if is_last || is_hopeless || raft.is_dispensable(id, since_ms) {
            raft.note_ending(id);
            return Permission::Go;
        }
        if !has_quorum {
            return Permission::Wait;
        }
        let missing = raft.missing_voters(since_ms);
        if missing.iter().all(|missing| *missing == id) && nobody_joins {
            raft.note_ending(id);
            return Permission::Leave;
        }
        let voters = configuration.voters.iter().copied();
        let living: Vec<MemberId> = voters.filter(|voter| !missing.contains(voter)).collect();
        match nobody_joins && self.are_all(&living, now_ms) {
            true => Permission::Go,
            false => Permission::Wait,
        }
    }
}

impl RaftRole {
    /// Handles the commands that members send about themselves. All others change the cluster.
    pub(super) fn hear_member(&mut self, admin: Admin, command: AdminCommand) {
        match command {
            AdminCommand::Ends { id, boot, asks } => self.note_end(admin, id, boot, asks),
            AdminCommand::MakeWay { cluster, id, last } => self.make_way(admin, cluster, id, last),
            command => self.change_members(admin, command),
        }
    }

    /// RAFT.NODE ENDS: the process of a member is about to end. With ASK, it asks whether it may.
    fn note_end(&mut self, admin: Admin, id: MemberId, boot: Boot, asks: bool) {
        let now_ms = self.now.monotonic_ms;
        let Some(member) = &mut self.member else { return self.refuse_without_cluster(admin) };
        let known = member.raft.configuration().member(id).map(|member| member.boot);
        if known != Some(boot) {
            return self.answers.error(admin, "ERR node id does not exist");
        }
        if !asks {
            member.raft.note_ending(id);
            member.links.expect_successor(id);
            return self.answers.ok(admin);
        }
        if !member.raft.is_leader() {
            return self.answers.error(admin, "ERR not leader");
        }
        let permission = self.departures.decide(&mut member.raft, id, now_ms);
        if permission != Permission::Wait {
            log::info!("member {id} is told to stop, and ends");
        }
        self.answers.answer(admin, |reply| reply.simple(permission.word()));
    }

    /// Called when a node is admitted. Warns if voters are missing that it does not replace: the
    /// next restart may cost the majority.
    pub(super) fn warn_of_the_missing(&self) {
        let Some(member) = &self.member else { return };
        let configuration = member.raft.configuration();
        let slot = |id: &MemberId| configuration.member(*id).map(|member| &member.slot);
        let is_replaced =
            |id: &MemberId| configuration.learners.iter().any(|learner| slot(learner) == slot(id));
        let mut missing = member.raft.missing_voters(0);
        // A voter that has announced its end is replaced by its successor, or by the new node.
        missing.retain(|id| !is_replaced(id) && !member.raft.is_ending(*id));
        if !missing.is_empty() {
            let names: Vec<String> = missing.iter().map(ToString::to_string).collect();
            log::warn!(
                "a node is admitted while voters {} do not answer: stop no other node before it is \
                 a voter; remove voters that never come back by RAFT.NODE REMOVE",
                names.join(" ")
            );
        }
    }

    /// Answers the main thread of this node, which is told to stop.
    pub(super) fn tell_standing(&mut self, asked: &flume::Sender<Standing>) {
        let standing = self.standing();
        // The main thread may have given up waiting.
        let _ = asked.send(standing);
    }

    fn standing(&mut self) -> Standing {
        let now_ms = self.now.monotonic_ms;
        let Some(member) = &mut self.member else { return Standing::default() };
        let configuration = member.raft.configuration().clone();
        let id = member.raft.id();
        if configuration.member(id).is_none() {
            return Standing::default();
        }
        let own_permission =
            member.raft.is_leader().then(|| self.departures.decide(&mut member.raft, id, now_ms));
        let address =
            |id: MemberId| configuration.member(id).map(|member| member.client_address.clone());
        let others = configuration.voters.iter().copied().filter(|voter| *voter != id);
        let is_missing = |voter: &MemberId| !member.links.is_open(*voter);
        let missing: Vec<MemberId> = others.clone().filter(is_missing).collect();
        let linked = others.clone().count() - missing.len();
        Standing {
            id,
            boot: self.shared.boot,
            own_permission,
            leader: member.raft.leader_id().filter(|leader| *leader != id).and_then(address),
            others: others.filter_map(address).collect(),
            missing,
            is_dispensable: !configuration.is_voter(id) || 2 * linked > configuration.voters.len(),
            may_have_leader_again: member.raft.may_have_quorum_again(),
        }
    }

    pub(super) fn stop(&mut self) {
        if self.stopping {
            return;
        }
        self.shared.report(NodeEvent::StopRequested);
        self.stopping = true;
        self.stop_looking();
        self.settings = RaftSettings::of(&self.live, self.shared.boot, true);
        if let Some(member) = &mut self.member {
            member.raft.set_config(self.settings.raft.clone());
        }
        self.readiness.stop(&self.answers);
        self.hand_over();
    }

    /// Hands leadership over, if this node has it and another can take it. A failed attempt is
    /// repeated with the next tick, perhaps with another target.
    pub(super) fn hand_over(&mut self) {
        if let Some(member) = &mut self.member
            && member.raft.is_leader()
            && let Err(error) = member.raft.transfer_leadership(None)
        {
            log::debug!("leadership is not handed over: {error}");
        }
    }

    /// Whether the node was told to stop and no longer leads other voters.
    pub(super) fn may_stop(&self) -> bool {
        let leads = self.member.as_ref().is_some_and(|member| member.raft.is_leader());
        let alone = self.member.as_ref().is_some_and(|member| member.raft.is_only_voter());
        self.stopping && (!leads || alone)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_is_stopped_when_all_that_live_have_wanted_to_end_for_a_while() {
        let mut departures = Departures::default();
        let living = [MemberId(1), MemberId(2)];
        departures.note(MemberId(1), 1000);
        assert!(!departures.are_all(&living, 1000 + TOTAL_STOP_GRACE_MS));
        departures.note(MemberId(2), 1100);
        assert!(!departures.are_all(&living, 1000 + TOTAL_STOP_GRACE_MS));
        for now_ms in (1100..=1100 + TOTAL_STOP_GRACE_MS).step_by(100) {
            for id in living {
                departures.note(id, now_ms);
            }
        }
        assert!(departures.are_all(&living, 1100 + TOTAL_STOP_GRACE_MS));
        departures.note(MemberId(2), 1100 + TOTAL_STOP_GRACE_MS + WISH_MS);
        assert!(!departures.are_all(&living, 1100 + TOTAL_STOP_GRACE_MS + WISH_MS), "1 goes on");
    }
}
