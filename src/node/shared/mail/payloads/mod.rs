//! The data that features put into [messages](super). It is defined here so that the
//! mailboxes depend on no feature.

pub(crate) mod membership;
pub(crate) mod migration;
pub(crate) mod moving;
pub(crate) mod transfer;
