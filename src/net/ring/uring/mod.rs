//! The io_uring driver. A core makes one system call per pass, however many connections receive or
//! send.
//!
//! The ring uses SINGLE_ISSUER and DEFER_TASKRUN, so completions are processed only within the
//! owner's own calls. It needs Linux 6.1 or newer.
//!
//! Registered files and receive bundles are not used, because they change throughput by less than
//! 5 %. Send bundles do not apply, since there is one send per connection and pass.
//!
//! Invariant: memory that the kernel reads or writes stays in place until the last completion of
//! the operation. Endpoints count their operations (`in_flight`) and are released after the last.

mod buffers;
mod pass;

use std::collections::VecDeque;
use std::io;
use std::mem::{self, ManuallyDrop};
use std::os::fd::{AsRawFd, FromRawFd};
use std::ptr;
use std::time::Duration;

use io_uring::types::{CancelBuilder, Fd, Napi};
use io_uring::{IoUring, cqueue, opcode, squeue};
use socket2::Socket;

use super::bell::Doorbell;
use super::endpoint::{Endpoint, FinalEvent, Outgoing, Stage};
use super::{BufferShape, CloseReason, Ring, RingError};
use buffers::{BUFFER_GROUP, Buffers};

/// How many times, and for how long each, a dropped ring waits for its canceled operations to
/// complete.
const DROP_ROUNDS: u32 = 50;
const DROP_WAIT: Duration = Duration::from_millis(20);

/// The sysctl for how many microseconds a waiting thread polls the NIC before it sleeps.
const BUSY_POLL: &str = "/proc/sys/net/core/busy_poll";

/// The operation to which a completion belongs. The value is the upper half of its user data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Operation {
    Receive = 1,
    Send,
    Connect,
    /// Cancels another operation of the same connection.
    Cancel,
    Accept,
    CancelAccept,
    /// A listener's backoff timer.
    Backoff,
    /// Polls one of the doorbell's files.
    Bell,
}

impl Operation {
    const ALL: [Self; 8] = [
        Self::Receive,
        Self::Send,
        Self::Connect,
        Self::Cancel,
        Self::Accept,
        Self::CancelAccept,
        Self::Backoff,
        Self::Bell,
    ];

    fn tag(self, index: u32) -> u64 {
        (self as u64) << 32 | u64::from(index)
    }

    fn from_tag(tag: u64) -> (Self, u32) {
        let number = (tag >> 32) as usize;
        (Self::ALL[number - 1], tag as u32)
    }
}

/// A connection's in-flight operations.
#[derive(Debug, Default)]
pub(super) struct Operations {
    receive: Multishot,
    /// The receive has delivered data since it was armed.
    has_received: bool,
    /// How many more receives complete only once, so that the owner can receive directly in
    /// between.
    single_receives: u8,
    /// The armed multishot receive is to be replaced by single ones.
    must_switch: bool,
    /// Operations whose final completion has not arrived. The slot is reused only when this is 0.
    pub(super) in_flight: u32,
    /// All operations have been cancelled, because the connection is closing.
    are_canceled: bool,
}

impl Operations {
    /// Makes the next `count` receives single ones. Returns whether no receive is in flight, as is
    /// always the case with epoll. Otherwise the driver must be told to cancel the multishot one.
    pub(super) fn switch_to_single(&mut self, count: u8) -> bool {
        self.single_receives = count;
        self.must_switch = self.receive == Multishot::Armed;
        self.receive == Multishot::Idle
    }
}

/// An operation that completes many times: a receive or an accept.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Multishot {
    #[default]
    Idle,
    Armed,
    /// A cancellation is in flight. Results that arrive before it takes effect are still delivered.
    Canceling,
    /// No more results will come.
    Ended,
}

pub(super) struct Uring {
    uring: ManuallyDrop<IoUring>,
    buffers: ManuallyDrop<Buffers>,
    /// Submissions that did not fit into the queue, in order.
    backlog: VecDeque<squeue::Entry>,
    /// All operations whose final completion has not arrived.
    in_flight: usize,
    /// Reused buffer for the completions of a pass.
    completions: Vec<cqueue::Entry>,
    /// Indexed by listener.
    accepts: Vec<Multishot>,
    /// Connections that found no free buffer. They receive first in the next pass, so that they do
    /// not starve.
    starved: Vec<u32>,
}

