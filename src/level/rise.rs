//! Decides whether the cluster level can be raised.

use std::fmt;

use super::Level;
use crate::numbers::MemberId;

/// What the leader knows about another node's level.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Party {
    /// A member with the level of its link; `None` without a link.
    Member(MemberId, Option<Level>),
    /// A member that left recently and may return with the same binary.
    Former { slot: String, level: Level },
}

/// Why the level cannot be raised.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Obstacle {
    /// `raft.upgrade hold`
    Setting,
    Silent(MemberId),
    Older(MemberId, Level),
    /// The member does not have the cluster key yet.
    Behind(MemberId),
    Former {
        slot: String,
        level: Level,
    },
}

/// The level to raise the cluster to. `Ok(None)` if it is already at this binary's highest level.
pub(crate) fn next(now: Level, others: &[Party], is_held: bool) -> Result<Option<Level>, Obstacle> {
    if now >= Level::HIGHEST {
        return Ok(None);
    }
    if is_held {
        return Err(Obstacle::Setting);
    }
    let obstacle = others.iter().find_map(|other| match other {
        Party::Member(id, None) => Some(Obstacle::Silent(*id)),
        Party::Member(id, Some(level)) => (*level <= now).then_some(Obstacle::Older(*id, *level)),
        Party::Former { slot, level } => {
            (*level <= now).then(|| Obstacle::Former { slot: slot.clone(), level: *level })
        }
    });
    obstacle.map_or(Ok(Some(Level::HIGHEST)), Err)
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Setting => write!(f, "raft.upgrade is hold"),
            Self::Silent(id) => write!(f, "member {id} is not connected"),
            Self::Older(id, level) => write!(f, "member {id} only supports level {level}"),
            Self::Behind(id) => write!(f, "member {id} is catching up"),
            Self::Former { slot, level } => {
                write!(f, "node {slot} (level {level}) left recently and may return")
            }
        }
    }
}
