//! Detects the loss and return of the quorum, and collects what an operator needs to assess a loss.

use crate::base::limits::JOIN_REQUESTS_MAX;
use crate::node::shared::lifecycle::Lifecycle;
use crate::node::shared::stats::report::{LostQuorum, LostSlot};
use crate::node::shared::status::state::{NodeEvent, NodeState};
use crate::numbers::Boot;
use crate::raft::Raft;
use crate::raft::types::Applicant;

#[derive(Default)]
pub(super) struct QuorumWatch {
    /// The processes that have asked for admission since the leader was lost, oldest first: the
    /// latest for each node name, and at most [`JOIN_REQUESTS_MAX`].
    applicants: Vec<(String, Boot)>,
    /// The node was still joining when it lost the quorum.
    was_joining: bool,
}

impl QuorumWatch {
    pub(crate) fn on_applicant(&mut self, raft: &Raft, applicant: &Applicant) {
        if raft.leader_id().is_none() {
            self.record(&applicant.slot, applicant.boot);
        }
    }

    pub(crate) fn forget_applicants(&mut self) {
        self.applicants.clear();
    }

    pub(crate) fn tick(&mut self, raft: &Raft, lifecycle: &Lifecycle) {
        if raft.leader_id().is_some() {
            self.forget_applicants();
        }
        let state = lifecycle.state();
        if !raft.is_quorum_lost() {
            lifecycle.report(match self.was_joining {
                true => NodeEvent::RegainedQuorumWhileJoining,
                false => NodeEvent::RegainedQuorum,
            });
        } else if lifecycle.report(NodeEvent::LostQuorum) {
            self.was_joining = state == NodeState::Joining;
            log::error!(
                "quorum lost: a majority of the voters is unreachable. Either they are down or \
                 this node is cut off from them, so check them before you act on this node. It \
                 resumes when they are back. Last log entry {}, term {}, commit index {}; see INFO \
                 raft for the other voters",
                raft.last_log_id(),
                raft.term(),
                raft.commit_index(),
            );
        }
    }

    /// The voters and the applicants, by node name.
    pub(crate) fn report(&self, raft: &Raft) -> LostQuorum {
        let configuration = raft.configuration();
        let voters = configuration.members.iter().filter(|it| configuration.is_voter(it.id));
        let known = voters.map(|voter| LostSlot {
            slot: voter.slot.clone(),
            known: Some((voter.id, voter.boot)),
            asking: self.applicant(&voter.slot),
            is_heard: voter.id == raft.id() || raft.is_heard(voter.id),
        });
        let mut slots: Vec<LostSlot> = known.collect();
        for (name, boot) in &self.applicants {
            if slots.iter().all(|known| known.slot != *name) {
                let slot = name.clone();
                slots.push(LostSlot { slot, known: None, asking: Some(*boot), is_heard: false });
            }
        }
        LostQuorum { last: raft.last_log_id(), slots }
    }

    fn record(&mut self, name: &str, boot: Boot) {
        self.applicants.retain(|(known, _)| known != name);
        if self.applicants.len() >= JOIN_REQUESTS_MAX {
            self.applicants.remove(0);
        }
        self.applicants.push((name.to_owned(), boot));
    }

    fn applicant(&self, name: &str) -> Option<Boot> {
        self.applicants.iter().find(|(known, _)| known == name).map(|(_, boot)| *boot)
    }
}

#[test]
fn the_latest_applicant_of_each_name_is_kept_up_to_a_limit() {
    let mut watch = QuorumWatch::default();
    watch.record("a", 1);
    watch.record("b", 2);
    watch.record("a", 3);
    assert_eq!((watch.applicant("a"), watch.applicant("b")), (Some(3), Some(2)));
    (0..JOIN_REQUESTS_MAX - 1).for_each(|number| watch.record(&number.to_string(), 9));
    assert_eq!(watch.applicants.len(), JOIN_REQUESTS_MAX);
    assert_eq!((watch.applicant("a"), watch.applicant("b")), (Some(3), None));
}
