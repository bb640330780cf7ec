//! The I/O reactor of one core: all of its sockets, driven by io_uring or epoll.
//!
//! A ring owns its sockets and their receive buffers, and treats all data as opaque bytes. A single
//! task on its core drives it:
//!
//! ```text
//! loop {
//!     ring.pass(|ring, event| ...)   sends queued output, dispatches events
//!     read the mailboxes, append replies, flush
//!     nothing happened? ring.wait(until the next tick)
//! }
//! ```
//!
//! ```text
//! Ring        the roles' interface: connection handles, output buffers, requests (pause, close)
//!   Endpoint  one connection: its state and its output queue
//! Driver      performs the requests and reports events: `uring` or `epoll`
//! ```
//!
//! A driver looks only at connections that the ring has marked dirty. With both drivers, all input
//! goes through `Ring::on_received` and all output through `Endpoint::next_send`. TLS hooks in
//! at these two points (`layer`). An owner can receive large items into its own buffers (`direct`).
//! Many connections can share one socket (`channels`).
//!
//! Invariants:
//! - A slot is reused only after the kernel has completed its last operation on it. So the kernel
//!   never reports events for, or reads from, a connection that no longer exists.
//! - Every connection ends with exactly one [`Event::Closed`] (or [`Event::ConnectFailed`] if it
//!   never connected), even if its owner closed it. Its handle is invalid from then on. No other
//!   events follow a [`Ring::close`].
//! - Operations on an invalid handle do nothing.
//! - A connection's owner must bound its queued output using [`Ring::queued_bytes`]. Everything
//!   else here is bounded by the number of sockets.

mod bell;
pub(crate) mod channels;
pub(crate) mod descriptors;
mod direct;
mod endpoint;
mod epoll;
mod handshake_workers;
mod interface;
mod layer;
mod lent;
mod meter;
mod owned;
#[cfg(test)]
mod tests;
mod uring;

use std::borrow::{Borrow, Cow};
use std::io;
use std::mem;
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::time::Duration;

use socket2::Socket;

pub(crate) use self::lent::LentSocket;
pub(crate) use bell::Doorbell;
pub(crate) use direct::AHEAD_BYTES_MAX;
pub(crate) use handshake_workers::HandshakeWorkers;
pub(crate) use interface::probe;
pub use interface::{Interface, Io, NoUring};
pub(crate) use layer::{Failure, SharedSession};
pub use owned::{BufferShape, OwnedRing};

use crate::base::shared_bytes::SharedBytes;
use crate::net::socket;
use crate::raft::types::Payload;
use crate::sys::{has_hung_up, tcp_send_idle_ms};
use crate::tls::Refusal;
use direct::Direct;
use endpoint::{Endpoint, FinalEvent, Flow, Stage};
use layer::{Handshakes, Layer};
use meter::Meter;

/// The maximum number and size of buffers kept for reuse: at most 32 MiB per core.
const SPARES_MAX: usize = 1024;
const SPARE_BYTES_MAX: usize = 32 * 1024;

/// How long a listener backs off when the process is out of file descriptors or memory. Pending
/// connections are accepted afterwards.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);

/// A handle to a connection. It never refers to a later connection, even one that reuses the slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Connection {
    index: u32,
    /// Invariant: below [`GENERATIONS`], unless the handle refers to no connection.
    generation: u32,
}

/// How many times a slot can be used. No connection has this or a higher generation.
const GENERATIONS: u32 = u32::MAX;

impl Connection {
    /// A handle that refers to no connection.
    pub const NONE: Self = Self { index: u32::MAX, generation: u32::MAX };

    /// Converts the handle to an integer, for code that should not depend on the ring.
    pub fn to_bits(self) -> u64 {
        u64::from(self.generation) << 32 | u64::from(self.index)
    }

    /// Reverses [`Connection::to_bits`].
    pub(crate) fn from_bits(bits: u64) -> Self {
        Self { index: bits as u32, generation: (bits >> 32) as u32 }
    }

    /// The slot index. Indexes are small and dense, and are reused after [`Event::Closed`].
    pub fn index(self) -> usize {
        self.index as usize
    }
}

/// A listening socket of a ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Listener(u32);

