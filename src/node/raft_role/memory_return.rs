//! Returns freed memory to the system once a node has come to rest. The allocator by itself does so
//! only while memory is allocated and freed. Also refuses commands that need more memory when the
//! node runs out of it.

use std::sync::atomic::Ordering;

use super::RaftRole;
use crate::numbers::{Index, Millis};
use crate::sys;

/// A node is at rest when its log has not changed for this long. It is longer than the pause of a
/// load between two bursts, for which the allocator should keep the freed memory.
const REST_MS: Millis = 2000;

/// The last index and the size of the log, as seen at the last tick.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct MemoryReturn {
    ends: (Index, usize),
    since_ms: Millis,
    is_due: bool,
}

impl MemoryReturn {
    /// Returns whether to return memory now: once in each period of rest.
    pub fn look(&mut self, last_index: Index, log_bytes: usize, now_ms: Millis) -> bool {
        let ends = (last_index, log_bytes);
        if ends != self.ends {
            *self = Self { ends, since_ms: now_ms, is_due: true };
        }
        let begins = self.is_due && now_ms >= self.since_ms + REST_MS;
        self.is_due &= !begins;
        begins
    }
}

impl RaftRole {
    /// Makes the net roles refuse commands that may need more memory, while it is short.
    pub(super) fn watch_memory(&mut self) {
        let now_ms = self.now.monotonic_ms;
        if let Some(is_short) = self.pressure.look(now_ms) {
            self.shared.raft.is_short_of_memory.store(is_short, Ordering::Relaxed);
            let limit = self.shared.memory.limit;
            let (megabytes, source) = (limit.bytes >> 20, limit.source.name());
            match is_short {
                true => log::warn!(
                    "the {megabytes} MB of memory of this node ({source}) are nearly used up: \
                     commands that may need more are refused; set maxmemory, or raise the limit"
                ),
                false => log::warn!(
                    "there is enough memory again: no commands are refused because of it"
                ),
            }
        }
        self.shared.raft.memory_headroom.store(self.pressure.headroom(), Ordering::Relaxed);
        if self.pressure.is_short() && now_ms >= self.next_return_ms {
            self.next_return_ms = now_ms + REST_MS;
            self.shared.raft.memory_returns.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Drops the entries that no member needs, and returns freed memory to the system.
    pub(super) fn rest(&mut self) {
        let Some(member) = &mut self.member else { return };
        let applied = Index(self.shared.apply.applied_index.load(Ordering::Acquire));
        let data_bytes = self.shared.apply.data_bytes.load(Ordering::Relaxed);
        member.compact_at_rest(self.settings.log_budget, data_bytes, applied);
        // Asking all cores is expensive for a node with many keys, so it is done only if there is
        // much to free.
        let expected = 2 * (data_bytes + member.raft.log_bytes()) as u64;
        if self.pressure.taken().is_some_and(|taken| taken > expected) {
            self.shared.raft.memory_returns.fetch_add(1, Ordering::Relaxed);
        } else {
            sys::give_memory_back();
        }
    }
}

#[test]
fn memory_is_given_back_once_in_each_time_of_rest() {
    let mut rest = MemoryReturn::default();
    let mut seen = Vec::new();
    for (at_ms, index, bytes) in [
        (0, 1, 10),
        (1000, 2, 20),
        (2999, 2, 20),
        (3000, 2, 20),
        (9000, 2, 20),
        // A log that shrinks by compaction is not at rest.
        (9500, 2, 0),
        (11_500, 2, 0),
        (20_000, 2, 0),
    ] {
        if rest.look(Index(index), bytes, at_ms) {
            seen.push(at_ms);
        }
    }
    assert_eq!(seen, [3000, 11_500]);
}
