//! The invariants that must hold after every step, and the report of a violation.

use std::fmt;

/// First the invariants of the Raft paper (figure 3), then those for volatile members and for
/// clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Invariant {
    /// At most one leader per term.
    ElectionSafety,
    /// Two logs with an entry of the same index and term are equal up to there.
    LogMatching,
    /// A leader has every entry that was committed before its election.
    LeaderCompleteness,
    /// All members apply the same entry at the same index, with the same effect.
    StateMachineSafety,
    /// A committed entry is in the logs of a majority of each half of the voters.
    CommittedOnQuorum,
    /// A committed entry is neither replaced nor dropped.
    CommittedImmutable,
    /// The term, the commit index, the applied index and the time of entries never go back.
    Monotonic,
    /// The time of entries advances at about the rate of real time.
    RealRate,
    /// A process votes once per term.
    OneVotePerTerm,
    /// First index <= applied index <= commit index <= last index.
    LogOrder,
    /// Processes and ids map one to one. An id is the index of its admission entry, and is never
    /// reused.
    Identity,
    /// Every batch is committed at most once, in the order of its proposal queue, and never if it
    /// was aborted as never sent.
    ExactlyOnce,
    /// Only learners become voters, and only if they have the entries that were committed one
    /// election timeout ago.
    PromotionAfterCatchUp,
    /// A change begins only after the previous one is committed, and voters change only through
    /// joint configurations.
    OneChangeInFlight,
    /// Two clusters never accept each other's messages, and never both have a majority.
    LineageSeparation,
    /// A reply equals that of an independent model at the command's position in the log.
    RepliesOfModel,
    /// That position is after everything that was acknowledged before the call, and before the
    /// return.
    Linearizability,
    /// A member with a valid lease has every committed entry, at or below the lease's index.
    LeaseCoversCommits,
    /// Every command gets a reply or is aborted. Without faults, it gets a reply.
    EveryCommandEnds,
}

impl fmt::Display for Invariant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// Panics with the name of the invariant unless it holds.
macro_rules! ensure {
    ($holds:expr, $invariant:ident, $($text:tt)+) => {
        if !$holds {
            let invariant = $crate::invariants::Invariant::$invariant;
            panic!("{invariant}: {}", format_args!($($text)+));
        }
    };
}
pub(crate) use ensure;
