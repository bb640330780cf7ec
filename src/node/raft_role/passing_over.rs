//! Passes over the waiting clients of silent members, and has the elements return that were taken
//! for them.

use crate::engine::batch::Batch;
use crate::engine::command::lookup;
use crate::level::{Feature, RETURNS};
use crate::node::runtime::mailbox::ToApply;
use crate::numbers::{Index, MemberId};
use crate::raft::types::Payload;

use super::RaftRole;

impl RaftRole {
    /// Asks apply whether clients wait at members that are silent or disconnected.
    ///
    /// A broken connection counts at once, because what BLMOVE and XREADGROUP take for a dead
    /// client does not return. Should the member live, its clients wait anew, behind the others.
    pub(super) fn look_for_silent_members(&mut self) {
        let Some(member) = &self.member else { return };
        let raft = &member.raft;
        let (timeout_ms, now_ms) = (self.settings.raft.election_timeout_ms, self.now.monotonic_ms);
        let mut silent = self.silent_members.look(raft, timeout_ms, now_ms);
        let is_member = |id: &MemberId| raft.configuration().member(*id).is_some();
        self.disconnected.retain(|id| is_member(id) && !silent.contains(id));
        // Apply knows the waits of former terms only when a new leader has committed in its own.
        let is_settled = raft.is_leader() && raft.has_committed_own_term();
        if is_settled && self.shared.level().has(Feature::Returns) {
            silent.append(&mut self.disconnected);
        }
        if !silent.is_empty() {
            let known = |id| Some((id, raft.known_to(id)?));
            self.apply.send(ToApply::Silent(silent.into_iter().filter_map(known).collect()));
        }
    }

    /// The elements that return are those of entries which the member has certainly not learned of.
    /// So consensus appends the command itself ([`crate::raft::Raft::revoke`]).
    #[cold]
    pub(super) fn pass_over(&mut self, silent: &[MemberId]) {
        let Some(member) = &mut self.member else { return };
        for id in silent {
            let payload = |known: Index| {
                let command = lookup(b"raft.return").expect("invariant: it is in the table");
                let (id, known) = (id.to_string(), known.to_string());
                let mut batch = Batch::default();
                batch.push(command, 0, &[b"MEMBER", id.as_bytes(), known.as_bytes()]);
                Payload::new(batch.to_archive())
            };
            if member.raft.revoke(*id, RETURNS, payload) {
                log::info!("passes over the clients that wait on member {id}, not heard of");
            }
        }
    }
}
