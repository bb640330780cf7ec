//! Connections to the cluster port of a node that has no cluster. They come from members of a
//! living cluster that take this node for a member. Each is owned until its hello is read, and is
//! answered by nothing, so that the caller soon connects again.
//!
//! A hello names the cluster and the slot of its sender, but not where clients reach it. That can
//! be guessed from the slot, which is that address unless the node was given another name, and from
//! the address of the connection.

use std::net::IpAddr;

use crate::config::HostPort;
use crate::limits::{GREETINGS_MAX, HANDSHAKE_MS_MAX};
use crate::net::frame::{self, Frame, FrameError, FrameReader};
use crate::net::ring::{Connection, Ring};
use crate::numbers::{ClusterId, Millis};
use crate::tls::Gate;

/// A member of a cluster has called this node as one of its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    /// `None` if the hello is not understood: the caller runs another version, or has other keys.
    pub cluster: Option<ClusterId>,
    /// The slot of the caller.
    pub slot: String,
    pub from: IpAddr,
}

impl Call {
    /// Whether the slot of the caller is its client address.
    pub fn names_address(&self) -> bool {
        HostPort::parse(&self.slot).is_ok()
    }

    /// Addresses where clients may reach the caller, the most likely first. `own_port` is the
    /// client port of this node: nodes on machines of their own tend to use the same.
    pub fn client_addresses(&self, own_port: u16) -> Vec<String> {
        let at_caller = |port| HostPort { host: self.from.to_string(), port }.to_string();
        match HostPort::parse(&self.slot) {
            Ok(slot) => {
                let (named, seen) = (slot.to_string(), at_caller(slot.port));
                if named == seen { vec![named] } else { vec![named, seen] }
            }
            Err(_) => vec![at_caller(own_port)],
        }
    }
}

/// Connections whose hello is not read yet.
#[derive(Default)]
pub struct Callers {
    /// At most [`GREETINGS_MAX`], the oldest first.
    greetings: Vec<Greeting>,
}

struct Greeting {
    connection: Connection,
    reader: FrameReader,
    from: IpAddr,
    since_ms: Millis,
}

impl Callers {
    pub fn on_accepted(
        &mut self,
        ring: &mut Ring,
        socket: socket2::Socket,
        gate: Gate,
        now_ms: Millis,
    ) {
        let address = socket.peer_addr().ok().and_then(|address| address.as_socket());
        // The caller has closed the connection already.
        let Some(address) = address else { return };
        if self.greetings.len() >= GREETINGS_MAX {
            ring.close(self.greetings.remove(0).connection);
        }
        let (reader, from) = (FrameReader::for_hello(), address.ip().to_canonical());
        let connection = ring.adopt_through(socket, gate);
        self.greetings.push(Greeting { connection, reader, from, since_ms: now_ms });
    }

    /// Reads the hello; returns the call once it is complete.
    pub fn on_received(
        &mut self,
        ring: &mut Ring,
        connection: Connection,
        mut bytes: &[u8],
    ) -> Option<Call> {
        let position = self.position(connection)?;
        let greeting = &mut self.greetings[position];
        let heard = greeting.reader.read(&mut bytes).and_then(|frame| match frame {
            Some(frame) => frame::decode(frame).map(Some),
            None => Ok(None),
        });
        let from = greeting.from;
        let call = match heard {
            Ok(None) => return None,
            Ok(Some(Frame::Hello(hello, _))) => {
                Some(Call { cluster: Some(hello.cluster), slot: hello.slot, from })
            }
            // The sender speaks no language of nodes, so it takes this node for no member.
            Ok(Some(_)) | Err(FrameError::Magic | FrameError::HelloTooLong(_)) => None,
            Err(error) => {
                log::warn!("the hello of a node at {from} is not understood: {error}");
                Some(Call { cluster: None, slot: String::new(), from })
            }
        };
        self.greetings.remove(position);
        ring.close(connection);
        call
    }

    pub fn on_closed(&mut self, connection: Connection) {
        self.greetings.retain(|greeting| greeting.connection != connection);
    }

