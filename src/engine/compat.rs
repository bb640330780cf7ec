//! Released public items that have since been renamed, moved or replaced.

pub use crate::engine::command::prefetch::Prefetched as Ahead;
pub use crate::engine::state::script_log::ScriptLog as Witness;

/// The modules that were released directly below `engine`.
pub mod root {
    pub use crate::engine::base::{
        bytes, ceiling, defrag, error, histogram, number, reply, settings, slot,
    };
    pub use crate::engine::command::{batch, prefetch, prefetch as ahead};
    pub use crate::engine::export::{effects, rdb};
    pub use crate::engine::run::pending_writes;
    pub use crate::engine::state::{
        acl, blocked, handover, hotkeys, import, inbox, locks, notifications, pubsub, quarantine,
        script_log, script_log as witness, sharding, timing, tracking,
    };
    pub use crate::engine::types::{resume, value};
    pub use crate::random;

    pub mod waiting {
        pub use crate::engine::state::blocked::{
            BlockedClients as Waiting, Due, Served, TooManyBlocked as TooManyWait, UNBLOCKED,
            UNTIL, Unserved, WaitEnd, Waiter, end_of_wait,
        };
    }
}

pub mod trail {
    pub use crate::engine::types::containers::undo_log::UndoLog as Trail;
}

impl crate::engine::state::acl::Selector {
    /// [`Self::rules`], joined with spaces.
    pub fn text(&self) -> Vec<u8> {
        self.rules().join(&b' ')
    }
}

impl root::rdb::FileWriter {
    pub fn begin(
        engine: &mut super::Engine,
        form: root::rdb::FieldDeadlines,
        with_keys: bool,
    ) -> Self {
        Self::new(engine, form, with_keys)
    }
}