impl Uring {
    /// Creates an io_uring with a submission queue of `depth` entries.
    pub(super) fn new(depth: u32, shape: BufferShape, bell: &Doorbell) -> Result<Self, RingError> {
        let uring: IoUring = IoUring::builder()
            .setup_single_issuer()
            .setup_defer_taskrun()
            .setup_coop_taskrun()
            // This flag shows whether deferred work remains after `io_uring_enter` returns.
            .setup_taskrun_flag()
            // A multishot operation completes many times per submission.
            .setup_cqsize(depth.saturating_mul(4).max(4096))
            .setup_clamp()
            .build(depth)
            .map_err(RingError::Setup)?;
        poll_busily(&uring, &std::fs::read_to_string(BUSY_POLL).unwrap_or_default());
        let buffers = Buffers::new(shape);
        // SAFETY: both are moved into `Self`, which frees the buffers only after the ring, and only
        // if no operation is in flight. If this call fails, the buffers are not registered with the
        // kernel.
        unsafe { buffers.register(&uring.submitter()) }.map_err(RingError::Buffers)?;
        let mut driver = Self {
            uring: ManuallyDrop::new(uring),
            buffers: ManuallyDrop::new(buffers),
            backlog: VecDeque::new(),
            in_flight: 0,
            completions: Vec::new(),
            accepts: Vec::new(),
            starved: Vec::new(),
        };
        (0..bell.files().len() as u32).for_each(|index| driver.arm_bell(bell, index));
        Ok(driver)
    }

    /// Submits all requests, and blocks.
    pub(super) fn wait(&mut self, ring: &mut Ring, timeout: Duration) -> io::Result<()> {
        self.follow(ring);
        self.submit_backlog();
        let has_news = !ring.finished.is_empty() || !self.uring.completion().is_empty();
        if has_news || !self.backlog.is_empty() || ring.bell.try_wait().is_err() {
            return Ok(());
        }
        let waited = self.enter_and_wait(timeout);
        ring.bell.wake();
        waited.map(|_entered| ())
    }

    fn arm_bell(&mut self, bell: &Doorbell, index: u32) {
        let fd = Fd(bell.files()[index as usize]);
        let poll = opcode::PollAdd::new(fd, libc::POLLIN as u32).multi(true).build();
        self.push(poll, Operation::Bell, index);
    }

    /// Turns the roles' requests since the last pass into submissions.
    fn follow(&mut self, ring: &mut Ring) {
        if mem::take(&mut ring.listeners_changed) {
            self.follow_listeners(ring);
        }
        self.buffers.provide_for(ring.slots.len());
        let mut dirty = mem::take(&mut ring.dirty);
        if !self.starved.is_empty() {
            dirty.splice(0..0, self.starved.drain(..));
        }
        for index in dirty.drain(..) {
            if let Some(endpoint) = ring.slots[index as usize].endpoint.as_mut()
                && self.follow_endpoint(index, endpoint) == Next::Close
            {
                ring.begin_close(index, FinalEvent::Closed(CloseReason::Local));
            }
        }
        dirty.append(&mut ring.dirty);
        ring.dirty = dirty;
    }

    fn follow_listeners(&mut self, ring: &mut Ring) {
        self.accepts.resize(ring.listeners.len(), Multishot::Idle);
        for (index, listener) in ring.listeners.iter_mut().enumerate() {
            let Some(listening) = listener else { continue };
            let number = index as u32;
            match (self.accepts[index], listening.is_stopping) {
                (Multishot::Idle, true) => *listener = None,
                (Multishot::Idle, false) => {
                    self.accepts[index] = Multishot::Armed;
                    let accept = opcode::AcceptMulti::new(Fd(listening.socket.as_raw_fd()));
                    let accept = accept.flags(libc::SOCK_CLOEXEC).build();
                    self.push(accept, Operation::Accept, number);
                }
                (Multishot::Armed, true) => {
                    self.accepts[index] = Multishot::Canceling;
                    let cancel = opcode::AsyncCancel::new(Operation::Accept.tag(number)).build();
                    self.push(cancel, Operation::CancelAccept, number);
                }
                (Multishot::Armed | Multishot::Canceling | Multishot::Ended, _) => {}
            }
        }
    }

