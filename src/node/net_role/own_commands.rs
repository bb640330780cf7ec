//! Commands that the node itself puts into the log. No client waits for a reply.

use crate::engine::batch::Caller;
use crate::engine::ceiling::MemoryReport;
use crate::engine::command::lookup;
use crate::engine::keyspace::Victim;
use crate::engine::reply::Protocol;
use crate::limits::BATCH_BYTES_MAX;
use crate::net::ring::Connection;
use crate::numbers::{Index, MemberId};

use super::NetRole;
use crate::node::runtime::mailbox::{Ended, HeldLocks, Source};
use crate::node::runtime::payloads::transfer::Units;

impl NetRole {
    /// Makes all nodes forget the sessions that have ended. A report that is given up is repeated
    /// while this node is a member. The cluster forgets all sessions of a removed member by itself.
    pub(super) fn tell_ended(&mut self) {
        if self.ended.is_empty() {
            return;
        }
        if self.shared.state().refusal().is_some() {
            // A node that is no member has no sessions.
            return self.ended.clear();
        }
        for ended in std::mem::take(&mut self.ended) {
            self.push_reset(ended);
        }
    }

    pub(super) fn push_reset(&mut self, ended: Ended) {
        let reset = lookup(b"reset").expect("invariant: it is in the table");
        let caller = Caller { session: ended.session, protocol: Protocol::Resp2 };
        self.gathering.writes.push_for(caller, reset, 0, &[]);
        self.gathering.pending.ended.push(ended);
        let words: Option<&[&[u8]]> = match ended.locks {
            HeldLocks::Stay => None,
            HeldLocks::End => Some(&[]),
            HeldLocks::EndUnanswered => Some(&[b"UNANSWERED"]),
        };
        if let Some(words) = words {
            // Both commands must be in the same pass, since they are repeated together. The client
            // waits no more by then, so it gets none of its own locks.
            self.gathering.step(Connection::NONE, Protocol::Resp2, Source::Quiet, 1, false);
            let unlock = lookup(b"raft.unlock").expect("invariant: it is in the table");
            self.gathering.writes.push_for(caller, unlock, 0, words);
        }
        self.count_quiet_step();
    }

    /// Makes all nodes skip the waiting clients of silent members. This is repeated while such
    /// members are silent and have waiting clients.
    pub(super) fn tell_passed_over(&mut self, members: &[MemberId]) {
        let unblock = lookup(b"raft.unblock").expect("invariant: it is in the table");
        for member in members {
            let id = member.to_string();
            self.gathering.writes.push(unblock, 0, &[id.as_bytes()]);
            self.count_quiet_step();
        }
    }

    /// Removes keys on all nodes.
    pub(super) fn evict(&mut self, index: Index, victims: &[Victim]) {
        let id = lookup(b"raft.evict").expect("invariant: it is in the table");
        let index = index.0.to_string();
        let last = victims.iter().map(|victim| victim.database).max().unwrap_or(0);
        let databases: Vec<String> = (0..=last).map(|it| it.to_string()).collect();
        let pairs = victims.iter().flat_map(|Victim { database, key }| {
            [databases[usize::from(*database)].as_bytes(), key.as_slice()]
        });
        let words: Vec<&[u8]> = std::iter::once(index.as_bytes()).chain(pairs).collect();
        self.gathering.writes.push(id, 0, &words);
        self.gathering.pending.evicts = true;
        self.count_quiet_step();
    }

    /// Puts commands into the log that were read from the source of an import.
    pub(super) fn import(&mut self, units: &Units) {
        if self.shared.state().refusal().is_some() && !self.shared.importing.is_loading() {
            return self.shared.importing.note_given_up();
        }
        self.gathering.writes.append(&units.batch);
        self.gathering.pending.imports = true;
        self.gathering.step(Connection::NONE, Protocol::Resp2, Source::Quiet, units.count, false);
        if self.gathering.bytes() >= BATCH_BYTES_MAX {
            self.close_pass();
        }
    }

    pub(super) fn report_memory(&mut self, report: MemoryReport) {
        let id = lookup(b"raft.setting").expect("invariant: it is in the table");
        let (limit, is_short) =
            (report.limit_bytes.to_string(), [b'0' + u8::from(report.is_short)]);
        self.gathering.writes.push(id, 0, &[b"MEMORY", limit.as_bytes(), &is_short]);
        self.count_quiet_step();
    }

    /// Brings the settings of this node to a cluster that has none yet, or none of its new level.
    pub(super) fn offer_settings(&mut self) {
        let id = lookup(b"raft.setting").expect("invariant: it is in the table");
        let brought = self.settings.shared().brought(self.shared.level());
        let pairs = brought.iter().flat_map(|(name, value)| [name.as_bytes(), value.as_bytes()]);
        let words: Vec<&[u8]> = std::iter::once(&b"FOUND"[..]).chain(pairs).collect();
        self.gathering.writes.push(id, 0, &words);
        self.count_quiet_step();
    }
}
