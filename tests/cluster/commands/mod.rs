//! Commands behave as on a single server, through any node and across failovers.

mod acl;
mod blocking;
mod clients;
mod delmatch;
mod diagnostics;
pub mod elements;
mod guides;
mod hotkeys;
mod kill_and_pause;
mod locks;
mod notifications;
mod pubsub;
mod script_reads;
mod scripts;
mod sentinel;
mod settings;
mod throttle;
mod time;
mod tools;
mod tracking;
mod transactions;
mod user_changes;
