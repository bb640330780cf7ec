//! The raft role of a member whose cluster has lost its quorum.

use super::RaftRole;
use super::rear_guard::is_guarded;
use crate::engine::batch::Batch;
use crate::engine::command::lookup;
use crate::engine::quarantine::Request;
use crate::level::QUARANTINED;
use crate::limits::ASKING_NODES_MAX;
use crate::net::ring::Ring;
use crate::node::runtime::admin::{Admin, Awaited};
use crate::node::runtime::mailbox::{AdminCommand, DryRun, ToApply};
use crate::node::runtime::shared::random_id;
use crate::node::runtime::state::{NodeEvent, NodeState};
use crate::node::stats::report::{LostQuorum, LostSlot};
use crate::numbers::{Boot, ClusterId, Index};
use crate::raft::LogId;
use crate::raft::types::{Applicant, Payload};

impl RaftRole {
    /// Records a process that asks for admission while there is no leader, for an operator who
    /// examines a lost quorum.
    pub(super) fn note_asking(&mut self, command: &AdminCommand) {
        let Some(member) = &self.member else { return };
        let AdminCommand::Admit(Applicant { slot, boot, .. }, _) = command else { return };
        if member.raft.leader_id().is_some() {
            return;
        }
        self.asking.note(slot, *boot);
    }

    /// Updates the state of the node when its quorum is lost, or has come back.
    pub(super) fn watch_quorum(&mut self) {
        let Some(member) = &self.member else { return };
        if member.raft.leader_id().is_some() {
            self.asking.0.clear();
        }
        let is_lost = member.raft.is_quorum_lost();
        match self.shared.state() {
            state @ (NodeState::Up | NodeState::Joining) if is_lost => {
                self.state_before_loss = state;
                self.shared.report(NodeEvent::LostQuorum);
                let last = member.raft.last_log_id();
                log::error!(
                    "no majority of the voters answers: either the others have ended, or this node \
                     is cut off from them, which cannot be told from here. It halts until it hears \
                     them again; look at them before anything is done here. Its log ends with \
                     {last}, in term {}, committed up to {}; INFO raft shows what is known of the \
                     others",
                    member.raft.term(),
                    member.raft.commit_index(),
                );
            }
            NodeState::QuorumLost if !is_lost => {
                self.shared.report(match self.state_before_loss {
                    NodeState::Up => NodeEvent::RegainedQuorum,
                    _ => NodeEvent::RegainedQuorumWhileJoining,
                });
            }
            _ => {}
        }
    }

    /// Whether this member has had no leader for longer than an election may take.
    pub(super) fn is_cut_off(&self) -> bool {
        let timeout_ms = self.settings.raft.election_timeout_ms;
        let leaderless_ms = self.member.as_ref().and_then(|member| member.raft.leaderless_for_ms());
        leaderless_ms.is_some_and(|ms| ms >= 2 * timeout_ms)
    }

    pub(super) fn lost_quorum(&self) -> Option<LostQuorum> {
        let member = self.member.as_ref()?;
        if self.shared.state() != NodeState::QuorumLost {
            return None;
        }
        let configuration = member.raft.configuration();
        let voters = configuration.members.iter().filter(|it| configuration.is_voter(it.id));
        let known = voters.map(|voter| LostSlot {
            slot: voter.slot.clone(),
            known: Some((voter.id, voter.boot)),
            asking: self.asking.boot_of(&voter.slot),
            is_heard: voter.id == member.raft.id() || member.raft.is_heard(voter.id),
        });
        let mut slots: Vec<LostSlot> = known.collect();
        for (slot, boot) in &self.asking.0 {
            if slots.iter().all(|known| known.slot != *slot) {
                let slot = slot.clone();
                slots.push(LostSlot { slot, known: None, asking: Some(*boot), is_heard: false });
            }
        }
        Some(LostQuorum { last: member.raft.last_log_id(), slots })
    }

