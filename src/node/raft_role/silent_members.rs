//! Finds members that the leader does not hear from. Their waiting clients may be gone with them,
//! and would still be served the elements that others push.

use crate::limits::{SILENCE_LOOK_MS, SILENT_TIMEOUTS};
use crate::numbers::{MemberId, Millis};
use crate::raft::{Raft, RoleKind};

#[derive(Debug, Default)]
pub struct SilentMembers {
    /// Since when this node leads, on the monotonic clock.
    leading_since_ms: Option<Millis>,
    next_look_ms: Millis,
}

impl SilentMembers {
    /// Returns the members that have been silent for too long, or have left. It looks now and then,
    /// and returns a member each time for as long as it is silent.
    pub fn look(
        &mut self,
        raft: &Raft,
        election_timeout_ms: Millis,
        now_ms: Millis,
    ) -> Vec<MemberId> {
        if raft.role_kind() != RoleKind::Leader {
            self.leading_since_ms = None;
            return Vec::new();
        }
        let leading_since_ms = *self.leading_since_ms.get_or_insert(now_ms);
        if now_ms < self.next_look_ms {
            return Vec::new();
        }
        self.next_look_ms = now_ms + SILENCE_LOOK_MS;
        let is_silent = |id: &MemberId| {
            let alive_ms = raft.last_alive_ms(*id).unwrap_or(0).max(leading_since_ms);
            now_ms.saturating_sub(alive_ms) >= SILENT_TIMEOUTS * election_timeout_ms
        };
        let peers = raft.status().peers;
        peers.iter().map(|peer| peer.id).filter(is_silent).chain(raft.departed()).collect()
    }
}
