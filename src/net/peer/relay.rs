//! Detects broken network paths between members and relays messages around them.
//!
//! - **MTU check.** A path may deliver small packets but drop large ones. So a link opens only
//!   after each side has received a frame larger than any packet: the dialer sends one, the
//!   acceptor replies with one, and a final small ping confirms the reply. If the check fails, the
//!   next attempt uses a small TCP segment size.
//! - **Pings.** At least every [`PING_INTERVAL_MS`], each side lists the members it hears from. A
//!   link with no input for two election timeouts is closed and redialed, but only if another
//!   member still hears from the peer, which shows that the path is broken. A suspended process
//!   keeps its links, since no other path would reach it either. Time during which this node was
//!   itself suspended does not count. The kernel detects all other failures
//!   ([`PEER_USER_TIMEOUT`](crate::net::socket)).
//! - **Relaying.** Messages for a member with no open link are sent to a member that claims to
//!   reach it. The relay forwards them unchanged over its direct link to the recipient, or drops
//!   them. Every frame carries its sender and recipient, and is an error unless it comes directly
//!   from the sender or has reached the recipient. So no message is relayed twice. Snapshot chunks
//!   are never relayed.
//!
//! Relaying may duplicate, delay and reorder messages. Raft tolerates this, just as it tolerates
//! reconnects.

use super::addresses::Exchange;
use super::error::{Address, LinkError};
use super::link::MtuCheck;
use super::member::Peer;
use super::vitals::ReceivedVitals;
use super::{Links, send};
use crate::base::limits::{
    IDLE_SLEEP_MS, MTU_CHECK_BYTES, PING_INTERVAL_MS, RELAY_QUEUE_BYTES_MAX,
};
use crate::level::Level;
use crate::net::frame::{Ping, Purpose, encode_message, encode_ping};
use crate::net::ring::{Connection, Ring};
use crate::numbers::{ClusterId, MemberId, Millis};
use crate::raft::MEMBERS_MAX;
use crate::raft::message::Message;
use crate::raft::slow::Vitals;

/// At most this much of the interval between two ticks counts as running time.
const AWAKE_STEP_MS: Millis = IDLE_SLEEP_MS;

/// The state of this node's outgoing pings.
#[derive(Default)]
pub(super) struct Pings {
    /// The members listed in the last ping.
    pub(super) told: Vec<u64>,
    due_ms: Millis,
    ticked_ms: Millis,
}

/// What to do with a received message.
pub(super) enum Routing {
    Here,
    Forward,
    /// The sender is unknown to this node.
    Drop,
}

impl Links {
    /// Completes the hello exchange. The link opens, after an MTU check.
    pub(super) fn on_greeted(
        &mut self,
        ring: &mut Ring,
        (position, purpose): (usize, Purpose),
        connection: Connection,
        (theirs, mtu_check): (Level, MtuCheck),
    ) {
        if purpose == Purpose::Consensus {
            self.peers[position].addresses = Exchange::on(ring, connection);
        }
        let link = self.peers[position].link_mut(purpose);
        link.level = theirs.min(self.level);
        // Keepalives are small, so their link needs no MTU check.
        if purpose == Purpose::StandIn {
            return self.opened(position, purpose, connection);
        }
        link.heard(self.awake_ms);
        link.begin_mtu_check(connection, mtu_check, self.now_ms);
        if mtu_check == MtuCheck::Answer {
            send(ring, connection, encode_ping(large_ping()));
        }
    }

    pub(super) fn on_ping(
        &mut self,
        ring: &mut Ring,
        position: usize,
        purpose: Purpose,
        ping: Ping,
    ) {
        let peer = &mut self.peers[position];
        let link = peer.link_mut(purpose);
        let mtu_check = link.advance_mtu_check();
        let connection = link.connection().expect("invariant: it has brought a frame");
        match mtu_check {
            Some(MtuCheck::Question) => send(ring, connection, encode_ping(large_ping())),
            Some(MtuCheck::Answer) => {
                send(ring, connection, encode_ping(Ping::default()));
                self.opened(position, purpose, connection);
            }
            Some(MtuCheck::Receipt) => self.opened(position, purpose, connection),
            None => {
                let reaches = ping.reaches.into_iter().take(MEMBERS_MAX).map(MemberId);
                peer.reaches = reaches.collect();
                if let Some(vitals) = Vitals::decode(&ping.filling) {
                    let (from, arrived_ms, received_bytes) =
                        (peer.id, self.now_ms, peer.received_bytes);
                    peer.received_vitals =
                        Some(ReceivedVitals { from, vitals, arrived_ms, received_bytes });
                }
            }
        }
    }

    pub(crate) fn is_ping_due(&self, now_ms: Millis) -> bool {
        now_ms >= self.pings.due_ms
    }

    /// Sends pings if they are due, vitals are waiting, or the reachable members have changed.
    pub(super) fn send_pings(&mut self, ring: &mut Ring) {
        let now_ms = self.now_ms;
        self.awake_ms += now_ms.saturating_sub(self.pings.ticked_ms).min(AWAKE_STEP_MS);
        self.pings.ticked_ms = now_ms;
        let heard = || self.peers.iter().filter(|peer| self.hears(peer)).map(|peer| peer.id.0);
        let is_news = !heard().eq(self.pings.told.iter().copied())
            || self.peers.iter().any(|peer| !peer.unsent_vitals.is_empty());
        let is_due = self.is_ping_due(now_ms);
        if !is_news && !is_due {
            return;
        }
        let reaches: Vec<_> = heard().collect();
        for peer in &mut self.peers {
            let filling = std::mem::take(&mut peer.unsent_vitals);
            if let Some(connection) = peer.consensus.open() {
                send(ring, connection, encode_ping(Ping { reaches: reaches.clone(), filling }));
            }
        }
        self.pings.told = reaches;
        if is_due {
            self.pings.due_ms = now_ms + PING_INTERVAL_MS;
            self.log_relays();
        }
    }

