//! The TLS layer between the drivers and the roles. A role sends and receives plaintext, and gets
//! the same events as without TLS.
//!
//! Output is held until the handshake completes. It is then encrypted one send at a time, so a
//! large value is never copied in full. A TLS error closes the connection with a [`Failure`].
//!
//! Encryption is done in user space because kernel TLS needs a module that many kernels and
//! sandboxes lack, so it could only ever be a second code path.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::mem;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use smallvec::SmallVec;

use super::endpoint::Stage;
use super::handshake_workers::{HandshakeWorkers, Step, Stepped};
use super::{Connection, Event, Ring, SPARE_BYTES_MAX};
use crate::net::socket::send_at_once;
use crate::tls::{Gate, Port, Refusal, Session, is_hello};

/// A connection whose handshake takes longer is closed.
const HANDSHAKE_TIME_MAX: Duration = Duration::from_secs(10);

/// Maximum plaintext bytes per send, which take about 100 µs to encrypt.
pub(super) const SEAL_BYTES_MAX: usize = 256 * 1024;

/// The most plaintext in a TLS record, and the most that its header, nonce and tag add.
const RECORD_BYTES: usize = 16 * 1024;
const RECORD_OVERHEAD_BYTES: usize = 29;

/// An estimate of a session's keys, which are in C's heap, and its buffer for an incomplete record.
const SESSION_BYTES: usize = 16 * 1024;

/// Reading from a connection pauses while this many bytes are waiting for a handshake step.
const BACKLOG_BYTES_MAX: usize = 16 * 1024;

/// The error of a connection that was closed by the TLS layer.
#[derive(Debug, thiserror::Error)]
#[error("{refusal}")]
pub(crate) struct Failure {
    pub(crate) refusal: Refusal,
    pub(crate) peer: Option<SocketAddr>,
    /// The port that accepted the connection, or `None` if this side dialed.
    pub(crate) port: Option<Port>,
    /// The remote side claimed to be a cluster node.
    pub(crate) claims_node: bool,
}

impl Failure {
    /// The error for a client that issued a node-to-node request without peer authentication.
    pub(crate) fn unproven(peer: SocketAddr) -> Self {
        Self {
            refusal: Refusal::Unproven,
            peer: Some(peer),
            port: Some(Port::Plain),
            claims_node: true,
        }
    }
}

/// A TLS session shared with other threads: a handshake worker or the keepalive thread.
#[derive(Clone)]
pub struct SharedSession(Arc<Mutex<Session>>);

impl SharedSession {
    pub fn lock(&self) -> MutexGuard<'_, Session> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(super) enum Layer {
    Plain,
    /// The first bytes will show whether the remote side uses TLS.
    Undecided(Gate),
    Tls(Box<Tls>),
}

pub(super) struct Tls {
    session: SharedSession,
    peer: Option<SocketAddr>,
    port: Option<Port>,
    /// The remote side has sent something, or this side dialed. False for a bare port probe.
    has_begun: bool,
    is_established: bool,
    /// `Some` while a handshake worker has the session. Holds the bytes received in the meantime.
    backlog: Option<Vec<u8>>,
    /// The other side has closed the socket.
    has_hung_up: bool,
    has_reported_end: bool,
    /// The session has its own TLS records to send.
    has_records: bool,
    is_closed: bool,
    /// Invariant: unchanged until all are sent, since the kernel may be reading them.
    records: Vec<u8>,
    records_sent: usize,
    /// The number of plaintext bytes that `records` contains.
    sealed_bytes: usize,
}

impl Tls {
    /// Its memory, once it has encrypted `plain_bytes` for the next send.
    pub(super) fn bytes(&self, plain_bytes: usize) -> usize {
        SESSION_BYTES + self.records.capacity().max(plain_bytes)
    }

