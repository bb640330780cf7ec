//! Connections to the cluster port of a node that has no cluster. They come from members of a
//! running cluster that has a member at this address. The node reads the hello, checks whether
//! it can trust the sender, and closes the connection, so the peer soon connects again.
//!
//! A hello has the sender's cluster and node name, but not its client address. That is guessed from
//! the name, which by default is the client address, and from the source of the connection.

use std::net::IpAddr;

use crate::base::limits::{HANDSHAKE_MS_MAX, PENDING_HELLOS_MAX};
use crate::config::HostPort;
use crate::level::Feature;
use crate::net::frame::{self, Frame, FrameError, FrameReader};
use crate::net::peer::{PasswordChallenge, send};
use crate::net::ring::{Connection, Ring};
use crate::node::shared::contact::Credentials;
use crate::numbers::{ClusterId, Millis};
use crate::tls::Gate;

/// A member of a cluster that has connected to this node as if it were a fellow member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct InboundPeer {
    /// `None` if the hello was unreadable, because the peer has a different version or keys.
    pub(crate) cluster: Option<ClusterId>,
    /// The peer's node name.
    pub(crate) name: String,
    pub(crate) from: IpAddr,
    /// It may be sent the password: it has proved that it knows it, has passed peer authentication,
    /// or is on this machine.
    pub(crate) is_trusted: bool,
}

impl InboundPeer {
    /// A peer of which only the address is known.
    pub(crate) fn unidentified(from: IpAddr) -> Self {
        Self { cluster: None, name: String::new(), from, is_trusted: false }
    }

    /// Whether the peer's node name is its client address.
    pub(crate) fn is_named_by_address(&self) -> bool {
        HostPort::parse(&self.name).is_ok()
    }

    /// The peer's possible client addresses, most likely first. `own_port` is this node's client
    /// port: nodes on separate machines tend to use the same one.
    pub(crate) fn client_addresses(&self, own_port: u16) -> Vec<String> {
        let at_source = |port| HostPort { host: self.from.to_string(), port }.to_string();
        match HostPort::parse(&self.name) {
            Ok(name) => {
                let (named, seen) = (name.to_string(), at_source(name.port));
                if named == seen { vec![named] } else { vec![named, seen] }
            }
            Err(_) => vec![at_source(own_port)],
        }
    }
}

/// The connections whose handshake has not ended yet.
#[derive(Default)]
pub(crate) struct InboundPeers {
    /// At most [`PENDING_HELLOS_MAX`], the oldest first.
    handshakes: Vec<Handshake>,
}

struct Handshake {
    connection: Connection,
    reader: FrameReader,
    from: IpAddr,
    since_ms: Millis,
    challenged: Option<(InboundPeer, PasswordChallenge)>,
}

impl InboundPeers {
    pub(crate) fn on_accepted(
        &mut self,
        ring: &mut Ring,
        socket: socket2::Socket,
        gate: Gate,
        now_ms: Millis,
    ) {
        let address = socket.peer_addr().ok().and_then(|address| address.as_socket());
        // The peer has already closed the connection.
        let Some(address) = address else { return };
        if self.handshakes.len() >= PENDING_HELLOS_MAX {
            ring.close(self.handshakes.remove(0).connection);
        }
        let (reader, from) = (FrameReader::for_hello(), address.ip().to_canonical());
        let connection = ring.adopt_through(socket, gate);
        self.handshakes.push(Handshake {
            connection,
            reader,
            from,
            since_ms: now_ms,
            challenged: None,
        });
    }

    /// Reads the hello and the response to its challenge, and returns the peer after both.
    pub(crate) fn on_received(
        &mut self,
        ring: &mut Ring,
        connection: Connection,
        mut bytes: &[u8],
        own: &Credentials,
    ) -> Option<InboundPeer> {
        let position = self.position(connection)?;
        let handshake = &mut self.handshakes[position];
        let frame = handshake.reader.read(&mut bytes).transpose()?.and_then(frame::decode);
        let from = handshake.from;
        let peer = match (frame, handshake.challenged.take()) {
            (Ok(Frame::Hello(hello, level)), None) => {
                let is_trusted = from.is_loopback() || own.locks.keys().demands_proof();
                let name = hello.slot.clone();
                let peer = InboundPeer { cluster: Some(hello.cluster), name, from, is_trusted };
                if !is_trusted && level.has(Feature::ClusterKey) {
                    let (challenge, frame) = PasswordChallenge::new(&hello, level);
                    handshake.challenged = Some((peer, challenge));
                    send(ring, connection, frame);
                    return None;
                }
                Some(peer)
            }
            (Ok(Frame::Proof(Some(response))), Some((peer, challenge))) => {
                Some(InboundPeer { is_trusted: challenge.is_met(response, &own.password), ..peer })
            }
            // The sender does not speak the peer protocol, so it is not a node.
            (Ok(_) | Err(FrameError::Magic | FrameError::HelloTooLong(_)), _) => None,
            (Err(error), _) => {
                log::warn!("cannot parse the handshake of a node at {from}: {error}");
                Some(InboundPeer::unidentified(from))
            }
        };
        self.handshakes.remove(position);
        ring.close(connection);
        peer
    }

