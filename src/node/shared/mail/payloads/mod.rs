//! The data that features put into [messages](super). It is defined here so that the
//! mailboxes depend on no feature.

pub mod membership;
pub mod migration;
pub mod moving;
pub mod transfer;
