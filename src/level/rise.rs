//! Decides whether the cluster level can be raised.

use std::fmt;

use super::Level;
use crate::numbers::MemberId;

/// What the leader knows about another node's level.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Party {
    /// A member with the level of its link; `None` without a link.
    Member(MemberId, Option<Level>),
    /// A member that left recently and may return with the same binary.
    Former { slot: String, level: Level },
}

/// Why the level cannot be raised.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Obstacle {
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
    /// The next level would evict keys or refuse writes, because of how it limits memory.
    Memory {
        data_megabytes: usize,
        /// The `maxmemory` that would fit the data, unless the nodes are too small for it.
        fitting_megabytes: Option<usize>,
    },
}

/// The highest level that all nodes support. `Ok(None)` if the cluster is already at this binary's
/// highest level.
pub fn next(now: Level, others: &[Party], is_held: bool) -> Result<Option<Level>, Obstacle> {
    if now >= Level::HIGHEST {
        return Ok(None);
    }
    if is_held {
        return Err(Obstacle::Setting);
    }
    let mut common = Level::HIGHEST;
    for other in others {
        let (level, obstacle) = match other {
            Party::Member(id, None) => return Err(Obstacle::Silent(*id)),
            Party::Member(id, Some(level)) => (*level, Obstacle::Older(*id, *level)),
            Party::Former { slot, level } => {
                (*level, Obstacle::Former { slot: slot.clone(), level: *level })
            }
        };
        if level <= now {
            return Err(obstacle);
        }
        common = common.min(level);
    }
    Ok(Some(common))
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
            Self::Memory { data_megabytes, fitting_megabytes } => {
                write!(f, "the data takes {data_megabytes} MB and would not fit the next level; ")?;
                match fitting_megabytes {
                    Some(megabytes) => write!(f, "set maxmemory to {megabytes}mb"),
                    None => write!(
                        f,
                        "delete keys, locks, scripts or users, or give the nodes more memory"
                    ),
                }
            }
        }
    }
}