    pub(crate) fn on_closed(&mut self, connection: Connection) {
        self.handshakes.retain(|handshake| handshake.connection != connection);
    }

    /// Closes the connections whose hello has timed out. Once this node is a member, it closes all
    /// of them, because its links accept peers from then on.
    pub(crate) fn tick(&mut self, ring: &mut Ring, now_ms: Millis, is_member: bool) {
        let is_expired = |handshake: &mut Handshake| {
            is_member || now_ms.saturating_sub(handshake.since_ms) > HANDSHAKE_MS_MAX
        };
        for handshake in self.handshakes.extract_if(.., is_expired) {
            ring.close(handshake.connection);
        }
    }

    fn position(&self, connection: Connection) -> Option<usize> {
        self.handshakes.iter().position(|handshake| handshake.connection == connection)
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpStream;
    use std::time::Duration;

    use super::*;
    use crate::level::Level;
    use crate::net::frame::{Encoded, Hello, PREFIX_BYTES, Purpose, encode_hello, encode_refused};
    use crate::net::frame::{Refusal, RefusalKind};
    use crate::net::ring::Event;
    use crate::tls::{Keys, Port};

    fn peer(name: &str, from: &str) -> InboundPeer {
        InboundPeer {
            cluster: Some(7),
            name: name.to_owned(),
            from: from.parse().unwrap(),
            is_trusted: true,
        }
    }

    #[test]
    fn a_peers_client_address_is_guessed_from_its_name_and_its_source_address() {
        for (name, from, expected) in [
            ("10.0.0.2:5001", "10.0.0.2", vec!["10.0.0.2:5001"]),
            ("node-2.example:5002", "10.0.0.2", vec!["node-2.example:5002", "10.0.0.2:5002"]),
            ("[fd00::2]:5001", "fd00::2", vec!["[fd00::2]:5001"]),
            ("green", "10.0.0.2", vec!["10.0.0.2:7777"]),
            ("green", "fd00::2", vec!["[fd00::2]:7777"]),
        ] {
            let peer = peer(name, from);
            assert_eq!(peer.client_addresses(7777), expected);
            assert_eq!(peer.is_named_by_address(), name != "green");
        }
    }

    /// The peer that is reported when these bytes arrive in pieces.
    fn reported(bytes: &[u8]) -> Option<InboundPeer> {
        let mut ring = Ring::new(8).unwrap();
        let socket = crate::net::socket::listen_socket("127.0.0.1:0".parse().unwrap(), 1).unwrap();
        let address = socket.local_addr().unwrap().as_socket().unwrap();
        ring.listen(socket);
        let mut sender = TcpStream::connect(address).unwrap();
        sender.set_read_timeout(Some(Duration::from_millis(1))).unwrap();
        let mut inbound = InboundPeers::default();
        let mut peers = Vec::new();
        let mut rest = bytes.chunks(PREFIX_BYTES + 1);
        loop {
            let mut is_closed = false;
            let handled = ring.pass(|ring, event| match event {
                Event::Accepted { socket, .. } => {
                    inbound.on_accepted(ring, socket, Keys::default().gate(Port::Cluster), 0)
                }
                Event::Received { connection, bytes } => {
                    peers.extend(inbound.on_received(
                        ring,
                        connection,
                        bytes,
                        &Credentials::default(),
                    ));
                }
                Event::Closed { connection, .. } => {
                    inbound.on_closed(connection);
                    is_closed = true;
                }
                _ => {}
            });
            handled.unwrap();
            // The connection is closed once the hello is parsed or found invalid.
            if is_closed {
                return peers.pop();
            }
            if let Some(part) = rest.next() {
                // The connection may be closed before the last piece.
                let _ = sender.write_all(part);
            }
            let _ = sender.read(&mut [0; 1]);
        }
    }

    fn bytes(encoded: Encoded) -> Vec<u8> {
        assert!(encoded.payloads.is_empty());
        encoded.head
    }

    #[test]
    fn only_a_node_that_sends_a_hello_is_an_inbound_peer() {
        let hello = bytes(encode_hello(
            &Hello {
                purpose: Purpose::Consensus,
                commands: 1,
                cluster: 7,
                slot: "10.0.0.2:5001".to_owned(),
                boot: 3,
                member: 4,
                to: 1,
            },
            Level::LOWEST,
        ));
        assert_eq!(reported(&hello), Some(peer("10.0.0.2:5001", "127.0.0.1")));
        assert_eq!(reported(b"GET / HTTP/1.1\r\nHost: somebody.example\r\n\r\n"), None);
        let refusal = Refusal { kind: RefusalKind::Unknown, reason: String::new() };
        assert_eq!(reported(&bytes(encode_refused(refusal))), None);
        let mut other_version = hello;
        other_version[24] += 1;
        let other_version = reported(&other_version).unwrap();
        assert_eq!((other_version.cluster, other_version.name.as_str()), (None, ""));
    }
}
