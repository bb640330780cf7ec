//! The data that features put into [messages](super). It is defined here so that the
//! mailboxes depend on no feature.

pub(super) mod admin_command;
pub(super) mod bootstrap;
pub(crate) mod membership;
pub(crate) mod migration;
pub(crate) mod moving;
pub(super) mod snapshot;
pub(crate) mod transfer;
