//! How close the process is to its memory limit. Each role reacts to the stage in its own way.

use crate::engine::base::pools::Pools;
use crate::engine::command::{CommandSpec, Flags, KeyAccess, key_accesses};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    /// A pool may borrow what the others leave unused.
    Ample,
    /// Clients wait for credit.
    Tight,
    /// A cache shrinks, and other data stops growing.
    Short,
    /// Pools shrink even within their sizes, and a cache stops taking writes too.
    Exhausted,
    /// The node applies only deletions, and then nothing, if its memory still grows.
    Critical,
}

impl Stage {
    /// `in_flight` is the most bytes of writes that the node may already have accepted.
    #[inline]
    pub(crate) fn of(pools: Pools, in_use: u64, in_flight: u64) -> Self {
        match in_use {
            bytes if bytes <= pools.lend_below() => Self::Ample,
            bytes if bytes <= pools.short_above(in_flight) => Self::Tight,
            bytes if bytes <= pools.shed_above() => Self::Short,
            bytes if bytes <= pools.wait_above() => Self::Exhausted,
            _ => Self::Critical,
        }
    }
}

/// Whether a command reads, deletes, or is of a kind that clients and operators need in order to
/// delete. Only those run while memory keeps growing for an unknown reason.
pub(crate) fn is_read_or_deletion(spec: &CommandSpec, argv: &[&[u8]]) -> bool {
    match spec.name {
        _ if spec.flags.contains(Flags::DENYOOM) => false,
        _ if !spec.changes(argv) || spec.runs_script() => true,
        "debug" => false,
        "xack" | "unlock" => true,
        _ => {
            let keys = key_accesses(spec, argv);
            keys.is_empty() || keys.iter().any(|(_, access)| access.contains(KeyAccess::DELETE))
        }
    }
}
