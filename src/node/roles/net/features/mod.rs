//! What the role does for clients besides running their commands, with one file for each feature.

pub(super) mod access;
pub(super) mod blocked;
pub(super) mod cleanup;
pub(super) mod command_stats;
pub(super) mod confirmations;
pub(super) mod drain;
pub(super) mod held_lines;
pub(super) mod maintenance;
pub(super) mod migrate_command;
pub(super) mod monitor;
pub(super) mod node_messages;
pub(super) mod pubsub;
pub(super) mod replicas;
pub(super) mod reserve;
pub(super) mod sentinel;
pub(super) mod surveys;
pub(super) mod tracking;
pub(super) mod users;