    /// RAFT.CLUSTER FORCE-RECOVER: goes on alone in a cluster with a new id, so that no member of
    /// the former one can talk to it. This member keeps its id.
    pub(super) fn force_recover(
        &mut self,
        ring: &mut Ring,
        admin: Admin,
        cluster: ClusterId,
        last: LogId,
    ) {
        let Some(member) = &self.member else { return self.refuse_without_cluster(admin) };
        let former = member.links.identity().cluster;
        if cluster != former {
            let text = format!("ERR this node belongs to cluster {former:032x}");
            return self.answers.error(admin, &text);
        }
        self.recover(ring, Some(admin), last);
    }

    /// Begins to go on alone, for an operator or else by `on-majority-loss`. The entries that this
    /// node has not applied may have crashed the others, so they get a dry run first.
    pub(super) fn recover(&mut self, ring: &mut Ring, admin: Option<Admin>, last: LogId) {
        let Some(member) = &self.member else { return };
        let raft = &member.raft;
        if let Err(error) = raft.check_recovery(last) {
            return self.refuse_recovery(admin, &error.to_string());
        }
        if self.recovery.is_in_flight() {
            return self.refuse_recovery(admin, "a recovery is in progress");
        }
        let is_known_to_crash = self.recovery.crashes_at == Some(last);
        if is_known_to_crash && admin.is_none() {
            return;
        }
        let unapplied = raft.handed_out_index().0 + 1..=last.index.0;
        let entries: Vec<_> = unapplied.filter_map(|it| raft.entry(Index(it))).cloned().collect();
        if entries.is_empty() || is_known_to_crash || !is_guarded(raft) {
            return self.go_on_alone(ring, admin, last, None);
        }
        self.recovery.in_flight = Some((admin, last));
        self.apply.send(ToApply::DryRun(entries));
    }

    pub(super) fn on_dry_run(&mut self, ring: &mut Ring, result: DryRun) {
        let Some((admin, last)) = self.recovery.in_flight.take() else { return };
        match result {
            DryRun::Survived => self.go_on_alone(ring, admin, last, None),
            DryRun::Crashed(index, Some(request)) => {
                self.go_on_alone(ring, admin, last, Some((index, request)));
            }
            DryRun::Crashed(index, None) => {
                self.recovery.crashes_at = Some(last);
                let reason = format!(
                    "entry {index} crashes this node outside of any request, so it cannot be \
                     skipped. Another FORCE-RECOVER applies it, and will probably lose all data"
                );
                self.refuse_recovery(admin, &reason);
            }
            DryRun::Failed(error) => {
                log::warn!("recovering without a dry run of the unapplied entries: {error}");
                self.go_on_alone(ring, admin, last, None);
            }
        }
    }

    fn refuse_recovery(&mut self, admin: Option<Admin>, reason: &str) {
        log::warn!("this node does not go on without the others: {reason}");
        if let Some(admin) = admin {
            self.answers.error(admin, &format!("ERR {reason}"));
        }
    }

    fn go_on_alone(
        &mut self,
        ring: &mut Ring,
        admin: Option<Admin>,
        last: LogId,
        fatal: Option<(Index, Request)>,
    ) {
        let Some(member) = &mut self.member else { return };
        let former = member.links.identity().cluster;
        let recovered = match &fatal {
            None => member.raft.force_recover(last),
            Some((index, request)) => {
                member.raft.force_recover_skipping(last, *index, (QUARANTINED, notice(request)))
            }
        };
        let index = match recovered {
            Ok(index) => index,
            Err(error) => return self.refuse_recovery(admin, &error.to_string()),
        };
        let cluster = random_id();
        member.leave_peers(ring, &self.apply, cluster);
        self.apply.send(ToApply::Recovered { index });
        self.asking.0.clear();
        log::warn!(
            "recovered by force: cluster {former:032x} goes on as {cluster:032x} with member {} \
             alone, from {last} on",
            member.raft.id(),
        );
        if let Some((index, Request { id, summary })) = fatal {
            log::error!(
                "a request in entry {index} crashes nodes: {summary}. Skipped the unacknowledged \
                 writes from that entry on, and quarantined the request as {id:016x}. Writes are \
                 paused until a second voter has joined"
            );
        }
        match admin {
            Some(admin) => self.answers.await_configuration(admin, index, Awaited::Created),
            None => self.note_survival(),
        }
    }
}

