//! Members that are shutting down. The leader decides whether they may exit, and every voter notes
//! when they do. The other side is [`crate::node::cluster::lifecycle::shutdown`].

use crate::base::limits::SHUTDOWN_REQUEST_TTL_MS;
use crate::net::peer::Links;
use crate::node::cluster::lifecycle::readiness::{self, Obstacle};
use crate::node::cluster::snapshots::outgoing::Delivery;
use crate::node::shared::mail::payloads::membership::{Permission, Standing};
use crate::numbers::{Index, MemberId, Millis};
use crate::raft::Raft;

/// On the leader, the members that have recently asked for permission to exit.
#[derive(Debug, Default)]
pub(super) struct Departures(Vec<Request>);

#[derive(Debug)]
struct Request {
    id: MemberId,
    /// When the member first asked.
    since_ms: Millis,
    last_ms: Millis,
    /// The members' copies when it last asked.
    replicas: Vec<Replica>,
}

/// How far a member has got with its copy of the data.
#[derive(Clone, Copy, Debug)]
struct Replica {
    id: MemberId,
    is_voter: bool,
    /// A learner's position in the log. A voter's is left out, because any write advances it.
    matched: Option<Index>,
    snapshot_bytes: usize,
}

impl Replica {
    /// Observers are left out, since they replace no voter.
    fn all(raft: &Raft, deliveries: &[Delivery]) -> Vec<Self> {
        let configuration = raft.configuration();
        let replica = |id| {
            let is_voter = configuration.is_voter(id);
            let matched = raft.peer_status(id).filter(|_| !is_voter).map(|it| it.match_index);
            let delivery = deliveries.iter().find(|it| it.peer == id);
            Self { id, is_voter, matched, snapshot_bytes: delivery.map_or(0, |it| it.read) }
        };
        configuration.members.iter().filter(|it| !it.observer).map(|it| replica(it.id)).collect()
    }

    /// Whether the member has since been admitted or promoted, or has received data that it lacked.
    fn is_ahead_of(&self, earlier: &[Self]) -> bool {
        earlier.iter().find(|it| it.id == self.id).is_none_or(|it| {
            self.is_voter && !it.is_voter
                || self.matched > it.matched
                || self.snapshot_bytes > it.snapshot_bytes
        })
    }
}

impl Departures {
    /// Records a request. Returns when the member first asked, and whether any member's copy has
    /// advanced since its previous request.
    fn record(&mut self, id: MemberId, replicas: Vec<Replica>, now_ms: Millis) -> (Millis, bool) {
        self.0.retain(|request| now_ms.saturating_sub(request.last_ms) < SHUTDOWN_REQUEST_TTL_MS);
        if let Some(request) = self.0.iter_mut().find(|request| request.id == id) {
            let has_advanced = replicas.iter().any(|it| it.is_ahead_of(&request.replicas));
            (request.last_ms, request.replicas) = (now_ms, replicas);
            return (request.since_ms, has_advanced);
        }
        self.0.push(Request { id, since_ms: now_ms, last_ms: now_ms, replicas });
        (now_ms, false)
    }

    /// Decides whether `id` may exit. Precondition: `raft` leads.
    ///
    /// Another voter counts only if it has responded since `id` first asked, because it may have
    /// been killed just before. The first answer is therefore usually to wait.
    pub(crate) fn decide(
        &mut self,
        raft: &mut Raft,
        links: &Links,
        deliveries: &[Delivery],
        id: MemberId,
        now_ms: Millis,
    ) -> Permission {
        let (first_ms, has_advanced) = self.record(id, Replica::all(raft, deliveries), now_ms);
        let since_ms = first_ms + 1;
        let wait = if has_advanced { Permission::Progress } else { Permission::Wait };
        let configuration = raft.configuration();
        let nobody_joins = configuration.learners.iter().all(|it| configuration.is_observer(*it));
        let is_alone = raft.is_only_voter() && nobody_joins && !links.misses_a_member();
        // During a joint configuration, `id` may be needed only for the outgoing quorum. Leaving
        // would then shrink a cluster that is about to be able to spare it.
        let may_shrink = nobody_joins && !configuration.is_joint() && !raft.is_only_voter();
        let permission = if missing_link(raft, links, id).is_some() {
            wait
        } else if is_alone || raft.is_dispensable(id, since_ms) {
            Permission::Go
        } else if may_shrink && raft.missing_voters(since_ms).iter().all(|it| *it == id) {
            Permission::Leave
        } else {
            wait
        };
        if permission.may_exit() {
            raft.note_ending(id);
        }
        permission
    }

