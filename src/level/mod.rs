//! Levels let nodes of different releases form one cluster.
//!
//! A [`Level`] is a number, and each [`Feature`] comes with one. The meaning of a released level
//! never changes. There are two kinds of levels:
//!
//! - **The level of a link** decides what may be sent over it. Each side states in its hello the
//!   highest level that it supports. The lower of the two counts.
//! - **The level of the cluster** decides what an entry of the log does to the state, and which
//!   form entries and snapshots have. It is replicated: all nodes raise it at the same entry.
//!
//! # The table
//!
//! | level | release | links | cluster |
//! |---|---|---|---|
//! | 1 | the first, 31b838e | everything that has no row of its own | the same |
//! | 2 | the second | trials, pulses, detours, stand-ins, findings | checks, commands, scripts |
//! | 2 | the second | attachments ahead of their batches | attachments, locks, returns |
//! | 3 | the third | | newer payloads, `databases`, commands hidden from or told to scripts |
//! | 3 | the third | | scripts that are undone or killed, short logs |
//! | 4 | the fourth | | the rear guard, quarantined requests |
//! | 4 | the fourth | | metered work inside Lua, `next` without sorting, one NaN |
//! | 4 | the fourth | | memory budgets, the memory ceiling, the count of panics |
//! | 4 | the fourth | | safe lock renewals, snapshots of linear size, bounded users |
//! | 4 | the fourth | | work limits for commands, transactions and scripts |
//!
//! # What needs a level
//!
//! - Everything that two nodes must understand alike: numbers and options of commands, marks of
//!   batches, layouts of frames and snapshots, settings, users, texts that one node reads of
//!   another.
//! - Every change of what an entry does to the state, even if it repairs a fault.
//!
//! Replies, time-outs and layouts in memory need none. A node refuses marks, groups, fields,
//! formats and settings that it does not know. It never ignores them.
//!
//! # How to add a feature
//!
//! 1. Add a [`Feature`] and its level. Use [`Level::HIGHEST`] if no release has that level yet
//!    (`tests/upgrade/released.txt` lists the releases), else raise it by one. A command has its
//!    level in the table of commands, and is refused below it ([`Level::refuse`]).
//! 2. Ask [`Level::has`] wherever the feature matters, and keep the old behaviour beside it. In the
//!    engine, ask `Engine::level`.
//! 3. Add a row to the table above, and a section for the level to `tests/formats`. Sections of
//!    earlier levels must not change.
//!
//! # How the level of the cluster rises
//!
//! A new cluster begins at level 1, because nodes of the first release may be among its founders.
//! The leader looks at each tick whether all other members support more ([`next`]). If so, and if
//! `raft.upgrade` is `auto`, it puts the highest common level into the log
//! ([`Raft::announce`](crate::raft::Raft::announce)). The level never falls.
//!
//! **No member ever supports less than the level of its cluster.** This holds for each log at each
//! entry, whichever leaders appended the entries:
//!
//! - A leader admits a process only if that supports the last level in the log, committed or not
//!   ([`Level::refuse_member`]). So a process that is admitted behind a raise supports the new
//!   level.
//! - A leader raises the level only if it has a link to every member of the last configuration in
//!   the log, committed or not, and all of them support the new level. A process that was just
//!   admitted has no link yet, and so delays the raise.
//! - The raft role does both, one after the other, on the same log. So no admission can slip in
//!   between the look at the members and the raise.
//! - A new leader follows its own log from the first moment, including uncommitted entries. If it
//!   lacks the raise of its predecessor, that entry was not committed and is dropped everywhere. No
//!   node has applied it.
//! - The level that a process supports never changes. Another program is another process, and so
//!   another member.
//! - A member that is removed may still receive entries behind its removal. It serves nobody by
//!   then.
//!
//! A node uses a feature only after it has applied the entry that raised the level. So everything
//! that needs the feature is behind that entry in every log.
//!
//! A node that has just left may return with its old program. The level waits for it for
//! [`LEVEL_WAIT_MS`](crate::limits::LEVEL_WAIT_MS). `raft.upgrade hold` keeps the way back open for
//! longer.
//!
//! PURE.

mod rise;
#[cfg(test)]
mod tests;

use std::fmt;

use crate::numbers::{Seq, Stream};

pub use rise::{Obstacle, Party, next};

/// The number of a level. It includes all features of lower levels.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Level(u32);

