//! Recovery after the loss of a majority.
//!
//! # Life of a recovery
//! 1. A member enters `quorum_lost` when it has had neither a leader nor contact with a majority
//!    for `no-leader-timeout`, and for at least four election timeouts. It stops serving, because
//!    it cannot know what the others have committed without it.
//! 2. An operator runs RAFT.CLUSTER FORCE-RECOVER on the survivor with the highest last log id.
//!    With `on-majority-loss recover`, the survivor does so itself once fresh processes answer at
//!    the addresses of all lost voters.
//! 3. The majority may have been lost to an entry that crashed one leader after another, which
//!    followers have not applied. So a forked copy applies the rest of the log first. If it
//!    crashes, the writes from that entry on are dropped, the request is quarantined
//!    (`engine::quarantine`), and writes pause until a second voter has joined.
//! 4. The survivor keeps its log and member id, and becomes the only voter of a cluster with a new
//!    id. Links are bound to a cluster id, so the old cluster cannot reach it.
//! 5. Fresh nodes join. Other survivors must restart first, because a process never trades its
//!    state for another cluster's.

pub mod liveness_probe;
