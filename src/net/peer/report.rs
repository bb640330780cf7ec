//! The state of the links, for INFO and metrics.

use std::sync::Arc;

use super::{Links, Peer};
use crate::level::Level;
use crate::numbers::{MemberId, Millis};

/// The link counters in INFO raft.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LinkCounters {
    /// Frames that were corrupt or addressed to another node. Each one closed its link.
    pub(crate) bad_frames: u64,
    /// Messages dropped because the link was down or its queue full.
    pub(crate) dropped_messages: u64,
    /// Messages relayed between members that cannot reach each other.
    pub(crate) relayed_messages: u64,
    /// Usage reports, counted once for each member that they were sent to.
    pub(crate) usage_reports_sent: u64,
    pub(crate) usage_reports_received: u64,
    /// Usage reports dropped, in either direction, because a link was down or a queue was full.
    pub(crate) usage_reports_dropped: u64,
}

/// The state of one peer, for INFO raft.
#[derive(Clone, Debug)]
pub(crate) struct PeerReport {
    pub(crate) id: MemberId,
    pub(crate) state: &'static str,
    pub(crate) connections: u64,
    pub(crate) errors: u64,
    pub(crate) connected_at_ms: Option<Millis>,
    /// The negotiated level, while connected.
    pub(crate) level: Option<Level>,
    /// The member that relays for this peer while there is no direct link.
    pub(crate) via: Option<MemberId>,
    /// The link is open but no pings arrive, so the member is probably suspended.
    pub(crate) is_silent: bool,
    /// The members that the peer hears over direct links.
    pub(crate) reaches: Arc<[MemberId]>,
}

impl Links {
    pub(crate) fn report(&self) -> Vec<PeerReport> {
        self.reports().collect()
    }

    pub(crate) fn reports(&self) -> impl Iterator<Item = PeerReport> {
        let report = |peer: &Peer| PeerReport {
            id: peer.id,
            state: peer.consensus.name(),
            connections: peer.connections,
            errors: peer.errors,
            connected_at_ms: peer.connected_at_ms,
            level: peer.consensus.open().map(|_| peer.consensus.level),
            via: self.relay_for(peer.id).map(|(relay, _)| relay),
            is_silent: peer.consensus.open().is_some()
                && peer.consensus.silence_ms(self.awake_ms) > self.silence_ms_max,
            reaches: Arc::clone(&peer.reaches),
        };
        self.peers.iter().map(report)
    }

    /// Whether the link to a member is open, and has had input within this time.
    pub(crate) fn has_heard(&self, id: MemberId, within_ms: Millis) -> bool {
        let link = self.peers.iter().find(|peer| peer.id == id).map(|peer| &peer.consensus);
        link.is_some_and(|it| it.open().is_some() && it.silence_ms(self.awake_ms) < within_ms)
    }

    /// Whether a former member has exited, and a new process is expected at its address.
    pub(crate) fn misses_a_member(&self) -> bool {
        self.peers.iter().any(|peer| peer.is_missed)
    }
}