/// A feature that not every release has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    /// Links between nodes are tested with frames of any size, carry pulses, and relay frames
    /// between two members that do not reach each other.
    Detours,
    /// Nodes compare parts of their state.
    Checks,
    /// A thread beside a busy core tells the other members that the node lives.
    StandIns,
    /// Elements that were taken for waiting clients return if the clients certainly did not get
    /// them.
    Returns,
    /// Long arguments are handed from node to node in pieces, ahead of the entries that name them.
    Attachments,
    /// Scripts run as long as in Redis, and are told of the server.
    FreeScripts,
    /// Payloads of Redis 8.6 and Valkey 9.2 and later are read, and an import ends in the entry in
    /// which one of its commands fails.
    NewerSources,
    /// The user of a script may come with commands that the script must not call.
    HiddenCommands,
    /// Scripts get every answer of COMMAND, and MEMORY DOCTOR and the RESET of logs.
    DescribedCommands,
    /// A script that a limit ends is undone, one that only reads may be killed, and instructions of
    /// Lua count less. No write depends on the tables or the counts of uses of one node.
    WholeScripts,
    /// Members drop the entries that all of them have.
    ShortLogs,
    /// Followers apply an entry after the leader has survived it. Recovery skips a request that
    /// crashes nodes, and quarantines it.
    RearGuard,
    /// Scripts are charged for work inside Lua's VM and libraries, `next` does not sort large
    /// tables, and all NaNs look alike.
    MeteredLua,
    /// Requests have a memory budget, voters report their memory limits, and panics are counted.
    Budgets,
    /// A lock that its owner has renewed is not freed because a reply was lost.
    SafeRenewals,
    /// A snapshot repeats no key and no long producer name, and splits long items across chunks.
    LinearSnapshots,
    /// The users of a cluster have a bound, and nodes compare their rules exactly.
    BoundedUsers,
    /// Scripts pay for the work of their commands, and requests that take too much are refused.
    WorkLimits,
}

/// The stream of announcements that carries the level of the cluster.
pub const LEVELS: Stream = 0;

/// The stream of announcements that has all nodes check a part of their state.
pub const CHECKS: Stream = 1;

/// The stream of announcements that carries [`Feature::Returns`] for the clients of a member.
pub const RETURNS: Stream = 2;

/// The stream of announcements that carries the index up to which all members have the log.
pub const RECEIVED: Stream = 3;

/// The stream of announcements that carries the requests which a recovery has quarantined.
pub const QUARANTINED: Stream = 8;

impl Level {
    /// The level of the first release, which does not know levels.
    pub const FIRST: Self = Self(1);

    /// The level of the second release, and the lowest that a cluster is raised to.
    pub const SECOND_RELEASE: Self = Self(2);

    pub const THIRD_RELEASE: Self = Self(3);

    pub const FOURTH_RELEASE: Self = Self(4);

    /// The highest level of this version.
    pub const HIGHEST: Self = Self(4);

    /// The first version with this level. Level N is version 0.N.0, except that levels 1 to 3 were
    /// all released as 0.1.0.
    pub fn first_version(self) -> String {
        format!("0.{}.0", if self < Self::FOURTH_RELEASE { 1 } else { self.0 })
    }

    /// The levels that this version supports.
    pub fn all() -> impl Iterator<Item = Self> {
        (Self::FIRST.0..=Self::HIGHEST.0).map(Self)
    }

    /// Reads the level in a hello. The first release has a zero in its place.
    pub fn from_hello(word: u32) -> Self {
        Self(word).max(Self::FIRST)
    }

    /// The level as it is written into a hello.
    pub fn to_hello(self) -> u32 {
        self.0
    }

    /// Reads the last announcement of a log. A log without one has level 1.
    pub fn announced(number: Seq) -> Self {
        Self::from_hello(u32::try_from(number.0).unwrap_or(u32::MAX))
    }

    pub fn to_announce(self) -> Seq {
        Seq(self.0.into())
    }

    #[inline]
    pub fn has(self, feature: Feature) -> bool {
        feature.level() <= self
    }

    /// The refusal of a process that supports only `theirs`, if a cluster of this level refuses it.
    pub fn refuse_member(self, theirs: Self) -> Option<String> {
        (theirs < self).then(|| {
            format!(
                "this cluster was upgraded to level {self}, and the program of this node supports \
                 level {theirs} at most: start it with a newer release"
            )
        })
    }

    /// The refusal of `what`, which came with the level `since`, if a cluster of this level does
    /// not have it yet.
    pub fn refuse(self, since: Self, what: &str) -> Option<String> {
        (self < since).then(|| {
            format!(
                "ERR {what} works once all nodes of the cluster are upgraded: it needs level \
                 {since}, and the cluster is at level {self} ('raft_level_held_by' in INFO raft)"
            )
        })
    }
}

impl Feature {
    /// The level with which the feature came.
    const fn level(self) -> Level {
        match self {
            Self::Detours | Self::StandIns | Self::Checks | Self::Returns => Level(2),
            Self::Attachments | Self::FreeScripts => Level(2),
            Self::NewerSources | Self::HiddenCommands | Self::DescribedCommands => Level(3),
            Self::WholeScripts | Self::ShortLogs => Level(3),
            Self::RearGuard => Level(4),
            Self::MeteredLua => Level(4),
            Self::Budgets => Level(4),
            Self::SafeRenewals | Self::LinearSnapshots | Self::BoundedUsers => Level(4),
            Self::WorkLimits => Level(4),
        }
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
