//! One socket and its output queue. It knows nothing about the ring that owns it.
//!
//! Output is a queue of pieces, and each send covers some pieces from the front. While a send is in
//! flight, those pieces are neither removed nor modified, and their bytes stay at the same address
//! even if the [`Piece`] itself moves. The pointers passed to the kernel therefore stay valid.

use std::borrow::{Borrow, Cow};
use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, RawFd};
use std::{mem, ptr};

use socket2::{SockAddr, Socket};

use crate::base::shared_bytes::SharedBytes;
use crate::raft::types::{PAYLOAD_ALIGNMENT, Payload};

use super::epoll::Readiness;
use super::layer::{Layer, SEAL_BYTES_MAX};
use super::meter::Meter;
use super::uring::Operations;
use super::{CloseReason, SPARE_BYTES_MAX};

/// Maximum bytes per send. With more, the kernel's copy would take too long for one pass (1 MiB
/// takes about 100 µs), and a slow reader's progress would not be visible.
pub(super) const SEND_BYTES_MAX: usize = 1 << 20;

/// Maximum pieces per send.
const SEND_PIECES_MAX: usize = 128;

/// Frames are copied into one piece while the output stays within this size.
const COPIED_BYTES_MAX: usize = 4096;

/// Output that arrives in small parts is queued in buffers of about this size.
const PAGE_BYTES: usize = 4096;

/// The capacity that the empty queue of a metered connection keeps.
const KEPT_PIECES_MAX: usize = 16;

static PADDING: [u8; PAYLOAD_ALIGNMENT] = [0; PAYLOAD_ALIGNMENT];

/// A connection's lifecycle state.
#[derive(Debug)]
pub(super) enum Stage {
    Connecting,
    Open,
    /// Flushing the queued output before closing.
    Draining,
    /// Closing. The handle becomes invalid once no operation is in flight.
    Closing(FinalEvent),
}

/// The final event to report for a closing connection.
#[derive(Debug)]
pub(super) enum FinalEvent {
    Closed(CloseReason),
    ConnectFailed(io::Error),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Flow {
    Open,
    Paused,
}

/// A part of the output.
///
/// Invariant: a piece never stores its bytes inline, because the queue moves its pieces when it
/// grows, possibly while the kernel is reading them.
#[derive(Debug)]
enum Piece {
    Bytes(Vec<u8>),
    Payload(Payload),
    Shared(SharedBytes),
    /// This many zero bytes, always fewer than the payload alignment.
    Padding(usize),
}

impl Piece {
    fn as_slice(&self) -> &[u8] {
        match self {
            Self::Bytes(bytes) => bytes,
            Self::Payload(payload) => payload.as_slice(),
            Self::Shared(bytes) => bytes,
            Self::Padding(len) => &PADDING[..*len],
        }
    }
}

/// The `msghdr` for a vectored send, and the iovecs that it points to.
struct Gather {
    header: libc::msghdr,
    vector: Vec<libc::iovec>,
}

/// The arguments of a send.
pub(super) enum Outgoing {
    Slice(*const u8, u32),
    Message(*const libc::msghdr),
}

pub(super) struct Endpoint {
    /// `None` for a channel, and for a closing connection whose socket could not be created.
    pub(super) socket: Option<Socket>,
    pub(super) is_channel: bool,
    pub(super) stage: Stage,
    /// The peer's address, which the kernel reads while it connects.
    pub(super) address: Option<Box<SockAddr>>,
    pub(super) flow: Flow,
    /// The last receive may have left input in the socket, or receiving was paused since.
    pub(super) is_behind: bool,
    /// See [`Ring::outlive_reset`](super::Ring::outlive_reset).
    pub(super) outlives_reset: bool,
    pub(super) is_reset: bool,
    /// The end of its input has been reported.
    pub(super) has_ended: bool,
    pub(super) sent_bytes: u64,
    pub(super) layer: Layer,
    /// Whether this connection is in the ring's dirty list.
    pub(super) dirty: bool,
    /// The owner appends its output here. The kernel never reads it.
    pub(super) output: Vec<u8>,
    queue: VecDeque<Piece>,
    /// Invariant: the total size of all pieces, minus `front_sent`.
    queue_bytes: usize,
    /// The capacity of the [`Piece::Bytes`] in the queue, and of `gather`.
    owned_bytes: usize,
    /// The largest shared buffer that was queued since the queue was last empty.
    pinned_bytes: usize,
    /// If it is metered: its part of the meter's memory without shared buffers, and of its output.
    metered: Option<(usize, usize)>,
    /// The most that the driver receives at a time.
    pub(super) receive_limit: Option<usize>,
    /// Maximum plaintext bytes per TLS send.
    seal_bytes: usize,
    /// Bytes of the first piece that are already sent.
    front_sent: usize,
    /// The kernel may be reading the first pieces.
    sending: bool,
    gather: Option<Box<Gather>>,
    /// Used by the io_uring driver only.
    pub(super) uring: Operations,
    /// Used by the epoll driver only.
    pub(super) epoll: Readiness,
}

impl Endpoint {
    pub(super) fn open(socket: Socket) -> Self {
        Self::new(Some(socket), Stage::Open)
    }

