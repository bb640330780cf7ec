//! Released public items that have since been renamed, moved or replaced.

use crate::engine::base::reply::Reply;
use crate::engine::command::batch::Commands;
use crate::engine::keyspace::Keyspace;
use crate::engine::run::{Engine, Quota, Ran};
use crate::numbers::Millis;
use crate::random::Random;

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
    pub fn begin(engine: &mut Engine, form: root::rdb::FieldDeadlines, with_keys: bool) -> Self {
        Self::new(engine, form, with_keys)
    }
}

impl Engine {
    /// [`Self::run_some`] for one request.
    pub fn run_ahead(
        &mut self,
        ahead: &mut Ahead<'_>,
        reply: &mut Reply,
        now_ms: Millis,
        random: &mut Random,
    ) -> Option<Ran> {
        self.run_some(ahead, Quota::of(1), reply, now_ms, random).map(|progress| progress.last)
    }

    /// Prefetches the keys of the next commands.
    pub fn warm(&self, commands: &Commands<'_>) {
        self.keyspace.warm(commands.first_arguments());
    }
}

impl<'a> Commands<'a> {
    /// The database and first argument of each command that has arguments.
    pub fn first_arguments(&self) -> impl Iterator<Item = (u8, &'a [u8])> {
        self.previews().filter_map(|it| Some((it.database, it.arguments().next()?)))
    }
}

impl Reply {
    /// Writes the concatenation of `parts` as one bulk string.
    pub fn bulk_of(&mut self, parts: &[&[u8]]) {
        self.bulk(&parts.concat());
    }
}

impl root::blocked::BlockedClients {
    /// Times out up to `limit` clients. Stops at one whose command must be retried instead.
    pub fn time_out(&mut self, keyspace: &mut Keyspace, clock_ms: Millis, limit: usize) {
        for _ in 0..limit {
            let Some(root::blocked::Due::Ended) = self.time_out_next(keyspace, clock_ms) else {
                break;
            };
        }
    }
}