/// An event on a ring.
#[derive(Debug)]
pub enum Event<'a> {
    /// A new connection. Pass its socket to [`Ring::adopt`] on this or another core's ring.
    Accepted {
        listener: Listener,
        socket: Socket,
        /// [`socket::UNIX_ADDRESS`] for a Unix socket.
        peer: SocketAddr,
    },
    Connected {
        connection: Connection,
    },
    /// The connection could not be opened. Its handle is now invalid.
    ConnectFailed {
        connection: Connection,
        error: io::Error,
    },
    /// The bytes borrow the ring's buffer and are valid only until the handler returns.
    Received {
        connection: Connection,
        bytes: &'a [u8],
    },
    /// The peer has closed its side, but may still read. The connection stays until its owner calls
    /// [`Ring::close`] or [`Ring::close_after_flush`], or until a send fails.
    Ended {
        connection: Connection,
    },
    /// All queued output has been written to the socket.
    Drained {
        connection: Connection,
    },
    /// The connection is closed, and its handle is now invalid.
    Closed {
        connection: Connection,
        reason: CloseReason,
    },
}

/// Why a connection was closed.
#[derive(Debug)]
pub enum CloseReason {
    /// Its owner closed it.
    Local,
    /// A send or receive failed because the peer or the network is down, or TLS closed the
    /// connection with a [`Failure`].
    Failed(io::Error),
}

