//! Best-effort messages to all directly connected members. They are neither relayed nor
//! retransmitted, and are dropped long before Raft messages are.

use super::{Links, send};
use crate::base::limits::{RELAY_QUEUE_BYTES_MAX, USAGE_QUEUE_BYTES_MAX};
use crate::net::frame::{Finding, UsageBatch, encode_finding, encode_usage};
use crate::net::ring::Ring;

impl Links {
    /// Sends a consistency check result. If it is lost, another check will follow.
    pub(crate) fn tell_finding(&mut self, ring: &mut Ring, finding: Finding) {
        for connection in self.peers.iter().filter_map(|peer| peer.consensus.open()) {
            if ring.queued_bytes(connection) < RELAY_QUEUE_BYTES_MAX {
                send(ring, connection, encode_finding(finding));
            }
        }
    }

    /// Sends usage reports to the members that have been connected.
    pub(crate) fn share_usage(&mut self, ring: &mut Ring, batch: &UsageBatch) {
        for peer in self.peers.iter().filter(|it| it.connections > 0) {
            match peer.consensus.open() {
                Some(connection) if ring.queued_bytes(connection) < USAGE_QUEUE_BYTES_MAX => {
                    send(ring, connection, encode_usage(batch.clone()));
                    self.counters.usage_reports_sent += batch.count();
                }
                _ if peer.leaving_since_ms.is_some() => {}
                _ => self.counters.usage_reports_dropped += batch.count(),
            }
        }
    }
}
