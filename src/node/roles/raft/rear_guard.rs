//! Reports the apply role's progress to consensus, so that followers apply only the entries that
//! the leader has survived ([`Raft::set_rear_guard`]).

use std::sync::atomic::Ordering::SeqCst;

use super::member::MemberState;
use crate::net::ring::Ring;
use crate::node::shared::Shared;
use crate::node::shared::status::ApplyStatus;
use crate::numbers::{Index, Millis};
use crate::raft::Raft;
use crate::raft::message::{Body, Message};

/// Called in each pass, before the output of consensus is taken.
pub(super) fn report_applied(raft: &mut Raft, shared: &Shared) {
    raft.set_applied(Index(shared.apply.survived_index.load(SeqCst)));
    if raft.awaits_applied() {
        shared.raft.is_survival_awaited.store(true, SeqCst);
        // The apply role may have advanced before it could see the flag.
        raft.set_applied(Index(shared.apply.survived_index.load(SeqCst)));
    }
}

/// The apply role's progress, sampled once per heartbeat interval.
#[derive(Default)]
pub(super) struct ApplyWatch {
    checked_ms: Millis,
    commit_index: Index,
}

impl ApplyWatch {
    /// While the leader's apply role is slow, tells the followers that the leader is busy, as the
    /// keepalive thread does for a busy core.
    pub(crate) fn tick(
        &mut self,
        ring: &mut Ring,
        MemberState { raft, links, monitor, .. }: &mut MemberState,
        apply: &ApplyStatus,
        heartbeat_interval_ms: Millis,
        now_ms: Millis,
    ) {
        if now_ms < self.checked_ms + heartbeat_interval_ms {
            return;
        }
        let commit_index = raft.commit_index();
        let lags = Index(apply.survived_index.load(SeqCst)) < self.commit_index;
        *self = Self { checked_ms: now_ms, commit_index };
        if lags && raft.is_leader() && !monitor.is_stuck() {
            for peer in raft.status().peers.iter().filter(|peer| peer.last_heard_ms.is_some()) {
                let (from, to, term) = (raft.id(), peer.id, raft.term());
                let body = Body::Busy { leads: true, commit_index };
                links.send(ring, Message { from, to, term, body });
            }
        }
    }
}
