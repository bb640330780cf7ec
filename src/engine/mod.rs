//! The deterministic state machine: runs commands against the keyspace and writes their replies.
//!
//! It does no I/O and knows nothing of Raft. Time and randomness come from the log entry.
//! [`Replicated`] is the state on which all nodes agree, and [`Engine`] adds the node-local state.

pub mod acl;
#[cfg(test)]
mod audit;
pub mod batch;
pub mod blocked;
mod budget;
pub mod bytes;
pub mod ceiling;
pub mod command;
mod compat;
pub mod defrag;
mod digest;
pub mod effects;
pub mod error;
pub mod handover;
pub(crate) mod heap;
pub mod histogram;
pub(crate) mod history;
pub mod hotkeys;
pub mod import;
pub mod inbox;
pub mod keyspace;
pub mod locks;
mod long_double;
mod metadata;
pub mod notifications;
pub mod number;
pub mod pending_writes;
pub(crate) mod pools;
pub mod prefetch;
pub mod pubsub;
pub mod quarantine;
pub mod rdb;
pub(crate) mod records;
mod replicated;
pub mod reply;
pub mod resume;
mod rollback;
mod run;
pub mod script;
pub mod script_log;
pub mod settings;
pub mod sharding;
pub mod slot;
mod stats;
#[cfg(test)]
pub mod testing;
pub(crate) mod time;
pub mod timing;
pub(crate) mod top_keys;
pub mod tracking;
pub(crate) mod transfer;
pub mod types;
pub mod value;
mod work;

#[doc(hidden)]
pub use compat::{ahead, random, waiting, witness};

pub use keyspace::WARM_RUN;
pub use replicated::Replicated;
pub(crate) use run::SharedReplies;
pub use run::{Engine, Panics, Progress, Quota, Ran};
pub use stats::{CommandStats, EngineStats, count_error};
