//! The state of a node, and the table of its transitions.
//!
//! ```text
//! Uninitialized <--> Joining --> Up <--> Removed
//!                       ^        ^          ^
//!                       v        v          |
//!                       QuorumLost ---------+
//!
//! from any of these:  --> Stopping --> Stopped
//! from any state:     --> Wrong
//! ```
//!
//! Code does not choose a state. It reports a [`NodeEvent`], and [`NodeState::after`] decides.

use std::sync::atomic::{AtomicU8, Ordering};

/// The error of a node whose data has diverged. Clients treat `LOADING` as temporary.
pub(crate) const DIVERGED: &str =
    "LOADING this node is restarting because its data differs from the majority's";

pub(crate) const STALE: &str = "LOADING this node is too far behind the cluster; use another node";

/// The error that a removed node returns for data commands and to blocked clients.
pub(crate) const REMOVED: &str = "NOCLUSTER No Raft Cluster (this node has been removed)";

pub(crate) const JOINING: &str = "LOADING No Raft Cluster (joining now)";

/// The error for a command that has not run, and never will.
pub(crate) const NO_LEADER: &str = "CLUSTERDOWN No raft leader";

/// Replaces [`NO_LEADER`] if the leader is there, but stalled.
pub(crate) const LEADER_OUT_OF_MEMORY: &str =
    "OOM the leader has stopped applying writes for lack of memory (see 'mayfly status').";

/// The error for a write that may or may not take effect.
pub(crate) const OUTCOME_UNKNOWN: &str = "TIMEOUT not committed yet";

/// The states of a node: RedisRaft's, and a few of our own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NodeState {
    /// Not in a cluster, and waiting for an operator.
    Uninitialized,
    /// Not admitted yet, or admitted and still catching up.
    Joining,
    Up,
    /// Can reach neither a leader nor a majority, and waits for them or for an operator.
    QuorumLost,
    /// The removal of this node is committed, so it serves no clients.
    Removed,
    /// This node's data differs from the majority's, so it serves no clients and restarts.
    Wrong,
    /// Shutting down, and transferring leadership first.
    Stopping,
    /// Shutting down, and no longer waiting for a leadership transfer.
    Stopped,
}

/// Something that may change the state of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NodeEvent {
    /// The node has no cluster, and will not get one without an operator.
    AwaitsOperator,
    /// The node is looking for a cluster, asking for admission, or has just entered one.
    Joins,
    /// An observer has caught up, or the first node has applied the file of `--load`.
    CaughtUp,
    /// A configuration in which this node votes was committed.
    BecameVoter,
    LostQuorum,
    /// The quorum is back, and the node was serving when it was lost.
    RegainedQuorum,
    /// The quorum is back, and the node was still joining when it was lost.
    RegainedQuorumWhileJoining,
    /// A committed configuration or a peer says that this node is no longer a member.
    Removed,
    /// A consistency check found that this node's data differs from the majority's.
    Diverged,
    StopRequested,
    /// During shutdown: leadership was transferred, need not be, or could not be in time.
    HandoverEnded,
}

impl NodeState {
    const ALL: [Self; 8] = [
        Self::Uninitialized,
        Self::Joining,
        Self::Up,
        Self::QuorumLost,
        Self::Removed,
        Self::Wrong,
        Self::Stopping,
        Self::Stopped,
    ];

    /// The transition table. An event that does not apply leaves the state unchanged: events come
    /// from several threads, so one may arrive late.
    pub(crate) fn after(self, event: NodeEvent) -> Self {
        use NodeEvent as E;
        use NodeState::{Joining, QuorumLost, Removed, Stopped, Stopping};
        use NodeState::{Uninitialized, Up, Wrong};
        match (self, event) {
            (Wrong, _) | (_, E::Diverged) => Wrong,
            (Stopped, _) | (_, E::HandoverEnded) => Stopped,
            (_, E::StopRequested) => Stopping,
            (Uninitialized, E::Joins) => Joining,
            (Joining, E::AwaitsOperator) => Uninitialized,
            (Joining, E::CaughtUp) => Up,
            // A removed node becomes a voter again if an operator forces a recovery on it.
            (Joining | QuorumLost | Removed, E::BecameVoter) => Up,
            (Joining | Up, E::LostQuorum) => QuorumLost,
            (QuorumLost, E::RegainedQuorum) => Up,
            (QuorumLost, E::RegainedQuorumWhileJoining) => Joining,
            (Joining | Up | QuorumLost, E::Removed) => Removed,
            (state, _) => state,
        }
    }

