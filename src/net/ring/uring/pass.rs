//! One pass over an io_uring: a single `io_uring_enter`, then the events for all completions.

use std::io;
use std::mem;
use std::os::fd::FromRawFd;
use std::time::Duration;

use io_uring::types::{SubmitArgs, Timespec};
use io_uring::{EnterFlags, cqueue, opcode};
use socket2::Socket;

use super::{Multishot, Operation, Uring};
use crate::net::ring::{ACCEPT_BACKOFF, Event, Listener, Ring, descriptors};
use crate::net::socket::address_of;

/// A pass re-enters the kernel while deferred work remains (Linux 6.13 and later run about 20 items
/// per call), until this many completions have arrived.
const PASS_COMPLETIONS: usize = 1024;

static BACKOFF: Timespec = Timespec::new().nsec(ACCEPT_BACKOFF.subsec_nanos());

impl Uring {
    /// Submits all requests, runs the kernel's deferred work, and dispatches all events.
    pub(in crate::net::ring) fn pass(
        &mut self,
        ring: &mut Ring,
        handle: &mut impl FnMut(&mut Ring, Event<'_>),
    ) -> io::Result<()> {
        self.follow(ring);
        let entered = self.enter_until_idle();
        let mut completions = mem::take(&mut self.completions);
        completions.extend(self.uring.completion());
        for completion in completions.drain(..) {
            self.complete(ring, &completion, handle);
        }
        self.completions = completions;
        entered
    }

    /// Submits everything, and runs deferred work until none is left or enough has completed.
    ///
    /// The pending-work flag is only a hint. The kernel sets it after queuing the work, so another
    /// CPU may set it when the work is already done, and it then stays set. The loop therefore also
    /// ends when a call produces no completions.
    fn enter_until_idle(&mut self) -> io::Result<()> {
        loop {
            self.submit_backlog();
            let queue = self.uring.submission();
            let submits = !queue.is_empty();
            let work = queue.taskrun() || queue.cq_overflow() || submits;
            drop(queue);
            let completed = self.uring.completion().len();
            if !work || completed >= PASS_COMPLETIONS {
                return Ok(());
            }
            if let Entered::Later = self.enter()? {
                return Ok(());
            }
            if !submits && self.uring.completion().len() == completed {
                return Ok(());
            }
        }
    }

    /// One non-blocking `io_uring_enter`.
    fn enter(&mut self) -> io::Result<Entered> {
        let submissions = self.uring.submission().len() as u32;
        // SAFETY: no argument is passed, and the entries of the queue were valid when they were
        // pushed.
        let result = unsafe {
            self.uring.submitter().enter::<libc::sigset_t>(
                submissions,
                0,
                EnterFlags::GETEVENTS.bits(),
                None,
            )
        };
        Entered::from_result(result)
    }

    /// Enters the kernel and blocks until something has completed, for at most `timeout`.
    pub(super) fn enter_and_wait(&mut self, timeout: Duration) -> io::Result<Entered> {
        let timeout = Timespec::from(timeout);
        let arguments = SubmitArgs::new().timespec(&timeout);
        let mut flags = EnterFlags::GETEVENTS | EnterFlags::EXT_ARG;
        // Before Linux 6.15, the wait counts as iowait. Polling the ring's file is no alternative,
        // because deferred work does not end a poll.
        flags.set(EnterFlags::NO_IOWAIT, self.uring.params().is_feature_no_iowait());
        let submissions = self.uring.submission().len() as u32;
        // SAFETY: `SubmitArgs` has the layout that EXT_ARG expects, its timeout outlives the call,
        // and the entries of the queue were valid when they were pushed.
        let result =
            unsafe { self.uring.submitter().enter(submissions, 1, flags.bits(), Some(&arguments)) };
        Entered::from_result(result)
    }

    fn complete(
        &mut self,
        ring: &mut Ring,
        completion: &cqueue::Entry,
        handle: &mut impl FnMut(&mut Ring, Event<'_>),
    ) {
        let (operation, index) = Operation::from_tag(completion.user_data());
        let result = completion.result();
        match operation {
            Operation::Receive => self.on_receive(ring, index, completion, handle),
            Operation::Send => self.on_send(ring, index, result, handle),
            Operation::Connect => self.on_connect(ring, index, result, handle),
            Operation::Cancel => self.end_operation(ring, index),
            Operation::Accept => self.on_accept(ring, index, completion, handle),
            Operation::Backoff => {
                self.in_flight -= 1;
                self.end_accept(ring, index);
            }
            Operation::CancelAccept => self.in_flight -= 1,
            Operation::Bell => {
                if !cqueue::more(completion.flags()) {
                    self.in_flight -= 1;
                    self.arm_bell(&ring.bell, index);
                }
            }
        }
    }

    fn on_receive(
        &mut self,
        ring: &mut Ring,
        index: u32,
        completion: &cqueue::Entry,
        handle: &mut impl FnMut(&mut Ring, Event<'_>),
    ) {
        let result = completion.result();
        let endpoint = ring.endpoint(index);
        let (is_open, limit) = (endpoint.is_open(), endpoint.receive_limit);
        endpoint.uring.has_received |= result > 0;
        if !cqueue::more(completion.flags()) {
            // Unless the peer has closed its side, the receive is rearmed, either immediately or
            // when the owner resumes the connection.
            let is_over = is_open && result == 0;
            ring.endpoint(index).uring.receive =
                if is_over { Multishot::Ended } else { Multishot::Idle };
            ring.mark_dirty(index);
            self.end_operation(ring, index);
        }
        // SAFETY: the completion has just been taken from the queue, and is used only once.
        let lend = |id| unsafe { self.buffers.lend(id) };
        let loan = cqueue::buffer_select(completion.flags()).map(lend);
        match (result, &loan) {
            (len @ 1.., Some(loan)) if is_open => {
                let is_full = len as usize == loan.capacity() || Some(len as usize) == limit;
                // SAFETY: `len` and the loan come from the same completion.
                ring.on_received(index, unsafe { loan.bytes(len as usize) }, is_full, handle);
            }
            (0, _) if is_open => ring.on_ended(ring.connection(index), handle),
            (0.., _) => {}
            (error, _) => match -error {
                libc::ENOBUFS if !ring.endpoint(index).uring.has_received => {
                    self.starved.push(index);
                }
                libc::ENOBUFS | libc::ECANCELED | libc::EINTR | libc::EAGAIN => {}
                errno => ring.fail(index, io::Error::from_raw_os_error(errno)),
            },
        }
    }

    fn on_send(
        &mut self,
        ring: &mut Ring,
        index: u32,
        result: i32,
        handle: &mut impl FnMut(&mut Ring, Event<'_>),
    ) {
        self.end_operation(ring, index);
        let sent = usize::try_from(result).unwrap_or(0);
        match -result {
            // The next pass retries a send that made no progress.
            ..=0 | libc::EINTR | libc::EAGAIN => ring.on_sent(index, sent, handle),
            errno => {
                ring.endpoint(index).on_send_failed();
                ring.fail_send(index, io::Error::from_raw_os_error(errno), handle);
            }
        }
    }

    fn on_connect(
        &mut self,
        ring: &mut Ring,
        index: u32,
        result: i32,
        handle: &mut impl FnMut(&mut Ring, Event<'_>),
    ) {
        self.end_operation(ring, index);
        ring.endpoint(index).address = None;
        match result {
            0 => ring.on_connected(index, handle),
            error => ring.fail(index, io::Error::from_raw_os_error(-error)),
        }
    }

    fn on_accept(
        &mut self,
        ring: &mut Ring,
        index: u32,
        completion: &cqueue::Entry,
        handle: &mut impl FnMut(&mut Ring, Event<'_>),
    ) {
        let result = completion.result();
        let listening = ring.listeners[index as usize].as_ref();
        let is_wanted = listening.is_some_and(|listening| !listening.is_stopping);
        if result >= 0 {
            // SAFETY: the kernel has opened this descriptor for us, and nothing else uses it.
            let socket = unsafe { Socket::from_raw_fd(result) };
            // If there is no peer address, the peer has already disconnected, so close the socket.
            let peer = socket.peer_addr().ok().and_then(|address| address_of(&address));
            if let Some(peer) = peer.filter(|_| is_wanted) {
                handle(ring, Event::Accepted { listener: Listener(index), socket, peer });
            }
        }
        if cqueue::more(completion.flags()) {
            return;
        }
        self.in_flight -= 1;
        match -result {
            ..=0 | libc::ECONNABORTED | libc::EINTR | libc::EAGAIN => self.end_accept(ring, index),
            // Out of descriptors or memory, so an immediate retry would fail again. Backing off is
            // also harmless for other errors, such as network errors.
            _ if is_wanted => {
                descriptors::note_accept_error(Some(-result));
                let backoff = opcode::Timeout::new(&BACKOFF).build();
                self.push(backoff, Operation::Backoff, index);
            }
            _ => self.end_accept(ring, index),
        }
    }

    /// Handles the completion of a listener's last operation. The listener is then rearmed or
    /// released.
    fn end_accept(&mut self, ring: &mut Ring, index: u32) {
        self.accepts[index as usize] = Multishot::Idle;
        ring.listeners_changed = true;
    }

    fn end_operation(&mut self, ring: &mut Ring, index: u32) {
        self.in_flight -= 1;
        let endpoint = ring.endpoint(index);
        endpoint.uring.in_flight -= 1;
        if endpoint.uring.in_flight == 0 && endpoint.is_closing() {
            ring.finished.push(index);
        }
    }
}

/// The result of `io_uring_enter`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Entered {
    Done,
    /// The call was interrupted, timed out, or needs completions to be reaped first. Nothing is
    /// lost.
    Later,
}

impl Entered {
    fn from_result(result: io::Result<usize>) -> io::Result<Self> {
        match result {
            Ok(_) => Ok(Self::Done),
            Err(error) => match error.raw_os_error() {
                Some(libc::EINTR | libc::ETIME | libc::EBUSY | libc::EAGAIN) => Ok(Self::Later),
                _ => Err(error),
            },
        }
    }
}
