//! A connection on which another thread sends while the ring's owner is busy.

use std::io::IoSlice;

use socket2::Socket;

use super::{Connection, Ring, SharedSession};
use crate::net::socket::send_at_once;

/// The socket stays open until this is dropped.
pub(crate) struct LentSocket {
    socket: Socket,
    session: Option<SharedSession>,
}

impl LentSocket {
    /// Precondition: the ring has sent all output of the connection, and gets no more while this
    /// value exists.
    pub(crate) fn new(ring: &mut Ring, connection: Connection) -> Option<Self> {
        Some(Self { socket: ring.lend(connection)?, session: ring.session(connection) })
    }

    /// Never blocks: the frame is dropped if the socket's buffer is full.
    pub(crate) fn send(&self, mut frame: Vec<u8>) {
        let Self { socket, session } = self;
        if let Some(mut session) = session.as_ref().map(SharedSession::lock) {
            session.seal(&[IoSlice::new(&std::mem::take(&mut frame))]);
            session.take_records(&mut frame);
        }
        // TLS records have sequence numbers, so a record cannot be skipped.
        if send_at_once(socket, &frame).map_or(session.is_some(), |sent| sent < frame.len()) {
            // The rest of this frame would have to precede the next one. Close the connection
            // instead; its owner will notice.
            let _ = socket.shutdown(std::net::Shutdown::Both);
        }
    }
}