    /// Closes connections that have sent no hello for too long. Once this node is a member it
    /// closes all of them, since its links take the calls from then on.
    pub fn tick(&mut self, ring: &mut Ring, now_ms: Millis, is_member: bool) {
        let is_over = |greeting: &mut Greeting| {
            is_member || now_ms.saturating_sub(greeting.since_ms) > HANDSHAKE_MS_MAX
        };
        for greeting in self.greetings.extract_if(.., is_over) {
            ring.close(greeting.connection);
        }
    }

    fn position(&self, connection: Connection) -> Option<usize> {
        self.greetings.iter().position(|greeting| greeting.connection == connection)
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

    fn call(slot: &str, from: &str) -> Call {
        Call { cluster: Some(7), slot: slot.to_owned(), from: from.parse().unwrap() }
    }

    #[test]
    fn a_caller_is_looked_for_where_its_slot_says_or_where_it_calls_from() {
        for (slot, from, expected) in [
            ("10.0.0.2:5001", "10.0.0.2", vec!["10.0.0.2:5001"]),
            ("node-2.example:5002", "10.0.0.2", vec!["node-2.example:5002", "10.0.0.2:5002"]),
            ("[fd00::2]:5001", "fd00::2", vec!["[fd00::2]:5001"]),
            ("green", "10.0.0.2", vec!["10.0.0.2:7777"]),
            ("green", "fd00::2", vec!["[fd00::2]:7777"]),
        ] {
            let call = call(slot, from);
            assert_eq!(call.client_addresses(7777), expected);
            assert_eq!(call.names_address(), slot != "green");
        }
    }

    /// The call that is understood when a caller sends these bytes in pieces.
    fn heard(bytes: &[u8]) -> Option<Call> {
        let mut ring = Ring::new(8).unwrap();
        let socket = crate::net::socket::listen_socket("127.0.0.1:0".parse().unwrap(), 1).unwrap();
        let address = socket.local_addr().unwrap().as_socket().unwrap();
        ring.listen(socket);
        let mut caller = TcpStream::connect(address).unwrap();
        caller.set_read_timeout(Some(Duration::from_millis(1))).unwrap();
        let mut callers = Callers::default();
        let mut calls = Vec::new();
        let mut rest = bytes.chunks(PREFIX_BYTES + 1);
        loop {
            let mut is_closed = false;
            let handled = ring.pass(|ring, event| match event {
                Event::Accepted { socket, .. } => {
                    callers.on_accepted(ring, socket, Keys::default().gate(Port::Cluster), 0)
                }
                Event::Received { connection, bytes } => {
                    calls.extend(callers.on_received(ring, connection, bytes));
                }
                Event::Closed { connection, .. } => {
                    callers.on_closed(connection);
                    is_closed = true;
                }
                _ => {}
            });
            handled.unwrap();
            // The connection is closed once the hello is understood, or cannot be one.
            if is_closed {
                return calls.pop();
            }
            if let Some(part) = rest.next() {
                // The connection may be closed before the last piece.
                let _ = caller.write_all(part);
            }
            let _ = caller.read(&mut [0; 1]);
        }
    }

    fn bytes(encoded: Encoded) -> Vec<u8> {
        assert!(encoded.payloads.is_empty());
        encoded.head
    }

    #[test]
    fn only_a_node_that_takes_this_one_for_a_member_is_a_caller() {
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
            Level::FIRST,
        ));
        assert_eq!(heard(&hello), Some(call("10.0.0.2:5001", "127.0.0.1")));
        assert_eq!(heard(b"GET / HTTP/1.1\r\nHost: somebody.example\r\n\r\n"), None);
        let refusal = Refusal { kind: RefusalKind::Unknown, reason: String::new() };
        assert_eq!(heard(&bytes(encode_refused(refusal))), None);
        let mut other_version = hello;
        other_version[24] += 1;
        let other_version = heard(&other_version).unwrap();
        assert_eq!((other_version.cluster, other_version.slot.as_str()), (None, ""));
    }
}
