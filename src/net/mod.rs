//! Networking: sockets, client request parsing, and the peer protocol.

pub mod frame;
pub(crate) mod peer;
pub(crate) mod resolve;
pub mod resp;
pub mod ring;
pub(crate) mod socket;
pub(crate) mod unix;