    /// Logs each member that is reachable only through a relay. It is logged on the second check in
    /// a row, since the member may just have exited.
    fn log_relays(&mut self) {
        for position in 0..self.peers.len() {
            let via = self.relay_for(self.peers[position].id).map(|(relay, _)| relay);
            let peer = &mut self.peers[position];
            match (peer.relay, via) {
                (Some((former, false)), Some(relay)) if former == relay => {
                    log::log!(
                        peer.log_level(),
                        "no direct link to member {}; relaying through member {relay}",
                        peer.id
                    );
                    peer.relay = Some((relay, true));
                }
                (Some((former, true)), Some(relay)) if former == relay => {}
                _ => peer.relay = via.map(|relay| (relay, false)),
            }
        }
    }

    /// Whether a member was heard from recently. A silent member drops out of the pings before any
    /// node's link to it times out.
    pub(super) fn hears(&self, peer: &Peer) -> bool {
        let lately_ms = self.silence_ms_max - 2 * PING_INTERVAL_MS;
        peer.consensus.open().is_some() && peer.consensus.silence_ms(self.awake_ms) <= lately_ms
    }

    /// Closes silent links to peers that other members still hear from.
    pub(super) fn close_silent(&mut self, ring: &mut Ring) {
        for position in 0..self.peers.len() {
            let peer = &mut self.peers[position];
            let Some(connection) = peer.consensus.open() else { continue };
            let is_silent = peer.consensus.silence_ms(self.awake_ms) > self.silence_ms_max;
            if is_silent {
                peer.consensus.extend_user_timeout(ring, false);
            }
            let peer = &self.peers[position];
            let mut others = self.peers.iter().filter(|other| other.reaches.contains(&peer.id));
            if !is_silent || !others.any(|other| self.hears(other)) {
                continue;
            }
            let peer = &mut self.peers[position];
            let (id, address) = (peer.id, peer.consensus.route.address());
            let text = format!("link to member {id} at {address} timed out; reconnecting");
            self.warnings.log(peer.log_level(), text, self.now_ms);
            ring.close(connection);
            peer.errors += 1;
            peer.consensus.ended(self.now_ms, self.reconnect_ms);
            self.events.extend(peer.down(Purpose::Consensus));
        }
    }

    /// A member that can relay messages to `id`, if there is no open link to `id`.
    pub(super) fn relay_for(&self, id: MemberId) -> Option<(MemberId, Connection)> {
        let is_linked = self.is_open(id);
        let mut peers = self.peers.iter().filter(|peer| !is_linked && peer.reaches.contains(&id));
        peers.find_map(|peer| Some((peer.id, peer.consensus.open()?)))
    }

    /// Sends a message through a relay.
    #[cold]
    pub(super) fn send_via_relay(&mut self, ring: &mut Ring, message: Message) {
        let relay = self.relay_for(message.to).map(|(_, connection)| connection);
        self.send_bounded(ring, relay, message);
    }

    /// Relays a message, but only over a direct link to its recipient.
    #[cold]
    pub(super) fn forward(&mut self, ring: &mut Ring, message: Message) {
        let addressee = self.peers.iter().find(|peer| peer.id == message.to);
        let connection = addressee.and_then(|peer| peer.consensus.open());
        // If the link is down, the next ping stops listing the recipient.
        self.counters.relayed_messages += u64::from(connection.is_some());
        self.send_bounded(ring, connection, message);
    }

    fn send_bounded(&mut self, ring: &mut Ring, to: Option<Connection>, message: Message) {
        match to.filter(|connection| ring.queued_bytes(*connection) < RELAY_QUEUE_BYTES_MAX) {
            Some(connection) => {
                self.send_attached(ring, connection, &message);
                send(ring, connection, encode_message(self.identity.cluster, message));
            }
            None => self.counters.dropped_messages += 1,
        }
    }

    /// Decides whether a message received on a peer's Raft link is for this member or must be
    /// relayed.
    pub(super) fn routing_of(
        &self,
        position: usize,
        cluster: ClusterId,
        message: &Message,
    ) -> Result<Routing, LinkError> {
        let (peer, mine) = (&self.peers[position], &self.identity);
        let (from, to) = (message.from, message.to);
        match (from == peer.id, to == mine.member) {
            _ if cluster != mine.cluster => {}
            (true, true) => return Ok(Routing::Here),
            (true, false) => return Ok(Routing::Forward),
            (false, true) => {
                let is_known = self.peers.iter().any(|peer| peer.id == from);
                let may_speak = is_known || self.committed.is_future(from);
                return Ok(if may_speak { Routing::Here } else { Routing::Drop });
            }
            _ => {}
        }
        Err(self.not_for_me(peer, Address { cluster, from, to }))
    }

    pub(super) fn not_for_me(&self, peer: &Peer, came: Address) -> LinkError {
        let (cluster, to) = (self.identity.cluster, self.identity.member);
        LinkError::NotForMe { came, expected: Address { cluster, from: peer.id, to } }
    }
}

fn large_ping() -> Ping {
    Ping { reaches: Vec::new(), filling: vec![0; MTU_CHECK_BYTES] }
}
