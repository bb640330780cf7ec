//! Keeps the log short while all members keep up.
//!
//! A log that grows to its budget takes fresh memory all the time, which the kernel has to clear
//! and no cache holds. Only the leader knows how far the others are, so it announces the index that
//! all have. A member that is away holds that index, and the log grows for it.
//!
//! Under load, letting the log grow to its limit costs about a tenth of the CPU time.

use std::sync::atomic::Ordering;

use super::RaftRole;
use crate::level::{Feature, LEVELS, Level, RECEIVED};
use crate::limits::{LOG_DROP_ENTRIES, LOG_SHORT_BYTES};
use crate::numbers::{Index, Seq};

impl RaftRole {
    /// Called once per tick.
    pub(super) fn shorten_log(&mut self) {
        let Some(member) = &mut self.member else { return };
        let applied = Index(self.shared.apply.applied_index.load(Ordering::Acquire));
        let (first, received) = (member.raft.first_index(), member.raft.announced(RECEIVED).0);
        if received >= first.0 {
            let part = received.min(first.0 + LOG_DROP_ENTRIES);
            return member.compact_through(Index(part).min(applied));
        }
        let raft = &mut member.raft;
        let level = Level::announced(raft.announced(LEVELS));
        if raft.is_leader() && raft.log_bytes() > LOG_SHORT_BYTES && level.has(Feature::ShortLogs) {
            let least =
                raft.status().peers.iter().fold(applied, |it, peer| it.min(peer.match_index));
            if least >= first {
                raft.announce(RECEIVED, Seq(least.0));
            }
        }
    }
}
