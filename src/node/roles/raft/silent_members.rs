//! Skips the blocked clients of members that the leader cannot reach, and returns the elements that
//! were popped for them. Those clients may have died with their node, and would otherwise keep
//! consuming the elements that others push.

use crate::base::limits::{SILENCE_CHECK_MS, SILENT_TIMEOUTS};
use crate::engine::command::batch::Batch;
use crate::engine::command::lookup;
use crate::level::RETURNS;
use crate::node::shared::mail::{ClusterNews, Mailbox, ToApply};
use crate::numbers::{Index, MemberId, Millis};
use crate::raft::types::Payload;
use crate::raft::{Raft, RoleKind};

#[derive(Debug, Default)]
pub(super) struct SilentMembers {
    /// When this node became the leader, on the monotonic clock.
    leading_since_ms: Option<Millis>,
    next_check_ms: Millis,
    /// Members whose connection broke. They stay here until they reconnect, or until this node, as
    /// leader, has skipped their clients.
    disconnected: Vec<MemberId>,
}

impl SilentMembers {
    pub(crate) fn on_connected(&mut self, id: MemberId) {
        self.disconnected.retain(|other| *other != id);
    }

    pub(crate) fn on_disconnected(&mut self, id: MemberId) {
        self.disconnected.push(id);
    }

    /// Asks the apply role whether silent or disconnected members have blocked clients.
    ///
    /// A broken connection counts immediately, because what BLMOVE and XREADGROUP take for a dead
    /// client cannot be returned. If the member is alive, its clients block again, at the back of
    /// the queue.
    pub(crate) fn tick(
        &mut self,
        raft: &Raft,
        apply: &Mailbox<ToApply>,
        election_timeout_ms: Millis,
        now_ms: Millis,
    ) {
        let mut silent = self.timed_out(raft, election_timeout_ms, now_ms);
        let is_member = |id: &MemberId| raft.configuration().member(*id).is_some();
        self.disconnected.retain(|id| is_member(id) && !silent.contains(id));
        // The apply role knows all clients that blocked in earlier terms only after the new leader
        // has committed an entry of its own term.
        if raft.is_leader() && raft.has_committed_own_term() {
            silent.append(&mut self.disconnected);
        }
        if !silent.is_empty() {
            let known = |id| Some((id, raft.known_to(id)?));
            apply.send(ClusterNews::Silent(silent.into_iter().filter_map(known).collect()));
        }
    }

    /// The members that have been silent for too long or have left. This checks only every
    /// [`SILENCE_CHECK_MS`], and returns a member each time until it is heard from again.
    fn timed_out(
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
        if now_ms < self.next_check_ms {
            return Vec::new();
        }
        self.next_check_ms = now_ms + SILENCE_CHECK_MS;
        let is_silent = |id: &MemberId| {
            let alive_ms = raft.last_alive_ms(*id).unwrap_or(0).max(leading_since_ms);
            now_ms.saturating_sub(alive_ms) >= SILENT_TIMEOUTS * election_timeout_ms
        };
        let peers = raft.status().peers;
        peers.iter().map(|peer| peer.id).filter(is_silent).chain(raft.departed()).collect()
    }
}

/// Skips the blocked clients of these members. Only elements of entries that a member cannot know
/// to be committed may be returned, so consensus appends the command itself ([`Raft::revoke`]).
#[cold]
pub(super) fn skip_blocked_clients(raft: &mut Raft, silent: &[MemberId]) {
    for id in silent {
        let payload = |known: Index| {
            let command = lookup(b"raft.return").expect("invariant: it is in the table");
            let (id, known) = (id.to_string(), known.to_string());
            let mut batch = Batch::default();
            batch.push(command, 0, &[b"MEMBER", id.as_bytes(), known.as_bytes()]);
            Payload::new(batch.to_archive())
        };
        if raft.revoke(*id, RETURNS, payload) {
            log::info!("member {id} is unreachable; skipping its blocked clients");
        }
    }
}
