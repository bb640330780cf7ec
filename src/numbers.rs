//! Newtypes for ids, log positions and times, so that confusing a term with an index is a compile
//! error.
//!
//! This module has no dependencies. Every module that deals with members or entries uses it.

use std::fmt;

macro_rules! number {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub u64);

        impl $name {
            pub fn next(self) -> Self {
                Self(self.0 + 1)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

number! {
    /// A Raft term (Raft 5.1). Term 0 precedes the first election.
    Term
}
number! {
    /// A log index, starting at 1. Index 0 precedes the first entry.
    Index
}
number! {
    /// A member id: the log index of the committed entry that admitted the member, so ids are never
    /// reused. 0 means "not assigned yet". A node that bootstraps a cluster alone is member 1, and
    /// its admission is entry 1. If `n` nodes bootstrap together, they are members 1 to `n`, and
    /// the log starts with one entry for each.
    MemberId
}
number! {
    /// The sequence number of a batch in its proposal queue, starting at 1 with no gaps. Each
    /// number appears in the log at most once, so a command runs exactly once.
    Seq
}
number! {
    /// A node-local id for a request that a net role submits. Tickets increase within each proposal
    /// queue and, unlike a [`Seq`], are never reused.
    Ticket
}
number! {
    /// A leader's read round number (dissertation 6.4). It is incremented each time the leader asks
    /// its peers to confirm its leadership, and is never reused within a term.
    Round
}

impl MemberId {
    pub const NONE: Self = Self(0);

    pub fn is_none(self) -> bool {
        self.0 == 0
    }
}

impl Index {
    pub const ZERO: Self = Self(0);

    /// Precondition: not 0.
    pub fn previous(self) -> Self {
        assert!(self.0 > 0);
        Self(self.0 - 1)
    }
}

/// Identifies a proposal queue by the index of the net role that feeds it. Unrelated to the Redis
/// stream type.
pub type Stream = u16;

/// Milliseconds: monotonic time for timeouts, and Unix time for `at_ms`.
pub type Millis = u64;

/// An incarnation id: a random number generated at process start, which distinguishes a node's
/// restarts.
pub type Boot = u128;

/// A random number generated when a cluster is bootstrapped.
pub type ClusterId = u128;