/// Why a ring could not be created.
#[derive(Debug, thiserror::Error)]
pub enum RingError {
    #[error("cannot set up an io_uring (Linux 6.1 or newer is needed): {0}")]
    Setup(#[source] io::Error),
    #[error("cannot register the receive buffers of an io_uring: {0}")]
    Buffers(#[source] io::Error),
    #[error("cannot create an eventfd or a timerfd: {0}")]
    EventFile(#[source] io::Error),
    #[error("cannot set up epoll: {0}")]
    Epoll(#[source] io::Error),
    #[error(transparent)]
    NoUring(#[from] NoUring),
}

struct Slot {
    generation: u32,
    endpoint: Option<Endpoint>,
}

struct ListeningSocket {
    socket: Socket,
    /// The driver must finish its operations on this socket and then drop it.
    is_stopping: bool,
}

/// All sockets of one core, as its roles see them. [`Ring::new`] returns it with its driver, as an
/// [`OwnedRing`] that derefs to it.
///
/// Architecture invariant: the last field makes this type unsized, which rules out `mem::swap`.
/// Swapping would be unsound, because the kernel reads connection buffers while the driver lends
/// the ring to the event handler.
pub struct Ring<Tail: ?Sized = [()]> {
    slots: Vec<Slot>,
    /// The free slots of sockets, and of channels. A driver may look at a slot after its reuse, and
    /// must not find a channel there.
    free: [Vec<u32>; 2],
    listeners: Vec<Option<ListeningSocket>>,
    /// The driver must examine the listeners.
    listeners_changed: bool,
    /// Connections that the driver must look at, because they may have new output or a new request
    /// from their owner.
    dirty: Vec<u32>,
    /// The same for the multiplexer.
    dirty_channels: Vec<Connection>,
    /// Connections that may be ready to be released.
    finished: Vec<u32>,
    spares: Vec<Vec<u8>>,
    meter: Meter,
    direct: Direct,
    bell: Doorbell,
    handshakes: Handshakes,
    _tail: Tail,
}

impl Ring<[(); 0]> {
    fn with_bell(bell: Doorbell) -> Self {
        Self {
            slots: Vec::new(),
            free: Default::default(),
            listeners: Vec::new(),
            listeners_changed: false,
            dirty: Vec::new(),
            dirty_channels: Vec::new(),
            finished: Vec::new(),
            spares: Vec::new(),
            meter: Meter::default(),
            direct: Direct::default(),
            bell,
            handshakes: Handshakes::new(),
            _tail: [],
        }
    }
}

/// The interface for roles.
impl Ring {
    /// Accepts connections on a listening socket until [`Ring::stop_listening`].
    pub(crate) fn listen(&mut self, socket: Socket) -> Listener {
        let listener = Listener(self.listeners.len() as u32);
        self.listeners.push(Some(ListeningSocket { socket, is_stopping: false }));
        self.listeners_changed = true;
        listener
    }

    /// Stops accepting connections. Existing connections stay open.
    pub(crate) fn stop_listening(&mut self, listener: Listener) {
        if let Some(listening) = &mut self.listeners[listener.0 as usize] {
            listening.is_stopping = true;
            self.listeners_changed = true;
        }
    }

    /// Takes ownership of a connected socket and starts receiving from it.
    pub(crate) fn adopt(&mut self, socket: Socket) -> Connection {
        self.insert(Endpoint::open(socket))
    }

    /// Connects to `address`. [`Event::Connected`] or [`Event::ConnectFailed`] follows. Output can
    /// be appended at once, and is sent when connected.
    pub fn connect(&mut self, address: SocketAddr) -> Connection {
        self.connect_with(socket::peer_socket(address), address)
    }

    /// Like [`Ring::connect`], but with a small segment size, for a path that drops large packets.
    pub(crate) fn connect_in_small_packets(&mut self, address: SocketAddr) -> Connection {
        self.connect_with(socket::peer_socket_of_small_packets(address), address)
    }

    fn connect_with(&mut self, socket: io::Result<Socket>, address: SocketAddr) -> Connection {
        match socket {
            Ok(socket) => self.insert(Endpoint::connecting(socket, address)),
            Err(error) => {
                let connection = self.insert(Endpoint::failed(error));
                self.finished.push(connection.index);
                connection
            }
        }
    }

    /// The buffer to which output is appended; call [`Ring::flush`] after that. `None` if the
    /// connection is closing or gone.
    pub fn output(&mut self, connection: Connection) -> Option<&mut Vec<u8>> {
        let slot = self.slots.get_mut(connection.index())?;
        if slot.generation != connection.generation {
            return None;
        }
        let endpoint = slot.endpoint.as_mut().filter(|endpoint| endpoint.takes_output())?;
        if endpoint.output.capacity() == 0 {
            endpoint.output = self.spares.pop().unwrap_or_default();
        }
        Some(&mut endpoint.output)
    }

    /// Schedules the appended output to be sent as one piece in the next pass.
    pub fn flush(&mut self, connection: Connection) {
        if let Some((endpoint, meter)) = self.live_with_meter(connection) {
            endpoint.recount(meter);
            self.mark_dirty(connection.index);
        }
    }

    /// Appends to the output, and flushes it.
    #[inline]
    pub(crate) fn send_copy(&mut self, connection: Connection, bytes: &[u8]) {
        if let Some(output) = self.output(connection) {
            output.extend_from_slice(bytes);
            self.flush(connection);
        }
    }

    /// Like [`Ring::send_copy`], but never doubles a large buffer. Unused capacity is not resident,
    /// so it looks like free memory, and filling it looks like no growth.
    #[inline]
    pub(crate) fn send_compact(&mut self, connection: Connection, bytes: &[u8]) {
        let Some(output) = self.output(connection) else { return };
        match bytes.len() <= output.capacity() - output.len() {
            true => output.extend_from_slice(bytes),
            false => self.endpoint(connection.index).append_beyond_capacity(bytes),
        }
        self.flush(connection);
    }

    /// Queues a header and payloads after the appended output, without copying large ones. Each
    /// payload is zero-padded to the payload alignment.
    pub(crate) fn send_frame(
        &mut self,
        connection: Connection,
        header: Vec<u8>,
        payloads: impl IntoIterator<Item = Payload>,
    ) {
        self.send_frame_from(connection, header.into(), payloads);
    }

    /// Like [`Ring::send_frame`], for parts that may be borrowed.
    pub(super) fn send_frame_from(
        &mut self,
        connection: Connection,
        header: Cow<'_, [u8]>,
        payloads: impl IntoIterator<Item: Borrow<Payload>>,
    ) {
        if self.output(connection).is_some() {
            self.endpoint(connection.index).push_frame(header, payloads);
            self.mark_dirty(connection.index);
        }
    }

    /// Queues shared bytes after the appended output, without copying them.
    pub(crate) fn send_shared(&mut self, connection: Connection, bytes: SharedBytes) {
        if let Some((endpoint, meter)) = self.live_with_meter(connection)
            && endpoint.takes_output()
        {
            endpoint.push_shared(bytes, meter);
            self.mark_dirty(connection.index);
        }
    }

    /// Whether the peer has hung up, even if the corresponding event has not been delivered yet.
    pub(crate) fn has_hung_up(&mut self, connection: Connection) -> bool {
        let endpoint = self.live(connection);
        endpoint.is_none_or(|it| it.socket.as_ref().is_some_and(|it| has_hung_up(it.as_fd())))
    }

    /// Makes a reset by the peer end a connection's input, like a close, instead of closing the
    /// connection. What has arrived is still delivered, and output is discarded. If
    /// [`Event::Ended`] has preceded the reset, it is repeated.
    pub(crate) fn outlive_reset(&mut self, connection: Connection) {
        self.live(connection).into_iter().for_each(|it| it.outlives_reset = true);
    }

    pub(crate) fn is_reset(&self, connection: Connection) -> bool {
        self.get(connection).is_some_and(|it| it.is_reset)
    }

    /// False once the connection has been closed, even before that is reported.
    pub(crate) fn is_live(&mut self, connection: Connection) -> bool {
        self.live(connection).is_some()
    }

    /// Bytes of output not yet written to the socket. A closing connection has none.
    pub(crate) fn queued_bytes(&self, connection: Connection) -> usize {
        self.get(connection).map_or(0, Endpoint::queued_bytes)
    }

    /// Bytes of output written to the socket so far, before encryption.
    pub(crate) fn sent_bytes(&self, connection: Connection) -> u64 {
        self.get(connection).map_or(0, |endpoint| endpoint.sent_bytes)
    }

    /// The time since TCP last transmitted any output. A large socket buffer can take seconds to
    /// drain far enough for [`Ring::sent_bytes`] to change.
    pub(crate) fn send_idle_ms(&self, connection: Connection) -> Option<u64> {
        tcp_send_idle_ms(self.get(connection)?.socket.as_ref()?.as_fd())
    }

    /// Whether the ring has left input in the socket. Input that has arrived since the ring last
    /// emptied the socket does not count, so this is false now and then even under constant load.
    pub(crate) fn has_unread(&self, connection: Connection) -> bool {
        let behind = self.get(connection).filter(|endpoint| endpoint.is_behind);
        behind.and_then(|endpoint| endpoint.socket.as_ref()).is_some_and(|socket| {
            let flags = libc::MSG_PEEK | libc::MSG_DONTWAIT;
            matches!(socket.recv_with_flags(&mut [mem::MaybeUninit::uninit()], flags), Ok(1))
        })
    }

    pub(crate) fn socket(&self, connection: Connection) -> Option<&Socket> {
        self.get(connection)?.socket.as_ref()
    }

    /// Like [`Ring::live`], for reading.
    #[inline]
    fn get(&self, connection: Connection) -> Option<&Endpoint> {
        let slot = self.slots.get(connection.index())?;
        slot.endpoint
            .as_ref()
            .filter(|it| slot.generation == connection.generation && !it.is_closing())
    }

    /// Stops receiving, so that the peer's sends back up. Bytes that the kernel has already
    /// received may still be delivered.
    pub fn pause(&mut self, connection: Connection) {
        self.set_flow(connection, Flow::Paused);
    }

    /// Resumes receiving.
    pub fn resume(&mut self, connection: Connection) {
        self.set_flow(connection, Flow::Open);
    }

    fn set_flow(&mut self, connection: Connection, flow: Flow) {
        if let Some(endpoint) = self.live(connection) {
            endpoint.flow = flow;
            endpoint.is_behind = true;
            self.mark_dirty(connection.index);
        }
    }

    /// Closes the connection immediately. Unsent output is dropped, and a send in flight is
    /// aborted.
    pub fn close(&mut self, connection: Connection) {
        if self.live(connection).is_some() {
            self.begin_close(connection.index, FinalEvent::Closed(CloseReason::Local));
        }
    }

    /// Stops receiving, sends the queued output, then closes. A connection that is still connecting
    /// is closed at once.
    pub(crate) fn close_after_flush(&mut self, connection: Connection) {
        let Some(endpoint) = self.live(connection) else { return };
        match endpoint.stage {
            Stage::Connecting => self.close(connection),
            Stage::Open => {
                endpoint.stage = Stage::Draining;
                self.mark_dirty(connection.index);
            }
            Stage::Draining | Stage::Closing(_) => {}
        }
    }

    /// Duplicates a connection's socket, for another thread to send on while the ring's owner does
    /// not. The connection stays open until both copies are closed.
    pub(crate) fn lend(&mut self, connection: Connection) -> Option<Socket> {
        self.live(connection)?.socket.as_ref()?.try_clone().ok()
    }

    /// The bell that wakes this ring's owner from any thread.
    pub(crate) fn doorbell(&self) -> Doorbell {
        self.bell.clone()
    }
}

/// The interface for drivers.
impl Ring {
    /// The endpoint for a handle, or `None` if the handle is invalid or the connection is closing.
    fn live(&mut self, connection: Connection) -> Option<&mut Endpoint> {
        let slot = self.slots.get_mut(connection.index())?;
        if slot.generation != connection.generation {
            return None;
        }
        slot.endpoint.as_mut().filter(|endpoint| !endpoint.is_closing())
    }

    /// Precondition: the slot is occupied, which is always true while it has an operation in
    /// flight.
    fn endpoint(&mut self, index: u32) -> &mut Endpoint {
        self.slots[index as usize].endpoint.as_mut().expect("invariant: the slot is taken")
    }

    /// The handle for an occupied slot.
    fn connection(&self, index: u32) -> Connection {
        Connection { index, generation: self.slots[index as usize].generation }
    }

    fn insert(&mut self, endpoint: Endpoint) -> Connection {
        let index = self.free[usize::from(endpoint.is_channel)].pop().unwrap_or_else(|| {
            self.slots.push(Slot { generation: 0, endpoint: None });
            (self.slots.len() - 1) as u32
        });
        self.slots[index as usize].endpoint = Some(endpoint);
        self.mark_dirty(index);
        self.connection(index)
    }

    /// Adds a connection to the dirty list. Its slot may be reused before the driver gets to it.
    /// That is harmless, because the driver acts only on the slot's current state.
    fn mark_dirty(&mut self, index: u32) {
        let endpoint = self.endpoint(index);
        if !endpoint.dirty {
            endpoint.dirty = true;
            match endpoint.is_channel {
                false => self.dirty.push(index),
                true => self.dirty_channels.push(self.connection(index)),
            }
        }
    }

    /// Handles a successful connect.
    fn on_connected(&mut self, index: u32, handle: &mut impl FnMut(&mut Self, Event<'_>)) {
        let endpoint = self.endpoint(index);
        if !endpoint.is_closing() {
            endpoint.stage = Stage::Open;
            self.mark_dirty(index);
            let connection = self.connection(index);
            handle(self, Event::Connected { connection });
        }
    }

    /// Dispatches bytes that a driver received on an open connection. `is_full` says that they
    /// filled its buffer.
    fn on_received(
        &mut self,
        index: u32,
        bytes: &[u8],
        is_full: bool,
        handle: &mut impl FnMut(&mut Self, Event<'_>),
    ) {
        let connection = self.connection(index);
        let endpoint = self.endpoint(index);
        endpoint.is_behind = is_full || endpoint.flow == Flow::Paused;
        match endpoint.layer {
            Layer::Plain if is_full => self.on_full_buffer(connection, bytes, handle),
            Layer::Plain => handle(self, Event::Received { connection, bytes }),
            _ => self.on_layer_received(connection, bytes, handle),
        }
    }

    /// Handles a completed send of `sent` bytes. `sent` is 0 if the send has to be retried.
    fn on_sent(&mut self, index: u32, sent: usize, handle: &mut impl FnMut(&mut Self, Event<'_>)) {
        let Self { slots, spares, meter, .. } = self;
        let endpoint = &mut slots[index as usize].endpoint;
        let endpoint = endpoint.as_mut().expect("invariant: the slot is taken");
        endpoint.on_sent(sent, meter, |buffer| keep_spare(spares, buffer));
        if endpoint.is_closing() {
            return;
        }
        if endpoint.has_unsent() {
            self.mark_dirty(index);
        } else if matches!(endpoint.stage, Stage::Draining) {
            self.begin_close(index, FinalEvent::Closed(CloseReason::Local));
        } else {
            let connection = self.connection(index);
            handle(self, Event::Drained { connection });
        }
    }

    /// Handles the error of a send.
    #[cold]
    fn fail_send(
        &mut self,
        index: u32,
        error: io::Error,
        handle: &mut impl FnMut(&mut Self, Event<'_>),
    ) {
        let (connection, endpoint) = (self.connection(index), self.endpoint(index));
        if !endpoint.survives(&error) {
            return self.fail(index, error);
        }
        let ends_again = !mem::replace(&mut endpoint.is_reset, true) && endpoint.has_ended;
        let discarded = endpoint.sendable_bytes();
        self.on_sent(index, discarded, handle);
        if ends_again && self.endpoint(index).is_open() {
            handle(self, Event::Ended { connection });
        }
    }

    /// Handles a socket error.
    fn fail(&mut self, index: u32, error: io::Error) {
        match self.endpoint(index) {
            // The socket reports a reset once, and then the end of its input.
            endpoint if endpoint.survives(&error) => endpoint.is_reset = true,
            Endpoint { layer: Layer::Tls(tls), stage: Stage::Open, .. } if tls.is_handshaking() => {
                self.refuse(self.connection(index), Refusal::Io(error));
            }
            _ => self.close_for(index, error),
        }
    }

    /// Closes a connection after an error, unless it is closing already.
    fn close_for(&mut self, index: u32, error: io::Error) {
        let final_event = match self.endpoint(index).stage {
            Stage::Closing(_) => return,
            Stage::Connecting => FinalEvent::ConnectFailed(error),
            Stage::Open | Stage::Draining => FinalEvent::Closed(CloseReason::Failed(error)),
        };
        self.begin_close(index, final_event);
    }

    /// Precondition: the connection is not closing yet.
    fn begin_close(&mut self, index: u32, final_event: FinalEvent) {
        let endpoint = self.slots[index as usize].endpoint.as_mut();
        let endpoint = endpoint.expect("invariant: the slot is taken");
        endpoint.stage = Stage::Closing(final_event);
        endpoint.stop_metering(&mut self.meter);
        endpoint.drop_waiting();
        self.mark_dirty(index);
        self.finished.push(index);
    }

    /// Frees the closing connections that have no operation in flight. A slot may be listed twice
    /// and reused in between. That is harmless, because only its current state is checked.
    ///
    /// Connections that the handler adds are left for the next pass. Otherwise, a handler that
    /// retries a connect that fails immediately would loop forever.
    fn release_finished(&mut self, handle: &mut impl FnMut(&mut Self, Event<'_>)) {
        let mut finished = mem::take(&mut self.finished);
        for index in finished.drain(..) {
            let connection = self.connection(index);
            let slot = &mut self.slots[index as usize];
            let ready =
                |endpoint: &mut Endpoint| endpoint.is_closing() && endpoint.uring.in_flight == 0;
            let Some(mut endpoint) = slot.endpoint.take_if(ready) else { continue };
            slot.generation += 1;
            // A slot that has reached the last generation is never reused.
            if slot.generation < GENERATIONS {
                self.free[usize::from(endpoint.is_channel)].push(index);
            }
            endpoint.drop_unsent(|buffer| keep_spare(&mut self.spares, buffer));
            let Stage::Closing(final_event) = endpoint.stage else { continue };
            // Close the socket before the event, so that the descriptor is already free when the
            // handler runs.
            drop(endpoint.socket);
            let event = match final_event {
                FinalEvent::Closed(reason) => Event::Closed { connection, reason },
                FinalEvent::ConnectFailed(error) => Event::ConnectFailed { connection, error },
            };
            handle(self, event);
        }
        finished.append(&mut self.finished);
        self.finished = finished;
    }
}

fn keep_spare(spares: &mut Vec<Vec<u8>>, mut buffer: Vec<u8>) {
    let capacity = buffer.capacity();
    if spares.len() < SPARES_MAX && (1..=SPARE_BYTES_MAX).contains(&capacity) {
        buffer.clear();
        spares.push(buffer);
    }
}
