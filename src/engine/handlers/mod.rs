//! The handlers and rows of the commands that are not specific to a type, and the [`Context`] in
//! which all handlers run.

pub(crate) mod acl;
pub(crate) mod administration;
mod backup;
pub(crate) mod blocking;
pub(crate) mod clients;
pub(crate) mod cluster;
pub(crate) mod collection;
pub(crate) mod compress;
pub(crate) mod connection;
pub(crate) mod context;
pub(crate) mod cost;
pub(in crate::engine) mod cursor;
pub(crate) mod debug;
pub(crate) mod delmatch;
pub(crate) mod diagnostics;
pub(crate) mod dump;
pub(crate) mod hotkeys;
pub(crate) mod import;
pub(crate) mod key;
pub(crate) mod lock;
pub(crate) mod lolwut;
pub(crate) mod memory;
pub(crate) mod migrate;
pub(crate) mod object;
pub(crate) mod options;
pub(crate) mod pubsub;
pub(crate) mod quarantine;
pub(crate) mod raft;
pub(crate) mod requeue;
pub(crate) mod server;
pub(crate) mod shard;
pub(crate) mod sort;
pub(crate) mod transaction;
pub(crate) mod wait;

pub(crate) use context::Context;