    /// The value of `raft_state` in INFO.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Uninitialized => "uninitialized",
            Self::Joining => "joining",
            Self::Up => "up",
            Self::QuorumLost => "quorum_lost",
            Self::Removed => "removed",
            Self::Wrong => "wrong",
            Self::Stopping | Self::Stopped => "stopping",
        }
    }

    /// The error for data commands, with RedisRaft's text; `None` if they are served. A joining
    /// node uses Redis's `LOADING`, which tells clients that nothing ran and that they can retry.
    pub(crate) fn refusal(self) -> Option<&'static str> {
        match self {
            // Without a quorum, commands wait and then time out, as they do without a leader.
            Self::Up | Self::QuorumLost | Self::Stopping | Self::Stopped => None,
            Self::Uninitialized => Some("NOCLUSTER No Raft Cluster"),
            Self::Joining => Some(JOINING),
            Self::Wrong => Some(DIVERGED),
            Self::Removed => Some(REMOVED),
        }
    }
}

/// A [`NodeState`] that any thread can read and advance. It starts as `Uninitialized`.
#[derive(Default)]
pub(crate) struct AtomicState(AtomicU8);

impl AtomicState {
    #[inline]
    pub(crate) fn get(&self) -> NodeState {
        NodeState::ALL[usize::from(self.0.load(Ordering::Acquire))]
    }

    /// Replaces the state with `next` of it. Returns whether that changed it.
    pub(crate) fn update(&self, next: impl Fn(NodeState) -> NodeState) -> bool {
        let next = |number: u8| next(NodeState::ALL[usize::from(number)]);
        let change = |number: u8| Some(next(number) as u8).filter(|next| *next != number);
        let previous = self.0.fetch_update(Ordering::AcqRel, Ordering::Acquire, change);
        previous.inspect(|number| log::info!("state is now {}", next(*number).name())).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_event_has_its_outcome_in_every_state() {
        use NodeEvent as E;
        use NodeState::{Joining as J, QuorumLost as Q, Removed as R, Uninitialized as N};
        use NodeState::{Stopped as X, Stopping as S, Up as U, Wrong as W};
        assert_eq!(NodeState::ALL, [N, J, U, Q, R, W, S, X], "the columns");
        for (event, expected) in [
            (E::AwaitsOperator, [N, N, U, Q, R, W, S, X]),
            (E::Joins, [J, J, U, Q, R, W, S, X]),
            (E::CaughtUp, [N, U, U, Q, R, W, S, X]),
            (E::BecameVoter, [N, U, U, U, U, W, S, X]),
            (E::LostQuorum, [N, Q, Q, Q, R, W, S, X]),
            (E::RegainedQuorum, [N, J, U, U, R, W, S, X]),
            (E::RegainedQuorumWhileJoining, [N, J, U, J, R, W, S, X]),
            (E::Removed, [N, R, R, R, R, W, S, X]),
            (E::Diverged, [W, W, W, W, W, W, W, W]),
            (E::StopRequested, [S, S, S, S, S, W, S, X]),
            (E::HandoverEnded, [X, X, X, X, X, W, X, X]),
        ] {
            assert_eq!(NodeState::ALL.map(|state| state.after(event)), expected, "{event:?}");
        }
    }

    #[test]
    fn an_update_says_whether_it_changed_the_state() {
        let state = AtomicState::default();
        assert!(!state.update(|_| NodeState::Uninitialized));
        for next in NodeState::ALL.into_iter().skip(1) {
            assert!(state.update(|_| next));
            assert_eq!(state.get(), next);
        }
    }
}
