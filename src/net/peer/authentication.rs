//! Peer authentication: decides which links use mutual TLS ([`crate::tls`]). The ring performs the
//! handshake, so frames from unauthenticated peers never reach the links.

use std::net::SocketAddr;
use std::sync::Arc;

use super::Links;
use super::link::Link;
use crate::net::ring::{Connection, Ring};
use crate::tls::{Keys, SharedKeys};

impl Links {
    /// Makes all new links use the current TLS keys.
    pub(crate) fn lock_with(&mut self, shared_keys: SharedKeys) {
        self.keys = shared_keys.keys();
        self.shared_keys = shared_keys;
    }

    /// Picks up new TLS keys and closes the links that they would have rejected.
    pub(super) fn follow_keys(&mut self, ring: &mut Ring) {
        let keys = self.shared_keys.keys();
        if Arc::ptr_eq(&keys, &self.keys) {
            return;
        }
        let links = self.peers.iter().flat_map(|peer| peer.links()).filter_map(Link::connection);
        for connection in links.chain(self.pending_hellos.iter().map(|it| it.connection)) {
            let session = ring.session(connection);
            if !keys.keeps_link(session.as_ref().map(|it| it.lock()).as_deref()) {
                ring.close(connection);
            }
        }
        self.keys = keys;
    }

    /// Handles a TLS failure on a connection. Called before its close event.
    pub(crate) fn on_unproven(&mut self, connection: Connection) {
        if let Some((position, purpose)) = self.find(connection) {
            self.peers[position].link_mut(purpose).has_failed_tls = true;
        }
    }
}

impl Link {
    /// Opens a connection. If peer authentication is optional, a failed TLS attempt is followed by
    /// a plaintext one.
    pub(super) fn connect(
        &mut self,
        ring: &mut Ring,
        address: SocketAddr,
        keys: &Keys,
    ) -> Connection {
        let connection = match self.asks_for_small_packets {
            false => ring.connect(address),
            true => ring.connect_in_small_packets(address),
        };
        let is_plain = std::mem::take(&mut self.has_failed_tls) && !keys.demands_proof();
        if let Some(dialler) = keys.for_nodes().filter(|_| !is_plain) {
            ring.secure(connection, dialler.session(&address.ip().to_string()));
        }
        connection
    }
}
