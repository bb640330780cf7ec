//! Decides whether this node asks for a read lease.
//!
//! The leader's lease costs writes nothing. A follower's saves a round trip for each pass of reads,
//! but every entry then waits for that follower, and none commits early.

use crate::numbers::{Index, Millis};

/// How long reads and entries are counted for each decision.
const WINDOW_MS: Millis = 250;

/// The round trips that a lease must save per entry for a follower to take it, and to keep it.
const TAKE_RATIO: u64 = 4;
const KEEP_RATIO: u64 = 2;

/// Counted in every window, since renewing a lease takes round trips too.
const RENEWALS: u64 = 5;

/// After giving up a lease, a follower waits this long. Reads that conflict with writes look
/// profitable as long as there is no lease.
const RETRY_MS: Millis = 2000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LeaseMode {
    Never,
    Auto,
    Always,
}

#[derive(Default)]
pub(super) struct LeasePolicy {
    start_reads: u64,
    start_index: Index,
    end_ms: Millis,
    pays: bool,
}

impl LeasePolicy {
    /// Whether a lease pays on a follower. `reads` counts the passes that one has covered or
    /// might have.
    pub(crate) fn pays(&mut self, reads: u64, commit_index: Index, now_ms: Millis) -> bool {
        if now_ms >= self.end_ms {
            let entries = commit_index.0.saturating_sub(self.start_index.0);
            let ratio = if self.pays { KEEP_RATIO } else { TAKE_RATIO };
            let pays = reads - self.start_reads >= ratio * (entries + RENEWALS);
            let has_cost = self.pays && !pays && entries > RENEWALS;
            let end_ms = now_ms + if has_cost { RETRY_MS } else { WINDOW_MS };
            *self = Self { start_reads: reads, start_index: commit_index, end_ms, pays };
        }
        self.pays
    }
}

#[test]
fn a_follower_holds_a_lease_while_it_saves_more_than_it_costs() {
    let (mut policy, mut saved, mut index) = (LeasePolicy::default(), 0, 0);
    for (now_ms, reads, conflicts, entries, pays) in [
        (0, 3, 0, 0, false),
        (250, 300, 0, 100, false),
        (500, 900, 0, 100, true),
        (750, 300, 0, 100, true),
        (1000, 900, 800, 100, false),
        (1250, 900, 0, 100, false),
        (3000, 900, 0, 100, true),
        (3250, 0, 0, 0, false),
        (3500, 100, 0, 0, true),
    ] {
        saved += reads - conflicts;
        index += entries;
        assert_eq!(policy.pays(saved, Index(index), now_ms), pays, "at {now_ms}");
    }
}