    /// What the main thread needs to know to shut this node down.
    pub(crate) fn standing(
        &mut self,
        raft: &mut Raft,
        links: &Links,
        deliveries: &[Delivery],
        now_ms: Millis,
    ) -> Standing {
        let configuration = raft.configuration().clone();
        let id = raft.id();
        if configuration.member(id).is_none() {
            return Standing::default();
        }
        let own_permission =
            raft.is_leader().then(|| self.decide(raft, links, deliveries, id, now_ms));
        let address =
            |id: MemberId| configuration.member(id).map(|member| member.client_address.clone());
        let others = configuration.voters.iter().copied().filter(|voter| *voter != id);
        let is_missing = |voter: &MemberId| !links.is_open(*voter);
        let missing: Vec<MemberId> = others.clone().filter(is_missing).collect();
        let reports = links.report();
        let is_silent = |voter| reports.iter().any(|link| link.id == voter && link.is_silent);
        let stays = |it: &MemberId| !is_missing(it) && !is_silent(*it) && !raft.is_ending(*it);
        Standing {
            id,
            boot: links.identity().boot,
            own_permission,
            leader: raft.leader_id().filter(|leader| *leader != id).and_then(address),
            staying: others.clone().filter(stays).filter_map(address).collect(),
            others: others.filter_map(address).collect(),
            missing,
            missing_link: missing_link(raft, links, id).map(|it| it.to_string()),
        }
    }
}

/// The link that the remaining voters would lack if `id` exited. Only voters count as relays.
fn missing_link(raft: &Raft, links: &Links, id: MemberId) -> Option<Obstacle> {
    if !raft.configuration().is_voter(id) {
        return None;
    }
    let exits = |other| other == id || raft.is_ending(other);
    readiness::missing_link(raft.id(), raft.configuration(), &links.report(), exits)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::peer::Identity;
    use crate::raft::testing::{accepted, at, configuration, leader_of, message};
    use crate::raft::types::Configuration;

    /// The leader's answers to members that ask at the same time, once `peers` have responded.
    fn answers(configuration: Configuration, peers: &[u64], asking: &[u64]) -> Vec<Permission> {
        let (slot, peer_address) = Default::default();
        let identity = Identity { cluster: 1, member: MemberId(1), slot, boot: 1, peer_address };
        let (links, mut departures) = (Links::new(identity, 100), Departures::default());
        let mut raft = leader_of(configuration);
        let mut ask = |raft: &mut Raft, now_ms| -> Vec<Permission> {
            asking
                .iter()
                .map(|id| departures.decide(raft, &links, &[], MemberId(*id), now_ms))
                .collect()
        };
        assert!(ask(&mut raft, 0).iter().all(|it| *it == Permission::Wait));
        raft.set_now(at(10));
        for peer in peers {
            // They respond, but commit nothing new.
            raft.step(message(*peer, 1, 2, accepted(10, 0)));
        }
        let answers = ask(&mut raft, 10);
        assert_eq!(ask(&mut raft, 20), answers, "asking again changes nothing");
        answers
    }

    #[test]
    fn a_member_waits_for_a_replacement_to_complete_instead_of_leaving() {
        // Member 4 is replacing member 2, which has exited.
        let joint = configuration(&[1, 3, 4], &[1, 2, 3], &[]);
        assert_eq!(answers(joint, &[3, 4], &[1]), [Permission::Wait]);
        let complete = configuration(&[1, 3, 4], &[], &[]);
        assert_eq!(answers(complete, &[3, 4], &[1]), [Permission::Go]);
    }

    #[test]
    fn only_data_that_a_member_lacked_counts_as_progress() {
        let mut raft = leader_of(configuration(&[1, 2, 3], &[], &[4]));
        let mut departures = Departures::default();
        let mut has_advanced = |raft: &Raft, read| {
            let delivery = Delivery { peer: MemberId(4), round: 1, after: Index(0), read, left: 1 };
            departures.record(MemberId(2), Replica::all(raft, &[delivery]), 0).1
        };
        assert!(!has_advanced(&raft, 100), "the first request has nothing to compare with");
        assert!(has_advanced(&raft, 200));
        assert!(!has_advanced(&raft, 200), "a stalled snapshot");
        assert!(!has_advanced(&raft, 0), "an aborted snapshot");
        let last = raft.last_log_id().index.0;
        raft.step(message(3, 1, 2, accepted(10, last)));
        assert!(!has_advanced(&raft, 0), "a voter that follows the log");
        raft.step(message(4, 1, 2, accepted(10, last)));
        assert!(has_advanced(&raft, 0));
    }

    #[test]
    fn if_all_voters_ask_at_once_only_a_minority_may_exit() {
        use Permission::{Go, Wait};
        for expected in
            [&[Go, Wait, Wait][..], &[Go, Wait, Wait, Wait], &[Go, Go, Wait, Wait, Wait]]
        {
            let voters: Vec<u64> = (1..=expected.len() as u64).collect();
            assert_eq!(answers(configuration(&voters, &[], &[]), &voters[1..], &voters), expected);
        }
        let two = configuration(&[1, 2], &[], &[]);
        assert_eq!(answers(two, &[2], &[1]), [Permission::Leave]);
    }
}
