//! The state other than keys and values, one component per module.

pub mod acl;
pub mod blocked;
pub(crate) mod flushes;
pub mod handover;
pub(crate) mod history;
pub mod hotkeys;
pub mod import;
pub mod inbox;
pub mod locks;
pub(crate) mod metadata;
pub mod notifications;
pub mod pause;
pub mod pubsub;
pub mod quarantine;
pub(crate) mod replicated;
pub mod script_log;
pub(crate) mod scripts;
pub(crate) mod sessions;
pub mod sharding;
pub(crate) mod stats;
pub mod timing;
pub mod tracking;
