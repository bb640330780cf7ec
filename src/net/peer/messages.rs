//! Sends and receives Raft messages on open links.

use super::error::LinkError;
use super::relay::Routing;
use super::split::split;
use super::{LinkEvent, Links, send};
use crate::base::limits::PEER_QUEUE_BYTES_MAX;
use crate::net::frame::{encode_message, write_head};
use crate::net::ring::Ring;
use crate::numbers::ClusterId;
use crate::raft::message::Message;

impl Links {
    /// The most bytes that are queued for one peer.
    pub(crate) fn longest_queue_bytes(&self, ring: &Ring) -> usize {
        let open = self.peers.iter().filter_map(|peer| peer.consensus.open());
        open.map(|connection| ring.queued_bytes(connection)).max().unwrap_or(0)
    }

    /// Sends a message, or drops it if the link is down or its queue is full. Raft retransmits lost
    /// messages.
    pub(crate) fn send(&mut self, ring: &mut Ring, mut message: Message) {
        let peer = self.peers.iter_mut().find(|peer| peer.id == message.to);
        match peer.and_then(|peer| Some((peer.consensus.open()?, peer))) {
            Some((connection, peer)) if ring.queued_bytes(connection) < PEER_QUEUE_BYTES_MAX => {
                self.forwarded.keep(&message, self.now_ms);
                peer.received.suppress(&mut message);
                self.send_attached(ring, connection, &message);
                let Self { head, identity, .. } = self;
                split(message, |part| {
                    if let Some(payloads) = write_head(&part, head) {
                        return ring.send_frame_from(connection, head[..].into(), payloads);
                    }
                    send(ring, connection, encode_message(identity.cluster, part));
                });
            }
            Some(_) => self.counters.dropped_messages += 1,
            None => self.send_via_relay(ring, message),
        }
    }

    /// Handles a message that came over the Raft link of the peer at `position`.
    pub(super) fn on_message(
        &mut self,
        ring: &mut Ring,
        position: usize,
        cluster: ClusterId,
        mut message: Message,
    ) -> Result<(), LinkError> {
        match self.routing_of(position, cluster, &message)? {
            Routing::Here if self.forwarded.restore(&mut message) => {
                let peer = &mut self.peers[position];
                if message.from == peer.id {
                    peer.received.note(&message);
                }
                self.events.push_back(LinkEvent::Message(message));
            }
            Routing::Forward => self.forward(ring, message),
            Routing::Here | Routing::Drop => self.counters.dropped_messages += 1,
        }
        Ok(())
    }
}
