//! Keepalive links, over which a separate thread reports that this member is busy.
//!
//! All links belong to one core, which sends nothing while it runs a long command. So members keep
//! an extra link. Its socket is shared through [`KeepaliveSockets`] with the keepalive thread,
//! which writes to it directly. The core writes only while the socket is not shared, so their
//! frames never interleave. The link closes together with the Raft link, and its messages
//! ([`Body::Busy`]) count as activity on the Raft link.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use super::error::{Address, LinkError};
use super::link::Link;
use super::member::Peer;
use super::{LinkEvent, Links};
use crate::base::limits::{BUSY_MS_MAX, OLDER_DIALS_MS};
use crate::net::frame::encode_message;
use crate::net::ring::{Connection, LentSocket, Ring};
use crate::net::socket::extend_peer_timeout;
use crate::numbers::{ClusterId, MemberId, Millis, Term};
use crate::raft::message::{Body, Message};

/// The sockets on which any thread can send keepalives for this member.
#[derive(Clone, Default)]
pub(crate) struct KeepaliveSockets(Arc<Mutex<SharedState>>);

#[derive(Default)]
struct SharedState {
    cluster: ClusterId,
    from: MemberId,
    sockets: Vec<SharedSocket>,
}

struct SharedSocket {
    to: MemberId,
    connection: Connection,
    socket: LentSocket,
}

impl KeepaliveSockets {
    /// Sends a keepalive to every member that has a keepalive link. Never blocks: a socket whose
    /// buffer is full is skipped.
    ///
    /// Precondition: `busy` is a [`Body::Busy`].
    pub(crate) fn say(&self, term: Term, busy: &Body) {
        let lent = self.lent();
        for SharedSocket { to, socket, .. } in &lent.sockets {
            let message = Message { from: lent.from, to: *to, term, body: busy.clone() };
            socket.send(encode_message(lent.cluster, message).head);
        }
    }

    /// The number of members that keepalives can be sent to.
    #[cfg(test)]
    pub(super) fn count(&self) -> usize {
        self.lent().sockets.len()
    }

    fn lent(&self) -> MutexGuard<'_, SharedState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Links {
    /// Shares the keepalive sockets through `sockets`, so that another thread can send keepalives
    /// while this core is busy.
    pub(crate) fn lend_to(&mut self, sockets: KeepaliveSockets) {
        self.sockets = Some(sockets);
    }

    /// Shares the sockets of open keepalive links and withdraws the others.
    pub(super) fn lend(&self, ring: &mut Ring) {
        let Some(sockets) = &self.sockets else { return };
        let open = self.peers.iter().filter_map(|peer| {
            let connection = peer.keepalive.open()?;
            // Wait until this side's hello or proof has been flushed.
            (ring.queued_bytes(connection) == 0).then_some((peer.id, connection))
        });
        let mut lent = sockets.lent();
        if open.clone().eq(lent.sockets.iter().map(|line| (line.to, line.connection))) {
            return;
        }
        let open: Vec<_> = open.collect();
        (lent.cluster, lent.from) = (self.identity.cluster, self.identity.member);
        let line = |(to, connection)| {
            Some(SharedSocket { to, connection, socket: LentSocket::new(ring, connection)? })
        };
        lent.sockets = open.into_iter().filter_map(line).collect();
    }

    /// Withdraws all shared sockets, so that this core can write to them or close them.
    pub(super) fn withdraw_sockets(&self) {
        if let Some(sockets) = &self.sockets {
            sockets.lent().sockets.clear();
        }
    }

    /// The peers whose messages wait behind a long frame, of which more has arrived since the last
    /// [`Self::tick`].
    pub(crate) fn senders_of_long_frames(&mut self) -> Vec<MemberId> {
        let sender = |peer: &mut Peer| {
            let is_sending = peer.consensus.is_receiving_long_frame(self.awake_ms);
            (is_sending && peer.consensus.open().is_some()).then_some(peer.id)
        };
        self.peers.iter_mut().filter_map(sender).collect()
    }

    /// Handles a keepalive from a busy peer.
    pub(super) fn on_busy(
        &mut self,
        ring: &mut Ring,
        position: usize,
        cluster: ClusterId,
        message: Message,
    ) -> Result<(), LinkError> {
        let (peer, mine) = (&mut self.peers[position], &self.identity);
        let (from, to) = (message.from, message.to);
        if (cluster, from, to) != (mine.cluster, peer.id, mine.member) {
            return Err(self.not_for_me(&self.peers[position], Address { cluster, from, to }));
        }
        // A delayed keepalive from a peer that has disconnected does not show that it is alive.
        if peer.consensus.open().is_some() {
            peer.consensus.heard(self.awake_ms);
            peer.consensus.extend_user_timeout(ring, true);
            self.events.push_back(LinkEvent::Message(message));
        }
        Ok(())
    }
}

impl Link {
    /// Extends the TCP user timeout while the peer is busy and not reading, so that the kernel does
    /// not close the link. The timeout is restored when the peer resumes or goes silent.
    pub(super) fn extend_user_timeout(&mut self, ring: &mut Ring, is_busy: bool) {
        if self.has_extended_timeout == is_busy {
            return;
        }
        self.has_extended_timeout = is_busy;
        let longer = Duration::from_millis(if is_busy { BUSY_MS_MAX } else { 0 });
        let socket = self.connection().and_then(|connection| ring.lend(connection));
        if let Some(Err(error)) = socket.map(|socket| extend_peer_timeout(&socket, longer)) {
            log::warn!(
                "cannot adjust the TCP timeout for a busy member; its link may close: {error}"
            );
        }
    }
}

impl Peer {
    /// Whether to dial the keepalive link. As with the Raft link, the newer member dials, and the
    /// older one does so only after [`OLDER_DIALS_MS`] without a link.
    pub(super) fn wants_keepalive(&self, is_newer: bool, now_ms: Millis) -> bool {
        // How long the keepalive link has been missing while the Raft link was up.
        let missing_ms = self.keepalive.age_ms(now_ms).min(self.consensus.age_ms(now_ms));
        self.consensus.open().is_some() && (is_newer || missing_ms > OLDER_DIALS_MS)
    }

    /// The keepalive link and its connection, if it has outlived the Raft link.
    pub(super) fn orphan(&mut self) -> Option<(&mut Link, Connection)> {
        let connection = self.keepalive.connection().filter(|_| self.consensus.open().is_none())?;
        Some((&mut self.keepalive, connection))
    }
}