    pub(super) fn connecting(socket: Socket, address: SocketAddr) -> Self {
        let address = Some(Box::new(address.into()));
        Self { address, ..Self::new(Some(socket), Stage::Connecting) }
    }

    pub(super) fn channel() -> Self {
        Self { is_channel: true, ..Self::new(None, Stage::Open) }
    }

    /// A connection whose socket could not be created.
    pub(super) fn failed(error: io::Error) -> Self {
        Self::new(None, Stage::Closing(FinalEvent::ConnectFailed(error)))
    }

    fn new(socket: Option<Socket>, stage: Stage) -> Self {
        Self {
            socket,
            is_channel: false,
            stage,
            address: None,
            flow: Flow::Open,
            is_behind: false,
            outlives_reset: false,
            is_reset: false,
            has_ended: false,
            sent_bytes: 0,
            layer: Layer::Plain,
            dirty: false,
            output: Vec::new(),
            queue: VecDeque::new(),
            queue_bytes: 0,
            owned_bytes: 0,
            pinned_bytes: 0,
            metered: None,
            receive_limit: None,
            seal_bytes: SEAL_BYTES_MAX,
            front_sent: 0,
            sending: false,
            gather: None,
            uring: Operations::default(),
            epoll: Readiness::default(),
        }
    }

    /// Precondition: the connection has a socket.
    pub(super) fn fd(&self) -> RawFd {
        self.socket.as_ref().expect("invariant: an endpoint in use has a socket").as_raw_fd()
    }

    /// Whether to receive from the peer.
    pub(super) fn receives(&self) -> bool {
        self.flow == Flow::Open
            && self.is_open()
            && !matches!(&self.layer, Layer::Tls(tls) if tls.is_backed_up())
    }

    pub(super) fn is_sending(&self) -> bool {
        self.sending
    }

    pub(super) fn is_metered(&self) -> bool {
        self.metered.is_some()
    }

    pub(super) fn is_open(&self) -> bool {
        matches!(self.stage, Stage::Open)
    }

    pub(super) fn is_closing(&self) -> bool {
        matches!(self.stage, Stage::Closing(_))
    }

    /// Whether the owner may still append.
    pub(super) fn takes_output(&self) -> bool {
        matches!(self.stage, Stage::Open | Stage::Connecting)
    }

    pub(super) fn queued_bytes(&self) -> usize {
        self.queue_bytes + self.output.len()
    }

    pub(super) fn start_metering(&mut self, seal_bytes: usize, meter: &mut Meter) {
        (self.metered, self.seal_bytes) = (Some((0, 0)), seal_bytes.min(SEAL_BYTES_MAX));
        self.recount(meter);
    }

