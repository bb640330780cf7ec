//! The public items of `net` that earlier releases had, and that the server does not use.
//!
//! Each name is re-exported by the module that had it.

use super::frame::{Encoded, encode_message, write_head};
use super::peer::{LinkEvent, Links};
use crate::numbers::ClusterId;
use crate::raft::message::Message;

pub use super::frame::{
    ArchivedPing as ArchivedPulse, Ping as Pulse, PingResolver as PulseResolver,
    encode_ping as encode_pulse,
};
pub use super::peer::KeepaliveSockets as Lines;
pub use super::resp::Arguments as Words;
pub use super::ring::HandshakeWorkers as Shakers;
pub use super::socket::extend_peer_timeout as bear_with_peer;

/// Encodes a message for the member at the other end of the link, in a compact frame if it has one.
/// Requires [`Feature::CompactFrames`](crate::level::Feature::CompactFrames) on both sides.
pub fn encode_direct(cluster: ClusterId, message: Message) -> Encoded {
    let mut head = Vec::new();
    match write_head(&message, &mut head).map(|payloads| payloads.cloned().collect()) {
        Some(payloads) => Encoded { head, payloads },
        None => encode_message(cluster, message),
    }
}

impl Links {
    /// Returns the events since the last call.
    pub fn take_events(&mut self) -> Vec<LinkEvent> {
        std::iter::from_fn(|| self.next_event()).collect()
    }
}