    fn follow_endpoint(&mut self, index: u32, endpoint: &mut Endpoint) -> Next {
        endpoint.dirty = false;
        if matches!(endpoint.stage, Stage::Closing(_)) {
            self.cancel_all(index, endpoint);
            return Next::GoOn;
        }
        if matches!(endpoint.stage, Stage::Connecting) {
            if endpoint.uring.in_flight == 0 {
                self.start_connect(index, endpoint);
            }
            return Next::GoOn;
        }
        match (endpoint.uring.receive, endpoint.receives()) {
            (Multishot::Idle, true) => self.start_receive(index, endpoint),
            (Multishot::Armed, receives) if !receives || endpoint.uring.must_switch => {
                endpoint.uring.receive = Multishot::Canceling;
                self.cancel(index, endpoint, Operation::Receive);
            }
            _ => {}
        }
        if endpoint.is_sending() || self.start_send(index, endpoint) {
            return Next::GoOn;
        }
        // All output is sent.
        if matches!(endpoint.stage, Stage::Draining) { Next::Close } else { Next::GoOn }
    }

    fn start_receive(&mut self, index: u32, endpoint: &mut Endpoint) {
        let (fd, operations) = (Fd(endpoint.fd()), &mut endpoint.uring);
        operations.receive = Multishot::Armed;
        (operations.has_received, operations.must_switch) = (false, false);
        let receive = if operations.single_receives > 0 || endpoint.receive_limit.is_some() {
            operations.single_receives = operations.single_receives.saturating_sub(1);
            // A length of 0 stands for the whole buffer.
            let len = endpoint.receive_limit.unwrap_or(0) as u32;
            let single = opcode::Recv::new(fd, ptr::null_mut(), len).buf_group(BUFFER_GROUP);
            single.build().flags(squeue::Flags::BUFFER_SELECT)
        } else {
            opcode::RecvMulti::new(fd, BUFFER_GROUP).build()
        };
        self.push_for(endpoint, receive, Operation::Receive, index);
    }

    fn start_connect(&mut self, index: u32, endpoint: &mut Endpoint) {
        let to = endpoint.address.as_ref().expect("invariant: a connecting endpoint has it");
        let connect = opcode::Connect::new(Fd(endpoint.fd()), to.as_ptr().cast(), to.len()).build();
        self.push_for(endpoint, connect, Operation::Connect, index);
    }

    /// Begins a send; returns whether there was any output.
    fn start_send(&mut self, index: u32, endpoint: &mut Endpoint) -> bool {
        let fd = Fd(endpoint.fd());
        // Only completed sends show that a client is still reading.
        let flags = libc::MSG_NOSIGNAL | if endpoint.is_metered() { 0 } else { libc::MSG_WAITALL };
        let send = match endpoint.next_send() {
            Some(Outgoing::Slice(bytes, len)) => {
                opcode::Send::new(fd, bytes, len).flags(flags).build()
            }
            Some(Outgoing::Message(message)) => {
                opcode::SendMsg::new(fd, message).flags(flags as u32).build()
            }
            None => return false,
        };
        self.push_for(endpoint, send, Operation::Send, index);
        true
    }

    /// Cancels all operations of a closing connection.
    fn cancel_all(&mut self, index: u32, endpoint: &mut Endpoint) {
        if endpoint.uring.in_flight == 0 || mem::replace(&mut endpoint.uring.are_canceled, true) {
            return;
        }
        if endpoint.uring.receive == Multishot::Armed {
            endpoint.uring.receive = Multishot::Canceling;
            self.cancel(index, endpoint, Operation::Receive);
        }
        if endpoint.address.is_some() {
            self.cancel(index, endpoint, Operation::Connect);
        }
        if endpoint.is_sending() {
            self.cancel(index, endpoint, Operation::Send);
        }
    }