    pub(super) fn stop_metering(&mut self, meter: &mut Meter) {
        let Some((counted, unsent)) = self.metered.take() else { return };
        meter.bytes -= counted;
        meter.unsent_bytes -= unsent;
        for piece in &self.queue {
            if let Piece::Shared(slice) = piece {
                meter.remove_slice(slice);
            }
        }
    }

    #[inline]
    pub(super) fn recount(&mut self, meter: &mut Meter) {
        let Some((counted, unsent)) = self.metered else { return };
        let mut bytes =
            self.output.capacity() + self.owned_bytes + self.queue.capacity() * size_of::<Piece>();
        if let Layer::Tls(tls) = &self.layer {
            bytes += tls.bytes(self.queued_bytes().min(self.seal_bytes));
        }
        meter.bytes = meter.bytes + bytes - counted;
        meter.unsent_bytes = meter.unsent_bytes + self.queued_bytes() - unsent;
        self.metered = Some((bytes, self.queued_bytes()));
    }

    /// A connection is not to blame for the size of the spare buffers that it was given.
    pub(super) fn held_bytes(&self) -> usize {
        let owned = (self.output.capacity() + self.owned_bytes).saturating_sub(2 * SPARE_BYTES_MAX);
        self.queued_bytes().max(owned + self.pinned_bytes)
    }

    pub(super) fn allocated_bytes(&self, meter: &Meter) -> usize {
        let of_piece = |piece: &Piece| match piece {
            Piece::Shared(slice) if meter.is_free(slice) => 0,
            _ => piece.as_slice().len(),
        };
        self.output.len() + self.queue.iter().map(of_piece).sum::<usize>()
    }

    pub(super) fn has_unsent(&self) -> bool {
        self.queued_bytes() > 0
            || matches!(&self.layer, Layer::Tls(tls) if tls.has_unsent(&self.stage))
    }

    /// Appends a header and payloads, each zero-padded to the payload alignment.
    pub(super) fn push_frame(
        &mut self,
        header: Cow<'_, [u8]>,
        payloads: impl IntoIterator<Item: Borrow<Payload>>,
    ) {
        if self.may_copy(header.len()) {
            self.output.extend_from_slice(&header);
        } else {
            self.queue_output();
            self.push(Piece::Bytes(header.into_owned()));
        }
        for payload in payloads {
            let payload = payload.borrow();
            let padding = payload.len().next_multiple_of(PAYLOAD_ALIGNMENT) - payload.len();
            if self.may_copy(payload.len() + padding) {
                self.output.extend_from_slice(payload.as_slice());
                self.output.resize(self.output.len() + padding, 0);
            } else {
                self.queue_output();
                self.push(Piece::Payload(payload.clone()));
                self.push(Piece::Padding(padding));
            }
        }
    }

    /// Small pieces cost the kernel more than a copy. A backlog shares its payloads with the log.
    fn may_copy(&self, len: usize) -> bool {
        self.queued_bytes() + len <= COPIED_BYTES_MAX
    }

    /// Appends shared bytes without copying them.
    pub(super) fn push_shared(&mut self, bytes: SharedBytes, meter: &mut Meter) {
        if self.metered.is_some() && !bytes.is_empty() {
            meter.add_slice(&bytes);
            self.pinned_bytes = self.pinned_bytes.max(bytes.buffer_len());
        }
        self.queue_output();
        self.push(Piece::Shared(bytes));
        self.recount(meter);
    }

    /// Grows a small buffer, and otherwise starts a new one.
    #[inline(never)]
    pub(super) fn append_beyond_capacity(&mut self, bytes: &[u8]) {
        if self.output.len() + bytes.len() > PAGE_BYTES {
            self.queue_output();
            self.output = Vec::with_capacity(bytes.len().max(PAGE_BYTES));
        }
        self.output.extend_from_slice(bytes);
    }

    /// Moves the appended output to the end of the queue, where it is immutable.
    fn queue_output(&mut self) {
        if self.output.is_empty() {
            return;
        }
        let output = mem::take(&mut self.output);
        self.push(Piece::Bytes(output));
    }

