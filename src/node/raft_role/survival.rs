//! The raft role of a survivor that may go on by itself (`on-majority-loss recover`).

use crate::limits::INQUIRY_PAUSE_MS;
use crate::net::ring::Ring;
use crate::node::recovery::liveness_probe::Inquiry;
use crate::node::runtime::admin::Admin;
use crate::node::runtime::contact::Credentials;
use crate::node::runtime::payloads::membership::{News, Testimony, Verdict};
use crate::node::runtime::state::NodeState;
use crate::numbers::{ClusterId, MemberId, Millis};
use crate::raft::LogId;

use super::RaftRole;

/// The search for proof that the other voters are dead.
#[derive(Debug, Default)]
pub(super) struct Survival {
    is_under_way: bool,
    /// When the next search may begin.
    due_ms: Millis,
    /// Why this node does not go on by itself, for the operator.
    doubt: String,
}

impl Survival {
    pub(super) fn doubt(&self) -> Option<&str> {
        Some(self.doubt.as_str()).filter(|doubt| !doubt.is_empty())
    }
}

impl RaftRole {
    /// Once per tick, begins a search if one is due.
    pub(super) fn look_for_witnesses(&mut self) {
        let now_ms = self.now.monotonic_ms;
        if self.shared.state() != NodeState::QuorumLost {
            return self.survival.doubt.clear();
        }
        if !self.live.recovers_by_itself
            || self.survival.is_under_way
            || self.recovery.is_in_flight()
            || now_ms < self.survival.due_ms
        {
            return;
        }
        let Some(member) = &self.member else { return };
        let inquiry = Inquiry {
            cluster: member.links.identity().cluster,
            own: member.raft.id(),
            voters: member.raft.other_voters(),
            credentials: Credentials::of(&self.live),
        };
        self.survival.is_under_way = true;
        inquiry.start(self.own_mailbox.clone());
    }

    pub(super) fn on_witnesses(&mut self, ring: &mut Ring, news: News) {
        match news {
            News::Heard(testimony) => self.judge(&testimony),
            News::Clear(last) => {
                self.end_inquiry();
                self.recover(ring, None, last);
            }
            News::Ended => self.end_inquiry(),
        }
    }

    fn end_inquiry(&mut self) {
        self.survival.is_under_way = false;
        self.survival.due_ms = self.now.monotonic_ms + INQUIRY_PAUSE_MS;
    }

    fn judge(&mut self, testimony: &Testimony) {
        let Some(member) = &self.member else { return };
        if let Some(id) = testimony.gone_on.filter(|_| member.raft.is_quorum_lost()) {
            return self.end_for_successor(id);
        }
        let last = member.raft.last_log_id();
        match member.raft.judge(&testimony.before, &testimony.after) {
            Ok(survivors) => {
                // The thread waits for this answer only, and has ended if the answer cannot be
                // sent.
                let _ = testimony.verdict.send(Verdict { last, survivors });
            }
            Err(doubt) => {
                let doubt = doubt.to_string();
                if self.survival.doubt != doubt {
                    log::warn!("this node does not go on without the others: {doubt}");
                    self.survival.doubt = doubt;
                }
            }
        }
    }

    /// Stops this process, because another survivor has gone on without it. A process never changes
    /// its cluster, but its successor in this slot can join.
    fn end_for_successor(&self, id: MemberId) {
        log::error!(
            "member {id} has gone on in a new cluster without this node, which ends so that it is \
             started anew and joins"
        );
        self.shared.exit.left_behind.store(true, std::sync::atomic::Ordering::Relaxed);
        if let Err(error) = crate::signals::request_stop() {
            log::error!("cannot stop: {error}");
        }
    }

    /// This node has gone on by itself.
    pub(super) fn note_survival(&mut self) {
        self.survival.doubt.clear();
        self.shared.raft.survived_losses.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        log::error!(
            "a majority of the voters was lost: other processes answer at all their addresses. \
             This node has gone on with what it holds, as on-majority-loss says; what only the \
             lost ones had acknowledged is gone"
        );
    }

    /// RAFT.CLUSTER MAKE-WAY: gives way to another survivor, which goes on without this one.
    pub(super) fn make_way(&mut self, admin: Admin, cluster: ClusterId, id: MemberId, last: LogId) {
        let Some(member) = &mut self.member else { return self.refuse_without_cluster(admin) };
        let own = member.links.identity().cluster;
        if own != cluster {
            let text = format!("ERR this node belongs to cluster {own:032x}");
            return self.answers.error(admin, &text);
        }
        match member.raft.make_way_for(id, last) {
            Ok(()) => {
                log::warn!("makes way for member {id}, whose log ends with {last}");
                self.answers.ok(admin);
            }
            Err(objection) => self.answers.error(admin, &format!("ERR {objection}")),
        }
    }
}
