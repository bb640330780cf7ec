//! The state other than keys and values, one component per module.

pub(crate) mod acl;
pub mod blocked;
pub(crate) mod flushes;
pub(crate) mod handover;
pub(crate) mod history;
pub(crate) mod hotkeys;
pub(crate) mod import;
pub(crate) mod inbox;
pub(crate) mod locks;
pub(crate) mod metadata;
pub(crate) mod notifications;
pub(crate) mod pause;
pub(crate) mod pubsub;
pub mod quarantine;
pub(crate) mod replicated;
pub(crate) mod script_log;
pub(crate) mod scripts;
pub(crate) mod sessions;
pub mod sharding;
pub(crate) mod stats;
pub(crate) mod timing;
pub(crate) mod tracking;
