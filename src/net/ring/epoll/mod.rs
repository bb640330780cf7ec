//! The fallback driver, which works on any Linux: epoll, with one system call per receive and send.
//!
//! Sockets are registered once, edge-triggered, so requests need no `epoll_ctl`. The state that
//! epoll reports ([`Readiness`]) is cached until a call returns `EAGAIN`. Each connection gets a
//! limited number of calls per pass, and any remaining I/O continues in the next pass.

mod calls;

use std::io;
use std::mem;
use std::os::fd::{AsRawFd, OwnedFd};
use std::time::{Duration, Instant};

use socket2::{SockAddr, Socket};

use super::bell::Doorbell;
use super::endpoint::{Endpoint, FinalEvent, Stage};
use super::{
    ACCEPT_BACKOFF, BufferShape, CloseReason, Connection, Event, GENERATIONS, Listener, Ring,
    descriptors,
};
use crate::net::socket::address_of;

/// Maximum receives per connection and pass.
const RECEIVES_PER_PASS: usize = 4;

/// Maximum accepts per listener and pass.
const ACCEPTS_PER_PASS: usize = 256;

/// Size of the receive buffer, as a multiple of the buffer size in [`BufferShape`]. Large input
/// needs fewer calls, and small input still touches only the first cache lines.
const BUFFER_FACTOR: usize = 4;

/// The doorbell's token in epoll events. Like a listener's, it has a generation that no connection
/// uses.
const BELL: Connection = Connection::NONE;

const OUT: u32 = libc::EPOLLOUT as u32;

/// The epoll events registered for listeners and the doorbell.
const EDGES_IN: u32 = (libc::EPOLLIN | libc::EPOLLET) as u32;

/// The epoll events registered for connections.
const EDGES: u32 = OUT | EDGES_IN | (libc::EPOLLRDHUP | libc::EPOLLPRI) as u32;

/// After any of these events, a short read does not imply that the socket is drained: EOF, an
/// error, or bytes after urgent data may have arrived together with the earlier bytes.
const TO_THE_END: u32 =
    (libc::EPOLLRDHUP | libc::EPOLLHUP | libc::EPOLLERR | libc::EPOLLPRI) as u32;

/// A connection's readiness, as last reported by epoll.
#[derive(Debug, Default)]
pub(super) struct Readiness {
    is_watched: bool,
    /// There may be something to receive.
    is_readable: bool,
    /// Keep `is_readable` set even after a short read.
    is_read_to_the_end: bool,
    /// The peer has closed its side.
    has_ended: bool,
    /// The connection is in the `readable` list.
    is_listed: bool,
    /// There may be room to send.
    is_writable: bool,
}

/// A listener's readiness, as last reported by epoll.
#[derive(Clone, Copy, Debug, Default)]
struct Accepting {
    is_watched: bool,
    /// There may be a connection to accept.
    is_ready: bool,
    backoff_until: Option<Instant>,
}

impl Accepting {
    /// The time until the listener should accept again, or `None` if no connection is pending.
    fn rest(&self) -> Option<Duration> {
        let rest = self
            .backoff_until
            .map_or(Duration::ZERO, |until| until.saturating_duration_since(Instant::now()));
        self.is_ready.then_some(rest)
    }
}

pub(super) struct Epoll {
    file: OwnedFd,
    events: Vec<libc::epoll_event>,
    buffer: Box<[u8]>,
    /// Connections to receive from.
    readable: Vec<u32>,
    /// Indexed by listener.
    accepting: Vec<Accepting>,
    /// The kernel has `epoll_pwait2`, which supports sub-millisecond timeouts.
    has_pwait2: bool,
}

