//! The role's own methods, which move requests and replies between its components.

mod aborted;
mod connections;
mod forwarding;
mod input;
mod local_commands;
pub(super) mod pattern_deletes;
mod replies;
mod request;
mod transaction;