/// The batch that puts a request in quarantine.
fn notice(request: &Request) -> Payload {
    let command = lookup(b"raft.quarantine").expect("invariant: it is in the table");
    let (id, mut batch) = (format!("{:x}", request.id), Batch::default());
    batch.push(command, 0, &[b"ADD", id.as_bytes(), request.summary.as_bytes()]);
    Payload::new(batch.to_archive())
}

#[derive(Default)]
pub(super) struct Recovery {
    /// The recovery that waits for its dry run: the operator who asked, and the end of the log.
    in_flight: Option<(Option<Admin>, LogId)>,
    /// The end of a log whose dry run has crashed outside of any request.
    crashes_at: Option<LogId>,
}

impl Recovery {
    pub(super) fn is_in_flight(&self) -> bool {
        self.in_flight.is_some()
    }
}

/// Processes that have asked for admission, by slot, oldest first. Of several processes of a slot
/// the last counts. Beyond [`ASKING_NODES_MAX`] slots the oldest is forgotten.
#[derive(Default)]
pub struct Asking(Vec<(String, Boot)>);

impl Asking {
    fn note(&mut self, slot: &str, boot: Boot) {
        self.0.retain(|(known, _)| known != slot);
        if self.0.len() >= ASKING_NODES_MAX {
            self.0.remove(0);
        }
        self.0.push((slot.to_owned(), boot));
    }

    fn boot_of(&self, slot: &str) -> Option<Boot> {
        self.0.iter().find(|(known, _)| known == slot).map(|(_, boot)| *boot)
    }
}

#[cfg(test)]
pub(super) mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::config::Settings;
    use crate::node::runtime::mailbox::{Mailbox, ToRaft};
    use crate::node::runtime::settings::{Live, SharedSettings};
    use crate::node::runtime::shared::Shared;
    use crate::numbers::Index;
    use crate::raft::types::Configuration;
    use crate::raft::{FreshNode, Now};

    pub const OWN_BOOT: Boot = 7;

    /// The raft role of a node that has no cluster, and its mailbox.
    pub fn role() -> (RaftRole, flume::Receiver<ToRaft>) {
        let address = "127.0.0.1:1".to_owned();
        let layout = "one core".to_owned();
        let shared = Shared::new("b".to_owned(), OWN_BOOT, address.clone(), address, 1, layout);
        let (to_raft, inbox) = flume::unbounded();
        let role = RaftRole::new(
            Live::new(Arc::new(SharedSettings::new(Settings::default(), None))),
            inbox.clone(),
            Mailbox::new(to_raft, None),
            Mailbox::new(flume::unbounded().0, None),
            vec![Mailbox::new(flume::unbounded().0, None)],
            Arc::new(shared),
            Now::default(),
        );
        (role, inbox)
    }

    pub fn founders(boots: [Boot; 3]) -> Vec<FreshNode> {
        let node = |(slot, boot): (&str, Boot)| FreshNode {
            slot: slot.to_owned(),
            boot,
            client_address: format!("{slot}:1"),
            peer_address: format!("{slot}:2"),
        };
        ["a", "b", "c"].into_iter().zip(boots).map(node).collect()
    }

    #[test]
    fn a_node_that_had_lost_its_quorum_learns_of_its_removal() {
        let (mut role, _inbox) = role();
        role.found(1, &founders([6, OWN_BOOT, 8]));
        role.shared.set_state(NodeState::QuorumLost);
        role.follow_membership(Index(9), &Configuration::default());
        assert_eq!(role.shared.state(), NodeState::Removed);
    }

    #[test]
    fn of_each_slot_the_last_process_is_remembered_and_of_too_many_slots_the_last() {
        let mut asking = Asking::default();
        asking.note("a", 1);
        asking.note("b", 2);
        asking.note("a", 3);
        assert_eq!((asking.boot_of("a"), asking.boot_of("b")), (Some(3), Some(2)));
        (0..ASKING_NODES_MAX - 1).for_each(|number| asking.note(&number.to_string(), 9));
        assert_eq!(asking.0.len(), ASKING_NODES_MAX);
        assert_eq!((asking.boot_of("a"), asking.boot_of("b")), (Some(3), None));
    }
}
