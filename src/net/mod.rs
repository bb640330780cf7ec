//! Networking: sockets, client request parsing, and the peer protocol.

pub mod frame;
pub mod peer;
pub mod resolve;
pub mod resp;
pub mod ring;
pub mod socket;
pub mod unix;