    fn push(&mut self, piece: Piece) {
        let len = piece.as_slice().len();
        if len > 0 {
            self.queue_bytes += len;
            if let Piece::Bytes(bytes) = &piece {
                self.owned_bytes += bytes.capacity();
            }
            self.queue.push_back(piece);
        }
    }

    /// The next send; `None` if there is nothing to send.
    ///
    /// Precondition: no send is in flight. The pointers are valid until `on_sent` or `drop_unsent`.
    pub(super) fn next_send(&mut self) -> Option<Outgoing> {
        assert!(!self.sending);
        self.queue_output();
        match &mut self.layer {
            Layer::Tls(tls) => {
                let mut skip = self.front_sent;
                let plain = self.queue.iter().map(|it| &it.as_slice()[mem::take(&mut skip)..]);
                let records = tls.next_records(plain, self.seal_bytes, &self.stage);
                self.sending = !records.is_empty();
                return self
                    .sending
                    .then_some(Outgoing::Slice(records.as_ptr(), records.len() as u32));
            }
            // If the owner sends first, the connection is plaintext.
            Layer::Undecided(_) if !self.queue.is_empty() => self.layer = Layer::Plain,
            Layer::Undecided(_) | Layer::Plain => {}
        }
        let first = &self.queue.front()?.as_slice()[self.front_sent..];
        self.sending = true;
        if self.queue.len() == 1 || first.len() >= SEND_BYTES_MAX {
            let len = first.len().min(SEND_BYTES_MAX);
            return Some(Outgoing::Slice(first.as_ptr(), len as u32));
        }
        Some(Outgoing::Message(self.gather_message()))
    }

    /// Copies the first `bytes` of the output. [`Self::on_sent`] then removes them.
    pub(super) fn copy_output(&mut self, mut bytes: usize, to: &mut Vec<u8>) {
        self.queue_output();
        let mut skip = self.front_sent;
        for piece in &self.queue {
            let slice = &piece.as_slice()[mem::take(&mut skip)..];
            if slice.len() >= bytes {
                return to.extend_from_slice(&slice[..bytes]);
            }
            to.extend_from_slice(slice);
            bytes -= slice.len();
        }
    }

    fn gather_message(&mut self) -> *const libc::msghdr {
        let gather = self.gather.get_or_insert_with(|| Box::new(Gather::new()));
        gather.vector.clear();
        let capacity = gather.vector.capacity();
        let mut left = SEND_BYTES_MAX;
        let mut skip = self.front_sent;
        for piece in self.queue.iter().take(SEND_PIECES_MAX) {
            let slice = &piece.as_slice()[skip..];
            skip = 0;
            let len = slice.len().min(left);
            let base = slice.as_ptr().cast_mut().cast();
            gather.vector.push(libc::iovec { iov_base: base, iov_len: len });
            left -= len;
            if left == 0 {
                break;
            }
        }
        self.owned_bytes += (gather.vector.capacity() - capacity) * size_of::<libc::iovec>();
        gather.header.msg_iov = gather.vector.as_mut_ptr();
        gather.header.msg_iovlen = gather.vector.len() as _;
        ptr::from_ref(&gather.header)
    }

    /// Whether the connection stays open after this error.
    pub(super) fn survives(&self, error: &io::Error) -> bool {
        use io::ErrorKind::{BrokenPipe, ConnectionReset};
        self.outlives_reset
            && self.is_open()
            && matches!(error.kind(), BrokenPipe | ConnectionReset)
            && !matches!(&self.layer, Layer::Tls(tls) if tls.is_handshaking())
    }

    /// The bytes that are ready for the socket, after encryption.
    pub(super) fn sendable_bytes(&self) -> usize {
        match &self.layer {
            Layer::Tls(tls) => tls.unsent_record_bytes(),
            Layer::Undecided(_) | Layer::Plain => self.queue_bytes,
        }
    }

    pub(super) fn on_send_failed(&mut self) {
        self.sending = false;
    }