impl Epoll {
    pub(super) fn new(shape: BufferShape, bell: &Doorbell) -> io::Result<Self> {
        let file = calls::create()?;
        bell.files().into_iter().try_for_each(|fd| calls::watch(&file, fd, EDGES_IN, BELL))?;
        Ok(Self {
            file,
            events: Vec::new(),
            buffer: vec![0; shape.bytes as usize * BUFFER_FACTOR].into(),
            readable: Vec::new(),
            accepting: Vec::new(),
            has_pwait2: true,
        })
    }

    /// Sends the queued output and dispatches all events.
    pub(super) fn pass(
        &mut self,
        ring: &mut Ring,
        handle: &mut impl FnMut(&mut Ring, Event<'_>),
    ) -> io::Result<()> {
        if mem::take(&mut ring.listeners_changed) {
            self.follow_listeners(ring)?;
        }
        self.follow(ring, handle);
        // The preceding wait may already have fetched events.
        if self.events.is_empty() {
            self.look(Duration::ZERO)?;
        }
        let mut events = mem::take(&mut self.events);
        for libc::epoll_event { events, u64: data } in events.drain(..) {
            self.on_ready(ring, Connection::from_bits(data), events, handle);
        }
        self.events = events;
        self.receive_all(ring, handle);
        self.accept_all(ring, handle);
        Ok(())
    }

    /// Blocks until there is work for a pass.
    pub(super) fn wait(&mut self, ring: &mut Ring, timeout: Duration) -> io::Result<()> {
        let is_idle = ring.dirty.is_empty()
            && ring.finished.is_empty()
            && !ring.listeners_changed
            && self.readable.is_empty()
            && self.events.is_empty();
        if !is_idle || ring.bell.try_wait().is_err() {
            return Ok(());
        }
        let rests = self.accepting.iter().filter_map(Accepting::rest);
        let looked = self.look(rests.fold(timeout, Duration::min));
        ring.bell.wake();
        looked
    }

    /// Fetches new events, waiting at most `timeout`.
    fn look(&mut self, timeout: Duration) -> io::Result<()> {
        let is_brief = !timeout.subsec_nanos().is_multiple_of(1_000_000);
        if is_brief && self.has_pwait2 {
            match calls::wait_precisely(&self.file, &mut self.events, timeout) {
                // The call requires Linux 5.11, and an older seccomp filter may reject it.
                Err(error) if matches!(error.raw_os_error(), Some(libc::ENOSYS | libc::EPERM)) => {
                    self.has_pwait2 = false;
                }
                looked => return looked,
            }
        }
        calls::wait(&self.file, &mut self.events, timeout)
    }

    fn follow_listeners(&mut self, ring: &mut Ring) -> io::Result<()> {
        self.accepting.resize(ring.listeners.len(), Accepting::default());
        for (index, listener) in ring.listeners.iter_mut().enumerate() {
            let Some(listening) = listener else { continue };
            let accepting = &mut self.accepting[index];
            if listening.is_stopping {
                // Closing a socket removes it from epoll.
                *listener = None;
                *accepting = Accepting::default();
            } else if !mem::replace(&mut accepting.is_watched, true) {
                let data = Connection { index: index as u32, generation: GENERATIONS };
                listening.socket.set_nonblocking(true)?;
                calls::watch(&self.file, listening.socket.as_raw_fd(), EDGES_IN, data)?;
            }
        }
        Ok(())
    }

    /// Performs the operations that the roles have requested since the last pass.
    fn follow(&mut self, ring: &mut Ring, handle: &mut impl FnMut(&mut Ring, Event<'_>)) {
        let mut dirty = mem::take(&mut ring.dirty);
        for index in dirty.drain(..) {
            let generation = ring.slots[index as usize].generation;
            let Some(endpoint) = ring.slots[index as usize].endpoint.as_mut() else { continue };
            endpoint.dirty = false;
            if endpoint.is_closing() {
                continue;
            }
            if !endpoint.epoll.is_watched
                && let Err(error) = self.begin(Connection { index, generation }, endpoint)
            {
                ring.fail(index, error);
                continue;
            }
            self.list(index, endpoint);
            send(ring, index, handle);
        }
        dirty.append(&mut ring.dirty);
        ring.dirty = dirty;
    }

    /// Registers a new connection with epoll, first starting its connect if necessary.
    fn begin(&self, connection: Connection, endpoint: &mut Endpoint) -> io::Result<()> {
        match (&endpoint.socket, &endpoint.address) {
            // Epoll reports an unconnected socket as hung up, so register it only after this call.
            (Some(socket), Some(address)) => start_connect(socket, address)?,
            _ => endpoint.epoll.is_writable = true,
        }
        calls::watch(&self.file, endpoint.fd(), EDGES, connection)?;
        endpoint.epoll.is_watched = true;
        Ok(())
    }

    /// Adds a connection to the `readable` list if it may have input.
    fn list(&mut self, index: u32, endpoint: &mut Endpoint) {
        let receives = endpoint.receives();
        let epoll = &mut endpoint.epoll;
        if epoll.is_readable && !epoll.has_ended && !epoll.is_listed && receives {
            epoll.is_listed = true;
            self.readable.push(index);
        }
    }

    fn on_ready(
        &mut self,
        ring: &mut Ring,
        connection: Connection,
        events: u32,
        handle: &mut impl FnMut(&mut Ring, Event<'_>),
    ) {
        if connection.generation == GENERATIONS {
            if connection != BELL {
                self.accepting[connection.index()].is_ready = true;
            }
            return;
        }
        let index = connection.index;
        let Some(endpoint) = ring.live(connection) else { return };
        if events & !OUT != 0 {
            endpoint.epoll.is_readable = true;
            endpoint.epoll.is_read_to_the_end |= events & TO_THE_END != 0;
        }
        if events & (OUT | TO_THE_END) != 0 && !endpoint.epoll.is_writable {
            endpoint.epoll.is_writable = true;
            if let Some(socket) = endpoint.socket.as_ref().filter(|_| endpoint.address.is_some()) {
                let refusal = socket.take_error();
                endpoint.address = None;
                match refusal {
                    Ok(None) => ring.on_connected(index, handle),
                    Ok(Some(error)) | Err(error) => ring.fail(index, error),
                }
                // The connection is already marked dirty, so the driver will get to it.
                return;
            }
            ring.mark_dirty(index);
        }
        let endpoint = ring.endpoint(index);
        self.list(index, endpoint);
    }

    /// Receives from all listed connections, a limited number of times each.
    fn receive_all(&mut self, ring: &mut Ring, handle: &mut impl FnMut(&mut Ring, Event<'_>)) {
        let mut readable = mem::take(&mut self.readable);
        for index in readable.drain(..) {
            if let Some(endpoint) = &mut ring.slots[index as usize].endpoint {
                endpoint.epoll.is_listed = false;
            }
            for _ in 0..RECEIVES_PER_PASS {
                if !self.receive(ring, index, handle) {
                    break;
                }
            }
            if let Some(endpoint) = &mut ring.slots[index as usize].endpoint {
                self.list(index, endpoint);
            }
        }
        readable.append(&mut self.readable);
        self.readable = readable;
    }

    /// Receives once; returns whether there may be more.
    fn receive(
        &mut self,
        ring: &mut Ring,
        index: u32,
        handle: &mut impl FnMut(&mut Ring, Event<'_>),
    ) -> bool {
        // A handler may have paused or closed the connection since it was added to the list.
        let endpoint = ring.slots[index as usize].endpoint.as_mut();
        let is_due = |endpoint: &&mut Endpoint| endpoint.receives() && endpoint.epoll.is_readable;
        let Some(endpoint) = endpoint.filter(is_due) else { return false };
        let capacity = self.buffer.len().min(endpoint.receive_limit.unwrap_or(usize::MAX));
        let received = calls::receive(endpoint.fd(), &mut self.buffer[..capacity]);
        let epoll = &mut endpoint.epoll;
        match received {
            Ok(0) => {
                epoll.is_readable = false;
                epoll.has_ended = true;
                ring.on_ended(ring.connection(index), handle);
            }
            Ok(len) => {
                // A short read means that the socket is drained. New input will trigger a new edge.
                let is_full = len == capacity;
                epoll.is_readable = is_full || epoll.is_read_to_the_end;
                let may_have_more = epoll.is_readable;
                ring.on_received(index, &self.buffer[..len], is_full, handle);
                return may_have_more;
            }
            Err(error) => match error.kind() {
                io::ErrorKind::WouldBlock => {
                    epoll.is_readable = false;
                    epoll.is_read_to_the_end = false;
                }
                io::ErrorKind::Interrupted => return true,
                _ => ring.fail(index, error),
            },
        }
        false
    }

    fn accept_all(&mut self, ring: &mut Ring, handle: &mut impl FnMut(&mut Ring, Event<'_>)) {
        for index in 0..self.accepting.len() {
            if self.accepting[index].rest().is_none_or(|rest| !rest.is_zero()) {
                continue;
            }
            for _ in 0..ACCEPTS_PER_PASS {
                if !self.accept(ring, index, handle) {
                    break;
                }
            }
        }
    }

    /// Accepts one connection; returns whether there may be more.
    fn accept(
        &mut self,
        ring: &mut Ring,
        index: usize,
        handle: &mut impl FnMut(&mut Ring, Event<'_>),
    ) -> bool {
        let listening = ring.listeners[index].as_ref();
        let Some(listening) = listening.filter(|listening| !listening.is_stopping) else {
            return false;
        };
        let accepting = &mut self.accepting[index];
        match listening.socket.accept() {
            Ok((socket, peer)) => {
                if let Some(peer) = address_of(&peer) {
                    let listener = Listener(index as u32);
                    handle(ring, Event::Accepted { listener, socket, peer });
                }
                return true;
            }
            Err(error) => match error.raw_os_error() {
                Some(libc::EAGAIN) => accepting.is_ready = false,
                Some(libc::ECONNABORTED | libc::EINTR) => return true,
                // Out of descriptors or memory. Backing off is also harmless for other errors, such
                // as network errors.
                errno => {
                    descriptors::note_accept_error(errno);
                    accepting.backoff_until = Some(Instant::now() + ACCEPT_BACKOFF);
                }
            },
        }
        false
    }
}

/// Sends as much of a connection's queued output as the kernel accepts in one call.
fn send(ring: &mut Ring, index: u32, handle: &mut impl FnMut(&mut Ring, Event<'_>)) {
    let endpoint = ring.endpoint(index);
    if !endpoint.epoll.is_writable {
        return;
    }
    let fd = endpoint.fd();
    let Some(outgoing) = endpoint.next_send() else {
        if matches!(endpoint.stage, Stage::Draining) {
            ring.begin_close(index, FinalEvent::Closed(CloseReason::Local));
        }
        return;
    };
    // SAFETY: the endpoint keeps the memory behind `outgoing` alive until the send is reported as
    // complete.
    match unsafe { calls::send(fd, &outgoing) } {
        Ok(sent) => ring.on_sent(index, sent, handle),
        Err(error) => {
            endpoint.on_send_failed();
            match error.kind() {
                // Epoll will report when the socket is writable again.
                io::ErrorKind::WouldBlock => endpoint.epoll.is_writable = false,
                io::ErrorKind::Interrupted => ring.mark_dirty(index),
                _ => ring.fail_send(index, error, handle),
            }
        }
    }
}

fn start_connect(socket: &Socket, address: &SockAddr) -> io::Result<()> {
    socket.set_nonblocking(true)?;
    match socket.connect(address) {
        Err(error) if !matches!(error.raw_os_error(), Some(libc::EINPROGRESS | libc::EINTR)) => {
            Err(error)
        }
        _ => Ok(()),
    }
}
