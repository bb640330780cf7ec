//! Carries [`Vitals`] in the padding of pings.

use super::{Links, send};
use crate::net::frame::{Ping, encode_ping};
use crate::net::ring::Ring;
use crate::numbers::{MemberId, Millis};
use crate::raft::slow::Vitals;

/// A probe is sent in frames of this size, so that the receiver needs no large buffer.
const PROBE_PIECE_BYTES: usize = 64 << 10;

pub(crate) struct ReceivedVitals {
    pub(crate) from: MemberId,
    pub(crate) vitals: Vitals,
    pub(crate) arrived_ms: Millis,
    /// The size of all frames from this member so far.
    pub(crate) received_bytes: u64,
}

impl Links {
    /// Has the next tick send a ping with these vitals.
    pub(crate) fn send_vitals(&mut self, ring: &mut Ring, to: MemberId, vitals: &Vitals) {
        let Some(peer) = self.peers.iter_mut().find(|peer| peer.id == to) else { return };
        let Some(connection) = peer.consensus.open() else { return };
        let bytes = vitals.probe_bytes as usize;
        for sent in (0..bytes).step_by(PROBE_PIECE_BYTES) {
            let filling = vec![0; PROBE_PIECE_BYTES.min(bytes - sent)];
            send(ring, connection, encode_ping(Ping { reaches: self.pings.told.clone(), filling }));
        }
        peer.unsent_vitals = vitals.encode();
    }

    /// The latest vitals of each member that has sent any since the last call.
    pub(crate) fn take_vitals(&mut self) -> impl Iterator<Item = ReceivedVitals> {
        self.peers.iter_mut().filter_map(|peer| peer.received_vitals.take())
    }

    /// Sets the members that pre-replication skips.
    pub(crate) fn set_slow(&mut self, is_slow: impl Fn(MemberId) -> bool) {
        self.peers.iter_mut().for_each(|peer| peer.is_slow = is_slow(peer.id));
    }

    /// Only a voter's lack of memory holds up a large write.
    pub(crate) fn set_voters(&mut self, is_voter: impl Fn(MemberId) -> bool) {
        self.peers.iter_mut().for_each(|peer| peer.is_voter = is_voter(peer.id));
    }
}