    /// Handles a completed send by removing `sent` bytes from the front. Emptied buffers are passed
    /// to `spare`.
    pub(super) fn on_sent(
        &mut self,
        sent: usize,
        meter: &mut Meter,
        mut spare: impl FnMut(Vec<u8>),
    ) {
        self.sending = false;
        let sent = match &mut self.layer {
            Layer::Tls(tls) => tls.on_sent(sent),
            Layer::Undecided(_) | Layer::Plain => sent,
        };
        self.queue_bytes -= sent;
        self.sent_bytes += sent as u64;
        let mut sent = self.front_sent + sent;
        while let Some(piece) = self.queue.front() {
            let len = piece.as_slice().len();
            if sent < len {
                break;
            }
            sent -= len;
            match self.queue.pop_front() {
                Some(Piece::Bytes(bytes)) => {
                    self.owned_bytes -= bytes.capacity();
                    spare(bytes);
                }
                Some(Piece::Shared(slice)) if self.metered.is_some() => meter.remove_slice(&slice),
                _ => {}
            }
        }
        self.front_sent = sent;
        if self.queue.is_empty() {
            self.pinned_bytes = 0;
            if self.queue.capacity() > KEPT_PIECES_MAX && self.is_metered() {
                self.queue.shrink_to(KEPT_PIECES_MAX);
                let vectors = self.gather.take().map_or(0, |it| it.vector.capacity());
                self.owned_bytes -= vectors * size_of::<libc::iovec>();
            }
        }
        self.recount(meter);
    }

    /// Frees the output that no send in flight can cover. Precondition: the connection is closing.
    pub(super) fn drop_waiting(&mut self) {
        self.output = Vec::new();
        self.queue.truncate(if self.sending { SEND_PIECES_MAX } else { 0 });
    }

    /// Drops all output. Precondition: no send is in flight.
    pub(super) fn drop_unsent(&mut self, mut spare: impl FnMut(Vec<u8>)) {
        assert!(!self.sending);
        spare(mem::take(&mut self.output));
        for piece in self.queue.drain(..) {
            if let Piece::Bytes(bytes) = piece {
                spare(bytes);
            }
        }
        self.queue_bytes = 0;
        self.front_sent = 0;
    }
}

impl Gather {
    fn new() -> Self {
        // SAFETY: a msghdr is a C struct of pointers and numbers, for which all zeros are valid.
        let header = unsafe { mem::zeroed() };
        Self { header, vector: Vec::new() }
    }
}

#[cfg(test)]
mod tests {
    use rkyv::util::AlignedVec;

    use super::*;

    #[test]
    fn the_bytes_of_a_piece_stay_where_they_are_when_it_moves() {
        let mut buffer = AlignedVec::new();
        buffer.extend_from_slice(b"payload");
        // Use short pieces, since only those could be stored inline.
        let pieces = [
            Piece::Bytes(vec![1]),
            Piece::Payload(Payload::new(buffer)),
            Piece::Shared(vec![1].into()),
            Piece::Padding(1),
        ];
        for piece in pieces {
            match &piece {
                // A new kind of piece must be added to the list above.
                Piece::Bytes(_) | Piece::Payload(_) | Piece::Shared(_) | Piece::Padding(_) => {}
            }
            let before = piece.as_slice().as_ptr();
            let moved = Box::new(piece);
            assert_eq!(moved.as_slice().as_ptr(), before, "{moved:?}");
        }
    }

    #[test]
    fn an_in_flight_send_survives_queue_growth() {
        let mut endpoint = Endpoint::failed(io::Error::other("unused"));
        endpoint.push_frame(b"first".into(), [Payload::empty()]);
        let Some(Outgoing::Slice(bytes, 5)) = endpoint.next_send() else { panic!("one piece") };
        for _ in 0..1000 {
            endpoint.push_frame(b"later".into(), [Payload::empty()]);
        }
        assert_eq!(endpoint.queue[0].as_slice().as_ptr(), bytes);
    }
}
