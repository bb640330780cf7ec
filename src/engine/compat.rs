//! Released public items that have since been renamed, moved or replaced.

pub use super::prefetch::{self as ahead, Prefetched as Ahead};
pub use super::script_log::{self as witness, ScriptLog as Witness};
pub use crate::random;

pub mod trail {
    pub use crate::engine::types::undo_log::UndoLog as Trail;
}

pub mod waiting {
    pub use crate::engine::blocked::{
        BlockedClients as Waiting, Due, Served, TooManyBlocked as TooManyWait, UNBLOCKED, UNTIL,
        Unserved, WaitEnd, Waiter, end_of_wait,
    };
}

impl super::acl::Selector {
    /// [`Self::rules`], joined with spaces.
    pub fn text(&self) -> Vec<u8> {
        self.rules().join(&b' ')
    }
}
