//! Reports the progress of apply to consensus, which lets followers apply only what this node has
//! survived ([`Raft::set_rear_guard`]).

use std::sync::atomic::Ordering::SeqCst;

use super::RaftRole;
use crate::level::{Feature, LEVELS, Level};
use crate::limits::BUSY_MS_MAX;
use crate::net::ring::Ring;
use crate::numbers::{Index, Millis};
use crate::raft::Raft;
use crate::raft::message::{Body, Message};

/// The state of apply at the last check, which is made at the pace of heartbeats.
#[derive(Default)]
pub(super) struct ApplyWatch {
    checked_ms: Millis,
    commit_index: Index,
    survived_index: Index,
    /// When apply last moved on, or had nothing to do.
    moved_ms: Millis,
}

/// The level in the log counts, committed or not, since the guard must hold for all later entries.
pub(super) fn is_guarded(raft: &Raft) -> bool {
    Level::announced(raft.announced(LEVELS)).has(Feature::RearGuard)
}

impl RaftRole {
    /// Called in each pass, before the output of consensus is taken.
    pub(super) fn follow_apply(&mut self) {
        let Some(member) = &mut self.member else { return };
        let (raft, shared) = (&mut member.raft, &*self.shared);
        raft.set_rear_guard(is_guarded(raft));
        raft.set_applied(Index(shared.apply.survived_index.load(SeqCst)));
        if raft.awaits_applied() {
            shared.raft.is_survival_awaited.store(true, SeqCst);
            // Apply may have moved on before it could see the flag.
            raft.set_applied(Index(shared.apply.survived_index.load(SeqCst)));
        }
    }

    /// While apply is slow on a leader whose raft role keeps running, tells the followers why they
    /// wait, as the keepalive thread does for a busy core. If apply hangs, another node must lead.
    pub(super) fn watch_apply(&mut self, ring: &mut Ring) {
        let (now_ms, watch) = (self.now.monotonic_ms, &mut self.apply_watch);
        let Some(member) = &mut self.member else { return };
        if now_ms < watch.checked_ms + self.settings.raft.heartbeat_interval_ms {
            return;
        }
        let raft = &member.raft;
        let (commit_index, survived_index) =
            (raft.commit_index(), Index(self.shared.apply.survived_index.load(SeqCst)));
        let lags = survived_index < watch.commit_index && raft.is_leader() && is_guarded(raft);
        let is_stuck = lags && survived_index == watch.survived_index;
        let moved_ms = if is_stuck { watch.moved_ms } else { now_ms };
        *watch = ApplyWatch { checked_ms: now_ms, commit_index, survived_index, moved_ms };
        if now_ms - moved_ms > BUSY_MS_MAX {
            self.hand_over();
        } else if lags {
            for peer in raft.status().peers.iter().filter(|peer| peer.last_heard_ms.is_some()) {
                let (from, to, term) = (raft.id(), peer.id, raft.term());
                let body = Body::Busy { leads: true, commit_index };
                member.links.send(ring, Message { from, to, term, body });
            }
        }
    }
}
