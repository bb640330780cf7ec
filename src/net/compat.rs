//! The names that public items of `net` had in earlier releases. New code does not use them.
//!
//! Each name is re-exported by the module that had it.

pub use super::frame::{
    ArchivedPing as ArchivedPulse, Ping as Pulse, PingResolver as PulseResolver,
    encode_ping as encode_pulse,
};
pub use super::peer::KeepaliveSockets as Lines;
pub use super::resp::Arguments as Words;
pub use super::ring::HandshakeWorkers as Shakers;
pub use super::socket::extend_peer_timeout as bear_with_peer;