    fn cancel(&mut self, index: u32, endpoint: &mut Endpoint, operation: Operation) {
        let cancel = opcode::AsyncCancel::new(operation.tag(index)).build();
        self.push_for(endpoint, cancel, Operation::Cancel, index);
    }

    /// Queues an operation on a connection, which is not released until the operation has ended.
    fn push_for(
        &mut self,
        endpoint: &mut Endpoint,
        entry: squeue::Entry,
        operation: Operation,
        index: u32,
    ) {
        endpoint.uring.in_flight += 1;
        self.push(entry, operation, index);
    }

    fn push(&mut self, entry: squeue::Entry, operation: Operation, index: u32) {
        self.in_flight += 1;
        self.backlog.push_back(entry.user_data(operation.tag(index)));
        if self.backlog.len() == 1 {
            self.submit_backlog();
        }
    }

    /// Moves backlogged submissions into the queue while there is room.
    fn submit_backlog(&mut self) {
        let mut queue = self.uring.submission();
        while let Some(entry) = self.backlog.front() {
            // SAFETY: every pointer in an entry refers to memory that lives until the operation's
            // final completion. An endpoint keeps its pieces and iovecs while a send is in flight,
            // and its address while it connects. The backoff timespec is static. The endpoint
            // itself is kept until its operations have completed. The descriptor stays open just as
            // long: a socket is dropped with its endpoint, or after its listener's last operation.
            if unsafe { queue.push(entry) }.is_err() {
                break;
            }
            self.backlog.pop_front();
        }
    }

    /// Waits until the kernel has released all memory. Memory that it does not release is leaked.
    ///
    /// Precondition: neither the driver nor the ring is used after this.
    pub(super) fn shut_down(&mut self, ring: &mut Ring) {
        self.in_flight -= self.backlog.len();
        self.backlog.clear();
        let all = opcode::AsyncCancel2::new(CancelBuilder::any().all()).build();
        self.push(all, Operation::CancelAccept, 0);
        for _ in 0..DROP_ROUNDS {
            self.submit_backlog();
            // Errors can be ignored: the count below shows what is still in flight.
            let _entered = self.enter_and_wait(DROP_WAIT);
            for completion in self.uring.completion() {
                let (operation, _) = Operation::from_tag(completion.user_data());
                if operation == Operation::Accept && completion.result() >= 0 {
                    // SAFETY: the kernel has opened this descriptor for us, and nothing else uses
                    // it.
                    drop(unsafe { Socket::from_raw_fd(completion.result()) });
                }
                if !cqueue::more(completion.flags()) {
                    self.in_flight -= 1;
                }
            }
            if self.in_flight == 0 {
                break;
            }
        }
        // SAFETY: neither is used after this, and the ring is dropped before the buffers that it
        // uses.
        unsafe {
            ManuallyDrop::drop(&mut self.uring);
            if self.in_flight == 0 {
                ManuallyDrop::drop(&mut self.buffers);
            }
        }
        if self.in_flight > 0 {
            mem::forget(mem::take(&mut ring.slots));
        }
    }
}

/// Applies the [`BUSY_POLL`] setting. Epoll honors it automatically, but io_uring has to opt in.
fn poll_busily(uring: &IoUring, setting: &str) {
    let Ok(micros @ 1..) = setting.trim().parse::<u32>() else { return };
    let mut napi = Napi::new().set_busy_poll_timeout(micros);
    if let Err(error) = uring.submitter().register_napi(&mut napi) {
        log::debug!("ignoring net.core.busy_poll, which needs Linux 6.9 with io_uring: {error}");
    }
}

/// Whether a connection stays open after the driver has processed it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Next {
    GoOn,
    /// All output is sent, and the connection is to be closed.
    Close,
}

#[test]
fn a_ring_enables_busy_polling_if_the_kernel_supports_it() {
    let Ok(uring) = IoUring::new(2) else { return };
    poll_busily(&uring, "37\n");
    let mut former = Napi::new();
    if uring.submitter().unregister_napi(&mut former).is_ok() {
        assert_eq!(former.busy_poll_timeout(), 37);
    }
}
