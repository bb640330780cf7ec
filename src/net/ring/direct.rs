//! Direct receives: the kernel copies the rest of a large frame or argument straight into its
//! owner's buffer, instead of into the ring's.
//!
//! A full receive buffer means that more input is probably waiting. While the owner handles that
//! event, it may call [`Ring::receive_into`], which makes one nonblocking system call. That also
//! reads ahead, and the ring delivers those bytes as the next event. So a series of large items
//! costs one call each.
//!
//! An io_uring multishot receive takes all input as it arrives, and a direct receive would overtake
//! it. The first request therefore only switches the connection to single receives. It switches
//! back after [`SINGLE_RECEIVES`] without a further request. TLS connections never receive
//! directly.

use std::io;
use std::mem;
use std::os::fd::RawFd;

use rkyv::util::AlignedVec;

use super::{Connection, Event, Ring};

/// The most that is received directly after one buffer from the driver. The rest stays in the
/// socket, so that other connections get their turn.
const DIRECT_BYTES_MAX: usize = 1 << 20;

/// The most that a direct receive reads ahead.
pub(crate) const AHEAD_BYTES_MAX: usize = 64 << 10;

/// Enough to bridge the small messages between two large ones.
const SINGLE_RECEIVES: u8 = 16;

/// A vector of bytes that the kernel can append to.
///
/// # Safety
/// Both methods must behave as described, like those of `Vec`.
pub(crate) unsafe trait Appendable {
    /// Reserves room for `count` more bytes, and returns its start.
    fn room(&mut self, count: usize) -> *mut u8;

    /// Increases the length by `count`.
    ///
    /// # Safety
    /// That many bytes of the room must have been written.
    unsafe fn advance(&mut self, count: usize);
}

macro_rules! appendable {
    ($vector:ty) => {
        // SAFETY: `reserve` leaves at least `count` bytes of capacity after the length.
        unsafe impl Appendable for $vector {
            fn room(&mut self, count: usize) -> *mut u8 {
                self.reserve(count);
                self.as_mut_ptr().wrapping_add(self.len())
            }

            // SAFETY: as for the trait.
            unsafe fn advance(&mut self, count: usize) {
                // SAFETY: the caller has initialized these bytes, which are within the capacity.
                unsafe { self.set_len(self.len() + count) }
            }
        }
    };
}
appendable!(Vec<u8>);
appendable!(AlignedVec);

/// The direct receives of the event that is being handled.
#[derive(Default)]
pub(super) struct Direct {
    /// The connection whose owner may receive directly now.
    allowed: Option<Connection>,
    /// What is left of [`DIRECT_BYTES_MAX`].
    budget: usize,
    /// The socket may have more input than was read ahead.
    has_more: bool,
    /// The bytes that were read ahead, and the buffer for those after them.
    ahead: Vec<u8>,
    spare: Vec<u8>,
}

impl Ring {
    /// Appends up to `count` bytes of input to `buffer` if they can be received directly, and
    /// returns their number. Up to `ahead` further bytes follow as an [`Event::Received`].
    ///
    /// It receives at most once per [`Event::Received`] of this connection. Precondition: the owner
    /// has consumed all bytes of that event.
    pub(crate) fn receive_into(
        &mut self,
        connection: Connection,
        buffer: &mut impl Appendable,
        count: usize,
        ahead: usize,
    ) -> usize {
        if self.direct.allowed.take_if(|allowed| *allowed == connection).is_none() {
            return 0;
        }
        let Some(endpoint) = self.live(connection).filter(|it| it.receives()) else { return 0 };
        if !endpoint.uring.switch_to_single(SINGLE_RECEIVES) {
            self.mark_dirty(connection.index);
            return 0;
        }
        let ahead = ahead.min(endpoint.receive_limit.unwrap_or(AHEAD_BYTES_MAX));
        let (fd, direct) = (endpoint.fd(), &mut self.direct);
        let count = count.min(direct.budget);
        match receive(fd, (buffer, count), (&mut direct.ahead, ahead)) {
            Ok(received) => {
                direct.budget = direct.budget.saturating_sub(received);
                direct.has_more = received == count + ahead;
                received.min(count)
            }
            Err(error) => {
                if !matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) {
                    self.fail(connection.index, error);
                }
                0
            }
        }
    }

    /// Makes the next few passes receive only one buffer each (a few with epoll), where a multishot
    /// receive could deliver megabytes at once.
    pub(crate) fn pace(&mut self, connection: Connection) {
        if self.live(connection).is_some_and(|it| !it.uring.switch_to_single(SINGLE_RECEIVES)) {
            self.mark_dirty(connection.index);
        }
    }

    /// Limits each receive to `bytes`, and starts none before the owner has seen the last.
    pub(crate) fn limit_receives(&mut self, connection: Connection, bytes: Option<usize>) {
        if self
            .live(connection)
            .is_some_and(|it| mem::replace(&mut it.receive_limit, bytes) != bytes)
        {
            self.pace(connection);
        }
    }

    pub(crate) fn receive_limit(&self, connection: Connection) -> Option<usize> {
        self.get(connection)?.receive_limit
    }

    /// Dispatches a full buffer of plaintext, and then whatever direct receives have read ahead.
    pub(super) fn on_full_buffer(
        &mut self,
        connection: Connection,
        bytes: &[u8],
        handle: &mut impl FnMut(&mut Self, Event<'_>),
    ) {
        (self.direct.allowed, self.direct.budget) = (Some(connection), DIRECT_BYTES_MAX);
        handle(self, Event::Received { connection, bytes });
        while !self.direct.ahead.is_empty() {
            let direct = &mut self.direct;
            let mut bytes = mem::replace(&mut direct.ahead, mem::take(&mut direct.spare));
            direct.allowed = (direct.has_more && direct.budget > 0).then_some(connection);
            if self.live(connection).is_some_and(|endpoint| endpoint.is_open()) {
                handle(self, Event::Received { connection, bytes: &bytes });
            }
            bytes.clear();
            self.direct.spare = bytes;
        }
        self.direct.allowed = None;
    }
}

/// Appends at most the given number of bytes to the first buffer, and then to the second. Returns
/// the total. That is 0 at the end of the input, which the driver's next receive reports.
fn receive(
    fd: RawFd,
    (first, count): (&mut impl Appendable, usize),
    (second, more): (&mut impl Appendable, usize),
) -> io::Result<usize> {
    let mut vector = [(first.room(count), count), (second.room(more), more)]
        .map(|(start, len)| libc::iovec { iov_base: start.cast(), iov_len: len });
    // SAFETY: a msghdr is a C struct of pointers and numbers, for which all zeros are valid.
    let mut header: libc::msghdr = unsafe { mem::zeroed() };
    (header.msg_iov, header.msg_iovlen) = (vector.as_mut_ptr(), 2);
    // SAFETY: each iovec describes room that has just been reserved, in distinct vectors.
    let returned = unsafe { libc::recvmsg(fd, &raw mut header, libc::MSG_DONTWAIT) };
    let received = usize::try_from(returned).map_err(|_| io::Error::last_os_error())?;
    // SAFETY: the kernel has filled the iovecs in order, with `received` bytes in total.
    unsafe {
        first.advance(received.min(count));
        second.advance(received.saturating_sub(count));
    }
    Ok(received)
}