    /// The TLS records to send next. If none are pending, encrypts the start of `plain`.
    ///
    /// Precondition: no send is in flight.
    pub(super) fn next_records<'a>(
        &mut self,
        plain: impl Iterator<Item = &'a [u8]>,
        seal_bytes: usize,
        stage: &Stage,
    ) -> &[u8] {
        if self.records.is_empty() && self.backlog.is_none() {
            let mut session = self.session.lock();
            if self.is_established {
                let mut pieces: SmallVec<[&[u8]; 8]> = SmallVec::new();
                for piece in plain {
                    let len = piece.len().min(seal_bytes - self.sealed_bytes);
                    if len == 0 {
                        break;
                    }
                    self.sealed_bytes += len;
                    pieces.push(&piece[..len]);
                }
                if !pieces.is_empty() {
                    // Growing with each record would copy the earlier ones again.
                    let records = self.sealed_bytes.div_ceil(RECORD_BYTES);
                    self.records.reserve(self.sealed_bytes + records * RECORD_OVERHEAD_BYTES);
                    seal_by_record(&mut session, &pieces, &mut self.records);
                } else if matches!(stage, Stage::Draining) {
                    session.close();
                    self.is_closed = true;
                }
            }
            session.take_records(&mut self.records);
            self.has_records = false;
        }
        &self.records[self.records_sent..]
    }

    pub(super) fn unsent_record_bytes(&self) -> usize {
        self.records.len() - self.records_sent
    }

    /// Handles a completed send and returns the number of plaintext bytes that are now fully sent.
    pub(super) fn on_sent(&mut self, sent: usize) -> usize {
        self.records_sent += sent;
        if self.records_sent < self.records.len() {
            return 0;
        }
        self.records_sent = 0;
        self.records.clear();
        if self.records.capacity() > SPARE_BYTES_MAX {
            self.records = Vec::new();
        }
        mem::take(&mut self.sealed_bytes)
    }

    /// Whether there is something to send, even if the owner has no output.
    pub(super) fn has_unsent(&self, stage: &Stage) -> bool {
        let owes_close = matches!(stage, Stage::Draining) && !self.is_closed;
        self.has_records || !self.records.is_empty() || owes_close
    }

    pub(super) fn is_backed_up(&self) -> bool {
        self.backlog.as_ref().is_some_and(|backlog| backlog.len() >= BACKLOG_BYTES_MAX)
    }

    pub(super) fn is_handshaking(&self) -> bool {
        self.has_begun && !self.is_established
    }
}

/// rustls encrypts each record in a buffer of its own. Taking it out before the next one is
/// encrypted keeps that buffer in the CPU cache. The last record may stay in the session.
fn seal_by_record(session: &mut Session, pieces: &[&[u8]], records: &mut Vec<u8>) {
    let (mut record, mut room) = (SmallVec::<[IoSlice<'_>; 8]>::new(), RECORD_BYTES);
    for mut piece in pieces.iter().copied() {
        while piece.len() > room {
            record.push(IoSlice::new(&piece[..room]));
            session.seal(&record);
            session.take_records(records);
            record.clear();
            (piece, room) = (&piece[room..], RECORD_BYTES);
        }
        record.push(IoSlice::new(piece));
        room -= piece.len();
    }
    session.seal(&record);
}

/// The state that all TLS connections of a ring share.
pub(super) struct Handshakes {
    /// If `None`, handshakes run on the ring's own thread.
    handshake_workers: Option<HandshakeWorkers>,
    /// Holds at most one result per step in flight.
    results: (flume::Sender<Stepped>, flume::Receiver<Stepped>),
    steps_in_flight: usize,
    /// Oldest first. An entry stays for [`HANDSHAKE_TIME_MAX`] at most.
    deadlines: VecDeque<(Instant, Connection)>,
    /// Buffer for decrypted bytes that are about to be passed to a role.
    plain: Vec<u8>,
}

impl Handshakes {
    pub(super) fn new() -> Self {
        let (results, deadlines) = (flume::unbounded(), VecDeque::new());
        Self { handshake_workers: None, results, steps_in_flight: 0, deadlines, plain: Vec::new() }
    }

    pub(super) fn are_in_flight(&self) -> bool {
        self.steps_in_flight > 0 || !self.deadlines.is_empty()
    }
}

/// The interface for roles.
impl Ring {
    /// Offloads the TLS handshakes of accepted connections to worker threads.
    pub(crate) fn shake_on(&mut self, handshake_workers: HandshakeWorkers) {
        self.handshakes.handshake_workers = Some(handshake_workers);
    }

    /// Like [`Ring::adopt`], but applies the TLS policy of `gate` to the connection.
    pub(crate) fn adopt_through(&mut self, socket: socket2::Socket, gate: Gate) -> Connection {
        let connection = self.adopt(socket);
        match gate.takes_plain {
            true => self.endpoint(connection.index).layer = Layer::Undecided(gate),
            false => self.begin_tls(connection, Some(gate.port), Session::accepting(gate)),
        }
        connection
    }

    /// Like [`Ring::adopt`], for a connection that has completed its handshake elsewhere.
    pub(crate) fn adopt_established(
        &mut self,
        socket: socket2::Socket,
        tls: Option<Session>,
    ) -> Connection {
        let connection = self.adopt(socket);
        if let Some(session) = tls {
            self.begin_tls(connection, None, session);
            self.tls(connection).into_iter().for_each(|tls| tls.is_established = true);
        }
        connection
    }

    /// Starts TLS as the client side.
    ///
    /// Precondition: no pass has run since [`Ring::connect`] or [`Ring::adopt`].
    pub fn secure(&mut self, connection: Connection, session: Session) {
        self.begin_tls(connection, None, session);
    }

    /// Whether the connection's output is held until a TLS handshake completes.
    pub(crate) fn awaits_handshake(&mut self, connection: Connection) -> bool {
        self.tls(connection).is_some_and(|tls| !tls.is_established)
    }

    /// The connection's TLS session, once its handshake is complete.
    pub fn session(&mut self, connection: Connection) -> Option<SharedSession> {
        self.tls(connection).filter(|tls| tls.is_established).map(|tls| tls.session.clone())
    }
}

/// The interface for drivers.
impl Ring {
    fn tls(&mut self, connection: Connection) -> Option<&mut Tls> {
        match &mut self.live(connection)?.layer {
            Layer::Tls(tls) => Some(tls),
            Layer::Plain | Layer::Undecided(_) => None,
        }
    }

    fn begin_tls(&mut self, connection: Connection, port: Option<Port>, session: Session) {
        let Some(endpoint) = self.live(connection) else { return };
        let dialled = endpoint.address.as_deref().cloned();
        let peer = dialled.or_else(|| endpoint.socket.as_ref()?.peer_addr().ok());
        endpoint.layer = Layer::Tls(Box::new(Tls {
            session: SharedSession(Arc::new(Mutex::new(session))),
            peer: peer.and_then(|peer| peer.as_socket()),
            port,
            has_begun: port.is_none(),
            is_established: false,
            backlog: None,
            has_hung_up: false,
            has_reported_end: false,
            has_records: false,
            is_closed: false,
            records: Vec::new(),
            records_sent: 0,
            sealed_bytes: 0,
        }));
        self.handshakes.deadlines.push_back((Instant::now() + HANDSHAKE_TIME_MAX, connection));
    }

    /// Handles input on a connection that uses, or may use, TLS.
    pub(super) fn on_layer_received(
        &mut self,
        connection: Connection,
        bytes: &[u8],
        handle: &mut dyn FnMut(&mut Self, Event<'_>),
    ) {
        let layer = &mut self.endpoint(connection.index).layer;
        if let Layer::Undecided(gate) = layer {
            if !is_hello(bytes) {
                *layer = Layer::Plain;
                return handle(self, Event::Received { connection, bytes });
            }
            let gate = gate.clone();
            self.begin_tls(connection, Some(gate.port), Session::accepting(gate));
        }
        let Self { slots, handshakes, bell, .. } = self;
        let endpoint = slots[connection.index()].endpoint.as_mut();
        let Some(Layer::Tls(tls)) = endpoint.map(|endpoint| &mut endpoint.layer) else { return };
        tls.has_begun = true;
        if let Some(backlog) = &mut tls.backlog {
            backlog.extend_from_slice(bytes);
            return self.mark_dirty(connection.index);
        }
        if !tls.is_established
            && let Some((handshake_workers, port)) =
                handshakes.handshake_workers.as_ref().zip(tls.port)
        {
            let (session, bytes) = (tls.session.clone(), bytes.to_vec());
            let (results, bell) = (handshakes.results.0.clone(), bell.clone());
            if !handshake_workers
                .try_queue(port, Step { connection, session, bytes, results, bell })
            {
                return self.refuse(connection, Refusal::Crowded);
            }
            tls.backlog = Some(Vec::new());
            handshakes.steps_in_flight += 1;
            return;
        }
        let mut plain = mem::take(&mut handshakes.plain);
        let received = tls.session.lock().receive(bytes, &mut plain);
        match received {
            Ok(()) => self.on_decrypted(connection, &plain, handle),
            Err(refusal) => self.refuse(connection, refusal),
        }
        plain.clear();
        self.handshakes.plain = plain;
    }

    fn on_decrypted(
        &mut self,
        connection: Connection,
        bytes: &[u8],
        handle: &mut dyn FnMut(&mut Self, Event<'_>),
    ) {
        let Some(tls) = self.tls(connection) else { return };
        let session = tls.session.lock();
        let was_established = mem::replace(&mut tls.is_established, session.is_established());
        tls.has_records = session.has_records();
        let has_ended = session.has_ended();
        drop(session);
        if tls.has_records || !was_established {
            self.mark_dirty(connection.index);
        }
        if !bytes.is_empty() && self.is_open(connection) {
            handle(self, Event::Received { connection, bytes });
        }
        if has_ended {
            self.on_ended(connection, handle);
        }
    }

    fn is_open(&mut self, connection: Connection) -> bool {
        self.live(connection).is_some_and(|endpoint| matches!(endpoint.stage, Stage::Open))
    }

    /// Reports EOF exactly once, after all data that the peer sent.
    pub(super) fn on_ended(
        &mut self,
        connection: Connection,
        handle: &mut dyn FnMut(&mut Self, Event<'_>),
    ) {
        if let Some(tls) = self.tls(connection) {
            tls.has_hung_up = true;
            if tls.backlog.is_some() || mem::replace(&mut tls.has_reported_end, true) {
                return;
            }
            if tls.is_handshaking() {
                return self.refuse(connection, Refusal::Closed);
            }
        }
        if self.is_open(connection) {
            self.endpoint(connection.index).has_ended = true;
            handle(self, Event::Ended { connection });
        }
    }

    /// Resumes handshakes whose steps have finished, and closes those that have timed out.
    pub(super) fn poll_handshakes(&mut self, handle: &mut dyn FnMut(&mut Self, Event<'_>)) {
        while let Ok(Stepped { connection, plain }) = self.handshakes.results.1.try_recv() {
            self.handshakes.steps_in_flight -= 1;
            let Some(tls) = self.tls(connection) else { continue };
            let (backlog, has_hung_up) = (tls.backlog.take().unwrap_or_default(), tls.has_hung_up);
            match plain {
                Ok(plain) => self.on_decrypted(connection, &plain, handle),
                Err(refusal) => self.refuse(connection, refusal),
            }
            if !backlog.is_empty() && self.is_open(connection) {
                self.on_layer_received(connection, &backlog, handle);
            }
            if has_hung_up {
                self.on_ended(connection, handle);
            }
        }
        while let Some(&(deadline, connection)) = self.handshakes.deadlines.front() {
            if self.tls(connection).is_some_and(|tls| !tls.is_established) {
                if Instant::now() < deadline {
                    break;
                }
                self.refuse(connection, Refusal::Late);
            }
            self.handshakes.deadlines.pop_front();
        }
    }

    /// Sends a TLS alert with the reason, then closes the connection.
    pub(super) fn refuse(&mut self, connection: Connection, refusal: Refusal) {
        let Some(endpoint) = self.live(connection) else { return };
        let (Layer::Tls(tls), Some(socket)) = (&endpoint.layer, &endpoint.socket) else { return };
        let mut failure = Failure { refusal, peer: tls.peer, port: tls.port, claims_node: false };
        if tls.backlog.is_none() {
            let (mut session, mut alert) = (tls.session.lock(), Vec::new());
            failure.claims_node = session.claims_node();
            session.take_records(&mut alert);
            if !alert.is_empty() && tls.records.is_empty() {
                // Best effort: the connection closes whether or not the alert arrives.
                let _ = send_at_once(socket, &alert);
            }
        }
        self.close_for(connection.index, io::Error::other(failure));
    }
}
